/**
 * The bytes behind `Tombstones`. A part is a sorted array of little-endian entries:
 *
 *     0          4                                8             14                                   15
 *     | hash: 32 | hash: 20, hash of the task: 12 | lastRow: 48 | status: 4, outcome: 4              | rows: 8 |
 *
 * The top bit of the status is `isReservation`, and that of the outcome is `isIdDisposable`.
 */

/** What's retained about an evicted item. */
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
  /** Whether no caller will repeat its ID, which then needs no reservation. */
  readonly isIdDisposable?: boolean;
}

/** A reservation is stored as a tombstone, with its `finishedByMs` as the `lastRow`. */
export interface Entry extends Tombstone {
  readonly isReservation?: boolean;
}

/** The cap on a tombstone's `rowCount`. */
export const maxCountedRows = 255;
/** The size of an encoded tombstone. */
export const entryBytes = 16;
export const taskHashBits = 12;
export const taskHashMask = (1 << taskHashBits) - 1;
/** Twelve bits of an ID's hash select its part, which leaves room in the entry for its task's. */
export const partCount = 1 << taskHashBits;

const cacheLineBytes = 64;
/** Up to this size, a loop moves entries faster than `copyWithin`. */
const maxMovedBytes = 24 * entryBytes;
const reservationBit = 0x80;
const disposableBit = 0x08;

/** These take an entry's byte 14. */
export function statusOf(stateByte: number): number {
  return (stateByte >> 4) & 7;
}

export function marksReservation(stateByte: number): boolean {
  return (stateByte & reservationBit) !== 0;
}

/** Returns the next capacity for a part: an eighth more, but at least 24 more entries, since allocation is slow. */
export function grownCapacity(length: number): number {
  return length + Math.max(length >> 3, 24 * entryBytes);
}

/** A part or group. Positions are byte offsets. */
export class Entries {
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

  isReservationAt(at: number): boolean {
    return marksReservation(this.#view.getUint8(at + 14));
  }

  read(at: number): Entry {
    const view = this.#view;
    const stateByte = view.getUint8(at + 14);
    const entry: { -readonly [Name in keyof Entry]: Entry[Name] } = {
      lastRow: this.lastRowAt(at),
      status: statusOf(stateByte),
      lastOutcome: stateByte & 7,
      rowCount: view.getUint8(at + 15),
      taskHash: view.getUint32(at + 4, true) & taskHashMask,
    };
    if ((stateByte & disposableBit) !== 0) entry.isIdDisposable = true;
    if (marksReservation(stateByte)) entry.isReservation = true;
    return entry;
  }

  write(at: number, hash: Uint32Array, entry: Entry): void {
    const view = this.#view;
    view.setUint32(at, hash[0] as number, true);
    view.setUint32(at + 4, ((hash[1] as number) << taskHashBits) | entry.taskHash, true);
    this.update(at, entry);
  }

  /** Replaces all of an entry but its hashes. */
  update(at: number, { lastRow, status, lastOutcome, rowCount, isIdDisposable, isReservation }: Entry): void {
    const view = this.#view;
    const flags = (isIdDisposable ? disposableBit : 0) | (isReservation ? reservationBit : 0);
    view.setUint32(at + 8, lastRow, true);
    view.setUint16(at + 12, Math.floor(lastRow / 2 ** 32), true);
    view.setUint8(at + 14, (status << 4) | lastOutcome | flags);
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
