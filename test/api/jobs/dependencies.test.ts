/**
 * Job dependencies, as an app sees them. The numbered tests are situations that BullMQ's users have reported with its
 * flows.
 */

import assert from "node:assert/strict";
import { internalsOf } from "../../../src/app/kron-internals.ts";
import type { RunContext } from "../../../src/index.ts";
import { createTestKron, runTask, type TestKron } from "../../../src/testing.ts";
import { suite } from "../../support/suite.ts";

const test = suite("job dependencies");

const collect = ({ dependencies }: RunContext) => dependencies();

function scenario(title: string, run: (kron: TestKron) => Promise<void>): void {
  test(title, async () => {
    const kron = await createTestKron({
      logger: false,
      notify: [
        { on: ["dead", "late"], task: "alert" },
        { on: ["dead"], match: ["payout"], task: "page" },
      ],
    });
    kron.task("echo", ({ payload }) => payload);
    kron.task("collect", collect);
    kron.task("states", async ({ dependencies }) => (await dependencies()).map(({ state }) => state));
    kron.task("fail", { retry: false }, () => assert.fail("Out of ink"));
    await run(kron).finally(() => kron.shutdown());
  });
}

scenario("a dependent of a dead job dies instead of waiting (BullMQ #1333)", async (kron) => {
  const job = await kron.enqueue("echo", 1, { dependsOn: [await kron.enqueue("fail")] });
  assert.strictEqual((await job.finished()).error?.code, "KRON_DEPENDENCY_FAILED");
});

scenario("a batch callback runs after failures (BullMQ #3122, #3362)", async (kron) => {
  const jobs = await kron.enqueueMany([{ task: "fail" }, { task: "echo" }, { task: "unhandled", id: "idle" }]);
  const job = await kron.enqueue("states", null, { dependsOn: { jobs, on: "finished" } });
  await kron.jobs.cancel("idle");
  assert.deepEqual(await job.result(), ["dead", "completed", "cancelled"]);
});

scenario("removing a dependency doesn't strand its dependents (BullMQ #800, #1752)", async (kron) => {
  const jobs = await kron.enqueueMany([{ task: "fail" }, { task: "unhandled" }]);
  const job = await kron.enqueue("states", null, { dependsOn: { jobs, on: "finished" } });
  await kron.runJobs();
  for (const { id } of jobs) await kron.jobs.remove(id);
  assert.deepEqual(await job.result(), ["dead", "cancelled"]);
});

scenario("the other dependencies finish after their dead dependent is removed (BullMQ #2229)", async (kron) => {
  const slow = await kron.enqueue("echo", 1, { after: "1m" });
  const job = await kron.enqueue("echo", 2, { dependsOn: [slow, await kron.enqueue("fail")] });
  await job.finished();
  await kron.jobs.remove(job.id);

  await kron.runJobs({ delayed: true });
  assert.deepEqual([await slow.result(), await kron.jobs.get(job.id)], [1, undefined]);
});

scenario("a dependent is retried, and can still read its dependencies (BullMQ #3319)", async (kron) => {
  kron.task("flaky", { maxAttempts: 2 }, (context) => (context.isManual ? collect(context) : assert.fail()));
  const job = await kron.enqueue("flaky", null, { dependsOn: [await kron.enqueue("echo", 1, { id: "a" })] });
  await kron.runJobs({ delayed: true });
  assert.strictEqual((await kron.jobs.get(job.id))?.attempts, 2);

  await kron.jobs.retry(job.id);
  assert.deepEqual(await job.result(), [{ id: "a", state: "completed", result: 1 }]);
});

scenario("a failure stops spreading at a batch callback (BullMQ #3235)", async (kron) => {
  const [, , top] = await kron.enqueueMany([
    { task: "fail", id: "leaf" },
    { task: "echo", id: "middle", dependsOn: ["leaf"] },
    { task: "states", dependsOn: { jobs: ["middle"], on: "finished" } },
  ]);
  assert.deepEqual(await top?.result(), ["dead"]);
});

scenario("rate limits and delays apply on both sides (BullMQ #2644, #2909)", async (kron) => {
  const paced = kron.task("paced", { rate: "1/1m" }, () => undefined);
  const dependsOn = await paced.enqueueMany([0, 0, "5m"].map((after) => ({ payload: null, after })));
  const { id } = await kron.enqueue("echo", 1, { dependsOn, after: "10m" });

  for (const state of ["blocked", "scheduled", "completed"]) {
    await kron.clock.advance("4m");
    assert.strictEqual((await kron.jobs.get(id))?.state, state);
  }
});

scenario("two pipelines can share a deduplicated job (BullMQ #552, #1163)", async (kron) => {
  for (const id of ["first", "second"]) {
    await kron.enqueueMany([
      { task: "echo", id: "shared", after: "1m" },
      { task: "states", id, dependsOn: ["shared"] },
    ]);
  }
  await kron.runJobs({ delayed: true });
  assert.strictEqual(await kron.jobs.count({ state: "completed" }), 3);
});

scenario("an empty list blocks nothing (BullMQ #547)", async (kron) => {
  assert.deepEqual(await (await kron.enqueue("collect", null, { dependsOn: [] })).result(), []);
  assert.deepEqual(await runTask(collect, null), []);
});

scenario("a result outlives its job's retention (BullMQ #1778)", async (kron) => {
  const early = await kron.enqueue("echo", 1, { id: "a", history: { age: "1m" } });
  const job = await kron.enqueue("collect", null, { dependsOn: [early], after: "1h" });
  await kron.runJobs({ delayed: true });
  assert.deepEqual(await job.result(), [{ id: "a", state: "completed", result: 1 }]);
});

scenario("results that span several pages keep their order", async (kron) => {
  const payloads = Array.from({ length: 1_200 }, (_, index) => String(index).repeat(index < 10 ? 200_000 : 1));
  const dependsOn = await kron.enqueueMany(
    payloads.map((payload, at) => ({ task: "echo", payload, priority: at % 7 })),
  );
  const compare = kron.task("compare", async ({ dependencies }) => {
    return (await dependencies()).filter(({ result }, index) => result === payloads[index]).length;
  });
  assert.strictEqual(await (await compare.enqueue(undefined, { dependsOn })).result(), payloads.length);
});

scenario("a handler can extend a pipeline, as in PeerTube's transcoding", async (kron) => {
  const order: string[] = [];
  const step = kron.task("step", { concurrency: 1 }, ({ jobId }) => void order.push(jobId));
  const chain = (...ids: string[]) =>
    ids.map((id, at) => ({ id, payload: null, dependsOn: ids.slice(Math.max(0, at - 1), at) }));
  kron.task("build", async () => {
    const renditions = await step.enqueueMany([...chain("web-480", "hls-480"), ...chain("web-720", "hls-720")]);
    await step.enqueue(undefined, { id: "move", dependsOn: renditions, priority: -1 });
  });

  const upload = await step.enqueueMany(chain("torrent", "federate", "optimize"));
  await kron.enqueue("build", null, { dependsOn: upload });
  await kron.runJobs();

  for (const height of ["480", "720"]) {
    const branch = ["torrent", "federate", "optimize", `web-${height}`, `hls-${height}`, "move"];
    assert.deepEqual(
      order.filter((id) => branch.includes(id)),
      branch,
    );
  }
});

scenario("health and a `dead` alert only report the root of a failure", async (kron) => {
  const alerts: unknown[] = [];
  kron.task("alert", ({ payload }) => void alerts.push(payload));
  const root = await kron.enqueue("fail", null, { after: "1h" });
  await kron.enqueueMany(Array.from({ length: 30 }, () => ({ task: "echo", dependsOn: [root] })));
  await kron.clock.advance("59m");
  assert.deepEqual((await kron.health()).issues, []);
  assert.match(await kron.metrics(), /^kron_queue_jobs{queue="echo",state="blocked"} 30$/m);
  assert.doesNotMatch(await kron.metrics(), /state="waiting"} 30$/m);

  await kron.clock.advance("2m");
  assert.strictEqual(await kron.jobs.count({ state: "dead" }), 31);
  assert.deepEqual(
    (await kron.health()).issues.map(({ task }) => task),
    ["fail"],
  );
  assert.strictEqual(alerts.length, 1);
  assert.doesNotMatch(JSON.stringify(alerts), /echo/);
});

scenario("if a dependency is cancelled, a `dead` alert reports the first job that dies", async (kron) => {
  const alerts: unknown[] = [];
  kron.task("alert", ({ payload }) => void alerts.push(payload));
  await kron.enqueueMany([
    { task: "fail", id: "root", after: "1h" },
    { task: "echo", id: "first", dependsOn: ["root"] },
    { task: "states", dependsOn: ["first"] },
  ]);
  await kron.jobs.cancel("root");
  await kron.clock.advance("2m");

  assert.deepEqual(
    (await kron.health()).issues.map(({ task }) => task),
    ["echo"],
  );
  assert.strictEqual(alerts.length, 1);
  assert.doesNotMatch(JSON.stringify(alerts), /states/);
});

scenario("a dependent's own severity and notify rule apply when its dependency dies", async (kron) => {
  let pageCount = 0;
  kron.task("alert", () => undefined);
  kron.task("page", () => void pageCount++);
  kron.task("payout", { severity: "critical" }, () => undefined);
  await (await kron.enqueue("payout")).result();
  await kron.enqueue("payout", null, { dependsOn: [await kron.enqueue("fail", null, { severity: "warning" })] });
  await kron.clock.advance("2m");

  const issues = (await kron.health()).issues.map(({ task, severity }) => `${task} ${severity}`);
  assert.deepEqual([issues, pageCount], [["payout critical", "fail warning"], 1]);
});

async function pipelineOf(kron: TestKron, id: string) {
  const { pipeline } = await internalsOf(kron).execute("job.explain", { id }, null);
  const stages = pipeline?.stages.map((stage) =>
    stage.map((entry) => ("id" in entry ? entry.id : `${entry.count} ${entry.state}`)).join(),
  );
  return { ...pipeline, stages };
}

scenario("a pipeline has each job once, after everything that it depends on", async (kron) => {
  await kron.enqueueMany([
    { task: "idle", id: "a" },
    { task: "idle", id: "b", dependsOn: ["a"] },
    { task: "idle", id: "c", dependsOn: ["a", "b"] },
    { task: "idle", id: "alone" },
  ]);
  for (const id of "abc") assert.deepEqual(await pipelineOf(kron, id), { stages: ["a", "b", "c"], isPartial: false });
  assert.deepEqual(await pipelineOf(kron, "alone"), { stages: undefined });
});

scenario("a wide stage names its failures first, and counts the jobs that it leaves out", async (kron) => {
  const parts = Array.from({ length: 40 }, (_, at) => ({ task: at === 39 ? "fail" : "echo", id: `p${at}` }));
  await kron.enqueueMany([...parts, { task: "echo", id: "merge", dependsOn: { jobs: parts, on: "finished" } }]);
  await kron.runJobs();
  assert.deepEqual((await pipelineOf(kron, "merge")).stages, ["p39,p0,p1,p2,p3,p4,34 completed", "merge"]);
});

scenario("a long pipeline says when it has been cut off", async (kron) => {
  await kron.enqueue("idle", null, { id: "s0" });
  for (let at = 1; at <= 11; at++) await kron.enqueue("idle", null, { id: `s${at}`, dependsOn: [`s${at - 1}`] });
  const [first, second] = [await pipelineOf(kron, "s0"), await pipelineOf(kron, "s1")];
  assert.deepEqual(
    [first.stages?.length, first.isPartial, second.stages?.length, second.isPartial],
    [11, true, 12, false],
  );
});

test.run();
