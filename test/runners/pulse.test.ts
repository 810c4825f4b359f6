/** When a process that speaks every second is taken for frozen. */

import * as assert from "uvu/assert";
import { Pulse } from "../../src/runners/module-hosts.ts";
import { VirtualClock } from "../../src/testing.ts";
import { suite } from "../support/suite.ts";

const test = suite("runners/pulse");

function listen() {
  const clock = new VirtualClock();
  const heard = { silences: 0 };
  const pulse = new Pulse(clock, 30_000, () => heard.silences++);
  return { clock, pulse, heard };
}

test("a process that sends is alive, and one that is silent for long is reported once", async () => {
  const { clock, pulse, heard } = listen();
  for (let second = 0; second < 120; second++) {
    pulse.beat();
    await clock.advance(1_000);
  }
  await clock.advance(29_000);
  assert.is(heard.silences, 0);
  await clock.advance(120_000);
  assert.is(heard.silences, 1);
});

test("a look that comes an hour late is one look: the machine slept, or this process was held up", () => {
  const wakes: (() => void)[] = [];
  const clock = new VirtualClock();
  clock.wakeAfter = (_delayMs, wake) => {
    wakes.push(wake);
    return () => undefined;
  };
  let silences = 0;
  const pulse = new Pulse(clock, 30_000, () => silences++);
  const look = () => wakes.pop()?.();
  for (let looks = 0; looks < 6; looks++) look();
  pulse.beat();
  for (let looks = 0; looks < 6; looks++) look();
  assert.is(silences, 0);
  look();
  assert.is(silences, 1);
});

test("no callbacks are called after stop()", async () => {
  const { clock, pulse, heard } = listen();
  pulse.stop();
  await clock.advance(120_000);
  assert.is(heard.silences, 0);
});

test.run();
