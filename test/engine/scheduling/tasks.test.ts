import * as assert from "uvu/assert";
import { encodePayload } from "../../../src/core/model/payload.ts";
import { decodeValue } from "../../../src/core/values/encoded-value.ts";
import { parseJobRegistration } from "../../../src/engine/commands/enqueue/parse-job.ts";
import { EngineRig, Work } from "../../support/engine-rig.ts";
import { suite } from "../../support/suite.ts";
import { WorkerRig } from "../../support/worker-rig.ts";

const test = suite("local tasks");
const mailJob = { task: "mail", at: "2026-01-01T00:00:10Z" };

test("runs a task's jobs with the handler registered under its name, even after a restart", async () => {
  const rig = new EngineRig();
  await rig.add("a", { ...mailJob, payload: { to: "ada" } });
  await rig.add("b", { task: "mail", every: "10s", overlap: "skip" });
  rig.restart();
  await rig.clock.advance("1m");
  assert.equal(rig.view("a").state, "waiting");
  const received: unknown[] = [];
  rig.task("mail", ({ timerId, payload, attempt }) => void received.push([timerId, payload, attempt]));
  await rig.clock.advance("1ms");
  assert.equal(received, [
    ["a", { to: "ada" }, 1],
    ["b", undefined, 1],
  ]);
  assert.equal(rig.runEvents("a"), ["RUN_DUE 0", "RUN_STARTED 1", "RUN_SUCCEEDED 1"]);
  await rig.clock.advance("20s");
  assert.equal(received.length, 4);
});

test("tasks share slots with callbacks, and the oldest due run goes first", async () => {
  const rig = new EngineRig({ concurrency: 2 });
  const work = new Work(rig, 1_000);
  rig.task("mail", work.run);
  for (const [n, id] of ["a", "b", "c", "d", "e"].entries()) {
    const at = rig.clock.nowMs() + 10 * (n + 1);
    if (n % 2 === 0) await rig.add(id, { at, task: "mail" });
    else await rig.add(id, { at }, work.run);
  }
  await rig.clock.advance("10s");
  assert.is(work.peakExecuting, 2);
  assert.equal(work.contexts.map(({ timerId }) => timerId).join(""), "abcde");
  assert.is(rig.engine.scheduler.startsProposed, 0);
});

test("jobs with the same due time start in creation order", async () => {
  const rig = new EngineRig({ concurrency: 1, limits: { maxEvictable: 5 } });
  const received: string[] = [];
  rig.task("mail", ({ timerId }) => void received.push(timerId));
  const ids = Array.from({ length: 10 }, (_, n) => `job-${n}`);
  for (const round of ["a", "b", "c"]) {
    for (const id of ids) rig.schedule(`${round}-${id}`, { task: "mail", after: "1s" }).catch(() => undefined);
    await rig.clock.advance("2s");
  }
  assert.equal(
    received,
    ["a", "b", "c"].flatMap((round) => ids.map((id) => `${round}-${id}`)),
  );
});

test("a timer's manual runs start in call order", async () => {
  const rig = new EngineRig({ concurrency: 1 });
  const received: unknown[] = [];
  rig.task("mail", ({ payload }) => void received.push(payload));
  await rig.add("a", { task: "mail", every: "1h", overlap: "allow" });
  const numbers = [1, 2, 3, 4, 5, 6, 7, 8, 9];
  for (let round = 0; round < 2; round++) {
    for (const number of numbers) void rig.commands.trigger("a", { payload: encodePayload(number) });
    await rig.clock.advance("1s");
  }
  assert.equal(received, [...numbers, ...numbers]);
});

test("a waiting task run starts promptly even after a backward clock step", async () => {
  const rig = new EngineRig();
  const work = new Work(rig, 5_000);
  rig.task("mail", work.run);
  rig.clock.stepWallClock(600_000);
  await rig.add("a", { task: "mail", every: "1h", overlap: "queue" });
  await rig.settle(rig.commands.trigger("a"));
  await rig.settle(rig.commands.trigger("a"));
  rig.clock.stepWallClock(-600_000);
  await rig.clock.advance("6s");
  assert.is(work.startedAt.length, 2);
});

test.slow("a backlog goes straight to its lane at startup", async () => {
  const rig = new EngineRig();
  for (let n = 0; n < 5_000; n++) rig.schedule(`t${n}`, { after: 0, task: "mail" }).catch(() => undefined);
  await rig.settle(rig.engine.admission.settled());
  rig.restart();
  await rig.clock.settle();
  const { scheduler } = rig.engine;
  assert.is(scheduler.dueCount(rig.clock.nowMs()), 5_000);
  assert.is(scheduler.lanes.itemCount, 5_000);
});

test("retries a failed job, and reruns an interrupted one in the next process", async () => {
  const rig = new EngineRig();
  let calls = 0;
  rig.task("mail", () => {
    calls += 1;
    throw new Error("boom");
  });
  await rig.add("a", { task: "mail", after: 0, retry: { maxAttempts: 3, base: "1m" } });
  await rig.clock.settle();
  assert.is(calls, 1);
  await rig.clock.advance("1m");
  assert.is(calls, 2);
  const work = new Work(rig, 5_000);
  rig.task("mail", work.run);
  await rig.clock.advance("2m");
  assert.is(work.executing, 1);
  rig.restart();
  rig.task("mail", work.run);
  await rig.clock.advance("10s");
  assert.equal(rig.historySummary("a"), ["SUCCEEDED @0"]);
  assert.is(work.contexts.at(-1)?.attempt, 4);
});

test("a local handler gets its task's jobs, and a worker gets the rest", async () => {
  const rig = new EngineRig();
  const workers = new WorkerRig(rig);
  const done: string[] = [];
  rig.task("mail", ({ timerId }) => void done.push(timerId));
  await rig.add("a", { task: "mail", after: 0 });
  await rig.add("b", { task: "print", after: 0 });
  const claim = await workers.claimOne("w", { tasks: ["mail", "print"] });
  assert.equal([done, claim.timerId], [["a"], "b"]);
});

test("a task handler that outlives its timeout blocks its timer's next run, like a callback", async () => {
  const rig = new EngineRig();
  let calls = 0;
  rig.task("mail", () => {
    calls += 1;
    return rig.sleep(60_000);
  });
  await rig.add("a", { task: "mail", every: "1s", timeout: "2s", grace: "1s", retry: false });
  await rig.clock.advance("30s");
  assert.is(calls, 1);
});

test("parsing a job isn't affected by previously parsed jobs", () => {
  const { recurrences } = new EngineRig().engine;
  const parse = (id: unknown, options: object) => parseJobRegistration(id, options, recurrences, 1_000);
  const first = parse("a", { task: "mail", payload: { to: "ada" } });
  parse("b", { task: "other" });
  const others = [{ task: "mail", payload: 5 }, { task: "mail", timeout: "5s" }, { task: "mail" }].map((options) =>
    parse("c", options),
  );
  assert.equal(parse("a", { task: "mail", payload: { to: "ada" } }), first);
  assert.equal(
    others.map(({ payload, definition }) => [decodeValue(payload), payload?.length ?? 0, definition.timeoutMs]),
    [
      [5, 1, 0],
      [undefined, 0, 5_000],
      [undefined, 0, 0],
    ],
  );
  assert.throws(() => parse("", { task: "mail" }), /empty/);
  assert.throws(() => parse("d", { task: "mail", payload: new Map() }), /plain data/);
});

test.run();
