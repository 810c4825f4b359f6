/**
 * The log of a runtime whose store is a database. It acquires the lease, loads the state, and leads until it loses the
 * lease. Other nodes need nothing from the directory of the runtime.
 */

import { lostNumbersMax } from "../core/model/record.ts";
import type { Beginning, RuntimeJournal } from "../history/runtime-journal.ts";
import { prepareDirectory } from "../journal/fs/directory.ts";
import { removeIfThere } from "../journal/fs/files.ts";
import type { JournalOptions, LockedLog } from "../journal/journal.ts";
import type { CancelWait, Disk, SnapshotStore } from "../ports.ts";
import { isKronError, KronError } from "../primitives/errors.ts";
import { olderSnapshotPath, snapshotPath, storeKinds } from "../snapshot/backends/snapshot-files.ts";
import { throwStoreError } from "./database.ts";
import { PostgresLog } from "./postgres-log.ts";
import { type Ahead, askForReader, type ReadAhead } from "./standby.ts";
import { HistoryTable } from "./tables/history-table.ts";
import { LeaderLease } from "./tables/leader-lease.ts";
import { type Holding, incomplete, type LogTable, notOwner } from "./tables/log-table.ts";
import { hasRow, readLog } from "./tables/read-log.ts";
import { deleteBefore, downloadCopy, findCopy, type StateCopy, uploadCopy } from "./tables/snapshots.ts";

/**
 * A new owner needs 0.2 s for its first half MiB of entries, as its code is not optimised yet, and then reads about 10 MiB a second. So a
 * copy of the state is due after these bytes. Each copy is uploaded whole, so for a large state it is due after this share of its size.
 */
const copyBytesMin = 512 << 10;
const copyShare = 1 / 16;
/** A copy costs about as much as its jobs did. So it waits while more than `busyBytes` are written in `calmMs`. */
const busyBytes = 64 << 10;
const calmMs = 500;
/** When a copy is overdue by these bytes, another process reads ahead: see `standby.ts`. */
const overdueBytes = 2 << 20;

/** The facts about the log after it was taken and read. */
interface Opened {
  readonly table: LogTable;
  readonly lease: LeaderLease;
  readonly holding: Holding;
  readonly options: JournalOptions;
  /** Of the entries after the copy. */
  readonly bytes: number;
  /** Whether this process had read the log ahead. */
  readonly wasReader: boolean;
  readonly copy: StateCopy | undefined;
}

/** The log in PostgreSQL, as the leader's runtime uses it. */
export class PostgresJournal implements RuntimeJournal {
  readonly uuid: Uint8Array;
  readonly lease: LeaderLease;
  readonly archive: HistoryTable;
  readonly #opened: Opened;
  #log: PostgresLog | undefined;
  /** The last entry of the newest copy of the state. */
  #copiedSeq: number;
  #copyCount = 0;
  /** Its kind changes when it has become large. */
  #store: SnapshotStore | undefined;
  /** `writtenBytes` as of the newest copy; negative for entries of earlier owners. */
  #copiedBytes: number;
  /** Whether the load was low since a copy has become due. */
  #isCalm = false;
  #hasAskedForReader = false;
  #cancelCalm: CancelWait | undefined;
  #checkAgain = (): void => undefined;
  #stopCopying = (): void => undefined;
  #isDrained = false;

  private constructor(opened: Opened) {
    this.#opened = opened;
    this.uuid = opened.holding.uuid;
    this.lease = opened.lease;
    this.archive = new HistoryTable(opened.table, opened.lease.epoch);
    this.#copiedSeq = opened.copy?.seq ?? 0;
    this.#copiedBytes = -opened.bytes;
  }

  /**
   * Takes the log, and puts the newest copy of the state into the directory. `ended` is the epoch of an
   * owner that has certainly ended, so its lease does not count. Rejects with `KRON_STORE_HELD` while another node owns
   * the log, with `KRON_STORE_FAILED`, and with errors of the state. `address`: see `LogTable.take`.
   */
  static async lock(
    table: LogTable,
    ended: number | undefined,
    options: JournalOptions,
    address?: string,
    readAhead?: ReadAhead,
  ): Promise<LockedLog<PostgresJournal> & { readonly lease: LeaderLease }> {
    const { clock, disk, directory } = options;
    const takenMs = clock.monotonicMs();
    const holding = await table.take(ended, address);
    if (holding === undefined) throw ownedError();
    const lease = new LeaderLease(table, clock, holding.epoch, takenMs);
    const abandon = async (): Promise<void> => {
      // A process that was frozen meanwhile finds entries and copies of the next owner.
      const isTaken = await table.head().then(
        ({ epoch }) => epoch !== holding.epoch,
        () => false,
      );
      await lease.close();
      if (isTaken) throw ownedError();
    };
    try {
      prepareDirectory(directory, disk);
      // Snapshots of an earlier time as the owner may hold entries that the database has lost to a standby.
      for (const kind of storeKinds) {
        for (const pathOf of [snapshotPath, olderSnapshotPath]) removeIfThere(disk, pathOf(directory, kind));
      }
      const newest = await findCopy(table);
      const ahead = await usable(table, await readAhead?.finish(), newest, disk);
      const copy = ahead === undefined ? newest : ahead.copy;
      if (copy !== undefined) {
        const path = snapshotPath(directory, copy.kind);
        if (ahead === undefined) await downloadCopy(table, copy, disk, path);
        else disk.rename(ahead.path, path);
      }
      const { uuid, seq } = holding;
      return {
        found: { uuid, firstIndex: (copy?.seq ?? 0) + 1, durableIndex: seq, hasSegments: true, state: ahead?.state },
        recover: async (_base, replay) => {
          const { cursor, bytes } = await readLog(table, replay, { from: ahead?.cursor ?? copy });
          if (cursor.seq !== seq) throw incomplete(`entries up to ${seq}`, cursor.seq);
          const read = { bytes: bytes + (ahead?.bytes ?? 0), wasReader: ahead !== undefined, copy: newest };
          return new PostgresJournal({ table, lease, holding, options, ...read });
        },
        abandon,
        lease,
      };
    } catch (error) {
      await abandon();
      throw error;
    }
  }

  get logFields(): object {
    const { table, lease, wasReader } = this.#opened;
    return { schema: table.schema, epoch: lease.epoch, wasReader };
  }

  readonly isRemote = true;

  get pendingCount(): number {
    return this.#log?.pendingCount ?? 0;
  }

  get writtenBytes(): number {
    return this.#log?.writtenBytes ?? 0;
  }

  get sealedBytes(): number {
    return this.writtenBytes - this.#copiedBytes;
  }

  isCopyDue(): boolean {
    const excessBytes = this.#excessBytes;
    if (excessBytes < 0) return false;
    if (excessBytes >= overdueBytes && !this.#hasAskedForReader) {
      this.#hasAskedForReader = true;
      // Without a reader, taking over only takes longer.
      askForReader(this.#opened.table, this.lease.epoch, true).catch(() => undefined);
    }
    if (!this.#isCalm) this.#watchLoad();
    return this.#isCalm;
  }

  /** By how many bytes a copy is overdue; negative if it is not due. */
  get #excessBytes(): number {
    return this.sealedBytes - Math.max(copyBytesMin, copyShare * (this.#store?.bytes ?? 0));
  }

  #watchLoad(): void {
    if (this.#cancelCalm !== undefined || this.#isDrained) return;
    const before = this.writtenBytes;
    const look = (): void => {
      this.#cancelCalm = undefined;
      this.#isCalm = this.writtenBytes - before < busyBytes && this.#excessBytes >= 0;
      this.#checkAgain();
    };
    this.#cancelCalm = this.#opened.options.clock.wakeAfter(calmMs, look, false);
  }

  async begin({ engine, boot, lead, snapshot, snapshots }: Beginning): Promise<void> {
    const { table, options, holding } = this.#opened;
    this.#store = snapshot.store;
    this.#checkAgain = () => snapshots.note();
    this.lease.onLost(() => engine.step("yield"));
    const log = new PostgresLog({
      table,
      lease: this.lease,
      clock: options.clock,
      sink: engine.ledger,
      lastIndex: holding.seq,
      isSynced: options.durability.kind !== "everysec",
    });
    this.#log = log;
    const skipped = numbersToSkip(holding, engine.data.recordCount);
    snapshots.noteSkipped(skipped);
    engine.open({ log, boot, skipped, whyNotHere: notOwner });
    if (this.lease.lost === undefined) lead();
  }

  /** Everything that is applied is in the database. */
  synced(): Promise<void> {
    return Promise.resolve();
  }

  /**
   * Copies the state to the database, and removes the entries before it. Rejects with `KRON_STOPPED` when the log is closed, as a shutdown
   * does not wait for this.
   */
  dropBefore(index: number, writtenBytes: number): Promise<void> {
    const copy = (): Promise<void> =>
      this.#copyBefore(index, writtenBytes).catch((error: unknown) => {
        // Errors of the disk name their file.
        throw isKronError(error) || "path" in Object(error) ? error : throwStoreError(error);
      });
    return new Promise((resolve, reject) => {
      this.#stopCopying = () => reject(new KronError("KRON_STOPPED", "The log was closed before the state was copied"));
      if (this.#isDrained) this.#stopCopying();
      else this.#opened.table.database.whenThere(copy).then(resolve, reject);
    });
  }

  async #copyBefore(index: number, writtenBytes: number): Promise<void> {
    const { table, options } = this.#opened;
    const kind = this.#store?.kind;
    const seq = index - 1;
    if (kind === undefined || this.lease.lost !== undefined || seq === this.#copiedSeq) return;
    this.#copyCount += 1;
    const wanted = { epoch: this.lease.epoch, number: this.#copyCount, seq, kind };
    const isWanted = (): boolean => this.lease.lost === undefined;
    const copy = await uploadCopy(table, wanted, options.disk, olderSnapshotPath(options.directory, kind), isWanted);
    this.#copiedSeq = seq;
    this.#copiedBytes = writtenBytes;
    this.#isCalm = false;
    await deleteBefore(table, copy);
    await askForReader(table, this.lease.epoch, false);
    this.#hasAskedForReader = false;
    // The next copy may be due already, and no further entry may come.
    this.isCopyDue();
  }

  async drain(): Promise<void> {
    await this.#log?.close();
    this.#isDrained = true;
    this.#cancelCalm?.();
    this.#stopCopying();
    this.archive.close();
  }

  close(): Promise<void> {
    return this.lease.close();
  }
}

/** What was read ahead, unless entries after it were deleted, the database has lost entries of it, or its file is gone. */
async function usable(
  table: LogTable,
  ahead: Ahead | undefined,
  newest: StateCopy | undefined,
  disk: Disk,
): Promise<Ahead | undefined> {
  if (ahead === undefined || ahead.cursor.position < (newest?.position ?? 0)) return undefined;
  return (ahead.copy === undefined || disk.exists(ahead.path)) && (await hasRow(table, ahead.cursor))
    ? ahead
    : undefined;
}

/**
 * Ids of runs, their idempotency keys and fencing tokens are record numbers. A database may have lost entries without any trace, and the
 * same backup may be restored twice. So each owner continues with the time in microseconds, which no earlier owner has reached.
 */
function numbersToSkip({ epoch, mayLackEntries }: Holding, recordCount: number): number {
  if (epoch > recordCount) return epoch - recordCount;
  // The clock of the database was set back.
  return mayLackEntries ? lostNumbersMax : 0;
}

/** The error for a process that needs the log for itself. */
export function ownedError(): KronError {
  return new KronError("KRON_STORE_HELD", "Another process runs the timers of this store", {
    hint: "Stop the applications that use the store",
  });
}
