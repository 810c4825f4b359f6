/**
 * Chooses the process that executes a run of a callback or task: of those that have the function the one that can take
 * the most further runs, and this process among equals. An application takes runs from `ready` until `drain`.
 */

import type { KronError } from "../core/errors.ts";
import type { TaskLimit } from "../core/task-limit.ts";
import type { AttemptEnd, AttemptHandle, AttemptOrder, Processes, Runner } from "../ports.ts";
import type { RemoteRunner } from "./remote-runner.ts";
import type { TaskPlaces } from "./task-places.ts";

/** What an application offers when it is ready. */
export interface AppOffer {
  /** How many runs it takes at a time, in addition to those of the runtime; 0 if it shares the limit of its supervisor. */
  readonly concurrency: number;
  /** Whether it takes over from this runtime when that ends. */
  readonly isStandby: boolean;
}

/** An attached application. */
export interface AttachedApp {
  /** Different for each application that is attached. */
  readonly id: number;
  readonly pid: number | undefined;
  /** Whether its token is still valid; undefined if it needs none. */
  readonly isAllowed?: (() => boolean) | undefined;
  readonly remote: RemoteRunner;
  /** Timers whose callbacks it has: the slot of each, with its reference at registration. */
  readonly slots: Map<number, number>;
  /** The names of its tasks. */
  readonly tasks: Set<string>;
  readonly places: TaskPlaces;
  /** Runs that it will get when their start is in the log. */
  startingCount: number;
  /** Undefined while it takes no runs. */
  offer: AppOffer | undefined;
  isReady: boolean;
  isDraining: boolean;
  /** Called when its last run has ended. */
  readonly whenIdle: (() => void)[];
}

/** What `AppRunners` needs from its owner. */
export interface AppRunnersOptions {
  /** The functions of this process, if it can have any. */
  readonly own: Runner | undefined;
  /** How many runs this process takes at a time. */
  readonly concurrency: number;
  /** How many places attempts have in this process and the applications, or will have when their start is in the log. */
  readonly busyCount: () => number;
  /** Whether the timer in a slot has a callback. This process executes all other targets. */
  readonly isCallback: (slot: number) => boolean;
  /** The reference of the timer that is in a slot now. */
  readonly referenceOf: (slot: number) => number;
  /** The timer that is in a slot now. */
  readonly idOf: (slot: number) => string | undefined;
  /** Called when a process gained or lost the callbacks of these slots. Some may have been runnable, or not, before. */
  readonly onGained: (slots: readonly number[]) => void;
  readonly onLost: (slots: readonly number[]) => void;
  /** Called when processes have other tasks, or other limits. */
  readonly onTasks: () => void;
}

/** What is to be executed: a task, or the timer in a slot. */
type Wanted = string | number;

type Executor = AttachedApp | "this process";

/** A place for a run whose start is not in the log yet. */
interface Place {
  readonly wanted: Wanted;
  readonly executor: Executor;
  readonly free: (() => void) | undefined;
}

const none: readonly AttachedApp[] = [];

/** Executes callbacks and tasks in this process or in an attached application. */
export class AppRunners implements Runner {
  readonly #options: AppRunnersOptions;
  /** The functions of this process; undefined once it accepts no more runs. */
  #own: Runner | undefined;
  /** Whether this process takes only runs for which no other one has room, as it will leave the log to another one. */
  isLeaving = false;
  /** The oldest first. */
  readonly #places = new Set<Place>();
  /** Applications that take runs. */
  readonly #ready = new Set<AttachedApp>();
  /** Applications that take no more runs, and whose last ones take no places of others. */
  readonly #draining = new Set<AttachedApp>();
  /** By slot. */
  readonly #apps = new Map<number, AttachedApp[]>();
  /** Applications that take runs, by task. */
  readonly #appsByTask = new Map<string, AttachedApp[]>();

  constructor(options: AppRunnersOptions) {
    this.#options = options;
    this.#own = options.own;
  }

  /** This process accepts no more runs. */
  retire(): void {
    this.#own = undefined;
  }

  /** Whether another process takes over when this one ends. */
  get hasStandby(): boolean {
    return [...this.#ready].some(({ offer }) => offer?.isStandby);
  }

  /** The fencing tokens of the attempts in applications that take runs. */
  get remoteTokens(): readonly number[] {
    return [...this.#ready].flatMap(({ remote }) => remote.tokens);
  }

  /**
   * Notes that the application has a callback for the timer in `slot` with this reference. The caller informs the
   * engine.
   */
  register(app: AttachedApp, slot: number): void {
    app.slots.set(slot, this.#options.referenceOf(slot));
    const apps = this.#apps.get(slot);
    if (apps === undefined) this.#apps.set(slot, [app]);
    else if (!apps.includes(app)) apps.push(app);
  }

  /** Notes that the application can execute these tasks, within `limits`. */
  registerTasks(app: AttachedApp, names: readonly string[], limits: readonly TaskLimit[]): void {
    for (const name of names) {
      app.tasks.add(name);
      app.places.set(
        name,
        limits.find(([task]) => task === name),
      );
    }
    if (app.isReady) this.#offerTasks(app);
  }

  /** How many runs all processes together take at a time. */
  get concurrency(): number {
    let sum = this.#options.concurrency;
    // The scheduler asks several times for each run.
    if (this.#ready.size + this.#draining.size === 0) return sum;
    for (const { offer, slots, tasks } of this.#ready) {
      if (offer !== undefined && slots.size + tasks.size > 0) sum += offer.concurrency;
    }
    for (const { remote } of this.#draining) sum += remote.busyCount;
    return sum;
  }

  /** Tasks that can be executed now, by this process or an application. */
  get tasks(): readonly string[] {
    const own = this.#own?.tasks ?? [];
    return this.#appsByTask.size === 0 ? own : [...new Set([...own, ...this.#appsByTask.keys()])];
  }

  taskLimits(): readonly TaskLimit[] {
    const own = this.#own?.taskLimits?.() ?? [];
    if (this.#ready.size === 0) return own;
    // Each process has a limit for all its tasks, which `roomFor` knows.
    const shared = this.tasks.map((task) => [task, 0, 0, 0] as const);
    return [...own, ...shared, ...[...this.#ready].flatMap(({ places }) => places.limits)];
  }

  roomFor(wanted: Wanted): number {
    // The scheduler knows the limit of a single process.
    if (this.#ready.size === 0 && typeof wanted === "number") return Number.POSITIVE_INFINITY;
    let room = this.#ownRoomFor(wanted);
    for (const app of this.#appsWith(wanted)) room += roomFor(wanted, app);
    return room;
  }

  holdersOf(slot: number): string {
    const apps = this.#appsWith(slot).map(({ id }) => id);
    return [this.#hasOwn(slot), ...apps].join(" ");
  }

  processesOf(slot: number): Processes {
    const hasOwn = this.#hasOwn(slot);
    const apps = this.#appsWith(slot);
    const tokens = new Set(apps.flatMap(({ remote }) => remote.tokens));
    const remoteTokens = new Set([...this.#ready, ...this.#draining].flatMap(({ remote }) => remote.tokens));
    return {
      pids: [...(hasOwn ? [process.pid] : []), ...apps.flatMap(({ pid }) => pid ?? [])],
      executes: (token) => tokens.has(token) || (hasOwn && !remoteTokens.has(token)),
    };
  }

  reserve(wanted: Wanted): ((hasBegun: boolean) => void) | undefined {
    if (this.#ready.size === 0 && typeof wanted === "number") return undefined;
    const executor = this.#choose(wanted);
    if (executor === undefined) return undefined;
    const places = executor === "this process" ? this.#own : executor.places;
    const free = typeof wanted === "string" ? places?.reserve?.(wanted) : undefined;
    const place: Place = { wanted, executor, free: free && (() => free(false)) };
    this.#places.add(place);
    if (executor !== "this process") executor.startingCount += 1;
    return (hasBegun) => {
      // The attempt takes its place in this turn, unless the runtime is closing.
      if (hasBegun) queueMicrotask(() => this.#free(place));
      else this.#free(place);
    };
  }

  #free(place: Place): void {
    if (!this.#places.delete(place)) return;
    place.free?.();
    if (place.executor !== "this process") place.executor.startingCount -= 1;
  }

  /** Frees the place that was kept for a run, and returns whose it was. */
  #takePlace(wanted: Wanted): Executor | undefined {
    for (const place of this.#places) {
      if (place.wanted !== wanted) continue;
      this.#free(place);
      return place.executor;
    }
    return undefined;
  }

  #offerTasks(app: AttachedApp): void {
    for (const name of app.tasks) {
      const others = (this.#appsByTask.get(name) ?? []).filter((other) => other !== app);
      this.#appsByTask.set(name, [...others, app]);
    }
    this.#options.onTasks();
  }

  /** The application accepts no more runs. */
  #withdraw(app: AttachedApp): void {
    app.offer = undefined;
    this.#ready.delete(app);
    for (const name of app.tasks) dropFrom(this.#appsByTask, name, app);
    if (app.tasks.size > 0) this.#options.onTasks();
  }

  /** The application takes runs from now on. */
  ready(app: AttachedApp, offer: AppOffer): void {
    if (app.isReady) return;
    app.isReady = true;
    app.offer = offer;
    this.#ready.add(app);
    this.#offerTasks(app);
    this.#options.onGained([...app.slots.keys()].filter((slot) => this.canRun(slot)));
  }

  /** The application accepts no more runs. Resolves when its current runs have ended. */
  drain(app: AttachedApp): Promise<void> {
    if (!app.isDraining) {
      app.isDraining = true;
      // Instances of a supervisor share its places.
      if (app.offer !== undefined && app.offer.concurrency > 0) this.#draining.add(app);
      this.#withdraw(app);
      this.#tellLost(app);
    }
    if (app.remote.activeCount === 0) return Promise.resolve();
    return new Promise((resolve) => app.whenIdle.push(resolve));
  }

  /** Removes an application that has disconnected. Its attempts end as lost, with `error`. */
  remove(app: AttachedApp, error: KronError): void {
    for (const slot of app.slots.keys()) dropFrom(this.#apps, slot, app);
    this.#withdraw(app);
    this.#draining.delete(app);
    // Comes first, so that the application gets none of its lost attempts again.
    this.#tellLost(app);
    app.remote.lose(error);
    app.slots.clear();
    app.tasks.clear();
    settleIdle(app);
  }

  free(slot: number, reference: number): void {
    this.#own?.free?.(slot, reference);
    for (const app of this.#apps.get(slot) ?? none) {
      if (app.slots.get(slot) !== reference) continue;
      app.slots.delete(slot);
      dropFrom(this.#apps, slot, app);
      const id = this.#options.referenceOf(slot) === reference ? this.#options.idOf(slot) : undefined;
      if (id !== undefined) app.remote.free(id);
    }
  }

  canRun(slot: number): boolean {
    return this.#own?.canRun(slot) === true || this.#appsWith(slot).length > 0;
  }

  start(order: AttemptOrder, done: (end: AttemptEnd) => void): AttemptHandle {
    const { target, slot } = order;
    const wanted = target.kind === "task" ? target.task : slot;
    // A start that was decided before `retire` still has to happen.
    const { own } = this.#options;
    // No place was kept if this process was alone when the start was decided.
    const kept = this.#takePlace(wanted) ?? "this process";
    const isThere = kept === "this process" ? own !== undefined && has(own, wanted) : takesRuns(kept);
    const executor = isThere ? kept : this.#choose(wanted);
    if (executor === "this process" && own !== undefined) return own.start(order, done);
    if (typeof executor === "object" && executor.isAllowed?.() !== false) return this.startIn(executor, order, done);
    // The application began to shut down, disconnected or lost its token while the start was being written to the journal.
    done({
      kind: "lost",
      error: new Error("The process disconnected before it started the attempt"),
      hasNotBegun: true,
    });
    return { abort: () => undefined };
  }

  /** Starts an attempt in this application. */
  startIn(app: AttachedApp, order: AttemptOrder, done: (end: AttemptEnd) => void): AttemptHandle {
    const { target } = order;
    const ended = target.kind === "task" ? app.places.take(target.task, done) : done;
    return app.remote.start(order, (end) => {
      ended(end);
      settleIdle(app);
    });
  }

  /** The process that gets the next run; undefined if all that have the function are full. */
  #choose(wanted: Wanted): Executor | undefined {
    const app = freest(this.#appsWith(wanted).filter((one) => roomFor(wanted, one) > 0));
    if (this.#ownRoomFor(wanted) === 0) return app;
    const isFreer = app === undefined || (!this.isLeaving && this.#ownRoom() >= roomOf(app));
    return isFreer ? "this process" : app;
  }

  /** How many more runs this process can take. */
  #ownRoom(): number {
    const { concurrency, busyCount } = this.#options;
    if (this.#ready.size === 0) return Number.POSITIVE_INFINITY;
    let room = concurrency - busyCount();
    for (const { remote, startingCount } of this.#ready) room += remote.busyCount + startingCount;
    for (const { remote } of this.#draining) room += remote.busyCount;
    return room;
  }

  #ownRoomFor(wanted: Wanted): number {
    if (!this.#hasOwn(wanted)) return 0;
    const limit = typeof wanted === "string" ? this.#own?.roomFor?.(wanted) : undefined;
    return Math.max(0, Math.min(this.#ownRoom(), limit ?? Number.POSITIVE_INFINITY));
  }

  #hasOwn(wanted: Wanted): boolean {
    if (typeof wanted === "number" && !this.#options.isCallback(wanted)) return true;
    return this.#own !== undefined && has(this.#own, wanted);
  }

  /** The applications that have the function and take runs. */
  #appsWith(wanted: Wanted): readonly AttachedApp[] {
    if (typeof wanted === "string") return (this.#appsByTask.get(wanted) ?? []).filter(takesRuns);
    const apps = this.#apps.get(wanted);
    if (apps === undefined) return none;
    const reference = this.#options.referenceOf(wanted);
    return apps.filter((app) => takesRuns(app) && app.slots.get(wanted) === reference);
  }

  #tellLost(app: AttachedApp): void {
    this.#options.onLost([...app.slots.keys()].filter((slot) => !this.canRun(slot)));
  }
}

/** Removes an application from the list at `key`. */
function dropFrom<Key>(lists: Map<Key, AttachedApp[]>, key: Key, app: AttachedApp): void {
  const others = (lists.get(key) ?? []).filter((other) => other !== app);
  if (others.length === 0) lists.delete(key);
  else lists.set(key, others);
}

/** How many more runs the application can take; negative if it has more than it wants. */
function roomOf({ offer, remote, startingCount }: AttachedApp): number {
  return (offer?.concurrency ?? 0) - remote.busyCount - startingCount;
}

/** The same for runs of one function. */
function roomFor(wanted: Wanted, app: AttachedApp): number {
  const room = app.offer?.concurrency === 0 ? Number.POSITIVE_INFINITY : roomOf(app);
  return Math.max(0, Math.min(room, app.places.roomFor(wanted)));
}

function takesRuns({ offer, remote }: AttachedApp): boolean {
  return offer !== undefined && remote.isOpen;
}

function has(own: Runner, wanted: Wanted): boolean {
  return typeof wanted === "string" ? own.tasks?.includes(wanted) === true : own.canRun(wanted);
}

/** The application that can take the most further runs. */
function freest(apps: readonly AttachedApp[]): AttachedApp | undefined {
  let best: AttachedApp | undefined;
  for (const app of apps) if (best === undefined || roomOf(app) > roomOf(best)) best = app;
  return best;
}

function settleIdle({ remote, whenIdle }: AttachedApp): void {
  if (remote.activeCount === 0) for (const resolve of whenIdle.splice(0)) resolve();
}
