/**
 * Makes a damaged journal usable again by discarding everything from the first damaged entry on. The discarded bytes
 * aren't deleted, but moved to `kron.aof.torn-…` files.
 *
 * A repair is safe to interrupt. The directory counts as damaged until the last step, so recovery keeps rejecting it
 * and the repair can be run again.
 */

import { join } from "node:path";
import { activeName, findSealed, nextName, syncMarkerName, tornBytesPath, voteName } from "../disk/files.ts";
import { type AcquireLock, acquireLock } from "../disk/lock.ts";
import type { Clock, Disk } from "../ports.ts";
import { KronError } from "../primitives/errors.ts";
import type { Base, Damage, SkippedDamage } from "./format/base.ts";
import { createSyncMarker } from "./format/sync-marker.ts";
import { foreignSyncMarker, type JournalFiles, readJournalFiles } from "./journal-files.ts";
import { clusteredError } from "./opening.ts";
import { truncateTail } from "./recovery.ts";

interface RepairOptions {
  /** If false, this is a dry run. */
  readonly acceptLoss: boolean;
  readonly clock: Clock;
  /** The snapshot that the next start will use. */
  readonly base?: Base | undefined;
  /** Defaults to `acquireLock`. */
  readonly acquireLock?: AcquireLock;
}

export interface RepairReport {
  readonly outcome: "nothing to do" | "loss not accepted" | "repaired";
  readonly damage: Damage | undefined;
  /** Damage that needs no repair, because recovery skips it. */
  readonly skipped: SkippedDamage | undefined;
  /** The last entry known to have been acknowledged. */
  readonly knownIndex: number;
  /** The last surviving entry, in either the journal or the snapshot. */
  readonly lastIndex: number;
  /** Paths of the files that hold the discarded data. */
  readonly quarantined: readonly string[];
}

/**
 * Truncates the journal in `directory` just before the first damaged entry that recovery needs, if any.
 *
 * Throws `KRON_DIR_LOCKED`, `KRON_DIR_CLUSTERED` for a cluster node's directory, `KRON_DATA_VERSION`,
 * `KRON_SNAPSHOT_FOREIGN`, `KRON_JOURNAL_CORRUPT` if there's no readable segment or sync marker, or a disk error.
 */
export function repairJournal(directory: string, disk: Disk, options: RepairOptions): RepairReport {
  const lock = (options.acquireLock ?? acquireLock)(directory);
  try {
    const { base } = options;
    const files = readJournalFiles(directory, disk, () => undefined, { base });
    const { damage, skipped } = files;
    const lastIndex = Math.max(files.chain.index, base?.index ?? 0);
    const knownIndex = Math.max(lastIndex, damage?.lastIndex ?? 0, files.syncMarker?.durable ?? 0);
    const summary = { damage, skipped, knownIndex, lastIndex };

    if (damage === undefined) return { outcome: "nothing to do", ...summary, quarantined: [] };
    if (!options.acceptLoss) return { outcome: "loss not accepted", ...summary, quarantined: [] };
    // A node must not vote after losing entries it has acknowledged.
    if (disk.exists(join(directory, voteName))) throw clusteredError(directory);

    const quarantined = truncateJournal(directory, disk, options, files, damage);
    return { outcome: "repaired", ...summary, quarantined };
  } finally {
    lock.release();
  }
}

function truncateJournal(
  directory: string,
  disk: Disk,
  { clock, base }: RepairOptions,
  files: JournalFiles,
  damage: Damage,
): string[] {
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
  const lastIndex = Math.max(files.chain.index, base?.index ?? 0);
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
  if (damage.fault === foreignSyncMarker) return finish();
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
