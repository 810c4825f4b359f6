/** Reads a queue's slots, how many are in use, and what's holding it up, all from the scheduler. */

import type { LimitUsage } from "../../contract/results/queue-load.ts";
import type { QueueView } from "../../contract/schemas/queue-schemas.ts";
import type { QueueOverride } from "../../core/policy/queue.ts";
import type { Delay } from "../../core/views/delay.ts";
import type { Engine } from "../../engine/engine.ts";
import { increment } from "../../primitives/maps.ts";
import type { TaskCounts } from "./job-counts.ts";

interface ServedQueue extends Pick<QueueView, "tenant" | "tasks" | "limits"> {
  /** The worker numbers of its processes. */
  readonly workers: ReadonlySet<number>;
  readonly batchSize: number | undefined;
}

const maxDelays = 10;

/** Returns the distinct delays of the tasks that have waiting jobs. */
export function delaysOfQueue({ scheduler }: Engine, counts: readonly TaskCounts[]): Delay[] {
  const delays = new Map<string, Delay>();
  for (const { task, tenant, waiting } of counts) {
    if (waiting.size === 0) continue;

    // A rate's end is read from two clocks, so it can differ from one task to the next.
    for (const delay of scheduler.delays.ofTask(task, tenant))
      delays.set(JSON.stringify({ ...delay, untilMs: undefined }), delay);
    if (delays.size >= maxDelays) break;
  }
  return [...delays.values()].slice(0, maxDelays);
}

export function viewSlots({ scheduler }: Engine, queue: ServedQueue): Pick<QueueView, "slots" | "sharedSlots"> {
  const { tenant, tasks, workers, limits, batchSize = 1 } = queue;
  const [task] = tasks;
  const pools = task === undefined ? [] : Array.from(workers, (worker) => scheduler.poolsOf(task, tenant, worker));

  const processSlots = pools.reduce((sum, { own, shared }) => sum + Math.min(own.limit, shared?.limit ?? own.limit), 0);
  const hasMaximum = limits.globalConcurrency !== undefined || pools.every(({ own }) => Number.isFinite(own.limit));
  const sharedSlots = pools.reduce((max, { shared }) => Math.max(max, shared?.limit ?? 0), 0);
  return {
    ...(hasMaximum && { slots: batchSize * Math.min(processSlots, limits.globalConcurrency ?? processSlots) }),
    ...(sharedSlots > 0 && Number.isFinite(sharedSlots) && { sharedSlots }),
  };
}

/** A shared queue's limits count every tenant's attempts. `overrides` has the limits of single groups. */
export function limitUsageOf(
  { scheduler, queues }: Engine,
  { tenant, name, tasks: [task = name] }: QueueView,
  overrides: ReadonlyMap<string, QueueOverride> | undefined,
): LimitUsage {
  const { key, batch } = queues.of(task, tenant);
  const byWorker = new Map<number, number>();
  const byGroup = new Map<string, number>();
  for (const { group, address, worker, isCounted, isPrefetched } of scheduler.slots.values()) {
    if (group?.queue.config.key !== key || !isCounted || isPrefetched) continue;

    increment(byWorker, worker);
    const hasOwnLimit = overrides?.get(address.group ?? "")?.limits.groupConcurrency !== undefined;
    if (!hasOwnLimit && (tenant === null || address.tenant === tenant)) increment(byGroup, group.key);
  }

  const workers = scheduler.router.workersFor({ route: task, tenant, group: undefined, isNotification: false });
  const shared = workers.flatMap((worker) => scheduler.poolsOf(task, tenant, worker).shared ?? []);
  return {
    concurrency: maxOf(byWorker.values()),
    globalConcurrency: byWorker.values().reduce((sum, count) => sum + count, 0),
    groupConcurrency: maxOf(byGroup.values()),
    isBatched: batch !== undefined,
    ...(tenant === null && { sharedSlots: maxOf(shared.map(({ used, prefetched }) => used - prefetched)) }),
  };
}

function maxOf(counts: Iterable<number>): number {
  return [...counts].reduce((max, count) => Math.max(max, count), 0);
}
