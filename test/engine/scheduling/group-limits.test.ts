/**
 * `groupRate`, a group's own limits, and pausing one group. The lifecycle model combines them with the other limits, in
 * every deployment mode.
 */

import { rejects } from "node:assert/strict";
import { equal, is, ok } from "uvu/assert";
import { resolveQueue } from "../../../src/core/policy/queue.ts";
import type { Rate } from "../../../src/core/policy/queue-limits.ts";
import { QueueTable } from "../../../src/core/state/queues/queue-table.ts";
import { State } from "../../../src/core/state/state.ts";
import { BackPressure } from "../../../src/engine/commands/back-pressure.ts";
import { GroupRates } from "../../../src/engine/scheduling/group-rates.ts";
import { batch, type QueueOptions, SnoozeError } from "../../../src/index.ts";
import { createTestKron, VirtualClock } from "../../../src/testing.ts";
import { codeOf, createKron, freshDirectory, noop } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";

const test = suite("group limits");

/** An app that can be deployed repeatedly, and that records when each group's jobs start. */
function createCrawler() {
  const [clock, dataDir] = [new VirtualClock(), freshDirectory()];
  const zeroMs = clock.nowMs();
  const starts: Record<string, number[]> = {};

  const deploy = async (options: QueueOptions, name = "crawl") => {
    const kron = createKron({ clock, dataDir });
    const queue = kron.queue(name, options);
    kron.task("fetch", { queue: name }, ({ group = "" }) => {
      starts[group] = [...(starts[group] ?? []), clock.nowMs() - zeroMs];
    });
    await kron.start();
    return { kron, queue };
  };
  return { clock, starts, deploy };
}

/** Returns a job for each letter, in the group of that name. */
function jobsIn(groups: string) {
  return Array.from(groups, (group) => ({ task: "fetch", group }));
}

function logStart(rates: GroupRates, groupRate: Rate, groupKey: string): void {
  const queue = resolveQueue(new QueueTable(), () => undefined, "crawl", null);
  const window = rates.reserve({ ...queue, groupRate }, groupKey);
  ok(window);
  rates.settle(window, true);
}

test("each group has a sliding window of its own, even while it has no jobs", async () => {
  const { clock, starts, deploy } = createCrawler();
  const { kron } = await deploy({ groupRate: "2/1s" });
  await kron.enqueueMany(jobsIn("aaaaab"));
  await clock.advance(400);
  const [, held] = await kron.enqueueMany(jobsIn("bbb"));
  await clock.advance(0);
  is(
    (await kron.jobs.get(held?.id ?? ""))?.delayedBy?.replace(/ until .*/, ""),
    'rate limit of 2 per 1s for group "b" (set in code)',
  );

  await clock.advance("1m");
  equal(starts, { a: [0, 0, 1_000, 1_000, 2_000], b: [0, 400, 1_000, 1_400] });
  await kron.shutdown();
});

test("a start has to fit in both rates, and an override applies immediately", async () => {
  const { clock, starts, deploy } = createCrawler();
  const { kron, queue } = await deploy({ rate: "2/1s", groupRate: "1/1m" });
  await kron.enqueueMany(jobsIn("aaabc"));
  await clock.advance("2s");
  await queue.update({ groupRate: "1/5s" });
  await clock.advance("4s");
  is((await queue.update({ groupRate: null })).changed, true);

  await clock.advance("2m");
  equal(starts, { a: [0, 5_000, 65_000], b: [0], c: [1_000] });
  await kron.shutdown();
});

test("a group's own rate replaces the queue's, up or down, whether its jobs are waiting or it's idle", async () => {
  const { clock, starts, deploy } = createCrawler();
  const { kron, queue } = await deploy({ groupRate: "2/10s", ordered: true });
  await queue.update({ group: "other", groupRate: "1/1s" });
  await kron.enqueueMany(jobsIn("aaaabccc"));
  await clock.advance("1s");

  await queue.update({ group: "a", groupRate: "3/10s" });
  await queue.update({ group: "b", groupRate: "1/1h" });
  const [held] = await kron.enqueueMany(jobsIn("b"));
  await clock.advance("20s");
  is(
    (await held?.get())?.delayedBy?.replace(/ until .*/, ""),
    'rate limit of 1 per 1h for group "b" (set by an override)',
  );

  await queue.update({ group: "b", groupRate: null });
  await clock.advance("1m");
  equal(starts, { a: [0, 0, 1_000, 10_000], b: [0, 21_000], c: [0, 0, 10_000] });
  await kron.shutdown();
});

test("a group's own concurrency counts calls, until it's removed", async () => {
  const clock = new VirtualClock();
  await using kron = createKron({ clock, dataDir: freshDirectory() });
  const releases: (() => void)[] = [];
  const handler = batch({ size: 2, wait: "1s" }, () => new Promise<void>((resolve) => releases.push(resolve)));
  const { queue } = kron.task("fetch", { concurrency: 9 }, handler);
  await kron.start();
  await queue.update({ group: "a", groupConcurrency: 1 });
  const jobs = await kron.enqueueMany(jobsIn("a".repeat(8)));

  const seen = [];
  for (const groupConcurrency of [1, 3, 2, null]) {
    await queue.update({ group: "a", groupConcurrency });
    await clock.advance(0);
    seen.push([releases.length, (await jobs.at(-1)?.get())?.delayedBy]);
  }
  for (const release of releases) release();
  equal(seen, [
    [1, 'concurrency limit of 1 for group "a" (set by an override)'],
    [3, 'concurrency limit of 3 for group "a" (set by an override)'],
    [3, 'concurrency limit of 2 for group "a" (set by an override)'],
    [4, undefined],
  ]);
});

test("rejects the limits that a group can't have, and a tenant's in a shared queue", async () => {
  const { kron, queue } = await createCrawler().deploy({ ordered: true });
  for (const changes of [
    { group: "a" },
    { group: "a", groupConcurrency: 2 },
    { group: "a", groupRate: "1/1s", rate: null },
    { group: "a", concurrency: 1 },
    { group: "a", globalConcurrency: 1 },
    { group: undefined, groupRate: "1/1s" },
  ])
    await rejects(queue.update(changes as never), { code: "KRON_OPTION_INVALID" });

  const shared = kron.tenant("acme").queue("crawl");
  await rejects(shared.update({ group: "a", groupRate: "9/1s" }), { code: "KRON_FORBIDDEN" });
  await kron.shutdown();
});

for (const name of ["crawl", "renamed"]) {
  test(`a group's own rate outlasts shorter ones, through a deploy whose queue is "${name}"`, async () => {
    const { clock, starts, deploy } = createCrawler();
    const before = await deploy({ groupRate: "1/1s" });
    await before.queue.update({ group: "a", groupRate: "1/1m" });
    await before.kron.enqueueMany(jobsIn("aabbb"));
    await clock.advance("5s");
    await before.kron.shutdown();

    const { kron } = await deploy({ groupRate: "1/1s" }, name);
    await clock.advance("2m");
    equal(starts, { a: [0, 60_000], b: [0, 1_000, 2_000] });
    await kron.shutdown();
  });

  test(`rates and pauses survive a deploy whose queue is "${name}"`, async () => {
    const { clock, starts, deploy } = createCrawler();
    const before = await deploy({ groupRate: "1/10s" });
    await before.queue.pause({ group: "b", for: "5s" });
    await before.kron.enqueueMany(jobsIn("aab"));
    await clock.advance("1s");
    await before.kron.shutdown();

    const { kron } = await deploy({ groupRate: "1/10s" }, name);
    await clock.advance("1m");
    equal(starts, { a: [0, 10_000], b: [5_000] });
    equal(
      (await kron.queues()).map((queue) => [queue.name, queue.pausedGroups]),
      [[name, undefined]],
    );
    await kron.shutdown();
  });
}

test("a group's pause is independent of its queue's, and is never shortened", async () => {
  const { clock, starts, deploy } = createCrawler();
  const { kron, queue } = await deploy({});
  await queue.pause({ group: "a", reason: "unpaid" });
  is((await queue.pause({ group: "a", for: "1s" })).changed, false);
  is((await queue.resume()).changed, false);
  const held = await kron.enqueue("fetch", null, { group: "a" });
  await kron.enqueueMany(jobsIn("b"));
  await clock.advance("2s");
  is((await kron.jobs.get(held.id))?.delayedBy, 'group "a" is paused until resumed: unpaid');

  await queue.resume({ group: "a" });
  await clock.advance(0);
  equal(starts, { a: [2_000], b: [0] });
  await kron.shutdown();
});

test("tenants have their own rates and pauses, and can't list or end an operator's", async () => {
  const { clock, starts, deploy } = createCrawler();
  const { kron, queue } = await deploy({ groupRate: "1/1h" });
  const acme = kron.tenant("acme");
  await queue.pause({ group: "a" });
  await acme.queue("crawl").pause({ group: "b" });
  const { changed, groupPause, queue: view } = await acme.queue("crawl").resume({ group: "a" });
  ok(!changed && groupPause);
  equal(
    view.pausedGroups?.map(({ group }) => group),
    ["b"],
  );

  for (const each of [kron, acme]) await each.enqueueMany(jobsIn("abc"));
  await clock.advance("1m");
  equal(starts, { b: [0], c: [0, 0] });
  await kron.shutdown();
});

test("health doesn't mistake either wait for an outage", async () => {
  const { clock, deploy } = createCrawler();
  const { kron, queue } = await deploy({ groupRate: "1/1d" });
  const issuesLater = async () => {
    await clock.advance("40m");
    await kron.health();
    await clock.advance("1m");
    return (await kron.health()).issues.map(({ kind, severity }) => [kind, severity]);
  };

  await queue.pause({ group: "a", for: "1d" });
  await kron.enqueueMany(jobsIn("aa"));
  await kron.schedule("poll", { task: "fetch", every: "10m", group: "a" });
  equal(await issuesLater(), []);

  await kron.enqueueMany(jobsIn("bb"));
  equal(await issuesLater(), []);
  await kron.shutdown();
});

test("a handler can back off its own group, and runJobs waits that out", async () => {
  const kron = await createTestKron();
  const queue = kron.queue("fetch", { groupRate: "1/1s" });
  let callCount = 0;
  kron.task("fetch", async ({ group }) => {
    if (++callCount > 1) return;
    await queue.pause({ group, for: "1m", reason: "HTTP 429; backing off" });
    throw new SnoozeError("1s");
  });

  await kron.enqueueMany(jobsIn("aaaaa"));
  await kron.runJobs({ delayed: true });
  is(callCount, 6);
  await kron.shutdown();
});

test("invalid input changes nothing", async () => {
  const { kron, queue } = await createCrawler().deploy({});
  const before = await queue.status();
  for (const groupRate of ["10", "0/1s", "10/60"])
    is(await codeOf(() => queue.update({ groupRate })), "KRON_OPTION_INVALID");
  for (const group of [undefined, "", "a\n"]) is(await codeOf(() => queue.pause({ group })), "KRON_OPTION_INVALID");
  equal(await queue.status(), before);
  await kron.shutdown();
});

test("nothing is kept for a group once its window has passed", () => {
  const [clock, { queues }] = [new VirtualClock(), new State()];
  const logged = queues.groupStarts;
  const rates = new GroupRates(queues, clock, noop);
  logged.add("crawl", "a", clock.nowMs(), 1_000);
  logStart(rates, { count: 2, withinMs: 1_000 }, "b");
  ok(Number.isFinite(rates.nextCheckMs));

  logged.expire(clock.nowMs() + 1_000);
  rates.advance(clock.monotonicMs() + 60_000);
  equal([logged.lists(), rates.nextCheckMs], [[], Number.POSITIVE_INFINITY]);
});

test("a queue's forgotten group pauses are one warning, which other tenants can't see", async () => {
  const { clock, deploy } = createCrawler();
  const { kron, queue } = await deploy({});
  for (const group of "ab") await queue.pause({ group });
  await queue.pause({ group: "c", for: "1d" });
  await clock.advance("61m");

  const { issues } = await kron.health();
  equal(
    issues.map((issue) => issue.kind === "groups-paused" && issue.names),
    [["a", "b"]],
  );
  equal((await kron.tenant("acme").health()).issues, []);

  for (const group of "ab") await queue.resume({ group });
  await clock.advance("1m");
  equal((await kron.health()).issues, []);
  await kron.shutdown();
});

test("recent starts count toward the backlog until they expire, even if the log is idle", async () => {
  const clock = new VirtualClock();
  const state = new State();
  const rates = new GroupRates(state.queues, clock, noop);
  const backPressure = new BackPressure(state, undefined, () => rates.bytes);
  const heapBytesAfter = async (ms: number): Promise<number> => {
    await clock.advance(ms);
    rates.advance(clock.monotonicMs());
    return Number(backPressure.usage().find(({ resource }) => resource === "heap")?.usedBytes);
  };

  const groupRate = { count: 2, withinMs: 60_000 };
  const start = (): void => {
    logStart(rates, groupRate, "a");
    state.queues.groupStarts.add("crawl", "a", clock.nowMs(), groupRate.withinMs);
  };

  start();
  const oneStartBytes = await heapBytesAfter(30_000);
  start();
  ok((await heapBytesAfter(0)) > oneStartBytes);
  is(await heapBytesAfter(40_000), oneStartBytes);
  is(await heapBytesAfter(60_000), 0);
});

test.run();
