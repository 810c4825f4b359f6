/** The steps of a running attempt that have no stored outcome, as it last reported them. See `step-report.ts`. */

import { decodeLedger, EntryKind, isStep, type LedgerEntry, roundOf } from "./ledger.ts";
import type { Run } from "./run.ts";
import { decodeRows, type TraceRow } from "./trace.ts";

/** Leaves out the steps that have ended since the report. */
export function openTriesOf({ metadata }: Run): TraceRow[] {
  if (metadata?.tries === undefined) return [];

  const { entries } = decodeLedger(metadata.ledger);
  const ended = endedNamesOf(entries);
  return decodeRows(metadata.tries).flatMap((row) => (ended.has(row.name) ? [] : { ...row, round: roundOf(entries) }));
}

/** Steps and calls share their names. */
export function endedNamesOf(entries: readonly LedgerEntry[]): ReadonlySet<string> {
  return new Set(entries.filter((entry) => isStep(entry) || entry.kind === EntryKind.CHILDREN).map(({ name }) => name));
}
