/**
 * Fails each disk call in turn. Acknowledged entries must survive (`everysec` may lose the newest), rejected entries
 * must not reappear, nothing may be acknowledged after a failed sync, and every file must be closed.
 */

import { equal, is, ok, throws } from "uvu/assert";
import { writeFully } from "../../src/disk/files.ts";
import type { Disk, Durability } from "../../src/ports.ts";
import { isKronError } from "../../src/primitives/errors.ts";
import { type CrashChoice, SimDisk, simSectorBytes } from "../support/sim-disk.ts";
import { suite } from "../support/suite.ts";
import { commit, directory, entryOf, numbersOf, open, type TestJournal, turns } from "./harness.ts";

const test = suite("journal faults");

const keepUnsynced: CrashChoice = { sector: () => "new", size: () => "new", names: (count) => count };
const loseUnsynced: CrashChoice = { sector: () => "old", size: () => "old", names: () => 0 };
const garbleUnsynced: CrashChoice = { sector: () => "garbage", size: () => "new", names: (count) => count };

interface WorkloadResult {
  readonly proposed: number[];
  readonly acknowledged: unknown[];
  readonly rejected: unknown[];
  readonly failed: boolean;
}

/**
 * Opens a journal and runs a workload of single entries, batches, segment rotations, and idle periods. Returns
 * undefined if the open fails.
 */
async function runWorkload(disk: SimDisk, durability: Durability): Promise<WorkloadResult | undefined> {
  let opened: TestJournal;
  try {
    opened = open(disk, { durability });
  } catch (error) {
    ok(isKronError(error), String(error));
    return undefined;
  }
  const proposed: number[] = [];
  for (let round = 0; round < 14; round += 1) {
    for (let batchIndex = 0; batchIndex < 1 + (round % 3); batchIndex += 1) {
      const number = proposed.length + 1;
      try {
        opened.journal.propose(entryOf(number, 150 * (number % 4)));
        proposed.push(number);
      } catch (error) {
        ok(isKronError(error, "KRON_STOPPED"), String(error));
      }
    }
    await turns(4);
    opened.clock.advance(round % 5 === 4 ? 1300 : 5);
    await turns(2);
  }
  opened.clock.advance(1000);
  await turns(6);
  const closed = opened.journal.close().catch((error: unknown) => ok(isKronError(error), String(error)));
  for (let round = 0; round < 5; round += 1) {
    await turns(6);
    opened.clock.advance(200);
  }
  await closed;
  const { sink } = opened;
  ok(sink.failures.length <= 1, "failed() is called once");
  return {
    proposed,
    acknowledged: numbersOf(sink.committedEntries.map(([, , entry]) => entry)),
    rejected: numbersOf(sink.rejectedEntries),
    failed: sink.failures.length > 0,
  };
}

/** Checks recovery after three kinds of crash: unsynced data survives, is lost, or turns to garbage. */
function assertRecovers(disk: SimDisk, result: WorkloadResult | undefined, what: string, isEverysec: boolean): void {
  for (const choice of [keepUnsynced, loseUnsynced, garbleUnsynced]) {
    const after = disk.crash(choice);
    const found = numbersOf(open(after).replayed);
    const acknowledged = result?.acknowledged ?? [];
    const rejected = result?.rejected ?? [];
    if (!isEverysec || (choice === keepUnsynced && result?.failed !== true)) {
      equal(found.slice(0, acknowledged.length), acknowledged, `${what}: acknowledged`);
    } else {
      const common = Math.min(found.length, acknowledged.length);
      equal(found.slice(0, common), acknowledged.slice(0, common), `${what}: order`);
    }
    ok(!found.some((number) => rejected.includes(number)), `${what}: rejected entries reappeared`);
    equal(found, [...new Set(found)], `${what}: duplicates`);
  }
}

for (const [kind, maxTransferBytes] of [
  ["always", Number.POSITIVE_INFINITY],
  ["always", 600],
  ["everysec", Number.POSITIVE_INFINITY],
] as const) {
  for (const code of ["EIO", "ENOSPC"]) {
    test.slow(
      `recovers when any disk call fails with ${code} (durability ${kind}, ${maxTransferBytes} bytes per call)`,
      async () => {
        const baseline = new SimDisk();
        baseline.maxTransferBytes = maxTransferBytes;
        const good = await runWorkload(baseline, { kind });
        ok(good !== undefined && good.acknowledged.length === good.proposed.length && !good.failed);
        is(baseline.openCount, 0);
        for (let call = 1; call <= baseline.calls; call += 1) {
          const disk = new SimDisk();
          disk.maxTransferBytes = maxTransferBytes;
          disk.failAt = { call, code };
          const result = await runWorkload(disk, { kind });
          const name = disk.trace[call - 1];
          const what = `call ${call} (${name}) with ${code}`;
          if (name !== "close") is(disk.openCount, 0, `${what}: files left open`);
          if (name === "syncData" && result?.failed !== true && !isPreparedSegmentSync(disk, call)) {
            ok(false, `${what}: the journal kept going after a failed sync`);
          }
          assertRecovers(disk, result, what, kind === "everysec");
        }
      },
    );
  }
}

/** A failed sync is harmless for a segment that's still being prepared, since it's empty and gets discarded. */
function isPreparedSegmentSync(disk: SimDisk, call: number): boolean {
  return disk.trace.slice(call, call + 2).join() === "close,remove";
}

test.slow("opening a torn journal either recovers it or throws a KronError when any disk call fails", async () => {
  const disk = new SimDisk();
  const opened = open(disk);
  for (let number = 1; number <= 20; number += 1) await commit(opened, entryOf(number, 300));
  disk.holdSyncs = true;
  opened.journal.propose(entryOf(21, 900));
  await turns(3);
  const torn: CrashChoice = {
    sector: (_path, sector) => (sector % 2 === 0 ? "new" : "old"),
    size: () => "new",
    names: (count) => count,
  };
  const baseline = disk.crash(torn);
  open(baseline);
  const codes = new Set<string>();
  for (let call = 1; call <= baseline.calls; call += 1) {
    for (const code of ["EIO", "ENOSPC", "EDQUOT"]) {
      const after = disk.crash(torn);
      after.failAt = { call, code };
      const what = `call ${call} with ${code}`;
      try {
        is(open(after).replayed.length, 20, what);
      } catch (error) {
        ok(isKronError(error), `${what}: ${error}`);
        if (isKronError(error)) codes.add(error.code);
        if (after.trace[call - 1] !== "close") is(after.openCount, 0, `${what}: files left open`);
      }
      is(open(after.crash(loseUnsynced)).replayed.length, 20, `${what}, then a crash`);
    }
  }
  equal([...codes].sort(), ["KRON_DIR_UNUSABLE", "KRON_DISK_FULL"]);
});

test("reports a failed write only after committing the previous batch", async () => {
  const disk = new SimDisk();
  const { journal, sink } = open(disk);
  const events: string[] = [];
  sink.committed = (index) => events.push(`committed ${index}`);
  sink.rejected = (entries) => events.push(`rejected ${entries.length}`);
  disk.holdSyncs = true;
  journal.propose(entryOf(1));
  await turns();
  journal.propose(entryOf(2));
  disk.failIf = (call, path) => (call === "write" && path.endsWith(".aof") ? "EIO" : undefined);
  disk.releaseSyncs();
  equal(events, ["committed 1", "rejected 1"]);
});

for (const [failing, code] of [
  ["exists", "EIO"],
  ["rename", "ENOSPC"],
] as const) {
  test(`rejects the batch when a rotation's first ${failing}() fails, and accepts later batches`, async () => {
    const disk = new SimDisk();
    const opened = open(disk);
    await commit(opened, entryOf(1, 2000));
    disk.failIf = (call) => (call === failing ? code : undefined);
    opened.journal.propose(entryOf(2, 2000));
    await turns();
    equal(numbersOf(opened.sink.rejectedEntries), [2]);
    disk.failIf = undefined;
    opened.clock.advance(100);
    await commit(opened, entryOf(3, 2000));
    equal(numbersOf(open(disk.copy()).replayed), [1, 3]);
  });
}

test("discards an unused prepared segment when its background sync fails", async () => {
  const disk = new SimDisk();
  const opened = open(disk);
  let isFailing = true;
  disk.failIf = (call, path) => (isFailing && call === "syncData" && path.endsWith(".next") ? "EIO" : undefined);
  await commit(opened, entryOf(1, 2000));
  opened.clock.advance(5);
  await turns();
  ok(opened.notices.some(({ kind }) => kind === "next-segment-failed"));
  isFailing = false;
  await commit(opened, entryOf(2, 2000));
  is(opened.sink.failures.length, 0);
  equal(numbersOf(open(disk.copy()).replayed), [1, 2]);
});

test("handles short reads and writes", async () => {
  const disk = new SimDisk();
  disk.maxTransferBytes = 100;
  const result = await runWorkload(disk, { kind: "always" });
  is(result?.acknowledged.length, result?.proposed.length);
  const copy = disk.copy();
  copy.maxTransferBytes = 100;
  equal(numbersOf(open(copy).replayed), result?.proposed);
});

test("treats a failed sync as fatal and stops acknowledging, accepting, and syncing entries", async () => {
  const disk = new SimDisk();
  const { journal, sink } = open(disk);
  disk.failIf = (call) => (call === "syncData" ? "EIO" : undefined);
  journal.propose(entryOf(1));
  await turns();
  is(sink.committedEntries.length, 0);
  is(sink.failures[0]?.code, "KRON_JOURNAL_FAILED");
  let code = "";
  try {
    journal.propose(entryOf(2));
  } catch (error) {
    if (isKronError(error)) code = error.code;
  }
  is(code, "KRON_STOPPED");
  const syncs = disk.trace.filter((call) => call.startsWith("sync")).length;
  await journal.close();
  is(disk.trace.filter((call) => call.startsWith("sync")).length, syncs);
  is(disk.openCount, 0);
});

test("rewrites the tail on reopen after a failed sync, since clean pages may not be on disk", async () => {
  const disk = new SimDisk();
  const first = open(disk);
  await commit(first, entryOf(1));
  disk.failIf = (call) => (call === "syncData" ? "EIO" : undefined);
  first.journal.propose(entryOf(2));
  await turns();
  await first.journal.close();
  disk.failIf = undefined;
  // Restart on the same machine, where entry 2 is still in the page cache.
  const second = open(disk);
  equal(numbersOf(second.replayed), [1, 2]);
  is(second.notices[0]?.kind, "tail-rewritten");
  // Syncing without rewriting would lose entry 2 here, even though it was already replayed.
  equal(numbersOf(open(disk.crash(loseUnsynced)).replayed), [1, 2]);
});

test("rejects entries on a full disk, stays readable, and retries after a delay", async () => {
  const disk = new SimDisk();
  const opened = open(disk);
  const { journal, sink, clock, notices } = opened;
  await commit(opened, entryOf(1, 1000), entryOf(2));
  disk.failIf = (call, path) => (call === "write" && path === `${directory}/kron.aof` ? "ENOSPC" : undefined);
  journal.propose(entryOf(3));
  journal.propose(entryOf(4));
  await turns();
  equal(numbersOf(sink.rejectedEntries), [3, 4]);
  is(sink.rejections[0]?.code, "KRON_DISK_FULL");
  is(journal.pendingCount, 0);
  is(journal.pendingBytes, 0);
  ok(notices.some(({ kind }) => kind === "write-failed"));
  const { calls } = disk;
  journal.propose(entryOf(5));
  await turns();
  is(disk.calls, calls, "no disk calls during the delay");
  clock.advance(100);
  await turns();
  equal(numbersOf(sink.rejectedEntries), [3, 4, 5]);
  disk.failIf = undefined;
  journal.propose(entryOf(6));
  clock.advance(100);
  await turns();
  equal(
    sink.committedEntries.map(([index, , entry]) => [index, entry[1]?.[1]]),
    [
      [1, 1],
      [2, 2],
      [3, 6],
    ],
  );
  await journal.close();
  equal(numbersOf(open(disk.copy()).replayed), [1, 2, 6]);
});

test("falls back to a smaller segment when space is low, and rejects entries when it runs out", async () => {
  const disk = new SimDisk();
  const opened = open(disk);
  const { journal, sink, clock } = opened;
  disk.freeBytes = 3000;
  let number = 0;
  while (sink.rejectedEntries.length === 0 && number < 100) {
    number += 1;
    journal.propose(entryOf(number, 100));
    await turns(4);
    clock.advance(5);
    await turns(4);
  }
  ok(number > 8, `${number} entries fit`);
  is(sink.committedEntries.length, number - 1);
  is(sink.failures.length, 0);
  disk.freeBytes = 1_000_000;
  clock.advance(100);
  await commit(opened, entryOf(1000));
  await journal.close();
  is(numbersOf(open(disk.copy()).replayed).length, number);
});

test("opening an intact journal either recovers it or throws a KronError when any disk call fails", async () => {
  const disk = new SimDisk();
  const opened = open(disk);
  for (let number = 1; number <= 6; number += 1) await commit(opened, entryOf(number, 300));
  const baseline = disk.copy();
  open(baseline);
  for (let call = 1; call <= baseline.calls; call += 1) {
    const after = disk.copy();
    after.failAt = { call, code: "EIO" };
    const what = `call ${call} (${baseline.trace[call - 1]})`;
    try {
      is(open(after).replayed.length, 6, what);
    } catch (error) {
      ok(isKronError(error), `${what}: ${error}`);
      if (after.trace[call - 1] !== "close") is(after.openCount, 0, `${what}: files left open`);
    }
    is(open(after.crash(loseUnsynced)).replayed.length, 6, `${what}, then a crash`);
  }
});

test("rewrites the tail after a failed sync even if it's also torn", async () => {
  const disk = new SimDisk();
  const first = open(disk);
  await commit(first, entryOf(1));
  disk.failIf = (call) => (call === "syncData" ? "EIO" : undefined);
  first.journal.propose(entryOf(2));
  first.journal.propose(entryOf(3, 1_000));
  await turns();
  await first.journal.close();
  disk.failIf = undefined;
  // The OS evicts the page that ends entry 3, but entry 2 is still in the page cache.
  const path = `${directory}/kron.aof`;
  const lastByte = disk.contents(path).findLastIndex((byte) => byte === 3);
  const file = disk.openWrite(path, { create: false });
  writeFully(disk, file, Buffer.alloc(simSectorBytes), lastByte - (lastByte % simSectorBytes));
  disk.close(file);
  equal(numbersOf(open(disk).replayed), [1, 2]);

  equal(numbersOf(open(disk.crash(loseUnsynced)).replayed), [1, 2]);
});

test("rewrites the tail even if its padding was truncated", async () => {
  const disk = new SimDisk();
  const first = open(disk);
  await commit(first, entryOf(1));
  disk.failIf = (call) => (call === "syncData" ? "EIO" : undefined);
  first.journal.propose(entryOf(2));
  await turns();
  await first.journal.close();
  disk.failIf = undefined;
  const path = `${directory}/kron.aof`;
  const bytes = disk.contents(path);
  disk.put(path, bytes.subarray(0, bytes.findLastIndex((byte) => byte !== 0) + 8));
  const second = open(disk);
  equal(numbersOf(second.replayed), [1, 2]);
  is(second.notices[0]?.kind, "tail-rewritten");
  await commit(second, entryOf(3));
  equal(numbersOf(open(disk.crash(loseUnsynced)).replayed), [1, 2, 3]);
});

test("preserves a thrown non-Error value as the cause", async () => {
  const disk = new SimDisk();
  const { journal, sink } = open(disk);
  const thrown: unknown = "not an error";
  disk.failIf = (call) => {
    if (call === "write") throw thrown;
    return undefined;
  };
  journal.propose(entryOf(1));
  await turns();
  ok(sink.rejections[0]?.message.endsWith(": not an error"));
  is(sink.rejections[0]?.cause, thrown);
});

test("writeFully() throws EIO when a write makes no progress", () => {
  const disk = new SimDisk();
  disk.createDirectory(directory);
  const file = disk.openWrite(`${directory}/file`, { create: true });
  let writes = 0;
  const stalledDisk: Disk = Object.assign(Object.create(disk) as Disk, {
    write: (into: number, from: Uint8Array, position: number) => {
      writes += 1;
      return writes === 1 ? disk.write(into, from.subarray(0, 3), position) : 0;
    },
  });
  throws(
    () => writeFully(stalledDisk, file, new Uint8Array(10), 0),
    (error: NodeJS.ErrnoException) => error.code === "EIO",
  );
  is(writes, 2);
});

test.run();
