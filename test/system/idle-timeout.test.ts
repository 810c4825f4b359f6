/** Detecting that a process has stopped sending its once-a-second heartbeat. */

import * as assert from "uvu/assert";
import { Silence } from "../../src/system/waiting.ts";
import { VirtualClock } from "../../src/testing.ts";
import { suite } from "../support/suite.ts";

const test = suite("idle timeout");

function listen() {
  const clock = new VirtualClock();
  const heard = { silences: 0 };
  const silence = new Silence(clock, 30_000, () => heard.silences++);
  return { clock, silence, heard };
}

test("stays quiet while messages arrive, and fires once after they stop", async () => {
  const { clock, silence, heard } = listen();
  for (let second = 0; second < 120; second++) {
    silence.noteMessage();
    await clock.advance(1_000);
  }
  await clock.advance(29_000);
  assert.is(heard.silences, 0);
  await clock.advance(120_000);
  assert.is(heard.silences, 1);
});

test("counts checks rather than elapsed time, so a suspended machine doesn't cause a timeout", () => {
  const wakes: (() => void)[] = [];
  const clock = new VirtualClock();
  clock.wakeAfter = (_delayMs, wake) => {
    wakes.push(wake);
    return () => undefined;
  };
  let silences = 0;
  const silence = new Silence(clock, 30_000, () => silences++);
  const look = () => wakes.pop()?.();
  for (let looks = 0; looks < 9; looks++) look();
  silence.noteMessage();
  for (let looks = 0; looks < 10; looks++) look();
  assert.is(silences, 0);
  look();
  assert.is(silences, 1);
});

test("never fires after stop()", async () => {
  const { clock, silence, heard } = listen();
  silence.stop();
  await clock.advance(120_000);
  assert.is(heard.silences, 0);
});

test.run();
