import { equal, instance, is, not, ok } from "uvu/assert";
import type { Entry } from "../../src/core/model/record.ts";
import { isKronError } from "../../src/primitives/errors.ts";
import { openJournal } from "../support/open-journal.ts";
import { SimDisk } from "../support/sim-disk.ts";
import { suite } from "../support/suite.ts";
import { commit, directory, entryOf, numbersOf, open, rawEntry, testRandom, turns } from "./harness.ts";

const test = suite("journal");
const active = `${directory}/kron.aof`;
/** Large enough that the next segment is never prepared, so its fsyncs don't interfere. */
const oneSegment = { limits: { minSegmentBytes: 1024 * 1024 } };

function codeThrownBy(action: () => void): string {
  try {
    action();
  } catch (error) {
    if (isKronError(error)) return error.code;
    throw error;
  }
  return "nothing thrown";
}

test("commits the proposed objects in order, only after the sync, then calls settled()", async () => {
  const disk = new SimDisk();
  const { journal, sink } = open(disk);
  disk.holdSyncs = true;
  const entries = [entryOf(1), entryOf(2), entryOf(3)];
  for (const entry of entries) journal.propose(entry);
  is(journal.pendingCount, 3);
  ok(journal.pendingBytes >= 3 * 48);
  await turns();
  is(sink.committedEntries.length, 0);
  disk.releaseSyncs();
  is(sink.committedEntries.length, 3);
  is(sink.settledCount, 1);
  for (const [at, [index, term, entry]] of sink.committedEntries.entries()) {
    is(index, at + 1);
    is(term, 0);
    is(entry, entries[at]);
  }
  is(journal.pendingCount, 0);
  is(journal.pendingBytes, 0);
});

test("batches entries proposed during a sync into one write and one sync", async () => {
  const disk = new SimDisk();
  const { journal, sink } = open(disk, oneSegment);
  disk.holdSyncs = true;
  journal.propose(entryOf(1));
  await turns();
  for (let number = 2; number <= 9; number += 1) journal.propose(entryOf(number));
  await turns();
  is(disk.heldCount, 1, "at most one sync is in flight");
  const writes = disk.trace.filter((call) => call === "write").length;
  disk.releaseSyncs();
  is(sink.committedEntries.length, 1);
  is(disk.heldCount, 1, "the next sync starts as soon as the previous one finishes");
  disk.releaseSyncs();
  is(sink.committedEntries.length, 9);
  // One write for the batch, plus a sync marker update after each of the two syncs.
  is(disk.trace.filter((call) => call === "write").length - writes, 3);
});

test("propose() serializes immediately, so later mutations aren't written", async () => {
  const disk = new SimDisk();
  const opened = open(disk);
  const record: [number, ...unknown[]] = [1, "before"];
  opened.journal.propose(rawEntry(1, record));
  record[1] = "after";
  await turns();
  equal(open(disk.copy()).replayed[0], [1, [1, "before"]]);
});

test("propose() rejects values that can't round-trip, without side effects", async () => {
  const disk = new SimDisk();
  const opened = open(disk);
  const { journal } = opened;
  let deep: unknown = 1;
  for (let depth = 0; depth < 40; depth += 1) deep = [deep];
  const bad: unknown[] = [Symbol("x"), new Map([[1, 2]]), 2n ** 70n, deep, JSON.parse(`{"__proto__": 1}`)];
  for (const payload of bad)
    is(
      codeThrownBy(() => journal.propose(rawEntry(1, [1, payload]))),
      "KRON_PAYLOAD_INVALID",
      String(payload),
    );
  is(
    codeThrownBy(() => journal.propose(rawEntry(1, [1, Buffer.alloc(17 * 1024 * 1024)]))),
    "KRON_PAYLOAD_INVALID",
  );
  for (const entry of [[], [1.5], ["x"], [1, 2], [1, ["x"]]]) {
    is(
      codeThrownBy(() => journal.propose(entry as unknown as Entry)),
      "KRON_PAYLOAD_INVALID",
    );
  }
  is(journal.pendingCount, 0);
  is(journal.pendingBytes, 0);
  journal.propose(entryOf(1));
  is(
    codeThrownBy(() => journal.propose(rawEntry(1, [1, Symbol("y")]))),
    "KRON_PAYLOAD_INVALID",
  );
  journal.propose(entryOf(2));
  await turns();
  equal(numbersOf(open(disk.copy()).replayed), [1, 2]);
});

test("round-trips dates, bytes, bigints, strings, and objects", async () => {
  const disk = new SimDisk();
  const opened = open(disk);
  const payload = {
    at: new Date(1_750_000_000_123),
    bytes: Buffer.from([1, 2]),
    big: 2n ** 60n,
    text: "žlutý 🐎",
    map: { a: [null, true, -1.5] },
  };
  await commit(opened, rawEntry(5, [1, payload]));
  equal(open(disk.copy()).replayed[0]?.[1]?.[1], payload);
});

test("propose() throws KRON_TOO_MANY_WRITES when too many bytes are pending", async () => {
  const disk = new SimDisk();
  const { journal, sink } = open(disk, { limits: { maxPendingBytes: 4000, maxBatchBytes: 1000 } });
  disk.holdSyncs = true;
  let accepted = 0;
  while (codeThrownBy(() => journal.propose(entryOf(accepted + 1, 100))) === "nothing thrown") accepted += 1;
  is(
    codeThrownBy(() => journal.propose(entryOf(0))),
    "KRON_TOO_MANY_WRITES",
  );
  ok(accepted > 20 && accepted < 30, String(accepted));
  for (let turn = 0; turn < 20; turn += 1) {
    await turns(2);
    disk.releaseSyncs();
  }
  is(sink.committedEntries.length, accepted);
  ok(sink.settledCount >= 4, "a long queue is written in several batches");
  equal(numbersOf(open(disk.copy()).replayed).length, accepted);
});

test("leaves no gap in the indexes after a rejected batch", async () => {
  const disk = new SimDisk();
  const { journal, sink, clock } = open(disk, { limits: { maxBatchBytes: 600 } });
  let isFull = true;
  disk.failIf = (call, path) => (isFull && call === "write" && path === active ? "ENOSPC" : undefined);
  for (let number = 1; number <= 12; number += 1) journal.propose(entryOf(number, 100));
  await turns();
  isFull = false;
  clock.advance(100);
  await turns(20);
  const rejectedCount = sink.rejectedEntries.length;
  ok(rejectedCount > 0 && rejectedCount < 12);
  equal(
    sink.committedEntries.map(([index]) => index),
    Array.from({ length: 12 - rejectedCount }, (_, at) => at + 1),
  );
  equal(numbersOf(open(disk.copy()).replayed), numbersOf(sink.committedEntries.map(([, , entry]) => entry)));
});

test("rotates segments at the configured size and stores every entry once", async () => {
  const disk = new SimDisk();
  const opened = open(disk);
  for (let number = 1; number <= 200; number += 1) {
    await commit(opened, entryOf(number, 300));
    opened.clock.advance(2);
  }
  const sealed = disk.paths().filter((path) => /[0-9a-f]{16}$/.test(path));
  ok(sealed.length >= 6);
  for (const path of sealed) ok(disk.contents(path).length <= 16384);
  is(disk.contents(active).length, 16384);
  await opened.journal.close();
  equal(
    numbersOf(open(disk.copy()).replayed),
    Array.from({ length: 200 }, (_, at) => at + 1),
  );
});

test("stores an entry that's larger than a segment", async () => {
  const disk = new SimDisk();
  const opened = open(disk);
  await commit(opened, entryOf(1));
  await commit(opened, entryOf(2, 100_000));
  await commit(opened, entryOf(3));
  const reopened = open(disk.copy());
  equal(numbersOf(reopened.replayed), [1, 2, 3]);
});

test("group: waits out the commit window before writing, and acknowledges after the sync", async () => {
  const disk = new SimDisk();
  const { journal, sink, clock } = open(disk, { durability: { kind: "group", ms: 20 } });
  journal.propose(entryOf(1));
  await turns();
  is(
    disk
      .contents(active)
      .subarray(512)
      .every((byte) => byte === 0),
    true,
  );
  clock.advance(10);
  journal.propose(entryOf(2));
  disk.holdSyncs = true;
  clock.advance(10);
  await turns();
  is(sink.committedEntries.length, 0);
  disk.releaseSyncs();
  is(sink.committedEntries.length, 2);
  journal.propose(entryOf(3));
  const closed = journal.close();
  for (let turn = 0; turn < 6; turn += 1) {
    disk.releaseSyncs();
    await turns(2);
  }
  await closed;
  is(sink.committedEntries.length, 3, "close() doesn't wait for the commit window");
});

test("everysec: acknowledges after the write and syncs within a second", async () => {
  const disk = new SimDisk();
  const opened = open(disk, { ...oneSegment, durability: { kind: "everysec" } });
  const { journal, sink, clock } = opened;
  disk.holdSyncs = true;
  journal.propose(entryOf(1));
  is(sink.committedEntries.length, 0, "never from within propose()");
  await turns();
  is(sink.committedEntries.length, 1);
  is(disk.heldCount, 0);
  clock.advance(1000);
  is(disk.heldCount, 1);
  journal.propose(entryOf(2));
  await turns();
  is(sink.committedEntries.length, 2, "a sync in flight doesn't block writes");
  clock.advance(1001);
  journal.propose(entryOf(3));
  await turns();
  is(sink.committedEntries.length, 2, "an overdue sync blocks writes");
  disk.releaseSyncs();
  await turns();
  is(sink.committedEntries.length, 3);
  clock.advance(1000);
  ok(disk.heldCount >= 1, "the sync marker may be syncing too");
  disk.releaseSyncs();
  is(disk.dirtySectors(active).length, 0);
  journal.propose(entryOf(4));
  const closed = journal.close();
  disk.holdSyncs = false;
  await turns();
  disk.releaseSyncs();
  await closed;
  is(disk.dirtySectors(active).length, 0, "close() syncs");
});

test("close() flushes pending entries, releases the files and lock, and is idempotent", async () => {
  const disk = new SimDisk();
  let released = 0;
  const { journal, sink } = open(disk, {
    acquireLock: () => ({
      release: () => {
        released += 1;
      },
    }),
  });
  journal.propose(entryOf(1));
  const closed = journal.close();
  is(
    codeThrownBy(() => journal.propose(entryOf(2))),
    "KRON_STOPPED",
  );
  is(journal.close(), closed);
  await closed;
  is(sink.committedEntries.length, 1);
  is(released, 1);
  is(disk.openCount, 0);
  is(
    disk.paths().some((path) => path.endsWith(".next")),
    false,
  );
});

test("rejects a second start() and a propose() before start(), but allows close() before start()", async () => {
  const disk = new SimDisk();
  const { journal, sink } = open(disk);
  is(
    codeThrownBy(() => journal.start(sink)),
    "KRON_ALREADY_STARTED",
  );
  await journal.close();
  is(
    codeThrownBy(() => journal.start(sink)),
    "KRON_ALREADY_STARTED",
  );
  const options = {
    directory,
    disk,
    clock: open(new SimDisk()).clock,
    random: testRandom(),
    durability: { kind: "always" },
    profile: "edge",
    report: () => undefined,
    acquireLock: () => ({ release: () => undefined }),
  } as const;
  const unstarted = await openJournal(options, () => undefined);
  is(unstarted.pendingCount, 0);
  is(unstarted.pendingBytes, 0);
  is(unstarted.replayedIndex, 0);
  is(unstarted.firstIndex, 1);
  instance(unstarted.uuid, Uint8Array);
  is(
    codeThrownBy(() => unstarted.propose(entryOf(1))),
    "KRON_NOT_STARTED",
  );
  await unstarted.close();
  is(disk.openCount, 0);
});

test("syncs the sync marker when idle, and treats a failure as fatal", async () => {
  const disk = new SimDisk();
  const opened = open(disk);
  await commit(opened, entryOf(1));
  ok(disk.dirtySectors(`${directory}/kron.sync`).length > 0);
  opened.clock.advance(300);
  await turns();
  is(disk.dirtySectors(`${directory}/kron.sync`).length, 0);
  await commit(opened, entryOf(2));
  disk.failIf = (call) => (call === "syncData" ? "EIO" : undefined);
  opened.clock.advance(300);
  await turns();
  is(opened.sink.failures.length, 1);
  await opened.journal.close();
});

test("reports an unwritable sync marker once and keeps committing", async () => {
  const disk = new SimDisk();
  const opened = open(disk);
  disk.failIf = (call, path) => (call === "write" && path.endsWith(".sync") ? "EIO" : undefined);
  await commit(opened, entryOf(1));
  await commit(opened, entryOf(2));
  equal(
    opened.notices.map(({ kind }) => kind),
    ["sync-marker-stale"],
  );
  disk.failIf = undefined;
  await commit(opened, entryOf(3));
  equal(numbersOf(open(disk.copy()).replayed), [1, 2, 3]);
});

test("propagates an error from the replay callback, and releases the files and lock", async () => {
  const disk = new SimDisk();
  const opened = open(disk);
  await commit(opened, entryOf(1));
  await opened.journal.close();
  let released = 0;
  const acquireLock = () => ({
    release: () => {
      released += 1;
    },
  });
  const options = {
    directory,
    disk,
    clock: opened.clock,
    random: testRandom(),
    durability: { kind: "always" },
    profile: "standard",
    report: () => undefined,
    acquireLock,
  } as const;
  let thrown: unknown;
  await openJournal(options, () => {
    throw new RangeError("replay failed");
  }).catch((error: unknown) => {
    thrown = error;
  });
  instance(thrown, RangeError);
  is(released, 1);
  is(disk.openCount, 0);
});

test("gives each journal a unique ID that survives reopening", async () => {
  const disk = new SimDisk();
  const first = open(disk);
  const id = Buffer.from(first.journal.uuid);
  await first.journal.close();
  ok(Buffer.from(open(disk, { random: testRandom(99) }).journal.uuid).equals(id));
  not.equal(Buffer.from(open(new SimDisk(), { random: testRandom(99) }).journal.uuid), id);
});

test.run();
