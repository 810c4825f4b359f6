/** Tests which segments `dropBefore` removes, and that a fault partway through loses nothing. */

import { equal, is, ok } from "uvu/assert";
import { type DropResult, SealedSegments } from "../../src/journal/segments.ts";
import { codeOf } from "../support/runtimes.ts";
import { type CrashChoice, SimDisk } from "../support/sim-disk.ts";
import { suite } from "../support/suite.ts";
import { commit, directory, numbersOf, open, type TestJournal, turns } from "./harness.ts";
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

const test = suite("journal drop");
const active = `${directory}/kron.aof`;
const syncMarker = `${directory}/kron.sync`;
const count = 24;

/** Advances the clock on each event loop iteration, so that idle timers fire, until `promise` settles. */
async function settle<T>(opened: TestJournal, promise: Promise<T>): Promise<T> {
  let isSettled = false;
  const markSettled = (): void => {
    isSettled = true;
  };
  promise.then(markSettled, markSettled);
  for (let turn = 0; turn < 200 && !isSettled; turn += 1) {
    await turns(1);
    opened.clock.advance(50);
  }
  ok(isSettled, "the promise never settled");
  return promise;
}

test("dropBefore() removes segments that contain only older entries and returns the totals", async () => {
  const disk = new SimDisk();
  const opened = await openLong(disk, count);
  const { journal } = opened;
  const firstIndexes = sealedFirstIndexes(disk);
  const bytes = journal.bytes;
  is(journal.segmentCount, firstIndexes.length + 1);
  is(
    bytes,
    [...sealedPaths(disk), active].reduce((sum, path) => sum + disk.contents(path).length, 0),
  );
  equal(await journal.dropBefore(firstIndexes[1] ?? 0), { segments: 1, bytes: 3584 });
  equal(sealedFirstIndexes(disk), firstIndexes.slice(1));
  equal(
    [journal.firstIndex, journal.segmentCount, journal.bytes],
    [firstIndexes[1], firstIndexes.length, bytes - 3584],
  );
  const calls = disk.calls;
  equal(await journal.dropBefore((firstIndexes[2] ?? 0) - 1), { segments: 0, bytes: 0 });
  equal(await journal.dropBefore(0), { segments: 0, bytes: 0 });
  is(disk.calls, calls, "a no-op makes no disk calls");
  equal(await journal.dropBefore((firstIndexes[3] ?? 0) + 1), { segments: 2, bytes: 7168 });
  equal(await journal.dropBefore(1e9), { segments: firstIndexes.length - 3, bytes: 3584 * (firstIndexes.length - 3) });
  equal(sealedFirstIndexes(disk), []);
  await commit(opened, longEntry(count + 1));
  await journal.close();
  const { replayed } = open(disk, {}, baseAt(count));
  equal(numbersOf(replayed), [count + 1]);
});

test("dropBefore() retains the newest sealed segment while the active segment is empty", async () => {
  const disk = await longDisk(count);
  // Recovery seals a torn segment and continues in an empty one.
  const torn = disk.contents(active);
  const end = torn.findLastIndex((byte) => byte !== 0) + 1;
  disk.put(active, Buffer.concat([torn.subarray(0, Math.ceil(end / 512) * 512), Buffer.alloc(512, 3)]));
  const opened = open(disk, { limits: tinyLimits });
  is(opened.notices[0]?.kind, "torn-tail-truncated");
  const firstIndexes = sealedFirstIndexes(disk);
  await opened.journal.dropBefore(count + 1);
  equal(sealedFirstIndexes(disk), firstIndexes.slice(-1));
  await commit(opened, longEntry(count + 1));
  await opened.journal.dropBefore(count + 1);
  equal(sealedFirstIndexes(disk), []);
  is(opened.journal.firstIndex, count + 1);
  equal(numbersOf(open(disk.copy(), {}, baseAt(count)).replayed), [count + 1]);
});

test("dropBefore() syncs the new first index before deleting, then deletes one file per event loop iteration", async () => {
  const disk = new SimDisk();
  const opened = await openLong(disk, count);
  const total = sealedPaths(disk).length;
  disk.holdSyncs = true;
  const drop = opened.journal.dropBefore(count + 1);
  await turns(4);
  equal([disk.heldCount, sealedPaths(disk).length, opened.journal.firstIndex > 1], [1, total, true]);
  disk.holdSyncs = false;
  disk.releaseSyncs();
  for (let left = total - 1; left >= 0; left -= 1) {
    await turns(1);
    const now = sealedPaths(disk).length;
    ok(now >= left, `${now} files after a turn that should leave ${left}`);
  }
  is((await drop).segments, total);
});

test("serializes overlapping drops while commits continue", async () => {
  const disk = new SimDisk();
  const opened = await openLong(disk, count);
  const firstIndexes = sealedFirstIndexes(disk);
  const drops: Promise<DropResult>[] = [];
  for (let number = count + 1; number <= count + 12; number += 1) {
    opened.journal.propose(longEntry(number));
    drops.push(opened.journal.dropBefore(number - count));
    drops.push(opened.journal.dropBefore(number - 8));
    await turns(3);
    opened.clock.advance(110);
  }
  const all = await settle(opened, Promise.all(drops));
  equal(
    sealedFirstIndexes(disk).filter((first) => first < count + 1),
    firstIndexes.slice(all.reduce((sum, { segments }) => sum + segments, 0)),
  );
  is(opened.sink.committedEntries.length, count + 12);
  await settle(opened, opened.journal.close());
  equal(numbersOf(open(disk.copy(), {}, baseAt(count + 3)).replayed), range(count + 4, count + 12));
});

const choices: CrashChoice[] = [];
for (const lost of ["old", "new", "garbage"] as const) {
  for (const names of [0, 1, 2, 99]) {
    choices.push({
      sector: () => lost,
      size: () => (lost === "new" ? "new" : "old"),
      names: (all) => Math.min(all, names),
    });
  }
}

test.slow("power loss at any point during a drop loses only entries covered by the snapshot", async () => {
  for (const isBusy of [false, true]) {
    const disk = new SimDisk();
    const opened = await openLong(disk, count);
    const oldest = sealedFirstIndexes(disk)[3] ?? 0;
    const crashes: { disk: SimDisk; acknowledged: number; where: string }[] = [];
    disk.failIf = (call) => {
      const acknowledged = opened.sink.committedEntries.length;
      for (const choice of choices) {
        crashes.push({ disk: disk.crash(choice), acknowledged, where: `before call ${disk.calls} (${call})` });
      }
      return undefined;
    };
    const drop = opened.journal.dropBefore(oldest);
    if (isBusy) {
      for (let number = count + 1; number <= count + 5; number += 1) {
        opened.journal.propose(longEntry(number));
        await turns(2);
        opened.clock.advance(2);
      }
    }
    is((await drop).segments, 3);
    disk.failIf = undefined;
    for (const choice of choices) crashes.push({ disk: disk.crash(choice), acknowledged: count, where: "at the end" });
    ok(crashes.length > 8 * choices.length);
    for (const { disk: left, acknowledged, where } of crashes) {
      // The older snapshot ends just before the retained entries, and the newer one ends among them.
      for (const base of [oldest - 1, count - 1]) {
        const reopened = open(left.copy(), { limits: tinyLimits }, baseAt(base));
        const found = numbersOf(reopened.replayed);
        equal(found, range(base + 1, base + found.length), where);
        ok(base + found.length >= acknowledged, `${where}: ${base + found.length} of ${acknowledged}`);
        ok(reopened.journal.firstIndex <= oldest, where);
        // The drop can also be retried.
        await reopened.journal.dropBefore(oldest);
        is(reopened.journal.firstIndex, oldest, where);
      }
    }
  }
});

test("reports any disk error during a drop, loses nothing, and can retry unless a sync failed", async () => {
  const disk = await longDisk(count);
  const oldest = sealedFirstIndexes(disk)[3] ?? 0;
  const baseline = disk.copy();
  const good = open(baseline, { limits: tinyLimits });
  const callsAfterOpen = baseline.calls;
  await good.journal.dropBefore(oldest);
  ok(baseline.calls >= callsAfterOpen + 8);
  for (let call = callsAfterOpen + 1; call <= baseline.calls; call += 1) {
    const after = disk.copy();
    const opened = open(after, { limits: tinyLimits });
    after.failAt = { call, code: "EACCES" };
    const what = `call ${call} (${baseline.trace[call - 1]})`;
    const code = await codeOf(opened.journal.dropBefore(oldest));
    const isSync = baseline.trace[call - 1] === "syncData";
    equal([code, opened.sink.failures.length], isSync ? ["KRON_JOURNAL_FAILED", 1] : ["none", 0], what);
    if (isSync) equal(sealedFirstIndexes(after), sealedFirstIndexes(disk), "nothing was removed");
    else {
      equal(
        opened.notices.map(({ kind }) => kind),
        ["drop-failed"],
        what,
      );
      await opened.journal.dropBefore(oldest);
      equal(sealedFirstIndexes(after), sealedFirstIndexes(baseline), what);
      await commit(opened, longEntry(count + 1));
    }
    await opened.journal.close();
    is(after.openCount, 0, what);
    const last = isSync ? count : count + 1;
    for (const choice of choices) {
      const reopened = open(after.crash(choice), {}, baseAt(oldest));
      equal(numbersOf(reopened.replayed), range(oldest + 1, last), what);
    }
  }
});

test("reports a failed drop once, and again only after one has succeeded", async () => {
  const disk = new SimDisk();
  const opened = await openLong(disk, count);
  const firstIndexes = sealedFirstIndexes(disk);
  const { journal, notices } = opened;
  const last = sealedPaths(disk)[1] ?? "";
  disk.failIf = (call, path) => (call === "remove" && path === last ? "EACCES" : undefined);
  equal(await journal.dropBefore(firstIndexes[3] ?? 0), { segments: 1, bytes: 3584 });
  is(journal.firstIndex, firstIndexes[3]);
  is(journal.segmentCount, firstIndexes.length);
  const reported = (): unknown[] =>
    notices.map((notice) => (notice.kind === "drop-failed" ? notice.file : notice.kind));
  equal(reported(), [last.slice(-"kron.aof.0000000000000004".length)]);
  is((await journal.dropBefore(firstIndexes[3] ?? 0)).segments, 0);
  is(reported().length, 1);
  disk.failIf = undefined;
  is((await journal.dropBefore(firstIndexes[4] ?? 0)).segments, 3);
  disk.failIf = (call, path) => (call === "write" && path === syncMarker ? "EIO" : undefined);
  is((await journal.dropBefore(firstIndexes[5] ?? 0)).segments, 0);
  equal(reported().slice(1), ["kron.sync"]);
  is(journal.firstIndex, firstIndexes[4], "the first index doesn't advance unless it was written");
  disk.failIf = undefined;
  is((await journal.dropBefore(firstIndexes[5] ?? 0)).segments, 1);
});

test("treats a file deleted by another process as removed", async () => {
  const disk = new SimDisk();
  const opened = await openLong(disk, count);
  disk.drop(sealedPaths(disk)[0] ?? "");
  is((await opened.journal.dropBefore(sealedFirstIndexes(disk)[1] ?? 0)).segments, 2);
  equal(opened.notices, []);
});

test("dropBefore() rejects after the journal has failed or closed", async () => {
  const disk = new SimDisk();
  const opened = await openLong(disk, count);
  const { journal, sink } = opened;
  disk.failIf = (call, path) => (call === "syncData" && path === active ? "EIO" : undefined);
  journal.propose(longEntry(count + 1));
  await turns();
  is(sink.failures.length, 1);
  const before = disk.contents(syncMarker);
  is(await codeOf(journal.dropBefore(9)), "KRON_JOURNAL_FAILED");
  ok(disk.contents(syncMarker).equals(before), "the sync marker still records the failed sync");
  await journal.close();
  is(await codeOf(journal.dropBefore(9)), "KRON_STOPPED");
});

test("close() stops a drop before the next file and waits for the sync marker's fsync", async () => {
  const disk = new SimDisk();
  const opened = await openLong(disk, count);
  const all = sealedFirstIndexes(disk);
  disk.holdSyncs = true;
  const waiting = opened.journal.dropBefore(count + 1);
  const next = opened.journal.dropBefore(count + 2);
  await turns(2);
  const closed = opened.journal.close();
  await turns(4);
  ok(disk.openCount > 0, "the sync marker stays open during its fsync");
  disk.holdSyncs = false;
  disk.releaseSyncs();
  equal(await waiting, { segments: 0, bytes: 0 });
  equal(await next, { segments: 0, bytes: 0 });
  await closed;
  is(disk.openCount, 0);
  equal(sealedFirstIndexes(disk), all);
  const reopened = open(disk.copy(), {}, baseAt(count));
  is(reopened.journal.segmentCount, 1, "the next open finishes the drop");
});

test("a drop waiting on the sync marker's fsync doesn't retry it after it fails", async () => {
  const disk = new SimDisk();
  const opened = await openLong(disk, count);
  disk.holdSyncs = true;
  // The sync marker is synced once the journal goes idle.
  opened.clock.advance(300);
  const held = disk.heldCount;
  ok(held >= 1);
  const drop = codeOf(opened.journal.dropBefore(count));
  const second = codeOf(opened.journal.dropBefore(count));
  await turns(2);
  is(disk.heldCount, held, "only one fsync of the sync marker is in flight");
  let syncs = 0;
  disk.failIf = (call, path) => {
    if (call !== "syncData" || path !== syncMarker) return undefined;
    syncs += 1;
    return "EIO";
  };
  disk.releaseSyncs();
  equal([await drop, await second], ["KRON_JOURNAL_FAILED", "KRON_JOURNAL_FAILED"]);
  is(syncs, 1);
  is(opened.sink.failures.length, 1);
  ok(sealedFirstIndexes(disk).includes(1));
});

test("close() completes while a drop is also waiting on the sync marker", async () => {
  const disk = new SimDisk();
  const opened = await openLong(disk, count);
  disk.holdSyncs = true;
  opened.clock.advance(300);
  const drop = opened.journal.dropBefore(count + 1);
  await turns(2);
  const closed = opened.journal.close();
  for (let turn = 0; turn < 10; turn += 1) {
    disk.releaseSyncs();
    await turns(2);
  }
  await drop;
  await closed;
  is(disk.openCount, 0);
});

test("SealedSegments.findBefore() stops at the active segment", () => {
  const file = (firstIndex: number) => ({ name: String(firstIndex), firstIndex, bytes: 10 });
  const sealed = new SealedSegments([file(1), file(5)]);
  equal(sealed.findBefore(5, undefined), { files: [file(1)], firstIndex: 5 });
  equal(sealed.findBefore(9, undefined).firstIndex, 5);
  equal(sealed.findBefore(8, 9).firstIndex, 5);
  equal(sealed.findBefore(9, 9), { files: [file(1), file(5)], firstIndex: 9 });
  equal(sealed.findBefore(4, 9), { files: [], firstIndex: 0 });
});

test.run();
