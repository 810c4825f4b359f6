/** Enqueues jobs that each have their own task and options until Kron refuses, then does what visits all of them. */

import assert from "node:assert/strict";
import { quiet } from "../../scripts/harness/quiet.ts";
import { Kron } from "../support/shipped.ts";

const kron = new Kron({ dataDir: process.argv[2], logger: quiet });
await kron.start();

async function fill(): Promise<never> {
  let count = 0;
  const nextJob = () => ({ task: `task-${count}`, id: `job-${count++}`, after: "1d", expireAfter: 60_000 + count });
  for (;;) await kron.enqueueMany(Array.from({ length: 500 }, nextJob));
}

if (process.argv[3] === "fill") await assert.rejects(fill, { code: "KRON_BACKLOG_FULL" });

assert.strictEqual((await kron.jobs.get("job-2000"))?.state, "scheduled");
await kron.health();
await kron.checkpoint();
await kron.shutdown();
