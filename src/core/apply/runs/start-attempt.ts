/** The part of `apply` that starts attempts, and leases them to workers. */

import { assert } from "../../../primitives/assert.ts";
import type { ItemDefinition } from "../../model/items/item-definition.ts";
import type { RunStarted } from "../../model/record.ts";
import { runStartedFields } from "../../model/record-readers.ts";
import type { Run } from "../../model/runs/run.ts";
import { jitterOf } from "../../plan/recurrence.ts";
import type { State } from "../../state/state.ts";
import { type Rejection, rejected } from "../applied.ts";
import { endWait } from "../steps/apply-steps.ts";
import { adjustRunningCount, catchesUpAfter } from "./finish-run.ts";
import { forgetFormerTask, hasForeignProgress } from "./former-task.ts";

export function startRun(state: State, atMs: number, record: RunStarted): Run | Rejection {
  const { run: id, attempt, prefetched, waitedFor } = runStartedFields(record);
  const run = state.runs.get(id);
  if (run === undefined) return rejected("KRON_CONFLICT", "the run has already finished");
  if (state.definitionOf(run.itemIndex).target.kind === "task") return wrongTargetKind();
  return startAttempt(state, atMs, run, { attempt, worker: 0, isPrefetched: prefetched === 1, waitedFor });
}

interface AttemptStart {
  readonly attempt: number;
  /** The number of the worker that holds the lease, or 0 for the runtime itself. */
  readonly worker: number;
  readonly isPrefetched?: boolean;
  readonly waitedFor?: number | undefined;
}

/** Starts the next attempt of a waiting or retrying run. */
export function startAttempt(state: State, atMs: number, run: Run, start: AttemptStart): Run | Rejection {
  const { attempt, worker } = start;
  if (run.state === "running" || attempt !== run.attempt + 1) {
    return rejected("KRON_CONFLICT", "the attempt has already started");
  }
  if (hasForeignProgress(run)) return rejected("KRON_CONFLICT", "its progress belongs to another task");
  // No need to check `maxAttempts`: the previous failure already decided that there's another attempt.
  const rejection = checkCanStart(state, run.itemIndex, state.definitionOf(run.itemIndex), start, run);
  if (rejection !== undefined) return rejection;

  state.changes.touch(run.itemIndex, run);
  forgetFormerTask(state, run);
  if (run.state === "waiting") state.items.waitingRuns.add(run.itemIndex, -1);
  if (catchesUpAfter(state, run)) state.items.lastDueAtMs.set(run.itemIndex, atMs);
  adjustRunningCount(state, run.itemIndex, 1);

  run.state = "running";
  run.attempt = attempt;
  run.token = state.recordCount;
  run.startedAtMs = atMs;
  run.triedSinceMs ||= atMs;
  const movedToMs = run.retryAtMs;
  run.retryAtMs = 0;
  run.isSnoozed = false;
  run.worker = 0;

  endWait(state, atMs, run);
  if (worker !== 0) leaseToWorker(state, run, worker);
  if (attempt === 1) run.waitedFor = start.waitedFor ?? 0;
  recordStart(state, run, movedToMs);
  return run;
}

/**
 * Checks that an attempt may start. Workers can only run tasks, attached apps can also run callbacks, and the item may
 * limit concurrency.
 */
export function checkCanStart(
  state: State,
  itemIndex: number,
  definition: ItemDefinition,
  { worker, isPrefetched }: Omit<AttemptStart, "attempt">,
  run?: Run,
): Rejection | undefined {
  if (state.pauseOf(itemIndex) !== undefined) return rejected("KRON_CONFLICT", "everything is paused");
  if (state.isJobHeld(itemIndex, run)) return rejected("KRON_CONFLICT", "the job is paused or blocked");

  if (worker !== 0) {
    if (state.workers.get(worker)?.isLost !== false) return unknownWorker();
    const { kind } = definition.target;
    if (kind !== "task" && (kind !== "callback" || !state.workers.isApp(worker))) {
      return rejected("KRON_CONFLICT", "workers can't execute this run");
    }
  }

  const concurrency = isPrefetched ? 2 * definition.concurrency : definition.concurrency;
  const maxRunning = definition.overlap === "allow" ? concurrency : 1;
  if (maxRunning === 0 || state.items.runningRuns.get(itemIndex) < maxRunning) return undefined;
  return rejected("KRON_CONFLICT", "it's at its concurrency limit");
}

/**
 * Records which process is running the new attempt. Also stores a first attempt's start delay if its due time isn't
 * `scheduledAtMs`.
 */
export function recordStart(state: State, run: Run, movedToMs: number): void {
  run.process = run.worker === 0 ? state.process : (state.workers.get(run.worker)?.process ?? "");
  if (run.attempt > 1 || run.metadata?.snoozeCount !== undefined) return;
  const dueMs =
    movedToMs || (run.isManual ? run.dueAtMs : run.scheduledAtMs + jitterOf(state, run.itemIndex, run.scheduledAtMs));
  if (dueMs !== run.scheduledAtMs) run.metadata = { ...run.metadata, lateMs: run.startedAtMs - dueMs };
}

/** Leases the run's current attempt to a worker. */
export function leaseToWorker(state: State, run: Run, number: number): void {
  const worker = state.workers.get(number);
  assert(worker !== undefined, "attempts are only assigned to registered workers");

  run.worker = number;
  worker.runningCount += 1;
  state.leasedCount += 1;
  state.items.lastToken.set(run.itemIndex, Math.max(run.token, state.items.lastToken.get(run.itemIndex)));
}

/** The rejection for a record that refers to an unknown or lost worker. */
export function unknownWorker(): Rejection {
  return rejected("KRON_CONFLICT", "the worker is unknown or was lost");
}

export function wrongTargetKind(): Rejection {
  return rejected("KRON_CONFLICT", "this record can't start a run with this kind of target");
}
