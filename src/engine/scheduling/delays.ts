/** Says why work hasn't started, from the same gates that the scheduler checks before it starts any. */

import { awaitsTrustedClock } from "../../core/apply/apply-clock.ts";
import { splitScopedId, type Tenant, tenantOf } from "../../core/model/ids.ts";
import type { Run } from "../../core/model/runs/run.ts";
import { asSeenBy, forGroup, type QueuePause, queueKey, type ResolvedQueue } from "../../core/policy/queue.ts";
import { isPausedByCopy } from "../../core/state/items/pause-history.ts";
import type { State } from "../../core/state/state.ts";
import type { RegisteredWorker } from "../../core/state/worker-table.ts";
import {
  type ConcurrencyDelay,
  type Delay,
  delayOfHold,
  delayOfPause,
  delayOfPauseAll,
  type LimitSource,
  type PauseDelay,
} from "../../core/views/delay.ts";
import { dependencyProgressOf } from "../../core/views/dependency-progress.ts";
import { currentRunOf, holdOf, type ItemStatus, isFinishedState, statusOf } from "../../core/views/item-status.ts";
import { type GroupState, isGroupFull, type Lane, type QueueState } from "./lanes.ts";
import type { SchedulerDeps, SchedulerParts } from "./scheduler-deps.ts";
import type { Pool } from "./slot.ts";
import { isTaskRoute, type LaneAddress } from "./task-router.ts";
import type { Timeline } from "./timeline.ts";

type QueueLimit = "concurrency" | "globalConcurrency" | "groupConcurrency" | "rate" | "groupRate";

/** The scheduler, as far as its gates go. */
interface Gates extends SchedulerParts {
  readonly timeline: Timeline;
  dueLaneOf(itemIndex: number): Lane | undefined;
  isDue(itemIndex: number): boolean;
  isHeldAsUndeclared(itemIndex: number): boolean;
  blockedReasonOf(itemIndex: number): "orphaned" | "unclaimed" | undefined;
}

export class Delays {
  readonly #deps: SchedulerDeps;
  readonly #state: State;
  readonly #scheduler: Gates;

  constructor(deps: SchedulerDeps, scheduler: Gates) {
    this.#deps = deps;
    this.#state = deps.state;
    this.#scheduler = scheduler;
  }

  /** Returns what's holding up a job or a timer. Unless it has due work, that can only be `pauseAll`, a hold, or its code. */
  of(itemIndex: number): Delay[] {
    const status = statusOf(this.#state, itemIndex, this.#deps.clock.nowMs());
    if (isFinishedState(status.state)) return [];

    // A recurring timer's other jobs may not be held.
    const hold = this.#state.isJob(itemIndex) && holdOf(status.state, currentRunOf(this.#state, itemIndex));
    if (hold) return [delayOfHold(hold)];

    const own = this.#ownDelayOf(itemIndex) ?? this.#clockDelayOf(itemIndex, status);
    if (own !== undefined) return [own];

    const lane = this.#scheduler.dueLaneOf(itemIndex);
    if (lane !== undefined) return this.inLane(itemIndex, lane);

    const runs = this.#state.runs.ofItem(itemIndex);
    const prefetched = runs.find((run) => this.#deps.prefetch.has(run));
    if (prefetched !== undefined) return this.#ofPrefetched(prefetched);

    const isInherited = !this.#state.isJob(itemIndex) && isPausedByCopy(this.#state, itemIndex);
    const isHeld = (run: Run): boolean =>
      isInherited || (this.#state.isWaitingOccurrence(run) && this.#state.isJobHeld(itemIndex, run));
    if (runs.some(isHeld)) return [{ kind: "pause", scope: "timer" }];

    const isOrphanedTimer = !this.#state.isJob(itemIndex) && this.#scheduler.blockedReasonOf(itemIndex) === "orphaned";
    return isOrphanedTimer
      ? this.#standingAt(this.#scheduler.router.addressOf(itemIndex))
      : this.#pauseAllOf(this.#state.items.tenantOf(itemIndex));
  }

  /** Like `of`, for one of the item's jobs, which is due. `run` is that job's, if it has one yet. */
  ofJob(itemIndex: number, run: Run | undefined): Delay[] {
    const delays = this.of(itemIndex);
    if (delays.length > 0) return delays;

    // No limit explains a wait for another run of the same item, whether that's due to `overlap` or `ordered`.
    const otherRunCount = this.#state.items.liveRuns.get(itemIndex) - Number(run !== undefined);
    const lane = this.#scheduler.lanes.laneOf(itemIndex, run);
    const isBehindItself = otherRunCount > 0 && (lane === undefined || lane.groupState.queue.config.isOrdered);
    return isBehindItself ? [{ kind: "previousJob" }] : [];
  }

  /** Returns the pauses and the missing code that would hold up an item's job if it came due now. */
  standingOf(itemIndex: number, run: Run | undefined): Delay[] {
    const state = this.#state;
    const isJob = state.isJob(itemIndex);
    const isInherited = run !== undefined && isPausedByCopy(state, itemIndex);
    const isPaused = isJob ? state.isJobPaused(itemIndex) : isInherited || state.isJobHeld(itemIndex, run);
    return [
      ...(isPaused ? [{ kind: "pause", scope: isJob ? "job" : "timer" } as const] : []),
      ...this.#standingAt(this.#scheduler.router.addressOf(itemIndex)),
    ];
  }

  /** Returns the closed gates between a job in `lane` and its processes. */
  inLane(itemIndex: number, lane: Lane): Delay[] {
    const { router, lanes, slots } = this.#scheduler;
    const delays = [...this.#standingAt(lane), ...this.#queueLimitsAt(lane, lane.groupState.queue)];
    delays.push(...this.#groupLimitsOf(lane));

    const fillsUntilMs = lanes.fillsUntilMs(lane);
    if (fillsUntilMs !== undefined) delays.push({ kind: "batch", untilMs: fillsUntilMs });
    if (lane.payloadDelay !== undefined) delays.push({ kind: "payload", reason: lane.payloadDelay });

    const ahead = lanes.jobAheadOf(lane, itemIndex);
    if (ahead !== undefined)
      delays.push({ kind: "order", aheadId: splitScopedId(this.#state.items.ids.read(ahead)).name });

    const workers = router.workersFor(lane);
    if (workers.length === 0) return delays;
    if (workers.every((worker) => slots.suspects.blocks(lane, worker))) delays.push({ kind: "crashes" });

    // The scheduler doesn't know how many slots a worker has.
    const hasOnlyWorkers = workers.every((worker) => this.#state.workers.displayIdOf(worker) !== undefined);
    return delays.length === 0 && hasOnlyWorkers ? [{ kind: "workers" }] : delays;
  }

  /** Returns what's holding up all of a tenant's due jobs for a task, whatever their group. */
  ofTask(task: string, tenant: Tenant): Delay[] {
    const { lanes, slots } = this.#scheduler;
    const address = { route: task, tenant, group: undefined, isNotification: false };
    slots.refresh();

    const hasDueJobs = lanes.countOf(task, tenant ?? undefined) > 0;
    return [...this.#standingAt(address), ...(hasDueJobs ? this.#queueLimitsAt(address, lanes.queueAt(address)) : [])];
  }

  /** Returns the reason that keeps an item out of the lanes, if there is one. */
  #ownDelayOf(itemIndex: number): Delay | undefined {
    const { timeline } = this.#scheduler;
    const dependent = this.#state.dependencies.get(itemIndex);
    if (dependent?.phase === "blocked") return { kind: "dependencies", ...dependencyProgressOf(dependent) };
    if (this.#scheduler.isHeldAsUndeclared(itemIndex))
      return { kind: "undeclared", isLeftOver: this.#state.isLeftOver?.(itemIndex) === true };

    const [run] = this.#state.runs.ofItem(itemIndex);
    if (run?.isSnoozed && !run.metadata?.hold && this.#deps.rejections.of(run) !== undefined) return { kind: "schema" };
    if (this.#scheduler.isDue(itemIndex) && timeline.isHeldForRoom(itemIndex)) return { kind: "retryLimit" };

    const isMissing = this.#scheduler.router.taskOf(itemIndex) === undefined && !this.#deps.canRun(itemIndex);
    return isMissing && this.#scheduler.blockedReasonOf(itemIndex) === "orphaned" ? { kind: "noProcess" } : undefined;
  }

  #clockDelayOf(itemIndex: number, { state, atMs }: ItemStatus): Delay | undefined {
    if (awaitsTrustedClock(this.#state, itemIndex)) return { kind: "clock" };
    if (state !== "waiting" || this.#state.items.liveRuns.get(itemIndex) > 0) return undefined;

    const untilMs = this.#scheduler.timeline.clockTrustedAtMs(itemIndex, atMs) ?? 0;
    return untilMs > this.#deps.clock.nowMs() ? { kind: "clock", untilMs } : undefined;
  }

  #ofPrefetched(run: Run): Delay[] {
    const queue = this.#scheduler.slots.of(run)?.group?.queue;
    return [{ kind: "prefetched" }, ...(queue === undefined ? [] : this.#processLimitsOf(queue, [run.worker]))];
  }

  #pauseAllOf(tenant: Tenant): Delay[] {
    const pause = this.#state.pauses.of(tenant);
    return pause === undefined ? [] : [delayOfPauseAll(pause)];
  }

  #standingAt(address: LaneAddress): Delay[] {
    const { router } = this.#scheduler;
    const { route, tenant, group } = address;
    const { name, pause, taskPause } = router.queueOf(route, tenant);
    const isUnhandled = this.#deps.isLeading() && isTaskRoute(route) && !router.hasProcessFor(route, tenant);
    const pauseDelays = (scope: PauseDelay["scope"], subject: string | undefined, found: QueuePause | undefined) =>
      found === undefined ? [] : [delayOfPause(scope, subject, asSeenBy(tenant, null, found))];

    return [
      ...this.#pauseAllOf(tenant),
      ...pauseDelays("queue", name, pause),
      ...pauseDelays("task", route, taskPause),
      ...pauseDelays("group", group, router.groupPauseOf(address)),
      ...(isUnhandled ? [{ kind: "noProcess", task: route, ...this.#lostWorkerAt(address) } as const] : []),
    ];
  }

  /** Names the last worker that handled a task, if it was lost. A tenant only learns the names of its own. */
  #lostWorkerAt({ route, tenant }: LaneAddress): { lostWorker?: string } {
    const { workers } = this.#state;
    let last: RegisteredWorker | undefined;
    for (const worker of workers.values()) {
      // A worker gives up its tasks when it shuts down, so one without any may have handled this one.
      const { number, id, tasks, seenAtMs } = worker;
      if (workers.isApp(number) || tenantOf(id) !== tenant || (tasks.length > 0 && !tasks.includes(route))) continue;
      if (seenAtMs >= (last?.seenAtMs ?? 0)) last = worker;
    }
    return last?.isLost && last.tasks.length > 0 ? { lostWorker: splitScopedId(last.id).name } : {};
  }

  #queueLimitsAt(address: LaneAddress, queue: QueueState): Delay[] {
    const { router, slots } = this.#scheduler;
    const { config } = queue;
    const delays: Delay[] = [];

    if (slots.isClosed("globalConcurrency", queue, 0)) {
      const setBy = this.#sourceOf("globalConcurrency", config);
      delays.push({ kind: "concurrency", scope: "global", limit: config.globalConcurrency, setBy });
    }
    if (config.rate !== undefined && slots.isClosed("rate", queue, 0)) {
      const { count: limit, withinMs } = config.rate;
      const setBy = this.#sourceOf("rate", config);
      delays.push({ kind: "rate", scope: "queue", limit, withinMs, setBy, ...this.#until(slots.rateOpensAtMs(queue)) });
    }

    // The limits of a process only matter if none has room.
    const workers = router.workersFor(address);
    const hasRoom = workers.some((worker) => slots.freeCountOf(queue, worker) > 0);
    return hasRoom ? delays : [...delays, ...this.#processLimitsOf(queue, workers)];
  }

  #processLimitsOf(queue: QueueState, workers: readonly number[]): Delay[] {
    const { slots } = this.#scheduler;
    const closedBy = (gate: "payloads" | "concurrency" | "slots"): number[] =>
      workers.filter((worker) => slots.isClosed(gate, queue, worker));

    const own = closedBy("concurrency").map((worker): ConcurrencyDelay => {
      const { limit } = slots.poolsOf(queue, worker).own;
      return { kind: "concurrency", scope: "queue", limit, setBy: this.#sourceOf("concurrency", queue.config) };
    });
    const shared = closedBy("slots").map((worker): ConcurrencyDelay => {
      const { limit } = slots.poolsOf(queue, worker).shared as Pool;
      return {
        kind: "concurrency",
        scope: "process",
        limit,
        setBy: this.#hasOwnConcurrency(worker) ? "code" : "default",
      };
    });

    const payloads = closedBy("payloads").length > 0 ? [{ kind: "payloadLimit" } as const] : [];
    return [...payloads, ...highestOf(own), ...highestOf(shared)];
  }

  /** Whether a process was given a `concurrency`. */
  #hasOwnConcurrency(worker: number): boolean {
    const app = this.#deps.apps.registry.byWorker(worker);
    return (app === undefined || app.isOwn ? this.#deps.isConcurrencyCeiling : app.isConcurrencyCeiling) === true;
  }

  #groupLimitsOf({ groupState, group: name }: Lane): Delay[] {
    const { lanes } = this.#scheduler;
    const { groupConcurrency, groupRate, isOrdered } = forGroup(groupState.queue.config, groupState.key);
    const subject = { scope: "group", ...(name !== undefined && { name }) } as const;
    const delays: Delay[] = [];

    if (isGroupFull(groupState) && !isOrdered) {
      const setBy = this.#sourceInGroup("groupConcurrency", groupState, name);
      delays.push({ kind: "concurrency", ...subject, limit: groupConcurrency, setBy });
    }

    const opensAtMs = lanes.rateOpensAtMs(groupState);
    if (groupRate !== undefined && opensAtMs !== undefined) {
      const { count: limit, withinMs } = groupRate;
      const setBy = this.#sourceInGroup("groupRate", groupState, name);
      const debt = lanes.debtOf(groupState);
      const end = debt === undefined ? this.#until(opensAtMs) : { cost: debt.cost, untilMs: debt.untilMs };
      delays.push({ kind: "rate", ...subject, limit, withinMs, setBy, ...end });
    }
    return delays;
  }

  #sourceOf(limit: QueueLimit, { key, names }: ResolvedQueue, group?: string): LimitSource {
    const overrideOf = (name: string) => this.#state.queues.overrideOf(queueKey(tenantOf(key), name), group);
    return names.some((name) => overrideOf(name)?.limits[limit] !== undefined) ? "override" : "code";
  }

  #sourceInGroup(limit: QueueLimit, { queue }: GroupState, group: string | undefined): LimitSource {
    return this.#sourceOf(limit, queue.config, group) === "override" ? "override" : this.#sourceOf(limit, queue.config);
  }

  /** Converts a monotonic time, which is infinite while a rate waits for the log to settle a start. */
  #until(monotonicMs: number): { untilMs?: number } {
    const { clock } = this.#deps;
    return Number.isFinite(monotonicMs)
      ? { untilMs: clock.nowMs() + Math.ceil(monotonicMs - clock.monotonicMs()) }
      : {};
  }
}

function highestOf(delays: readonly ConcurrencyDelay[]): ConcurrencyDelay[] {
  return delays.toSorted((a, b) => b.limit - a.limit).slice(0, 1);
}
