/**
 * The steps to open a journal for writing: lock and survey the directory, load a snapshot, then recover the journal
 * from there. Each opening must be either completed or abandoned.
 */

import { join } from "node:path";
import type { Disk } from "../ports.ts";
import { assert } from "../primitives/assert.ts";
import { isKronError, KronError } from "../primitives/errors.ts";
import { type Base, baseMissingError, type FoundJournal } from "./format/base.ts";
import { uuidBytes } from "./format/codec.ts";
import { isFullDisk } from "./format/errors.ts";
import { createSidecar } from "./format/sync-marker.ts";
import { prepareDirectory } from "./fs/directory.ts";
import { activeName, quietly, removeIfThere, sidecarName, voteName } from "./fs/files.ts";
import { type AcquireLock, acquireLock, type DirectoryLock } from "./fs/lock.ts";
import { findJournal } from "./inspect.ts";
import type { OnPlacedEntry } from "./journal-files.ts";
import { type Recovered, type RecoveryContext, recover } from "./recovery.ts";
import type { EntryIndex } from "./replica/entry-index.ts";

interface OpeningContext extends RecoveryContext {
  /** Locks the directory; default `acquireLock`. */
  readonly acquireLock?: AcquireLock;
  /** Whether to open or create the directory of a cluster node. Without it, such a directory is refused. */
  readonly isReplica?: boolean;
}

/** A directory that is locked and not yet recovered. */
export class JournalOpening {
  readonly lock: DirectoryLock;
  readonly found: FoundJournal;
  readonly #context: OpeningContext;

  /** Locks the directory and surveys it. Throws as `lockJournal` does, with the lock released. */
  constructor(context: OpeningContext) {
    const { directory, disk } = context;
    this.#context = context;
    let lock: DirectoryLock | undefined;
    try {
      prepareDirectory(directory, disk, context.report);
      lock = (context.acquireLock ?? acquireLock)(directory);
      if (context.isReplica !== true && disk.exists(join(directory, voteName))) throw clusteredError(directory);
      this.found = findJournal(directory, disk);
      this.lock = lock;
    } catch (error) {
      lock?.release();
      throw asOpenError(error, directory);
    }
  }

  /** Recovers the journal after `base`. The lock stays, also if this throws. */
  recover(base: Base | undefined, replay: OnPlacedEntry, index?: EntryIndex): Recovered {
    const { firstIndex } = this.found;
    if (base === undefined && firstIndex > 1) throw baseMissingError(this.#context.directory, firstIndex);
    return recover(this.#context, base, replay, index);
  }

  abandon(): void {
    this.lock.release();
  }
}

/** The error for a process that opens the directory of a cluster node without being that node. */
export function clusteredError(directory: string): KronError {
  return new KronError("KRON_DIR_CLUSTERED", `The directory ${directory} belongs to a node of a cluster`, {
    hint: "Start it with `kron server start`, which agrees on changes with the other nodes",
  });
}

/** Converts errors of the file system to errors of Kron. Other errors stay unchanged. */
export function asOpenError(error: unknown, directory: string, doing = "open the journal in"): unknown {
  if (isKronError(error) || !(error instanceof Error) || !("code" in error)) return error;
  const isFull = isFullDisk(error);
  const place = "Check the disk, the owner and the mode of the directory, or name another with dataDir or KRON_HOME";
  return new KronError(
    isFull ? "KRON_DISK_FULL" : "KRON_DIR_UNUSABLE",
    `Expected to ${doing} ${directory}: ${error.message}`,
    { cause: error, hint: isFull ? "Free some space" : place },
  );
}

/** A journal that begins after a snapshot, for a directory that is restored from a backup. */
interface NewJournal {
  /** The id of the snapshot's journal, 16 bytes. */
  readonly uuid: Uint8Array;
  /** Its first entry, the one after the snapshot. */
  readonly firstIndex: number;
  /** Locks the directory; default `acquireLock`. */
  readonly acquireLock?: AcquireLock | undefined;
}

/**
 * Creates an empty journal in `directory`, which is created if it is missing. If this throws, there is no journal;
 * otherwise it survives power loss. It has only a sidecar; the first start adds a segment.
 *
 * Throws `KRON_DIR_UNUSABLE`, also if the directory has a file of a journal, `KRON_DIR_LOCKED` and `KRON_DISK_FULL`.
 */
export function createJournal(directory: string, disk: Disk, options: NewJournal): void {
  const { uuid, firstIndex } = options;
  assert(uuid.length === uuidBytes, "a journal's uuid has 16 bytes");
  assert(Number.isSafeInteger(firstIndex) && firstIndex >= 1, "indexes count from 1");
  let lock: DirectoryLock | undefined;
  try {
    prepareDirectory(directory, disk);
    lock = (options.acquireLock ?? acquireLock)(directory);
    const found = disk.list(directory).find((name) => name === sidecarName || name.startsWith(activeName));
    if (found !== undefined) throw occupied(directory, found);
    try {
      createSidecar(disk, join(directory, sidecarName), { uuid, firstIndex, durable: firstIndex - 1 });
    } catch (error) {
      quietly(() => removeIfThere(disk, join(directory, sidecarName)));
      throw error;
    }
  } catch (error) {
    throw asOpenError(error, directory);
  } finally {
    lock?.release();
  }
}

function occupied(directory: string, name: string): KronError {
  return new KronError("KRON_DIR_UNUSABLE", `Expected no journal in ${directory}, found ${name}`, {
    hint: "Restore into an empty directory, or move the files of the old journal away",
  });
}
