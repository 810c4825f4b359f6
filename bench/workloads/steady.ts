import { concurrency, createPayload, type Peer } from "../peers/peer.ts";
import { openPeer, peerRows } from "../peers/peers.ts";
import type { Workload } from "../workload.ts";

/** How a queue's jobs are enqueued. */
interface Producers {
  readonly callerCount: number;
  readonly batchSize: number;
}

const singles: Producers = { callerCount: concurrency, batchSize: 1 };
/** More callers are slower, since they take the processors and connections that the worker needs. */
const batches: Producers = { callerCount: 4, batchSize: 250 };
/** These queues take about 1,000 single jobs a second, so they get the benefit of batches. */
const batchedRows = ["graphile-worker", "pg-boss"];

const small = { kilobytes: 2, warmUpMs: 3_000, durationMs: 4_000 };
const large = { kilobytes: 10, warmUpMs: 500, durationMs: 2_000 };

export const workload: Workload = {
  name: "steady",
  title: "Enqueuing and running at once",
  description: `As in a busy app, callers enqueue jobs while a worker in the same process runs them, ${concurrency} at a time. They enqueue 2 KB jobs for ${small.durationMs / 1_000} seconds, and
then 10 KB jobs for ${large.durationMs / 1_000}, each after a warm-up. The time is from the first enqueue to the last handler.

Kron and BullMQ have ${singles.callerCount} callers, with one job in each call. Graphile Worker and pg-boss are far slower that way, so they get the fastest way that we found:
${batches.callerCount} callers, with ${batches.batchSize} jobs in each call. For the other ways of running Kron, see [the routes](#every-way-of-running-kron).`,
  columns: { small: { title: "Jobs of 2 KB", unit: "/s" }, large: { title: "Jobs of 10 KB", unit: "/s" } },
  rows: peerRows("plainjob", "bunqueue"),
  async measure(row, context) {
    const peer = await openPeer(row, context);
    const producers = batchedRows.includes(row) ? batches : singles;
    let handledCount = 0;
    let onCall = (): void => undefined;
    await peer.work(async ({ items }) => {
      if (items === undefined) throw new Error("The payload has lost its items");
      handledCount += 1;
      onCall();
    });

    const measureRate = async (kilobytes: number, durationMs: number): Promise<number> => {
      const startMs = performance.now();
      handledCount = 0;
      const count = await enqueueUntil(startMs + durationMs * context.scale, peer, producers, kilobytes);
      await new Promise<void>((resolve) => {
        onCall = () => void (handledCount === count && resolve());
        onCall();
      });
      return (count * 1_000) / (performance.now() - startMs);
    };
    const warmUpAndMeasure = async ({ kilobytes, warmUpMs, durationMs }: typeof small): Promise<number> => {
      await measureRate(kilobytes, warmUpMs);
      return measureRate(kilobytes, durationMs);
    };

    return { small: await warmUpAndMeasure(small), large: await warmUpAndMeasure(large) };
  },
};

/** Resolves to the number of jobs, once they've all been acknowledged. */
async function enqueueUntil(endMs: number, peer: Peer, producers: Producers, kilobytes: number): Promise<number> {
  const { callerCount, batchSize } = producers;
  let count = 0;
  const nextPayload = () => createPayload(count++, kilobytes);
  const caller = async (): Promise<void> => {
    while (performance.now() < endMs)
      await (batchSize === 1 ? peer.add(nextPayload()) : peer.addMany(Array.from({ length: batchSize }, nextPayload)));
  };

  await Promise.all(Array.from({ length: callerCount }, caller));
  return count;
}
