import assert from "node:assert/strict";
import { once } from "node:events";
import { quiet } from "../../scripts/harness/quiet.ts";
import type { Notification } from "../../src/index.ts";
import { createTestKron } from "../../src/testing.ts";
import { suite } from "../support/suite.ts";

const test = suite("job events");

function fail(): never {
  throw Object.assign(new Error("Bounced"), { stack: "Error: Bounced" });
}

async function watchCancellations() {
  const kron = await createTestKron({ logger: false });
  const cancelled: string[] = [];
  kron.on("job:cancelled", ({ jobId }) => cancelled.push(jobId));
  return { kron, cancelled };
}

test("job:cancelled fires once for a job that's retrying, blocked, or cleared", async () => {
  const { kron, cancelled } = await watchCancellations();
  const mail = kron.task("mail", fail);
  const retrying = await mail.enqueue(null, { id: "retrying" });
  await mail.enqueue(null, { id: "blocked", dependsOn: ["retrying"] });
  await mail.enqueue(null, { id: "cleared", after: "1h" });
  await kron.clock.advance(1);

  await kron.jobs.cancel("blocked");
  await retrying.cancel();
  await retrying.cancel();
  await kron.queue("mail").clear();
  await kron.jobs.remove("cleared");

  assert.deepEqual(cancelled, ["blocked", "retrying", "cleared"]);
  await kron.shutdown();
});

test("job:cancelled doesn't fire for a replaced run, and fires once for a job with two runs", async () => {
  const { kron, cancelled } = await watchCancellations();
  const mail = kron.task("mail", async ({ payload, progress, signal }) => {
    progress(0);
    if (payload === "hang") await once(signal, "abort");
    fail();
  });
  const options = { id: "a", unique: "waiting" } as const;
  await mail.enqueue("fail", options);
  await kron.clock.advance(1);
  await Promise.all([once(kron, "job:progress"), mail.enqueue("hang", options)]);
  const job = await mail.enqueue("next", options);
  assert.deepEqual([...cancelled], []);

  await job.cancel({ abort: true });
  await job.finished();
  assert.deepEqual(cancelled, ["a"]);
  await kron.shutdown();
});

test("job:cancelled names a timer's waiting job, whether or not it has a run yet", async () => {
  for (const waitMs of [1, 20_000]) {
    const { kron, cancelled } = await watchCancellations();
    kron.task("mail", fail);
    await kron.queue("mail").pause();
    for (const id of ["a", "b"]) await kron.schedule(id, { task: "mail", every: "1h" });
    await kron.clock.advance(3_600_000 + waitMs);
    const ids = (await kron.jobs.list()).items.map(({ id }) => id).sort();

    await kron.jobs.cancel(ids[0] as string);
    await kron.timers.cancel("b");

    assert.deepEqual([cancelled, cancelled.length], [ids, 2]);
    await kron.shutdown();
  }
});

test("dead, expired, late, and recovered jobs are never reported as timers", async () => {
  const reports: unknown[] = [];
  const report = (...args: unknown[]) => void reports.push(args);
  const kron = await createTestKron({
    logger: { ...quiet, debug: report, info: report, warn: report },
    notify: [
      {
        task: "alert",
        on: ["dead", "missed", "late", "warning", "critical", "recovered"],
        dashboardUrl: "https://shop.example/kron",
      },
    ],
  });
  for (const name of ["run", "missed", "timer", "health"] as const) kron.on(name, report);

  const subjects: string[] = [];
  kron.task("alert", ({ payload }) => {
    report(payload);
    const notification = payload as Notification;
    for (const { kind, id } of notification.subjects) subjects.push(`${notification.event} ${kind} ${id}`);
  });
  kron.task("refund", ({ payload }) => report(payload));
  const mail = kron.task("mail", { retry: false, onDead: "refund" }, ({ jobId }) => jobId === "bounced" && fail());

  await mail.enqueue(null, { id: "bounced" });
  await kron.enqueue("sync", null, { id: "expired", expireAfter: "1s" });
  await kron.enqueue("sync", null, { id: "slow", expect: { within: "1m" } });
  await kron.clock.advance("10m");
  kron.task("sync", () => undefined);
  await mail.enqueue(null);
  await kron.clock.advance("10m");

  const expected = [
    "dead job bounced",
    "missed job expired",
    "late job slow",
    "recovered job slow",
    "recovered task mail",
  ];
  assert.deepEqual(
    expected.filter((subject) => !subjects.includes(subject)),
    [],
  );
  assert.doesNotMatch(JSON.stringify(reports), /timer/i);
  await kron.shutdown();
});

test("a wrong event name is an error in the name, not in the listener", async () => {
  const { kron } = await watchCancellations();
  const listen = () =>
    kron.on(
      // @ts-expect-error
      "progress",
      () => undefined,
    );

  assert.throws(listen, { code: "KRON_OPTION_INVALID", hint: /job:progress/ });
  await kron.shutdown();
});

test.run();
