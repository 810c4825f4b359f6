/**
 * The runtime whose engine is in another process: a supervisor, a server, or any process that holds the directory or owns the store. Calls
 * go over a connection; callbacks run here.
 *
 * When the connection is lost, a process of a supervisor ends. Any other process connects again and registers its callbacks. Calls wait
 * for that, as a deployment replaces the other process. After `againMsMax` without a connection they reject with `KRON_UNREACHABLE`.
 * With `takeOver`, this process opens the log itself once no other process has it. Attempts continue meanwhile, see `app-attempts.ts`.
 */

import type { FinishedOptions, RunResult } from "../../api/contract/finished.ts";
import { type AnswerOf, type InputOf, operations, takesRequestId } from "../../api/contract/operations.ts";
import type { ImplementedName } from "../../api/handlers/handlers.ts";
import type { KronSettings } from "../../config/kron-options.ts";
import { asksForRun } from "../../core/plan/schedule-plan.ts";
import type { ScheduleResult } from "../../engine/commands/commands.ts";
import type { Registration } from "../../engine/commands/registration.ts";
import type { EventHub } from "../../engine/events/event-hub.ts";
import { FromApp } from "../../engine/execution/app-protocol.ts";
import type { CancelWait, Clock, Logger, Random } from "../../ports.ts";
import { isKronError, isUnanswered, KronError, outcomeUnknown } from "../../primitives/errors.ts";
import type { Callback } from "../../runners/callback-context.ts";
import type { Supervision } from "../../supervisor/supervision.ts";
import { randomId, systemClock, systemRandom } from "../../system/system.ts";
import { within } from "../../system/waiting.ts";
import { shutdownTimeout } from "../call-arguments.ts";
import type { NamedFunction, Runtime, RuntimeFigures } from "../runtime.ts";
import { AppAttempts, abortGraceMs } from "./app-attempts.ts";
import { type AppCalls, AppConnection, AppFunctions, type Dialled } from "./app-connection.ts";
import { leaveEnds } from "./app-processes.ts";
import type { AttachedEvents } from "./remote-events.ts";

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
  /** Connects to the owner of a store. Then the directory is only a name for it. */
  readonly dial?: (() => Promise<Dialled>) | undefined;
  /** The attempts of this process, if they are older than this runtime and may outlast it. */
  readonly attempts?: AppAttempts | undefined;
}

/** How long calls wait for a new connection, from the loss of the last one. */
const againMsMax = 10_000;
/** How often a call is sent if its answer is lost each time. */
const sendsMax = 3;

/** Errors of a take-over that need no report: another process has the log, the database is away, or this process shuts down. */
const passing: readonly string[] = ["KRON_DIR_LOCKED", "KRON_STORE_HELD", "KRON_STORE_FAILED", "KRON_STOPPED"];

/** The phases of this process, in their order. It may skip some. */
type Phase =
  /** It takes no runs yet. Calls do not wait for a new connection, as the start begins again. */
  | "starting"
  | "ready"
  /** It takes no more runs. */
  | "draining"
  /** It only waits for its last runs, and for their ends to be recorded. */
  | "closing"
  /** It makes no new connection. */
  | "closed";

/** There is no connection. */
interface Away {
  readonly kind: "away";
  /** When the last connection was lost, on the monotonic clock. */
  readonly sinceMs: number;
  /** Stops trying. */
  stop: () => void;
  /** Why waiting is of no use: the journal is gone. Calls reject with it at once. */
  refusal?: KronError | undefined;
  /** The code of the last error that prevented a take-over. */
  obstacle?: string;
  takingOver?: Promise<unknown>;
}

/** Where calls go. */
type Way =
  | { readonly kind: "connected"; readonly calls: AppConnection }
  /** This process has taken over. Only calls from before that still come here. */
  | { readonly kind: "here"; readonly calls: AppCalls }
  | Away;

/** A connection to the process that has the engine, and to each of its successors. */
export class Attached implements Runtime {
  readonly isFailed = false;
  readonly hasEngine = false;
  readonly #dataDir: string;
  readonly #parts: AttachedParts;
  readonly #clock: Clock = systemClock();
  readonly #functions = new AppFunctions();
  readonly #attempts: AppAttempts;
  #phase: Phase = "starting";
  #way: Way = { kind: "away", sinceMs: 0, stop: () => undefined };
  /** Called when calls can be made again, or must give up. */
  readonly #whenBack: (() => void)[] = [];
  /** What the last runtime has said about itself. Its mode tells whether it is an application like this one, or a service that will be back. */
  #last: { readonly mode: string; readonly uuid: string } | undefined;
  /** Resolves when the runtime knows that this process takes no more runs. */
  #drained: Promise<void> | undefined;

  private constructor(dataDir: string, parts: AttachedParts) {
    const attempts = parts.attempts ?? new AppAttempts(parts.settings);
    this.#dataDir = dataDir;
    this.#parts = parts;
    this.#attempts = attempts;
    // A process of a supervisor may be ended at any instant after it has lost its connection.
    if (parts.supervision !== undefined) attempts.onWaiting = (ends) => leaveEnds(dataDir, attempts.id, ends);
  }

  /** Connects to the process that holds `dataDir`. Rejects with `KRON_UNREACHABLE`, or as `IpcClient.connect` does. */
  static async open(dataDir: string, parts: AttachedParts): Promise<Attached> {
    const attached = new Attached(dataDir, parts);
    try {
      attached.#use(await attached.#connect());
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
    return this.#call((calls) => calls.schedule(once, callback), true);
  }

  ask<Name extends ImplementedName>(name: Name, input: InputOf<Name>): Promise<AnswerOf<Name>> {
    const asked = takesRequestId(name) ? { requestId: randomId(systemRandom()), ...input } : input;
    return this.#call((calls) => calls.ask(name, asked), operations[name].kind === "change");
  }

  enqueue(jobs: readonly Registration[]): Promise<readonly ScheduleResult[]> {
    // Each job has an id, so repeated calls make it only once.
    return this.#call((calls) => calls.enqueue(jobs), true);
  }

  /** A wait that has begun goes on with the next runtime, however long that takes. */
  async finished(timerId: string, options: FinishedOptions): Promise<RunResult> {
    for (;;) {
      const calls = await this.#callsSoon();
      if (calls === undefined) throw this.#unreachable();
      try {
        return await calls.finished(timerId, options);
      } catch (error) {
        options.signal?.throwIfAborted();
        if (this.#isClosing || !isKronError(error, "KRON_DISCONNECTED")) throw error;
        await this.#back(options.signal);
      }
    }
  }

  checkpoint(): Promise<void> {
    return this.#call((calls) => calls.checkpoint(), false);
  }

  async figures(): Promise<RuntimeFigures> {
    return this.#requireConnection().figures();
  }

  async register(byTimer: ReadonlyMap<string, Callback>): Promise<void> {
    for (const [id, callback] of byTimer) this.#functions.callbacks.set(id, { callback, isAsked: false });
    await this.#requireConnection().register([...byTimer.keys()]);
  }

  task(name: string, task: NamedFunction): void {
    this.#functions.tasks.set(name, task);
    // Until this runtime is ready, or when the connection is lost, all of them are sent together.
    if (this.#phase === "starting") return;
    this.#connection?.registerTasks([[name, task]]).catch((err: unknown) => {
      const message = "The runtime does not know of a task yet; it will with the next connection";
      this.#parts.settings.logger.warn({ err, task: name }, message);
    });
  }

  async ready(): Promise<void> {
    const connection = this.#requireConnection();
    // Only once: after a deployment, an old process that connects again must not bring its rules back.
    await Promise.all([connection.registerTasks(), connection.declareRules()]);
    if (this.#phase === "starting") this.#phase = "ready";
    await Promise.all([connection.ready(), this.#parts.remoteEvents.begun()]);
  }

  noteListeners(): void {
    this.#parts.remoteEvents.update();
  }

  /** A lost connection is still replaced, as runs and requests may make calls. */
  async drain(): Promise<void> {
    await this.#refuseRuns();
    await this.#attempts.whenIdle();
    // The events of the last runs come when their ends are recorded, and listeners may make calls.
    if (this.#way.kind === "connected") await within(this.#clock, this.#attempts.whenRecorded(), abortGraceMs);
  }

  async close(timeoutMs: number): Promise<void> {
    const refused = this.#refuseRuns();
    this.#phase = "closing";
    await refused;
    const mayBeRecorded = (): boolean =>
      this.#way.kind !== "away" || (this.#parts.supervision ?? this.#way.refusal) === undefined;
    const abandoned = await this.#attempts.finish(timeoutMs, mayBeRecorded);
    await this.#close(true);
    if (abandoned.length > 0) throw shutdownTimeout(abandoned);
  }

  closeNow(): Promise<void> {
    return this.#close(this.#parts.attempts === undefined);
  }

  /** `isLast`: whether the attempts of this process end with this runtime. */
  async #close(isLast: boolean): Promise<void> {
    this.#phase = "closed";
    this.#noteBack();
    if (this.#way.kind === "away") {
      this.#way.stop();
      await this.#way.takingOver?.catch(() => undefined);
    }
    const [way, attempts] = [this.#way, this.#attempts];
    if (isLast) attempts.leave();
    const isUnrecorded =
      way.kind === "away" ? way.refusal === undefined : way.kind === "connected" && attempts.ends.length > 0;
    // A store has no directory here.
    if (isUnrecorded && this.#parts.dial === undefined)
      leaveEnds(this.#dataDir, attempts.id, [...attempts.ends, [FromApp.LEAVE]]);
    await this.#connection?.close();
  }

  get #isClosing(): boolean {
    return this.#phase === "closing" || this.#phase === "closed";
  }

  get #connection(): AppConnection | undefined {
    return this.#way.kind === "connected" ? this.#way.calls : undefined;
  }

  #requireConnection(): AppConnection {
    if (this.#connection !== undefined) return this.#connection;
    throw this.#unreachable();
  }

  #refuseRuns(): Promise<void> {
    if (!this.#isClosing) this.#phase = "draining";
    this.#drained ??= this.#connection?.drain() ?? Promise.resolve();
    return this.#drained;
  }

  /**
   * Makes a call as soon as there is a runtime to ask. Repeats it if the connection is lost before the answer. Calls that must take effect
   * only once have an id for that. A change that stays without an answer rejects with `KRON_OUTCOME_UNKNOWN`.
   */
  async #call<Answer>(call: (calls: AppCalls) => Promise<Answer>, isChange: boolean): Promise<Answer> {
    let lost: KronError | undefined;
    for (let sends = 1; ; sends += 1) {
      // No turn passes while there is a connection, so calls keep their order.
      const calls = this.#connection ?? (await this.#callsSoon());
      if (calls === undefined) throw this.#refusal ?? lost ?? this.#unreachable();
      try {
        return await call(calls);
      } catch (error) {
        if (!isUnanswered(error)) throw lost !== undefined && isKronError(error, "KRON_STOPPED") ? lost : error;
        lost = isChange ? outcomeUnknown(error) : error;
        if (this.#phase === "starting" || sends === sendsMax || error.code !== "KRON_DISCONNECTED") throw lost;
      }
    }
  }

  /** The runtime to ask; undefined if there is none `againMsMax` after the connection was lost. */
  async #callsSoon(): Promise<AppCalls | undefined> {
    const leftMs = this.#way.kind === "away" ? this.#way.sinceMs + againMsMax - this.#clock.monotonicMs() : 0;
    if (leftMs > 0 && this.#phase !== "starting") await within(this.#clock, this.#back(undefined), leftMs);
    return this.#way.kind === "away" ? undefined : this.#way.calls;
  }

  /** Resolves when calls can be made again, or must give up. Rejects when `signal` is aborted before. */
  #back(signal: AbortSignal | undefined): Promise<void> {
    if (this.#way.kind !== "away" || this.#way.refusal !== undefined || this.#phase === "closed")
      return Promise.resolve();
    return new Promise((resolve, reject) => {
      this.#whenBack.push(resolve);
      signal?.addEventListener("abort", () => reject(signal.reason), { once: true });
    });
  }

  #noteBack(): void {
    for (const resolve of this.#whenBack.splice(0)) resolve();
  }

  get #refusal(): KronError | undefined {
    return this.#way.kind === "away" ? this.#way.refusal : undefined;
  }

  #unreachable(cause?: KronError): KronError {
    if (this.#refusal !== undefined) return this.#refusal;
    return new KronError("KRON_UNREACHABLE", `The connection to the runtime of ${this.#dataDir} is lost`, {
      cause,
      hint: "Kron connects again by itself; try again then",
    });
  }

  async #connect(): Promise<AppConnection> {
    const own = { dataDir: this.#dataDir, functions: this.#functions, attempts: this.#attempts };
    const connection = await AppConnection.open({ ...this.#parts, ...own });
    const { server } = connection.client;
    if (this.#last !== undefined && this.#last.uuid !== server.uuid) {
      // This process continues with the other timers, as they already run.
      this.#attempts.dropAll();
      const message = `The runtime of ${this.#dataDir} has another journal now, without the earlier timers`;
      const hint = "If that was not intended, stop all processes, and put the directory back or restore a backup";
      this.#report(new KronError("KRON_DIR_LOST", message, { hint }));
    }
    this.#last = server;
    return connection;
  }

  #use(connection: AppConnection): void {
    this.#enter({ kind: "connected", calls: connection });
    if (this.#drained !== undefined) this.#drained = connection.drain();
    this.#parts.remoteEvents.connect(connection.client);
    connection.client.onClose((error) => this.#noteLost(error));
  }

  #enter(way: Way): void {
    if (this.#way.kind === "away") this.#way.stop();
    this.#way = way;
    this.#noteBack();
  }

  #noteLost(cause: KronError | undefined): void {
    const { events, remoteEvents, settings, supervision, dial } = this.#parts;
    const away: Away = { kind: "away", sinceMs: this.#clock.monotonicMs(), stop: () => undefined };
    this.#way = away;
    remoteEvents.disconnect();
    if (this.#phase === "closed") return;
    // A process of a supervisor ends in a few seconds.
    const abort = (): void => this.#attempts.abortAll("lost");
    const cancelAbort = supervision === undefined ? undefined : this.#clock.wakeAfter(0, abort, false);
    const reconnecting = new Reconnecting({
      clock: this.#clock,
      logger: settings.logger,
      keepAlive: settings.keepAlive,
      isSupervised: supervision !== undefined,
      // An owner that shuts down says so, and still writes its last entries.
      isUrgent: dial !== undefined && cause?.code === "KRON_DISCONNECTED",
      connect: () => this.#connectAgain(away),
      // A process that shuts down ends by itself.
      end: () => void (this.#drained ?? process.exit(1)),
    });
    away.stop = () => {
      cancelAbort?.();
      reconnecting.stop();
    };
    if (this.#isClosing) return;
    settings.logger.warn(
      { dataDir: this.#dataDir },
      "The process that runs the timers has ended, or cannot be reached",
    );
    events.emit("warning", this.#unreachable(cause));
  }

  /** Rejects if it should be tried again. */
  async #connectAgain(away: Away): Promise<void> {
    let connection: AppConnection;
    try {
      connection = await this.#connect();
    } catch (error) {
      return await this.#takeOver(away, error);
    }
    try {
      await connection.registerTasks();
      const unknown = await connection.register([...this.#functions.callbacks.keys()]);
      const message = "Some timers no longer exist since the last connection";
      if (unknown.length > 0) this.#parts.settings.logger.warn({ timers: unknown.slice(0, 20) }, message);
      if (this.#phase === "ready") await connection.ready();
    } catch (error) {
      await connection.close();
      throw error;
    }
    if (this.#phase === "closed") await connection.close();
    else this.#use(connection);
  }

  /** After a connection failed with `error`: opens the log here, or throws. Reports once why no process runs the timers. */
  async #takeOver(away: Away, error: unknown): Promise<void> {
    const [{ takeOver }, last, attempts] = [this.#parts, this.#last, this.#attempts];
    if (takeOver === undefined || last?.mode !== "embedded" || !isKronError(error, "KRON_UNREACHABLE")) throw error;
    // A process that shuts down begins no runs, so it opens the log only to record its last ends.
    if (this.#phase === "closed" || (this.#phase === "closing" && attempts.isExecuting)) throw error;
    const callbacks = new Map(Array.from(this.#functions.callbacks, ([id, { callback }]) => [id, callback]));
    const taken = takeOver({ callbacks, attempts, journal: last.uuid });
    away.takingOver = taken.then((calls) => this.#enter({ kind: "here", calls }));
    try {
      await away.takingOver;
    } catch (failure) {
      if (!isKronError(failure) || passing.includes(failure.code)) throw failure;
      if (failure.code !== away.obstacle) this.#report(failure);
      away.obstacle = failure.code;
      away.refusal = failure.code === "KRON_DIR_LOST" ? failure : undefined;
      throw failure;
    }
  }

  #report(error: KronError): void {
    const { settings, events } = this.#parts;
    settings.logger.error({ code: error.code, hint: error.hint }, error.message);
    events.emit("warning", error);
  }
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
  /** Whether the first try comes almost at once, as no run may begin until this process takes over. */
  readonly isUrgent?: boolean;
  /** Whether waiting keeps the process running. */
  readonly keepAlive: boolean;
  /** Rejects if it should be tried again. */
  readonly connect: () => Promise<void>;
  /** Ends this process, as its supervisor no longer exists. */
  readonly end: () => void;
}

/** How long a process of a supervisor tries before it ends. */
const orphanMs = 4_000;
/** Time for the system to close all files and ports of a process that was killed. */
const urgentMs = 5;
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
    this.#wait(options.isUrgent === true ? urgentMs : delayMsMin);
  }

  /** Stops trying. */
  stop(): void {
    this.#isStopped = true;
    this.#cancelWait?.();
    this.#cancelEnd?.();
  }

  #wait(shortestMs = delayMsMin): void {
    if (this.#isStopped) return;
    const { clock, keepAlive } = this.#options;
    const delayMs = Math.min(delayMsMax, Math.max(shortestMs, (clock.monotonicMs() - this.#sinceMs) / 4));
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
