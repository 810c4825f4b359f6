/** Connections through the database, as plain streams. */

import { once } from "node:events";
import { buffer } from "node:stream/consumers";
import { equal, is, ok } from "uvu/assert";
import { until } from "../../../scripts/harness/deadline.ts";
import { postgresMissing } from "../../../scripts/harness/postgres-server.ts";
import { appLeaseMs } from "../../../src/core/state/worker-table.ts";
import type { Clock, PgPool } from "../../../src/ports.ts";
import { Database } from "../../../src/postgres/database.ts";
import { maxPollMs, openRelaySocket } from "../../../src/postgres/relay/relay.ts";
import { RelayServer } from "../../../src/postgres/relay/relay-server.ts";
import { type RelaySocket, windowBytes } from "../../../src/postgres/relay/relay-socket.ts";
import { RelayTables } from "../../../src/postgres/tables/relay-tables.ts";
import { migrate } from "../../../src/postgres/tables/schema.ts";
import { systemClock, systemRandom } from "../../../src/system/system.ts";
import { VirtualClock } from "../../../src/testing.ts";
import { Seeded, seedFromEnvironment } from "../../support/seeded.ts";
import { suite } from "../../support/suite.ts";
import { Stores } from "../stores.ts";

const test = suite("postgres relay");
const stores = new Stores(test);
const databases: Database[] = [];
const pieceBytes = 64 * 1024;
const pieces = Array.from({ length: (3 * windowBytes) / pieceBytes }, (_, index) => Buffer.alloc(pieceBytes, index));

async function connect(schema: string, target: string | PgPool = stores.url, clock: Clock = systemClock()) {
  await migrate(stores.pool, { schema, mayShareSchema: true }, { clock: systemClock(), random: systemRandom() });
  const database = Database.open(target);
  databases.push(database);

  const tables = new RelayTables(database, schema, 1);
  const client = await openRelaySocket(tables, clock);
  const outages: true[] = [];
  const leader = await new Promise<RelaySocket>(
    (accept) => new RelayServer({ tables, clock, accept, onOutage: () => outages.push(true) }),
  );
  return { tables, client, leader, outages };
}

/** A pool that fails exchanges on demand, before or after the server has executed them. */
function failingPool(shouldFail: () => boolean): PgPool {
  return {
    connect: () => Promise.reject(new Error("The relay needs no transactions")),
    query: async (text, values) => {
      const isExchange = text.includes("relay_exchange");
      if (isExchange && shouldFail()) throw new Error("The request was lost");
      const result = await stores.pool.query(text, values);
      if (isExchange && shouldFail()) throw new Error("The response was lost");
      return result;
    },
  };
}

async function selectNumber(expression: string): Promise<number> {
  return Number((await stores.pool.query(`select (select ${expression}) as value`)).rows[0]?.value);
}

async function send(from: RelaySocket, to: RelaySocket, text: string): Promise<void> {
  from.write(text);
  is(String(await once(to, "data")), text);
}

test.skipRest(postgresMissing);

test.after(async () => {
  for (const database of databases.splice(0)) await database.close();
});

test("delivers every byte once and in order while statements fail, and leaves no rows behind", async () => {
  const random = new Seeded(seedFromEnvironment());
  const { client, leader } = await connect(
    "failing",
    failingPool(() => random.chance(0.25)),
  );

  for (let round = 0; round < 20; round += 1) await send(leader, client, `round ${round}`);
  for (const piece of pieces) client.write(piece);
  client.end();

  ok((await buffer(leader)).equals(Buffer.concat(pieces)));
  const rows = "count(*) + (select count(*) from failing.relay_connection) from failing.relay_chunk";
  await until(async () => (await selectNumber(rows)) === 0, "the rows are deleted");
});

test("notifications deliver messages without any polling", async () => {
  const { client, leader } = await connect("notified", stores.url, new VirtualClock());
  for (const text of ["one", "two", "three"]) {
    await send(client, leader, text);
    await send(leader, client, text);
  }
});

test("polls quickly once notifications have silently stopped arriving", async () => {
  const delays: number[] = [];
  const wakeAfter: Clock["wakeAfter"] = (ms, ...rest) => {
    delays.push(ms);
    return systemClock().wakeAfter(ms, ...rest);
  };
  const { tables, client, leader } = await connect("deaf", stores.url, { ...systemClock(), wakeAfter });
  await until(() => tables.database.notifications.isListening, "both ends are listening");
  const { rows } = await stores.pool.query("select pg_get_functiondef('deaf.relay_exchange'::regproc) as text");
  await stores.pool.query(String(rows[0]?.text).replace("pg_notify", "concat"));
  await send(client, leader, "late");

  delays.length = 0;
  await send(client, leader, "later");
  await until(() => delays.includes(maxPollMs), "the leader is polling", 10_000);
});

test("a writer waits for a peer that isn't reading", async () => {
  const { client, leader } = await connect("slow");

  for (const piece of pieces) leader.write(piece);
  leader.end();
  await until(() => client.readableLength >= windowBytes, "the window is full");
  await send(client, leader, "busy");

  is(client.readableLength, windowBytes);
  ok((await buffer(client)).equals(Buffer.concat(pieces)));
});

test("both ends close when a crash empties the tables", async () => {
  const { client, leader } = await connect(
    "crashed",
    failingPool(() => false),
  );
  await stores.pool.query("truncate crashed.relay_connection, crashed.relay_chunk");
  await until(() => client.destroyed && leader.destroyed, "both ends have closed");
});

test("the leader drops a silent client, but not an idle one", async () => {
  const clock = new VirtualClock();
  const { tables, client, leader } = await connect("silent", stores.url, clock);
  await tables.open("vanished");

  await until(async () => {
    await clock.advance(1_000);
    await send(leader, client, "tick");
    return (await selectNumber("count(*) from silent.relay_connection where id = 'vanished'")) === 0;
  }, "the silent client is dropped");
  await send(client, leader, "still here");
});

test("the leader reports an outage before its clients' leases expire", async () => {
  const clock = new VirtualClock();
  let isDown = false;
  const { outages } = await connect(
    "outage",
    failingPool(() => isDown),
    clock,
  );

  isDown = true;
  await clock.advance(appLeaseMs - 1_000);
  equal(outages, [true]);
});

test("beside a long transaction, reads skip the deleted chunks and their space is reclaimed", async () => {
  const { tables, client, leader } = await connect("pinned");
  const snapshot = await stores.server.openSnapshot();
  const rounds = 300;
  for (let round = 0; round < rounds; round += 1) await send(client, leader, "x".repeat(5_000));

  const plan = await stores.pool.transaction(async (query) => {
    const text = "explain (analyze, buffers, format json) select * from pinned.relay_exchange(1, true, $1, '[]', '')";
    const values = [JSON.stringify([leader.cursor])];
    // The first call loads the catalog.
    await query(text, values);
    return JSON.parse(String((await query(text, values)).rows[0]?.["QUERY PLAN"]))[0].Plan;
  });
  ok(plan["Shared Hit Blocks"] < rounds / 10, `${plan["Shared Hit Blocks"]} pages`);

  const next = new RelayTables(stores.pool, "pinned", 2);
  const unread = { connection: "unread", number: 0, consumed: 0, bytes: Buffer.alloc(pieceBytes, 1) };
  const cursors = [{ connection: "unread", first: 0, next: 0 }];
  await next.open("unread");
  await next.exchange(false, cursors, [unread]);
  const size = "pg_total_relation_size('pinned.relay_chunk')";
  ok((await selectNumber(size)) > windowBytes);
  await until(async () => {
    await tables.reclaim(windowBytes);
    return (await selectNumber(size)) < windowBytes;
  }, "the table has shrunk");

  equal(await next.exchange(true, cursors, []), [{ kind: "chunk", ...unread }]);
  await send(client, leader, "afterward");
  await snapshot.close();
});

test("space is reclaimed after a standby's long query, but not during it", async () => {
  const { tables, client, leader } = await connect("feedback");
  const standby = await stores.server.startStandby(stores.server.port);
  const isSmallAfterReclaim = async (): Promise<boolean> => {
    await tables.reclaim(windowBytes);
    return (await selectNumber("pg_total_relation_size('feedback.relay_chunk')")) < windowBytes;
  };

  try {
    await standby.sql(`alter system set hot_standby_feedback = on; alter system set wal_receiver_status_interval = 1;
      select pg_reload_conf()`);
    const snapshot = await standby.openSnapshot();
    await until(async () => (await selectNumber("count(backend_xmin) from pg_stat_replication")) === 1, "feedback");
    for (const piece of pieces) client.write(piece);
    client.end();
    await buffer(leader);
    await until(async () => (await selectNumber("count(*) from feedback.relay_chunk")) === 0, "nothing in transit");
    equal([await isSmallAfterReclaim(), await isSmallAfterReclaim()], [false, false]);

    await snapshot.close();
    await until(
      async () => {
        const next = await selectNumber("txid_current()");
        const reported = "backend_xmin::text::bigint from pg_stat_replication";
        await until(async () => (await selectNumber(reported)) > next, "newer feedback");
        return isSmallAfterReclaim();
      },
      "the table has shrunk",
      10_000,
    );
  } finally {
    await standby.remove();
  }
});

test.run();
