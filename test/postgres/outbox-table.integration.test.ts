/** What the outbox's statements make of unusual rows. */

import { equal, is, ok } from "uvu/assert";
import { postgresMissing } from "../../scripts/harness/postgres-server.ts";
import type { Database } from "../../src/postgres/database.ts";
import { drainOutbox, readOutboxFacts } from "../../src/postgres/tables/outbox-table.ts";
import { createOutbox } from "../../src/postgres/tables/schema.ts";
import { systemClock } from "../../src/system/system.ts";
import { codeOf } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";
import { Stores } from "./stores.ts";

const test = suite("outbox table");
test.skipRest(postgresMissing);
const stores = new Stores(test);

const createTable = (schema: string) => createOutbox(stores.pool, { schema, mayShareSchema: true }, systemClock());

test("a row whose count is missing or impossible counts as one job", async () => {
  await createTable("counts");
  const counted: number[] = [];

  for (const count of [undefined, 0, 10_001, -1, 2, 10_000]) {
    await stores.pool.query("truncate counts.outbox");
    await stores.pool.query("insert into counts.outbox (job) values ($1)", [JSON.stringify({ count, jobs: [] })]);
    counted.push((await readOutboxFacts(stores.pool, "counts")).waiting);
  }
  equal(counted, [1, 1, 1, 1, 2, 10_000]);
});

test("reading a page doesn't load the large rows behind it", async () => {
  const rowCount = 20;
  await createTable("large");
  await stores.pool.query(`alter table large.outbox alter job set storage external;
    insert into large.outbox (job) select to_json(repeat('a', 1100000)) from generate_series(1, ${rowCount})`);

  // Loading a large value scans its TOAST table's index once.
  const countLoads = `select pg_stat_get_xact_numscans(indexrelid) as count from pg_index
    where indrelid = (select reltoastrelid from pg_class where oid = 'large.outbox'::regclass)`;
  let loadCount = 0;
  const transactionFrom: Database["transactionFrom"] = (statements, work) =>
    stores.pool.transactionFrom([`create temp table earlier as ${countLoads}`, ...statements], async (query, page) => {
      const { rows } = await query(`select (${countLoads}) - count as count from earlier`);
      loadCount = Number(rows[0]?.count);
      return work(query, page);
    });

  await drainOutbox({ transactionFrom } as Database, "large", async (rows) => rows.map(() => "later"));
  ok(loadCount > 0 && loadCount < rowCount, `${loadCount} loads`);
});

test("a store that can't read its outbox doesn't say that a job is missing", async () => {
  await using worker = stores.createFactory()();
  await worker.start();
  await worker.enqueue("note", null, { id: "taken" });

  const table = `${stores.schema}.outbox`;
  await stores.pool.query(`insert into ${table} (job) values ('{"task": "note", "id": "waiting"}');
    alter table ${table} rename job to hidden`);

  is(await codeOf(() => worker.jobs.cancel("waiting")), "KRON_STORE_FAILED");
  is((await worker.jobs.cancel("taken")).changed, true);
});

test.run();
