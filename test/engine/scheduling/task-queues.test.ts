import * as assert from "uvu/assert";
import type { Tenant } from "../../../src/core/model/ids.ts";
import { TaskQueues, type WaitingTask } from "../../../src/engine/scheduling/task-queues.ts";
import { fc } from "../../support/fast-check.ts";
import { suite } from "../../support/suite.ts";

const test = suite("task queues");
const tasks = ["mail", "charge", "sweep"];
const tenants: readonly Tenant[] = [null, "acme" as Tenant, "zeta" as Tenant];

interface Waiting {
  readonly timerIndex: number;
  readonly task: string;
  readonly tenant: Tenant;
  readonly dueMs: number;
}

test("take() returns the oldest due run that matches the worker's tasks and tenant, once", () => {
  const step = fc.record({
    kind: fc.constantFrom("add", "add", "drop", "take"),
    timerIndex: fc.nat(20),
    task: fc.constantFrom(...tasks),
    tenant: fc.constantFrom(...tenants),
    dueMs: fc.nat(30),
    of: fc.subarray(tasks, { minLength: 1 }),
    isAllTenants: fc.boolean(),
  });
  fc.assert(
    fc.property(fc.array(step, { maxLength: 200 }), (steps) => {
      const notified: WaitingTask[] = [];
      const queues = new TaskQueues((waiting) => notified.push(waiting));
      const model = new Map<number, Waiting>();
      let added = 0;
      for (const { kind, timerIndex, task, tenant, dueMs, of, isAllTenants } of steps) {
        if (kind === "drop") {
          queues.dropTimer(timerIndex);
          model.delete(timerIndex);
        } else if (kind === "add") {
          queues.addTimer(timerIndex, task, tenant, dueMs, -timerIndex);
          if (!model.has(timerIndex)) added += 1;
          if (!model.has(timerIndex)) model.set(timerIndex, { timerIndex, task, tenant, dueMs });
        } else {
          const scope = isAllTenants ? undefined : tenant;
          const matching = [...model.values()].filter(
            (item) => of.includes(item.task) && (isAllTenants || item.tenant === tenant),
          );
          const firstMs = Math.min(...matching.map((item) => item.dueMs));
          assert.is(queues.has({ tasks: of, scope }), matching.length > 0);
          if (isAllTenants) assert.is(queues.firstDueMs(of), firstMs);
          const taken = queues.take({ tasks: of, scope });
          assert.is(taken === undefined, matching.length === 0);
          if (taken === undefined) continue;
          const expected = model.get(taken.timerIndex);
          assert.equal([expected?.task, expected?.tenant, expected?.dueMs], [taken.task, taken.tenant, firstMs]);
          const ties = matching.filter(
            (item) => item.task === taken.task && item.tenant === taken.tenant && item.dueMs === firstMs,
          );
          assert.is(
            taken.timerIndex,
            Math.max(...ties.map((item) => item.timerIndex)),
            "the smallest rank comes first",
          );
          model.delete(taken.timerIndex);
        }
        assert.is(queues.size, model.size);
        for (const name of tasks) {
          const count = [...model.values()].filter((item) => item.task === name && item.tenant === tenant).length;
          assert.is(queues.count(name, tenant), count);
        }
      }
      assert.is(notified.length, added);
      assert.is(
        [...queues.byTask()].reduce((sum, [, count]) => sum + count, 0),
        model.size,
      );
    }),
  );
});

test.run();
