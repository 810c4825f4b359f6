/**
 * The runtime for an engine in another process: a supervisor, a server, the holder of the data directory, or an elected
 * leader. Calls go over a connection, and handlers run here.
 *
 * If the connection is lost, this process reconnects and registers its handlers again. Calls wait for that, since a
 * deploy may be replacing the other process, and reject with `KRON_UNREACHABLE` after `reconnectTimeoutMs`. With
 * `promote`, this process becomes the leader once the log is free, unless the last leader was a server or supervisor.
 * Attempts keep running throughout (see `app-attempts.ts`). A supervised process is the exception: it aborts its
 * attempts, and exits unless it reconnects within `orphanTimeoutMs`.
 */

import type { FinishedOptions, RunResult } from "../../api/contract/finished.ts";
import { type InputOf, isLoggedChange, type ResponseOf } from "../../api/contract/operations.ts";
import type { HandlerName } from "../../api/handlers/handlers.ts";
import { AppAttempts } from "../../attach/app-attempts.ts";
import { type AppCalls, AppConnection, AppHandlers, type DialedLeader } from "../../attach/app-connection.ts";
import { spoolResults } from "../../attach/app-processes.ts";
import type { Runtime, RuntimeStats, TaskHandler } from "../../attach/runtime.ts";
import { shutdownTimeoutError, stoppedError } from "../../attach/shutdown-errors.ts";
import type { KronSettings } from "../../config/kron-options.ts";
import type { Tenant } from "../../core/model/ids.ts";
import { ClientSession, clientIdBytes, type RequestIdSource } from "../../core/model/request-id.ts";
import type { QueueDeclaration } from "../../core/policy/queue.ts";
import { FromApp } from "../../engine/apps/app-protocol.ts";
import type { ScheduleResult } from "../../engine/commands/commands.ts";
import type { Registration } from "../../engine/commands/registration.ts";
import type { EventHub } from "../../engine/events/event-hub.ts";
import { type Attempt, abortGraceMs } from "../../engine/execution/attempt.ts";
import type { Clock } from "../../ports.ts";
import { isKronError, isMissingResponse, KronError, outcomeUnknown } from "../../primitives/errors.ts";
import type { Callback } from "../../runners/callback-context.ts";
import type { Supervision } from "../../supervisor/supervision.ts";
import { randomId, systemClock, systemRandom } from "../../system/system.ts";
import { resolvesWithin } from "../../system/waiting.ts";
import { isLeaderGone } from "../election/attach-or-lead.ts";
import { Reconnector } from "./reconnector.ts";
import type { RemoteEvents } from "./remote-events.ts";
import { ResendQueue } from "./resend-queue.ts";

/** The state that an attached app carries over when it becomes the leader. */
export interface SuccessorState {
  readonly callbacks: ReadonlyMap<string, Callback>;
  /** The attempts that this process is running. */
  readonly attempts: AppAttempts;
  /** The previous leader's journal ID, in hex. */
  readonly journalId: string;
}

/** The dependencies that a remote runtime gets from its `Kron` instance. */
export interface RemoteRuntimeDeps {
  readonly settings: KronSettings;
  readonly events: EventHub;
  /** Forwards the other process's events to `events`. */
  readonly remoteEvents: RemoteEvents;
  /** Undefined unless a supervisor started this process. */
  readonly supervision: Supervision | undefined;
  /**
   * Makes this process the leader and switches to the new runtime. Rejects with `KRON_DIR_LOCKED` while another
   * process holds the directory.
   */
  readonly promote?: ((successor: SuccessorState) => Promise<Runtime>) | undefined;
  /** Connects to a store's or cluster's leader. If set, `dataDir` is only a label for messages. */
  readonly dial?: (() => Promise<DialedLeader>) | undefined;
  /** This process's attempts, if they predate this runtime and may outlive it. */
  readonly attempts?: AppAttempts | undefined;
}

/** How long after losing the connection calls keep waiting for a new one. */
const reconnectTimeoutMs = 10_000;
/** How many times to send a call whose response keeps getting lost. */
const maxSends = 3;
/** Makes a call wait for a connection. It never reaches the caller. */
const notConnected = new Error("Not connected");

/** Failover errors that aren't worth reporting: another process won, or this process is shutting down. */
const expectedFailoverCodes: readonly string[] = ["KRON_DIR_LOCKED", "KRON_STOPPED"];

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
interface Disconnected {
  readonly kind: "disconnected";
  /** When the last connection was lost, on the monotonic clock. */
  readonly sinceMs: number;
  /** Stops reconnecting. */
  stop: () => void;
  /** Set when waiting is pointless because the journal is gone. New calls reject with it immediately. */
  fatalError?: KronError | undefined;
  /** The code of the last error that prevented this process from becoming the leader. */
  lastFailoverCode?: string;
  promotion?: Promise<unknown>;
}

/** Where calls go. */
type CallTarget =
  | { readonly kind: "connected"; readonly calls: AppConnection }
  /** This process has become the leader. Only calls made before that still come through here. */
  | { readonly kind: "promoted"; readonly calls: AppCalls }
  | Disconnected;

/** A connection to the leader, and to each of its successors. */
export class RemoteRuntime implements Runtime {
  readonly canLoseResponses = true;
  readonly isFailed = false;
  readonly hasEngine = false;
  readonly #dataDir: string;
  readonly #deps: RemoteRuntimeDeps;
  readonly #clock: Clock = systemClock();
  readonly #session = new ClientSession(randomId(systemRandom(), clientIdBytes), this.#clock);
  readonly #changes = new ResendQueue();
  readonly #handlers = new AppHandlers();
  readonly #attempts: AppAttempts;
  #phase: Phase = "starting";
  #target: CallTarget = { kind: "disconnected", sinceMs: 0, stop: () => undefined };
  /** Called once calls can proceed again or have to give up. */
  readonly #reconnectWaiters: (() => void)[] = [];
  /**
   * The last leader's identity. Its mode says whether it's an app like this one, or a service that we should expect to
   * come back.
   */
  #lastLeader: { readonly mode: string; readonly uuid: string } | undefined;
  /** Resolves once the leader knows that this process has stopped accepting runs. */
  #drained: Promise<void> | undefined;
  /** Whether a task or queue was defined while starting or disconnected, and so hasn't been sent to the leader. */
  #hasUnsentTasks = false;
  /** The connection that handlers were last registered on, which may not be in use yet. */
  #registeredOn: AppConnection | undefined;

  private constructor(dataDir: string, deps: RemoteRuntimeDeps) {
    const attempts = deps.attempts ?? new AppAttempts(deps.settings);
    this.#dataDir = dataDir;
    this.#deps = deps;
    this.#attempts = attempts;
    // A supervised process can be killed at any moment after losing its connection, so spool results immediately.
    if (deps.supervision !== undefined)
      attempts.onUnsentResults = (results) => spoolResults(dataDir, attempts.id, results);
  }

  /** Connects to the process that holds `dataDir`. Rejects with `KRON_UNREACHABLE`, or like `IpcClient.connect`. */
  static async open(dataDir: string, deps: RemoteRuntimeDeps): Promise<RemoteRuntime> {
    const runtime = new RemoteRuntime(dataDir, deps);
    try {
      runtime.#use(await runtime.#connect());
      return runtime;
    } catch (error) {
      // A producer starts even if no worker is running.
      if (runtime.#isProducer && isLeaderGone(error)) {
        runtime.#startReconnecting(undefined);
        return runtime;
      }

      if (!isKronError(error, "KRON_UNREACHABLE") || deps.dial !== undefined) throw error;
      throw new KronError("KRON_UNREACHABLE", error.message, {
        cause: error,
        hint: "Start Kron in that directory first, or call start() without attach to run it in this process",
      });
    }
  }

  schedule(
    registration: Registration,
    callback: Callback | undefined,
    requestId?: RequestIdSource,
  ): Promise<ScheduleResult> {
    return this.#change((calls, id) => calls.schedule(registration, callback, id), requestId);
  }

  execute<Name extends HandlerName>(
    name: Name,
    input: InputOf<Name>,
    callerTenant: Tenant,
    requestId?: RequestIdSource,
  ): Promise<ResponseOf<Name>> {
    if (!isLoggedChange(name)) return this.#call((calls) => calls.execute(name, input, callerTenant), "read");
    return this.#change(
      (calls, id) => calls.execute(name, input, callerTenant, id),
      requestId ?? ownRequestIdOf(input),
    );
  }

  enqueue(
    jobs: readonly Registration[],
    _areIdsNew?: boolean,
    requestId?: RequestIdSource,
  ): Promise<readonly ScheduleResult[]> {
    return this.#change((calls, id) => calls.enqueue(jobs, false, id), requestId);
  }

  /** Once a wait has started, it carries over to the next leader, however long that takes. */
  async finished(timerId: string, options: FinishedOptions): Promise<RunResult> {
    for (;;) {
      const calls = await this.#waitForTarget();
      if (calls === undefined) throw this.#unreachable();

      try {
        return await calls.finished(timerId, options);
      } catch (error) {
        options.signal?.throwIfAborted();
        if (this.#isClosing || !isKronError(error, "KRON_DISCONNECTED")) throw error;
        await this.#whenReconnected(options.signal);
      }
    }
  }

  checkpoint(): Promise<void> {
    return this.#call((calls) => calls.checkpoint(), "read");
  }

  stats(): Promise<RuntimeStats> {
    return this.#call((calls) => calls.stats(), "read");
  }

  async register(byTimer: ReadonlyMap<string, Callback>): Promise<void> {
    for (const [id, callback] of byTimer) this.#handlers.callbacks.set(id, { callback, isScheduling: false });
    await this.#requireConnection().register([...byTimer.keys()]);
  }

  queue(declaration: QueueDeclaration): void {
    this.#handlers.queues.set(declaration[0], declaration);
    this.#registerTasks([], [declaration]);
  }

  task(name: string, task: TaskHandler): void {
    this.#handlers.tasks.set(name, task);
    this.#registerTasks([[name, task]], []);
  }

  async removeHandlers(task?: string): Promise<void> {
    this.#handlers.remove(task);
    await (this.#connection ?? this.#registeredOn)?.removeHandlers(task);
  }

  get executing(): readonly Attempt[] {
    return this.#attempts.executing;
  }

  whenRecorded(): Promise<void> {
    return this.#attempts.whenRecorded();
  }

  #registerTasks(tasks: [string, TaskHandler][], queues: QueueDeclaration[]): void {
    if (this.#phase === "starting" || this.#connection === undefined) {
      this.#hasUnsentTasks = true;
      return;
    }

    this.#connection.registerTasks(tasks, queues).catch((err: unknown) => {
      const message =
        "Failed to register a task or queue with the leader. It will be registered on the next connection";
      this.#deps.settings.logger.warn({ err, task: tasks[0]?.[0], queue: queues[0]?.[0] }, message);
    });
  }

  /**
   * Registers every task and queue. Follow it with `#registerLateTasks`, since more may be defined before the
   * connection is in use.
   */
  #registerAllTasks(connection: AppConnection): Promise<void> {
    this.#hasUnsentTasks = false;
    this.#registeredOn = connection;
    return connection.registerTasks();
  }

  #registerLateTasks(): void {
    if (this.#hasUnsentTasks) this.#registerTasks([...this.#handlers.tasks], [...this.#handlers.queues.values()]);
  }

  async ready(): Promise<void> {
    if (this.#isProducer && !this.isConnected) {
      if (this.#phase === "starting") this.#phase = "ready";
      return;
    }

    const connection = this.#requireConnection();
    // Rules are declared only once, so that an old process reconnecting after a deploy doesn't restore its outdated
    // ones.
    await Promise.all([this.#registerAllTasks(connection), connection.declareRules()]);

    if (this.#phase === "starting") this.#phase = "ready";
    this.#registerLateTasks();
    await Promise.all([connection.ready(), this.#deps.remoteEvents.whenLive()]);
  }

  onListenersChanged(): void {
    this.#deps.remoteEvents.update();
  }

  /** We keep reconnecting during the drain, because runs and HTTP requests may still make calls. */
  async drain(): Promise<void> {
    await this.#stopAcceptingRuns();
    await this.#attempts.whenIdle();
    // The last runs' events arrive once their results are recorded, and their listeners may make calls too.
    if (this.#target.kind === "connected")
      await resolvesWithin(this.#clock, this.#attempts.whenRecorded(), abortGraceMs);
  }

  async close(timeoutMs: number): Promise<void> {
    const stopped = this.#stopAcceptingRuns();
    this.#phase = "closing";
    await stopped;

    const mayBeRecorded = (): boolean =>
      this.#target.kind !== "disconnected" || (this.#deps.supervision ?? this.#target.fatalError) === undefined;
    const abandoned = await this.#attempts.finish(timeoutMs, mayBeRecorded);
    await this.#close({ isFinal: true });
    if (abandoned.length > 0) throw shutdownTimeoutError(abandoned);
  }

  closeNow(): Promise<void> {
    return this.#close({ isFinal: this.#deps.attempts === undefined });
  }

  /** `isFinal` is whether this process's attempts end along with this runtime. */
  async #close({ isFinal }: { readonly isFinal: boolean }): Promise<void> {
    this.#phase = "closed";
    this.#wakeWaiters();
    if (this.#target.kind === "disconnected") {
      this.#target.stop();
      await this.#target.promotion?.catch(() => undefined);
    }
    const target = this.#target;
    const attempts = this.#attempts;
    if (isFinal) attempts.leave();

    const isUnrecorded =
      target.kind === "disconnected"
        ? target.fatalError === undefined
        : target.kind === "connected" && attempts.results.length > 0;
    // With a store or cluster, there's no shared directory to spool results to. See `NodeElection.close`.
    if (isUnrecorded && this.#deps.dial === undefined && !this.#isProducer)
      spoolResults(this.#dataDir, attempts.id, [...attempts.results, [FromApp.LEAVE]]);

    await this.#connection?.close();
  }

  get isConnected(): boolean {
    return this.#target.kind !== "disconnected";
  }

  get #isProducer(): boolean {
    return this.#deps.settings.role === "producer";
  }

  get #isClosing(): boolean {
    return this.#phase === "closing" || this.#phase === "closed";
  }

  get #connection(): AppConnection | undefined {
    return this.#target.kind === "connected" ? this.#target.calls : undefined;
  }

  #requireConnection(): AppConnection {
    if (this.#connection !== undefined) return this.#connection;
    throw this.#unreachable();
  }

  #stopAcceptingRuns(): Promise<void> {
    if (!this.#isClosing) this.#phase = "draining";
    this.#drained ??= this.#connection?.drain() ?? Promise.resolve();
    return this.#drained;
  }

  #change<Result>(
    change: (calls: AppCalls, requestId: RequestIdSource) => Promise<Result>,
    requestId: RequestIdSource | undefined,
  ): Promise<Result> {
    const send = (id: RequestIdSource): Promise<Result> => this.#call((calls) => change(calls, id), "change");
    return requestId === undefined ? this.#session.call(send) : send(requestId);
  }

  /**
   * Makes a call as soon as there's a leader, and retries it if the connection drops before the response. A change that
   * never gets a response rejects with `KRON_OUTCOME_UNKNOWN`.
   */
  #call<Result>(call: (calls: AppCalls) => Promise<Result>, kind: CallKind): Promise<Result> {
    let lostResponseError: KronError | undefined;
    let sends = 0;

    const send = (): Promise<Result> => {
      if (this.#target.kind === "disconnected") throw notConnected;
      sends += 1;
      return call(this.#target.calls);
    };

    const recover = (error: unknown): Promise<void> => {
      if (isMissingResponse(error)) {
        if (kind === "change") lostResponseError = outcomeUnknown(error);
        const canResend = this.#phase !== "starting" && sends < maxSends;
        if (!canResend || error.code !== "KRON_DISCONNECTED") throw lostResponseError ?? error;
      } else if (error !== notConnected) {
        throw lostResponseError !== undefined && isKronError(error, "KRON_STOPPED") ? lostResponseError : error;
      }

      return this.#waitForTarget().then((calls) => {
        if (calls !== undefined) return;

        const isCutShort = this.#isClosing && sends > 0;
        throw this.#fatalError ?? lostResponseError ?? (isCutShort ? stoppedError() : this.#unreachable());
      });
    };

    // A read has no place in line to keep.
    return (kind === "change" ? this.#changes : new ResendQueue()).run({ send, recover });
  }

  /**
   * Waits for somewhere to send calls. Resolves to undefined if there's still no leader `reconnectTimeoutMs` after the
   * connection was lost.
   */
  async #waitForTarget(): Promise<AppCalls | undefined> {
    const remainingMs =
      this.#target.kind === "disconnected" ? this.#target.sinceMs + reconnectTimeoutMs - this.#clock.monotonicMs() : 0;
    if (remainingMs > 0 && this.#phase !== "starting")
      await resolvesWithin(this.#clock, this.#whenReconnected(undefined), remainingMs);
    return this.#target.kind === "disconnected" ? undefined : this.#target.calls;
  }

  /** Resolves once calls can proceed again or have to give up. Rejects if `signal` is aborted first. */
  #whenReconnected(signal: AbortSignal | undefined): Promise<void> {
    if (this.#target.kind !== "disconnected" || this.#target.fatalError !== undefined || this.#phase === "closed")
      return Promise.resolve();

    return new Promise((resolve, reject) => {
      this.#reconnectWaiters.push(resolve);
      signal?.addEventListener("abort", () => reject(signal.reason), { once: true });
    });
  }

  #wakeWaiters(): void {
    for (const resolve of this.#reconnectWaiters.splice(0)) resolve();
  }

  get #fatalError(): KronError | undefined {
    return this.#target.kind === "disconnected" ? this.#target.fatalError : undefined;
  }

  #unreachable(cause?: KronError): KronError {
    if (this.#fatalError !== undefined) return this.#fatalError;
    const problem = this.#lastLeader === undefined ? "Cannot reach" : "Lost the connection to";
    return new KronError("KRON_UNREACHABLE", `${problem} the leader of ${this.#dataDir}`, {
      cause,
      hint: "Kron reconnects automatically. Try again in a moment",
    });
  }

  async #connect(): Promise<AppConnection> {
    const appOptions = { dataDir: this.#dataDir, handlers: this.#handlers, attempts: this.#attempts };
    const connection = await AppConnection.open({ ...this.#deps, ...appOptions });

    const { server } = connection.client;
    if (this.#lastLeader !== undefined && this.#lastLeader.uuid !== server.uuid) {
      // Continue with the new journal's timers, since they're already running.
      this.#attempts.dropAll();
      const message = `The leader of ${this.#dataDir} is now using a different journal, which doesn't have the earlier timers`;
      const hint = "If that wasn't intended, stop all processes, then put the directory back or restore a backup";
      this.#report(new KronError("KRON_DIR_LOST", message, { hint }));
    }

    this.#lastLeader = server;
    return connection;
  }

  #use(connection: AppConnection): void {
    this.#setTarget({ kind: "connected", calls: connection });
    this.#registerLateTasks();
    if (this.#drained !== undefined) this.#drained = connection.drain();
    this.#deps.remoteEvents.connect(connection.client);
    connection.client.onClose((error) => this.#onDisconnected(error));
  }

  #setTarget(target: CallTarget): void {
    if (this.#target.kind === "disconnected") this.#target.stop();
    this.#target = target;
    this.#wakeWaiters();
  }

  #onDisconnected(cause: KronError | undefined): void {
    this.#startReconnecting(cause);
    if (this.#isClosing) return;

    const { events, settings } = this.#deps;
    settings.logger.warn({ location: this.#dataDir }, "The leader has exited or is unreachable");
    events.emit("warning", this.#unreachable(cause));
  }

  #startReconnecting(cause: KronError | undefined): void {
    const { remoteEvents, settings, supervision, dial } = this.#deps;
    const disconnected: Disconnected = {
      kind: "disconnected",
      sinceMs: this.#clock.monotonicMs(),
      stop: () => undefined,
    };
    this.#target = disconnected;
    remoteEvents.disconnect();
    if (this.#phase === "closed") return;

    // A supervised process will exit in a few seconds, so abort its attempts now.
    const abort = (): void => this.#attempts.abortAll("lost");
    const cancelAbort = supervision === undefined ? undefined : this.#clock.wakeAfter(0, abort, false);

    const reconnector = new Reconnector({
      clock: this.#clock,
      logger: settings.logger,
      keepAlive: settings.keepAlive,
      isSupervised: supervision !== undefined,
      // A leader that shuts down cleanly announces it, and still needs time to write its last entries.
      isUrgent: dial !== undefined && cause?.code === "KRON_DISCONNECTED",
      connect: () => this.#reconnect(disconnected),
      // If we're already shutting down, the process will exit on its own.
      exit: () => void (this.#drained ?? process.exit(1)),
    });
    disconnected.stop = () => {
      cancelAbort?.();
      reconnector.stop();
    };
  }

  /** Rejects if it should be retried. */
  async #reconnect(disconnected: Disconnected): Promise<void> {
    let connection: AppConnection;
    try {
      connection = await this.#connect();
    } catch (error) {
      return await this.#tryPromote(disconnected, error);
    }

    try {
      await this.#registerAllTasks(connection);
      const unknownIds = await connection.register([...this.#handlers.callbacks.keys()]);
      const message = "Some timers were removed while this process was disconnected";
      if (unknownIds.length > 0) this.#deps.settings.logger.warn({ timers: unknownIds.slice(0, 20) }, message);
      if (this.#phase === "ready") await connection.ready();
    } catch (error) {
      await connection.close();
      throw error;
    }

    if (this.#phase === "closed") await connection.close();
    else this.#use(connection);
  }

  /**
   * Called after connecting failed with `error`. Becomes the leader if possible, and throws otherwise. Reports each
   * distinct failure once.
   */
  async #tryPromote(disconnected: Disconnected, error: unknown): Promise<void> {
    const { promote } = this.#deps;
    const lastLeader = this.#lastLeader;
    const attempts = this.#attempts;
    if (promote === undefined || lastLeader?.mode !== "embedded" || !isKronError(error, "KRON_UNREACHABLE"))
      throw error;
    // A process that's shutting down starts no runs, so it only becomes the leader to record its final results.
    if (this.#phase === "closed" || (this.#phase === "closing" && attempts.executing.length > 0)) throw error;

    const callbacks = new Map(Array.from(this.#handlers.callbacks, ([id, { callback }]) => [id, callback]));
    const promoted = promote({ callbacks, attempts, journalId: lastLeader.uuid });
    disconnected.promotion = promoted.then((calls) => this.#setTarget({ kind: "promoted", calls }));

    try {
      await disconnected.promotion;
    } catch (failure) {
      if (!isKronError(failure) || expectedFailoverCodes.includes(failure.code)) throw failure;
      if (failure.code !== disconnected.lastFailoverCode) this.#report(failure);
      disconnected.lastFailoverCode = failure.code;
      disconnected.fatalError = failure.code === "KRON_DIR_LOST" ? failure : undefined;
      throw failure;
    }
  }

  #report(error: KronError): void {
    const { settings, events } = this.#deps;
    settings.logger.error({ code: error.code, hint: error.hint }, error.message);
    events.emit("warning", error);
  }
}

/** A `wait` is a read that can take arbitrarily long. */
export type CallKind = "read" | "wait" | "change";

/**
 * Returns the request ID in an operation's input, if any. Its sender, such as the dashboard, may repeat the whole call.
 */
export function ownRequestIdOf(input: object): RequestIdSource | undefined {
  const { requestId } = input as { readonly requestId?: string };
  return requestId === undefined ? undefined : () => requestId;
}
