import assert from "node:assert/strict";
import { NonRetriableError } from "../../../src/index.ts";
import { noop } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";
import { FullHistory } from "./full-history.ts";

const test = suite("a dry run on evicted jobs");

function fail(): never {
  throw new NonRetriableError("The database is down");
}

for (const [title, task, filter, options, changedCount] of [
  ["a job that can run again", "fail", { task: "fail" }, {}, 1],
  ["a step that the job doesn't have", "fail", { task: "fail" }, { from: "charge" }, 0],
  ["a failure that would only be replayed", "refunder", { task: "refunder" }, {}, 0],
  ["a child whose parent has carried on", "forgiver", { task: "fail" }, {}, 0],
  ["a parent whose child can run again", "parent", { task: "parent" }, {}, 1],
  ["a parent along with its child", "parent", { state: "dead" }, {}, 2],
] as const) {
  test(`agrees with the retry of ${title}`, () => {
    const app = new FullHistory((kron) => {
      kron.task("noop", noop);
      kron.task("fail", fail);
      kron.task("parent", ({ invoke }) => invoke("child", "fail"));
      kron.task("refunder", async ({ step }) => {
        await step("charge", fail).catch(() => step("refund", noop));
        fail();
      });
      kron.task("forgiver", async ({ invoke, step }) => {
        await invoke("child", "fail").catch(() => step("refund", noop));
      });
    });

    return app.run(true, async () => {
      await app.kron.enqueue(task);
      await app.settle();
      await app.restart();
      await app.kron.enqueue("noop");
      await app.settle();

      const retry = async (dryRun: boolean) => {
        const { items } = await app.kron.jobs.retryMany(filter, { ...options, dryRun });
        return items.map(({ id, changed, reason, details }) => ({ id, changed, reason, details }));
      };
      const [predicted, actual] = [await retry(true), await retry(false)];
      assert.deepEqual(predicted, actual);
      assert.deepEqual(
        [actual.length, actual.filter(({ changed }) => changed).length],
        [changedCount || 1, changedCount],
      );
    });
  });
}

test.run();
