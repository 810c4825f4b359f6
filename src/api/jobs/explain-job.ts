/** Implements `job.explain`: one job, its runs, and the conditions that must hold for its next attempt to start. */

import { groupKeyOf } from "../../core/model/group.ts";
import type { FinishedRun } from "../../core/model/runs/history.ts";
import { idempotencyKeyOf, keyRunOf } from "../../core/model/runs/run.ts";
import { formatRate } from "../../core/options/queue-options.ts";
import { pauseSeenBy } from "../../core/policy/queue.ts";
import { dependencyProgressOf } from "../../core/views/dependency-progress.ts";
import { currentRunOf, isFinishedState, type TimerStatus } from "../../core/views/timer-status.ts";
import type { TimerRow } from "../../core/views/views.ts";
import { isEvicted } from "../../engine/commands/find-timer.ts";
import type { Engine } from "../../engine/engine.ts";
import { liveStatusOf, viewRow, viewRun } from "../../engine/views.ts";
import { quote } from "../../primitives/describe.ts";
import { KronError } from "../../primitives/errors.ts";
import type { JobDetails, JobState, StartCondition } from "../contract/job-views.ts";
import type { InputOf } from "../contract/operations.ts";
import type { QueryContext } from "../handlers/query-context.ts";
import { getTimer } from "../handlers/reads.ts";
import { comparePositions, JobMatcher, positionOf } from "./job-filter.ts";
import { nameProcesses, readEvictedJob, readJob } from "./job-row.ts";
import { relatedJobsOf } from "./related-jobs.ts";

const maxHistoryEntries = 20;
const maxTries = 3;

/** Rejects with `KRON_TIMER_NOT_FOUND`, a history read error, or `signal.reason`. */
export async function getJobDetails(
  context: QueryContext,
  { id }: InputOf<"job.explain">,
  signal: AbortSignal,
): Promise<JobDetails> {
  const { engine } = context;
  const { state: engineState, clock } = engine;

  // The slow reads come first, so that everything else describes a single moment. If the job changed in the meantime,
  // start over.
  for (let tries = 1; ; tries++) {
    const version = versionOf(engine, id);
    const peers = await countPeers(context, id, signal);
    const rows = await readRuns(context, id);
    const { timer } = (await getTimer(context, { id })) as TimerRow;
    if (version !== versionOf(engine, id) && tries < maxTries) continue;

    const asOfMs = clock.nowMs();
    const [last] = rows;
    const finished = {
      asOfMs,
      timer,
      history: rows.map((row) => viewRow(id, row)),
      conditions: [],
      ...identityOfRow(last),
      ...relatedJobsOf(engine, id),
    };

    const timerIndex = engineState.timers.indexOf(id);
    if (timerIndex === undefined) {
      if (last !== undefined) return { ...finished, job: readEvictedJob(engine, last, timer.state as JobState).row };
      throw new KronError("KRON_TIMER_NOT_FOUND", `Job ${quote(timer.id)} has aged out of the history`);
    }

    const status = liveStatusOf(engine, timerIndex, asOfMs);
    const [state] = status;
    if (isFinishedState(state)) return { ...finished, job: (await readJob(context, timerIndex, status)).row };

    const run = currentRunOf(engineState, timerIndex);
    const keyRun = run ? keyRunOf(run) : engineState.timers.pendingKeyRun(timerIndex);
    const scheduledAtMs = run?.scheduledAtMs ?? engineState.timers.nextAtMs.get(timerIndex);
    return {
      ...finished,
      idempotencyKey: idempotencyKeyOf({ timerId: id, keyRun, scheduledAtMs }),
      run: run && viewRun(engine, run),
      snoozeCount: run?.metadata?.snoozeCount ?? 0,
      conditions: state === "running" ? [] : conditionsOf(engine, timerIndex, status, peers),
      job: (await readJob(context, timerIndex, status)).row,
    };
  }
}

/** Returns a value that changes when the job finishes a run, or is evicted or restored. */
function versionOf({ state }: Engine, id: string): number {
  const timerIndex = state.timers.indexOf(id);
  return timerIndex === undefined ? -Number(isEvicted(state, id)) : state.timers.lastRow.get(timerIndex);
}

/**
 * Reads a job's newest runs. Without the bounds, finding that there are no more would take a pass over the whole
 * history.
 */
async function readRuns({ engine, history }: QueryContext, timerId: string): Promise<FinishedRun[]> {
  const { timers, tombstones } = engine.state;
  const timerIndex = timers.indexOf(timerId);
  const { rowCount = 0, lastRow = 0 } =
    timerIndex === undefined
      ? (tombstones.get(timerId) ?? {})
      : { rowCount: timers.historyCount.get(timerIndex), lastRow: timers.lastRow.get(timerIndex) };

  const wanted = Math.min(rowCount, maxHistoryEntries);
  const found: FinishedRun[] = [];
  if (wanted === 0) return found;
  for await (const { rows } of history.read({ timerId, below: lastRow + 1 })) {
    if (found.push(...rows.slice(0, wanted - found.length)) === wanted) break;
  }
  return found;
}

function identityOfRow(row: FinishedRun | undefined): Pick<JobDetails, "idempotencyKey" | "snoozeCount"> {
  // A job that was cancelled before it came due has no key, because a retry gets a new one. See `cancelJob`.
  if (row === undefined || (row.run === 0 && row.scheduledAtMs > row.dueAtMs)) return { snoozeCount: 0 };
  const { timerId, scheduledAtMs, run, isManual, detail } = row;
  const keyRun = keyRunOf({ id: run, isManual, metadata: detail });
  return {
    idempotencyKey: idempotencyKeyOf({ timerId, keyRun, scheduledAtMs }),
    snoozeCount: detail?.snoozeCount ?? 0,
  };
}

/** The other jobs that a pending job competes with. */
interface Peers {
  queueRunningCount: number;
  groupRunningCount: number;
  /** Waiting jobs in its group that start before it. */
  aheadCount: number;
}

/**
 * Counts from the state rather than the scheduler's counters, so that followers and offline reads get the same result.
 */
async function countPeers(context: QueryContext, id: string, signal: AbortSignal): Promise<Peers> {
  const { engine } = context;
  const { state, queues, scheduler, clock } = engine;
  const { timers } = state;
  const peers = { queueRunningCount: 0, groupRunningCount: 0, aheadCount: 0 };
  const timerIndex = timers.indexOf(id);
  if (timerIndex === undefined) return peers;

  const task = scheduler.router.taskOf(timerIndex);
  const status = liveStatusOf(engine, timerIndex, clock.nowMs());
  if (task === undefined || status[0] === "running" || isFinishedState(status[0])) return peers;

  const tenant = timers.tenantOf(timerIndex);
  const group = timers.groups.get(timerIndex);
  const { name, key } = queues.of(task, tenant);
  const position = positionOf(engine, timerIndex, status);

  // A shared queue's limits count every tenant's attempts.
  const filter = await JobMatcher.create(context, "queued", { queue: name });
  await filter.scan(
    (other, otherStatus) => {
      const isInGroup = timers.groups.get(other) === group && timers.tenantOf(other) === tenant;
      if (otherStatus[0] === "running") {
        const count = timers.runningRuns.get(other);
        if (queues.of(scheduler.router.taskOf(other) as string, timers.tenantOf(other)).key === key)
          peers.queueRunningCount += count;
        if (isInGroup) peers.groupRunningCount += count;
      } else if (isInGroup && otherStatus[0] === "waiting" && other !== timerIndex) {
        if (comparePositions(positionOf(engine, other, otherStatus), position) < 0) peers.aheadCount += 1;
      }
    },
    { signal },
  );
  return peers;
}

function conditionsOf(engine: Engine, timerIndex: number, [state, atMs]: TimerStatus, peers: Peers): StartCondition[] {
  const { state: engineState, scheduler, clock } = engine;
  const task = scheduler.router.taskOf(timerIndex);
  const dueAtMs = (state === "paused" ? currentRunOf(engineState, timerIndex)?.retryAtMs : 0) || atMs;
  const conditions: StartCondition[] = [{ kind: "dueTime", isBlocking: dueAtMs > clock.nowMs(), dueAtMs }];

  const dependent = engineState.dependencies.get(timerIndex);
  if (dependent !== undefined)
    conditions.push({
      kind: "dependencies",
      isBlocking: dependent.phase === "blocked",
      ...dependencyProgressOf(dependent),
    });

  if (state === "paused") conditions.push({ kind: "jobPause", isBlocking: true });
  const pause = engineState.pauseOf(timerIndex);
  if (pause !== undefined) conditions.push({ kind: "pauseAll", isBlocking: true, pause });

  if (task !== undefined)
    conditions.push(...queueConditionsOf(engine, timerIndex, task, peers), ...groupConditionsOf(engine, timerIndex));
  else if (scheduler.blockedReasonOf(timerIndex) === "orphaned")
    conditions.push({ kind: "process", isBlocking: true, processes: [] });

  if (state !== "waiting") return conditions;
  if (scheduler.isAwaitingSharedSlot(timerIndex)) conditions.push({ kind: "sharedSlots", isBlocking: true });
  const { aheadCount } = peers;
  if (task !== undefined) conditions.push({ kind: "position", isBlocking: aheadCount > 0, aheadCount });
  return conditions;
}

function queueConditionsOf(engine: Engine, timerIndex: number, task: string, peers: Peers): StartCondition[] {
  const { state, queues, clock } = engine;
  const tenant = state.timers.tenantOf(timerIndex);
  const queue = queues.of(task, tenant);
  const { rate } = queue;
  const pause = pauseSeenBy(state.queues, queue.name, tenant);

  const workers = [...queues.processes()]
    .filter((process) => (process.tenant ?? tenant) === tenant && process.tasks.includes(task))
    .map(({ worker }) => worker);
  const slots = workers.map((worker) => queues.concurrencyOf(queue, worker));
  const slotCount = slots.includes(0) ? 0 : slots.reduce((sum, count) => sum + count, 0);
  const usage = (runningCount: number, limit: number) => ({
    isBlocking: limit > 0 && runningCount >= limit,
    runningCount,
    limit: limit || undefined,
  });

  const windowStartMs = clock.nowMs() - (rate?.withinMs ?? 0);
  const startCount = state.queueStarts.of(queue.key).filter((atMs) => atMs > windowStartMs).length;

  return [
    { kind: "queuePause", isBlocking: pause !== undefined, pause },
    { kind: "process", isBlocking: workers.length === 0, processes: nameProcesses(engine, workers) },
    { kind: "concurrency", ...usage(peers.queueRunningCount, slotCount) },
    { kind: "globalConcurrency", ...usage(peers.queueRunningCount, queue.globalConcurrency) },
    { kind: "groupConcurrency", ...usage(peers.groupRunningCount, queue.groupConcurrency) },
    {
      kind: "rate",
      isBlocking: rate !== undefined && startCount >= rate.count,
      startCount,
      limit: rate && formatRate(rate.count, rate.withinMs),
    },
  ];
}

function groupConditionsOf({ state, scheduler: { router }, clock }: Engine, timerIndex: number): StartCondition[] {
  const address = router.addressOf(timerIndex);
  const pause = router.groupPauseOf(address);
  const conditions: StartCondition[] = pause === undefined ? [] : [{ kind: "groupPause", isBlocking: true, pause }];

  const { key, groupRate } = router.queueOf(address.route, address.tenant);
  if (groupRate === undefined) return conditions;

  const { count, withinMs } = groupRate;
  const startCount = state.queues.groupStarts.countOf(key, groupKeyOf(address), clock.nowMs() - withinMs);
  const limit = formatRate(count, withinMs);
  return [...conditions, { kind: "groupRate", isBlocking: startCount >= count, startCount, limit }];
}
