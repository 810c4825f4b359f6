/** Size limits for the journal's files, queues, and buffers. */

import { roundToSectors, sectorBytes } from "../../disk/files.ts";

const kibi = 1024;
const mebi = 1024 * kibi;

/** All limits are in bytes. */
export interface JournalLimits {
  /** Size of the first segment, and of any segment that's needed before it could be preallocated. */
  readonly minSegmentBytes: number;
  /** Each segment is twice the size of the previous one, up to this limit. */
  readonly maxSegmentBytes: number;
  /** How far a segment may shrink when space is low. A disk with less free space counts as full. */
  readonly lowSpaceSegmentBytes: number;
  /** A batch stops accepting entries once it reaches this size. */
  readonly maxBatchBytes: number;
  /** Maximum total size of the entries waiting to be written and synced. */
  readonly maxPendingBytes: number;
}

/** Default limits by profile. "edge" is for small devices with slow flash storage. */
export const profileLimits = {
  standard: {
    minSegmentBytes: mebi,
    maxSegmentBytes: 64 * mebi,
    lowSpaceSegmentBytes: 64 * kibi,
    maxBatchBytes: 4 * mebi,
    maxPendingBytes: 64 * mebi,
  },
  edge: {
    minSegmentBytes: mebi,
    maxSegmentBytes: 8 * mebi,
    lowSpaceSegmentBytes: 64 * kibi,
    maxBatchBytes: mebi,
    maxPendingBytes: 8 * mebi,
  },
} as const satisfies Record<string, JournalLimits>;

const batchBytesFloor = 32 * kibi;
const segmentBytesFloor = 2 * sectorBytes;

/**
 * Returns a profile's limits, overridden by `overrides`. Lowering `maxSegmentBytes` scales the segment and batch sizes
 * to fit.
 */
export function journalLimits(
  profile: keyof typeof profileLimits,
  overrides: Partial<JournalLimits> = {},
): JournalLimits {
  const defaults: JournalLimits = profileLimits[profile];
  const maxSegmentBytes = overrides.maxSegmentBytes ?? defaults.maxSegmentBytes;
  const minSegmentBytes = Math.min(overrides.minSegmentBytes ?? defaults.minSegmentBytes, maxSegmentBytes);
  const sixteenth = Math.max(segmentBytesFloor, roundToSectors(minSegmentBytes / 16));

  return {
    minSegmentBytes,
    maxSegmentBytes,
    lowSpaceSegmentBytes: overrides.lowSpaceSegmentBytes ?? Math.min(defaults.lowSpaceSegmentBytes, sixteenth),
    maxBatchBytes:
      overrides.maxBatchBytes ?? Math.min(defaults.maxBatchBytes, Math.max(batchBytesFloor, maxSegmentBytes / 2)),
    maxPendingBytes: overrides.maxPendingBytes ?? defaults.maxPendingBytes,
  };
}
