/**
 * The scheduler decides what starts next, and where. It only proposes records, and never changes the state itself.
 *
 *     timeline ──falls due──▶ lanes ──next(executor)──▶ this process, an attached app, or an HTTP worker
 *
 * - The **timeline** holds the timers and retries that aren't due yet.
 * - The **lanes** hold all due work, ordered by priority and group (`lanes.ts`).
 * - An **executor** starts the first job of its best lane whose gates are all open (`slots.ts`).
 *
 * A due timer stays a timer until an executor takes it. The backlog therefore has at most one entry per timer, and the misfire policy is
 * applied when the work is taken. Work that its own timer holds back is in neither place: the timer is paused, has no callback, or is
 * waiting for one of its other runs. Whatever changes that also calls `arm`.
 */

import type { Outcome } from "../../core/apply/applied.ts";
import { awaitsTrustedClock } from "../../core/apply/apply-clock.ts";
import type { TimerDefinition } from "../../core/model/definition.ts";
import { tenantOf } from "../../core/model/ids.ts";
import { Status } from "../../core/model/outcome.ts";
import {
  Kind,
  type LogRecord,
  previousTimer,
  recordOf,
  runOf,
  type TimerCreated,
  timerOf,
} from "../../core/model/record.ts";
import { maxInterruptionsOf } from "../../core/model/retry.ts";
import type { Run } from "../../core/model/run.ts";
import { DueQueue } from "../../core/plan/due-queue.ts";
import { oldestToRunMs } from "../../core/plan/misfire.ts";
import { isOneShot, jitterOf } from "../../core/plan/recurrence.ts";
import { type Span, stepConfirmMs } from "../../core/state/clock-history.ts";
import { byteColumn } from "../../core/state/column.ts";
import { isReboot } from "../../core/state/definition-table.ts";
import type { State } from "../../core/state/state.ts";
import type { Logger } from "../../ports.ts";
import { assert } from "../../primitives/assert.ts";
import type { App } from "../execution/apps.ts";
import type { BlockedReason } from "../views.ts";
import { closedProcessGates, describeDelay } from "./delay-reasons.ts";
import type { Job } from "./job-table.ts";
import { type Lane, Lanes, type QueueState } from "./lanes.ts";
import {
  type DueRun,
  hasTimerCapacity,
  isDelayedByRun,
  type OccurrenceDeps,
  Occurrences,
  orphanSweepMs,
  overlapAllowsStart,
} from "./occurrences.ts";
import type { OrphanDeadlines } from "./orphan-deadlines.ts";
import { canPrefetch, type PrefetchBuffer } from "./prefetch.ts";
import { BlockedRuns, DueRunQueue } from "./run-queue.ts";
import { Slots, type SlotsDeps } from "./slots.ts";
import { claimRecord, dueRecord, startedRecord } from "./start-records.ts";
import { type Executor, isTaskRoute, localRoute, TaskRouter, type TaskRouterDeps } from "./task-router.ts";
import { WaitReasons } from "./wait-reasons.ts";

/** How many jobs `pump` may handle without starting them before it yields to the event loop. */
const maxStepsPerPump = 500;
/** Smaller clock steps are harmless to one-time timers. */
const minSuspectStepMs = 3_600_000;
/** The approximate size of a definition update record, without its payload. */
const updateBytes = 256;
/** Added to a run's ID to get its rank. Runs go before occurrences with the same due time, since they were taken from the lane earlier. */
const runRankOffset = -(2 ** 53);

/** Bit flags for why a timer is in `#inFlight`. */
const InFlight = {
  /** A record for its due occurrences has been proposed. */
  OCCURRENCE: 1,
  /** A change to the timer is pending. An occurrence recorded now would carry the old schedule's next due time. */
  CHANGE: 2,
  /** The pending change may postpone a job's run, so that run mustn't start either. */
  MOVE: 4,
} as const;

/** The dependencies of `Scheduler`. */
export interface SchedulerDeps extends OccurrenceDeps, TaskRouterDeps, Omit<SlotsDeps, "router"> {
  readonly prefetch: PrefetchBuffer;
  readonly orphanDeadlines: OrphanDeadlines;
  /** See `ClockMonitor.isInSync`. */
  readonly isClockInSync: () => boolean;
  readonly logger: Logger;
}

/** Starts due work, for one leader's term. */
export class Scheduler {
  readonly tasks: TaskRouter;
  readonly lanes: Lanes;
  readonly slots: Slots;
  readonly #deps: SchedulerDeps;
  readonly #state: State;
  readonly #occurrences: Occurrences;
  readonly #waitReasons: WaitReasons;
  /** The timeline. */
  readonly #timers = new DueQueue();
  readonly #retries = new DueRunQueue();
  readonly #blockedRuns = new BlockedRuns();
  /** `InFlight` flags by timer index. A timer with any flag set is neither on the timeline nor in a lane. */
  readonly #inFlight = byteColumn();
  #isOpen = false;
  /** Whether the lanes and slots have to reread the queues' settings. */
  #isStale = false;
  /** Whether the lanes have work that `pump` hasn't looked at. */
  #hasNewWork = false;
  #remainingSteps = 0;
  #rateOpensAtMs = Number.POSITIVE_INFINITY;
  /** The most recent job that didn't start in the entry that created it, until it commits. Later jobs must not overtake it. */
  #lastWaitingJob: LogRecord | undefined;
  /** Whether an `ALL_RESUMED` record is in flight. */
  #isResuming = false;
  /** The most recent forward clock step, which may turn out to be a mistake. */
  #suspectStep: Span | undefined;

  constructor(deps: SchedulerDeps) {
    this.#deps = deps;
    this.#state = deps.state;
    this.tasks = new TaskRouter(deps);
    this.lanes = new Lanes(this.tasks);
    this.slots = new Slots({ ...deps, router: this.tasks }, this.lanes);
    this.#waitReasons = new WaitReasons(this.#state, this.tasks);
    this.#occurrences = new Occurrences(deps);
  }

  /** Allows runs to start. Until then, the timeline and lanes only fill. */
  open(): void {
    this.#isOpen = true;
  }

  /** Stops starting runs. */
  close(): void {
    this.#isOpen = false;
  }

  // Starting work

  /**
   * Moves the work that's due at `nowMs` into its lanes, and starts as much as the limits allow. If it yields before it's done,
   * `nextWakeMs` is in the past.
   */
  pump(nowMs: number): void {
    if (!this.#canStart()) return;
    this.#refresh();
    this.#waitReasons.setTime(nowMs);
    if (this.#nextResumeAtMs() <= nowMs) this.#resume();
    const monotonicMs = this.#deps.clock.monotonicMs();
    for (let steps = 0; this.#timelineDueMs() <= nowMs; steps++) {
      // Nothing starts until the timeline has caught up, because the most urgent job may be the last one on it.
      if (steps === maxStepsPerPump) return;
      this.#advanceTimeline(nowMs);
    }
    this.#remainingSteps = maxStepsPerPump;
    while (this.#remainingSteps > 0 && this.#startNext(nowMs));
    while (this.#remainingSteps > 0 && this.#prefetchNext(nowMs));
    this.#hasNewWork = this.#remainingSteps <= 0;
    if (!this.#hasNewWork) this.#deferRest(nowMs, monotonicMs);
  }

  /** Starts and returns a worker's next job, or returns undefined if it has none. Call it inside `LogWriter.together`. */
  claim(worker: Executor, nowMs: number): Job | undefined {
    if (!this.#canStart()) return undefined;
    this.#waitReasons.setTime(nowMs);
    for (let steps = 0; steps < maxStepsPerPump; steps++) {
      const lane = this.next(worker);
      if (lane === undefined) return undefined;
      const job = this.lanes.peek(lane);
      if (this.#start(lane, worker, nowMs, false)) return job;
    }
    // They were all missed. The pump that follows their records tells the workers about the rest.
    return undefined;
  }

  /** Returns the lane whose first job an executor should start now, if there is one. */
  next(executor: Executor): Lane | undefined {
    this.#refresh();
    return this.lanes.next(executor, this.#isOpenTo);
  }

  readonly #isOpenTo = ({ groupState }: Lane, { worker }: Executor): boolean =>
    this.slots.closedGate(groupState.queue, worker) === undefined;

  /** Starts the best job that this process or an app has room for. Returns false if there's none. */
  #startNext(nowMs: number): boolean {
    const { apps } = this.#deps;
    const { local } = this.tasks;
    let best = this.next(local);
    for (const app of apps.ready) {
      const lane = this.next(app);
      if (lane !== undefined && this.lanes.isAhead(lane, best) && apps.isResponsive(app)) best = lane;
    }
    if (best === undefined) return false;
    const executor = apps.isActive ? this.#leastBusy(best.route, best.groupState.queue) : local;
    assert(executor !== undefined, "the executor that chose the lane can start its job");
    this.#start(best, executor, nowMs, false);
    return true;
  }

  /** Of the processes that can start a job on this route, returns the one with the most free slots, preferring this one in a tie. */
  #leastBusy(route: string, queue: QueueState): Executor | undefined {
    const { apps } = this.#deps;
    const freeCountOf = ({ routes, worker }: Executor): number =>
      routes.includes(route) && this.slots.closedGate(queue, worker) === undefined
        ? this.slots.freeCountOf(queue, worker)
        : 0;
    let best: App | undefined;
    let mostFree = freeCountOf(this.tasks.local);
    for (const app of apps.ready) {
      const freeCount = freeCountOf(app);
      // Apps that share this process's slots always tie.
      const isLessBusy = freeCount > mostFree || (freeCount === mostFree && app.busyCount < (best?.busyCount ?? 0));
      if (isLessBusy && apps.isResponsive(app)) [best, mostFree] = [app, freeCount];
    }
    return best ?? (mostFree > 0 ? this.tasks.local : undefined);
  }

  /** Starts this process's next job before it has a slot. Returns false if it shouldn't. See `PrefetchBuffer`. */
  #prefetchNext(nowMs: number): boolean {
    const { local } = this.tasks;
    const lane = this.lanes.next(local, this.#hasPrefetchCredit);
    if (lane === undefined || !this.#canPrefetchFirst(lane)) return false;
    this.#start(lane, local, nowMs, true);
    return true;
  }

  readonly #hasPrefetchCredit = (lane: Lane): boolean => {
    const { queue } = lane.groupState;
    const gate = this.slots.closedGate(queue, 0);
    // A job that's only waiting for a shared slot is never passed over, or prefetched jobs would keep it from ever getting one.
    const isEligible = gate === "slots" || (gate === "concurrency" && this.#canPrefetchFirst(lane));
    return isEligible && this.#deps.prefetch.hasCredit(this.slots.poolsOf(queue, 0));
  };

  #canPrefetchFirst(lane: Lane): boolean {
    const hasRate = lane.groupState.queue.config.rate !== undefined;
    return !hasRate && this.tasks.isLocalOnly(lane.route) && this.#canPrefetch(this.lanes.peek(lane));
  }

  /** The job must still run if the process crashes after its start has committed, but before its handler is called. */
  #canPrefetch({ timerIndex, run }: Job): boolean {
    const { definition } = this.#deps.defaults.of(timerIndex);
    return canPrefetch(definition) && (run?.interruptions ?? 0) < maxInterruptionsOf(definition.retry);
  }

  /** Offers the jobs that are still waiting to the workers, and works out when a rate next lets one start. */
  #deferRest(nowMs: number, monotonicMs: number): void {
    this.#rateOpensAtMs = Number.POSITIVE_INFINITY;
    for (const lanes of this.lanes.routes()) {
      lanes.deferredAtMs = nowMs;
      const opensAtMs = this.slots.rateOpensAtMs(lanes.queue);
      if (opensAtMs > monotonicMs) this.#rateOpensAtMs = Math.min(this.#rateOpensAtMs, opensAtMs);
      else if (isTaskRoute(lanes.route)) this.#deps.signals.onJobsWaiting(lanes.route);
    }
  }

  /** Takes a lane's first job. Returns whether an attempt is starting, which it isn't if the job was missed or its timer holds it back. */
  #start(lane: Lane, executor: Executor, nowMs: number, isPrefetched: boolean): boolean {
    const { timerIndex, run } = this.lanes.peek(lane);
    this.lanes.remove(timerIndex, run);
    const isStarting = this.#deps.logWriter.together(undefined, () => {
      this.#applyTaskDefaults(timerIndex);
      return run === undefined
        ? this.#startOccurrence(timerIndex, lane, executor, nowMs, isPrefetched)
        : this.#startRun(run, lane, executor, isPrefetched);
    });
    if (!isStarting) this.#remainingSteps -= 1;
    return isStarting;
  }

  #startOccurrence(timerIndex: number, lane: Lane, executor: Executor, nowMs: number, isPrefetched: boolean): boolean {
    const due = this.#takeOccurrences(timerIndex, nowMs);
    if (due === undefined) return false;
    const { config } = lane.groupState.queue;
    const waitedFor = this.#waitReasons.take(timerIndex, due.scheduledAtMs, false, lane, isPrefetched);
    let record: LogRecord;
    if (config.rate === undefined) record = dueRecord(due, isTaskRoute(lane.route) ? 2 : 1, executor.worker, waitedFor);
    else {
      // Only `RUN_CLAIMED` counts toward a rate. Run 0 is the run that the preceding record creates.
      this.#deps.logWriter.propose(dueRecord(due, 0, 0, 0));
      record = claimRecord(0, 1, executor.worker, waitedFor, config);
    }
    this.#proposeStart(record, timerIndex, lane, executor, isPrefetched);
    return true;
  }

  #startRun(run: Run, lane: Lane, executor: Executor, hasNoSlot: boolean): boolean {
    const { timerIndex, id, attempt } = run;
    if (!this.#mayStart(run, 0)) {
      this.#blockedRuns.add(run);
      return false;
    }
    const isPrefetched = hasNoSlot || !overlapAllowsStart(this.#state, run, this.slots.proposedCountOf(timerIndex));
    const waitedFor =
      attempt === 0 ? this.#waitReasons.take(timerIndex, run.scheduledAtMs, run.isManual, lane, isPrefetched) : 0;
    const record =
      executor.worker === 0 && !isTaskRoute(lane.route)
        ? startedRecord(id, attempt + 1, isPrefetched, waitedFor)
        : claimRecord(id, attempt + 1, executor.worker, waitedFor, lane.groupState.queue.config);
    this.#proposeStart(record, timerIndex, lane, executor, isPrefetched);
    return true;
  }

  #proposeStart(record: LogRecord, timerIndex: number, lane: Lane, executor: Executor, isPrefetched: boolean): void {
    const slot = this.slots.reserve(record, lane, timerIndex, executor.worker);
    if (isPrefetched) slot.prefetch(this.tasks.priorityOf(timerIndex));
    this.#deps.logWriter.propose(record, executor.settle);
  }

  /** Records a timer's missed or skipped occurrences, and returns the one to run, if any. */
  #takeOccurrences(timerIndex: number, nowMs: number): DueRun | undefined {
    const taken = this.#occurrences.take(timerIndex, nowMs);
    if (taken === "nothing") this.arm(timerIndex);
    else this.#inFlight.set(timerIndex, this.#inFlight.get(timerIndex) | InFlight.OCCURRENCE);
    return typeof taken === "string" ? undefined : taken;
  }

  /** Applies the task's current options to the timer before an attempt starts. */
  #applyTaskDefaults(timerIndex: number): void {
    const record = this.#deps.defaults.recordFor(timerIndex);
    // If the log rejects this, the attempt uses the old options, and the next one tries again.
    if (record !== undefined) this.#deps.logWriter.propose(record, () => undefined, updateBytes);
  }

  /** Whether runs can start. After a rejected write, the records still missing from the log must go first, especially `RUNTIME_STARTED`. */
  #canStart(): boolean {
    return this.#isOpen && this.#deps.logWriter.isWritable && this.#deps.isClockInSync();
  }

  #refresh(): void {
    if (!this.#isStale && !this.lanes.needsSweep) return;
    this.#isStale = false;
    this.lanes.refresh();
    this.slots.refresh();
  }

  // Starting work in the entry that creates it, which saves a write

  /** Starts a job if it's the one that this process would start next anyway. Call it right after proposing `created`. */
  onJobCreated(definition: TimerDefinition, created: TimerCreated, nowMs: number, mayStart = true): void {
    const { target, jitterMs } = definition;
    const { 1: id, 4: dueMs, 7: group } = created;
    const isOnTime = jitterMs === 0 && dueMs <= nowMs && dueMs >= oldestToRunMs(definition, nowMs);
    const isFirst = mayStart && this.#lastWaitingJob === undefined && this.#canStart() && this.#timelineDueMs() > nowMs;
    if (isOnTime && isFirst && target.kind === "task" && this.next(this.tasks.local) === undefined) {
      const address = { route: target.task, tenant: tenantOf(id), group: group || undefined, isNotification: false };
      const queue = this.lanes.queueAt(address);
      const isOpen = this.lanes.isOpenAt(address) && this.slots.closedGate(queue, 0) === undefined;
      const isLocal = queue.config.rate === undefined && this.tasks.isLocalOnly(target.task);
      // A cancelled ID may still have a run.
      if (isOpen && isLocal && this.#state.timers.indexOf(id) === undefined) {
        const record = recordOf(Kind.RUN_DUE, previousTimer, dueMs, 0, 0, 2);
        this.slots.reserve(record, address, -1, 0);
        this.#deps.logWriter.propose(record);
        return;
      }
    }
    this.#lastWaitingJob = created;
  }

  /** Returns the process in which a new run of the timer can start immediately, or undefined if it has to wait. */
  pickExecutorForNewRun(timerIndex: number): Executor | undefined {
    if (!this.#canStart() || !this.#deps.canRun(timerIndex) || this.tasks.taskOf(timerIndex) !== undefined)
      return undefined;
    const definition = this.#state.definitionOf(timerIndex);
    const mayStart =
      definition.overlap === "allow"
        ? hasTimerCapacity(this.#state, timerIndex, definition)
        : this.#state.timers.liveRuns.get(timerIndex) === 0 &&
          (this.#inFlight.get(timerIndex) & InFlight.OCCURRENCE) === 0;
    if (!mayStart) return undefined;
    this.#refresh();
    const address = this.tasks.addressOf(timerIndex);
    return this.lanes.isOpenAt(address) ? this.#leastBusy(address.route, this.lanes.queueAt(address)) : undefined;
  }

  /** Takes a slot for a start that the caller is about to propose, in the process that `pickExecutorForNewRun` returned. */
  reserveSlot(record: LogRecord, timerIndex: number, worker: number): void {
    this.slots.reserve(record, this.tasks.addressOf(timerIndex), timerIndex, worker);
  }

  /** For `overlap: "replace"`, cancels the timer's pending runs and aborts its running one. */
  replaceRuns(timerIndex: number): void {
    this.#occurrences.replaceRuns(timerIndex);
  }

  // Placing work on the timeline or in a lane

  /** Updates a timer's place, and unblocks its runs. Call it after every change to the timer. */
  arm(timerIndex: number): void {
    this.#moveRunOf(timerIndex);
    this.#unblockRuns(timerIndex);
    if (this.#inFlight.get(timerIndex) !== 0) return;
    const dueMs = this.#dueMs(timerIndex);
    const isReady = dueMs !== undefined && this.#hasPassed(dueMs) && this.#needsSlot(timerIndex);
    if (isReady) this.#addToLane(timerIndex, undefined, dueMs);
    else this.lanes.remove(timerIndex);
    if (isReady || dueMs === undefined) this.#timers.remove(timerIndex);
    else this.#timers.set(timerIndex, dueMs, this.#rankOf(timerIndex));
  }

  /** Arms every timer. With a million timers, this is a significant part of startup time. */
  armAll(): void {
    for (let timerIndex = 0; timerIndex < this.#state.timers.indexCount; timerIndex++) this.arm(timerIndex);
  }

  /** Stops proposing records for a timer until `endChange`. Changes to the same timer never overlap. With `isMove`, its runs wait too. */
  beginChange(timerIndex: number, isMove = false): void {
    this.#inFlight.set(timerIndex, this.#inFlight.get(timerIndex) | InFlight.CHANGE | (isMove ? InFlight.MOVE : 0));
    this.#timers.remove(timerIndex);
    this.lanes.remove(timerIndex);
  }

  endChange(timerIndex: number): void {
    this.#inFlight.set(timerIndex, this.#inFlight.get(timerIndex) & ~(InFlight.CHANGE | InFlight.MOVE));
    this.arm(timerIndex);
  }

  /** Updates a run's place and its slot. Call it after every change to the run, and for every run at startup. */
  onRunChanged(run: Run): void {
    this.slots.reconcile(run);
    this.lanes.remove(run.timerIndex, run);
    this.#retries.drop(run);
    this.#blockedRuns.drop(run);
    if (run.state === "running" || run.state === "finished") return;
    if (run.state === "retrying" && !this.#hasPassed(run.retryAtMs)) this.#retries.add(run);
    else this.#onRunDue(run);
  }

  #timelineDueMs(): number {
    return Math.min(this.#timers.peekDueMs(), this.#retries.peekDueMs());
  }

  #hasPassed(dueMs: number): boolean {
    return dueMs <= this.#state.atMs && dueMs <= this.#deps.clock.nowMs() && this.#deps.isClockInSync();
  }

  /** Takes the first item off the timeline. */
  #advanceTimeline(nowMs: number): void {
    const dueMs = this.#timers.peekDueMs();
    const run = this.#retries.takeDue(dueMs);
    if (run !== undefined) {
      this.#onRunDue(run);
      return;
    }
    const timerIndex = this.#timers.pop();
    if (this.#needsSlot(timerIndex)) this.#addToLane(timerIndex, undefined, dueMs);
    // A timer under `pauseAll` is rearmed when the pause ends.
    else if (!this.isInPause(timerIndex)) this.#queueOccurrence(timerIndex, nowMs);
  }

  /** Handles an occurrence that can't start: it's missed, skipped, or becomes a run that waits for the timer's other runs. */
  #queueOccurrence(timerIndex: number, nowMs: number): void {
    const due = this.#takeOccurrences(timerIndex, nowMs);
    if (due === undefined) return;
    if (this.#state.definitionOf(timerIndex).overlap === "replace") this.replaceRuns(timerIndex);
    this.#deps.logWriter.propose(dueRecord(due, 0, 0, 0));
  }

  #onRunDue(run: Run): void {
    const { timerIndex } = run;
    // `onCallbackRegistered` requeues the run.
    if (!this.#deps.canRun(timerIndex)) return;
    if (this.#blockedRuns.first(timerIndex) === undefined && this.#mayStart(run, 0)) this.#addRunToLane(run);
    else {
      this.#blockedRuns.add(run);
      this.#unblockRuns(timerIndex);
      if (this.lanes.laneOf(timerIndex, run) === undefined) this.#logWait(timerIndex, "waiting for its other runs");
    }
  }

  /** Updates the place of a job's pending run, since a change to the job may pause it, or give it another priority or group. */
  #moveRunOf(timerIndex: number): void {
    const { liveRuns, runningRuns } = this.#state.timers;
    if (liveRuns.get(timerIndex) !== 1 || runningRuns.get(timerIndex) !== 0) return;
    const [run] = this.#state.runs.ofTimer(timerIndex);
    if (run === undefined || this.lanes.laneOf(timerIndex, run) === undefined) return;
    if (this.#state.isHeld(timerIndex)) this.onRunChanged(run);
    else this.#addRunToLane(run);
  }

  /** Moves as many of a timer's blocked runs to their lane as the timer has room for. */
  #unblockRuns(timerIndex: number): void {
    for (let count = 0; ; count++) {
      const run = this.#blockedRuns.first(timerIndex);
      if (run === undefined || !this.#mayStart(run, count)) return;
      this.#blockedRuns.drop(run);
      this.#addRunToLane(run);
    }
  }

  /** A retry or snooze goes to the back of its lane, but an interrupted run keeps its place. */
  #addRunToLane(run: Run): void {
    const goesToBack = run.state === "retrying" && (run.isSnoozed || run.failures?.at(-1)?.outcome !== "LOST");
    this.#addToLane(run.timerIndex, run, goesToBack ? run.retryAtMs : run.scheduledAtMs);
  }

  #addToLane(timerIndex: number, run: Run | undefined, dueMs: number): void {
    const rank = run === undefined ? this.#rankOf(timerIndex) : run.id + runRankOffset;
    const lane = this.lanes.add(timerIndex, run, dueMs, rank);
    this.#hasNewWork = true;
    if (run?.state !== "retrying") this.#waitReasons.onQueued(timerIndex, dueMs, lane);
    if (lane.position !== -1) this.slots.recallLessUrgent(lane, this.#deps.prefetch);
    const reason = this.#isLoggingWaits() ? describeDelay(this, this.#state.pauseOf(timerIndex), lane) : undefined;
    if (reason !== undefined) this.#logWait(timerIndex, reason);
  }

  /** Breaks due time ties in definition order. Timer indexes won't do, because they're reused. */
  #rankOf(timerIndex: number): number {
    return this.#state.timers.rank.get(timerIndex);
  }

  /** Whether the occurrence would start immediately, given a slot. An overlapping one is skipped, queued, or replaces a run instead. */
  #needsSlot(timerIndex: number): boolean {
    const isAlone = this.#state.timers.liveRuns.get(timerIndex) === 0;
    return (isAlone || this.#state.definitionOf(timerIndex).overlap === "allow") && this.#deps.canRun(timerIndex);
  }

  /** Whether a run's own timer lets it start after the starts that are already proposed, and `aheadCount` more. */
  #mayStart(run: Run, aheadCount: number): boolean {
    const { timerIndex } = run;
    if (!this.#deps.canRun(timerIndex)) return false;
    if ((this.#inFlight.get(timerIndex) & InFlight.MOVE) !== 0) return false;
    const startingCount = this.slots.proposedCountOf(timerIndex) + aheadCount;
    if (overlapAllowsStart(this.#state, run, startingCount)) return true;
    const { concurrency, overlap } = this.#state.definitionOf(timerIndex);
    if (overlap !== "allow" || this.tasks.routeOf(timerIndex) !== localRoute) return false;
    // Double the depth, because the log counts attempts as running until their result is durable.
    const depth = Math.min(concurrency, this.#deps.prefetch.targetDepth(this.slots.shared, 2 * concurrency));
    return this.#canPrefetch({ timerIndex, run }) && overlapAllowsStart(this.#state, run, startingCount - depth);
  }

  /** Returns when a timer's next occurrence should be taken, or undefined if something else has to happen first. */
  #dueMs(timerIndex: number): number | undefined {
    const { timers } = this.#state;
    const nextAtMs = timers.nextAtMs.get(timerIndex);
    if (nextAtMs === 0 || timers.status.get(timerIndex) !== Status.ACTIVE) return undefined;
    if (awaitsTrustedClock(this.#state, timerIndex)) return undefined;
    const canRun = this.#deps.canRun(timerIndex);
    const isDue = nextAtMs <= this.#state.atMs;
    if (!canRun) this.#waitReasons.record(timerIndex, "process");
    if (!canRun && isDue) this.#logWait(timerIndex, "no process has registered its callback");
    if (!canRun && this.#deps.orphanDeadlines.has(timerIndex)) return undefined;
    const definition = this.#state.definitionOf(timerIndex);
    const dueMs = nextAtMs + jitterOf(this.#state, timerIndex, nextAtMs);
    if (!canRun) return isOneShot(definition) ? undefined : dueMs + orphanSweepMs;
    if (isDelayedByRun(this.#state, timerIndex, definition, dueMs)) {
      if (isDue) this.#logWait(timerIndex, "waiting for its other runs");
      return undefined;
    }
    const step = isOneShot(definition) ? this.#suspectStep : undefined;
    if (step !== undefined && dueMs > step.fromMs && dueMs <= step.toMs) {
      this.#logWait(timerIndex, "the clock jumped forward, possibly by mistake");
      return step.toMs + stepConfirmMs;
    }
    // An `@reboot` timer is due as soon as Kron starts, even if the clock was set back and its nominal time is later.
    return isReboot(definition) ? Math.min(dueMs, this.#state.atMs + dueMs - nextAtMs) : dueMs;
  }

  // Reacting to changes

  /** Call for every record that the log settles. `outcome` is undefined if the record wasn't written. */
  onSettled(record: LogRecord, outcome: Outcome | undefined): void {
    switch (record[0]) {
      case Kind.RUN_DUE:
        this.#onStartSettled(record, outcome);
        this.#onOccurrenceSettled(timerOf(record), outcome);
        break;
      case Kind.RUN_TRIGGERED:
        this.#onStartSettled(record, outcome);
        break;
      case Kind.RUN_STARTED:
      case Kind.RUN_CLAIMED: {
        this.#onStartSettled(record, outcome);
        const run = outcome?.kind === "run" ? undefined : this.#state.runs.get(runOf(record));
        if (run !== undefined) this.onRunChanged(run);
        break;
      }
      case Kind.RUN_MISSED:
      case Kind.RUN_SKIPPED_OVERLAP:
        this.#onOccurrenceSettled(timerOf(record), outcome);
        break;
      case Kind.TIMER_CLOCK_CORRECTED:
        if (this.#occurrences.isOwn(record)) this.#onOccurrenceSettled(timerOf(record), outcome);
        break;
      case Kind.TIMER_CREATED:
        if (record === this.#lastWaitingJob) this.#lastWaitingJob = undefined;
        if (outcome?.kind === "timer") this.#waitReasons.record(outcome.timerIndex, undefined);
        break;
      case Kind.TIMER_RESUMED:
        if (outcome?.kind === "timer") this.#recordPauseWait(outcome.timerIndex);
        break;
      case Kind.TIMER_UPDATED:
        // A task's job stays prefetched, because the entry that starts it may also update its options.
        if (outcome?.kind === "timer" && this.tasks.taskOf(outcome.timerIndex) === undefined)
          this.#deps.prefetch.releaseForTimer(outcome.timerIndex);
        break;
      case Kind.ALL_PAUSED:
      case Kind.ALL_RESUMED: {
        const [, tenant] = record;
        if (outcome?.kind === "accepted") this.#onPauseChanged(tenant);
        break;
      }
      case Kind.WORKER_REGISTERED:
      case Kind.WORKER_LOST:
        this.#isStale = true;
        break;
      default:
    }
  }

  #onStartSettled(record: LogRecord, outcome: Outcome | undefined): void {
    const slot = this.slots.settle(record, outcome?.kind === "run" ? outcome : undefined);
    if (slot === undefined) return;
    if (slot.run !== undefined && slot.isPrefetched) this.#deps.prefetch.add(slot.run, slot);
    if (slot.run === undefined) this.#unblockRuns(slot.timerIndex);
  }

  /** If the record was applied, the entry rearms the timer. Otherwise we have to do it here. */
  #onOccurrenceSettled(timer: number, outcome: Outcome | undefined): void {
    const timerIndex = this.#state.timers.resolve(timer);
    if (timerIndex === undefined) return;
    this.#inFlight.set(timerIndex, this.#inFlight.get(timerIndex) & ~InFlight.OCCURRENCE);
    if (outcome === undefined || outcome.kind === "rejected") this.arm(timerIndex);
  }

  /** Call when a queue's settings, a process's tasks, or the set of abandoned handlers may have changed. */
  onQueuesChanged(): void {
    this.#isStale = true;
    for (const slot of this.slots.values()) if (slot.isPrefetched) this.#deps.prefetch.recall(slot);
  }

  /**
   * Call when the set of processes with the timer's callback changes. If none is left, its runs wait for `onCallbackRegistered`, and its
   * occurrences are treated like those of any timer with no callback.
   */
  onRunnersChanged(timerIndex: number): void {
    if (!this.#state.timers.has(timerIndex)) return;
    if (!this.#deps.canRun(timerIndex)) this.#deps.orphanDeadlines.start(timerIndex);
    this.onCallbackRegistered(timerIndex);
  }

  /** Call when a timer has a callback again, or is about to. */
  onCallbackRegistered(timerIndex: number): void {
    if (this.#deps.canRun(timerIndex)) this.#deps.orphanDeadlines.cancel(timerIndex);
    this.arm(timerIndex);
    this.#requeueRunsOf(timerIndex);
  }

  #requeueRunsOf(timerIndex: number): void {
    for (const run of this.#state.runs.ofTimer(timerIndex)) this.onRunChanged(run);
  }

  /**
   * Call when the wall clock steps from `beforeMs` to `nowMs`. One-time timers that fall due because of a large step wait until it has
   * persisted, since running them can't be undone.
   */
  onClockStep(beforeMs: number, nowMs: number): void {
    const stepMs = nowMs - beforeMs;
    const step = stepMs >= minSuspectStepMs ? { fromMs: beforeMs, toMs: beforeMs } : this.#suspectStep;
    if (step === undefined) return;
    const toMs = step.toMs + stepMs;
    this.#suspectStep = toMs - step.fromMs >= minSuspectStepMs ? { fromMs: step.fromMs, toMs } : undefined;
    for (let timerIndex = 0; timerIndex < this.#state.timers.indexCount; timerIndex++) {
      if (this.#state.timers.has(timerIndex) && isOneShot(this.#state.definitionOf(timerIndex))) this.arm(timerIndex);
    }
  }

  /**
   * Handles expired orphan deadlines. A timer that still has no callback is orphaned, and its occurrences are missed. Returns whether any
   * expired.
   */
  expireOrphanDeadlines(monotonicMs: number): boolean {
    const { orphanDeadlines } = this.#deps;
    const hasExpired = orphanDeadlines.nextDeadlineMs() <= monotonicMs;
    for (
      let expired = orphanDeadlines.takeExpired(monotonicMs);
      expired !== undefined;
      expired = orphanDeadlines.takeExpired(monotonicMs)
    ) {
      if (expired !== "all") this.arm(expired);
      else this.#armOrphans();
    }
    return hasExpired;
  }

  #armOrphans(): void {
    const { definition, indexCount } = this.#state.timers;
    // Most timers are jobs, which need no callback and share a definition with the previous job.
    let lastTaskDefinition = 0;
    for (let timerIndex = 0; timerIndex < indexCount; timerIndex++) {
      const number = definition.get(timerIndex);
      if (number === 0 || number === lastTaskDefinition) continue;
      if (this.tasks.taskOf(timerIndex) !== undefined) lastTaskDefinition = number;
      else if (!this.#deps.canRun(timerIndex)) this.arm(timerIndex);
    }
  }

  /** Closes a tenant's lanes when its pause starts, and reopens them when it ends. An empty `tenant` means all work. */
  #onPauseChanged(tenant: string): void {
    const { timers } = this.#state;
    const isAffected = (timerIndex: number): boolean => tenant === "" || timers.tenantOf(timerIndex) === tenant;
    this.onQueuesChanged();
    for (let timerIndex = 0; timerIndex < timers.indexCount; timerIndex++) {
      if (!timers.has(timerIndex) || !isAffected(timerIndex)) continue;
      if (this.#isDue(timerIndex)) this.#occurrences.markPaused(timerIndex);
      this.#recordPauseWait(timerIndex);
      this.arm(timerIndex);
    }
  }

  #recordPauseWait(timerIndex: number): void {
    if (this.#isDue(timerIndex) || this.#state.timers.waitingRuns.get(timerIndex) > 0)
      this.#waitReasons.record(timerIndex, "pause");
  }

  /** Returns when the next timed pause ends, or Infinity if there's none. */
  #nextResumeAtMs(): number {
    return (this.#isResuming ? undefined : this.#state.pauses.firstToEnd?.untilMs) ?? Number.POSITIVE_INFINITY;
  }

  #resume(): void {
    const record = [Kind.ALL_RESUMED, this.#state.pauses.firstToEnd?.tenant ?? "", this.#nextResumeAtMs()] as const;
    this.#isResuming = true;
    this.#deps.logWriter.propose(record, () => {
      this.#isResuming = false;
    });
  }

  // Queries

  /** Returns when `pump` next has work, or Infinity while it's only waiting for a slot or the log. */
  nextWakeMs(): number {
    if (!this.#canStart()) return Number.POSITIVE_INFINITY;
    return this.#hasNewWork ? 0 : Math.min(this.#timelineDueMs(), this.#nextResumeAtMs());
  }

  /** Returns the monotonic time at which a rate next lets a waiting job start, or Infinity if none is waiting for that. */
  nextRateLimitMs(): number {
    return this.#canStart() ? this.#rateOpensAtMs : Number.POSITIVE_INFINITY;
  }

  /** Describes every closed gate between the timer's due work and its processes. Undefined if there's none, or no such work. */
  delayedBy(timerIndex: number): string | undefined {
    return describeDelay(this, this.#state.pauseOf(timerIndex), this.#dueLaneOf(timerIndex));
  }

  /** Whether the timer's due work is waiting because the shared slots of the processes that could run it are busy. */
  isAwaitingSharedSlot(timerIndex: number): boolean {
    const lane = this.#dueLaneOf(timerIndex);
    return lane !== undefined && closedProcessGates(this, lane.groupState.queue, lane).includes("slots");
  }

  #dueLaneOf(timerIndex: number): Lane | undefined {
    this.#refresh();
    let lane = this.lanes.laneOf(timerIndex);
    for (const run of lane === undefined ? this.#state.runs.ofTimer(timerIndex) : [])
      lane ??= this.lanes.laneOf(timerIndex, run);
    return lane;
  }

  /** Returns why the timer's next run wouldn't start on time, if there's a reason. */
  blockedReasonOf(timerIndex: number): BlockedReason {
    const isOrphaned = !this.#deps.canRun(timerIndex) || this.tasks.isOrphaned(timerIndex);
    if (isOrphaned && !this.#deps.orphanDeadlines.has(timerIndex)) return "orphaned";
    if (this.lanes.laneOf(timerIndex) !== undefined) return "unclaimed";
    const delayed = this.#delayedRunsOf(timerIndex);
    // An occurrence that's due is behind these runs, so it's their time that counts.
    if (delayed.length > 0)
      return delayed.some((run) => run.retryAtMs <= this.#deps.clock.nowMs()) ? "unclaimed" : undefined;
    return this.isInPause(timerIndex) && this.#isDue(timerIndex) ? "unclaimed" : undefined;
  }

  /** Whether `pauseAll` applies to the timer, globally or through its tenant. */
  isInPause(timerIndex: number): boolean {
    return this.#state.pauseOf(timerIndex) !== undefined;
  }

  /** Returns the timer's runs that are retrying, or were snoozed or moved. */
  #delayedRunsOf(timerIndex: number): readonly Run[] {
    const { liveRuns, runningRuns, waitingRuns } = this.#state.timers;
    if (liveRuns.get(timerIndex) === runningRuns.get(timerIndex) + waitingRuns.get(timerIndex)) return [];
    return this.#state.runs.ofTimer(timerIndex).filter(({ state }) => state === "retrying");
  }

  #isDue(timerIndex: number): boolean {
    const nextAtMs = this.#state.timers.nextAtMs.get(timerIndex);
    return nextAtMs !== 0 && nextAtMs <= this.#deps.clock.nowMs();
  }

  /** The number of runs that are waiting for a slot or for an earlier run. */
  get waitingCount(): number {
    let sum = 0;
    for (const run of this.#state.runs.values()) if (run.state === "waiting") sum += 1;
    return sum;
  }

  /** Counts the timers that are due at `nowMs` but haven't become runs yet. */
  dueCount(nowMs: number): number {
    return this.#timers.countUntil(nowMs) + this.lanes.timerCount;
  }

  /** Whether any timer, retry, or job is due at `nowMs` and waiting for this process. */
  hasDueWork(nowMs: number): boolean {
    const isOpenButForSlots = ({ groupState }: Lane): boolean => !this.slots.isClosed("rate", groupState.queue, 0);
    return this.#timelineDueMs() <= nowMs || this.lanes.next(this.tasks.local, isOpenButForSlots) !== undefined;
  }

  /** Whether this process's shared pool has a free slot. */
  get hasFreeSlot(): boolean {
    return this.slots.shared.freeCount > 0;
  }

  /** The number of this process's starts that the log hasn't settled yet. */
  get startsProposed(): number {
    return this.slots.localProposedCount;
  }

  /** Until the scheduler opens, every timer is waiting. */
  #isLoggingWaits(): boolean {
    return this.#isOpen && this.#deps.logger.isLevelEnabled?.("debug") !== false;
  }

  #logWait(timerIndex: number, reason: string): void {
    if (!this.#isLoggingWaits()) return;
    this.#deps.logger.debug({ timerId: this.#state.timers.idOf(timerIndex), reason }, "A due timer is waiting");
  }
}
