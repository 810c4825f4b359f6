import { peerRows } from "../peers/peers.ts";
import { createPayloadWorkload } from "./payloads-2kb.ts";

// To save time, this leaves out the queues that don't sync each job.
export const workload = createPayloadWorkload(10, 6_000, peerRows("bullmq-everysec", "plainjob", "bunqueue"));
