/** Builds journals with many small segments, for tests of dropped, skipped, or missing segments. */

import type { Base } from "../../src/journal/format/base.ts";
import type { JournalOptions } from "../../src/journal/journal.ts";
import { SimDisk } from "../support/sim-disk.ts";
import { commit, directory, entryOf, open, type TestJournal, testRandom } from "./harness.ts";

/** With these limits, each segment holds a few `longEntry` entries. */
export const tinyLimits = { minSegmentBytes: 4096, maxSegmentBytes: 4096, lowSpaceSegmentBytes: 1024 } as const;

/** The ID of any journal created with the harness's default random source. */
export const harnessUuid = testRandom().bytes(16);

/** Returns a snapshot base that covers everything up to `index`. */
export function baseAt(index: number): Base {
  return { index, term: 0, uuid: harnessUuid };
}

/** Returns the paths of the sealed segments, oldest first. */
export function sealedPaths(disk: SimDisk): string[] {
  return disk.paths().filter((path) => /\.[0-9a-f]{16}$/.test(path));
}

/** Returns the first index of each sealed segment. */
export function sealedFirstIndexes(disk: SimDisk): number[] {
  return sealedPaths(disk).map((path) => Number.parseInt(path.slice(-16), 16));
}

/** Returns the integers from `first` to `last`, inclusive. */
export function range(first: number, last: number): number[] {
  return Array.from({ length: Math.max(0, last - first + 1) }, (_, at) => first + at);
}

/** Builds an entry that's slightly larger than a sector. */
export function longEntry(number: number): ReturnType<typeof entryOf> {
  return entryOf(number, 600);
}

/** Opens a journal with tiny segments and commits entries one at a time, up to index `count`. */
export async function openLong(
  disk: SimDisk,
  count: number,
  options: Partial<JournalOptions> = {},
  base?: Base,
): Promise<TestJournal> {
  const opened = open(disk, { limits: tinyLimits, ...options }, base);
  for (let number = opened.journal.replayedIndex + 1; number <= count; number += 1) {
    await commit(opened, longEntry(number));
    opened.clock.advance(2);
  }
  return opened;
}

/** Returns a disk with `count` journal entries, as a killed process would leave it. */
export async function longDisk(count: number): Promise<SimDisk> {
  const disk = new SimDisk();
  await openLong(disk, count);
  const killed = disk.copy();
  if (killed.exists(`${directory}/kron.aof.next`)) killed.drop(`${directory}/kron.aof.next`);
  return killed;
}
