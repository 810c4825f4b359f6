import { equal, is, ok } from "uvu/assert";
import type { JournalNotice } from "../../src/journal/format/errors.ts";
import { type JournalLimits, profileLimits } from "../../src/journal/format/limits.ts";
import { SegmentMaker } from "../../src/journal/segment-allocator.ts";
import { SimDisk } from "../support/sim-disk.ts";
import { suite } from "../support/suite.ts";
import { directory, TestClock, testRandom } from "./harness.ts";

const test = suite("segment allocator");
const mebi = 1024 * 1024;
const next = `${directory}/kron.aof.next`;

interface Lab {
  readonly maker: SegmentMaker;
  readonly disk: SimDisk;
  readonly clock: TestClock;
  readonly notices: JournalNotice[];
  readonly failures: Error[];
}

/** Creates an allocator on a disk that holds background syncs until the test releases them. */
function makeLab(limits: JournalLimits = profileLimits.standard): Lab {
  const disk = new SimDisk();
  disk.makeDirectory(directory);
  disk.holdSyncs = true;
  const clock = new TestClock();
  const notices: JournalNotice[] = [];
  const failures: Error[] = [];
  const maker = new SegmentMaker({
    directory,
    disk,
    clock,
    random: testRandom(),
    uuid: new Uint8Array(16),
    limits,
    report: (notice) => notices.push(notice),
    onSyncFailed: (cause) => failures.push(cause),
  });
  return { maker, disk, clock, notices, failures };
}

const count = (disk: SimDisk, call: string): number => disk.trace.filter((name) => name === call).length;

test("prepare() writes in paced chunks and syncs every 4 MiB, one sync at a time", () => {
  const { maker, disk, clock } = makeLab();
  maker.prepare(9 * mebi);
  is(count(disk, "write"), 1, "only the head is written immediately");
  clock.advance(1);
  is(count(disk, "write"), 2);
  clock.advance(100);
  is(disk.contents(next).length, 9 * mebi);
  is(disk.heldCount, 1, "the second 4 MiB wait for the first sync");
  disk.releaseSyncs();
  is(disk.heldCount, 1);
  disk.releaseSyncs();
  is(disk.heldCount, 0);
  equal(disk.dirtySectors(next), []);
  const { calls } = disk;
  is(maker.take().capacity, 9 * mebi);
  is(disk.calls, calls, "taking a prepared segment makes no disk calls");
});

test("prepare() is a no-op while a segment is already being prepared", () => {
  const { maker, disk, clock } = makeLab();
  maker.prepare(mebi);
  clock.advance(1);
  const { calls } = disk;
  maker.prepare(2 * mebi);
  is(disk.calls, calls);
  clock.advance(100);
  is(disk.contents(next).length, mebi);
});

test("reports low disk space once, and again only after allocating a full-size segment", () => {
  const { maker, disk, clock, notices } = makeLab();
  const shortages = (): number => notices.filter(({ kind }) => kind === "space-runs-out").length;
  const make = (): void => {
    maker.prepare(9 * mebi);
    clock.advance(100);
    maker.discard();
  };
  const refuseBehind = (bytes: number): void => {
    disk.failIf = (call) => (call === "write" && disk.contents(next).length >= bytes ? "ENOSPC" : undefined);
  };
  refuseBehind(4 * mebi);
  make();
  make();
  is(shortages(), 1);
  disk.failIf = undefined;
  make();
  refuseBehind(4 * mebi);
  make();
  is(shortages(), 2);
});

test("treats a sync failure as fatal once the segment is in use", () => {
  const { maker, disk, clock, failures, notices } = makeLab();
  maker.prepare(mebi);
  clock.advance(100);
  is(disk.heldCount, 1);
  maker.take();
  maker.release();
  disk.failIf = (call) => (call === "syncData" ? "EIO" : undefined);
  disk.releaseSyncs();
  is(failures.length, 1);
  equal(notices, []);
});

test("ignores a successful sync of a segment in use and a failed sync of a discarded one", () => {
  const taken = makeLab();
  taken.maker.prepare(mebi);
  taken.clock.advance(100);
  taken.maker.take();
  taken.disk.releaseSyncs();
  equal(taken.failures, []);
  const given = makeLab();
  given.maker.prepare(mebi);
  given.clock.advance(100);
  given.maker.discard();
  ok(!given.disk.exists(next));
  given.disk.failIf = (call) => (call === "syncData" ? "EIO" : undefined);
  given.disk.releaseSyncs();
  equal([...given.failures, ...given.notices], []);
});

test.run();
