/** The largest payloads and results don't overflow any frame, entry, or queue, in any deployment mode. */

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { until } from "../scripts/harness/deadline.ts";
import { maxPayloadBytes, maxResultBytes } from "../src/core/model/payload.ts";
import { search } from "./support/inspect.ts";
import { deploy, skipReasonOf } from "./support/modes.ts";
import { codeOf } from "./support/runtimes.ts";
import type { Kron } from "./support/shipped.ts";
import { suite } from "./support/suite.ts";

const headerBytes = 16;
const payload = randomBytes(1_024)
  .toString("hex")
  .padEnd(maxPayloadBytes - headerBytes, "x");
const result = "r".repeat(maxResultBytes - headerBytes);
const ids = Array.from({ length: Number(process.env.KRON_ROUNDS ?? 24) }, (_, n) => `job-${n}`);

async function enqueueListDrainAndClear(kron: Kron): Promise<void> {
  const queue = kron.queue("large");
  kron.task("large", (run) => {
    if (run.attempt > 1) return `attempt ${run.attempt}`;
    return run.payload === payload ? result : "another payload";
  });
  await queue.pause();

  const enqueue = (id: string) => kron.enqueue("large", payload, { id });
  const codes = await Promise.all(ids.map((id) => codeOf(() => enqueue(id))));
  for (const [at, id] of ids.entries()) {
    if (codes[at] === "none") continue;
    assert.strictEqual(codes[at], "KRON_TOO_MANY_WRITES");
    assert.strictEqual((await enqueue(id)).isDuplicate, false);
  }

  assert.strictEqual(await kron.jobs.count(), ids.length);
  await Promise.all(ids.map(async (id) => assert.ok((await kron.jobs.get(id))?.payload === payload)));

  assert.strictEqual((await queue.clear()).changedCount, ids.length);
  assert.strictEqual((await kron.jobs.retryMany({ queue: "large", state: "cancelled" })).changedCount, ids.length);

  const finished = Promise.all(ids.map((id) => kron.jobs.finished(id)));
  await queue.resume();
  for (const run of await finished) assert.ok(run.result === result, JSON.stringify(run).slice(0, 500));
  assert.ok((await search(kron, "task:large")).items.length > 0);
  assert.strictEqual((await kron.jobs.history("job-0")).length, 2);
}

async function returnManyResults(kron: Kron): Promise<void> {
  let startedCount = 0;
  const jobs = Array.from({ length: 200 }, () => ({ task: "report" }));
  const allStarted = until(() => startedCount === jobs.length, "every job has started");
  kron.task("report", { concurrency: jobs.length }, async () => {
    startedCount += 1;
    await allStarted;
    return result;
  });

  const runs = await Promise.all((await kron.enqueueMany(jobs)).map((job) => job.finished()));

  assert.ok(runs.every((run) => run.result === result));
}

for (const mode of ["embedded", "attached", "postgres follower", "cluster follower"] as const) {
  const test = suite(`large values in ${mode} mode`, 300_000);
  test.skipRest(skipReasonOf(mode));

  test("a burst of the largest payloads can be listed, cleared, retried, and drained", async () => {
    const { kron, close } = await deploy(mode, { profile: "edge", snapshot: "auto" });
    await enqueueListDrainAndClear(kron).finally(close);
  });

  test("a burst of the largest results is recorded", async () => {
    const { kron, close } = await deploy(mode, { profile: "edge" });
    await returnManyResults(kron).finally(close);
  });

  test.run();
}
