import { concurrency, createPayload, type Peer } from "../peers/peer.ts";
import { openPeer, peerRows } from "../peers/peers.ts";
import { callEach } from "../routes/route.ts";
import { timeMs, type Workload } from "../workload.ts";

/** These queues take about 1,500 single jobs a second, so they get the benefit of batches. */
const batchedRows = ["graphile-worker", "pg-boss"];
const batchSize = 50;
const smallCount = 40_000;
const largeCount = 12_000;

export const workload: Workload = {
  name: "steady",
  title: "Enqueuing and running at once",
  description: `As in a busy app, ${concurrency} callers enqueue jobs while a worker in the same process runs them, ${concurrency} at a time. The time is from the first enqueue to the last
handler, for ${smallCount.toLocaleString("en-US")} jobs of 2 KB, and then ${largeCount.toLocaleString("en-US")} of 10 KB, each after a warm-up of half as many.

Kron and BullMQ get one job in each call. Graphile Worker and pg-boss are far slower that way, so they get ${batchSize}. For the other ways of running Kron, see
[the routes](#every-way-of-running-kron).`,
  columns: { small: { title: "Jobs of 2 KB", unit: "/s" }, large: { title: "Jobs of 10 KB", unit: "/s" } },
  rows: peerRows("plainjob", "bunqueue"),
  async measure(row, context) {
    const peer = await openPeer(row, context);
    let onCall = (): void => undefined;
    await peer.work(async ({ items }) => {
      if (items === undefined) throw new Error("The payload has lost its items");
      onCall();
    });

    const run = (count: number, kilobytes: number): Promise<unknown> => {
      const handled = Promise.withResolvers<void>();
      let leftCount = count;
      onCall = () => void (--leftCount === 0 && handled.resolve());

      const enqueue = batchedRows.includes(row) ? enqueueInBatches : enqueueSingly;
      return Promise.all([enqueue(peer, count, kilobytes), handled.promise]);
    };
    const measureRate = async (count: number, kilobytes: number): Promise<number> => {
      await run(count / 2, kilobytes);
      return (count * 1_000) / (await timeMs(() => run(count, kilobytes)));
    };

    return {
      small: await measureRate(smallCount * context.scale, 2),
      large: await measureRate(largeCount * context.scale, 10),
    };
  },
};

function enqueueSingly(peer: Peer, count: number, kilobytes: number): Promise<void> {
  return callEach(count, concurrency, (number) => peer.add(createPayload(number, kilobytes)));
}

function enqueueInBatches(peer: Peer, count: number, kilobytes: number): Promise<void> {
  return callEach(count / batchSize, concurrency, (batch) =>
    peer.addMany(Array.from({ length: batchSize }, (_, i) => createPayload(batch * batchSize + i, kilobytes))),
  );
}
