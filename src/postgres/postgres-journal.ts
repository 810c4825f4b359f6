/**
 * The log of a runtime whose store is a database. It takes the space, loads the state, and leads while it owns the
 * space. Other nodes need nothing from the directory of the runtime.
 */

import type { Beginning, RuntimeJournal } from "../cluster/runtime-journal.ts";
import { KronError } from "../core/errors.ts";
import { prepareDirectory } from "../journal/directory.ts";
import { removeIfThere } from "../journal/files.ts";
import type { JournalOptions, LockedLog } from "../journal/journal.ts";
import type { SnapshotStore } from "../ports.ts";
import { olderSnapshotPath, snapshotPath, storeKinds } from "../snapshot/snapshot-files.ts";
import { PostgresLog } from "./postgres-log.ts";
import { type LogReading, readLog } from "./read-log.ts";
import type { SpaceTable } from "./schema.ts";
import { type Holding, Lease, notOwner, type Space } from "./space.ts";
import { downloadCopy, findCopy, type StateCopy, uploadCopy } from "./state-copies.ts";

/** The longest wait for the lock of a table before it is emptied. Changes of timers wait as long. */
const lockMsMax = 100;

/** The facts about a space after it was taken and read. */
interface Opened {
  readonly space: Space;
  readonly lease: Lease;
  readonly holding: Holding;
  readonly options: JournalOptions;
  readonly reading: LogReading;
  readonly copy: StateCopy | undefined;
}

/** A space that this process owns, as the log of its runtime. */
export class PostgresJournal implements RuntimeJournal {
  readonly uuid: Uint8Array;
  readonly lease: Lease;
  readonly #opened: Opened;
  #log: PostgresLog | undefined;
  #copy: StateCopy | undefined;
  /** Its kind changes when it has become large. */
  #store: SnapshotStore | undefined;
  /** Size of the entries that are not in a copy of the state yet. */
  #bytesBefore: number;
  /** The last entry that may be in the other table. */
  #otherLast: number;
  #stopCopying = (): void => undefined;
  #isDrained = false;

  private constructor(opened: Opened) {
    this.#opened = opened;
    this.uuid = opened.holding.uuid;
    this.lease = opened.lease;
    this.#copy = opened.copy;
    this.#bytesBefore = opened.reading.bytes;
    this.#otherLast = opened.reading.lastIndex;
  }

  /**
   * Takes the space, and puts the newest copy of the state into the directory. `ended` is the epoch of an
   * owner that has certainly ended, so its lease does not count. Rejects with `KRON_STORE_HELD` while another node owns
   * the space, with `KRON_STORE_FAILED`, and with errors of the state. `address`: see `Space.take`.
   */
  static async lock(
    space: Space,
    ended: number | undefined,
    options: JournalOptions,
    address?: string,
  ): Promise<LockedLog<PostgresJournal> & { readonly lease: Lease }> {
    const { clock, disk, directory } = options;
    const takenMs = clock.monotonicMs();
    const holding = await space.take(ended, address);
    if (holding === undefined) throw heldError();
    const lease = new Lease(space, clock, holding.epoch, takenMs);
    const abandon = async (): Promise<void> => {
      // A process that was frozen meanwhile finds entries and copies of the next owner.
      const isTaken = await space.head().then(
        ({ epoch }) => epoch !== holding.epoch,
        () => false,
      );
      await lease.close();
      if (isTaken) throw heldError();
    };
    try {
      prepareDirectory(directory, disk);
      // Snapshots of an earlier time as the owner may hold entries that the database has lost to a standby.
      for (const kind of storeKinds) {
        for (const pathOf of [snapshotPath, olderSnapshotPath]) removeIfThere(disk, pathOf(directory, kind));
      }
      const copy = await findCopy(space);
      if (copy !== undefined) await downloadCopy(space, copy, disk, snapshotPath(directory, copy.kind));
      return {
        found: { uuid: holding.uuid, firstIndex: (copy?.seq ?? 0) + 1, durableIndex: holding.seq, hasSegments: true },
        recover: async (base, replay) => {
          const reading = await readLog(space, base?.index ?? 0, replay);
          if (reading.lastIndex !== holding.seq) throw incomplete(reading.lastIndex, holding.seq);
          return new PostgresJournal({ space, lease, holding, options, reading, copy });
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
    const { space, lease } = this.#opened;
    return { schema: space.schema, space: space.id, epoch: lease.epoch };
  }

  readonly isRemote = true;

  get pendingCount(): number {
    return this.#log?.pendingCount ?? 0;
  }

  get writtenBytes(): number {
    return this.#log?.writtenBytes ?? 0;
  }

  get sealedBytes(): number {
    return this.#bytesBefore + this.writtenBytes;
  }

  async begin({ engine, boot, lead, snapshot }: Beginning): Promise<void> {
    const { space, options, reading } = this.#opened;
    this.#store = snapshot.store;
    this.lease.onLost(() => engine.step("yield"));
    const log = new PostgresLog({
      space,
      lease: this.lease,
      clock: options.clock,
      sink: engine.ledger,
      lastIndex: reading.lastIndex,
      table: reading.table,
    });
    this.#log = log;
    engine.open({ log, boot, whyNotHere: notOwner });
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
  dropBefore(index: number): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#stopCopying = () => reject(new KronError("KRON_STOPPED", "The log was closed before the state was copied"));
      if (this.#isDrained) this.#stopCopying();
      else this.#copyBefore(index).then(resolve, reject);
    });
  }

  async #copyBefore(index: number): Promise<void> {
    const { space, options } = this.#opened;
    const log = this.#log;
    const kind = this.#store?.kind;
    if (log === undefined || kind === undefined || this.lease.lost !== undefined) return;
    const seq = index - 1;
    const table = this.#copy?.table === 0 ? 1 : 0;
    const bytes = this.sealedBytes;
    await this.#empty(`snapshot_${table}`);
    const copy = { seq, epoch: this.lease.epoch, kind, table } as const;
    const isWanted = (): boolean => this.lease.lost === undefined;
    await uploadCopy(space, copy, options.disk, olderSnapshotPath(options.directory, kind), isWanted);
    const old = this.#copy;
    this.#copy = { ...copy, parts: 0 };
    if (old !== undefined) await this.#empty(`snapshot_${old.table}`);
    this.#bytesBefore -= bytes;
    if (this.#otherLast > seq) return;
    // New entries go into the table that is emptied here.
    await this.#empty(log.table === 0 ? "log_1" : "log_0");
    this.#otherLast = log.changeTable();
  }

  /** Removes all rows of a table. Only the owner may do this, as another owner may use the table again. */
  async #empty(table: SpaceTable): Promise<void> {
    const { space } = this.#opened;
    await space.database.transaction(async (query) => {
      const text = `select 1 from "${space.schema}".space where id = ${space.id} and epoch = $1 for update`;
      if ((await query(text, [this.lease.epoch])).rows.length === 0) throw notOwner();
      // Some read for long, such as pg_dump. The next checkpoint tries again.
      await query(`set local lock_timeout = ${lockMsMax}`);
      await query(`truncate ${space.table(table)}`);
    });
  }

  async drain(): Promise<void> {
    await this.#log?.close();
    this.#isDrained = true;
    this.#stopCopying();
  }

  close(): Promise<void> {
    return this.lease.close();
  }
}

/** The error for a process that needs the space for itself. */
export function heldError(): KronError {
  return new KronError("KRON_STORE_HELD", "Another process runs the timers of this store", {
    hint: "Stop the applications that use the store",
  });
}

function incomplete(found: number, expected: number): KronError {
  return new KronError("KRON_JOURNAL_CORRUPT", `Expected entries up to ${expected} in the database, found ${found}`, {
    hint: "Restore the database from a backup",
  });
}
