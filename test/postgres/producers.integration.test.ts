/** Processes with `role: "producer"`, and what operators can see and do with SQL. */

import { deepStrictEqual, rejects } from "node:assert";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { equal, is, match } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import type { Kron, KronOptions } from "../../src/index.ts";
import type { PgPool } from "../../src/ports.ts";
import { VirtualClock } from "../../src/testing.ts";
import { codeOf, createKron } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";
import { receivedValue, sentValue } from "../support/typed-values.ts";
import { poolWith } from "./pools.ts";
import { Stores } from "./stores.ts";

const test = suite("producers");
test.skipRest(postgresMissing);
const stores = new Stores(test);

/** Creates a producer for the latest store. */
function createProducer(options: KronOptions = {}): Kron {
  const store = { url: stores.url, schema: stores.schema, lease: "1h" };
  return createKron({ dataDir: undefined, store, role: "producer", ...options });
}

/** Starts `kron` with a task, and returns the payloads that it has run. */
async function startWithTask(kron: Kron): Promise<unknown[]> {
  const payloads: unknown[] = [];
  kron.task("note", { globalConcurrency: 1 }, ({ payload }) => void payloads.push(payload));
  await kron.start();
  return payloads;
}

const sql = async (text: string) => (await stores.pool.query(text.replaceAll("kron.", `${stores.schema}.`))).rows;

test("a script enqueues into an empty database without start(), and the jobs run in order", async () => {
  const worker = stores.createFactory()();
  const script = createProducer();
  const note = script.task("note", { module: "./only-deployed-with-workers.js" });
  const numbers = Array.from({ length: 300 }, (_, index) => index);

  is((await note.enqueue(sentValue)).isDuplicate, undefined);
  is((await script.tenant("acme").enqueue("note", 0, { id: "later", after: "1h" })).id, "later");
  is(await codeOf(() => note.enqueue(0, { after: "soon" as never })), "KRON_DURATION_INVALID");
  const repeats = [1, 2].map((priority) => ({ task: "note", id: "repeated", unique: "waiting" as const, priority }));
  is(await codeOf(() => script.enqueueMany(repeats)), "KRON_OPTION_INVALID");
  is(await codeOf(() => script.queues()), "KRON_NOT_STARTED");
  is(await codeOf(() => script.schedule("once", { command: ["true"], after: "1h" })), "KRON_NOT_STARTED");
  is(await codeOf(() => script.configure({ role: "worker" })), "KRON_OPTION_INVALID");
  for (const number of numbers) void note.enqueue(number);
  await script.shutdown();

  const payloads = await startWithTask(worker);
  await until(() => payloads.length > numbers.length, "every job has run");
  equal(payloads.slice(1), numbers);
  deepStrictEqual(payloads[0], receivedValue);
  is((await worker.tenant("acme").jobs.get("later"))?.state, "scheduled");
  await worker.shutdown();
});

test("a task's handle can't replace a declared timer from a worker, a producer, or a transaction", async () => {
  await using worker = stores.createFactory()();
  const remind = worker.task("remind", () => undefined);
  await remind.schedule("daily", { every: "1d" });
  await worker.start();
  await rejects(remind.schedule("daily", { every: "2d" }), { code: "KRON_ID_TAKEN" });

  await using web = createProducer();
  await web.task("remind", () => undefined).schedule("daily", { every: "3d" });

  await stores.pool.transaction((transaction) => remind.within(transaction).schedule("daily", { every: "4d" }));

  await until(
    async () => (await sql("select 1 from kron.outbox where error is null")).length === 0,
    "the rows are read",
  );
  is((await worker.timers.get("daily"))?.options.every, "1d");
  is((await sql("select 1 from kron.outbox")).length, 2);
});

test("a script's shutdown waits for the enqueues that it didn't await", async () => {
  stores.createFactory();
  const script = createProducer();
  let storedCount = 0;

  const enqueues = [1, 2, 3].map((number) => script.enqueue("note", number).then(() => ++storedCount));
  await script.shutdown();

  is(storedCount, enqueues.length);
});

test("setup can cancel a job that's still in the outbox", async () => {
  await using worker = stores.createFactory()();
  await using script = createProducer();
  await script.enqueue("note", 1, { id: "stale" });

  worker.task("note", () => undefined);
  await worker.start({ setup: () => worker.jobs.cancel("stale") });
  is((await worker.jobs.get("stale"))?.state, "cancelled");
});

test("a producer stores its declarations once a worker appears, even after its calls have given up", async () => {
  await using worker = stores.createFactory()();
  const clock = new VirtualClock();
  await using producer = createProducer({ clock });
  await producer.schedule("nightly", { task: "note", every: "1d", declare: true });
  await producer.start();
  await clock.advance("30s");
  is(await codeOf(() => producer.pauseAll()), "KRON_UNREACHABLE");

  await worker.start();
  await until(() => worker.status("nightly"), "the timer is stored");
});

test("a producer outlives its workers without leading or running a job, and its calls stay in order", async () => {
  const createWorker = stores.createFactory();
  const producer = createProducer();
  const taken = await startWithTask(producer);

  for (const id of ["before any worker", "between workers"]) {
    is((await producer.enqueue("note", "old", { id, after: "1h", unique: "waiting" })).isDuplicate, undefined);
    const worker = createWorker();
    const payloads = await startWithTask(worker);

    void producer.enqueue("note", "recent", { after: "1h" });
    const cleared = producer.queue("note").clear();
    const job = producer.enqueue("note", "new", { id });
    is((await cleared).changedCount, 2);
    is((await job).isDuplicate, undefined);
    await (await job).result();
    equal([payloads, taken], [["new"], []]);

    const disconnected = new Promise((resolve) => producer.once("warning", resolve));
    await worker.shutdown();
    await disconnected;
  }

  await producer.shutdown();
  is(await codeOf(() => producer.enqueue("note")), "KRON_STOPPED");
});

/** Returns a pool that calls `onExecuted` after each statement has been executed. */
function observedPool(onExecuted: () => void): PgPool {
  const query: PgPool["query"] = async (text, values) => {
    const result = await stores.pool.query(text, values);
    onExecuted();
    return result;
  };
  return { query, connect: async () => ({ query, release: () => undefined }) };
}

test("an enqueue is one statement, and takes effect once if it has to be repeated", async () => {
  const worker = stores.createFactory()();
  const payloads = await startWithTask(worker);
  let statementCount = 0;
  const pool = observedPool(() => {
    if (++statementCount === 2) throw new Error("Connection lost");
  });
  const producer = createProducer({ store: { pool, schema: stores.schema } });

  await producer.enqueue("note", "first");
  is(statementCount, 1);
  await producer.enqueue("note", "repeated", { id: "merging", unique: "waiting" });
  const last = await producer.enqueue("note", "last");

  await worker.jobs.finished(last.id);
  equal([statementCount, payloads], [4, ["first", "repeated", "last"]]);
  await Promise.all([producer.shutdown(), worker.shutdown()]);
});

test("a failed insert says whether the job may have been stored", async () => {
  for (const [code, stage, expected] of [
    ["ECONNREFUSED", "connect", "KRON_STORE_FAILED"],
    ["ECONNRESET", "connect", "KRON_STORE_FAILED"],
    ["ECONNRESET", "query", "KRON_OUTCOME_UNKNOWN"],
  ]) {
    const fail = () => Promise.reject(Object.assign(new Error("Connection lost"), { code }));
    const connect = stage === "connect" ? fail : async () => ({ query: fail, release: () => undefined });
    const producer = createProducer({ store: { pool: { query: fail, connect } } });
    is(await codeOf(() => producer.enqueue("note")), expected);
    await producer.shutdown();
  }
});

test("with no worker, a producer can enqueue, and other calls say why they can't work", async () => {
  stores.createFactory();
  const clock = new VirtualClock();
  await using producer = createProducer({ clock });
  await producer.start();
  await clock.advance("30s");
  const job = await producer.enqueue("note");

  const calls = [job.get(), job.result(), job.cancel(), producer.queues()];
  await Promise.all(calls.map((call) => rejects(call, { code: "KRON_UNREACHABLE", message: /No worker/ })));
});

test("a producer's calls wait for the next worker, unless it's shutting down", async () => {
  const createWorker = stores.createFactory();
  const [old, next, producer, leaving] = [createWorker(), createWorker(), createProducer(), createProducer()];
  await startWithTask(old);
  await producer.start();
  const job = await producer.enqueue("note");
  await job.result();
  await Promise.all([once(producer, "warning"), old.shutdown()]);
  const calls = Promise.all([
    producer.jobs.get(job.id),
    producer.schedule("daily", { task: "note", every: "1d", declare: true }),
  ]);

  // This takes as long as finding out that there's no worker.
  await leaving.start();
  await Promise.all([rejects(leaving.queues(), { code: "KRON_UNREACHABLE" }), leaving.shutdown({ drain: "20s" })]);

  await startWithTask(next);
  const [found, timer] = await calls;
  equal([found?.state, timer.action], ["completed", "created"]);
  await producer.shutdown();
  await next.shutdown();
});

test("a job that's held up by a full backlog, or was rejected, is never reported as missing", async () => {
  const worker = stores.createFactory({ maxBacklog: 1_500 })();
  const producer = createProducer();
  await startWithTask(worker);
  await producer.start();

  const orphan = await producer.enqueue("note", null, { id: "orphan", dependsOn: ["unknown"] });
  is((await orphan.cancel()).changed, false);
  is(await codeOf(() => orphan.result()), "KRON_JOB_FAILED");
  is((await orphan.get())?.state, "dead");

  await worker.enqueue("ballast", "a".repeat(1_000));
  const job = await producer.enqueue("note", "b".repeat(1_000));
  const finished = Promise.all([job.finished(), worker.jobs.finished(job.id)]);
  for (const { jobs } of [producer, worker]) {
    is(await codeOf(() => jobs.cancel(job.id)), "KRON_BACKLOG_FULL");
    is(await codeOf(() => jobs.get(job.id)), "KRON_BACKLOG_FULL");
  }

  await producer.queue("ballast").clear();
  equal(
    (await finished).map(({ state }) => state),
    ["completed", "completed"],
  );
  await Promise.all([producer.shutdown(), worker.shutdown()]);
});

test("nothing in an ordered queue overtakes a row that doesn't fit in the backlog", async () => {
  const worker = stores.createFactory({ maxBacklog: 1_500 })();
  const script = createProducer();
  const sizes: number[] = [];
  worker.task<string>("step", { ordered: true }, ({ payload }) => void sizes.push(payload.length));
  await worker.start();
  await worker.enqueue("ballast", "a".repeat(1_000));

  await script.enqueue("step", "b".repeat(1_000), { id: "large" });
  await script.enqueue("step", "b", { id: "small" });
  is(await codeOf(() => worker.enqueue("step", "")), "KRON_BACKLOG_FULL");
  await worker.queue("ballast").clear();

  await Promise.all(["large", "small"].map((id) => worker.jobs.finished(id)));
  equal(sizes, [1_000, 1]);
  await Promise.all([script.shutdown(), worker.shutdown()]);
});

test("a script's first enqueue waits for a server that's starting or out of connections", async () => {
  const enqueue = async (code: string) => {
    let attemptCount = 0;
    const query = async () => ({ rows: [], rowCount: 1 });
    const connect = async () => {
      if (++attemptCount < 9) throw Object.assign(new Error("Not now"), { code });
      return { query, release: () => undefined };
    };
    const script = createProducer({ store: { pool: { query, connect } } });
    is((await script.enqueue("note")).isDuplicate, undefined);
    await script.shutdown();
  };
  await Promise.all(["53300", "57P03"].map(enqueue));
});

test("a job whose ID is taken doesn't stand for the other task's job", async () => {
  const worker = stores.createFactory()();
  const producer = createProducer();
  await startWithTask(worker);
  await producer.start();
  await worker.enqueue("note", null, { id: "done" });
  const original = await producer.enqueue("note", null, { id: "pending", after: "1h" });

  const done = await producer.enqueue("other", null, { id: "done" });
  const pending = await producer.enqueue("other", null, { id: "pending" });
  const codes = await Promise.all([done.result, done.get, pending.cancel].map((call) => codeOf(() => call())));
  const { changed } = await original.cancel();
  await Promise.all([producer.shutdown(), worker.shutdown()]);
  equal([...codes, changed], ["KRON_ID_TAKEN", "KRON_ID_TAKEN", "KRON_JOB_STATE", true]);
});

test("a task's row can't take over another task's finished job, from a transaction or a producer", async () => {
  await using worker = stores.createFactory()();
  await using producer = createProducer();
  const preview = producer.task("preview", () => undefined);
  await startWithTask(worker);
  await (await worker.enqueue("note", null, { id: "completed" })).finished();
  await (await worker.enqueue("note", null, { id: "cancelled", after: "1h" })).cancel();

  const ids = ["completed", "cancelled"];
  for (const handle of [preview, preview.within((text: string) => sql(text))])
    for (const id of ids) await handle.enqueue(null, { id, debounce: "10s" });

  for (const id of ids) {
    const job = await worker.jobs.get(id);
    equal([job?.task, job?.state], ["note", id]);
  }
  is(await worker.jobs.count({ task: "preview", state: "dead" }), 4);
});

test("a handle rejects as soon as its ID turns out to be taken, from a transaction or a producer", async () => {
  const worker = stores.createFactory()();
  const producer = createProducer();
  await startWithTask(worker);
  await producer.start();

  const ids = ["done", "pending", "recurring"];
  const jobs = ids.map((id) => ({ task: "other", id }));
  const uncommitted: string[] = [];
  const inTransaction = await worker.within(async (text: string) => uncommitted.push(text)).enqueueMany(jobs);
  await worker.enqueue("note", null, { id: "done" });
  const original = await worker.enqueue("note", null, { id: "pending", after: "1h" });
  await worker.schedule("recurring", { task: "note", every: "1s" });
  for (const text of uncommitted) await sql(text);

  const codes: unknown[] = [];
  for (const job of [...inTransaction, ...(await producer.enqueueMany(jobs))]) {
    const calls = [() => job.result({ signal: AbortSignal.timeout(5_000) }), job.get, job.cancel];
    codes.push(await Promise.all(calls.map((call) => codeOf(() => call()))));
  }
  const state = (await original.get())?.state;
  is(await worker.jobs.count({ task: "other", state: "dead" }), 6);
  await Promise.all([producer.shutdown(), worker.shutdown()]);

  const taken = ["KRON_ID_TAKEN", "KRON_ID_TAKEN", "KRON_JOB_STATE"];
  // A recurring timer isn't a job, so the handle finds none.
  const rejected = ["KRON_JOB_NOT_FOUND", "none", "KRON_JOB_NOT_FOUND"];
  equal([codes, state], [[taken, taken, rejected, taken, taken, rejected], "scheduled"]);
});

test("a job's delay and deadline count from its own row", async () => {
  await using worker = stores.createFactory()();
  await using script = createProducer();
  await script.enqueue("note", "throttled", { id: "refresh", throttle: "1m" });
  await script.enqueue("note", "stale", { id: "code", expireAfter: "2m" });
  await script.enqueue("note", "delayed", { id: "reminder", after: "30m" });
  await sql("update kron.outbox set created_at = now() - interval '1 hour' where id > 1");

  await startWithTask(worker);
  const results = await Promise.all(["refresh", "code", "reminder"].map((id) => worker.jobs.finished(id)));
  equal(
    results.map(({ state }) => state),
    ["completed", "missed", "completed"],
  );
});

test("a database clock that steps back doesn't reorder a group, or extend another's deadline", async () => {
  await using worker = stores.createFactory()();
  await using script = createProducer();
  const payloads: unknown[] = [];
  worker.task("sync", { ordered: true }, ({ payload }) => void payloads.push(payload));

  for (const step of [1, 2, 3]) await script.enqueue("sync", step, { id: `step:${step}`, group: "a" });
  await script.enqueue("sync", "stale", { id: "code", group: "b", expireAfter: "2m" });
  await sql("update kron.outbox set created_at = now() - interval '1 hour' * (id - 2)");

  await worker.start({ setup: () => worker.jobs.get("code").catch(() => undefined) });
  await Promise.all([1, 2, 3].map((step) => worker.jobs.finished(`step:${step}`)));
  equal([payloads, (await worker.jobs.finished("code")).state], [[1, 2, 3], "missed"]);
});

test("a call is one row, and metrics still count its jobs", async () => {
  await using worker = stores.createFactory({ maxBacklog: 3_000 })();
  await using script = createProducer();
  await worker.start();
  await worker.enqueue("ballast", "a".repeat(2_500));
  await script.enqueueMany([1, 2, 3].map(() => ({ task: "note", payload: "\0".repeat(400) })));
  await script.enqueue("note");
  is((await sql("select from kron.outbox")).length, 2);
  await worker.shutdown();

  await using next = createProducer({ role: "worker", maxBacklog: 3_000 });
  await next.start();
  await until(async () => (await next.metrics()).includes('kron_outbox_jobs{state="waiting"} 4'), "four waiting jobs");
});

test("within() rejects a pool, whose jobs would survive a rollback", async () => {
  is(await codeOf(async () => createProducer().within(poolWith("password", stores.url))), "KRON_OPTION_INVALID");
});

test("rejected and old outbox rows are health issues in every process", async () => {
  const worker = stores.createFactory({ maxBacklog: 1_500 })();
  const producer = createProducer();
  await worker.start();
  await producer.start();
  await producer.enqueue("note", "a".repeat(1_000));

  await sql(`insert into kron.outbox (job, created_at) values ('{"task": "note", "after": "soon"}', now()),
    (json_build_object('task', 'note', 'payload', repeat('b', 1000)), now() - interval '1 hour')`);

  const listIssues = async () => (await producer.health()).issues.filter(({ kind }) => kind.startsWith("outbox"));
  await until(async () => (await listIssues()).length === 2, "both issues are reported");
  equal((await listIssues()).map(({ kind }) => kind).sort(), ["outbox-behind", "outbox-rejected"]);
  match(await producer.metrics(), 'kron_outbox_jobs{state="rejected"} 1');
  equal((await producer.tenant("acme").health()).issues, []);
  await producer.shutdown();
  await worker.shutdown();
});

test("the documented autoscaling query counts the work that comes due or arrives after the last worker", async () => {
  const page = readFileSync(repositoryPath("docs/operations/postgres.md"), "utf8");
  const runSample = (start: string) => sql(page.slice(page.indexOf(start)).split(";")[0] ?? "");
  const clock = new VirtualClock("2025-06-01T00:00:00Z");
  const worker = stores.createFactory({ clock })();
  await worker.start();
  await sql("insert into kron.queue_counts values ('gone', 9, 0, 0, 0, 0, false), ('due', 9, 0, 0, 0, 0, false)");

  await worker.enqueueMany([{ task: "due" }, { task: "later", after: "1h" }, { task: "paused" }]);
  await worker.tenant("acme").enqueue("due");
  await worker.queue("paused").pause();
  await worker.shutdown();

  const dueMs = `(extract(epoch from oldest_due_at) * 1000 - ${clock.nowMs()})::int`;
  const rows = await sql(`select name, waiting, scheduled, is_paused, ${dueMs} from kron.queue_counts order by name`);
  equal(rows.map(Object.values), [
    ["due", 2, 0, false, 0],
    ["later", 0, 1, false, 3_600_000],
    ["paused", 1, 0, true, 0],
  ]);
  await runSample("insert into kron.outbox");
  equal(await runSample("select coalesce"), [{ jobs: "4" }]);

  await using script = createProducer();
  await script.enqueueMany([sentValue, "\0", null].map((payload) => ({ task: "due", payload })));
  equal(await runSample("select coalesce"), [{ jobs: "7" }]);
});

test("a queue's name that a LATIN1 database can't hold doesn't stop queue_counts", async () => {
  await sql("create database latin template template0 encoding 'LATIN1' lc_collate 'C' lc_ctype 'C'");
  const url = stores.url.replace(/[^/]*$/, "latin");
  const worker = createKron({ dataDir: undefined, store: url });
  await worker.start();
  await worker.enqueueMany([{ task: "Büro" }, { task: "東京" }]);
  await worker.shutdown();

  const pool = poolWith("password", url) as PgPool & { end(): Promise<void> };
  const { rows } = await pool.query("select name from kron.queue_counts order by name").finally(() => pool.end());
  equal(rows, [{ name: "Büro" }, { name: "\\u6771\\u4eac" }]);
});

test("a script exits by itself, and its job is picked up while the leader's app is blocked", async () => {
  const worker = stores.createFactory()();
  await worker.start();
  const script = `import { Kron } from "kron-scheduler";
    const create = () => new Kron({ store: process.argv[1], role: "producer" });
    await create().enqueue("note");

    const observer = create();
    await observer.start();
    while ((await observer.queues()).length === 0);
    await observer.shutdown();`;

  const args = ["--input-type=module", "-e", script, `${stores.url}?kron_schema=${stores.schema}`];
  execFileSync(process.execPath, args, { cwd: repositoryPath("."), timeout: 60_000 });
  await worker.shutdown();
});

test.run();
