/**
 * The ids of one-shots that have ended and left the table of timers. An id stays here until history has dropped its last row, so it
 * protects from repeats for as long. Everything else about such a timer is in its rows.
 * A new timer with such an id, as after a cancellation, comes first. The old entry stays until that timer is forgotten, which saves each new job a search.
 *
 * An id is kept as its keyed hash of 64 bits, in 16 bytes. With 10 million ids here and as many new ones each month, a new id is taken for
 * an ended one once in 15,000 years. The first 12 bits of the hash choose one of the parts, which are sorted arrays:
 *
 *     0          4                               8            14                    15
 *     | hash: 32 | hash: 20, hash of the task: 12 | lastRow: 48 | status: 4, outcome: 4 | rows: 8 |      little-endian
 *
 * So equal logs give equal bytes, a snapshot has the parts as they are, and no change moves more than a part.
 */

import { keyedHash, stableHash } from "../hash.ts";
import { type EndState, endStateOf, outcomeCode } from "../outcome.ts";

/** What is known of a timer that was forgotten. */
export interface EndedId {
  /** The `n` of its newest row. */
  readonly lastRow: number;
  /** Its `Status`, and the `outcomeCode` of that row. */
  readonly status: number;
  readonly lastOutcome: number;
  /** How many rows it had; 255 stands for any greater number. */
  readonly rowCount: number;
  /** See `taskCheckOf`. */
  readonly taskCheck: number;
}

/** The values of `EndedIds` besides its parts: the key of the hash, the limits of `drop`, and the number of ids. */
export type EndedIdsHead = readonly [
  key0: number,
  key1: number,
  jobsThrough: number,
  deadThrough: number,
  size: number,
];

/** A part with its number. */
export type NumberedPart = readonly [number: number, bytes: Uint8Array];

/** The most rows that `EndedId.rowCount` counts. */
export const countedRowsMax = 255;

const entryBytes = 16;
const checkBits = 12;
const checkMask = (1 << checkBits) - 1;
const deadCode = outcomeCode("DEAD");

/** The state of an ended id, as users see it. */
export function stateOfEnded({ status, lastOutcome }: EndedId): EndState {
  return endStateOf(status, lastOutcome);
}

/** Ended ids by their hashes. Changed by `apply` alone. */
export class EndedIds {
  /** How many ids are in each state. */
  readonly counts: Record<EndState, number> = { completed: 0, dead: 0, missed: 0, cancelled: 0 };
  /** By their numbers; empty until the first id is added. */
  #parts: (Part | undefined)[] = [];
  /** The numbers of the parts that no checkpoint has taken since their last change. */
  #changed = new Set<number>();
  /** 0 and 0 until the first id is added. */
  readonly #key = new Uint32Array(2);
  readonly #hash = new Uint32Array(2);
  #jobsThrough = 0;
  #deadThrough = 0;
  #size = 0;

  get size(): number {
    return this.#size;
  }

  get head(): EndedIdsHead {
    return [this.#key[0] as number, this.#key[1] as number, this.#jobsThrough, this.#deadThrough, this.#size];
  }

  get(id: string): EndedId | undefined {
    if (this.#size === 0) return undefined;
    const part = this.#parts[this.#numberOf(id)];
    const at = part?.find(this.#hash) ?? -1;
    return at < 0 ? undefined : part?.read(at);
  }

  /**
   * Adds or replaces an id, unless its row was dropped already. An empty table takes its key from `secret`, so that a tenant cannot
   * choose ids with the hashes of others.
   */
  add(id: string, ended: EndedId, secret: string): void {
    if (this.#isDropped(ended)) {
      this.delete(id);
      return;
    }
    if (this.#size === 0) this.#key.set([stableHash(secret, 1), stableHash(secret, 2)]);
    const part = this.#toChange(this.#numberOf(id));
    const at = part.find(this.#hash);
    if (at >= 0) this.#count(part.read(at), -1);
    else part.insert(~at);
    part.write(at < 0 ? ~at : at, this.#hash, ended);
    this.#count(ended, 1);
  }

  delete(id: string): void {
    const ended = this.get(id);
    if (ended === undefined) return;
    const part = this.#toChange(this.#numberOf(id));
    part.remove(part.find(this.#hash));
    this.#count(ended, -1);
  }

  /** Whether `drop` with these limits would move one of them. */
  isBehind(jobsThrough: number, deadThrough: number): boolean {
    return jobsThrough > this.#jobsThrough || deadThrough > this.#deadThrough;
  }

  /** Removes the ids whose last row is at most `jobsThrough`, or for dead ones `deadThrough`. It looks at all ids. */
  drop(jobsThrough: number, deadThrough: number): void {
    this.#jobsThrough = Math.max(this.#jobsThrough, jobsThrough);
    this.#deadThrough = Math.max(this.#deadThrough, deadThrough);
    const through = Math.max(this.#jobsThrough, this.#deadThrough);
    const isDropped = (part: Part, at: number): boolean =>
      part.lastRowAt(at) <= through && this.#isDropped(part.read(at));
    for (const [number, present] of this.#parts.entries()) {
      if (present === undefined) continue;
      let kept = 0;
      while (kept < present.length && !isDropped(present, kept)) kept += entryBytes;
      if (kept === present.length) continue;
      const part = this.#toChange(number);
      for (let at = kept; at < part.length; at += entryBytes) {
        if (isDropped(part, at)) this.#count(part.read(at), -1);
        else {
          part.copy(at, kept);
          kept += entryBytes;
        }
      }
      part.cut(kept);
    }
  }

  /** All parts that have ids, by their numbers. */
  parts(): NumberedPart[] {
    return this.#parts.flatMap((part, number): NumberedPart[] => (part?.length ? [[number, part.bytes]] : []));
  }

  /** The parts that have changed since the last call, also empty ones. Later changes leave their bytes as they are. */
  takeChanges(): NumberedPart[] {
    const taken = [...this.#changed].map((number): NumberedPart => [number, (this.#parts[number] as Part).bytes]);
    this.#changed = new Set();
    return taken;
  }

  /** Gives back what `takeChanges` returned, after a failed write. */
  returnChanges(taken: readonly NumberedPart[]): void {
    for (const [number] of taken) this.#changed.add(number);
  }

  /** Restores the result of `head`, except the size, which follows from the parts. */
  restoreHead([key0, key1, jobsThrough, deadThrough]: EndedIdsHead): void {
    this.#key.set([key0, key1]);
    this.#jobsThrough = jobsThrough;
    this.#deadThrough = deadThrough;
  }

  /** Restores a copy of one of `parts`. */
  restorePart(number: number, bytes: Uint8Array): void {
    const part = new Part(bytes, bytes.length);
    this.#setPart(number, part);
    for (let at = 0; at < part.length; at += entryBytes) this.#count(part.read(at), 1);
  }

  #setPart(number: number, part: Part): void {
    if (this.#parts.length === 0) this.#parts = Array.from({ length: 1 << checkBits });
    this.#parts[number] = part;
  }

  /** The number of the part of an id. The rest of its hash is in `#hash` afterwards, as in an entry. */
  #numberOf(id: string): number {
    const hash = this.#hash;
    keyedHash(id, this.#key, hash);
    const number = (hash[1] as number) & checkMask;
    hash[1] = (hash[1] as number) >>> checkBits;
    return number;
  }

  /** A part that may be changed. A checkpoint may still be writing the bytes that it has taken, so the first change after it copies them. */
  #toChange(number: number): Part {
    const present = this.#parts[number];
    if (present !== undefined && this.#changed.has(number)) return present;
    const bytes = present?.bytes ?? new Uint8Array(0);
    const part = new Part(bytes, roomFor(bytes.length));
    this.#setPart(number, part);
    this.#changed.add(number);
    return part;
  }

  #isDropped(ended: EndedId): boolean {
    const isDead = ended.lastOutcome === deadCode || stateOfEnded(ended) === "dead";
    return ended.lastRow <= (isDead ? this.#deadThrough : this.#jobsThrough);
  }

  #count(ended: EndedId, by: 1 | -1): void {
    this.counts[stateOfEnded(ended)] += by;
    this.#size += by;
  }
}

/** The bytes for a part that grows: an eighth more. */
function roomFor(length: number): number {
  return length + (length >> 3) + 4 * entryBytes;
}

/** Entries in the order of their hashes. Positions count bytes. */
class Part {
  length: number;
  #bytes: Uint8Array;
  #view: DataView;

  /** Copies `bytes`. */
  constructor(bytes: Uint8Array, room: number) {
    this.length = bytes.length;
    this.#bytes = new Uint8Array(room);
    this.#bytes.set(bytes);
    this.#view = new DataView(this.#bytes.buffer, 0, room);
  }

  get bytes(): Uint8Array {
    return this.#bytes.subarray(0, this.length);
  }

  /** The position of a hash. If it is missing, the bitwise complement of the position at which it belongs. */
  find(hash: Uint32Array): number {
    // Hashes are spread evenly, so the search begins near the right entry.
    let at = Math.floor(((hash[0] as number) / 2 ** 32) * (this.length / entryBytes)) * entryBytes;
    while (at > 0 && this.#compare(at - entryBytes, hash) >= 0) at -= entryBytes;
    while (at < this.length && this.#compare(at, hash) < 0) at += entryBytes;
    return at < this.length && this.#compare(at, hash) === 0 ? at : ~at;
  }

  #compare(at: number, hash: Uint32Array): number {
    const view = this.#view;
    const first = view.getUint32(at, true) - (hash[0] as number);
    return first === 0 ? (view.getUint32(at + 4, true) >>> checkBits) - (hash[1] as number) : first;
  }

  lastRowAt(at: number): number {
    return this.#view.getUint32(at + 8, true) + this.#view.getUint16(at + 12, true) * 2 ** 32;
  }

  read(at: number): EndedId {
    const view = this.#view;
    const end = view.getUint8(at + 14);
    return {
      lastRow: this.lastRowAt(at),
      status: end >> 4,
      lastOutcome: end & 15,
      rowCount: view.getUint8(at + 15),
      taskCheck: view.getUint32(at + 4, true) & checkMask,
    };
  }

  write(at: number, hash: Uint32Array, { lastRow, status, lastOutcome, rowCount, taskCheck }: EndedId): void {
    const view = this.#view;
    view.setUint32(at, hash[0] as number, true);
    view.setUint32(at + 4, ((hash[1] as number) << checkBits) | taskCheck, true);
    view.setUint32(at + 8, lastRow, true);
    view.setUint16(at + 12, Math.floor(lastRow / 2 ** 32), true);
    view.setUint8(at + 14, (status << 4) | lastOutcome);
    view.setUint8(at + 15, Math.min(rowCount, countedRowsMax));
  }

  /** Makes room for an entry. */
  insert(at: number): void {
    if (this.length + entryBytes > this.#bytes.length) this.#fit();
    this.#bytes.copyWithin(at + entryBytes, at, this.length);
    this.length += entryBytes;
  }

  remove(at: number): void {
    this.#bytes.copyWithin(at, at + entryBytes, this.length);
    this.length -= entryBytes;
  }

  /** Copies one entry. For 16 bytes this is faster than `copyWithin`. */
  copy(from: number, to: number): void {
    const view = this.#view;
    for (let at = 0; at < entryBytes; at += 4) view.setInt32(to + at, view.getInt32(from + at, true), true);
  }

  /** Keeps only the first `length` bytes, and frees the memory if that is less than half of it. */
  cut(length: number): void {
    this.length = length;
    if (2 * roomFor(length) < this.#bytes.length) this.#fit();
  }

  #fit(): void {
    const fitted = new Part(this.bytes, roomFor(this.length));
    this.#bytes = fitted.#bytes;
    this.#view = fitted.#view;
  }
}
