import assert from "node:assert/strict";
import { clearQueue } from "../../../src/api/bulk/change-jobs.ts";
import { executeOperation } from "../../../src/api/handlers.ts";
import { getQueue } from "../../../src/api/queues/queue-handlers.ts";
import { maxPrefetchWaitMs } from "../../../src/attempts/prefetched-jobs.ts";
import type { Claim, ClaimRequest, Report } from "../../../src/contract/work-api.ts";
import { Kind, type LogRecord } from "../../../src/core/model/record.ts";
import { EventHub } from "../../../src/engine/events/event-hub.ts";
import { maxPrefetchBytes, recallTimeoutMs } from "../../../src/engine/scheduling/prefetch.ts";
import { EngineRig } from "../../support/engine-rig.ts";
import { suite } from "../../support/suite.ts";
import { assertLogVerifies } from "../../support/verify-log.ts";
import { attemptRefOf, WorkerRig } from "../../support/worker-rig.ts";

const test = suite("prefetching for workers");

const jobCount = 40;
const prefetchRequest = { max: 0, prefetch: { sessionId: "s", roundTripMs: 2 } };

/** Gives a worker with a prefetch session a backlog, after showing the engine that its jobs take 1 ms. */
async function setUp({ job = {}, concurrency = 2 } = {}) {
  const rig = new EngineRig();
  const work = new WorkerRig(rig);
  const { engine, commands, runHistory: history } = rig;
  const context = { engine, commands, history, events: new EventHub({ has: () => false, emit: () => undefined }) };
  const enqueue = (jobs: readonly object[]) =>
    rig.settle(
      executeOperation(context, "job.enqueue", { jobs: jobs.map((each) => ({ task: "mail", ...each })) }, null),
    );
  const report = (claims: readonly Claim[], fields: Omit<Report, "runId" | "fencingToken">) =>
    work.report("w", ...claims.map((claim) => ({ ...attemptRefOf(claim), ...fields })));

  await enqueue([{ id: "first" }]);
  const first = await work.claimOne("w");
  const session = { isOpen: true, controller: new AbortController() };
  void work.api
    .holdPrefetchSession(null, { workerId: "w", sessionId: "s", concurrency }, session.controller.signal)
    .then(() => {
      session.isOpen = false;
    });
  await report([first], { outcome: "succeeded", durationUs: 1_000 });
  await enqueue(Array.from({ length: jobCount }, (_, index) => ({ id: `job-${index}`, ...job })));

  const prefetch = (overrides: Partial<ClaimRequest> = {}) => work.claim("w", { ...prefetchRequest, ...overrides });
  const counts = async () => {
    const { running, waiting } = await getQueue(context, { queue: "mail" });
    return { running, waiting };
  };
  return { rig, work, context, session, enqueue, report, prefetch, counts };
}

const idsOf = (claims: readonly Claim[]) => claims.map(({ jobId }) => jobId);

test("a poll gets jobs on top of its max, in order, once their starts are durable", async () => {
  const { rig, work, enqueue } = await setUp();
  await enqueue([{ id: "urgent", priority: -1 }]);

  let claims: readonly Claim[] | undefined;
  rig.log.isHeld = true;
  void work.requestWork("w", { ...prefetchRequest, max: 2 }).then((claimed) => (claims = claimed));
  await rig.clock.settle();
  assert.equal(claims, undefined);

  rig.log.release();
  await rig.clock.settle();
  const summary = (claims as readonly Claim[] | undefined)
    ?.slice(0, 4)
    .map((claim) => `${claim.jobId} ${claim.isPrefetched}`);
  assert.deepEqual(summary, ["urgent undefined", "job-0 undefined", "job-1 true", "job-2 true"]);
});

test("credit runs out, and comes back with reports", async () => {
  const { prefetch, report } = await setUp();
  const held = [...(await prefetch()), ...(await prefetch())];
  assert.ok(held.length > 2 && held.length < jobCount);
  assert.deepEqual(await prefetch(), []);

  await report(held.slice(0, 2), { outcome: "succeeded", durationUs: 1_000 });
  assert.equal((await prefetch()).length, 2);
});

test("large payloads use up the credit sooner", async () => {
  const { prefetch } = await setUp({ job: { payload: "x".repeat(maxPrefetchBytes / 6) }, concurrency: 50 });
  assert.deepEqual([(await prefetch()).length, (await prefetch()).length, (await prefetch()).length], [3, 3, 0]);
});

const refusals = {
  "a job that runs at most once": { job: { retry: false } },
  "a job with a deadline": { job: { expireAfter: "1h" } },
  "a worker that runs one job at a time": { concurrency: 1 },
};
for (const [name, options] of Object.entries(refusals)) {
  test(`nothing is prefetched for ${name}`, async () => {
    const { prefetch } = await setUp(options);
    assert.deepEqual(idsOf(await prefetch({ max: 1 })), ["job-0"]);
  });
}

test("nothing is prefetched without the open session", async () => {
  const { rig, prefetch, session } = await setUp();
  assert.deepEqual(await prefetch({ prefetch: { sessionId: "other", roundTripMs: 2 } }), []);

  session.controller.abort();
  await rig.clock.settle();
  assert.deepEqual(await prefetch(), []);
});

test("a prefetched job counts as waiting until a heartbeat lists it", async () => {
  const { work, prefetch, counts } = await setUp();
  const [claim] = await prefetch();
  assert.deepEqual(await counts(), { running: 0, waiting: jobCount });

  await work.api.heartbeat("w", null, [], [claim?.runId ?? ""]);
  assert.deepEqual(await counts(), { running: 1, waiting: jobCount - 1 });
});

type Setup = Awaited<ReturnType<typeof setUp>>;
const recalls: Readonly<Record<string, (setup: Setup) => Promise<unknown>>> = {
  "pausing the queue": ({ context }) => executeOperation(context, "queue.pause", { queue: "mail" }, null),
  "pausing everything": ({ context }) => executeOperation(context, "all.pause", {}, null),
  "pausing the job": ({ rig }) => rig.changeJob("job-1", "pause"),
  "cancelling the job": ({ rig }) => rig.changeJob("job-1", "cancel"),
};
for (const [name, change] of Object.entries(recalls)) {
  test(`${name} recalls it`, async () => {
    const setup = await setUp();
    const { rig, work, session, prefetch, report } = setup;
    const claims = await prefetch();
    assert.ok(idsOf(claims).includes("job-1"));

    await rig.settle(change(setup));
    assert.equal(session.isOpen, false);
    await report(claims, { outcome: "released" });
    assert.ok(!idsOf(await work.claim("w", { max: jobCount })).includes("job-1"));
    assertLogVerifies(rig.store.entries());
  });
}

const urgentJobs: Readonly<Record<string, (setup: Setup) => Promise<() => Promise<unknown>>>> = {
  async "is enqueued"({ context }) {
    const jobs = [{ id: "urgent", task: "mail", priority: -1 }];
    return () => executeOperation(context, "job.enqueue", { jobs }, null);
  },
  async "is in a group that resumes"({ rig, context, enqueue }) {
    const group = { queue: "mail", group: "acme" };
    await rig.settle(executeOperation(context, "queue.pause", group, null));
    await enqueue([{ id: "urgent", group: "acme", priority: -1 }]);
    return () => executeOperation(context, "queue.resume", group, null);
  },
};
for (const [name, prepare] of Object.entries(urgentJobs)) {
  test(`an urgent job that ${name} goes first, and the call waits until the worker has given its jobs back`, async () => {
    const setup = await setUp();
    const { rig, work, session, prefetch, report } = setup;
    const change = await prepare(setup);
    const claims = await prefetch();
    assert.ok(idsOf(claims).includes("job-0"));

    let isAcknowledged = false;
    void change().then(() => (isAcknowledged = true));
    await rig.clock.settle();
    assert.deepEqual([session.isOpen, isAcknowledged], [false, false]);

    await report(claims, { outcome: "released" });
    await rig.clock.settle();
    assert.equal(isAcknowledged, true);
    assert.deepEqual(idsOf(await work.claim("w", { max: 2 })), ["urgent", "job-0"]);
    assertLogVerifies(rig.store.entries());
  });
}

test("jobs that are recalled while their starts are being written never reach the worker", async () => {
  const { rig, work, context, counts } = await setUp();
  rig.log.isHeld = true;
  const claims = work.requestWork("w", prefetchRequest);
  await rig.clock.settle();
  const cleared = clearQueue(context, { queue: "mail" });
  await rig.clock.settle();
  rig.log.release();

  assert.deepEqual(await rig.settle(claims), []);
  assert.equal((await rig.settle(cleared)).changedCount, jobCount);
  assert.deepEqual(await counts(), { running: 0, waiting: 0 });
});

test("aborting a job that the worker has started in the meantime stops it", async () => {
  const { rig, work, prefetch } = await setUp();
  const [claim] = await prefetch();
  await rig.settle(rig.changeJob("job-0", "cancel", { abort: true }));

  const { stop } = await work.api.heartbeat("w", null, [], [claim?.runId ?? ""]);
  assert.deepEqual(
    stop.map(({ runId }) => runId),
    [claim?.runId],
  );
});

test("clearing the queue waits to hear which jobs have started", async () => {
  const { rig, work, context, prefetch, report } = await setUp();
  const [started, ...others] = await prefetch();
  const cleared = clearQueue(context, { queue: "mail" });
  await rig.clock.settle();

  await report(others, { outcome: "released" });
  await work.api.heartbeat("w", null, [], [started?.runId ?? ""]);
  assert.equal((await rig.settle(cleared)).changedCount, jobCount - 1);
});

test("the jobs of a worker that doesn't answer a recall count as running", async () => {
  const { rig, context, prefetch, counts } = await setUp();
  const claims = await prefetch();
  const cleared = clearQueue(context, { queue: "mail" });
  await rig.clock.advance(recallTimeoutMs);

  assert.equal((await rig.settle(cleared)).changedCount, jobCount - claims.length);
  assert.deepEqual(await counts(), { running: claims.length, waiting: 0 });
});

test("jobs that are given back keep their attempts and their order, and prefetching backs off", async () => {
  const { rig, work, prefetch, report } = await setUp();
  await report(await prefetch(), { outcome: "released" });
  assert.deepEqual(await prefetch(), []);

  const claims = await work.claim("w", { max: 2 });
  assert.deepEqual(
    claims.map(({ jobId, attempt }) => `${jobId} ${attempt}`),
    ["job-0 1", "job-1 1"],
  );
  assert.deepEqual(rig.history("job-0"), []);
});

test("a job's wait doesn't count toward its timeout or its duration, but its handler's time does", async () => {
  const timeoutMs = 50;
  const { rig, prefetch, report } = await setUp({ job: { timeout: timeoutMs, retry: { maxAttempts: 1 } } });
  const claims = await prefetch();
  await rig.clock.advance(maxPrefetchWaitMs + timeoutMs - 2);

  await report(claims.slice(0, 1), { outcome: "succeeded", durationUs: (timeoutMs - 1) * 1_000 });
  await report(claims.slice(1, 2), { outcome: "failed", durationUs: timeoutMs * 1_000, error: { message: "late" } });
  const rows = ["job-0", "job-1"].flatMap((id) => rig.history(id));
  assert.deepEqual(
    rows.map(({ outcome, durationMs }) => `${outcome} ${durationMs}`),
    ["SUCCEEDED 49", "DEAD 50"],
  );
  assert.ok(rig.store.entries().some(([, ...records]) => records.some(([kind]) => kind === Kind.RUN_TIMED_OUT)));
});

test("a worker's crash doesn't time out the jobs that it never started", async () => {
  const { rig, work, prefetch, report } = await setUp({ job: { timeout: "5s", retry: { maxAttempts: 1 } } });
  const [started] = await prefetch();
  await work.api.heartbeat("w", null, [], [started?.runId ?? ""]);
  await rig.clock.advance("5m");

  await report(await work.claim("w", { max: jobCount }), { outcome: "succeeded" });
  const outcomesOf = (id: string) => rig.history(id).map(({ outcome }) => outcome);
  assert.deepEqual([outcomesOf("job-0"), outcomesOf("job-1")], [["DEAD"], ["SUCCEEDED"]]);
  assertLogVerifies(rig.store.entries());
});

test("without a duration, a failure is only a timeout if the worker says so", async () => {
  const { rig, prefetch, report } = await setUp({ job: { timeout: 50 } });
  const claims = await prefetch();
  await rig.clock.advance(maxPrefetchWaitMs);
  const lastKind = () => (rig.store.entries().at(-1)?.at(-1) as LogRecord | undefined)?.[0];

  await report(claims.slice(0, 1), { outcome: "failed", error: { message: "boom" } });
  assert.equal(lastKind(), Kind.RUN_FAILED);
  await report(claims.slice(1, 2), { outcome: "failed", error: { message: "late", code: "KRON_RUN_TIMEOUT" } });
  assert.equal(lastKind(), Kind.RUN_TIMED_OUT);
});

test("a repeated response has the same jobs, but none is prefetched", async () => {
  const { prefetch } = await setUp();
  const claims = await prefetch({ requestId: "r" });
  const repeated = await prefetch({ requestId: "r" });

  assert.deepEqual(idsOf(repeated), idsOf(claims));
  assert.ok(claims.length > 0 && repeated.every(({ isPrefetched }) => !isPrefetched));
});

test("in a queue at its limit, a poll that follows a report doesn't wait for the report's write", async () => {
  const { rig, work, context } = await setUp();
  await rig.settle(
    executeOperation(context, "queue.update", { queue: "mail", limits: { globalConcurrency: 1 } }, null),
  );
  const first = await work.claimOne("w");
  assert.deepEqual(await work.claim("w"), []);

  rig.log.isHeld = true;
  void work.api.report("w", undefined, [{ ...attemptRefOf(first), outcome: "succeeded" }]);
  const claims = work.requestWork("w", { max: 2 });
  await rig.clock.settle();
  rig.log.release();

  assert.deepEqual(idsOf(await rig.settle(claims)), ["job-1"]);
  assertLogVerifies(rig.store.entries());
});

test.run();
