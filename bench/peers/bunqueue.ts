import { join } from "node:path";
import { openWithBullMqApi } from "./bullmq.ts";
import { concurrency, type OpenPeer } from "./peer.ts";

export const openBunqueue: OpenPeer = ({ directory }, load) =>
  openWithBullMqApi(load("bunqueue/client"), {
    embedded: true,
    dataPath: join(directory, "jobs.db"),
    defaultJobOptions: { durable: true },
    batchSize: concurrency,
  });
