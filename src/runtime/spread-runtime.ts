/**
 * The runtime of a process whose timers are in a database. Timers without a tenant are in one space. Those of tenants are in other spaces,
 * each with an engine in one of the processes, so more processes give tenants more throughput.
 *
 * A space is opened with the first call for one of its tenants, or once another process has used it. Without tenants there is none.
 */

import type { FinishedOptions, RunResult } from "../api/finished.ts";
import { type ImplementedName, tenantAsked } from "../api/implementations.ts";
import { type AnswerOf, type InputOf, metricsTimersDefault } from "../api/operations.ts";
import { changeInSpaces, copyPauses, type PauseSpace } from "../api/pause-spaces.ts";
import type { Metric } from "../api/results.ts";
import type { StoreSettings } from "../config/store-options.ts";
import { assert } from "../core/assert.ts";
import { KronError } from "../core/errors.ts";
import { type Tenant, tenantOf } from "../core/ids.ts";
import { isOneShot } from "../core/recurrence.ts";
import type { ScheduleResult } from "../engine/commands.ts";
import type { Registration } from "../engine/registration.ts";
import type { CancelWait, Clock } from "../ports.ts";
import { type Database, throwStoreError } from "../postgres/database.ts";
import { StoreClock } from "../postgres/store-clock.ts";
import { findProblems } from "../postgres/store-facts.ts";
import { StoreNode, twoApplicationsHint } from "../postgres/store-node.ts";
import { findSpaces, spaceOf, TenantShares } from "../postgres/tenant-shares.ts";
import type { Callback } from "../runners/callback-context.ts";
import { systemClock } from "../system/system.ts";
import { within } from "../system/waiting.ts";
import type { EmbeddedRuntimeParts } from "./embedded-runtime.ts";
import type { NamedFunction, Runtime, RuntimeFigures } from "./runtime.ts";
import { StoreRuntime } from "./store-runtime.ts";

/** The time between two checks of who owns which spaces. */
const checkMs = 2_000;
/** The same while there are no tenants. */
const idleCheckMs = 10_000;
/** How long a space may begin no runs before it is handed over. */
const restMsMax = 500;
/** The wait after a space could not be handed over because its runs take long. */
const busyMs = 30_000;
const leaveMsMax = 2_000;
/** How long a space that is opened waits for the pauses of the first one. */
const pausesMsMax = 5_000;
/** The time in which an application gives its callbacks. */
const startingMs = 60_000;

/** One of the processes that share a store. */
export class SpreadRuntime implements Runtime {
  readonly isFailed = false;
  readonly #main: StoreRuntime;
  readonly #node: StoreNode;
  readonly #store: StoreSettings;
  readonly #parts: EmbeddedRuntimeParts;
  readonly #clock: Clock = systemClock();
  readonly #tasks = new Map<string, NamedFunction>();
  readonly #opening = new Map<number, Promise<StoreRuntime>>();
  readonly #spaces = new Map<number, StoreRuntime>();
  readonly #tenantNodes = new Map<number, StoreNode>();
  /** Undefined with a virtual clock. */
  readonly #storeClock: StoreClock | undefined;
  /** The timers that this process has scheduled, while it starts beside others that may be another application. */
  #scheduled: Set<string> | undefined;
  #shares: TenantShares | undefined;
  #cancelCheck: CancelWait = () => undefined;
  #checking: Promise<void> | undefined;
  #giveFromMs = 0;
  #isReady = false;
  #isDraining = false;
  readonly #closing = new AbortController();

  private constructor(main: StoreRuntime, node: StoreNode, store: StoreSettings, parts: EmbeddedRuntimeParts) {
    this.#main = main;
    this.#node = node;
    this.#store = store;
    this.#parts = parts;
    this.#storeClock = parts.settings.clock instanceof StoreClock ? parts.settings.clock : undefined;
    if (main.hasEngine || store.application !== undefined) return;
    this.#scheduled = new Set();
    const forget = (): void => {
      this.#scheduled = undefined;
    };
    this.#clock.wakeAfter(startingMs, forget, false);
  }

  /** Opens the space of timers without a tenant. Rejects as `StoreNode.open` and `StoreRuntime.open` do. */
  static async open(store: StoreSettings, parts: EmbeddedRuntimeParts, signal: AbortSignal): Promise<SpreadRuntime> {
    const { settings } = parts;
    const { random, durability, logger } = settings;
    const node = await StoreNode.open(store, { clock: systemClock(), random, logger, signal });
    const { database } = node.space;
    const clock = settings.clock.onIdle === undefined ? new StoreClock(settings.clock, database, logger) : undefined;
    try {
      const check = async (): Promise<void> => {
        // A pooler may refuse transactions, which are otherwise needed only later.
        await database.transaction(() => Promise.resolve()).catch(throwStoreError);
        if (durability.kind !== "everysec") await requireSafeCommits(database);
        await clock?.measure();
        await node.openThreadPort();
      };
      await database.whenThere(check, signal);
      const own = { ...parts, settings: { ...settings, clock: clock ?? settings.clock } };
      return new SpreadRuntime(await StoreRuntime.open(node, own, signal), node, store, own);
    } catch (error) {
      clock?.close();
      await node.close();
      throw error;
    }
  }

  /** The private directory of this process. */
  get directory(): string {
    return this.#node.directory;
  }

  /** Whether this process runs the timers without a tenant. */
  get hasEngine(): boolean {
    return this.#main.hasEngine;
  }

  async ask<Name extends ImplementedName>(name: Name, input: InputOf<Name>): Promise<AnswerOf<Name>> {
    if (name === "runtime.metrics") return (await this.#metrics(input as InputOf<"runtime.metrics">)) as AnswerOf<Name>;
    if (name === "pause.list") return this.#main.ask(name, input);
    if (name === "tenant.list") {
      const lists = await Promise.all(this.#all.map((runtime) => runtime.ask("tenant.list", {})));
      return lists.flat().sort() as unknown as AnswerOf<Name>;
    }
    if (name !== "all.pause" && name !== "all.resume")
      return this.#in(tenantAsked(input), (space) => space.ask(name, input));
    const others = async () => (await this.#openUsed()).map(pauseSpace);
    return (await changeInSpaces(
      name,
      input as InputOf<"all.pause">,
      pauseSpace(this.#main),
      others,
    )) as AnswerOf<Name>;
  }

  /** Gives a space the pauses of the first one. It lacks them if it is new, or if a process ended while it paused all spaces. Never rejects. */
  async #copyPauses(runtime: StoreRuntime): Promise<void> {
    try {
      const present = await runtime.ask("pause.list", {});
      await copyPauses(pauseSpace(runtime), present, await this.#main.ask("pause.list", {}));
    } catch (err) {
      this.#parts.settings.logger.debug({ err }, "The pauses of tenants cannot be checked now");
    }
  }

  /** Opens the spaces of tenants that any process has used. */
  async #openUsed(): Promise<readonly StoreRuntime[]> {
    const [, ...used] = await findSpaces(this.#node.space.database, this.#store.schema);
    return Promise.all(used.map((id) => this.#space(id)));
  }

  /** Those of all spaces, one after another. They share the limit of timers. */
  async #metrics({ maxTimers = metricsTimersDefault }: InputOf<"runtime.metrics">): Promise<Metric[]> {
    const metrics: Metric[] = [];
    let left = maxTimers;
    for (const space of this.#all) {
      const own = await space.ask("runtime.metrics", { maxTimers: left });
      left -= own.find(({ name }) => name === "kron_timer_failing")?.samples.length ?? 0;
      metrics.push(...own);
    }
    return metrics;
  }

  async register(byTimer: ReadonlyMap<string, Callback>): Promise<void> {
    const byTenant = new Map<Tenant, Map<string, Callback>>();
    for (const [id, callback] of byTimer) {
      const tenant = tenantOf(id);
      byTenant.set(tenant, (byTenant.get(tenant) ?? new Map()).set(id, callback));
    }
    await Promise.all([...byTenant].map(([tenant, own]) => this.#in(tenant, (space) => space.register(own))));
  }

  task(name: string, task: NamedFunction): void {
    this.#tasks.set(name, task);
    for (const runtime of this.#all) runtime.task(name, task);
  }

  async schedule(registration: Registration, callback: Callback | undefined): Promise<ScheduleResult> {
    const { id, definition } = registration;
    const result = this.#in(tenantOf(id), (space) => space.schedule(this.#byStoreClock(registration), callback));
    if (callback === undefined || isOneShot(definition) || this.#scheduled?.has(id) !== false) return result;
    this.#scheduled.add(id);
    return result.then((answer) => {
      if (answer.action === "updated") this.#noteReplaced(id);
      return answer;
    });
  }

  #noteReplaced(timerId: string): void {
    if (this.#scheduled === undefined) return;
    this.#scheduled = undefined;
    const message = `This process has replaced the timer "${timerId}" of a running one. If it is no new version, two applications share the schema ${this.#store.schema}`;
    this.#parts.settings.logger.warn({ timerId, hint: twoApplicationsHint }, message);
  }

  enqueue(jobs: readonly Registration[], areIdsNew?: boolean): Promise<readonly ScheduleResult[]> {
    // All jobs of a call have the same tenant.
    return this.#in(tenantOf(jobs[0]?.id ?? ""), (space) =>
      space.enqueue(
        jobs.map((job) => this.#byStoreClock(job)),
        areIdsNew,
      ),
    );
  }

  /** The caller has read the clock of this machine. */
  #byStoreClock(registration: Registration): Registration {
    const aheadMs = this.#storeClock?.aheadMs ?? 0;
    return aheadMs === 0 ? registration : { ...registration, askedAtMs: registration.askedAtMs - aheadMs };
  }

  async finished(timerId: string, options: FinishedOptions): Promise<RunResult> {
    return this.#in(tenantOf(timerId), (space) => space.finished(timerId, options));
  }

  async checkpoint(): Promise<void> {
    await Promise.all(this.#all.map((runtime) => runtime.checkpoint()));
  }

  /** Those of all spaces together. */
  async figures(): Promise<RuntimeFigures> {
    const [main, ...others] = await Promise.all(this.#all.map((runtime) => runtime.figures()));
    assert(main !== undefined, "there is always a space for timers without a tenant");
    return others.reduce(
      (sum, one) => ({
        timers: sum.timers + one.timers,
        running: sum.running + one.running,
        concurrency: sum.concurrency,
        waiting: sum.waiting + one.waiting,
        due: sum.due + one.due,
        abandoned: sum.abandoned + one.abandoned,
        isWritable: sum.isWritable && one.isWritable,
      }),
      main,
    );
  }

  async ready(): Promise<void> {
    this.#isReady = true;
    await Promise.all(this.#all.map((runtime) => runtime.ready()));
    this.#checkIn(0);
  }

  noteListeners(): void {
    for (const runtime of this.#all) runtime.noteListeners();
  }

  /** All spaces stay open, as a run in one of them may make a call for another. */
  async drain(): Promise<void> {
    this.#isDraining = true;
    this.#cancelCheck();
    await Promise.all(this.#all.map((runtime) => runtime.drain()));
  }

  close(timeoutMs: number): Promise<void> {
    return this.#close((runtime) => runtime.close(timeoutMs));
  }

  closeNow(): Promise<void> {
    return this.#close((runtime) => runtime.closeNow());
  }

  async #close(end: (runtime: StoreRuntime) => Promise<void>): Promise<void> {
    this.#closing.abort();
    this.#cancelCheck();
    const ends = new Map<StoreRuntime, Promise<unknown>>();
    const endAll = (): void => {
      for (const runtime of this.#all) {
        if (!ends.has(runtime))
          ends.set(
            runtime,
            end(runtime).then(undefined, (error: unknown) => error),
          );
      }
    };
    // Comes before the wait for the check, which may wait until one of them is closing.
    endAll();
    await this.#checking;
    await Promise.allSettled(this.#opening.values());
    endAll();
    // If the database is away, the other processes soon notice it by themselves.
    const left = Promise.resolve(this.#shares?.leave()).catch(() => undefined);
    await within(this.#clock, left, leaveMsMax);
    const errors = await Promise.all(ends.values());
    this.#storeClock?.close();
    for (const node of [...this.#tenantNodes.values(), this.#node]) await node.close();
    for (const error of errors) if (error !== undefined) throw error;
  }

  get #all(): readonly StoreRuntime[] {
    return [this.#main, ...this.#spaces.values()];
  }

  /** Makes a call in the space of a tenant, at once if that is open. Throws `KRON_STOPPED`. */
  #in<Answer>(tenant: Tenant, call: (space: StoreRuntime) => Promise<Answer>): Promise<Answer> {
    const space = tenant === null ? this.#main : this.#space(spaceOf(tenant));
    return space instanceof Promise ? space.then(call) : call(space);
  }

  #space(id: number): StoreRuntime | Promise<StoreRuntime> {
    // While earlier calls wait for the opening, a later one must wait too.
    const open = this.#opening.get(id) ?? this.#spaces.get(id);
    if (open !== undefined) return open;
    if (this.#closing.signal.aborted) throw new KronError("KRON_STOPPED", "The runtime is shutting down");
    const opening = this.#open(id);
    const forget = (): void => void this.#opening.delete(id);
    // The waiting calls continue directly after `forget`, so no new call can overtake them.
    opening.then(forget, forget);
    this.#opening.set(id, opening);
    return opening;
  }

  async #open(id: number): Promise<StoreRuntime> {
    const { database, schema } = this.#node.space;
    const { random } = this.#parts.settings;
    const { signal } = this.#closing;
    this.#shares ??= new TenantShares(database, schema, random);
    const node = this.#tenantNodes.get(id) ?? this.#node.beside(id);
    this.#tenantNodes.set(id, node);
    const parts = { ...this.#parts, events: this.#parts.events.beside() };
    const holdInMs = (): number => this.#shares?.waitMs(this.#owned.length, id) ?? 0;
    const runtime = await StoreRuntime.open(node, parts, signal, holdInMs);
    if (runtime.hasEngine) await within(this.#clock, this.#copyPauses(runtime), pausesMsMax);
    this.#spaces.set(id, runtime);
    for (const [name, task] of this.#tasks) runtime.task(name, task);
    if (this.#isDraining) void runtime.drain();
    else if (this.#isReady) await runtime.ready();
    return runtime;
  }

  /** Spaces of tenants with an engine here. */
  get #owned(): readonly StoreRuntime[] {
    return [...this.#spaces.values()].filter(({ hasEngine }) => hasEngine);
  }

  #checkIn(ms: number): void {
    if (this.#isDraining || this.#closing.signal.aborted) return;
    this.#cancelCheck = this.#clock.wakeAfter(
      ms,
      () => {
        this.#checking = this.#check().finally(() => this.#checkIn(this.#spaces.size > 0 ? checkMs : idleCheckMs));
      },
      false,
    );
  }

  /** Opens spaces that others use, and hands over spaces above the share of this process. Never rejects. */
  async #check(): Promise<void> {
    try {
      await this.#openUsed();
      await this.#shares?.meet(this.#owned.length);
      while (!this.#closing.signal.aborted && this.#shares?.hasTooMany(this.#owned.length) && (await this.#giveOne())) {
        this.#shares.noteGiven();
      }
      await within(this.#clock, Promise.all(this.#owned.map((runtime) => this.#copyPauses(runtime))), checkMs);
    } catch (err) {
      this.#parts.settings.logger.debug({ err }, "The timers of tenants cannot be checked now");
    }
  }

  async #giveOne(): Promise<boolean> {
    for (const runtime of this.#owned) if (await runtime.handOver(0)) return true;
    if (this.#clock.monotonicMs() < this.#giveFromMs) return false;
    for (const runtime of this.#owned) if (await runtime.handOver(restMsMax)) return true;
    this.#giveFromMs = this.#clock.monotonicMs() + busyMs;
    return false;
  }
}

function pauseSpace(runtime: StoreRuntime): PauseSpace {
  return (name, input) => runtime.ask(name, input);
}

/** Throws `KRON_STORE_UNUSABLE` if the database may lose confirmed changes in a crash. */
async function requireSafeCommits(database: Database): Promise<void> {
  const problem = (await findProblems(database)).find(({ name }) => name === "synchronous_commit");
  if (problem !== undefined) throw new KronError("KRON_STORE_UNUSABLE", problem.message, { hint: problem.hint });
}
