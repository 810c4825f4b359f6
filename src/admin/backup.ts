/** Writes the state and history to a single backup file, and opens and verifies such files. */

import { createHash } from "node:crypto";
import { createReadStream, rmSync } from "node:fs";
import { dirname } from "node:path";
import { pipeline } from "node:stream/promises";
import { checkState } from "../core/checks/invariants.ts";
import { everyRow } from "../core/model/history.ts";
import { digest } from "../core/state/digest.ts";
import { State } from "../core/state/state.ts";
import { blocksOf } from "../history/archive.ts";
import { type Block, deflatedNow } from "../history/block.ts";
import type { History } from "../history/history.ts";
import { goneRowsOf, readDropNote } from "../history/pruning.ts";
import { seriesNames } from "../history/summary.ts";
import { hex, type Skipped } from "../journal/format/base.ts";
import { nodeDisk } from "../journal/fs/node-disk.ts";
import { countedDisk } from "../journal/reader.ts";
import type { Clock, Disk, Progress, SnapshotBatch, SnapshotStore } from "../ports.ts";
import { assert } from "../primitives/assert.ts";
import { isKronError, KronError } from "../primitives/errors.ts";
import {
  type DirectoryReading,
  historyOfFiles,
  type ReadingWatch,
  readByOlder,
  readDirectory,
} from "../runtime/storage/read-directory.ts";
import { openFileStore } from "../snapshot/backends/file-backend.ts";
import { PagesWriter, textOfKey } from "../snapshot/backends/pages-file.ts";
import { nextPath, placeFile } from "../snapshot/backends/snapshot-files.ts";
import { writeCheckpoint } from "../snapshot/checkpoint.ts";
import { blockKeyOf, droppedKey, everything } from "../snapshot/codec/keys.ts";
import type { SnapshotMeta } from "../snapshot/codec/meta.ts";
import { loadSnapshot, readMeta } from "../snapshot/load.ts";
import { systemClock } from "../system/system.ts";
import { TimeSlice } from "../system/time-slice.ts";
import { checkThere } from "./presence.ts";

/** Describes a backup that has been written and verified. */
export interface WrittenBackup {
  /** The source journal's ID, in hex. */
  readonly source: string;
  readonly asOfEntry: number;
  readonly asOfMs: number;
  readonly timers: number;
  readonly unfinishedRuns: number;
  readonly bytes: number;
  /** Why the newest snapshot couldn't be used. Undefined if it was used or doesn't exist. */
  readonly snapshotCause: unknown;
  /** Whether some history was damaged and had to be left out. */
  readonly isInPart: boolean;
  readonly skipped: Skipped | undefined;
}

type BackupWatch = Required<Pick<ReadingWatch, "progress" | "withUncommitted">>;

/** What we know about the source, for verifying the written file. */
interface Source extends Pick<WrittenBackup, "snapshotCause" | "isInPart" | "skipped"> {
  readonly digest: string;
}

/** Bounds the retries, since a concurrent writer can keep replacing the snapshot or pruning segments before we read them. */
const triesMax = 10;
/** Attempts that use the newest snapshot before falling back to the older one. Each attempt also retries internally. */
const triesOfNewest = 1;

/** Backs up a data directory to one file. Safe while Kron is running, and doesn't contact the running process. */
export function backUpDirectory(directory: string, path: string, watch: BackupWatch): Promise<WrittenBackup> {
  return publish(path, watch.progress, (unfinished) => writeSettled(directory, unfinished, watch));
}

/** Backs up state and history that have already been loaded. */
export function backUpReading(reading: Readable, path: string, progress: Progress): Promise<WrittenBackup> {
  return publish(path, progress, (unfinished) => write(reading, unfinished, progress));
}

type Readable = DirectoryReading & { readonly history: History };

async function publish(
  path: string,
  progress: Progress,
  writeTo: (path: string) => Promise<Source>,
): Promise<WrittenBackup> {
  // Write under a temporary name, and rename only after verifying.
  const unfinished = `${path}.unfinished`;
  try {
    const written = await readBack(unfinished, await writeTo(unfinished), progress);
    nodeDisk.rename(unfinished, path);
    nodeDisk.syncDirectory(dirname(path));
    return written;
  } catch (error) {
    for (const left of [unfinished, nextPath(unfinished)]) rmSync(left, { force: true });
    throw error;
  }
}

/** Returns a file's SHA-256 in hex, as `sha256sum` prints it. */
export async function hashFile(path: string, progress: Progress): Promise<string> {
  const hash = createHash("sha256");
  const file = createReadStream(path);
  file.on("data", ({ length }) => progress.add(length, "bytes"));
  await pipeline(file, hash);
  return hash.digest("hex");
}

async function writeSettled(directory: string, path: string, watch: BackupWatch): Promise<Source> {
  for (let tries = 1; ; tries += 1) {
    try {
      const source = await writeOnce(directory, path, tries > triesOfNewest, watch);
      if (source !== undefined) return source;
    } catch (error) {
      // Retry only if the source changed under us. A failure to write the backup would just recur.
      const isChanged = isKronError(error, "KRON_SNAPSHOT_FAILED") && error.details?.path !== path;
      if (tries === triesMax || !isChanged) throw error;
    }
    if (tries === triesMax) throw tooFast(directory);
  }
}

/** Returns undefined if the attempt needs to be retried. */
async function writeOnce(
  directory: string,
  path: string,
  isByOlder: boolean,
  watch: BackupWatch,
): Promise<Source | undefined> {
  const clock = systemClock();
  const reading = await (isByOlder ? readByOlder : readDirectory)(directory, nodeDisk, clock, {
    ...watch,
    withHistory: true,
  });
  if (reading === undefined) return undefined;
  try {
    requireWhole(directory, reading);
    const history = historyOfFiles(directory, nodeDisk, { state: reading.state, retention: everyRow, clock });
    return await write({ ...reading, history }, path, watch.progress);
  } finally {
    await reading.snapshot.file?.store.close();
  }
}

function tooFast(directory: string): KronError {
  return new KronError(
    "KRON_BACKUP_FAILED",
    `Cannot back up ${directory}: its files kept changing while they were being read`,
    {
      hint: "Try again, or increase the checkpoint and segmentSize options",
    },
  );
}

function requireWhole(directory: string, { reading, snapshot }: DirectoryReading): void {
  // A restored directory has a snapshot but no segments until it's first started.
  if (snapshot.file === undefined) checkThere(directory, reading);
  const { verdict } = reading;
  if (verdict.kind !== "corrupt") return;
  const { segment, offset, firstIndex, lastIndex, fault } = verdict;
  const message = `No backup was written: cannot read journal entries ${firstIndex} to ${lastIndex} (${segment}:${offset}, ${fault})`;
  throw new KronError("KRON_JOURNAL_CORRUPT", message, {
    hint: "Run `kron doctor`. Make a copy of the directory, then restore an older backup or repair the journal",
  });
}

async function write(
  { state, snapshot, reading, history }: Readable,
  path: string,
  progress: Progress,
): Promise<Source> {
  const { file } = snapshot;
  const uuid = file?.meta.uuid ?? reading.uuid;
  // Reading any entry also reads its segment's header, which contains the ID.
  if (uuid === undefined) throw new KronError("KRON_BACKUP_FAILED", "Cannot determine the journal's ID");
  const clock = systemClock();
  let isInPart = false;
  const addHistory = async (batch: SnapshotBatch): Promise<void> => {
    isInPart = !(await putHistory(history, batch, progress));
  };
  const store = backupStore(path, { disk: nodeDisk, clock, source: file?.store, progress, addHistory });
  await writeCheckpoint(
    { state, store, clock, uuid, synced: () => Promise.resolve(), progress },
    file?.meta.serial ?? 0,
  );
  return { digest: digest(state), snapshotCause: snapshot.cause, isInPart, skipped: reading.skipped };
}

/** Copies all history blocks into the backup. Resolves to false if any are damaged or missing. */
async function putHistory(history: History, batch: SnapshotBatch, progress: Progress): Promise<boolean> {
  const { archive, recent, count } = history;
  assert(archive !== undefined, "file-based history has an archive");
  const put = ({ header, bytes }: Block): void => {
    batch.put(blockKeyOf(seriesNames.indexOf(header.series), header.lastN), bytes);
    progress.add(bytes.length, "bytes");
  };
  progress.begin("copying history", "bytes");
  let isWhole = true;
  for await (const block of blocksOf(archive, recent.baseCount)) {
    if ("header" in block) put(block);
    else isWhole = false;
  }
  recent.closeAll();
  for (const block of recent.waiting) put(deflatedNow(block));
  const note = await readDropNote(archive);
  // A running scheduler may have pruned rows newer than the backup. Clip those ranges, since a restored directory will reuse the numbers.
  const ranges = note.ranges
    .filter(({ firstN }) => firstN <= count)
    .map((range) => ({ ...range, lastN: Math.min(range.lastN, count) }));
  if (goneRowsOf(note) > 0) batch.put(droppedKey, Buffer.from(JSON.stringify({ ...note, ranges })));
  await history.verify();
  return isWhole && !history.isDamaged;
}

async function readBack(path: string, source: Source, progress: Progress): Promise<WrittenBackup> {
  const { store, meta, state } = await openBackup(path, progress);
  try {
    if (digest(state) !== source.digest) {
      throw new KronError("KRON_BACKUP_FAILED", "Backup verification failed: its state doesn't match the source");
    }
    return {
      source: hex(meta.uuid),
      asOfEntry: meta.appliedIndex,
      asOfMs: meta.atMs,
      timers: meta.timerCount,
      unfinishedRuns: meta.runCount,
      bytes: store.bytes,
      snapshotCause: source.snapshotCause,
      isInPart: source.isInPart,
      skipped: source.skipped,
    };
  } finally {
    await store.close();
  }
}

// A snapshot backend for backups. It reads through to the source, and a checkpoint into it writes a standalone file containing the source's
// data plus the new changes. The source isn't modified.

interface BackupStoreOptions {
  readonly disk: Disk;
  readonly clock: Clock;
  /** The snapshot to back up, or undefined if there has never been a checkpoint. The caller closes it. */
  readonly source: SnapshotStore | undefined;
  /** Tracks the bytes read from `source`. */
  readonly progress: Progress;
  readonly addHistory: (batch: SnapshotBatch) => Promise<void>;
}

/** Creates the backend. It supports a single write. */
function backupStore(path: string, { disk, clock, source, progress, addHistory }: BackupStoreOptions): SnapshotStore {
  return {
    kind: "file",
    bytes: 0,
    get: (key) => source?.get(key),
    visit: (range, visit) => source?.visit(range, visit),
    write: async (fill) => {
      const writer = new PagesWriter(disk, path);
      try {
        await fill(writer);
        // Copy without yielding, because a concurrent writer will soon reuse these pages.
        progress.begin("copying the snapshot", "bytes", source?.bytes);
        source?.visit(everything, (key, value) => {
          if (!writer.decides(textOfKey(key))) writer.put(key, value);
          return true;
        });
        await addHistory(writer);
        (await writer.finish(new TimeSlice(clock))).close();
        placeFile(disk, path);
      } catch (error) {
        writer.discard();
        throw error;
      }
    },
    copyTo: () => Promise.reject(new Error("copyTo isn't supported for backups")),
    close: () => Promise.resolve(),
  };
}

// Opening a backup verifies all of it: both the checksums and the state's invariants.

const exportStart = '{"kind":"export"';

/** A verified backup. */
export interface OpenedBackup {
  /** The caller must close it. */
  readonly store: SnapshotStore;
  readonly meta: SnapshotMeta;
  readonly state: State;
}

/**
 * Opens and verifies a backup. Rejects with `KRON_PATH_NOT_FOUND` if the file doesn't exist, `KRON_OPTION_INVALID` if it's an export, or a
 * `KRON_SNAPSHOT_…` code if it's unusable.
 */
export async function openBackup(path: string, progress: Progress): Promise<OpenedBackup> {
  const found = nodeDisk.stat(path);
  if (found?.kind !== "file") {
    const got = found === undefined ? "file not found" : "not a regular file";
    throw new KronError("KRON_PATH_NOT_FOUND", `Cannot open backup ${path}: ${got}`);
  }
  if (isExport(path)) {
    const message = `${path} is an export, not a backup`;
    throw new KronError("KRON_OPTION_INVALID", message, { hint: "Use `kron import` to load it" });
  }
  progress.begin("reading the backup", "bytes");
  const store = await openFileStore(path, { disk: countedDisk(nodeDisk, progress), clock: systemClock() });
  try {
    const meta = readMeta(store);
    if (meta === undefined) throw senseless(path, "it's empty");
    const state = new State();
    loadSnapshot(store, meta, state);
    const [problem] = checkState(state);
    if (problem !== undefined) throw senseless(path, problem);
    return { store, meta, state };
  } catch (error) {
    await store.close();
    throw error;
  }
}

/** Whether the file is a JSON Lines export rather than a backup. */
function isExport(path: string): boolean {
  const start = new Uint8Array(exportStart.length);
  const file = nodeDisk.openRead(path);
  try {
    nodeDisk.read(file, start, 0);
  } finally {
    nodeDisk.close(file);
  }
  return Buffer.from(start).toString("latin1") === exportStart;
}

function senseless(path: string, what: string): KronError {
  return new KronError("KRON_SNAPSHOT_CORRUPT", `The backup ${path} is corrupt: ${what}`, {
    hint: "Use a different backup",
    details: { path },
  });
}
