/** Database connections that break or get rerouted at any statement, and a leader whose event loop is blocked. */

import type { Socket } from "node:net";
import { equal, is, match, ok } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { PostgresServer, postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { quiet } from "../../scripts/harness/quiet.ts";
import { startLeaderHeartbeat } from "../../src/attach/heartbeat.ts";
import type { Kron } from "../../src/index.ts";
import { Database } from "../../src/postgres/database.ts";
import { LeaderLease } from "../../src/postgres/tables/leader-lease.ts";
import { LogTable } from "../../src/postgres/tables/log-table.ts";
import { systemClock } from "../../src/system/system.ts";
import { VirtualClock } from "../../src/testing.ts";
import { Relay } from "../support/link.ts";
import { createKron } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";
import { killApplication, startApplication } from "./applications.ts";
import { type Fault, faultyLogTable, freshLogTable } from "./log-tables.ts";
import { poolWith } from "./pools.ts";

const test = suite("postgres connections");
let server: PostgresServer;
let standby: PostgresServer;
let database: Database;

/**
 * Calls `injectFault` the first time each statement is sent after `seen` is cleared. A `commit` is identified by the
 * statement before it.
 */
function atEachStatement(
  relay: Relay,
  seen: Set<string>,
  injectFault: (client: Socket, upstream: Socket) => void,
): void {
  const before = new WeakMap<Socket, string>();
  relay.onRequest = (chunk, client, upstream) => {
    // The startup message has no type byte, and a prepared statement is sent by name only.
    const text = /^[QP]/.test(chunk.toString("latin1", 0, 1))
      ? (/[ -~\n]{6,}/.exec(chunk.toString("latin1", 5))?.[0] ?? "")
      : String(chunk[0]);
    const statement = text === "commit" ? `commit of ${before.get(client)}` : text;
    before.set(client, text);
    if (!seen.has(statement)) injectFault(client, upstream);
    seen.add(statement);
  };
}

test.skipRest(postgresMissing);

test.before(async () => {
  server = await PostgresServer.start("fsync=off");
  standby = await server.startStandby(server.port);
  database = Database.open(server.url);
});
test.after(async () => {
  await database.close();
  await standby.remove();
  await server.remove();
});

for (const fault of ["is cut before", "is cut after", "moves to a standby at"] as const) {
  test(`no call fails, and each job runs once, if the connection ${fault} each statement`, async () => {
    const relay = await Relay.to(server.port);
    const seen = new Set<string>();
    let faultCount = 0;
    atEachStatement(relay, seen, (client, upstream) => {
      faultCount += 1;
      (fault === "is cut after" ? client : upstream).destroy();
      if (fault === "moves to a standby at") relay.target = standby.port;
    });
    const injectFault = relay.onRequest;
    // New connections go to the primary again, but existing ones stay on the standby.
    relay.onRequest = (chunk, client, upstream) => {
      if (chunk[0] === 0) relay.target = server.port;
      injectFault?.(chunk, client, upstream);
    };
    const url = server.url.replace(`:${server.port}`, `:${relay.port}`);
    // With a lease this long, the test times out if any process waits for it to expire.
    const store = { url, schema: fault.replaceAll(" ", "_"), lease: "1h" };
    const ran: string[] = [];
    const jobs: string[] = [];
    const start = async (): Promise<Kron> => {
      const kron = createKron({ dataDir: undefined, store });
      kron.task("note", ({ timerId }) => void ran.push(timerId));
      seen.clear();
      await kron.start();
      return kron;
    };
    const work = async (kron: Kron): Promise<void> => {
      const nextJobOptions = () => ({ id: `job-${jobs.push(`job-${jobs.length + 1}`)}` });
      await (await kron.enqueue("note", 0, nextJobOptions())).finished();
      await (await kron.tenant("acme").enqueue("note", 0, nextJobOptions())).finished();
      await database.transaction(async (query) => {
        await kron.within((text) => query(text)).enqueue("note", 0, nextJobOptions());
        await kron.within((text) => query(text)).schedule(nextJobOptions().id, { task: "note", after: 0 });
      });
      await until(() => ran.length >= jobs.length, "the transaction's jobs have run");
      const isEmpty = async () => (await database.query(`select from ${store.schema}.outbox`)).rowCount === 0;
      await until(isEmpty, "an empty outbox");
    };
    const first = await start();
    await work(first);
    const second = await start();
    await first.checkpoint();
    seen.clear();
    await first.shutdown();
    await work(second);
    const third = await start();
    await work(third);
    for (const kron of [third, second]) await kron.shutdown();
    equal(ran.sort(), jobs.sort());
    ok(faultCount > 50, `${faultCount} statements`);
    relay.close();
  });
}

test("a stopping leader releases its lease, even if several connections in a row are broken or read-only", async () => {
  const table = await freshLogTable(server);
  const { epoch = 0 } = (await table.acquire()) ?? {};
  const readOnly = Object.assign(new Error("cannot execute UPDATE in a read-only transaction"), { code: "25006" });
  const faults: Fault[] = ["none", "unsent", readOnly, readOnly, "unsent"];
  const faulty = faultyLogTable(table, () => faults.shift() ?? "none");
  is((await faulty.head()).hasLeader, true);

  await new LeaderLease(faulty, new VirtualClock(), epoch, 0).close();

  is((await table.head()).hasLeader, false);
  await table.database.close();
});

test("a new table is found, even if the connection is to a standby that hasn't received it", async () => {
  // Closing this relay stops the replication.
  const replication = await Relay.to(server.port);
  const stale = await server.startStandby(replication.port);
  replication.close();

  const relay = await Relay.to(stale.port);
  const rerouted = Database.open(server.url.replace(`:${server.port}`, `:${relay.port}`));
  const table = await freshLogTable(server);
  try {
    await Promise.all([rerouted.query("select 1"), rerouted.query("select 2")]);
    relay.target = server.port;

    equal(await new LogTable(rerouted, table.schema, 0).head(), await table.head());
  } finally {
    await Promise.all([rerouted.close(), table.database.close()]);
    relay.close();
    await stale.remove();
  }
});

test("the outbox reconnects when it lands on a stale read-only server", async () => {
  const relay = await Relay.to(server.port);
  const url = server.url.replace(`:${server.port}`, `:${relay.port}`);
  const kron = createKron({ outbox: { url, schema: "stale" } });
  let hasRun = false;
  kron.task("note", () => {
    hasRun = true;
  });
  await kron.start();
  const standbyDatabase = Database.open(standby.url);
  const hasTable = async () =>
    (await standbyDatabase.query("select to_regclass('stale.outbox') as name")).rows[0]?.name !== null;
  await until(hasTable, "the standby has the table");
  await standbyDatabase.query("select pg_wal_replay_pause()");
  relay.target = standby.port;
  relay.link.close();
  await new Promise<void>((resolve) => {
    relay.onRequest = (chunk) => void (chunk.includes("outbox") && relay.target === standby.port && resolve());
  });
  relay.target = server.port;
  await database.query(`insert into stale.outbox (job) values ('{"task":"note"}')`);
  await until(() => hasRun, "the job");
  await standbyDatabase.query("select pg_wal_replay_resume()");
  await standbyDatabase.close();
  await kron.shutdown();
  relay.close();
});

test("a copy of the database, made from a dump or its files, is an independent store that doesn't wait for the lease", async () => {
  const original = createKron({ dataDir: undefined, store: { url: server.url, schema: "copied", lease: "1h" } });
  original.task("mail", () => undefined);
  await original.start();
  await original.schedule("mail", { task: "mail", after: "1d" });
  const branch = await server.startStandby(server.port);
  await branch.promote();
  for (const url of [branch.url, await server.copyDatabase("staging")]) {
    const warnings: string[] = [];
    const logger = { ...quiet, warn: (_fields: object, message: string) => void warnings.push(message) };
    const copy = createKron({ dataDir: undefined, store: { url, schema: "copied", lease: "1h" }, logger });
    await copy.start();
    is((await copy.timers.cancel("mail")).changed, true);
    await copy.shutdown();
    match(warnings.join(), /If it's a copy/);
  }
  is((await original.status("mail"))?.state, "scheduled");
  await original.shutdown();
  await branch.remove();
});

test("a handler that blocks the event loop for longer than the lease succeeds on its first attempt", async () => {
  const connections = { busy_url: { url: server.url }, busy_pool: { pool: poolWith("password", server.url) } };
  const stores = Object.entries(connections).map(async ([schema, connection]) => {
    const leader = createKron({ dataDir: undefined, store: { ...connection, schema, lease: "3s" } });
    await leader.start();
    const table = new LogTable(database, schema, 0);
    return {
      leader,
      table,
      before: await table.head(),
      other: await startApplication(server.url, schema, "3s"),
    };
  });
  const started = await Promise.all(stores);
  const blocked = started.at(-1)?.leader as Kron;
  blocked.task("report", () => void Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 7_000));
  await (await blocked.enqueue("report", 0, { id: "report" })).finished();
  const { outcome, attempts } = (await blocked.jobs.history("report"))[0] ?? {};
  equal([outcome, attempts], ["SUCCEEDED", 1]);
  for (const { leader, table, before, other } of started) {
    is((await table.head()).epoch, before.epoch, table.schema);
    await killApplication(other);
    await leader.shutdown();
  }
});

test("a leader whose pool can't be copied to a thread warns once when it blocks for half its lease", async () => {
  const table = await freshLogTable(server, 10_000);
  const { epoch = 0 } = (await table.acquire()) ?? {};
  let nowMs = 0;
  let check = (): void => undefined;
  const wakeAfter = (_ms: number, wake: () => void) => {
    check = wake;
    return () => undefined;
  };
  const lease = new LeaderLease(table, { ...systemClock(), monotonicMs: () => nowMs, wakeAfter }, epoch, 0);
  const warnings: unknown[] = [];
  const warn = ({ blockedMs }: { blockedMs?: number }): void => void warnings.push(blockedMs);
  const custom = Database.open(poolWith("stream", server.url));
  const stop = startLeaderHeartbeat(lease, custom.forThread(), { ...quiet, warn });
  for (const blockedMs of [1_000, 5_000, 5_001, 6_000]) {
    nowMs += blockedMs;
    check();
  }
  equal(warnings, [5_001]);
  stop();
  await lease.close();
  await Promise.all([custom.close(), table.database.close()]);
});

test("the lease of a hung main thread is renewed for at most 30 lease durations", async () => {
  const table = await freshLogTable(server, 1_000);
  const { epoch = 0 } = (await table.acquire()) ?? {};
  const hasLeader = async (): Promise<boolean> => (await table.head()).hasLeader;
  await until(async () => !(await hasLeader()), "the lease expires");
  await server.addUserWithPassword("renewer", "token");
  const pool = poolWith("password", server.url.replace("postgres@", "renewer:token@"));
  const renewer = Database.open(pool);
  // This clock never fires, which simulates a main thread that has been hung for 22 seconds.
  const lease = new LeaderLease(table, new VirtualClock(), epoch, systemClock().monotonicMs() - 22_000);
  const stop = startLeaderHeartbeat(lease, renewer.forThread(), quiet);
  await until(hasLeader, "the thread renews the lease");
  await until(async () => (await table.acquire()) !== undefined, "another process acquires the log");
  stop();
  await renewer.close();
  await table.database.close();
});

test.run();
