import { setTimeout as sleep } from "node:timers/promises";
import { openPeer, peerRows } from "../peers/peers.ts";
import { rssMb, type Workload } from "../workload.ts";

const settleMs = 15_000;
const idleMs = 30_000;

export const workload: Workload = {
  name: "idle",
  title: "An app with nothing to do",
  description: `An app starts a worker on empty storage, and gets no jobs. Startup is the time from launching Node.js until the worker has started, including
creating its tables. After ${settleMs / 1_000} seconds, we count for ${idleMs / 1_000} how often any of its threads wakes up, as voluntary context switches, and then take its RSS. None of
that includes Redis or PostgreSQL. The peers have the same settings as in the other workloads, which make pg-boss and plainjob poll more than by default.
The samples come from processes that start in turn, and then run side by side.`,
  columns: {
    start: { title: "Startup", unit: "ms" },
    memory: { title: "Memory", unit: "MB" },
    wakeUps: { title: "Wake-ups a minute", unit: "" },
  },
  rows: peerRows("bunqueue"),
  isMostlyIdle: true,
  async measure(row, context) {
    const peer = await openPeer(row, context);
    await peer.work(() => Promise.resolve());
    const start = performance.now();

    await sleep(settleMs * context.scale);
    const switchCount = process.resourceUsage().voluntaryContextSwitches;
    await sleep(idleMs * context.scale);
    const wakeUpCount = process.resourceUsage().voluntaryContextSwitches - switchCount;
    return { start, memory: rssMb(), wakeUps: (wakeUpCount * 60_000) / (idleMs * context.scale) };
  },
};
