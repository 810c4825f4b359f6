/** Tests how `kron doctor` reports healthy, damaged, missing, foreign, and inconsistent snapshots. */

import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { createContext } from "../../../bin/context.ts";
import { quiet } from "../../../scripts/harness/quiet.ts";
import { examine } from "../../../src/admin/doctor/doctor.ts";
import { voteName } from "../../../src/disk/files.ts";
import { nodeDisk } from "../../../src/disk/node-disk.ts";
import { readJournalInfo } from "../../../src/journal/inspect.ts";
import { createJournal } from "../../../src/journal/opening.ts";
import type { SnapshotBackend } from "../../../src/ports.ts";
import { openFileBackend } from "../../../src/snapshot/backends/file-backend.ts";
import { openLmdbBackend } from "../../../src/snapshot/backends/lmdb-backend.ts";
import { allKeys, metaKey } from "../../../src/snapshot/codec/keys.ts";
import { encodeMeta, type SnapshotMeta } from "../../../src/snapshot/codec/meta.ts";
import { readMeta } from "../../../src/snapshot/load.ts";
import { systemClock } from "../../../src/system/system.ts";
import { copyDirectory } from "../../support/copy-directory.ts";
import { Kron } from "../../support/shipped.ts";
import { suite } from "../../support/suite.ts";
import { fingerprint, kronJson, scratchDirectory } from "../command-line.ts";
import { copyOf, damageFile, snapshotDirectory, snapshotName } from "../snapshot-directory.ts";

const test = suite("kron doctor snapshot checks");
const directories = [await snapshotDirectory("lmdb"), await snapshotDirectory("file")];

interface Finding {
  readonly code: string;
  readonly message: string;
}

/** Runs `kron doctor`, asserts the problem codes, and returns the report. */
function runDoctor(directory: string, problems: readonly string[]): Record<string, unknown> {
  const report = kronJson(["doctor", "--data-dir", directory], problems.length > 0 ? 6 : 0);
  const codes = (report.problems as Finding[]).map(({ code }) => code);
  assert.equal(codes, problems, JSON.stringify(report.problems));
  return report;
}

const noteCodes = (report: Record<string, unknown>): string[] =>
  (report.notes as Finding[]).map(({ code }) => code).filter((code) => code !== "snapshot-in-plain-file");
const messageOf = (report: Record<string, unknown>): string => (report.problems as Finding[])[0]?.message ?? "";
const startOf = (report: Record<string, unknown>): unknown => {
  const { possible, from } = report.start as { possible: boolean; from: string | null };
  return possible ? from : possible;
};

/** Writes to the snapshot in `directory` as a checkpoint would. */
async function rewrite(
  directory: string,
  change: (store: SnapshotBackend, meta: SnapshotMeta) => Change,
): Promise<void> {
  const path = join(directory, snapshotName(directory));
  const options = { disk: nodeDisk, clock: systemClock() };
  const store = path.endsWith("pages") ? await openFileBackend(path, options) : await openLmdbBackend(path, options);
  const meta = readMeta(store);
  assert.ok(meta !== undefined);
  const { put = [], remove = [] } = change(store, meta);
  await store.write(async (batch) => {
    for (const [key, value] of put) batch.put(key, value);
    for (const key of remove) batch.remove(key);
  });
  await store.close();
}

interface Change {
  readonly put?: readonly (readonly [key: Uint8Array, value: Uint8Array])[];
  readonly remove?: readonly Uint8Array[];
}

test("replays a healthy directory from the older snapshot and confirms that the latest one matches", () => {
  for (const directory of directories) {
    const before = fingerprint(directory);
    const report = runDoctor(directory, []);
    const { snapshots, replay } = report as unknown as { snapshots: Snapshot[]; replay: Record<string, unknown> };
    const [newest, older] = snapshots;
    assert.equal([newest?.generation, older?.generation], ["newest", "older"]);
    assert.equal([newest?.usable, older?.usable, newest?.error], [true, true, null]);
    assert.ok((newest?.values ?? 0) > 3);
    const { retained, ...history } = report.history as { retained: { rows: number }[] };
    assert.equal(history, { rows: 1_520, inJournal: 0, dropped: [], lost: 0, missing: 0 });
    assert.equal(
      retained.map(({ rows }) => rows),
      [10, 1_510],
    );
    assert.equal([replay.afterEntry, replay.snapshotMatches], [older?.appliedIndex, true]);
    assert.is(startOf(report), "snapshot");
    assert.equal(fingerprint(directory), before);
  }
});

interface Snapshot {
  readonly generation: string;
  readonly usable: boolean;
  readonly error: unknown;
  readonly appliedIndex: number;
  readonly values: number;
}

test("reports a damaged latest snapshot and explains the fallback", () => {
  for (const directory of directories) {
    const copy = copyOf(directory);
    damageFile(join(copy, snapshotName(copy)));
    const report = runDoctor(copy, ["snapshot-damaged"]);
    assert.match(messageOf(report), /nothing is lost: the next start will use the older snapshot/);
    assert.is(startOf(report), "older-snapshot");
  }
});

test("reports a damaged older snapshot, which doesn't prevent startup", () => {
  for (const directory of directories) {
    const copy = copyOf(directory);
    damageFile(join(copy, `${snapshotName(copy)}.1`));
    const report = runDoctor(copy, ["older-snapshot-damaged"]);
    assert.match(messageOf(report), /`kron journal compact` to recreate it$/);
    assert.is(startOf(report), "snapshot");
  }
});

test("reports missing entries and that Kron can't start when both snapshots are damaged", () => {
  for (const directory of directories) {
    const copy = copyOf(directory);
    for (const name of [snapshotName(copy), `${snapshotName(copy)}.1`]) damageFile(join(copy, name));
    const report = runDoctor(copy, ["entries-missing", "snapshot-damaged", "older-snapshot-damaged"]);
    assert.match(messageOf(report), /no usable snapshot covers entries 1 to \d+\. .*restore a backup/);
    assert.is(startOf(report), false);
  }
});

test("doesn't mistake two damaged snapshots for a concurrent writer and start over", async () => {
  const dataDir = copyOf(directories[1] as string);
  for (const name of [snapshotName(dataDir), `${snapshotName(dataDir)}.1`]) damageFile(join(dataDir, name));
  const phases: string[] = [];
  const progress = { begin: (phase: string) => void phases.push(phase), add: () => undefined };
  await examine({ dataDir, nowMs: Date.now, progress });
  assert.is(phases.filter((phase) => phase === "verifying snapshots").length, 1);
});

test("reports a missing latest snapshot that the journal depends on", () => {
  for (const directory of directories) {
    const copy = copyOf(directory);
    rmSync(join(copy, snapshotName(copy)));
    assert.is(startOf(runDoctor(copy, ["snapshot-missing"])), "older-snapshot");
  }
});

test("reports another journal's snapshot as foreign rather than damaged", async () => {
  for (const directory of directories) {
    const foreign = copyOf(directory);
    await rewrite(foreign, (_store, meta) => ({
      put: [[metaKey, encodeMeta({ ...meta, uuid: new Uint8Array(16).fill(1) })]],
    }));
    assert.is(startOf(runDoctor(foreign, ["snapshot-foreign"])), false);
  }
});

test("detects a snapshot that disagrees with the replayed journal", async () => {
  for (const directory of directories) {
    const copy = copyOf(directory);
    await rewrite(copy, (_store, meta) => ({ put: [[metaKey, encodeMeta({ ...meta, runtimeId: "another" })]] }));
    const report = runDoctor(copy, ["snapshot-differs"]);
    assert.is((report.replay as { snapshotMatches: boolean }).snapshotMatches, false);
    assert.match(messageOf(report), /restore a backup/);

    // A cluster node has peers, and a backup would be older than their state.
    writeFileSync(join(copy, voteName), "", { mode: 0o600 });
    const progress = { begin: () => undefined, add: () => undefined };
    const { problems } = (await examine({ dataDir: copy, nowMs: Date.now, progress })).report;
    const advice = problems.find(({ code }) => code === "snapshot-differs")?.message ?? "";
    assert.match(advice, /other nodes/);
    assert.not.match(advice, /backup/);
  }
});

test("reports leftover files, quarantined files, and a second backend's snapshot as notes", async () => {
  const [lmdb] = directories as [string, string];
  const copy = copyOf(lmdb);
  for (const name of ["kron.snapshot.next", "kron.snapshot-lock", "kron.snapshot.damaged-17"]) {
    writeFileSync(join(copy, name), "x", { mode: 0o600 });
  }
  const sortedCodes = noteCodes(runDoctor(copy, [])).sort();
  assert.equal(sortedCodes, ["leftover", "leftover", "quarantined"]);
  const both = copyOf(lmdb);
  const older = await openLmdbBackend(join(both, "kron.snapshot.1"), { disk: nodeDisk, readOnly: true });
  const plain = await openFileBackend(join(both, "kron.snapshot.pages"), { disk: nodeDisk, clock: systemClock() });
  await plain.write(async (batch) => {
    older.visit(allKeys, (key, value) => {
      batch.put(key, value);
      return true;
    });
  });
  const report = runDoctor(both, []);
  assert.equal(noteCodes(report), ["leftover"]);
  assert.is((report.replay as { snapshotMatches: boolean }).snapshotMatches, true);
});

test("reports a journal that ends before the snapshot, and that Kron can't start if the sync marker is gone too", () => {
  for (const directory of directories) {
    const copy = copyOf(directory);
    rmSync(join(copy, "kron.aof"));
    assert.is(startOf(runDoctor(copy, ["redundancy-lost"])), "snapshot");
  }
  const [lmdb] = directories as [string, string];
  const copy = copyOf(lmdb);
  // Remove both files that record where the journal ended.
  for (const name of ["kron.aof", "kron.sync"]) rmSync(join(copy, name));
  assert.is(startOf(runDoctor(copy, ["journal-behind-snapshot"])), false);
});

test("an older snapshot whose later entries are gone is only a note", () => {
  const [lmdb] = directories as [string, string];
  const copy = copyOf(lmdb);
  const last = (kronJson(["journal", "verify", "--data-dir", copy]) as { lastIndex: number; uuid: string }).lastIndex;
  const uuid = Buffer.from(kronJson(["journal", "verify", "--data-dir", copy]).uuid as string, "hex");
  for (const name of nodeDisk.list(copy)) if (/aof|sync/.test(name)) rmSync(join(copy, name));
  createJournal(copy, nodeDisk, { uuid, firstIndex: last + 1 });
  const report = runDoctor(copy, []);
  assert.equal(noteCodes(report), ["older-snapshot-gap"]);
  assert.is(startOf(report), "snapshot");
});

test("rereads a journal that's compacted while doctor is running", async () => {
  const dataDir = join(scratchDirectory(), "data");
  const files = { snapshot: "file", segmentSize: 65_536, checkpoint: { size: 65_536 } } as const;
  const runtime = new Kron({ dataDir, ...files, logger: quiet, keepAlive: false });
  await runtime.schedule("big", { every: "1d", overlap: "allow", concurrency: 64 }, () => undefined);
  await runtime.start();
  const early = copyOf(dataDir);
  const payload = "p".repeat(30_000);
  while (readJournalInfo(dataDir, nodeDisk).firstIndex === 1) {
    await Promise.all(Array.from({ length: 50 }, () => runtime.timers.trigger("big", { payload })));
    await runtime.checkpoint();
  }
  await runtime.shutdown();
  const context = createContext({ dataDir: early });
  let isChanged = false;
  const begin = (phase: string): void => {
    if (phase !== "verifying snapshots" || isChanged) return;
    isChanged = true;
    rmSync(early, { recursive: true });
    copyDirectory(dataDir, early);
  };
  const { report, start } = await examine({ ...context, progress: { begin, add: () => undefined } });
  assert.equal([isChanged, report.problems, start.isPossible], [true, [], true]);
});

test.run();
