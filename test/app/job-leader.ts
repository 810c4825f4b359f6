/**
 * A process that enqueues jobs and waits to be killed: `node job-leader.js DATA_DIR [once]`. It prints `enqueued` once
 * the jobs are durable. With `once`, it instead prints `started` when a job with no retries has started.
 */

import { Kron } from "../support/shipped.ts";

const kron = new Kron({ dataDir: String(process.argv[2]), snapshot: "file", concurrency: 1 });
const endless = (): Promise<void> => new Promise(() => undefined);
// The first job never finishes, so the others stay waiting.
kron.task("remind", endless);
await kron.start();
if (process.argv[3] === "once") {
  await kron.enqueue("once", undefined, { id: "charge" });
  kron.task("once", { retry: false }, () => {
    console.log("started");
    return endless();
  });
} else {
  const [first] = await kron.enqueueMany([
    { task: "remind", id: "ada", payload: { to: "ada" } },
    { task: "remind", id: "bob", payload: { to: "bob" } },
  ]);
  await kron.enqueue("remind", { to: "eve" }, { id: "eve" });
  await kron.schedule("kim", { task: "remind", after: "10ms", payload: { to: "kim" } });
  if (first?.isDuplicate === false) console.log("enqueued");
}
