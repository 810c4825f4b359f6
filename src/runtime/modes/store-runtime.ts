/**
 * The runtime for a process that shares a PostgreSQL store with others. It has an engine while this process is the leader, and a connection
 * to the leader otherwise. During a failover, calls wait, and callbacks and tasks are registered again. Attempts keep running throughout,
 * even on a deposed leader or while the database is unavailable.
 */

import type { ResponseOf } from "../../api/contract/operations.ts";
import { type InputOf, operations, takesRequestId } from "../../api/contract/operations.ts";
import type { HandlerName } from "../../api/handlers/handlers.ts";
import type { StoreSettings } from "../../config/store-options.ts";
import { isOneShot } from "../../core/plan/recurrence.ts";
import type { ScheduleResult } from "../../engine/commands/commands.ts";
import type { Registration } from "../../engine/commands/registration.ts";
import type { Clock } from "../../ports.ts";
import { type Database, throwStoreError } from "../../postgres/database.ts";
import type { Standby } from "../../postgres/standby.ts";
import { StoreClock } from "../../postgres/store-clock.ts";
import { StoreNode, twoApplicationsHint } from "../../postgres/store-node.ts";
import { findProblems } from "../../postgres/store-status.ts";
import { isKronError, isMissingResponse, KronError, outcomeUnknown } from "../../primitives/errors.ts";
import type { Callback } from "../../runners/callback-context.ts";
import { randomId, systemClock } from "../../system/system.ts";
import { sleep } from "../../system/waiting.ts";
import { AppAttempts } from "../attached/app-attempts.ts";
import { attachOrLead } from "../attached/attach-or-lead.ts";
import { RemoteEvents } from "../attached/remote-events.ts";
import { RemoteRuntime, type Successor, withRequestId } from "../attached/remote-runtime.ts";
import { shutdownTimeoutError, stoppedEarlyError } from "../call-arguments.ts";
import { startLeaderHeartbeat } from "../heartbeat.ts";
import { LocalRuntime, type LocalRuntimeDeps } from "../local/local-runtime.ts";
import type { Runtime, TaskHandler } from "../runtime.ts";

/** How long a new leader gets to load the state, on top of the lease period. */
const stateLoadTimeoutMs = 20_000;
const callRetryDelayMs = 50;
const rejoinDelayMs = 1_000;
/** How long after startup we assume that the application is still declaring its timers. */
const startupMs = 60_000;

/**
 * A `wait` is a read that can take arbitrarily long. This class never resends a `non-idempotent change` once it may have arrived, although
 * a `RemoteRuntime` does its own retries.
 */
type CallKind = "read" | "wait" | "change" | "non-idempotent change";

/** Makes a call on the current runtime. */
type Call<Result> = (runtime: Runtime, isRetry: boolean) => Promise<Result>;

/** A `Runtime` that follows a store's leadership as it moves between processes. */
export class StoreRuntime implements Runtime {
  readonly isFailed = false;
  readonly #deps: LocalRuntimeDeps;
  readonly #node: StoreNode;
  readonly #clock: Clock = systemClock();
  readonly #tasks = new Map<string, TaskHandler>();
  readonly #remoteEvents: RemoteEvents;
  readonly #attempts: AppAttempts;
  #current: LocalRuntime | RemoteRuntime | undefined;
  #isReady = false;
  #isDraining = false;
  readonly #closing = new AbortController();
  /** Aborted when this runtime is closing. */
  readonly #closeSignal: AbortSignal;
  #switching: Promise<void> | undefined;
  /** The backoff for calls that found no leader. They all share it, including new calls, so that they stay in order. */
  #backoff: Promise<void> | undefined;
  readonly #standby: Standby;
  /** Undefined with a virtual clock. */
  readonly #storeClock: StoreClock | undefined;
  /** IDs that this process has scheduled during startup. Set only while the leader might be a different application. */
  #startupTimerIds: Set<string> | undefined;
  // These calls are idempotent, so they're safe to retry.
  readonly register = this.#forward("register");
  readonly finished = this.#forward("finished", "wait");
  readonly checkpoint = this.#forward("checkpoint");
  readonly stats = this.#forward("stats");

  private constructor(node: StoreNode, deps: LocalRuntimeDeps, signal: AbortSignal) {
    this.#closeSignal = AbortSignal.any([signal, this.#closing.signal]);
    this.#node = node;
    this.#attempts = new AppAttempts(deps.settings);
    this.#deps = { ...deps, store: node, attempts: this.#attempts };
    this.#standby = node.offerAsStandby(deps.settings.logger);
    this.#storeClock = deps.settings.clock instanceof StoreClock ? deps.settings.clock : undefined;
    this.#remoteEvents = RemoteEvents.withLog(deps.events, deps.settings.logger, node.log);
  }

  /** Connects to the database, then leads or joins the leader. Rejects like `StoreNode.open` and `leadOrJoin`. */
  static async open(store: StoreSettings, deps: LocalRuntimeDeps, signal: AbortSignal): Promise<StoreRuntime> {
    const { settings } = deps;
    const { random, durability, logger } = settings;
    const node = await StoreNode.open(store, {
      clock: systemClock(),
      random,
      logger,
      signal,
      startHeartbeat: (lease, connection) => startLeaderHeartbeat(lease, connection, logger),
    });
    const { database } = node.table;
    const clock = settings.clock.onIdle === undefined ? new StoreClock(settings.clock, database, logger) : undefined;
    try {
      const check = async (): Promise<void> => {
        // Some poolers reject transactions. Find that out now, not when we first need one.
        await database.transaction(() => Promise.resolve()).catch(throwStoreError);
        if (durability.kind !== "everysec") await requireSafeCommits(database);
        await clock?.measure();
      };
      await database.retryWhileUnavailable(check, signal);
      const withClock = { ...deps, settings: { ...settings, clock: clock ?? settings.clock } };
      const runtime = await StoreRuntime.leadOrJoin(node, withClock, signal);
      if (!runtime.hasEngine && store.application === undefined) runtime.#watchForReplacedTimers();
      return runtime;
    } catch (error) {
      clock?.close();
      await node.close();
      throw error;
    }
  }

  /**
   * Becomes the leader, or joins the current one. Closing the runtime closes `node`. Rejects with `KRON_UNREACHABLE`, with `KRON_STOPPED`
   * when `signal` is aborted, and as `StoreNode.lockJournal` does.
   */
  static async leadOrJoin(node: StoreNode, deps: LocalRuntimeDeps, signal: AbortSignal): Promise<StoreRuntime> {
    const runtime = new StoreRuntime(node, deps, signal);
    runtime.#use(await runtime.#attachOrLead());
    return runtime;
  }

  /** This process's private temporary directory. */
  get directory(): string {
    return this.#node.directory;
  }

  get #isClosing(): boolean {
    return this.#closeSignal.aborted;
  }

  get hasEngine(): boolean {
    return this.#current?.hasEngine === true;
  }

  async schedule(registration: Registration, callback: Callback | undefined): Promise<ScheduleResult> {
    const { id, definition } = registration;
    const isDeclaration = callback !== undefined && !isOneShot(definition) && this.#startupTimerIds?.has(id) === false;
    if (isDeclaration) this.#startupTimerIds?.add(id);
    // The request ID lets the next leader tell whether the call already took effect.
    const call = withRequestId(this.#toDatabaseTime(registration), this.#deps.settings.random);
    const result = await this.#call((runtime) => runtime.schedule(call, callback), "change");
    if (isDeclaration && result.action === "updated") this.#warnOfReplacedTimer(id);
    return result;
  }

  enqueue(jobs: readonly Registration[], areIdsNew = false): Promise<readonly ScheduleResult[]> {
    const adjusted = jobs.map((job) => this.#toDatabaseTime(job));
    return this.#call((runtime, isRetry) => runtime.enqueue(adjusted, areIdsNew && !isRetry), "change");
  }

  /** The caller took its timestamp from this machine's clock. */
  #toDatabaseTime(registration: Registration): Registration {
    const aheadMs = this.#storeClock?.aheadMs ?? 0;
    return aheadMs === 0 ? registration : { ...registration, requestedAtMs: registration.requestedAtMs - aheadMs };
  }

  /** A process that redefines a running leader's timer at startup may be a second application that shares the schema by accident. */
  #watchForReplacedTimers(): void {
    this.#startupTimerIds = new Set();
    const stop = (): void => {
      this.#startupTimerIds = undefined;
    };
    this.#clock.wakeAfter(startupMs, stop, false);
  }

  #warnOfReplacedTimer(timerId: string): void {
    if (this.#startupTimerIds === undefined) return;
    this.#startupTimerIds = undefined;
    const message = `This process replaced timer "${timerId}", which a running process had defined. Unless this is a deploy, two apps are sharing schema ${this.#node.table.schema}`;
    this.#deps.settings.logger.warn({ timerId, hint: twoApplicationsHint }, message);
  }

  execute<Name extends HandlerName>(name: Name, input: InputOf<Name>): Promise<ResponseOf<Name>> {
    const isIdempotent = takesRequestId(name);
    // The request ID is stored in the log, so the next leader can tell whether the call already took effect.
    const request = isIdempotent ? { requestId: randomId(this.#deps.settings.random), ...input } : input;
    const change = isIdempotent ? "change" : "non-idempotent change";
    return this.#call(
      (runtime) => runtime.execute(name, request),
      operations[name].kind === "change" ? change : "read",
    );
  }

  task(name: string, task: TaskHandler): void {
    this.#tasks.set(name, task);
    this.#current?.task(name, task);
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
    });
    if (abandoned.length > 0) throw shutdownTimeoutError(abandoned);
  }

  closeNow(): Promise<void> {
    return this.#close(async (runtime) => runtime?.closeNow());
  }

  async #close(closeRuntime: (runtime: Runtime | undefined) => Promise<void>): Promise<void> {
    this.#closing.abort();
    try {
      await this.#switching;
      await closeRuntime(this.#current);
    } finally {
      this.#attempts.leave();
      this.#storeClock?.close();
      await this.#node.close();
    }
  }

  /** Forwards the method `name` to the current runtime. Only for calls that are safe to retry. */
  #forward<Name extends keyof Runtime>(name: Name, kind: CallKind = "read"): Runtime[Name] {
    type Calls = Record<Name, (...args: readonly unknown[]) => Promise<unknown>>;
    const call = (...args: readonly unknown[]) => this.#call((runtime) => (runtime as Calls)[name](...args), kind);
    return call as Runtime[Name];
  }

  /**
   * Makes a call as soon as there's a leader, and retries it on the next leader if necessary. If we give up on a change that may have
   * arrived, rejects with `KRON_OUTCOME_UNKNOWN` instead of the last retry's error.
   */
  #call<Result>(invoke: Call<Result>, kind: CallKind): Promise<Result> {
    const calledMs = this.#clock.monotonicMs();
    if (this.#backoff === undefined) return this.#try(invoke, kind, calledMs);
    return this.#backoff.then(() => this.#try(invoke, kind, calledMs));
  }

  /** The first try. Not async, because thousands of calls may be pending, and every garbage collection would copy their frames. */
  #try<Result>(invoke: Call<Result>, kind: CallKind, calledMs: number): Promise<Result> {
    const retry = (error: unknown): Promise<Result> => this.#retry(invoke, kind, calledMs, error);
    try {
      return invoke(this.#requireCurrent(), false).then(undefined, retry);
    } catch (error) {
      return retry(error);
    }
  }

  /** Retries until there's a response or time runs out. Uses a loop, because a promise chain would grow with every retry. */
  async #retry<Result>(invoke: Call<Result>, kind: CallKind, calledMs: number, firstError: unknown): Promise<Result> {
    const timeoutMs = this.#node.table.leaseMs + stateLoadTimeoutMs;
    let [error, sinceMs, sentMs] = [firstError, calledMs, calledMs];
    let unknownOutcomeError: KronError | undefined;
    while (isMissingResponse(error) || isNotReceived(error)) {
      if (isMissingResponse(error) && kind.endsWith("change")) unknownOutcomeError ??= outcomeUnknown(error);
      const nowMs = this.#clock.monotonicMs();
      if (kind === "wait" && nowMs - sentMs > timeoutMs / 2) sinceMs = nowMs;
      const shouldGiveUp =
        this.#isClosing ||
        (this.#isDraining && this.hasEngine && isKronError(error, "KRON_STOPPED")) ||
        (kind === "non-idempotent change" && unknownOutcomeError !== undefined) ||
        nowMs - sinceMs > timeoutMs;
      if (shouldGiveUp)
        throw unknownOutcomeError ?? (isKronError(error, "KRON_UNREACHABLE") ? this.#node.unreachable : error);
      await (this.#backoff ?? this.#startBackoff());
      sentMs = this.#clock.monotonicMs();
      try {
        return await invoke(this.#requireCurrent(), true);
      } catch (next) {
        error = next;
      }
    }
    throw error;
  }

  #requireCurrent(): Runtime {
    if (this.#current === undefined) throw this.#node.unreachable;
    return this.#current;
  }

  #startBackoff(): Promise<void> {
    this.#backoff = sleep(this.#clock, callRetryDelayMs);
    // The waiting calls resume right after this callback, so no new call can overtake them.
    void this.#backoff.then(() => {
      this.#backoff = undefined;
    });
    return this.#backoff;
  }

  #attachOrLead(): Promise<LocalRuntime | RemoteRuntime> {
    const strategies = { attach: () => this.#attach(), lead: () => this.#lead() };
    const { database, leaseMs } = this.#node.table;
    return database.retryWhileUnavailable(
      () => attachOrLead(strategies, this.#closeSignal, leaseMs + stateLoadTimeoutMs),
      this.#closeSignal,
    );
  }

  async #lead(successor?: Successor): Promise<LocalRuntime> {
    const waitMs = this.#standby.takeHeadStartMs();
    if (waitMs > 0) await sleep(this.#clock, waitMs, this.#closeSignal);
    if (this.#isClosing && this.#attempts.results.length === 0) throw stoppedEarlyError();
    const { onReplay } = this.#remoteEvents;
    return LocalRuntime.open(this.#node.directory, { ...this.#deps, successor, onReplay });
  }

  #attach(): Promise<RemoteRuntime> {
    const { settings, events } = this.#deps;
    return RemoteRuntime.open("the store", {
      settings,
      events,
      remoteEvents: this.#remoteEvents,
      supervision: undefined,
      attempts: this.#attempts,
      dial: async () => {
        const { socket, ...route } = await this.#node.dial();
        return { socket, route: { kind: "store", ...route } };
      },
      promote: async (successor) => {
        const runtime = await this.#lead(successor);
        // A process that's shutting down only becomes the leader to record its final results.
        await (this.#isClosing ? runtime.stepDown() : this.#switchTo(runtime, successor.callbacks));
        return runtime;
      },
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
    await previous.closeNow().catch((err: unknown) => logger.warn({ err }, "Failed to close the runtime cleanly"));
    // Read the callbacks after closing, once any pending `schedule` calls have been applied.
    const { callbacks } = previous;
    this.#remoteEvents.markEmitted(previous.appliedIndex);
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
    if (runtime instanceof LocalRuntime) logger.warn({}, "This process is now the store's leader");
    await runtime.register(callbacks);
    for (const [name, task] of this.#tasks) runtime.task(name, task);
    this.#use(runtime);
    // The caller of `drain` is already waiting for the runs, which predate this runtime.
    if (this.#isDraining) void runtime.drain();
    else if (this.#isReady) await runtime.ready();
  }

  /** Routes calls to `runtime` until this process is deposed, which may already have happened while it was loading the state. */
  #use(runtime: LocalRuntime | RemoteRuntime): void {
    this.#current = runtime;
    void this.#reportLoss();
    if (!(runtime instanceof LocalRuntime)) return;
    this.#node.onDeposed((error) => {
      if (this.#current !== runtime || this.#isClosing) return;
      const { logger } = this.#deps.settings;
      logger.warn({ reason: error.message }, "This process is no longer the leader, and is attaching to the new one");
      this.#rejoin(runtime);
    });
  }

  async #reportLoss(): Promise<void> {
    // If the database is unavailable again, we'll check after the next failover.
    const loss = await this.#node.table.findLoss(this.hasEngine).catch(() => undefined);
    if (loss === undefined) return;
    const { code, hint, details, message } = loss;
    this.#deps.settings.logger.warn({ code, hint, ...details }, message);
    this.#deps.events.emit("warning", loss);
  }
}

/** Whether the call definitely wasn't executed, so it's safe to send to the next leader. */
function isNotReceived(error: unknown): boolean {
  return isKronError(error) && ["KRON_NOT_LEADER", "KRON_STOPPED", "KRON_UNREACHABLE"].includes(error.code);
}

/** Throws `KRON_STORE_UNUSABLE` if the database could lose committed changes in a crash. */
async function requireSafeCommits(database: Database): Promise<void> {
  const problem = (await findProblems(database)).find(({ name }) => name === "synchronous_commit");
  if (problem !== undefined) throw new KronError("KRON_STORE_UNUSABLE", problem.message, { hint: problem.hint });
}
