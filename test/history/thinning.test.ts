import assert from "node:assert/strict";
import { PostgresServer, postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { tenantSeparator } from "../../src/core/model/ids.ts";
import { type FinishedRun, unlimitedRetention } from "../../src/core/model/runs/history.ts";
import type { Archive } from "../../src/history/archive.ts";
import { History } from "../../src/history/history.ts";
import { HistoryWriter } from "../../src/history/history-writer.ts";
import { SegmentFiles } from "../../src/history/segment-files.ts";
import { isThinned, type Summary } from "../../src/history/summary.ts";
import { thinBlocks } from "../../src/history/thinning.ts";
import { HistoryTable } from "../../src/postgres/tables/history-table.ts";
import { freshLogTable } from "../postgres/log-tables.ts";
import { SimDisk } from "../support/sim-disk.ts";
import { suite } from "../support/suite.ts";
import { HistoryLab, readAll, toExpectedRows } from "./history-lab.ts";

const test = suite("thinning");

/** Writes 100 blocks of 10 jobs, and thins the second segment while a scan is in the middle of it. */
async function checkThinning(archive: Archive): Promise<void> {
  const lab = new HistoryLab();
  const history = new History({ state: lab.state, archive, retention: unlimitedRetention, clock: lab.clock });
  const writer = new HistoryWriter(history, () => undefined);
  for (let seq = 1; seq <= 1_000; seq++) {
    lab.job(`acme${tenantSeparator}job-${seq}`, { task: "ship", tags: [`n:${seq}`], group: `g${seq}`, payload: seq });
    if (seq % 10 !== 0) continue;
    writer.closeBlocks();
    await writer.flush(seq);
  }

  const [first, segment] = (await archive.segments()) as [Summary, Summary];
  const kept = [segment.firstSeq + 1, segment.firstSeq + 3, segment.lastSeq - 2];
  const isLeft = ({ seq }: { seq: number }) => seq < segment.firstSeq || seq > segment.lastSeq || kept.includes(seq);
  const contentsOf = (row: FinishedRun) => ({ ...row, payload: row.payload, definition: row.definition });
  const before = (await readAll(history)).filter(isLeft).map(contentsOf);

  const scanned: FinishedRun[] = [];
  for await (const { rows } of history.read({})) {
    scanned.push(...rows);
    if (rows[0]?.seq !== segment.lastSeq) continue;

    const thinned = await thinBlocks(archive, segment, first.lastSeq, kept);
    assert.deepEqual(thinned?.rows, kept);
    await archive.thin(segment, thinned.blocks, first.lastSeq);
  }

  assert.deepEqual(scanned.filter(isLeft).map(contentsOf), before);
  assert.deepEqual((await readAll(history)).map(contentsOf), before);
  for (const row of lab.rows.filter(({ seq }) => kept.includes(seq))) {
    const { timerId, task, tags, seq } = row;
    const found = await readAll(history, { timerId, task, tags, tenant: "acme", group: `g${seq}` });
    assert.deepEqual(toExpectedRows(found), [row]);
  }

  const after = await archive.segments();
  const thinnedRows = after.filter(isThinned).reduce((sum, { rows }) => sum + rows, 0);
  assert.deepEqual([thinnedRows, history.isDamaged], [kept.length, false]);
  assert.ok(after.every(({ firstSeq }, at) => firstSeq > (after[at - 1]?.lastSeq ?? 0)));
}

test("leaves a file with the chosen rows intact, even for a scan that's under way", async () => {
  const disk = new SimDisk();
  disk.createDirectory("/data");
  const retention = { ...unlimitedRetention, bytes: 256 << 10 };
  await checkThinning(new SegmentFiles({ directory: "/data", disk, count: 0, retention }));
});

if (postgresMissing === undefined) {
  test.slow("does the same on PostgreSQL", async () => {
    const server = await PostgresServer.start("fsync=off");
    try {
      const table = await freshLogTable(server);
      const { epoch = 0 } = (await table.acquire(undefined)) ?? {};
      await checkThinning(new HistoryTable(table, epoch)).finally(() => table.database.close());
    } finally {
      await server.remove();
    }
  });
}

test.run();
