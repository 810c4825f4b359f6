import assert from "node:assert/strict";
import { Timeline } from "../../src/engine/scheduling/timeline.ts";
import { Kron } from "../../src/index.ts";
import { createKron, freshDirectory, removeDirectories } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("starting with a large backlog");
const jobCount = 15_000;

test.after(removeDirectories);

test("start() queues the jobs over several turns of the event loop, and the most urgent one still goes first", async () => {
  const dataDir = freshDirectory();
  const producer = createKron({ dataDir });
  await producer.start();
  for (let first = 0; first < jobCount; first += 1_000)
    await producer.enqueueMany(Array.from({ length: 1_000 }, () => ({ task: "work" })));
  await producer.enqueue("work", undefined, { id: "urgent", priority: -1 });
  await producer.shutdown();

  const { arm } = Timeline.prototype;
  const countsByTurn: number[] = [];
  let count = 0;
  Timeline.prototype.arm = function (itemIndex) {
    if (count++ === 0) {
      // Use up the slice, however fast the machine is.
      for (const endMs = performance.now() + 3; performance.now() < endMs;);
      setImmediate(() => {
        countsByTurn.push(count);
        count = 0;
      });
    }
    arm.call(this, itemIndex);
  };

  // The bundle has a `Timeline` of its own.
  const kron = new Kron({ dataDir, logger: false });
  try {
    await kron.start();
  } finally {
    Timeline.prototype.arm = arm;
  }
  assert.ok(countsByTurn.reduce((sum, each) => sum + each, count) > jobCount);
  assert.ok(Math.max(count, ...countsByTurn) <= 1_000, String(countsByTurn));

  assert.equal(await new Promise((resolve) => kron.task("work", ({ jobId }) => resolve(jobId))), "urgent");
  await kron.shutdown();
});

test.run();
