/** The method behind the throughput tables: enqueue a backlog, and then drain it. */

import { DrainMeter, type DrainResult } from "./drain-meter.ts";
import { concurrency, createPayload, fill, type Peer } from "./peers/peer.ts";
import { openPeer } from "./peers/peers.ts";
import { type Column, timeMs, type Workload } from "./workload.ts";

/** Some queues are so slow to take single jobs that they'd need minutes for a whole backlog. */
const maxSinglesMs = 1_000;
const oneCallerMs = 500;
/** These queues would add minutes to a run, so they get a quarter of the jobs. */
const shortRows = ["plainjob", "bunqueue"];

export const rateColumns = {
  enqueue: { title: "Enqueue", unit: "/s" },
  bulk: { title: "Bulk enqueue", unit: "/s" },
  drain: { title: "Drain", unit: "/s" },
  life: { title: "Whole life", unit: "/s" },
} satisfies Record<string, Column>;

/** Puts three backlogs through one process. The first is cold, and the last, which has `jobCount` jobs, is warm. */
export function warmAndCold(kilobytes: number, jobCount: number): Pick<Workload, "columns" | "measure"> {
  return {
    columns: {
      one: { title: "One caller's enqueues", unit: "/s", table: "Warm" },
      ...Object.fromEntries(Object.entries(rateColumns).map(([id, column]) => [id, { ...column, table: "Warm" }])),
      delay: { title: "Event loop delay, p99", unit: "ms", table: "Warm" },
      memory: { title: "Peak memory", unit: "MB", table: "Warm" },
      coldEnqueue: { ...rateColumns.enqueue, table: "Cold" },
      coldDrain: { ...rateColumns.drain, table: "Cold" },
      coldLife: { ...rateColumns.life, table: "Cold" },
    },
    async measure(row, context) {
      const peer = await openPeer(row, context);
      const isShort = shortRows.includes(row);
      const count = (isShort ? jobCount / 4 : jobCount) * context.scale;
      const cold = await measureBacklog(peer, kilobytes, count / 2);
      await measureBacklog(peer, kilobytes, count / 4);
      const warm = await measureBacklog(peer, kilobytes, count);

      const memory = isShort ? {} : { memory: process.resourceUsage().maxRSS / 1_024 };
      const one = await measureOneCaller(peer, kilobytes);
      return { one, ...warm, ...memory, coldEnqueue: cold.enqueue, coldDrain: cold.drain, coldLife: cold.life };
    },
  };
}

/** Enqueues up to three quarters of `count` jobs singly and the rest in bulk, and then drains them all. */
export async function measureBacklog(peer: Peer, kilobytes: number, count: number) {
  const endMs = performance.now() + maxSinglesMs;
  let singles = 0;
  const caller = async (): Promise<void> => {
    while (singles < 0.75 * count && performance.now() < endMs) await peer.add(createPayload(singles++, kilobytes));
  };
  const singlesMs = await timeMs(() => Promise.all(Array.from({ length: concurrency }, caller)));
  const bulkMs = await timeMs(() => fill(peer, count - singles, { kilobytes }));
  const { perSecond: drain, delayMs } = await measureDrain(peer, count);

  const enqueue = (singles * 1_000) / singlesMs;
  const bulk = ((count - singles) * 1_000) / bulkMs;
  return { enqueue, bulk, drain, life: 1 / (1 / Math.max(enqueue, bulk) + 1 / drain), delay: delayMs };
}

/** Resolves to enqueues per second. The jobs are left waiting. */
async function measureOneCaller(peer: Peer, kilobytes: number): Promise<number> {
  const startMs = performance.now();
  let count = 0;
  while (performance.now() - startMs < oneCallerMs) await peer.add(createPayload(count++, kilobytes));
  return (count * 1_000) / (performance.now() - startMs);
}

/** Starts a worker, and stops it after `count` jobs. */
export async function measureDrain(peer: Peer, count: number): Promise<DrainResult> {
  await peer.analyze?.();

  // The clock starts once the worker has, so that connecting doesn't count, but fetching the first batch does.
  const meter = new DrainMeter();
  let drained: Promise<DrainResult> | undefined;
  const stop = await peer.work(async ({ items }) => {
    if (items === undefined) throw new Error("The payload has lost its items");
    drained ??= meter.measure(count);
    meter.onCall();
  });

  drained ??= meter.measure(count);
  return drained.finally(stop);
}
