/**
 * Tombstones for one-time timers that have finished and been evicted from the timer table. A tombstone keeps the ID
 * reserved until the history prunes the timer's last row. Everything else about the timer is in its history rows.
 *
 * A recurring timer's dead job has a tombstone too, which records whether it has been dismissed. Its `rowCount` is 0,
 * because its rows belong to the timer, and only `ofTimerJob` returns it.
 *
 * History rows are immutable, so a *removal* hides those of a recurring timer's job, through its `lastRow`. It's a
 * cancelled tombstone with a `rowCount` of 0, which only `isRemoved` reads, and it lasts until the rows are pruned.
 *
 * A live timer with the same ID, such as one re-created after a cancellation, takes precedence. The stale tombstone
 * stays until that timer is evicted, which saves a lookup for every new job.
 *
 * A tombstone takes 16 bytes and identifies its ID by a keyed 64-bit hash. With 10 million tombstones and as many new
 * IDs each month, a false match happens once in 15,000 years. Twelve bits of the hash select a *part*, which is a
 * sorted array of little-endian entries:
 *
 *     0          4                                8             14                                   15
 *     | hash: 32 | hash: 20, hash of the task: 12 | lastRow: 48 | status: 4, outcome: 4              | rows: 8 |
 *
 * Equal logs therefore produce equal bytes, and no change moves more than one part.
 *
 * New tombstones land in every part, so snapshots instead store the entries in *groups* by last row, and a checkpoint
 * only has to write the newest groups. Within a group, bytes 12 and 13 of an entry hold its part number.
 */

import { keyedHash, stableHash } from "../../../primitives/hash.ts";
import { type FinishedState, finishedStateOf, outcomeCode, Status } from "../../model/runs/outcome.ts";

/** What's retained about an evicted timer. */
export interface Tombstone {
  /** The sequence number of its newest history row. */
  readonly lastRow: number;
  /** Its `Status`, and the `outcomeCode` of that row. */
  readonly status: number;
  readonly lastOutcome: number;
  /** How many history rows it had, capped at 255. */
  readonly rowCount: number;
  /** See `taskHashOf`. */
  readonly taskHash: number;
}

export interface NamedTombstone extends Tombstone {
  readonly id: string;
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

/** The cap on a tombstone's `rowCount`. */
export const maxCountedRows = 255;

/** The size of an encoded tombstone. */
export const entryBytes = 16;
const cacheLineBytes = 64;
/** Up to this size, a loop moves entries faster than `copyWithin`. */
const maxMovedBytes = 24 * entryBytes;
const taskHashBits = 12;
const partCount = 1 << taskHashBits;
const rowsPerGroup = 4_096;
const taskHashMask = (1 << taskHashBits) - 1;
const noBytes = new Uint8Array(0);
const deadCode = outcomeCode("DEAD");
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

/** Returns the user-facing state of an evicted timer. */
export function stateOfTombstone({ status }: Tombstone): FinishedState {
  return finishedStateOf(status);
}

/** Tombstones, keyed by the hash of their ID. Only `apply` modifies this. */
export class Tombstones {
  /** How many evicted timers are in each state, and how many of the recurring timers' jobs. */
  readonly counts = createCounts();
  readonly timerJobCounts = createCounts();
  droppedDead: DroppedDeadJobs = { count: 0, lastAtMs: 0 };
  /**
   * The latest due time that was used by a run, but that its timer no longer records. Unlike a tombstone, this never
   * expires.
   */
  usedThroughMs = 0;
  /**
   * Increases whenever a dead or missed job's tombstone is added or removed. It's for invalidating caches, so it isn't
   * stored.
   */
  failedRevision = 0;
  /** Likewise, whenever a timer's job stops being dead. A cache can find the new ones in the newest rows. */
  timerJobRevision = 0;
  /** How many removed jobs may have had a dead run. It isn't stored, and only invalidates cached counts. */
  removedFailureCount = 0;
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
    return tombstone?.rowCount === 0 ? undefined : tombstone;
  }

  ofTimerJob(id: string): Tombstone | undefined {
    const tombstone = this.#find(id);
    return tombstone?.rowCount === 0 && !isRemoval(tombstone) ? tombstone : undefined;
  }

  get removalCount(): number {
    return this.timerJobCounts.cancelled;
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

  #find(id: string): Tombstone | undefined {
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
        this.delete(tombstone.id);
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

  #put(part: Entries, tombstone: Tombstone): void {
    const at = part.find(this.#hash);
    if (at < 0) {
      part.insert(~at);
      part.write(~at, this.#hash, tombstone);
    } else {
      const stale = part.read(at);
      this.#count(stale, -1);
      part.write(at, this.#hash, { ...tombstone, rowCount: tombstone.rowCount + stale.rowCount });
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

  /** Whether calling `drop` with these values would advance either watermark. */
  isBehind(jobsThrough: number, deadThrough: number, completedThrough = 0): boolean {
    return (
      jobsThrough > this.#jobsThrough || deadThrough > this.#deadThrough || completedThrough > this.#completedThrough
    );
  }

  /**
   * Removes the tombstones whose last row is at or below `jobsThrough`, or `deadThrough` if it's a dead run, or
   * `completedThrough` if it's a success, or `timersThrough` if it's a removal. Scans the whole table.
   * Returns how many of them were dead jobs.
   */
  drop(jobsThrough: number, deadThrough: number, completedThrough = 0, timersThrough = 0): number {
    const deadCount = this.counts.dead;
    this.#jobsThrough = Math.max(this.#jobsThrough, jobsThrough);
    this.#deadThrough = Math.max(this.#deadThrough, deadThrough);
    this.#completedThrough = Math.max(this.#completedThrough, completedThrough, jobsThrough);

    const through = Math.max(this.#completedThrough, this.#deadThrough, timersThrough);
    const isDropped = (part: Entries, at: number): boolean => {
      if (part.lastRowAt(at) > through) return false;

      const tombstone = part.read(at);
      return isRemoval(tombstone) ? tombstone.lastRow <= timersThrough : this.#isDropped(tombstone);
    };

    for (const [number, existing] of this.#parts.entries()) {
      if (existing === undefined) continue;
      let writeAt = 0;
      while (writeAt < existing.length && !isDropped(existing, writeAt)) writeAt += entryBytes;
      if (writeAt === existing.length) continue;

      const part = this.#writablePart(number);
      for (let at = writeAt; at < part.length; at += entryBytes) {
        if (isDropped(part, at)) this.#count(part.read(at), -1);
        else {
          part.copy(part.view, at, writeAt);
          writeAt += entryBytes;
        }
      }
      part.truncate(writeAt);
    }

    return deadCount - this.counts.dead;
  }

  /** Returns every non-empty part, in order. */
  parts(): NumberedBytes[] {
    return this.#parts.flatMap((part, number): NumberedBytes[] =>
      part?.length ? [[number, part.sorted().bytes]] : [],
    );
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
   * Fills an empty table. `visitGroups` must call its argument with each group. The actual size comes from the groups,
   * not from `head`.
   */
  restore(head: TombstonesHeader, visitGroups: (take: (...group: NumberedBytes) => void) => void): void {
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
    const countsByStateByte = new Uint32Array(256);
    const timerJobsByStateByte = new Uint32Array(256);

    visitGroups((group, bytes) => {
      const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
      const highRow = Math.floor((group * rowsPerGroup) / 2 ** 32);
      for (let at = 0; at < bytes.length; at += entryBytes) {
        const number = view.getUint16(at + 12, true);
        this.#parts[number] ??= new Entries(noBytes, capacity);
        this.#parts[number].append(view, at, highRow);
        const counts = view.getUint8(at + 15) === 0 ? timerJobsByStateByte : countsByStateByte;
        (counts[view.getUint8(at + 14)] as number) += 1;
      }
    });

    for (const [stateByte, count] of countsByStateByte.entries()) {
      const timerJobCount = timerJobsByStateByte[stateByte] as number;
      if (count + timerJobCount === 0) continue;

      const state = finishedStateOf(statusOf(stateByte));
      this.counts[state] += count;
      this.timerJobCounts[state] += timerJobCount;
      this.#size += count + timerJobCount;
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

    const state = stateOfTombstone(tombstone);
    if (tombstone.lastOutcome === deadCode || state === "dead") return tombstone.lastRow <= this.#deadThrough;
    return tombstone.lastRow <= (state === "completed" ? this.#completedThrough : this.#jobsThrough);
  }

  #count(tombstone: Tombstone, delta: 1 | -1): void {
    this.#changedGroups.add(groupOf(tombstone.lastRow));
    this.#size += delta;

    const state = stateOfTombstone(tombstone);
    if (tombstone.rowCount === 0) {
      this.timerJobCounts[state] += delta;
      if (state === "dead" && delta < 0) this.timerJobRevision += 1;
    } else {
      this.counts[state] += delta;
      if (state === "dead" || state === "missed") this.failedRevision += 1;
    }
  }
}

/** A cancelled one-time timer may have no rows either, but then it has no `lastRow`. */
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

function statusOf(stateByte: number): number {
  return stateByte >> 4;
}

function groupOf(row: number): number {
  return Math.floor(row / rowsPerGroup);
}

/** Returns the next capacity for a part: an eighth more, but at least 24 more entries, since allocation is slow. */
function grownCapacity(length: number): number {
  return length + Math.max(length >> 3, 24 * entryBytes);
}

/** A part or group. Positions are byte offsets. */
class Entries {
  length: number;
  /** Restored parts are sorted lazily, since sorting would otherwise dominate startup time. */
  isSorted = true;
  /** Whether a checkpoint holds a reference to it, in which case it must not change. */
  isFrozen = false;
  #bytes: Uint8Array;
  #view: DataView;

  /** Copies `bytes`. */
  constructor(bytes: Uint8Array, capacity: number) {
    this.length = bytes.length;
    this.#bytes = new Uint8Array(capacity);
    this.#bytes.set(bytes);
    this.#view = new DataView(this.#bytes.buffer, 0, capacity);
  }

  get bytes(): Uint8Array {
    return this.#bytes.subarray(0, this.length);
  }

  get view(): DataView {
    return this.#view;
  }

  /** Estimates the index of a hash from its first word. Hashes are uniformly distributed. */
  #estimateIndex(word: number): number {
    return Math.floor((word / 2 ** 32) * (this.length / entryBytes));
  }

  /** Prefetches the bytes around a hash's expected position into the CPU cache. */
  prefetch(word: number): number {
    if (this.length === 0) return 0;
    const at = this.#estimateIndex(word) * entryBytes;
    const view = this.#view;
    const before = Math.max(0, at - cacheLineBytes);
    const after = Math.min(this.length - 1, at + cacheLineBytes);
    return view.getUint8(before) ^ view.getUint8(at) ^ view.getUint8(after) ^ view.getUint8(this.length - 1);
  }

  /** Returns a hash's position, or the bitwise complement of its insertion point if it's missing. */
  find(hash: Uint32Array): number {
    this.sorted();
    let at = this.#estimateIndex(hash[0] as number) * entryBytes;
    while (at > 0 && this.#compare(at - entryBytes, hash) >= 0) at -= entryBytes;
    while (at < this.length && this.#compare(at, hash) < 0) at += entryBytes;
    return at < this.length && this.#compare(at, hash) === 0 ? at : ~at;
  }

  #compare(at: number, hash: Uint32Array): number {
    const view = this.#view;
    const first = view.getUint32(at, true) - (hash[0] as number);
    return first === 0 ? (view.getUint32(at + 4, true) >>> taskHashBits) - (hash[1] as number) : first;
  }

  lastRowAt(at: number): number {
    return this.#view.getUint32(at + 8, true) + this.#view.getUint16(at + 12, true) * 2 ** 32;
  }

  read(at: number): Tombstone {
    const view = this.#view;
    const stateByte = view.getUint8(at + 14);
    return {
      lastRow: this.lastRowAt(at),
      status: statusOf(stateByte),
      lastOutcome: stateByte & 15,
      rowCount: view.getUint8(at + 15),
      taskHash: view.getUint32(at + 4, true) & taskHashMask,
    };
  }

  write(at: number, hash: Uint32Array, tombstone: Tombstone): void {
    const { lastRow, status, lastOutcome, rowCount, taskHash } = tombstone;
    const view = this.#view;
    view.setUint32(at, hash[0] as number, true);
    view.setUint32(at + 4, ((hash[1] as number) << taskHashBits) | taskHash, true);
    view.setUint32(at + 8, lastRow, true);
    view.setUint16(at + 12, Math.floor(lastRow / 2 ** 32), true);
    view.setUint8(at + 14, (status << 4) | lastOutcome);
    view.setUint8(at + 15, Math.min(rowCount, maxCountedRows));
  }

  /** Makes room for an entry. */
  insert(at: number): void {
    if (this.length + entryBytes > this.#bytes.length) this.#resize(grownCapacity(this.length));
    const view = this.#view;
    if (this.length - at > maxMovedBytes) this.#bytes.copyWithin(at + entryBytes, at, this.length);
    else {
      for (let from = this.length - 4; from >= at; from -= 4) {
        view.setInt32(from + entryBytes, view.getInt32(from, true), true);
      }
    }
    this.length += entryBytes;
  }

  remove(at: number): void {
    this.#bytes.copyWithin(at, at + entryBytes, this.length);
    this.length -= entryBytes;
  }

  /** Copies one entry. For 16 bytes this is faster than `copyWithin`. */
  copy(source: DataView, from: number, to: number): void {
    const view = this.#view;
    for (let at = 0; at < entryBytes; at += 4) view.setInt32(to + at, source.getInt32(from + at, true), true);
  }

  /** Appends an entry, overwriting its bytes 12 and 13 with `value`. */
  append(source: DataView, from: number, value: number): void {
    const at = this.length;
    if (at + entryBytes > this.#bytes.length) this.#resize(grownCapacity(this.length));
    this.copy(source, from, at);
    this.#view.setUint16(at + 12, value, true);
    this.length += entryBytes;
    this.isSorted = false;
  }

  sorted(): this {
    if (!this.isSorted) this.#sort();
    this.isSorted = true;
    return this;
  }

  /** Sorts by hash, using a counting sort on the estimated index and an insertion sort to break ties. */
  #sort(): void {
    const source = new DataView(this.bytes.slice().buffer, 0, this.length);
    const ends = new Uint32Array(this.length / entryBytes + 1);
    for (let at = 0; at < this.length; at += entryBytes) {
      (ends[this.#estimateIndex(source.getUint32(at, true)) + 1] as number) += entryBytes;
    }
    for (let bucket = 1; bucket < ends.length; bucket++) (ends[bucket] as number) += ends[bucket - 1] as number;

    // Zeroed entries sort before every hash.
    this.#bytes.fill(0);
    const hash = new Uint32Array(2);
    for (let at = 0; at < this.length; at += entryBytes) {
      hash[0] = source.getUint32(at, true);
      hash[1] = source.getUint32(at + 4, true) >>> taskHashBits;
      const bucket = this.#estimateIndex(hash[0]);
      let to = ends[bucket] as number;
      ends[bucket] = to + entryBytes;
      for (; to > 0 && this.#compare(to - entryBytes, hash) > 0; to -= entryBytes) {
        this.copy(this.#view, to - entryBytes, to);
      }
      this.copy(source, at, to);
    }
  }

  /** Truncates to `length` bytes, and shrinks the buffer if less than half of it is still in use. */
  truncate(length: number): void {
    this.length = length;
    if (2 * length < this.#bytes.length) this.#resize(length);
  }

  #resize(capacity: number): void {
    const resized = new Entries(this.bytes, capacity);
    this.#bytes = resized.#bytes;
    this.#view = resized.#view;
  }
}
