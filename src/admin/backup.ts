/** Writes the state and history to a single backup file, and opens such files. */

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

/** Facts about the written file, after reading it back. */
export interface WrittenBackup {
  /** The id of the directory's journal, in hexadecimal. */
  readonly source: string;
  readonly asOfEntry: number;
  readonly asOfMs: number;
  readonly timers: number;
  readonly unfinishedRuns: number;
  readonly bytes: number;
  /** Why the newest snapshot was not used; undefined when it was, or there is none. */
  readonly snapshotCause: unknown;
  /** Whether damaged history is missing. */
  readonly isInPart: boolean;
  readonly skipped: Skipped | undefined;
}

type BackupWatch = Required<Pick<ReadingWatch, "progress" | "withUncommitted">>;

/** Facts about the source, to compare with the written file. */
interface Source extends Pick<WrittenBackup, "snapshotCause" | "isInPart" | "skipped"> {
  readonly digest: string;
}

/** The most tries: a writer may keep changing the snapshot, or drop segments that were not read yet. */
const triesMax = 10;
/** Tries with the newest snapshot; each consists of several. */
const triesOfNewest = 1;

/** Writes snapshot, journal and history as one plain file. Does not involve a runtime that uses the directory. */
export function backUpDirectory(directory: string, path: string, watch: BackupWatch): Promise<WrittenBackup> {
  return publish(path, watch.progress, (unfinished) => writeSettled(directory, unfinished, watch));
}

/** Writes state and history that have already been read as one plain file. */
export function backUpReading(reading: Readable, path: string, progress: Progress): Promise<WrittenBackup> {
  return publish(path, progress, (unfinished) => write(reading, unfinished, progress));
}

type Readable = DirectoryReading & { readonly history: History };

async function publish(
  path: string,
  progress: Progress,
  writeTo: (path: string) => Promise<Source>,
): Promise<WrittenBackup> {
  // The file has another name until it was read back.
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

/** The SHA-256 of the whole file, as `sha256sum` prints it. */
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
      // A failed write would fail again.
      const isChanged = isKronError(error, "KRON_SNAPSHOT_FAILED") && error.details?.path !== path;
      if (tries === triesMax || !isChanged) throw error;
    }
    if (tries === triesMax) throw tooFast(directory);
  }
}

/** Undefined if it must be tried again. */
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
  return new KronError("KRON_BACKUP_FAILED", `A runtime changed ${directory} each time while it was read`, {
    hint: "Try again, or raise the runtime's options checkpoint and segmentSize",
  });
}

function requireWhole(directory: string, { reading, snapshot }: DirectoryReading): void {
  // A restored directory has a snapshot, and no segment before its first start.
  if (snapshot.file === undefined) checkThere(directory, reading);
  const { verdict } = reading;
  if (verdict.kind !== "corrupt") return;
  const { segment, offset, firstIndex, lastIndex, fault } = verdict;
  const message = `Entries ${firstIndex} to ${lastIndex} cannot be read (${segment}:${offset}, ${fault}), so no backup was written`;
  throw new KronError("KRON_JOURNAL_CORRUPT", message, {
    hint: "Run `kron doctor`; keep a copy of the directory, then restore an older backup or repair it",
  });
}

async function write(
  { state, snapshot, reading, history }: Readable,
  path: string,
  progress: Progress,
): Promise<Source> {
  const { file } = snapshot;
  const uuid = file?.meta.uuid ?? reading.uuid;
  // An entry was read, so the head of its segment was read too, and it has the id.
  if (uuid === undefined) throw new KronError("KRON_BACKUP_FAILED", "Expected a journal with its id");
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

/** Puts all blocks into the backup. Resolves with false if some are damaged or missing. */
async function putHistory(history: History, batch: SnapshotBatch, progress: Progress): Promise<boolean> {
  const { archive, recent, count } = history;
  assert(archive !== undefined, "the history of files has an archive");
  const put = ({ header, bytes }: Block): void => {
    batch.put(blockKeyOf(seriesNames.indexOf(header.series), header.lastN), bytes);
    progress.add(bytes.length, "bytes");
  };
  progress.begin("copying the history", "bytes");
  let isWhole = true;
  for await (const block of blocksOf(archive, recent.baseCount)) {
    if ("header" in block) put(block);
    else isWhole = false;
  }
  recent.closeAll();
  for (const block of recent.waiting) put(deflatedNow(block));
  const note = await readDropNote(archive);
  // A running runtime may have dropped rows that are newer than the backup. A restored directory will reuse their numbers.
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
      throw new KronError("KRON_BACKUP_FAILED", "The backup does not have the same state as the directory");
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

// A store for backups. It reads from one store, and a checkpoint into it writes a plain file with everything from
// there, including the new changes. The source is not changed.

interface BackupStoreOptions {
  readonly disk: Disk;
  readonly clock: Clock;
  /** The store to back up; undefined if nothing was ever written. The caller closes it. */
  readonly source: SnapshotStore | undefined;
  /** Reports the bytes read from `source`. */
  readonly progress: Progress;
  readonly addHistory: (batch: SnapshotBatch) => Promise<void>;
}

/** Reads from `source`, and writes everything to a plain file at `path`, once. */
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
        // Not in slices, as a concurrent writer soon reuses the pages of these values.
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
    copyTo: () => Promise.reject(new Error("A backup is not copied")),
    close: () => Promise.resolve(),
  };
}

// Opens a backup file and checks all of it: its checksums, and whether its content is consistent.

const exportStart = '{"kind":"export"';

/** A checked backup. */
export interface OpenedBackup {
  /** The caller must close it. */
  readonly store: SnapshotStore;
  readonly meta: SnapshotMeta;
  readonly state: State;
}

/** Reads and checks a backup. Rejects with `KRON_PATH_NOT_FOUND` if there is none, otherwise with `KRON_SNAPSHOT_…`. */
export async function openBackup(path: string, progress: Progress): Promise<OpenedBackup> {
  const found = nodeDisk.stat(path);
  if (found?.kind !== "file") {
    const got = found === undefined ? "nothing is there" : "that is no plain file";
    throw new KronError("KRON_PATH_NOT_FOUND", `Expected a backup at ${path}, ${got}`);
  }
  if (isExport(path)) {
    const message = `Expected a backup at ${path}, got an export`;
    throw new KronError("KRON_OPTION_INVALID", message, { hint: "`kron import` takes it" });
  }
  progress.begin("reading the backup", "bytes");
  const store = await openFileStore(path, { disk: countedDisk(nodeDisk, progress), clock: systemClock() });
  try {
    const meta = readMeta(store);
    if (meta === undefined) throw senseless(path, "it is empty");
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

/** Whether the file is an export instead: lines of JSON. */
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
  return new KronError("KRON_SNAPSHOT_CORRUPT", `The backup ${path} contradicts itself: ${what}`, {
    hint: "Use another backup",
    details: { path },
  });
}
