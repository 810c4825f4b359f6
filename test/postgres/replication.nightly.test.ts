/**
 * A commit becomes visible when its wait for a synchronous standby is cut short, although no standby has it. Nothing may
 * be acknowledged on that evidence.
 */

import { equal, is } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { postgresMissing } from "../../scripts/harness/postgres-server.ts";
import type { Kron, KronOptions } from "../../src/index.ts";
import type { PgPool } from "../../src/ports.ts";
import { codeOf, createKron } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";
import { freshLogTable } from "./log-tables.ts";
import { poolWith } from "./pools.ts";
import { Stores } from "./stores.ts";

const test = suite("postgres replication");
test.skipRest(postgresMissing);
const stores = new Stores(test);
const insertsJob = "^insert into .*outbox";

/** Lists the commits that are waiting for a standby, and whose session's latest statement matches `pattern`. */
async function listWaiting(pattern: string): Promise<Record<string, unknown>[]> {
  const text = "select pid, backend_xid from pg_stat_activity where wait_event = 'SyncRep' and query ~ $1";
  return [...(await stores.pool.query(text, [pattern])).rows];
}

/** Runs `work` while commits wait for a standby that doesn't exist. */
async function withoutStandby<Result>(work: () => Promise<Result>): Promise<Result> {
  const { server } = stores;
  await server.sql("create table if not exists probe ()");
  await server.sql("alter system set synchronous_standby_names = 'absent'; select pg_reload_conf()");

  let probe: Promise<unknown> | undefined;
  await until(async () => {
    probe ??= server.sql("insert into probe default values").finally(() => {
      probe = undefined;
    });
    return (await listWaiting("probe")).length > 0;
  }, "commits wait for a standby");

  try {
    return await work();
  } finally {
    await server.sql("alter system reset synchronous_standby_names; select pg_reload_conf()");
    await probe;
  }
}

/** Ends the next matching commit's wait, and returns its transaction ID. */
async function interrupt(how: string, pattern: string): Promise<unknown> {
  await until(async () => (await listWaiting(pattern)).length > 0, "a commit is waiting");
  const [{ pid, backend_xid: xid } = {}] = await listWaiting(pattern);
  await stores.pool.query(`select ${how}($1)`, [pid]);
  return xid;
}

/** Enqueues a job, and returns whether it was acknowledged while there was no standby. */
async function enqueueWithInterruptions(kron: Kron, how: string, pattern: string): Promise<boolean> {
  const { enqueued, wasAcknowledged } = await withoutStandby(async () => {
    let isAcknowledged = false;
    const enqueued = kron.enqueue("note").then(() => {
      isAcknowledged = true;
    });

    // Whatever Kron commits to make sure is interrupted too.
    for (let round = 0; round < 2 && !isAcknowledged; round += 1) {
      const xid = await interrupt(how, pattern);
      const isWaitingAgain = async () => (await listWaiting(pattern)).some((row) => row.backend_xid !== xid);
      await until(async () => isAcknowledged || (await isWaitingAgain()), "Kron has reacted");
    }
    return { enqueued, wasAcknowledged: isAcknowledged };
  });

  await enqueued;
  return wasAcknowledged;
}

/** A pool that Kron can't copy, and so has to use directly. */
function customPool(): PgPool {
  const pool = poolWith("stream", stores.url);
  Reflect.apply(Reflect.get(pool, "on"), pool, ["error", () => undefined]);
  Object.assign(Reflect.get(pool, "options"), { allowExitOnIdle: true });
  return { query: (text, values) => pool.query(text, values), connect: () => pool.connect() };
}

const connections: Readonly<Record<string, () => Extract<KronOptions["store"], object>>> = {
  "a URL": () => ({ url: stores.url }),
  "a custom pool": () => ({ pool: customPool() }),
  "a session that hides warnings": () => ({ url: `${stores.url}?options=-c%20client_min_messages%3Derror` }),
};

for (const [name, connect] of Object.entries(connections)) {
  const create = (role: KronOptions["role"]) => {
    stores.createFactory();
    return createKron({ dataDir: undefined, store: { ...connect(), schema: stores.schema, lease: "1h" }, role });
  };

  for (const how of ["pg_terminate_backend", "pg_cancel_backend"]) {
    test(`after ${how}, a leader with ${name} still waits for a standby`, async () => {
      const kron = create("worker");
      await kron.start();
      await kron.enqueue("note");

      const wasAcknowledged = await enqueueWithInterruptions(kron, how, `${stores.schema}"\\.log`);
      const count = await kron.jobs.count();
      await kron.shutdown();
      equal([wasAcknowledged, count], [false, 2]);
    });

    test(`after ${how}, a producer with ${name} still waits for a standby`, async () => {
      const producer = create("producer");
      await producer.enqueue("note");
      const wasAcknowledged = await enqueueWithInterruptions(producer, how, insertsJob);
      await producer.shutdown();

      const worker = createKron({ dataDir: undefined, store: { url: stores.url, schema: stores.schema } });
      await worker.start();
      const outbox = `select from ${stores.schema}.outbox`;
      await until(async () => (await stores.pool.query(outbox)).rows.length === 0, "the outbox is drained");
      const count = await worker.jobs.count();
      await worker.shutdown();
      equal([wasAcknowledged, count], [false, 2]);
    });
  }
}

test("a process doesn't lead, and so can't answer a resent call, until a standby has the log that it found", async () => {
  const table = await freshLogTable(stores.server);
  const [code] = await withoutStandby(() =>
    Promise.all([codeOf(() => table.acquire()), interrupt("pg_cancel_backend", "^with before")]),
  );
  await table.database.close();
  is(code, "KRON_STORE_FAILED");
});

for (const level of ["off", "local"]) {
  test(`a producer that never starts commits synchronously, even if synchronous_commit is ${level}`, async () => {
    stores.createFactory();
    const store = { url: `${stores.url}?options=-c%20synchronous_commit%3D${level}`, schema: stores.schema };
    const producer = createKron({ dataDir: undefined, store, role: "producer" });
    await producer.enqueue("note");

    const wasAcknowledged = await withoutStandby(async () => {
      let isAcknowledged = false;
      void producer.enqueue("note").then(() => {
        isAcknowledged = true;
      });
      await until(async () => isAcknowledged || (await listWaiting(insertsJob)).length > 0, "the insert is committing");
      return isAcknowledged;
    });
    await producer.shutdown();
    is(wasAcknowledged, false);
  });
}

test.run();
