/**
 * The leader's log when the store is PostgreSQL. It acquires the lease, loads the state, and leads until it loses the
 * lease. Other nodes don't depend on anything in the leader's directory.
 */

import { maxLostRecordNumbers } from "../core/model/record.ts";
import type { State } from "../core/state/state.ts";
import type { JournalStartContext, RuntimeJournal } from "../history/runtime-journal.ts";
import { prepareDirectory } from "../journal/fs/directory.ts";
import { removeIfExists } from "../journal/fs/files.ts";
import type { JournalOptions, LockedLog } from "../journal/journal.ts";
import type { CancelWait, Disk, SnapshotBackend } from "../ports.ts";
import { isKronError, KronError } from "../primitives/errors.ts";
import { backendKinds, olderSnapshotPath, snapshotPath } from "../snapshot/backends/snapshot-files.ts";
import type { Checkpointer } from "../snapshot/checkpointer.ts";
import { throwStoreError } from "./database.ts";
import { PostgresLog } from "./postgres-log.ts";
import type { Standby, StandbyState } from "./standby.ts";
import type { Succession } from "./succession.ts";
import { HistoryTable } from "./tables/history-table.ts";
import { LeaderLease } from "./tables/leader-lease.ts";
import { type LeaderTerm, type LogTable, missingDataError, notLeaderError } from "./tables/log-table.ts";
import { hasRow, readLog } from "./tables/read-log.ts";
import {
  deleteBefore,
  downloadSnapshot,
  findSnapshot,
  type StoredSnapshot,
  uploadSnapshot,
} from "./tables/snapshots.ts";

/**
 * A new leader takes 0.2 s to replay its first 512 KiB of entries, before the JIT warms up, and then replays about 10
 * MiB per second. A snapshot is therefore due after 512 KiB. Snapshots are uploaded in full, so for a large state the
 * threshold is a fraction of its size instead. Its waiting payloads count in full, because they're about as quick to
 * replay as to load.
 */
const minBytesBetweenSnapshots = 512 << 10;
const snapshotSizeFraction = 1 / 16;
/**
 * A snapshot costs about as much as the jobs it covers, so we postpone it while at least `busyBytes` are written per
 * `quietPeriodMs`.
 */
const busyBytes = 64 << 10;
const quietPeriodMs = 500;
/** After a failover, subscribers need time to reconnect before we can tell whether they're behind. */
const quietPeriodAfterFailoverMs = 20_000;
/** Once a snapshot is overdue by this many bytes, we request a standby (see `standby.ts`). */
const overdueBytes = 2 << 20;

/** How a term connects to the ones before and after it. A CLI command's term has neither. */
export interface Handover {
  /** Set if this process was the previous leader's standby. */
  readonly standby?: Standby | undefined;
  readonly succession?: Succession | undefined;
}

/** The result of acquiring and replaying the log. */
interface OpenedLog {
  readonly table: LogTable;
  readonly lease: LeaderLease;
  readonly leaderTerm: LeaderTerm;
  readonly options: JournalOptions;
  /** Size of the entries after the snapshot. */
  readonly bytes: number;
  /** Whether this process was the standby. */
  readonly wasStandby: boolean;
  readonly succession: Succession | undefined;
  readonly storedSnapshot: StoredSnapshot | undefined;
}

/** The log in PostgreSQL, as the leader's runtime uses it. */
export class PostgresJournal implements RuntimeJournal {
  readonly uuid: Uint8Array;
  readonly lease: LeaderLease;
  readonly archive: HistoryTable;
  readonly #opened: OpenedLog;
  #log: PostgresLog | undefined;
  /** The last entry covered by the latest snapshot. */
  #snapshotSeq: number;
  /** The latest snapshot, until everything it supersedes has been deleted. */
  #pendingCleanup: StoredSnapshot | undefined;
  #uploadCount = 0;
  /** Its `kind` can change as the state grows. */
  #backend: SnapshotBackend | undefined;
  #state: State | undefined;
  /** `writtenBytes` as of the latest snapshot. Starts negative, to account for entries written by earlier leaders. */
  #bytesAtSnapshot: number;
  /** Whether there has been a quiet period since a snapshot became due. */
  #isQuiet = false;
  #nextQuietPeriodMs: number;
  #hasRequestedStandby = false;
  #cancelQuietCheck: CancelWait | undefined;
  #snapshots: Checkpointer | undefined;
  #abortUpload = (): void => undefined;
  #isDrained = false;

  private constructor(opened: OpenedLog) {
    this.#opened = opened;
    this.uuid = opened.leaderTerm.uuid;
    this.lease = opened.lease;
    this.archive = new HistoryTable(opened.table, opened.lease.epoch);
    this.#snapshotSeq = opened.storedSnapshot?.seq ?? 0;
    this.#bytesAtSnapshot = -opened.bytes;
    this.#nextQuietPeriodMs = opened.leaderTerm.seq === 0 ? quietPeriodMs : quietPeriodAfterFailoverMs;
  }

  /**
   * Acquires the log and downloads the latest snapshot into the directory. `exitedEpoch` is the epoch of a leader known
   * to have exited, whose lease can be ignored. See `LogTable.acquire` for `address`.
   *
   * Rejects with `KRON_STORE_LOCKED` while another node is the leader, with `KRON_STORE_FAILED`, or with an error from
   * loading the state.
   */
  static async lock(
    table: LogTable,
    exitedEpoch: number | undefined,
    options: JournalOptions,
    address?: string,
    { standby, succession }: Handover = {},
  ): Promise<LockedLog<PostgresJournal> & { readonly lease: LeaderLease }> {
    const { clock, disk, directory } = options;

    const acquiredAtMs = clock.monotonicMs();
    const leaderTerm = await table.acquire(exitedEpoch, address);
    if (leaderTerm === undefined) throw storeLockedError();
    const lease = new LeaderLease(table, clock, leaderTerm.epoch, acquiredAtMs);

    let followed: StandbyState | undefined;
    const abandon = async (): Promise<void> => {
      followed?.state.close();
      // If this process was suspended in the meantime, the failure came from reading the next leader's entries and
      // snapshots.
      const isSuperseded = await table.head().then(
        ({ epoch }) => epoch !== leaderTerm.epoch,
        () => false,
      );
      await lease.close();
      if (isSuperseded) throw storeLockedError();
    };

    try {
      prepareDirectory(directory, disk);
      // Snapshots from an earlier term may contain entries that the database has since lost in a failover.
      for (const kind of backendKinds) {
        for (const pathOf of [snapshotPath, olderSnapshotPath]) removeIfExists(disk, pathOf(directory, kind));
      }

      const newest = await findSnapshot(table);
      followed = await standby?.finish();
      const standbyState = await usableStandbyState(table, followed, newest, disk);
      if (standbyState === undefined) followed?.state.close();

      const storedSnapshot = standbyState === undefined ? newest : standbyState.storedSnapshot;
      if (storedSnapshot !== undefined) {
        const path = snapshotPath(directory, storedSnapshot.kind);
        if (standbyState === undefined) await downloadSnapshot(table, storedSnapshot, disk, path);
        else disk.rename(standbyState.path, path);
      }

      const { uuid, seq } = leaderTerm;
      return {
        info: {
          uuid,
          firstIndex: (storedSnapshot?.seq ?? 0) + 1,
          durableIndex: seq,
          hasSegments: true,
          state: standbyState?.state,
        },
        recover: async (_base, replay) => {
          const { cursor, bytes } = await readLog(table, replay, { from: standbyState?.cursor ?? storedSnapshot });
          if (cursor.seq !== seq) throw missingDataError(`entries up to ${seq}`, cursor.seq);
          const replayed = {
            bytes: bytes + (standbyState?.bytes ?? 0),
            wasStandby: standbyState !== undefined,
            storedSnapshot: newest,
          };
          return new PostgresJournal({ table, lease, leaderTerm, options, succession, ...replayed });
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
    const { table, lease, wasStandby } = this.#opened;
    return { schema: table.schema, epoch: lease.epoch, wasStandby };
  }

  readonly isRemote = true;

  get pendingCount(): number {
    return this.#log?.pendingCount ?? 0;
  }

  get writtenBytes(): number {
    return this.#log?.writtenBytes ?? 0;
  }

  get sealedBytes(): number {
    return this.writtenBytes - this.#bytesAtSnapshot;
  }

  isCompactionDue(): boolean {
    const excessBytes = this.#excessBytes;
    if (excessBytes < 0) return false;

    if (excessBytes >= overdueBytes && !this.#hasRequestedStandby) {
      this.#hasRequestedStandby = true;
      this.#opened.succession?.setSnapshotOverdue(true);
    }

    if (!this.#isQuiet) this.#watchLoad();
    return this.#isQuiet;
  }

  /** How many bytes overdue a snapshot is. Negative if none is due yet. */
  get #excessBytes(): number {
    const snapshotBytes = this.#backend?.bytes ?? 0;
    const payloadBytes = Math.min(snapshotBytes, this.#state?.timers.payloads.largeBytes ?? 0);
    return this.sealedBytes - Math.max(minBytesBetweenSnapshots, snapshotSizeFraction * snapshotBytes, payloadBytes);
  }

  #watchLoad(): void {
    if (this.#cancelQuietCheck !== undefined || this.#isDrained) return;

    const before = this.writtenBytes;
    const check = (): void => {
      this.#cancelQuietCheck = undefined;
      const isBusy = this.writtenBytes - before >= busyBytes;
      this.#isQuiet = !isBusy && this.#excessBytes >= 0;
      this.#snapshots?.onApplied();
    };

    this.#cancelQuietCheck = this.#opened.options.clock.wakeAfter(this.#nextQuietPeriodMs, check, false);
    this.#nextQuietPeriodMs = quietPeriodMs;
  }

  async startEngine({ engine, runtimeId, lead, snapshot, snapshots }: JournalStartContext): Promise<void> {
    const { table, options, leaderTerm } = this.#opened;
    this.#backend = snapshot.backend;
    this.#state = engine.state;
    this.#snapshots = snapshots;
    this.lease.onLost(() => engine.step("yield"));

    const log = new PostgresLog({
      table,
      lease: this.lease,
      clock: options.clock,
      sink: engine.logWriter,
      lastIndex: leaderTerm.seq,
      isSynced: options.durability.kind !== "everysec",
    });
    this.#log = log;

    const skipped = numbersToSkip(leaderTerm, engine.state.recordCount);
    snapshots.recordSkipped(skipped);
    engine.open({ log, runtimeId, skipped, notLeaderError });

    // Step down instead of failing, since the next leader loads the state afresh, even if that's this process.
    const { spill } = engine.state;
    if (spill !== undefined) spill.onFailed = (error) => this.lease.lose(error.message);

    if (this.lease.lost === undefined) lead();
  }

  stepDown(reason: Error): void {
    this.lease.lose(reason.message);
    // If this fails, the next leader waits for the lease to expire.
    this.#opened.table.release(this.lease.epoch).catch(() => undefined);
  }

  /** Every applied entry is already in the database. */
  synced(): Promise<void> {
    return Promise.resolve();
  }

  /**
   * Uploads a snapshot and deletes the entries it covers. Rejects with `KRON_STOPPED` if the log closes first, since
   * shutdown doesn't wait for the upload.
   */
  dropBefore(index: number, writtenBytes: number): Promise<void> {
    const upload = (): Promise<void> =>
      this.#uploadSnapshot(index, writtenBytes).catch((error: unknown) => {
        // File system errors have a `path`.
        throw isKronError(error) || "path" in Object(error) ? error : throwStoreError(error);
      });

    return new Promise((resolve, reject) => {
      this.#abortUpload = () =>
        reject(new KronError("KRON_STOPPED", "The log was closed before the snapshot was uploaded"));
      if (this.#isDrained) this.#abortUpload();
      else this.#opened.table.database.retryWhileUnavailable(upload).then(resolve, reject);
    });
  }

  async #uploadSnapshot(index: number, writtenBytes: number): Promise<void> {
    const { table, options } = this.#opened;
    const kind = this.#backend?.kind;
    const seq = index - 1;
    if (kind === undefined || this.lease.lost !== undefined) return;
    if (seq === this.#snapshotSeq) return this.#cleanUp();

    this.#uploadCount += 1;
    const manifest = { epoch: this.lease.epoch, number: this.#uploadCount, seq, kind };
    const shouldContinue = (): boolean => this.lease.lost === undefined;
    this.#pendingCleanup = await uploadSnapshot(
      table,
      manifest,
      options.disk,
      olderSnapshotPath(options.directory, kind),
      shouldContinue,
    );

    this.#snapshotSeq = seq;
    this.#bytesAtSnapshot = writtenBytes;
    this.#isQuiet = false;
    await this.#cleanUp();
  }

  async #cleanUp(): Promise<void> {
    const { table, succession } = this.#opened;
    // A successor would have to start over without the entries that it's reading. The next snapshot deletes them
    // instead.
    if (this.#pendingCleanup === undefined || succession?.isSuccessorLoading === true) return;

    await deleteBefore(table, this.#pendingCleanup);
    succession?.setSnapshotOverdue(false);
    this.#pendingCleanup = undefined;
    this.#hasRequestedStandby = false;
    // The next snapshot may already be due, and there may be no further entry to trigger the check.
    this.isCompactionDue();
  }

  async drain(): Promise<void> {
    await this.#log?.close();
    this.#isDrained = true;
    this.#cancelQuietCheck?.();
    this.#abortUpload();
    this.archive.close();

    // Nothing more can be written, so the successor needn't wait while we close a large snapshot.
    await this.lease.close();
  }

  close(): Promise<void> {
    return this.lease.close();
  }
}

/**
 * Returns the standby's state, unless the entries after it were deleted, the database has lost entries it includes, or
 * its file is gone.
 */
async function usableStandbyState(
  table: LogTable,
  standbyState: StandbyState | undefined,
  newest: StoredSnapshot | undefined,
  disk: Disk,
): Promise<StandbyState | undefined> {
  if (standbyState === undefined || standbyState.cursor.position < (newest?.position ?? 0)) return undefined;
  if (standbyState.storedSnapshot !== undefined && !disk.exists(standbyState.path)) return undefined;
  return (await hasRow(table, standbyState.cursor)) ? standbyState : undefined;
}

/**
 * Run IDs and fencing tokens are record numbers. A database can lose entries without a trace, and the same backup can
 * be restored twice. To avoid reusing a number, each leader skips ahead to the current time in microseconds, which no
 * earlier leader can have reached.
 */
function numbersToSkip({ epoch, mayLackEntries }: LeaderTerm, recordCount: number): number {
  if (epoch > recordCount) return epoch - recordCount;
  // The database's clock was set back.
  return mayLackEntries ? maxLostRecordNumbers : 0;
}

/** The error for a process that needs exclusive access to the log while another is the leader. */
export function storeLockedError(): KronError {
  return new KronError("KRON_STORE_LOCKED", "Another process is this store's leader", {
    hint: "Stop the apps that are using the store",
  });
}
