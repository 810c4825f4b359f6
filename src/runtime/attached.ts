/**
 * The runtime whose engine is in another process: a supervisor, or any process that holds the directory. Calls go over a connection;
 * callbacks run here.
 *
 * When the connection is lost, a process of a supervisor ends. Any other process connects again and registers its callbacks. Calls wait
 * for that, as a deployment replaces the other process. After `againMsMax` without a connection they reject with `KRON_UNREACHABLE`.
 *
 * Running attempts continue without a connection, and ends are kept until they are recorded. The next runtime gets both, also from a process
 * that shuts down. With `takeOver`, this process opens the directory itself once no other process holds it.
 */

import type { Socket } from "node:net";
import { ask } from "../api/answers.ts";
import { packRegistration } from "../api/app-requests.ts";
import { type FinishedOptions, type RunResult, resultOf } from "../api/finished.ts";
import type { ImplementedName } from "../api/implementations.ts";
import type { AnswerOf } from "../api/operations.ts";
import { type InputOf, operations, takesRequestId } from "../api/operations.ts";
import type { KronSettings } from "../config/kron-options.ts";
import { BusyMap } from "../core/busy-map.ts";
import { isKronError, KronError } from "../core/errors.ts";
import { asksForRun } from "../core/schedule-plan.ts";
import { appLeaseMs } from "../core/state/worker-table.ts";
import { FromApp } from "../engine/app-protocol.ts";
import type { ScheduleResult } from "../engine/commands.ts";
import type { EventHub } from "../engine/event-hub.ts";
import type { Registration } from "../engine/registration.ts";
import type { CancelWait, Clock, Logger, Random } from "../ports.ts";
import type { Callback } from "../runners/callback-context.ts";
import type { Supervision } from "../supervisor/supervision.ts";
import { randomId, systemClock, systemRandom } from "../system/system.ts";
import { within } from "../system/waiting.ts";
import { AppAttempts, type AttemptSource, abortGraceMs } from "./app-attempts.ts";
import { AppConnection } from "./app-connection.ts";
import { leaveEnds } from "./app-processes.ts";
import type { AttachedEvents } from "./attached-events.ts";
import { shutdownTimeout } from "./call-arguments.ts";
import type { NamedFunction, Runtime, RuntimeFigures } from "./runtime.ts";

/** The state of a process that takes over from another. */
export interface Successor {
  readonly callbacks: ReadonlyMap<string, Callback>;
  /** Has the runs that this process executes. */
  readonly attempts: AppAttempts;
  /** The id of the journal that the previous runtime had, in hexadecimal digits. */
  readonly journal: string;
}

/** The parts that an attached runtime gets from its `Kron`. */
export interface AttachedParts {
  readonly settings: KronSettings;
  readonly events: EventHub;
  /** Passes the events of the other process on to `events`. */
  readonly remoteEvents: AttachedEvents;
  /** Undefined when no supervisor started this process. */
  readonly supervision: Supervision | undefined;
  /** Opens the directory here, and continues with this runtime. Rejects with `KRON_DIR_LOCKED` while another process holds it. */
  readonly takeOver?: ((successor: Successor) => Promise<Runtime>) | undefined;
  /** Connects to a server, or to the owner of a store; then the directory is only a name for it. */
  readonly dial?: (() => Promise<Socket>) | undefined;
  /** The attempts of this process, if they are older than this runtime and may outlast it. */
  readonly attempts?: AppAttempts | undefined;
  /** Whether other processes regularly take over the runtime, so that a lost connection needs no warning. */
  readonly isMoved?: boolean | undefined;
}

/** How long calls wait for a new connection, from the loss of the last one. */
const againMsMax = 10_000;
/** How often a call is sent if its answer is lost each time. */
const sendsMax = 3;

/** Errors of a take-over that need no report: another process has the log, the database is away, or this process shuts down. */
const passing: readonly string[] = ["KRON_DIR_LOCKED", "KRON_STORE_HELD", "KRON_STORE_FAILED", "KRON_STOPPED"];

interface GivenCallback {
  readonly callback: Callback;
  /** Whether its `schedule` call waits for an answer. */
  isAsked: boolean;
}

/** A connection to the process that has the engine. */
export class Attached implements Runtime {
  readonly isFailed = false;
  readonly hasEngine = false;
  readonly #dataDir: string;
  readonly #parts: AttachedParts;
  readonly #clock: Clock = systemClock();
  readonly #whenConnected: (() => void)[] = [];
  readonly #callbacks = new BusyMap<string, GivenCallback>();
  readonly #tasks = new Map<string, NamedFunction>();
  readonly #events: AttachedEvents;
  readonly #attempts: AppAttempts;
  readonly #source: AttemptSource = {
    callbackOf: ({ timerId, target }) =>
      target.kind === "task" ? this.#tasks.get(target.task)?.callback : this.#callbacks.get(timerId)?.callback,
    free: (ids) => {
      // A timer that is being scheduled again keeps its callback.
      for (const id of ids) if (this.#callbacks.get(id)?.isAsked === false) this.#callbacks.delete(id);
    },
  };
  #cancelDrop: CancelWait = () => undefined;
  #connection: AppConnection | undefined;
  #reconnecting: Reconnecting | undefined;
  /** Why waiting is of no use: the token was refused, or the journal is gone. Calls reject with it at once. */
  #refusal: KronError | undefined;
  #isReady = false;
  /** Defined once this process accepts no more runs. Resolves when the runtime knows that. */
  #draining: Promise<void> | undefined;
  /** Whether this process only waits for its last runs, and for their ends to be recorded. */
  #isClosing = false;
  /** Whether this process makes no new connection. */
  #isClosed = false;
  /** When the last connection was lost, on the monotonic clock. */
  #lostAtMs = 0;
  /** The mode of the runtime. It tells whether an application like this one holds the directory, or a service that will be restarted. */
  #mode: string | undefined;
  /** The id of the last runtime's journal. */
  #journal = "";
  /** The code of the last error that prevented a take-over. */
  #obstacle: string | undefined;
  #takingOver: Promise<Runtime> | undefined;
  /** The runtime of this process that has taken over. Calls that wait for an answer ask it. */
  #next: Runtime | undefined;

  private constructor(dataDir: string, parts: AttachedParts) {
    this.#dataDir = dataDir;
    this.#parts = parts;
    this.#events = parts.remoteEvents;
    this.#attempts = parts.attempts ?? new AppAttempts(parts.settings);
    // A process of a supervisor may be ended at any instant after it has lost its connection.
    if (parts.supervision !== undefined)
      this.#attempts.onWaiting = (ends) => leaveEnds(dataDir, this.#attempts.id, ends);
  }

  /** Connects to the process that holds `dataDir`. Rejects with `KRON_UNREACHABLE`, or as `IpcClient.connect` does. */
  static async open(dataDir: string, parts: AttachedParts): Promise<Attached> {
    const attached = new Attached(dataDir, parts);
    try {
      attached.#take(await attached.#connect());
      return attached;
    } catch (error) {
      if (!isKronError(error, "KRON_UNREACHABLE") || parts.dial !== undefined) throw error;
      throw new KronError("KRON_UNREACHABLE", error.message, {
        cause: error,
        hint: "Start the runtime of the directory first, or start() without attach to open it here",
      });
    }
  }

  schedule(registration: Registration, callback: Callback | undefined): Promise<ScheduleResult> {
    const once = withRequestId(registration, this.#parts.settings.random);
    return this.#call(
      (connection) => this.#schedule(connection, once, callback),
      (next) => next.schedule(once, callback),
      true,
    );
  }

  async #schedule(
    { client }: AppConnection,
    registration: Registration,
    callback: Callback | undefined,
  ): Promise<ScheduleResult> {
    const { id } = registration;
    const before = this.#callbacks.get(id);
    // Stored before the call, as the first run may arrive before the answer.
    const given = callback === undefined ? undefined : { callback, isAsked: true };
    if (given !== undefined) this.#callbacks.set(id, given);
    try {
      return (await client.call("app.schedule", packRegistration(registration, this.#nowMs))) as ScheduleResult;
    } catch (error) {
      if (given !== undefined && this.#callbacks.get(id) === given) this.#restore(id, before);
      throw error;
    } finally {
      if (given !== undefined) given.isAsked = false;
    }
  }

  async register(byTimer: ReadonlyMap<string, Callback>): Promise<void> {
    for (const [id, callback] of byTimer) this.#callbacks.set(id, { callback, isAsked: false });
    for (const id of await this.#open().register([...byTimer.keys()])) this.#callbacks.delete(id);
  }

  ask<Name extends ImplementedName>(name: Name, input: InputOf<Name>): Promise<AnswerOf<Name>> {
    const asked = takesRequestId(name) ? { requestId: randomId(systemRandom()), ...input } : input;
    return this.#call(
      (connection) => ask(connection.asked, name, asked),
      (next) => next.ask(name, asked),
      operations[name].kind === "change",
    );
  }

  task(name: string, task: NamedFunction): void {
    this.#tasks.set(name, task);
    const { logger } = this.#parts.settings;
    // Until this runtime is ready, or when the connection is lost, all of them are sent together.
    if (this.#isReady) {
      this.#connection?.registerTasks([[name, task]]).catch((err: unknown) => {
        logger.warn({ err, task: name }, "The runtime does not know of a task yet; it will with the next connection");
      });
    }
  }

  enqueue(jobs: readonly Registration[]): Promise<readonly ScheduleResult[]> {
    // Each job has an id, so repeated calls make it only once.
    const params = () => ({ jobs: jobs.map((job) => packRegistration(job, this.#nowMs)) });
    return this.#call(
      ({ client }) => client.call("app.enqueue", params()) as Promise<readonly ScheduleResult[]>,
      (next) => next.enqueue(jobs),
      true,
    );
  }

  async finished(timerId: string, { runId, signal }: FinishedOptions): Promise<RunResult> {
    const input = { id: timerId, runId };
    while (this.#next === undefined) {
      if (!(await this.#isConnectedSoon())) throw this.#unreachable(undefined);
      if (this.#next !== undefined) break;
      const { asked } = this.#open();
      try {
        return resultOf(await ask(asked, "run.wait", input, { deadlineMs: 0, ...(signal && { signal }) }));
      } catch (error) {
        signal?.throwIfAborted();
        if (this.#isClosing || !isKronError(error, "KRON_DISCONNECTED")) throw error;
        await this.#reconnected(signal);
      }
    }
    return this.#next.finished(timerId, { runId, signal });
  }

  async checkpoint(): Promise<void> {
    await this.#call(
      ({ client }) => client.call("log.compact", null),
      (next) => next.checkpoint(),
    );
  }

  async figures(): Promise<RuntimeFigures> {
    const { timers, running, concurrency, waiting, due, abandoned, isWritable } =
      await this.#open().asked.call("runtime.status");
    return { timers, running, concurrency, waiting, due, abandoned, isWritable };
  }

  async ready(): Promise<void> {
    const connection = this.#open();
    await connection.registerTasks([...this.#tasks]);
    this.#isReady = true;
    await Promise.all([this.#begin(connection), this.#events.begun()]);
  }

  noteListeners(): void {
    this.#events.update();
  }

  /** A lost connection is still replaced, as runs and requests may make calls. */
  async drain(): Promise<void> {
    await this.#refuseRuns();
    await this.#attempts.whenIdle();
    // The events of the last runs come when their ends are recorded, and listeners may make calls.
    if (this.#connection !== undefined) await within(this.#clock, this.#attempts.whenRecorded(), abortGraceMs);
  }

  async close(timeoutMs: number): Promise<void> {
    this.#isClosing = true;
    const endMs = this.#clock.monotonicMs() + timeoutMs;
    await this.#refuseRuns();
    const abandoned = await this.#attempts.end(timeoutMs);
    // Work whose end is not recorded would be done again.
    const waitMs = Math.min(Math.max(endMs - this.#clock.monotonicMs(), abortGraceMs), againMsMax);
    const isInVain = this.#connection === undefined && (this.#parts.supervision ?? this.#refusal) !== undefined;
    if (!isInVain) await within(this.#clock, this.#attempts.whenRecorded(), waitMs);
    await this.#close(true);
    if (abandoned.length > 0) throw shutdownTimeout(abandoned);
  }

  closeNow(): Promise<void> {
    return this.#close(this.#parts.attempts === undefined);
  }

  /** `isLast`: whether the attempts of this process end with this runtime. */
  async #close(isLast: boolean): Promise<void> {
    this.#isClosed = true;
    this.#reconnecting?.stop();
    for (const resolve of this.#whenConnected.splice(0)) resolve();
    await this.#takingOver?.catch(() => undefined);
    this.#cancelDrop();
    const attempts = this.#attempts;
    if (isLast) attempts.leave();
    const { dial } = this.#parts;
    // A server or a store has no directory here.
    const isLeftHere = (dial ?? this.#refusal ?? this.#next) === undefined;
    if (isLeftHere && (this.#connection === undefined || attempts.ends.length > 0)) {
      leaveEnds(this.#dataDir, attempts.id, [...attempts.ends, [FromApp.LEAVE]]);
    }
    await this.#connection?.close();
  }

  #refuseRuns(): Promise<void> {
    this.#draining ??= this.#connection?.drain() ?? Promise.resolve();
    return this.#draining;
  }

  async #connect(): Promise<AppConnection> {
    const { settings, supervision, dial } = this.#parts;
    const connection = await AppConnection.open({
      dataDir: this.#dataDir,
      dial,
      supervision,
      logger: settings.logger,
      keepAlive: settings.keepAlive,
      attempts: this.#attempts,
      source: this.#source,
    });
    const { mode, uuid } = connection.client.server;
    if (this.#journal !== "" && this.#journal !== uuid) this.#noteOtherJournal();
    this.#mode = mode;
    this.#journal = uuid;
    this.#obstacle = undefined;
    return connection;
  }

  /** The runtime has other timers than the last one. This process continues with them, as they already run. */
  #noteOtherJournal(): void {
    // The same fencing tokens mean other attempts there.
    this.#attempts.dropAll();
    const message = `The runtime of ${this.#dataDir} has another journal now, without the earlier timers`;
    const hint = "If that was not intended, stop all processes, and put the directory back or restore a backup";
    this.#report(new KronError("KRON_DIR_LOST", message, { hint }));
  }

  #report(error: KronError): void {
    const { settings, events } = this.#parts;
    settings.logger.error({ code: error.code, hint: error.hint }, error.message);
    events.emit("warning", error);
  }

  #take(connection: AppConnection): void {
    this.#cancelDrop();
    this.#connection = connection;
    this.#refusal = undefined;
    if (this.#draining !== undefined) this.#draining = connection.drain();
    this.#events.connect(connection.client);
    connection.client.onClose((error) => this.#lost(connection, error));
    for (const resolve of this.#whenConnected.splice(0)) resolve();
  }

  #lost(connection: AppConnection, cause: KronError | undefined): void {
    if (this.#connection !== connection) return;
    this.#connection = undefined;
    this.#lostAtMs = this.#clock.monotonicMs();
    this.#events.disconnect();
    if (this.#isClosed) return;
    const { events, settings, supervision, isMoved, dial, takeOver } = this.#parts;
    // A process of a supervisor ends in a few seconds. A server that cannot be reached may give the runs to others when the lease ends.
    const stopInMs =
      supervision !== undefined ? 0 : dial !== undefined && takeOver === undefined ? appLeaseMs : undefined;
    if (stopInMs !== undefined)
      this.#cancelDrop = this.#clock.wakeAfter(stopInMs, () => this.#attempts.abortAll("lost"), false);
    if (isMoved !== true && !this.#isClosing) {
      settings.logger.warn(
        { dataDir: this.#dataDir },
        "The process that runs the timers has ended, or cannot be reached",
      );
      events.emit("warning", this.#unreachable(cause));
    }
    this.#reconnecting = new Reconnecting({
      clock: this.#clock,
      logger: settings.logger,
      keepAlive: settings.keepAlive,
      isSupervised: supervision !== undefined,
      connect: () => this.#connectAgain(),
      // A process that shuts down ends by itself.
      end: () => void (this.#draining ?? process.exit(1)),
    });
  }

  async #connectAgain(): Promise<void> {
    const connection = await this.#connect().catch((error: unknown) => {
      this.#noteRefusal(error);
      return this.#takeOver(error);
    });
    if (connection === undefined) return;
    try {
      await connection.registerTasks([...this.#tasks]);
      const unknown = await connection.register([...this.#callbacks.keys()]);
      for (const id of unknown) this.#callbacks.delete(id);
      if (unknown.length > 0) {
        this.#parts.settings.logger.warn(
          { timers: unknown.slice(0, 20) },
          "Some timers no longer exist since the last connection",
        );
      }
      if (this.#isReady && this.#draining === undefined) await this.#begin(connection);
    } catch (error) {
      await connection.close();
      throw error;
    }
    if (!this.#isClosed) return this.#take(connection);
    await connection.close();
  }

  /** The token may have been revoked. Kron goes on trying, as the token file of the server may only be wrong for a while. */
  #noteRefusal(error: unknown): void {
    const isRefusal = isKronError(error, "KRON_UNAUTHORIZED") || isKronError(error, "KRON_FORBIDDEN");
    if (!isRefusal || this.#refusal !== undefined) return;
    this.#refusal = error;
    this.#parts.settings.logger.error({ err: error }, "The token is no longer accepted, so this process gets no runs");
    this.#parts.events.emit("warning", error);
    // The server has given them to other processes.
    this.#attempts.abortAll("lost");
    for (const resolve of this.#whenConnected.splice(0)) resolve();
  }

  #begin(connection: AppConnection): Promise<void> {
    return connection.ready(this.#parts.settings.concurrency);
  }

  /** After a connection failed with `error`: opens the directory here, or throws. */
  async #takeOver(error: unknown): Promise<undefined> {
    const { takeOver } = this.#parts;
    if (takeOver === undefined || this.#mode !== "embedded" || !isKronError(error, "KRON_UNREACHABLE")) throw error;
    // A process that shuts down begins no runs, so it opens the directory only to record its last ends.
    if (this.#isClosed || (this.#isClosing && this.#attempts.isExecuting)) throw error;
    const callbacks = new Map(Array.from(this.#callbacks, ([id, { callback }]) => [id, callback]));
    this.#takingOver = takeOver({ callbacks, attempts: this.#attempts, journal: this.#journal });
    this.#next = await this.#takingOver.catch((failure: unknown) => this.#noteObstacle(failure));
    for (const resolve of this.#whenConnected.splice(0)) resolve();
  }

  /** Reports once why no process runs the timers, and throws `failure`. */
  #noteObstacle(failure: unknown): never {
    if (!isKronError(failure) || passing.includes(failure.code)) throw failure;
    if (failure.code !== this.#obstacle) this.#report(failure);
    this.#obstacle = failure.code;
    this.#refusal = failure.code === "KRON_DIR_LOST" ? failure : undefined;
    throw failure;
  }

  get #nowMs(): number {
    return this.#parts.settings.clock.nowMs();
  }

  #restore(id: string, given: GivenCallback | undefined): void {
    if (given === undefined) this.#callbacks.delete(id);
    else this.#callbacks.set(id, given);
  }

  /** Resolves when there is a connection again; rejects when `signal` is aborted before. */
  #reconnected(signal: AbortSignal | undefined): Promise<void> {
    if (this.#connection !== undefined || this.#refusal !== undefined) return Promise.resolve();
    return new Promise((resolve, reject) => {
      this.#whenConnected.push(resolve);
      signal?.addEventListener("abort", () => reject(signal.reason), { once: true });
    });
  }

  /**
   * Makes a call as soon as there is a connection, or with `callHere` if this process has taken over. Repeats it if the connection is lost
   * before the answer. Calls that must take effect only once have an id for that. A change that stays without an answer rejects with
   * `KRON_OUTCOME_UNKNOWN`.
   */
  async #call<Answer>(
    call: (connection: AppConnection) => Promise<Answer>,
    callHere: (next: Runtime) => Promise<Answer>,
    isChange = false,
  ): Promise<Answer> {
    let lost: KronError | undefined;
    for (let sends = 1; ; sends += 1) {
      if (this.#connection === undefined && !(await this.#isConnectedSoon()))
        throw lost ?? this.#unreachable(undefined);
      if (this.#next !== undefined) return callHere(this.#next);
      try {
        return await call(this.#open());
      } catch (error) {
        if (!isUnanswered(error)) throw lost !== undefined && isKronError(error, "KRON_STOPPED") ? lost : error;
        lost = isChange ? outcomeUnknown(error) : error;
        if (!this.#isReady || sends === sendsMax || error.code !== "KRON_DISCONNECTED") throw lost;
      }
    }
  }

  /** Whether there is a runtime to ask, at the latest `againMsMax` after the connection was lost. A start does not wait, as it begins again. */
  async #isConnectedSoon(): Promise<boolean> {
    const isConnected = (): boolean => this.#connection !== undefined || this.#next !== undefined;
    const leftMs = this.#lostAtMs + againMsMax - this.#clock.monotonicMs();
    if (!isConnected() && this.#isReady && !this.#isClosed && leftMs > 0) {
      await within(this.#clock, this.#reconnected(undefined), leftMs);
    }
    return isConnected();
  }

  #open(): AppConnection {
    if (this.#connection !== undefined) return this.#connection;
    throw this.#unreachable(undefined);
  }

  #unreachable(cause: KronError | undefined): KronError {
    if (this.#refusal !== undefined) return this.#refusal;
    return new KronError("KRON_UNREACHABLE", `The connection to the runtime of ${this.#dataDir} is lost`, {
      cause,
      hint: "Kron connects again by itself; try again then",
    });
  }
}

/** Whether a call may have arrived, but has got no answer. */
export function isUnanswered(error: unknown): error is KronError {
  return isKronError(error) && ["KRON_DISCONNECTED", "KRON_DEADLINE", "KRON_OUTCOME_UNKNOWN"].includes(error.code);
}

/** The error for a change that `isUnanswered`. */
export function outcomeUnknown(cause: KronError): KronError {
  if (cause.code === "KRON_OUTCOME_UNKNOWN") return cause;
  return new KronError("KRON_OUTCOME_UNKNOWN", `The change was sent, but its answer is missing: ${cause.message}`, {
    cause,
    hint: "Check whether the change was made before you repeat it. A job with an id of your own is made only once",
  });
}

/** Gives an id to a call that asks for a run, so that it has no further effect when it is repeated. */
export function withRequestId(registration: Registration, random: Random): Registration {
  const needsId = registration.requestId === undefined && asksForRun(registration);
  return needsId ? { ...registration, requestId: randomId(random) } : registration;
}

/** The options for it. */
export interface ReconnectingOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly isSupervised: boolean;
  /** Whether waiting keeps the process running. */
  readonly keepAlive: boolean;
  /** Rejects if it should be tried again. */
  readonly connect: () => Promise<void>;
  /** Ends this process, as its supervisor no longer exists. */
  readonly end: () => void;
}

/** How long a process of a supervisor tries before it ends. */
const orphanMs = 4_000;
const delayMsMin = 100;
const delayMsMax = 5_000;

/** Tries until it succeeds or is stopped. */
export class Reconnecting {
  readonly #options: ReconnectingOptions;
  readonly #cancelEnd: CancelWait | undefined;
  #cancelWait: CancelWait | undefined;
  readonly #sinceMs: number;
  #isStopped = false;

  constructor(options: ReconnectingOptions) {
    this.#options = options;
    this.#sinceMs = options.clock.monotonicMs();
    if (options.isSupervised) this.#cancelEnd = options.clock.wakeAfter(orphanMs, () => this.#end());
    this.#wait();
  }

  /** Stops trying. */
  stop(): void {
    this.#isStopped = true;
    this.#cancelWait?.();
    this.#cancelEnd?.();
  }

  #wait(): void {
    if (this.#isStopped) return;
    const { clock, keepAlive } = this.#options;
    const delayMs = Math.min(delayMsMax, Math.max(delayMsMin, (clock.monotonicMs() - this.#sinceMs) / 4));
    this.#cancelWait = clock.wakeAfter(delayMs, () => void this.#try(), keepAlive);
  }

  async #try(): Promise<void> {
    const { logger, connect } = this.#options;
    try {
      await connect();
      this.stop();
    } catch (error) {
      logger.debug({ err: error }, "The runtime cannot be reached yet");
      this.#wait();
    }
  }

  #end(): void {
    this.#options.logger.error({}, "The supervisor has ended, so this process ends too");
    this.stop();
    this.#options.end();
  }
}
