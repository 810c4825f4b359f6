/**
 * The scheduler decides when an occurrence becomes a run, and when an attempt can start.
 *
 * `pump` takes work from the queues below and proposes records. It never changes the state itself. A due timer that has no slot stays a
 * timer instead of becoming a run, so the backlog has at most one entry per timer, and the misfire policy decides what to do with it.
 *
 * Work that isn't running waits in one of these places:
 *
 *     where           what    how it gets there                               how it leaves
 *     --------------  ------  ----------------------------------------------  -------------------------------------------------
 *     #due            timer   `arm`, after every change to the timer          it falls due: `pump`
 *     #awaitingSlot   timer   it's due, but all slots are in use              a slot frees up: `#startOne`
 *     #inFlight       timer   one of its records is proposed                  the log commits or rejects the record
 *     no queue        timer   it has no callback, or its last run is active   `onCallbackRegistered`, its orphan deadline, or a result
 *     #retries        run     an attempt failed (for a task, see `tasks`)     its retry falls due
 *     #slotless       run     a notification failed, which needs no slot      its retry falls due
 *     #lists, queued  run     other runs of its timer go first                one of them starts or finishes: `promote`
 *     #lists, ready   run     it only needs a slot                            a slot frees up: `#startOne`
 *     tasks.waiting   either  a task or an attached app's callback is due     a worker polls, or a process has a free slot
 *     no queue        either  `pauseAll` is in effect                         the pause ends: `#onPauseChanged`
 *     no queue        timer   it's a cron timer, and the clock is distrusted  the clock is trusted again
 *     prefetch        run     its start committed before a slot was free      a slot frees up, or it's released after 100 ms
 *
 * At the `debug` level, we log whenever a due timer starts waiting, and why.
 */

import type { Outcome } from "../../core/apply/applied.ts";
import { awaitsTrustedClock } from "../../core/apply/apply-clock.ts";
import { bypassesConcurrencyLimit, type TimerDefinition } from "../../core/model/definition.ts";
import { tenantOf } from "../../core/model/ids.ts";
import { Status } from "../../core/model/outcome.ts";
import {
  Kind,
  type LogRecord,
  previousTimer,
  recordOf,
  runOf,
  startsAttempt,
  type TimerCreated,
  timerOf,
  workerOf,
} from "../../core/model/record.ts";
import { maxInterruptionsOf } from "../../core/model/retry.ts";
import type { Run } from "../../core/model/run.ts";
import { BacklogQueue, DueQueue } from "../../core/plan/due-queue.ts";
import { oldestToRunMs } from "../../core/plan/misfire.ts";
import { isOneShot, jitterOf } from "../../core/plan/recurrence.ts";
import { type Span, stepConfirmMs } from "../../core/state/clock-history.ts";
import { byteColumn } from "../../core/state/column.ts";
import { isReboot } from "../../core/state/definition-table.ts";
import type { State } from "../../core/state/state.ts";
import type { Clock, Logger } from "../../ports.ts";
import type { TaskDefaults } from "../commands/task-defaults.ts";
import type { App, Apps } from "../execution/apps.ts";
import type { BlockedReason } from "../views.ts";
import {
  hasTimerCapacity,
  isDelayedByRun,
  type OccurrenceDeps,
  Occurrences,
  orphanSweepMs,
  overlapAllowsStart,
  type SlotAllocator,
} from "./occurrences.ts";
import type { OrphanDeadlines } from "./orphan-deadlines.ts";
import { maxPrefetchWaitMs, type PrefetchBuffer } from "./prefetch.ts";
import { DueRunQueue, RunLists } from "./run-lists.ts";
import type { Job, WaitingTask } from "./task-queues.ts";
import type { Executor, TaskRequest, TaskRouter } from "./task-router.ts";
import { WaitReasons } from "./wait-reasons.ts";

/**
 * How many due timers `pump` may process in one event loop iteration without starting them, because they're deferred or missed. The
 * iteration has to stay short, since the runs that did get a slot don't start until it ends.
 */
const maxNotStartedPerPump = 500;
/** Smaller clock steps are harmless to one-time timers. */
const minSuspectStepMs = 3_600_000;

/** This runtime as the executor, for jobs that have a slot. */
const thisRuntime: Executor = { worker: 0 };

/** The approximate size of a definition update record, without its payload. */
const updateBytes = 256;

/** Bit flags for why a timer is in `#inFlight`. */
const InFlight = {
  /** A record for its due occurrences has been proposed. */
  OCCURRENCE: 1,
  /** A change to the timer is pending. An occurrence recorded now would carry the old schedule's next due time. */
  CHANGE: 2,
} as const;

/** The dependencies of `Scheduler`. */
export interface SchedulerDeps extends OccurrenceDeps {
  /** The maximum number of concurrent attempts in this process, across all timers. */
  readonly concurrency: number;
  readonly apps: Apps;
  readonly tasks: TaskRouter;
  readonly defaults: TaskDefaults;
  /** The number of attempts that count as running but don't hold a slot. */
  readonly slotlessCount: () => number;
  readonly prefetch: PrefetchBuffer;
  readonly orphanDeadlines: OrphanDeadlines;
  /** See `ClockMonitor.isInSync`. */
  readonly isClockInSync: () => boolean;
  readonly clock: Clock;
  readonly logger: Logger;
}

/** The queues of timers and runs, and the rules for starting them. */
export class Scheduler implements SlotAllocator {
  readonly #deps: SchedulerDeps;
  readonly #occurrences: Occurrences;
  readonly #state: State;
  #due = new DueQueue();
  /** Due timers that are waiting for a slot, ordered by due time. */
  readonly #awaitingSlot = new BacklogQueue();
  readonly #retries = new DueRunQueue();
  readonly #slotless = new DueRunQueue();
  /** Work that's waiting for a process with its task, or an app with its callback. */
  readonly tasks: TaskRouter;
  readonly waitReasons: WaitReasons;
  readonly #lists = new RunLists(
    (run, startingCount) => this.#mayStart(run, startingCount),
    (run) => this.tasks.offerRun(run),
  );
  /** `InFlight` flags by timer index. A timer with any flag set is in no queue. */
  readonly #inFlight = byteColumn();
  #startsProposed = 0;
  /** How many due timers the current `pump` has processed without starting them. */
  #notStartedCount = 0;
  /** This runtime as the executor, for prefetched jobs. */
  readonly #prefetchExecutor: Executor = {
    worker: 0,
    settle: (outcome) => {
      if (outcome?.kind === "run") this.#deps.prefetch.add(outcome);
    },
  };
  /** The most recent job that didn't start in the entry that created it, until it commits. Later jobs must not overtake it. */
  #lastWaitingJob: LogRecord | undefined;
  #isOpen = false;
  /** Whether an `ALL_RESUMED` record is in flight. */
  #isResuming = false;
  /** The most recent forward clock step, which may turn out to be a mistake. */
  #suspectStep: Span | undefined;

  constructor(deps: SchedulerDeps) {
    this.#deps = deps;
    this.#state = deps.logWriter.state;
    this.tasks = deps.tasks;
    this.waitReasons = new WaitReasons(this.#state, deps.tasks, deps.canRun);
    this.#occurrences = new Occurrences(deps, this);
  }

  /** Allows runs to start. Until then, the queues only fill. */
  open(): void {
    this.#isOpen = true;
  }

  /** Stops starting runs. */
  close(): void {
    this.#isOpen = false;
  }

  /** Whether runs can start. After a rejected write, the records still missing from the log must go first, especially `RUNTIME_STARTED`. */
  #canStart(): boolean {
    return this.#isOpen && this.#deps.logWriter.isWritable && this.#deps.isClockInSync();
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

  /** Returns why the timer's next run wouldn't start on time, if there's a reason. */
  blockedReasonOf(timerIndex: number): BlockedReason {
    if (
      !this.#deps.orphanDeadlines.has(timerIndex) &&
      (!this.#deps.canRun(timerIndex) || this.tasks.isOrphaned(timerIndex))
    )
      return "orphaned";
    const isWaiting =
      this.tasks.waiting.hasTimer(timerIndex) || this.#awaitingSlot.has(timerIndex) || this.#isDueInPause(timerIndex);
    return isWaiting ? "unclaimed" : undefined;
  }

  /** Whether `pauseAll` applies to the timer, globally or through its tenant. */
  isInPause(timerIndex: number): boolean {
    return this.#state.pauseOf(timerIndex) !== undefined;
  }

  #isDueInPause(timerIndex: number): boolean {
    return this.isInPause(timerIndex) && this.#isDue(timerIndex);
  }

  #isDue(timerIndex: number): boolean {
    const nextAtMs = this.#state.timers.nextAtMs.get(timerIndex);
    return nextAtMs !== 0 && nextAtMs <= this.#deps.clock.nowMs();
  }

  /** Dequeues a tenant's work when its pause starts, and requeues it when the pause ends. An empty `tenant` means all work. */
  #onPauseChanged(tenant: string): void {
    const { timers, runs } = this.#state;
    const isAffected = (timerIndex: number): boolean => tenant === "" || timers.tenantOf(timerIndex) === tenant;
    this.#deps.prefetch.releaseAll();
    for (let timerIndex = 0; timerIndex < timers.indexCount; timerIndex++) {
      if (!timers.has(timerIndex) || !isAffected(timerIndex)) continue;
      if (this.#isDue(timerIndex)) this.#occurrences.markPaused(timerIndex);
      this.#recordPauseWait(timerIndex);
      this.arm(timerIndex);
    }
    for (const run of runs.values()) if (isAffected(run.timerIndex)) this.onRunChanged(run);
  }

  #recordPauseWait(timerIndex: number): void {
    if (this.#isDue(timerIndex) || this.#state.timers.waitingRuns.get(timerIndex) > 0)
      this.waitReasons.record(timerIndex, "pause");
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

  /** The number of runs that are waiting for a slot or for an earlier run. */
  get waitingCount(): number {
    let sum = 0;
    for (const run of this.#state.runs.values()) if (run.state === "waiting") sum += 1;
    return sum;
  }

  /** Counts the timers that are due at `nowMs` but haven't become runs yet. */
  dueCount(nowMs: number): number {
    return this.#due.countUntil(nowMs) + this.#awaitingSlot.countUntil(nowMs) + this.tasks.waiting.timerCount;
  }

  /** Whether any timer, retry, or job is due at `nowMs` and waiting for this process. */
  hasDueWork(nowMs: number): boolean {
    return Math.min(this.#due.peekDueMs(), this.#localDueMs(nowMs)) <= nowMs;
  }

  /** Whether this runtime has a free slot. */
  get hasFreeSlot(): boolean {
    return this.#usedCount() < this.#deps.concurrency;
  }

  /** Counts the slots that are in use or reserved for a proposed start. */
  #usedCount(): number {
    const { runningCount, leasedCount } = this.#state;
    const { slotlessCount, apps } = this.#deps;
    return this.#startsProposed + runningCount - leasedCount - slotlessCount() + apps.ownBusyCount;
  }

  /**
   * Picks the process that should start the timer's next run: of those with its handler, the one with the most free slots, preferring this
   * one in a tie. Returns undefined if they're all full. HTTP workers aren't considered, because they poll for work.
   */
  pickExecutor(timerIndex: number): Executor | undefined {
    const { apps } = this.#deps;
    const queue = apps.isActive ? this.tasks.queueOf(timerIndex) : undefined;
    if (queue === undefined) return this.hasFreeSlot ? thisRuntime : undefined;
    const { limits } = this.tasks;
    const app = this.#leastBusyApp(
      ({ queues, worker }) => queues.includes(queue) && limits.blockerOf(queue, worker) === undefined,
    );
    return this.#prefersLocal(queue, app) ? thisRuntime : app;
  }

  /** Returns the app with the most free slots, among those that have capacity and match `predicate`. */
  #leastBusyApp(predicate: (app: App) => boolean): App | undefined {
    const { apps } = this.#deps;
    const { hasFreeSlot } = this;
    let best: App | undefined;
    for (const app of apps.ready) {
      const isLessBusy = best === undefined || app.freeCount > best.freeCount;
      if (isLessBusy && apps.hasCapacity(app, hasFreeSlot) && predicate(app)) best = app;
    }
    return best;
  }

  /** Whether this process should take the queue's work instead of `app`. */
  #prefersLocal(queue: string, app: App | undefined): boolean {
    const { concurrency } = this.#deps;
    const freeCount = concurrency - this.#usedCount();
    if (freeCount <= 0 || (app !== undefined && app.freeCount > freeCount)) return false;
    return this.tasks.localQueues.includes(queue) && this.tasks.limits.blockerOf(queue, 0) === undefined;
  }

  /** Returns the due time of the oldest work that's waiting for a slot, or Infinity if there's none or a slot is available to it. */
  awaitingSlotSinceMs(): number {
    const appsMs = Math.min(...this.#deps.apps.ready.map((app) => this.#dueMsOf(app)));
    return this.hasFreeSlot ? appsMs : Math.min(appsMs, this.#localDueMs(Number.POSITIVE_INFINITY));
  }

  /** Returns the queue that has waited longest for full apps, provided that this runtime has a free slot. */
  queueOfFullApps(): string | undefined {
    const dueMs = this.awaitingSlotSinceMs();
    const app = this.hasFreeSlot
      ? this.#deps.apps.ready.find((candidate) => this.#dueMsOf(candidate) === dueMs)
      : undefined;
    return app && this.tasks.waiting.peek(this.tasks.filterOf(app))?.task;
  }

  /** Returns the due time of the oldest work that an app can start, or Infinity if there's none. */
  #dueMsOf(app: App): number {
    return this.tasks.waiting.firstDueMs(this.tasks.filterOf(app).tasks);
  }

  /** Like `#dueMsOf`, for this process. */
  #localDueMs(nowMs: number): number {
    return Math.min(this.#awaitingSlot.peekDueMs(), this.#retries.peekDueMs(), this.tasks.localDueMs(nowMs));
  }

  /** The number of starts that the log hasn't settled yet. */
  get startsProposed(): number {
    return this.#startsProposed;
  }

  /** Returns when `pump` next has work, or Infinity while it's only waiting for the log. */
  nextWakeMs(): number {
    if (!this.#canStart()) return Number.POSITIVE_INFINITY;
    // `pump` runs after every write. Until then, a due timer could only be deferred, or propose a record that queues behind this write.
    const isOnlyExecutor = !this.#deps.apps.isActive && this.#state.workers.aliveCount === 0;
    const awaitsWrite = isOnlyExecutor && this.#usedCount() === this.#deps.concurrency && this.#startsProposed > 0;
    const checkMs = awaitsWrite ? Number.POSITIVE_INFINITY : this.#nextCheckMs();
    const dueMs = Math.min(checkMs, this.tasks.nextRetryMs(), this.#nextResumeAtMs(), this.#slotless.peekDueMs());
    if (!this.hasFreeSlot) return dueMs;
    return this.#lists.hasReady ? 0 : Math.min(dueMs, this.#awaitingSlot.peekDueMs(), this.#retries.peekDueMs());
  }

  /**
   * Returns when `pump` should look at the next due timer. While we're prefetching, a local job can stay queued briefly, since it will get
   * a slot soon. That doesn't hold if there are workers, which might be free to take it or the jobs behind it.
   */
  #nextCheckMs(): number {
    const dueMs = this.#due.peekDueMs();
    const isPrefetching = this.#usedCount() > this.#deps.concurrency && this.#state.workers.aliveCount === 0;
    return isPrefetching && this.#due.size > 0 && this.#isLocalJob(this.#due.peek())
      ? dueMs + maxPrefetchWaitMs
      : dueMs;
  }

  /** Updates a timer's position in the queue. Call it after every change to the timer. */
  arm(timerIndex: number): void {
    if (this.#inFlight.get(timerIndex) !== 0) return;
    this.#dropDue(timerIndex);
    this.#queue(timerIndex);
  }

  /** Removes a timer from the queues that hold due timers. */
  #dropDue(timerIndex: number): void {
    this.#awaitingSlot.remove(timerIndex);
    this.tasks.waiting.dropTimer(timerIndex);
  }

  #queue(timerIndex: number): void {
    const dueMs = this.#dueMs(timerIndex);
    if (dueMs === undefined) this.#due.remove(timerIndex);
    else this.#due.set(timerIndex, dueMs, this.#rankOf(timerIndex));
    if (this.#state.timers.liveRuns.get(timerIndex) > 0) this.#lists.promote(timerIndex);
  }

  /** Arms every timer in a new scheduler, whose queues are empty. With a million timers, this is a significant part of startup time. */
  armAll(): void {
    const { indexCount, nextAtMs } = this.#state.timers;
    let dueCount = 1;
    for (let timerIndex = 0; timerIndex < indexCount; timerIndex++) if (nextAtMs.get(timerIndex) !== 0) dueCount += 1;
    this.#due = new DueQueue(dueCount);
    for (let timerIndex = 0; timerIndex < indexCount; timerIndex++) this.#queue(timerIndex);
  }

  /** Stops proposing records for a timer until `endChange`. Changes to the same timer never overlap. */
  beginChange(timerIndex: number): void {
    this.#inFlight.set(timerIndex, this.#inFlight.get(timerIndex) | InFlight.CHANGE);
    this.#due.remove(timerIndex);
    this.#dropDue(timerIndex);
  }

  endChange(timerIndex: number): void {
    this.#inFlight.set(timerIndex, this.#inFlight.get(timerIndex) & ~InFlight.CHANGE);
    this.arm(timerIndex);
  }

  /** Updates a run's position in the queues. Call it after every change to the run, and for every run at startup. */
  onRunChanged(run: Run): void {
    this.tasks.drop(run);
    if (run.state === "waiting") this.waitReasons.onQueued(run.timerIndex, run.scheduledAtMs);
    const isInPause = this.isInPause(run.timerIndex) || this.#state.isHeld(run.timerIndex);
    if (run.state === "retrying" && !isInPause) {
      this.#lists.drop(run);
      if (bypassesConcurrencyLimit(this.#state.definitionOf(run.timerIndex))) this.#slotless.add(run);
      else if (!this.tasks.addRetry(run)) this.#retries.add(run);
      return;
    }
    this.#retries.drop(run);
    this.#slotless.drop(run);
    if (run.state !== "waiting" || isInPause) this.#lists.drop(run);
    else if (!this.tasks.offerIfUnblocked(run)) {
      this.#lists.addWaiting(run);
      if (this.#state.timers.liveRuns.get(run.timerIndex) > 1)
        this.#logWait(run.timerIndex, "waiting for its other runs");
    }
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

  /** Call for every record that the log settles. `outcome` is undefined if the record wasn't written. */
  onSettled(record: LogRecord, outcome: Outcome | undefined): void {
    switch (record[0]) {
      case Kind.RUN_DUE:
        if (startsAttempt(record)) this.#countStart(workerOf(record), -1);
        this.#onOccurrenceSettled(timerOf(record), outcome);
        break;
      case Kind.RUN_MISSED:
      case Kind.RUN_SKIPPED_OVERLAP:
        this.#onOccurrenceSettled(timerOf(record), outcome);
        break;
      case Kind.TIMER_CLOCK_CORRECTED:
        if (this.#occurrences.isOwn(record)) this.#onOccurrenceSettled(timerOf(record), outcome);
        break;
      case Kind.TIMER_CREATED:
        if (record === this.#lastWaitingJob) this.#lastWaitingJob = undefined;
        if (outcome?.kind === "timer") this.waitReasons.record(outcome.timerIndex, undefined);
        break;
      case Kind.TIMER_RESUMED:
        if (outcome?.kind === "timer") this.#recordPauseWait(outcome.timerIndex);
        break;
      case Kind.TIMER_UPDATED:
        // A task's job stays prefetched, because the entry that starts it may also update its options.
        if (outcome?.kind === "timer" && this.tasks.taskOf(outcome.timerIndex) === undefined) {
          this.#deps.prefetch.releaseForTimer(outcome.timerIndex);
        }
        break;
      case Kind.ALL_PAUSED:
      case Kind.ALL_RESUMED: {
        const [, tenant] = record;
        if (outcome?.kind === "accepted") this.#onPauseChanged(tenant);
        break;
      }
      case Kind.RUN_TRIGGERED:
        if (startsAttempt(record)) this.#countStart(workerOf(record), -1);
        break;
      case Kind.RUN_STARTED:
      case Kind.RUN_CLAIMED: {
        this.#countStart(workerOf(record), -1);
        const run = this.#state.runs.get(runOf(record));
        if (run !== undefined && (outcome === undefined || outcome.kind === "rejected")) this.onRunChanged(run);
        break;
      }
      default:
    }
  }

  /** Reserves a slot for a proposed start, in the app with this worker number, or in this runtime for 0. */
  reserveSlot(worker: number): void {
    this.#countStart(worker, 1);
  }

  #countStart(worker: number, delta: 1 | -1): void {
    if (worker === 0) this.#startsProposed += delta;
    else this.#deps.apps.adjustStarting(worker, delta);
  }

  /**
   * Proposes everything that's due at `nowMs` and either has a slot or doesn't need one. Returns when there's nothing left to do, or when
   * it has deferred so much that it should yield, in which case `nextWakeMs` is in the past.
   */
  pump(nowMs: number): void {
    if (this.#canStart()) this.waitReasons.setTime(nowMs);
    if (this.#nextResumeAtMs() <= nowMs && this.#canStart()) this.#resume();
    for (let run = this.tasks.takeRetry(nowMs); run !== undefined; run = this.tasks.takeRetry(nowMs)) {
      this.#lists.addParked(run);
      this.#lists.promote(run.timerIndex);
    }
    while (this.#slotless.peekDueMs() <= nowMs && this.#canStart()) this.#startRetry(nowMs, this.#slotless);
    this.#notStartedCount = 0;
    while (this.#notStartedCount < maxNotStartedPerPump && this.#canStart()) {
      if (this.#deps.apps.isActive && this.#startInApp(nowMs)) continue;
      if (this.hasFreeSlot ? this.#startOne(nowMs) : this.#prefetch(nowMs)) continue;
      if (this.#nextCheckMs() > nowMs) return;
      const dueMs = this.#due.peekDueMs();
      const timerIndex = this.#due.pop();
      if (this.hasFreeSlot && this.#isLocalJob(timerIndex))
        this.#startIn({ timerIndex, run: undefined }, thisRuntime, nowMs);
      else if (this.tasks.queueOf(timerIndex) !== undefined && this.#needsSlot(timerIndex))
        this.#offer(timerIndex, dueMs, nowMs);
      else if (this.hasFreeSlot || !this.#needsSlot(timerIndex)) this.#fire(timerIndex, nowMs);
      else {
        this.#awaitingSlot.set(timerIndex, dueMs, this.#rankOf(timerIndex));
        this.#onDeferred(timerIndex, dueMs, "all slots are busy");
      }
    }
  }

  #onDeferred(timerIndex: number, dueMs: number, reason: string): void {
    this.waitReasons.onQueued(timerIndex, dueMs);
    this.#notStartedCount += 1;
    this.#logWait(timerIndex, reason);
  }

  #logWait(timerIndex: number, reason: string): void {
    const { logger } = this.#deps;
    // Until the scheduler opens, every timer is waiting.
    if (!this.#isOpen || logger.isLevelEnabled?.("debug") === false) return;
    logger.debug({ timerId: this.#state.timers.idOf(timerIndex), reason }, "A due timer is waiting");
  }

  /** Routes an occurrence to a process with a free slot, or queues it if there's none. */
  #offer(timerIndex: number, dueMs: number, nowMs: number): void {
    const executor = this.#deps.apps.isActive ? this.pickExecutor(timerIndex) : undefined;
    if (executor !== undefined) this.#startIn({ timerIndex, run: undefined }, executor, nowMs);
    else {
      this.tasks.offerTimer(timerIndex, dueMs);
      const isTask = this.tasks.taskOf(timerIndex) !== undefined;
      this.#onDeferred(
        timerIndex,
        dueMs,
        isTask ? "no process has claimed its task yet" : "the processes with its callback have no free slots",
      );
    }
  }

  /** Gives the least busy app the oldest work that it can run. Returns false if there's none. */
  #startInApp(nowMs: number): boolean {
    const { tasks } = this;
    if (tasks.waiting.size === 0) return false;
    const app = this.#leastBusyApp((candidate) => tasks.waiting.has(tasks.filterOf(candidate)));
    const job = app && tasks.waiting.peek(tasks.filterOf(app));
    if (app === undefined || job === undefined) return false;
    // An app that shares this runtime's slots competes for them with all other work, in order.
    const hasOlderLocalWork = app.isOwn && (this.#lists.hasReady || this.#localDueMs(nowMs) < this.#dueMsOf(app));
    if ((hasOlderLocalWork || this.#prefersLocal(job.task, app)) && this.#startOne(nowMs)) return true;
    tasks.waiting.drop(job);
    this.#startIn(job, app, nowMs);
    return true;
  }

  /** Gives a slot to a ready run or, failing that, to the retry, timer, or task that has waited longest. */
  #startOne(nowMs: number): boolean {
    if (this.#startReady()) return true;
    const retryMs = this.#retries.peekDueMs();
    const awaitingSlotMs = this.#awaitingSlot.peekDueMs();
    const taskMs = this.tasks.localDueMs(nowMs);
    const firstMs = Math.min(retryMs, awaitingSlotMs, taskMs);
    if (firstMs > Math.min(nowMs, this.#due.peekDueMs())) return false;
    if (taskMs < Math.min(retryMs, awaitingSlotMs)) this.#claimLocally(nowMs);
    else if (retryMs <= awaitingSlotMs) this.#startRetry(nowMs);
    else this.#fire(this.#awaitingSlot.pop(), nowMs);
    return true;
  }

  /** Proposes starts for the jobs that are next in line for a slot, before they have one. See `PrefetchBuffer`. */
  #prefetch(nowMs: number): boolean {
    const { concurrency: slots, prefetch } = this.#deps;
    if (!this.tasks.isUnrestricted) return false;
    const capacity = slots + prefetch.targetDepth(slots) - this.#usedCount();
    const retryMs = this.#retries.peekDueMs();
    for (let count = 0; count < capacity; count++) {
      if (this.#lists.hasReady) {
        const run = this.#lists.takeReady((first) => this.#canPrefetchRun(first));
        if (run === undefined) return count > 0;
        this.#startRun(run, true);
        continue;
      }
      const next = this.#nextJob(nowMs, retryMs);
      if (next === undefined || !this.#survivesCrash(next)) return count > 0;
      this.tasks.waiting.drop(next);
      if (next.run === undefined)
        this.waitReasons.onQueued(next.timerIndex, this.#state.timers.nextAtMs.get(next.timerIndex));
      if (next.run === undefined && !this.#due.remove(next.timerIndex)) this.#awaitingSlot.remove(next.timerIndex);
      this.#startIn(next, this.#prefetchExecutor, nowMs);
    }
    return capacity > 0;
  }

  /** Returns this runtime's next job, whether deferred or newly due, if it was due before `beforeMs`. */
  #nextJob(nowMs: number, beforeMs: number): Job | undefined {
    const { tasks } = this;
    const deferredMs = tasks.localDueMs(nowMs);
    const timers = this.#awaitingSlot.peekDueMs() <= this.#due.peekDueMs() ? this.#awaitingSlot : this.#due;
    const dueMs = timers.peekDueMs();
    if (Math.min(deferredMs, dueMs) >= beforeMs) return undefined;
    if (deferredMs < dueMs || (deferredMs === dueMs && timers === this.#due))
      return tasks.waiting.peek({ tasks: tasks.localQueues, scope: undefined });
    const timerIndex = timers.peek();
    return dueMs <= nowMs && this.#isLocalJob(timerIndex) ? { timerIndex, run: undefined } : undefined;
  }

  /** Whether the occurrence is a task or a one-time callback that would start immediately if this runtime had a slot. */
  #isLocalJob(timerIndex: number): boolean {
    const definition = this.#state.definitionOf(timerIndex);
    const isCallback = definition.target.kind === "callback" && isOneShot(definition);
    const isOwn = isCallback ? this.tasks.isUnrestricted : this.tasks.canStartLocally(timerIndex);
    return isOwn && this.#needsSlot(timerIndex);
  }

  /** Starts a job in the same entry that creates it, if nothing else is waiting for the slot. Call it right after proposing `created`. */
  onJobCreated(definition: TimerDefinition, created: TimerCreated, nowMs: number): void {
    const { target, jitterMs } = definition;
    const { 1: id, 4: dueMs } = created;
    const hasSlot = this.#canStart() && this.hasFreeSlot && this.#lastWaitingJob === undefined && !this.#lists.hasReady;
    const isFirst = hasSlot && !this.hasDueWork(nowMs);
    const isOnTime = dueMs <= nowMs && dueMs >= oldestToRunMs(definition, nowMs);
    // A cancelled ID may still have a run.
    const isDue = isFirst && isOnTime && jitterMs === 0 && this.#state.timers.indexOf(id) === undefined;
    const isFree = isDue && this.#state.pauses.of(tenantOf(id)) === undefined;
    if (isFree && target.kind === "task" && this.tasks.canStartTaskLocally(target.task)) {
      this.reserveSlot(0);
      this.#deps.logWriter.propose(recordOf(Kind.RUN_DUE, previousTimer, dueMs, 0, 0, 2));
    } else this.#lastWaitingJob = created;
  }

  /** Whether the run can be prefetched, as a callback with `overlap: "allow"`. */
  #canPrefetchRun(run: Run): boolean {
    if (!this.tasks.isUnrestricted) return false;
    const { overlap, target } = this.#state.definitionOf(run.timerIndex);
    return (
      overlap === "allow" && target.kind === "callback" && this.#survivesCrash({ timerIndex: run.timerIndex, run })
    );
  }

  /** Whether the job would still run if the process crashed after its start committed but before its handler was called. */
  #survivesCrash({ timerIndex, run }: Job): boolean {
    const { retry } = this.#deps.defaults.of(timerIndex).definition;
    return (run?.interruptions ?? 0) < maxInterruptionsOf(retry);
  }

  #claimLocally(nowMs: number): void {
    const { waiting, limits, localQueues } = this.tasks;
    const job = waiting.take({ tasks: limits.filterStartable(localQueues, 0), scope: undefined });
    if (job !== undefined) this.#startIn(job, thisRuntime, nowMs);
  }

  /** Starts a job in this runtime or an attached app. */
  #startIn(job: Job, executor: Executor, nowMs: number): void {
    this.#deps.logWriter.together(undefined, () => this.#start(job, executor, nowMs));
  }

  /** Whether the occurrence would start immediately, given a slot. An overlapping one is skipped, queued, or replaces a run instead. */
  #needsSlot(timerIndex: number): boolean {
    const { timers } = this.#state;
    if (!this.#deps.canRun(timerIndex)) return false;
    const definition = this.#state.definitionOf(timerIndex);
    return (
      (timers.liveRuns.get(timerIndex) === 0 || definition.overlap === "allow") && !bypassesConcurrencyLimit(definition)
    );
  }

  #startReady(): boolean {
    const run = this.#lists.takeReady();
    if (run !== undefined) this.#startRun(run);
    return run !== undefined;
  }

  #startRetry(nowMs: number, retries = this.#retries): void {
    const run = retries.takeDue(nowMs);
    if (run === undefined) return;
    if (run.state !== "retrying" || !this.#deps.canRun(run.timerIndex)) return;
    if (this.#mayStart(run)) this.#startRun(run);
    else this.#lists.addParked(run);
  }

  /** The run is prefetched if this runtime or its timer has no free slot. */
  #startRun(run: Run, hasNoSlot = false): void {
    const { logWriter } = this.#deps;
    const isLimited = this.#state.definitionOf(run.timerIndex).concurrency > 0;
    const isPrefetching =
      hasNoSlot ||
      (isLimited &&
        !overlapAllowsStart(this.#state, run, this.#lists.othersStarting(run)) &&
        this.#canPrefetchRun(run));
    this.reserveSlot(0);
    const settle = isPrefetching ? this.#prefetchExecutor.settle : undefined;
    const waitedFor = this.#takeWaitCode(run);
    if (waitedFor !== 0)
      logWriter.propose(recordOf(Kind.RUN_STARTED, run.id, 1, isPrefetching ? 1 : 0, waitedFor), settle);
    else if (isPrefetching) logWriter.propose(recordOf(Kind.RUN_STARTED, run.id, run.attempt + 1, 1), settle);
    else logWriter.propose(recordOf(Kind.RUN_STARTED, run.id, run.attempt + 1));
  }

  #takeWaitCode({ attempt, timerIndex, scheduledAtMs, isManual }: Run): number {
    return attempt === 0 ? this.waitReasons.take(timerIndex, scheduledAtMs, isManual) : 0;
  }

  /**
   * Starts and returns the oldest work for a worker's tasks, or returns undefined if nothing can start. Call it inside
   * `LogWriter.together`.
   */
  claim(request: TaskRequest, nowMs: number): WaitingTask | undefined {
    if (!this.#canStart()) return undefined;
    this.waitReasons.setTime(nowMs);
    const { waiting, limits } = this.tasks;
    const open = { tasks: limits.filterStartable(request.tasks, request.worker), scope: request.scope };
    let missedCount = 0;
    for (let next = waiting.take(open); next !== undefined; next = waiting.take(open)) {
      if (missedCount >= maxNotStartedPerPump && next.run === undefined) {
        // `pump` will offer it again, and the worker continues from there.
        this.arm(next.timerIndex);
        return undefined;
      }
      if (this.#start(next, request, nowMs)) return next;
      missedCount += 1;
    }
    return undefined;
  }

  /** Handles work that was taken from a queue. Returns whether an attempt is starting. */
  #start({ timerIndex, run }: Job, executor: Executor, nowMs: number): boolean {
    this.#applyTaskDefaults(timerIndex);
    return run === undefined ? this.#fire(timerIndex, nowMs, executor) : this.#claimRun(run, executor);
  }

  /** Applies the task's current options to the timer before an attempt starts. */
  #applyTaskDefaults(timerIndex: number): void {
    const record = this.#deps.defaults.recordFor(timerIndex);
    // If the log rejects this, the attempt uses the old options, and the next one tries again.
    if (record !== undefined) this.#deps.logWriter.propose(record, () => undefined, updateBytes);
  }

  #claimRun(run: Run, executor: Executor): boolean {
    if (!this.#mayStart(run)) {
      // It's offered again once it can start.
      this.#lists.addParked(run);
      return false;
    }
    this.reserveSlot(executor.worker);
    this.tasks.propose(
      this.#deps.logWriter,
      run.timerIndex,
      run.id,
      run.attempt + 1,
      executor,
      this.#takeWaitCode(run),
    );
    return true;
  }

  /** Handles a timer's due occurrences. Returns whether an attempt is starting. */
  #fire(timerIndex: number, nowMs: number, executor?: Executor): boolean {
    const taken = this.#occurrences.take(timerIndex, nowMs, executor);
    if (taken === "nothing") this.arm(timerIndex);
    else this.#inFlight.set(timerIndex, this.#inFlight.get(timerIndex) | InFlight.OCCURRENCE);
    if (taken !== "started") this.#notStartedCount += 1;
    return taken === "started";
  }

  /** Returns the process in which a new run of the timer can start immediately, or undefined if it has to wait. */
  pickExecutorForNewRun(timerIndex: number): Executor | undefined {
    if (!this.#canStart() || !this.#deps.canRun(timerIndex) || this.tasks.taskOf(timerIndex) !== undefined)
      return undefined;
    if (this.isInPause(timerIndex)) return undefined;
    const definition = this.#state.definitionOf(timerIndex);
    const mayStart =
      definition.overlap === "allow"
        ? hasTimerCapacity(this.#state, timerIndex, definition)
        : this.#state.timers.liveRuns.get(timerIndex) === 0 &&
          (this.#inFlight.get(timerIndex) & InFlight.OCCURRENCE) === 0;
    return mayStart ? this.pickExecutor(timerIndex) : undefined;
  }

  /** For `overlap: "replace"`, cancels the timer's pending runs and aborts its running one. */
  replaceRuns(timerIndex: number): void {
    this.#occurrences.replaceRuns(timerIndex);
  }

  #dueMs(timerIndex: number): number | undefined {
    const { timers } = this.#state;
    const nextAtMs = timers.nextAtMs.get(timerIndex);
    if (nextAtMs === 0 || timers.status.get(timerIndex) !== Status.ACTIVE || this.isInPause(timerIndex))
      return undefined;
    if (awaitsTrustedClock(this.#state, timerIndex)) return undefined;
    const canRun = this.#deps.canRun(timerIndex);
    const isDue = nextAtMs <= this.#state.atMs;
    if (!canRun) this.waitReasons.record(timerIndex, "process");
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

  #mayStart(run: Run, startingCount = 0): boolean {
    if (run.state !== "waiting" && run.state !== "retrying") return false;
    if (!this.#deps.canRun(run.timerIndex)) return false;
    if (overlapAllowsStart(this.#state, run, startingCount)) return true;
    // Double the depth, because the log counts attempts as running until their result is durable.
    const { concurrency } = this.#state.definitionOf(run.timerIndex);
    const prefetchCount = Math.min(concurrency, this.#deps.prefetch.targetDepth(2 * concurrency));
    return (
      prefetchCount > 0 &&
      this.#canPrefetchRun(run) &&
      overlapAllowsStart(this.#state, run, startingCount - prefetchCount)
    );
  }

  /** Breaks due time ties in definition order. Timer indexes won't do, because they're reused. */
  #rankOf(timerIndex: number): number {
    return this.#state.timers.rank.get(timerIndex);
  }

  /** If the record was applied, the entry rearms the timer. Otherwise we have to do it here. */
  #onOccurrenceSettled(timer: number, outcome: Outcome | undefined): void {
    const timerIndex = this.#state.timers.resolve(timer);
    if (timerIndex === undefined) return;
    this.#inFlight.set(timerIndex, this.#inFlight.get(timerIndex) & ~InFlight.OCCURRENCE);
    if (outcome === undefined || outcome.kind === "rejected") this.arm(timerIndex);
  }
}
