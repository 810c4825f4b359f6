import * as assert from "uvu/assert";
import type { ScheduleOptions } from "../../../src/core/options/timer-options.ts";
import { EngineRig, type Work } from "../../support/engine-rig.ts";
import { suite } from "../../support/suite.ts";

const test = suite("interruptions");

test("a run interrupted by deploys restarts immediately every time", async () => {
  const rig = new EngineRig();
  const attempts: number[] = [];
  const callback = ({ attempt, signal }: Parameters<Work["run"]>[0]): Promise<void> => {
    attempts.push(attempt);
    return new Promise((_, reject) => signal.addEventListener("abort", () => reject(signal.reason as Error)));
  };
  for (let deployment = 1; deployment <= 6; deployment++) {
    await rig.declare("import", { after: 0, retry: { maxAttempts: 1, maxInterruptions: 1 } }, callback);
    await rig.clock.advance("1s");
    assert.is(rig.view("import").state, "running", `after deployment ${deployment}`);
    rig.engine.dispatcher.abortAll();
    rig.engine.scheduler.close();
    await rig.clock.settle();
    rig.restart();
  }
  assert.equal(attempts, [1, 2, 3, 4, 5, 6]);
});

test("a run that crashes its process backs off and eventually dies", async () => {
  const rig = new EngineRig();
  const startedAt: number[] = [];
  const options: ScheduleOptions = { after: 0, retry: { base: "10s", maxInterruptions: 4 } };
  for (let crash = 1; crash <= 5; crash++) {
    await rig.declare("poison", options, () => new Promise(() => void startedAt.push(rig.clock.monotonicMs() / 1_000)));
    while (startedAt.length < crash) await rig.clock.advance("10s");
    rig.restart();
  }
  await rig.clock.advance("1h");
  assert.equal(startedAt, [0, 0, 0, 10, 30]);
  assert.is(rig.view("poison").state, "dead");
});

test.run();
