/**
 * A role that can create objects in a schema on Kron's search path must not be able to make Kron call them. This plants
 * a rival for every function and operator that could be overloaded, and runs a workload that sends each of Kron's
 * statements. Nobody may execute the rivals, so a statement that resolves to one fails, even if it matches no rows.
 */

import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { equal, is } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { PostgresServer, postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { Database } from "../../src/postgres/database.ts";
import { HistoryTable } from "../../src/postgres/tables/history-table.ts";
import { LogTable } from "../../src/postgres/tables/log-table.ts";
import { hasWaitingRows } from "../../src/postgres/tables/outbox-table.ts";
import { hasRow } from "../../src/postgres/tables/read-log.ts";
import { RelayTables } from "../../src/postgres/tables/relay-tables.ts";
import { kron as command } from "../bin/command-line.ts";
import { search } from "../support/inspect.ts";
import { createKron, freshDirectory, noop } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("postgres name resolution");
test.skipRest(postgresMissing);

/**
 * Copies every built-in function into `public`, which the role searches first, so only a qualified call gets past them.
 * An operator is safe if a built-in matches its operand types exactly, so there's a rival for every other pair of types.
 * Writing to the catalogs is much faster than 100,000 DDL statements.
 */
const plantRivals = `
  create role app login;
  grant create on database postgres to app;
  alter role app set search_path = public, pg_catalog;

  create temp table functions as select * from pg_proc where pronamespace = 'pg_catalog'::regnamespace;
  update functions set oid = oid::int + 1000000, pronamespace = 'public'::regnamespace, proacl = '{postgres=X/postgres}';

  create temp table operators as
    with types as (
      select oid from pg_type where typnamespace = 'pg_catalog'::regnamespace and typtype = 'b' and (
        typcategory in ('B', 'D', 'N', 'S', 'T', 'Z') and typname !~ '^(reg|pg_)'
        or typname in ('regclass', 'json', 'jsonb', 'bytea', 'xid', 'pg_lsn', '_text', '_int4', '_int8'))
    ), missing as (
      select oprname, a.oid, b.oid from (select distinct oprname from pg_operator) names, types a, types b
      except select oprname, oprleft, oprright from pg_operator
    )
    select (2000000 + row_number() over ())::oid, name, 'public'::regnamespace::oid as namespace, 10::oid as owner,
      'b'::"char" as kind, false as merges, false as hashes, a, b, 'bool'::regtype::oid as result, 0::oid as commutator,
      0::oid as negator, ('booleq'::regproc::int + 1000000)::oid as code, 0::oid as restricts, 0::oid as joins
    from missing m (name, a, b);

  insert into pg_operator select * from operators;
  insert into pg_proc select * from functions;`;

test("no statement resolves to a function or operator outside pg_catalog", async () => {
  const server = await PostgresServer.start("fsync=off", "logging_collector=on", "log_filename=server.log");
  const logPath = join(await server.sql("show data_directory"), "log", "server.log");
  const url = server.url.replace("postgres@", "app@");
  await server.sql(plantRivals);

  // Kron retries or ignores some failures, so ask the server. Only a missing table or a lost race is expected.
  const listErrors = (): string[] =>
    (existsSync(logPath) ? (readFileSync(logPath, "utf8").match(/ERROR: .*(\n.*){0,3}/g) ?? []) : []).filter(
      (error) =>
        !/^ERROR: +(relation "\w+\.(store|outbox)" does not exist|.* already exists|duplicate key)/.test(error),
    );

  try {
    await runWorkload(server, url).finally(() => equal(listErrors(), []));
  } finally {
    await server.remove();
  }
});

async function runWorkload(server: PostgresServer, url: string): Promise<void> {
  const isTrue = async (condition: string) => (await server.sql(`select ${condition}`)) === "t";
  const create = (role: "worker" | "producer") => createKron({ dataDir: undefined, store: { url, lease: "4s" }, role });
  const [leader, follower, producer] = [create("worker"), create("worker"), create("producer")];
  const database = Database.open(url);

  try {
    await producer.enqueue("note", 1);
    for (const kron of [leader, follower]) {
      kron.task("note", noop);
      await kron.start();
    }
    await producer.start();

    await database.transaction((query) => follower.within((text: string) => query(text)).enqueue("note", 2));
    await server.sql(`insert into kron.outbox (job) values ('{"task": "note", "after": "soon"}')`);
    await until(() => isTrue("count(*) = 1 and count(error) = 1 from kron.outbox"), "the outbox is drained");
    for (const id of ["first", "second"]) {
      await (await producer.enqueue("note", 3, { id, tags: ["tag"] })).finished();
      await leader.checkpoint();
    }
    await until(() => isTrue("address like '%backend%' from kron.head"), "the leader has refreshed its presence");

    await leader.shutdown();
    await (await follower.enqueue("note", 4)).finished();
    await search(follower, { tags: ["tag"] });
    await follower.health();

    // These only run after a fault, or under load.
    const table = new LogTable(database, "kron", 4_000);
    const { epoch } = await table.head();
    await table.renew(epoch, 0);
    await table.findTermEnd(epoch);
    await hasRow(table, { position: 0, epoch: 0, seq: 0 });
    await hasWaitingRows(database, "kron");

    const relay = new RelayTables(database, "kron", epoch);
    await relay.remove([]);
    await relay.reclaim(0);

    // No leader has epoch 0, so these change nothing.
    const history = new HistoryTable(table, 0);
    await history.writePruneRecordJson("{}");
    for (const segment of await history.segments()) await history.drop(segment, 0);
  } finally {
    await Promise.all([producer.shutdown(), follower.shutdown(), leader.shutdown(), database.close()]);
  }

  const backup = freshDirectory();
  for (const line of ["store status", "doctor", "job history first", `backup ${backup}`])
    is(command([...line.split(" "), "--store", url]).exitCode, 0, line);
  is(command(["restore", backup, "--store", `${url}?kron_schema=restored`]).exitCode, 0);

  // These run with their caller's search path unless they set their own.
  const unpinned = `select proname from pg_proc where pronamespace = 'kron'::regnamespace
    and 'search_path=pg_catalog, pg_temp' = any(proconfig) is not true`;
  is(await server.sql(unpinned), "");
}

test.run();
