/**
 * Runs one release until its parent disconnects. The arguments are the release, and then a flag and a value that say
 * where Kron is.
 */

import { once } from "node:events";
import { quiet } from "../../scripts/harness/quiet.ts";
import { Worker } from "../../src/client.ts";
import { Kron } from "../support/shipped.ts";
import { define, type Release } from "./definitions.ts";

const [release, flag, location, token] = process.argv.slice(2) as [Release, string, string, string];
const options = { logger: quiet, concurrency: 500 };
const disconnected = once(process, "disconnect");

if (flag === "--server") {
  // A worker that has stopped still counts until its lease expires.
  const worker = new Worker(location, { ...options, token, lease: "10s" });
  define(worker as unknown as Kron, release);
  await Promise.all([worker.run(), disconnected.then(() => worker.shutdown())]);
} else {
  const kron = new Kron({ ...options, ...(flag === "--store" ? { store: location } : { dataDir: location }) });
  define(kron, release);
  await kron.start(flag === "--store" ? {} : { attach: true });
  await disconnected;
  await kron.shutdown();
}
