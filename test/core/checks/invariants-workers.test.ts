import * as assert from "uvu/assert";
import { checkState } from "../../../src/core/checks/invariants.ts";
import { Kind } from "../../../src/core/model/record.ts";
import type { Run } from "../../../src/core/model/runs/run.ts";
import { definitionOf, StateLab } from "../../support/state-lab.ts";
import { suite } from "../../support/suite.ts";

const test = suite("worker invariants");

/** Creates a valid state in which worker `w` holds a lease on one run. */
function createLeasedRun(): { lab: StateLab; run: Run } {
  const lab = new StateLab();
  const timer = lab.create("a", definitionOf({ target: { kind: "task", task: "mail" } }), 10_000);
  lab.do([Kind.WORKER_REGISTERED, "w", [], 1_000]);
  const run = lab.due(timer, 10_000, 11_000, 0);
  lab.run([Kind.RUN_CLAIMED, run.id, 1, 2]);
  return { lab, run };
}

test("detects leases held by unknown workers, and incorrect lease counts", () => {
  const { lab, run } = createLeasedRun();
  const worker = lab.state.workers.get(2);
  assert.ok(worker !== undefined);
  worker.runningCount = 2;
  lab.state.leasedCount = 3;
  assert.equal(checkState(lab.state), [
    "the lease count is 3, but should be 1",
    'worker "w" has an attempt count of 2, but should have 1',
  ]);
  worker.runningCount = 0;
  lab.state.leasedCount = 1;
  run.worker = 99;
  assert.equal(checkState(lab.state), [
    `run ${run.id} is leased to an unknown worker`,
    `run ${run.id} was claimed by a worker that hadn't registered yet`,
  ]);
});

test("detects a token newer than its timer's last token, and a worker missing from the ID index", () => {
  const { lab, run } = createLeasedRun();
  lab.state.items.lastToken.set(run.itemIndex, 1);
  assert.equal(checkState(lab.state), [`run ${run.id} has token ${run.token}, but its timer's last token is 1`]);
  lab.state.items.lastToken.set(run.itemIndex, run.token);
  Object.assign(lab.state.workers.get(2) ?? {}, { id: "other" });
  assert.equal(checkState(lab.state), [`worker "other" can't be found by its ID`]);
});

test.run();
