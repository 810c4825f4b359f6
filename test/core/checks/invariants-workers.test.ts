import * as assert from "uvu/assert";
import { checkState } from "../../../src/core/checks/invariants.ts";
import { Kind } from "../../../src/core/model/record.ts";
import type { Run } from "../../../src/core/model/run.ts";
import { definitionOf, StateLab } from "../../support/state-lab.ts";
import { suite } from "../../support/suite.ts";

const test = suite("invariants-workers");

/** A state in which worker `w` has a run; all is well with it until a test spoils it. */
function leased(): { lab: StateLab; run: Run } {
  const lab = new StateLab();
  const timer = lab.create("a", definitionOf({ target: { kind: "task", task: "mail" } }), 10_000);
  lab.do([Kind.WORKER_REGISTERED, "w", [], 1_000]);
  const run = lab.due(timer, 10_000, 11_000, 0);
  lab.run([Kind.RUN_CLAIMED, run.id, 1, 2]);
  return { lab, run };
}

test("checkState() finds leases without a worker, and workers with a wrong count", () => {
  const { lab, run } = leased();
  const worker = lab.state.workers.get(2);
  assert.ok(worker !== undefined);
  worker.runningCount = 2;
  lab.state.leasedCount = 3;
  assert.equal(checkState(lab.state), ["3 leases are counted, 1 are there", 'worker "w" counts 2 attempts and has 1']);
  worker.runningCount = 0;
  lab.state.leasedCount = 1;
  run.worker = 99;
  assert.equal(checkState(lab.state), [
    `run ${run.id} is with a worker that nobody knows`,
    `run ${run.id} was claimed by a worker before it was known`,
  ]);
});

test("checkState() finds a token that the timer has not heard of, and a worker that its id does not lead to", () => {
  const { lab, run } = leased();
  lab.state.timers.lastToken.set(run.slot, 1);
  assert.equal(checkState(lab.state), [`run ${run.id} has token ${run.token}, its timer knows of 1`]);
  lab.state.timers.lastToken.set(run.slot, run.token);
  Object.assign(lab.state.workers.get(2) ?? {}, { id: "other" });
  assert.equal(checkState(lab.state), ['worker "other" is not found under its id']);
});

test.run();
