/**
 * Chooses the process for a job: this one, or an attached app.
 *
 * The scheduler first picks a lane for all processes together, and only then a process for that lane. A job therefore costs one pass over
 * the routes and one over the processes, rather than a pass over every route of every process.
 */

import type { App, Apps } from "../execution/apps.ts";
import type { QueueState } from "./lanes.ts";
import type { Pools, Slots } from "./slots.ts";
import type { Executor, TaskRouter } from "./task-router.ts";

/** A process that has a route, with its pools for one queue. */
export interface Candidate extends Pools {
  readonly executor: Executor;
  /** Undefined for this process. */
  readonly app: App | undefined;
}

/** Valid for as long as `local`, `ready`, and `poolsVersion` are current. */
interface Index {
  readonly local: Executor;
  readonly ready: readonly App[];
  readonly poolsVersion: number;
  readonly anyProcess: Executor;
  readonly candidates: Map<QueueState, Map<string, readonly Candidate[]>>;
}

/** Spreads jobs over the processes, for one leader's term. */
export class Balancer {
  readonly #apps: Apps;
  readonly #tasks: TaskRouter;
  readonly #slots: Slots;
  #index: Index | undefined;
  #localTurn = 0;
  #lastTurn = 0;

  constructor(apps: Apps, tasks: TaskRouter, slots: Slots) {
    this.#apps = apps;
    this.#tasks = tasks;
    this.#slots = slots;
  }

  /** A stand-in with every process's routes, for `Lanes.next`. */
  get anyProcess(): Executor {
    return this.#currentIndex().anyProcess;
  }

  /** Returns the processes that have a route, whether or not they have room. */
  candidatesFor(route: string, queue: QueueState): readonly Candidate[] {
    const { local, ready, candidates } = this.#currentIndex();
    const cached = candidates.get(queue)?.get(route);
    if (cached !== undefined) return cached;

    const found: Candidate[] = [];
    for (const app of [undefined, ...ready]) {
      const executor = app ?? local;
      if (app?.worker === 0 || !executor.routes.includes(route)) continue;
      const { own, shared } = this.#slots.poolsOf(queue, executor.worker);
      found.push({ executor, app, own, shared });
    }

    candidates.set(queue, (candidates.get(queue) ?? new Map<string, readonly Candidate[]>()).set(route, found));
    return found;
  }

  /** Returns the responsive, eligible candidate with the most free slots. Equally busy ones take turns. */
  leastBusy(candidates: readonly Candidate[], isEligible: (candidate: Candidate) => boolean): Candidate | undefined {
    let best: Candidate | undefined;
    for (const candidate of candidates) {
      if (best !== undefined && !this.#isLessBusy(candidate, best)) continue;
      if (isEligible(candidate) && this.isResponsive(candidate)) best = candidate;
    }
    return best;
  }

  /** See `Apps.isResponsive`. */
  isResponsive({ app }: Candidate): boolean {
    return app === undefined || this.#apps.isResponsive(app);
  }

  /** Moves a process to the back of the round-robin order. Call it when the process gets a job. */
  takeTurn({ app }: Candidate): void {
    this.#lastTurn += 1;
    if (app === undefined) this.#localTurn = this.#lastTurn;
    else app.turn = this.#lastTurn;
  }

  #isLessBusy(a: Candidate, b: Candidate): boolean {
    if (freeCountOf(a) !== freeCountOf(b)) return freeCountOf(a) > freeCountOf(b);
    // Apps that share this process's slots always have the same number free.
    if (a.app && b.app && a.app.busyCount !== b.app.busyCount) return a.app.busyCount < b.app.busyCount;
    return (a.app?.turn ?? this.#localTurn) < (b.app?.turn ?? this.#localTurn);
  }

  #currentIndex(): Index {
    const { local } = this.#tasks;
    const { ready } = this.#apps;
    const { poolsVersion } = this.#slots;
    const index = this.#index;
    if (index?.local === local && index.ready === ready && index.poolsVersion === poolsVersion) return index;

    const routes = [...new Set([local, ...ready].flatMap((executor) => executor.routes))];
    this.#index = { local, ready, poolsVersion, anyProcess: { worker: 0, routes }, candidates: new Map() };
    return this.#index;
  }
}

/** Negative if the pools hold more jobs than they have slots. */
export function freeCountOf({ own, shared }: Pools): number {
  return shared === undefined ? own.freeCount : Math.min(own.freeCount, shared.freeCount);
}
