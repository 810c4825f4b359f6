/** The first count after a start comes from the snapshot, and must agree with one that reads the history. */

import assert from "node:assert/strict";
import { cpSync, readdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { mock } from "node:test";
import { JobCounts, jobCountsOf } from "../../../src/api/queues/job-counts.ts";
import { JobMatcher } from "../../../src/api/search/job-filter.ts";
import type { QueryContext } from "../../../src/api/shared/query-context.ts";
import { encodeDefinition } from "../../../src/core/model/items/definition-codec.ts";
import { Kind } from "../../../src/core/model/record.ts";
import { rowsPerRange } from "../../../src/core/model/runs/success-range.ts";
import { Kron } from "../../../src/kron.ts";
import { VirtualClock } from "../../../src/testing.ts";
import { importedRowOf } from "../../support/imported-rows.ts";
import { freshDirectory } from "../../support/runtimes.ts";
import { Seeded } from "../../support/seeded.ts";
import { onceOf } from "../../support/state-lab.ts";
import { suite } from "../../support/suite.ts";
import { scanEveryJob } from "./plain-scan.ts";

const test = suite("stored counts");

const jobCount = rowsPerRange + 200;

class App {
  readonly clock = new VirtualClock("2028-01-01T00:00:00Z");
  dataDir = freshDirectory();
  kron!: Kron;
  context!: QueryContext;

  async start(history: { age?: string; size?: string } = {}): Promise<void> {
    const { dataDir, clock } = this;
    this.kron = new Kron({ dataDir, clock, history, durability: "everysec", logger: false });
    for (const task of ["mail", "sms"]) this.kron.task(task, { concurrency: 200 }, () => undefined);
    await this.kron.start();

    const { create } = JobMatcher;
    JobMatcher.create = (context, ...rest) => {
      this.context = context;
      return create(context, ...rest);
    };
    await this.kron.jobs.count({ state: "waiting" }).finally(() => Object.assign(JobMatcher, { create }));
  }

  async restart(history?: Parameters<App["start"]>[0]): Promise<void> {
    await this.kron.shutdown();
    await this.start(history);
  }

  /** Completes and evicts these jobs. */
  async run(from: number, count: number): Promise<void> {
    const jobs = Array.from({ length: count }, (_, at) => ({ task: at % 3 ? "mail" : "sms", id: `job-${from + at}` }));
    await this.kron.enqueueMany(jobs);
    await this.clock.advance("1s");

    const { state, logWriter } = this.context.engine;
    const references = Array.from(state.evictable.keys(), (itemIndex) => state.items.reference(itemIndex));
    await logWriter.submit([Kind.TIMERS_EVICTED, references]);
  }

  /** Compares a count with a plain scan. Resolves to the count, and how many rows it read. */
  async check(): Promise<{ count: number; readCount: number }> {
    const { history } = this.context;
    const { read } = history;
    let readCount = 0;
    history.read = async function* (filter) {
      for await (const batch of read.call(history, filter)) {
        readCount += batch.rows.length;
        yield batch;
      }
    };
    const { count, items } = await this.kron.jobs.count({ state: "completed", by: "task" });
    history.read = read;

    const jobs = (await scanEveryJob(this.context)).filter(({ state }) => state === "completed");
    assert.equal(count, jobs.length);
    for (const { key, count } of items) assert.equal(count, jobs.filter(({ task }) => task === key).length);
    return { count, readCount };
  }
}

async function withHistory(scenario: (app: App) => Promise<void>, count = jobCount): Promise<void> {
  const app = new App();
  await app.start();
  try {
    await app.run(0, count);
    await scenario(app);
  } finally {
    await app.kron.shutdown();
  }
}

test.slow("the first count after a restart or a crash reads no rows", () =>
  withHistory(async (app) => {
    await app.restart();
    assert.deepEqual(await app.check(), { count: jobCount, readCount: 0 });

    await app.run(jobCount, 50);
    const crashed = freshDirectory();
    cpSync(app.dataDir, crashed, { recursive: true, filter: (path) => !/\.(sock|lock)$/.test(path) });
    app.dataDir = crashed;
    await app.restart();
    assert.deepEqual(await app.check(), { count: jobCount + 50, readCount: 0 });
  }),
);

test.slow("a job that was removed or replaced before the start only costs its range", () =>
  withHistory(async (app) => {
    await app.kron.jobs.remove(`job-${jobCount - 1}`);
    await app.restart();
    assert.deepEqual(await app.check(), { count: jobCount - 1, readCount: jobCount - rowsPerRange });

    await app.kron.enqueue("sms", undefined, { id: "job-0", unique: "unfinished", after: "1h" });
    await app.restart();
    assert.equal((await app.check()).count, jobCount - 2);
  }),
);

test("an evicted job isn't counted once a timer has its ID, before or after a restart", () =>
  withHistory(async (app) => {
    await app.restart();
    assert.deepEqual(await app.check(), { count: 10, readCount: 0 });

    // The engine usually restores the job first, but an eviction can get in between.
    const { state, logWriter } = app.context.engine;
    const dueMs = state.atMs + 3_600_000;
    await logWriter.submit([Kind.TIMER_CREATED, "job-3", encodeDefinition(onceOf()), dueMs, dueMs, null]);
    assert.equal((await app.check()).count, 9);
    await app.restart();
    assert.equal((await app.check()).count, 9);
  }, 10));

test("an evicted dead job is no longer a failure once a timer has its ID", () =>
  withHistory(async (app) => {
    const { engine, history } = app.context;
    const { state, logWriter } = engine;
    const countFailures = async () => (await jobCountsOf(state).readEvictedFailures(history)).length;
    const row = importedRowOf({ finishedAtMs: state.atMs, outcome: "DEAD" });
    await logWriter.submit([Kind.HISTORY_IMPORTED, state.historyCount, [row]]);
    assert.equal(await countFailures(), 1);

    const dueMs = state.atMs + 3_600_000;
    await logWriter.submit([Kind.TIMER_CREATED, "receipt", encodeDefinition(onceOf()), dueMs, dueMs, null]);
    assert.equal(await countFailures(), 0);
  }, 10));

test("the background count and index stop with the engine, and a read finishes the count", () =>
  withHistory(async (app) => {
    await app.kron.enqueueMany(Array.from({ length: 20 }, () => ({ task: "mail", after: "1h" })));
    await app.kron.shutdown();

    const { engine } = app.context;
    const definitionOf = mock.method(engine.state, "definitionOf");
    const counts = new JobCounts(engine.state);
    await counts.prepare(engine);
    assert.equal(definitionOf.mock.callCount(), 0);

    const tasks = await counts.read(app.context, () => app.clock.nowMs());
    assert.equal(tasks.find(({ task }) => task === "mail")?.scheduled.size, 20);
  }, 10));

test("an imported job isn't counted while a timer has its ID", () =>
  withHistory(async (app) => {
    await app.kron.enqueue("mail", undefined, { id: "receipt", after: "1h" });
    const { state, logWriter } = app.context.engine;
    await logWriter.submit([Kind.HISTORY_IMPORTED, state.historyCount, [importedRowOf({ finishedAtMs: state.atMs })]]);
    await app.restart();
    assert.equal((await app.check()).count, 10);
  }, 10));

test("a timer's jobs are counted until they're removed", () =>
  withHistory(async (app) => {
    await app.kron.schedule("digest", { every: "1m", task: "mail" });
    await app.clock.advance("3m");
    await app.restart();
    assert.deepEqual(await app.check(), { count: 13, readCount: 0 });

    await app.kron.jobs.removeMany({ timer: "digest", state: "completed" });
    await app.restart();
    assert.equal((await app.check()).count, 10);
  }, 10));

test("jobs that have expired aren't counted", () =>
  withHistory(async (app) => {
    await app.clock.advance("50m");
    await app.run(10, 5);
    await app.clock.advance("20m");
    await app.restart({ age: "1h" });
    assert.equal((await app.check()).count, 5);
  }, 10));

test.slow("a timer's jobs that have been pruned aren't counted", () =>
  withHistory(async (app) => {
    await app.restart({ size: "256KB" });
    const random = new Seeded(1);
    app.kron.task("report", () => Array.from({ length: 800 }, () => random.int(0, 2 ** 30).toString(16)).join(""));
    await app.kron.schedule("report", { every: "1m", task: "report" });
    await app.clock.advance("100m");
    await app.kron.checkpoint();

    await app.restart({ size: "256KB" });
    await app.kron.checkpoint();
    assert.ok((await app.check()).count < 110);
  }, 10),
);

test("jobs whose rows are missing aren't counted", () =>
  withHistory(async (app) => {
    await app.restart();
    await app.kron.shutdown();
    const directory = join(app.dataDir, "history");
    for (const name of readdirSync(directory)) rmSync(join(directory, name));
    await app.start();
    await app.check();
  }, 10));

test.run();
