/**
 * Tests opening a journal from a snapshot: which segments are read, which are skipped, and which mismatches are
 * rejected.
 */

import { normalize } from "node:path";
import { equal, instance, is, ok } from "uvu/assert";
import { type Base, emptyBase } from "../../../src/journal/format/base.ts";
import { createSyncMarker } from "../../../src/journal/format/sync-marker.ts";
import { lockJournal } from "../../../src/journal/journal.ts";
import { readJournal } from "../../../src/journal/reader.ts";
import { isKronError, KronError } from "../../../src/primitives/errors.ts";
import { openJournal } from "../../support/open-journal.ts";
import { casesOf, roundsOf } from "../../support/seeded.ts";
import { SimDisk } from "../../support/sim-disk.ts";
import { suite } from "../../support/suite.ts";
import { commit, directory, numbersOf, open, TestClock, type TestJournal, testRandom } from "../harness.ts";
import {
  baseAt,
  harnessUuid,
  longDisk,
  longEntry,
  openLong,
  range,
  sealedFirstIndexes,
  sealedPaths,
  tinyLimits,
} from "../long-journal.ts";

const test = suite("journal recovery from a snapshot");
const active = `${directory}/kron.aof`;
const syncMarker = `${directory}/kron.sync`;
const count = 24;

/** Expects the open to fail, checks that it released the lock and closed its files, and returns the error. */
function openError(disk: SimDisk, base?: Base): KronError {
  let released = 0;
  const acquireLock = () => ({ release: () => void released++ });
  try {
    open(disk, { acquireLock }, base);
  } catch (error) {
    if (!(error instanceof KronError)) throw error;
    equal([released, disk.openCount], [1, 0]);
    ok(error.hint !== undefined);
    return error;
  }
  throw new Error("Expected open() to throw");
}

/** Returns the error's code and the range of missing entries. */
function missingRange({ code, details }: KronError): unknown[] {
  return [code, details?.firstIndex, details?.lastIndex];
}

/** Returns a copy of the disk after `dropBefore(index)`. */
async function copyAfterDrop(disk: SimDisk, index: number): Promise<SimDisk> {
  const after = disk.copy();
  const opened = open(after, { limits: tinyLimits });
  await opened.journal.dropBefore(index);
  await opened.journal.close();
  return after.copy();
}

test("lockJournal() takes the lock, and recover() replays the entries after the snapshot", async () => {
  const disk = await longDisk(count);
  const calls: string[] = [];
  const options = {
    ...({ directory, disk, clock: new TestClock(), random: testRandom(), profile: "standard" } as const),
    ...({ durability: { kind: "always" }, report: () => undefined, limits: tinyLimits } as const),
    acquireLock: () => {
      calls.push("lock");
      return { release: () => void calls.push("release") };
    },
  };
  const locked = lockJournal(options);
  equal(calls, ["lock"]);
  const journal = await locked.recover(baseAt(20), (index) => calls.push(`replay ${index}`));
  equal(calls, ["lock", "replay 21", "replay 22", "replay 23", "replay 24"]);
  equal(locked.info, { uuid: Buffer.from(journal.uuid), firstIndex: 1, durableIndex: count, hasSegments: true });
  is(journal.replayedIndex, count);
  await journal.close();
  is(calls.at(-1), "release");
  lockJournal(options).abandon();
  equal(calls.slice(-2), ["lock", "release"]);
  is(disk.openCount, 0);
  equal((await openJournal(options, () => undefined)).replayedIndex, count);
});

test("recover() lets the event loop run during a slow replay", async () => {
  const disk = new SimDisk();
  const written = open(disk);
  await commit(written, ...range(1, 500).map(longEntry));
  await written.journal.close();

  const locked = lockJournal({
    ...({ directory, disk, clock: new TestClock(), random: testRandom(), profile: "standard" } as const),
    ...({ durability: { kind: "always" }, report: () => undefined } as const),
    acquireLock: () => ({ release: () => undefined }),
  });
  const events: unknown[] = [];
  setImmediate(() => events.push("turn"));

  const journal = await locked.recover(undefined, (index) => {
    // Use up the first time slice.
    if (index === 1) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 5);
    events.push(index);
  });

  ok(events.slice(0, -1).includes("turn"));
  await journal.close();
});

test("replays exactly the entries after a snapshot at any index, then accepts new ones", async () => {
  const disk = await longDisk(count);
  for (let index = 0; index <= count; index += 1) {
    const after = disk.copy();
    const opened = await openLong(after, count + 2, {}, baseAt(index));
    equal(numbersOf(opened.replayed), range(index + 1, count));
    await opened.journal.close();
    // The checksum chain is intact, including the part that wasn't read.
    equal(numbersOf(open(after).replayed), range(1, count + 2));
  }
});

test("doesn't read segments that the snapshot fully covers", async () => {
  const disk = await longDisk(count);
  const firstIndexes = sealedFirstIndexes(disk);
  ok(firstIndexes.length >= 4);
  for (const base of [0, ...firstIndexes.map((first) => first - 1), ...firstIndexes, count]) {
    const opened = new Set<string>();
    const after = disk.copy();
    after.failIf = (call, path) => {
      if (call === "openRead") opened.add(path);
      return undefined;
    };
    open(after, {}, baseAt(base));
    for (const [at, path] of sealedPaths(disk).entries()) {
      const isNeeded = (firstIndexes[at + 1] ?? activeFirstIndex(disk)) > base + 1;
      is(opened.has(path), isNeeded, `${path} for a base at ${base}`);
    }
  }
});

/** Returns the index of the active segment's first entry. */
function activeFirstIndex(disk: SimDisk): number {
  let first = 0;
  readJournal(directory, disk.copy(), (index, _term, _entry, { segment }) => {
    if (segment === "kron.aof" && first === 0) first = index;
  });
  return first;
}

test("ignores damage that the snapshot covers and rejects damage after it", async () => {
  const disk = await longDisk(count);
  const paths = sealedPaths(disk);
  const firstIndexes = sealedFirstIndexes(disk);
  const base = baseAt((firstIndexes[2] ?? 0) + 1);
  for (const [at, path] of [...paths, active].entries()) {
    for (const change of ["damage", "missing"] as const) {
      const after = disk.copy();
      if (change === "damage") after.put(path, after.contents(path).fill(0xff, 600, 610));
      else after.drop(path);
      if (at < 2 || (at === 2 && change === "damage"))
        equal(numbersOf(open(after, {}, base).replayed), range(base.index + 1, count));
      else is(openError(after, base).code, "KRON_JOURNAL_CORRUPT", `${path} ${change}`);
    }
  }
  const after = disk.copy();
  after.drop(paths[3] ?? "");
  const [, first, last] = missingRange(openError(after, base));
  equal([first, last], [firstIndexes[3], (firstIndexes[4] ?? 0) - 1]);
});

test.slow("never silently loses entries after the snapshot when any byte is flipped following a drop", async () => {
  const disk = new SimDisk();
  const opened = await openLong(disk, 12);
  const firstIndexes = sealedFirstIndexes(disk);
  await opened.journal.dropBefore(firstIndexes.at(-1) ?? 0);
  const left = disk.copy();
  ok(firstIndexes.length >= 3 && sealedPaths(left).length === 1);
  // The sync marker's other slot still has the previous first index.
  const base = baseAt(firstIndexes.at(-1) ?? 0);
  for (const path of [...sealedPaths(left), active, syncMarker]) {
    const bytes = left.contents(path);
    let rejectedCount = 0;
    for (const at of casesOf(bytes.keys())) {
      const damaged = left.copy();
      const changed = Buffer.from(bytes);
      changed[at] = (changed[at] ?? 0) ^ 0x80;
      damaged.put(path, changed);
      try {
        equal(numbersOf(open(damaged, {}, base).replayed), range(base.index + 1, 12), `${path}:${at}`);
      } catch (error) {
        ok(isKronError(error, "KRON_JOURNAL_CORRUPT"), `${path}:${at}: ${error}`);
        rejectedCount += 1;
      }
    }
    if (path === syncMarker) is(rejectedCount, 0, "one intact slot is enough");
    else ok(rejectedCount > roundsOf(600), `${path}: ${rejectedCount}`);
  }
});

test("rejects a snapshot from another journal, whichever file has the journal ID", async () => {
  const disk = await longDisk(count);
  const foreign: Base = { index: 20, term: 0, uuid: new Uint8Array(16).fill(9) };
  const onlyActive = await copyAfterDrop(disk, count + 1);
  const noSyncMarker = onlyActive.copy();
  noSyncMarker.drop(syncMarker);
  const onlySegments = disk.copy();
  onlySegments.drop(syncMarker);
  for (const candidate of [disk.copy(), onlyActive, noSyncMarker, onlySegments]) {
    const error = openError(candidate, foreign);
    is(error.code, "KRON_SNAPSHOT_FOREIGN");
    is(error.details?.snapshot, "09".repeat(16));
  }
  // An empty directory has no ID to compare, so it's reported as a journal that ends too early.
  const empty = new SimDisk();
  is(openError(empty, foreign).code, "KRON_JOURNAL_CORRUPT");
});

test("treats an active segment from another journal as corruption, not as a torn write", async () => {
  const disk = await longDisk(3);
  const otherDisk = new SimDisk();
  await commit(open(otherDisk, { random: testRandom(77) }), longEntry(1));
  for (const base of [undefined, baseAt(3)]) {
    const after = disk.copy();
    after.put(active, otherDisk.contents(active));
    is(openError(after, base).code, "KRON_JOURNAL_CORRUPT");
  }
  const freshDisk = new SimDisk();
  const opened = open(freshDisk);
  await opened.journal.close();
  freshDisk.put(active, otherDisk.contents(active));
  is(openError(freshDisk, baseAt(0)).details?.fault, "segment belongs to another journal");
});

test("reports the range of entries missing between the snapshot and the journal", async () => {
  const disk = await longDisk(count);
  const firstIndexes = sealedFirstIndexes(disk);
  const first = firstIndexes[2] ?? 0;
  const after = await copyAfterDrop(disk, first);
  equal(missingRange(openError(after, baseAt(first - 3))), ["KRON_JOURNAL_CORRUPT", first - 2, first - 1]);
  equal(numbersOf(open(after.copy(), {}, baseAt(first - 1)).replayed), range(first, count));
  // Without the sync marker, the segment names reveal the gap.
  after.drop(syncMarker);
  equal(missingRange(openError(after.copy(), baseAt(first - 3))), ["KRON_JOURNAL_CORRUPT", first - 2, first - 1]);
  // With only the active segment left, its first frame does.
  const last = await copyAfterDrop(disk, count + 1);
  last.drop(syncMarker);
  equal(sealedFirstIndexes(last), []);
  const [code, from] = missingRange(openError(last, baseAt(3)));
  equal([code, from], ["KRON_JOURNAL_CORRUPT", 4]);
});

test("rejects a journal that ends before its snapshot, unless the sync marker shows nothing was lost", async () => {
  const disk = await longDisk(count);
  equal(missingRange(openError(disk.copy(), baseAt(count + 1))), ["KRON_JOURNAL_CORRUPT", count + 1, count + 1]);
  const noSyncMarker = disk.copy();
  noSyncMarker.drop(syncMarker);
  equal(missingRange(openError(noSyncMarker, baseAt(count + 9))), ["KRON_JOURNAL_CORRUPT", count + 1, count + 9]);
  const empty = new SimDisk();
  equal(missingRange(openError(empty, baseAt(5))), ["KRON_JOURNAL_CORRUPT", 1, 5]);
  const onlySyncMarker = disk.copy();
  for (const path of [...sealedPaths(disk), active]) onlySyncMarker.drop(path);
  equal(missingRange(openError(onlySyncMarker, baseAt(count - 1))), ["KRON_JOURNAL_CORRUPT", 1, count]);
  const { notices } = open(onlySyncMarker, {}, baseAt(count));
  equal(notices, [{ kind: "damage-skipped", segment: "kron.aof", offset: 0, fault: "missing" }]);
  equal(open(onlySyncMarker.copy(), {}, baseAt(count)).notices, []);
  const noActive = disk.copy();
  noActive.drop(active);
  is(open(noActive.copy(), {}, baseAt(count)).journal.replayedIndex, count);
  noActive.drop(syncMarker);
  is(openError(noActive, baseAt(count)).code, "KRON_JOURNAL_CORRUPT");
});

test("requires a snapshot once segments have been dropped", async () => {
  const disk = await longDisk(count);
  const first = sealedFirstIndexes(disk)[1] ?? 0;
  const after = await copyAfterDrop(disk, first);
  const error = openError(after.copy());
  equal(missingRange(error), ["KRON_SNAPSHOT_CORRUPT", 1, first - 1]);
  ok(error.hint?.includes("kron restore"));
  after.drop(syncMarker);
  equal(missingRange(openError(after)), ["KRON_SNAPSHOT_CORRUPT", 1, first - 1]);
});

test("rebuilds a missing or damaged sync marker if the snapshot covers the dropped entries", async () => {
  const disk = await longDisk(count);
  const firstIndexes = sealedFirstIndexes(disk);
  for (const index of [...firstIndexes.slice(1), count + 1]) {
    for (const isLost of [true, false]) {
      const after = await copyAfterDrop(disk, index);
      const first = sealedFirstIndexes(after)[0] ?? activeFirstIndex(after);
      if (isLost) after.drop(syncMarker);
      else after.put(syncMarker, after.contents(syncMarker).fill(0x55));
      const opened: TestJournal = open(after, {}, baseAt(count - 1));
      equal(opened.notices, [{ kind: "sync-marker-rebuilt", path: normalize(syncMarker) }]);
      is(opened.journal.firstIndex, first);
      equal(numbersOf(opened.replayed), [count]);
      await commitAll(opened, count + 1, count + 4);
      equal(numbersOf(open(after.copy(), {}, baseAt(first - 1)).replayed), range(first, count + 4));
    }
  }
});

async function commitAll(opened: TestJournal, first: number, last: number): Promise<void> {
  for (const number of range(first, last)) await commit(opened, longEntry(number));
}

test("continues the chain from the newest sealed segment when the active segment's first batch is torn", async () => {
  // Find a length where the last entry is the first in its segment. That entry is unsynced when the power fails.
  let last = count;
  let disk = await longDisk(last);
  while (activeFirstIndex(disk) !== last) {
    last += 1;
    disk = await longDisk(last);
  }
  const head = disk.contents(active);
  for (const at of [520, 552, 560, 1023]) {
    const after = disk.copy();
    after.put(syncMarker, (await longDisk(last - 1)).contents(syncMarker));
    after.put(active, Buffer.from(head).fill(head.readUInt8(at) ^ 0xff, at, at + 1));
    const opened = open(after, { limits: tinyLimits }, baseAt(last - 1));
    is(opened.notices[0]?.kind, "torn-tail-truncated", String(at));
    equal(numbersOf(opened.replayed), []);
    await commitAll(opened, last, last + 2);
    equal(numbersOf(open(after.copy()).replayed), range(1, last + 2));
  }
});

test("rejects entries with a lower term than the snapshot", async () => {
  const disk = await longDisk(0);
  const base = { ...baseAt(0), term: 3 };
  const first = open(disk, {}, base);
  await commit(first, longEntry(1));
  equal(
    first.sink.committedEntries.map(([, term]) => term),
    [3],
  );
  await first.journal.close();
  is(openError(disk.copy(), { ...base, term: 4 }).code, "KRON_JOURNAL_CORRUPT");
  equal(numbersOf(open(disk, {}, base).replayed), [1]);
});

test("opening from a snapshot either recovers or throws a KronError when any disk call fails", async () => {
  const disk = await longDisk(count);
  const first = sealedFirstIndexes(disk)[2] ?? 0;
  const shorter = await copyAfterDrop(disk, first);
  const torn = shorter.copy();
  torn.put(active, Buffer.concat([torn.contents(active).subarray(0, 3584), Buffer.alloc(512, 3)]));
  // An interrupted drop: the sync marker has advanced, but the files are still there.
  const interrupted = shorter.copy();
  for (const path of sealedPaths(disk).slice(0, 2)) interrupted.put(path, disk.contents(path));
  const noSyncMarker = shorter.copy();
  noSyncMarker.drop(syncMarker);
  for (const [what, start] of Object.entries({ shorter, torn, interrupted, noSyncMarker })) {
    for (const base of [first - 1, first, count]) {
      const baseline = start.copy();
      const good = open(baseline, {}, baseAt(base));
      equal(numbersOf(good.replayed), range(base + 1, count));
      for (const call of casesOf(range(1, baseline.calls))) {
        const after = start.copy();
        after.failAt = { call, code: "EIO" };
        const where = `${what}, base ${base}, call ${call} (${baseline.trace[call - 1]})`;
        try {
          equal(numbersOf(open(after, {}, baseAt(base)).replayed), range(base + 1, count), where);
        } catch (error) {
          ok(isKronError(error), `${where}: ${error}`);
          if (after.trace[call - 1] !== "close") is(after.openCount, 0, `${where}: files left open`);
        }
        const lost = after.crash({ sector: () => "old", size: () => "old", names: () => 0 });
        equal(numbersOf(open(lost, {}, baseAt(base)).replayed), range(base + 1, count), `${where}, then a crash`);
      }
    }
  }
});

test("removes files left by an interrupted drop on the next open, without reading them", async () => {
  const disk = await longDisk(count);
  const firstIndexes = sealedFirstIndexes(disk);
  const first = firstIndexes[3] ?? 0;
  const after = await copyAfterDrop(disk, first);
  for (const path of sealedPaths(disk).slice(1, 3)) after.put(path, Buffer.alloc(100, 7));
  const indexes: number[] = [];
  const reading = readJournal(directory, after, (index) => indexes.push(index));
  equal([reading.verdict, reading.firstIndex], [{ kind: "clean" }, first]);
  equal(indexes, range(first, count));
  equal(sealedFirstIndexes(after), firstIndexes.slice(1), "a reader removes nothing");
  is(reading.segments, firstIndexes.length - 3 + 1);
  const failingDisk = after.copy();
  failingDisk.failIf = (call, path) => (call === "remove" && path !== `${active}.next` ? "EACCES" : undefined);
  const left = open(failingDisk, { limits: tinyLimits }, baseAt(count));
  equal(
    left.notices.map(({ kind }) => kind),
    ["drop-failed"],
  );
  failingDisk.failIf = undefined;
  equal(await left.journal.dropBefore(first), { segments: 2, bytes: 200 });
  equal(sealedFirstIndexes(failingDisk), firstIndexes.slice(3));
  const opened = open(after, { limits: tinyLimits }, baseAt(count));
  equal(opened.notices, []);
  equal(sealedFirstIndexes(after), firstIndexes.slice(3));
  is(opened.journal.segmentCount, firstIndexes.length - 3 + 1);
  instance(opened.journal.uuid, Uint8Array);
});

test("emptyBase() returns a base only if the journal ID is known", () => {
  const found = { firstIndex: 1, durableIndex: 0, hasSegments: true };
  const uuid = new Uint8Array(16);
  equal(emptyBase({ ...found, uuid }), { index: 0, term: 0, uuid });
  is(emptyBase({ ...found, uuid: undefined }), undefined);
});

test("skips trailing garbage in a sealed segment if the next segment or the sync marker shows nothing is missing", async () => {
  const disk = await longDisk(count);
  const last = sealedPaths(disk).at(-1) ?? "";
  disk.put(last, Buffer.concat([disk.contents(last), Buffer.of(0, 1)]));
  const { replayed, notices } = open(disk.copy());
  equal([numbersOf(replayed), notices.map(({ kind }) => kind)], [range(1, count), ["damage-skipped"]]);
  const lastIndex = (sealedFirstIndexes(disk).at(-1) ?? 0) + 2;
  disk.put(active, disk.contents(active).fill(0, 512));
  createSyncMarker(disk, syncMarker, { uuid: harnessUuid, firstIndex: 1, durable: lastIndex });
  is(open(disk.copy()).journal.replayedIndex, lastIndex);
  disk.drop(syncMarker);
  is(openError(disk).code, "KRON_JOURNAL_CORRUPT");
});

test.run();
