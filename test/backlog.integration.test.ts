/** Back pressure works the same way in every deployment mode. */

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { join } from "node:path";
import { until } from "../scripts/harness/deadline.ts";
import { deploy, modes, skipReasonOf } from "./support/modes.ts";
import { codeOf, createKron } from "./support/runtimes.ts";
import type { Kron } from "./support/shipped.ts";
import { mountDisk } from "./support/small-disk.ts";
import { suite } from "./support/suite.ts";

const payload = "x".repeat(10_000);

async function fillAndDrain(kron: Kron): Promise<void> {
  const queue = kron.queue("upload");
  kron.task("upload", () => undefined);
  await queue.pause();
  await kron.schedule("yearly", { cron: "0 0 1 1 *", overlap: "allow", task: "upload" });
  await kron.enqueue("upload", payload, { id: "cancelled" });
  await kron.jobs.cancel("cancelled");

  const enqueue = (n: number) => kron.enqueue("upload", payload, { id: `job-${n}` });
  const codes = await Promise.all(Array.from({ length: 20 }, (_, n) => codeOf(() => enqueue(n))));
  assert.deepEqual(codes, [...Array(10).fill("none"), ...Array(10).fill("KRON_BACKLOG_FULL")]);

  for (const call of [
    () => kron.enqueueMany([{ task: "upload" }, { task: "upload", payload }]),
    () => kron.schedule("later", { after: "1h", task: "upload", payload }),
    () => kron.jobs.update("job-0", { payload: payload + payload }),
    () => kron.timers.trigger("yearly", { payload }),
    () => kron.jobs.retry("cancelled"),
  ]) {
    assert.strictEqual(await codeOf(call), "KRON_BACKLOG_FULL", String(call));
  }
  const retried = await kron.jobs.retryMany({ queue: "upload", state: "cancelled" });
  assert.deepEqual([retried.matchedCount, retried.changedCount], [1, 0]);
  assert.strictEqual((await enqueue(0)).isDuplicate, true);

  const findIssue = async () => (await kron.health()).issues.find(({ kind }) => kind === "backlog-limit");
  assert.strictEqual((await until(findIssue, "health reports the backlog")).severity, "critical");

  await queue.resume();
  for (let n = 0; n < 10; n++) assert.strictEqual((await kron.jobs.finished(`job-${n}`)).state, "completed");
  assert.strictEqual((await enqueue(10)).isDuplicate, false);
}

// `deploy` can't pass options to a supervisor or server, which host the same engine.
for (const mode of modes.filter((name) => !/supervised|server/.test(name))) {
  const test = suite(`a full backlog in ${mode} mode`);
  test.skipRest(skipReasonOf(mode));

  test("rejects new work by every route, and runs what it accepted", async () => {
    const { kron, close } = await deploy(mode, { maxBacklog: 101_000 });
    await fillAndDrain(kron).finally(close);
  });

  test.run();
}

const test = suite("a full backlog on a small disk");
const disk = mountDisk(64);
test.skipRest(disk === undefined ? "mounting a small disk requires root" : undefined);

test("rejects new work while there's still room to checkpoint, restart, and drain", async () => {
  const options = { dataDir: join(disk ?? "", ".kron"), profile: "edge" } as const;
  const producer = createKron(options);
  await producer.start();

  let count = 0;
  const enqueue = () => producer.enqueue("upload", randomBytes(100_000), { id: `job-${count}` });
  while ((await codeOf(enqueue)) === "none") count += 1;
  assert.ok(count > 0);
  assert.strictEqual(await codeOf(enqueue), "KRON_BACKLOG_FULL");
  await producer.checkpoint();
  await producer.shutdown();

  const consumer = createKron(options);
  consumer.task("upload", () => undefined);
  await consumer.start();
  for (let n = 0; n < count; n++) assert.strictEqual((await consumer.jobs.finished(`job-${n}`)).state, "completed");
  await consumer.checkpoint();
  await consumer.shutdown();
});

test.run();
