/** Puts the indexed jobs of a leaf zone in a list's order, and keeps the result for as long as the leaf lasts. */

import type { JobState } from "../../contract/results/job-views.ts";
import { isFinishedState } from "../../core/views/item-status.ts";
import type { Engine } from "../../engine/engine.ts";
import type { IndexedJobs } from "./indexed-jobs.ts";
import { comparePositions, finishedPosition, mixedPosition, type Position } from "./job-position.ts";
import type { ListOrder } from "./job-selection.ts";
import { type Bounds, type JobRange, zoneSize } from "./job-zone.ts";

export type PositionOf = (itemIndex: number) => Position;

/** Some of one leaf's jobs, in the order of a list that isn't reversed, at two bytes a job. */
export class SortedJobs {
  readonly #leafStart: number;
  readonly #distances: Uint16Array;

  constructor(leafStart: number, itemIndexes: readonly number[], positionOf: PositionOf) {
    const jobs = itemIndexes.map((itemIndex) => ({ distance: itemIndex % zoneSize, position: positionOf(itemIndex) }));
    jobs.sort((a, b) => comparePositions(a.position, b.position));
    this.#leafStart = leafStart;
    this.#distances = new Uint16Array(jobs.map(({ distance }) => distance));
  }

  get length(): number {
    return this.#distances.length;
  }

  itemIndexAt(at: number): number {
    return this.#leafStart + (this.#distances[at] as number);
  }
}

export class LeafOrders {
  readonly #jobs: IndexedJobs;
  readonly #forOneState = new WeakMap<JobRange, SortedJobs>();
  readonly #forSeveralStates = new WeakMap<JobRange, SortedJobs>();

  constructor(jobs: IndexedJobs) {
    this.#jobs = jobs;
  }

  isSorted(order: ListOrder, { range }: Bounds): boolean {
    return this.#cacheFor(order).has(range);
  }

  /** Returns a range's jobs. Its leaf must still be in the tree. */
  sort(engine: Engine, order: ListOrder, bounds: Bounds): SortedJobs {
    return this.#cacheFor(order).getOrInsertComputed(
      bounds.range,
      () => new SortedJobs(bounds.zone.from, this.list(engine, bounds), this.createPositions(engine, order)),
    );
  }

  /** Like `sort`, but by item index. */
  list(engine: Engine, { zone, range }: Bounds): number[] {
    const hasSeveral = zone.ranges.some((other) => other !== range && other.state === range.state);
    const priorityOf = createPriorities(engine);

    const itemIndexes: number[] = [];
    for (let itemIndex = zone.from; itemIndex < zone.to; itemIndex++) {
      if (this.#jobs.stateOf(itemIndex) !== range.state) continue;
      if (!hasSeveral || zone.rangeOf(range.state, priorityOf(itemIndex)) === range) itemIndexes.push(itemIndex);
    }
    return itemIndexes;
  }

  /** Returns a function that gives an indexed job's position. Don't keep it for long: see `createPriorities`. */
  createPositions(engine: Engine, { states }: ListOrder): PositionOf {
    const jobs = this.#jobs;
    const { lastRow } = engine.state.items;
    const priorityOf = createPriorities(engine);

    return (itemIndex) => {
      const state = jobs.stateOf(itemIndex) as JobState;
      if (isFinishedState(state)) return finishedPosition(lastRow.get(itemIndex));
      if (states.length > 1) return mixedPosition(jobs.rankOf(itemIndex), itemIndex);

      const priority = state === "waiting" ? priorityOf(itemIndex) : 0;
      return { tier: priority, placeMs: jobs.placeMsOf(itemIndex), rank: jobs.rankOf(itemIndex), itemIndex };
    };
  }

  #cacheFor({ states }: ListOrder): WeakMap<JobRange, SortedJobs> {
    return states.length > 1 ? this.#forSeveralStates : this.#forOneState;
  }
}

/** Returns a memoized `priorityOf`. Don't keep it for long, because definitions' numbers are reused. */
export function createPriorities({ state: { items }, scheduler }: Engine): (itemIndex: number) => number {
  const byDefinition = new Map<number, number>();
  return (itemIndex) => {
    const definition = items.definition.get(itemIndex);
    const known = byDefinition.get(definition);
    if (known !== undefined) return known;

    const priority = scheduler.router.priorityOf(itemIndex);
    byDefinition.set(definition, priority);
    return priority;
  };
}
