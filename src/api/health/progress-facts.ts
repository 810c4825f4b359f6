/**
 * Collects the facts that `core/health/progress.ts` needs: what a workload's runs are doing, and what its due work is
 * waiting for.
 */

import type { Workload } from "../../core/health/facts.ts";
import { thresholds } from "../../core/health/thresholds.ts";
import { splitScopedId } from "../../core/model/ids.ts";
import { outcomeOf, Status } from "../../core/model/runs/outcome.ts";
import { chargedInterruptionsOf, formatRunId, type Run } from "../../core/model/runs/run.ts";
import type { State } from "../../core/state/state.ts";
import type { Engine } from "../../engine/engine.ts";
import { findDeadlocks } from "../../engine/scheduling/delay-reasons.ts";
import type { Lane } from "../../engine/scheduling/lanes.ts";
import type { Slot } from "../../engine/scheduling/slot.ts";
import { didYouMean } from "../../primitives/suggest.ts";
import { increment } from "../dashboard/aggregates.ts";

/** Whether one of the run's attempts has failed, as opposed to being interrupted. */
export function hasFailed({ attempt, interruptions, state }: Run): boolean {
  return attempt - interruptions > (state === "running" ? 1 : 0);
}

/** Whether the run has failed, snoozed, or crashed repeatedly. */
export function hasSetback(run: Run): boolean {
  return hasFailed(run) || run.metadata?.snoozeCount !== undefined || chargedInterruptionsOf(run) > 1;
}

/** Adds what an unfinished run says about its workload's progress. */
export function addRunProgress(workload: Workload, state: State, run: Run, nowMs: number): void {
  if (run.state === "running") workload.runningCount = (workload.runningCount ?? 0) + 1;
  if (run.isSnoozed) workload.snoozedCount = (workload.snoozedCount ?? 0) + 1;

  const heldBackSinceMs = nextDueMsAfter(state, run);
  if (heldBackSinceMs !== 0 && heldBackSinceMs < (workload.heldBackSinceMs ?? nowMs))
    workload.heldBackSinceMs = heldBackSinceMs;

  const crashCount = chargedInterruptionsOf(run);
  if (crashCount <= (workload.crashLoop?.crashCount ?? 0) || !isInCrashLoop(run, nowMs)) return;

  const jobId = splitScopedId(state.jobIdOf(run)).name;
  workload.crashLoop = {
    crashCount,
    jobId,
    runId: formatRunId(run.id),
    sinceMs: run.failures?.firstEndedAtMs ?? nowMs,
  };
}

/** Returns when the run's successor is or would have been due, or 0 if it has none. */
function nextDueMsAfter(state: State, { timerIndex, dueAtMs }: Run): number {
  const { timers } = state;
  const { schedule, overlap } = state.definitionOf(timerIndex);
  if (timers.status.get(timerIndex) !== Status.ACTIVE) return 0;
  if (schedule.kind === "every" && overlap !== "allow") return dueAtMs + schedule.everyMs;
  if (outcomeOf(timers.lastOutcome.get(timerIndex)) === "SKIPPED_OVERLAP") return dueAtMs;

  // Each request for a deduplicated job may move its follow-up, so count that from the start of the run.
  const nextAtMs = timers.nextAtMs.get(timerIndex);
  const isFollowUpDue = state.isJob(timerIndex) && nextAtMs <= state.atMs;
  return nextAtMs && (isFollowUpDue ? dueAtMs : Math.max(nextAtMs, dueAtMs));
}

function isInCrashLoop(run: Run, nowMs: number): boolean {
  const { minCrashes, windowMs, survivalMs } = thresholds.crashLoop;
  if (chargedInterruptionsOf(run) < minCrashes || run.failures === null || run.isSnoozed) return false;
  if (run.state === "running" && nowMs - run.startedAtMs >= survivalMs) return false;

  const fromMs = run.failures.latest().endedAtMs - windowMs;
  return run.failures
    .list()
    .slice(-minCrashes)
    .every(({ outcome, endedAtMs }) => outcome === "LOST" && endedAtMs >= fromMs);
}

/**
 * Work always waits for a moment after a pause or a rate limit ends, so a wait is only unexplained once it has been
 * seen for this long.
 */
const confirmationMs = 30_000;

/** When each engine's scans first saw a job waiting for no good reason, by its reference. */
const suspectWaits = new WeakMap<Engine, ReadonlyMap<number, number>>();

/**
 * Works out what the workloads are waiting for, given the index of each one's oldest waiting job. Sets `blocks` on
 * those that are in the way, which it looks up with `workloadOf`. Only call it on the leader.
 */
export function explainWaits(
  engine: Engine,
  oldestJobs: ReadonlyMap<Workload, number>,
  workloadOf: (timerIndex: number) => Workload | undefined,
): void {
  const { scheduler, state, clock } = engine;
  const nowMs = clock.nowMs();
  const isIdleSince = (atMs: number): boolean => nowMs - atMs >= thresholds.stall.idleMs;
  const deadlocked = findDeadlocks(scheduler, state);
  const suspects = new Map<number, number>();

  for (const [workload, timerIndex] of oldestJobs) {
    const { waiting, isPaused, hasProcess, lastActiveMs, task, tenant } = workload;
    if (waiting === undefined) continue;

    // A tenant mustn't learn the names of other tenants' tasks.
    if (!hasProcess && task !== undefined && tenant === null && !scheduler.router.hasProcessFor(task)) {
      waiting.hint = didYouMean(task, scheduler.router.knownTasks(), (name) => `"${name}"`);
    }
    if (isPaused || !hasProcess) continue;

    const lane = scheduler.dueLaneOf(timerIndex);
    const queue = lane?.groupState.queue;
    if (queue?.config.rate !== undefined && scheduler.slots.isClosed("rate", queue, 0)) {
      waiting.ratePerMs = queue.config.rate.count / queue.config.rate.withinMs;
      continue;
    }
    if (lane !== undefined && queue?.config.groupRate !== undefined && scheduler.lanes.isThrottled(lane.groupState)) {
      // Groups drain in parallel, so assume that the others take as long as this one.
      const { count, withinMs } = queue.config.groupRate;
      waiting.ratePerMs = (count / withinMs) * (waiting.count / lane.count);
      continue;
    }
    if (!isIdleSince(Math.max(waiting.sinceMs, lastActiveMs))) continue;

    const rivals = lane === undefined ? [] : rivalsOf(engine, lane, scheduler.isAwaitingSharedSlot(timerIndex));
    if (rivals.length === 0 && workload.runningCount === undefined) {
      const reference = state.timers.reference(timerIndex);
      const seenAtMs = suspectWaits.get(engine)?.get(reference) ?? nowMs;
      suspects.set(reference, seenAtMs);
      waiting.isUnexplained = nowMs - seenAtMs >= confirmationMs;
    }

    if (!rivals.every(({ run }) => run !== undefined && isIdleSince(engine.output.activeAtMsOf(run)))) continue;
    const holder = mostCommon(rivals.map(({ run }) => run && workloadOf(run.timerIndex)));
    if (holder === undefined) continue;

    waiting.blockedBy = holder;
    if (queue !== undefined && deadlocked.has(queue)) holder.blocks = "deadlock";
    else if (holder.queue !== undefined && holder.queue === workload.queue) holder.blocks ??= "itself";
    else if (holder.blocks !== "deadlock") holder.blocks = "others";
  }

  suspectWaits.set(engine, suspects);
}

/** Returns the slots that a lane's jobs could be waiting for. */
function rivalsOf({ scheduler, state }: Engine, lane: Lane, needsSharedSlot: boolean): Slot[] {
  const { queue } = lane.groupState;
  const workers = scheduler.router.workersFor(lane);
  const sharedPools = needsSharedSlot ? workers.map((worker) => scheduler.slots.poolsOf(queue, worker).shared) : [];
  // An HTTP worker keeps its own count, so any of its attempts may be in the way.
  const httpWorkers = workers.filter((worker) => worker !== 0 && !state.workers.isApp(worker));

  return [...scheduler.slots.values()].filter((slot) => {
    const isShared = slot.shared !== undefined && !slot.hasReleasedSharedSlot && sharedPools.includes(slot.shared);
    return !slot.isPrefetched && (isShared || slot.group?.queue === queue || httpWorkers.includes(slot.worker));
  });
}

function mostCommon<Item>(items: readonly Item[]): Item | undefined {
  const counts = new Map<Item, number>();
  for (const item of items) increment(counts, item);
  return [...counts].sort((a, b) => b[1] - a[1])[0]?.[0];
}
