import { setTimeout as sleep } from "node:timers/promises";
import { fill } from "../peers/peer.ts";
import { openPeer, peerRows } from "../peers/peers.ts";
import { rssMb, type Workload } from "../workload.ts";

export const workload: Workload = {
  name: "drain",
  title: "Draining a backlog",
  description: `50,000 jobs are waiting when the worker starts, with a concurrency of 64. At first, each handler awaits a 10 ms timer, as a
stand-in for I/O, so no queue can exceed 6,400 per second. Then handlers return immediately. We count handler calls, after a warm-up.
Memory is the app's RSS at the end, excluding Redis and PostgreSQL.`,
  columns: {
    empty: { title: "Empty jobs", unit: "/s" },
    io: { title: "10 ms jobs", unit: "/s" },
    memory: { title: "Memory", unit: "MB" },
  },
  rows: peerRows(),
  maxRounds: 3,
  budgetSeconds: 170,
  async measure(row, context) {
    const peer = await openPeer(row, context);
    const { scale } = context;
    await fill(peer, 50_000 * scale);
    let isEmpty = false;
    let onCall = (): void => undefined;
    /** Resolves to the rate of handler calls over the next `maxJobs`, or fewer if that takes longer than `maxMs`. */
    const perSecond = (maxJobs: number, maxMs: number) =>
      new Promise<number>((resolve) => {
        const startMs = performance.now();
        let count = 0;
        // Don't use a timer, because plainjob never yields to the event loop while it has work.
        onCall = () => {
          const durationMs = performance.now() - startMs;
          if (++count >= maxJobs * scale || durationMs > maxMs) resolve((count * 1_000) / durationMs);
        };
      });
    const started = perSecond(1, Number.POSITIVE_INFINITY);
    await peer.work(async () => {
      onCall();
      if (!isEmpty) await sleep(10);
    });
    await started;
    await perSecond(2_000, 400);
    const io = await perSecond(6_000, 1_200);
    isEmpty = true;
    await perSecond(10_000, 400);
    return { io, empty: await perSecond(25_000, 1_500), memory: rssMb() };
  },
};
