/** The `kron doctor` check that the history still has the outcomes that unfinished parents will read. */

import { childrenOf, unpackOutcome } from "../../core/model/runs/children.ts";
import type { HistorySource } from "../../core/model/runs/history.ts";
import { decodeLedger, EntryKind, findEntry, hasSteps } from "../../core/model/runs/ledger.ts";
import { Status } from "../../core/model/runs/outcome.ts";
import type { State } from "../../core/state/state.ts";

/** A call, and the history rows that a replay reads for it. */
export interface PinnedCall {
  readonly jobId: string;
  readonly name: string;
  readonly rows: readonly number[];
}

/** Whether `findLostOutcomes` has anything to look for. */
export function hasPinnedOutcomes(state: State): boolean {
  return findPinnedCalls(state).length > 0;
}

/** Returns the calls that would kill their jobs, because a child's row is gone. */
export async function findLostOutcomes(history: HistorySource, state: State): Promise<PinnedCall[]> {
  const calls = findPinnedCalls(state);
  const missing = new Set(calls.flatMap(({ rows }) => rows));
  for await (const { rows } of history.read({ includesExpired: true })) {
    for (const { seq } of rows) missing.delete(seq);
    if (missing.size === 0) break;
  }

  return calls.filter(({ rows }) => rows.some((row) => missing.has(row)));
}

function findPinnedCalls(state: State): PinnedCall[] {
  const calls: PinnedCall[] = [];
  for (const run of state.runs.values()) {
    const { ledger, children: live } = run.metadata ?? {};
    if (!hasSteps(ledger)) continue;

    const { entries } = decodeLedger(ledger);
    for (const entry of entries) {
      const { name } = entry;
      const stored = childrenOf(entry);
      // A replay prefers the copy in the ledger.
      if (stored === undefined || findEntry(entries, EntryKind.SEEN, name)?.value) continue;

      const outcomes = (live?.name === name ? live : stored).outcomes.map(unpackOutcome);
      const rows = outcomes.filter(({ status, row }) => row !== 0 && status !== Status.CANCELLED).map(({ row }) => row);
      if (rows.length > 0) calls.push({ jobId: state.jobIdOf(run), name, rows });
    }
  }
  return calls;
}
