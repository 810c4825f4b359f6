import * as assert from "uvu/assert";
import type { ClaimRequest } from "../../../src/contract/work-api.ts";
import { checkState } from "../../../src/core/checks/invariants.ts";
import { Kind, kindName } from "../../../src/core/model/record.ts";
import { parseJobRegistration } from "../../../src/engine/commands/enqueue/parse-job.ts";
import { Enqueuer } from "../../../src/engine/commands/enqueuer.ts";
import { EngineRig } from "../../support/engine-rig.ts";
import { suite } from "../../support/suite.ts";
import { assertLogVerifies } from "../../support/verify-log.ts";
import { WorkerRig } from "../../support/worker-rig.ts";

const test = suite("enqueuing while a worker waits");

async function setUp() {
  const rig = new EngineRig();
  const work = new WorkerRig(rig);
  await work.claim("w");

  const wait = (request: Partial<ClaimRequest> = {}, workerId = "w") =>
    work.requestWork(workerId, { waitMs: 60_000, requestId: "poll", ...request });
  const enqueue = (id: string, options: object = {}) => {
    const job = parseJobRegistration(id, { task: "mail", ...options }, rig.engine.recurrences, rig.clock.nowMs());
    return new Enqueuer(rig.engine).enqueueOnce([job], false, `enqueue ${id}`);
  };
  const lastEntry = () => {
    const [, ...records] = rig.store.entries().at(-1) ?? [0];
    return records.map(([kind]) => kindName(kind));
  };
  return { rig, work, wait, enqueue, lastEntry };
}

test("the job is claimed in the entry that creates it, and only once that's durable", async () => {
  const { rig, work, wait, enqueue, lastEntry } = await setUp();
  let isAnswered = false;
  const poll = wait().finally(() => {
    isAnswered = true;
  });
  await rig.clock.settle();

  rig.log.isHeld = true;
  void enqueue("a", { payload: { to: "x" } });
  await rig.clock.settle();
  assert.not(isAnswered);
  rig.log.release();

  const [claim] = await rig.settle(poll);
  assert.equal(lastEntry(), ["CALL_RECORDED", "TIMER_CREATED", "RUN_DUE", "CLAIM_RECORDED"]);
  assert.ok(claim);
  assert.equal([claim.jobId, claim.payload, claim.attempt], ["a", { to: "x" }, 1]);
  assert.equal(await work.succeed("w", claim), ["ok"]);
  assert.equal(checkState(rig.engine.state), []);
  assertLogVerifies(rig.store.entries());
});

test("a resent poll gets the same attempt, even after a restart", async () => {
  const { rig, work, wait, enqueue } = await setUp();
  const poll = wait();
  await rig.clock.settle();
  await rig.settle(enqueue("a"));
  const claims = await poll;
  assert.is(claims.length, 1);

  work.restart();
  await rig.clock.settle();
  await rig.settle(enqueue("b"));
  assert.equal(await rig.settle(wait()), claims);
});

test("two copies of a poll that each take a job both report both", async () => {
  const { rig, wait, enqueue } = await setUp();
  const polls = [wait({ max: 2 }), wait({ max: 2 })];
  await rig.clock.settle();
  await rig.settle(Promise.all([enqueue("a"), enqueue("b")]));

  for (const claims of await Promise.all(polls))
    assert.equal(
      claims.map(({ jobId }) => jobId),
      ["a", "b"],
    );
});

test("the job goes back to its queue if the worker disconnects during the write", async () => {
  const { rig, work, wait, enqueue } = await setUp();
  const connection = new AbortController();
  const poll = wait({ signal: connection.signal });
  await rig.clock.settle();

  rig.log.isHeld = true;
  void enqueue("a");
  await rig.clock.settle();
  connection.abort();
  rig.log.release();

  assert.equal(await rig.settle(poll), []);
  await rig.clock.settle();
  assert.is((await work.claimOne("other")).attempt, 1);
});

test("the job of a worker that dies without disconnecting goes to another when its lease expires", async () => {
  const { rig, work, wait, enqueue } = await setUp();
  void wait();
  await rig.clock.settle();
  await rig.settle(enqueue("a", { retry: { maxAttempts: 1 } }));
  assert.equal(await work.claim("other"), []);

  await rig.clock.advance("5m");
  assert.equal(await work.succeed("other", await work.claimOne("other")), ["ok"]);
  assertLogVerifies(rig.store.entries());
});

test("a resent enqueue doesn't hand its job to the next poll", async () => {
  const { rig, wait, enqueue } = await setUp();
  const polls = [wait(), wait({ requestId: "next" })];
  await rig.clock.settle();
  await rig.settle(Promise.all([enqueue("a"), enqueue("a")]));
  await rig.settle(enqueue("a"));
  await rig.settle(enqueue("b"));

  const jobIds = (await Promise.all(polls)).map((claims) => claims.map(({ jobId }) => jobId));
  assert.equal(jobIds, [["a"], ["b"]]);
  assert.equal(checkState(rig.engine.state), []);
});

test("a poll doesn't get a job that's delayed, or another task's or tenant's", async () => {
  const { rig, wait, enqueue, lastEntry } = await setUp();
  const polls = [wait({ tasks: ["print"] }), wait({ tenant: "acme" }, "theirs")];
  await rig.clock.settle();
  await rig.settle(enqueue("a"));
  assert.equal(lastEntry(), ["CALL_RECORDED", "TIMER_CREATED"]);
  await rig.settle(enqueue("b", { task: "print", after: "1h" }));

  await rig.clock.advance("60s");
  assert.equal(await Promise.all(polls), [[], []]);
});

test("pauses and limits still apply", async () => {
  for (const isPaused of [true, false]) {
    const { rig, work, wait, enqueue } = await setUp();
    await rig.settle(enqueue("first"));
    await work.claimOne("w");
    await rig.settle(
      rig.engine.logWriter.submit(
        isPaused ? [Kind.QUEUE_PAUSED, "mail", 0, "", ""] : [Kind.QUEUE_UPDATED, "mail", "", -1, 1, -1, -1, -1],
      ),
    );

    const poll = wait({ waitMs: 1_000 });
    await rig.clock.settle();
    await rig.settle(enqueue("a"));
    await rig.clock.advance("1s");
    assert.equal(await poll, []);
  }
});

test.run();
