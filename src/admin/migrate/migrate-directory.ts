/** Migrates a data directory from before format 3, in place. */

import { join } from "node:path";
import { minFormat } from "../../core/model/format.ts";
import { Kind } from "../../core/model/record.ts";
import type { LoggedMark } from "../../core/state/sync-marks.ts";
import { toLoggedToken } from "../../core/state/tokens.ts";
import { readSmallFile, voteName } from "../../disk/files.ts";
import { acquireLock } from "../../disk/lock.ts";
import { nodeDisk } from "../../disk/node-disk.ts";
import { SegmentFiles } from "../../history/segment-files.ts";
import { hex } from "../../journal/format/base.ts";
import { toOpenError } from "../../journal/format/errors.ts";
import { readJournal } from "../../journal/reader.ts";
import type { Disk, SnapshotBackend } from "../../ports.ts";
import { KronError } from "../../primitives/errors.ts";
import { readTokenFile } from "../../server/auth/token-file.ts";
import { openNewest } from "../../snapshot/backends/open-backend.ts";
import { readMeta } from "../../snapshot/load.ts";
import { openForReading } from "../../snapshot/read-snapshot.ts";
import { systemClock } from "../../system/system.ts";
import { shellQuote } from "../../text/shell.ts";
import { examine } from "../doctor/doctor.ts";
import { restoreDirectory } from "../restore.ts";
import { convertToBackup, type OldData } from "./convert.ts";
import {
  type Migration,
  type MigrationOptions,
  needsOldVersionError,
  originalExistsError,
  requireHealthy,
} from "./migration.ts";
import { readOldBackup } from "./old-backup.ts";
import { type OldSnapshot, readOldSnapshot, unconvertibleError } from "./old-snapshot.ts";
import { FileSwap } from "./swap-files.ts";

/**
 * Converts the directory, checks the result as `kron doctor` does, and only then replaces the old files, which it keeps.
 * Rejects with `KRON_DIR_LOCKED` if any version of Kron is using it, or with `KRON_DATA_VERSION` and what to do first.
 */
export async function migrateDirectory(
  directory: string,
  options: MigrationOptions,
  disk: Disk = nodeDisk,
): Promise<Migration> {
  if (nodeDisk.stat(directory)?.kind !== "directory")
    throw new KronError("KRON_PATH_NOT_FOUND", `There's no data directory at ${directory}`);

  const lock = acquireLock(directory);
  try {
    const swap = new FileSwap(directory, disk);
    const isMigrated = swap.settle() || (await migrateLocked(directory, swap, options));
    return isMigrated ? { kind: "migrated", original: swap.originalPath } : { kind: "unnecessary" };
  } catch (error) {
    throw toOpenError(error, directory, "migrate");
  } finally {
    lock.release();
  }
}

/** Resolves to false if there's nothing to migrate. */
async function migrateLocked(directory: string, swap: FileSwap, options: MigrationOptions): Promise<boolean> {
  const { from, progress, nowMs } = options;
  const backend = await openNewest(directory, {
    disk: nodeDisk,
    recency: (candidate) => (readOldSnapshot(candidate)?.meta ?? readMeta(candidate))?.appliedIndex ?? 0,
    open: (path, kind) => openForReading(path, kind, { disk: nodeDisk, clock: systemClock() }),
  });

  let data: OldData | undefined;
  try {
    data = await findOldData(directory, backend, from);
    if (data === undefined) return false;
    if (nodeDisk.exists(swap.originalPath)) throw originalExistsError(swap.originalPath);

    nodeDisk.createDirectory(swap.workPath);
    const backup = await convertToBackup(data, join(swap.workPath, "converted.kron"), progress);
    await restoreDirectory(backup, swap.convertedPath, progress, { isOriginal: true }).finally(() => backup.close());
    requireHealthy(await examine({ dataDir: swap.convertedPath, progress, nowMs }));
  } catch (error) {
    swap.settle();
    throw error;
  } finally {
    data?.archive?.close();
    if (data?.snapshot.backend !== backend) await data?.snapshot.backend.close();
    await backend?.close();
  }

  swap.commit();
  return swap.settle();
}

/** Returns the state as of the journal's last entry, or undefined if the directory needs no migration. */
async function findOldData(
  directory: string,
  backend: SnapshotBackend | undefined,
  from: string | undefined,
): Promise<OldData | undefined> {
  const own = backend && readOldSnapshot(backend);
  if (backend !== undefined && own === undefined) return undefined;

  const tail = readTail(directory, own);
  if (own === undefined && tail.writer === undefined) return undefined;

  const files = { tokens: readTokenFile(nodeDisk, directory)?.map(toLoggedToken), marks: readMarks(directory) };
  if (from !== undefined) {
    const snapshot = await readOldBackup(from);
    const { uuid, appliedIndex } = snapshot.meta;
    if (hex(uuid) === tail.uuid && appliedIndex >= tail.lastChange && appliedIndex <= tail.lastIndex)
      return { snapshot, files };

    await snapshot.backend.close();
    throw needsBackupError(directory, `${from} isn't a backup of the latest changes in ${directory}`);
  }

  // A node's own snapshot can't have the entries that it doesn't know to be committed.
  if (nodeDisk.exists(join(directory, voteName)))
    throw needsBackupError(directory, `${directory} belongs to a cluster node`);
  if (own === undefined || tail.lastChange > own.meta.appliedIndex) {
    const isUnnumbered = (own?.layout ?? tail.writer) === "unnumbered";
    const flag = `--data-dir ${shellQuote(directory)}`;
    const compact = `kron ${isUnnumbered ? "log" : "journal"} compact ${flag}`;
    throw needsOldVersionError(`${directory} has changes since its last checkpoint`, compact, `kron migrate ${flag}`);
  }

  return {
    snapshot: own,
    files,
    archive: new SegmentFiles({ directory, disk: nodeDisk, count: own.meta.historyCount }),
  };
}

interface Tail {
  readonly uuid: string | undefined;
  readonly lastIndex: number;
  /** The last entry that has records, or else the snapshot's. */
  readonly lastChange: number;
  /** Which versions wrote the entries, if they're from before format 3. */
  readonly writer: "unnumbered" | "numbered" | undefined;
}

/** Reads the entries after `snapshot`, whose frames are the same in every version. */
function readTail(directory: string, snapshot: OldSnapshot | undefined): Tail {
  const base = snapshot && {
    index: snapshot.meta.appliedIndex,
    term: snapshot.meta.appliedTerm,
    uuid: snapshot.meta.uuid,
  };
  let lastChange = base?.index ?? 0;
  let firstRecord: readonly unknown[] | undefined;
  let isNumbered = false;

  const onEntry = (index: number, _: number, [, ...records]: readonly unknown[]): void => {
    if (records.length > 0) lastChange = index;
    for (const record of records as readonly (readonly unknown[])[]) {
      firstRecord ??= record;
      isNumbered ||= isNumberedRecord(record);
    }
  };
  const { verdict, uuid, lastIndex } = readJournal(directory, nodeDisk, onEntry, { base, withUncommitted: true });

  const [kind, format] = firstRecord ?? [Kind.FORMAT_RAISED, minFormat];
  const isOld = snapshot !== undefined || kind !== Kind.FORMAT_RAISED || (format as number) < minFormat;
  if (isOld && (verdict.kind === "corrupt" || verdict.kind === "dropped"))
    throw unconvertibleError(["its journal is damaged"]);

  const writer = isNumbered ? "numbered" : "unnumbered";
  return { uuid: uuid && hex(uuid), lastIndex, lastChange, writer: isOld ? writer : undefined };
}

/** Format 1 didn't declare itself, but it names each runtime's process, and its definitions start with their schedule. */
function isNumberedRecord([kind, , definition, process]: readonly unknown[]): boolean {
  if (kind === Kind.TIMER_CREATED) return Array.isArray(definition) && Array.isArray(definition[0]);
  return kind === Kind.FORMAT_RAISED || (kind === Kind.RUNTIME_STARTED && process !== undefined);
}

function needsBackupError(directory: string, problem: string): KronError {
  const flag = `--data-dir ${shellQuote(directory)}`;
  const isNode = nodeDisk.exists(join(directory, voteName));
  const error = needsOldVersionError(
    problem,
    `kron backup last.kron --force${isNode ? " --uncommitted" : ""} ${flag}`,
    `kron migrate --from last.kron ${flag}`,
  );
  if (!isNode) return error;

  const first =
    "Stop every node, and migrate only the one that has the latest entries. Start the others with empty directories";
  return new KronError(error.code, error.message, { hint: `${first}. ${error.hint}` });
}

/** The early layouts kept the marks of `kron sync` in a file. */
function readMarks(directory: string): LoggedMark[] {
  type Sources = Record<string, Record<string, { readonly settled?: string; readonly pending?: string }>>;
  const text = readSmallFile(nodeDisk, join(directory, "kron.declared.json"));
  if (text === undefined) return [];

  try {
    const { sources } = JSON.parse(text.toString()) as { readonly sources: Sources };
    return Object.entries(sources).flatMap(([source, marks]) =>
      Object.entries(marks).map(([id, { settled = "", pending = "" }]): LoggedMark => [id, source, settled, pending]),
    );
  } catch (cause) {
    throw unconvertibleError(["kron.declared.json is damaged"], cause);
  }
}
