/**
 * The runtime for a process that shares a log with others, whether in a directory, in PostgreSQL or in a cluster. It
 * has an engine once it holds a directory's lock, and a connection to the leader otherwise. During a failover, calls
 * wait, and callbacks and tasks are registered again. Attempts keep running throughout, even while there's no leader at
 * all.
 */

import { setMaxListeners } from "node:events";
import type { FinishedOptions, RunResult } from "../../api/contract/finished.ts";
import { type InputOf, isLoggedChange, type ResponseOf } from "../../api/contract/operations.ts";
import type { HandlerName } from "../../api/handlers/handlers.ts";
import { AppAttempts } from "../../attach/app-attempts.ts";
import type { Runtime, RuntimeStats, TaskHandler } from "../../attach/runtime.ts";
import { shutdownTimeoutError, stoppedError } from "../../attach/shutdown-errors.ts";
import type { Tenant } from "../../core/model/ids.ts";
import { ClientSession, clientIdBytes, type RequestIdSource } from "../../core/model/request-id.ts";
import type { QueueDeclaration } from "../../core/policy/queue.ts";
import type { ScheduleResult } from "../../engine/commands/commands.ts";
import type { Registration } from "../../engine/commands/registration.ts";
import type { Attempt } from "../../engine/execution/attempt.ts";
import type { Clock } from "../../ports.ts";
import { isKronError, isMissingResponse, isNotReceived, KronError, outcomeUnknown } from "../../primitives/errors.ts";
import type { Callback } from "../../runners/callback-context.ts";
import { withLinkedSignal } from "../../system/link-signals.ts";
import { randomId, systemClock, systemRandom } from "../../system/system.ts";
import { sleep } from "../../system/waiting.ts";
import { stoppedEarlyError } from "../call-arguments.ts";
import { attachOrLead, isLeaderGone } from "../election/attach-or-lead.ts";
import type { DirectoryElection, Election, NodeElection } from "../election/election.ts";
import { LocalRuntime } from "./local-runtime.ts";
import {
  type CallKind,
  ownRequestIdOf,
  RemoteRuntime,
  type RemoteRuntimeDeps,
  type SuccessorState,
} from "./remote-runtime.ts";
import { ResendQueue } from "./resend-queue.ts";

const callRetryDelayMs = 50;

/** Makes a call on the current runtime. */
type Call<Result> = (runtime: Runtime, isRetry: boolean, requestId?: RequestIdSource) => Promise<Result>;

type ElectedRuntimeDeps = Pick<RemoteRuntimeDeps, "settings" | "events">;

/** A `Runtime` that follows the leadership as it moves between processes. */
export class ElectedRuntime implements Runtime {
  readonly #deps: ElectedRuntimeDeps;
  readonly #election: Election;
  /** The same as `#election`, or undefined for a directory. */
  readonly #node: NodeElection | undefined;
  readonly #clock: Clock = systemClock();
  readonly #session = new ClientSession(randomId(systemRandom(), clientIdBytes), this.#clock);
  readonly #queues = new Map<string, QueueDeclaration>();
  readonly #tasks = new Map<string, TaskHandler>();
  readonly #attempts: AppAttempts;
  #current: LocalRuntime | RemoteRuntime | undefined;
  #isReady = false;
  #isDraining = false;
  /** Whether the callbacks were removed while they were being carried over to the next runtime. */
  #areCallbacksRemoved = false;
  readonly #closing = new AbortController();
  /** Aborted when this runtime is closing. */
  readonly #closeSignal: AbortSignal;
  /** Aborted once no more runs can finish. */
  readonly #drained = new AbortController();
  readonly #changes = new ResendQueue();

  private constructor(election: Election, deps: ElectedRuntimeDeps, signal: AbortSignal) {
    this.#closeSignal = AbortSignal.any([signal, this.#closing.signal]);
    this.#election = election;
    this.#node = election.kind === "node" ? election : undefined;
    this.#attempts = new AppAttempts(deps.settings);
    this.#deps = deps;
    // Every pending `finished()` call listens to this signal.
    setMaxListeners(0, this.#drained.signal);
  }

  /**
   * Becomes the leader, or joins the current one. Closing the runtime closes `election`. Rejects with
   * `KRON_UNREACHABLE`, with `KRON_STOPPED` when `signal` is aborted, or with the election's own errors.
   */
  static async open(election: Election, deps: ElectedRuntimeDeps, signal: AbortSignal): Promise<ElectedRuntime> {
    const runtime = new ElectedRuntime(election, deps, signal);
    runtime.#use(await runtime.#join());
    // Stay connected, so that the runs in progress can still report their results.
    runtime.#node?.onFailed(() => void runtime.drain());
    return runtime;
  }

  get #isClosing(): boolean {
    return this.#closeSignal.aborted;
  }

  get isFailed(): boolean {
    return this.#node?.failure !== undefined || this.#current?.isFailed === true;
  }

  get hasEngine(): boolean {
    return this.#current?.hasEngine === true || this.#node?.isLeading === true;
  }

  get isConnected(): boolean {
    return this.#current?.isConnected === true;
  }

  get canLoseResponses(): boolean {
    // A directory's lock holder leads until it closes.
    return !(this.#current instanceof LocalRuntime);
  }

  async schedule(
    registration: Registration,
    callback: Callback | undefined,
    requestId?: RequestIdSource,
  ): Promise<ScheduleResult> {
    const adjusted = this.#toLeaderTime(registration);
    const result = await this.#change((runtime, _isRetry, id) => runtime.schedule(adjusted, callback, id), requestId);
    if (callback !== undefined) this.#node?.appHooks?.onCallbackScheduled(registration, result);
    return result;
  }

  enqueue(
    jobs: readonly Registration[],
    areIdsNew = false,
    requestId?: RequestIdSource,
  ): Promise<readonly ScheduleResult[]> {
    const adjusted = jobs.map((job) => this.#toLeaderTime(job));
    return this.#change((runtime, isRetry, id) => runtime.enqueue(adjusted, areIdsNew && !isRetry, id), requestId);
  }

  #toLeaderTime(registration: Registration): Registration {
    return this.#node?.appHooks?.toLeaderTime(registration) ?? registration;
  }

  execute<Name extends HandlerName>(
    name: Name,
    input: InputOf<Name>,
    callerTenant: Tenant,
    requestId?: RequestIdSource,
  ): Promise<ResponseOf<Name>> {
    if (!isLoggedChange(name)) return this.#call((runtime) => runtime.execute(name, input, callerTenant), "read");
    return this.#change(
      (runtime, _isRetry, id) => runtime.execute(name, input, callerTenant, id),
      requestId ?? ownRequestIdOf(input),
    );
  }

  finished(timerId: string, options: FinishedOptions): Promise<RunResult> {
    const drained = this.#drained.signal;
    const wait = (signal: AbortSignal) =>
      this.#call((runtime) => runtime.finished(timerId, { ...options, signal }), "wait");
    return options.signal === undefined ? wait(drained) : withLinkedSignal([options.signal, drained], wait);
  }

  // These three calls are idempotent, so they're retried like reads.

  register(byTimer: ReadonlyMap<string, Callback>): Promise<void> {
    return this.#call((runtime) => runtime.register(byTimer), "read");
  }

  checkpoint(): Promise<void> {
    return this.#call((runtime) => runtime.checkpoint(), "read");
  }

  stats(): Promise<RuntimeStats> {
    return this.#call((runtime) => runtime.stats(), "read");
  }

  queue(declaration: QueueDeclaration): void {
    this.#queues.set(declaration[0], declaration);
    this.#current?.queue(declaration);
  }

  task(name: string, task: TaskHandler): void {
    this.#tasks.set(name, task);
    this.#current?.task(name, task);
  }

  async removeHandlers(task?: string): Promise<void> {
    if (task === undefined) {
      this.#tasks.clear();
      this.#areCallbacksRemoved = true;
    } else this.#tasks.delete(task);

    await this.#current?.removeHandlers(task);
  }

  get executing(): readonly Attempt[] {
    return [...new Set([...this.#attempts.executing, ...(this.#current?.executing ?? [])])];
  }

  async whenRecorded(): Promise<void> {
    await Promise.all([this.#attempts.whenRecorded(), this.#current?.whenRecorded()]);
  }

  async ready(): Promise<void> {
    this.#isReady = true;
    await this.#call((runtime) => runtime.ready(), "read");
    await this.#node?.appHooks?.onReady();
  }

  onListenersChanged(): void {
    this.#current?.onListenersChanged();
  }

  async drain(): Promise<void> {
    this.#isDraining = true;
    const appDrained = this.#drainApp();
    const isLast = await this.#node?.appHooks?.onDrain(appDrained);
    await appDrained;
    if (isLast !== true) return;

    // A request that's waiting for a run would only delay the shutdown. A round trip lets the last runs' results arrive
    // first.
    await this.#current?.stats().catch(() => undefined);
    this.#drained.abort(new KronError("KRON_STOPPED", "Kron shut down before the run finished"));
  }

  async #drainApp(): Promise<void> {
    await this.#current?.drain();
    await this.#attempts.whenIdle();
  }

  async close(timeoutMs: number): Promise<void> {
    const deadlineMs = this.#clock.monotonicMs() + timeoutMs;
    const remainingMs = (): number => Math.max(0, deadlineMs - this.#clock.monotonicMs());
    const abandoned: string[] = [];

    this.#isDraining = true;
    await this.#close(async (runtime) => {
      await runtime?.close(remainingMs());
      // This process may have attempts from before it became the leader.
      abandoned.push(...(await this.#attempts.finish(remainingMs(), () => false)));
    }, remainingMs);
    if (abandoned.length > 0) throw shutdownTimeoutError(abandoned);
  }

  closeNow(): Promise<void> {
    return this.#close(
      async (runtime) => runtime?.closeNow(),
      () => 0,
    );
  }

  async #close(
    closeRuntime: (runtime: Runtime | undefined) => Promise<void>,
    remainingMs: () => number,
  ): Promise<void> {
    this.#closing.abort();
    try {
      await closeRuntime(this.#current);
    } finally {
      this.#attempts.leave();
      await this.#node?.close(remainingMs(), this.#attempts);
    }
  }

  #change<Result>(invoke: Call<Result>, requestId: RequestIdSource | undefined): Promise<Result> {
    if (!this.canLoseResponses && requestId === undefined) return this.#call(invoke, "change");

    const send = (id: RequestIdSource) => this.#call((runtime, isRetry) => invoke(runtime, isRetry, id), "change");
    return requestId === undefined ? this.#session.call(send) : send(requestId);
  }

  /**
   * Makes a call as soon as there's a leader, and retries it on the next leader if necessary. If we give up on a change
   * that may have arrived, rejects with `KRON_OUTCOME_UNKNOWN` instead of the last retry's error.
   */
  #call<Result>(invoke: Call<Result>, kind: CallKind): Promise<Result> {
    // A directory's lock is free as soon as its holder exits, so the one reconnect that `RemoteRuntime` waits for is
    // enough.
    const timeoutMs = this.#node?.callTimeoutMs ?? 0;
    let sinceMs = this.#clock.monotonicMs();
    let sentMs = sinceMs;
    let isRetry = false;
    let unknownOutcomeError: KronError | undefined;

    const send = (): Promise<Result> => {
      if (isRetry) sentMs = this.#clock.monotonicMs();
      return invoke(this.#requireCurrent(), isRetry);
    };

    const recover = (error: unknown): Promise<void> => {
      if (!isMissingResponse(error) && !isNotReceived(error))
        throw unknownOutcomeError !== undefined && error === this.#node?.failure ? unknownOutcomeError : error;
      if (isMissingResponse(error) && kind === "change") unknownOutcomeError ??= outcomeUnknown(error);
      if (isMissingResponse(error) && this.#isClosing) throw unknownOutcomeError ?? stoppedError();

      const nowMs = this.#clock.monotonicMs();
      if (kind === "wait" && nowMs - sentMs > timeoutMs / 2) sinceMs = nowMs;
      const isStopped = this.#isStoppedBy(error);
      if (isStopped || nowMs - sinceMs >= timeoutMs) {
        // The leader's reason for leaving, such as `KRON_STOPPED`, would seem to be about this process.
        const hasNoLeader = isLeaderGone(error) && !(isStopped && isKronError(error, "KRON_STOPPED"));
        const unreachable = hasNoLeader ? this.#node?.unreachable : undefined;
        throw unknownOutcomeError ?? unreachable ?? error;
      }

      isRetry = true;
      return sleep(this.#clock, callRetryDelayMs);
    };

    // A read has no place in line to keep.
    return (kind === "change" ? this.#changes : new ResendQueue()).run({ send, recover });
  }

  /** Whether this process's own shutdown rules out a retry after `error`. */
  #isStoppedBy(error: unknown): boolean {
    if (this.#isClosing || error === this.#drained.signal.reason) return true;
    return this.#isDraining && this.#current instanceof LocalRuntime && isKronError(error, "KRON_STOPPED");
  }

  #requireCurrent(): Runtime {
    const failure = this.#node?.failure;
    if (failure !== undefined) throw failure;
    if (this.#current !== undefined) return this.#current;
    throw new KronError("KRON_UNREACHABLE", `Cannot reach the leader of ${this.#election.location}`);
  }

  #join(): Promise<LocalRuntime | RemoteRuntime> {
    const election = this.#election;
    if (election.kind === "node") return election.join(() => this.#attach({ dial: election.dial }), this.#closeSignal);

    const promote = async (successor: SuccessorState): Promise<Runtime> => {
      this.#areCallbacksRemoved = false;
      const runtime = await this.#lead(election, successor);
      // A process that's shutting down only becomes the leader to record its final results.
      await (this.#isClosing ? runtime.stepDown() : this.#switchTo(runtime, successor.callbacks));
      return runtime;
    };

    return attachOrLead(
      { attach: () => this.#attach({ promote }), lead: () => this.#lead(election) },
      this.#closeSignal,
    );
  }

  async #lead(election: DirectoryElection, successor?: SuccessorState): Promise<LocalRuntime> {
    if (this.#isClosing && this.#attempts.results.length === 0) throw stoppedEarlyError();
    return await election.lead(successor);
  }

  #attach(route: Pick<RemoteRuntimeDeps, "dial" | "promote">): Promise<RemoteRuntime> {
    const { settings, events } = this.#deps;
    const { location, remoteEvents } = this.#election;
    const attempts = this.#attempts;
    return RemoteRuntime.open(location, { settings, events, remoteEvents, supervision: undefined, attempts, ...route });
  }

  /** Switches to this process's own engine, and closes it if that fails. */
  async #switchTo(runtime: LocalRuntime, callbacks: ReadonlyMap<string, Callback>): Promise<void> {
    try {
      await this.#activate(runtime, callbacks);
    } catch (error) {
      this.#current = undefined;
      await runtime.closeNow().catch(() => undefined);
      throw error;
    }
  }

  async #activate(runtime: LocalRuntime, callbacks: ReadonlyMap<string, Callback>): Promise<void> {
    const { logger } = this.#deps.settings;
    logger.warn({}, `This process is now the leader of ${this.#election.location}`);

    await runtime.register(callbacks);
    if (this.#areCallbacksRemoved) await runtime.removeHandlers();
    for (const declaration of this.#queues.values()) runtime.queue(declaration);
    for (const [name, task] of this.#tasks) runtime.task(name, task);

    this.#use(runtime);
    // The caller of `drain` is already waiting for the runs, which predate this runtime.
    if (this.#isDraining) void runtime.drain();
    else if (this.#isReady) await runtime.ready();
  }

  #use(runtime: LocalRuntime | RemoteRuntime): void {
    // Earlier changes may still be waiting in the previous runtime.
    this.#changes.hold();
    this.#current = runtime;
  }
}
