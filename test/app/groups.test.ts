import assert from "node:assert/strict";
import { z } from "zod";
import { defineTask, SnoozeError } from "../../src/index.ts";
import { createTestKron, VirtualClock } from "../../src/testing.ts";
import { createKron, freshDirectory, noop } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("a task's groups");

test("a group comes from the parsed payload, unless the job has its own", async () => {
  await using kron = await createTestKron({ logger: false });
  const schema = z.object({ customer: z.number().default(7) });
  const mail = kron.task("mail", { schema, group: ({ customer }) => customer }, ({ group }) => group);
  const remote = defineTask<{ host: string }>("fetch", { group: ({ host }) => host });

  const jobs = [
    await mail.enqueue({}),
    await kron.enqueue("mail", { customer: 8 }),
    await mail.enqueue({}, { group: "own" }),
    await kron.enqueue(remote, { host: "a.test" }),
  ];
  assert.deepEqual(await Promise.all(jobs.map(async (job) => (await job.get())?.group)), ["7", "8", "own", "a.test"]);

  await mail.schedule("mail", { every: "1d", payload: { customer: 9 } });
  assert.strictEqual((await kron.timers.get("mail"))?.group, "9");
});

test("a payload that has no group is rejected, rather than put in everyone's", async () => {
  await using kron = await createTestKron({ logger: false });
  const mail = kron.task<{ customer: string }>("mail", { group: ({ customer }) => customer }, noop);

  for (const payload of [undefined, {}, { customer: "" }])
    await assert.rejects(mail.enqueue(payload as never), { code: "KRON_PAYLOAD_INVALID" });
});

test("options that contradict each other are rejected", async () => {
  await using kron = await createTestKron({ logger: false });
  kron.queue("shared", { ordered: true });
  for (const options of [
    { group: async () => "a" },
    { ordered: true, groupConcurrency: 2 },
    { ordered: true, priority: 1 },
    { queue: "shared", priority: 1 },
    { queue: "shared", groupRate: "1/1s" },
  ])
    assert.throws(() => kron.task("mail", options as never, noop), { code: "KRON_OPTION_INVALID" });

  const mail = kron.task("mail", { ordered: true }, noop);
  await assert.rejects(mail.enqueue(null, { priority: 1 }), { code: "KRON_OPTION_INVALID" });
  await assert.rejects(mail.queue.update({ groupConcurrency: 2 }), { code: "KRON_OPTION_INVALID" });
  assert.deepEqual((await mail.queue.status()).limits, { ordered: true });
});

test("a job that has started holds up its own group, through a retry, a snooze, and a restart", async () => {
  const [clock, dataDir] = [new VirtualClock(), freshDirectory()];
  const calls: string[] = [];
  const deploy = async () => {
    const kron = createKron({ clock, dataDir });
    kron.task("hook", { ordered: true, retry: { base: "1m", jitter: false } }, ({ jobId, attempt, snoozeCount }) => {
      calls.push(jobId);
      if (jobId === "a1" && attempt === 1) throw new Error("Down");
      if (jobId === "a1" && snoozeCount === 0) throw new SnoozeError("1m");
    });
    await kron.start();
    return kron;
  };

  const first = await deploy();
  await first.enqueueMany(["a1", "a2", "b1", "b2"].map((id) => ({ task: "hook", id, group: id[0] })));
  await clock.advance("1s");
  assert.deepEqual(calls.splice(0), ["a1", "b1", "b2"]);
  assert.strictEqual((await first.jobs.get("a2"))?.delayedBy, 'behind "a1" in an ordered group');
  await first.shutdown();

  await using _ = await deploy();
  await clock.advance("5m");
  assert.deepEqual(calls, ["a1", "a1", "a2"]);
});

/** Takes an ordered group through an outage, which leaves the last of its jobs retrying, and the others dead. */
async function createOutage(count: number, { isOneCall = false } = {}) {
  const kron = await createTestKron({ logger: false });
  const service = { isDown: true, failsOnce: new Set<number>(), applied: [] as number[] };
  const sync = kron.task<number>("sync", { ordered: true, maxAttempts: 1 }, ({ payload }) => {
    if (service.isDown || service.failsOnce.delete(payload)) throw new Error("Down");
    service.applied.push(payload);
  });

  const versions = Array.from({ length: count }, (_, at) => at + 1);
  const jobs = versions.map((payload) => ({
    payload,
    id: `v${payload}`,
    ...(payload === count && { retry: { maxAttempts: 3, base: "1h", jitter: false } }),
  }));
  if (isOneCall) await sync.enqueueMany(jobs);
  else for (const job of jobs) await sync.enqueueMany([job]).then(() => kron.clock.advance("1s"));
  await kron.clock.advance("1s");

  service.isDown = false;
  return { kron, sync, service, versions, [Symbol.asyncDispose]: () => kron.shutdown() };
}

for (const isOneCall of [false, true]) {
  const jobs = isOneCall ? "jobs from one call" : "jobs";

  test(`retryMany() runs an ordered group's ${jobs} in their first order`, async () => {
    await using outage = await createOutage(4, { isOneCall });
    await outage.sync.jobs.retryMany({ state: ["retrying", "dead"] });
    await outage.kron.runJobs();
    assert.deepEqual(outage.service.applied, [1, 2, 3, 4]);
  });

  test(`${jobs} that are retried last first keep their order, even if one fails again`, async () => {
    await using outage = await createOutage(4, { isOneCall });
    const { kron, sync, service } = outage;
    await sync.queue.pause();
    for (const id of ["v4", "v3", "v2", "v1"]) await kron.jobs.retry(id);
    await kron.jobs.update("v2", { retry: { maxAttempts: 2, base: "1m" } });
    service.failsOnce.add(2);

    await sync.queue.resume();
    await kron.clock.advance("1s");
    assert.deepEqual(service.applied, [1]);
    assert.deepEqual((await kron.jobs.get("v4"))?.delayedBy, 'behind "v2" in an ordered group');

    await kron.clock.advance("5m");
    assert.deepEqual(service.applied, [1, 2, 3, 4]);
  });
}

test.slow("a retry that takes several batches doesn't start with an ordered group's last job", async () => {
  await using outage = await createOutage(450, { isOneCall: true });
  await outage.sync.jobs.retryMany({ state: ["retrying", "dead"] });
  await outage.kron.runJobs();
  assert.deepEqual(outage.service.applied, outage.versions);
});

test("a job that's cancelled and retried before its turn doesn't jump an ordered group's line", async () => {
  await using outage = await createOutage(1);
  const { kron, sync, service } = outage;
  await sync.enqueueMany([2, 3, 4].map((payload) => ({ payload, id: `v${payload}` })));
  await kron.jobs.cancel("v3");
  await kron.jobs.retry("v3");

  await kron.runJobs({ delayed: true });
  assert.deepEqual(service.applied, [1, 2, 3, 4]);
});

test("a process that only has a later job's task doesn't overtake, until the earlier one is gone", async () => {
  await using kron = await createTestKron({ logger: false });
  kron.queue("events", { ordered: true });
  await kron.task("create", { queue: "events" }, noop).stop();
  kron.task("delete", { queue: "events" }, noop);

  const earlier = await kron.enqueue("create");
  const later = await kron.enqueue("delete");
  await kron.clock.advance("1m");
  assert.strictEqual((await later.get())?.state, "waiting");

  await earlier.cancel();
  await kron.runJobs();
  assert.strictEqual((await later.finished()).state, "completed");
});

test("a release that orders a queue respects the jobs that are already retrying", async () => {
  await using kron = await createTestKron({ logger: false });
  const calls: string[] = [];
  const define = (ordered: boolean) =>
    kron.task("hook", { ordered }, ({ jobId, attempt }) => assert.ok(calls.push(jobId) > 1 || attempt > 1));

  const before = define(false);
  await before.enqueue(null, { id: "first" });
  await kron.runJobs();
  await before.stop();

  await define(true).enqueue(null, { id: "second" });
  await kron.runJobs({ delayed: true });
  assert.deepEqual(calls, ["first", "first", "second"]);
});

test("a definition's group applies even if the handler was registered by name", async () => {
  await using kron = await createTestKron({ logger: false });
  kron.task("fetch", noop);
  const task = defineTask<string>("fetch", { group: (host) => host });

  const job = await kron.enqueue(task, "a.test");
  await kron.schedule("daily", { task, every: "1d", payload: "b.test" });
  assert.deepEqual([(await job.get())?.group, (await kron.timers.get("daily"))?.group], ["a.test", "b.test"]);
});

test.run();
