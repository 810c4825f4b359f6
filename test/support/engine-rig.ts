/**
 * An engine whose parts a test controls: virtual time, a log in memory, callbacks, and the emitted events. `crash` and `start` create
 * another engine over the same log, as a restart would.
 */

import { definitionKey } from "../../src/core/model/definition-codec.ts";
import { defaultRetention } from "../../src/core/model/history.ts";
import { loggedPayload } from "../../src/core/model/payload.ts";
import type { WorkerTaskOptions } from "../../src/core/options/job-options.ts";
import { type NotifyOptions, readNotify } from "../../src/core/options/notify-options.ts";
import { parseScheduleOptions, type ScheduleOptions } from "../../src/core/options/options.ts";
import { readTaskLimit } from "../../src/core/policy/task-limit.ts";
import { defaultStateLimits, State, type StateLimits } from "../../src/core/state/state.ts";
import type { HistoryEntry, TimerRow, TimerView } from "../../src/core/views/views.ts";
import { Commands, type ScheduleResult } from "../../src/engine/commands/commands.ts";
import { findTimer } from "../../src/engine/commands/find-timer.ts";
import { GivenCallbacks, type Registration } from "../../src/engine/commands/registration.ts";
import { Engine } from "../../src/engine/engine.ts";
import type { EventSink, KronEvents, RunEvent } from "../../src/engine/events/events.ts";
import type { Message } from "../../src/engine/execution/app-protocol.ts";
import type { ProcessCondition } from "../../src/engine/execution/apps.ts";
import { Recurrences } from "../../src/engine/scheduling/recurrences.ts";
import { timerViewer, viewRow } from "../../src/engine/views.ts";
import { History } from "../../src/history/history.ts";
import type { CancelWait, Clock, Heartbeat, Logger } from "../../src/ports.ts";
import { KronError } from "../../src/primitives/errors.ts";
import { CallbackRunner } from "../../src/runners/callback.ts";
import type { Callback, OutputSink, RunContext } from "../../src/runners/callback-context.ts";
import { RunnerSet } from "../../src/runners/target-runners.ts";
import type { AppAttempts } from "../../src/runtime/attached/app-attempts.ts";
import { keepingOutput } from "../../src/runtime/local/output-recorder.ts";
import { toDate } from "../../src/system/system.ts";
import { systemZones } from "../../src/system/zone-source.ts";
import { VirtualClock } from "../../src/testing.ts";
import { MemoryLog, MemoryStore } from "./memory-log.ts";
import { recentRows } from "./recent-rows.ts";
import { RigCallbacks } from "./rig-callbacks.ts";
import { RigTargets } from "./rig-targets.ts";

/** One event as it was emitted. */
export interface Told {
  readonly name: keyof KronEvents;
  readonly event: unknown;
}

/** What a rig can be made with. */
export interface RigOptions {
  readonly concurrency?: number;
  readonly orphanAfterMs?: number;
  readonly maxWaiting?: number;
  /** Methods that replace those of the rig's logger. */
  readonly logger?: Partial<Logger>;
  readonly isHeapFull?: () => boolean;
  readonly start?: string;
  readonly quietTurns?: number;
  readonly limits?: Partial<StateLimits>;
  /** Another receiver of events besides the rig. */
  readonly events?: EventSink;
  /** The engine begins as one of several: it applies what `replicate` brings until the test lets it lead. */
  readonly isFollower?: boolean;
  /** The engine is not given its log: the test opens it. */
  readonly isNew?: boolean;
  /** Default true. */
  readonly wantsUsualRuns?: boolean;
  readonly notify?: readonly NotifyOptions[];
  /** Whether the log has the name of each process: `rig@host:1`, `rig@host:2`, …. */
  readonly hasNames?: boolean;
}

/** The default start time of rigs. */
export const rigStart = "2026-01-01T00:00:00Z";

const zones = systemZones();
const silent = (): void => undefined;

/** The clock of one process: once it is dead, none of its waits wakes. */
class ProcessClock implements Clock {
  readonly #clock: Clock;
  readonly #cancels = new Set<CancelWait>();
  isDead = false;
  /** The longest wait that was asked for. */
  longestWaitMs = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  nowMs(): number {
    return this.#clock.nowMs();
  }

  monotonicMs(): number {
    return this.#clock.monotonicMs();
  }

  wakeAfter(delayMs: number, wake: () => void): CancelWait {
    if (this.isDead) return silent;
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

const notLeader = (): KronError => new KronError("KRON_NOT_LEADER", "Another node leads");

/** An engine on a bench. */
export class EngineRig {
  readonly clock: VirtualClock;
  readonly store = new MemoryStore();
  readonly told: Told[] = [];
  readonly warnings: string[] = [];
  readonly output: OutputSink = {
    toDate,
    line: (_order, level, message) => this.told.push({ name: "log", event: { level, message } }),
    progress: (_order, fraction) => this.told.push({ name: "progress", event: { fraction } }),
  };
  /** The applications that a test has made, by id. */
  readonly apps = new Map<string, { readonly condition: ProcessCondition; readonly left: readonly Message[] }>();
  /** Continues the attempts of the next engine if it yields. */
  heir: AppAttempts | undefined;
  /** The option `notify` of the next start. */
  notify: readonly NotifyOptions[] | undefined;
  readonly heartbeats: Heartbeat[] = [];
  engine!: Engine;
  log!: MemoryLog;
  runner!: CallbackRunner;
  /** Executes timers whose target is no callback. */
  targets!: RigTargets;
  commands!: Commands;
  /** All history, as runtimes keep it. */
  source!: History;
  processClock!: ProcessClock;
  /** What the process of now has scheduled. */
  scheduled!: GivenCallbacks;
  /** The runner behind which callbacks may go away. */
  callbacks!: RigCallbacks;
  readonly #options: RigOptions;
  #boots = 0;

  constructor(options: RigOptions = {}) {
    this.#options = options;
    this.notify = options.notify;
    this.clock = new VirtualClock(options.start ?? rigStart, { quietTurns: options.quietTurns ?? 3 });
    this.clock.onIdle(() => this.log === undefined || this.log.isQuiet);
    this.start();
  }

  /** Another process over the same log. */
  start(): void {
    const { concurrency = 64, orphanAfterMs = 5_000, maxWaiting = 10_000 } = this.#options;
    const clock = new ProcessClock(this.clock);
    const state = new State({ ...defaultStateLimits, ...this.#options.limits });
    this.source = new History({ state, retention: defaultRetention, clock: this.clock });
    const { heir } = this;
    const runner = new CallbackRunner(
      clock,
      keepingOutput(this.output, () => this.engine),
      (slot) => state.timers.reference(slot),
    );
    const callbacks = new RigCallbacks(runner);
    const targets = new RigTargets();
    const targetOf = (slot: number) => state.definitions.get(state.timers.definition.get(slot)).target;
    const warn: Logger["warn"] = (_fields, message) => this.warnings.push(message);
    const logger: Logger = { debug: silent, info: silent, warn, error: warn, ...this.#options.logger };
    const engine = new Engine({
      state,
      clock,
      logger,
      concurrency,
      orphanAfterMs,
      ...(this.#options.hasNames === true && { process: `rig@host:${this.#boots + 1}` }),
      history: () => this.source,
      surroundings: {
        realClock: clock,
        conditionOf: (id) => this.apps.get(id)?.condition ?? "gone",
        leftBy: (id) => this.apps.get(id)?.left ?? [],
      },
      heir: heir && ((attempts) => heir.adopt(attempts)),
      runner: new RunnerSet(callbacks, { module: targets, command: targets, http: targets, hook: targets }, targetOf),
      recurrences: new Recurrences(zones),
      keepAlive: true,
      notify: { source: "application", rules: this.notify && readNotify(this.notify) },
      sendHeartbeat: (heartbeat) => this.heartbeats.push(heartbeat),
      events: {
        has: (_name, isUsual) => isUsual !== true || this.#options.wantsUsualRuns !== false,
        emit: (name, event) => this.#tell(name, event),
        tap: (...applied) => this.#options.events?.tap?.(...applied),
      },
    });
    for (const [index, entry] of this.store.entries().entries()) engine.ledger.replay(index + 1, 0, entry);
    const log = new MemoryLog(this.store);
    log.start(engine.ledger);
    this.#boots += 1;
    if (this.#options.isNew !== true)
      engine.open({ log, boot: heir?.id ?? `boot-${this.#boots}`, whyNotHere: notLeader });
    if (this.#options.isFollower !== true) engine.step("lead");
    Object.assign(this, {
      engine,
      log,
      runner,
      targets,
      callbacks,
      processClock: clock,
      scheduled: new GivenCallbacks(),
      commands: new Commands(engine, maxWaiting, this.#options.isHeapFull),
    });
    this.scheduled.endStart(engine.clock.monotonicMs());
  }

  #tell<Name extends keyof KronEvents>(name: Name, event: KronEvents[Name][0]): void {
    this.told.push({ name, event });
    this.#options.events?.emit(name, event);
  }

  /** Applies what the log of another rig has and this one has not, as a follower does. */
  replicate(other: EngineRig): void {
    for (const entry of other.store.entries().slice(this.store.length)) {
      this.store.append(entry);
      this.engine.ledger.committed(this.store.length, 0, entry);
    }
    this.engine.ledger.settled();
  }

  /** The process is gone at once. Its callbacks may continue in the test, but have no effect. */
  crash(): void {
    this.log.kill();
    this.processClock.kill();
  }

  /** Crashes and starts again. Callbacks have to be attached anew by `schedule`. */
  restart(): void {
    this.crash();
    this.start();
  }

  schedule(
    id: string,
    options: ScheduleOptions,
    callback: Callback = silent,
    terms: Pick<Registration, "isDeclared" | "requestId"> = {},
  ): Promise<ScheduleResult> {
    const registration = { ...this.registrationOf(id, options), ...terms };
    const attach = (slot: number): void => {
      this.callbacks.comeBack(slot);
      this.runner.register(slot, callback);
    };
    return this.commands.schedule(registration, attach, this.scheduled);
  }

  /** What a call of `schedule` asks for now. */
  registrationOf(id: string, options: ScheduleOptions): Registration {
    const request = parseScheduleOptions(id, options, (schedule) => this.engine.recurrences.compile(id, schedule));
    const key = definitionKey(request.definition);
    return { ...request, key, payload: loggedPayload(request.payload), askedAtMs: this.clock.nowMs() };
  }

  /** Gives the process of now a function with a name. */
  task(name: string, callback: Callback, limits: WorkerTaskOptions = {}): void {
    this.runner.registerTask(name, callback, readTaskLimit(name, { ...limits }));
    this.engine.noteTasks();
  }

  /** The process that has the callbacks of these timers goes away. */
  leave(...ids: string[]): void {
    const slots = ids.map((id) => findTimer(this.engine.data, id));
    for (const slot of slots) this.callbacks.leave(slot);
    for (const slot of slots) this.callbacks.lose(slot);
    this.engine.noteRunners(slots);
  }

  /** It is there again. */
  comeBack(...ids: string[]): void {
    for (const id of ids) {
      const slot = findTimer(this.engine.data, id);
      this.callbacks.comeBack(slot);
      this.engine.noteCallback(slot);
    }
  }

  /** Schedules and lets the log settle it. */
  async add(id: string, options: ScheduleOptions, callback: Callback = silent): Promise<ScheduleResult> {
    return this.settle(this.schedule(id, options, callback));
  }

  /** As `add`, for a call before `start()`. */
  async declare(id: string, options: ScheduleOptions, callback: Callback = silent): Promise<ScheduleResult> {
    return this.settle(this.schedule(id, options, callback, { isDeclared: true }));
  }

  /** Waits for a promise that needs no time to pass. */
  async settle<T>(promise: Promise<T>): Promise<T> {
    // A rejection that comes while time settles is not unhandled: it is awaited below.
    promise.catch(silent);
    await this.clock.settle();
    return promise;
  }

  view(id: string): TimerView {
    return this.row(id).timer;
  }

  row(id: string): TimerRow {
    const slot = findTimer(this.engine.data, id);
    const prospect = this.engine.scheduler.prospectOf(slot);
    return timerViewer(this.engine.data)(slot, prospect);
  }

  history(id: string): HistoryEntry[] {
    const { data } = this.engine;
    findTimer(data, id);
    return recentRows(data, { timerId: id })
      .slice(0, 1_000)
      .map((row) => viewRow(id, row));
  }

  /** The history, oldest first, as `OUTCOME count@seconds since the start`. */
  account(id: string): string[] {
    const startMs = Date.parse(this.#options.start ?? rigStart);
    return this.history(id)
      .reverse()
      .map((row) => {
        const times = row.count > 1 ? `${row.count}x` : "";
        const what = row.reason === undefined ? row.outcome : `${row.outcome}(${row.reason})`;
        return `${what} ${times}@${(row.scheduledAtMs - startMs) / 1_000}`;
      });
  }

  /** The types of run events of one timer, in the order in which they were emitted. */
  runEvents(id: string): string[] {
    return this.eventsOf("run")
      .filter((event) => event.timerId === id)
      .map(({ type, attempt }: RunEvent) => `${type} ${attempt}`);
  }

  eventsOf<Name extends keyof KronEvents>(name: Name): KronEvents[Name][0][] {
    return this.told.filter((one) => one.name === name).map((one) => one.event as KronEvents[Name][0]);
  }

  /** Resolves after `ms` of virtual time; for callbacks that take a while. */
  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => {
      this.clock.wakeAfter(ms, resolve);
    });
  }
}

/** A callback that takes `ms` and notes when it began and how it was stopped, in seconds since the rig's start. */
export class Work {
  readonly began: number[] = [];
  readonly contexts: RunContext[] = [];
  executing = 0;
  executingMost = 0;
  readonly #rig: EngineRig;
  readonly #ms: number;
  readonly #startMs: number;

  constructor(rig: EngineRig, ms: number) {
    this.#rig = rig;
    this.#ms = ms;
    this.#startMs = rig.clock.nowMs();
  }

  /** The callback. It ends early, with the reason, when its signal is aborted. */
  readonly run: Callback = async (context) => {
    this.contexts.push(context);
    this.began.push((this.#rig.clock.nowMs() - this.#startMs) / 1_000);
    this.executing += 1;
    this.executingMost = Math.max(this.executingMost, this.executing);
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
