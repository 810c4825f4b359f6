import { fileURLToPath } from "node:url";
import { equal, is, match, ok } from "uvu/assert";
import { PostgresServer, postgresMissing } from "../../../scripts/harness/postgres-server.ts";
import { type HistoryFilter, unlimitedRetention } from "../../../src/core/model/runs/history.ts";
import { nodeDisk } from "../../../src/disk/node-disk.ts";
import { inspectHistory } from "../../../src/history/archive.ts";
import { History } from "../../../src/history/history.ts";
import { HistoryWriter } from "../../../src/history/history-writer.ts";
import { HistoryTable, readLastSeqs } from "../../../src/postgres/tables/history-table.ts";
import type { LogTable } from "../../../src/postgres/tables/log-table.ts";
import { uploadSnapshot } from "../../../src/postgres/tables/snapshots.ts";
import { HistoryLab, readAll, toExpectedRows } from "../../history/history-lab.ts";
import { checkNewerTerms } from "../../history/newer-terms.ts";
import { codeOf } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";
import { faultyLogTable, freshLogTable } from "../log-tables.ts";

const test = suite("postgres history table");
let server: PostgresServer;

/** A shorter `ageMs` only applies to successes, so these tests prune a month late. */
const monthMs = 30 * 86_400_000;

const synced = (): Promise<void> => Promise.resolve();

/** Acquires the log as a new leader. Every leader generates the same rows, as if it were replaying the same log. */
async function createLeader(table: LogTable, previousEpoch?: number, retention = unlimitedRetention) {
  const { epoch = 0 } = (await table.acquire(previousEpoch)) ?? {};
  const lab = new HistoryLab();
  const archive = new HistoryTable(table, epoch);
  const history = new History({ state: lab.state, archive, retention, clock: lab.clock });
  const writer = new HistoryWriter(history, () => undefined);
  /** Writes `blocks` blocks of `jobs` jobs each. */
  const write = async (blocks: number, jobs: number): Promise<void> => {
    for (let remaining = blocks * jobs; remaining > 0; remaining--) {
      const i = lab.rows.length;
      lab.atMs += 1_000;
      lab.job(`job-${i}`, { task: `task-${i % 3}`, tags: [`customer:${i % 40}`], isDead: i % 25 === 0 });
      if (remaining % jobs !== 1) continue;
      writer.closeBlocks();
      await writer.flush(lab.state.historyCount);
    }
  };
  return { epoch, lab, archive, history, writer, write };
}

test.skipRest(postgresMissing);

test.before(async () => {
  server = await PostgresServer.start("fsync=off");
});

test.after(() => server.remove());

test("a burst of searches doesn't fill the pool's queue", async () => {
  const table = await freshLogTable(server);
  const { lab, history, write } = await createLeader(table);
  await write(10, 10);

  const { database } = table;
  const query = database.query.bind(database);
  let pendingCount = 0;
  let peakCount = 0;
  database.query = (...args) => {
    peakCount = Math.max(peakCount, ++pendingCount);
    return query(...args).finally(() => pendingCount--);
  };

  const found = await Promise.all(lab.rows.map(({ timerId }) => readAll(history, { timerId })));
  equal(toExpectedRows(found.flat().reverse()), lab.rows);
  ok(peakCount > 0 && peakCount <= 4, `${peakCount} queries at once`);
});

test("a search finds each row once when two leaders cut their blocks at different rows", async () => {
  const table = await freshLogTable(server);
  const first = await createLeader(table);
  await first.write(10, 10);
  const { lab, history, archive, write } = await createLeader(table, first.epoch);
  await write(20, 7);
  const { rows } = lab;
  const cases: readonly (readonly [HistoryFilter, typeof rows])[] = [
    [{}, rows],
    [{ timerId: "job-99" }, rows.slice(99, 100)],
    [{ run: rows[5]?.run }, rows.slice(5, 6)],
    [{ tags: ["customer:3"], task: "task-0" }, rows.filter(({ seq }) => seq % 120 === 4)],
    [{ outcomes: ["DEAD"], above: 1 }, rows.filter(({ seq }) => seq % 25 === 1 && seq > 1)],
    [{ sinceMs: rows[30]?.finishedAtMs, beforeMs: Number.POSITIVE_INFINITY, below: 104 }, rows.slice(30, 103)],
  ];
  for (const [filter, expected] of cases)
    equal(toExpectedRows(await readAll(history, filter)), expected, JSON.stringify(filter));
  equal(
    (await inspectHistory(archive, 140)).retained.map((retained) => retained.rows),
    [6, 134],
  );
  await table.database.close();
});

test("a deposed leader stores nothing, and still finds the rows that it couldn't store", async () => {
  const table = await freshLogTable(server);
  const { epoch, lab, history, write } = await createLeader(table);
  await write(1, 10);
  await createLeader(table, epoch);

  const code = await codeOf(() => write(1, 10));

  is((await readLastSeqs(table)).get("jobs"), 10);
  equal(toExpectedRows(await readAll(history)), lab.rows);
  is(code, "KRON_NOT_LEADER");
  await table.database.close();
});

test("a leader whose last block is lost can't write past it, replace its entries, or renew its lease", async () => {
  const table = await freshLogTable(server);
  const { epoch, write } = await createLeader(table);
  await write(2, 10);
  await table.database.query(`delete from "${table.schema}".history where last_seq = 20`);

  const snapshot = { epoch, number: 1, seq: 0, kind: "file" } as const;
  const upload = () => uploadSnapshot(table, snapshot, nodeDisk, fileURLToPath(import.meta.url), () => true);
  equal(
    [await table.renew(epoch, 0), await codeOf(upload), await codeOf(() => write(1, 10))],
    [false, "KRON_NOT_LEADER", "KRON_NOT_LEADER"],
  );
  await table.database.close();
});

test("a leader that prunes its last block carries on", async () => {
  const table = await freshLogTable(server);
  const { epoch, lab, writer, write } = await createLeader(table, undefined, { ...unlimitedRetention, ageMs: monthMs });
  await write(2, 10);
  await writer.prune(lab.atMs + 2 * monthMs, synced);
  is((await readLastSeqs(table)).get("jobs"), 0);

  is(await table.renew(epoch, 0), true);
  await write(1, 10);
  await table.database.close();
});

test("deletes old blocks and counts their rows", async () => {
  const table = await freshLogTable(server);
  const { lab, history, archive, writer, write } = await createLeader(table, undefined, {
    ...unlimitedRetention,
    ageMs: monthMs + 50_000,
  });
  await write(10, 10);
  lab.atMs += monthMs;
  await writer.prune(lab.atMs, synced);
  equal(toExpectedRows(await readAll(history)), lab.rows.slice(49));
  const { dropped, missingRows } = await inspectHistory(archive, 100);
  equal([dropped.map(({ series, rows }) => `${series} ${rows}`), missingRows], [["dead 2", "jobs 38"], 0]);
  ok(history.droppedThrough.jobs === 40);
  await table.database.close();
});

test("a new leader counts no row twice, whether its replay overlaps stored blocks or recreates dropped ones", async () => {
  const table = await freshLogTable(server);
  let epoch: number | undefined;
  // Each leader replays the same rows, but ends its blocks elsewhere. The last two drop everything.
  for (const [blocks, jobs, ageMs] of [
    [5, 10, 1e9],
    [9, 7, 1e9],
    [8, 9, 1],
    [7, 12, 1],
  ] as const) {
    const leader = await createLeader(table, epoch, { ...unlimitedRetention, ageMs: monthMs + ageMs });
    epoch = leader.epoch;
    await leader.write(blocks, jobs);
    await leader.writer.prune(leader.lab.atMs + monthMs + 10, synced);
    const { retained, dropped } = await inspectHistory(leader.archive, blocks * jobs);
    is(
      [...retained, ...dropped].reduce((sum, { rows }) => sum + rows, 0),
      blocks * jobs,
    );
    is(leader.history.missingRows, 0);
  }
  await table.database.close();
});

test("overlapping blocks don't hide a deleted one", async () => {
  const table = await freshLogTable(server);
  const first = await createLeader(table);
  await first.write(4, 10);
  const { lab, archive, write } = await createLeader(table, first.epoch);
  await write(2, 30);
  await table.database.query(`delete from "${table.schema}".history where series = 'jobs' and last_seq = 10`);

  // A history is verified once, and the writer's has been.
  const history = new History({ state: lab.state, archive, retention: unlimitedRetention, clock: lab.clock });
  equal([await history.gaps(), history.missingRows], [{ isDamaged: true }, 9]);
  await table.database.close();
});

test("no row goes missing when pruning is interrupted between statements or loses a response", async () => {
  const table = await freshLogTable(server);
  let deletes = 0;
  const faulty = faultyLogTable(table, (text) => {
    if (!text.includes("delete")) return "none";
    deletes += 1;
    return deletes === 4
      ? Object.assign(new Error("The leader was killed"), { code: "XX000" })
      : deletes === 1
        ? "lost"
        : "none";
  });
  const { lab, archive, writer, write } = await createLeader(faulty, undefined, {
    ...unlimitedRetention,
    ageMs: monthMs + 50_000,
  });
  await write(10, 10);
  lab.atMs += monthMs;
  match(await writer.prune(lab.atMs, synced).then(String, String), "The leader was killed");
  const { dropped, missingRows } = await inspectHistory(archive, 100);
  equal([dropped.map(({ series, rows }) => `${series} ${rows}`), missingRows], [["dead 2", "jobs 38"], 0]);
  await table.database.close();
});

test("a search by group or error skips format 8's other blocks, but no older ones", async () => {
  const { lab, history, writer } = await createLeader(await freshLogTable(server));
  await checkNewerTerms(lab, history, writer);
});

test.run();
