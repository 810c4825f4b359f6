/**
 * Simulates power loss on the journal of a killed process.
 *
 * A kill preserves every written byte, because the OS still has it. Power loss can also lose any unsynced sector of the
 * active segment. So we only change bytes after the last frame that may have been synced, which is the latest of:
 *
 * - The sync marker's durable index. The marker is written after each sync and before any acknowledgment, so with
 *   `always` and `group`, nothing acknowledged lies beyond it. That doesn't hold after a full disk or with `everysec`,
 *   so in those cases the caller tears nothing until another process has opened the directory, which syncs everything.
 * - The durable index in any frame of the active segment, even after an unreadable one. A process can be killed between
 *   a sync and the marker update, with the next batch already written.
 * - The durable index found by an earlier tear, which may have damaged the sync marker.
 * - The end of the last sealed segment, since a segment is fully synced before the next one is written.
 *
 * Batches start on sector boundaries, so no sector mixes synced and unsynced bytes. We may also tear the sync marker's
 * newest slot, which is written long before it's synced. Losing it could hide corruption, but there is none here.
 */

import { closeSync, ftruncateSync, openSync, readFileSync, writeSync } from "node:fs";
import { join } from "node:path";
import { FileWindow } from "../../src/disk/file-window.ts";
import { activeName, findSealed, sectorBytes, syncMarkerName } from "../../src/disk/files.ts";
import { nodeDisk } from "../../src/disk/node-disk.ts";
import { slotBytes } from "../../src/journal/format/frame.ts";
import { readSyncMarker } from "../../src/journal/format/sync-marker.ts";
import { readJournalFiles } from "../../src/journal/journal-files.ts";
import { findDurableEvidence } from "../../src/journal/segment-scan.ts";
import type { Seeded } from "../support/seeded.ts";

/** The range of the active segment that power loss could affect. `start` is on a sector boundary. */
interface UnsyncedRange {
  readonly start: number;
  readonly end: number;
  /** The last index that may have been synced. */
  readonly durable: number;
}

/** The result of a simulated power loss. */
export interface Tear {
  /** A description for the trace. */
  readonly description: string;
  /** Pass this as `durableBefore` to the next tear. */
  readonly durable: number;
}

function findUnsynced(directory: string, durableBefore: number): UnsyncedRange | undefined {
  const path = join(directory, activeName);
  if (!nodeDisk.exists(path)) return undefined;
  const offsets = new Map<number, number>();
  const files = readJournalFiles(directory, nodeDisk, (segment, index, _term, _entry, { offset }) => {
    if (segment === activeName) offsets.set(index, offset);
  });
  const { active, chain, syncMarker } = files;
  if (active === undefined || files.damage !== undefined) return undefined;
  const sealedIndex = findSealed(nodeDisk.list(directory)).length > 0 ? active.firstIndex - 1 : 0;
  const recordedDurable = Math.max(chain.durable, findDurableAfter(path, active.end.offset));
  const durable = Math.max(durableBefore, syncMarker?.durable ?? 0, recordedDurable, sealedIndex);
  const start = offsets.get(durable + 1) ?? active.end.offset;
  const end = endOfData(readFileSync(path));
  return start % sectorBytes === 0 && start < end ? { start, end, durable } : undefined;
}

/**
 * Tears the journal in an idle directory, or returns undefined if there's nothing to tear. `durableBefore` is the
 * durable index from the previous tear (0 if none), which a torn sync marker may no longer show.
 */
export function tear(directory: string, random: Seeded, durableBefore: number): Tear | undefined {
  const unsynced = findUnsynced(directory, durableBefore);
  if (unsynced === undefined) return undefined;
  const file = openSync(join(directory, activeName), "r+");
  try {
    const corrupt = random.pick([tearSectors, truncateTail, scramble] as const);
    corrupt(file, unsynced, random);
    const isMarkerTorn = random.chance(0.2) && tearSyncMarker(directory, random);
    const { start, end, durable } = unsynced;
    return {
      description: `${corrupt.name}, bytes ${start} to ${end}${isMarkerTorn ? ", plus the sync marker" : ""}`,
      durable,
    };
  } finally {
    closeSync(file);
  }
}

function findDurableAfter(path: string, offset: number): number {
  const file = nodeDisk.openRead(path);
  try {
    // Without a salt, every plausible header counts, which errs on the safe side.
    return findDurableEvidence(new FileWindow(nodeDisk, file), offset, undefined).index;
  } finally {
    nodeDisk.close(file);
  }
}

function endOfData(bytes: Uint8Array): number {
  let end = bytes.length;
  while (end > 0 && bytes[end - 1] === 0) end -= 1;
  return end;
}

/** Leaves each sector intact, zeroed, or filled with garbage. */
function tearSectors(file: number, { start, end }: UnsyncedRange, random: Seeded): void {
  for (let at = start; at < end; at += sectorBytes) {
    const bytes = Math.min(sectorBytes, end - at);
    const chance = random.fraction();
    if (chance < 0.15) writeSync(file, noise(bytes, random), 0, bytes, at);
    else if (chance < 0.6) writeSync(file, new Uint8Array(bytes), 0, bytes, at);
  }
}

/** Simulates a file whose new length wasn't synced. */
function truncateTail(file: number, { start, end }: UnsyncedRange, random: Seeded): void {
  ftruncateSync(file, random.int(start, end));
}

/** Overwrites a random range with noise. */
function scramble(file: number, { start, end }: UnsyncedRange, random: Seeded): void {
  const at = random.int(start, end - 1);
  const bytes = random.int(1, end - at);
  writeSync(file, noise(bytes, random), 0, bytes, at);
}

function tearSyncMarker(directory: string, random: Seeded): boolean {
  const path = join(directory, syncMarkerName);
  const file = nodeDisk.openWrite(path, { create: false });
  try {
    const newest = readSyncMarker(nodeDisk, file, path);
    if (newest === undefined || newest.syncFailed) return false;
    const at = (newest.serial % 2) * slotBytes + random.int(0, 80);
    const before = Buffer.alloc(64);
    nodeDisk.read(file, before, at);
    nodeDisk.write(file, noise(before.length, random), at);
    const older = readSyncMarker(nodeDisk, file, path);
    if (older !== undefined && !older.syncFailed && older.firstIndex === newest.firstIndex) return true;
    // Undo the tear, because the older slot can't stand in for this one.
    nodeDisk.write(file, before, at);
    return false;
  } finally {
    nodeDisk.close(file);
  }
}

function noise(bytes: number, random: Seeded): Uint8Array {
  return Uint8Array.from({ length: bytes }, () => random.int(0, 255));
}
