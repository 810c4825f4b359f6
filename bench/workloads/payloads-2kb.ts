import { concurrency, fill } from "../peers/peer.ts";
import { openPeer, peerRows } from "../peers/peers.ts";
import { formatNumber } from "../stats.ts";
import { rssMb, type Workload } from "../workload.ts";
import { DrainMeter, type DrainResult } from "./drain.ts";
import { measureEnqueue } from "./enqueue.ts";

const maxMs = 2_000;

export const workload = createPayloadWorkload(2, 20_000, peerRows());

/** Creates a workload that enqueues and then drains `jobCount` jobs of one size. */
export function createPayloadWorkload(kilobytes: number, jobCount: number, rows: Workload["rows"]): Workload {
  return {
    name: `payloads-${kilobytes}kb`,
    title: `${kilobytes} KB payloads`,
    description: `${concurrency} callers enqueue ${formatNumber(jobCount)} orders with about ${kilobytes} KB of JSON each. Then a worker drains them, with a handler that only
reads the payload. There's no warm-up, and we measure each phase for up to ${maxMs / 1_000} seconds. Any jobs not enqueued by then are added in bulk.`,
    columns: {
      enqueue: { title: "Enqueue", unit: "/s" },
      drain: { title: "Drain", unit: "/s" },
      delay: { title: "Event loop delay while draining, p99", unit: "ms" },
      memory: { title: "Memory", unit: "MB" },
    },
    rows,
    maxRounds: 3,
    budgetSeconds: 16 * Object.keys(rows).length,
    async measure(row, context) {
      const peer = await openPeer(row, context);
      const maxJobs = jobCount * context.scale;
      const enqueued = await measureEnqueue(peer, { callers: concurrency, maxMs, maxJobs, kilobytes });
      await fill(peer, maxJobs - enqueued.count, { kilobytes });

      // The clock starts once the worker has, so that analyzing tables doesn't count, but fetching the first batch
      // does.
      const meter = new DrainMeter();
      let drained: Promise<DrainResult> | undefined;
      await peer.work(async ({ items }) => {
        if (items === undefined) throw new Error("The payload has lost its items");
        drained ??= meter.measure(maxJobs, maxMs);
        meter.onCall();
      });
      drained ??= meter.measure(maxJobs, maxMs);

      const { perSecond, delayMs } = await drained;
      return { enqueue: enqueued.perSecond, drain: perSecond, delay: delayMs, memory: rssMb() };
    },
  };
}
