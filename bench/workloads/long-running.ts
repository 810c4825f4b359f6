import { fill } from "../peers/peer.ts";
import { openPeer, peerRows } from "../peers/peers.ts";
import { formatNumber } from "../stats.ts";
import { measureDrain, rateColumns } from "../throughput.ts";
import type { Workload } from "../workload.ts";

const backlogCount = 20_000;
const earlierBacklogs = 5;

export const workload: Workload = {
  name: "long-running",
  title: `A drain after ${formatNumber(earlierBacklogs * backlogCount)} jobs`,
  description: `As in [2 KB payloads](#2-kb-payloads), a worker drains ${formatNumber(backlogCount)} jobs, but its process has already drained ${earlierBacklogs} such backlogs. By then, the
runtime has finished compiling, and each queue's storage has been used. Only the peers with the fastest drains take part.`,
  columns: { drain: rateColumns.drain },
  rows: peerRows("kron-postgres", "bullmq", "plainjob", "bunqueue"),
  async measure(row, context) {
    const peer = await openPeer(row, context);
    const count = backlogCount * context.scale;
    const drainBacklog = async (): Promise<number> => {
      await fill(peer, count, { kilobytes: 2 });
      return (await measureDrain(peer, count)).perSecond;
    };

    for (let backlog = 0; backlog < earlierBacklogs; backlog++) await drainBacklog();
    return { drain: await drainBacklog() };
  },
};
