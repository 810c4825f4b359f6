/** Size limits for the journal's files, queues, and buffers. */

import { roundToSectors, sectorBytes } from "../fs/files.ts";

const kibi = 1024;
const mebi = 1024 * kibi;

/** All limits are in bytes. */
export interface JournalLimits {
  /** Size of the first segment, and of any segment that's needed before it could be preallocated. */
  readonly segmentBytesMin: number;
  /** Each segment is twice the size of the previous one, up to this limit. */
  readonly segmentBytesMax: number;
  /** How far a segment may shrink when space is low. A disk with less free space counts as full. */
  readonly segmentBytesLeast: number;
  /** A batch stops accepting entries once it reaches this size. */
  readonly batchBytesMax: number;
  /** Maximum total size of the entries waiting to be written and synced. */
  readonly pendingBytesMax: number;
}

/** Default limits by profile. "edge" is for small devices with slow flash storage. */
export const profileLimits = {
  standard: {
    segmentBytesMin: mebi,
    segmentBytesMax: 64 * mebi,
    segmentBytesLeast: 64 * kibi,
    batchBytesMax: 4 * mebi,
    pendingBytesMax: 64 * mebi,
  },
  edge: {
    segmentBytesMin: mebi,
    segmentBytesMax: 8 * mebi,
    segmentBytesLeast: 64 * kibi,
    batchBytesMax: mebi,
    pendingBytesMax: 8 * mebi,
  },
} as const satisfies Record<string, JournalLimits>;

const batchBytesLeast = 32 * kibi;
const segmentBytesFloor = 2 * sectorBytes;

/** Returns a profile's limits, overridden by `given`. Lowering `segmentBytesMax` scales down the remaining defaults to fit. */
export function journalLimits(profile: keyof typeof profileLimits, given: Partial<JournalLimits> = {}): JournalLimits {
  const usual: JournalLimits = profileLimits[profile];
  const segmentBytesMax = given.segmentBytesMax ?? usual.segmentBytesMax;
  const segmentBytesMin = Math.min(given.segmentBytesMin ?? usual.segmentBytesMin, segmentBytesMax);
  const sixteenth = Math.max(segmentBytesFloor, roundToSectors(segmentBytesMin / 16));
  return {
    segmentBytesMin,
    segmentBytesMax,
    segmentBytesLeast: given.segmentBytesLeast ?? Math.min(usual.segmentBytesLeast, sixteenth),
    batchBytesMax: given.batchBytesMax ?? Math.min(usual.batchBytesMax, Math.max(batchBytesLeast, segmentBytesMax / 2)),
    pendingBytesMax: given.pendingBytesMax ?? usual.pendingBytesMax,
  };
}
