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
 *     no queue        timer   it has no callback, or its last run is active   `noteCallback`, its orphan deadline, or a result
 *     #retries        run     an attempt failed (for a task, see `tasks`)     its retry falls due
 *     #slotless       run     a notification failed, which needs no slot      its retry falls due
 *     #lists, queued  run     other runs of its timer go first                one of them starts or finishes: `promote`
 *     #lists, ready   run     it only needs a slot                            a slot frees up: `#startOne`
 *     tasks.waiting   either  a task or an attached app's callback is due     a worker polls, or a process has a free slot
 *     no queue        either  `pauseAll` is in effect                         the pause ends: `#notePause`
 *     no queue        timer   it's a cron timer, and the clock is distrusted  the clock is trusted again
 *     prefetch        run     its start committed before a slot was free      a slot frees up, or it's released after 100 ms
 *
 * At the `debug` level, we log whenever a due timer starts waiting, and why.
 */

import type { Outcome } from "../../core/apply/applied.ts";
import { awaitsTrustedClock } from "../../core/apply/apply-clock.ts";
import { isSlotless, type TimerDefinition } from "../../core/model/definition.ts";
import { encodeDefinition } from "../../core/model/definition-codec.ts";
import { tenantOf } from "../../core/model/ids.ts";
import { Status } from "../../core/model/outcome.ts";
import { loggedBytes } from "../../core/model/payload.ts";
import {
  beginsAttempt,
  Kind,
  type LogRecord,
  recordOf,
  runOf,
  type TimerCreated,
  timerBefore,
  timerOf,
  workerOf,
} from "../../core/model/record.ts";
import { interruptionsMaxOf } from "../../core/model/retry.ts";
import type { Run } from "../../core/model/run.ts";
import { DueLine, DueQueue } from "../../core/plan/due-queue.ts";
import { oldestToRunMs } from "../../core/plan/misfire.ts";
import { isOneShot, jitterOf } from "../../core/plan/recurrence.ts";
import { leapLastsMs, type Span } from "../../core/state/clock-history.ts";
import { byteColumn } from "../../core/state/column.ts";
import { isReboot } from "../../core/state/definition-table.ts";
import type { State } from "../../core/state/state.ts";
import type { Clock, Logger } from "../../ports.ts";
import type { TaskDefaults } from "../commands/task-defaults.ts";
import type { App, Apps } from "../execution/apps.ts";
import type { Prospect } from "../views.ts";
import {
  hasOwnRoom,
  isDelayedByRun,
  mayBegin,
  type OccurrenceDeps,
  Occurrences,
  orphanSweepMs,
  type StartSlots,
} from "./occurrences.ts";
import type { Graces } from "./orphan-deadlines.ts";
import { type Prefetch, prefetchWaitMs } from "./prefetch.ts";
import { RunLists, RunRetries } from "./run-lists.ts";
import type { Job, WaitingTask } from "./task-queues.ts";
import type { TaskOffers, TaskRequest, TaskTaker } from "./task-router.ts";
import { Waits } from "./wait-reasons.ts";

/**
 * How many due timers `pump` may process in one event loop iteration without starting them, because they're deferred or missed. The
 * iteration has to stay short, since the runs that did get a slot don't start until it ends.
 */
const notStartedMax = 500;
/** Smaller clock steps are harmless to one-time timers. */
const leapMsMin = 3_600_000;

/** This runtime as the executor, for jobs that have a slot. */
const thisRuntime: TaskTaker = { worker: 0 };

/** The approximate size of a definition update record, without its payload. */
const updateBytes = 256;

/** Bit flags for why a timer is in `#unsettled`. */
const Unsettled = {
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
  readonly tasks: TaskOffers;
  readonly defaults: TaskDefaults;
  /** The number of attempts that count as running but don't hold a slot. */
  readonly slotlessCount: () => number;
  readonly prefetch: Prefetch;
  readonly graces: Graces;
  /** See `ClockMonitor.isInSync`. */
  readonly isClockInSync: () => boolean;
  readonly clock: Clock;
  readonly logger: Logger;
}

/** The queues of timers and runs, and the rules for starting them. */
export class Scheduler implements StartSlots {
  readonly #deps: SchedulerDeps;
  readonly #occurrences: Occurrences;
  readonly #state: State;
  #due = new DueQueue();
  /** Due timers that are waiting for a slot, ordered by due time. */
  readonly #starved = new DueLine();
  readonly #retries = new RunRetries();
  readonly #slotless = new RunRetries();
  /** Work that's waiting for a process with its task, or an app with its callback. */
  readonly tasks: TaskOffers;
  readonly waits: Waits;
  readonly #lists = new RunLists(
    (run, startingCount) => this.#mayStart(run, startingCount),
    (run) => this.tasks.offerRun(run),
  );
  /** `Unsettled` flags by timer index. A timer with any flag set is in no queue. */
  readonly #unsettled = byteColumn();
  #startsProposed = 0;
  /** How many due timers the current `pump` has processed without starting them. */
  #notStartedCount = 0;
  /** This runtime as the executor, for prefetched jobs. */
  readonly #ahead: TaskTaker = {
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
  #leap: Span | undefined;

  constructor(deps: SchedulerDeps) {
    this.#deps = deps;
    this.#state = deps.ledger.state;
    this.tasks = deps.tasks;
    this.waits = new Waits(this.#state, deps.tasks, deps.canRun);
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
  #isStarting(): boolean {
    return this.#isOpen && this.#deps.ledger.isWritable && this.#deps.isClockInSync();
  }

  /**
   * Call when the wall clock steps from `beforeMs` to `nowMs`. One-time timers that fall due because of a large step wait until it has
   * persisted, since running them can't be undone.
   */
  noteLeap(beforeMs: number, nowMs: number): void {
    const stepMs = nowMs - beforeMs;
    const leap = stepMs >= leapMsMin ? { fromMs: beforeMs, toMs: beforeMs } : this.#leap;
    if (leap === undefined) return;
    const toMs = leap.toMs + stepMs;
    this.#leap = toMs - leap.fromMs >= leapMsMin ? { fromMs: leap.fromMs, toMs } : undefined;
    for (let slot = 0; slot < this.#state.timers.slotCount; slot++) {
      if (this.#state.timers.has(slot) && isOneShot(this.#state.definitionOf(slot))) this.arm(slot);
    }
  }

  /**
   * Handles expired orphan deadlines. A timer that still has no callback is orphaned, and its occurrences are missed. Returns whether any
   * expired.
   */
  endGraces(monotonicMs: number): boolean {
    const { graces } = this.#deps;
    const hasEnded = graces.nextEndMs() <= monotonicMs;
    for (let ended = graces.takeEnded(monotonicMs); ended !== undefined; ended = graces.takeEnded(monotonicMs)) {
      if (ended !== "all") this.arm(ended);
      else this.#armOrphans();
    }
    return hasEnded;
  }

  #armOrphans(): void {
    const { definition, slotCount } = this.#state.timers;
    // Most timers are jobs, which need no callback and share a definition with the previous job.
    let ofJobs = 0;
    for (let slot = 0; slot < slotCount; slot++) {
      const number = definition.get(slot);
      if (number === 0 || number === ofJobs) continue;
      if (this.tasks.taskOf(slot) !== undefined) ofJobs = number;
      else if (!this.#deps.canRun(slot)) this.arm(slot);
    }
  }

  /** Returns why the timer's next run wouldn't start on time, if there's a reason. */
  prospectOf(slot: number): Prospect {
    if (!this.#deps.graces.has(slot) && (!this.#deps.canRun(slot) || this.tasks.isOrphaned(slot))) return "orphaned";
    const isWaiting = this.tasks.waiting.hasTimer(slot) || this.#starved.has(slot) || this.#isDueInPause(slot);
    return isWaiting ? "unclaimed" : undefined;
  }

  /** Whether `pauseAll` applies to the timer, globally or through its tenant. */
  isInPause(slot: number): boolean {
    return this.#state.pauseOf(slot) !== undefined;
  }

  #isDueInPause(slot: number): boolean {
    return this.isInPause(slot) && this.#isDue(slot);
  }

  #isDue(slot: number): boolean {
    const nextAtMs = this.#state.timers.nextAtMs.get(slot);
    return nextAtMs !== 0 && nextAtMs <= this.#deps.clock.nowMs();
  }

  /** Dequeues a tenant's work when its pause starts, and requeues it when the pause ends. An empty `tenant` means all work. */
  #notePause(tenant: string): void {
    const { timers, runs } = this.#state;
    const isIn = (slot: number): boolean => tenant === "" || timers.tenantOf(slot) === tenant;
    this.#deps.prefetch.giveAllBack();
    for (let slot = 0; slot < timers.slotCount; slot++) {
      if (!timers.has(slot) || !isIn(slot)) continue;
      if (this.#isDue(slot)) this.#occurrences.notePaused(slot);
      this.#noteWaitInPause(slot);
      this.arm(slot);
    }
    for (const run of runs.values()) if (isIn(run.slot)) this.noteRun(run);
  }

  #noteWaitInPause(slot: number): void {
    if (this.#isDue(slot) || this.#state.timers.waitingRuns.get(slot) > 0) this.waits.note(slot, "pause");
  }

  /** Returns when the next timed pause ends, or Infinity if there's none. */
  #resumeMs(): number {
    return (this.#isResuming ? undefined : this.#state.pauses.firstToEnd?.untilMs) ?? Number.POSITIVE_INFINITY;
  }

  #resume(): void {
    const record = [Kind.ALL_RESUMED, this.#state.pauses.firstToEnd?.tenant ?? "", this.#resumeMs()] as const;
    this.#isResuming = true;
    this.#deps.ledger.propose(record, () => {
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
    return this.#due.countUntil(nowMs) + this.#starved.countUntil(nowMs) + this.tasks.waiting.timerCount;
  }

  /** Whether any timer, retry, or job is due at `nowMs` and waiting for this process. */
  hasDueWork(nowMs: number): boolean {
    return Math.min(this.#due.peekDueMs(), this.#ownDueMs(nowMs)) <= nowMs;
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
  takerOf(slot: number): TaskTaker | undefined {
    const { apps } = this.#deps;
    const queue = apps.isUsed ? this.tasks.queueOf(slot) : undefined;
    if (queue === undefined) return this.hasFreeSlot ? thisRuntime : undefined;
    const { limits } = this.tasks;
    const app = this.#freestApp(
      ({ queues, worker }) => queues.includes(queue) && limits.obstacleOf(queue, worker) === undefined,
    );
    return this.#comesFirst(queue, app) ? thisRuntime : app;
  }

  /** Returns the app with the most free slots, among those that have capacity and match `isWanted`. */
  #freestApp(isWanted: (app: App) => boolean): App | undefined {
    const { apps } = this.#deps;
    const { hasFreeSlot } = this;
    let freest: App | undefined;
    for (const app of apps.ready) {
      const isFreer = freest === undefined || app.freeCount > freest.freeCount;
      if (isFreer && apps.hasRoom(app, hasFreeSlot) && isWanted(app)) freest = app;
    }
    return freest;
  }

  /** Whether this process should take the queue's work instead of `app`. */
  #comesFirst(queue: string, app: App | undefined): boolean {
    const { concurrency } = this.#deps;
    const freeCount = concurrency - this.#usedCount();
    if (freeCount <= 0 || (app !== undefined && app.freeCount > freeCount)) return false;
    return this.tasks.ownQueues.includes(queue) && this.tasks.limits.obstacleOf(queue, 0) === undefined;
  }

  /** Returns the due time of the oldest work that's waiting for a slot, or Infinity if there's none or a slot is available to it. */
  slotWantedFromMs(): number {
    const appsMs = Math.min(...this.#deps.apps.ready.map((app) => this.#dueMsOf(app)));
    return this.hasFreeSlot ? appsMs : Math.min(appsMs, this.#ownDueMs(Number.POSITIVE_INFINITY));
  }

  /** Returns the queue that has waited longest for full apps, provided that this runtime has a free slot. */
  queueOfFullApps(): string | undefined {
    const dueMs = this.slotWantedFromMs();
    const app = this.hasFreeSlot ? this.#deps.apps.ready.find((one) => this.#dueMsOf(one) === dueMs) : undefined;
    return app && this.tasks.waiting.peek(this.tasks.filterOf(app))?.task;
  }

  /** Returns the due time of the oldest work that an app can start, or Infinity if there's none. */
  #dueMsOf(app: App): number {
    return this.tasks.waiting.firstDueMs(this.tasks.filterOf(app).tasks);
  }

  /** Like `#dueMsOf`, for this process. */
  #ownDueMs(nowMs: number): number {
    return Math.min(this.#starved.peekDueMs(), this.#retries.peekDueMs(), this.tasks.ownDueMs(nowMs));
  }

  /** The number of starts that the log hasn't settled yet. */
  get startsProposed(): number {
    return this.#startsProposed;
  }

  /** Returns when `pump` next has work, or Infinity while it's only waiting for the log. */
  nextWakeMs(): number {
    if (!this.#isStarting()) return Number.POSITIVE_INFINITY;
    // `pump` runs after every write. Until then, a due timer could only be deferred, or propose a record that queues behind this write.
    const isAlone = !this.#deps.apps.isUsed && this.#state.workers.aliveCount === 0;
    const awaitsWrite = isAlone && this.#usedCount() === this.#deps.concurrency && this.#startsProposed > 0;
    const lookMs = awaitsWrite ? Number.POSITIVE_INFINITY : this.#nextLookMs();
    const dueMs = Math.min(lookMs, this.tasks.nextRetryMs(), this.#resumeMs(), this.#slotless.peekDueMs());
    if (!this.hasFreeSlot) return dueMs;
    return this.#lists.hasReady ? 0 : Math.min(dueMs, this.#starved.peekDueMs(), this.#retries.peekDueMs());
  }

  /**
   * Returns when `pump` should look at the next due timer. While we're prefetching, a local job can stay queued briefly, since it will get
   * a slot soon. That doesn't hold if there are workers, which might be free to take it or the jobs behind it.
   */
  #nextLookMs(): number {
    const dueMs = this.#due.peekDueMs();
    const isAhead = this.#usedCount() > this.#deps.concurrency && this.#state.workers.aliveCount === 0;
    return isAhead && this.#due.size > 0 && this.#isOwnJob(this.#due.peek()) ? dueMs + prefetchWaitMs : dueMs;
  }

  /** Updates a timer's position in the queue. Call it after every change to the timer. */
  arm(slot: number): void {
    if (this.#unsettled.get(slot) !== 0) return;
    this.#dropDue(slot);
    this.#queue(slot);
  }

  /** Removes a timer from the queues that hold due timers. */
  #dropDue(slot: number): void {
    this.#starved.remove(slot);
    this.tasks.waiting.dropTimer(slot);
  }

  #queue(slot: number): void {
    const dueMs = this.#dueMs(slot);
    if (dueMs === undefined) this.#due.remove(slot);
    else this.#due.set(slot, dueMs, this.#rankOf(slot));
    if (this.#state.timers.liveRuns.get(slot) > 0) this.#lists.promote(slot);
  }

  /** Arms every timer in a new scheduler, whose queues are empty. With a million timers, this is a significant part of startup time. */
  armAll(): void {
    const { slotCount, nextAtMs } = this.#state.timers;
    let dueCount = 1;
    for (let slot = 0; slot < slotCount; slot++) if (nextAtMs.get(slot) !== 0) dueCount += 1;
    this.#due = new DueQueue(dueCount);
    for (let slot = 0; slot < slotCount; slot++) this.#queue(slot);
  }

  /** Stops proposing records for a timer until `endChange`. Changes to the same timer never overlap. */
  beginChange(slot: number): void {
    this.#unsettled.set(slot, this.#unsettled.get(slot) | Unsettled.CHANGE);
    this.#due.remove(slot);
    this.#dropDue(slot);
  }

  endChange(slot: number): void {
    this.#unsettled.set(slot, this.#unsettled.get(slot) & ~Unsettled.CHANGE);
    this.arm(slot);
  }

  /** Updates a run's position in the queues. Call it after every change to the run, and for every run at startup. */
  noteRun(run: Run): void {
    if (run.state !== "running" && run.state !== "finished" && this.#statusOf(run.slot) === Status.CANCELLED) {
      this.#deps.ledger.propose([Kind.RUN_CANCELLED, run.id, "timer-cancelled", 0]);
      return;
    }
    this.tasks.drop(run);
    if (run.state === "waiting") this.waits.noteQueued(run.slot, run.scheduledAtMs);
    const isInPause = this.isInPause(run.slot);
    if (run.state === "retrying" && !isInPause) {
      this.#lists.drop(run);
      if (isSlotless(this.#state.definitionOf(run.slot))) this.#slotless.add(run);
      else if (!this.tasks.addRetry(run)) this.#retries.add(run);
      return;
    }
    this.#retries.drop(run);
    this.#slotless.drop(run);
    if (run.state !== "waiting" || isInPause) this.#lists.drop(run);
    else if (!this.tasks.offerFree(run)) {
      this.#lists.addWaiting(run);
      if (this.#state.timers.liveRuns.get(run.slot) > 1) this.#logWait(run.slot, "waiting for its other runs");
    }
  }

  /**
   * Call when the set of processes with the timer's callback changes. If none is left, its runs wait for `noteCallback`, and its
   * occurrences are treated like those of any timer with no callback.
   */
  noteRunners(slot: number): void {
    if (!this.#state.timers.has(slot)) return;
    if (!this.#deps.canRun(slot)) this.#deps.graces.begin(slot);
    this.noteCallback(slot);
  }

  /** Call when a timer has a callback again, or is about to. */
  noteCallback(slot: number): void {
    if (this.#deps.canRun(slot)) this.#deps.graces.end(slot);
    this.arm(slot);
    this.#noteRunsOf(slot);
  }

  #noteRunsOf(slot: number): void {
    for (const run of this.#state.runs.ofSlot(slot)) this.noteRun(run);
  }

  /** Call for every record that the log settles. `outcome` is undefined if the record wasn't written. */
  noteSettled(record: LogRecord, outcome: Outcome | undefined): void {
    switch (record[0]) {
      case Kind.RUN_DUE:
        if (beginsAttempt(record)) this.#countStart(workerOf(record), -1);
        this.#noteOccurrenceSettled(timerOf(record), outcome);
        break;
      case Kind.RUN_MISSED:
      case Kind.RUN_SKIPPED_OVERLAP:
        this.#noteOccurrenceSettled(timerOf(record), outcome);
        break;
      case Kind.TIMER_REWOUND:
        if (this.#occurrences.isOwn(record)) this.#noteOccurrenceSettled(timerOf(record), outcome);
        break;
      case Kind.TIMER_CREATED:
        if (record === this.#lastWaitingJob) this.#lastWaitingJob = undefined;
        if (outcome?.kind === "timer") this.waits.note(outcome.slot, undefined);
        break;
      case Kind.TIMER_RESUMED:
        if (outcome?.kind === "timer") this.#noteWaitInPause(outcome.slot);
        break;
      case Kind.TIMER_UPDATED:
        // A task's job stays prefetched, because the entry that starts it may also update its options.
        if (outcome?.kind === "timer" && this.tasks.taskOf(outcome.slot) === undefined) {
          this.#deps.prefetch.giveBackOf(outcome.slot);
        }
        break;
      case Kind.TIMER_CANCELLED:
        if (outcome?.kind !== "timer") break;
        this.#deps.prefetch.giveBackOf(outcome.slot);
        // A run that was created after the cancellation was requested is cancelled along with its timer.
        this.#noteRunsOf(outcome.slot);
        break;
      case Kind.ALL_PAUSED:
      case Kind.ALL_RESUMED: {
        const [, tenant] = record;
        if (outcome?.kind === "noted") this.#notePause(tenant);
        break;
      }
      case Kind.RUN_TRIGGERED:
        if (beginsAttempt(record)) this.#countStart(workerOf(record), -1);
        break;
      case Kind.RUN_STARTED:
      case Kind.RUN_CLAIMED: {
        this.#countStart(workerOf(record), -1);
        const run = this.#state.runs.get(runOf(record));
        if (run !== undefined && (outcome === undefined || outcome.kind === "refused")) this.noteRun(run);
        break;
      }
      default:
    }
  }

  /** Reserves a slot for a proposed start, in the app with this worker number, or in this runtime for 0. */
  noteStartProposed(worker: number): void {
    this.#countStart(worker, 1);
  }

  #countStart(worker: number, by: 1 | -1): void {
    if (worker === 0) this.#startsProposed += by;
    else this.#deps.apps.noteStart(worker, by);
  }

  /**
   * Proposes everything that's due at `nowMs` and either has a slot or doesn't need one. Returns when there's nothing left to do, or when
   * it has deferred so much that it should yield, in which case `nextWakeMs` is in the past.
   */
  pump(nowMs: number): void {
    if (this.#isStarting()) this.waits.setTime(nowMs);
    if (this.#resumeMs() <= nowMs && this.#isStarting()) this.#resume();
    for (let run = this.tasks.takeRetry(nowMs); run !== undefined; run = this.tasks.takeRetry(nowMs)) {
      this.#lists.addParked(run);
      this.#lists.promote(run.slot);
    }
    while (this.#slotless.peekDueMs() <= nowMs && this.#isStarting()) this.#startRetry(nowMs, this.#slotless);
    this.#notStartedCount = 0;
    while (this.#notStartedCount < notStartedMax && this.#isStarting()) {
      if (this.#deps.apps.isUsed && this.#startInApp(nowMs)) continue;
      if (this.hasFreeSlot ? this.#startOne(nowMs) : this.#startAhead(nowMs)) continue;
      if (this.#nextLookMs() > nowMs) return;
      const dueMs = this.#due.peekDueMs();
      const slot = this.#due.pop();
      if (this.hasFreeSlot && this.#isOwnJob(slot)) this.#beginIn({ slot, run: undefined }, thisRuntime, nowMs);
      else if (this.tasks.queueOf(slot) !== undefined && this.#needsSlot(slot)) this.#offer(slot, dueMs, nowMs);
      else if (this.hasFreeSlot || !this.#needsSlot(slot)) this.#fire(slot, nowMs);
      else {
        this.#starved.set(slot, dueMs, this.#rankOf(slot));
        this.#noteSetAside(slot, dueMs, "all slots are busy");
      }
    }
  }

  #noteSetAside(slot: number, dueMs: number, reason: string): void {
    this.waits.noteQueued(slot, dueMs);
    this.#notStartedCount += 1;
    this.#logWait(slot, reason);
  }

  #logWait(slot: number, reason: string): void {
    const { logger } = this.#deps;
    // Until the scheduler opens, every timer is waiting.
    if (!this.#isOpen || logger.isLevelEnabled?.("debug") === false) return;
    logger.debug({ timerId: this.#state.timers.idOf(slot), reason }, "A due timer is waiting");
  }

  /** Routes an occurrence to a process with a free slot, or queues it if there's none. */
  #offer(slot: number, dueMs: number, nowMs: number): void {
    const taker = this.#deps.apps.isUsed ? this.takerOf(slot) : undefined;
    if (taker !== undefined) this.#beginIn({ slot, run: undefined }, taker, nowMs);
    else {
      this.tasks.offerTimer(slot, dueMs);
      const isTask = this.tasks.taskOf(slot) !== undefined;
      this.#noteSetAside(
        slot,
        dueMs,
        isTask ? "no process has claimed its task yet" : "the processes with its callback have no free slots",
      );
    }
  }

  /** Gives the least busy app the oldest work that it can run. Returns false if there's none. */
  #startInApp(nowMs: number): boolean {
    const { tasks } = this;
    if (tasks.waiting.size === 0) return false;
    const app = this.#freestApp((one) => tasks.waiting.has(tasks.filterOf(one)));
    const job = app && tasks.waiting.peek(tasks.filterOf(app));
    if (app === undefined || job === undefined) return false;
    // An app that shares this runtime's slots competes for them with all other work, in order.
    const isOlderHere = app.isOwn && (this.#lists.hasReady || this.#ownDueMs(nowMs) < this.#dueMsOf(app));
    if ((isOlderHere || this.#comesFirst(job.task, app)) && this.#startOne(nowMs)) return true;
    tasks.waiting.drop(job);
    this.#beginIn(job, app, nowMs);
    return true;
  }

  /** Gives a slot to a ready run or, failing that, to the retry, timer, or task that has waited longest. */
  #startOne(nowMs: number): boolean {
    if (this.#startReady()) return true;
    const retryMs = this.#retries.peekDueMs();
    const starvedMs = this.#starved.peekDueMs();
    const taskMs = this.tasks.ownDueMs(nowMs);
    const firstMs = Math.min(retryMs, starvedMs, taskMs);
    if (firstMs > Math.min(nowMs, this.#due.peekDueMs())) return false;
    if (taskMs < Math.min(retryMs, starvedMs)) this.#claimOwn(nowMs);
    else if (retryMs <= starvedMs) this.#startRetry(nowMs);
    else this.#fire(this.#starved.pop(), nowMs);
    return true;
  }

  /** Proposes starts for the jobs that are next in line for a slot, before they have one. See `Prefetch`. */
  #startAhead(nowMs: number): boolean {
    const { concurrency: slots, prefetch } = this.#deps;
    if (!this.tasks.isUnrestricted) return false;
    const room = slots + prefetch.room(slots) - this.#usedCount();
    const retryMs = this.#retries.peekDueMs();
    for (let count = 0; count < room; count++) {
      if (this.#lists.hasReady) {
        const run = this.#lists.takeReady((first) => this.#mayGoAhead(first));
        if (run === undefined) return count > 0;
        this.#startRun(run, true);
        continue;
      }
      const next = this.#nextJob(nowMs, retryMs);
      if (next === undefined || !this.#outlivesCrash(next)) return count > 0;
      this.tasks.waiting.drop(next);
      if (next.run === undefined) this.waits.noteQueued(next.slot, this.#state.timers.nextAtMs.get(next.slot));
      if (next.run === undefined && !this.#due.remove(next.slot)) this.#starved.remove(next.slot);
      this.#beginIn(next, this.#ahead, nowMs);
    }
    return room > 0;
  }

  /** Returns this runtime's next job, whether deferred or newly due, if it was due before `beforeMs`. */
  #nextJob(nowMs: number, beforeMs: number): Job | undefined {
    const { tasks } = this;
    const asideMs = tasks.ownDueMs(nowMs);
    const timers = this.#starved.peekDueMs() <= this.#due.peekDueMs() ? this.#starved : this.#due;
    const dueMs = timers.peekDueMs();
    if (Math.min(asideMs, dueMs) >= beforeMs) return undefined;
    if (asideMs < dueMs || (asideMs === dueMs && timers === this.#due))
      return tasks.waiting.peek({ tasks: tasks.ownQueues, scope: undefined });
    const slot = timers.peek();
    return dueMs <= nowMs && this.#isOwnJob(slot) ? { slot, run: undefined } : undefined;
  }

  /** Whether the occurrence is a task or a one-time callback that would start immediately if this runtime had a slot. */
  #isOwnJob(slot: number): boolean {
    const definition = this.#state.definitionOf(slot);
    const isCallback = definition.target.kind === "callback" && isOneShot(definition);
    const isOwn = isCallback ? this.tasks.isUnrestricted : this.tasks.isOwn(slot);
    return isOwn && this.#needsSlot(slot);
  }

  /** Starts a job in the same entry that creates it, if nothing else is waiting for the slot. Call it right after proposing `created`. */
  noteNewJob(definition: TimerDefinition, created: TimerCreated, nowMs: number): void {
    const { target, jitterMs } = definition;
    const { 1: id, 4: dueMs } = created;
    const hasSlot =
      this.#isStarting() && this.hasFreeSlot && this.#lastWaitingJob === undefined && !this.#lists.hasReady;
    const isFirst = hasSlot && !this.hasDueWork(nowMs);
    const isInTime = dueMs <= nowMs && dueMs >= oldestToRunMs(definition, nowMs);
    // A cancelled ID may still have a run.
    const isDue = isFirst && isInTime && jitterMs === 0 && this.#state.timers.slotOf(id) === undefined;
    const isFree = isDue && this.#state.pauses.of(tenantOf(id)) === undefined;
    if (isFree && target.kind === "task" && this.tasks.isOwnTask(target.task)) {
      this.noteStartProposed(0);
      this.#deps.ledger.propose(recordOf(Kind.RUN_DUE, timerBefore, dueMs, 0, 0, 2));
    } else this.#lastWaitingJob = created;
  }

  /** Whether the run can be prefetched, as a callback with `overlap: "allow"`. */
  #mayGoAhead(run: Run): boolean {
    if (!this.tasks.isUnrestricted) return false;
    const { overlap, target } = this.#state.definitionOf(run.slot);
    return overlap === "allow" && target.kind === "callback" && this.#outlivesCrash({ slot: run.slot, run });
  }

  /** Whether the job would still run if the process crashed after its start committed but before its handler was called. */
  #outlivesCrash({ slot, run }: Job): boolean {
    const { retry } = this.#deps.defaults.of(slot).definition;
    return (run?.interruptions ?? 0) < interruptionsMaxOf(retry);
  }

  #claimOwn(nowMs: number): void {
    const { waiting, limits, ownQueues } = this.tasks;
    const job = waiting.take({ tasks: limits.open(ownQueues, 0), scope: undefined });
    if (job !== undefined) this.#beginIn(job, thisRuntime, nowMs);
  }

  /** Starts a job in this runtime or an attached app. */
  #beginIn(job: Job, taker: TaskTaker, nowMs: number): void {
    this.#deps.ledger.together(undefined, () => this.#begin(job, taker, nowMs));
  }

  /** Whether the occurrence would start immediately, given a slot. An overlapping one is skipped, queued, or replaces a run instead. */
  #needsSlot(slot: number): boolean {
    const { timers } = this.#state;
    if (!this.#deps.canRun(slot)) return false;
    const definition = this.#state.definitionOf(slot);
    return (timers.liveRuns.get(slot) === 0 || definition.overlap === "allow") && !isSlotless(definition);
  }

  #startReady(): boolean {
    const run = this.#lists.takeReady();
    if (run !== undefined) this.#startRun(run);
    return run !== undefined;
  }

  #startRetry(nowMs: number, retries = this.#retries): void {
    const run = retries.takeDue(nowMs);
    if (run === undefined) return;
    if (run.state !== "retrying" || !this.#deps.canRun(run.slot)) return;
    if (this.#mayStart(run)) this.#startRun(run);
    else this.#lists.addParked(run);
  }

  /** The run is prefetched if this runtime or its timer has no free slot. */
  #startRun(run: Run, hasNoSlot = false): void {
    const { ledger } = this.#deps;
    const isLimited = this.#state.definitionOf(run.slot).concurrency > 0;
    const isAhead =
      hasNoSlot || (isLimited && !mayBegin(this.#state, run, this.#lists.othersStarting(run)) && this.#mayGoAhead(run));
    this.noteStartProposed(0);
    const settle = isAhead ? this.#ahead.settle : undefined;
    const waitedFor = this.#waitOf(run);
    if (waitedFor !== 0) ledger.propose(recordOf(Kind.RUN_STARTED, run.id, 1, isAhead ? 1 : 0, waitedFor), settle);
    else if (isAhead) ledger.propose(recordOf(Kind.RUN_STARTED, run.id, run.attempt + 1, 1), settle);
    else ledger.propose(recordOf(Kind.RUN_STARTED, run.id, run.attempt + 1));
  }

  #waitOf({ attempt, slot, scheduledAtMs, isManual }: Run): number {
    return attempt === 0 ? this.waits.take(slot, scheduledAtMs, isManual) : 0;
  }

  /**
   * Starts and returns the oldest work for a worker's tasks, or returns undefined if nothing can start. Call it inside `Ledger.together`.
   */
  claim(request: TaskRequest, nowMs: number): WaitingTask | undefined {
    if (!this.#isStarting()) return undefined;
    this.waits.setTime(nowMs);
    const { waiting, limits } = this.tasks;
    const open = { tasks: limits.open(request.tasks, request.worker), scope: request.scope };
    let missedCount = 0;
    for (let next = waiting.take(open); next !== undefined; next = waiting.take(open)) {
      if (missedCount >= notStartedMax && next.run === undefined) {
        // `pump` will offer it again, and the worker continues from there.
        this.arm(next.slot);
        return undefined;
      }
      if (this.#begin(next, request, nowMs)) return next;
      missedCount += 1;
    }
    return undefined;
  }

  /** Handles work that was taken from a queue. Returns whether an attempt is starting. */
  #begin({ slot, run }: Job, taker: TaskTaker, nowMs: number): boolean {
    this.#adopt(slot);
    return run === undefined ? this.#fire(slot, nowMs, taker) : this.#claimRun(run, taker);
  }

  /** Applies the task's current options to the timer before an attempt starts. */
  #adopt(slot: number): void {
    const { timers, definitions } = this.#state;
    const filled = this.#deps.defaults.of(slot);
    if (filled.key === definitions.keyOf(timers.definition.get(slot))) return;
    const field = definitions.numberOf(filled.key) || encodeDefinition(filled.definition);
    const payload = timers.payload(slot) ?? null;
    // If the log rejects this, the attempt uses the old options, and the next one tries again.
    this.#deps.ledger.propose(
      [Kind.TIMER_UPDATED, timers.reference(slot), field, 0, -1, payload],
      () => undefined,
      updateBytes + loggedBytes(payload),
    );
  }

  #claimRun(run: Run, taker: TaskTaker): boolean {
    if (!this.#mayStart(run)) {
      // It's offered again once it can start.
      this.#lists.addParked(run);
      return false;
    }
    this.noteStartProposed(taker.worker);
    this.tasks.propose(this.#deps.ledger, run.slot, run.id, run.attempt + 1, taker, this.#waitOf(run));
    return true;
  }

  /** Handles a timer's due occurrences. Returns whether an attempt is starting. */
  #fire(slot: number, nowMs: number, taker?: TaskTaker): boolean {
    const taken = this.#occurrences.take(slot, nowMs, taker);
    if (taken === "nothing") this.arm(slot);
    else this.#unsettled.set(slot, this.#unsettled.get(slot) | Unsettled.OCCURRENCE);
    if (taken !== "started") this.#notStartedCount += 1;
    return taken === "started";
  }

  /** Returns the process in which a new run of the timer can start immediately, or undefined if it has to wait. */
  takerOfNewRun(slot: number): TaskTaker | undefined {
    if (!this.#isStarting() || !this.#deps.canRun(slot) || this.tasks.taskOf(slot) !== undefined) return undefined;
    if (this.isInPause(slot)) return undefined;
    const definition = this.#state.definitionOf(slot);
    const mayStart =
      definition.overlap === "allow"
        ? hasOwnRoom(this.#state, slot, definition)
        : this.#state.timers.liveRuns.get(slot) === 0 && (this.#unsettled.get(slot) & Unsettled.OCCURRENCE) === 0;
    return mayStart ? this.takerOf(slot) : undefined;
  }

  /** For `overlap: "replace"`, cancels the timer's pending runs and aborts its running one. */
  makeRoom(slot: number): void {
    this.#occurrences.makeRoom(slot);
  }

  #dueMs(slot: number): number | undefined {
    const { timers } = this.#state;
    const nextAtMs = timers.nextAtMs.get(slot);
    if (nextAtMs === 0 || timers.status.get(slot) !== Status.ACTIVE || this.isInPause(slot)) return undefined;
    if (awaitsTrustedClock(this.#state, slot)) return undefined;
    const canRun = this.#deps.canRun(slot);
    const isDue = nextAtMs <= this.#state.atMs;
    if (!canRun) this.waits.note(slot, "process");
    if (!canRun && isDue) this.#logWait(slot, "no process has registered its callback");
    if (!canRun && this.#deps.graces.has(slot)) return undefined;
    const definition = this.#state.definitionOf(slot);
    const dueMs = nextAtMs + jitterOf(this.#state, slot, nextAtMs);
    if (!canRun) return isOneShot(definition) ? undefined : dueMs + orphanSweepMs;
    if (isDelayedByRun(this.#state, slot, definition, dueMs)) {
      if (isDue) this.#logWait(slot, "waiting for its other runs");
      return undefined;
    }
    const leap = isOneShot(definition) ? this.#leap : undefined;
    if (leap !== undefined && dueMs > leap.fromMs && dueMs <= leap.toMs) {
      this.#logWait(slot, "the clock jumped forward, possibly by mistake");
      return leap.toMs + leapLastsMs;
    }
    // An `@reboot` timer is due as soon as Kron starts, even if the clock was set back and its nominal time is later.
    return isReboot(definition) ? Math.min(dueMs, this.#state.atMs + dueMs - nextAtMs) : dueMs;
  }

  #mayStart(run: Run, startingCount = 0): boolean {
    if (run.state !== "waiting" && run.state !== "retrying") return false;
    if (!this.#deps.canRun(run.slot)) return false;
    if (mayBegin(this.#state, run, startingCount)) return true;
    // Double the depth, because the log counts attempts as running until their result is durable.
    const { concurrency } = this.#state.definitionOf(run.slot);
    const aheadCount = Math.min(concurrency, this.#deps.prefetch.room(2 * concurrency));
    return aheadCount > 0 && this.#mayGoAhead(run) && mayBegin(this.#state, run, startingCount - aheadCount);
  }

  /** Breaks due time ties in definition order. Timer indexes won't do, because they're reused. */
  #rankOf(slot: number): number {
    return this.#state.timers.revision.get(slot);
  }

  #statusOf(slot: number): number {
    return this.#state.timers.status.get(slot);
  }

  /** If the record was applied, the entry rearms the timer. Otherwise we have to do it here. */
  #noteOccurrenceSettled(timer: number, outcome: Outcome | undefined): void {
    const slot = this.#state.timers.resolve(timer);
    if (slot === undefined) return;
    this.#unsettled.set(slot, this.#unsettled.get(slot) & ~Unsettled.OCCURRENCE);
    if (outcome === undefined || outcome.kind === "refused") this.arm(slot);
  }
}
