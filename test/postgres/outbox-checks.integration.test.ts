/** What it costs a store's leader to find out that its outbox is empty, and that the shortcut never misses a row. */

import { equal, is } from "uvu/assert";
import { postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { quiet } from "../../scripts/harness/quiet.ts";
import { parseKronOptions } from "../../src/config/kron-options.ts";
import { Recurrences } from "../../src/engine/scheduling/recurrences.ts";
import { OutboxBarrier } from "../../src/host/outbox/outbox-barrier.ts";
import { OutboxReader } from "../../src/host/outbox/outbox-reader.ts";
import type { OutboxCalls } from "../../src/host/outbox/take-page.ts";
import { Database } from "../../src/postgres/database.ts";
import { hasWaitingRows } from "../../src/postgres/tables/outbox-table.ts";
import { createOutbox } from "../../src/postgres/tables/schema.ts";
import { systemClock } from "../../src/system/system.ts";
import { systemZones } from "../../src/system/zone-source.ts";
import { suite } from "../support/suite.ts";
import { freshLogTable } from "./log-tables.ts";
import { Stores } from "./stores.ts";

const test = suite("outbox checks");
const stores = new Stores(test);

test.skipRest(postgresMissing);

/** Opens a store's reader on one connection. It isn't started, so only calls make it look at the table. */
async function openReader() {
  const { schema, database: admin } = await freshLogTable(stores.server);
  await createOutbox(admin, { schema, mayShareSchema: true }, systemClock());
  await admin.close();

  const database = Database.open(stores.url, 1);
  const takenIds: string[] = [];
  const enqueue: OutboxCalls["enqueue"] = async (jobs) => {
    takenIds.push(...jobs.map(({ id }) => id));
    return jobs.map(({ id }) => ({ id, action: "created" }));
  };
  const reader = new OutboxReader({
    schema,
    settings: parseKronOptions({ store: { url: stores.url, schema }, logger: quiet }),
    recurrences: new Recurrences(systemZones()),
    connect: async () => database,
    call: (request) => request({ enqueue } as OutboxCalls),
    isPrimaryPoller: () => true,
  });
  const barrier = new OutboxBarrier(reader);

  return {
    schema,
    database,
    /** Resolves to the jobs that had been taken in when the wait began. */
    waitForResult: () => barrier.run("result", async () => [...takenIds]),
    insertRow: (id: string) =>
      stores.pool.query(`insert into ${schema}.outbox (job) values ($1)`, [JSON.stringify({ task: "note", id })]),
    [Symbol.asyncDispose]: () => database.close(),
  };
}

/** Counts the executions of the prepared statements that mention the outbox. */
async function countPreparedChecks(database: Database): Promise<number> {
  const { rows } = await database.query(
    "select sum(generic_plans + custom_plans) as count from pg_prepared_statements where statement ~ '.outbox '",
  );
  return Number(rows[0]?.count);
}

test("a prepared check sees the first row, and no later check uses its cached plan", async () => {
  await using reader = await openReader();
  equal(await reader.waitForResult(), []);
  is(await countPreparedChecks(reader.database), 1);

  await reader.insertRow("a");
  equal(await reader.waitForResult(), ["a"]);
  const countBefore = await countPreparedChecks(reader.database);
  await reader.waitForResult();
  is(await countPreparedChecks(reader.database), countBefore);
});

test("a prepared check is repeated if its connection turns out to be broken", async () => {
  await using reader = await openReader();
  const { database, schema } = reader;
  const { rows } = await database.query("select pg_backend_pid() as pid");

  // This blocks the event loop, so the pool doesn't notice.
  stores.server.sqlSync(`select pg_terminate_backend(${rows[0]?.pid}, 10000)`);

  is(await hasWaitingRows(database, schema, { isUnused: true }), false);
});

test.run();
