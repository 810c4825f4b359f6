import assert from "node:assert/strict";
import { createKron, freshDirectory } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("finished jobs that can't be evicted");

const payload = "x".repeat(1_000);
const backlogFull = { code: "KRON_BACKLOG_FULL" };

/** Starts an app that has room for one `payload`. */
async function start(dataDir = freshDirectory()) {
  const kron = createKron({ dataDir, maxBacklog: 1_500 });
  kron.task("mail", { retry: false }, (context) => assert.strictEqual(context.payload, payload));
  await kron.start();
  return kron;
}

test("a declared job keeps its room until it's removed, even after a restart", async () => {
  const dataDir = freshDirectory();
  await using first = await start(dataDir);
  await first.schedule("welcome", { task: "mail", after: 0, payload, declare: true });
  await first.jobs.finished("welcome");
  await assert.rejects(first.enqueue("mail", payload), backlogFull);
  await first.checkpoint();
  await first.shutdown();

  await using second = await start(dataDir);
  await assert.rejects(second.enqueue("mail", payload), backlogFull);
  await second.jobs.remove("welcome");
  await second.enqueue("mail", payload);
});

test("a dead job's edit keeps its room until the job has been retried", async () => {
  await using kron = await start();
  for (const id of ["a", "b"]) await (await kron.enqueue("mail", "wrong", { id })).finished();
  await kron.jobs.update("a", { payload });
  await assert.rejects(kron.jobs.update("b", { payload }), backlogFull);

  await kron.jobs.retry("a");
  await kron.jobs.finished("a");
  await kron.jobs.update("b", { payload });
});

test.run();
