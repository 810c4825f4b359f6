import * as assert from "uvu/assert";
import type { ScheduleOptions } from "../../../src/core/options/timer-options.ts";
import { parseJobRegistration } from "../../../src/engine/commands/enqueue/parse-job.ts";
import { Enqueuer } from "../../../src/engine/commands/enqueuer.ts";
import { parseRegistration } from "../../../src/engine/commands/registration.ts";
import { EngineRig, Work } from "../../support/engine-rig.ts";
import { codeOf } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";
import { assertLogVerifies } from "../../support/verify-log.ts";

const test = suite("one-time timers");

type Context = Parameters<Work["run"]>[0];

/** Returns a handler that records each call's payload and start time, in seconds. */
function createRecorder(rig: EngineRig, more: (context: Context) => unknown = () => undefined) {
  const seen: string[] = [];
  const callback = (context: Context): unknown => {
    seen.push(`${context.payload ?? "-"} @${rig.clock.monotonicMs() / 1_000}`);
    return more(context);
  };
  return { seen, callback };
}

test("a job can reschedule itself from its handler, even if the handler outlasts the delay", async () => {
  const rig = new EngineRig();
  const options: ScheduleOptions = { after: "1m" };
  const { seen, callback } = createRecorder(rig, async () => {
    await rig.schedule("poll", options, callback);
    if (seen.length === 2) await new Promise<void>((resolve) => void rig.clock.wakeAfter(90_000, resolve));
  });
  await rig.add("poll", options, callback);
  await rig.clock.advance("5m");
  assert.equal(seen, ["- @60", "- @120", "- @210", "- @270"]);
  rig.restart();
  assert.is((await rig.declare("poll", options, callback)).action, "unchanged");
  await rig.clock.advance("2m");
  assert.equal(seen.slice(4), ["- @330", "- @390"]);
  assertLogVerifies(rig.store.entries());
});

test("a finished job runs again when given a new time, even a past one, but not for a new payload alone", async () => {
  const rig = new EngineRig();
  const { seen, callback } = createRecorder(rig, ({ payload }) => {
    if (payload === "bad") throw new Error("no such address");
  });
  const startMs = rig.clock.nowMs();
  for (const [afterMs, payload] of [
    [10_000, "first"],
    [10_000, "second"],
    [5_000, "second"],
    [5_000, "third"],
  ] as const) {
    await rig.add("at", { at: startMs + afterMs, payload }, callback);
    await rig.clock.advance("20s");
  }
  assert.equal([seen.splice(0), rig.view("at").payload], [["first @10", "second @40"], "third"]);
  for (const payload of ["bad", "good", "good"]) {
    await rig.add("after", { after: "1s", payload, retry: false }, callback);
    await rig.clock.advance("2s");
  }
  assert.equal(seen, ["bad @81", "good @83", "good @85"]);
  assertLogVerifies(rig.store.entries());
});

test("repeated calls with `after` are debounced into a single run", async () => {
  const rig = new EngineRig();
  const { seen, callback } = createRecorder(rig);
  for (const pauseMs of [1_000, 1_000, 10_000, 1_000, 10_000]) {
    await rig.add("save", { after: "5s" }, callback);
    await rig.clock.advance(pauseMs);
  }
  assert.equal(seen, ["- @7", "- @18"]);
});

test("the first debounced call after a restart isn't lost", async () => {
  const rig = new EngineRig();
  const { seen, callback } = createRecorder(rig);
  for (let start = 1; start <= 2; start++) {
    await rig.clock.advance("1m");
    await rig.add("save", { after: "1s", payload: "draft" }, callback);
    await rig.clock.advance("5s");
    rig.restart();
  }
  assert.equal(seen, ["draft @61", "draft @126"]);
});

test("declaring the same jobs at every startup doesn't repeat them", async () => {
  const rig = new EngineRig();
  const { seen, callback } = createRecorder(rig);
  for (let start = 1; start <= 3; start++) {
    await rig.declare("charge", { after: "1s", payload: "5 euros" }, callback);
    await rig.declare("later", { after: "25s" }, callback);
    await rig.clock.advance("10s");
    rig.restart();
  }
  assert.equal(seen, ["5 euros @1", "- @25"]);
});

test("rescheduling a retrying job replaces its run", async () => {
  const rig = new EngineRig();
  const { seen, callback } = createRecorder(rig, ({ attempt }) => {
    if (attempt === 1 && seen.length === 1) throw new Error("no connection");
  });
  await rig.add("mail", { after: 0, payload: "first" }, callback);
  await rig.clock.advance("1s");
  await rig.add("mail", { after: 0, payload: "second" }, callback);
  await rig.clock.advance("1m");
  assert.equal(seen, ["first @0", "second @1"]);
  assert.equal(rig.historySummary("mail"), ["CANCELLED(replaced) @0", "SUCCEEDED @1"]);
});

test("scheduling a job again takes effect whether it's pending, running, or finished", async () => {
  const rig = new EngineRig();
  const { seen, callback } = createRecorder(rig, () => rig.sleep(2_000));
  const options = { task: "index", after: "5s" } as const;
  // The later calls arrive while the job is pending, finished, and running, respectively.
  for (const pause of ["3s", "10s", "6s", "10s"] as const) {
    rig.task("index", callback);
    assert.is.not((await rig.add("page", options)).action, "unchanged");
    await rig.clock.advance(pause);
  }
  assert.equal(seen.splice(0), ["- @8", "- @18", "- @24"]);
  for (let call = 0; call < 2; call++) assert.is((await rig.declare("page", options)).action, "unchanged");
  await rig.clock.advance("1m");
  assert.equal(seen, []);
  assertLogVerifies(rig.store.entries());
});

test("a request isn't lost among concurrent calls", async () => {
  const rig = new EngineRig();
  const { seen, callback } = createRecorder(rig);
  rig.task("index", callback);
  const options = { task: "index", after: 0 } as const;
  await rig.settle(Promise.all([rig.schedule("page", options), rig.schedule("page", options)]));
  await rig.clock.advance("1s");
  assert.equal(seen.splice(0), ["- @0"]);
  const declare = (more = {}) => rig.schedule("page", { ...options, ...more }, undefined, { isDeclared: true });
  await rig.settle(Promise.all([declare({ timeout: "1s" }), rig.schedule("page", options), declare()]));
  await rig.clock.advance("1s");
  assert.equal(seen, ["- @1"]);
  assertLogVerifies(rig.store.entries());
});

test("deduplicates a repeated request ID, even across restarts", async () => {
  const rig = new EngineRig();
  const { seen, callback } = createRecorder(rig);
  const actions: string[] = [];
  for (const requestId of ["a", "a", "b", "b", "a"]) {
    rig.task("index", callback);
    const request = rig.schedule("page", { task: "index", after: "1s" }, undefined, { requestId });
    actions.push((await rig.settle(request)).action);
    await rig.clock.advance("5s");
    rig.restart();
  }
  assert.equal(actions, ["created", "created", "updated", "updated", "created"]);
  assert.equal(seen, ["- @1", "- @11"]);
});

test("each run of a reused ID has its own idempotency key, and only the latest one retries", async () => {
  const rig = new EngineRig();
  const payloadsByKey = new Map<string, unknown[]>();
  rig.task("charge", async ({ idempotencyKey, payload, attempt }) => {
    payloadsByKey.set(idempotencyKey, [...(payloadsByKey.get(idempotencyKey) ?? []), payload]);
    await rig.sleep(1_000);
    if (attempt === 1) throw new Error("no connection");
  });
  const at = rig.clock.nowMs() + 100;
  const calls = [
    [{ at }, undefined],
    [{ at }, "B", "cancel"],
    [{ at }, "C", "cancel"],
    [{ at: at + 1 }, "D"],
    [{ at: at + 2 }, "E"],
    [{ at }, "F"],
    [{ after: 1 }, "G"],
    [{ at }, "H"],
  ] as const;
  for (const [schedule, payload, cancel] of calls) {
    if (cancel !== undefined) await rig.settle(rig.commands.changeJob("ada", { action: "cancel" }));
    await rig.add("ada", { ...schedule, task: "charge", payload, retry: { base: 10 } });
    // Make the next call while the first attempt is running.
    while (![...payloadsByKey.values()].some(([first]) => first === payload)) await rig.clock.advance(100);
  }
  await rig.clock.advance("1m");
  assert.equal(
    [...payloadsByKey.values()],
    calls.map(([, payload]) => (payload === "H" ? [payload, payload] : [payload])),
  );
  assertLogVerifies(rig.store.entries());
});

test("a new time gets its own run if the job starts while the update is being written", async () => {
  const rig = new EngineRig();
  const { seen, callback } = createRecorder(rig);
  rig.task("charge", callback);
  const options = { task: "charge", at: rig.clock.nowMs() + 1_000 };
  await rig.add("ada", { ...options, payload: "A" });
  rig.log.isHeld = true;
  await rig.clock.advance("2s");
  const second = rig.schedule("ada", { ...options, at: options.at + 1, payload: "B" });
  await rig.clock.settle();
  rig.log.release();
  await rig.settle(second);
  assert.equal(seen, ["A @2", "B @2"]);
  assertLogVerifies(rig.store.entries());
});

test("an `at` time past its misfire window is missed, even if the ID has run more recently", async () => {
  const rig = new EngineRig();
  await rig.add("t", { after: 0 });
  await rig.clock.advance("1s");
  await rig.add("t", { at: "2025-12-31T00:00:00Z", misfire: { within: "1h" } });
  await rig.clock.advance("1s");
  assert.equal(rig.historySummary("t"), ["SUCCEEDED @0", "MISSED(late) @0.001"]);
  assertLogVerifies(rig.store.entries());
});

test("rejects an `at` time that looks like seconds or a delay, since it would run immediately", () => {
  const { recurrences, clock } = new EngineRig().engine;
  const parse = (at: number, nowMs = clock.nowMs()) => parseRegistration("t", { at }, recurrences, nowMs).atMs;
  for (const at of [1e9 - 1, 1e9, clock.nowMs() / 1_000, 1e11 - 1])
    assert.throws(() => parse(at), /recent or future time, got 197/);
  assert.equal([parse(1e11), parse(1e9, 5_000)], [1e11, 1e9]);
});

test("a job isn't delayed because the clock was ahead during its previous run", async () => {
  for (const isCancelled of [false, true]) {
    const rig = new EngineRig();
    const { seen, callback } = createRecorder(rig);
    rig.task("index", callback);
    for (const jump of ["30m", "-30m"] as const) {
      rig.clock.stepWallClock(jump);
      await rig.add("page", { task: "index", after: "1s" });
      await rig.clock.advance("10s");
      if (isCancelled) await rig.settle(rig.commands.changeJob("page", { action: "cancel" }));
    }
    assert.equal(seen, ["- @1", "- @11"]);
  }
});

test("rejects an ID that belongs to another task or a recurring timer, and creates none of the batch", async () => {
  const rig = new EngineRig();
  const enqueue = (...jobs: readonly (readonly [id: string, task: string])[]) =>
    rig.settle(
      new Enqueuer(rig.engine).enqueue(
        jobs.map(([id, task]) => parseJobRegistration(id, { task }, rig.engine.recurrences, rig.clock.nowMs())),
      ),
    );
  await enqueue(["42", "receipt"]);
  await rig.add("nightly", { task: "invoice", every: "1d" });
  await rig.add("callback", { after: "1d" });
  const rejected = [
    () => enqueue(["42", "invoice"]),
    () => enqueue(["new", "invoice"], ["42", "invoice"]),
    () => enqueue(["new", "invoice"], ["new", "receipt"]),
    () => enqueue(["nightly", "invoice"]),
    () => enqueue(["callback", "invoice"]),
    () => rig.add("42", { task: "invoice", after: 0 }),
    () => rig.add("42", { task: "invoice", every: "1d" }),
    () => rig.add("nightly", { task: "receipt", after: 0 }),
  ];
  for (const call of rejected) assert.is(await codeOf(call()), "KRON_ID_TAKEN", String(call));
  assert.is(rig.engine.state.items.indexOf("new"), undefined);
  const concurrent = [enqueue(["43", "receipt"]), enqueue(["43", "invoice"])];
  assert.equal(await Promise.all(concurrent.map(codeOf)), ["none", "KRON_ID_TAKEN"]);
  const accepted = [
    () => enqueue(["42", "receipt"]),
    () => rig.add("nightly", { task: "receipt", every: "1d" }),
    () => rig.add("callback", { task: "invoice", after: "1d" }),
    () => rig.declare("callback", { task: "receipt", after: 0 }),
    () => rig.settle(rig.commands.changeJob("42", { action: "cancel" })).then(() => enqueue(["42", "invoice"])),
  ];
  for (const call of accepted) assert.is(await codeOf(call()), "none", String(call));
});

test("an imported timer keeps its original anchor, and reimporting a finished job doesn't repeat it", async () => {
  const rig = new EngineRig();
  const nowMs = rig.clock.nowMs();
  const work = new Work(rig, 0);
  rig.task("work", work.run);
  const importItem = async (id: string, options: ScheduleOptions, fromMs?: number): Promise<string> => {
    const registration = { ...rig.registrationOf(id, { ...options, task: "work" }), requestedAtMs: fromMs ?? nowMs };
    const imported = { fromMs, isPaused: false };
    return (await rig.settle(rig.commands.schedules.schedule({ ...registration, isDeclared: true, imported }))).action;
  };
  await importItem("every", { every: "1h" }, nowMs - 3_598_000);
  await importItem("after", { after: "1h" }, nowMs - 3_599_000);
  await importItem("old", { at: nowMs - 7 * 86_400_000 });
  await rig.clock.advance("3s");
  assert.equal(work.startedAt, [0, 1, 2]);
  const reimported = [
    await importItem("after", { after: "1h" }, nowMs - 3_599_000),
    await importItem("after", { after: "1h" }),
  ];
  assert.equal(reimported, ["unchanged", "unchanged"]);
  assert.is(await importItem("after", { after: "1h" }, nowMs), "updated");
});

test.run();
