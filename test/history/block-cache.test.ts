import assert from "node:assert/strict";
import { newestRun, unlimitedRetention } from "../../src/core/model/runs/history.ts";
import { maxCachedBytes, maxLoads } from "../../src/history/block-cache.ts";
import { History } from "../../src/history/history.ts";
import { HistoryWriter } from "../../src/history/history-writer.ts";
import { SegmentFiles } from "../../src/history/segment-files.ts";
import { overrideDisk } from "../../src/journal/reader.ts";
import { SimDisk } from "../support/sim-disk.ts";
import { suite } from "../support/suite.ts";
import { HistoryLab, toExpectedRows } from "./history-lab.ts";

const test = suite("reading single history rows");

/** A history that counts the searches of its archive. */
class CacheLab extends HistoryLab {
  readonly history: History;
  readonly writer: HistoryWriter;
  searchCount = 0;
  beforeSearch = (): Promise<void> => Promise.resolve();

  constructor() {
    super();
    const sim = new SimDisk();
    sim.createDirectory("/data");
    const disk = overrideDisk(sim, { syncData: (_file, done) => queueMicrotask(() => done(null)) });
    const retention = { ...unlimitedRetention, ageMs: 1_000 };
    const archive = new SegmentFiles({ directory: "/data", disk, count: 0, retention });
    this.history = new History({ state: this.state, archive, retention, clock: this.clock });
    this.writer = new HistoryWriter(this.history, () => undefined);

    const find = archive.find.bind(archive);
    const onSearch = (): Promise<void> => {
      this.searchCount += 1;
      return this.beforeSearch();
    };
    archive.find = async function* (series, filter) {
      await onSearch();
      yield* find(series, filter);
    };
  }

  async addBlocks(count: number, rowsEach: number, payload?: string): Promise<this> {
    for (let block = 0; block < count; block++) {
      for (let row = 0; row < rowsEach; row++) this.job(`job-${this.rows.length}`, { payload });
      this.writer.closeBlocks();
    }
    await this.writer.flush(this.state.historyCount);
    return this;
  }

  read(seq: number) {
    return newestRun(this.history, { above: seq - 1, below: seq + 1, includesExpired: true });
  }

  async checkEveryRow(): Promise<void> {
    const rows = await Promise.all(this.rows.map(({ seq }) => this.read(seq)));
    assert.deepEqual(toExpectedRows(rows.filter((row) => row !== undefined)).reverse(), this.rows);
  }
}

test("reads of one block share it", async () => {
  const lab = await new CacheLab().addBlocks(8, 50);
  await lab.checkEveryRow();
  assert.ok(lab.searchCount <= 8 * maxLoads, `${lab.searchCount} searches`);

  lab.searchCount = 0;
  await lab.checkEveryRow();
  assert.equal(lab.searchCount, 0);
});

for (const place of ["open", "waiting", "archived"]) {
  test(`rows of interleaved series are found in ${place} blocks`, async () => {
    const lab = new CacheLab();
    lab.history.recent.onBlockClosed = () => undefined;
    for (let i = 0; i < 10; i++) {
      lab.job(`job-${i}`, { isDead: i % 3 === 0 });
      lab.tick("busy", 1_000);
    }

    if (place !== "open") lab.writer.closeBlocks();
    if (place === "archived") await lab.writer.flush(lab.state.historyCount);
    await lab.checkEveryRow();
    assert.equal(await newestRun(lab.history, { timerId: "job-1", above: 0, below: 2 }), undefined);
  });
}

test("a burst of reads doesn't block the event loop", async () => {
  const lab = await new CacheLab().addBlocks(40, 1);
  const reads = lab.checkEveryRow();
  await new Promise(setImmediate);
  assert.ok(lab.searchCount <= 2 * maxLoads, `${lab.searchCount} searches in one iteration`);
  await reads;
});

test("a stalled archive holds up a few searches, and neither cached rows nor later reads", async () => {
  const lab = await new CacheLab().addBlocks(20, 1);
  await lab.read(1);
  let fail = (_error: Error): void => undefined;
  const stall = new Promise<void>((_resolve, reject) => {
    fail = reject;
  });
  lab.beforeSearch = () => stall;

  const reads = Promise.allSettled(lab.rows.map(({ seq }) => lab.read(seq)));
  for (let i = 0; i < 5; i++) await new Promise(setImmediate);
  assert.equal((await lab.read(1))?.seq, 1);

  lab.beforeSearch = () => Promise.resolve();
  fail(new Error("Down"));
  assert.equal((await reads).filter(({ status }) => status === "rejected").length, maxLoads);
  await lab.checkEveryRow();
});

test("blocks count toward the limit at their inflated size", async () => {
  const lab = await new CacheLab().addBlocks(16, 1, "x".repeat(maxCachedBytes / 16));
  await lab.checkEveryRow();

  lab.searchCount = 0;
  await lab.read(16);
  assert.equal(lab.searchCount, 0);
  await lab.read(1);
  assert.equal(lab.searchCount, 1);
});

test("a pruned row is gone, even if it was just read", async () => {
  const lab = await new CacheLab().addBlocks(1, 2);
  await lab.checkEveryRow();

  await lab.writer.prune(lab.atMs + 365 * 86_400_000, () => Promise.resolve());
  assert.equal(lab.writer.droppedCount, 1);
  assert.equal(await lab.read(1), undefined);
});

test.run();
