import * as assert from "uvu/assert";
import { Kind } from "../../../src/core/model/record.ts";
import { Status } from "../../../src/core/model/runs/outcome.ts";
import { TenantTasks } from "../../../src/core/state/queues/tenant-tasks.ts";
import { definitionOf, onceOf, StateLab } from "../../support/state-lab.ts";
import { suite } from "../../support/suite.ts";

const test = suite("the state's totals");

test("clearing a finished job's error frees its bytes", () => {
  const lab = new StateLab();
  lab.fail(lab.due(lab.create("a", onceOf(), 11_000), 11_000, 0), 0);
  assert.ok(lab.state.evictable.errorBytes > 0);

  lab.state.setLastError(lab.itemIndex("a"), undefined);
  assert.is(lab.state.evictable.errorBytes, 0);
});

test("what a cancellation would write includes the run's log", () => {
  const lab = new StateLab();
  const run = lab.due(lab.create("a", onceOf(), 11_000), 11_000, 0);
  assert.is(lab.state.historyBytesOf(run.itemIndex), 0);

  lab.do([Kind.RUN_LOGGED, run.id, [[11_000, 1, "info", "x".repeat(100)]], 0]);
  assert.is(lab.state.historyBytesOf(run.itemIndex), 100);
});

test("a tenant stops using a task's name when its timer drops onDead", () => {
  const tasks = new TenantTasks();
  tasks.recount(0, "acme", definitionOf({ onDead: "refund" }), Status.PAUSED);
  assert.equal([...tasks.namesOf("acme")], ["refund"]);

  tasks.recount(0, "acme", definitionOf(), Status.PAUSED);
  assert.equal([...tasks.namesOf("acme")], []);
});

test.run();
