/**
 * The runtime for a process that shares a log with others, whether in a directory, in PostgreSQL or in a cluster. It has an engine while
 * this thread is the leader, and a connection to the leader otherwise. During a failover, calls wait, and callbacks and tasks are
 * registered again. Attempts keep running throughout, even on a deposed leader or while there's no leader at all.
 */

import { type InputOf, isLoggedChange, type ResponseOf } from "../../api/contract/operations.ts";
import type { HandlerName } from "../../api/handlers/handlers.ts";
import { ClientSession, clientIdBytes, type RequestIdSource } from "../../core/model/request-id.ts";
import type { QueueDeclaration } from "../../core/policy/queue.ts";
import type { ScheduleResult } from "../../engine/commands/commands.ts";
import type { Registration } from "../../engine/commands/registration.ts";
import type { Attempt } from "../../engine/execution/attempt.ts";
import type { Clock } from "../../ports.ts";
import { assert } from "../../primitives/assert.ts";
import { isKronError, isMissingResponse, KronError, outcomeUnknown } from "../../primitives/errors.ts";
import type { Callback } from "../../runners/callback-context.ts";
import { randomId, systemClock, systemRandom } from "../../system/system.ts";
import { sleep } from "../../system/waiting.ts";
import { AppAttempts } from "../attached/app-attempts.ts";
import {
  type CallKind,
  ownRequestIdOf,
  RemoteRuntime,
  type RemoteRuntimeDeps,
  type SuccessorState,
} from "../attached/remote-runtime.ts";
import { ResendQueue } from "../attached/resend-queue.ts";
import { shutdownTimeoutError, stoppedEarlyError } from "../call-arguments.ts";
import { LocalRuntime } from "../local/local-runtime.ts";
import type { Runtime, TaskHandler } from "../runtime.ts";
import { attachOrLead } from "./attach-or-lead.ts";
import type { Election } from "./election.ts";

const callRetryDelayMs = 50;
const rejoinDelayMs = 1_000;

/** Makes a call on the current runtime. */
type Call<Result> = (runtime: Runtime, isRetry: boolean, requestId?: RequestIdSource) => Promise<Result>;

type ElectedRuntimeDeps = Pick<RemoteRuntimeDeps, "settings" | "events">;

/** A `Runtime` that follows the leadership as it moves between processes. */
export class ElectedRuntime implements Runtime {
  readonly #deps: ElectedRuntimeDeps;
  readonly #election: Election;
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
  #switching: Promise<void> | undefined;
  readonly #changes = new ResendQueue();
  // These calls are idempotent, so they're safe to retry.
  readonly register = this.#forward("register");
  readonly finished = this.#forward("finished", "wait");
  readonly checkpoint = this.#forward("checkpoint");
  readonly stats = this.#forward("stats");

  private constructor(election: Election, deps: ElectedRuntimeDeps, signal: AbortSignal) {
    this.#closeSignal = AbortSignal.any([signal, this.#closing.signal]);
    this.#election = election;
    this.#attempts = new AppAttempts(deps.settings);
    this.#deps = deps;
  }

  /**
   * Becomes the leader, or joins the current one. Closing the runtime closes `election`. Rejects with `KRON_UNREACHABLE`, with
   * `KRON_STOPPED` when `signal` is aborted, or with the election's own errors.
   */
  static async open(election: Election, deps: ElectedRuntimeDeps, signal: AbortSignal): Promise<ElectedRuntime> {
    const runtime = new ElectedRuntime(election, deps, signal);
    runtime.#use(await runtime.#attachOrLead());
    // Stay connected, so that the runs in progress can still report their results.
    election.onFailed?.(() => void runtime.drain());
    return runtime;
  }

  get #isClosing(): boolean {
    return this.#closeSignal.aborted;
  }

  get isFailed(): boolean {
    const election = this.#election;
    // An engine that can be deposed is replaced when it fails.
    return election.failure !== undefined || (election.onDeposed === undefined && this.#current?.isFailed === true);
  }

  get hasEngine(): boolean {
    return this.#current?.hasEngine === true || this.#election.isLeading === true;
  }

  get canLoseResponses(): boolean {
    // A directory's lock holder leads until it closes.
    return !(this.#current instanceof LocalRuntime) || this.#election.onDeposed !== undefined;
  }

  async schedule(
    registration: Registration,
    callback: Callback | undefined,
    requestId?: RequestIdSource,
  ): Promise<ScheduleResult> {
    const adjusted = this.#toLeaderTime(registration);
    const result = await this.#change((runtime, _isRetry, id) => runtime.schedule(adjusted, callback, id), requestId);
    if (callback !== undefined) this.#election.onCallbackScheduled?.(registration, result);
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
    return this.#election.toLeaderTime?.(registration) ?? registration;
  }

  execute<Name extends HandlerName>(
    name: Name,
    input: InputOf<Name>,
    requestId?: RequestIdSource,
  ): Promise<ResponseOf<Name>> {
    if (!isLoggedChange(name)) return this.#call((runtime) => runtime.execute(name, input), "read");
    return this.#change(
      (runtime, _isRetry, id) => runtime.execute(name, input, id),
      requestId ?? ownRequestIdOf(input),
    );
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
  }

  onListenersChanged(): void {
    this.#current?.onListenersChanged();
  }

  async drain(): Promise<void> {
    this.#isDraining = true;
    await this.#current?.drain();
    await this.#attempts.whenIdle();
  }

  async close(timeoutMs: number): Promise<void> {
    const deadlineMs = this.#clock.monotonicMs() + timeoutMs;
    const remainingMs = (): number => Math.max(0, deadlineMs - this.#clock.monotonicMs());
    const abandoned: string[] = [];
    this.#isDraining = true;
    // If the database is unavailable, keep looking for a leader that can record our results.
    if (this.#current === undefined) abandoned.push(...(await this.#attempts.finish(timeoutMs, () => true)));
    await this.#close(async (runtime) => {
      await runtime?.close(remainingMs());
      // This process may have been deposed in the meantime.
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
      await this.#switching;
      await closeRuntime(this.#current);
    } finally {
      this.#attempts.leave();
      this.#election.spool?.(this.#attempts);
      await this.#election.close?.(remainingMs());
    }
  }

  /** Forwards the method `name` to the current runtime. Only for calls that are safe to retry. */
  #forward<Name extends keyof Runtime>(name: Name, kind: CallKind = "read"): Runtime[Name] {
    type Calls = Record<Name, (...args: readonly unknown[]) => Promise<unknown>>;
    const call = (...args: readonly unknown[]) => this.#call((runtime) => (runtime as Calls)[name](...args), kind);
    return call as Runtime[Name];
  }

  #change<Result>(invoke: Call<Result>, requestId: RequestIdSource | undefined): Promise<Result> {
    if (!this.canLoseResponses && requestId === undefined) return this.#call(invoke, "change");

    const send = (id: RequestIdSource) => this.#call((runtime, isRetry) => invoke(runtime, isRetry, id), "change");
    return requestId === undefined ? this.#session.call(send) : send(requestId);
  }

  /**
   * Makes a call as soon as there's a leader, and retries it on the next leader if necessary. If we give up on a change that may have
   * arrived, rejects with `KRON_OUTCOME_UNKNOWN` instead of the last retry's error.
   */
  #call<Result>(invoke: Call<Result>, kind: CallKind): Promise<Result> {
    const timeoutMs = this.#election.callTimeoutMs;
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
        throw unknownOutcomeError !== undefined && error === this.#election.failure ? unknownOutcomeError : error;
      if (isMissingResponse(error) && kind === "change") unknownOutcomeError ??= outcomeUnknown(error);

      const nowMs = this.#clock.monotonicMs();
      if (kind === "wait" && nowMs - sentMs > timeoutMs / 2) sinceMs = nowMs;
      if (this.#isStoppedBy(error) || nowMs - sinceMs >= timeoutMs) {
        const unreachable = isKronError(error, "KRON_UNREACHABLE") ? this.#election.unreachable : undefined;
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
    if (this.#isClosing) return true;
    return this.#isDraining && this.#current instanceof LocalRuntime && isKronError(error, "KRON_STOPPED");
  }

  #requireCurrent(): Runtime {
    const { failure, location } = this.#election;
    if (failure !== undefined) throw failure;
    if (this.#current !== undefined) return this.#current;
    throw new KronError("KRON_UNREACHABLE", `Cannot reach the leader of ${location}`);
  }

  #attachOrLead(): Promise<LocalRuntime | RemoteRuntime> {
    const election = this.#election;
    const strategies = { attach: () => this.#attach(), lead: election.lead && (() => this.#lead()) };
    const open = () => attachOrLead(strategies, this.#closeSignal, election.startTimeoutMs);
    return election.retryWhileUnavailable?.(open, this.#closeSignal) ?? open();
  }

  async #lead(successor?: SuccessorState): Promise<LocalRuntime> {
    const election = this.#election;
    assert(election.lead !== undefined, "The election lets this thread lead");
    await election.whenEligible?.(this.#closeSignal);
    if (this.#isClosing && this.#attempts.results.length === 0) throw stoppedEarlyError();
    return election.lead({ attempts: this.#attempts, successor });
  }

  #attach(): Promise<RemoteRuntime> {
    const { settings, events } = this.#deps;
    const { location, remoteEvents, dial, lead } = this.#election;
    const promote = async (successor: SuccessorState): Promise<Runtime> => {
      this.#areCallbacksRemoved = false;
      const runtime = await this.#lead(successor);
      // A process that's shutting down only becomes the leader to record its final results.
      await (this.#isClosing ? runtime.stepDown() : this.#switchTo(runtime, successor.callbacks));
      return runtime;
    };
    return RemoteRuntime.open(location, {
      settings,
      events,
      remoteEvents,
      supervision: undefined,
      attempts: this.#attempts,
      dial,
      promote: lead && promote,
    });
  }

  /** Closes the local engine, then attaches to the new leader, or leads again if there isn't one. */
  #rejoin(previous: LocalRuntime): void {
    const switching = this.#stepDown(previous).finally(() => {
      // The next runtime may have been deposed immediately, starting another switch.
      if (this.#switching === switching) this.#switching = undefined;
    });
    this.#switching = switching;
  }

  async #stepDown(previous: LocalRuntime): Promise<void> {
    const { logger } = this.#deps.settings;
    this.#current = undefined;
    this.#areCallbacksRemoved = false;
    await previous.closeNow().catch((err: unknown) => logger.warn({ err }, "Failed to close the runtime cleanly"));
    // Read the callbacks after closing, once any pending `schedule` calls have been applied.
    const { callbacks } = previous;
    this.#election.remoteEvents.markEmitted(previous.appliedIndex);
    let isLogged = false;
    while (!this.#isClosing) {
      try {
        await this.#switchTo(await this.#attachOrLead(), callbacks);
        return;
      } catch (err) {
        if (this.#isClosing) return;
        if (!isLogged) logger.warn({ err }, "The store is unavailable. Kron will keep retrying");
        isLogged = true;
        await sleep(this.#clock, rejoinDelayMs, this.#closeSignal);
      }
    }
  }

  /** Switches to another runtime, and closes it if that fails. */
  async #switchTo(runtime: LocalRuntime | RemoteRuntime, callbacks: ReadonlyMap<string, Callback>): Promise<void> {
    if (this.#isClosing) return runtime.closeNow();
    try {
      await this.#activate(runtime, callbacks);
    } catch (error) {
      this.#current = undefined;
      await runtime.closeNow().catch(() => undefined);
      throw error;
    }
  }

  async #activate(runtime: LocalRuntime | RemoteRuntime, callbacks: ReadonlyMap<string, Callback>): Promise<void> {
    const { logger } = this.#deps.settings;
    if (runtime instanceof LocalRuntime)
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

  /** Routes calls to `runtime` until this process is deposed, which may already have happened while it was loading the state. */
  #use(runtime: LocalRuntime | RemoteRuntime): void {
    // Earlier changes may still be waiting in the previous runtime.
    this.#changes.hold();
    this.#current = runtime;
    this.#election.onJoined?.(runtime.hasEngine);
    if (!(runtime instanceof LocalRuntime)) return;
    this.#election.onDeposed?.((error) => {
      if (this.#current !== runtime || this.#isClosing) return;
      const { logger } = this.#deps.settings;
      logger.warn({ reason: error.message }, "This process is no longer the leader, and is attaching to the new one");
      this.#rejoin(runtime);
    });
  }
}

/** Whether the call definitely wasn't executed, so it's safe to send to the next leader. */
function isNotReceived(error: unknown): boolean {
  return isKronError(error) && ["KRON_NOT_LEADER", "KRON_STOPPED", "KRON_UNREACHABLE"].includes(error.code);
}
