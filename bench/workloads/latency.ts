import { setTimeout as sleep } from "node:timers/promises";
import { createPayload, fill, type Payload } from "../peers/peer.ts";
import { openPeer, peerRows } from "../peers/peers.ts";
import { quantile } from "../stats.ts";
import { repeat, sampleCount, timeMs, type Workload } from "../workload.ts";

export const workload: Workload = {
  name: "latency",
  title: "Latency",
  description: `**Idle** is the time from calling enqueue until the handler starts. **Burst** is how late the handlers start when 2,000 delayed jobs come due at
once. Graphile Worker polls for those, every 2 seconds by default, and plainjob polls for all jobs, every second.`,
  columns: {
    idle: { title: "Idle, p50", unit: "ms" },
    burst: { title: "Burst, p99", unit: "ms" },
  },
  rows: peerRows("pg-boss"),
  async measure(row, context) {
    const peer = await openPeer(row, context);
    const [burstSize, idleCount] = [2_000 * context.scale, 30 * context.scale];
    let onCall: (payload: Payload) => void;
    /** Resolves to `delayMs` for each of the next `count` handler calls. */
    const collect = (count: number, delayMs: (payload: Payload) => number) =>
      new Promise<number[]>((resolve) => {
        const delaysMs: number[] = [];
        onCall = (payload) => delaysMs.push(delayMs(payload)) === count && resolve(delaysMs);
      });

    const warmedUp = collect(burstSize, () => 0);
    const fillMs = await timeMs(() => fill(peer, burstSize));
    await peer.work(async (payload) => onCall(payload));
    await warmedUp;
    await sleep(100);

    return repeat(sampleCount, async () => {
      const enqueuedAtMs: number[] = [];
      const idle = collect(idleCount, ({ number }) => performance.now() - (enqueuedAtMs[number] as number));
      for (let number = 0; number < idleCount; number++) {
        enqueuedAtMs.push(performance.now());
        await Promise.all([peer.add(createPayload(number)), sleep(10)]);
      }
      const idleMs = await idle;

      const dueMs = Date.now() + Math.ceil(500 + fillMs);
      const burst = collect(burstSize, () => Date.now() - dueMs);
      await fill(peer, burstSize, { dueMs });
      if (Date.now() > dueMs) throw new Error("The jobs came due before they had all been enqueued");
      return { idle: quantile(idleMs, 0.5), burst: quantile(await burst, 0.99) };
    });
  },
};
