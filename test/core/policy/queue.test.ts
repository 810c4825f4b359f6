import { equal, is, throws } from "uvu/assert";
import {
  formatQueueLimits,
  parseQueueChanges,
  parseQueueLimits,
  parseQueueOptions,
  QueueDefinitions,
} from "../../../src/core/options/queue-options.ts";
import {
  DeclaredQueues,
  forGroup,
  isQueueDeclaration,
  maxQueues,
  queueKey,
  resolveQueue,
} from "../../../src/core/policy/queue.ts";
import { encodeChanges, encodeLimits, noLimitFields } from "../../../src/core/policy/queue-limits.ts";
import { QueueTable } from "../../../src/core/state/queues/queue-table.ts";
import { isKronError } from "../../../src/primitives/errors.ts";
import type { RawOptions } from "../../../src/primitives/guards.ts";
import { suite } from "../../support/suite.ts";

const test = suite("queue policy");
const inMail = { queue: "mail", limits: undefined };
const isInvalid = (error: unknown) => isKronError(error, "KRON_OPTION_INVALID");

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

test("if one process orders a queue and another batches it, both are logged, and ordering wins", () => {
  const declarations = new DeclaredQueues([
    ["mail", ["mail"], ...encodeLimits({ isOrdered: true })],
    ["mail", ["mail"], ...encodeLimits({ batch: { size: 10, waitMs: 50 } })],
  ]).list();
  equal(declarations, [["mail", ["mail"], 0, 0, 0, 0, 0, 0, 0, 1, 10, 50]]);

  const table = new QueueTable();
  table.declarations.set(null, declarations);
  const { isOrdered, batch } = table.resolve("mail");
  equal([isOrdered, batch], [true, undefined]);
});

test("a group with its own limits in two linked queues gets the strictest of each", () => {
  const table = new QueueTable();
  table.declarations.set(null, [
    ["bulk", ["send"], ...noLimitFields],
    ["mail", ["send"], ...noLimitFields],
  ]);
  const override = (queue: string, limits: RawOptions) =>
    table.setOverride(queue, "acme", { limits: parseQueueLimits(limits), atMs: 1, by: undefined });
  override("bulk", { groupConcurrency: 2, groupRate: "9/1s" });
  override("mail", { groupConcurrency: 5, groupRate: "3/1s" });

  const { groupConcurrency, groupRate } = forGroup(table.resolve("mail"), "acme");
  equal([groupConcurrency, groupRate], [2, { count: 3, withinMs: 1_000 }]);
});

test("suggests groups for a limit that has a key", () => {
  throws(
    () => parseQueueLimits({ concurrency: { limit: 1, key: "customerId" } }),
    (error: unknown) => isKronError(error, "KRON_OPTION_INVALID") && error.hint?.includes("groupConcurrency") === true,
  );
});

test("a queue without options is declared once a task joins it, and can't be defined afterward", () => {
  const queues = new QueueDefinitions();
  queues.ensureRegistered("mail");
  equal(queues.addTask("send", inMail), ["mail", ["send"], ...noLimitFields]);
  throws(() => queues.define("mail", parseQueueOptions({ concurrency: 2 })), isInvalid);
});

test("an unknown queue has no declaration, and no task to remove", () => {
  const queues = new QueueDefinitions();
  is(queues.declarationOf("mail"), undefined);
  is(queues.removeTask("send", inMail), undefined);
  equal(queues.declarations, []);
});

test("only new, declared queues count toward a process's limit", () => {
  const queues = new QueueDefinitions();
  const settings = parseQueueOptions({ concurrency: 1 });
  queues.ensureRegistered("undeclared");
  for (let index = 0; index < maxQueues; index++) queues.define(`queue-${index}`, settings);

  throws(() => queues.define("extra", settings), isInvalid);
  queues.define("queue-0", settings);
  is(queues.declarations.length, maxQueues);
});

test("a task inherits its queue's retry: false, unless it sets maxAttempts", () => {
  const queues = new QueueDefinitions();
  queues.define("mail", parseQueueOptions({ retry: false }));
  equal(queues.withDefaults("send", inMail, {}), { retry: false });
  equal(queues.withDefaults("send", inMail, { maxAttempts: 5 }), { maxAttempts: 5 });
});

test("a queue's retry policy doesn't hide a task's invalid one from validation", () => {
  const queues = new QueueDefinitions();
  queues.define("mail", parseQueueOptions({ retry: { maxAttempts: 2 } }));
  is(queues.withDefaults("send", inMail, { retry: 5 }).retry, 5);
});

test.run();
