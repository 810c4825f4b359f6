import { equal, is, throws } from "uvu/assert";
import { formatQueueLimits, parseQueueChanges, parseQueueLimits } from "../../../src/core/options/queue-options.ts";
import { DeclaredQueues, isQueueDeclaration, queueKey, resolveQueue } from "../../../src/core/policy/queue.ts";
import { encodeChanges } from "../../../src/core/policy/queue-limits.ts";
import { QueueTable } from "../../../src/core/state/queues/queue-table.ts";
import { isKronError } from "../../../src/primitives/errors.ts";
import { suite } from "../../support/suite.ts";

const test = suite("queue policy");

test("parses limits, and formats them back", () => {
  equal(parseQueueLimits({}), {});
  equal(parseQueueLimits({ rate: " 10 / 1m 30s" }), { rate: { count: 10, withinMs: 90_000 } });
  equal(parseQueueLimits({ rate: "10/ h " }), { rate: { count: 10, withinMs: 3_600_000 } });
  const limits = { concurrency: 10_000, globalConcurrency: 2, groupConcurrency: 1, rate: "10/1m30s" };
  equal(formatQueueLimits(parseQueueLimits(limits)), limits);
  equal(encodeChanges(parseQueueChanges({ concurrency: 2, rate: null })), [2, -1, -1, 0, 0, -1, -1]);
});

test("rejects invalid limits", () => {
  const rates = ["10", "10/", "10/60", "1000000001/1m", "10/0ms"].map((rate) => ({ rate }));
  for (const options of [{ concurrency: 10_001 }, { globalConcurrency: 0 }, { groupConcurrency: 1.5 }, ...rates]) {
    throws(
      () => parseQueueLimits(options),
      (error: unknown) => isKronError(error),
      JSON.stringify(options),
    );
  }
});

test("isQueueDeclaration() validates data from another process", () => {
  is(isQueueDeclaration(["mail", ["send"], 2, 0, 0, 0, 0]), true);
  const invalid = [
    5,
    ["mail", [], 2],
    [5, [], 0, 0, 0, 0, 0],
    ["mail", "send", 0, 0, 0, 0, 0],
    ["mail", [], -1, 0, 0, 0, 0],
  ];
  for (const value of invalid) is(isQueueDeclaration(value), false);
});

test("when processes disagree, the strictest limits win, and a task is in every queue that lists it", () => {
  const declared = new DeclaredQueues([
    ["media", ["a", "b"], 4, 0, 2, 10, 1_000],
    ["media", ["a"], 2, 8, 0, 100, 60_000],
    ["bulk", ["b"], 0, 0, 0, 0, 0],
  ]);
  equal(declared.list(), [
    ["media", ["b"], 2, 8, 2, 100, 60_000],
    ["bulk", ["b"], 0, 0, 0, 0, 0],
    ["media", ["a"], 2, 8, 2, 100, 60_000],
  ]);
});

test("a tenant's declaration only applies to its own jobs, and can't escape shared limits or a pause", () => {
  const table = new QueueTable();
  const declared = new Map([
    [null, new DeclaredQueues([["media", ["shared"], 0, 1, 0, 0, 0]])],
    ["acme", new DeclaredQueues([["own", ["shared", "mail"], 0, 5, 0, 0, 0]])],
  ]);
  const resolve = (task: string, tenant: string) => {
    const { key, globalConcurrency, pause } = resolveQueue(table, (owner) => declared.get(owner), task, tenant);
    return [key, globalConcurrency, pause !== undefined];
  };
  equal(resolve("mail", "acme"), [queueKey("acme", "own"), 5, false]);
  equal(resolve("mail", "globex"), ["mail", 0, false]);
  equal(resolve("shared", "acme"), ["media", 1, false]);

  table.setOverride("mail", "free", { limits: { groupConcurrency: 1 }, atMs: 1, by: undefined });
  equal(resolve("mail", "acme"), ["mail", 0, false]);
  table.groupOverrides.clear();

  table.pauses.set("mail", { sinceMs: 1 });
  equal(resolve("mail", "acme"), ["mail", 0, true]);
});

test.run();
