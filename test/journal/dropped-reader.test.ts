/** Tests reading and repairing a journal whose oldest segments have been dropped, or are being dropped concurrently. */

import { equal, is, ok, throws } from "uvu/assert";
import type { Base } from "../../src/journal/format/base.ts";
import { type ReadOptions, readJournal } from "../../src/journal/reader.ts";
import { isKronError } from "../../src/primitives/errors.ts";
import { casesOf } from "../support/seeded.ts";
import { SimDisk } from "../support/sim-disk.ts";
import { suite } from "../support/suite.ts";
import { commit, directory, entryOf, numbersOf, open, TestClock } from "./harness.ts";
import {
  baseAt,
  longDisk,
  longEntry,
  openLong,
  range,
  sealedFirstIndexes,
  sealedPaths,
  tinyLimits,
} from "./long-journal.ts";
import { repairJournal } from "./repair-journal.ts";

const test = suite("journal reader after dropped segments");
const active = `${directory}/kron.aof`;
const syncMarker = `${directory}/kron.sync`;
const count = 24;
const noLock = { clock: new TestClock(), acquireLock: () => ({ release: () => undefined }) };

function read(disk: SimDisk, options: ReadOptions = {}) {
  const indexes: number[] = [];
  const journalResult = readJournal(directory, disk, (index) => indexes.push(index), options);
  return { indexes, journalResult, kind: journalResult.verdict.kind };
}

/** Returns the disk as left by a process that was killed after `dropBefore(index)`. */
async function droppedDisk(index: number): Promise<SimDisk> {
  const disk = new SimDisk();
  const opened = await openLong(disk, count);
  await opened.journal.dropBefore(index);
  return disk.copy();
}

test("readJournal() starts at the requested index, or at the first one retained", async () => {
  const disk = await longDisk(count);
  const firstIndexes = sealedFirstIndexes(disk);
  const first = firstIndexes[2] ?? 0;
  const after = await droppedDisk(first);
  const { indexes, journalResult } = read(after);
  equal(indexes, range(first, count));
  equal([journalResult.verdict, journalResult.firstIndex, journalResult.lastIndex], [{ kind: "clean" }, first, count]);
  is(journalResult.segments, firstIndexes.length - 2 + 1);
  is(
    journalResult.bytes,
    [...sealedPaths(after), active].reduce((sum, path) => sum + after.contents(path).length, 0),
  );
  for (let from = 0; from <= count + 2; from += 1) {
    equal(read(after, { from }).indexes, range(Math.max(first, from), count));
    is(read(after, { from }).kind, "clean");
    is(read(after, { from }).journalResult.segments, journalResult.segments, "counts skipped segments too");
    is(read(after, { from }).journalResult.entries, Math.max(0, count + 1 - Math.max(first, from)));
    equal(read(disk, { from }).indexes, range(Math.max(1, from), count));
  }
  // Older segments aren't opened.
  const broken = disk.copy();
  for (const path of sealedPaths(disk).slice(0, 3)) broken.put(path, new Uint8Array(4096).fill(1));
  is(read(broken, { from: firstIndexes[3] ?? 0 }).kind, "clean");
  is(read(broken, { from: (firstIndexes[3] ?? 0) - 1 }).kind, "corrupt");
});

test("readJournal() reports whether the journal continues from the given snapshot", async () => {
  const disk = await longDisk(count);
  const first = sealedFirstIndexes(disk)[2] ?? 0;
  const after = await droppedDisk(first);
  for (const index of [first - 1, first, count]) {
    const { indexes, kind } = read(after, { base: baseAt(index) });
    equal([kind, indexes], ["clean", range(index + 1, count)]);
  }
  const { verdict } = read(after, { base: baseAt(first - 2) }).journalResult;
  equal(verdict, { kind: "dropped", firstIndex: first });
  is(read(after, { base: baseAt(count + 1) }).kind, "corrupt");
  const foreign: Base = { ...baseAt(count), uuid: new Uint8Array(16) };
  throws(
    () => read(after, { base: foreign }),
    (error: unknown) => isKronError(error, "KRON_SNAPSHOT_FOREIGN"),
  );
  is(after.openCount, 0);
});

test.slow(
  "readJournal() stays consistent when a writer appends and drops segments between any two disk calls",
  async () => {
    // The verdicts seen. "dropped" tells the reader to start over.
    const kinds = new Set<string>();
    for (const options of [{}, { base: baseAt(5) }, { from: 5 }, { base: baseAt(count) }] as const) {
      for (const dropsMost of [true, false]) {
        for (const call of casesOf(range(1, 59))) {
          const start = await longDisk(count);
          const later = start.copy();
          const opened = await openLong(later, count + 12);
          await opened.journal.dropBefore(dropsMost ? count + 8 : 9);
          const live = start.copy();
          let callCount = 0;
          live.failIf = () => {
            callCount += 1;
            if (callCount !== call) return undefined;
            for (const path of live.paths()) if (!later.exists(path)) live.drop(path);
            for (const path of later.paths()) live.put(path, later.contents(path));
            return undefined;
          };
          const { indexes, journalResult } = read(live, options);
          const { verdict } = journalResult;
          const where = `call ${call}: ${JSON.stringify(verdict)}`;
          kinds.add(verdict.kind);
          ok(["clean", "torn", "dropped"].includes(verdict.kind), where);
          const first = indexes[0] ?? 0;
          equal(indexes, range(first, first + indexes.length - 1), where);
          if (verdict.kind === "dropped") {
            is(verdict.firstIndex, opened.journal.firstIndex, where);
            ok(verdict.firstIndex > journalResult.lastIndex + 1, where);
          } else {
            ok(journalResult.lastIndex >= count, where);
            if ("base" in options) ok(indexes.length === 0 || first === options.base.index + 1, where);
          }
        }
      }
    }
    equal([...kinds].sort(), ["clean", "dropped"]);
  },
);

test("readJournal() reports corruption when a segment disappears without being dropped", async () => {
  const disk = await longDisk(count);
  for (const path of sealedPaths(disk)) {
    const live = disk.copy();
    let isListed = false;
    live.failIf = (call, at) => {
      if (call === "list") isListed = true;
      else if (isListed && call === "openRead" && at === path) live.drop(path);
      return undefined;
    };
    const { verdict } = read(live).journalResult;
    is(verdict.kind, "corrupt");
    if (verdict.kind !== "corrupt") continue;
    equal([verdict.fault, verdict.firstIndex], ["missing", Number.parseInt(path.slice(-16), 16)]);
    ok(verdict.lastIndex > verdict.firstIndex);
  }
});

test("repairJournal() truncates a journal with dropped segments so that it reopens from its snapshot", async () => {
  const first = sealedFirstIndexes(await longDisk(count))[2] ?? 0;
  const disk = await droppedDisk(first);
  for (const path of [...sealedPaths(disk), active]) {
    for (const base of [undefined, baseAt(first - 1), baseAt(first + 1), baseAt(count - 1)]) {
      const damaged = disk.copy();
      const before = damaged.contents(path).fill(0xaa, 1030, 1100);
      damaged.put(path, before);
      const readable = read(damaged).indexes;
      const snapshotIndex = base?.index ?? first - 1;
      const report = repairJournal(directory, damaged, { ...noLock, acceptLoss: true, base });
      const what = `${path}, base ${base?.index}`;
      is(damaged.openCount, 0);
      const expectedLastIndex = Math.max(snapshotIndex, report.lastIndex);
      is(report.lastIndex, expectedLastIndex, what);
      if (report.outcome === "repaired") {
        ok(
          report.quarantined.some((file) => damaged.contents(file).includes(before.subarray(1024, 1100))),
          what,
        );
        ok(expectedLastIndex >= (readable.at(-1) ?? first - 1), what);
      } else is(expectedLastIndex, count, what);
      const start = baseAt(snapshotIndex);
      const reopened = open(damaged, { limits: tinyLimits }, start);
      is(reopened.journal.replayedIndex, expectedLastIndex, what);
      equal(numbersOf(reopened.replayed), range(snapshotIndex + 1, expectedLastIndex), what);
      await commit(reopened, longEntry(expectedLastIndex + 1));
      await reopened.journal.close();
      equal(numbersOf(open(damaged.copy(), {}, start).replayed), range(snapshotIndex + 1, expectedLastIndex + 1), what);
      is(read(damaged, { base: start }).kind, "clean", what);
    }
  }
});

test("repairJournal() restarts the journal after the snapshot if it ends too early or starts too late", async () => {
  const first = sealedFirstIndexes(await longDisk(count))[2] ?? 0;
  const whole = await droppedDisk(first);
  const emptyDisk = new SimDisk();
  emptyDisk.createDirectory(directory);
  const noSyncMarker = whole.copy();
  noSyncMarker.drop(syncMarker);
  for (const [start, index] of [
    [whole, 3],
    [whole, count + 5],
    [noSyncMarker, 3],
    [noSyncMarker, count + 5],
    [emptyDisk, 7],
  ] as const) {
    const base = baseAt(index);
    const disk = start.copy();
    throws(() => open(disk, {}, base), isKronError);
    is(repairJournal(directory, disk, { ...noLock, acceptLoss: false, base }).outcome, "loss not accepted");
    const segments = start.paths().filter((path) => path !== syncMarker && !path.endsWith(".next")).length;
    const report = repairJournal(directory, disk, { ...noLock, acceptLoss: true, base });
    equal([report.outcome, report.lastIndex, report.quarantined.length], ["repaired", index, segments]);
    is(repairJournal(directory, disk, { ...noLock, acceptLoss: true, base }).outcome, "nothing to do");
    const opened = open(disk, {}, base);
    equal([opened.journal.firstIndex, opened.journal.replayedIndex], [index + 1, index]);
    await commit(opened, entryOf(index + 1));
    equal(numbersOf(open(disk.copy(), {}, base).replayed), [index + 1]);
  }
});

test.slow("repairJournal() with a snapshot can be retried after a crash at any disk call", async () => {
  const first = sealedFirstIndexes(await longDisk(count))[2] ?? 0;
  const disk = await droppedDisk(first);
  const path = sealedPaths(disk)[1] ?? "";
  disk.put(path, disk.contents(path).fill(0xaa, 1030));
  for (const [index, expectedLastIndex] of [
    [first + 1, 0],
    [first - 3, first - 3],
    [first + 4, first + 4],
  ] as const) {
    const base = baseAt(index);
    const whole = disk.copy();
    const { lastIndex } = repairJournal(directory, whole, { ...noLock, acceptLoss: true, base });
    if (expectedLastIndex > 0) is(lastIndex, expectedLastIndex);
    for (const call of casesOf(range(1, whole.calls))) {
      const damaged = disk.copy();
      damaged.failIf = () => (damaged.calls >= call ? "EIO" : undefined);
      throws(() => repairJournal(directory, damaged, { ...noLock, acceptLoss: true, base }));
      for (const names of [0, 1, 2, 3, 99]) {
        for (const fate of ["old", "new"] as const) {
          const after = damaged.crash({ sector: () => fate, size: () => fate, names: (all) => Math.min(all, names) });
          const what = `base ${index}, call ${call}, ${names} names, ${fate}`;
          let isRejected = false;
          try {
            is(open(after, {}, base).journal.replayedIndex, lastIndex, what);
          } catch (error) {
            isRejected = isKronError(error, "KRON_JOURNAL_CORRUPT");
            if (!isRejected) throw error;
          }
          if (!isRejected) continue;
          repairJournal(directory, after, { ...noLock, acceptLoss: true, base });
          is(open(after, {}, base).journal.replayedIndex, lastIndex, `${what}, repeated`);
        }
      }
    }
  }
});

test.run();
