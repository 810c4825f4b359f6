import { DrainMeter } from "../drain-meter.ts";
import { createPayload, type Peer } from "../peers/peer.ts";
import { openPeer } from "../peers/peers.ts";
import { callEach } from "../routes/route.ts";
import { formatNumber } from "../stats.ts";
import { measureDrain } from "../throughput.ts";
import { type Column, timeMs, type Workload } from "../workload.ts";

const priorityCount = 100;
const measuredCount = 5_000;
const backlogCounts = [10_000, 50_000];
const batchSize = 50;
const callerCount = 4;

export const workload: Workload = {
  name: "priorities",
  title: "A backlog with mixed priorities",
  description: `Jobs of 2 KB get one of ${priorityCount} priorities in turn, so they run in a different order than they're stored in. After a warm-up, a worker runs the most
urgent ${formatNumber(measuredCount)} of a backlog. It then runs as many again, while ${callerCount} callers enqueue as many in batches of ${batchSize}, some of which belong at the front.`,
  columns: Object.fromEntries(
    backlogCounts.flatMap((count): [string, Column][] => {
      const table = `${formatNumber(count)} waiting`;
      return [
        [`drain-${count}`, { title: "Drain", unit: "/s", table }],
        [`steady-${count}`, { title: "Enqueue and run at once", unit: "/s", table }],
      ];
    }),
  ),
  rows: {
    kron: "Kron",
    "kron-one-priority": "Kron, with one priority",
    bullmq: "BullMQ",
    "graphile-worker": "Graphile Worker",
  },
  async measure(row, context) {
    const isMixed = row !== "kron-one-priority";
    const peer = await openPeer(isMixed ? row : "kron", context);
    const count = measuredCount * context.scale;
    const enqueue = (jobCount: number) => enqueueInTurn(peer, jobCount, isMixed ? priorityCount : 1);

    await enqueue(count);
    await measureDrain(peer, count);

    const sample: Record<string, number> = {};
    let waitingCount = 0;
    for (const backlogCount of backlogCounts) {
      await enqueue(backlogCount * context.scale - waitingCount);
      sample[`drain-${backlogCount}`] = (await measureDrain(peer, count)).perSecond;
      sample[`steady-${backlogCount}`] = await measureSteady(peer, count, enqueue);
      waitingCount = backlogCount * context.scale - count;
    }
    return sample;
  },
};

function enqueueInTurn(peer: Peer, count: number, levelCount: number): Promise<void> {
  return callEach(count / batchSize, callerCount, async (batch) => {
    if (peer.addWithPriorities === undefined) throw new Error("This queue's adapter has no priorities");

    const numbers = Array.from({ length: batchSize }, (_, i) => batch * batchSize + i);
    // In BullMQ, 0 means that a job has no priority.
    await peer.addWithPriorities(
      numbers.map((n) => ({ payload: createPayload(n, 2), priority: 1 + (n % levelCount) })),
    );
  });
}

/** Resolves to jobs per second, until `count` have been enqueued and as many have run. */
async function measureSteady(peer: Peer, count: number, enqueue: (count: number) => Promise<void>): Promise<number> {
  const meter = new DrainMeter();
  const stop = await peer.work(async () => meter.onCall());
  const [{ perSecond }, enqueueMs] = await Promise.all([
    meter.measure(count).finally(stop),
    timeMs(() => enqueue(count)),
  ]);
  return Math.min(perSecond, (count * 1_000) / enqueueMs);
}
