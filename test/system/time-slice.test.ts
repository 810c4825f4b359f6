import assert from "node:assert/strict";
import { systemClock, yieldToEventLoop } from "../../src/system/system.ts";
import { BurstLimiter, TimeSlice } from "../../src/system/time-slice.ts";
import { suite } from "../support/suite.ts";

const test = suite("burst limiter");

test("starts a burst in order, a few operations per event loop iteration", async () => {
  const limiter = new BurstLimiter(2);
  const started: number[] = [];
  const run = (number: number) => limiter.run(async () => started.push(number));
  const all = Promise.all([1, 2, 3, 4, 5].map(run));
  assert.deepEqual(started, [1, 2]);
  await yieldToEventLoop();
  assert.deepEqual(started, [1, 2, 3, 4]);
  await all;
  await yieldToEventLoop();
  void run(6);
  assert.deepEqual(started, [1, 2, 3, 4, 5, 6]);
});

test("sliced operations don't all resume in the same iteration", async () => {
  let resumedCount = 0;
  const operations = Array.from({ length: 100 }, () => new TimeSlice(systemClock()).next().then(() => resumedCount++));

  await yieldToEventLoop();
  assert.ok(resumedCount < operations.length);
  await Promise.all(operations);
});

test.run();
