import assert from "node:assert/strict";
import { type DeadJob, SnoozeError } from "../../src/index.ts";
import { createTestKron } from "../../src/testing.ts";
import { noop } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("expireAfter");

test("a job is missed at its deadline, whatever is holding it up, and fails its dependents", async () => {
  await using kron = await createTestKron({ logger: false });
  await kron.task("paused", { expireAfter: "2m" }, noop).queue.pause();
  await kron.enqueue("paused", null, { id: "in-paused-queue" });
  await kron.enqueue("unknown", null, { id: "without-process", expireAfter: "2m" });
  await kron.enqueue("unknown", null, { id: "itself-paused", expireAfter: "2m" });
  await kron.jobs.pause("itself-paused");
  const dependent = await kron.enqueue("unknown", null, { dependsOn: ["without-process"], expireAfter: "1s" });

  await kron.clock.advance("2m");
  assert.deepEqual([await kron.jobs.count({ state: "missed" }), (await dependent.get())?.state], [0, "blocked"]);
  await kron.clock.advance(1);
  assert.strictEqual(await kron.jobs.count({ state: "missed" }), 3);
  assert.strictEqual((await dependent.finished()).error?.code, "KRON_DEPENDENCY_FAILED");
});

test("a task's new deadline reaches the jobs that it already has, whether or not they've started", async () => {
  await using kron = await createTestKron({ logger: false });
  const before = kron.task("code", { expireAfter: "1d" }, () => {
    throw new SnoozeError("1m");
  });
  const snoozed = await before.enqueue();
  await kron.runJobs();
  await before.queue.pause();
  await before.enqueueMany(Array(50).fill({ payload: null }));
  await before.stop();

  kron.task("code", { expireAfter: "2m" }, noop);
  await kron.clock.advance("2m");
  assert.strictEqual(await kron.jobs.count({ state: "missed" }), 0);
  await kron.clock.advance(1);
  assert.strictEqual(await kron.jobs.count({ state: "missed" }), 50);
  assert.strictEqual((await snoozed.get())?.error?.code, "KRON_JOB_EXPIRED");
});

test("a job dies as soon as its next attempt would be too late, and a retry restarts the clock", async () => {
  await using kron = await createTestKron({ logger: false });
  const startMs = kron.clock.nowMs();
  const seconds: number[] = [];
  const deaths: unknown[] = [];
  kron.on("job:dead", ({ error }) => deaths.push(error?.code));
  const options = { expireAfter: "2m", retry: { maxAttempts: 8, base: "30s", jitter: false } };
  const send = kron.task("send", options, ({ isManual, snoozeCount }) => {
    seconds.push((kron.clock.nowMs() - startMs) / 1_000);
    if (!isManual) throw new Error("Gateway is down");
    if (snoozeCount === 0) throw new SnoozeError("1m");
  });

  const job = await send.enqueue();
  await kron.clock.advance("91s");
  assert.match((await job.finished()).error?.message ?? "", /Gateway is down/);

  await kron.jobs.retry(job.id);
  await kron.clock.advance("5m");
  assert.deepEqual(
    [seconds, deaths, (await job.get())?.state],
    [[0, 30, 90, 91, 151], ["KRON_JOB_EXPIRED"], "completed"],
  );
});

test("a merged request restarts the clock", async () => {
  await using kron = await createTestKron({ logger: false });
  const request = () => kron.enqueue("sync", null, { id: "sync", unique: "waiting", expireAfter: "2m" });
  await request();
  await kron.clock.advance("90s");
  const job = await request();

  await kron.clock.advance("2m");
  assert.strictEqual((await job.get())?.state, "waiting");
  await kron.clock.advance(1);
  assert.strictEqual((await job.get())?.state, "missed");
});

test("a follow-up that expires isn't answered by the run before it", async () => {
  await using kron = await createTestKron({ logger: false });
  const sync = kron.task(
    "sync",
    { expireAfter: "1m" },
    () => new Promise<void>((end) => kron.clock.wakeAfter(300_000, end)),
  );
  const first = (await sync.enqueue(1, { id: "sync", unique: "waiting" })).finished();
  await kron.clock.advance("1s");
  const second = (await sync.enqueue(2, { id: "sync", unique: "waiting" })).finished();

  await kron.clock.advance("10m");
  assert.deepEqual([(await first).state, (await second).state], ["completed", "missed"]);
});

test("a timer's late occurrences are missed, and its schedule goes on", async () => {
  await using kron = await createTestKron({ logger: false });
  await kron.schedule("hourly", { cron: "0 * * * *", task: "report", expireAfter: "10m" });
  await kron.clock.advance("2h30m");

  const ran: string[] = [];
  kron.task("report", ({ jobId }) => void ran.push(jobId));
  await kron.clock.advance("1h");
  assert.deepEqual(ran, ["hourly@20260101T030000.000Z"]);
});

test("it replaces a job's misfire, and can't be combined with a timer's cutoff", async () => {
  await using kron = await createTestKron({ logger: false });
  await assert.rejects(kron.enqueue("send", null, { misfire: "skip" } as never), { hint: /expireAfter/ });

  const options = { task: "send", every: "1h", expireAfter: "1m", misfire: { within: "1m" } };
  await assert.rejects(kron.schedule("send", options), { code: "KRON_OPTION_INVALID" });
});

test("a job or timer can be given a deadline, updated, and copied from its options", async () => {
  await using kron = await createTestKron({ logger: false });
  const job = await kron.enqueue("send", 1);
  await kron.jobs.update(job.id, { expireAfter: "1m" });
  await kron.clock.advance("50s");
  await kron.jobs.update(job.id, { payload: 2 });
  await kron.clock.advance("11s");
  assert.strictEqual((await job.get())?.state, "missed");

  await kron.schedule("hourly", { task: "send", every: "1h", expireAfter: "1m" });
  await kron.timers.update("hourly", { every: "2h" });
  // An export has the same options.
  const options = (await kron.timers.get("hourly"))?.options;
  assert.ok(options?.expireAfter === "1m");
  await kron.schedule("copy", options as never);
});

test("onDead runs once for a job that never started, even if its task was defined after it", async () => {
  await using kron = await createTestKron({ logger: false });
  const dead: string[] = [];
  kron.task<DeadJob>("fallback", ({ payload: { jobId, payload, attempts, error } }) => {
    dead.push(`${jobId} ${payload} ${attempts} ${error.code}`);
  });

  await kron.queue("send").pause();
  await kron.enqueue("send", 1, { id: "early", expireAfter: "1m" });
  await kron.enqueue("send", 7, { id: "inherits-deadline" });
  await kron.enqueue("send", 2, { id: "dependent", dependsOn: ["early"] });
  const send = kron.task("send", { expireAfter: "1m", onDead: "fallback" }, noop);
  await send.enqueue(3, { id: "plain" });
  await send.schedule("triggered", { after: 0, payload: 4 });
  await kron.timers.trigger("triggered");
  await send.enqueue(5, { id: "cancelled" });
  await kron.jobs.cancel("cancelled");
  await send.schedule("timer", { every: "3m", payload: 6 });
  const dueAt = new Date(kron.clock.nowMs() + 180_000).toISOString().replace(/[-:]/g, "");

  await kron.clock.advance("5m");
  await send.queue.resume();
  await kron.clock.advance("1s");
  assert.deepEqual(dead.sort(), [
    "dependent 2 0 KRON_DEPENDENCY_FAILED",
    "early 1 0 KRON_JOB_EXPIRED",
    "inherits-deadline 7 0 KRON_JOB_EXPIRED",
    "plain 3 0 KRON_JOB_EXPIRED",
    `timer@${dueAt} 6 0 KRON_JOB_EXPIRED`,
    "triggered 4 0 KRON_JOB_EXPIRED",
  ]);
});

test("an onDead job is removed with the group of the job that failed or expired", async () => {
  await using kron = await createTestKron({ logger: false });
  kron.task("bounced", () => undefined);
  kron.task("mail", { retry: false }, () => assert.fail("Mailbox is full"));
  for (const group of ["ada", "bob"]) {
    await kron.enqueue("mail", group, { group, onDead: "bounced" });
    await kron.enqueue("unhandled", group, { group, onDead: "bounced", expireAfter: "1s" });
    await kron.schedule(group, { task: "mail", every: "40s", group, onDead: "bounced" });
  }
  await kron.clock.advance("1m");

  await kron.timers.removeMany({ group: "ada" });
  await kron.jobs.removeMany({ group: "ada" });
  assert.strictEqual(await kron.jobs.count({ task: "bounced" }), 3);
  assert.strictEqual(await kron.jobs.count({ task: "bounced", group: "bob" }), 3);
});

test("a cutoff of exactly one day can't be combined with it either", async () => {
  await using kron = await createTestKron({ logger: false });
  const [timer, misfire, invalid] = [{ task: "send", every: "1h" }, { within: "1d" }, { code: "KRON_OPTION_INVALID" }];
  await assert.rejects(kron.schedule("send", { ...timer, misfire, expireAfter: "5d" }), invalid);

  await kron.schedule("send", { ...timer, misfire });
  await assert.rejects(kron.timers.update("send", { expireAfter: "5d" }), invalid);
  await kron.timers.update("send", { expireAfter: "5d", misfire: null });
  await assert.rejects(kron.timers.update("send", { misfire }), invalid);
});

test.run();
