import * as assert from "uvu/assert";
import { NonRetriableError, RetryAfterError } from "../../../src/core/model/items/retry.ts";
import { KronError } from "../../../src/primitives/errors.ts";
import { EngineRig, Work } from "../../support/engine-rig.ts";
import { suite } from "../../support/suite.ts";

const test = suite("attempts");

test("timeout: aborts the signal and records the attempt as TIMED_OUT", async () => {
  const rig = new EngineRig();
  const work = new Work(rig, 60_000);
  await rig.add("t", { after: "1s", timeout: "2s", retry: { maxAttempts: 2, backoff: "fixed", base: "1s" } }, work.run);
  await rig.clock.advance("10s");
  assert.equal(work.startedAt, [1, 4]);
  assert.ok(work.contexts.every(({ signal }) => signal.aborted));
  const [row] = rig.history("t");
  assert.is(row?.outcome, "DEAD");
  assert.equal(
    row?.failures.map(({ outcome, durationMs, error }) => [outcome, durationMs, error.code]),
    [
      ["TIMED_OUT", 2_000, "KRON_RUN_TIMEOUT"],
      ["TIMED_OUT", 2_000, "KRON_RUN_TIMEOUT"],
    ],
  );
  assert.is(rig.view("t").state, "dead");
});

test("timeout: waits for a handler beyond its grace period, and ignores its late result", async () => {
  const rig = new EngineRig();
  let release = (): void => undefined;
  await rig.add(
    "t",
    { after: "1s", timeout: "2s", grace: "3s", retry: false },
    () =>
      new Promise<void>((resolve) => {
        release = resolve;
      }),
  );
  await rig.clock.advance("1h");
  assert.is(rig.view("t").state, "running");
  assert.is(rig.warnings.length, 1);
  release();
  await rig.clock.settle();
  assert.is(rig.engine.dispatcher.abandonedCount, 0);
  assert.equal(rig.runEvents("t"), ["RUN_DUE 0", "RUN_STARTED 1", "RUN_TIMED_OUT 1", "RUN_DEAD 1"]);
});

test("timeout: an attempt that succeeds during its grace period still counts as timed out", async () => {
  const rig = new EngineRig();
  await rig.add("t", { after: 0, timeout: "1s", retry: false }, () => rig.sleep(1_500));
  await rig.clock.advance("2s");
  assert.is(rig.history("t")[0]?.failures[0]?.outcome, "TIMED_OUT");
});

test("retries with backoff, and reports the retry count and last error", async () => {
  const rig = new EngineRig();
  const startTimes: number[] = [];
  await rig.add(
    "t",
    { after: "1s", retry: { maxAttempts: 4, base: "10s", maxDelay: "25s" } },
    ({ attempt, maxAttempts }) => {
      startTimes.push(rig.clock.monotonicMs() / 1_000);
      assert.is(maxAttempts, 4);
      throw new RangeError(`try ${attempt}`);
    },
  );
  await rig.clock.advance("5s");
  assert.is(rig.view("t").state, "retrying");
  assert.is(rig.view("t").nextRetryAtMs, Date.parse("2026-01-01T00:00:11Z"));
  assert.is(rig.view("t").lastError?.message, "try 1");
  await rig.clock.advance("2m");
  assert.equal(startTimes, [1, 11, 31, 56]);
  const view = rig.view("t");
  assert.equal(
    [view.state, view.deadCount, view.retriesIn7Days, view.lastError?.name, view.lastOutcome],
    ["dead", 1, 3, "RangeError", "DEAD"],
  );
  assert.ok(view.lastError?.stack?.includes("RangeError: try 4"));
});

test("history records both the failure and the successful retry", async () => {
  const rig = new EngineRig();
  await rig.add("t", { after: 0, retry: { base: "1s" } }, ({ attempt }) => {
    if (attempt === 1) throw new Error("no");
    return { rows: 3 };
  });
  await rig.clock.advance("2s");
  const [row] = rig.history("t");
  assert.equal([row?.outcome, row?.attempts, row?.result, row?.failures.length], ["SUCCEEDED", 2, { rows: 3 }, 1]);
});

for (const [name, thrown, message] of [
  ["a string", "plain text", "plain text"],
  ["undefined", undefined, "undefined"],
  ["null", null, "null"],
  ["an object", { code: 7 }, '{"code":7}'],
  ["a symbol", Symbol("s"), "Symbol(s)"],
  ["an error with a cause", new Error("outer", { cause: new Error("inner") }), "outer (cause: inner)"],
  [
    "an unreadable value",
    new Proxy(
      {},
      {
        get: () => {
          throw new Error("trap");
        },
        getPrototypeOf: () => {
          throw new Error("trap");
        },
      },
    ),
    "The thrown value could not be read",
  ],
  ["a lone surrogate", new Error("\uD800"), "\uFFFD"],
] as const) {
  test(`fails the attempt when a handler throws or rejects with ${name}`, async () => {
    const rig = new EngineRig();
    await rig.add("throws", { after: 0, retry: false }, () => {
      throw thrown;
    });
    await rig.add("rejects", { after: 0, retry: false }, () => Promise.reject(thrown));
    await rig.clock.advance("1s");
    for (const id of ["throws", "rejects"]) {
      const failure = rig.history(id)[0]?.failures[0];
      assert.equal([failure?.outcome, failure?.error.message], ["FAILED", message]);
    }
    assert.not.throws(() => rig.store.entries(), "every entry can be read back");
  });
}

/** Adds a `then` method to `target`. */
function thenable(then: (done: (value: unknown) => void, fail: (error: unknown) => void) => void, target: object = {}) {
  // biome-ignore lint/suspicious/noThenProperty: this test needs a thenable
  return Object.defineProperty(target, "then", { value: then });
}

test("a handler can return any thenable", async () => {
  const rig = new EngineRig();
  const throwing = (message: string) => (): never => {
    throw new Error(message);
  };
  const values = {
    callable: thenable(
      (done) => done("callable"),
      () => undefined,
    ),
    twice: thenable((done, fail) => {
      done(1);
      fail(new Error("2"));
    }),
    // biome-ignore lint/suspicious/noThenProperty: this test needs a thenable
    throws: Object.defineProperty({}, "then", { get: throwing("getter") }),
    lateThrow: thenable(throwing("late")),
  };
  const seen: Record<string, unknown> = {};
  for (const [id, value] of Object.entries(values)) await rig.add(id, { after: 0, retry: false }, () => value);
  await rig.clock.advance("1s");
  for (const id of Object.keys(values)) {
    const row = rig.history(id)[0];
    seen[id] = row?.result ?? row?.failures[0]?.error.message;
  }
  assert.equal(seen, { callable: "callable", twice: 1, throws: "getter", lateThrow: "late" });
});

for (const [name, result] of [
  ["a function", () => 1],
  ["an invalid date", new Date("never")],
  ["a map", new Map()],
  ["257 KiB", "x".repeat(257 * 1024)],
  [
    "a cycle",
    (() => {
      const loop: unknown[] = [];
      loop.push(loop);
      return loop;
    })(),
  ],
  [
    "a throwing getter",
    {
      get x(): never {
        throw new TypeError("trap");
      },
    },
  ],
] as const) {
  test(`a run still succeeds when its result can't be stored (${name}), and gets a note instead`, async () => {
    const rig = new EngineRig();
    await rig.add("t", { after: 0 }, () => result);
    await rig.clock.advance("1s");
    const [row] = rig.history("t");
    assert.is(row?.outcome, "SUCCEEDED");
    assert.is(row?.result, undefined);
    assert.type(row?.resultOmittedReason, "string");
  });
}

test("stores a copy of results up to 256 KiB, which survives a restart", async () => {
  const rig = new EngineRig();
  const result = { text: "x".repeat(262_000), bytes: Buffer.from([1, 2]), big: 2n ** 60n };
  await rig.add("t", { after: 0 }, () => result);
  await rig.clock.advance("1s");
  result.bytes[0] = 9;
  rig.restart();
  const stored = rig.history("t")[0]?.result as typeof result;
  assert.equal(stored, { ...result, bytes: Buffer.from([1, 2]) });
  stored.bytes[0] = 7;
  assert.equal(rig.history("t")[0]?.result, { ...result, bytes: Buffer.from([1, 2]) });
});

test("payloads are isolated from changes by the caller or a handler", async () => {
  const rig = new EngineRig();
  const payload = { list: [1], bytes: Buffer.from([1]) };
  const seen: unknown[] = [];
  const callback = (context: { readonly payload: unknown }): void => {
    const received = context.payload as typeof payload;
    seen.push({ list: [...received.list], bytes: Buffer.from(received.bytes) });
    received.bytes[0] = 99;
    received.list.push(2);
  };
  await rig.add("t", { every: "1s", payload }, callback);
  payload.list.push(7);
  payload.bytes[0] = 7;
  await rig.clock.advance("1500ms");
  rig.restart();
  await rig.add("t", { every: "1s", payload: { list: [1], bytes: Buffer.from([1]) } }, callback);
  await rig.clock.advance("2s");
  assert.ok(seen.length >= 3);
  for (const item of seen) assert.equal(item, { list: [1], bytes: Buffer.from([1]) });
  (rig.view("t").payload as typeof payload).bytes[0] = 5;
  assert.equal(rig.view("t").payload, { list: [1], bytes: Buffer.from([1]) });
});

test("emits run, timer, progress, and log events in order", async () => {
  const rig = new EngineRig();
  await rig.add(
    "t",
    { every: "1s", overlap: "skip", retry: { maxAttempts: 2, base: "300ms" } },
    ({ attempt, log, progress }) => {
      log.info("line", { n: 1 });
      log.debug("d");
      log.warn("w");
      log.error("e");
      progress(attempt / 2, "half");
      progress(Number.NaN);
      progress(7);
      progress(70);
      if (attempt === 1) throw new KronError("KRON_CONFLICT", "own code");
      return 5;
    },
  );
  await rig.clock.advance("1500ms");
  await rig.settle(rig.commands.pause("t"));
  await rig.settle(rig.commands.resume("t"));
  await rig.add("t", { every: "2s", overlap: "skip" });
  await rig.settle(rig.commands.cancel("t", false));
  assert.equal(rig.runEvents("t"), [
    "RUN_DUE 0",
    "RUN_STARTED 1",
    "RUN_FAILED 1",
    "RUN_RETRYING 2",
    "RUN_STARTED 2",
    "RUN_SUCCEEDED 2",
  ]);
  assert.equal(
    rig.eventsOf("timer").map(({ type }) => type),
    ["TIMER_CREATED", "TIMER_PAUSED", "TIMER_RESUMED", "TIMER_UPDATED", "TIMER_CANCELLED"],
  );
  const failed = rig.eventsOf("run").find(({ type }) => type === "RUN_FAILED");
  assert.is(failed?.error?.code, "KRON_CONFLICT");
  assert.is(rig.eventsOf("run").find(({ type }) => type === "RUN_SUCCEEDED")?.result, 5);
  assert.equal(
    rig.eventsOf("job:progress").map(({ fraction }) => fraction),
    [0.5, 0, 1, 1, 1, 0, 1, 1],
  );
  assert.equal(
    rig.eventsOf("log").map(({ level }) => level),
    ["info", "debug", "warn", "error", "warn", "info", "debug", "warn", "error", "warn"],
  );
  assert.is(rig.eventsOf("log")[4]?.message, "Expected a number from 0 to 1 in progress(), got 7");
});

test("an attempt starts and emits its event only after its start is durable", async () => {
  const rig = new EngineRig();
  const work = new Work(rig, 0);
  await rig.add("t", { after: "1s" }, work.run);
  rig.log.isHeld = true;
  await rig.clock.advance("3s");
  assert.equal([work.startedAt, rig.runEvents("t")], [[], []]);
  rig.log.release();
  await rig.clock.advance("1s");
  assert.is(work.startedAt.length, 1);
  assert.equal(rig.runEvents("t"), ["RUN_DUE 0", "RUN_STARTED 1", "RUN_SUCCEEDED 1"]);
});

test("the run context describes the attempt, and fencing tokens increase", async () => {
  const rig = new EngineRig();
  const seen: Record<string, unknown>[] = [];
  await rig.add("t", { at: "2026-01-01T00:00:05Z", payload: "p", retry: { base: "1s" } }, (context) => {
    const { timerId, attempt, scheduledAt, dueAt, startedAt, missedCount, payload } = context;
    const { isManual, fencingToken, idempotencyKey } = context;
    seen.push({ fencingToken });
    assert.equal(
      { timerId, attempt, missedCount, payload, isManual, idempotencyKey },
      {
        timerId: "t",
        attempt: seen.length,
        missedCount: 0,
        payload: "p",
        isManual: false,
        idempotencyKey: "t:2026-01-01T00:00:05.000Z",
      },
    );
    assert.is(scheduledAt.toISOString(), "2026-01-01T00:00:05.000Z");
    assert.equal(dueAt, scheduledAt);
    assert.is(startedAt.getTime(), rig.clock.nowMs());
    if (attempt < 3) throw new Error("again");
  });
  await rig.clock.advance("10s");
  const tokens = seen.map(({ fencingToken }) => Number(fencingToken));
  assert.is(rig.view("t").succeededCount, 1, JSON.stringify(rig.history("t")));
  assert.ok(tokens.every((token, n) => n === 0 || token > Number(tokens[n - 1])));
});

test("emits only failure-related events when nothing listens for routine runs", async () => {
  const rig = new EngineRig({ wantsRoutineRuns: false });
  await rig.add("good", { after: "1s" }, () => undefined);
  await rig.add("bad", { after: "1s", retry: { maxAttempts: 2 } }, () => Promise.reject(new Error("boom")));
  await rig.clock.advance("1h");
  assert.is(rig.history("good")[0]?.outcome, "SUCCEEDED");
  assert.equal(
    [rig.runEvents("good"), rig.runEvents("bad")],
    [[], ["RUN_FAILED 1", "RUN_RETRYING 2", "RUN_FAILED 2", "RUN_DEAD 2"]],
  );
});

test("a handler can throw to set the retry delay or to stop retrying", async () => {
  const rig = new EngineRig();
  const startTimes: number[] = [];
  const startMs = rig.clock.nowMs();
  await rig.add("t", { after: 0, retry: { maxAttempts: 5, base: "1m" } }, ({ attempt }) => {
    startTimes.push((rig.clock.nowMs() - startMs) / 1_000);
    throw attempt === 1 ? new RetryAfterError("Busy", "5s") : new NonRetriableError("The card is stolen");
  });
  await rig.clock.advance("1h");
  assert.equal(startTimes, [0, 5]);
  assert.equal([rig.view("t").state, rig.view("t").lastError?.name], ["dead", "NonRetriableError"]);
});

test.run();
