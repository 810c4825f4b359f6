import { inspect } from "node:util";
import * as assert from "uvu/assert";
import { encodePayload } from "../../src/core/model/payload.ts";
import { decodeValue } from "../../src/core/values/encoded-value.ts";
import type { RunContext } from "../../src/handler/run-context.ts";
import type { AttemptResult, AttemptSpec } from "../../src/ports.ts";
import type { KronError } from "../../src/primitives/errors.ts";
import { CallbackRunner } from "../../src/runners/callback.ts";
import { toDate } from "../../src/system/system.ts";
import { VirtualClock } from "../../src/testing.ts";
import { suite } from "../support/suite.ts";

const test = suite("callback runner");

const spec: AttemptSpec = {
  itemIndex: 3,
  jobId: "t",
  timerId: "t",
  target: { kind: "callback" },
  runId: "run_1",
  attempt: 1,
  maxAttempts: 3,
  isManual: false,
  timeoutMs: 0,
  scheduledAtMs: 1_000,
  dueAtMs: 1_001,
  startedAtMs: 1_002,
  missedCount: 0,
  payload: encodePayload({ a: [1] }),
  idempotencyKey: "t:1",
  fencingToken: 7,
};

function createRunner() {
  let reference = 3;
  const output = { toDate, line: () => undefined, progress: () => undefined };
  const runner = new CallbackRunner(new VirtualClock(), output, () => reference);
  return { runner, setReference: (next: number) => (reference = next) };
}

test("canRun() is true for a timer with a callback, but not for a later timer that reuses its index", () => {
  const { runner, setReference } = createRunner();
  assert.is(runner.canRun(3), false);
  runner.register(3, () => undefined);
  assert.is(runner.canRun(3), true);
  setReference(2 ** 24 + 3);
  assert.is(runner.canRun(3), false);
});

test("start() fails the attempt if there is no callback", () => {
  const { runner } = createRunner();
  const results: AttemptResult[] = [];
  runner.start(spec, (result) => results.push(result));
  assert.is(results.length, 1);
  assert.is(results[0]?.kind, "failed");
});

test("the context throws a hint when a payload field or a snake_case name is read from it", () => {
  const { runner } = createRunner();
  const results: AttemptResult[] = [];
  for (const name of ["a", "run_id", "b", "then", "toString", "no_such"]) {
    runner.register(3, (context) => typeof (context as unknown as Record<string, unknown>)[name]);
    runner.start(spec, (result) => results.push(result));
  }
  const outcomes = results.map((result) =>
    result.kind === "failed"
      ? ((result.error as KronError).hint ?? (result.error as KronError).message)
      : "result" in result && decodeValue(result.result),
  );
  assert.equal(outcomes, [
    ...[
      "Use async ({ payload }) => { … payload.a … }",
      `The handler's context has no property "run_id". Did you mean runId?`,
    ],
    ...["undefined", "undefined", "function", "undefined"],
  ]);
});

test("printing the context shows its properties", () => {
  const { runner } = createRunner();
  const outputs: string[] = [];
  runner.register(3, (context) => outputs.push(inspect(context), JSON.stringify(context)));
  runner.start(spec, () => undefined);
  const [printed = "", json = ""] = outputs;
  for (const name of ["timerId", "runId", "payload", "idempotencyKey", "signal", "log", "progress"]) {
    assert.ok(printed.includes(`${name}:`), name);
  }
  const { payload, fencingToken, signal } = JSON.parse(json) as Partial<RunContext>;
  assert.equal([payload, fencingToken, signal], [{ a: [1] }, 7, undefined]);
});

test("a context can be spread, extended and frozen like a plain object", () => {
  const { runner } = createRunner();
  const wrappers: ((context: RunContext) => RunContext & { database?: string })[] = [
    (context) => ({ ...context, database: "shop" }),
    ({ attempt, ...rest }) => ({ attempt, ...rest, database: "shop" }),
    (context) => ({ ...Object.assign(context, { database: "shop" }) }),
    (context) => Object.assign(Object.create(context) as RunContext, { database: "shop" }),
    (context) => ({ ...Object.freeze(context), database: "shop" }),
  ];
  for (const wrap of wrappers) {
    const seen: ReturnType<typeof wrap>[] = [];
    runner.register(3, (context) => seen.push(wrap(context)));
    runner.start(spec, () => undefined).abort(new Error("Stop"));
    assert.equal(
      seen.map((context) => [
        context.database,
        context.payload,
        context.idempotencyKey,
        context.runId,
        context.dueAt,
        context.signal.aborted,
      ]),
      [["shop", { a: [1] }, "t:1", "run_1", new Date(1_001), true]],
      String(wrap),
    );
  }
});

test("calls done() once, and doesn't treat an error from it as a callback failure", () => {
  const { runner } = createRunner();
  runner.register(3, () => 1);
  let calls = 0;
  assert.throws(() =>
    runner.start(spec, () => {
      calls += 1;
      throw new Error("in done");
    }),
  );
  assert.is(calls, 1);
});

test("the lazily created signal reflects an abort before or after its first use", () => {
  const { runner } = createRunner();
  const contexts: RunContext[] = [];
  runner.register(3, (context) => {
    contexts.push(context);
    return new Promise(() => undefined);
  });
  const reason = new Error("stop");
  runner.start(spec, () => undefined).abort(reason);
  assert.is(contexts[0]?.signal.aborted, true);
  assert.is(contexts[0]?.signal.reason, reason);
  const handle = runner.start(spec, () => undefined);
  const signal = contexts[1]?.signal;
  assert.is(signal?.aborted, false);
  handle.abort(reason);
  assert.is(signal?.aborted, true);
  assert.is(contexts[1]?.signal, signal);
});

test("the context's payload is a mutable copy that's created once", () => {
  const { runner } = createRunner();
  runner.register(3, (context) => {
    assert.is(context.payload, context.payload);
    assert.is.not(context.payload, spec.payload);
    assert.not.ok(Object.isFrozen(context.payload));
    assert.equal(context.payload, { a: [1] });
    assert.is(context.idempotencyKey, "t:1");
    assert.is(context.log, context.log);
  });
  const results: AttemptResult[] = [];
  runner.start(spec, (result) => results.push(result));
  assert.is(results[0]?.kind, "succeeded");
});

test.run();
