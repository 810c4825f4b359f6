import { equal } from "uvu/assert";
import { diskStallMs, watchSync } from "../../src/journal/watch-sync.ts";
import { suite } from "../support/suite.ts";
import { TestClock } from "./harness.ts";

const test = suite("watchSync");

function changesDuring(syncMs: number, clock = new TestClock()): boolean[] {
  const changes: boolean[] = [];
  const stopWatching = watchSync(clock, (isStalled) => changes.push(isStalled));
  clock.advance(syncMs);
  stopWatching();
  equal(clock.waitCount, 0);
  return changes;
}

test("reports a stall and its end once, and ignores a faster sync", () => {
  equal(changesDuring(diskStallMs - 1), []);
  equal(changesDuring(10 * diskStallMs), [true, false]);
});

test("doesn't mistake a blocked event loop for a stalled disk", () => {
  const blockedMs = 10 * diskStallMs;
  const clock = new TestClock();
  const wakeAfter = clock.wakeAfter.bind(clock);
  clock.wakeAfter = (delayMs, wake) => wakeAfter(Math.max(delayMs, blockedMs - clock.monotonicMs()), wake);

  equal(changesDuring(blockedMs, clock), []);
});

test.run();
