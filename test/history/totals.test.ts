import assert from "node:assert/strict";
import { PostgresServer, postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { Deadline, IncrementalAggregate } from "../../src/api/shared/aggregates.ts";
import { type Tenant, tenantOf, tenantSeparator } from "../../src/core/model/ids.ts";
import { type FinishedRun, type HistoryFilter, unlimitedRetention } from "../../src/core/model/runs/history.ts";
import { minuteMs } from "../../src/core/time/units.ts";
import { Ledger } from "../../src/core/views/activity-ledger.ts";
import type { Archive } from "../../src/history/archive.ts";
import { RowEraser } from "../../src/history/erasure.ts";
import { History } from "../../src/history/history.ts";
import { HistoryWriter } from "../../src/history/history-writer.ts";
import { SegmentFiles } from "../../src/history/segment-files.ts";
import { hasTotals, isThinned, type Summary, seriesNames } from "../../src/history/summary.ts";
import { thinBlocks } from "../../src/history/thinning.ts";
import { HistoryTable } from "../../src/postgres/tables/history-table.ts";
import { freshLogTable } from "../postgres/log-tables.ts";
import { SimDisk } from "../support/sim-disk.ts";
import { suite } from "../support/suite.ts";
import { HistoryLab, readAll } from "./history-lab.ts";

const test = suite("history totals");

const rowsPerFlush = 100;
const oldRowCount = 200;

/** A ledger for each tenant's task. */
class Ledgers {
  readonly #byOwner = new Map<string, Ledger>();
  readonly #stepMs: number;
  rowCount = 0;

  constructor(stepMs: number) {
    this.#stepMs = stepMs;
  }

  add(row: FinishedRun): void {
    this.rowCount += 1;
    this.of(tenantOf(row.timerId), row.task).addFinished(row);
  }

  of(tenant: Tenant, task: string | undefined): Ledger {
    return this.#byOwner.getOrInsertComputed(`${tenant} ${task}`, () => new Ledger(this.#stepMs, 0));
  }

  get tallies(): unknown {
    return new Map(Array.from(this.#byOwner, ([key, { tallies }]) => [key, tallies]));
  }
}

class TotalsLab extends HistoryLab {
  readonly archive: Archive;
  readonly history: History;
  readonly writer: HistoryWriter;

  constructor(archive: Archive) {
    super();
    this.archive = archive;
    this.history = new History({ state: this.state, archive, retention: unlimitedRetention, clock: this.clock });
    this.writer = new HistoryWriter(this.history, () => undefined);
  }

  /** The first rows are from before totals. Dead jobs' blocks span several of the others'. */
  async fill(): Promise<void> {
    for (let seq = 1; seq <= 1_000; seq++) {
      this.state.format = seq <= oldRowCount ? 8 : 9;
      this.atMs += 1_000;
      const id = seq % 3 === 0 ? `acme${tenantSeparator}job-${seq}` : `job-${seq}`;
      this.job(id, { task: seq % 2 === 0 ? "mail" : "sms", payload: "x".repeat(900), isDead: seq % 7 === 0 });
      if (seq % rowsPerFlush !== 0) continue;

      this.writer.closeBlocks();
      await this.writer.flush(seq);
    }
  }

  /** Checks that totals give the same answer as rows, even if every read is cut short. Resolves to the rows it read. */
  async check(filter: HistoryFilter = {}, stepMs = minuteMs): Promise<number> {
    const expected = new Ledgers(stepMs);
    for (const row of await readAll(this.history, { ...filter, includesExpired: true })) expected.add(row);

    const actual = new Ledgers(stepMs);
    const aggregate = new IncrementalAggregate(
      {
        add: (row) => actual.add(row),
        addTotals({ owners }) {
          for (const owner of owners) actual.of(owner.tenant, owner.task).addTotals(owner);
        },
      },
      { ...filter, includesExpired: true },
    );

    const history: History = Object.create(this.history, {
      count: { value: this.history.count },
      read: { value: (range: HistoryFilter) => failAfterTotals(this.history, range) },
    });
    const onError = (error: unknown): boolean => (error === interruption ? false : assert.fail(error as Error));
    while (!(await aggregate.catchUp({ history }, new Deadline(60_000)).catch(onError)));

    assert.deepEqual(actual.tallies, expected.tallies);
    return actual.rowCount;
  }

  async erase(isRemoved: (row: FinishedRun) => boolean): Promise<void> {
    const erasureOf = (row: FinishedRun) => Promise.resolve(isRemoved(row) ? ("all" as const) : undefined);
    const eraser = new RowEraser({ mayBeStale: () => true, erasureOf }, this.state.appliedIndex, []);
    for (const series of seriesNames) {
      let row: number | undefined = 0;
      while (row !== undefined) row = await this.writer.eraseNextSegment(eraser, series, row, () => Promise.resolve());
    }
  }
}

const interruption = new Error("Interrupted");

async function* failAfterTotals(history: History, filter: HistoryFilter) {
  for await (const batch of history.read(filter)) {
    yield batch;
    if (batch.totals !== undefined) throw interruption;
  }
}

async function checkTotals(archive: Archive): Promise<void> {
  const lab = new TotalsLab(archive);
  await lab.fill();
  const { rows } = lab;

  assert.equal(await lab.check(), oldRowCount);
  assert.equal(await lab.check({}, 15 * minuteMs), oldRowCount);
  assert.equal(await lab.check({ tenant: "acme" }), Math.floor(oldRowCount / 3));
  await lab.check({ tenant: null });
  const boundaryCount = await lab.check({ sinceMs: rows[549]?.finishedAtMs, beforeMs: rows[849]?.finishedAtMs });
  assert.ok(boundaryCount > 0 && boundaryCount <= rowsPerFlush, `${boundaryCount} rows`);

  await lab.erase(({ seq }) => seq % 5 === 0);
  assert.ok((await readAll(lab.history, { includesExpired: true })).some(({ erasure }) => erasure === "all"));
  assert.ok((await lab.check()) < 2 * oldRowCount);

  const jobs = (await archive.segments()).filter(({ series }) => series === "jobs");
  const at = jobs.findIndex(hasTotals) + 1;
  const [previous, segment] = [jobs[at - 1], jobs[at]] as [Summary, Summary];
  const kept = rows.map(({ seq }) => seq).filter((seq) => seq % 4 !== 0);
  await archive.thin(
    segment,
    (await thinBlocks(archive, segment, previous.lastSeq, kept))?.blocks ?? [],
    previous.lastSeq,
  );
  assert.ok((await archive.segments()).some((each) => isThinned(each) && hasTotals(each)));
  await lab.check();

  await archive.drop((await archive.segments()).findLast(({ series }) => series === "dead") as Summary, 0);
  await lab.check();
  assert.equal(lab.history.isDamaged, false);
}

function createFiles(disk = new SimDisk()): SegmentFiles {
  disk.createDirectory("/data");
  return new SegmentFiles({
    directory: "/data",
    disk,
    count: 0,
    retention: { ...unlimitedRetention, bytes: 256 << 10 },
  });
}

test.slow("in files, they stand in for the rows of newer blocks, through erasure, thinning, and pruning", () =>
  checkTotals(createFiles()),
);

test("if they're unreadable, or their block overlaps another, its rows are read", async () => {
  const archive = createFiles();
  const lab = new TotalsLab(archive);
  await lab.fill();

  const { find } = archive;
  archive.find = async function* (series, filter) {
    for await (const scanned of find.call(archive, series, filter)) {
      yield scanned;
      yield scanned;
    }
  };
  assert.equal(await lab.check(), oldRowCount);

  archive.find = async function* (series, filter) {
    for await (const { tail, ...scanned } of find.call(archive, series, filter))
      yield tail === undefined ? scanned : { ...scanned, tail: Buffer.from(tail.with(-7, ~(tail.at(-7) as number))) };
  };
  assert.equal(await lab.check(), lab.rows.length);
});

if (postgresMissing === undefined) {
  test.slow("they do the same on PostgreSQL", async () => {
    const server = await PostgresServer.start("fsync=off");
    try {
      const table = await freshLogTable(server);
      const { epoch = 0 } = (await table.acquire(undefined)) ?? {};
      await checkTotals(new HistoryTable(table, epoch)).finally(() => table.database.close());
    } finally {
      await server.remove();
    }
  });
}

test.run();
