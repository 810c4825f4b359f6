/** The limits of every queue, file and buffer of the journal. */

import { roundToSectors, sectorBytes } from "../fs/files.ts";

const kibi = 1024;
const mebi = 1024 * kibi;

/** Limits of one journal, in bytes. */
export interface JournalLimits {
  /** Size of the first segment, and of any that is created without preparation. */
  readonly segmentBytesMin: number;
  /** The largest segment; each is twice the one before until then. */
  readonly segmentBytesMax: number;
  /** Smallest size of a segment. A disk with less free space counts as full. */
  readonly segmentBytesLeast: number;
  /** A batch takes no more entries after it has this size. */
  readonly batchBytesMax: number;
  /** Maximum size of the entries that wait for the disk. */
  readonly pendingBytesMax: number;
}

/** The limits of each profile: "edge" is for small machines with slow flash. */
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

/**
 * The limits of a profile, replaced by those in `given`. A smaller `segmentBytesMax` reduces the other sizes that are
 * not given, so that they fit.
 */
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
