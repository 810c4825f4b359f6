/** Counts by group, task, and error, and what a page or a count has to read. `indexes.test.ts` checks their answers. */

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { mock } from "node:test";
import { executeOperation, type HandlerName } from "../../../src/api/handlers.ts";
import { JobMatcher } from "../../../src/api/search/job-filter.ts";
import { Deadline } from "../../../src/api/shared/aggregates.ts";
import type { QueryContext } from "../../../src/api/shared/query-context.ts";
import { internalsOf } from "../../../src/app/kron-internals.ts";
import type { InputOf, ResponseOf } from "../../../src/contract/operations.ts";
import { Kind } from "../../../src/core/model/record.ts";
import { EventHub } from "../../../src/engine/events/event-hub.ts";
import { SegmentFiles } from "../../../src/history/segment-files.ts";
import type { Summary } from "../../../src/history/summary.ts";
import type { Kron } from "../../../src/kron.ts";
import { createTestKron } from "../../../src/testing.ts";
import { EngineRig } from "../../support/engine-rig.ts";
import { spyOnReads } from "../../support/history-reads.ts";
import { search } from "../../support/inspect.ts";
import { codeOf } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";

const test = suite("counting jobs");

async function createShop() {
  const kron = await createTestKron();
  const fail = ({ payload }: { readonly payload: unknown }) => Promise.reject(new Error(String(payload)));
  const mail = kron.task("mail", { retry: false }, fail);
  kron.task("sms", { retry: false }, fail);

  await kron.enqueue("mail", "Mailbox 1 is full", { group: "acme" });
  await kron.runJobs();
  await kron.clock.advance("8d");
  await kron.enqueue("mail", "Mailbox 2 is full", { group: "acme" });
  await kron.enqueue("mail", "Mailbox 3 is full", { group: "globex" });
  await kron.enqueue("sms", "No signal", { group: "globex" });
  await kron.enqueue("sms", "Mailbox 4 is full");
  await kron.tenant("blue").enqueue("mail", "Mailbox 5 is full", { group: "acme" });
  await kron.runJobs();
  return { kron, mail };
}

test("by group, within a period, largest first", async () => {
  const { kron } = await createShop();
  assert.deepEqual(await kron.jobs.count({ state: "dead", since: "7d", by: "group" }), {
    count: 4,
    items: [
      { key: "globex", count: 2 },
      { key: null, count: 1 },
      { key: "acme", count: 1 },
    ],
    omittedCount: 0,
  });

  const { items } = await search(kron, "signal");
  assert.deepEqual(
    items.map(({ group }) => group),
    ["globex"],
  );
  await kron.shutdown();
});

test("by error, with the query that lists each one's jobs", async () => {
  const { kron } = await createShop();
  const { count, items, omittedCount } = await kron.jobs.count({ state: "dead", by: "error", limit: 1 });
  const [{ key, query } = {}] = items;

  assert.deepEqual([count, items.length, items[0]?.count, omittedCount], [5, 1, 4, 1]);
  assert.match(String(key), /^Mailbox \d is full$/);
  assert.equal((await kron.jobs.list({ state: "dead", query })).items.length, 4);
  await kron.shutdown();
});

test("a task's and a tenant's handles only count their own jobs", async () => {
  const { kron, mail } = await createShop();
  assert.deepEqual((await mail.jobs.count({ by: "task" })).items, [{ key: "mail", count: 3 }]);
  assert.deepEqual((await kron.tenant("blue").jobs.count({ by: "group" })).items, [
    { key: "acme", count: 1, tenant: "blue" },
  ]);
  assert.deepEqual(await kron.jobs.count({ ids: [], by: "group" }), { count: 0, items: [], omittedCount: 0 });

  for (const query of [{ by: "payload" }, { by: "group", limit: 0 }, { by: "group", limit: 10_001 }, { limit: 5 }])
    assert.equal(await codeOf(() => kron.jobs.count(query as never)), "KRON_OPTION_INVALID");
  await kron.shutdown();
});

test("a page or a repeated count looks at few jobs, and reads no history, however many there are", async () => {
  const rig = new EngineRig({ idleTurns: 1, wantsRoutineRuns: false });
  const { engine, commands, runHistory: history } = rig;
  const context = { engine, commands, history, events: new EventHub({ has: () => false, emit: () => undefined }) };
  const call = async <Name extends HandlerName>(name: Name, input: InputOf<Name>): Promise<ResponseOf<Name>> => {
    const result = executeOperation(context, name, input, null);
    await rig.settle(result);
    return result;
  };
  const jobsOf = (task: string, length: number) => Array.from({ length }, (_, at) => ({ task, id: `${task}-${at}` }));

  await call("job.enqueue", { jobs: jobsOf("idle", 8_000) });
  await call("job.enqueue", { jobs: jobsOf("gone", 1_000) });
  await call("job.change", { action: "cancel", task: "gone" });
  const references = [...engine.state.evictable.keys()].map((itemIndex) => engine.state.items.reference(itemIndex));
  await rig.settle(engine.logWriter.submit([Kind.TIMERS_EVICTED, references]));
  assert.equal((await call("job.count", {})).count, 9_000);

  let lookedAt = 0;
  const { match } = JobMatcher.prototype;
  JobMatcher.prototype.match = function (...args) {
    lookedAt += 1;
    return match.apply(this, args);
  };
  history.read = () => assert.fail("The history was read");
  try {
    assert.equal((await call("job.count", { task: "gone" })).count, 1_000);
    const { items, cursor } = await call("job.list", { state: ["waiting"], offset: 7_000 });
    const next = await call("job.list", { state: ["waiting"], cursor });
    assert.deepEqual([items[0]?.id, next.items[0]?.id], ["idle-7000", "idle-7050"]);
    assert.ok(lookedAt < 1_500, `${lookedAt} jobs`);
  } finally {
    JobMatcher.prototype.match = match;
  }
});

test("after a few jobs are evicted, a count doesn't read the rows of all that are still in memory", async () => {
  const rig = new EngineRig({ idleTurns: 1, wantsRoutineRuns: false });
  const { engine, commands, runHistory: history } = rig;
  const context = { engine, commands, history, events: new EventHub({ has: () => false, emit: () => undefined }) };
  const count = async (): Promise<number> =>
    (await executeOperation(context, "job.count", { state: ["cancelled"] }, null)).count;
  const evictOldest = async (): Promise<void> => {
    const { evictable, items } = engine.state;
    const references = [...evictable.keys()].slice(0, 10).map((itemIndex) => items.reference(itemIndex));
    await rig.settle(engine.logWriter.submit([Kind.TIMERS_EVICTED, references]));
  };

  const jobs = Array.from({ length: 6_000 }, () => ({ task: "gone" }));
  await rig.settle(executeOperation(context, "job.enqueue", { jobs }, null));
  await rig.settle(executeOperation(context, "job.change", { action: "cancel", task: "gone" }, null));
  await evictOldest();
  assert.equal(await count(), 6_000);
  await evictOldest();

  const reads = spyOnReads(history);
  assert.equal(await count(), 6_000);
  assert.ok(reads.rowCount > 0 && reads.rowCount <= 1_536, `${reads.rowCount} rows`);
});

/** Returns each job's place in the list of scheduled jobs, in the order that they were enqueued. */
async function enqueueShuffled(kron: Kron, jobCount: number): Promise<number[]> {
  const places = Array.from({ length: jobCount }, (_, at) => (at * 3_001) % jobCount);
  const jobs = places.map((place) => ({ task: `task-${place % 2}`, id: `job-${place}`, after: `${place + 1}s` }));
  for (let from = 0; from < jobCount; from += 10_000) await kron.enqueueMany(jobs.slice(from, from + 10_000));
  return places;
}

test("an offset looks at few jobs even when the list isn't in the order of their indexes", async () => {
  const kron = await createTestKron();
  const jobCount = 8_000;
  const places = await enqueueShuffled(kron, jobCount);

  const match = mock.method(JobMatcher.prototype, "match");
  try {
    for (const task of [undefined, "task-0"]) {
      const stride = task === undefined ? 1 : 2;
      const length = jobCount / stride;
      for (const offset of [1, 511, 512, 3_000, length - 1, length, length + 1]) {
        match.mock.resetCalls();
        const { items } = await kron.jobs.list({ state: "scheduled", task, offset, limit: 2 });
        const expected = [offset, offset + 1].filter((at) => at < length).map((at) => `job-${at * stride}`);
        assert.deepEqual(
          items.map(({ id }) => id),
          expected,
        );
        assert.ok(match.mock.callCount() < 500, `${match.mock.callCount()} jobs at offset ${offset}`);
      }
    }

    // A list of several states is newest first, so it can't share the order that those used.
    const { items } = await kron.jobs.list({ offset: 3_000, limit: 1 });
    assert.equal(items[0]?.id, `job-${places.at(-3_001)}`);
  } finally {
    match.mock.restore();
    await kron.shutdown();
  }
});

test("paging through such a list doesn't find every job's position for each page", async () => {
  const kron = await createTestKron();
  await enqueueShuffled(kron, 8_000);
  const create = mock.method(JobMatcher, "create");
  let { cursor } = await kron.jobs.list({ state: "scheduled", offset: 3_000 });
  const [context] = create.mock.calls[0]?.arguments ?? [];
  create.mock.restore();

  const getRank = mock.method((context as QueryContext).engine.state.items.rank, "get");
  for (const place of [3_050, 3_100]) {
    getRank.mock.resetCalls();
    const page = await kron.jobs.list({ state: "scheduled", cursor });
    assert.deepEqual(
      page.items.map(({ id }) => id),
      Array.from({ length: 50 }, (_, at) => `job-${place + at}`),
    );
    assert.ok(getRank.mock.callCount() < 3_000, `${getRank.mock.callCount()} positions`);
    cursor = page.cursor;
  }
  await kron.shutdown();
});

test.slow("an offset is right when there's too much to sort at once, and a later call sorts the rest", async () => {
  const kron = await createTestKron();
  await enqueueShuffled(kron, 80_000);

  const match = mock.method(JobMatcher.prototype, "match");
  try {
    for (const isFirst of [true, false]) {
      match.mock.resetCalls();
      const { items } = await kron.jobs.list({ state: "scheduled", offset: 3_000, limit: 1 });
      assert.equal(items[0]?.id, "job-3000");
      assert.equal(match.mock.callCount() > 500, isFirst);
    }
  } finally {
    match.mock.restore();
    await kron.shutdown();
  }
});

test("a text search that's out of time ends its page among the waiting jobs, and the next one carries on", async () => {
  const kron = await createTestKron();
  const payloadOf = (at: number) => (at % 1_300 === 700 ? "needle" : "hay");
  await kron.enqueueMany(
    Array.from({ length: 3_000 }, (_, at) => ({ task: "idle", id: `job-${at}`, payload: payloadOf(at) })),
  );

  const isExpired = Object.getOwnPropertyDescriptor(Deadline.prototype, "isExpired") as PropertyDescriptor;
  Object.defineProperty(Deadline.prototype, "isExpired", { get: () => true });
  try {
    for (const [query, expected] of [
      [{}, ["job-2000", "job-700"]],
      [{ order: "oldest" }, ["job-700", "job-2000"]],
      [{ state: ["waiting"] }, ["job-700", "job-2000"]],
    ] as const) {
      const pages: string[][] = [];
      let cursor: string | undefined;
      do {
        const page = await internalsOf(kron).execute("job.list", { ...query, text: ["needle"], cursor }, null);
        pages.push(page.items.map(({ id }) => id));
        cursor = page.cursor;
      } while (cursor !== undefined);
      assert.deepEqual([pages[0], pages.flat()], [[], expected]);
    }
  } finally {
    Object.defineProperty(Deadline.prototype, "isExpired", isExpired);
    await kron.shutdown();
  }
});

test.slow("a count that's made while the history is being pruned doesn't outlast the pruning", async () => {
  await using kron = await createTestKron({ history: { size: "256KB" } });
  await kron.schedule("report", { every: "1m" }, () => randomBytes(8_000));

  // The rows are recorded as pruned by now, but they're still there.
  const { drop } = SegmentFiles.prototype;
  const dropping = mock.method(SegmentFiles.prototype, "drop", async function (this: SegmentFiles, segment: Summary) {
    await kron.jobs.count({ state: "completed" });
    return drop.call(this, segment);
  });
  try {
    while (dropping.mock.callCount() === 0) {
      await kron.clock.advance("5m");
      await kron.checkpoint();
    }
    await kron.checkpoint();
  } finally {
    dropping.mock.restore();
  }

  const { items } = await kron.jobs.list({ state: "completed", limit: 1_000 });
  assert.equal(await kron.jobs.count({ state: "completed" }), items.length);
});

test.run();
