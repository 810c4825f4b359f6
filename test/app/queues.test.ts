/** Defining, counting, and operating queues. The scheduler's tests cover ordering and how limits are enforced. */

import { equal, is, ok } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import type { Kron } from "../../src/index.ts";
import { VirtualClock } from "../../src/testing.ts";
import { liveRuns } from "../support/inspect.ts";
import { codeOf, createKron, freshDirectory, noop } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("queues");

const none = {
  waiting: 0,
  scheduled: 0,
  blocked: 0,
  running: 0,
  retrying: 0,
  dead: 0,
  oldestWaitingMs: 0,
  isPaused: false,
};

function fail(): never {
  throw new Error("boom");
}

async function namesOf(kron: Pick<Kron, "queues">): Promise<unknown> {
  return (await kron.queues()).map(({ name, tasks }) => [name, ...tasks]);
}

test("counts follow jobs through every state, and as time passes", async () => {
  const clock = new VirtualClock();
  const kron = createKron({ clock });
  const media = kron.queue("media", { retry: { maxAttempts: 2, base: "1h" } });
  const finishers: (() => void)[] = [];
  kron.task("hold", { queue: "media" }, ({ progress }) => {
    progress(0.5);
    return new Promise<void>((resolve) => void finishers.push(resolve));
  });
  kron.task("flaky", { queue: "media" }, fail);
  kron.task("doomed", { queue: "media", maxAttempts: 1 }, fail);
  await kron.start();
  await kron.schedule("later", { task: "flaky", after: "3h" });
  equal(await media.counts(), { ...none, scheduled: 1 });
  await kron.enqueueMany([{ task: "flaky" }, { task: "doomed" }, { task: "unhandled" }]);
  await clock.advance("1m");
  equal(await media.counts(), { ...none, scheduled: 1, retrying: 1, dead: 1 });
  equal(await kron.queue("unhandled").counts(), { ...none, waiting: 1, oldestWaitingMs: 60_000 });
  await clock.advance("1h");
  equal(await media.counts(), { ...none, scheduled: 1, dead: 2 });
  await kron.enqueue("hold", null, { id: "hold" });
  await until(() => finishers.length > 0, "the job has started");
  is((await media.counts()).running, 1);
  equal((await kron.jobs.get("hold"))?.progress, (await liveRuns(kron))[0]?.progress);
  ok((await kron.jobs.get("hold"))?.progress);
  finishers[0]?.();
  await kron.shutdown();
});

for (const role of ["leader", "attached"] as const) {
  test(`pauses and overrides from the ${role} process survive a restart`, async () => {
    const dataDir = freshDirectory();
    const instances = { leader: createKron({ dataDir }), attached: createKron({ dataDir }) };
    const media = instances[role].queue("media", { concurrency: 4, rate: "100/1m" });
    instances[role].task("thumbnail", { queue: "media" }, noop);
    await instances.leader.start();
    await instances.attached.start({ attach: true });
    is((await media.pause({ reason: "outage" })).changed, true);
    is((await media.pause()).changed, false);
    await media.update({ concurrency: 8, groupConcurrency: 1 });
    const { queue } = await media.update({ groupConcurrency: null });
    equal([queue.limits, queue.slots, queue.processCount], [{ concurrency: 8, rate: "100/1m" }, 8, 1]);
    await instances.attached.shutdown();
    await instances.leader.shutdown();

    // This process knows nothing about the queue.
    const producer = createKron({ dataDir });
    await producer.start();
    await producer.enqueue("thumbnail");
    const status = await producer.queue("media").status();
    equal(
      [status.waiting, status.pause?.reason, status.declared, status.override?.limits, status.processCount],
      [1, "outage", { concurrency: 4, rate: "100/1m" }, { concurrency: 8 }, 0],
    );
    await producer.shutdown();
  });
}

test("overlapping changes apply in call order while another write is in flight", async () => {
  const kron = createKron();
  kron.task("mail", noop);
  await kron.start();
  const queue = kron.queue("mail");
  const write = () => kron.enqueue("mail", null, { after: "1h" });
  await queue.pause();
  await Promise.all([write(), queue.resume(), queue.pause()]);
  await queue.update({ concurrency: 2 });
  await Promise.all([write(), queue.update({ concurrency: 3 }), queue.update({ concurrency: 2 })]);
  const { isPaused, limits } = await queue.status();
  await kron.shutdown();
  equal([isPaused, limits.concurrency], [true, 2]);
});

test("a timed pause expires automatically, and a pause in setup is applied", async () => {
  const clock = new VirtualClock();
  const kron = createKron({ clock });
  const media = kron.queue("media", {});
  await kron.start({ setup: () => media.pause({ for: "1h" }) });
  await clock.advance("59m");
  is((await media.counts()).isPaused, true);
  await clock.advance("1m");
  is((await media.counts()).isPaused, false);
  await kron.shutdown();
});

test("a deploy moves a task to another queue along with its jobs", async () => {
  const dataDir = freshDirectory();
  for (const queue of ["media", "bulk", undefined]) {
    const kron = createKron({ dataDir });
    if (queue !== undefined) kron.queue(queue, { concurrency: 1 });
    kron.task("thumbnail", { queue }, noop);
    await kron.schedule("later", { task: "thumbnail", after: "1h" });
    await kron.start();
    equal(await namesOf(kron), [[queue ?? "thumbnail", "thumbnail"]]);
    is((await kron.queue(queue ?? "thumbnail").counts()).scheduled, 1);
    await kron.shutdown();
  }
});

test("a tenant counts and pauses only its own jobs, and can't change shared limits", async () => {
  const kron = createKron();
  await kron.start();
  const [acme, globex] = [kron.tenant("acme"), kron.tenant("globex")];
  await acme.enqueueMany([{ task: "mail" }, { task: "secret" }]);
  await globex.enqueue("mail");
  await acme.queue("mail").pause();
  const counts = await Promise.all([acme, globex, kron].map((scope) => scope.queue("mail").counts()));
  equal(
    counts.map(({ waiting, isPaused }) => [waiting, isPaused]),
    [
      [1, true],
      [1, false],
      [2, false],
    ],
  );
  equal(await namesOf(globex), [["mail", "mail"]]);
  is((await globex.queue("secret").counts()).waiting, 0);
  is(await codeOf(() => acme.queue("mail").update({ concurrency: 100 })), "KRON_FORBIDDEN");
  await kron.queue("mail").pause();
  ok((await acme.queue("mail").resume()).queue.isPaused);
  await kron.shutdown();
});

test("a task name can't refer to another tenant's queue", async () => {
  const kron = createKron();
  await kron.start();
  const globex = kron.tenant("globex");
  is(await codeOf(() => globex.enqueue("acme␟mail")), "KRON_OPTION_INVALID");
  is(await codeOf(() => globex.enqueue("mail", null, { onDead: "acme␟mail" })), "KRON_OPTION_INVALID");
  await kron.shutdown();
});

test.slow("clear() cancels pending jobs with a history entry each, and leaves everything else alone", async () => {
  const kron = createKron({ orphanAfter: "1h" });
  kron.task("doomed", { retry: false }, fail);
  await kron.start();
  for (let batch = 0; batch < 3; batch++) await kron.enqueueMany(Array.from({ length: 900 }, () => ({ task: "mail" })));
  await kron.enqueueMany([{ task: "mail", id: "later", after: "1h" }, { task: "other" }]);
  await kron.schedule("digest", { task: "mail", every: "1h" });
  await kron.tenant("acme").enqueue("mail");
  const mail = kron.queue("mail");
  is((await kron.tenant("acme").queue("mail").clear()).changedCount, 1);
  is((await mail.clear({ state: "scheduled", dryRun: true })).changedCount, 1);
  is((await mail.clear()).changedCount, 2_701);
  equal([await mail.counts(), (await kron.status("digest"))?.state], [none, "scheduled"]);
  equal(
    (await kron.jobs.history("later")).map(({ outcome }) => outcome),
    ["CANCELLED"],
  );
  is((await kron.queue("other").counts()).waiting, 1);
  await (await kron.enqueue("doomed", null, { id: "dead" })).finished();
  is((await kron.queue("doomed").clear()).changedCount, 0);
  is((await kron.queue("doomed").clear({ state: "dead" })).changedCount, 1);
  equal([await kron.queue("doomed").counts(), await kron.jobs.get("dead")], [none, undefined]);
  ok((await kron.metrics()).includes('kron_queue_jobs{queue="other",state="waiting"} 1'));
  await kron.shutdown();
});

test("bad input gets a typed error and changes nothing", async () => {
  const kron = createKron();
  const media = kron.queue("media", { concurrency: 1 });
  await kron.start();
  const before = await kron.queues();
  for (const call of [
    () => kron.queue("media", { concurrency: -1 }),
    () => kron.queue("other", { concurrency: 0 }),
    () => kron.queue("other", { retry: { maxAttempts: 0 } }),
    () => kron.task("a", { queue: "meida" }, noop),
    () => kron.task("a", { queue: "media", concurrency: 2 }, noop),
    () => media.update({}),
    () => media.update({ concurrency: 2, globalConcurrency: 0 }),
    () => media.pause({ for: "1h", until: Date.now() + 60_000 }),
  ]) {
    is(await codeOf(call), "KRON_OPTION_INVALID", String(call));
  }
  equal(await kron.queues(), before);
  await kron.shutdown();
});

test.run();
