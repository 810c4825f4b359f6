import assert from "node:assert/strict";
import { overlapPolicies } from "../../../src/core/model/items/definition.ts";
import { History } from "../../../src/history/history.ts";
import type { RunContext } from "../../../src/index.ts";
import { createTestKron } from "../../../src/testing.ts";
import { spyOnReads } from "../../support/history-reads.ts";
import { suite } from "../../support/suite.ts";

const test = suite("a timer's jobs");

for (const overlap of overlapPolicies) {
  test(`several dead ones can be retried at once, with their own keys, under overlap: ${overlap}`, async () => {
    await using kron = await createTestKron({ logger: false });
    const calls: Pick<RunContext, "jobId" | "idempotencyKey">[] = [];
    let isDown = true;
    const report = kron.task("report", { retry: false }, async ({ jobId, idempotencyKey }) => {
      calls.push({ jobId, idempotencyKey });
      await new Promise<void>((resolve) => kron.clock.wakeAfter(1_000, resolve));
      assert.ok(!isDown);
    });
    await report.schedule("nightly", { cron: "0 2 * * *", overlap });
    await kron.clock.advance("4d");

    const failed = calls.splice(0);
    const { nextRunAtMs } = (await kron.timers.get("nightly")) ?? {};
    assert.deepEqual([failed[0]?.jobId, (await report.queue.counts()).dead], ["nightly@20260101T020000.000Z", 4]);

    isDown = false;
    assert.strictEqual((await report.jobs.retryMany({ state: "dead" })).changedCount, 4);
    await kron.clock.advance("1m");
    assert.deepEqual(
      calls.toSorted((a, b) => a.jobId.localeCompare(b.jobId)),
      failed,
    );
    assert.deepEqual([await report.jobs.count({ state: "completed" }), await report.jobs.count()], [4, 4]);
    assert.deepEqual([(await report.queue.counts()).dead, (await kron.health()).status], [0, "ok"]);
    assert.strictEqual((await kron.timers.get("nightly"))?.nextRunAtMs, nextRunAtMs);
  });
}

test("a query for a timer's ID selects that timer's jobs, and no others", async () => {
  await using kron = await createTestKron({ logger: false });
  const report = kron.task("report", { retry: false }, () => Promise.reject(new Error("Down")));
  for (const id of ["nightly", "other"]) await report.schedule(id, { cron: "0 2 * * *" });
  await report.enqueue(undefined, { id: "once" });
  await kron.clock.advance("1d");

  const query = "id:nightly";
  assert.strictEqual(await kron.jobs.count({ query, ids: ["once", "other@20260101T020000.000Z"] }), 0);
  assert.strictEqual(await kron.jobs.count({ query, timer: "other" }), 0);
  assert.strictEqual(await kron.jobs.count({ query, timer: false }), 0);
  assert.strictEqual((await kron.jobs.dismissMany({ query })).changedCount, 1);
});

test("at most 1,000 calls wait for one timer's jobs at a time", async () => {
  await using kron = await createTestKron({ logger: false });
  for (const id of ["busy", "other"]) await kron.schedule(id, { cron: "@yearly", task: "report" });
  const [busy, other] = [await kron.timers.trigger("busy"), await kron.timers.trigger("other")];

  const waits = Promise.allSettled([...Array.from({ length: 1_001 }, () => busy.result()), other.result()]);
  kron.task("report", () => "done");
  await kron.runJobs();

  const outcomes = (await waits).map((wait) => (wait.status === "fulfilled" ? wait.value : wait.reason.code));
  assert.deepEqual(outcomes, [...Array(1_000).fill("done"), "KRON_LIMIT_REACHED", "done"]);
  assert.strictEqual(await busy.result(), "done");
});

test("a completed job is found without reading the timer's later runs", async () => {
  await using kron = await createTestKron({ logger: false });
  await kron.schedule("poll", { cron: "7 * * * *" }, ({ jobId }) => jobId);
  const triggered = await kron.timers.trigger("poll");
  await kron.clock.advance("1d");

  const { read } = History.prototype;
  const seen = new Set<number>();
  History.prototype.read = async function* (filter) {
    for await (const batch of read.call(this, filter)) {
      for (const { seq } of batch.rows) seen.add(seq);
      yield batch;
    }
  };

  try {
    for (const id of [triggered.id, "poll@20260101T030700.000Z"]) assert.equal((await kron.jobs.get(id))?.result, id);
    assert.equal(seen.size, 2);
  } finally {
    History.prototype.read = read;
  }
});

test("removing one that made no calls doesn't search the history for its children", async () => {
  await using kron = await createTestKron({ logger: false });
  let isDown = false;
  await kron.schedule("poll", { cron: "7 * * * *", retry: { base: "10m", jitter: false } }, () => assert.ok(!isDown));
  await kron.clock.advance("2d");
  isDown = true;
  await kron.clock.advance("8m");

  using reads = spyOnReads(History.prototype);
  const [finishedId, retryingId] = ["poll@20260101T030700.000Z", "poll@20260103T000700.000Z"];
  assert.equal((await kron.jobs.get(retryingId))?.state, "retrying");
  for (const id of [finishedId, retryingId]) assert.equal((await kron.jobs.removeMany({ ids: [id] })).changedCount, 1);
  assert.equal(reads.filters.filter(({ mayContain }) => mayContain !== undefined).length, 0);
});

test("a job that succeeds long after it died is found, and only by its own ID", async () => {
  await using kron = await createTestKron({ logger: false });
  let isDown = true;
  await kron.task("report", { retry: false }, () => assert.ok(!isDown)).schedule("nightly", { cron: "0 2 * * *" });
  const ids = [(await kron.timers.trigger("nightly")).id, "nightly@20260101T020000.000Z"];
  await kron.clock.advance("12h");

  isDown = false;
  for (const id of ids) await kron.jobs.retry(id);
  await kron.clock.advance("1d");

  for (const id of ids) assert.equal((await kron.jobs.get(id))?.state, "completed");
  // Hour 26 would be the next day's occurrence.
  assert.equal(await kron.jobs.get("nightly@20260101T260000.000Z"), undefined);
});

test("text matches any part of a finished job's ID", async () => {
  await using kron = await createTestKron({ logger: false });
  await kron.task("report", () => undefined).schedule("nightly", { cron: "0 2 * * *" });
  await kron.clock.advance("2d");

  const queries = ["nightly@", "nightly@20260101T020000.000Z", "20260102", "20260103"];
  assert.deepEqual(await Promise.all(queries.map((query) => kron.jobs.count({ query }))), [2, 1, 1, 0]);
});

test("no change to jobs alters a schedule", async () => {
  await using kron = await createTestKron({ logger: false });
  const queue = kron.queue("report");
  await kron.schedule("hourly", { cron: "0 * * * *", task: "report" });

  const verbs = ["cancel", "pause", "promote", "prioritize", "dismiss", "remove", "retry"] as const;
  const changes = verbs.map((verb) => () => kron.jobs[`${verb}Many`]({ all: true }));
  for (const change of [...changes, () => queue.clear()]) {
    await kron.clock.advance("1h");
    assert.strictEqual(await kron.jobs.count({ timer: "hourly", state: "waiting" }), 1);
    await change();
  }

  const ran: string[] = [];
  kron.task("report", ({ jobId }) => void ran.push(jobId));
  await kron.clock.advance("2h");
  assert.deepEqual(ran, ["hourly@20260101T090000.000Z", "hourly@20260101T100000.000Z"]);
});

for (const [misfire, cancelledHour, ranHours] of [
  ["all", "01", ["02", "03", "04"]],
  ["once", "04", []],
] as const) {
  test(`cancelling the waiting one of a timer that's behind cancels no other, under misfire: ${misfire}`, async () => {
    await using kron = await createTestKron({ logger: false });
    await kron.schedule("hourly", { cron: "0 * * * *", task: "report", misfire });
    await kron.clock.advance("4h10m");

    const idAt = (hour: string): string => `hourly@20260101T${hour}0000.000Z`;
    await kron.jobs.cancel(idAt(cancelledHour));
    const ran: string[] = [];
    kron.task("report", ({ jobId }) => void ran.push(jobId));
    await kron.clock.advance("1m");
    assert.deepEqual([(await kron.jobs.get(idAt(cancelledHour)))?.state, ran], ["cancelled", ranHours.map(idAt)]);
  });
}

test("the next occurrence doesn't replace their retries", async () => {
  await using kron = await createTestKron({ logger: false });
  const report = kron.task("report", { retry: false }, async ({ isManual }) => {
    assert.ok(isManual);
    await new Promise<void>((resolve) => kron.clock.wakeAfter(1_800_000, resolve));
  });
  await report.schedule("hourly", { cron: "0 * * * *", overlap: "replace" });
  await kron.clock.advance("3h10m");

  await report.jobs.retryMany({ state: "dead" });
  await kron.clock.advance("100m");
  assert.strictEqual(await report.jobs.count({ state: "completed" }), 3);
});

test("a dead one can't be retried once its timer has another task", async () => {
  await using kron = await createTestKron({ logger: false });
  await kron.task("report", { retry: false }, () => assert.fail()).schedule("nightly", { every: "1d" });
  const job = await kron.timers.trigger("nightly");
  await job.finished();

  await kron.schedule("nightly", { task: "purge", every: "1d" });
  await assert.rejects(kron.jobs.retry(job.id), { code: "KRON_JOB_STATE" });
});

test("one without a payload is still listed after its timer has been scheduled again", async () => {
  await using kron = await createTestKron({ logger: false });
  const report = kron.task("report", () => new Promise<void>((resolve) => kron.clock.wakeAfter(1_000, resolve)));
  await report.schedule("nightly", { every: "1d" });
  await kron.clock.advance("1d");

  await kron.timers.cancel("nightly");
  await report.schedule("nightly", { every: "2d" });
  assert.deepEqual([(await kron.jobs.list()).items.length, await kron.jobs.count({ text: "x" })], [1, 0]);
  await kron.clock.advance("1m");
});

test("their IDs can't be enqueued, edited, or depended on, and a timer's ID isn't a job's", async () => {
  await using kron = await createTestKron({ logger: false });
  await kron.schedule("hourly", { cron: "0 * * * *", task: "report" });
  const { id } = await kron.timers.trigger("hourly");

  await assert.rejects(kron.enqueue("report", null, { id }), { code: "KRON_ID_INVALID" });
  await assert.rejects(kron.jobs.update(id, { payload: 1 }), { code: "KRON_JOB_STATE" });
  await assert.rejects(kron.enqueue("report", null, { dependsOn: [id] }), { code: "KRON_DEPENDENCY_INVALID" });
  await assert.rejects(kron.jobs.cancel("hourly"), { code: "KRON_JOB_NOT_FOUND" });
});

test.run();
