/**
 * The moment that a pass works from. Jobs keep changing while it runs, so it settles what's removed first, and then
 * what's needed. A removed job can't gain a dependent, so nothing that it erases can be needed later.
 */

import { RemovedJobs } from "../../api/shared/removed-jobs.ts";
import { type FinishedRun, type JobRows, retentionMsOf } from "../../core/model/runs/history.ts";
import { correctedMs } from "../../core/state/clock-corrections.ts";
import type { Engine } from "../../engine/engine.ts";
import type { History } from "../../history/history.ts";
import { isDropped } from "../../history/pruning.ts";
import { RetryInputs } from "../../history/retry-inputs.ts";
import type { RowFacts } from "../../history/row-fate.ts";
import type { Series } from "../../history/summary.ts";

interface MomentDeps {
  readonly engine: Engine;
  readonly history: History;
}

export interface ErasureMoment {
  /** The time to judge expiry by. */
  readonly nowMs: number;
  /** Later rows are left alone. A cluster node may have fetched some that its state knows nothing about. */
  readonly throughRow: number;
  /** See `RowEraser.asOfEntry`. */
  readonly asOfEntry: number;
  factsOf(row: FinishedRun, series: Series): Promise<RowFacts>;
}

/** The moment holds until `Staleness.endErasure`. Rejects with a history read error. */
export async function captureMoment({ engine, history }: MomentDeps, nowMs: number): Promise<ErasureMoment> {
  const { state } = engine;
  const throughRow = state.historyCount;
  const lateRemovals = new Map<string, JobRows>();
  state.staleness.lateRemovals = lateRemovals;

  const removed = new RemovedJobs({ engine, history }, lateRemovals);
  const inputs = await new RetryInputs(state, history).findAllRows(nowMs);

  const userOf = ({ timerId, isOneShot, seq }: FinishedRun): RowFacts["user"] => {
    const itemIndex = state.items.indexOf(timerId);
    const late = lateRemovals.get(timerId);
    if (!isOneShot) return itemIndex !== undefined || late !== undefined ? "timer" : undefined;

    const isLastOfItem = itemIndex !== undefined && state.items.lastRow.get(itemIndex) === seq;
    return isLastOfItem || late?.lastRow === seq || inputs.has(seq) ? "job" : undefined;
  };

  const factsOf = async (row: FinishedRun, series: Series): Promise<RowFacts> => {
    const keptMs = retentionMsOf(row.outcome === "SUCCEEDED", row.ownAgeMs, history.retention.ageMs);
    const isCovered = row.seq <= throughRow;
    return {
      isExpired: isCovered && finishedAtMsOf(history, row) + keptMs < nowMs,
      isRemoved: isCovered && (await removed.hasRow(row)),
      isPruned: isDropped(history.pruneRecord, series, row.seq),
      user: userOf(row),
    };
  };
  return { nowMs, throughRow, asOfEntry: state.appliedIndex, factsOf };
}

/** Returns the time that a row's age counts from. */
export function finishedAtMsOf({ clockCorrections }: History, { finishedAtMs }: FinishedRun): number {
  return Math.max(finishedAtMs, correctedMs(clockCorrections, finishedAtMs));
}
