/**
 * The runtime of a process that shares a store with others. It has an engine while this process owns the log, and otherwise a connection to
 * the owner. When the owner changes, callbacks and tasks are registered again, and calls wait. Their attempts continue meanwhile, also those
 * of an owner that has lost the log, and also while the database is away.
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

/** Time after the lease for a new owner to load the state. */
const startMsMax = 20_000;
const pauseMs = 50;
const retryMs = 1_000;
/** How long after startup we assume that the application is still declaring its timers. */
const startupMs = 60_000;

/** A `wait` is a read that takes any time. A `single change` must not be sent again once it may have arrived. */
type CallKind = "read" | "wait" | "change" | "single change";

/** Makes a call of a runtime. `isRepeated`: it was tried before. */
type Make<Answer> = (runtime: Runtime, isRepeated: boolean) => Promise<Answer>;

/** One of the processes that share a store. */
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
  /** The pause of the calls that found no owner. They share it, and new calls join it, so that all keep their order. */
  #pausing: Promise<void> | undefined;
  readonly #readAhead: ReadAhead;
  /** Undefined with a virtual clock. */
  readonly #storeClock: StoreClock | undefined;
  /** IDs that this process has scheduled during startup. Set only while the leader might be a different application. */
  #startupTimerIds: Set<string> | undefined;
  // These calls can be repeated without a further effect, as jobs have ids.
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

  /** Connects to the database, then leads or joins the leader. Rejects as `StoreNode.open` and `leadOrJoin` do. */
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
    // The next owner must know whether the call was carried out.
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
    const message = `This process has replaced the timer "${timerId}" of a running one. If it is no new version, two applications share the schema ${this.#node.table.schema}`;
    this.#parts.settings.logger.warn({ timerId, hint: twoApplicationsHint }, message);
  }

  ask<Name extends ImplementedName>(name: Name, input: InputOf<Name>): Promise<AnswerOf<Name>> {
    const isOnce = takesRequestId(name);
    // The log remembers the id, so that the next owner knows whether the call was carried out.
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
    // While the database is away, this process goes on looking for an owner that records the ends of its attempts.
    if (this.#current === undefined) abandoned.push(...(await this.#attempts.finish(timeoutMs, () => true)));
    await this.#close(async (runtime) => {
      await runtime?.close(leftMs());
      // It may have lost the log meanwhile.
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

  /** The method `name` of the current runtime, for calls that may be repeated. */
  #relay<Name extends keyof Runtime>(name: Name, kind: CallKind = "read"): Runtime[Name] {
    type Calls = Record<Name, (...given: readonly unknown[]) => Promise<unknown>>;
    const call = (...given: readonly unknown[]) => this.#do((runtime) => (runtime as Calls)[name](...given), kind);
    return call as Runtime[Name];
  }

  /**
   * Executes a call as soon as there is an owner, and repeats it with the next one. A change that may have arrived, and got no answer,
   * rejects with `KRON_OUTCOME_UNKNOWN`, whatever later tries have found.
   */
  #do<Answer>(make: Make<Answer>, kind: CallKind): Promise<Answer> {
    const calledMs = this.#clock.monotonicMs();
    if (this.#pausing === undefined) return this.#try(make, kind, calledMs);
    return this.#pausing.then(() => this.#try(make, kind, calledMs));
  }

  /** The first try. It is not async, as thousands of calls may wait, and each garbage collection would copy their frames. */
  #try<Answer>(make: Make<Answer>, kind: CallKind, calledMs: number): Promise<Answer> {
    const repeat = (error: unknown): Promise<Answer> => this.#repeat(make, kind, calledMs, error);
    try {
      return make(this.#requireCurrent(), false).then(undefined, repeat);
    } catch (error) {
      return repeat(error);
    }
  }

  /** Tries again after each pause, until there is an answer or the time is over. A chain of promises would grow with each try. */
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
    // The waiting calls continue directly after this callback, so no new call can overtake them.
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
        // A process that shuts down takes the log only to record its last ends.
        await (this.#isClosing ? runtime.leave() : this.#move(runtime, successor.callbacks));
        return runtime;
      },
    });
  }

  /** Closes the engine here and joins another process, or takes the lead again if there is none. */
  #joinAgain(before: EmbeddedRuntime): void {
    const moving = this.#leave(before).finally(() => {
      // The next runtime may have lost the log at once.
      if (this.#moving === moving) this.#moving = undefined;
    });
    this.#moving = moving;
  }

  async #leave(before: EmbeddedRuntime): Promise<void> {
    const { logger } = this.#parts.settings;
    this.#current = undefined;
    await before.closeNow().catch((err: unknown) => logger.warn({ err }, "The runtime could not be closed properly"));
    // Pending `schedule` calls have been carried out.
    const { callbacks } = before;
    this.#remoteEvents.notePassed(before.appliedIndex);
    let isLogged = false;
    while (!this.#isClosing) {
      try {
        await this.#move(await this.#joinOrHold(), callbacks);
        return;
      } catch (err) {
        if (this.#isClosing) return;
        if (!isLogged) logger.warn({ err }, "The store cannot be used yet; Kron tries again until it can");
        isLogged = true;
        await pause(this.#clock, retryMs, this.#end);
      }
    }
  }

  /** Continues with another runtime, which is closed if that fails. */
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
    if (runtime instanceof EmbeddedRuntime) logger.warn({}, "This process runs the timers of the store now");
    await runtime.register(callbacks);
    for (const [name, task] of this.#tasks) runtime.task(name, task);
    this.#continueWith(runtime);
    // The caller of `drain` already waits for the runs, which began before this runtime.
    if (this.#isDraining) void runtime.drain();
    else if (this.#isReady) await runtime.ready();
  }

  /** Answers calls with `runtime`, until this process loses the log. It may have lost it while it read the state. */
  #continueWith(runtime: EmbeddedRuntime | Attached): void {
    this.#current = runtime;
    void this.#reportLoss();
    if (!(runtime instanceof EmbeddedRuntime)) return;
    this.#node.onDeposed((error) => {
      if (this.#current !== runtime || this.#isClosing) return;
      const { logger } = this.#parts.settings;
      logger.warn({ reason: error.message }, "This process no longer runs the timers, and joins the one that does");
      this.#joinAgain(runtime);
    });
  }

  async #reportLoss(): Promise<void> {
    // If the database is away again, the next change of the owner asks again.
    const loss = await this.#node.table.findLoss(this.hasEngine).catch(() => undefined);
    if (loss === undefined) return;
    const { code, hint, details, message } = loss;
    this.#parts.settings.logger.warn({ code, hint, ...details }, message);
    this.#parts.events.emit("warning", loss);
  }
}

/** Whether no owner has carried a call out, so that the next one may. */
function isNotReceived(error: unknown): boolean {
  return isKronError(error) && ["KRON_NOT_LEADER", "KRON_STOPPED", "KRON_UNREACHABLE"].includes(error.code);
}

/** Throws `KRON_STORE_UNUSABLE` if the database could lose committed changes in a crash. */
async function requireSafeCommits(database: Database): Promise<void> {
  const problem = (await findProblems(database)).find(({ name }) => name === "synchronous_commit");
  if (problem !== undefined) throw new KronError("KRON_STORE_UNUSABLE", problem.message, { hint: problem.hint });
}
