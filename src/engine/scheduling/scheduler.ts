/**
 * The scheduler: decides when an occurrence becomes a run, and when an attempt may begin.
 *
 * `pump` takes from the queues below and proposes records; it changes nothing itself. A due timer without a slot stays a timer, and makes
 * no run. So the backlog has at most one entry for each timer, and the misfire policy decides about it.
 *
 * Work that does not run waits in one of these:
 *
 *     where          what    what brings it there                            what takes it out
 *     -------------  ------  ----------------------------------------------  ------------------------------------------------
 *     #due           timer   `arm`, after each change of the timer           its time comes: `pump`
 *     #starved       timer   it is due, and all slots are taken              a slot is free: `#startOne`
 *     #unsettled     timer   one of its records is proposed                  the log commits or refuses that record
 *     no queue       timer   it has no callback, or its last run goes on     `noteCallback`, the end of its grace or its run
 *     #retries       run     an attempt has failed (of a task: in `tasks`)   the time of the next attempt comes
 *     #slotless      run     the same of a notification, which needs no slot the same
 *     #lists, line   run     other runs of its timer come first              one of them ends or begins: `promote`
 *     #lists, ready  run     it needs only a slot                            a slot is free: `#startOne`
 *     tasks.waiting  either  a task, or a callback of applications, is due   a worker asks, or a process has a slot
 *     no queue       either  everything is paused                            the pause ends: `#notePause`
 *     no queue       timer   it's a cron timer, and the clock is distrusted  the clock is trusted again
 *     prefetch       run     its start was recorded before a slot was free   a slot is free, or it is given back after 100 ms
 *
 * At the level `debug`, the logger is told when a due timer begins to wait, and why.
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
 * The most due timers for which `pump` starts no attempt in one turn of the event loop: those that wait for a worker or a slot, and those that
 * were missed. The turn must be short, because runs with a slot begin only after it.
 */
const notStartedMax = 500;
/** Shorter jumps of the wall clock do no harm to one-shots. */
const leapMsMin = 3_600_000;

/** This runtime, for jobs that have a slot. */
const thisRuntime: TaskTaker = { worker: 0 };

/** The approximate size of the record of a changed definition, without its payload. */
const updateBytes = 256;

/** Why a timer is in `#unsettled`, as bits. */
const Unsettled = {
  /** A record about its due occurrences was proposed. */
  OCCURRENCE: 1,
  /** A change of the timer is pending. An occurrence would be recorded with the next due time of the old schedule. */
  CHANGE: 2,
} as const;

/** The parts that `Scheduler` needs. */
export interface SchedulerDeps extends OccurrenceDeps {
  /** The most attempts that run here at a time, over all timers. */
  readonly concurrency: number;
  readonly apps: Apps;
  readonly tasks: TaskOffers;
  readonly defaults: TaskDefaults;
  /** Attempts that count as running but use no slot. */
  readonly slotlessCount: () => number;
  readonly prefetch: Prefetch;
  readonly graces: Graces;
  /** See `ClockMonitor.isInSync`. */
  readonly isClockInSync: () => boolean;
  readonly clock: Clock;
  readonly logger: Logger;
}

/** Queues of timers and runs, and the rules by which they begin. */
export class Scheduler implements StartSlots {
  readonly #deps: SchedulerDeps;
  readonly #occurrences: Occurrences;
  readonly #state: State;
  #due = new DueQueue();
  /** Timers whose occurrence is due and has no slot, by due time. */
  readonly #starved = new DueLine();
  readonly #retries = new RunRetries();
  readonly #slotless = new RunRetries();
  /** Work that waits for a process with its task, or for an application with its callback. */
  readonly tasks: TaskOffers;
  readonly waits: Waits;
  readonly #lists = new RunLists(
    (run, startingCount) => this.#mayStart(run, startingCount),
    (run) => this.tasks.offerRun(run),
  );
  /** The bits of `Unsettled`, by slot. A timer with one of them is in no queue. */
  readonly #unsettled = byteColumn();
  #startsProposed = 0;
  /** For how many due timers the current `pump` has started no attempt. */
  #notStartedCount = 0;
  /** This runtime, for jobs that are started ahead. */
  readonly #ahead: TaskTaker = {
    worker: 0,
    settle: (outcome) => {
      if (outcome?.kind === "run") this.#deps.prefetch.add(outcome);
    },
  };
  /** The latest job that did not begin with its entry, until the log has it. Later jobs must not overtake it. */
  #lastWaitingJob: LogRecord | undefined;
  #isOpen = false;
  /** Whether the end of a pause is proposed, and not settled. */
  #isResuming = false;
  /** The latest jump of the wall clock that may be a mistake. */
  #leap: Span | undefined;

  constructor(deps: SchedulerDeps) {
    this.#deps = deps;
    this.#state = deps.ledger.state;
    this.tasks = deps.tasks;
    this.waits = new Waits(this.#state, deps.tasks, deps.canRun);
    this.#occurrences = new Occurrences(deps, this);
  }

  /** Begins to start runs. Until then the queues only fill. */
  open(): void {
    this.#isOpen = true;
  }

  /** Starts no more runs. */
  close(): void {
    this.#isOpen = false;
  }

  /** Whether runs may begin. After a refused write, the records that the log still lacks come first, above all `RUNTIME_STARTED`. */
  #isStarting(): boolean {
    return this.#isOpen && this.#deps.ledger.isWritable && this.#deps.isClockInSync();
  }

  /**
   * The wall clock jumped from `beforeMs` to `nowMs`. One-shots that became due by this wait until the jump has lasted, as they could not
   * run again.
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

  /** Ends expired graces: such a timer without a callback is orphaned, and its occurrences are missed. False if there were none. */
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
    // Most timers are jobs, which need no callback, and have the definition of the job before.
    let ofJobs = 0;
    for (let slot = 0; slot < slotCount; slot++) {
      const number = definition.get(slot);
      if (number === 0 || number === ofJobs) continue;
      if (this.tasks.taskOf(slot) !== undefined) ofJobs = number;
      else if (!this.#deps.canRun(slot)) this.arm(slot);
    }
  }

  /** Why the next run of the timer would not begin when it is due. */
  prospectOf(slot: number): Prospect {
    if (!this.#deps.graces.has(slot) && (!this.#deps.canRun(slot) || this.tasks.isOrphaned(slot))) return "orphaned";
    const isWaiting = this.tasks.waiting.hasTimer(slot) || this.#starved.has(slot) || this.#isDueInPause(slot);
    return isWaiting ? "unclaimed" : undefined;
  }

  /** Whether everything is paused, or everything of the timer's tenant. */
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

  /** Takes the work of a tenant out of the queues when its pause begins, and puts it back at the end. Empty `tenant`: all work. */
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

  /** When the next pause has to be ended; Infinity if none has. */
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

  /** Runs that wait for a slot or for the run before them. */
  get waitingCount(): number {
    let sum = 0;
    for (const run of this.#state.runs.values()) if (run.state === "waiting") sum += 1;
    return sum;
  }

  /** Timers whose occurrence is due at `nowMs` and has not become a run. */
  dueCount(nowMs: number): number {
    return this.#due.countUntil(nowMs) + this.#starved.countUntil(nowMs) + this.tasks.waiting.timerCount;
  }

  /** Whether a timer, retry or job is due at `nowMs`, and waits for this process. */
  hasDueWork(nowMs: number): boolean {
    return Math.min(this.#due.peekDueMs(), this.#ownDueMs(nowMs)) <= nowMs;
  }

  /** Whether this runtime has a free slot. */
  get hasFreeSlot(): boolean {
    return this.#usedCount() < this.#deps.concurrency;
  }

  /** Slots that have an attempt, or will when the log has its start. */
  #usedCount(): number {
    const { runningCount, leasedCount } = this.#state;
    const { slotlessCount, apps } = this.#deps;
    return this.#startsProposed + runningCount - leasedCount - slotlessCount() + apps.ownBusyCount;
  }

  /**
   * The process in which a run of the timer could begin now: of those with its function the one with the most free slots, and this process
   * among equals. Undefined if all are full. Workers do not count, as they ask for work themselves.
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

  /** Of the applications that have room and are wanted, the one with the most free slots. */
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

  /** Whether this process takes work of a queue, rather than `app`. */
  #comesFirst(queue: string, app: App | undefined): boolean {
    const { concurrency } = this.#deps;
    const freeCount = concurrency - this.#usedCount();
    if (freeCount <= 0 || (app !== undefined && app.freeCount > freeCount)) return false;
    return this.tasks.ownQueues.includes(queue) && this.tasks.limits.obstacleOf(queue, 0) === undefined;
  }

  /** When the oldest run that waits for a slot was due; Infinity if none waits, or if it can have a free one. */
  slotWantedFromMs(): number {
    const appsMs = Math.min(...this.#deps.apps.ready.map((app) => this.#dueMsOf(app)));
    return this.hasFreeSlot ? appsMs : Math.min(appsMs, this.#ownDueMs(Number.POSITIVE_INFINITY));
  }

  /** The queue that has waited longest for applications, although this runtime has a free slot. */
  queueOfFullApps(): string | undefined {
    const dueMs = this.slotWantedFromMs();
    const app = this.hasFreeSlot ? this.#deps.apps.ready.find((one) => this.#dueMsOf(one) === dueMs) : undefined;
    return app && this.tasks.waiting.peek(this.tasks.filterOf(app))?.task;
  }

  /** Since when work waits that an application may begin; Infinity if there is none. */
  #dueMsOf(app: App): number {
    return this.tasks.waiting.firstDueMs(this.tasks.filterOf(app).tasks);
  }

  /** The same for this process. */
  #ownDueMs(nowMs: number): number {
    return Math.min(this.#starved.peekDueMs(), this.#retries.peekDueMs(), this.tasks.ownDueMs(nowMs));
  }

  /** Starts that the log has not settled yet. */
  get startsProposed(): number {
    return this.#startsProposed;
  }

  /** When `pump` has work next; Infinity while it only waits for the log. */
  nextWakeMs(): number {
    if (!this.#isStarting()) return Number.POSITIVE_INFINITY;
    // `pump` follows each write. Until then, a due timer could only be set aside, or propose a record that waits for this write.
    const isAlone = !this.#deps.apps.isUsed && this.#state.workers.aliveCount === 0;
    const awaitsWrite = isAlone && this.#usedCount() === this.#deps.concurrency && this.#startsProposed > 0;
    const lookMs = awaitsWrite ? Number.POSITIVE_INFINITY : this.#nextLookMs();
    const dueMs = Math.min(lookMs, this.tasks.nextRetryMs(), this.#resumeMs(), this.#slotless.peekDueMs());
    if (!this.hasFreeSlot) return dueMs;
    return this.#lists.hasReady ? 0 : Math.min(dueMs, this.#starved.peekDueMs(), this.#retries.peekDueMs());
  }

  /**
   * When `pump` looks at the next due timer. While jobs are started ahead, another job of this runtime can stay in the queue for a moment, as
   * it will have a slot soon. With workers it cannot, because they may have time for it, or for those behind it.
   */
  #nextLookMs(): number {
    const dueMs = this.#due.peekDueMs();
    const isAhead = this.#usedCount() > this.#deps.concurrency && this.#state.workers.aliveCount === 0;
    return isAhead && this.#due.size > 0 && this.#isOwnJob(this.#due.peek()) ? dueMs + prefetchWaitMs : dueMs;
  }

  /** Updates the position of a timer in the queue; call it after each change of the timer. */
  arm(slot: number): void {
    if (this.#unsettled.get(slot) !== 0) return;
    this.#dropDue(slot);
    this.#queue(slot);
  }

  /** Removes a timer from the queues in which it waits when it is due. */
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

  /** As `arm` for all timers, for a new scheduler: nothing waits yet. With a million timers, this takes part in how long a start takes. */
  armAll(): void {
    const { slotCount, nextAtMs } = this.#state.timers;
    let dueCount = 1;
    for (let slot = 0; slot < slotCount; slot++) if (nextAtMs.get(slot) !== 0) dueCount += 1;
    this.#due = new DueQueue(dueCount);
    for (let slot = 0; slot < slotCount; slot++) this.#queue(slot);
  }

  /** Proposes nothing for a timer until `endChange`. The changes of one timer come one after another. */
  beginChange(slot: number): void {
    this.#unsettled.set(slot, this.#unsettled.get(slot) | Unsettled.CHANGE);
    this.#due.remove(slot);
    this.#dropDue(slot);
  }

  endChange(slot: number): void {
    this.#unsettled.set(slot, this.#unsettled.get(slot) & ~Unsettled.CHANGE);
    this.arm(slot);
  }

  /** Updates the position of a run; call it after each change, and for every run at the start. */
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
      if (this.#state.timers.liveRuns.get(run.slot) > 1) this.#logWait(run.slot, "other runs of it come first");
    }
  }

  /**
   * Handles a timer whose callback other processes have now. If none has it, its runs wait until `noteCallback`, and its occurrences are
   * treated like those of any timer without a callback.
   */
  noteRunners(slot: number): void {
    if (!this.#state.timers.has(slot)) return;
    if (!this.#deps.canRun(slot)) this.#deps.graces.begin(slot);
    this.noteCallback(slot);
  }

  /** Handles a timer that has a callback again, or soon will. */
  noteCallback(slot: number): void {
    if (this.#deps.canRun(slot)) this.#deps.graces.end(slot);
    this.arm(slot);
    this.#noteRunsOf(slot);
  }

  #noteRunsOf(slot: number): void {
    for (const run of this.#state.runs.ofSlot(slot)) this.noteRun(run);
  }

  /** A proposed start was settled, or refused by the log: then `outcome` is undefined. */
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
        // A job of a task stays, as the entry that starts it may update its options.
        if (outcome?.kind === "timer" && this.tasks.taskOf(outcome.slot) === undefined) {
          this.#deps.prefetch.giveBackOf(outcome.slot);
        }
        break;
      case Kind.TIMER_CANCELLED:
        if (outcome?.kind !== "timer") break;
        this.#deps.prefetch.giveBackOf(outcome.slot);
        // A run that was made after the request to cancel is cancelled together with its timer.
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

  /** Reserves a slot for a proposed start: in the application with this number as a worker, or in this runtime (0). */
  noteStartProposed(worker: number): void {
    this.#countStart(worker, 1);
  }

  #countStart(worker: number, by: 1 | -1): void {
    if (worker === 0) this.#startsProposed += by;
    else this.#deps.apps.noteStart(worker, by);
  }

  /**
   * Proposes everything that is due at `nowMs` and has a slot or needs none. Returns when nothing more can be done, or when it has put so
   * much aside that other work should come first: then `nextWakeMs` is in the past.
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
        this.#noteSetAside(slot, dueMs, "all slots are taken");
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
    // Before the scheduler opens, every timer waits.
    if (!this.#isOpen || logger.isLevelEnabled?.("debug") === false) return;
    logger.debug({ timerId: this.#state.timers.idOf(slot), reason }, "A due timer waits");
  }

  /** Gives an occurrence to a process that has room. Otherwise it waits in its queue. */
  #offer(slot: number, dueMs: number, nowMs: number): void {
    const taker = this.#deps.apps.isUsed ? this.takerOf(slot) : undefined;
    if (taker !== undefined) this.#beginIn({ slot, run: undefined }, taker, nowMs);
    else {
      this.tasks.offerTimer(slot, dueMs);
      const isTask = this.tasks.taskOf(slot) !== undefined;
      this.#noteSetAside(
        slot,
        dueMs,
        isTask ? "no process has taken its task yet" : "the processes with its callback are full",
      );
    }
  }

  /** Gives the freest application the oldest work that waits for it. Returns false if there is none. */
  #startInApp(nowMs: number): boolean {
    const { tasks } = this;
    if (tasks.waiting.size === 0) return false;
    const app = this.#freestApp((one) => tasks.waiting.has(tasks.filterOf(one)));
    const job = app && tasks.waiting.peek(tasks.filterOf(app));
    if (app === undefined || job === undefined) return false;
    // An application that uses the slots of this runtime waits in line with all other work for them.
    const isOlderHere = app.isOwn && (this.#lists.hasReady || this.#ownDueMs(nowMs) < this.#dueMsOf(app));
    if ((isOlderHere || this.#comesFirst(job.task, app)) && this.#startOne(nowMs)) return true;
    tasks.waiting.drop(job);
    this.#beginIn(job, app, nowMs);
    return true;
  }

  /** Gives a slot to a ready run, otherwise to the retry, timer or task that has waited longest. */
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

  /** Starts jobs in the log before they have a slot, as long as they are the next in line for one; see `Prefetch`. */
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

  /** The next job for this runtime if it was due before `beforeMs`: one that was set aside, or the first due timer. */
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

  /** Whether the occurrence is of a task or a one-shot callback, and would begin at once if this runtime had a slot. */
  #isOwnJob(slot: number): boolean {
    const definition = this.#state.definitionOf(slot);
    const isCallback = definition.target.kind === "callback" && isOneShot(definition);
    const isOwn = isCallback ? this.tasks.isUnrestricted : this.tasks.isOwn(slot);
    return isOwn && this.#needsSlot(slot);
  }

  /** Begins a job in the entry that makes it, if no other work waits for the slot. Call it directly after `created` was proposed. */
  noteNewJob(definition: TimerDefinition, created: TimerCreated, nowMs: number): void {
    const { target, jitterMs } = definition;
    const { 1: id, 4: dueMs } = created;
    const hasSlot =
      this.#isStarting() && this.hasFreeSlot && this.#lastWaitingJob === undefined && !this.#lists.hasReady;
    const isFirst = hasSlot && !this.hasDueWork(nowMs);
    const isInTime = dueMs <= nowMs && dueMs >= oldestToRunMs(definition, nowMs);
    // An id that was cancelled may still have a run.
    const isDue = isFirst && isInTime && jitterMs === 0 && this.#state.timers.slotOf(id) === undefined;
    const isFree = isDue && this.#state.pauses.of(tenantOf(id)) === undefined;
    if (isFree && target.kind === "task" && this.tasks.isOwnTask(target.task)) {
      this.noteStartProposed(0);
      this.#deps.ledger.propose(recordOf(Kind.RUN_DUE, timerBefore, dueMs, 0, 0, 2));
    } else this.#lastWaitingJob = created;
  }

  /** Whether the run is one of a callback whose runs overlap, and may be started ahead. */
  #mayGoAhead(run: Run): boolean {
    if (!this.tasks.isUnrestricted) return false;
    const { overlap, target } = this.#state.definitionOf(run.slot);
    return overlap === "allow" && target.kind === "callback" && this.#outlivesCrash({ slot: run.slot, run });
  }

  /** Whether a job is still executed if the process crashes after its start was recorded, and before it has begun. */
  #outlivesCrash({ slot, run }: Job): boolean {
    const { retry } = this.#deps.defaults.of(slot).definition;
    return (run?.interruptions ?? 0) < interruptionsMaxOf(retry);
  }

  #claimOwn(nowMs: number): void {
    const { waiting, limits, ownQueues } = this.tasks;
    const job = waiting.take({ tasks: limits.open(ownQueues, 0), scope: undefined });
    if (job !== undefined) this.#beginIn(job, thisRuntime, nowMs);
  }

  /** Begins a job in this runtime, or in an application. */
  #beginIn(job: Job, taker: TaskTaker, nowMs: number): void {
    this.#deps.ledger.together(undefined, () => this.#begin(job, taker, nowMs));
  }

  /** Whether the occurrence would begin at once in a slot. One that overlaps is first skipped, queued, or replaces a run. */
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

  /** A run is started ahead if this runtime has no slot for it, or its timer has none. */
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
   * Begins the oldest work for one of the tasks of a worker, and returns it; undefined if nothing may begin. Call it within
   * `Ledger.together`.
   */
  claim(request: TaskRequest, nowMs: number): WaitingTask | undefined {
    if (!this.#isStarting()) return undefined;
    this.waits.setTime(nowMs);
    const { waiting, limits } = this.tasks;
    const open = { tasks: limits.open(request.tasks, request.worker), scope: request.scope };
    let missedCount = 0;
    for (let next = waiting.take(open); next !== undefined; next = waiting.take(open)) {
      if (missedCount >= notStartedMax && next.run === undefined) {
        // `pump` offers it again, and then the worker continues.
        this.arm(next.slot);
        return undefined;
      }
      if (this.#begin(next, request, nowMs)) return next;
      missedCount += 1;
    }
    return undefined;
  }

  /** Decides about work that was taken from the queue. Returns whether an attempt begins. */
  #begin({ slot, run }: Job, taker: TaskTaker, nowMs: number): boolean {
    this.#adopt(slot);
    return run === undefined ? this.#fire(slot, nowMs, taker) : this.#claimRun(run, taker);
  }

  /** Gives the timer the current options of its task, before an attempt begins. */
  #adopt(slot: number): void {
    const { timers, definitions } = this.#state;
    const filled = this.#deps.defaults.of(slot);
    if (filled.key === definitions.keyOf(timers.definition.get(slot))) return;
    const field = definitions.numberOf(filled.key) || encodeDefinition(filled.definition);
    const payload = timers.payload(slot) ?? null;
    // If the log refuses this, the attempt has the earlier options, and the next one tries again.
    this.#deps.ledger.propose(
      [Kind.TIMER_UPDATED, timers.reference(slot), field, 0, -1, payload],
      () => undefined,
      updateBytes + loggedBytes(payload),
    );
  }

  #claimRun(run: Run, taker: TaskTaker): boolean {
    if (!this.#mayStart(run)) {
      // It is offered again when it may begin.
      this.#lists.addParked(run);
      return false;
    }
    this.noteStartProposed(taker.worker);
    this.tasks.propose(this.#deps.ledger, run.slot, run.id, run.attempt + 1, taker, this.#waitOf(run));
    return true;
  }

  /** Decides about the due occurrences of a timer. Returns whether an attempt begins. */
  #fire(slot: number, nowMs: number, taker?: TaskTaker): boolean {
    const taken = this.#occurrences.take(slot, nowMs, taker);
    if (taken === "nothing") this.arm(slot);
    else this.#unsettled.set(slot, this.#unsettled.get(slot) | Unsettled.OCCURRENCE);
    if (taken !== "started") this.#notStartedCount += 1;
    return taken === "started";
  }

  /** The process in which a new run of the timer may begin its first attempt at once; undefined if it has to wait. */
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

  /** Under `replace`, cancels the timer's waiting runs and asks the one under way to stop. */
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
    if (!canRun && isDue) this.#logWait(slot, "no process has its callback");
    if (!canRun && this.#deps.graces.has(slot)) return undefined;
    const definition = this.#state.definitionOf(slot);
    const dueMs = nextAtMs + jitterOf(this.#state, slot, nextAtMs);
    if (!canRun) return isOneShot(definition) ? undefined : dueMs + orphanSweepMs;
    if (isDelayedByRun(this.#state, slot, definition, dueMs)) {
      if (isDue) this.#logWait(slot, "other runs of it come first");
      return undefined;
    }
    const leap = isOneShot(definition) ? this.#leap : undefined;
    if (leap !== undefined && dueMs > leap.fromMs && dueMs <= leap.toMs) {
      this.#logWait(slot, "the clock has jumped, which may be a mistake");
      return leap.toMs + leapLastsMs;
    }
    // A start is due when it happens. If the clock was set back, its nominal time is later.
    return isReboot(definition) ? Math.min(dueMs, this.#state.atMs + dueMs - nextAtMs) : dueMs;
  }

  #mayStart(run: Run, startingCount = 0): boolean {
    if (run.state !== "waiting" && run.state !== "retrying") return false;
    if (!this.#deps.canRun(run.slot)) return false;
    if (mayBegin(this.#state, run, startingCount)) return true;
    // Twice the room, as attempts count in the log until their end is durable.
    const { concurrency } = this.#state.definitionOf(run.slot);
    const aheadCount = Math.min(concurrency, this.#deps.prefetch.room(2 * concurrency));
    return aheadCount > 0 && this.#mayGoAhead(run) && mayBegin(this.#state, run, startingCount - aheadCount);
  }

  /** Of timers that are due at the same time, the one that was defined first comes first. Their slots do not tell, as they are used again. */
  #rankOf(slot: number): number {
    return this.#state.timers.revision.get(slot);
  }

  #statusOf(slot: number): number {
    return this.#state.timers.status.get(slot);
  }

  /** A timer that was changed is updated with its entry; otherwise it is updated here. */
  #noteOccurrenceSettled(timer: number, outcome: Outcome | undefined): void {
    const slot = this.#state.timers.resolve(timer);
    if (slot === undefined) return;
    this.#unsettled.set(slot, this.#unsettled.get(slot) & ~Unsettled.OCCURRENCE);
    if (outcome === undefined || outcome.kind === "refused") this.arm(slot);
  }
}
