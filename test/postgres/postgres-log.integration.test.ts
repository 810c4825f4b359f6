/** Epoch fencing in the PostgreSQL log, and what happens to entries when responses are lost. */

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { equal, is, match, ok } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { PostgresServer, postgresMissing } from "../../scripts/harness/postgres-server.ts";
import type { Entry } from "../../src/core/model/record.ts";
import { nodeDisk } from "../../src/disk/node-disk.ts";
import type { Clock, PgPool, PgResult } from "../../src/ports.ts";
import { Database } from "../../src/postgres/database.ts";
import { PostgresJournal } from "../../src/postgres/postgres-journal.ts";
import { PostgresLog } from "../../src/postgres/postgres-log.ts";
import { LeaderLease } from "../../src/postgres/tables/leader-lease.ts";
import { LogTable } from "../../src/postgres/tables/log-table.ts";
import { readLog } from "../../src/postgres/tables/read-log.ts";
import { findSnapshot, uploadSnapshot } from "../../src/postgres/tables/snapshots.ts";
import { systemClock, systemRandom } from "../../src/system/system.ts";
import { VirtualClock } from "../../src/testing.ts";
import { entryOf, TestSink } from "../journal/harness.ts";
import { codeOf } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";
import { databaseOver, type Fault, faultyLogTable, freshLogTable } from "./log-tables.ts";

const test = suite("postgres log");
const clock = systemClock();
const diskFull = Object.assign(new Error("could not extend file"), { code: "53100" });
let server: PostgresServer;

/** A leader of the log. Set `faults.next` to make its statements fail. */
interface Leader {
  readonly table: LogTable;
  readonly log: PostgresLog;
  readonly sink: TestSink;
  readonly lease: LeaderLease;
  readonly faults: { next: (sql: string) => Fault };
}

async function createLeader(direct: LogTable): Promise<Leader> {
  const faults = { next: (_sql: string): Fault => "none" };
  const table = faultyLogTable(direct, (sql) => faults.next(sql));
  const acquiredAtMs = clock.monotonicMs();
  const term = await table.acquire();
  ok(term);
  const lease = new LeaderLease(table, clock, term.epoch, acquiredAtMs);
  const sink = new TestSink();
  return { table, log: new PostgresLog({ table, lease, clock, sink, lastIndex: term.seq }), sink, lease, faults };
}

async function readEntries(table: LogTable): Promise<Entry[]> {
  const entries: Entry[] = [];
  await readLog(table, (_index, _term, entry) => entries.push(entry));
  return entries;
}

/** Creates a leader with no database server. `query` handles every statement, and the clock is virtual. */
function createOfflineLeader(query: PgPool["query"]) {
  const database = databaseOver(query);
  const table = new LogTable(database, "kron", 3_600_000);
  const time = new VirtualClock();
  const lease = new LeaderLease(table, time, 1, time.monotonicMs());
  const sink = new TestSink();
  const log = new PostgresLog({ table, lease, clock: time, sink, lastIndex: 0 });
  return { log, sink, lease, time };
}

/** Injects `fault` into the first append only. */
function failOnce(fault: Fault): (sql: string) => Fault {
  let hasFired = false;
  return (sql) => {
    if (hasFired || !sql.includes("insert into")) return "none";
    hasFired = true;
    return fault;
  };
}

test("close() waits while the database is making progress, and gives up when it stops responding", async () => {
  const responders: (() => void)[] = [];
  const query = () =>
    new Promise<PgResult>((resolve) => void responders.push(() => resolve({ rows: [], rowCount: 1 })));
  const { log, sink, time } = createOfflineLeader(query);
  log.propose(entryOf(1));
  await until(() => responders.length === 1, "the first entry is sent");
  log.propose(entryOf(2));
  const closed = log.close();
  await time.advance("4s");
  responders[0]?.();
  await until(() => responders.length === 2, "the second entry is sent");
  await time.advance("4s");
  equal([sink.committedEntries.length, sink.rejections.length], [1, 0]);
  await time.advance("4s");
  await closed;
  equal(
    sink.rejections.map(({ code }) => code),
    ["KRON_OUTCOME_UNKNOWN"],
  );
  responders[1]?.();
});

test("resends an entry after EPIPE, which has five characters like a SQLSTATE", async () => {
  let sent = 0;
  const { log, sink, time } = createOfflineLeader(async () => {
    sent += 1;
    if (sent === 1) throw Object.assign(new Error("write EPIPE"), { code: "EPIPE" });
    return { rows: [], rowCount: 1 };
  });
  log.propose(entryOf(1));
  await until(() => sent === 1, "the entry is sent");
  await new Promise((resolve) => setImmediate(resolve));
  await time.advance("1s");
  await log.drain();
  equal([sink.committedEntries.length, sink.rejections], [1, []]);
});

test("drain() resolves if the lease is lost during the backoff after a rejected write", async () => {
  const { log, sink, lease } = createOfflineLeader(() => Promise.reject(diskFull));
  log.propose(entryOf(1));
  await new Promise((resolve) => setImmediate(resolve));
  log.propose(entryOf(2));
  await until(() => sink.rejections.length === 1, "the first entry is rejected");
  const drained = log.drain();
  lease.lose("forced by the test");
  await drained;
  equal(
    sink.rejections.map(({ code }) => code),
    ["KRON_DISK_FULL", "KRON_NOT_LEADER"],
  );
});

test("doesn't lose the lease when the process was too busy to read the database's response", async () => {
  const responders: (() => void)[] = [];
  const query = () =>
    new Promise<PgResult>((resolve) => void responders.push(() => resolve({ rows: [], rowCount: 1 })));
  const table = new LogTable(databaseOver(query), "kron", 1_000);
  let nowMs = 0;
  let check = (): void => undefined;
  const wakeAfter: Clock["wakeAfter"] = (_ms, wake) => {
    check = wake;
    return () => undefined;
  };
  const lease = new LeaderLease(table, { ...clock, monotonicMs: () => nowMs, wakeAfter }, 1, 0);
  nowMs = 300;
  check();
  nowMs = 5_000;
  for (let n = 0; n < 3; n += 1) check();
  is(lease.lost, undefined, "nothing depends on the lease yet");
  lease.onLost(() => undefined);
  check();
  responders[0]?.();
  await new Promise((resolve) => setImmediate(resolve));
  check();
  equal([responders.length, lease.lost], [2, undefined], "it sends another renewal");
  check();
  check();
  is(lease.lost?.code, "KRON_NOT_LEADER", "the renewal got no response");
  responders[1]?.();
});

test.skipRest(postgresMissing);

test.before(async () => {
  server = await PostgresServer.start("fsync=off");
});
test.after(() => server.remove());

for (const fault of ["lost", "unsent"] as const) {
  test(`resolves an append that was ${fault} without duplicating its entries`, async () => {
    const table = await freshLogTable(server);
    const { log, sink, lease, faults } = await createLeader(table);
    faults.next = failOnce(fault);
    const entries = [entryOf(1), entryOf(2), entryOf(3)];
    for (const entry of entries) log.propose(entry);
    await log.close();
    equal(
      sink.committedEntries.map(([index, , entry]) => [index, entry]),
      entries.map((entry, offset) => [offset + 1, entry]),
    );
    equal(await readEntries(table), entries);
    await lease.close();
    await table.database.close();
  });
}

test("a leader from an earlier epoch can't complete a snapshot upload", async () => {
  const table = await freshLogTable(server);
  const first = await createLeader(table);
  const second = await acquireFrom(table, first.lease.epoch);
  // Any file will do.
  const path = fileURLToPath(import.meta.url);
  const copy = { seq: 0, kind: "file", number: 1 } as const;
  const upload = (epoch: number) => uploadSnapshot(table, { ...copy, epoch }, nodeDisk, path, () => true);
  is(await codeOf(() => upload(first.lease.epoch)), "KRON_NOT_LEADER");
  is(await findSnapshot(table), undefined);
  await upload(second);
  equal(await findSnapshot(table), { ...copy, epoch: second, parts: 1, position: 2 });
  await first.lease.close();
  await table.database.close();
});

test("reports a log as held, not corrupt, if another process acquired it during recovery", async () => {
  const table = await freshLogTable(server);
  const directory = mkdtempSync(join(tmpdir(), "kron-taken-"));
  const deps = { clock, random: systemRandom(), disk: nodeDisk, report: () => undefined };
  const options = { ...deps, directory, profile: "standard", durability: { kind: "always" } } as const;
  const locked = await PostgresJournal.lock(table, undefined, options);
  await table.database.query(`select setval('${table.schema}.lease', 0)`);
  const next = await createLeader(table);
  next.log.propose(entryOf(1));
  await next.log.drain();
  next.lease.lose("the test is over");
  is(await codeOf(async () => locked.recover(undefined, () => undefined)), "KRON_JOURNAL_CORRUPT");
  is(await codeOf(async () => locked.abandon()), "KRON_STORE_LOCKED");
  rmSync(directory, { recursive: true });
  await table.database.close();
});

test("rejects writes from a leader of an earlier epoch", async () => {
  const table = await freshLogTable(server);
  const first = await createLeader(table);
  first.log.propose(entryOf(1));
  await first.log.drain();
  const second = await acquireFrom(table, first.lease.epoch);
  first.log.propose(entryOf(2));
  await first.log.drain();
  equal([first.sink.rejectedEntries, first.sink.rejections[0]?.code], [[entryOf(2)], "KRON_NOT_LEADER"]);
  is(first.lease.lost?.code, "KRON_NOT_LEADER");
  equal(await readEntries(table), [entryOf(1)]);
  is(await table.append(1, 2, second + 1, new Uint8Array(0)), false, "a later epoch");
  is(await table.append(0, 1, second, new Uint8Array(0)), false, "a position before the end");
  is(await table.append(2, 3, second, new Uint8Array(0)), false, "a position past the end");
  await table.database.close();
});

test("a synced append commits synchronously even if synchronous_commit is off", async () => {
  const { database, schema } = await freshLogTable(server);
  // A deferred trigger sees the setting that's in effect at commit time.
  await database.query(`create table ${schema}.seen (setting text default current_setting('synchronous_commit'));
      create function ${schema}.see() returns trigger language plpgsql as 'begin insert into ${schema}.seen default values; return null; end';
      create constraint trigger see after insert on ${schema}.log initially deferred for each row
        when (new.frames is not null) execute function ${schema}.see()`);
  const table = new LogTable(Database.open(`${server.url}?options=-c%20synchronous_commit%3Doff`), schema, 60_000);
  const epoch = await acquireFrom(table, 0);
  for (const [seq, isSynced] of [true, false].entries())
    ok(await table.append(seq, seq + 1, epoch, new Uint8Array(8), isSynced));
  equal((await database.query(`select setting from ${schema}.seen`)).rows, [{ setting: "on" }, { setting: "off" }]);
  await Promise.all([database.close(), table.database.close()]);
});

test("an append that started before a failover writes nothing", async () => {
  const table = await freshLogTable(server);
  const first = await acquireFrom(table, 0);
  const waiting = "select from pg_locks where not granted";
  const { appended } = await table.database.transaction(async (query) => {
    const txDatabase = databaseOver(query);
    await acquireFrom(new LogTable(txDatabase, table.schema, 60_000), first);
    const appended = table.append(0, 1, first, new Uint8Array(8));
    await until(async () => (await query(waiting)).rows.length > 0, "the append has read the end of the log");
    return { appended };
  });
  equal([await appended, await table.lastSeq()], [false, 0]);
  await table.database.close();
});

test("appends share one prepared statement", async () => {
  const table = await freshLogTable(server);
  const epoch = (await table.acquire())?.epoch ?? 0;
  for (let seq = 0; seq < 110; seq += 1) ok(await table.append(seq, seq + 1, epoch, new Uint8Array(8)));
  const { rows } = await table.database.query("select statement from pg_prepared_statements");
  is(rows.length, 1);
  match(String(rows[0]?.statement), "insert into");
  await table.database.close();
});

test("epochs are derived from the time, because a standby may not have the latest one", async () => {
  const table = await freshLogTable(server);
  const microseconds = Date.now() * 1_000;
  ok((await acquireFrom(table, 0)) >= microseconds);
  await table.database.close();
});

test("an entry written just before the lease was lost counts as committed", async () => {
  const table = await freshLogTable(server);
  const { log, sink, lease, faults } = await createLeader(table);
  faults.next = (sql) => (sql.includes("insert into") ? "lost" : "none");
  log.propose(entryOf(1));
  await until(async () => (await table.lastSeq()) === 1, "the entry is in the database");
  await acquireFrom(table, lease.epoch);
  lease.lose("another node acquired the log");
  await log.drain();
  equal([sink.committedEntries.length, sink.rejectedEntries.length], [1, 0]);
  await table.database.close();
});

test("an in-flight entry has an unknown outcome if the database stays down until the lease is lost", async () => {
  const table = await freshLogTable(server);
  const { log, sink, lease, faults } = await createLeader(table);
  faults.next = () => "unsent";
  log.propose(entryOf(1));
  await new Promise((resolve) => setImmediate(resolve));
  log.propose(entryOf(2));
  lease.lose("the database is down");
  await log.drain();
  equal(
    sink.rejections.map(({ code }) => code),
    ["KRON_NOT_LEADER", "KRON_OUTCOME_UNKNOWN"],
  );
  await table.database.close();
});

test("detects that the database has lost committed entries before writing more", async () => {
  const direct = await freshLogTable(server);
  const { table, log, sink, lease } = await createLeader(direct);
  log.propose(entryOf(1));
  await log.drain();
  is(await table.renew(lease.epoch, table.confirmedSeq), true);
  await table.database.query(`delete from ${table.schema}.log where last = 1`);
  is(await table.renew(lease.epoch, table.confirmedSeq), false, "an idle leader detects the loss too");
  log.propose(entryOf(2));
  await log.drain();
  equal([sink.rejectedEntries, await readEntries(table)], [[entryOf(2)], []]);
  match(String(lease.lost?.message), /lost committed entries/);
  match(String((await table.findLoss(false))?.message), /committed entries 1 to 1 \(changes made after 20/);
  is(await table.findLoss(false), undefined, "the loss is reported once");
  await direct.database.close();
});

test("rejects entries while the disk is full, and later entries reuse their indexes", async () => {
  const table = await freshLogTable(server);
  const { log, sink, lease, faults } = await createLeader(table);
  faults.next = failOnce(diskFull);
  log.propose(entryOf(1));
  await new Promise((resolve) => setImmediate(resolve));
  log.propose(entryOf(2));
  await log.close();
  equal([sink.rejectedEntries, sink.rejections[0]?.code], [[entryOf(1)], "KRON_DISK_FULL"]);
  equal(await readEntries(table), [entryOf(2)]);
  await lease.close();
  await table.database.close();
});

/** Acquires the log as another node without waiting for the lease of `epoch` to expire, and returns the new epoch. */
async function acquireFrom(table: LogTable, epoch: number): Promise<number> {
  const term = await table.acquire(epoch);
  ok(term);
  return term.epoch;
}

test.run();
