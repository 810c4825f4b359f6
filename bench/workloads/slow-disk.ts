import { createPayload } from "../peers/peer.ts";
import { openPeer, peerRows } from "../peers/peers.ts";
import { median } from "../stats.ts";
import { measureBacklog, rateColumns } from "../throughput.ts";
import { repeat, timeMs, type Workload } from "../workload.ts";

const syncDelayMs = 2;
const kilobytes = 2;

export const workload: Workload = {
  name: "slow-disk",
  title: "A slow disk",
  description: `A cold backlog of 6,000 jobs with 2 KB payloads, after 50 from a single caller. To emulate a cloud volume, a preloaded library adds ${syncDelayMs} ms to
every sync in the app, Redis, and PostgreSQL. plainjob's jobs can't share a sync, so it gets 1,500 to save time. bunqueue doesn't sync, so it's left out.`,
  columns: { one: { title: "One caller's enqueue", unit: "ms" }, ...rateColumns },
  rows: peerRows("pg-boss", "bunqueue"),
  syncDelayMs,
  async measure(row, context) {
    const peer = await openPeer(row, context);
    const durationsMs = await repeat(50, () => timeMs(() => peer.add(createPayload(0, kilobytes))));
    if (Math.min(...durationsMs) < syncDelayMs)
      throw new Error("A job was acknowledged without waiting for the slow disk");

    const count = (row === "plainjob" ? 1_500 : 6_000) * context.scale;
    return { one: median(durationsMs), ...(await measureBacklog(peer, kilobytes, count)) };
  },
};
