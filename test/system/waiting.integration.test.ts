import * as assert from "uvu/assert";
import { pollUntil, resolvesWithin } from "../../src/system/waiting.ts";
import { VirtualClock } from "../../src/testing.ts";
import { suite } from "../support/suite.ts";

const test = suite("waiting with a deadline");

/** Resolves after `ms`. */
const after = (clock: VirtualClock, ms: number): Promise<void> =>
  new Promise((resolve) => {
    clock.wakeAfter(ms, resolve);
  });

test("resolvesWithin() reports whether a promise resolves in time", async () => {
  for (const [durationMs, isInTime] of [
    [999, true],
    [1_001, false],
  ] as const) {
    const clock = new VirtualClock();
    const result = resolvesWithin(clock, after(clock, durationMs), 1_000);
    await clock.advance("2s");
    assert.is(await result, isInTime);
  }
});

test("resolvesWithin() allows time for pending results after an event loop stall past the deadline", async () => {
  for (const [durationMs, isInTime] of [
    [1_500, true],
    [2_500, false],
  ] as const) {
    const clock = new VirtualClock();
    const result = resolvesWithin(clock, after(clock, durationMs), 1_000);
    const monotonicMs = clock.monotonicMs.bind(clock);
    clock.monotonicMs = () => monotonicMs() + 30_000;
    await clock.advance("3s");
    assert.is(await result, isInTime);
  }
});

test("pollUntil() allows time for pending messages after an event loop stall past the deadline", async () => {
  for (const [durationMs, isInTime] of [
    [1_000, true],
    [2_000, false],
  ] as const) {
    const clock = new VirtualClock();
    let isDone = false;
    void after(clock, durationMs).then(() => {
      isDone = true;
    });
    const result = pollUntil(clock, () => isDone, 1_000);
    await clock.advance("500ms");
    const monotonicMs = clock.monotonicMs.bind(clock);
    clock.monotonicMs = () => monotonicMs() + 30_000;
    await clock.advance("3s");
    assert.is(await result, isInTime);
  }
});

test.run();
