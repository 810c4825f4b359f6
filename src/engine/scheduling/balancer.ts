/**
 * Chooses the process for a job: this one, or an attached app.
 *
 * The scheduler first picks a lane for all processes together, and only then a process for that lane. A job therefore
 * costs one pass over the routes and one over the processes, rather than a pass over every route of every process.
 */

import type { App } from "../apps/app.ts";
import type { Apps } from "../apps/apps.ts";
import type { QueueState } from "./lanes.ts";
import type { Pools } from "./slot.ts";
import type { Slots } from "./slots.ts";
import type { Executor, TaskRouter } from "./task-router.ts";

/** A process that has a route, with its pools for one queue. */
export interface Candidate extends Pools {
  readonly executor: Executor;
  /** Undefined for this process. */
  readonly app: App | undefined;
}

/** The processes that have a route, whether or not they have room. */
export interface Fleet {
  readonly candidates: readonly Candidate[];
  /** Equal for all fleets that draw on the same shared pools. Undefined if the queue stays out of any of them. */
  readonly sharedKey: string | undefined;
}

/** Valid for as long as `local`, `ready`, and `poolsVersion` are current. */
interface Index {
  readonly local: Executor;
  readonly ready: readonly App[];
  readonly poolsVersion: number;
  readonly anyProcess: Executor;
  readonly fleets: Map<QueueState, Map<string, Fleet>>;
}

/** Spreads jobs over the processes, for one leader's term. */
export class Balancer {
  readonly #apps: Apps;
  readonly #router: TaskRouter;
  readonly #slots: Slots;
  #index: Index | undefined;
  #localTurn = 0;
  #lastTurn = 0;

  constructor(apps: Apps, router: TaskRouter, slots: Slots) {
    this.#apps = apps;
    this.#router = router;
    this.#slots = slots;
  }

  /** A stand-in with every process's routes, for `Lanes.next`. */
  get anyProcess(): Executor {
    return this.#currentIndex().anyProcess;
  }

  fleetOf(route: string, queue: QueueState): Fleet {
    const { local, ready, fleets } = this.#currentIndex();
    const cached = fleets.get(queue)?.get(route);
    if (cached !== undefined) return cached;

    const candidates: Candidate[] = [];
    for (const app of [undefined, ...ready]) {
      const executor = app ?? local;
      if (app?.worker === 0 || !executor.routes.includes(route)) continue;
      const { own, shared } = this.#slots.poolsOf(queue, executor.worker);
      candidates.push({ executor, app, own, shared });
    }

    const isShared = candidates.every(({ shared }) => shared !== undefined);
    const sharedKey = isShared ? candidates.map(({ executor }) => executor.worker).join() : undefined;
    const fleet = { candidates, sharedKey };
    fleets.set(queue, (fleets.get(queue) ?? new Map<string, Fleet>()).set(route, fleet));
    return fleet;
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
    const { local } = this.#router;
    const { ready } = this.#apps.registry;
    const { poolsVersion } = this.#slots;
    const index = this.#index;
    if (index?.local === local && index.ready === ready && index.poolsVersion === poolsVersion) return index;

    const routes = [...new Set([local, ...ready].flatMap((executor) => executor.routes))];
    this.#index = { local, ready, poolsVersion, anyProcess: { worker: 0, routes }, fleets: new Map() };
    return this.#index;
  }
}

/** Negative if the pools hold more jobs than they have slots. */
export function freeCountOf({ own, shared }: Pools): number {
  return shared === undefined ? own.freeCount : Math.min(own.freeCount, shared.freeCount);
}
