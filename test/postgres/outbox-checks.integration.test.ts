/** What it costs a store's leader to find out that its outbox is empty, and that the shortcuts never miss a row. */

import { equal, is, ok } from "uvu/assert";
import { postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { quiet } from "../../scripts/harness/quiet.ts";
import { parseKronOptions } from "../../src/config/kron-options.ts";
import { Recurrences } from "../../src/engine/scheduling/recurrences.ts";
import { OutboxBarrier } from "../../src/host/outbox/outbox-barrier.ts";
import { OutboxReader } from "../../src/host/outbox/outbox-reader.ts";
import type { OutboxCalls } from "../../src/host/outbox/take-page.ts";
import { Database } from "../../src/postgres/database.ts";
import { LogTable } from "../../src/postgres/tables/log-table.ts";
import { hasWaitingRows } from "../../src/postgres/tables/outbox-table.ts";
import { createOutbox } from "../../src/postgres/tables/schema.ts";
import { atEndOfTurn, systemClock } from "../../src/system/system.ts";
import { systemZones } from "../../src/system/zone-source.ts";
import { suite } from "../support/suite.ts";
import { type Fault, faultyLogTable, freshLogTable } from "./log-tables.ts";
import { Stores } from "./stores.ts";

const test = suite("outbox checks");
const stores = new Stores(test);

test.skipRest(postgresMissing);

/** Opens a leader's log and its reader, which isn't started, so only calls make it look at the table. */
async function openLeader(wrap: (direct: LogTable) => LogTable) {
  const direct = await freshLogTable(stores.server);
  const { schema } = direct;
  await createOutbox(direct.database, { schema, mayShareSchema: true }, systemClock());
  const term = await direct.acquire();
  ok(term);

  const table = wrap(direct);
  const takenIds: string[] = [];
  const enqueue: OutboxCalls["enqueue"] = async (jobs) => {
    takenIds.push(...jobs.map(({ id }) => id));
    return jobs.map(({ id }) => ({ id, action: "created" }));
  };
  const reader = new OutboxReader({
    schema,
    settings: parseKronOptions({ store: { url: stores.url, schema }, logger: quiet }),
    recurrences: new Recurrences(systemZones()),
    connect: async () => table.database,
    call: (request) => request({ enqueue } as OutboxCalls),
    isPrimaryPoller: () => true,
    checkInAppend: () => table.checkOutboxInAppend(),
  });
  const barrier = new OutboxBarrier(reader);

  let { seq } = term;
  const append = () => table.append(seq, ++seq, term.epoch, Uint8Array.of(1));
  return {
    table,
    append,
    /** As the log does with a proposal. */
    appendAtEndOfTurn: () => new Promise<void>((resolve) => atEndOfTurn(resolve)).then(append),
    /** Resolves to the jobs that had been taken in when the wait began. */
    waitForResult: () => barrier.run("result", async () => [...takenIds]),
    insertRow: (id: string) =>
      stores.pool.query(`insert into ${schema}.outbox (job) values ($1)`, [JSON.stringify({ task: "note", id })]),
    async [Symbol.asyncDispose]() {
      await table.database.close();
      await direct.database.close();
    },
  };
}

/** Adds the first word of each statement to `verbs`. */
function recordInto(verbs: string[], chooseFault = (): Fault => "none") {
  return (direct: LogTable) =>
    faultyLogTable(direct, (sql) => {
      verbs.push(sql.split(" ")[0] ?? "");
      return chooseFault();
    });
}

const overOneConnection = ({ schema, leaseMs }: LogTable) =>
  new LogTable(Database.open(stores.url, 1), schema, leaseMs);

/** Counts the executions of the prepared statements that mention the outbox. */
async function countPreparedChecks({ database }: LogTable): Promise<number> {
  const { rows } = await database.query(
    "select sum(generic_plans + custom_plans) as count from pg_prepared_statements where statement ~ '.outbox '",
  );
  return Number(rows[0]?.count);
}

test("waits for results share the statement of a write in the same turn, or else make one query", async () => {
  const verbs: string[] = [];
  await using leader = await openLeader(recordInto(verbs));

  const results = await Promise.all([leader.waitForResult(), leader.appendAtEndOfTurn(), leader.waitForResult()]);
  equal([results, verbs.splice(0)], [[[], true, []], ["insert"]]);

  await Promise.all([leader.waitForResult(), leader.waitForResult()]);
  equal(verbs, ["select"]);
});

test("a wait that shares a write doesn't overtake a committed row", async () => {
  await using leader = await openLeader(recordInto([]));
  await leader.insertRow("a");

  equal(await Promise.all([leader.waitForResult(), leader.appendAtEndOfTurn()]), [["a"], true]);
});

test("a wait doesn't trust a write that began before it", async () => {
  const verbs: string[] = [];
  await using leader = await openLeader(recordInto(verbs));

  await Promise.all([leader.waitForResult(), leader.append(), leader.waitForResult()]);

  equal(verbs, ["insert", "select"]);
});

test("a wait makes its own query if the write's response is lost, and the write isn't resent", async () => {
  const verbs: string[] = [];
  await using leader = await openLeader(recordInto(verbs, () => (verbs.length === 1 ? "lost" : "none")));

  const results = await Promise.all([leader.waitForResult(), leader.append().catch(({ code }) => code)]);

  equal(results, [[], "ECONNRESET"]);
  equal(verbs, ["insert", "select"]);
});

test("a write succeeds even if the outbox that it was to check has been dropped", async () => {
  await using leader = await openLeader(overOneConnection);
  await stores.pool.query(`drop table ${leader.table.schema}.outbox`);

  equal(await Promise.all([leader.table.checkOutboxInAppend(), leader.append()]), ["unknown", true]);
});

test("no check uses a cached plan once the table has had a row", async () => {
  await using leader = await openLeader(overOneConnection);
  const checkBothWays = async (): Promise<void> => {
    await Promise.all([leader.waitForResult(), leader.appendAtEndOfTurn()]);
    await leader.waitForResult();
  };
  // A term's first appends aren't prepared.
  for (let count = 0; count < 100; count++) await leader.append();

  await checkBothWays();
  is(await countPreparedChecks(leader.table), 2);

  await leader.insertRow("a");
  equal(await leader.waitForResult(), ["a"]);
  const countBefore = await countPreparedChecks(leader.table);
  await checkBothWays();
  is(await countPreparedChecks(leader.table), countBefore);
});

test("a prepared check is repeated if its connection turns out to be broken", async () => {
  await using leader = await openLeader(overOneConnection);
  const { database, schema } = leader.table;
  const { rows } = await database.query("select pg_backend_pid() as pid");

  // This blocks the event loop, so the pool doesn't notice.
  stores.server.sqlSync(`select pg_terminate_backend(${rows[0]?.pid}, 10000)`);

  is(await hasWaitingRows(database, schema, { isUnused: true }), false);
});

test.run();
