import { setImmediate } from "node:timers/promises";
import * as assert from "uvu/assert";
import { AdmissionQueue, type Scope } from "../../src/primitives/admission-queue.ts";
import { codeOf } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("admission queue");

const scopes: readonly Scope[] = [
  {},
  { tenant: "acme" },
  { queue: "mail" },
  { keys: [], tenant: null, queue: "print" },
  { keys: ["a"], tenant: null },
  { keys: ["b"], tenant: "acme" },
  { keys: ["a"], tenant: null, pipeline: "enqueue" },
  { keys: ["a", "b", "a"], pipeline: "enqueue" },
];

function conflicts(a: Scope, b: Scope): boolean {
  if (a.keys !== undefined && b.keys !== undefined) return a.keys.some((key) => b.keys?.includes(key));
  return (["tenant", "queue"] as const).every((by) => a[by] === undefined || b[by] === undefined || a[by] === b[by]);
}

test("a call starts exactly when no earlier one is in its way", async () => {
  for (const triple of scopes.flatMap((a) => scopes.flatMap((b) => scopes.map((c) => [a, b, c])))) {
    const queue = new AdmissionQueue();
    const calls = triple.map((scope) => ({ scope, finish: undefined as (() => void) | undefined }));
    for (const call of calls) void queue.run(call.scope, () => new Promise<void>((resolve) => (call.finish = resolve)));

    while (calls.length > 0) {
      for (const [at, { scope, finish }] of calls.entries()) {
        const isFree = calls.slice(0, at).every((earlier) => {
          const isPipelined = scope.pipeline !== undefined && scope.pipeline === earlier.scope.pipeline;
          return !conflicts(earlier.scope, scope) || (isPipelined && earlier.finish !== undefined);
        });
        assert.is(finish !== undefined, isFree, JSON.stringify(triple));
      }

      const newest = calls.findLastIndex(({ finish }) => finish !== undefined);
      calls.splice(newest, 1)[0]?.finish?.();
      await setImmediate();
    }
    assert.ok(queue.isIdle);
    assert.is(queue.lastTicketOf("a"), undefined);
  }
});

test("a call that fails validation lets nothing overtake the calls before it", async () => {
  const queue = new AdmissionQueue();
  const done: string[] = [];
  const results = await Promise.allSettled([
    queue.run({}, async () => done.push("slow"), setImmediate()),
    queue.run({}, async () => done.push("invalid"), Promise.reject(new Error("invalid"))),
    queue.run({}, () => assert.unreachable() as never),
    queue.run({}, async () => done.push("last")),
    queue.settled().then(() => done.push("settled")),
  ]);

  assert.equal(done, ["slow", "last", "settled"]);
  assert.is(results.filter(({ status }) => status === "rejected").length, 2);
});

test.slow("limits the waiting calls, and still admits those that don't have to wait", async () => {
  const queue = new AdmissionQueue();
  const scope = { keys: ["a"], pipeline: "enqueue" };
  let count = 0;
  const change = async () => ++count;

  void queue.run(scope, () => setImmediate());
  queue.closePipeline(scope.keys);
  for (let left = 100_000; left > 0; left -= 1) void queue.run(scope, change);
  assert.is(await codeOf(() => queue.run(scope, change)), "KRON_TOO_MANY_WRITES");
  // This would crash the process if it were left unhandled.
  const ready = Promise.reject(new Error("invalid"));
  assert.is(await codeOf(() => queue.run(scope, change, ready)), "KRON_TOO_MANY_WRITES");
  assert.is(await queue.run({ keys: ["b"] }, change), 1);

  await queue.settled();
  assert.is(await queue.run(scope, change), 100_002);
});

test.run();
