/** Tests failed and slow syncs that overlap with each other and with ongoing writes. */

import { equal, is, ok } from "uvu/assert";
import { SimDisk } from "../support/sim-disk.ts";
import { suite } from "../support/suite.ts";
import { commit, directory, entryOf, numbersOf, open, turns } from "./harness.ts";

const test = suite("journal sync faults");
/** Large enough that the next segment is never prepared, so its fsyncs don't interfere. */
const oneSegment = { limits: { minSegmentBytes: 1024 * 1024 } };

test("everysec: treats a failed sync during rotation as fatal", async () => {
  const disk = new SimDisk();
  const { journal, sink } = open(disk, { durability: { kind: "everysec" } });
  journal.propose(entryOf(1, 2000));
  await turns();
  disk.failIf = (call, path) => (call === "syncDataNow" && path === `${directory}/kron.aof` ? "EIO" : undefined);
  journal.propose(entryOf(2, 2000));
  await turns();
  is(sink.failures.length, 1);
  is(sink.committedEntries.length, 1);
  await journal.close();
});

test("treats a prepared segment's failed sync as fatal once the segment is in use", async () => {
  const disk = new SimDisk();
  const { journal, sink } = open(disk, { durability: { kind: "everysec" } });
  disk.holdSyncs = true;
  journal.propose(entryOf(1, 2000));
  await turns();
  is(disk.heldCount, 1);
  journal.propose(entryOf(2, 2000));
  await turns();
  is(sink.committedEntries.length, 2);
  disk.failIf = (call, path) => (call === "syncData" && path.endsWith(".next") ? "EIO" : undefined);
  disk.releaseSyncs();
  is(sink.failures.length, 1);
  await journal.close();
});

test("close() completes even if the sync marker's fsync fails meanwhile", async () => {
  const disk = new SimDisk();
  const opened = open(disk, oneSegment);
  await commit(opened, entryOf(1));
  disk.holdSyncs = true;
  opened.clock.advance(300);
  is(disk.heldCount, 1);
  const closing = opened.journal.close();
  disk.failIf = (call) => (call === "syncData" ? "EIO" : undefined);
  disk.releaseSyncs();
  is(opened.sink.failures.length, 1);
  await closing;
});

test("reports only the first of two failed syncs", async () => {
  const disk = new SimDisk();
  const opened = open(disk, oneSegment);
  await commit(opened, entryOf(1));
  disk.holdSyncs = true;
  opened.journal.propose(entryOf(2));
  await turns();
  // The idle timer syncs the sync marker while the journal's own sync is still in flight.
  opened.clock.advance(300);
  is(disk.heldCount, 2);
  disk.failIf = (call) => (call === "syncData" ? "EIO" : undefined);
  disk.releaseSyncs();
  is(opened.sink.failures.length, 1);
  is(opened.sink.committedEntries.length, 1);
  await opened.journal.close();
});

test("group: cancels the commit window when the sync marker's fsync fails", async () => {
  const disk = new SimDisk();
  const { journal, sink, clock } = open(disk, { ...oneSegment, durability: { kind: "group", ms: 20 } });
  journal.propose(entryOf(1));
  clock.advance(20);
  await turns();
  is(sink.committedEntries.length, 1);
  disk.holdSyncs = true;
  clock.advance(300);
  is(disk.heldCount, 1);
  journal.propose(entryOf(2));
  disk.failIf = (call) => (call === "syncData" ? "EIO" : undefined);
  disk.releaseSyncs();
  is(sink.failures.length, 1);
  is(clock.waitCount, 0);
  clock.advance(100);
  await turns();
  equal(numbersOf(sink.committedEntries.map(([, , entry]) => entry)), [1]);
  equal(numbersOf(open(disk.copy()).replayed), [1], "the pending entry was never written");
});

test("everysec: waits for the sync in flight before rotating", async () => {
  const disk = new SimDisk();
  const { journal, sink, clock } = open(disk, { durability: { kind: "everysec" } });
  journal.propose(entryOf(1, 500));
  await turns();
  disk.holdSyncs = true;
  clock.advance(1000);
  journal.propose(entryOf(2, 5000));
  await turns();
  is(sink.committedEntries.length, 1);
  disk.holdSyncs = false;
  disk.releaseSyncs();
  await turns();
  is(sink.committedEntries.length, 2);
  equal(numbersOf(open(disk.copy()).replayed), [1, 2]);
});

test("everysec: doesn't start a second sync while a slow one is draining the journal", async () => {
  const disk = new SimDisk();
  const { journal, clock } = open(disk, { ...oneSegment, durability: { kind: "everysec" } });
  let syncs = 0;
  disk.failIf = (call, at) => {
    if (call === "syncData" && at === `${directory}/kron.aof`) syncs += 1;
    return undefined;
  };
  disk.holdSyncs = true;
  journal.propose(entryOf(1));
  await turns();
  clock.advance(1000);
  journal.propose(entryOf(2));
  await turns();
  const drained = journal.drain();
  disk.releaseSyncs();
  await turns();
  clock.advance(1000);
  disk.holdSyncs = false;
  disk.releaseSyncs();
  await drained;
  await turns();
  is(syncs, 2);
});

test("resolves a drain that overlaps with close()", async () => {
  const { journal } = open(new SimDisk(), oneSegment);
  journal.propose(entryOf(1));
  const drained = journal.drain().then(() => "drained");
  await journal.close();
  is(await Promise.race([drained, "pending"]), "drained");
});

test("everysec: writes consecutive batches without syncing in between", async () => {
  const disk = new SimDisk();
  const limits = { ...oneSegment.limits, maxBatchBytes: 600 };
  const { journal, sink } = open(disk, { limits, durability: { kind: "everysec" } });
  disk.holdSyncs = true;
  for (let number = 1; number <= 9; number += 1) journal.propose(entryOf(number, 200));
  await turns();
  is(sink.committedEntries.length, 9);
  ok(sink.settledCount > 1);
  is(disk.heldCount, 0);
});

test("everysec: doesn't sync a segment again after rotation", async () => {
  const disk = new SimDisk();
  const { journal, sink, clock } = open(disk, { durability: { kind: "everysec" } });
  journal.propose(entryOf(1, 2000));
  await turns();
  const path = `${directory}/kron.aof`;
  disk.failIf = (call, at) => (call === "write" && at === path ? "ENOSPC" : undefined);
  journal.propose(entryOf(2, 2000));
  await turns();
  equal(numbersOf(sink.rejectedEntries), [2]);
  const synced: string[] = [];
  disk.failIf = (call, at) => {
    if (call === "syncData") synced.push(at);
    return undefined;
  };
  clock.advance(1000);
  await turns();
  equal(
    synced.filter((at) => !at.endsWith(".sync") && !at.endsWith(".next")),
    [],
  );
});

test.run();
