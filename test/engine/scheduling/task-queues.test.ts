import * as assert from "uvu/assert";
import type { Tenant } from "../../../src/core/model/ids.ts";
import { TaskQueues, type WaitingTask } from "../../../src/engine/scheduling/task-queues.ts";
import { fc } from "../../support/fast-check.ts";
import { suite } from "../../support/suite.ts";

const test = suite("task queues");
const tasks = ["mail", "charge", "sweep"];
const tenants: readonly Tenant[] = [null, "acme" as Tenant, "zeta" as Tenant];

interface Waiting {
  readonly slot: number;
  readonly task: string;
  readonly tenant: Tenant;
  readonly dueMs: number;
}

test("take() returns the oldest due run that matches the worker's tasks and tenant, once", () => {
  const step = fc.record({
    kind: fc.constantFrom("add", "add", "drop", "take"),
    slot: fc.nat(20),
    task: fc.constantFrom(...tasks),
    tenant: fc.constantFrom(...tenants),
    dueMs: fc.nat(30),
    of: fc.subarray(tasks, { minLength: 1 }),
    isAllTenants: fc.boolean(),
  });
  fc.assert(
    fc.property(fc.array(step, { maxLength: 200 }), (steps) => {
      const told: WaitingTask[] = [];
      const queues = new TaskQueues((waiting) => told.push(waiting));
      const model = new Map<number, Waiting>();
      let added = 0;
      for (const { kind, slot, task, tenant, dueMs, of, isAllTenants } of steps) {
        if (kind === "drop") {
          queues.dropTimer(slot);
          model.delete(slot);
        } else if (kind === "add") {
          queues.addTimer(slot, task, tenant, dueMs, -slot);
          if (!model.has(slot)) added += 1;
          if (!model.has(slot)) model.set(slot, { slot, task, tenant, dueMs });
        } else {
          const scope = isAllTenants ? undefined : tenant;
          const fitting = [...model.values()].filter(
            (one) => of.includes(one.task) && (isAllTenants || one.tenant === tenant),
          );
          const firstMs = Math.min(...fitting.map((one) => one.dueMs));
          assert.is(queues.has({ tasks: of, scope }), fitting.length > 0);
          if (isAllTenants) assert.is(queues.firstDueMs(of), firstMs);
          const taken = queues.take({ tasks: of, scope });
          assert.is(taken === undefined, fitting.length === 0);
          if (taken === undefined) continue;
          const held = model.get(taken.slot);
          assert.equal([held?.task, held?.tenant, held?.dueMs], [taken.task, taken.tenant, firstMs]);
          const equals = fitting.filter(
            (one) => one.task === taken.task && one.tenant === taken.tenant && one.dueMs === firstMs,
          );
          assert.is(taken.slot, Math.max(...equals.map((one) => one.slot)), "the smallest rank comes first");
          model.delete(taken.slot);
        }
        assert.is(queues.size, model.size);
        for (const name of tasks) {
          const count = [...model.values()].filter((one) => one.task === name && one.tenant === tenant).length;
          assert.is(queues.count(name, tenant), count);
        }
      }
      assert.is(told.length, added);
      assert.is(
        [...queues.byTask()].reduce((sum, [, count]) => sum + count, 0),
        model.size,
      );
    }),
  );
});

test.run();
