/**
 * An app, or a `Worker` if it's given a server's URL, for tests that kill or suspend it. Its one argument is its
 * options as JSON. It prints "ready", and shuts down gracefully on SIGTERM.
 */

import { Worker } from "../../src/client.ts";
import { startSharing } from "./share-directory.ts";
import { Kron, type KronOptions } from "./shipped.ts";

const {
  url,
  token,
  lease = "2s",
  ...options
} = JSON.parse(process.argv[2] as string) as KronOptions & {
  url?: string;
  token?: string;
  lease?: string;
};

if (url === undefined) {
  const kron = new Kron({ ...options, logger: false });
  for (const task of ["mail", "video"])
    kron.task(task, ({ payload }) => payload === "hang" && new Promise(() => undefined));
  await startSharing(kron, true);
} else {
  const worker = new Worker(url, { token, lease, logger: false });
  for (const task of ["mail", "video"]) worker.task(task, () => undefined);
  await worker.runOnce({ wait: 0 });
  void worker.run();
  process.once("SIGTERM", () => void worker.shutdown());
}
console.log("ready");
