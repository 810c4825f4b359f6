/** Chooses each executor's next job from the lanes, takes a slot for it, and proposes the records that start it. */

import type { Outcome } from "../../core/apply/applied.ts";
import type { TimerDefinition } from "../../core/model/definition.ts";
import { tenantOf } from "../../core/model/ids.ts";
import {
  Kind,
  type LogRecord,
  payloadBytesOf,
  previousTimer,
  recordOf,
  type TimerCreated,
} from "../../core/model/record.ts";
import type { Run } from "../../core/model/run.ts";
import { oldestToRunMs } from "../../core/plan/misfire.ts";
import type { State } from "../../core/state/state.ts";
import { assert } from "../../primitives/assert.ts";
import type { App } from "../execution/apps.ts";
import type { Job } from "./job-table.ts";
import type { Lane, QueueState } from "./lanes.ts";
import { hasTimerCapacity, overlapAllowsStart } from "./occurrences.ts";
import { canPrefetchJob } from "./prefetch.ts";
import type { SchedulerDeps, SchedulerParts } from "./scheduler.ts";
import { claimRecord, dueRecord, startedRecord } from "./start-records.ts";
import { type Executor, isTaskRoute } from "./task-router.ts";
import type { Timeline } from "./timeline.ts";

/** How many jobs the scheduler may handle without starting them before it yields to the event loop. */
export const maxStepsPerPump = 500;
/** A payload uses up a step for each this many bytes, because starting its job decodes it, and missing it copies it into the history. */
const bytesPerStep = 8 * 1024;
/** The approximate size of a `TIMER_OPTIONS_INHERITED` record. */
const updateBytes = 256;

/** Starts the work in the lanes, for one leader's term. */
export class Starter {
  readonly #deps: SchedulerDeps;
  readonly #parts: SchedulerParts;
  readonly #state: State;
  readonly #timeline: Timeline;
  readonly #canStart: () => boolean;
  #remainingSteps = 0;
  /** The most recent job that didn't start in the entry that created it, until it commits. Later jobs must not overtake it. */
  #lastWaitingJob: LogRecord | undefined;

  constructor(deps: SchedulerDeps, parts: SchedulerParts, timeline: Timeline, canStart: () => boolean) {
    this.#deps = deps;
    this.#parts = parts;
    this.#state = deps.state;
    this.#timeline = timeline;
    this.#canStart = canStart;
  }

  /** Starts as many jobs in this process and its apps as the limits allow. Returns false if it yielded before it was done. */
  startAll(nowMs: number): boolean {
    this.#remainingSteps = maxStepsPerPump;
    while (this.#remainingSteps > 0 && this.#startNext(nowMs));
    while (this.#remainingSteps > 0 && this.#prefetchNext(nowMs));
    return this.#remainingSteps > 0;
  }

  /** Starts and returns a worker's next job, or returns undefined if it has none. Call it inside `LogWriter.inSameEntry`. */
  claim(worker: Executor, nowMs: number): Job | undefined {
    if (!this.#canStart()) return undefined;
    this.#parts.waitReasons.setTime(nowMs);
    this.#remainingSteps = maxStepsPerPump;
    while (this.#remainingSteps > 0) {
      const lane = this.next(worker);
      if (lane === undefined) return undefined;
      const job = this.#parts.lanes.peek(lane);
      if (this.#start(lane, worker, nowMs, false)) return job;
    }
    // None of these jobs started. Once their records commit, `Scheduler.pump` notifies workers of any that remain.
    return undefined;
  }

  /** Returns the lane whose first job an executor should start now, if there is one. */
  next(executor: Executor): Lane | undefined {
    this.#parts.slots.refresh();
    return this.#parts.lanes.next(executor, this.#isOpenTo);
  }

  readonly #isOpenTo = (lane: Lane, { worker }: Executor): boolean =>
    this.#parts.slots.closedGate(lane.groupState.queue, worker) === undefined &&
    !this.#parts.slots.suspects.blocks(lane, worker);

  /** Starts the best job that this process or an app has room for. Returns false if there's none. */
  #startNext(nowMs: number): boolean {
    const { apps } = this.#deps;
    const { local } = this.#parts.tasks;
    let best = this.next(local);
    for (const app of apps.ready) {
      const lane = this.next(app);
      if (lane !== undefined && this.#parts.lanes.isAhead(lane, best) && apps.isResponsive(app)) best = lane;
    }
    if (best === undefined) return false;
    const executor = apps.isActive ? this.#executorFor(best) : local;
    assert(executor !== undefined, "the executor that chose the lane can start its job");

    const hasJobsAhead = this.#deps.prefetch.hasJobsAhead(this.#parts.slots.poolsOf(best.groupState.queue, 0));
    this.#start(best, executor, nowMs, hasJobsAhead && this.#canPrefetchFirst(best));
    return true;
  }

  /** Chooses the process for a lane's first job. One that has rejected the job's payload is the last resort, so the lane keeps moving. */
  #executorFor(lane: Lane): Executor | undefined {
    const { lanes, slots } = this.#parts;
    const { route, groupState } = lane;
    const rejectedBy = this.#deps.rejections.of(lanes.peek(lane).run);
    const isAllowed = (worker: number): boolean => !slots.suspects.blocks(lane, worker);

    const untried =
      rejectedBy && this.#leastBusy(route, groupState.queue, (worker) => isAllowed(worker) && !rejectedBy.has(worker));
    return untried ?? this.#leastBusy(route, groupState.queue, isAllowed);
  }

  /** Of the processes that can start a job on this route, returns the one with the most free slots, preferring this one in a tie. */
  #leastBusy(route: string, queue: QueueState, isAllowed?: (worker: number) => boolean): Executor | undefined {
    const { apps } = this.#deps;
    const { slots } = this.#parts;
    const freeCountOf = ({ routes, worker }: Executor): number => {
      if (!routes.includes(route) || slots.closedGate(queue, worker) !== undefined) return 0;
      return isAllowed?.(worker) === false ? 0 : slots.freeCountOf(queue, worker);
    };

    let best: App | undefined;
    let mostFree = freeCountOf(this.#parts.tasks.local);
    for (const app of apps.ready) {
      const freeCount = freeCountOf(app);
      // Apps that share this process's slots always tie.
      const isLessBusy = freeCount > mostFree || (freeCount === mostFree && app.busyCount < (best?.busyCount ?? 0));
      if (isLessBusy && apps.isResponsive(app)) [best, mostFree] = [app, freeCount];
    }
    return best ?? (mostFree > 0 ? this.#parts.tasks.local : undefined);
  }

  /** Starts this process's next job before it has a slot. Returns false if it shouldn't. See `PrefetchBuffer`. */
  #prefetchNext(nowMs: number): boolean {
    const { local } = this.#parts.tasks;
    const lane = this.#parts.lanes.next(local, this.#hasPrefetchCredit);
    if (lane === undefined || !this.#canPrefetchFirst(lane)) return false;
    this.#start(lane, local, nowMs, true);
    return true;
  }

  readonly #hasPrefetchCredit = (lane: Lane): boolean => {
    const { queue } = lane.groupState;
    const gate = this.#parts.slots.closedGate(queue, 0);
    // A job that's only waiting for a shared slot is never passed over, or prefetched jobs would keep it from ever getting one.
    const isEligible = gate === "slots" || (gate === "concurrency" && this.#canPrefetchFirst(lane));
    return isEligible && this.#deps.prefetch.hasCredit(this.#parts.slots.poolsOf(queue, 0));
  };

  #canPrefetchFirst(lane: Lane): boolean {
    const hasRate = lane.groupState.queue.config.rate !== undefined;
    if (hasRate || !this.#parts.tasks.isLocalOnly(lane.route)) return false;
    const { timerIndex, run } = this.#parts.lanes.peek(lane);
    const { suspects } = this.#parts.slots;
    if (suspects.has(run) || suspects.isRunningIn(0)) return false;
    return canPrefetchJob(this.#deps.defaults.of(timerIndex).definition, run);
  }

  /** Takes a lane's first job. Returns whether an attempt is starting, which it isn't if the job was missed or its timer holds it back. */
  #start(lane: Lane, executor: Executor, nowMs: number, isPrefetched: boolean): boolean {
    const { timerIndex, run } = this.#parts.lanes.peek(lane);
    this.#parts.lanes.remove(timerIndex, run);
    const isStarting = this.#deps.logWriter.inSameEntry(undefined, () => {
      this.#applyTaskDefaults(timerIndex);
      return run === undefined
        ? this.#startOccurrence(timerIndex, lane, executor, nowMs, isPrefetched)
        : this.#startRun(run, lane, executor, isPrefetched);
    });
    if (!isStarting) this.#remainingSteps -= 1;
    this.#remainingSteps -= Math.floor(this.#state.payloadBytesOf(timerIndex, run) / bytesPerStep);
    return isStarting;
  }

  #startOccurrence(timerIndex: number, lane: Lane, executor: Executor, nowMs: number, isPrefetched: boolean): boolean {
    const due = this.#timeline.takeOccurrences(timerIndex, nowMs);
    if (due === undefined) return false;
    const { config } = lane.groupState.queue;
    const waitedFor = this.#parts.waitReasons.take(timerIndex, due.scheduledAtMs, false, lane, isPrefetched);
    let record: LogRecord;
    if (config.rate === undefined) record = dueRecord(due, isTaskRoute(lane.route) ? 2 : 1, executor.worker, waitedFor);
    else {
      // Only `RUN_CLAIMED` counts toward a rate limit. Run 0 is the run that the preceding record creates.
      this.#deps.logWriter.propose(dueRecord(due, 0, 0, 0));
      record = claimRecord(0, 1, executor.worker, waitedFor, config);
    }
    this.#proposeStart(record, { timerIndex, run: undefined }, lane, executor, isPrefetched);
    return true;
  }

  #startRun(run: Run, lane: Lane, executor: Executor, hasNoSlot: boolean): boolean {
    const { timerIndex, id, attempt } = run;
    if (!this.#timeline.admit(run)) return false;
    const isPrefetched =
      hasNoSlot || !overlapAllowsStart(this.#state, run, this.#parts.slots.proposedCountOf(timerIndex));
    const waitedFor =
      attempt === 0 ? this.#parts.waitReasons.take(timerIndex, run.scheduledAtMs, run.isManual, lane, isPrefetched) : 0;
    const record =
      executor.worker === 0 && !isTaskRoute(lane.route)
        ? startedRecord(id, attempt + 1, isPrefetched, waitedFor)
        : claimRecord(id, attempt + 1, executor.worker, waitedFor, lane.groupState.queue.config);
    this.#proposeStart(record, { timerIndex, run }, lane, executor, isPrefetched);
    return true;
  }

  #proposeStart(record: LogRecord, job: Job, lane: Lane, executor: Executor, isPrefetched: boolean): void {
    const { timerIndex, run } = job;
    const payloadBytes = this.#state.payloadBytesOf(timerIndex, run);
    const slot = this.#parts.slots.reserve(record, lane, timerIndex, executor.worker, payloadBytes);
    this.#parts.slots.suspects.onStart(run, slot);
    if (isPrefetched) slot.prefetch(this.#parts.tasks.priorityOf(timerIndex));
    this.#deps.logWriter.propose(record, executor.settle);
  }

  /** Applies the task's current options to the timer before an attempt starts. */
  #applyTaskDefaults(timerIndex: number): void {
    const record = this.#deps.defaults.recordFor(timerIndex);
    // If the log rejects this, the attempt uses the old options, and the next one tries again.
    if (record !== undefined) this.#deps.logWriter.propose(record, () => undefined, updateBytes);
  }

  /** Passes a start record's slot on to its run, or frees it. */
  onStartSettled(record: LogRecord, outcome: Outcome | undefined): void {
    const slot = this.#parts.slots.settle(record, outcome?.kind === "run" ? outcome : undefined);
    if (slot === undefined) return;
    if (slot.run !== undefined && slot.isPrefetched) this.#deps.prefetch.add(slot.run, slot);
    if (slot.run === undefined) this.#timeline.unblockRuns(slot.timerIndex);
  }

  // Starting work in the entry that creates it, which saves a write

  /** Starts a job if it's the one that this process would start next anyway. Call it right after proposing `created`. */
  onJobCreated(definition: TimerDefinition, created: TimerCreated, nowMs: number, mayStart = true): void {
    const { target, jitterMs } = definition;
    const { 1: id, 4: dueMs, 7: group } = created;
    const isOnTime = jitterMs === 0 && dueMs <= nowMs && dueMs >= oldestToRunMs(definition, nowMs);
    const areOthersWaiting =
      this.#lastWaitingJob !== undefined || this.#timeline.isMemoryFull || this.#parts.slots.suspects.isRunningIn(0);
    const isFirst = mayStart && !areOthersWaiting && this.#canStart() && this.#timeline.nextDueMs > nowMs;
    if (isOnTime && isFirst && target.kind === "task" && this.next(this.#parts.tasks.local) === undefined) {
      const address = { route: target.task, tenant: tenantOf(id), group: group || undefined, isNotification: false };
      const queue = this.#parts.lanes.queueAt(address);
      const isOpen = this.#parts.lanes.isOpenAt(address) && this.#parts.slots.closedGate(queue, 0) === undefined;
      const isLocal = queue.config.rate === undefined && this.#parts.tasks.isLocalOnly(target.task);
      // A cancelled ID may still have a run.
      if (isOpen && isLocal && this.#state.timers.indexOf(id) === undefined) {
        const record = recordOf(Kind.RUN_DUE, previousTimer, dueMs, 0, 0, 2);
        this.#parts.slots.reserve(record, address, -1, 0, payloadBytesOf(created));
        this.#deps.logWriter.propose(record);
        return;
      }
    }
    this.#lastWaitingJob = created;
  }

  /** Returns the process in which a new run of the timer can start immediately, or undefined if it has to wait or targets a task. */
  pickExecutorForNewRun(timerIndex: number): Executor | undefined {
    if (!this.#canStart() || !this.#deps.canRun(timerIndex) || this.#parts.tasks.taskOf(timerIndex) !== undefined)
      return undefined;
    const definition = this.#state.definitionOf(timerIndex);
    const mayStart =
      definition.overlap === "allow"
        ? hasTimerCapacity(this.#state, timerIndex, definition)
        : this.#state.timers.liveRuns.get(timerIndex) === 0 && !this.#timeline.isOccurrenceInFlight(timerIndex);
    if (!mayStart) return undefined;
    this.#parts.slots.refresh();
    const address = this.#parts.tasks.addressOf(timerIndex);
    return this.#parts.lanes.isOpenAt(address)
      ? this.#leastBusy(address.route, this.#parts.lanes.queueAt(address))
      : undefined;
  }

  /** Takes a slot for a start that the caller is about to propose, in the process that `pickExecutorForNewRun` returned. */
  reserveSlot(record: LogRecord, timerIndex: number, worker: number): void {
    const payloadBytes = payloadBytesOf(record) || this.#state.payloadBytesOf(timerIndex);
    this.#parts.slots.reserve(record, this.#parts.tasks.addressOf(timerIndex), timerIndex, worker, payloadBytes);
  }

  /** Call when the log settles a `TIMER_CREATED` record. */
  onCreationSettled(record: LogRecord): void {
    if (record === this.#lastWaitingJob) this.#lastWaitingJob = undefined;
  }
}
