/**
 * Makes a damaged journal usable again by discarding everything from the first damaged entry on. The discarded bytes
 * aren't deleted, but moved to `kron.aof.torn-…` files.
 *
 * A repair is safe to interrupt. The directory counts as damaged until the last step, so recovery keeps rejecting it
 * and the repair can be run again.
 */

import { join } from "node:path";
import { timestampOf } from "../core/model/record.ts";
import { rejectNewerVersion } from "../core/model/record-shape.ts";
import { modifiedAtMs } from "../disk/copy-stamp.ts";
import { FileWindow } from "../disk/file-window.ts";
import { activeName, findSealed, nextName, syncMarkerName, tornBytesPath } from "../disk/files.ts";
import type { Clock, Disk } from "../ports.ts";
import { KronError } from "../primitives/errors.ts";
import { isCutByCopy } from "./copied-tail.ts";
import type { Base, Damage } from "./format/base.ts";
import { createSyncMarker } from "./format/sync-marker.ts";
import { foreignSyncMarker, type JournalFiles, type OnSegmentEntry, readJournalFiles } from "./journal-files.ts";
import { withoutFiles } from "./reader.ts";
import { truncateTail } from "./recovery.ts";

/** What a repair would keep. */
export interface RepairAssessment {
  /** What a start would refuse the journal for. */
  readonly damage: Damage | undefined;
  /** The readable part of the journal. */
  readonly files: JournalFiles;
  /** The last surviving entry, in either the journal or the snapshot. */
  readonly lastIndex: number;
  /** The time of the last change in the journal, if that's after the snapshot. */
  readonly lastAtMs: number | undefined;
  /** The last entry known to have been acknowledged. */
  readonly knownIndex: number;
  /** Whether the journal is only short, as in a copy of a running Kron, so that a repair discards nothing that it had. */
  readonly keepsEveryEntry: boolean;
}

/**
 * Reads the journal after `base`, which is the snapshot that the next start will use. Throws `KRON_DATA_VERSION`,
 * `KRON_SNAPSHOT_FOREIGN`, or a disk error.
 */
export function assessRepair(directory: string, disk: Disk, base: Base | undefined): RepairAssessment {
  let lastAtMs: number | undefined;
  const onEntry: OnSegmentEntry = (_segment, index, term, entry) => {
    rejectNewerVersion(index, term, entry);
    if (entry.length > 1) lastAtMs = timestampOf(entry);
  };

  const found = readJournalFiles(directory, disk, onEntry, { base });
  const { damage, syncMarker } = found;
  // A sync marker from later on says that the journal starts after entries that may still be here.
  const isMarkerLate = damage?.segment === syncMarkerName && damage.fault !== foreignSyncMarker;
  const unmarked = withoutFiles(disk, [join(directory, syncMarkerName)]);
  const files = isMarkerLate ? readJournalFiles(directory, unmarked, onEntry, { base }) : found;

  const lastIndex = Math.max(files.chain.index, base?.index ?? 0);
  const knownIndex = Math.max(lastIndex, damage?.lastIndex ?? 0, syncMarker?.durable ?? 0);
  const keepsEveryEntry = damage === undefined || isOnlyShort(directory, disk, files, lastIndex);
  return { damage, files, lastIndex, lastAtMs, knownIndex, keepsEveryEntry };
}

function isOnlyShort(directory: string, disk: Disk, { active, damage }: JournalFiles, lastIndex: number): boolean {
  if (active?.salt === undefined || (damage !== undefined && damage.segment !== activeName)) return false;
  if (active.end.kind === "end") return true;

  const path = join(directory, activeName);
  const file = disk.openRead(path);
  try {
    const tail = { offset: active.end.offset, salt: active.salt, lastIndex, modifiedAtMs: modifiedAtMs(path) };
    return isCutByCopy(new FileWindow(disk, file), tail);
  } finally {
    disk.close(file);
  }
}

/**
 * Truncates a damaged journal just before the damage, and returns the paths of the files that hold the discarded data.
 * The caller must hold the lock. Throws `KRON_JOURNAL_CORRUPT` if there's no readable segment or sync marker, or a disk
 * error.
 */
export function truncateJournal(
  directory: string,
  disk: Disk,
  clock: Clock,
  { files, lastIndex }: RepairAssessment,
): string[] {
  const { damage } = files;
  const uuid = files.chain.uuid ?? files.syncMarker?.uuid;
  if (uuid === undefined) {
    throw new KronError(
      "KRON_JOURNAL_CORRUPT",
      `Cannot repair ${directory}: it has no readable segment or sync marker`,
      {
        hint: "Restore a backup, or move the kron.aof files elsewhere to start with an empty journal",
      },
    );
  }

  const quarantined: string[] = [];
  // If the surviving entries end before the snapshot does, start an empty journal right after the snapshot.
  const isBehindSnapshot = files.chain.index < lastIndex;

  // The last step. Once the sync marker no longer claims the discarded entries as durable, the directory counts as
  // healthy.
  const finish = (): string[] => {
    const firstIndex = isBehindSnapshot ? lastIndex + 1 : Math.min(files.firstIndex, lastIndex + 1);
    createSyncMarker(disk, join(directory, syncMarkerName), { uuid, firstIndex, durable: lastIndex });
    return quarantined;
  };

  // The segments are fine. Only the sync marker needs replacing.
  if (damage === undefined || damage.fault === foreignSyncMarker) return finish();
  const names = disk.list(directory);
  if (names.includes(nextName)) disk.remove(join(directory, nextName));

  // Go newest first, so an interrupted repair never looks like a shorter, intact journal.
  const laterSegments = findSealed(names).filter(
    ({ firstIndex }) => isBehindSnapshot || firstIndex > files.chain.index,
  );
  const discardedSegments = laterSegments.map(({ name }) => name).reverse();
  const isInActive =
    !isBehindSnapshot && damage.segment === activeName && files.active !== undefined && files.active.frameCount > 0;
  if (names.includes(activeName) && !isInActive) discardedSegments.unshift(activeName);

  for (const name of discardedSegments) {
    const savedPath = tornBytesPath(directory, disk, clock.nowMs());
    disk.rename(join(directory, name), savedPath);
    quarantined.push(savedPath);
  }
  disk.syncDirectory(directory);

  const isSegment = damage.segment !== syncMarkerName && names.includes(damage.segment);
  if (isSegment && !discardedSegments.includes(damage.segment)) {
    quarantined.push(...truncateSegment(directory, disk, clock, damage));
  }
  return finish();
}

/** Truncates a segment at the damage, saving the removed bytes to a separate file. */
function truncateSegment(directory: string, disk: Disk, clock: Clock, { segment, offset }: Damage): string[] {
  const file = disk.openWrite(join(directory, segment), { create: false });
  try {
    const { savedAs } = truncateTail({ directory, disk, clock }, file, offset);
    disk.syncDataNow(file);
    return savedAs === undefined ? [] : [savedAs];
  } finally {
    disk.close(file);
  }
}
