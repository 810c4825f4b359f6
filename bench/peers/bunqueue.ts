import { join } from "node:path";
import { adapt, type BullMq } from "./bullmq.ts";
import type { OpenPeer } from "./peer.ts";

export const openBunqueue: OpenPeer = async ({ directory }, load) =>
  adapt(load<BullMq>("bunqueue/client"), { embedded: true, dataPath: join(directory, "jobs.db") });
