/**
 * Repair: makes a damaged journal usable again, without the entries from the damage on. Nothing is deleted: these bytes
 * are set aside under `kron.aof.torn-…` names.
 *
 * A crash may come between any two steps. Until the last one the directory still counts as damaged, so `openJournal`
 * refuses it, and the repair can be repeated.
 */

import { join } from "node:path";
import type { Clock, Disk } from "../ports.ts";
import { KronError } from "../primitives/errors.ts";
import type { Base, Damage, Skipped } from "./format/base.ts";
import { createSidecar } from "./format/sync-marker.ts";
import { activeName, asidePath, findSealed, nextName, sidecarName, voteName } from "./fs/files.ts";
import { type AcquireLock, acquireLock } from "./fs/lock.ts";
import { foreignSidecar, type JournalFiles, readJournalFiles } from "./journal-files.ts";
import { clusteredError } from "./opening.ts";
import { cutTail } from "./recovery.ts";

interface RepairOptions {
  /** Whether to repair, and not only to report. */
  readonly acceptLoss: boolean;
  readonly clock: Clock;
  /** The snapshot that the next start will use. */
  readonly base?: Base | undefined;
  /** Locks the directory; default `acquireLock`. */
  readonly acquireLock?: AcquireLock;
}

/** The result of a repair, or of its preview. */
export interface RepairReport {
  readonly outcome: "nothing to do" | "loss not accepted" | "repaired";
  readonly damage: Damage | undefined;
  /** Damage that needs no repair, as a start skips it. */
  readonly skipped: Skipped | undefined;
  /** The last entry that is known to have been acknowledged. */
  readonly knownIndex: number;
  /** The last remaining entry, in the journal or the snapshot. */
  readonly lastIndex: number;
  /** Paths of what was set aside. */
  readonly setAside: readonly string[];
}

/**
 * Ends the journal in `directory` before the first damaged entry that a start needs, if there is one.
 *
 * Throws `KRON_DIR_LOCKED`, `KRON_DIR_CLUSTERED` for the directory of a node, `KRON_DATA_VERSION`,
 * `KRON_SNAPSHOT_FOREIGN`, and errors of the disk.
 */
export function repairJournal(directory: string, disk: Disk, options: RepairOptions): RepairReport {
  const lock = (options.acquireLock ?? acquireLock)(directory);
  try {
    const { base } = options;
    const files = readJournalFiles(directory, disk, () => undefined, { base });
    const { damage, skipped } = files;
    const lastIndex = Math.max(files.chain.index, base?.index ?? 0);
    const knownIndex = Math.max(lastIndex, damage?.lastIndex ?? 0, files.sidecar?.durable ?? 0);
    const found = { damage, skipped, knownIndex, lastIndex };
    if (damage === undefined) return { outcome: "nothing to do", ...found, setAside: [] };
    if (!options.acceptLoss) return { outcome: "loss not accepted", ...found, setAside: [] };
    // A node must not vote without entries that it has confirmed.
    if (disk.exists(join(directory, voteName))) throw clusteredError(directory);
    const setAside = cut(directory, disk, options, files, damage);
    return { outcome: "repaired", ...found, setAside };
  } finally {
    lock.release();
  }
}

function cut(
  directory: string,
  disk: Disk,
  { clock, base }: RepairOptions,
  files: JournalFiles,
  damage: Damage,
): string[] {
  const known = files.chain.uuid ?? files.sidecar?.uuid;
  if (known === undefined) {
    throw new KronError("KRON_JOURNAL_CORRUPT", `Expected a readable segment or sidecar in ${directory}`, {
      hint: "Restore a backup, or move the kron.aof files away to start with an empty journal",
    });
  }
  const setAside: string[] = [];
  const lastIndex = Math.max(files.chain.index, base?.index ?? 0);
  // The remaining journal would end before the snapshot. So the new one begins after the snapshot, without entries.
  const isOvertaken = files.chain.index < lastIndex;
  // After this the directory counts as undamaged: no entry after the cut is recorded as durable.
  const finish = (): string[] => {
    const firstIndex = isOvertaken ? lastIndex + 1 : Math.min(files.firstIndex, lastIndex + 1);
    createSidecar(disk, join(directory, sidecarName), { uuid: known, firstIndex, durable: lastIndex });
    return setAside;
  };
  // Then the segments are good, and only the sidecar belongs to another journal.
  if (damage.fault === foreignSidecar) return finish();
  const names = disk.list(directory);
  if (names.includes(nextName)) disk.remove(join(directory, nextName));
  // Newest first, so that an interrupted repair never looks like a complete, shorter journal.
  const later = findSealed(names).filter(({ firstIndex }) => isOvertaken || firstIndex > files.chain.index);
  const whole = later.map(({ name }) => name).reverse();
  const isInActive =
    !isOvertaken && damage.segment === activeName && files.active !== undefined && files.active.entries > 0;
  if (names.includes(activeName) && !isInActive) whole.unshift(activeName);
  for (const name of whole) {
    const aside = asidePath(directory, disk, clock.nowMs());
    disk.rename(join(directory, name), aside);
    setAside.push(aside);
  }
  disk.syncDirectory(directory);
  const isSegment = damage.segment !== sidecarName && names.includes(damage.segment);
  if (isSegment && !whole.includes(damage.segment)) {
    setAside.push(...cutSegment(directory, disk, clock, damage));
  }
  return finish();
}

/** Saves the bytes from the damage on in another file, and removes them from the segment. */
function cutSegment(directory: string, disk: Disk, clock: Clock, { segment, offset }: Damage): string[] {
  const file = disk.openWrite(join(directory, segment), { create: false });
  try {
    const { savedAs } = cutTail({ directory, disk, clock }, file, offset);
    disk.syncDataNow(file);
    return savedAs === undefined ? [] : [savedAs];
  } finally {
    disk.close(file);
  }
}
