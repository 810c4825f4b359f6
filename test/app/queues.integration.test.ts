/** One queue scenario in every deployment mode, and over HTTP. */

import { equal, is } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { Client, Worker } from "../../src/client.ts";
import { adminToken, ServerRig, silent } from "../client/server-rig.ts";
import { deploy, modes, skipReasonOf } from "../support/modes.ts";
import { codeOf } from "../support/runtimes.ts";
import type { Callback, Kron } from "../support/shipped.ts";
import { suite } from "../support/suite.ts";

const test = suite("queues in every mode");

/** Expects a `media` queue with a concurrency of 1, whose `thumbnail` task pushes its job's ID to `started`. */
async function checkQueue(
  kron: Pick<Kron, "queue" | "queues" | "enqueue" | "enqueueMany">,
  started: readonly string[],
): Promise<void> {
  const media = kron.queue("media");
  await media.pause({ reason: "outage" });
  await kron.enqueueMany([
    { task: "thumbnail", id: "bulk", priority: 1 },
    { task: "thumbnail", id: "a1", group: "a" },
    { task: "thumbnail", id: "a2", group: "a" },
    { task: "thumbnail", id: "b1", group: "b" },
    { task: "thumbnail", id: "later", after: "1h" },
  ]);
  await media.update({ globalConcurrency: 1, rate: "100/1s" });
  equal((await media.update({ rate: null })).queue.limits, { concurrency: 1, globalConcurrency: 1 });
  const [{ waiting, scheduled, pause } = {}] = await kron.queues();
  equal([waiting, scheduled, pause?.reason, started], [4, 1, "outage", []]);
  await media.resume();
  await until(() => started.length === 4, "the jobs have started");
  equal(started, ["a1", "b1", "a2", "bulk"]);
  is((await media.clear()).changedCount, 1);
  is((await kron.queue("unused").counts()).waiting, 0);
}

/** Like `checkQueue`, for the limits of single groups. There are enough jobs for some to be prefetched. */
async function checkGroups(
  kron: Pick<Kron, "queue" | "enqueueMany" | "jobs">,
  started: readonly string[],
): Promise<void> {
  const media = kron.queue("media");
  const groups = ["held", "x", "y"];
  const startCounts = () => groups.map((group) => started.filter((id) => id.startsWith(`${group}:`)).length);
  const untilStarted = (...counts: number[]) =>
    until(
      async () => (await media.counts()).running === 0 && startCounts().join() === counts.join(),
      () => `Expected ${counts} starts, got ${startCounts()}`,
    );

  await media.update({ concurrency: 4, globalConcurrency: null, groupRate: "20/1m" });
  const { queue, groupPause } = await media.pause({ group: "held", reason: "429" });
  equal([queue.isPaused, queue.pausedGroups?.[0]?.group, groupPause?.reason], [false, "held", "429"]);

  await kron.enqueueMany(
    groups.flatMap((group) =>
      Array.from({ length: 25 }, (_, n) => ({ task: "thumbnail", id: `${group}:${n}`, group })),
    ),
  );
  await untilStarted(0, 20, 20);
  is((await kron.jobs.get("x:24"))?.delayedBy?.split(" (")[0], 'rate limit of 20 per 1m for group "x"');

  await media.resume({ group: "held" });
  await untilStarted(20, 20, 20);
  await media.update({ groupRate: null });
  await untilStarted(25, 25, 25);

  for (const group of ["x", "y"]) await media.update({ group, groupRate: "100/1h" });
  equal((await media.status({ group: "y" })).groupLimits, [{ group: "y", limits: { groupRate: "100/1h" } }]);
  await kron.enqueueMany(["y:first", "y:second"].map((id) => ({ task: "thumbnail", id, group: "y", cost: 60 })));
  await untilStarted(25, 25, 26);
  for (const id of ["y:first", "y:second"]) is((await kron.jobs.get(id))?.cost, 60);

  const removed = (await media.update({ group: "y", groupRate: null })).queue;
  equal([removed.groupLimits, removed.groupLimitCount], [undefined, 1]);
  await untilStarted(25, 25, 27);
}

/** Asserts that a batch too large for an ordinary request is still atomic, and that its IDs can be file paths. */
async function checkBatch(
  kron: Pick<Kron, "queue" | "enqueue" | "enqueueMany" | "jobs">,
  length = 1_200,
  totalBytes = 1_200_000,
): Promise<void> {
  const longestId = `/photos/${"写".repeat(338)}/1`;
  const longestIds = [longestId, "x".repeat(1_024)];
  const payload = "x".repeat(totalBytes / length);
  const jobs = Array.from({ length }, (_, n) => ({
    task: "thumbnail",
    id: longestIds[n] ?? `/${n}`,
    payload,
    after: "1h",
  }));
  is(
    await codeOf(() => kron.enqueueMany(jobs.with(-1, { task: "other", id: "a1", payload, after: "1h" }))),
    "KRON_ID_TAKEN",
  );
  is(await codeOf(() => kron.enqueue("thumbnail", null, { id: `${longestId}x` })), "KRON_ID_INVALID");
  is((await kron.queue("media").counts()).scheduled, 0);
  is((await kron.enqueueMany(jobs)).length, jobs.length);
  is((await kron.queue("media").counts()).scheduled, jobs.length);
  for (const id of longestIds) {
    await kron.jobs.promote(id);
    is((await kron.jobs.finished(id)).state, "completed");
  }
}

function recordStarts(started: string[]): Callback {
  return ({ timerId }) => void started.push(timerId);
}

test("Client and Worker", async () => {
  const rig = new ServerRig();
  await rig.start();
  const started: string[] = [];
  const client = new Client(rig.address, { token: adminToken });
  const worker = new Worker(rig.address, { token: adminToken, logger: silent });
  worker.queue("media", { concurrency: 1 }).task("thumbnail", { queue: "media" }, recordStarts(started));
  const running = worker.run();
  try {
    await until(async () => (await client.queues()).length > 0, "the worker has registered");
    await checkQueue(client, started);
    await checkGroups(client, started);
    await checkBatch(client, 1_200, 2_400_000);
  } finally {
    await worker.shutdown();
    await running;
    client.close();
    await rig.dispose();
  }
});

for (const mode of modes) {
  // The modes that need PostgreSQL come last.
  test.skipRest(skipReasonOf(mode));
  test(mode, async () => {
    const { kron, close } = await deploy(mode);
    try {
      const started: string[] = [];
      kron.queue("media", { concurrency: 1 });
      kron.task("thumbnail", { queue: "media" }, recordStarts(started));
      const events: object[] = [];
      kron.on("queue", ({ atMs: _atMs, by: _by, ...event }) => events.push(event));
      await checkQueue(kron, started);
      await until(() => events.length === 4, "the events have arrived");
      equal(events, [
        { type: "QUEUE_PAUSED", queue: "media", reason: "outage" },
        { type: "QUEUE_UPDATED", queue: "media", limits: { globalConcurrency: 1, rate: "100/1s" } },
        { type: "QUEUE_UPDATED", queue: "media", limits: { globalConcurrency: 1 } },
        { type: "QUEUE_RESUMED", queue: "media" },
      ]);
      await checkGroups(kron, started);
      await checkBatch(kron, mode === "attached" ? 10_000 : undefined);
    } finally {
      await close();
    }
  });
}

test.run();
