/**
 * Kron has to tolerate database and driver settings that were chosen for the app, and outside changes to its tables.
 */

import { createRequire } from "node:module";
import { is, match } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { quiet } from "../../scripts/harness/quiet.ts";
import type { Kron, KronError, StoreOptions } from "../../src/index.ts";
import type { PgPool } from "../../src/ports.ts";
import { Database } from "../../src/postgres/database.ts";
import { drainOutbox, insertIntoOutbox } from "../../src/postgres/tables/outbox-table.ts";
import { createOutbox } from "../../src/postgres/tables/schema.ts";
import { systemClock } from "../../src/system/system.ts";
import { codeOf, createKron } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";
import { Stores } from "./stores.ts";

const test = suite("postgres settings");
const stores = new Stores(test);
const payload = "東\\é";

/** Creates a database with `settings` as its session defaults, and returns its URL. */
async function databaseWith(name: string, ...settings: readonly string[]): Promise<string> {
  await stores.pool.query(`create database ${name}`);
  for (const setting of settings) await stores.pool.query(`alter database ${name} set ${setting}`);
  return stores.url.replace(/postgres$/, name);
}

function node(store: StoreOptions): Kron {
  const kron = createKron({ dataDir: undefined, store: { lease: "1h", ...store } });
  kron.task("echo", (run) => run.payload);
  return kron;
}

/** Runs jobs, then checks that a new leader can read them back from the snapshot, the history table and the log. */
async function exerciseStore(store: StoreOptions, application: Database): Promise<void> {
  const [first, second] = [node(store), node(store)];
  for (const kron of [first, second]) await kron.start();
  await application.transaction((query) => second.within({ query }).enqueue("echo", payload, { id: "copied" }));
  await second.jobs.finished("copied");
  await first.checkpoint();
  await (await second.enqueue("echo", payload, { id: "logged" })).finished();
  await first.checkpoint();
  await (await second.enqueue("echo", payload, { id: "last" })).finished();
  for (const kron of [second, first]) await kron.shutdown();
  const next = node(store);
  await next.start();
  for (const id of ["copied", "logged", "last"]) is((await next.jobs.history(id))[0]?.result, payload);
  await next.shutdown();
}

test.skipRest(postgresMissing);

test("works with nondefault output formats, an empty search path, and a publication for all tables", async () => {
  const formats = ["bytea_output = escape", "datestyle = German", "standard_conforming_strings = off"];
  const url = await databaseWith("formats", ...formats, "search_path = ''");
  const application = Database.open(url);
  await application.query("create publication everything for all tables");
  await exerciseStore({ url }, application);
  await application.close();
});

test("works with minimal work_mem and no temp files", async () => {
  const url = await databaseWith("small", "work_mem = '64kB'", "temp_file_limit = 0");
  const application = Database.open(url);
  await exerciseStore({ url }, application);
  await application.close();
});

test("start() waits out a connection limit, and reports that rather than a bad address", async () => {
  await stores.pool.query("create role limited login connection limit 0");
  await stores.pool.query("create database limited owner limited");
  const url = stores.url.replace("postgres@", "limited@").replace(/postgres$/, "limited");
  const warnings: { readonly err?: KronError }[] = [];
  const logger = { ...quiet, warn: (fields: object) => void warnings.push(fields) };
  const kron = createKron({ dataDir: undefined, store: url, logger });

  const started = kron.start();
  const { message, hint } = await until(() => warnings[0]?.err, "a warning");
  match(message, /has reached a limit: too many connections for role/);
  match(String(hint), /^Raise the limit/);

  await stores.pool.query("alter role limited connection limit -1");
  await started;
  is(kron.state, "running");
  await kron.shutdown();
});

test("drains the outbox during concurrent inserts when the default isolation level is serializable", async () => {
  const database = Database.open(await databaseWith("strict", "default_transaction_isolation = serializable"));
  await createOutbox(database, { schema: "kron", mayShareSchema: false }, systemClock());
  const insert = insertIntoOutbox("kron", ["{}"]);
  await database.query(insert);
  const count = await drainOutbox(database, "kron", async (jobs) => {
    await database.query(`with seen as (select count(*) from kron.outbox) ${insert} returning (table seen)`);
    return jobs.map(() => "taken");
  });
  is(count, 1);
  await database.close();
});

test("a write keeps waiting for a locked table after lock_timeout", async () => {
  const url = await databaseWith("impatient", "lock_timeout = 20");
  const [kron, admin] = [node({ url }), Database.open(url)];
  await kron.start();
  const tries = new Set<unknown>();
  const waiting = "select query_start::text from pg_stat_activity where wait_event = 'relation'";
  let outcome: string | undefined;
  await admin.transaction(async (query) => {
    await query("set local lock_timeout = 0");
    await query("lock table kron.log in share mode");
    void kron.enqueue("echo").then(
      ({ isDuplicate }) => (outcome = isDuplicate ? "duplicate" : "created"),
      ({ code }) => (outcome = code),
    );
    await until(async () => {
      for (const row of (await stores.pool.query(waiting)).rows) tries.add(row.query_start);
      return tries.size > 2 || outcome !== undefined;
    }, "the write is retried");
  });
  await until(() => outcome !== undefined, "the call has settled");
  is(outcome, "created");
  await Promise.all([kron.shutdown(), admin.close()]);
});

test("reads and transactions retry on a new connection if the server has just closed an idle one", async () => {
  const database = Database.open(await databaseWith("idle"), 1);
  const reads = [() => database.query("select 1"), () => database.transaction((query) => query("select 1"))];
  for (const read of reads) {
    await database.query("set idle_session_timeout = 20");
    // Block this thread until the server closes the connection, so the pool can't notice.
    const waitForDisconnect =
      "loop perform pg_stat_clear_snapshot(); exit when not exists (select from pg_stat_activity where datname = 'idle'); end loop";
    stores.server.sqlSync(`do 'begin ${waitForDisconnect.replaceAll("'", "''")}; end'`);
    is((await read()).rowCount, 1);
  }
  await database.close();
});

test("works regardless of the app's pg type parsers", async () => {
  const { Pool } = createRequire(import.meta.url)("pg") as { Pool: new (options: object) => PgPool };
  const url = await databaseWith("typed");
  const application = Database.open(url);
  const types = { getTypeParser: () => (text: string) => ({ text }) };
  await exerciseStore({ pool: new Pool({ connectionString: url, types, binary: true }) }, application);
  await application.close();
});

test("treats empty tables, as from a schema-only dump, as a new store", async () => {
  const url = await databaseWith("emptied");
  const application = Database.open(url);
  await exerciseStore({ url }, application);
  await application.query("truncate kron.store");
  is(await codeOf(() => node({ url }).start()), "KRON_JOURNAL_CORRUPT");
  await application.query("truncate kron.head, kron.log, kron.snapshot, kron.history, kron.witness");
  await exerciseStore({ url }, application);
  await application.close();
});

test("start() points to row-level security when it hides the store's rows", async () => {
  const url = await databaseWith("hidden");
  const admin = Database.open(url);
  await exerciseStore({ url }, admin);
  await admin.query("create role app login in role pg_read_all_data, pg_write_all_data");
  await admin.query("alter table kron.store enable row level security");
  const started = node({ url: url.replace("postgres@", "app@") }).start();
  const { code, hint } = (await started.catch((error) => error)) as KronError;
  is(code, "KRON_STORE_FAILED");
  match(String(hint), /row-level security/);
  await admin.close();
});

test.run();
