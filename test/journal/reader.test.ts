import { equal, is, ok } from "uvu/assert";
import { FileWindow } from "../../src/disk/file-window.ts";
import { createSyncMarker } from "../../src/journal/format/sync-marker.ts";
import { readJournal } from "../../src/journal/reader.ts";
import { isKronError } from "../../src/primitives/errors.ts";
import { SimDisk } from "../support/sim-disk.ts";
import { suite } from "../support/suite.ts";
import { commit, directory, entryOf, numbersOf, open, TestClock, testRandom, turns } from "./harness.ts";
import { repairJournal } from "./repair-journal.ts";

const test = suite("journal reader and repair");
const active = `${directory}/kron.aof`;
const writeCalls = [
  "write",
  "truncate",
  "rename",
  "remove",
  "openWrite",
  "syncData",
  "syncDataNow",
  "syncDirectory",
  "createDirectory",
];

async function createJournal(count = 30): Promise<SimDisk> {
  const disk = new SimDisk();
  const opened = open(disk);
  for (let number = 1; number <= count; number += 1) await commit(opened, entryOf(number, 300));
  return disk;
}

function read(disk: SimDisk): { numbers: unknown[]; journalResult: ReturnType<typeof readJournal> } {
  const entries: ReturnType<typeof entryOf>[] = [];
  const journalResult = readJournal(directory, disk, (_index, _term, entry) => entries.push(entry));
  return { numbers: numbersOf(entries), journalResult };
}

test("readJournal() yields every entry with its position and writes nothing", async () => {
  const disk = await createJournal();
  disk.trace.length = 0;
  const positions: string[] = [];
  const journalResult = readJournal(directory, disk, (_index, _term, _entry, { segment, offset, bytes }) => {
    ok(disk.contents(`${directory}/${segment}`).length >= offset + bytes);
    positions.push(`${segment}:${offset}`);
  });
  is(new Set(positions).size, 30);
  equal(journalResult.verdict, { kind: "clean" });
  is(journalResult.entries, 30);
  is(journalResult.firstIndex, 1);
  is(journalResult.lastIndex, 30);

  is(journalResult.durableIndex, 30);
  ok(journalResult.segments > 2 && journalResult.bytes > 30 * 300);
  is(journalResult.uuid?.length, 16);
  is(
    disk.trace.some((call) => writeCalls.includes(call)),
    false,
  );
});

test("readJournal() reports a missing journal", () => {
  const disk = new SimDisk();
  is(read(disk).journalResult.verdict.kind, "missing");
  disk.createDirectory(directory);
  is(read(disk).journalResult.verdict.kind, "missing");
});

test.slow("readJournal() stays consistent when a writer appends between any two disk calls", async () => {
  const total = 40;
  for (let call = 1; call < 60; call += 1) {
    const disk = new SimDisk();
    const opened = open(disk);
    for (let number = 1; number <= 9; number += 1) await commit(opened, entryOf(number, 300));
    const acknowledged = opened.sink.committedEntries.length;
    // Prepare the files as they'd be after 40 entries, then swap them in between two of the reader's disk calls.
    const later = disk.copy();
    const writer = open(later);
    for (let number = 10; number <= total; number += 1) await commit(writer, entryOf(number, 300));
    let callCount = 0;
    const live = new SimDisk();
    live.createDirectory(directory);
    for (const path of disk.paths()) live.put(path, disk.contents(path));
    live.failIf = () => {
      callCount += 1;
      if (callCount === call) for (const path of later.paths()) live.put(path, later.contents(path));
      return undefined;
    };
    const { numbers, journalResult } = read(live);
    ok(
      ["clean", "torn"].includes(journalResult.verdict.kind),
      `call ${call}: ${JSON.stringify(journalResult.verdict)}`,
    );
    ok(numbers.length >= acknowledged);
    equal(
      numbers,
      Array.from({ length: numbers.length }, (_, at) => at + 1),
    );
  }
});

test("readJournal() reports a half-written batch as torn, not corrupt", async () => {
  const disk = new SimDisk();
  const opened = open(disk);
  await commit(opened, entryOf(1));
  disk.holdSyncs = true;
  opened.journal.propose(entryOf(2, 2000));
  await turns();
  const half = disk.crash({
    sector: (_path, at) => (at % 2 === 0 ? "new" : "old"),
    size: () => "new",
    names: (count) => count,
  });
  const { numbers, journalResult } = read(half);
  equal(numbers, [1]);
  is(journalResult.verdict.kind, "torn");
  if (journalResult.verdict.kind === "torn") is(journalResult.verdict.offset, 1024);
});

test("readJournal() reports the location of corruption", async () => {
  const disk = await createJournal();
  const damaged = disk.copy();
  const path = `${directory}/kron.aof.0000000000000001`;
  damaged.put(path, damaged.contents(path).fill(0, 1024, 1536));
  const { journalResult, numbers } = read(damaged);
  is(journalResult.verdict.kind, "corrupt");
  if (journalResult.verdict.kind !== "corrupt") return;
  is(journalResult.verdict.segment, "kron.aof.0000000000000001");
  is(journalResult.verdict.firstIndex, numbers.length + 1);
});

const noLock = { clock: new TestClock(), acquireLock: () => ({ release: () => undefined }) };

test("repairJournal() writes nothing without acceptLoss, and leaves an intact journal alone", async () => {
  const disk = await createJournal();
  const baseline = repairJournal(directory, disk.copy(), { ...noLock, acceptLoss: true });
  is(baseline.outcome, "nothing to do");
  is(baseline.lastIndex, 30);
  const damaged = disk.copy();
  damaged.put(active, damaged.contents(active).fill(0xff, 512, 600));
  damaged.trace.length = 0;
  is(repairJournal(directory, damaged, { ...noLock, acceptLoss: false }).outcome, "loss not accepted");
  is(
    damaged.trace.some((call) => writeCalls.includes(call)),
    false,
  );
});

test("repairJournal() truncates at the damage, saves the removed bytes, and leaves a usable journal", async () => {
  const disk = await createJournal();
  for (const path of disk.paths().filter((name) => name.includes(".aof") && !name.endsWith(".next"))) {
    for (const offset of [0, 512, 1024, 2048]) {
      const damaged = disk.copy();
      // Damage to the segment header alone wouldn't need a repair.
      const before = damaged.contents(path).fill(0xaa, offset, Math.max(1024, offset + 512));
      damaged.put(path, before);
      const readable = read(damaged).numbers;
      const report = repairJournal(directory, damaged, { ...noLock, acceptLoss: true });
      is(report.outcome, "repaired", `${path}:${offset}`);
      is(report.lastIndex, readable.length);
      is(damaged.openCount, 0);
      const isSaved = report.quarantined.some((file) =>
        damaged.contents(file).includes(before.subarray(offset, offset + 512)),
      );
      ok(isSaved, `${path}:${offset}: the damaged bytes are quarantined`);
      const reopened = open(damaged);
      equal(numbersOf(reopened.replayed), readable);
      await commit(reopened, entryOf(777));
      equal(numbersOf(open(damaged.copy()).replayed), [...readable, 777]);
    }
  }
});

test.slow("repairJournal() can be retried after a crash at any disk call", async () => {
  const disk = await createJournal();
  const path = `${directory}/kron.aof.0000000000000001`;
  disk.put(path, disk.contents(path).fill(0xaa, 1024, 1030));
  const readable = read(disk).numbers;
  const baseline = disk.copy();
  repairJournal(directory, baseline, { ...noLock, acceptLoss: true });
  for (let call = 1; call <= baseline.calls; call += 1) {
    const damaged = disk.copy();
    damaged.failIf = () => (damaged.calls >= call ? "EIO" : undefined);
    try {
      repairJournal(directory, damaged, { ...noLock, acceptLoss: true });
    } catch {
      // The failure simulates the crash.
    }
    for (const names of [0, 1, 2, 3, 99]) {
      for (const fate of ["old", "new"] as const) {
        const after = damaged.crash({ sector: () => fate, size: () => fate, names: (count) => Math.min(count, names) });
        let code = "";
        try {
          equal(numbersOf(open(after).replayed), readable, `call ${call}`);
          continue;
        } catch (error) {
          if (isKronError(error)) code = error.code;
          else throw error;
        }
        is(code, "KRON_JOURNAL_CORRUPT");
        repairJournal(directory, after, { ...noLock, acceptLoss: true });
        equal(numbersOf(open(after).replayed), readable, `call ${call}, repeated`);
      }
    }
  }
});

test("repairJournal() replaces another journal's sync marker, and fails if no segment is readable", async () => {
  const disk = await createJournal(5);
  const otherDisk = new SimDisk();
  open(otherDisk, { random: { bytes: (count) => new Uint8Array(count).fill(9) } });
  disk.put(`${directory}/kron.sync`, otherDisk.contents(`${directory}/kron.sync`));
  is(repairJournal(directory, disk, { ...noLock, acceptLoss: true }).outcome, "repaired");
  equal(numbersOf(open(disk.copy()).replayed), [1, 2, 3, 4, 5]);
  const lost = new SimDisk();
  lost.createDirectory(directory);
  lost.put(active, Buffer.alloc(4096, 1));
  try {
    repairJournal(directory, lost, { ...noLock, acceptLoss: true });
    ok(false, "expected repairJournal() to throw");
  } catch (error) {
    ok(isKronError(error, "KRON_JOURNAL_CORRUPT"));
  }
});

test("repairJournal() quarantines nothing when the tail is simply missing", async () => {
  const disk = await createJournal();
  let lastAt = 0;
  readJournal(directory, disk, (_index, _term, _entry, { offset }) => {
    lastAt = offset;
  });
  disk.put(active, disk.contents(active).subarray(0, lastAt));
  is(read(disk).journalResult.verdict.kind, "corrupt");
  const report = repairJournal(directory, disk, { ...noLock, acceptLoss: true });
  equal([report.outcome, report.lastIndex, report.quarantined], ["repaired", 29, []]);
  is(numbersOf(open(disk).replayed).length, 29);
});

test("repairJournal() works without a sync marker", async () => {
  const disk = await createJournal();
  const path = `${directory}/kron.aof.0000000000000001`;
  disk.put(path, disk.contents(path).fill(0xaa, 1024, 1030));
  disk.drop(`${directory}/kron.sync`);
  const { numbers } = read(disk);
  is(repairJournal(directory, disk, { ...noLock, acceptLoss: true }).outcome, "repaired");
  equal(numbersOf(open(disk).replayed), numbers);
});

test("FileWindow.ensure() detects a truncated file", () => {
  const disk = new SimDisk();
  disk.put("/file", Buffer.alloc(1000, 1));
  const file = disk.openWrite("/file", { create: false });
  const window = new FileWindow(disk, file);
  disk.truncate(file, 100);
  is(window.ensure(50, 500), -1);
  is(window.ensure(50, 50), 0);
  window.invalidate();
  is(window.size, 100);
});

test("reads an entry that's larger than the read window", async () => {
  const disk = new SimDisk();
  const opened = open(disk);
  await commit(opened, entryOf(1, 1_500_000), entryOf(2));
  equal(numbersOf(open(disk.copy()).replayed), [1, 2]);
});

test("continues from the sync marker's index when a snapshot has replaced every entry", async () => {
  const disk = new SimDisk();
  disk.createDirectory(directory);
  createSyncMarker(disk, `${directory}/kron.sync`, { uuid: testRandom().bytes(16), firstIndex: 5, durable: 4 });
  const opened = open(disk, {}, { index: 4, term: 0, uuid: testRandom().bytes(16) });
  is(opened.journal.firstIndex, 5);
  is(opened.journal.replayedIndex, 4);
  await commit(opened, entryOf(5));
  is(opened.sink.committedEntries[0]?.[0], 5);
  const indexes: number[] = [];
  const journalResult = readJournal(directory, disk, (index) => indexes.push(index));
  equal(indexes, [5]);
  is(journalResult.verdict.kind, "clean");
});

test.run();
