/**
 * A backup or an export reads the state first, and the history later. Meanwhile, a running Kron may erase or prune rows
 * that it no longer needs, but that the earlier state does. The copy has then been **overtaken**.
 */

import { defaultRetention, type HistorySource, newestRun } from "../core/model/runs/history.ts";
import { fromLoggedLimits } from "../core/policy/retention-limits.ts";
import { readPruneRecord } from "../history/archive.ts";
import { History } from "../history/history.ts";
import { isDropped } from "../history/pruning.ts";
import { RetryInputs } from "../history/retry-inputs.ts";
import type { Offline } from "./offline.ts";

type Source = Pick<Offline, "state" | "history">;

/** Reads the same directory or store as it is now. */
export type ReadAgain = () => Promise<Source & Pick<Offline, "close">>;

/** Call it after reading the history. `asOfEntry` is the last entry that the state was read with. */
export async function isOvertaken(source: Source, asOfEntry: number, readAgain: ReadAgain): Promise<boolean> {
  const { history } = source;
  if (history.archive === undefined) return false;

  const pruneRecord = await readPruneRecord(history.archive);
  if ((pruneRecord.erasedAsOfEntry ?? 0) > asOfEntry) return true;
  if (pruneRecord.ranges.length === 0) return false;

  // A busy Kron prunes all the time, so that only counts if it took a job's input.
  const missing: number[] = [];
  for (const row of [...(await findInputs(source))].sort((a, b) => a - b)) {
    const mayBePruned = isDropped(pruneRecord, "jobs", row) || isDropped(pruneRecord, "dead", row);
    if (mayBePruned && !(await hasRow(history, row))) missing.push(row);
  }
  if (missing.length === 0) return false;

  // If a job is still waiting to read it, the original lacks it too.
  const latest = await readAgain();
  const inputs = await findInputs(latest).finally(() => latest.close());
  return missing.some((row) => !inputs.has(row));
}

function findInputs({ state, history }: Source): Promise<Set<number>> {
  // A tool reads the history without limits, but a job that has expired needs nothing.
  const ageMs = state.retention === null ? defaultRetention.ageMs : fromLoggedLimits(state.retention).historyAgeMs;
  const retention = { ...history.retention, ageMs };
  const limited = new History({ state, archive: history.archive, retention, clock: { nowMs: () => state.atMs } });
  return new RetryInputs(state, limited).findAllRows(state.atMs);
}

async function hasRow(history: HistorySource, seq: number): Promise<boolean> {
  return (await newestRun(history, { above: seq - 1, below: seq + 1, includesExpired: true })) !== undefined;
}
