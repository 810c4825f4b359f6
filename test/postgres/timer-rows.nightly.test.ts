/** Timers that producers and transactions schedule through the outbox. */

import { deepStrictEqual } from "node:assert";
import { equal, is } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { postgresMissing } from "../../scripts/harness/postgres-server.ts";
import type { Kron } from "../../src/index.ts";
import { codeOf, createKron } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";
import { receivedValue, sentValue } from "../support/typed-values.ts";
import { Stores } from "./stores.ts";

const test = suite("timer rows");
test.skipRest(postgresMissing);
const stores = new Stores(test);

function createProducer(url = stores.url): Kron {
  return createKron({ dataDir: undefined, store: { url, schema: stores.schema }, role: "producer" });
}

for (const isStarted of [false, true]) {
  test(`a producer that ${isStarted ? "has" : "hasn't"} started schedules timers without a worker`, async () => {
    await using worker = stores.createFactory()();
    await using producer = createProducer();
    const report = producer.task("report", () => undefined);
    if (isStarted) await producer.start();

    const trial = await producer.tenant("acme").schedule("trial", { task: "report", after: "14d" });
    equal(trial, { id: "trial", action: "queued" });
    void report.schedule("daily", { every: "1d" });
    void producer.schedule("daily", { task: "report", cron: "0 8 * * *", timezone: "Asia/Tokyo", payload: sentValue });
    await producer.shutdown();

    await worker.start();
    deepStrictEqual((await worker.timers.get("daily"))?.payload, receivedValue);
    is((await worker.tenant("acme").timers.get("trial"))?.state, "scheduled");
  });
}

test("what comes due while a recurring timer's row waits for a worker still runs", async () => {
  const createWorker = stores.createFactory();
  await using producer = createProducer();
  const starts = Date.now() - 3_600_000;
  await producer.schedule("bill", { task: "bill", every: "30d", starts });
  await stores.server.sql(`update ${stores.schema}.outbox set created_at = created_at - interval '1 day'`);

  await using worker = createWorker();
  const billed: number[] = [];
  worker.task("bill", ({ scheduledAt }) => void billed.push(scheduledAt.getTime()));
  await worker.start();
  await until(() => billed.length > 0, "it has run");
  equal(billed, [starts]);
});

test("a declaration doesn't touch the database before start(), so a build can import it", async () => {
  await using producer = createProducer("postgres://127.0.0.1:1/none");
  is((await producer.schedule("daily", { task: "report", every: "1d", declare: true })).action, "queued");
  is(await codeOf(() => producer.schedule("daily", { task: "report", every: "1d" })), "KRON_STORE_FAILED");
});

test("a connected producer hears of a conflict, unless its own earlier call resolves it", async () => {
  await using worker = stores.createFactory()();
  await using producer = createProducer();
  await worker.schedule("daily", { task: "old", every: "1d" });
  await worker.start();
  await producer.start();

  const schedule = () => producer.schedule("daily", { task: "new", every: "1d", payload: 1 });
  is(await codeOf(schedule), "KRON_FORBIDDEN");
  await Promise.all([producer.timers.cancel("daily"), schedule()]);
  is((await worker.timers.get("daily"))?.payload, 1);
});

test("a row can reuse the ID of another task's completed timer, but not an enqueued job's", async () => {
  await using worker = stores.createFactory()();
  await using producer = createProducer();
  worker.task("old", () => undefined);
  await worker.start();
  await worker.schedule("reused", { task: "old", after: 0 });
  await worker.jobs.finished("reused");
  await (await worker.enqueue("old", null, { id: "job" })).result();

  for (const id of ["reused", "job"]) await producer.schedule(id, { task: "new", after: "1h" });
  is((await worker.jobs.get("job"))?.task, "old");
  is((await worker.jobs.get("reused"))?.task, "new");
});

test("a row can't replace a timer that has no task, even once it has finished", async () => {
  await using worker = stores.createFactory()();
  await using producer = createProducer();
  await worker.schedule("completed", { after: 0 }, () => undefined);
  await worker.schedule("cancelled", { after: "1h", command: ["true"] });
  await worker.schedule("active", { every: "1h", http: "http://127.0.0.1:1/" });
  await worker.start();
  await worker.jobs.finished("completed");
  await worker.timers.cancel("cancelled");

  for (const id of ["completed", "cancelled", "active"]) {
    const before = await worker.timers.get(id);
    await producer.schedule(id, { task: "note", every: "1d" });
    await producer.schedule(id, { task: "note", after: "1d" });
    await producer.enqueue("note", null, { id });
    await producer.enqueue("note", null, { id, unique: "waiting" });
    await producer.enqueue("note", null, { id, dependsOn: ["unknown"] });
    equal(await worker.timers.get(id), before, id);
  }
});

test("a row can't merge into a job that has a heartbeat, and a direct call keeps that", async () => {
  await using worker = stores.createFactory()();
  await using producer = createProducer();
  await worker.schedule("watched", { task: "note", after: "1h", heartbeat: "http://127.0.0.1:1/" });
  await worker.start();
  const before = await worker.timers.get("watched");

  const merges = [{ unique: "waiting" }, { debounce: "1d" }, { throttle: "1d" }] as const;
  for (const merge of merges) await producer.enqueue("note", "replaced", { id: "watched", ...merge });

  equal(await worker.timers.get("watched"), before);
  is(await worker.jobs.count({ state: "dead" }), merges.length);

  await worker.enqueue("note", "replaced", { id: "watched", unique: "waiting" });
  equal((await worker.timers.get("watched"))?.options.heartbeat, before?.options.heartbeat);
});

test.run();
