/**
 * The engine: ledger, scheduler and dispatcher around one state, with one wake-up.
 *
 * It acts when an entry was applied, when an attempt ended, and when a deadline has come. A start, a recovery and a change of leader are
 * the same: check every timer and run once, then only what changes. `engine-table.ts` has the states of its life.
 */

import type { Applied, Outcome } from "../core/apply/applied.ts";
import { outlivesRuntime } from "../core/apply/apply.ts";
import { formatMax } from "../core/model/format.ts";
import type { HistorySource } from "../core/model/history.ts";
import {
  type CancelReason,
  type Entry,
  Kind,
  type LoggedError,
  type LogRecord,
  type RunFailed,
} from "../core/model/record.ts";
import { formatRunId, type Run } from "../core/model/run.ts";
import type { State } from "../core/state/state.ts";
import type { CancelWait, Clock, Log, Logger, Runner } from "../ports.ts";
import { unreachable } from "../primitives/assert.ts";
import type { KronError } from "../primitives/errors.ts";
import { TaskDefaults } from "./commands/task-defaults.ts";
import { type EngineAction, type EngineEvent, type EngineState, engineTable, isInService } from "./engine-table.ts";
import { type EventSink, emitRecord } from "./events/events.ts";
import { type AppSurroundings, Apps } from "./execution/apps.ts";
import type { Attempt, CutRun } from "./execution/attempt.ts";
import { Dispatcher } from "./execution/dispatcher.ts";
import { RunEnds } from "./execution/result-recorder.ts";
import { RunOutput } from "./execution/run-output.ts";
import { type StopReason, Workforce } from "./execution/worker-registry.ts";
import { Ledger, type LedgerListener } from "./log-writer.ts";
import { AlertWatch, type AlertWatchParts } from "./maintenance/alert-scheduler.ts";
import { ClockMonitor } from "./maintenance/clock-monitor.ts";
import { EndedTimers } from "./maintenance/finished-timers.ts";
import { StallWarnings } from "./maintenance/stall-warnings.ts";
import { Graces } from "./scheduling/orphan-deadlines.ts";
import type { Recurrences } from "./scheduling/recurrences.ts";
import { Scheduler } from "./scheduling/scheduler.ts";
import { TaskLimits } from "./scheduling/task-limits.ts";
import { TaskOffers, TaskSignals } from "./scheduling/task-router.ts";

/** The longest wait, so that a changed clock is noticed within this time. */
export const wakeMsMax = 30_000;
/** The longest wait if the clock itself reports changes. */
const jumpAwareWakeMsMax = 2 ** 31 - 1;

/** How long an engine leads before it raises the format. Meanwhile the other processes connect, and say which format they read. */
const raiseAfterMs = 60_000;
const invalidRetryMs = 1_000;
const invalidLogIntervalMs = 60_000;

/** The parts that an engine needs. */
export interface EngineOptions
  extends Pick<AlertWatchParts, "notify" | "origin" | "sendHeartbeat" | "missingVariables"> {
  readonly state: State;
  readonly clock: Clock;
  readonly recurrences: Recurrences;
  /** IDs of the one-time tasks that this process declared, possibly to an earlier leader. They don't expire by age. */
  readonly declaredIds?: ReadonlySet<string> | undefined;
  readonly runner: Runner;
  readonly events: EventSink;
  readonly logger: Logger;
  /** The most attempts at a time in this process, and in the applications that it has started. */
  readonly concurrency: number;
  /** How long a timer may be without a callback before it is orphaned. */
  readonly orphanAfterMs: number;
  /** Gives the history, which has the timers that were forgotten. It is first called when the engine has its log. */
  readonly history: () => HistorySource;
  /** Whether waiting for the next due time keeps the process running. */
  readonly keepAlive: boolean;
  /** The name of this process, see `processText`; by default the log has none. */
  readonly process?: string;
  /** By default nothing is known of applications without a connection. */
  readonly surroundings?: AppSurroundings;
  /** Continues the attempts of callbacks and tasks when another engine leads, see `RuntimeStarted`. Without it they are stopped. */
  readonly heir?: ((attempts: readonly Attempt[]) => void) | undefined;
}

/** What an engine knows about its log. */
export interface EngineLog {
  readonly log: Log;
  /** Identifies this runtime in the record of each start. */
  readonly boot: string;
  /** See `RuntimeStarted`; default 0. */
  readonly skipped?: number;
  /** The error for changes while another engine leads. */
  readonly whyNotHere?: () => KronError;
}

/** Runs timers. */
export class Engine implements LedgerListener {
  readonly ledger: Ledger;
  readonly dispatcher: Dispatcher;
  readonly apps: Apps;
  /** Receives events about workers. */
  readonly signals = new TaskSignals();
  /** Each gives the latest format that some other readers of the log can read; 0 while that is unknown. */
  readonly readerFormats: (() => number)[] = [];
  readonly recurrences: Recurrences;
  readonly taskDefaults: TaskDefaults;
  /** Creates the records that end attempts. */
  readonly ends: RunEnds;
  readonly output: RunOutput;
  readonly graces: Graces;
  readonly ended: EndedTimers;
  readonly clockMonitor: ClockMonitor;
  readonly #options: EngineOptions;
  #scheduler: Scheduler;
  #workforce: Workforce;
  #alerts: AlertWatch | undefined;
  #log: Omit<EngineLog, "log"> = { boot: "" };
  readonly #stops = new RunStops();
  readonly #stalls: StallWarnings;
  #state: EngineState = "new";
  readonly #wakeMsMax: number;
  readonly #forgetJumps: (() => void) | undefined;
  #cancelWake: CancelWait | undefined;
  #wakeAtMonotonicMs = Number.POSITIVE_INFINITY;
  #raiseFromMonotonicMs = 0;
  #invalidLoggedAtMs = Number.NEGATIVE_INFINITY;
  readonly #cutRuns = new Map<number, CutRun>();
  #onIdle: (() => void) | undefined;
  #onSettled: () => void = () => undefined;

  constructor(options: EngineOptions) {
    this.#options = options;
    this.recurrences = options.recurrences;
    this.taskDefaults = new TaskDefaults(options.state, options.recurrences);
    this.#forgetJumps = options.clock.onJump?.(() => this.wakeSoon());
    this.#wakeMsMax = this.#forgetJumps === undefined ? wakeMsMax : jumpAwareWakeMsMax;
    this.ledger = new Ledger(options.state, options.clock);
    this.graces = new Graces(options.clock, options.orphanAfterMs);
    this.ended = new EndedTimers(this.ledger, {
      history: options.history,
      requireOpen: () => this.requireOpen(),
      declaredIds: options.declaredIds,
      isStarting: () => this.#state === "paused",
      hasDueWork: ({ runs }) =>
        this.dispatcher.activeCount > this.dispatcher.executingCount ||
        this.scheduler.hasDueWork(this.data.atMs) ||
        runs.some(({ state }) => state === "running"),
      free: (slot, reference) => {
        options.runner.free?.(slot, reference);
        this.apps.free(slot, reference);
      },
    });
    this.clockMonitor = new ClockMonitor(options.clock, this.ledger, options.recurrences, options.logger);
    this.output = new RunOutput(this.ledger, options.clock);
    this.ends = new RunEnds(options.state, options.clock, this.output);
    this.apps = new Apps({
      ...(options.surroundings ?? { realClock: options.clock, conditionOf: () => "unknown", leftBy: () => [] }),
      ledger: this.ledger,
      ends: this.ends,
      clock: options.clock,
      onCallbacks: (slots) => this.noteRunners(slots),
      onTasks: () => this.noteTasks(),
      onRoom: () => this.wakeSoon(),
    });
    this.dispatcher = new Dispatcher({
      ...options,
      ledger: this.ledger,
      ends: this.ends,
      // With limits or other processes, each job needs a slot of its own.
      mayPrefetch: () => this.#state === "running" && this.scheduler.tasks.isUnrestricted,
      onLateEnd: () => this.wakeSoon(),
    });
    this.#workforce = new Workforce(this.ledger, options.clock, this.ends, this.signals);
    this.#scheduler = this.#makeScheduler();
    this.#stalls = new StallWarnings({
      ...options,
      apps: this.apps,
      canRun: (slot) => this.canRun(slot),
      holdsSlot: (run) => this.dispatcher.holdsSlot(run),
    });
  }

  #makeScheduler(): Scheduler {
    const { state, clock, recurrences, runner, concurrency } = this.#options;
    const { apps } = this;
    const leasesOf = (worker: number) => this.workforce.leases.heldBy(worker);
    const limits = new TaskLimits({ state, clock, runner, apps, leasesOf });
    return new Scheduler({
      ledger: this.ledger,
      recurrences,
      apps,
      canRun: (slot) => this.canRun(slot),
      tasks: new TaskOffers(state, this.signals, runner, limits, apps),
      concurrency,
      defaults: this.taskDefaults,
      replace: (run) => this.#stop(run, "replaced"),
      slotlessCount: () => this.dispatcher.slotlessCount,
      prefetch: this.dispatcher.prefetch,
      graces: this.graces,
      isClockInSync: () => this.clockMonitor.isInSync,
      clock,
      logger: this.logger,
    });
  }

  /** Decides when runs begin. Replaced each time this engine begins to lead. */
  get scheduler(): Scheduler {
    return this.#scheduler;
  }

  /** The workers and their leases. Replaced each time this engine begins to lead. */
  get workforce(): Workforce {
    return this.#workforce;
  }

  get state(): EngineState {
    return this.#state;
  }

  /** Whether it leads, and does not drain yet. */
  get isInService(): boolean {
    return isInService(this.#state);
  }

  /** Whether this process begins no more runs, after `drain` or `retire`. */
  get isEnding(): boolean {
    return this.#state === "draining" || this.#state === "retiring";
  }

  /** Running runs that no other process has under a lease. A start, or a change of leader, finds them interrupted. */
  get ownRunCount(): number {
    return this.data.runningCount - this.data.leasedCount;
  }

  get data(): State {
    return this.#options.state;
  }

  get logger(): Logger {
    return this.#options.logger;
  }

  get clock(): Clock {
    return this.#options.clock;
  }

  /** The slots of this process and of its applications. */
  get concurrency(): number {
    return this.#options.concurrency + this.apps.concurrency;
  }

  /** The attempts there, including those whose end is not durable yet. */
  get runningCount(): number {
    return this.dispatcher.activeCount + this.apps.runCount;
  }

  /** Gives the engine its log, which it follows until it leads. */
  open(given: EngineLog): void {
    this.ledger.open(given.log, this);
    this.#log = given;
    this.step("open");
  }

  /**
   * Changes the state as `engineTable` says. `whenIdle` is called once, when no attempt is left that the state waits for (see `#isIdle`). It
   * replaces an earlier one.
   */
  step(event: EngineEvent, whenIdle?: () => void): void {
    const [state, ...actions] = engineTable[this.#state][event];
    this.#state = state;
    for (const action of actions) this.#act(action);
    this.#onIdle = whenIdle ?? this.#onIdle;
    this.#checkIdle();
    this.rearm();
  }

  #act(action: EngineAction): void {
    switch (action) {
      case "takeOver":
        this.#takeOver();
        break;
      case "openScheduler":
        this.scheduler.open();
        this.wakeSoon();
        break;
      case "closeScheduler":
        this.scheduler.close();
        this.dispatcher.prefetch.giveAllBack();
        break;
      case "closeDispatcher":
        this.dispatcher.close();
        break;
      case "dropOwnWork":
        this.awaitProcess(true);
        this.noteRunners(Array(this.data.timers.slotCount).keys());
        this.noteTasks();
        break;
      case "closeApps":
        this.apps.close();
        break;
      case "leaveToNext":
        this.#options.heir?.(this.dispatcher.takeAll());
        this.signals.yielding();
        break;
      case "abortAttempts":
        this.abortAll();
        break;
      case "recordStop":
        this.ledger.propose([Kind.RUNTIME_STOPPED]);
        break;
      case "closeLedger":
        this.ledger.close();
        break;
      case "cancelWakeUp":
        this.#forgetJumps?.();
        this.#cancelWake?.();
        this.#cancelWake = undefined;
        break;
      default:
        unreachable(action);
    }
  }

  #takeOver(): void {
    const { boot, skipped = 0 } = this.#log;
    this.#scheduler = this.#makeScheduler();
    this.#workforce = new Workforce(this.ledger, this.clock, this.ends, this.signals);
    this.dispatcher.open();
    const { process } = this.#options;
    if (process !== undefined) this.ledger.propose([Kind.RUNTIME_STARTED, boot, skipped, process]);
    else this.ledger.propose(skipped === 0 ? [Kind.RUNTIME_STARTED, boot] : [Kind.RUNTIME_STARTED, boot, skipped]);
    // The rules come before the runs that this start finds lost.
    this.#alerts = new AlertWatch(this.ledger, this.#options);
    const { data } = this;
    this.clockMonitor.begin(this.scheduler);
    this.#stalls.countFrom(this.clock.nowMs());
    this.workforce.start();
    this.apps.lead();
    for (const run of data.runs.values()) {
      if (run.state !== "running") this.scheduler.noteRun(run);
      else if (run.worker === 0 && !outlivesRuntime(data, run)) this.#declareLost(run);
    }
    this.graces.beginAll();
    this.scheduler.armAll();
    this.#raiseFromMonotonicMs = this.clock.monotonicMs() + raiseAfterMs;
    this.wakeSoon();
  }

  #declareLost(run: Run): void {
    const error: LoggedError = ["Error", "The process ended before the attempt did", "", null];
    const failure = this.ends.failure(run, { kind: Kind.RUN_LOST, token: run.token, tookUs: 0, error });
    this.ledger.propose(failure, undefined, 512);
  }

  /** Asks the attempts of this process and of its own applications to stop, as the runtime shuts down. */
  abortAll(): void {
    this.dispatcher.abortAll();
    for (const { run } of this.apps.ownOrders) this.apps.abort(run, "shutdown");
  }

  /** The same when the time of a shutdown is over. It notes the runs for `cutRuns`. */
  cutAll(): void {
    for (const { runNumber, timerId, runId } of [
      ...this.dispatcher.executing.map(({ order }) => order),
      ...this.apps.ownOrders,
    ]) {
      this.#cutRuns.set(runNumber, { timerId, runId });
    }
    this.abortAll();
  }

  /** The runs that `cutAll` has found executing. */
  get cutRuns(): CutRun[] {
    return [...this.#cutRuns.values()];
  }

  /** Ends the remaining attempts by force after `cutAll`, or abandons them. Returns the names of the abandoned runs. */
  terminateAll(): string[] {
    return [...this.dispatcher.terminateAll(), ...this.apps.abandonOwn()];
  }

  /** Asks the attempt of a run to stop. */
  abort(run: Run, reason: StopReason): void {
    this.#stop(run, reason);
    this.rearm();
  }

  #stop(run: Run, reason: StopReason): void {
    this.#stops.note(run, reason);
    if (this.apps.has(run)) this.apps.abort(run, reason);
    else if (run.worker === 0) this.dispatcher.abort(run, reason);
    else this.workforce.stop(run, reason);
  }

  /** Whether this process or an application can execute the target of the timer in this slot. */
  canRun(slot: number): boolean {
    return this.#options.runner.canRun(slot) || this.apps.groupOf(slot) !== undefined;
  }

  /** Why a change would be refused now; undefined if it would not. An engine that drains accepts changes. */
  whyNoChange(): KronError | undefined {
    return this.#state === "following" ? this.#log.whyNotHere?.() : this.ledger.whyNot();
  }

  /** Throws the error of `whyNoChange`, if there is one. Call it before anything is proposed or reserved. */
  requireOpen(): void {
    const obstacle = this.whyNoChange();
    if (obstacle !== undefined) throw obstacle;
  }

  /** Call it when a timer has received a callback. */
  noteCallback(slot: number): void {
    if (this.#state === "following") return;
    this.scheduler.noteCallback(slot);
    this.wakeSoon();
  }

  /** Call it when processes have gained or lost the callbacks of these timers. Those that none has get a grace. */
  noteRunners(slots: Iterable<number>): void {
    if (this.#state === "following") return;
    for (const slot of slots) this.scheduler.noteRunners(slot);
    this.rearm();
  }

  /** As `Graces.awaitProcess`. */
  awaitProcess(isAwaited: boolean): void {
    this.graces.awaitProcess(isAwaited);
    this.rearm();
  }

  applied(entry: Entry, applied: Applied): void {
    const { events } = this.#options;
    const isFollowing = this.#state === "following";
    this.dispatcher.prefetch.pause();
    // 1. Free the slots of attempts whose end is durable, so that step 4 can use them.
    //    The log may name a worker for them: a `RUNTIME_STARTED` that it had refused at first gives them to the process before.
    for (const run of applied.runs) {
      if (run.state === "running") continue;
      this.dispatcher.reconcile(run);
      this.output.forget(run);
    }
    // 2. Tell scheduler, workers and listeners what each record has done.
    for (let i = 0; i < applied.outcomes.length; i++) {
      const record = entry[i + 1] as LogRecord;
      const outcome = applied.outcomes[i];
      if (!isFollowing) this.scheduler.noteSettled(record, outcome);
      if (outcome === undefined) continue;
      if (record[0] === Kind.WORKER_REGISTERED || record[0] === Kind.WORKER_LOST) this.taskDefaults.noteWorker();
      if (!isFollowing && outcome.kind === "noted") {
        this.workforce.applied(record);
        this.scheduler.tasks.limits.applied(record);
      }
      if (!isFollowing) this.#stalls.applied(entry[0], record, outcome, this.scheduler.tasks);
      if (record[0] === Kind.RUN_LOST || record[0] === Kind.RUN_LEASE_EXPIRED) this.#logLost(record, outcome);
      emitRecord(events, this.data, entry[0], record, outcome);
    }
    // 3. Forget old timers. This must be in the log before the ends of the runs that step 4 begins, see `TimersForgotten`.
    this.ended.applied(applied, this.isInService);
    // 4. Begin and stop attempts.
    for (const run of applied.runs) {
      const reason = this.#stops.take(run);
      if (!isFollowing) {
        if (reason === undefined) this.scheduler.noteRun(run);
        else this.ledger.propose(this.ends.cancellation(run, reason));
        this.workforce.reconcile(run);
        this.apps.reconcile(run);
      }
      const confirm = this.scheduler.tasks.limits.takeUnconfirmed(run);
      if (confirm !== undefined) this.#beginCounted(run, confirm);
      else if (run.state === "running" && run.worker === 0) this.dispatcher.reconcile(run);
    }
    this.dispatcher.prefetch.resume();
    if (isFollowing) {
      this.clockMonitor.onFollowed();
      return;
    }
    // 5. Queue the timers that have changed.
    for (const slot of applied.slots) this.scheduler.arm(slot);
    this.#alerts?.applied(entry, applied);
    this.clockMonitor.onApplied();
  }

  #logLost({ 4: retryAtMs, 6: error }: RunFailed, outcome: Outcome): void {
    if (outcome.kind !== "run") return;
    const [, reason] = error;
    const fields = {
      timerId: this.data.timers.idOf(outcome.slot),
      runId: formatRunId(outcome.id),
      attempt: outcome.attempt,
    };
    this.logger.debug({ ...fields, reason, isRepeated: retryAtMs !== 0 }, "An attempt was lost");
  }

  /** Begins a run whose task has a rate, and calls `confirm` with the time at which it has begun. */
  #beginCounted(run: Run, confirm: (atMs: number) => void): void {
    const atMs = this.clock.monotonicMs();
    if (run.state === "running" && run.worker === 0) this.dispatcher.reconcile(run);
    if (!this.apps.has(run)) confirm(atMs);
    else {
      this.apps.whenBegun(run, () => {
        confirm(this.clock.monotonicMs());
        this.wakeSoon();
      });
    }
  }

  /** Calls `note` after each batch of entries. */
  onSettled(note: () => void): void {
    this.#onSettled = note;
  }

  settled(): void {
    this.#pump();
    this.apps.settled();
    this.#onSettled();
    this.#checkIdle();
  }

  /** New runs take the slots of those that have just ended. So one entry, and one sync, has both the ends and the next starts. */
  gathered(): void {
    if (this.isInService && this.dispatcher.slotlessCount + this.apps.endingCount > 0) this.#pump();
  }

  leadingRecord(): LogRecord | undefined {
    return this.#state === "following" ? undefined : this.clockMonitor.leadingRecord();
  }

  refused(entry: Entry): void {
    // This proposal is from before another engine took over, so its scheduler no longer exists.
    if (this.#state === "following") return;
    // This needs no wake-up: a log that refuses entries has others that will be settled, or becomes writable again.
    for (let i = 1; i < entry.length; i++) this.scheduler.noteSettled(entry[i] as LogRecord, undefined);
    this.#checkIdle();
  }

  invalid(error: KronError): void {
    // The scheduler may propose the same record again, so both the retry and the log message are throttled.
    if (this.isInService) this.#wakeIn(invalidRetryMs);
    const monotonicMs = this.clock.monotonicMs();
    if (monotonicMs < this.#invalidLoggedAtMs + invalidLogIntervalMs) return;
    this.#invalidLoggedAtMs = monotonicMs;
    this.logger.error({ err: error }, "An invalid record was kept out of the log");
  }

  writable(isWritable: boolean): void {
    this.#options.events.emit("writable", isWritable);
    if (isWritable) this.wakeSoon();
  }

  failed(error: KronError): void {
    this.step("fail");
    this.#options.events.emit("error", error);
  }

  /** Call it when the runner has received or lost a task, or when its limits have changed. */
  noteTasks(): void {
    this.scheduler.tasks.limits.changed();
    this.dispatcher.prefetch.giveAllBack();
    this.wakeSoon();
  }

  /** Wakes up after the current work. Call it when a task is below its limit again. */
  wakeSoon(): void {
    if (this.isInService) this.#wakeIn(0);
  }

  #wake(): void {
    this.#cancelWake = undefined;
    this.#wakeAtMonotonicMs = Number.POSITIVE_INFINITY;
    const monotonicMs = this.clock.monotonicMs();
    if (this.#stalls.warnOfCallbacks(this.scheduler.tasks, this.scheduler.endGraces(monotonicMs))) this.wakeSoon();
    if (this.data.format < formatMax && this.isInService) this.#raiseFormat(monotonicMs);
    if (this.isInService) this.ended.followHistory();
    this.dispatcher.expire(monotonicMs);
    if (this.#state !== "following") this.workforce.expire(monotonicMs);
    this.#pump();
    if (this.isInService) this.#stalls.check(this.scheduler, this.clock.nowMs());
  }

  /** Raises the format of the log as far as all its readers can read. */
  #raiseFormat(monotonicMs: number): void {
    if (monotonicMs < this.#raiseFromMonotonicMs) return;
    const format = Math.min(formatMax, ...this.readerFormats.map((formatOf) => formatOf()));
    if (format <= this.data.format) return;
    this.#raiseFromMonotonicMs = monotonicMs + raiseAfterMs;
    this.ledger.propose([Kind.FORMAT_RAISED, format], (outcome) => {
      if (outcome !== undefined)
        this.logger.info({ format }, "The data has a new format now, which older versions of Kron refuse");
    });
  }

  #pump(): void {
    if (this.#state !== "following" && this.clockMonitor.check(this.scheduler))
      this.#stalls.countFrom(this.clock.nowMs());
    const nowMs = this.clock.nowMs();
    this.#activeAlerts?.pump(nowMs);
    this.scheduler.pump(nowMs);
    if (this.isInService) this.scheduler.tasks.remind(this.clock.monotonicMs());
    this.rearm();
  }

  get #activeAlerts(): AlertWatch | undefined {
    return this.isInService && this.clockMonitor.isInSync ? this.#alerts : undefined;
  }

  /** Sets the only wake-up to the earliest deadline. Call it when another component has an earlier one. */
  rearm(): void {
    if (this.#state === "following") {
      // Attempts from before another engine took over still have their graces.
      const endInMs = this.dispatcher.nextDeadlineMs() - this.clock.monotonicMs();
      if (endInMs !== Number.POSITIVE_INFINITY) this.#wakeIn(Math.max(0, Math.min(endInMs, this.#wakeMsMax)));
      return;
    }
    if (!this.isInService && this.#state !== "draining") return;
    const alertMs = this.#activeAlerts?.nextWakeMs() ?? Number.POSITIVE_INFINITY;
    const dueInMs = Math.min(this.scheduler.nextWakeMs(), alertMs) - this.clock.nowMs();
    const expiryMs = Math.min(this.workforce.nextDeadlineMs(), this.clockMonitor.nextDeadlineMs, this.#taskFreeMs());
    const deadlineMs = Math.min(this.dispatcher.nextDeadlineMs(), expiryMs, this.graces.nextEndMs());
    const deadlineInMs = deadlineMs - this.clock.monotonicMs();
    this.#wakeIn(Math.max(0, Math.min(dueInMs, deadlineInMs, this.#reportInMs(), this.#wakeMsMax)));
  }

  /** When work that waits must be reported. Only a clock that reports changes needs to know: with others, the engine wakes up often enough. */
  #reportInMs(): number {
    if (this.#forgetJumps === undefined || !this.isInService) return Number.POSITIVE_INFINITY;
    return this.#stalls.nextReportMs(this.scheduler) - this.clock.nowMs();
  }

  /** When a waiting task may begin another run by its rate, on the monotonic clock. */
  #taskFreeMs(): number {
    return this.isInService ? this.scheduler.tasks.nextFreeMs(this.clock.monotonicMs()) : Number.POSITIVE_INFINITY;
  }

  #wakeIn(delayMs: number): void {
    const atMs = this.clock.monotonicMs() + delayMs;
    // The wake-up is early enough, and will set the next one.
    if (this.#cancelWake !== undefined && this.#wakeAtMonotonicMs <= atMs + 0.5) return;
    this.#cancelWake?.();
    this.#wakeAtMonotonicMs = atMs;
    this.#cancelWake = this.clock.wakeAfter(Math.ceil(delayMs), () => this.#wake(), this.#options.keepAlive);
  }

  #checkIdle(): void {
    if (this.#onIdle === undefined || !this.#isIdle()) return;
    const onIdle = this.#onIdle;
    this.#onIdle = undefined;
    onIdle();
  }

  /** Whether nothing is executed here, about to begin, or waiting for the disk. The last counts only while the log accepts entries. */
  #isIdle(): boolean {
    const { dispatcher } = this;
    const isWriting = this.ledger.failure === undefined && this.#state !== "following";
    if (!isWriting || this.#state === "retiring") return dispatcher.executingCount === 0;
    return this.scheduler.startsProposed === 0 && dispatcher.activeCount === 0;
  }
}

/**
 * Runs whose current attempt is the last, because it was asked to stop. If the attempt then fails or is given back, no other one follows.
 */
class RunStops {
  readonly #reasons = new Map<number, CancelReason>();

  /** Notes that the attempt of a run was asked to stop. After a timeout, the run may be tried again. */
  note(run: Run, reason: StopReason): void {
    if (reason !== "timeout") this.#reasons.set(run.id, reason);
  }

  /** Why a run must be cancelled after a change; undefined if it must not. Call it after each change of a run. */
  take(run: Run): CancelReason | undefined {
    if (this.#reasons.size === 0 || run.state === "running") return undefined;
    const reason = this.#reasons.get(run.id);
    this.#reasons.delete(run.id);
    return run.state === "finished" ? undefined : reason;
  }
}
