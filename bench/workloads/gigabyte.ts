import { createPayload, fill } from "../peers/peer.ts";
import { openPeer, syncedPeerRows } from "../peers/peers.ts";
import { readRedisInfo } from "../peers/services.ts";
import { rssMb, timeMs, type Workload } from "../workload.ts";
import { measureDrain } from "./payloads-2kb.ts";

const kilobytes = 10;
const drainMs = 3_000;

export const workload: Workload = {
  name: "gigabyte",
  title: "A 1 GB backlog",
  description: `One caller enqueues 1 GB of ${kilobytes} KB payloads, in batches of 1 MB. Memory is the RSS at that point, after a garbage collection in the app.
It leaves out PostgreSQL, and the operating system's file cache, which can hold the whole backlog. Then a worker starts, and we measure
its first ${drainMs / 1_000} seconds.`,
  columns: {
    fill: { title: "Bulk enqueue", unit: "/s" },
    drain: { title: "Drain", unit: "/s" },
    delay: { title: "Event loop delay while draining, p99", unit: "ms" },
    memory: { title: "App's memory", unit: "MB" },
    redis: { title: "Redis's memory", unit: "MB" },
  },
  rows: syncedPeerRows(),
  maxRounds: 3,
  budgetSeconds: 200,
  timeoutSeconds: 300,
  async measure(row, context) {
    const peer = await openPeer(row, context);
    const count = Math.ceil((1e9 * context.scale) / JSON.stringify(createPayload(0, kilobytes)).length);
    const fillMs = await timeMs(() => fill(peer, count, { kilobytes }));

    globalThis.gc?.();
    const memory = rssMb();
    const redis = readRedisInfo(context.redisPorts.always, "used_memory_rss") / 2 ** 20;

    const { perSecond, delayMs } = await measureDrain(peer, count, drainMs);
    return {
      fill: (count * 1_000) / fillMs,
      drain: perSecond,
      delay: delayMs,
      memory,
      ...(row === "bullmq" && { redis }),
    };
  },
};
