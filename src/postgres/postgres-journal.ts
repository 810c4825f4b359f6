/**
 * The leader's log when the store is PostgreSQL. It acquires the lease, loads the state, and leads until it loses the lease. Other nodes
 * don't depend on anything in the leader's directory.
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
 * A new leader takes 0.2 s to replay its first 512 KiB of entries, before the JIT warms up, and then replays about 10 MiB per second. A
 * snapshot is therefore due after 512 KiB. Snapshots are uploaded in full, so for a large state the threshold is a fraction of its size
 * instead.
 */
const copyBytesMin = 512 << 10;
const copyShare = 1 / 16;
/** A snapshot costs about as much as the jobs it covers, so we postpone it while at least `busyBytes` are written per `calmMs`. */
const busyBytes = 64 << 10;
const calmMs = 500;
/** Once a snapshot is overdue by this many bytes, we request a standby (see `standby.ts`). */
const overdueBytes = 2 << 20;

/** What we know about the log after acquiring and replaying it. */
interface Opened {
  readonly table: LogTable;
  readonly lease: LeaderLease;
  readonly holding: Holding;
  readonly options: JournalOptions;
  /** Size of the entries after the snapshot. */
  readonly bytes: number;
  /** Whether this process was the standby. */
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
  /** The last entry covered by the latest snapshot. */
  #copiedSeq: number;
  #copyCount = 0;
  /** Switches to a different backend as the state grows. */
  #store: SnapshotStore | undefined;
  /** `writtenBytes` as of the latest snapshot. Starts negative, to account for entries written by earlier leaders. */
  #copiedBytes: number;
  /** Whether there has been a quiet period since a snapshot became due. */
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
   * Acquires the log and downloads the latest snapshot into the directory. `ended` is the epoch of a leader known to have exited, whose
   * lease can be ignored. See `LogTable.take` for `address`.
   *
   * Rejects with `KRON_STORE_HELD` while another node is the leader, with `KRON_STORE_FAILED`, or with an error from loading the state.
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
      // If this process was suspended in the meantime, the failure came from reading the next leader's entries and snapshots.
      const isTaken = await table.head().then(
        ({ epoch }) => epoch !== holding.epoch,
        () => false,
      );
      await lease.close();
      if (isTaken) throw ownedError();
    };
    try {
      prepareDirectory(directory, disk);
      // Snapshots from an earlier term may contain entries that the database has since lost in a failover.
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
      // Without a standby, failover is just slower.
      askForReader(this.#opened.table, this.lease.epoch, true).catch(() => undefined);
    }
    if (!this.#isCalm) this.#watchLoad();
    return this.#isCalm;
  }

  /** How many bytes overdue a snapshot is. Negative if none is due yet. */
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

  /** Every applied entry is already in the database. */
  synced(): Promise<void> {
    return Promise.resolve();
  }

  /**
   * Uploads a snapshot and deletes the entries it covers. Rejects with `KRON_STOPPED` if the log closes first, since shutdown doesn't wait
   * for the upload.
   */
  dropBefore(index: number, writtenBytes: number): Promise<void> {
    const copy = (): Promise<void> =>
      this.#copyBefore(index, writtenBytes).catch((error: unknown) => {
        // File system errors have a `path`.
        throw isKronError(error) || "path" in Object(error) ? error : throwStoreError(error);
      });
    return new Promise((resolve, reject) => {
      this.#stopCopying = () =>
        reject(new KronError("KRON_STOPPED", "The log was closed before the snapshot was uploaded"));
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
    // The next snapshot may already be due, and there may be no further entry to trigger the check.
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

/**
 * Returns the standby's state, unless the entries after it were deleted, the database has lost entries it includes, or its file is gone.
 */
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
 * Run IDs, idempotency keys and fencing tokens are record numbers. A database can lose entries without a trace, and the same backup can be
 * restored twice. To avoid reusing a number, each leader skips ahead to the current time in microseconds, which no earlier leader can have
 * reached.
 */
function numbersToSkip({ epoch, mayLackEntries }: Holding, recordCount: number): number {
  if (epoch > recordCount) return epoch - recordCount;
  // The database's clock was set back.
  return mayLackEntries ? lostNumbersMax : 0;
}

/** The error for a process that needs exclusive access to the log while another is the leader. */
export function ownedError(): KronError {
  return new KronError("KRON_STORE_HELD", "Another process is this store's leader", {
    hint: "Stop the apps that are using the store",
  });
}
