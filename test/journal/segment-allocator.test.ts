import { equal, is, ok } from "uvu/assert";
import type { JournalNotice } from "../../src/journal/format/errors.ts";
import { type JournalLimits, profileLimits } from "../../src/journal/format/limits.ts";
import { SegmentAllocator } from "../../src/journal/segment-allocator.ts";
import { SimDisk } from "../support/sim-disk.ts";
import { suite } from "../support/suite.ts";
import { directory, TestClock, testRandom } from "./harness.ts";

const test = suite("segment allocator");
const mib = 1024 * 1024;
const next = `${directory}/kron.aof.next`;

interface Fixture {
  readonly allocator: SegmentAllocator;
  readonly disk: SimDisk;
  readonly clock: TestClock;
  readonly notices: JournalNotice[];
  readonly failures: Error[];
}

/** Creates an allocator on a disk that holds background syncs until the test releases them. */
function createFixture(limits: JournalLimits = profileLimits.standard): Fixture {
  const disk = new SimDisk();
  disk.createDirectory(directory);
  disk.holdSyncs = true;
  const clock = new TestClock();
  const notices: JournalNotice[] = [];
  const failures: Error[] = [];
  const allocator = new SegmentAllocator({
    directory,
    disk,
    clock,
    random: testRandom(),
    uuid: new Uint8Array(16),
    limits,
    report: (notice) => notices.push(notice),
    onSyncFailed: (cause) => failures.push(cause),
  });
  return { allocator, disk, clock, notices, failures };
}

const count = (disk: SimDisk, call: string): number => disk.trace.filter((name) => name === call).length;

test("prepare() writes in paced chunks and syncs every 4 MiB, one sync at a time", () => {
  const { allocator, disk, clock } = createFixture();
  allocator.prepare(9 * mib);
  is(count(disk, "write"), 1, "only the segment header is written immediately");
  clock.advance(1);
  is(count(disk, "write"), 2);
  clock.advance(100);
  is(disk.contents(next).length, 9 * mib);
  is(disk.heldCount, 1, "the second sync waits for the first");
  disk.releaseSyncs();
  is(disk.heldCount, 1);
  disk.releaseSyncs();
  is(disk.heldCount, 0);
  equal(disk.dirtySectors(next), []);
  const { calls } = disk;
  is(allocator.take().capacity, 9 * mib);
  is(disk.calls, calls, "taking a prepared segment makes no disk calls");
});

for (const [startFill, halfwayFill, endFill] of [
  [0.25, 0.5, 0.75],
  [0.625, 0.75, 0.875],
] as const) {
  test(`prepareNext() keeps pace with a segment that starts out ${100 * startFill}% full, without catching up at once`, () => {
    const { allocator, disk } = createFixture();
    const mibAt = (fill: number): number => {
      allocator.prepareNext({ fill, capacity: 4 * mib }, 8 * mib);
      return Math.round(disk.contents(next).length / mib);
    };
    equal([startFill, halfwayFill, endFill].map(mibAt), [0, 4, 8]);
  });
}

test("prepare() is a no-op while a segment is already being prepared", () => {
  const { allocator, disk, clock } = createFixture();
  allocator.prepare(mib);
  clock.advance(1);
  const { calls } = disk;
  allocator.prepare(2 * mib);
  is(disk.calls, calls);
  clock.advance(100);
  is(disk.contents(next).length, mib);
});

test("reports low disk space once, and again only after allocating a full-size segment", () => {
  const { allocator, disk, clock, notices } = createFixture();
  const shortages = (): number => notices.filter(({ kind }) => kind === "low-disk-space").length;
  const allocate = (): void => {
    allocator.prepare(9 * mib);
    clock.advance(100);
    allocator.discard();
  };
  const failWritesAfter = (bytes: number): void => {
    disk.failIf = (call) => (call === "write" && disk.contents(next).length >= bytes ? "ENOSPC" : undefined);
  };
  failWritesAfter(4 * mib);
  allocate();
  allocate();
  is(shortages(), 1);
  disk.failIf = undefined;
  allocate();
  failWritesAfter(4 * mib);
  allocate();
  is(shortages(), 2);
});

test("treats a sync failure as fatal once the segment is in use", () => {
  const { allocator, disk, clock, failures, notices } = createFixture();
  allocator.prepare(mib);
  clock.advance(100);
  is(disk.heldCount, 1);
  allocator.take();
  allocator.release();
  disk.failIf = (call) => (call === "syncData" ? "EIO" : undefined);
  disk.releaseSyncs();
  is(failures.length, 1);
  equal(notices, []);
});

test("ignores a successful sync of a segment in use and a failed sync of a discarded one", () => {
  const taken = createFixture();
  taken.allocator.prepare(mib);
  taken.clock.advance(100);
  taken.allocator.take();
  taken.disk.releaseSyncs();
  equal(taken.failures, []);
  const discarded = createFixture();
  discarded.allocator.prepare(mib);
  discarded.clock.advance(100);
  discarded.allocator.discard();
  ok(!discarded.disk.exists(next));
  discarded.disk.failIf = (call) => (call === "syncData" ? "EIO" : undefined);
  discarded.disk.releaseSyncs();
  equal([...discarded.failures, ...discarded.notices], []);
});

test.run();
