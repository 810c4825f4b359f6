/**
 * Format 6's ledgers. A step's value ends in a hash of the run's cursor, instead of `seen`, and the kind that's now
 * `RECEIVED` marks the end of a cursor's round. They outlive the upgrade, so `handler/steps/older-steps.ts` finishes
 * their jobs.
 */

import { maxCursorBytes } from "../model/runs/cursor.ts";
import {
  decodeLedger,
  EntryKind,
  encodeLedger,
  isRound,
  isStep,
  type LedgerEntry,
  maxAwaitedSignalBytes,
  maxStepBytes,
  maxStepCount,
} from "../model/runs/ledger.ts";
import { formatLedger, isValidLedger, parseEntries } from "../model/runs/parse-ledger.ts";
import { parseBase64 } from "../values/built-ins.ts";
import { decodeValue, type EncodedValue } from "../values/encoded-value.ts";
import { hasOldRule } from "./rules.ts";

export const maxFormat6LedgerBytes = maxCursorBytes + 3 * (maxStepBytes + maxAwaitedSignalBytes);

const format6Kinds = Object.values(EntryKind).filter((kind) => kind <= EntryKind.RECEIVED);

/** `isValidLedger`, by the rules of the log's format. */
export function isValidLoggedLedger(
  state: { readonly format: number },
  bytes: Uint8Array,
  kinds: readonly EntryKind[],
): boolean {
  if (!hasOldRule(state, "ledgerHasNoCounts")) return isValidLedger(bytes, kinds, state.format);

  const allowed = format6Kinds.filter((kind) => kinds.includes(kind));
  return parseEntries(bytes, allowed, maxFormat6LedgerBytes) !== undefined;
}

/** Drops the rounds from an exported ledger, since later formats don't accept all of their names. */
export function withoutRounds(text: string): string {
  const bytes = parseBase64(text);
  const entries = bytes && parseEntries(bytes, Object.values(EntryKind), maxFormat6LedgerBytes);
  if (!entries?.some(isRound)) return text;

  const { cursor } = decodeLedger(bytes as EncodedValue);
  return formatLedger(encodeLedger({ cursor, entries: entries.filter((entry) => !isRound(entry)) }));
}

/**
 * Returns the hash of the cursor that a step from format 6 finished at, or null if it had none. Returns undefined for any
 * other entry. About one hash in 400,000 is small enough to pass for `seen`.
 */
export function cursorHashOf(entry: LedgerEntry): number | null | undefined {
  const pair = isStep(entry) && decodeValue(entry.value ?? undefined);
  return Array.isArray(pair) && (pair[1] === null || pair[1] > maxStepCount) ? pair[1] : undefined;
}
