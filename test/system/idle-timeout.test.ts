/** Detecting that a process has stopped sending its once-a-second heartbeat. */

import * as assert from "uvu/assert";
import { IdleTimeout } from "../../src/system/waiting.ts";
import { VirtualClock } from "../../src/testing.ts";
import { suite } from "../support/suite.ts";

const test = suite("idle timeout");

function setUp() {
  const clock = new VirtualClock();
  const counts = { timeouts: 0 };
  const idleTimeout = new IdleTimeout(clock, 30_000, () => counts.timeouts++);
  return { clock, idleTimeout, counts };
}

test("stays quiet while messages arrive, and fires once after they stop", async () => {
  const { clock, idleTimeout, counts } = setUp();
  for (let second = 0; second < 120; second++) {
    idleTimeout.reset();
    await clock.advance(1_000);
  }
  await clock.advance(29_000);
  assert.is(counts.timeouts, 0);
  await clock.advance(120_000);
  assert.is(counts.timeouts, 1);
});

test("counts checks rather than elapsed time, so a suspended machine doesn't cause a timeout", () => {
  const wakes: (() => void)[] = [];
  const clock = new VirtualClock();
  clock.wakeAfter = (_delayMs, wake) => {
    wakes.push(wake);
    return () => undefined;
  };
  let timeouts = 0;
  const idleTimeout = new IdleTimeout(clock, 30_000, () => timeouts++);
  const check = () => wakes.pop()?.();
  for (let checks = 0; checks < 9; checks++) check();
  idleTimeout.reset();
  for (let checks = 0; checks < 10; checks++) check();
  assert.is(timeouts, 0);
  check();
  assert.is(timeouts, 1);
});

test("never fires after stop()", async () => {
  const { clock, idleTimeout, counts } = setUp();
  idleTimeout.stop();
  await clock.advance(120_000);
  assert.is(counts.timeouts, 0);
});

test.run();
