/** The part of `apply` that creates runs, and turns due times into them. */

import { type RunDue, RunStart } from "../../model/record.ts";
import { runDueFields } from "../../model/record-readers.ts";
import { Status } from "../../model/runs/outcome.ts";
import type { Run } from "../../model/runs/run.ts";
import { isOneShot } from "../../plan/recurrence.ts";
import type { State } from "../../state/state.ts";
import type { EncodedValue } from "../../values/encoded-value.ts";
import {
  type Applied,
  type ItemChange,
  itemGone,
  jobBlocked,
  type Rejection,
  rejected,
  resolveItem,
} from "../applied.ts";
import { movePendingRun } from "../items/apply-job.ts";
import { takeEarlySignals } from "../steps/apply-steps.ts";
import { adjustRunningCount, countRuns } from "./finish-run.ts";
import { checkCanStart, leaseToWorker, recordStart, wrongTargetKind } from "./start-attempt.ts";

export function createDueRun(state: State, atMs: number, record: RunDue, applied: Applied): Run | Rejection {
  const { timer, scheduledAtMs, nextAtMs, missedCount, start, worker = 0, waitedFor = 0 } = runDueFields(record);
  const { items } = state;

  const itemIndex = resolveItem(state, timer, applied);
  if (itemIndex === undefined) return itemGone;
  if (items.status.get(itemIndex) !== Status.ACTIVE) return rejected("KRON_TIMER_STATE", "it's paused or finished");
  if (scheduledAtMs !== items.nextAtMs.get(itemIndex) || scheduledAtMs === 0) {
    return rejected("KRON_CONFLICT", "the occurrence already has an outcome");
  }
  if (nextAtMs !== 0 && nextAtMs <= scheduledAtMs) return rejected("KRON_CONFLICT", "due times must increase");
  if (nextAtMs !== 0 && isOneShot(state.definitionOf(itemIndex))) {
    return rejected("KRON_CONFLICT", "a one-time timer has only one occurrence");
  }
  const rejection = checkOverlap(state, itemIndex, start, worker);
  if (rejection !== undefined) return rejection;

  const run = takeOccurrence(state, atMs, itemIndex, { nextAtMs, missedCount, start, worker });
  run.waitedFor = waitedFor;
  return run;
}

/** Turns the occurrence in the item's `nextAtMs` into a run. */
export function takeOccurrence(
  state: State,
  atMs: number,
  itemIndex: number,
  { nextAtMs, missedCount, start, worker }: Pick<NewRun, "missedCount" | "start" | "worker"> & { nextAtMs: number },
): Run {
  const { items } = state;
  const scheduledAtMs = items.nextAtMs.get(itemIndex);

  state.changes.touch(itemIndex);
  items.nextAtMs.set(itemIndex, nextAtMs);
  countRuns(state, itemIndex, 1);
  items.lastScheduledAtMs.set(itemIndex, Math.max(scheduledAtMs, items.lastScheduledAtMs.get(itemIndex)));
  items.lastDueAtMs.set(itemIndex, atMs);

  const newRun = { isManual: false, scheduledAtMs, missedCount, start, worker, payload: null };
  const run = createRun(state, atMs, itemIndex, newRun);

  const keyRun = items.pendingKeyRun(itemIndex);
  if (keyRun !== 0) run.metadata = { ...run.metadata, keyRun };
  if (items.reopenLedgers.size > 0) takeEarlySignals(state, run);
  return run;
}

/**
 * Turns a blocked job's due time into a run. A future time isn't marked as used, for the same reason as in `cancelJob`.
 */
export function takeBlockedRun(job: ItemChange): Run {
  const { state, atMs, itemIndex } = job;
  const dueMs = state.items.nextAtMs.get(itemIndex);

  state.changes.touch(itemIndex);
  movePendingRun(job, atMs);
  const run = takeOccurrence(state, atMs, itemIndex, {
    nextAtMs: 0,
    missedCount: 0,
    start: RunStart.LATER,
    worker: 0,
  });
  movePendingRun(job, dueMs);
  return run;
}

/**
 * A job has one run at a time. Unless its policy is `allow`, a recurring timer has at most one running attempt and one
 * waiting run.
 */
export function checkOverlap(state: State, itemIndex: number, start: RunStart, worker: number): Rejection | undefined {
  const { items } = state;
  const definition = state.definitionOf(itemIndex);
  const isJob = isOneShot(definition);
  if (state.dependencies.isBlocked(itemIndex)) return jobBlocked;
  if (isJob || definition.overlap !== "allow") {
    if ((isJob || start !== RunStart.LATER) && items.liveRuns.get(itemIndex) > 0)
      return rejected("KRON_CONFLICT", "a run is already in progress");
    if (start === RunStart.LATER && items.waitingRuns.get(itemIndex) > 0)
      return rejected("KRON_LIMIT_REACHED", "a run is already waiting");
  }

  if (start === RunStart.LATER) return undefined;
  if ((start === RunStart.TASK_NOW) !== (definition.target.kind === "task")) return wrongTargetKind();
  return checkCanStart(state, itemIndex, definition, { worker });
}

export interface NewRun {
  readonly isManual: boolean;
  readonly scheduledAtMs: number;
  readonly missedCount: number;
  readonly start: RunStart;
  readonly worker: number;
  readonly payload: EncodedValue | null;
}

export function createRun(state: State, atMs: number, itemIndex: number, newRun: NewRun): Run {
  const { items } = state;
  state.changes.touch(itemIndex);

  const sequence = state.recordCount;
  const startsNow = newRun.start !== RunStart.LATER;
  const run: Run = {
    kind: "run",
    id: sequence,
    itemIndex,
    item: items.reference(itemIndex),
    isManual: newRun.isManual,
    scheduledAtMs: newRun.scheduledAtMs,
    dueAtMs: atMs,
    missedCount: newRun.missedCount,
    payload: newRun.payload,
    state: startsNow ? "running" : "waiting",
    attempt: startsNow ? 1 : 0,
    token: startsNow ? sequence : 0,
    worker: 0,
    startedAtMs: startsNow ? atMs : 0,
    triedSinceMs: startsNow ? atMs : 0,
    progressAtMs: 0,
    retryAtMs: 0,
    interruptions: 0,
    failures: null,
    process: "",
    waitedFor: 0,
    metadata: undefined,
    isSnoozed: false,
    cancellation: undefined,
  };

  state.runs.add(run);
  if (items.traceparents.size > 0 && !newRun.isManual) takeTraceparent(state, run);
  items.liveRuns.add(itemIndex, 1);
  if (startsNow) adjustRunningCount(state, itemIndex, 1);
  else items.waitingRuns.add(itemIndex, 1);

  if (startsNow && newRun.worker !== 0) leaseToWorker(state, run, newRun.worker);
  if (startsNow) recordStart(state, run, 0);
  return run;
}

function takeTraceparent({ items }: State, run: Run): void {
  const traceparent = items.traceparents.get(run.itemIndex);
  if (traceparent !== undefined) run.metadata = { traceparent };
  items.setTraceparent(run.itemIndex, undefined);
}
