import { peerRows } from "../peers/peers.ts";
import { warmAndCold } from "../throughput.ts";
import type { Workload } from "../workload.ts";

export const workload: Workload = {
  name: "payloads-10kb",
  title: "10 KB payloads",
  description: "The same method, with 3,000 jobs cold and 6,000 warm.",
  rows: peerRows("kron-postgres", "pg-boss", "plainjob", "bunqueue"),
  ...warmAndCold(10, 6_000),
};
