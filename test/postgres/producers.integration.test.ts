/** Processes with `role: "producer"`, and what operators can see and do with SQL. */

import { deepStrictEqual } from "node:assert";
import { execFileSync } from "node:child_process";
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

  is((await note.enqueue(sentValue)).action, "queued");
  is((await script.tenant("acme").enqueue("note", 0, { id: "later", after: "1h" })).id, "later");
  is(await codeOf(() => note.enqueue(0, { after: "soon" as never })), "KRON_DURATION_INVALID");
  is(await codeOf(() => script.queues()), "KRON_NOT_STARTED");
  is(await codeOf(() => script.schedule("nightly", { task: "note", cron: "0 2 * * *" })), "KRON_NOT_STARTED");
  for (const number of numbers) void note.enqueue(number);
  await script.shutdown();

  const payloads = await startWithTask(worker);
  await until(() => payloads.length > numbers.length, "every job has run");
  equal(payloads.slice(1), numbers);
  deepStrictEqual(payloads[0], receivedValue);
  is((await worker.tenant("acme").jobs.get("later"))?.state, "scheduled");
  await worker.shutdown();
});

test("a producer outlives its workers without leading or running a job, and its calls stay in order", async () => {
  const createWorker = stores.createFactory();
  const producer = createProducer();
  const taken = await startWithTask(producer);

  for (const id of ["before any worker", "between workers"]) {
    is((await producer.enqueue("note", "old", { id, after: "1h", unique: "waiting" })).action, "queued");
    const cleared = producer.queue("note").clear();
    const job = producer.enqueue("note", "new", { id });

    const worker = createWorker();
    const payloads = await startWithTask(worker);
    is((await cleared).changedCount, 1);
    is((await job).action, "created");
    await (await job).result();
    equal([payloads, taken], [["new"], []]);

    const disconnected = new Promise((resolve) => producer.once("warning", resolve));
    await worker.shutdown();
    await disconnected;
  }

  await producer.shutdown();
  is(await codeOf(() => producer.enqueue("note")), "KRON_STOPPED");
});

test("a failed insert says whether the job may have been stored", async () => {
  stores.createFactory();
  let failing = "insert";
  const query: PgPool["query"] = async (text) => {
    if (text.startsWith(failing)) throw new Error("Connection lost");
    return { rows: [], rowCount: 0 };
  };
  const pool: PgPool = {
    query: (text, values) => stores.pool.query(text, values),
    connect: async () => ({ query, release: () => undefined }),
  };
  const [healthy, flaky] = [createProducer(), createProducer({ store: { pool, schema: stores.schema } })];
  await healthy.enqueue("note");

  is(await codeOf(() => flaky.enqueue("note")), "KRON_STORE_FAILED");
  failing = "commit";
  is(await codeOf(() => flaky.enqueue("note")), "KRON_OUTCOME_UNKNOWN");
  await Promise.all([healthy.shutdown(), flaky.shutdown()]);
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
