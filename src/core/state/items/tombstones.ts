/**
 * What the state remembers about IDs that are no longer in the item table. An ID has at most one of these:
 *
 * - A one-time item that has finished and been evicted has a **tombstone**. Everything else about it is in its history
 *   rows. Once those are pruned, its tombstone goes too, or becomes a **reservation** (see `reservations.ts`).
 * - A recurring timer's dead job has a tombstone that records whether it has been dismissed.
 * - History rows are immutable, so a **removal** hides those of a recurring timer's job, until they're pruned.
 *
 * A live item with the same ID, such as one re-created after a cancellation, takes precedence. The stale tombstone
 * stays until that item is evicted, which saves a lookup for every new job.
 */

import { type FinishedState, finishedStateOf, outcomeCode, Status } from "../../model/runs/outcome.ts";
import { rangeNumberOf } from "../../model/runs/success-range.ts";
import {
  hasEnded,
  isInRanges,
  type PrunedRows,
  type PrunedSeries,
  type Reservation,
  type ReservationCutoff,
  roundUpFinish,
} from "./reservations.ts";
import { TombstoneCounts } from "./tombstone-counts.ts";
import { type Entry, entryOf, type ReservationEntry, type Tombstone } from "./tombstone-entries.ts";
import {
  buildGroups,
  type HashKey,
  type NamedEntry,
  type NumberedBytes,
  type TombstoneChanges,
  TombstoneTable,
} from "./tombstone-table.ts";

export { buildGroups, type NumberedBytes, type Tombstone, type TombstoneChanges };

export interface NamedTombstone extends Tombstone {
  readonly id: string;
  /** Without this, it leaves no reservation if its last row has already been pruned. */
  readonly finishedAtMs?: number | undefined;
}

/** The last history row that has been pruned, for each kind of row. */
export interface Watermarks {
  readonly jobsThrough?: number | undefined;
  /** For dead runs. */
  readonly deadThrough?: number | undefined;
  /** For successes, which may expire before the other rows of `jobsThrough`. */
  readonly completedThrough?: number | undefined;
  /** For recurring timers' rows, which is what a removal hides. */
  readonly timersThrough?: number | undefined;
}

/** The part of `IDS_DROPPED` that begins and ends reservations. */
export interface Reserving {
  readonly pruned: PrunedRows;
  readonly cutoff: ReservationCutoff;
}

/** The IDs in `chunks` were hashed with `key`. */
export interface ExportedReservations {
  readonly key: HashKey;
  readonly chunks: Iterable<Uint8Array>;
}

/**
 * Everything in the table apart from its entries: the hash key, the watermarks from `drop`, the size, `droppedDead`,
 * and `usedThroughMs`.
 */
export type TombstonesHeader = readonly [
  key0: number,
  key1: number,
  jobsThrough: number,
  deadThrough: number,
  size: number,
  droppedDeadCount: number,
  droppedDeadAtMs: number,
  usedThroughMs?: number,
  completedThrough?: number,
];

/** Counts the dead jobs that the history limits have dropped before anyone retried, dismissed, or removed them. */
export interface DroppedDeadJobs {
  readonly count: number;
  /** When the latest one was dropped, or 0 if none has been. */
  readonly lastAtMs: number;
}

/** Told of what has changed, so that counts can be refreshed later. It must not read the state. */
export interface TombstoneObserver {
  /** A tombstone has been added or deleted, or a live item has taken its ID. */
  onJobChanged(tombstone: Tombstone): void;
  onRemovalChanged(): void;
}

const deadCode = outcomeCode("DEAD");

/** Returns the user-facing state of an evicted item. */
export function stateOfTombstone({ status }: Tombstone): FinishedState {
  return finishedStateOf(status);
}

/** Decides what each ID leaves behind, and for how long. Only `apply` modifies this. */
export class Tombstones {
  readonly #counts = new TombstoneCounts();
  /** How many evicted items are in each state, and how many of the recurring timers' jobs. */
  readonly counts = this.#counts.jobs;
  readonly timerJobCounts = this.#counts.timerJobs;
  readonly reservationCounts = this.#counts.reservations;
  droppedDead: DroppedDeadJobs = { count: 0, lastAtMs: 0 };
  /**
   * The latest due time that was used by a run, but that its item no longer records. Unlike a tombstone, this never
   * expires.
   */
  usedThroughMs = 0;
  /**
   * Increases whenever a dead or missed job's tombstone is added or removed. It's for invalidating caches, so it isn't
   * stored.
   */
  failedRevision = 0;
  /** How many removed jobs may have had a dead run. It isn't stored, and only invalidates cached counts. */
  removedFailureCount = 0;
  observer: TombstoneObserver | undefined;
  readonly #table = new TombstoneTable({
    onChange: (entry, delta) => this.#onChange(entry, delta),
    onRestored: (view, at) => this.#counts.addStored(view, at),
    merge: withStaleRows,
  });
  /** The watermarks from `drop`. `#completedThrough` is at least `#jobsThrough`. */
  #jobsThrough = 0;
  #deadThrough = 0;
  #completedThrough = 0;

  get size(): number {
    return this.#table.size;
  }

  get removalCount(): number {
    return this.#counts.removals;
  }

  /** No removal hides a later row. It may be too high once a removal has gone. */
  get lastRemovalRow(): number {
    return this.#counts.lastRemovalRow;
  }

  /** Counts the one-time jobs that completed with a success in the `SuccessRange` that has this row. */
  countCompletedAround(row: number): number {
    return this.#counts.completedByRange.get(rangeNumberOf(row));
  }

  /** Returns a one-time item's tombstone. */
  get(id: string): Tombstone | undefined {
    const entry = this.#table.get(id);
    return entry?.kind === "job" ? entry.tombstone : undefined;
  }

  ofTimerJob(id: string): Tombstone | undefined {
    const entry = this.#table.get(id);
    return entry?.kind === "timerJob" ? entry.tombstone : undefined;
  }

  /** With `pruned`, this includes the reservation that the ID's tombstone is about to become. */
  reservationOf(id: string, pruned?: PrunedRows): Reservation | undefined {
    const entry = this.#table.get(id);
    if (entry?.kind === "reservation") return entry.reservation;
    return entry?.kind === "job" && pruned ? reservationIfPruned(entry.tombstone, pruned)?.reservation : undefined;
  }

  /** Whether `id` has been removed since this history row was added. */
  isRemoved(id: string, row: number): boolean {
    const entry = this.#table.get(id);
    return entry?.kind === "removal" && row <= entry.throughRow;
  }

  /**
   * Adds or replaces tombstones, except for those whose last row has already been pruned. Returns how many dead jobs it
   * left out. `secret` is as in `TombstoneTable.add`.
   */
  add(tombstones: readonly NamedTombstone[], secret: string): number {
    const entries: NamedEntry[] = [];
    let deadCount = 0;
    for (const tombstone of tombstones) {
      const { id, finishedAtMs } = tombstone;
      if (!this.#isBelowWatermark(tombstone)) {
        entries.push({ id, entry: entryOf(tombstone) });
        continue;
      }

      const reservation = finishedAtMs === undefined ? undefined : reservationFor(tombstone, finishedAtMs);
      if (reservation === undefined) this.delete(id);
      else entries.push({ id, entry: reservation });
      if (stateOfTombstone(tombstone) === "dead") deadCount += 1;
    }

    this.#table.add(entries, secret);
    return deadCount;
  }

  /** Hides the rows of `id` through `throughRow`. `secret` is as in `add`. */
  addRemoval(id: string, throughRow: number, secret: string): void {
    if (throughRow === 0) this.delete(id);
    else this.#table.add([{ id, entry: { kind: "removal", throughRow } }], secret);
  }

  delete(id: string): void {
    this.#table.delete(id);
  }

  /** Adds the result of `add` or `drop` to `droppedDead`. */
  countDroppedDead(count: number, atMs: number): void {
    if (count > 0) this.droppedDead = { count: this.droppedDead.count + count, lastAtMs: atMs };
  }

  /** Forgets the job whose last row is `lastRow`, though that's still stored. Returns false if there's no such job. */
  prune(id: string, lastRow: number, finishedAtMs: number, atMs: number): boolean {
    const tombstone = this.get(id) ?? this.ofTimerJob(id);
    if (tombstone?.lastRow !== lastRow) return false;

    const reservation = reservationFor(tombstone, finishedAtMs);
    if (reservation === undefined) this.delete(id);
    else this.#table.replace(id, reservation);

    this.countDroppedDead(Number(tombstone.status === Status.DEAD), atMs);
    this.removedFailureCount += 1;
    return true;
  }

  /** Whether `drop` would advance any of the watermarks for tombstones. */
  isBehind({ jobsThrough = 0, deadThrough = 0, completedThrough = 0 }: Watermarks): boolean {
    return (
      jobsThrough > this.#jobsThrough || deadThrough > this.#deadThrough || completedThrough > this.#completedThrough
    );
  }

  /**
   * Deletes the tombstones and removals whose last row is at or below its watermark. With `reserving`, it also deletes
   * the tombstones in its ranges, and a pruned job may leave a reservation. Scans the whole table, and returns how many
   * of them were dead jobs.
   */
  drop(watermarks: Watermarks, reserving?: Reserving): number {
    const { jobsThrough = 0, deadThrough = 0, completedThrough = 0, timersThrough = 0 } = watermarks;
    const deadCount = this.counts.dead;
    this.#jobsThrough = Math.max(this.#jobsThrough, jobsThrough);
    this.#deadThrough = Math.max(this.#deadThrough, deadThrough);
    this.#completedThrough = Math.max(this.#completedThrough, completedThrough, jobsThrough);

    const { jobs, dead } = reserving?.pruned ?? {};
    const throughRow = Math.max(
      this.#completedThrough,
      this.#deadThrough,
      timersThrough,
      jobs?.ranges.at(-1) ?? 0,
      dead?.ranges.at(-1) ?? 0,
    );
    this.#table.sweep(throughRow, (entry) => this.#successorOf(entry, timersThrough, reserving));
    return deadCount - this.counts.dead;
  }

  /** Returns what `drop` leaves of an entry. */
  #successorOf(entry: Entry, timersThrough: number, reserving: Reserving | undefined): Entry | undefined {
    if (entry.kind === "removal") return entry.throughRow <= timersThrough ? undefined : entry;
    if (entry.kind === "reservation")
      return reserving && hasEnded(entry.reservation, reserving.cutoff) ? undefined : entry;

    const { tombstone } = entry;
    const series = reserving && prunedSeriesOf(tombstone, reserving.pruned);
    if (reserving === undefined || series === undefined) return this.#isBelowWatermark(tombstone) ? undefined : entry;

    const successor = reservationFor(tombstone, series.untilMs);
    return successor && !hasEnded(successor.reservation, reserving.cutoff) ? successor : undefined;
  }

  #isBelowWatermark(tombstone: Tombstone): boolean {
    const { lastRow } = tombstone;
    if (hasDeadRow(tombstone)) return lastRow <= this.#deadThrough;
    return lastRow <= (stateOfTombstone(tombstone) === "completed" ? this.#completedThrough : this.#jobsThrough);
  }

  #onChange(entry: Entry, delta: 1 | -1): void {
    this.#counts.add(entry, delta);
    if (entry.kind === "job" && (entry.tombstone.status === Status.DEAD || entry.tombstone.status === Status.MISSED))
      this.failedRevision += 1;

    if (entry.kind === "removal") this.observer?.onRemovalChanged();
    else if (entry.kind !== "reservation") this.observer?.onJobChanged(entry.tombstone);
  }

  // Snapshots, exports, and the digest.

  get head(): TombstonesHeader {
    const { count, lastAtMs } = this.droppedDead;
    const head = [...this.#table.key, this.#jobsThrough, this.#deadThrough, this.size, count, lastAtMs] as const;
    if (this.#completedThrough > this.#jobsThrough) return [...head, this.usedThroughMs, this.#completedThrough];
    return this.usedThroughMs === 0 ? head : [...head, this.usedThroughMs];
  }

  /** Returns every non-empty part, in order. */
  parts(): NumberedBytes[] {
    return this.#table.parts();
  }

  /** The table mustn't change until the chunks have been read. */
  reservations(): ExportedReservations {
    return { key: this.#table.key, chunks: this.#table.exportReservations() };
  }

  /**
   * Adds chunks from `reservations`, except for IDs that already have an entry. Returns false, and changes nothing, if
   * they're malformed, or the table already has another key.
   */
  importReservations(key: HashKey, bytes: Uint8Array): boolean {
    return this.#table.importReservations(key, bytes);
  }

  /** Returns and resets the changes since the last call. Later changes don't affect the result. */
  takeChanges(): TombstoneChanges {
    return this.#table.takeChanges();
  }

  /** Undoes `takeChanges` after a failed write. */
  returnChanges(changes: TombstoneChanges): void {
    this.#table.returnChanges(changes);
  }

  /**
   * Starts filling an empty table, and returns a function to call with each group. The actual size comes from the
   * groups, not from `head`.
   */
  restore(head: TombstonesHeader): (...group: NumberedBytes) => void {
    const [key0, key1, jobsThrough, deadThrough, size, count, lastAtMs, usedThroughMs = 0, completedThrough] = head;
    this.usedThroughMs = usedThroughMs;
    this.droppedDead = { count, lastAtMs };
    this.#jobsThrough = jobsThrough;
    this.#deadThrough = deadThrough;
    this.#completedThrough = completedThrough ?? jobsThrough;
    return this.#table.restore([key0, key1], size);
  }
}

/** A tombstone also counts the rows of the one that it replaces. */
function withStaleRows(stale: Entry, entry: Entry): Entry {
  if (stale.kind !== "job" || entry.kind !== "job") return entry;
  return entryOf({ ...entry.tombstone, rowCount: entry.tombstone.rowCount + stale.tombstone.rowCount });
}

function hasDeadRow({ lastOutcome, status }: Tombstone): boolean {
  return lastOutcome === deadCode || status === Status.DEAD;
}

/** Returns what a tombstone leaves once its rows are gone, if anything. A cancelled job's ID was already free. */
function reservationFor(tombstone: Tombstone, finishedAtMs: number): ReservationEntry | undefined {
  const { status, lastOutcome, rowCount, taskHash, isIdDisposable } = tombstone;
  if (isIdDisposable || rowCount === 0 || status === Status.CANCELLED) return undefined;

  const reservation = { finishedByMs: roundUpFinish(finishedAtMs), status, taskHash };
  return { kind: "reservation", reservation, lastOutcome };
}

function prunedSeriesOf(tombstone: Tombstone, { jobs, dead }: PrunedRows): PrunedSeries | undefined {
  const series = hasDeadRow(tombstone) ? dead : jobs;
  return isInRanges(series.ranges, tombstone.lastRow) ? series : undefined;
}

function reservationIfPruned(tombstone: Tombstone, pruned: PrunedRows): ReservationEntry | undefined {
  const series = prunedSeriesOf(tombstone, pruned);
  return series && reservationFor(tombstone, series.untilMs);
}
