import * as assert from "uvu/assert";
import { listWorkers } from "../../../src/api/workers/engine-work-api.ts";
import { scopedId } from "../../../src/core/model/ids.ts";
import { digest } from "../../../src/core/state/digest.ts";
import { findItem } from "../../../src/engine/commands/find-item.ts";
import { parseRegistration } from "../../../src/engine/commands/registration.ts";
import { EngineRig, Work } from "../../support/engine-rig.ts";
import { RigApp } from "../../support/rig-app.ts";
import { suite } from "../../support/suite.ts";
import { WorkerRig } from "../../support/worker-rig.ts";

const test = suite("task limits");

/** Creates `count` jobs in order, all due immediately. */
async function enqueue(rig: EngineRig, task: string, count: number): Promise<void> {
  for (let n = 0; n < count; n++) await rig.add(`${task}${n}`, { task, after: 0 });
}

function startOrder(work: Work): string {
  return work.contexts.map(({ timerId }) => timerId.at(-1)).join("");
}

test("a task's concurrency limits only its own jobs, and preserves their order", async () => {
  const rig = new EngineRig({ concurrency: 4 });
  const [encode, mail] = [new Work(rig, 10_000), new Work(rig, 1_000)];
  rig.task("encode", encode.run, { concurrency: 2 });
  rig.task("mail", mail.run);
  await enqueue(rig, "encode", 5);
  await enqueue(rig, "mail", 4);
  await rig.clock.advance("5s");
  assert.equal([encode.executing, mail.contexts.length], [2, 4]);
  await rig.clock.advance("30s");
  assert.equal([encode.peakExecuting, startOrder(encode), encode.startedAt], [2, "01234", [0, 0, 10, 10, 20]]);
});

test("a handler that outlives its timeout counts against the limit until it returns", async () => {
  const rig = new EngineRig();
  const resolvers: (() => void)[] = [];
  const hang = (): Promise<void> => new Promise((resolve) => void resolvers.push(resolve));
  rig.task("encode", hang, { concurrency: 1 });
  await rig.add("a", { task: "encode", after: 0, timeout: "1s", grace: "1s", retry: false });
  await rig.add("b", { task: "encode", after: 0 });
  await rig.clock.advance("1h");
  assert.equal([rig.view("a").state, resolvers.length], ["running", 1]);
  resolvers[0]?.();
  await rig.clock.advance("1ms");
  assert.is(resolvers.length, 2);
});

test("a rate limit holds in every sliding window, across restarts and retries", async () => {
  const rig = new EngineRig();
  const work = new Work(rig, 100);
  rig.task("mail", work.run, { rate: "3/1m" });
  await enqueue(rig, "mail", 8);
  await rig.clock.advance("30s");
  assert.equal(work.startedAt, [0, 0, 0]);
  rig.restart();
  await rig.clock.advance("10s");
  rig.task("mail", work.run, { rate: "3/1m" });
  await rig.clock.advance("19s");
  assert.is(work.startedAt.length, 3);
  await rig.clock.advance("30s");
  assert.equal(work.startedAt, [0, 0, 0, 60, 60, 60]);
  await rig.clock.advance("2m");
  // Job 4 was ahead of its turn, so it counts from its end.
  assert.equal([work.startedAt.slice(6), startOrder(work)], [[120, 120.1], "01234567"]);

  let calls = 0;
  const fail = (): void => {
    calls += 1;
    throw new Error("boom");
  };
  rig.task("fail", fail, { rate: "2/1h" });
  await rig.add("a", { task: "fail", after: 0, retry: { maxAttempts: 5, base: "1s" } });
  await rig.clock.advance("59m");
  assert.is(calls, 2);
  await rig.clock.advance("2m");
  assert.is(calls, 4);
});

test("a rate limit carries over to a new leader", async () => {
  const leader = new EngineRig();
  const follower = new EngineRig({ isFollower: true });
  const [first, second] = [new Work(leader, 100), new Work(follower, 100)];
  leader.task("mail", first.run, { rate: "2/1m" });
  await enqueue(leader, "mail", 3);
  await leader.clock.advance("10s");
  leader.crash();
  follower.replicate(leader);
  assert.is(digest(follower.engine.state), digest(leader.engine.state));
  await follower.clock.advance("20s");
  follower.task("mail", second.run, { rate: "2/1m" });
  follower.engine.step("lead");
  await follower.clock.advance("39s");
  assert.equal([first.contexts.length, second.contexts.length], [2, 0]);
  await follower.clock.advance("2s");
  assert.is(startOrder(second), "2");
});

for (const limit of ["rate", "groupRate"]) {
  for (const isLate of [false, true]) {
    test(`a new leader doesn't ${isLate ? "recount a late" : "count an earlier"} start toward ${limit}`, async () => {
      const rig = new EngineRig();
      const app = await RigApp.start(rig);
      const work = new Work(rig, 60_000);
      app.task("mail", work.run, isLate ? { [limit]: "2/1h" } : {});
      app.halt("blocked");
      await enqueue(rig, "mail", 1);
      await rig.clock.advance("1s");
      await app.wake();

      app.task("mail", work.run, { [limit]: "2/1h" });
      await rig.clock.advance("1s");
      app.cut();
      rig.restart();
      await rig.clock.advance(1);
      await app.connect();

      for (const id of "abc") await rig.add(id, { task: "mail", after: 0 });
      await rig.clock.advance("30s");
      assert.is(startOrder(work), isLate ? "0a" : "0ab");
    });
  }
}

test("wall clock steps neither shorten nor extend a rate window", async () => {
  const rig = new EngineRig();
  const work = new Work(rig, 100);
  rig.task("mail", work.run, { rate: "1/1m" });
  await enqueue(rig, "mail", 3);
  await rig.clock.settle();
  rig.clock.stepWallClock("2h");
  await rig.clock.advance("59s");
  assert.is(work.contexts.length, 1);
  rig.clock.stepWallClock("-2h");
  await rig.clock.advance("1s");
  assert.is(work.contexts.length, 2);
  await rig.clock.advance("1m");
  assert.is(work.contexts.length, 3);
});

test("workers share a task's rate limit with the local process, but each has its own concurrency", async () => {
  const rig = new EngineRig();
  const workers = new WorkerRig(rig);
  await rig.settle(
    workers.api.registerWorker({
      id: "one",
      tenant: null,
      tasks: ["mail"],
      queues: [["mail", ["mail"], 2, 0, 0, 5, 60_000]],
    }),
  );
  await enqueue(rig, "mail", 9);
  const first = await workers.claim("one", { max: 10 });
  assert.equal(
    first.map(({ timerId }) => timerId),
    ["mail0", "mail1"],
  );
  const waiting = workers.requestWork("one", { max: 10, waitMs: 30_000 });
  assert.equal((await workers.claim("two", { max: 2 })).length, 2);
  await workers.succeed("one", first[0] as (typeof first)[0]);
  // The pending long poll returns as soon as the worker has capacity.
  assert.equal(
    (await rig.settle(waiting)).map(({ timerId }) => timerId),
    ["mail4"],
  );
  const work = new Work(rig, 100);
  rig.task("mail", work.run);
  await rig.clock.advance("20s");
  assert.is(work.contexts.length, 0);
  // The rate limit is lifted when the worker that declared it is lost.
  await rig.clock.advance("20s");
  assert.is(work.contexts.length, 8);
});

test("a lost worker that requests work again keeps its declared limits", async () => {
  const rig = new EngineRig();
  const workers = new WorkerRig(rig);
  const queues = [["mail", ["mail"], 1, 0, 0, 0, 0]] as const;
  await rig.settle(workers.api.registerWorker({ id: "w", tenant: null, tasks: ["mail"], leaseMs: 5_000, queues }));
  await rig.clock.advance("1m");
  await enqueue(rig, "mail", 3);
  assert.is((await workers.claim("w", { max: 10 })).length, 1);
  const [worker] = listWorkers(rig, {});
  assert.equal([worker?.state, worker?.leaseMs], ["alive", 5_000]);
});

test("a tenant's workers neither run nor limit other tenants' jobs", async () => {
  const rig = new EngineRig();
  const workers = new WorkerRig(rig);
  const queues = [["mail", ["mail"], 0, 0, 0, 1, 3_600_000]] as const;
  await rig.settle(workers.api.registerWorker({ id: "w", tenant: "acme", tasks: ["mail"], queues }));
  const { recurrences } = rig.engine;
  for (const name of ["a", "b"]) {
    const registration = parseRegistration(name, { task: "mail", after: 0 }, recurrences, rig.clock.nowMs());
    await rig.settle(rig.commands.schedules.schedule({ ...registration, id: scopedId("acme", name) }, () => undefined));
  }
  for (const id of ["c", "d"]) await rig.add(id, { task: "mail", after: 0 });
  assert.is((await workers.claim("w", { tenant: "acme", max: 10 })).length, 1);
  const { engine } = rig;
  const reasons = ["c", scopedId("acme", "b")].map((id) => engine.scheduler.delays.of(findItem(engine.state, id)));
  assert.equal(
    reasons.map((delays) => delays.map(({ kind }) => kind)),
    [["noProcess"], ["rate"]],
  );
  const work = new Work(rig, 100);
  rig.task("mail", work.run);
  await rig.clock.advance("1s");
  // The tenant's own job stays under the tenant's rate, whichever process would run it.
  assert.is(startOrder(work), "cd");
});

test.run();
