/** The codec for `STARTED` entries. Each marks what's known of a step's latest try, apart from its outcome. */

import { decodeValue, type EncodedValue, encodeTrusted } from "../../values/encoded-value.ts";
import { decodeLedger, EntryKind, encodeLedger, isOnPath, isStep, type LedgerEntry } from "./ledger.ts";

/**
 * | Mark      | The step                                                                                      |
 * | --------- | --------------------------------------------------------------------------------------------- |
 * | `begun`   | began, and is still running or was cut off                                                    |
 * | `failed`  | threw an error that will be retried                                                           |
 * | `next`    | was about to begin when a shutdown or a pause came                                            |
 * | `excused` | needn't be tried again, because the job was released or given another payload                 |
 * | `last`    | finished, and then its attempt was lost. No handler needs this now, but format 9 has to store it |
 */
export type TryMark = "begun" | "failed" | "next" | "excused" | "last";

/** `begun` is stored as no value at all. */
const storedMarks: readonly TryMark[] = ["failed", "next", "excused", "last"];

export function tryEntry(name: string, mark: TryMark): LedgerEntry {
  return { kind: EntryKind.STARTED, name, value: mark === "begun" ? null : encodeTrusted(mark) };
}

/** Returns undefined for any other entry. The value may come from any worker. */
export function tryMarkOf({ kind, value }: LedgerEntry): TryMark | undefined {
  if (kind !== EntryKind.STARTED) return undefined;

  const stored = decodeValue(value ?? undefined);
  return storedMarks.find((mark) => mark === stored) ?? "begun";
}

/** Gives each tried step the mark that `marks` has for its name, if any. */
export function withTryMarks(entries: readonly LedgerEntry[], marks: ReadonlyMap<string, TryMark>): LedgerEntry[] {
  return entries.map((entry) => {
    const mark = entry.kind === EntryKind.STARTED ? marks.get(entry.name) : undefined;
    return mark === undefined ? entry : { ...entry, ...tryEntry(entry.name, mark) };
  });
}

/** Marks the step that ends the path as `last`. Returns undefined if it's older than `sinceMs`, or another is known to follow. */
export function withLastMark(entries: readonly LedgerEntry[], sinceMs: number): LedgerEntry[] | undefined {
  const last = entries.findLast((entry) => isOnPath(entry) || entry.kind === EntryKind.STARTED);
  if (last === undefined || !isStep(last) || (last.atMs ?? 0) < sinceMs) return undefined;

  return [...entries.filter((entry) => tryMarkOf(entry) !== "last"), tryEntry(last.name, "last")];
}

/** Returns `ledger` itself if it has no tried steps to excuse. */
export function excuseTries(ledger: EncodedValue | undefined): EncodedValue | undefined {
  const { cursor, entries } = decodeLedger(ledger);
  const tried = entries.filter(({ kind }) => kind === EntryKind.STARTED);
  if (tried.length === 0) return ledger;
  return encodeLedger({ cursor, entries: withTryMarks(entries, new Map(tried.map(({ name }) => [name, "excused"]))) });
}
