/**
 * Lets a queue with a `concurrency` of 1 prefetch, and still start its jobs in exact order.
 *
 * Its prefetched jobs are always the front of its only lane. As soon as that stops being true, because another job
 * should go first or one of them is recalled, they all go back, and none is prefetched until they have. That only works
 * in the engine's own process, where a recall takes effect immediately.
 */

import type { Run } from "../../core/model/runs/run.ts";
import type { Lane, Lanes, Place, QueueState } from "./lanes.ts";
import type { Pool, Slot } from "./slot.ts";

/** A queue's prefetched jobs. */
interface Series {
  readonly pool: Pool;
  /** The last job's lane, which is dropped if that empties it. */
  readonly lane: Lane;
  /** The last job's place. */
  readonly place: Place;
  isRecalled: boolean;
}

export class SerialPrefetch {
  readonly #seriesByQueue = new Map<QueueState, Series>();
  readonly #recall: (pool: Pool) => void;

  /** `recall` sends all of a pool's prefetched jobs back to their lanes. */
  constructor(recall: (pool: Pool) => void) {
    this.#recall = recall;
  }

  /** Whether a lane's first job may be prefetched. */
  allows({ groupState: { queue, lanes } }: Lane): boolean {
    return queue.groups.size === 1 && lanes.length === 1 && this.#seriesOf(queue)?.isRecalled !== true;
  }

  /** Call before prefetching a lane's first job. */
  onPrefetching(pool: Pool, lane: Lane, place: Place): void {
    const { queue } = lane.groupState;
    // Forget the queues that have gone quiet.
    if (!this.#seriesByQueue.has(queue)) for (const other of this.#seriesByQueue.keys()) this.#seriesOf(other);

    this.#seriesByQueue.set(queue, { pool, lane, place, isRecalled: false });
  }

  /** Call when a job has been added to a lane. */
  onQueued(lanes: Lanes, lane: Lane, itemIndex: number, run: Run | undefined): void {
    const series = this.#seriesOf(lane.groupState.queue);
    if (series === undefined || series.isRecalled) return;

    const isSameLane = lane.groupState === series.lane.groupState && lane.route === series.lane.route;
    if (isSameLane && isBefore(series.place, lanes.placeOf(itemIndex, run))) return;

    // If this keeps happening, prefetching costs more than it saves.
    series.pool.maxDepth /= 2;
    this.#recallSeries(series);
  }

  /** Call when a prefetched job is recalled, so that the ones behind it don't overtake it. */
  onRecalled({ group, own }: Slot): void {
    const series = group && this.#seriesOf(group.queue);
    if (series !== undefined && series.pool === own && !series.isRecalled) this.#recallSeries(series);
  }

  #recallSeries(series: Series): void {
    series.isRecalled = true;
    this.#recall(series.pool);
  }

  #seriesOf(queue: QueueState): Series | undefined {
    const series = this.#seriesByQueue.size === 0 ? undefined : this.#seriesByQueue.get(queue);
    if (series === undefined || series.pool.prefetched > 0) return series;

    this.#seriesByQueue.delete(queue);
    return undefined;
  }
}

function isBefore(a: Place, b: Place): boolean {
  return (a.priority - b.priority || a.dueMs - b.dueMs || a.rank - b.rank) < 0;
}
