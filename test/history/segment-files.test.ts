import { rejects } from "node:assert/strict";
import { basename } from "node:path";
import * as assert from "uvu/assert";
import { tenantOf, tenantSeparator } from "../../src/core/model/ids.ts";
import type { Retention } from "../../src/core/model/items/definition.ts";
import { type HistoryFilter, unlimitedRetention } from "../../src/core/model/runs/history.ts";
import { State } from "../../src/core/state/state.ts";
import { readEvictedItem } from "../../src/engine/retention/evicted-items.ts";
import { inspectHistory } from "../../src/history/archive.ts";
import { History } from "../../src/history/history.ts";
import { HistoryWriter } from "../../src/history/history-writer.ts";
import { SegmentFiles } from "../../src/history/segment-files.ts";
import { overrideDisk } from "../../src/journal/reader.ts";
import type { Disk } from "../../src/ports.ts";
import { SimDisk } from "../support/sim-disk.ts";
import { suite } from "../support/suite.ts";
import { type ExpectedRow, HistoryLab, readAll, toExpectedRows } from "./history-lab.ts";
import { checkNewerTerms } from "./newer-terms.ts";

const test = suite("segment files");
const directory = "/data";
const dayMs = 86_400_000;
/** A size limit that results in 8 KiB segments. */
const small: Retention = { ...unlimitedRetention, bytes: 256 << 10 };

/** A history backed by a simulated disk. */
class FilesLab extends HistoryLab {
  readonly sim = new SimDisk();
  readonly history: History;
  readonly writer: HistoryWriter;
  /** Error codes to inject into writes and syncs. */
  faults: { write?: string; sync?: string } = {};
  writtenBytes = 0;

  constructor(retention = small) {
    super();
    const { sim, state, clock } = this;
    sim.createDirectory(directory);
    const failure = (code: string): Error => Object.assign(new Error(code), { code });
    const disk = overrideDisk(sim, {
      write: (file, from, position) => {
        const count = sim.write(file, from.subarray(0, this.faults.write === undefined ? undefined : 50), position);
        if (this.faults.write !== undefined) throw failure(this.faults.write);
        this.writtenBytes += count;
        return count;
      },
      syncData: (file, done) => {
        const { sync } = this.faults;
        sim.syncDataNow(file);
        queueMicrotask(() => done(sync === undefined ? null : failure(sync)));
      },
    });
    const archive = new SegmentFiles({ directory, disk, count: 0, retention });
    this.history = new History({ state, archive, retention, clock });
    this.writer = new HistoryWriter(this.history, () => undefined);
  }

  async flush(): Promise<void> {
    this.writer.closeBlocks();
    await this.writer.flush(this.state.historyCount);
  }

  async checkpoint(): Promise<void> {
    await this.flush();
    await this.writer.prune(this.atMs, () => Promise.resolve());
  }

  /** Each round runs 30 jobs and a few recurring occurrences, then flushes them to new blocks. */
  async fill(rounds: number): Promise<void> {
    for (let left = 30 * rounds; left > 0; left--) {
      const i = this.rows.length;
      // Step the clock back occasionally.
      this.atMs += i % 97 === 0 ? -5_000 : 100;
      const id = i % 5 === 0 ? `acme${tenantSeparator}job-${i}` : `job-${i}`;
      this.job(id, {
        task: `task-${i % 3}`,
        tags: [`customer:${i % 200}`, "mail"],
        payload: { i },
        isDead: i % 41 === 0,
      });
      if (left % 10 === 0) this.tick("busy", 1_000);
      if (left % 30 === 1) await this.flush();
    }
  }

  /** Opens the history as another process would, from a snapshot with `count` rows. */
  reopened(count = this.state.historyCount, disk: Disk = this.sim, retention?: Retention): History {
    const state = Object.assign(new State(), { historyCount: count });
    const archive = new SegmentFiles({ directory, disk, count, retention });
    return new History({ state, archive, retention: unlimitedRetention, clock: this.clock });
  }

  inspect(): ReturnType<typeof inspectHistory> {
    const count = this.state.historyCount;
    return inspectHistory(new SegmentFiles({ directory, disk: this.sim, count }), count);
  }

  pathsOf(series: string): string[] {
    return this.sim
      .paths()
      .filter((path) => basename(path).startsWith(series))
      .sort();
  }
}

function matches(
  row: ExpectedRow,
  { tenant, timerId, run, task, tags = [], outcomes, ...range }: HistoryFilter,
): boolean {
  const { sinceMs = 0, beforeMs = Number.POSITIVE_INFINITY, above = 0 } = range;
  const pairs = [
    [tenant, tenantOf(row.timerId)],
    [timerId, row.timerId],
    [run, row.run],
    [task, row.task],
  ];
  return (
    pairs.every(([wanted, actual]) => wanted === undefined || wanted === actual) &&
    tags.every((tag) => row.tags.includes(tag)) &&
    outcomes?.includes(row.outcome) !== false &&
    row.finishedAtMs >= sinceMs &&
    row.finishedAtMs < beforeMs &&
    row.seq > above
  );
}

/** Reads all matching rows, starting a new query after each non-empty page. */
async function readInPages(history: History, filter: HistoryFilter): Promise<ExpectedRow[]> {
  const all: ExpectedRow[] = [];
  for (let below = Number.POSITIVE_INFINITY, before = 0; below !== before;) {
    before = below;
    for await (const part of history.read({ ...filter, below })) {
      all.push(...part.rows);
      below = part.below;
      if (part.rows.length > 0) break;
    }
  }
  return toExpectedRows(all);
}

test.slow("queries match a brute-force filter, paged or not, across memory and open and sealed segments", async () => {
  const lab = new FilesLab();
  await lab.fill(30);
  assert.ok(lab.pathsOf("jobs").length > 2);
  const stored = [...lab.rows];
  lab.job("in memory", { task: "task-1", tags: ["customer:7"] });
  const { finishedAtMs, run, timerId } = stored[400] as ExpectedRow;
  const filters: HistoryFilter[] = [
    ...[{}, { timerId }, { timerId: "busy" }, { timerId: "never" }, { run }, { task: "task-1" }, { above: 900 }],
    ...[
      { tenant: "acme" },
      { tenant: null, task: "task-2" },
      { tags: ["customer:7", "mail"] },
      { tags: ["customer:7"] },
    ],
    ...[{ sinceMs: finishedAtMs }, { sinceMs: finishedAtMs - 4_000, beforeMs: finishedAtMs }],
    { outcomes: ["DEAD"], task: "task-0" },
    { outcomes: ["MISSED"] },
  ];
  for (const filter of filters) {
    const label = JSON.stringify(filter);
    const wanted = (rows: readonly ExpectedRow[]): ExpectedRow[] => rows.filter((row) => matches(row, filter));
    assert.equal(await readInPages(lab.history, filter), wanted(lab.rows), label);
    assert.equal(toExpectedRows(await readAll(lab.reopened(stored.length), filter)), wanted(stored), label);
  }
});

test.slow("a query by ID reads only a fraction of the stored bytes", async () => {
  const lab = new FilesLab();
  await lab.fill(30);
  let readBytes = 0;
  const read: Disk["read"] = (file, into, position) => {
    readBytes += into.length;
    return lab.sim.read(file, into, position);
  };
  assert.is((await readAll(lab.reopened(undefined, overrideDisk(lab.sim, { read })), { timerId: "job-2" })).length, 1);
  assert.ok(readBytes < lab.writtenBytes / 3, `${readBytes} of ${lab.writtenBytes}`);
});

test("startup truncates rows newer than the snapshot, even in sealed segments, but a reader doesn't", async () => {
  const lab = new FilesLab();
  await lab.fill(3);
  const retained = [...lab.rows];
  const before = lab.sim.paths().map((path) => lab.sim.contents(path));
  await lab.fill(12);
  const { length } = lab.sim.paths();
  assert.equal(toExpectedRows(await readAll(lab.reopened(retained.length))), retained);
  assert.is(lab.sim.paths().length, length);
  assert.equal(toExpectedRows(await readAll(lab.reopened(retained.length, lab.sim, small))), retained);
  assert.equal(
    lab.sim.paths().map((path) => lab.sim.contents(path)),
    before,
  );
});

test.slow("a corrupt byte loses at most one block, and any loss is reported", async () => {
  const lab = new FilesLab();
  await lab.fill(10);
  const outcomes = new Set<string>();
  for (const path of lab.pathsOf("jobs")) {
    const original = lab.sim.contents(path);
    for (let at = 0; at < original.length; at += 173) {
      lab.sim.put(path, Buffer.from(original).fill((original[at] as number) ^ 4, at, at + 1));
      const rows = toExpectedRows(await readAll(lab.reopened(), { tags: ["mail"] }));
      const found = new Set(rows.map(({ seq }) => seq));
      const lost = lab.rows.filter(({ seq, tags }) => tags.length > 0 && !found.has(seq)).length;
      assert.equal(
        rows,
        lab.rows.filter(({ seq }) => found.has(seq)),
      );
      assert.ok(lost <= 30, `${path}:${at}`);
      assert.is((await lab.inspect()).missingRows, lost, `${path}:${at}`);
      outcomes.add(lost === 0 ? "index" : "block");
    }
    lab.sim.put(path, original);
  }
  assert.is(outcomes.size, 2);
});

test("buffers rows in memory while the disk is full, without losing or duplicating any", async () => {
  const lab = new FilesLab();
  for (let round = 0; round < 12; round++) {
    lab.faults = { write: "ENOSPC" };
    assert.is(await lab.fill(1).catch(({ code }) => code), "KRON_DISK_FULL");
    assert.equal(toExpectedRows(await readAll(lab.history)), lab.rows);
    lab.faults = {};
    await lab.flush();
  }
  assert.equal(toExpectedRows(await readAll(lab.reopened())), lab.rows);
});

test("a read error at startup doesn't delete or truncate segments", async () => {
  const lab = new FilesLab();
  await lab.fill(10);
  const history = lab.reopened(undefined, lab.sim, small);
  lab.sim.failIf = (call, path) => (call === "read" && path?.endsWith(".json") === false ? "EIO" : undefined);
  assert.is((await history.gaps()).isDamaged, true);

  lab.sim.failIf = undefined;
  await history.archive?.segments();
  assert.equal(toExpectedRows(await readAll(history)), lab.rows);
  assert.equal(await lab.reopened().gaps(), {});
});

for (const [failingCalls, code] of [
  [/^read$/, "EIO"],
  [/^open/, "EACCES"],
] as const) {
  for (const when of ["before", "after"]) {
    test(`${code} ${when} loading doesn't stop checkpoints or free job IDs`, async () => {
      const lab = new FilesLab();
      await lab.fill(10);
      await lab.writer.close();
      const { state, sim, clock } = lab;
      const archive = new SegmentFiles({ directory, disk: sim, count: state.historyCount, retention: small });
      const history = new History({ state, archive, retention: small, clock });
      const writer = new HistoryWriter(history, () => undefined);
      if (when === "after") await history.verify();

      const names = sim.list(`${directory}/history`);
      sim.failIf = (call, path = "") => (failingCalls.test(call) && names.includes(basename(path)) ? code : undefined);
      await rejects(readEvictedItem(state, history, "job-2"), { code: "KRON_SNAPSHOT_CORRUPT" });

      for (let n = 0; n < 40; n++) {
        lab.job(`new-${n}`);
        writer.closeBlocks();
        await writer.flush(state.historyCount);
        await writer.prune(lab.atMs, () => Promise.resolve());
      }
      assert.is((await readAll(history, { timerId: "new-39" })).length, 1);

      sim.failIf = undefined;
      assert.equal(toExpectedRows(await readAll(lab.reopened())), lab.rows);
    });
  }
}

test("a read error during a search doesn't hide rows from later searches", async () => {
  const lab = new FilesLab();
  await lab.fill(1);
  const history = lab.reopened(undefined, lab.sim, small);
  await history.verify();
  lab.sim.failIf = (call) => (call === "read" ? "EIO" : undefined);
  await readAll(history, { timerId: "job-2" }).catch(() => undefined);
  lab.sim.failIf = undefined;
  assert.is((await readAll(history, { timerId: "job-2" })).length, 1);
});

test("rewrites blocks after a failed sync", async () => {
  const lab = new FilesLab();
  lab.faults = { sync: "EIO" };
  assert.is(await lab.fill(1).catch(({ code }) => code), "KRON_SNAPSHOT_FAILED");
  const { writtenBytes } = lab;
  lab.faults = {};
  await lab.flush();
  assert.is(lab.writtenBytes, 2 * writtenBytes);
});

test("hides and prunes expired rows, unless they're dead or their timer has a longer retention", async () => {
  const lab = new FilesLab({ ...unlimitedRetention, ageMs: 8 * dayMs });
  const currentIds = async (): Promise<string[]> => (await readAll(lab.history)).map(({ timerId }) => timerId);
  lab.job("dead", { isDead: true });
  lab.job("default");
  await lab.checkpoint();
  lab.atMs += 2 * dayMs;
  lab.job("long", { definition: { history: { ageMs: 20 * dayMs } } });
  lab.job("short", { definition: { history: { ageMs: dayMs } } });
  lab.atMs += 6 * dayMs;
  await lab.checkpoint();
  assert.equal(await currentIds(), ["long", "default", "dead"]);
  lab.atMs += 10 * dayMs;
  assert.equal(await currentIds(), ["long", "dead"]);
  await lab.checkpoint();
  const { retained, dropped, missingRows } = await lab.inspect();
  assert.equal(
    dropped.map(({ series, reason, rows }) => `${series} ${reason} ${rows}`),
    ["jobs age 1"],
  );
  assert.equal([retained.length, missingRows, lab.history.droppedThrough], [2, 0, { jobs: 2, dead: 0, completed: 2 }]);

  lab.atMs += 13 * dayMs;
  await lab.checkpoint();
  assert.equal([await currentIds(), lab.history.droppedThrough], [[], { jobs: 4, dead: 1, completed: 4 }]);
});

test.slow(
  "prunes the oldest jobs when over the size limit, but keeps dead runs and a nightly timer's rows",
  async () => {
    const lab = new FilesLab({ ...unlimitedRetention, bytes: 32 << 10 });
    lab.job("refund", { isDead: true });
    lab.tick("nightly", dayMs);
    for (let round = 0; round < 40; round++) {
      for (let i = 0; i < 100; i++) lab.job(`mail-${round}-${i}`);
      await lab.checkpoint();
    }
    const { retained, dropped, missingRows } = await lab.inspect();
    assert.ok(retained.reduce((sum, { bytes }) => sum + bytes, 0) <= 32 << 10);
    assert.equal([dropped.map(({ series, reason }) => `${series} ${reason}`), missingRows], [["jobs size"], 0]);
    const { jobs } = lab.history.droppedThrough;
    assert.equal(
      toExpectedRows(await readAll(lab.history)),
      lab.rows.filter(({ seq }) => seq <= 2 || seq > jobs),
    );
  },
);

test("prunes nothing until the log is synced", async () => {
  const lab = new FilesLab({ ...unlimitedRetention, ageMs: dayMs });
  lab.job("old");
  await lab.checkpoint();
  const paths = lab.sim.paths();

  lab.atMs += 20 * dayMs;
  await lab.writer.prune(lab.atMs, () => Promise.reject(new Error("The sync failed"))).catch(() => undefined);
  assert.equal(lab.sim.paths(), paths);

  await lab.checkpoint();
  assert.is(lab.writer.droppedCount, 1);
});

test("a busy timer displaces only its own rows", async () => {
  const lab = new FilesLab({ ...unlimitedRetention, bytes: 16 << 10 });
  for (let i = 0; i < 800; i++) lab.job(`mail-${i}`);
  lab.tick("nightly", dayMs);
  for (let round = 0; round < 60; round++) {
    for (let i = 0; i < 20; i++) lab.tick("busy", 1_000);
    await lab.checkpoint();
  }
  assert.equal(
    (await lab.inspect()).dropped.map(({ series }) => series),
    ["busy"],
  );
});

test("prunes dead runs last when over the size limit", async () => {
  const lab = new FilesLab({ ...unlimitedRetention, bytes: 8 << 10 });
  for (let round = 0; round < 10; round++) {
    for (let i = 0; i < 200; i++) lab.job(`refund-${round}-${i}`, { isDead: true });
    lab.job(`mail-${round}`);
    await lab.checkpoint();
  }
  const { retained, dropped, missingRows } = await lab.inspect();
  assert.ok(retained.reduce((sum, { bytes }) => sum + bytes, 0) <= 8 << 10);
  assert.equal([dropped.map(({ series }) => series).sort(), missingRows], [["dead", "jobs"], 0]);
  const { dead } = lab.history.droppedThrough;
  assert.equal(
    toExpectedRows(await readAll(lab.history)),
    lab.rows.filter(({ seq, outcome, timerId }) => (outcome === "DEAD" ? seq > dead : timerId === "mail-9")),
  );
});

test("prunes even when the disk is full, and counts the pruned rows once space frees up", async () => {
  const lab = new FilesLab({ ...unlimitedRetention, ageMs: dayMs });
  await lab.fill(2);
  lab.atMs += 31 * dayMs;
  lab.faults = { write: "ENOSPC" };
  assert.is(await lab.checkpoint().catch(({ code }) => code), "ENOSPC");
  assert.equal(lab.pathsOf("jobs"), []);
  lab.faults = {};
  await lab.checkpoint();
  const { dropped, missingRows } = await lab.inspect();
  assert.equal([dropped.reduce((sum, { rows }) => sum + rows, 0), missingRows], [lab.rows.length, 0]);
});

test("reports a segment that's deleted while the writer is open as damage", async () => {
  const lab = new FilesLab();
  await lab.fill(20);
  await lab.history.verify();
  lab.sim.remove(lab.pathsOf("jobs")[0] as string);
  await readAll(lab.history);
  assert.equal(await lab.history.gaps(), { isDamaged: true });
});

test("a search by group or error skips format 8's other blocks, but no older ones", async () => {
  const lab = new FilesLab();
  await checkNewerTerms(lab, lab.history, lab.writer);
  assert.ok(lab.pathsOf("jobs").length > 2, "some segments are sealed");
});

test.run();
