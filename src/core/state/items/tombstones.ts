/**
 * Tombstones for one-time items that have finished and been evicted from the item table. Everything else about the
 * item is in its history rows. Once those are pruned, its tombstone goes too, or becomes a *reservation* (see
 * `reservations.ts`), which only `reservationOf` returns.
 *
 * A recurring timer's dead job has a tombstone too, which records whether it has been dismissed. Its `rowCount` is 0,
 * because its rows belong to the timer, and only `ofTimerJob` returns it.
 *
 * History rows are immutable, so a *removal* hides those of a recurring timer's job, through its `lastRow`. It's a
 * cancelled tombstone with a `rowCount` of 0, which only `isRemoved` reads, and it lasts until the rows are pruned.
 *
 * A live item with the same ID, such as one re-created after a cancellation, takes precedence. The stale tombstone
 * stays until that item is evicted, which saves a lookup for every new job.
 *
 * A tombstone takes 16 bytes and identifies its ID by a keyed 64-bit hash. With 10 million tombstones and as many new
 * IDs each month, a false match happens once in 15,000 years. Twelve bits of the hash select a *part*, which is sorted
 * (see `tombstone-entries.ts`). Equal logs therefore produce equal bytes, and no change moves more than one part.
 *
 * New tombstones land in every part, so snapshots instead store the entries in *groups* by last row, and a checkpoint
 * only has to write the newest groups. Within a group, bytes 12 and 13 of an entry hold its part number.
 */

import { keyedHash, stableHash } from "../../../primitives/hash.ts";
import { type FinishedState, finishedStateOf, outcomeCode, Status, statusAfter } from "../../model/runs/outcome.ts";
import { wordColumn } from "../column.ts";
import { rangeNumberOf } from "../success-counts.ts";
import { exportReservations, parseReservations } from "./exported-reservations.ts";
import {
  hasEnded,
  isInRanges,
  type PrunedRows,
  type PrunedSeries,
  type Reservation,
  ReservationCounts,
  type ReservationCutoff,
  roundUpFinish,
} from "./reservations.ts";
import {
  Entries,
  type Entry,
  entryBytes,
  grownCapacity,
  marksReservation,
  partCount,
  statusOf,
  type Tombstone,
  taskHashBits,
  taskHashMask,
} from "./tombstone-entries.ts";

export type { Tombstone };

export interface NamedTombstone extends Tombstone {
  readonly id: string;
  /** Without this, it leaves no reservation if its last row has already been pruned. */
  readonly finishedAtMs?: number | undefined;
}

/** The part of `IDS_DROPPED` that begins and ends reservations. */
export interface Reserving {
  readonly pruned: PrunedRows;
  readonly cutoff: ReservationCutoff;
}

/** The IDs in `chunks` were hashed with `key`. */
export interface ExportedReservations {
  readonly key: readonly [number, number];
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

/** A part or group, with its number. */
export type NumberedBytes = readonly [number: number, bytes: Uint8Array];

/** The numbers of the groups that changed, and a point-in-time view of all parts. */
export interface TombstoneChanges {
  readonly groups: readonly number[];
  readonly parts: readonly (Entries | undefined)[];
}

const rowsPerGroup = 4_096;
const noBytes = new Uint8Array(0);
const deadCode = outcomeCode("DEAD");
const successCode = outcomeCode("SUCCEEDED");
const completedStatus = statusAfter("SUCCEEDED");
const batchSize = 64;
/**
 * Scratch space for the batch being added. Nothing reads `fetched`, but without it V8 would eliminate the prefetch
 * loop.
 */
const scratch = {
  numbers: new Uint32Array(batchSize),
  firstWords: new Uint32Array(batchSize),
  secondWords: new Uint32Array(batchSize),
  fetched: new Uint8Array(batchSize),
};

/** Returns the user-facing state of an evicted item. */
export function stateOfTombstone({ status }: Tombstone): FinishedState {
  return finishedStateOf(status);
}

/** Tombstones, keyed by the hash of their ID. Only `apply` modifies this. */
export class Tombstones {
  /** How many evicted items are in each state, and how many of the recurring timers' jobs. */
  readonly counts = createCounts();
  readonly timerJobCounts = createCounts();
  readonly reservationCounts = new ReservationCounts();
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
  /** Told of each tombstone that's added or removed, so that counts can be refreshed later. It must not read the state. */
  observer: ((tombstone: Tombstone, isRemoval: boolean) => void) | undefined;
  /** The one-time jobs that completed with a success, by the `rangeNumberOf` that row. */
  readonly #completedCounts = wordColumn();
  /** Indexed by part number. Empty until the first tombstone is added. */
  #parts: (Entries | undefined)[] = [];
  readonly #changedGroups = new Set<number>();
  /** All zeros until the first tombstone is added. */
  readonly #key = new Uint32Array(2);
  readonly #hash = new Uint32Array(2);
  #jobsThrough = 0;
  #deadThrough = 0;
  /** At least `#jobsThrough`. */
  #completedThrough = 0;
  #lastRemovalRow = 0;
  #size = 0;

  get size(): number {
    return this.#size;
  }

  get head(): TombstonesHeader {
    const { count, lastAtMs } = this.droppedDead;
    const head = [
      this.#key[0] as number,
      this.#key[1] as number,
      this.#jobsThrough,
      this.#deadThrough,
      this.#size,
      count,
      lastAtMs,
    ] as const;
    if (this.#completedThrough > this.#jobsThrough) return [...head, this.usedThroughMs, this.#completedThrough];
    return this.usedThroughMs === 0 ? head : [...head, this.usedThroughMs];
  }

  get(id: string): Tombstone | undefined {
    const tombstone = this.#find(id);
    return tombstone?.rowCount === 0 || tombstone?.isReservation ? undefined : tombstone;
  }

  /** With `pruned`, this includes the reservation that the ID's tombstone is about to become. */
  reservationOf(id: string, pruned?: PrunedRows): Reservation | undefined {
    const found = this.#find(id);
    const entry = found?.isReservation ? found : found && pruned && reservationIfPruned(found, pruned);
    return entry && toReservation(entry);
  }

  ofTimerJob(id: string): Tombstone | undefined {
    const tombstone = this.#find(id);
    return tombstone?.rowCount === 0 && !isRemoval(tombstone) ? tombstone : undefined;
  }

  get removalCount(): number {
    return this.timerJobCounts.cancelled;
  }

  /** No removal hides a later row. It may be too high once a removal has gone. */
  get lastRemovalRow(): number {
    return this.#lastRemovalRow;
  }

  /** Whether `id` has been removed since this history row was added. */
  isRemoved(id: string, row: number): boolean {
    const tombstone = this.#find(id);
    return tombstone !== undefined && isRemoval(tombstone) && row <= tombstone.lastRow;
  }

  /** Hides the rows of `id` through `lastRow`. `secret` is as in `add`. */
  addRemoval(id: string, lastRow: number, secret: string): void {
    this.add([{ id, lastRow, status: Status.CANCELLED, lastOutcome: 0, rowCount: 0, taskHash: 0 }], secret);
  }

  #find(id: string): Entry | undefined {
    if (this.#size === 0) return undefined;
    const part = this.#parts[this.#partNumberOf(id)];
    const at = part?.find(this.#hash) ?? -1;
    return at < 0 ? undefined : part?.read(at);
  }

  /**
   * Adds or replaces tombstones, except for those whose last row has already been pruned. An empty table derives its
   * hash key from `secret`, so that a tenant can't craft IDs that collide with another's. Returns how many dead jobs it
   * left out.
   *
   * A tombstone also counts the rows of the one that it replaces.
   */
  add(tombstones: readonly NamedTombstone[], secret: string): number {
    const retained: NamedTombstone[] = [];
    let deadCount = 0;
    for (const tombstone of tombstones) {
      if (this.#isDropped(tombstone)) {
        const { id, finishedAtMs } = tombstone;
        const reservation = finishedAtMs === undefined ? undefined : reservationFor(tombstone, finishedAtMs);
        if (reservation === undefined) this.delete(id);
        else retained.push({ ...reservation, id });
        if (stateOfTombstone(tombstone) === "dead") deadCount += 1;
      } else retained.push(tombstone);
    }

    if (this.#size === 0 && retained.length > 0) this.#key.set([stableHash(secret, 1), stableHash(secret, 2)]);
    for (let from = 0; from < retained.length; from += batchSize)
      this.#addBatch(retained.slice(from, from + batchSize));
    return deadCount;
  }

  /** Adds the result of `add` or `drop` to `droppedDead`. */
  countDroppedDead(count: number, atMs: number): void {
    if (count > 0) this.droppedDead = { count: this.droppedDead.count + count, lastAtMs: atMs };
  }

  /** Cache misses dominate here, so a read-only pass first lets the CPU overlap them. */
  #addBatch(batch: readonly NamedTombstone[]): void {
    const hash = this.#hash;
    for (let i = 0; i < batch.length; i++) {
      scratch.numbers[i] = this.#partNumberOf((batch[i] as NamedTombstone).id);
      scratch.firstWords[i] = hash[0] as number;
      scratch.secondWords[i] = hash[1] as number;
    }

    for (let i = 0; i < batch.length; i++) {
      scratch.fetched[i] = this.#parts[scratch.numbers[i] as number]?.prefetch(scratch.firstWords[i] as number) ?? 0;
    }

    for (let i = 0; i < batch.length; i++) {
      hash[0] = scratch.firstWords[i] as number;
      hash[1] = scratch.secondWords[i] as number;
      this.#put(this.#writablePart(scratch.numbers[i] as number), batch[i] as NamedTombstone);
    }
  }

  #put(part: Entries, tombstone: Entry): void {
    const at = part.find(this.#hash);
    if (at < 0) {
      part.insert(~at);
      part.write(~at, this.#hash, tombstone);
    } else {
      const stale = part.read(at);
      this.#count(stale, -1);
      const staleRows = stale.isReservation || tombstone.isReservation ? 0 : stale.rowCount;
      part.write(at, this.#hash, { ...tombstone, rowCount: tombstone.rowCount + staleRows });
    }
    this.#count(tombstone, 1);
  }

  delete(id: string): void {
    const tombstone = this.#find(id);
    if (tombstone === undefined) return;
    const part = this.#writablePart(this.#partNumberOf(id));
    part.remove(part.find(this.#hash));
    this.#count(tombstone, -1);
  }

  /** Forgets the job whose last row is `lastRow`, though that's still stored. Returns false if there's no such job. */
  prune(id: string, lastRow: number, finishedAtMs: number, atMs: number): boolean {
    const tombstone = this.get(id) ?? this.ofTimerJob(id);
    if (tombstone?.lastRow !== lastRow) return false;

    const reservation = reservationFor(tombstone, finishedAtMs);
    if (reservation === undefined) this.delete(id);
    else this.#put(this.#writablePart(this.#partNumberOf(id)), reservation);

    this.countDroppedDead(Number(tombstone.status === Status.DEAD), atMs);
    this.removedFailureCount += 1;
    return true;
  }

  /** Whether calling `drop` with these values would advance either watermark. */
  isBehind(jobsThrough: number, deadThrough: number, completedThrough = 0): boolean {
    return (
      jobsThrough > this.#jobsThrough || deadThrough > this.#deadThrough || completedThrough > this.#completedThrough
    );
  }

  /**
   * Removes the tombstones whose last row is at or below `jobsThrough`, or `deadThrough` if it's a dead run, or
   * `completedThrough` if it's a success, or `timersThrough` if it's a removal. With `reserving`, it also removes
   * those in its ranges, and a pruned job may leave a reservation. Scans the whole table.
   * Returns how many of them were dead jobs.
   */
  drop(
    jobsThrough: number,
    deadThrough: number,
    completedThrough = 0,
    timersThrough = 0,
    reserving?: Reserving,
  ): number {
    const deadCount = this.counts.dead;
    this.#jobsThrough = Math.max(this.#jobsThrough, jobsThrough);
    this.#deadThrough = Math.max(this.#deadThrough, deadThrough);
    this.#completedThrough = Math.max(this.#completedThrough, completedThrough, jobsThrough);

    const { jobs, dead } = reserving?.pruned ?? {};
    const through = Math.max(
      this.#completedThrough,
      this.#deadThrough,
      timersThrough,
      jobs?.ranges.at(-1) ?? 0,
      dead?.ranges.at(-1) ?? 0,
    );
    const isDropped = (part: Entries, at: number): boolean => {
      if (part.isReservationAt(at))
        return reserving !== undefined && hasEnded(toReservation(part.read(at)), reserving.cutoff);
      if (part.lastRowAt(at) > through) return false;

      const tombstone = part.read(at);
      if (isRemoval(tombstone)) return tombstone.lastRow <= timersThrough;
      return (
        this.#isDropped(tombstone) ||
        (reserving !== undefined && prunedSeriesOf(tombstone, reserving.pruned) !== undefined)
      );
    };
    const successorOf = (entry: Entry): Entry | undefined => {
      if (reserving === undefined || entry.isReservation) return undefined;

      const reservation = reservationIfPruned(entry, reserving.pruned);
      return reservation && !hasEnded(toReservation(reservation), reserving.cutoff) ? reservation : undefined;
    };

    for (const [number, existing] of this.#parts.entries()) {
      if (existing === undefined) continue;
      let writeAt = 0;
      while (writeAt < existing.length && !isDropped(existing, writeAt)) writeAt += entryBytes;
      if (writeAt === existing.length) continue;

      const part = this.#writablePart(number);
      for (let at = writeAt; at < part.length; at += entryBytes) {
        if (isDropped(part, at) && !this.#replace(part, at, successorOf)) continue;

        part.copy(part.view, at, writeAt);
        writeAt += entryBytes;
      }
      part.truncate(writeAt);
    }

    return deadCount - this.counts.dead;
  }

  /** Returns false if the entry has no successor, in which case the caller has to remove it. */
  #replace(part: Entries, at: number, successorOf: (entry: Entry) => Entry | undefined): boolean {
    const entry = part.read(at);
    const successor = successorOf(entry);
    this.#count(entry, -1);
    if (successor === undefined) return false;

    part.update(at, successor);
    this.#count(successor, 1);
    return true;
  }

  /** Counts the one-time jobs that completed with a success in the `SuccessRange` that has this row. */
  countCompletedAround(row: number): number {
    return this.#completedCounts.get(rangeNumberOf(row));
  }

  /** Returns every non-empty part, in order. */
  parts(): NumberedBytes[] {
    return this.#parts.flatMap((part, number): NumberedBytes[] =>
      part?.length ? [[number, part.sorted().bytes]] : [],
    );
  }

  /** The table mustn't change until the chunks have been read. */
  reservations(): ExportedReservations {
    return { key: [this.#key[0] as number, this.#key[1] as number], chunks: exportReservations(this.#parts) };
  }

  /**
   * Adds chunks from `reservations`, except for IDs that already have an entry. Returns false, and changes nothing, if
   * they're malformed, or the table already has another key.
   */
  importReservations(key: ExportedReservations["key"], bytes: Uint8Array): boolean {
    const hasOtherKey = this.#size > 0 && key.some((word, at) => word !== this.#key[at]);
    const entries = hasOtherKey ? undefined : parseReservations(bytes);
    if (entries === undefined) return false;

    if (entries.length > 0) this.#key.set(key);
    for (const { number, hash, entry } of entries) {
      const part = this.#writablePart(number);
      this.#hash.set(hash);
      if (part.find(this.#hash) < 0) this.#put(part, entry);
    }
    return true;
  }

  /** Returns and resets the changes since the last call. Later changes don't affect the result. */
  takeChanges(): TombstoneChanges {
    const groups = [...this.#changedGroups].sort((a, b) => a - b);
    this.#changedGroups.clear();
    for (const part of this.#parts) if (part !== undefined) part.isFrozen = true;
    return { groups, parts: [...this.#parts] };
  }

  /** Undoes `takeChanges` after a failed write. */
  returnChanges({ groups }: TombstoneChanges): void {
    for (const group of groups) this.#changedGroups.add(group);
  }

  /**
   * Starts filling an empty table, and returns a function to call with each group. The actual size comes from the
   * groups, not from `head`.
   */
  restore(head: TombstonesHeader): (...group: NumberedBytes) => void {
    const [key0, key1, jobsThrough, deadThrough, size, count, lastAtMs, usedThroughMs = 0, completedThrough] = head;
    this.usedThroughMs = usedThroughMs;
    this.droppedDead = { count, lastAtMs };
    this.#key.set([key0, key1]);
    this.#jobsThrough = jobsThrough;
    this.#deadThrough = deadThrough;
    this.#completedThrough = completedThrough ?? jobsThrough;

    if (size > 0) this.#parts = Array.from({ length: partCount });
    // Preallocate two standard deviations above the mean, which is enough for nearly every part.
    const capacity = Math.ceil(size / partCount + 2 * Math.sqrt(size / partCount)) * entryBytes;
    return (group, bytes) => this.#restoreGroup(group, bytes, capacity);
  }

  #restoreGroup(group: number, bytes: Uint8Array, capacity: number): void {
    const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
    const highRow = Math.floor((group * rowsPerGroup) / 2 ** 32);
    const countsByStateByte = new Uint32Array(256);
    const timerJobsByStateByte = new Uint32Array(256);

    for (let at = 0; at < bytes.length; at += entryBytes) {
      const number = view.getUint16(at + 12, true);
      this.#parts[number] ??= new Entries(noBytes, capacity);
      this.#parts[number].append(view, at, highRow);

      const stateByte = view.getUint8(at + 14);
      const lastRow = highRow * 2 ** 32 + view.getUint32(at + 8, true);
      if (marksReservation(stateByte)) this.reservationCounts.add(statusOf(stateByte), lastRow, 1);
      else if (view.getUint8(at + 15) === 0) {
        (timerJobsByStateByte[stateByte] as number) += 1;
        if (statusOf(stateByte) === Status.CANCELLED) this.#lastRemovalRow = Math.max(this.#lastRemovalRow, lastRow);
      } else {
        (countsByStateByte[stateByte] as number) += 1;
        this.#countCompleted(statusOf(stateByte), stateByte & 7, lastRow, 1);
      }
    }

    this.#size += bytes.length / entryBytes;
    for (const [stateByte, count] of countsByStateByte.entries()) {
      const timerJobCount = timerJobsByStateByte[stateByte] as number;
      if (count + timerJobCount === 0) continue;

      const state = finishedStateOf(statusOf(stateByte));
      this.counts[state] += count;
      this.timerJobCounts[state] += timerJobCount;
    }
  }

  /** Returns an ID's part number, and leaves the rest of its hash in `#hash`, as it would appear in an entry. */
  #partNumberOf(id: string): number {
    const hash = this.#hash;
    keyedHash(id, this.#key, hash);
    const number = (hash[1] as number) & taskHashMask;
    hash[1] = (hash[1] as number) >>> taskHashBits;
    return number;
  }

  /**
   * Returns a writable part. A checkpoint may still be writing the bytes it took, so the first change after that copies
   * them.
   */
  #writablePart(number: number): Entries {
    const existing = this.#parts[number];
    if (existing !== undefined && !existing.isFrozen) return existing;

    const bytes = existing?.bytes ?? noBytes;
    const part = new Entries(bytes, grownCapacity(bytes.length));
    part.isSorted = existing?.isSorted ?? true;
    if (this.#parts.length === 0) this.#parts = Array.from({ length: partCount });
    this.#parts[number] = part;
    return part;
  }

  #isDropped(tombstone: Tombstone): boolean {
    if (tombstone.lastRow > this.#completedThrough && tombstone.lastRow > this.#deadThrough) return false;
    if (isRemoval(tombstone)) return false;

    if (hasDeadRow(tombstone)) return tombstone.lastRow <= this.#deadThrough;
    return (
      tombstone.lastRow <= (stateOfTombstone(tombstone) === "completed" ? this.#completedThrough : this.#jobsThrough)
    );
  }

  #count(tombstone: Entry, delta: 1 | -1): void {
    this.#changedGroups.add(groupOf(tombstone.lastRow));
    this.#size += delta;
    if (tombstone.isReservation) {
      this.reservationCounts.add(tombstone.status, tombstone.lastRow, delta);
      return;
    }

    this.observer?.(tombstone, isRemoval(tombstone));
    const state = stateOfTombstone(tombstone);
    if (tombstone.rowCount === 0) {
      this.timerJobCounts[state] += delta;
      if (isRemoval(tombstone)) this.#lastRemovalRow = Math.max(this.#lastRemovalRow, tombstone.lastRow);
    } else {
      this.counts[state] += delta;
      if (state === "dead" || state === "missed") this.failedRevision += 1;
      this.#countCompleted(tombstone.status, tombstone.lastOutcome, tombstone.lastRow, delta);
    }
  }

  #countCompleted(status: number, lastOutcome: number, lastRow: number, delta: 1 | -1): void {
    if (status === completedStatus && lastOutcome === successCode && lastRow > 0)
      this.#completedCounts.add(rangeNumberOf(lastRow), delta);
  }
}

function hasDeadRow({ lastOutcome, status }: Tombstone): boolean {
  return lastOutcome === deadCode || status === Status.DEAD;
}

/** Returns what a tombstone leaves once its rows are gone, if anything. A cancelled job's ID was already free. */
function reservationFor(tombstone: Tombstone, finishedAtMs: number): Entry | undefined {
  const { status, lastOutcome, rowCount, taskHash, isIdDisposable } = tombstone;
  if (isIdDisposable || rowCount === 0 || status === Status.CANCELLED) return undefined;
  return { lastRow: roundUpFinish(finishedAtMs), status, lastOutcome, rowCount: 1, taskHash, isReservation: true };
}

function prunedSeriesOf(tombstone: Tombstone, { jobs, dead }: PrunedRows): PrunedSeries | undefined {
  const series = hasDeadRow(tombstone) ? dead : jobs;
  return isInRanges(series.ranges, tombstone.lastRow) ? series : undefined;
}

function reservationIfPruned(tombstone: Tombstone, pruned: PrunedRows): Entry | undefined {
  const series = prunedSeriesOf(tombstone, pruned);
  return series && reservationFor(tombstone, series.untilMs);
}

function toReservation({ lastRow, status, taskHash }: Entry): Reservation {
  return { finishedByMs: lastRow, status, taskHash };
}

/** A cancelled one-time item may have no rows either, but then it has no `lastRow`. */
function isRemoval({ rowCount, status, lastRow }: Tombstone): boolean {
  return rowCount === 0 && status === Status.CANCELLED && lastRow > 0;
}

function createCounts(): Record<FinishedState, number> {
  return { completed: 0, dead: 0, missed: 0, dismissed: 0, cancelled: 0 };
}

/**
 * Builds the groups that changed, including any that are now empty. Yields the number of bytes scanned after each part.
 */
export function* buildGroups({ groups, parts }: TombstoneChanges): Generator<number, NumberedBytes[]> {
  const entriesByGroup = new Map(groups.map((group) => [group, new Entries(noBytes, 0)]));
  const minRow = groups.reduce((a, b) => Math.min(a, b), Number.POSITIVE_INFINITY) * rowsPerGroup;

  for (const [number, part] of groups.length === 0 ? [] : parts.entries()) {
    if (part === undefined) continue;
    part.sorted();
    for (let at = 0; at < part.length; at += entryBytes) {
      const row = part.lastRowAt(at);
      if (row >= minRow) entriesByGroup.get(groupOf(row))?.append(part.view, at, number);
    }
    yield part.length;
  }

  return Array.from(entriesByGroup, ([group, { bytes }]) => [group, bytes]);
}

function groupOf(row: number): number {
  return Math.floor(row / rowsPerGroup);
}
