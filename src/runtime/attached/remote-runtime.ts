/**
 * The runtime for an engine in another process: a supervisor, a server, the holder of the data directory, or a store's leader. Calls go
 * over a connection, and handlers run here.
 *
 * If the connection is lost, a supervised process exits. Any other process reconnects and registers its handlers again. Calls wait for
 * that, since a deploy may be replacing the other process, and reject with `KRON_UNREACHABLE` after `againMsMax`. With `takeOver`, this
 * process becomes the leader once the log is free. Attempts keep running throughout (see `app-attempts.ts`).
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

/** What a follower brings along when it becomes the leader. */
export interface Successor {
  readonly callbacks: ReadonlyMap<string, Callback>;
  /** The attempts that this process is running. */
  readonly attempts: AppAttempts;
  /** The previous leader's journal ID, in hex. */
  readonly journal: string;
}

/** The dependencies that a remote runtime gets from its `Kron` instance. */
export interface AttachedParts {
  readonly settings: KronSettings;
  readonly events: EventHub;
  /** Forwards the other process's events to `events`. */
  readonly remoteEvents: AttachedEvents;
  /** Undefined unless a supervisor started this process. */
  readonly supervision: Supervision | undefined;
  /**
   * Makes this process the leader and switches to the new runtime. Rejects with `KRON_DIR_LOCKED` while another process holds the
   * directory.
   */
  readonly takeOver?: ((successor: Successor) => Promise<Runtime>) | undefined;
  /** Connects to a store's leader. If set, `dataDir` is only a label for messages. */
  readonly dial?: (() => Promise<Dialled>) | undefined;
  /** This process's attempts, if they predate this runtime and may outlive it. */
  readonly attempts?: AppAttempts | undefined;
}

/** How long after losing the connection calls keep waiting for a new one. */
const againMsMax = 10_000;
/** How many times to send a call whose response keeps getting lost. */
const sendsMax = 3;

/** Failover errors that aren't worth reporting: another process won, the database is unavailable, or this process is shutting down. */
const passing: readonly string[] = ["KRON_DIR_LOCKED", "KRON_STORE_HELD", "KRON_STORE_FAILED", "KRON_STOPPED"];

/** This process's phases, in order. Some may be skipped. */
type Phase =
  /** Not accepting runs yet. Calls don't wait for a reconnect, because the whole start is retried instead. */
  | "starting"
  | "ready"
  /** No longer accepting runs. */
  | "draining"
  /** Waiting only for the last runs to finish and their results to be recorded. */
  | "closing"
  /** No longer reconnecting. */
  | "closed";

/** The state while there's no connection. */
interface Away {
  readonly kind: "away";
  /** When the last connection was lost, on the monotonic clock. */
  readonly sinceMs: number;
  /** Stops reconnecting. */
  stop: () => void;
  /** Set when waiting is pointless because the journal is gone. Calls reject with it immediately. */
  refusal?: KronError | undefined;
  /** The code of the last error that prevented this process from becoming the leader. */
  obstacle?: string;
  takingOver?: Promise<unknown>;
}

/** Where calls go. */
type Way =
  | { readonly kind: "connected"; readonly calls: AppConnection }
  /** This process has become the leader. Only calls made before that still come through here. */
  | { readonly kind: "here"; readonly calls: AppCalls }
  | Away;

/** A connection to the leader, and to each of its successors. */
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
  /** Called once calls can proceed again or have to give up. */
  readonly #whenBack: (() => void)[] = [];
  /** The last leader's identity. Its mode says whether it's an app like this one, or a service that we should expect to come back. */
  #last: { readonly mode: string; readonly uuid: string } | undefined;
  /** Resolves once the leader knows that this process has stopped accepting runs. */
  #drained: Promise<void> | undefined;

  private constructor(dataDir: string, parts: AttachedParts) {
    const attempts = parts.attempts ?? new AppAttempts(parts.settings);
    this.#dataDir = dataDir;
    this.#parts = parts;
    this.#attempts = attempts;
    // A supervised process can be killed at any moment after losing its connection, so spool results immediately.
    if (parts.supervision !== undefined) attempts.onWaiting = (ends) => leaveEnds(dataDir, attempts.id, ends);
  }

  /** Connects to the process that holds `dataDir`. Rejects with `KRON_UNREACHABLE`, or like `IpcClient.connect`. */
  static async open(dataDir: string, parts: AttachedParts): Promise<Attached> {
    const attached = new Attached(dataDir, parts);
    try {
      attached.#use(await attached.#connect());
      return attached;
    } catch (error) {
      if (!isKronError(error, "KRON_UNREACHABLE") || parts.dial !== undefined) throw error;
      throw new KronError("KRON_UNREACHABLE", error.message, {
        cause: error,
        hint: "Start Kron in that directory first, or call start() without attach to run it in this process",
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
    // Every job has an ID, so retrying the call can't create duplicates.
    return this.#call((calls) => calls.enqueue(jobs), true);
  }

  /** Once a wait has started, it carries over to the next leader, however long that takes. */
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
    // During startup and after a reconnect, all tasks are registered together.
    if (this.#phase === "starting") return;
    this.#connection?.registerTasks([[name, task]]).catch((err: unknown) => {
      const message = "Failed to register a task with the leader. It will be registered on the next connection";
      this.#parts.settings.logger.warn({ err, task: name }, message);
    });
  }

  async ready(): Promise<void> {
    const connection = this.#requireConnection();
    // Rules are declared only once, so that an old process reconnecting after a deploy doesn't restore its outdated ones.
    await Promise.all([connection.registerTasks(), connection.declareRules()]);
    if (this.#phase === "starting") this.#phase = "ready";
    await Promise.all([connection.ready(), this.#parts.remoteEvents.begun()]);
  }

  noteListeners(): void {
    this.#parts.remoteEvents.update();
  }

  /** We keep reconnecting during the drain, because runs and HTTP requests may still make calls. */
  async drain(): Promise<void> {
    await this.#refuseRuns();
    await this.#attempts.whenIdle();
    // The last runs' events arrive once their results are recorded, and their listeners may make calls too.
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

  /** `isLast` is whether this process's attempts end along with this runtime. */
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
    // With a store, there's no shared directory to spool results to.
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
   * Makes a call as soon as there's a leader, and retries it if the connection drops before the response. Calls that must take effect only
   * once carry an ID for that purpose. A change that never gets a response rejects with `KRON_OUTCOME_UNKNOWN`.
   */
  async #call<Answer>(call: (calls: AppCalls) => Promise<Answer>, isChange: boolean): Promise<Answer> {
    let lost: KronError | undefined;
    for (let sends = 1; ; sends += 1) {
      // Don't await while connected, so that calls stay in order.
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

  /** Waits for somewhere to send calls. Resolves to undefined if there's still no leader `againMsMax` after the connection was lost. */
  async #callsSoon(): Promise<AppCalls | undefined> {
    const leftMs = this.#way.kind === "away" ? this.#way.sinceMs + againMsMax - this.#clock.monotonicMs() : 0;
    if (leftMs > 0 && this.#phase !== "starting") await within(this.#clock, this.#back(undefined), leftMs);
    return this.#way.kind === "away" ? undefined : this.#way.calls;
  }

  /** Resolves once calls can proceed again or have to give up. Rejects if `signal` is aborted first. */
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
    return new KronError("KRON_UNREACHABLE", `Lost the connection to the leader of ${this.#dataDir}`, {
      cause,
      hint: "Kron reconnects automatically. Try again in a moment",
    });
  }

  async #connect(): Promise<AppConnection> {
    const own = { dataDir: this.#dataDir, functions: this.#functions, attempts: this.#attempts };
    const connection = await AppConnection.open({ ...this.#parts, ...own });
    const { server } = connection.client;
    if (this.#last !== undefined && this.#last.uuid !== server.uuid) {
      // Carry on with the new journal's timers, since they're already running.
      this.#attempts.dropAll();
      const message = `The leader of ${this.#dataDir} is now using a different journal, which doesn't have the earlier timers`;
      const hint = "If that wasn't intended, stop all processes, then put the directory back or restore a backup";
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
    // A supervised process will exit in a few seconds, so abort its attempts now.
    const abort = (): void => this.#attempts.abortAll("lost");
    const cancelAbort = supervision === undefined ? undefined : this.#clock.wakeAfter(0, abort, false);
    const reconnecting = new Reconnecting({
      clock: this.#clock,
      logger: settings.logger,
      keepAlive: settings.keepAlive,
      isSupervised: supervision !== undefined,
      // A leader that shuts down cleanly announces it, and still needs time to write its last entries.
      isUrgent: dial !== undefined && cause?.code === "KRON_DISCONNECTED",
      connect: () => this.#connectAgain(away),
      // If we're already shutting down, the process will exit on its own.
      end: () => void (this.#drained ?? process.exit(1)),
    });
    away.stop = () => {
      cancelAbort?.();
      reconnecting.stop();
    };
    if (this.#isClosing) return;
    settings.logger.warn({ dataDir: this.#dataDir }, "The leader has exited or is unreachable");
    events.emit("warning", this.#unreachable(cause));
  }

  /** Rejects if it should be retried. */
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
      const message = "Some timers were removed while this process was disconnected";
      if (unknown.length > 0) this.#parts.settings.logger.warn({ timers: unknown.slice(0, 20) }, message);
      if (this.#phase === "ready") await connection.ready();
    } catch (error) {
      await connection.close();
      throw error;
    }
    if (this.#phase === "closed") await connection.close();
    else this.#use(connection);
  }

  /**
   * Called after connecting failed with `error`. Becomes the leader if possible, and throws otherwise. Reports each distinct obstacle once.
   */
  async #takeOver(away: Away, error: unknown): Promise<void> {
    const [{ takeOver }, last, attempts] = [this.#parts, this.#last, this.#attempts];
    if (takeOver === undefined || last?.mode !== "embedded" || !isKronError(error, "KRON_UNREACHABLE")) throw error;
    // A process that's shutting down starts no runs, so it only becomes the leader to record its final results.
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

/** Adds a request ID to a call that requests a run, which makes it safe to retry. */
export function withRequestId(registration: Registration, random: Random): Registration {
  const needsId = registration.requestId === undefined && asksForRun(registration);
  return needsId ? { ...registration, requestId: randomId(random) } : registration;
}

/** Options for `Reconnecting`. */
export interface ReconnectingOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly isSupervised: boolean;
  /** Whether to make the first try almost immediately, because no runs can start until there's a new leader. */
  readonly isUrgent?: boolean;
  /** Whether waiting keeps the process alive. */
  readonly keepAlive: boolean;
  /** Rejects if it should be retried. */
  readonly connect: () => Promise<void>;
  /** Exits this process, because its supervisor is gone. */
  readonly end: () => void;
}

/** How long a supervised process tries to reconnect before it exits. */
const orphanMs = 4_000;
/** Enough time for the OS to close a killed process's files and ports. */
const urgentMs = 5;
const delayMsMin = 100;
const delayMsMax = 5_000;

/** Retries with backoff until it connects or is stopped. */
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
      logger.debug({ err: error }, "The leader is still unreachable");
      this.#wait();
    }
  }

  #end(): void {
    this.#options.logger.error({}, "Exiting because the supervisor is gone");
    this.stop();
    this.#options.end();
  }
}
