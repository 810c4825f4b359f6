/**
 * Only a handler knows a wait's former name. So a signal that doesn't match a run's `waitFor` wakes the run, but leaves the
 * wait *open*: a note in the ledger keeps its times, and the handler either takes the signal or goes back to waiting.
 */

import { decodeValue, encodeTrusted } from "../../values/encoded-value.ts";
import { EntryKind, isOnPath, type LedgerEntry, numbered, withoutNumber } from "./ledger.ts";

export interface OpenWait {
  readonly name: string;
  readonly sinceMs: number;
  readonly untilMs: number;
}

/** No other note has the number 0. */
export function openWaitEntry({ name, sinceMs, untilMs }: OpenWait): LedgerEntry {
  return { kind: EntryKind.NOTE, name: numbered(name, 0), value: encodeTrusted([sinceMs, untilMs]) };
}

export function isOpenWaitEntry({ kind, name }: LedgerEntry): boolean {
  return kind === EntryKind.NOTE && name.endsWith(numbered("", 0));
}

/** Returns the wait that a job is still in, unless it has since carried on, or been restarted. */
export function openWaitOf(entries: readonly LedgerEntry[]): OpenWait | undefined {
  const last = entries.findLast(
    (entry) => isOpenWaitEntry(entry) || isOnPath(entry) || entry.kind === EntryKind.REWIND,
  );
  const times = last && isOpenWaitEntry(last) ? decodeValue(last.value ?? undefined) : undefined;
  if (last === undefined || !Array.isArray(times) || !times.every(Number.isSafeInteger)) return undefined;

  const [sinceMs = 0, untilMs = 0] = times as number[];
  return { name: withoutNumber(last.name), sinceMs, untilMs };
}
