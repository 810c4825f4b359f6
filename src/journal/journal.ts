/**
 * The journal: the durable, ordered log of one process, in a directory of files. Start reading here.
 *
 *     lockJournal   lock, recover, replay                 opening.ts, recovery.ts, journal-files.ts, segment-scan.ts
 *     propose       pack into the current batch           batch.ts, codec.ts, frame.ts
 *     flush         one write, one sync, then commit      group-commit.ts, segments.ts
 *     in between    the next segment, the sidecar         segment-allocator.ts, sync-marker.ts
 *     dropBefore    old segments that a snapshot replaces segments.ts
 *
 * docs/internals/journal-format.md describes the bytes. The journal promises three things. A committed entry is still there after any crash, in
 * order, as far as the durability policy says. A write that a crash cut short is removed and reported. Damage to acknowledged entries is
 * refused, never skipped.
 */

import { join } from "node:path";
import type { Entry } from "../core/model/record.ts";
import type { Clock, Disk, Durability, Log, Logger, LogSink, Random } from "../ports.ts";
import { KronError } from "../primitives/errors.ts";
import { Backlog } from "./batch.ts";
import type { Base, FoundJournal } from "./format/base.ts";
import type { Report } from "./format/errors.ts";
import { type JournalLimits, journalLimits } from "./format/limits.ts";
import { SidecarKeeper } from "./format/sync-marker.ts";
import { quietly, sidecarName } from "./fs/files.ts";
import type { AcquireLock, DirectoryLock } from "./fs/lock.ts";
import { DurableWaiters, GroupCommit } from "./group-commit.ts";
import { asOpenError, JournalOpening } from "./opening.ts";
import type { Recovered } from "./recovery.ts";
import { SegmentMaker } from "./segment-allocator.ts";
import { ActiveSegment, type Dropped, type JournalParts, SealedSegments, SegmentDropper } from "./segments.ts";

/** How to open a journal. */
export interface JournalOptions {
  readonly directory: string;
  readonly disk: Disk;
  readonly clock: Clock;
  readonly random: Random;
  readonly durability: Durability;
  /** "edge" keeps files and buffers small: segments to 8 MiB instead of 64. */
  readonly profile: "standard" | "edge";
  /** Receives problems that were handled, such as a torn write at the end. Must not throw. */
  readonly report: Report;
  /** Is told of segments, at the level `debug`. */
  readonly logger?: Pick<Logger, "debug"> | undefined;
  /** Limits that differ from those of the profile. */
  readonly limits?: Partial<JournalLimits>;
  /** Locks the directory; default `acquireLock`. */
  readonly acquireLock?: AcquireLock;
}

/** Receives the entries in the journal, in order. */
export type Replay = (index: number, term: number, entry: Entry) => void;

/**
 * A log that this process has locked, and has not read yet. The caller loads a snapshot that fits `found`, and then calls `recover`. If
 * either fails, it calls `abandon`.
 */
export interface LockedLog<Journal> {
  readonly found: FoundJournal;
  /** Passes all entries after `base` to `replay`, and gives the log for writing. */
  recover(base: Base | undefined, replay: Replay): Journal | Promise<Journal>;
  /** Releases the lock. Rejects if it finds the reason why the start has failed. */
  abandon(): void | Promise<void>;
}

/** Locks a log of some kind; see `lockJournal`. */
export type LockLog<Journal> = (options: JournalOptions) => LockedLog<Journal> | Promise<LockedLog<Journal>>;

/** A `LockedLog` in files, whose steps are synchronous. */
export interface LockedFiles<Journal> extends LockedLog<Journal> {
  recover(base: Base | undefined, replay: Replay): Journal;
  abandon(): void;
}

/**
 * Locks the directory. Throws `KRON_DIR_UNUSABLE`, `KRON_DIR_LOCKED`, `KRON_DISK_FULL` and `KRON_DATA_VERSION`.
 *
 * `recover` throws errors of the disk and of `replay`; `KRON_JOURNAL_CORRUPT` if an acknowledged entry is damaged or missing;
 * `KRON_SNAPSHOT_FOREIGN` if the snapshot belongs to another journal; and `KRON_SNAPSHOT_CORRUPT` if there is no snapshot, but the journal
 * no longer has its beginning.
 */
export function lockJournal(options: JournalOptions): LockedFiles<OpenedJournal> {
  const opening = new JournalOpening(options);
  const recover = (base: Base | undefined, replay: Replay): OpenedJournal => {
    const recovered = opening.recover(base, (_segment, index, term, entry) => replay(index, term, entry));
    try {
      return new OpenedJournal(options, recovered, opening.lock);
    } catch (error) {
      // There is no active segment to close: only the creation of the first one can fail.
      quietly(() => recovered.sidecar.close());
      throw error;
    }
  };
  return { found: opening.found, recover, abandon: () => opening.abandon() };
}

/** Locks and recovers a journal, for callers that need no snapshot or have its `base` already. Rejects as these two steps do. */
export async function openJournal(options: JournalOptions, replay: Replay, base?: Base): Promise<OpenedJournal> {
  return recoverOrAbandon(lockJournal(options), options.directory, replay, base);
}

/** Recovers a journal in `directory`, and releases its lock if that fails. Errors of the disk become errors of Kron. */
export function recoverOrAbandon<Journal>(
  locked: LockedFiles<Journal>,
  directory: string,
  replay: Replay,
  base?: Base,
): Journal {
  try {
    return locked.recover(base, replay);
  } catch (error) {
    locked.abandon();
    throw asOpenError(error, directory);
  }
}

/** Continues in the recovered files. Throws errors of the disk if the first segment cannot be created. */
export function openParts(
  options: Omit<JournalOptions, "durability">,
  { uuid, sidecar, active, chain, sealed: files }: Recovered,
  onSyncFailed: (cause: Error) => void,
): JournalParts {
  const { directory, disk, clock, report } = options;
  const limits = journalLimits(options.profile, options.limits);
  const sealed = new SealedSegments(files, options.logger);
  const maker = new SegmentMaker({ ...options, limits, uuid, onSyncFailed });
  const segment = ActiveSegment.open(disk, directory, sealed, active, maker, chain.index + 1);
  const keeper = new SidecarKeeper({ sidecar, path: join(directory, sidecarName), clock, report, onSyncFailed });
  return { directory, disk, clock, report, limits, segment, sealed, maker, keeper };
}

/** A journal that is open for writing; `start` begins it. */
export class OpenedJournal implements Log {
  /** The last entry in the journal or its snapshot when it was opened; 0 without any. */
  readonly replayedIndex: number;
  readonly #lock: DirectoryLock;
  readonly #recovered: Recovered;
  readonly #parts: JournalParts;
  readonly #durability: Durability;
  readonly #waiters = new DurableWaiters();
  #commit: GroupCommit | undefined;
  #dropper: SegmentDropper | undefined;
  #closing: Promise<void> | undefined;

  constructor(options: JournalOptions, recovered: Recovered, lock: DirectoryLock) {
    this.#durability = options.durability;
    this.#lock = lock;
    this.#recovered = recovered;
    this.replayedIndex = recovered.chain.index;
    this.#parts = openParts(options, recovered, (cause) => this.#commit?.fail(cause));
  }

  /** The journal's id, 16 bytes. */
  get uuid(): Uint8Array {
    return this.#recovered.uuid;
  }

  /** The first entry in the journal. Earlier ones are in a snapshot. */
  get firstIndex(): number {
    return this.#recovered.sidecar.firstIndex;
  }

  /** The last entry in the files. */
  get lastIndex(): number {
    return this.#commit?.writtenIndex ?? this.replayedIndex;
  }

  /** The highest index known to be synced. */
  get durableIndex(): number {
    return this.#commit?.durableIndex ?? this.replayedIndex;
  }

  /** Bytes written since it was opened, with padding. */
  get writtenBytes(): number {
    return this.#commit?.writtenBytes ?? 0;
  }

  /** Segments on the disk, the active one included. */
  get segmentCount(): number {
    return this.#parts.sealed.count + 1;
  }

  get sealedBytes(): number {
    return this.#parts.sealed.bytes;
  }

  /** Bytes of all segments, with preallocated space. */
  get bytes(): number {
    return this.#parts.sealed.bytes + this.#parts.segment.bytes;
  }

  /** Starts to accept proposals and reports their outcome to `sink`. Call it once. */
  start(sink: LogSink): void {
    if (this.#commit !== undefined || this.#closing !== undefined) {
      throw new KronError("KRON_ALREADY_STARTED", "Expected start() to be called once, before close()");
    }
    const parts = this.#parts;
    const { chain } = this.#recovered;

    const stamp = {
      index: chain.index,
      prev: chain.prev ?? 0,
      term: chain.term,
      durable: chain.index,
      salt: parts.segment.salt,
    };
    const backlog = new Backlog(stamp, parts.limits.batchBytesMax);
    const commit = new GroupCommit({ ...parts, durability: this.#durability, sink, waiters: this.#waiters, backlog });
    this.#dropper = new SegmentDropper({
      ...parts,
      durableIndex: () => commit.durableIndex,
      failure: () => commit.failure,
    });
    this.#commit = commit;
  }

  /**
   * Queues an entry. The sink receives the outcome later. The entry is packed at once, so it may be changed afterwards.
   * Throws `KRON_PAYLOAD_INVALID`, `KRON_BACKLOG_FULL`, `KRON_NOT_STARTED` or `KRON_STOPPED`, and then changes nothing.
   */
  propose(entry: Entry): void {
    if (this.#commit === undefined) throw notStarted("propose");
    const { failure } = this.#commit;
    if (this.#closing !== undefined || failure !== undefined) {
      throw stopped("takes no more entries", failure);
    }
    this.#commit.propose(entry);
  }

  get pendingCount(): number {
    return this.#commit?.pendingCount ?? 0;
  }

  get pendingBytes(): number {
    return this.#commit?.pendingBytes ?? 0;
  }

  /**
   * Resolves when everything up to `index` is synced, which may be after its commit. Rejects if the journal fails or is
   * closed before.
   */
  synced(index: number): Promise<void> {
    if (index <= this.durableIndex) return Promise.resolve();
    if (this.#commit === undefined) return Promise.reject(notStarted("synced"));
    return this.#waiters.wait(index);
  }

  /**
   * Removes the segments that only have entries before `index`, all of which must be synced and in a snapshot.
   *
   * Resolves with what was removed. If the disk refuses to remove a file, this is reported, and the next call tries
   * again. Rejects with the journal's failure, `KRON_NOT_STARTED`, or `KRON_STOPPED`.
   */
  dropBefore(index: number): Promise<Dropped> {
    if (this.#dropper === undefined) return Promise.reject(notStarted("dropBefore"));
    if (this.#closing !== undefined) return Promise.reject(stopped("drops no more segments"));
    return this.#dropper.dropBefore(index);
  }

  /** Resolves when everything proposed before is synced or refused. The journal stays open. */
  drain(): Promise<void> {
    const commit = this.#commit;
    return commit === undefined ? Promise.resolve() : new Promise((done) => commit.drain(done));
  }

  /** Waits for pending entries, syncs, closes the files and releases the lock. May be called again. */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    await this.drain();
    await this.#dropper?.stop();
    this.#waiters.end(stopped("was closed"));
    try {
      await this.#parts.keeper.close(this.#commit?.failure !== undefined);
    } finally {
      this.#parts.maker.discard();
      // All data is synced, or its failure was reported. An error here only leaves a handle open.
      quietly(() => this.#parts.segment.close());
      this.#lock.release();
    }
  }
}

function notStarted(method: string): KronError {
  return new KronError("KRON_NOT_STARTED", `Expected start() before ${method}()`);
}

function stopped(what: string, cause?: unknown): KronError {
  return new KronError("KRON_STOPPED", `The journal ${what}`, { cause });
}
