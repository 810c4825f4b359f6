/**
 * An engine under a test's control, with a virtual clock, an in-memory log, and recorded events. `crash` followed by
 * `start` simulates a restart by creating a new engine on the same log.
 */

import { executeOperation } from "../../src/api/handlers.ts";
import type { AppAttempts } from "../../src/attach/app-attempts.ts";
import type { EventName } from "../../src/contract/events/event-types.ts";
import type { KronEvents, RunEvent } from "../../src/contract/events/events.ts";
import type { InputOf } from "../../src/contract/operations.ts";
import type { ScheduleResult } from "../../src/contract/results/change-results.ts";
import { definitionKey } from "../../src/core/model/items/definition-codec.ts";
import { defaultRetention } from "../../src/core/model/runs/history.ts";
import { type NotifyOptions, parseNotify } from "../../src/core/options/notify-options.ts";
import { parseScheduleOptions } from "../../src/core/options/options.ts";
import { parseQueueLimits, type QueueLimitOptions } from "../../src/core/options/queue-options.ts";
import type { ScheduleOptions } from "../../src/core/options/timer-options.ts";
import { encodeLimits } from "../../src/core/policy/queue-limits.ts";
import type { PayloadFiles } from "../../src/core/state/items/payload-files.ts";
import { defaultStateLimits, State, type StateLimits } from "../../src/core/state/state.ts";
import type { HistoryEntry, TimerRow, TimerView } from "../../src/core/views/views.ts";
import type { ProcessCondition } from "../../src/engine/apps/app-liveness.ts";
import type { Message } from "../../src/engine/apps/app-protocol.ts";
import type { BacklogLimits } from "../../src/engine/commands/back-pressure.ts";
import { Commands } from "../../src/engine/commands/commands.ts";
import { findItem } from "../../src/engine/commands/find-item.ts";
import type { Registration } from "../../src/engine/commands/registration.ts";
import type { Call } from "../../src/engine/commands/sessions.ts";
import { Engine } from "../../src/engine/engine.ts";
import { EventHub } from "../../src/engine/events/event-hub.ts";
import type { EventSink } from "../../src/engine/events/events.ts";
import { Recurrences } from "../../src/engine/scheduling/recurrences.ts";
import { timerConditionOf } from "../../src/engine/timer-condition.ts";
import { createTimerViewer } from "../../src/engine/timer-viewer.ts";
import { itemStateOf, viewRow } from "../../src/engine/views.ts";
import type { OutputSink } from "../../src/handler/callback-context.ts";
import type { Callback, RunContext } from "../../src/handler/run-context.ts";
import { History } from "../../src/history/history.ts";
import { createOutputRecorder } from "../../src/host/output-recorder.ts";
import type { CancelWait, Clock, Heartbeat, Logger } from "../../src/ports.ts";
import { KronError } from "../../src/primitives/errors.ts";
import { CallbackRunner } from "../../src/runners/callback.ts";
import { RunnerSet } from "../../src/runners/target-runners.ts";
import { toDate } from "../../src/system/system.ts";
import { systemZones } from "../../src/system/zone-source.ts";
import { VirtualClock } from "../../src/testing.ts";
import { MemoryLog, MemoryStore } from "./memory-log.ts";
import { recentRows } from "./recent-rows.ts";
import { RigCallbacks } from "./rig-callbacks.ts";
import { RigTargets } from "./rig-targets.ts";

export interface RecordedEvent {
  readonly name: EventName;
  readonly event: unknown;
}

export interface RigOptions {
  readonly concurrency?: number;
  readonly orphanAfterMs?: number;
  /** Overrides for the rig's logger methods. */
  readonly logger?: Partial<Logger>;
  readonly backlogLimits?: BacklogLimits;
  readonly start?: string;
  readonly idleTurns?: number;
  readonly limits?: Partial<StateLimits>;
  /** Opens each process's payload files. By default, payloads stay in memory. */
  readonly payloadFiles?: () => PayloadFiles;
  /** An additional event sink. */
  readonly events?: EventSink;
  /** Start as a follower, which only applies entries from `replicate` until the test makes it the leader. */
  readonly isFollower?: boolean;
  /** Don't open the engine, so that the test can do it. */
  readonly isNew?: boolean;
  /** Whether the event sink subscribes to routine run events. Defaults to true. */
  readonly wantsRoutineRuns?: boolean;
  readonly notify?: readonly NotifyOptions[];
  /** Whether to record each process's name in the log: `rig@host:1`, `rig@host:2`, and so on. */
  readonly hasNames?: boolean;
}

/** The default start time. */
export const rigStart = "2026-01-01T00:00:00Z";

const zones = systemZones();
const noop = (): void => undefined;

/** One process's view of the clock. Killing it cancels all of its timeouts. */
class ProcessClock implements Clock {
  readonly #clock: VirtualClock;
  readonly #bootMs: number;
  readonly #cancels = new Set<CancelWait>();
  isDead = false;
  /** The longest delay requested so far. */
  longestWaitMs = 0;

  constructor(clock: VirtualClock) {
    this.#clock = clock;
    this.#bootMs = clock.uptimeMs();
  }

  uptimeMs(): number {
    return this.#clock.uptimeMs() - this.#bootMs;
  }

  nowMs(): number {
    return this.#clock.nowMs();
  }

  monotonicMs(): number {
    return this.#clock.monotonicMs();
  }

  wakeAfter(delayMs: number, wake: () => void): CancelWait {
    if (this.isDead) return noop;
    this.longestWaitMs = Math.max(this.longestWaitMs, delayMs);
    const cancel = this.#clock.wakeAfter(delayMs, () => {
      this.#cancels.delete(cancel);
      wake();
    });
    this.#cancels.add(cancel);
    return () => {
      this.#cancels.delete(cancel);
      cancel();
    };
  }

  kill(): void {
    this.isDead = true;
    for (const cancel of this.#cancels) cancel();
    this.#cancels.clear();
  }
}

const notLeader = (): KronError => new KronError("KRON_NOT_LEADER", "Not the leader");

/** A test harness around a real engine. */
export class EngineRig {
  readonly clock: VirtualClock;
  readonly store = new MemoryStore();
  readonly emitted: RecordedEvent[] = [];
  readonly warnings: string[] = [];
  readonly output: OutputSink = {
    toDate,
    line: (_order, level, message) => this.emitted.push({ name: "log", event: { level, message } }),
    progress: (_order, { fraction }: { fraction?: number }) =>
      this.emitted.push({ name: "job:progress", event: { fraction } }),
  };
  /** The attached apps that the test has created, by ID. */
  readonly apps = new Map<
    string,
    {
      readonly condition: ProcessCondition;
      readonly hasHeartbeat?: boolean;
      readonly spooled: readonly Message[] | undefined;
    }
  >();
  /** Adopts the next engine's running attempts if that engine steps down. */
  successor: AppAttempts | undefined;
  /** The `notify` option for the next start. */
  notify: readonly NotifyOptions[] | undefined;
  readonly heartbeats: Heartbeat[] = [];
  engine!: Engine;
  log!: MemoryLog;
  runner!: CallbackRunner;
  /** Runs timers with module, command, HTTP, and hook targets. */
  targets!: RigTargets;
  commands!: Commands;
  /** The full run history. */
  runHistory!: History;
  processClock!: ProcessClock;
  /** Wraps `runner` to simulate the loss of a callback's process. */
  callbacks!: RigCallbacks;
  readonly #options: RigOptions;
  #boots = 0;

  constructor(options: RigOptions = {}) {
    this.#options = options;
    this.notify = options.notify;
    this.clock = new VirtualClock(options.start ?? rigStart, { idleTurns: options.idleTurns ?? 3 });
    this.clock.onIdle(() => this.log === undefined || this.log.isIdle);
    this.start();
  }

  /** Simulates a new process starting on the same log. */
  start(): void {
    const { concurrency = 64, orphanAfterMs = 5_000 } = this.#options;
    const clock = new ProcessClock(this.clock);
    const state = new State({ ...defaultStateLimits, ...this.#options.limits }, this.#options.payloadFiles?.());
    this.runHistory = new History({ state, retention: defaultRetention, clock: this.clock });
    const { successor } = this;
    const runner = new CallbackRunner(
      clock,
      createOutputRecorder(this.output, () => this.engine),
      (itemIndex) => state.items.reference(itemIndex),
    );
    const callbacks = new RigCallbacks(runner);
    const targets = new RigTargets();
    const targetOf = (itemIndex: number) => state.definitions.get(state.items.definition.get(itemIndex)).target;
    const warn: Logger["warn"] = (_fields, message) => this.warnings.push(message);
    const logger: Logger = { debug: noop, info: noop, warn, error: warn, ...this.#options.logger };
    const engine = new Engine({
      state,
      clock,
      logger,
      concurrency,
      isConcurrencyCeiling: this.#options.concurrency !== undefined,
      backlogLimits: this.#options.backlogLimits,
      orphanAfterMs,
      ...(this.#options.hasNames === true && { process: `rig@host:${this.#boots + 1}` }),
      history: () => this.runHistory,
      processProbe: {
        realClock: clock,
        conditionOf: (id) => this.apps.get(id)?.condition ?? "gone",
        takeHeartbeat: (id) => this.apps.get(id)?.hasHeartbeat === true && {},
        spooledMessagesOf: (id) => (this.apps.has(id) ? this.apps.get(id)?.spooled : []),
      },
      adoptAttempts: successor && ((attempts) => successor.adopt(attempts)),
      runner: new RunnerSet(callbacks, { module: targets, command: targets, http: targets, hook: targets }, targetOf),
      recurrences: new Recurrences(zones),
      keepAlive: true,
      notify: { source: "application", rules: this.notify && parseNotify(this.notify) },
      sendHeartbeat: (heartbeat) => this.heartbeats.push(heartbeat),
      events: {
        has: (_name, isRoutine) => isRoutine !== true || this.#options.wantsRoutineRuns !== false,
        emit: (name, event) => this.#emit(name, event),
        tap: (...applied) => this.#options.events?.tap?.(...applied),
      },
    });
    for (const [index, entry] of this.store.entries().entries()) engine.logWriter.replay(index + 1, 0, entry);
    const log = new MemoryLog(this.store);
    log.start(engine.logWriter);
    this.#boots += 1;
    if (this.#options.isNew !== true)
      engine.open({ log, runtimeId: successor?.id ?? `boot-${this.#boots}`, notLeaderError: notLeader });
    if (this.#options.isFollower !== true) engine.step("lead");
    Object.assign(this, {
      engine,
      log,
      runner,
      targets,
      callbacks,
      processClock: clock,
      commands: new Commands(engine),
    });
  }

  #emit<Name extends EventName>(name: Name, event: KronEvents[Name][0]): void {
    this.emitted.push({ name, event });
    this.#options.events?.emit(name, event);
  }

  /** Applies the entries that `leader` has and this rig lacks, as a follower would. */
  replicate(leader: EngineRig): void {
    for (const entry of leader.store.entries().slice(this.store.length)) {
      this.store.append(entry);
      this.engine.logWriter.committed(this.store.length, 0, entry);
    }
    this.engine.logWriter.settled();
  }

  /** Simulates a crash. Running handlers may continue, but have no effect. */
  crash(): void {
    this.log.kill();
    this.processClock.kill();
  }

  /** Crashes and starts again. Call `schedule` again to reattach callbacks. */
  restart(): void {
    this.crash();
    this.start();
  }

  schedule(
    id: string,
    options: ScheduleOptions,
    callback: Callback = noop,
    { requestId, ...overrides }: Pick<Registration, "isDeclared" | "imported"> & { readonly requestId?: string } = {},
  ): Promise<ScheduleResult> {
    const registration = { ...this.registrationOf(id, options), ...overrides };
    const attach = (itemIndex: number): void => {
      this.callbacks.rejoin(itemIndex);
      this.runner.register(itemIndex, callback);
    };
    if (requestId !== undefined) return this.commands.schedules.scheduleOnce(registration, attach, requestId);
    return this.commands.schedules.schedule(registration, attach);
  }

  /** Makes a change under a request ID. */
  once<Result>(requestId: string, change: (call: Call) => Promise<Result>): Promise<Result> {
    return this.engine.sessions.run(requestId, [], null, change);
  }

  /** Changes a job, whether it was enqueued or a timer created it. */
  changeJob(id: string, action: InputOf<"job.act">["action"], options: Partial<InputOf<"job.act">> = {}) {
    const events = new EventHub({ has: () => false, emit: () => undefined });
    const context = { engine: this.engine, commands: this.commands, history: this.runHistory, events };
    return executeOperation(context, "job.act", { id, action, ...options }, null);
  }

  /** Builds the registration that a `schedule` call would submit at the current time. */
  registrationOf(id: string, options: ScheduleOptions): Registration {
    const request = parseScheduleOptions(id, options, (schedule) => this.engine.recurrences.compile(id, schedule));
    const key = definitionKey(request.definition);
    return { ...request, key, requestedAtMs: this.clock.nowMs() };
  }

  /** Defines a task in the current process. With `limits`, it also declares a queue that holds `queueTasks`. */
  task(name: string, callback: Callback, limits: QueueLimitOptions = {}, queueTasks = [name]): void {
    if (Object.keys(limits).length > 0)
      this.engine.queues.declare([name, queueTasks, ...encodeLimits(parseQueueLimits({ ...limits }))]);
    this.runner.registerTask(name, callback);
    this.engine.onTasksChanged();
  }

  /** Simulates the exit of the process that holds these timers' callbacks. */
  leave(...ids: string[]): void {
    const itemIndexes = ids.map((id) => findItem(this.engine.state, id));
    for (const itemIndex of itemIndexes) this.callbacks.leave(itemIndex);
    for (const itemIndex of itemIndexes) this.callbacks.lose(itemIndex);
    this.engine.onRunnersChanged(itemIndexes);
  }

  /** Undoes `leave`. */
  rejoin(...ids: string[]): void {
    for (const id of ids) {
      const itemIndex = findItem(this.engine.state, id);
      this.callbacks.rejoin(itemIndex);
      this.engine.onCallbackRegistered(itemIndex);
    }
  }

  /** Schedules a timer and waits for the log to commit it. */
  async add(id: string, options: ScheduleOptions, callback: Callback = noop): Promise<ScheduleResult> {
    return this.settle(this.schedule(id, options, callback));
  }

  /** Like `add`, but as a declaration (a call before `start()`). */
  async declare(id: string, options: ScheduleOptions, callback: Callback = noop): Promise<ScheduleResult> {
    return this.settle(this.schedule(id, options, callback, { isDeclared: true }));
  }

  /** Awaits a promise that can settle without advancing the clock. */
  async settle<T>(promise: Promise<T>): Promise<T> {
    // Avoid an unhandled rejection while the clock settles. The caller still sees it.
    promise.catch(noop);
    await this.clock.settle();
    return promise;
  }

  view(id: string): TimerView {
    return this.row(id).timer;
  }

  row(id: string): TimerRow {
    const itemIndex = findItem(this.engine.state, id);
    const view = createTimerViewer(this.engine.state);
    return view(itemIndex, itemStateOf(this.engine, itemIndex), timerConditionOf(this.engine, itemIndex));
  }

  history(id: string): HistoryEntry[] {
    const { state } = this.engine;
    findItem(state, id);
    return recentRows(state, { timerId: id })
      .slice(0, 1_000)
      .map((row) => viewRow(row));
  }

  /** Returns the history, oldest first, with each row formatted as `OUTCOME(reason) <count>x@<seconds since start>`. */
  historySummary(id: string): string[] {
    const startMs = Date.parse(this.#options.start ?? rigStart);
    return this.history(id)
      .reverse()
      .map((row) => {
        const times = row.count > 1 ? `${row.count}x` : "";
        const label = row.reason === undefined ? row.outcome : `${row.outcome}(${row.reason})`;
        return `${label} ${times}@${(row.scheduledAtMs - startMs) / 1_000}`;
      });
  }

  /** Returns a timer's run events in order, formatted as `TYPE attempt`. */
  runEvents(id: string): string[] {
    return this.eventsOf("run")
      .filter((event) => (event.timerId ?? event.jobId) === id)
      .map(({ type, attempt }: RunEvent) => `${type} ${attempt}`);
  }

  eventsOf<Name extends EventName>(name: Name): KronEvents[Name][0][] {
    return this.emitted
      .filter((recorded) => recorded.name === name)
      .map((recorded) => recorded.event as KronEvents[Name][0]);
  }

  /** Resolves after `ms` of virtual time. Use it to simulate slow handlers. */
  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => {
      this.clock.wakeAfter(ms, resolve);
    });
  }
}

/**
 * A handler that takes `ms` of virtual time. Records its start times (in seconds since it was created), contexts, and
 * peak concurrency.
 */
export class Work {
  readonly startedAt: number[] = [];
  readonly contexts: RunContext[] = [];
  executing = 0;
  peakExecuting = 0;
  readonly #rig: EngineRig;
  readonly #ms: number;
  readonly #startMs: number;

  constructor(rig: EngineRig, ms: number) {
    this.#rig = rig;
    this.#ms = ms;
    this.#startMs = rig.clock.nowMs();
  }

  /** The handler. Rejects early with the abort reason if its signal is aborted. */
  readonly run: Callback = async (context) => {
    this.contexts.push(context);
    this.startedAt.push((this.#rig.clock.nowMs() - this.#startMs) / 1_000);
    this.executing += 1;
    this.peakExecuting = Math.max(this.peakExecuting, this.executing);
    const { signal } = context;
    try {
      await new Promise<void>((resolve, reject) => {
        const cancel = this.#rig.clock.wakeAfter(this.#ms, resolve);
        signal.addEventListener("abort", () => {
          cancel();
          reject(signal.reason);
        });
      });
    } finally {
      this.executing -= 1;
    }
  };
}
