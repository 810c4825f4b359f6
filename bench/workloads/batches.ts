import { setTimeout as sleep } from "node:timers/promises";
import { DrainMeter, type DrainResult } from "../drain-meter.ts";
import { fill } from "../peers/peer.ts";
import { openPeer } from "../peers/peers.ts";
import type { Workload } from "../workload.ts";

const maxMs = 10_000;

export const workload: Workload = {
  name: "batches",
  title: "Batches",
  description: `Throughput when draining 20,000 jobs with 2 KB payloads, from a cold start, in batches of 100. Each call reads its payloads and awaits a
10 ms timer. Four calls run at a time, so no queue can exceed 40,000 per second.`,
  columns: { rate: { title: "Jobs", unit: "/s" } },
  rows: { kron: "Kron", "kron-postgres": "Kron on PostgreSQL", "pg-boss": "pg-boss" },
  async measure(row, context) {
    const peer = await openPeer(row, context);
    if (peer.workInBatches === undefined) throw new Error(`${row} has no batches`);
    const count = 20_000 * context.scale;
    await fill(peer, count, { kilobytes: 2 });
    await peer.analyze?.();

    // As in `measureDrain`, the clock starts once the worker has.
    const meter = new DrainMeter();
    let drained: Promise<DrainResult> | undefined;
    await peer.workInBatches({ size: 100, concurrentCalls: 4 }, async (payloads) => {
      drained ??= meter.measure(count, maxMs);
      await sleep(10);
      for (const { items } of payloads) {
        if (items === undefined) throw new Error("The payload has lost its items");
        meter.onCall();
      }
    });

    drained ??= meter.measure(count, maxMs);
    return { rate: (await drained).perSecond };
  },
};
