/**
 * Holds the journal, snapshot and history files open, even when nothing is using them. The OS retains a deleted file's
 * contents while it's open, so we can copy it back to its path. `guarded-directory.ts` decides when.
 *
 * All handles to a retained file share one descriptor. After a restore they transparently point at the new file.
 */

import { fstatSync, lstatSync, type Stats } from "node:fs";
import { basename, dirname, join, relative } from "node:path";
import { historyPath, isHistoryName, listHistory } from "../../history/history-files.ts";
import { FileWindow } from "../../journal/fs/file-window.ts";
import { ignoreErrors, removeIfExists, syncMarkerName } from "../../journal/fs/files.ts";
import { nodeDisk } from "../../journal/fs/node-disk.ts";
import { overrideDisk } from "../../journal/reader.ts";
import { copyToFile } from "../../journal/recovery.ts";
import type { Disk, FileHandle } from "../../ports.ts";
import { reservationName } from "./service-files.ts";

/** The files that a running journal and its snapshot depend on. */
const requiredNamePattern = /^kron\.(sync|aof(\.[0-9a-f]{16})?|snapshot(\.pages)?(\.1)?)(\.next)?$/;
/**
 * Files that other code writes, or that may legitimately be deleted. They're only restored along with a deleted
 * directory.
 */
const optionalNames = ["kron.snapshot.1", "kron.snapshot.pages.1", reservationName];
/** Higher than any real descriptor. */
const firstHandle = 2 ** 30;

interface RetainedFile {
  descriptor: FileHandle;
  isWritable: boolean;
  /** A reference count: one for each handle, plus one while the file has a name. */
  refCount: number;
}

/** A directory's open files, on the real disk. */
export class RetainedFiles {
  /** Wraps the real disk to track which files the directory contains. */
  readonly disk: Disk;
  readonly #directory: string;
  readonly #byPath = new Map<string, RetainedFile>();
  readonly #handles = new Map<FileHandle, RetainedFile>();
  /** LMDB's lock files. While one exists, a thread may be writing to a snapshot by its path. */
  readonly #lmdbLocks = new Set<string>();
  #nextHandle = firstHandle;

  constructor(directory: string) {
    this.#directory = directory;
    const real = (file: FileHandle): FileHandle => this.#handles.get(file)?.descriptor ?? file;
    this.disk = overrideDisk(nodeDisk, {
      openRead: (path) => this.#handleOf(this.#byPath.get(path)) ?? nodeDisk.openRead(path),
      openWrite: (path, options) => this.#openWrite(path, options),
      close: (file) => this.#close(file),
      read: (file, into, position) => nodeDisk.read(real(file), into, position),
      write: (file, from, position) => nodeDisk.write(real(file), from, position),
      size: (file) => nodeDisk.size(real(file)),
      truncate: (file, bytes) => nodeDisk.truncate(real(file), bytes),
      syncDataNow: (file) => nodeDisk.syncDataNow(real(file)),
      syncData: (file, done) => this.#syncData(file, done),
      exists: (path) => this.#byPath.has(path) || this.#lmdbLocks.has(path) || nodeDisk.exists(path),
      rename: (from, to) => this.#rename(from, to),
      remove: (path) => this.#remove(path),
    });
  }

  /** Whether another thread may be modifying a snapshot, in which case a copy could miss the change. */
  get isBusy(): boolean {
    return this.#lmdbLocks.size > 0;
  }

  /** Opens the existing files. The caller must hold the directory's lock. */
  retainAll(): void {
    // If a required file can't be opened, startup reports it.
    const directory = this.#directory;
    for (const name of nodeDisk.list(directory)) ignoreErrors(() => this.#retain(join(directory, name)));
    for (const name of listHistory(directory, nodeDisk)) ignoreErrors(() => this.#retain(historyPath(directory, name)));
  }

  /** Tracks the optional files as they're created, replaced and deleted. */
  retainOptional(): void {
    for (const path of optionalNames.map((name) => join(this.#directory, name))) {
      if (this.#isAtPath(path)) continue;
      this.#untrack(path);
      if (nodeDisk.exists(path)) ignoreErrors(() => this.#retain(path));
    }
  }

  /** Whether every required file is still at its path. */
  isComplete(): boolean {
    return [...this.#byPath.keys()].every((path) => optionalNames.includes(basename(path)) || this.#isAtPath(path));
  }

  /** Whether the directory contains a file from a different journal or snapshot. */
  hasForeignFiles(): boolean {
    if (!nodeDisk.exists(this.#directory)) return false;
    const isFinal = (name: string): boolean => requiredNamePattern.test(name) && !name.endsWith(".next");
    const names = nodeDisk.list(this.#directory).filter(isFinal);
    return names
      .map((name) => join(this.#directory, name))
      .some((path) => !this.#isAtPath(path) && nodeDisk.exists(path));
  }

  /**
   * Copies each missing file back to its path. Throws disk errors, after which the next call picks up where this one
   * stopped.
   */
  restore(): void {
    for (const [path, file] of this.#inRestoreOrder()) {
      const exists = optionalNames.includes(basename(path)) ? nodeDisk.exists(path) : this.#isAtPath(path);
      if (exists) continue;

      const copy = copyFile(file.descriptor, path);
      ignoreErrors(() => nodeDisk.close(file.descriptor));
      file.descriptor = copy;
      file.isWritable = true;
    }
  }

  /** Copies every file to another directory. Throws disk errors. */
  copyTo(directory: string): void {
    for (const [path, { descriptor }] of this.#inRestoreOrder()) {
      nodeDisk.close(copyFile(descriptor, join(directory, relative(this.#directory, path))));
    }
  }

  /** Closes the files that have no open handles. */
  close(): void {
    for (const path of [...this.#byPath.keys()]) this.#untrack(path);
  }

  /**
   * The sync marker goes first. After a crash it shows that entries are missing, so the directory can't be mistaken for
   * a new one.
   */
  #inRestoreOrder(): [path: string, file: RetainedFile][] {
    const rank = (path: string): number => (basename(path) === syncMarkerName ? 0 : 1);
    return [...this.#byPath].sort(([a], [b]) => rank(a) - rank(b));
  }

  #isAtPath(path: string): boolean {
    const file = this.#byPath.get(path);
    return file !== undefined && isAt(path, fstatSync(file.descriptor));
  }

  #shouldRetain(path: string): boolean {
    const name = basename(path);
    if (dirname(path) === historyPath(this.#directory)) return isHistoryName(name);
    return dirname(path) === this.#directory && (requiredNamePattern.test(name) || optionalNames.includes(name));
  }

  #retain(path: string): void {
    if (this.#shouldRetain(path))
      this.#byPath.set(path, { descriptor: nodeDisk.openRead(path), isWritable: false, refCount: 1 });
  }

  #untrack(path: string): void {
    this.#unref(this.#byPath.get(path));
    this.#byPath.delete(path);
  }

  #unref(file: RetainedFile | undefined): void {
    if (file === undefined) return;
    file.refCount -= 1;
    if (file.refCount === 0) ignoreErrors(() => nodeDisk.close(file.descriptor));
  }

  #handleOf(file: RetainedFile | undefined): FileHandle | undefined {
    if (file === undefined) return undefined;
    file.refCount += 1;
    this.#nextHandle += 1;
    this.#handles.set(this.#nextHandle, file);
    return this.#nextHandle;
  }

  #openWrite(path: string, options: Parameters<Disk["openWrite"]>[1]): FileHandle {
    const descriptor = nodeDisk.openWrite(path, options);
    if (path.endsWith("-lock")) this.#lmdbLocks.add(path);
    if (!this.#shouldRetain(path)) return descriptor;

    const file = this.#isAtPath(path) ? this.#byPath.get(path) : undefined;
    if (file === undefined) {
      this.#untrack(path);
      this.#byPath.set(path, { descriptor, isWritable: true, refCount: 1 });
    } else if (file.isWritable) nodeDisk.close(descriptor);
    else {
      nodeDisk.close(file.descriptor);
      file.descriptor = descriptor;
      file.isWritable = true;
    }

    return this.#handleOf(this.#byPath.get(path)) ?? descriptor;
  }

  #close(handle: FileHandle): void {
    const file = this.#handles.get(handle);
    if (file === undefined) nodeDisk.close(handle);
    this.#handles.delete(handle);
    this.#unref(file);
  }

  #syncData(handle: FileHandle, done: (error: Error | null) => void): void {
    const file = this.#handles.get(handle);
    const descriptor = file?.descriptor ?? handle;
    // If the file was restored in the meantime, the old descriptor is closed, but the copy is synced and has every
    // earlier write.
    nodeDisk.syncData(descriptor, (error) => done(file === undefined || file.descriptor === descriptor ? error : null));
  }

  #rename(from: string, to: string): void {
    nodeDisk.rename(from, to);

    const file = this.#byPath.get(from);
    this.#byPath.delete(from);
    this.#untrack(to);
    if (file === undefined) this.#retain(to);
    else if (this.#shouldRetain(to)) this.#byPath.set(to, file);
    else this.#unref(file);
  }

  #remove(path: string): void {
    if (this.#lmdbLocks.delete(path)) removeIfExists(nodeDisk, path);
    else if (!this.#byPath.has(path) || this.#isAtPath(path)) nodeDisk.remove(path);
    this.#untrack(path);
  }
}

/** Whether `path` refers to `file`. Throws if the path can't be resolved. */
export function isAt(path: string, file: Pick<Stats, "dev" | "ino">): boolean {
  const stats = lstatSync(path, { throwIfNoEntry: false });
  return stats?.ino === file.ino && stats.dev === file.dev;
}

/** Durably and atomically copies an open file to `path`, and opens the copy. */
function copyFile(from: FileHandle, path: string): FileHandle {
  const tempPath = join(dirname(path), "kron.copy");
  let copy: FileHandle | undefined;
  try {
    if (isHistoryName(basename(path))) nodeDisk.createDirectory(dirname(path));
    removeIfExists(nodeDisk, tempPath);
    const window = new FileWindow(nodeDisk, from);
    copyToFile(nodeDisk, window, 0, window.size, tempPath);

    copy = nodeDisk.openWrite(tempPath, { create: false });
    nodeDisk.rename(tempPath, path);
    nodeDisk.syncDirectory(dirname(path));
    return copy;
  } catch (error) {
    const opened = copy;
    if (opened !== undefined) ignoreErrors(() => nodeDisk.close(opened));
    // Remove the copy, so that it isn't mistaken for another journal's file.
    ignoreErrors(() => nodeDisk.remove(opened !== undefined && !nodeDisk.exists(tempPath) ? path : tempPath));
    throw error;
  }
}
