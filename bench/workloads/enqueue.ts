import { createPayload, type Peer } from "../peers/peer.ts";
import { openPeer, peerRows } from "../peers/peers.ts";
import { timeMs, type Workload } from "../workload.ts";

export const workload: Workload = {
  name: "enqueue",
  title: "Enqueuing",
  description: `Each caller enqueues a job, waits for the acknowledgment, and repeats. After a warm-up, we measure for one second.
No worker is running. If the queue syncs each job, one caller waits for a sync every time, while 64 can share one.`,
  columns: {
    one: { title: "1 caller", unit: "/s" },
    many: { title: "64 callers", unit: "/s" },
  },
  rows: peerRows(),
  maxRounds: 3,
  budgetSeconds: 110,
  async measure(row, context) {
    const peer = await openPeer(row, context);
    const secondMs = 1_000 * context.scale;
    await enqueuePerSecond(peer, 64, 0.7 * secondMs);
    const many = await enqueuePerSecond(peer, 64, secondMs);
    await enqueuePerSecond(peer, 1, 0.2 * secondMs);
    return { many, one: await enqueuePerSecond(peer, 1, secondMs) };
  },
};

async function enqueuePerSecond(peer: Peer, callers: number, forMs: number): Promise<number> {
  const endMs = performance.now() + forMs;
  let count = 0;
  const caller = async (): Promise<void> => {
    while (performance.now() < endMs) await peer.add(createPayload(count++));
  };
  const durationMs = await timeMs(() => Promise.all(Array.from({ length: callers }, caller)));
  return (count * 1_000) / durationMs;
}
