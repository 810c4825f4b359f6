/**
 * Simulates power loss at every point. Whichever unsynced sectors reach the disk, and whatever the others contain,
 * recovery must succeed, restore every acknowledged entry, and add none that wasn't proposed.
 */

import { equal, is, ok } from "uvu/assert";
import { casesOf } from "../support/seeded.ts";
import { type CrashChoice, type SectorFate, SimDisk } from "../support/sim-disk.ts";
import { suite } from "../support/suite.ts";
import { commit, directory, entryOf, numbersOf, open, rawEntry, smallLimits, turns } from "./harness.ts";
import { range } from "./long-journal.ts";

const test = suite("journal crash");
const active = `${directory}/kron.aof`;

/** Recovers from the crashed disk and checks the result against the number of entries acknowledged and proposed. */
function assertRecovers(disk: SimDisk, acknowledged: number, proposed: number, what: string): void {
  const reopened = open(disk);
  const found = numbersOf(reopened.replayed);
  ok(found.length >= acknowledged, `${what}: ${found.length} of ${acknowledged} acknowledged`);
  ok(found.length <= proposed, `${what}: ${found.length} of ${proposed} proposed`);
  equal(
    found,
    Array.from({ length: found.length }, (_, index) => index + 1),
    what,
  );
}

/** Yields every combination of `count` sectors being written or `lost`. */
function* subsets(count: number, lost: SectorFate): Generator<SectorFate[]> {
  for (let bits = 0; bits < 2 ** count; bits += 1) {
    yield Array.from({ length: count }, (_, index) => ((bits >> index) & 1 ? "new" : lost));
  }
}

/** Returns a disk where entries 1–4 are acknowledged and entries 5–8 are written but still syncing. */
async function createUnsyncedDisk(isSameSegment = true): Promise<SimDisk> {
  const disk = new SimDisk();
  // The segment size decides whether the unsynced batch shares a segment with the acknowledged entries.
  const opened = open(disk, { limits: { ...smallLimits, minSegmentBytes: isSameSegment ? 16_384 : 4096 } });
  await commit(opened, entryOf(1), entryOf(2, 700));
  await commit(opened, entryOf(3));
  await commit(opened, entryOf(4, 30));
  disk.holdSyncs = true;
  for (const [number, bytes] of [
    [5, 900],
    [6, 0],
    [7, 1300],
    [8, 300],
  ] as const)
    opened.journal.propose(entryOf(number, bytes));
  await turns(3);
  ok(disk.heldCount >= 1);
  is(opened.sink.committedEntries.length, 4);
  return disk;
}

for (const [lost, isSameSegment] of [
  ["old", true],
  ["old", false],
  ["garbage", true],
  ["garbage", false],
] as const) {
  const where = isSameSegment ? "the same" : "a new";
  test(`recovers all acknowledged entries from any partial write to ${where} segment, with ${lost} data in lost sectors`, async () => {
    const disk = await createUnsyncedDisk(isSameSegment);
    is(
      disk.paths().some((path) => /[0-9a-f]{16}$/.test(path)),
      !isSameSegment,
    );
    const sectors = disk.dirtySectors(active);
    ok(sectors.length >= 6 && sectors.length <= 9, `${sectors.length} sectors`);
    for (const fates of casesOf(subsets(sectors.length, lost))) {
      for (const markerFate of ["new", lost] as const) {
        const choice: CrashChoice = {
          sector: (path, sector) => (path === active ? (fates[sectors.indexOf(sector)] ?? "new") : markerFate),
          size: () => "new",
          names: (count) => count,
        };
        const after = disk.crash(choice);
        assertRecovers(after, 4, 8, fates.join());
        // Recovered entries are durable, so even a worst-case second crash changes nothing.
        const count = numbersOf(open(after).replayed).length;
        assertRecovers(
          after.crash({ sector: () => lost, size: () => "old", names: () => 0 }),
          count,
          count,
          "second crash",
        );
      }
    }
  });
}

test("saves a torn tail to a file, reports it, and continues after the last good entry", async () => {
  const disk = await createUnsyncedDisk();
  const sectors = disk.dirtySectors(active);
  const after = disk.crash({
    sector: (path, sector) => (path === active && sector === sectors[1] ? "old" : "new"),
    size: () => "new",
    names: (count) => count,
  });
  const before = after.contents(active);
  const reopened = open(after);
  const notice = reopened.notices[0];
  is(notice?.kind, "torn-tail-truncated");
  if (notice?.kind !== "torn-tail-truncated") return;
  is(notice.firstIndex, 5);
  const saved = after.contents(notice.savedAs ?? "");
  is(saved.length, notice.bytes);
  ok(saved.equals(before.subarray(notice.offset, notice.offset + notice.bytes)));
  await commit(reopened, entryOf(5), entryOf(6));
  await reopened.journal.close();
  equal(numbersOf(open(after.copy()).replayed), [1, 2, 3, 4, 5, 6]);
});

test.slow("recovers all acknowledged entries after a crash at any point during segment rotation", async () => {
  for (const failingCall of casesOf(range(1, 59))) {
    const disk = new SimDisk();
    const opened = open(disk);
    let acknowledged = 0;
    const stopAt = failingCall;
    let proposed = 0;
    // Write enough entries first, then fail every disk call from the chosen one on.
    while (acknowledged < 14) {
      proposed += 1;
      opened.journal.propose(entryOf(proposed, 300));
      await turns(4);
      opened.clock.advance(2);
      acknowledged = opened.sink.committedEntries.length;
    }
    disk.failIf = () => (disk.calls >= base + stopAt ? "EIO" : undefined);
    const base = disk.calls;
    for (let extraCount = 0; extraCount < 12; extraCount += 1) {
      try {
        opened.journal.propose(entryOf(proposed + 1, 300));
        proposed += 1;
      } catch {
        break;
      }
      await turns(4);
      opened.clock.advance(2);
    }
    acknowledged = opened.sink.committedEntries.length;
    for (const lost of ["old", "garbage", "new"] as const) {
      for (const size of ["old", "new"] as const) {
        for (let names = 0; names <= 4; names += 1) {
          const after = disk.crash({ sector: () => lost, size: () => size, names: (count) => Math.min(count, names) });
          assertRecovers(after, acknowledged, proposed, `call ${failingCall}, ${lost}, ${size}, ${names} names`);
        }
      }
    }
  }
});

test.slow("survives a crash at any disk call during recovery", async () => {
  const disk = await createUnsyncedDisk();
  const sectors = disk.dirtySectors(active);
  for (const torn of [0, 1, 3, sectors.length - 1]) {
    const choice: CrashChoice = {
      sector: (path, sector) => (path === active && sector === sectors[torn] ? "garbage" : "new"),
      size: () => "new",
      names: (count) => count,
    };
    const baseline = disk.crash(choice);
    open(baseline);
    const maxCalls = baseline.calls;
    for (const call of casesOf(range(1, maxCalls))) {
      const after = disk.crash(choice);
      after.failIf = () => (after.calls >= call ? "EIO" : undefined);
      try {
        open(after);
      } catch {
        // The failure simulates the crash. We check what it left behind below.
      }
      for (const fate of ["old", "new", "garbage"] as const) {
        for (const names of [0, 1, 2, 9]) {
          const second = after.crash({
            sector: () => fate,
            size: () => (fate === "new" ? "new" : "old"),
            names: (count) => Math.min(count, names),
          });
          assertRecovers(second, 4, 8, `torn ${torn}, call ${call}, ${fate}, ${names} names`);
        }
      }
    }
  }
});

test("doesn't mistake a frame inside a payload for proof that entries were synced", async () => {
  const disk = new SimDisk();
  const opened = open(disk);
  await commit(opened, entryOf(1), entryOf(2));
  disk.holdSyncs = true;
  // Embed a valid header from another segment at all 8 alignments. It claims that everything up to 2^40 was synced.
  const { emptyHeader, writeFrame, FRAME_KIND } = await import("../../src/journal/format/frame.ts");
  const fake = Buffer.alloc(48 * 8 + 64);
  for (let at = 0; at < 8; at += 1) {
    const header = { ...emptyHeader(), kind: FRAME_KIND.entry, seq: 2 ** 41, durable: 2 ** 40 };
    writeFrame(fake, at * 49, header, new Uint8Array(1));
  }
  const padding = Buffer.alloc(600);
  opened.journal.propose(rawEntry(1_750_000_000_000, [1, 3, padding], [1, 3, fake], [1, 3, padding]));
  await turns(3);
  const first = disk.dirtySectors(active)[0];
  const after = disk.crash({
    sector: (path, sector) => (path === active && sector === first ? "old" : "new"),
    size: () => "new",
    names: (count) => count,
  });
  equal(numbersOf(open(after).replayed), [1, 2]);
});

test.run();
