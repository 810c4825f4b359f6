/** Tests waiting for entries to be synced, and the journal's size stats. */

import { equal, is, ok } from "uvu/assert";
import { journalLimits, profileLimits } from "../../src/journal/format/limits.ts";
import { isKronError } from "../../src/primitives/errors.ts";
import { openJournal } from "../support/open-journal.ts";
import { SimDisk } from "../support/sim-disk.ts";
import { suite } from "../support/suite.ts";
import { commit, directory, entryOf, numbersOf, open, smallLimits, TestClock, testRandom, turns } from "./harness.ts";
import { range } from "./long-journal.ts";

const test = suite("journal durability");
/** Large enough that the next segment is never prepared, so its fsyncs don't interfere. */
const oneSegment = { limits: { minSegmentBytes: 1024 * 1024 } };
const everysec = { ...oneSegment, durability: { kind: "everysec" } } as const;

/** Appends the outcome of `promise` to `outcomes`: the index, followed by the error code if it rejects. */
function watch(outcomes: unknown[], index: number, promise: Promise<void>): void {
  promise.then(
    () => outcomes.push(index),
    (error: unknown) => outcomes.push(isKronError(error) ? `${index} ${error.code}` : error),
  );
}

test("synced() resolves once the index is on disk, which can be after it commits", async () => {
  const disk = new SimDisk();
  const { journal, sink, clock } = open(disk, everysec);
  const outcomes: unknown[] = [];
  disk.holdSyncs = true;
  for (const number of [1, 2, 3]) journal.propose(entryOf(number));
  for (const index of [0, 2, 3, 4]) watch(outcomes, index, journal.synced(index));
  await turns();
  equal([outcomes, sink.committedEntries.length], [[0], 3]);
  equal([journal.lastIndex, journal.durableIndex], [3, 0]);
  clock.advance(1000);
  await turns();
  equal(outcomes, [0]);
  disk.releaseSyncs();
  await turns();
  equal(outcomes, [0, 2, 3]);
  equal([journal.lastIndex, journal.durableIndex], [3, 3]);
  journal.propose(entryOf(4));
  await turns();
  clock.advance(1000);
  disk.releaseSyncs();
  await turns();
  equal(outcomes, [0, 2, 3, 4]);
});

test("synced() also settles on segment rotation and on close()", async () => {
  const disk = new SimDisk();
  const { journal } = open(disk, { durability: { kind: "everysec" } });
  const outcomes: unknown[] = [];
  journal.propose(entryOf(1, 2000));
  await turns();
  watch(outcomes, 1, journal.synced(1));
  journal.propose(entryOf(2, 2000));
  await turns();
  equal(outcomes, [1]);
  watch(outcomes, 2, journal.synced(2));
  watch(outcomes, 3, journal.synced(3));
  await journal.close();
  await turns();
  equal(outcomes, [1, 2, "3 KRON_STOPPED"]);
  watch(outcomes, 2, journal.synced(2));
  watch(outcomes, 4, journal.synced(4));
  await turns();
  equal(outcomes.slice(3), [2, "4 KRON_STOPPED"]);
});

test("synced() rejects after a journal failure, unless the entry was already synced", async () => {
  const disk = new SimDisk();
  const opened = open(disk, everysec);
  const { journal, clock } = opened;
  const outcomes: unknown[] = [];
  await commit(opened, entryOf(1));
  clock.advance(1000);
  await turns();
  await commit(opened, entryOf(2));
  watch(outcomes, 2, journal.synced(2));
  disk.failIf = (call) => (call === "syncData" ? "EIO" : undefined);
  clock.advance(1000);
  await turns();
  watch(outcomes, 2, journal.synced(2));
  watch(outcomes, 1, journal.synced(1));
  await turns();
  equal(outcomes.sort(), [1, "2 KRON_JOURNAL_FAILED", "2 KRON_JOURNAL_FAILED"]);
  equal([journal.lastIndex, journal.durableIndex], [2, 1]);
  await journal.close();
  watch(outcomes, 3, journal.synced(3));
  await turns();
  is(outcomes.at(-1), "3 KRON_JOURNAL_FAILED", "reports the failure rather than the close");
});

test("an unstarted journal reports its recovered entries and rejects dropBefore()", async () => {
  const disk = new SimDisk();
  await commit(open(disk), entryOf(1), entryOf(2));
  const options = {
    ...({ directory, disk: disk.copy(), clock: new TestClock(), random: testRandom(), profile: "standard" } as const),
    ...({ durability: { kind: "always" }, report: () => undefined, limits: smallLimits } as const),
    acquireLock: () => ({ release: () => undefined }),
  };
  const journal = await openJournal(options, () => undefined);
  const { lastIndex, durableIndex, writtenBytes, segmentCount, bytes } = journal;
  equal([lastIndex, durableIndex, writtenBytes, segmentCount, bytes], [2, 2, 0, 1, 4096]);
  const outcomes: unknown[] = [];
  watch(outcomes, 2, journal.synced(2));
  watch(outcomes, 3, journal.synced(3));
  watch(
    outcomes,
    0,
    journal.dropBefore(1).then(() => undefined),
  );
  await turns();
  equal(outcomes, [2, "3 KRON_NOT_STARTED", "0 KRON_NOT_STARTED"]);
  await journal.close();
});

test("writtenBytes grows by whole sectors with each write", async () => {
  const disk = new SimDisk();
  const opened = open(disk);
  is(opened.journal.writtenBytes, 0);
  await commit(opened, entryOf(1));
  is(opened.journal.writtenBytes, 512);
  await commit(opened, entryOf(2, 1000));
  is(opened.journal.writtenBytes, 512 + 1536);
  await commit(opened, entryOf(3, 10_000));
  is(opened.journal.segmentCount, 2);
  is(
    opened.journal.bytes,
    2560 + disk.contents(`${directory}/kron.aof`).length,
    "includes bytes beyond the preallocated size",
  );
});

test("journalLimits() scales the other limits down with the segment size", () => {
  equal(journalLimits("standard"), profileLimits.standard);
  equal(journalLimits("edge", {}), profileLimits.edge);
  const kib = 1024;
  const small = journalLimits("standard", { maxSegmentBytes: 64 * kib });
  equal(
    [small.minSegmentBytes, small.lowSpaceSegmentBytes, small.maxBatchBytes],
    [64 * kib, 4 * kib, 32 * kib],
    "64 KiB",
  );
  const middle = journalLimits("standard", { maxSegmentBytes: 4096 * kib });
  equal([middle.minSegmentBytes, middle.lowSpaceSegmentBytes], [1024 * kib, 64 * kib]);
  equal(middle.maxBatchBytes, 2048 * kib);
  const tiny = journalLimits("edge", { maxSegmentBytes: 2048 });
  equal([tiny.minSegmentBytes, tiny.lowSpaceSegmentBytes], [2048, 1024]);
  const custom = { ...smallLimits, maxBatchBytes: 700, maxPendingBytes: 900 };
  equal(journalLimits("edge", custom), custom);
});

test("keeps segments within a 64 KiB limit and uses the last free space on a nearly full disk", async () => {
  const disk = new SimDisk();
  const segmentBytes = 64 * 1024;
  const limits = { minSegmentBytes: segmentBytes, maxSegmentBytes: segmentBytes };
  const opened = open(disk, { limits });
  const { journal, sink, clock } = opened;
  let number = 0;
  for (let round = 0; round < 40; round += 1) {
    for (let batchIndex = 0; batchIndex < 50; batchIndex += 1) {
      number += 1;
      journal.propose(entryOf(number, 900));
    }
    await turns(10);
    clock.advance(2);
  }
  is(sink.committedEntries.length, number);
  const sealed = disk.paths().filter((path) => /[0-9a-f]{16}$/.test(path));
  ok(sealed.length >= 30, String(sealed.length));
  for (const path of sealed) ok(disk.contents(path).length <= segmentBytes, path);
  is(journal.segmentCount, sealed.length + 1);
  disk.freeBytes = 20_000;
  const before = number;
  while (sink.rejectedEntries.length === 0 && number < before + 300) {
    number += 1;
    journal.propose(entryOf(number, 900));
    await turns(4);
    clock.advance(2);
  }
  // Entries fill the rest of the active segment and most of the free space.
  ok(number > before + 15, `${number - before}`);
  is(sink.failures.length, 0);
  await journal.dropBefore(before);
  equal(numbersOf(open(disk.copy(), { limits }, { index: number - 1, term: 0, uuid: journal.uuid }).replayed), []);
  equal(
    numbersOf(open(disk.copy(), { limits }, { index: before, term: 0, uuid: journal.uuid }).replayed),
    range(before + 1, number - 1),
  );
});

test.run();
