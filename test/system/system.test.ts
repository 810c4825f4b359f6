import { Worker } from "node:worker_threads";
import * as assert from "uvu/assert";
import { AssertionError } from "../../src/primitives/assert.ts";
import { maxWaitMs, systemClock, systemRandom, yieldToEventLoop } from "../../src/system/system.ts";
import { suite } from "../support/suite.ts";

const test = suite("system clock and randomness");

test("nowMs() returns wall-clock time in integer milliseconds", () => {
  const before = Date.now();
  const nowMs = systemClock().nowMs();
  assert.ok(Number.isInteger(nowMs) && nowMs >= before && nowMs <= Date.now());
});

test("monotonicMs() never decreases and has sub-millisecond precision", () => {
  const clock = systemClock();
  let last = clock.monotonicMs();
  let hasFraction = false;
  for (let n = 0; n < 1_000; n++) {
    const next = clock.monotonicMs();
    assert.ok(next >= last);
    hasFraction ||= !Number.isInteger(next);
    last = next;
  }
  assert.ok(hasFraction);
});

test("monotonicMs() is consistent across threads", async () => {
  const clock = systemClock();
  const url = JSON.stringify(new URL("../../src/system/system.js", import.meta.url).href);
  const beforeMs = clock.monotonicMs();
  const worker = new Worker(
    `import(${url}).then(({ systemClock }) => require("worker_threads").parentPort.postMessage(systemClock().monotonicMs()))`,
    { eval: true },
  );
  const workerMs = await new Promise<number>((resolve) => worker.on("message", resolve));
  const afterMs = clock.monotonicMs();
  await worker.terminate();
  // Allow for a small error, since each thread has to estimate its own clock's origin.
  assert.ok(beforeMs - 0.1 < workerMs && workerMs < afterMs + 0.1, `${beforeMs} < ${workerMs} < ${afterMs}`);
});

test("wakeAfter() fires once, and not early", async () => {
  const clock = systemClock();
  const startMs = clock.monotonicMs();
  let wakes = 0;
  await new Promise<void>((resolve) => {
    clock.wakeAfter(4.2, () => {
      wakes += 1;
      resolve();
    });
  });
  // Node's timers have millisecond resolution, so this can fire up to 1 ms early.
  assert.ok(clock.monotonicMs() - startMs >= 4);
  // A repeating timer would fire again before this one.
  await new Promise((resolve) => setTimeout(resolve, 20));
  assert.is(wakes, 1);
});

test("a wakeAfter() can be cancelled repeatedly, even after it fires", async () => {
  const clock = systemClock();
  let wakes = 0;
  const cancel = clock.wakeAfter(0, () => {
    wakes += 1;
  });
  cancel();
  cancel();
  await new Promise<void>((resolve) => {
    const cancelLate = clock.wakeAfter(5, () => {
      cancelLate();
      resolve();
    });
  });
  assert.is(wakes, 0);
});

test("wakeAfter() keeps the process alive by default", () => {
  const clock = systemClock();
  const timers = (): number => process.getActiveResourcesInfo().filter((name) => name === "Timeout").length;
  const before = timers();
  const cancels = [clock.wakeAfter(maxWaitMs, () => undefined, false)];
  assert.is(timers(), before);
  cancels.push(
    clock.wakeAfter(maxWaitMs, () => undefined, true),
    clock.wakeAfter(maxWaitMs, () => undefined),
  );
  assert.is(timers(), before + 2);
  for (const cancel of cancels) cancel();
  assert.is(timers(), before);
});

test("wakeAfter() rejects delays that setTimeout would mishandle", () => {
  for (const delayMs of [-1, Number.NaN, maxWaitMs + 1, Number.POSITIVE_INFINITY])
    assert.throws(
      () => systemClock().wakeAfter(delayMs, () => undefined),
      (error: unknown) => error instanceof AssertionError,
    );
});

test("bytes() returns fresh random bytes in their own buffer", () => {
  const random = systemRandom();
  const first = random.bytes(32);
  assert.is(first.length, 32);
  assert.is(first.buffer.byteLength, 32);
  assert.not.equal(first, random.bytes(32));
  assert.is(random.bytes(0).length, 0);
});

test("yieldToEventLoop() resolves after pending microtasks", async () => {
  const order: string[] = [];
  const turn = yieldToEventLoop().then(() => order.push("turn"));
  let chain = Promise.resolve();
  for (let n = 0; n < 100; n++) chain = chain.then(() => undefined);
  await Promise.all([turn, chain.then(() => order.push("promises"))]);
  assert.equal(order, ["promises", "turn"]);
});

test("small requests for random bytes never repeat", () => {
  const random = systemRandom();
  const seen = new Set<string>();
  for (let n = 0; n < 1_000; n++) {
    const bytes = random.bytes(n % 2 === 0 ? 12 : 8);
    assert.is(bytes.length, n % 2 === 0 ? 12 : 8);
    seen.add(Buffer.from(bytes.slice(0, 8)).toString("hex"));
  }
  assert.is(seen.size, 1_000);
});

test.run();
