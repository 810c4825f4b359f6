/** Calling a generator function doesn't run its body, so it must never pass for finished work. */

import assert from "node:assert/strict";
import { Worker } from "../../src/client.ts";
import { batch, Kron, type RunContext } from "../../src/index.ts";
import { createTestKron, runTask } from "../../src/testing.ts";
import { freshDirectory, noop, removeDirectories } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("generators");

const invalid = { code: "KRON_OPTION_INVALID" };

function* syncWork() {
  yield;
}

async function* asyncWork() {
  yield;
}

for (const work of [syncWork, asyncWork, asyncWork.bind(null)]) {
  test(`${work.name} is rejected wherever it's defined`, async () => {
    const kron = await createTestKron({ logger: false });
    const handler = work as never;

    for (const define of [
      () => kron.task("work", handler),
      () => kron.schedule("work", { every: "1h" }, handler),
      () => kron.schedule("work", { every: "1h", fn: handler }),
      () => batch({ size: 2 }, handler),
      () => new Worker("http://127.0.0.1:1", { token: "token" }).task("work", handler),
      () => new Kron({ middleware: [handler] }),
      () => new Kron({ dataDir: freshDirectory() }).start({ setup: handler }),
    ])
      await assert.rejects(async () => define(), invalid, String(define));
    await kron.shutdown();
  });
}

for (const work of [syncWork, asyncWork]) {
  test(`a job is dead at once if a wrapper only returns ${work.name}'s generator`, async () => {
    const kron = await createTestKron({
      logger: false,
      middleware: [({ task }, next) => (task === "middleware" ? work() : next().then(noop))],
    });
    const tasks = [
      kron.task("returns", () => work()),
      kron.task("resolves", async () => work()),
      kron.task("when", { retry: { when: () => true } }, () => work()),
      kron.task("middleware", noop),
      kron.task("step", ({ step }: RunContext) => step("work", work as () => unknown).catch(noop)),
      kron.task(
        "batch",
        batch({ size: 1 }, (jobs) => jobs.map(() => work())),
      ),
    ];

    for (const { name } of tasks) {
      const job = await kron.enqueue(name);
      await kron.clock.advance(0);
      assert.strictEqual((await job.get())?.state, "dead", name);
      await assert.rejects(job.result(), /generator/, name);
    }
    await assert.rejects(
      runTask(() => work(), null),
      invalid,
    );
    await kron.shutdown();
  });
}

test("any other iterator is only a result that can't be stored", async () => {
  const kron = await createTestKron({ logger: false });
  const job = await kron.task("work", () => new Map().keys()).enqueue();
  await kron.clock.advance(0);

  assert.strictEqual((await job.get())?.state, "completed");
  await kron.shutdown();
});

test.after(removeDirectories);

test.run();
