/** No call overtakes a committed row, even after a restore, with a wrong clock, or under more load than Kron can take. */

import { equal, is, ok } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { parseKronOptions } from "../../src/config/kron-options.ts";
import { type Registration, taskOf } from "../../src/engine/commands/registration.ts";
import { Recurrences } from "../../src/engine/scheduling/recurrences.ts";
import { OutboxReader } from "../../src/host/outbox/outbox-reader.ts";
import type { Kron, KronOptions } from "../../src/index.ts";
import { systemZones } from "../../src/system/zone-source.ts";
import { codeOf, createKron } from "../support/runtimes.ts";
import { skewedClock } from "../support/skewed-clock.ts";
import { suite } from "../support/suite.ts";
import { Stores } from "./stores.ts";

const test = suite("outbox faults");
test.skipRest(postgresMissing);
const stores = new Stores(test);

const hourMs = 3_600_000;
const note = "x".repeat(2_048);
const range = (length: number): number[] => Array.from({ length }, (_, index) => index);
const sql = (text: string) => stores.server.sql(text.replaceAll("kron.", `${stores.schema}.`));
const addStep = (kron: Pick<Kron, "enqueue">, step: number) =>
  kron.enqueue("step", { step, at: new Date(), note }, { group: "order" });

function create(options: KronOptions = {}): Kron {
  return createKron({ dataDir: undefined, store: { url: stores.url, schema: stores.schema, lease: "1h" }, ...options });
}

/** Runs the steps that have been enqueued, and returns them in the order that they ran. */
async function runSteps(worker: Kron): Promise<number[]> {
  const steps: number[] = [];
  worker.task<{ step: number }>("step", { queue: "steps" }, ({ payload }) => void steps.push(payload.step));
  await worker.queue("steps").resume();
  await until(async () => (await worker.jobs.count("task:step scheduled waiting running")) === 0, "the steps have run");
  return steps;
}

/** Starts a worker whose steps wait for `runSteps`, so that their order depends on what's in the log. */
async function startWorker(options: KronOptions = {}): Promise<Kron> {
  const worker = create(options);
  worker.queue("steps", { ordered: true });
  worker.task("step", { queue: "steps" }, () => undefined);
  await worker.start({ setup: () => worker.queue("steps").pause() });
  return worker;
}

/** Keeps the outbox from ever emptying, however fast the machine is: each row that Kron deletes is inserted again. */
async function flood(rowCount: number): Promise<AsyncDisposable> {
  await sql(`
    create table kron.flooding as select;
    create function kron.refill() returns trigger language plpgsql as
      'begin insert into kron.outbox (job) select old.job from kron.flooding; return null; end';
    create trigger refill after delete on kron.outbox
      for each row when (old.job ->> 'task' = 'flood') execute function kron.refill();
    insert into kron.outbox (job)
      select '{"task": "flood", "payload": "${note}"}' from generate_series(1, ${rowCount})`);
  return { [Symbol.asyncDispose]: async () => void (await sql("delete from kron.flooding")) };
}

/** Creates a store's reader whose engine is `take`, so that a test can act between two pages. */
function createReader(take: (task: unknown) => Promise<void>): OutboxReader {
  const engine = { enqueue: ([job]: Registration[]) => take(job && taskOf(job.definition)) };
  return new OutboxReader({
    schema: stores.schema,
    settings: parseKronOptions({ store: stores.url, logger: false }),
    recurrences: new Recurrences(systemZones()),
    connect: async () => stores.pool,
    call: (request) => request(engine as never),
    isPrimaryPoller: () => true,
  });
}

test("rows that come back with a restore run once, ahead of the calls made after it", async () => {
  stores.createFactory();
  await using web = create({ role: "producer" });
  await (await startWorker()).shutdown();
  for (const step of range(3)) await addStep(web, step);
  await web.enqueue("remind", null, { id: "reminder", after: "1h" });
  const dump = await stores.server.dump(stores.schema);

  await using worker = await startWorker();
  await addStep(web, -1);
  await worker.jobs.cancel("reminder");
  await stores.server.restore(stores.schema, dump);

  // This row has the same ID as the one that was lost.
  await addStep(web, 3);
  const [{ changed }] = await Promise.all([worker.jobs.cancel("reminder"), addStep(worker, 4)]);
  is(changed, true);
  equal(await runSteps(worker), range(5));
});

// A store only corrects the larger of these.
for (const aheadMs of [hourMs, -hourMs, 450, -450]) {
  test(`both routes stay in order when a leader's clock is off by ${aheadMs} ms, and its successor's the other way`, async () => {
    stores.createFactory();
    await using web = create({ role: "producer", clock: skewedClock(-aheadMs) });
    await using first = await startWorker({ clock: skewedClock(aheadMs) });
    await using second = await startWorker({ clock: skewedClock(-aheadMs) });

    let count = 0;
    for (const kron of [web, first, web, second, web, web, first]) await addStep(kron, count++);
    await first.shutdown();
    for (const kron of [web, second, web, web, second]) await addStep(kron, count++);

    equal(await runSteps(second), range(count));
  });

  test(`a row's delay and deadline count from its insert when the leader's clock is off by ${aheadMs} ms`, async () => {
    stores.createFactory();
    await using web = create({ role: "producer" });
    const jobs = {
      due: { after: "10m" },
      early: { after: "30m" },
      stale: { expireAfter: "10m" },
      fresh: { expireAfter: "30m" },
    } as const;
    for (const [id, options] of Object.entries(jobs)) await web.enqueue("send", null, { id, ...options });
    await sql("update kron.outbox set created_at = created_at - interval '20 minutes'");

    await using worker = create({ clock: skewedClock(aheadMs) });
    worker.task("send", () => undefined);
    await worker.start();

    for (const id of ["due", "stale", "fresh"]) await worker.jobs.finished(id);
    const states = await Promise.all(Object.keys(jobs).map(async (id) => (await worker.jobs.get(id))?.state));
    equal(states, ["completed", "scheduled", "missed", "completed"]);
  });
}

test("a long transaction holds up no call under load, and its row isn't overtaken once it commits", async () => {
  stores.createFactory();
  await using worker = await startWorker();
  await using web = create({ role: "producer" });
  await addStep(web, 0);
  await using _ = await flood(300);

  await stores.pool.transaction(async (query) => {
    await query("set local idle_in_transaction_session_timeout = 0");
    // Its row has a lower ID and an earlier time than the many that are taken in before it.
    const transaction = web.within((statement) => query(statement));
    await addStep(transaction, 1);
    await transaction.enqueue("remind", null, { id: "reminder", after: "1h" });

    for (const id of range(3).map(String)) {
      await web.enqueue("remind", null, { id, after: "1h" });
      is((await worker.jobs.cancel(id)).changed, true);
    }
    is(await codeOf(() => worker.jobs.cancel("reminder")), "KRON_JOB_NOT_FOUND");
  });

  const [{ changed }] = await Promise.all([worker.jobs.cancel("reminder"), addStep(worker, 2)]);
  is(changed, true);
  equal(await runSteps(worker), range(3));
});

test("a lock on the outbox doesn't stall the log, even while calls wait for results", async () => {
  await using worker = stores.createFactory()();
  let runCount = 0;
  worker.task("count", () => {
    runCount += 1;
  });
  await worker.start();
  await (await worker.enqueue("count")).result();

  const results: Promise<unknown>[] = [];
  const enqueueAll = async (): Promise<void> => {
    for (const _ of range(20)) results.push((await worker.enqueue("count")).result());
  };
  // A blocked write would time out and be retried, so the jobs would run in the end.
  const blockedWrites = "select from pg_stat_activity where wait_event = 'relation' and query like 'insert%'";
  let isWriteBlocked = false;

  await stores.pool.transaction(async (query) => {
    // `vacuum full` and `alter table` take the same lock.
    await query(`lock table ${stores.schema}.outbox`);
    results.push(enqueueAll());
    await until(async () => {
      isWriteBlocked = (await stores.pool.query(blockedWrites)).rows.length > 0;
      return isWriteBlocked || runCount === 21;
    }, "the jobs have run while the outbox is locked");
  });

  await Promise.all(results);
  is(isWriteBlocked, false);
});

test("a cancel, an ordered job, and a shutdown get through an outbox that never empties", async () => {
  stores.createFactory();
  await using worker = await startWorker();
  await using web = create({ role: "producer" });
  await using other = create({ role: "producer" });
  await other.start();
  await addStep(web, 0);
  await using _ = await flood(1_000);

  await web.enqueue("remind", null, { id: "reminder", after: "1h" });
  await addStep(web, 1);
  const [{ changed }] = await Promise.all([other.jobs.cancel("reminder"), addStep(worker, 2)]);
  is(changed, true);
  equal(await runSteps(worker), range(3));

  await worker.shutdown();
  is(await sql("select count(*) from kron.outbox"), "1000");
});

test("under overload, a call waits for the rows before it, even one that committed late, but not for later ones", async () => {
  stores.createFactory();
  await using web = create({ role: "producer" });
  await web.enqueue("flood");
  const late = await stores.pool.query(`select nextval(pg_get_serial_sequence('${stores.schema}.outbox', 'id')) as id`);
  const rowCount = 2_000;
  await using _ = await flood(rowCount);

  const tasks: unknown[] = [];
  let flushed: Promise<readonly unknown[]> | undefined;
  const reader = createReader(async (task) => {
    if (tasks.push(task) > 1) return;

    // The reader is on its first page, and already past this ID.
    await sql(
      `insert into kron.outbox (id, job) overriding system value values (${late.rows[0]?.id}, '{"task": "late"}')`,
    );
    flushed = reader.flush().then(() => [...tasks]);
  });
  await reader.flush();
  const taken = (await flushed) ?? [];
  await reader.stop();

  ok(taken.includes("late"));
  ok(taken.length > rowCount && taken.length < 1.5 * rowCount, `${taken.length} rows`);
});

test("once an overload has filled the backlog, a cancel and a clear get through, and nothing is reordered", async () => {
  stores.createFactory();
  await using worker = await startWorker({ maxBacklog: 100 * note.length });
  await using web = create({ role: "producer" });
  await web.start();
  await web.enqueue("remind", null, { id: "taken", after: "1h" });

  {
    await using _ = await flood(250);
    await web.enqueue("remind", null, { id: "stuck", after: "1h" });
    await addStep(web, 0);

    is((await web.jobs.cancel("taken")).changed, true);
    is(await codeOf(() => web.jobs.cancel("stuck")), "KRON_BACKLOG_FULL");
    is(await codeOf(() => addStep(worker, -1)), "KRON_BACKLOG_FULL");

    // There's room now, but the rows come first.
    ok((await web.queue("flood").clear()).changedCount > 0);
    is(await codeOf(() => addStep(worker, -1)), "KRON_BACKLOG_FULL");
  }

  worker.task("flood", () => undefined);
  await until(async () => (await codeOf(() => addStep(worker, 1))) === "none", "the intake has caught up");
  is((await web.jobs.cancel("stuck")).changed, true);
  equal(await runSteps(worker), range(2));
});

test("once a full backlog has room, a direct call still waits for the rest of the rows", async () => {
  stores.createFactory();
  await using worker = await startWorker({ maxBacklog: 1_000_000 });
  await using web = create({ role: "producer" });
  const large = "x".repeat(200_000);
  while ((await codeOf(() => worker.enqueue("ballast", large))) === "none");

  await web.enqueue("large", large);
  await sql(`insert into kron.outbox (job) select '{"task": "small"}' from generate_series(1, 1000)`);
  await addStep(web, 0);
  await worker.queue("ballast").clear();

  while ((await codeOf(() => addStep(worker, 1))) === "KRON_BACKLOG_FULL");
  is((await stores.pool.query(`select from ${stores.schema}.outbox`)).rows.length, 0);
  equal(await runSteps(worker), range(2));
});

test.run();
