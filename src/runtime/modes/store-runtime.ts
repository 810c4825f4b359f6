/**
 * The runtime for a process that shares a PostgreSQL store with others. It has an engine while this process is the leader, and a connection
 * to the leader otherwise. During a failover, calls wait, and callbacks and tasks are registered again. Attempts keep running throughout,
 * even on a deposed leader or while the database is unavailable.
 */

import type { AnswerOf } from "../../api/contract/operations.ts";
import { type InputOf, operations, takesRequestId } from "../../api/contract/operations.ts";
import type { ImplementedName } from "../../api/handlers/handlers.ts";
import type { StoreSettings } from "../../config/store-options.ts";
import { isOneShot } from "../../core/plan/recurrence.ts";
import type { ScheduleResult } from "../../engine/commands/commands.ts";
import type { Registration } from "../../engine/commands/registration.ts";
import type { Clock } from "../../ports.ts";
import { type Database, throwStoreError } from "../../postgres/database.ts";
import type { ReadAhead } from "../../postgres/standby.ts";
import { StoreClock } from "../../postgres/store-clock.ts";
import { StoreNode, twoApplicationsHint } from "../../postgres/store-node.ts";
import { findProblems } from "../../postgres/store-status.ts";
import { isKronError, isUnanswered, KronError, outcomeUnknown } from "../../primitives/errors.ts";
import type { Callback } from "../../runners/callback-context.ts";
import { randomId, systemClock } from "../../system/system.ts";
import { pause } from "../../system/waiting.ts";
import { AppAttempts } from "../attached/app-attempts.ts";
import { joinOrHold } from "../attached/attach-or-lead.ts";
import { AttachedEvents } from "../attached/remote-events.ts";
import { Attached, type Successor, withRequestId } from "../attached/remote-runtime.ts";
import { shutdownTimeout, stoppedEarly } from "../call-arguments.ts";
import { startLeaderHeartbeat } from "../heartbeat.ts";
import { EmbeddedRuntime, type EmbeddedRuntimeParts } from "../local/local-runtime.ts";
import type { NamedFunction, Runtime } from "../runtime.ts";

/** How long a new leader gets to load the state, on top of the lease period. */
const startMsMax = 20_000;
const pauseMs = 50;
const retryMs = 1_000;
/** How long after startup we assume that the application is still declaring its timers. */
const startupMs = 60_000;

/** A `wait` is a read that can take arbitrarily long. A `single change` isn't idempotent, so it's never resent once it may have arrived. */
type CallKind = "read" | "wait" | "change" | "single change";

/** Makes a call on a runtime. `isRepeated` is true for a retry. */
type Make<Answer> = (runtime: Runtime, isRepeated: boolean) => Promise<Answer>;

/** A `Runtime` that follows a store's leadership as it moves between processes. */
export class StoreRuntime implements Runtime {
  readonly isFailed = false;
  readonly #parts: EmbeddedRuntimeParts;
  readonly #node: StoreNode;
  readonly #clock: Clock = systemClock();
  readonly #tasks = new Map<string, NamedFunction>();
  readonly #remoteEvents: AttachedEvents;
  readonly #attempts: AppAttempts;
  #current: EmbeddedRuntime | Attached | undefined;
  #isReady = false;
  #isDraining = false;
  readonly #closing = new AbortController();
  /** Aborted when this runtime is closing. */
  readonly #end: AbortSignal;
  #moving: Promise<void> | undefined;
  /** The backoff for calls that found no leader. They all share it, including new calls, so that they stay in order. */
  #pausing: Promise<void> | undefined;
  readonly #readAhead: ReadAhead;
  /** Undefined with a virtual clock. */
  readonly #storeClock: StoreClock | undefined;
  /** IDs that this process has scheduled during startup. Set only while the leader might be a different application. */
  #startupTimerIds: Set<string> | undefined;
  // These calls are idempotent, so they're safe to retry.
  readonly register = this.#relay("register");
  readonly finished = this.#relay("finished", "wait");
  readonly checkpoint = this.#relay("checkpoint");
  readonly figures = this.#relay("figures");

  private constructor(node: StoreNode, parts: EmbeddedRuntimeParts, signal: AbortSignal) {
    this.#end = AbortSignal.any([signal, this.#closing.signal]);
    this.#node = node;
    this.#attempts = new AppAttempts(parts.settings);
    this.#parts = { ...parts, store: node, attempts: this.#attempts };
    this.#readAhead = node.offerToRead(parts.settings.logger);
    this.#storeClock = parts.settings.clock instanceof StoreClock ? parts.settings.clock : undefined;
    this.#remoteEvents = AttachedEvents.withLog(parts.events, parts.settings.logger, node.log);
  }

  /** Connects to the database, then leads or joins the leader. Rejects like `StoreNode.open` and `leadOrJoin`. */
  static async open(store: StoreSettings, parts: EmbeddedRuntimeParts, signal: AbortSignal): Promise<StoreRuntime> {
    const { settings } = parts;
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
      await database.whenThere(check, signal);
      const withClock = { ...parts, settings: { ...settings, clock: clock ?? settings.clock } };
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
  static async leadOrJoin(node: StoreNode, parts: EmbeddedRuntimeParts, signal: AbortSignal): Promise<StoreRuntime> {
    const runtime = new StoreRuntime(node, parts, signal);
    runtime.#continueWith(await runtime.#joinOrHold());
    return runtime;
  }

  /** This process's private temporary directory. */
  get directory(): string {
    return this.#node.directory;
  }

  get #isClosing(): boolean {
    return this.#end.aborted;
  }

  get hasEngine(): boolean {
    return this.#current?.hasEngine === true;
  }

  async schedule(registration: Registration, callback: Callback | undefined): Promise<ScheduleResult> {
    const { id, definition } = registration;
    const isDeclaration = callback !== undefined && !isOneShot(definition) && this.#startupTimerIds?.has(id) === false;
    if (isDeclaration) this.#startupTimerIds?.add(id);
    // The request ID lets the next leader tell whether the call already took effect.
    const call = withRequestId(this.#toDatabaseTime(registration), this.#parts.settings.random);
    const result = await this.#do((runtime) => runtime.schedule(call, callback), "change");
    if (isDeclaration && result.action === "updated") this.#warnOfReplacedTimer(id);
    return result;
  }

  enqueue(jobs: readonly Registration[], areIdsNew = false): Promise<readonly ScheduleResult[]> {
    const adjusted = jobs.map((job) => this.#toDatabaseTime(job));
    return this.#do((runtime, isRepeated) => runtime.enqueue(adjusted, areIdsNew && !isRepeated), "change");
  }

  /** The caller took its timestamp from this machine's clock. */
  #toDatabaseTime(registration: Registration): Registration {
    const aheadMs = this.#storeClock?.aheadMs ?? 0;
    return aheadMs === 0 ? registration : { ...registration, askedAtMs: registration.askedAtMs - aheadMs };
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
    this.#parts.settings.logger.warn({ timerId, hint: twoApplicationsHint }, message);
  }

  ask<Name extends ImplementedName>(name: Name, input: InputOf<Name>): Promise<AnswerOf<Name>> {
    const isOnce = takesRequestId(name);
    // The request ID is stored in the log, so the next leader can tell whether the call already took effect.
    const asked = isOnce ? { requestId: randomId(this.#parts.settings.random), ...input } : input;
    const change = isOnce ? "change" : "single change";
    return this.#do((runtime) => runtime.ask(name, asked), operations[name].kind === "change" ? change : "read");
  }

  task(name: string, task: NamedFunction): void {
    this.#tasks.set(name, task);
    this.#current?.task(name, task);
  }

  async ready(): Promise<void> {
    this.#isReady = true;
    await this.#do((runtime) => runtime.ready(), "read");
  }

  noteListeners(): void {
    this.#current?.noteListeners();
  }

  async drain(): Promise<void> {
    this.#isDraining = true;
    await this.#current?.drain();
    await this.#attempts.whenIdle();
  }

  async close(timeoutMs: number): Promise<void> {
    const endMs = this.#clock.monotonicMs() + timeoutMs;
    const leftMs = (): number => Math.max(0, endMs - this.#clock.monotonicMs());
    const abandoned: string[] = [];
    this.#isDraining = true;
    // If the database is unavailable, keep looking for a leader that can record our results.
    if (this.#current === undefined) abandoned.push(...(await this.#attempts.finish(timeoutMs, () => true)));
    await this.#close(async (runtime) => {
      await runtime?.close(leftMs());
      // This process may have been deposed in the meantime.
      abandoned.push(...(await this.#attempts.finish(leftMs(), () => false)));
    });
    if (abandoned.length > 0) throw shutdownTimeout(abandoned);
  }

  closeNow(): Promise<void> {
    return this.#close(async (runtime) => runtime?.closeNow());
  }

  async #close(end: (runtime: Runtime | undefined) => Promise<void>): Promise<void> {
    this.#closing.abort();
    try {
      await this.#moving;
      await end(this.#current);
    } finally {
      this.#attempts.leave();
      this.#storeClock?.close();
      await this.#node.close();
    }
  }

  /** Forwards the method `name` to the current runtime. Only for calls that are safe to retry. */
  #relay<Name extends keyof Runtime>(name: Name, kind: CallKind = "read"): Runtime[Name] {
    type Calls = Record<Name, (...given: readonly unknown[]) => Promise<unknown>>;
    const call = (...given: readonly unknown[]) => this.#do((runtime) => (runtime as Calls)[name](...given), kind);
    return call as Runtime[Name];
  }

  /**
   * Makes a call as soon as there's a leader, and retries it on the next leader if necessary. If we give up on a change that may have
   * arrived, rejects with `KRON_OUTCOME_UNKNOWN` instead of the last retry's error.
   */
  #do<Answer>(make: Make<Answer>, kind: CallKind): Promise<Answer> {
    const calledMs = this.#clock.monotonicMs();
    if (this.#pausing === undefined) return this.#try(make, kind, calledMs);
    return this.#pausing.then(() => this.#try(make, kind, calledMs));
  }

  /** The first try. Not async, because thousands of calls may be pending, and every garbage collection would copy their frames. */
  #try<Answer>(make: Make<Answer>, kind: CallKind, calledMs: number): Promise<Answer> {
    const repeat = (error: unknown): Promise<Answer> => this.#repeat(make, kind, calledMs, error);
    try {
      return make(this.#requireCurrent(), false).then(undefined, repeat);
    } catch (error) {
      return repeat(error);
    }
  }

  /** Retries until there's a response or time runs out. Uses a loop, because a promise chain would grow with every retry. */
  async #repeat<Answer>(make: Make<Answer>, kind: CallKind, calledMs: number, firstError: unknown): Promise<Answer> {
    const waitMsMax = this.#node.table.leaseMs + startMsMax;
    let [error, sinceMs, askedMs] = [firstError, calledMs, calledMs];
    let unknown: KronError | undefined;
    while (isUnanswered(error) || isNotReceived(error)) {
      if (isUnanswered(error) && kind.endsWith("change")) unknown ??= outcomeUnknown(error);
      const nowMs = this.#clock.monotonicMs();
      if (kind === "wait" && nowMs - askedMs > waitMsMax / 2) sinceMs = nowMs;
      const isLast =
        this.#isClosing ||
        (this.#isDraining && this.hasEngine && isKronError(error, "KRON_STOPPED")) ||
        (kind === "single change" && unknown !== undefined) ||
        nowMs - sinceMs > waitMsMax;
      if (isLast) throw unknown ?? (isKronError(error, "KRON_UNREACHABLE") ? this.#node.unreachable : error);
      await (this.#pausing ?? this.#pause());
      askedMs = this.#clock.monotonicMs();
      try {
        return await make(this.#requireCurrent(), true);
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

  #pause(): Promise<void> {
    this.#pausing = pause(this.#clock, pauseMs);
    // The waiting calls resume right after this callback, so no new call can overtake them.
    void this.#pausing.then(() => {
      this.#pausing = undefined;
    });
    return this.#pausing;
  }

  #joinOrHold(): Promise<EmbeddedRuntime | Attached> {
    const ways = { join: () => this.#join(), hold: () => this.#hold() };
    const { database, leaseMs } = this.#node.table;
    return database.whenThere(() => joinOrHold(ways, this.#end, leaseMs + startMsMax), this.#end);
  }

  async #hold(successor?: Successor): Promise<EmbeddedRuntime> {
    const waitMs = this.#readAhead.waitMs();
    if (waitMs > 0) await pause(this.#clock, waitMs, this.#end);
    if (this.#isClosing && this.#attempts.ends.length === 0) throw stoppedEarly();
    const { onReplay } = this.#remoteEvents;
    return EmbeddedRuntime.open(this.#node.directory, { ...this.#parts, successor, onReplay });
  }

  #join(): Promise<Attached> {
    const { settings, events } = this.#parts;
    return Attached.open("the store", {
      settings,
      events,
      remoteEvents: this.#remoteEvents,
      supervision: undefined,
      attempts: this.#attempts,
      dial: async () => {
        const { socket, ...route } = await this.#node.dial();
        return { socket, route: { kind: "store", ...route } };
      },
      takeOver: async (successor) => {
        const runtime = await this.#hold(successor);
        // A process that's shutting down only becomes the leader to record its final results.
        await (this.#isClosing ? runtime.leave() : this.#move(runtime, successor.callbacks));
        return runtime;
      },
    });
  }

  /** Closes the local engine, then attaches to the new leader, or leads again if there isn't one. */
  #joinAgain(before: EmbeddedRuntime): void {
    const moving = this.#leave(before).finally(() => {
      // The next runtime may have been deposed immediately, starting another switch.
      if (this.#moving === moving) this.#moving = undefined;
    });
    this.#moving = moving;
  }

  async #leave(before: EmbeddedRuntime): Promise<void> {
    const { logger } = this.#parts.settings;
    this.#current = undefined;
    await before.closeNow().catch((err: unknown) => logger.warn({ err }, "Failed to close the runtime cleanly"));
    // Read the callbacks after closing, once any pending `schedule` calls have been applied.
    const { callbacks } = before;
    this.#remoteEvents.notePassed(before.appliedIndex);
    let isLogged = false;
    while (!this.#isClosing) {
      try {
        await this.#move(await this.#joinOrHold(), callbacks);
        return;
      } catch (err) {
        if (this.#isClosing) return;
        if (!isLogged) logger.warn({ err }, "The store is unavailable. Kron will keep retrying");
        isLogged = true;
        await pause(this.#clock, retryMs, this.#end);
      }
    }
  }

  /** Switches to another runtime, and closes it if that fails. */
  async #move(runtime: EmbeddedRuntime | Attached, callbacks: ReadonlyMap<string, Callback>): Promise<void> {
    if (this.#isClosing) return runtime.closeNow();
    try {
      await this.#begin(runtime, callbacks);
    } catch (error) {
      this.#current = undefined;
      await runtime.closeNow().catch(() => undefined);
      throw error;
    }
  }

  async #begin(runtime: EmbeddedRuntime | Attached, callbacks: ReadonlyMap<string, Callback>): Promise<void> {
    const { logger } = this.#parts.settings;
    if (runtime instanceof EmbeddedRuntime) logger.warn({}, "This process is now the store's leader");
    await runtime.register(callbacks);
    for (const [name, task] of this.#tasks) runtime.task(name, task);
    this.#continueWith(runtime);
    // The caller of `drain` is already waiting for the runs, which predate this runtime.
    if (this.#isDraining) void runtime.drain();
    else if (this.#isReady) await runtime.ready();
  }

  /** Routes calls to `runtime` until this process is deposed, which may already have happened while it was loading the state. */
  #continueWith(runtime: EmbeddedRuntime | Attached): void {
    this.#current = runtime;
    void this.#reportLoss();
    if (!(runtime instanceof EmbeddedRuntime)) return;
    this.#node.onDeposed((error) => {
      if (this.#current !== runtime || this.#isClosing) return;
      const { logger } = this.#parts.settings;
      logger.warn({ reason: error.message }, "This process is no longer the leader, and is attaching to the new one");
      this.#joinAgain(runtime);
    });
  }

  async #reportLoss(): Promise<void> {
    // If the database is unavailable again, we'll check after the next failover.
    const loss = await this.#node.table.findLoss(this.hasEngine).catch(() => undefined);
    if (loss === undefined) return;
    const { code, hint, details, message } = loss;
    this.#parts.settings.logger.warn({ code, hint, ...details }, message);
    this.#parts.events.emit("warning", loss);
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
