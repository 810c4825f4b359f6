/**
 * The hash table behind `Tombstones`. It stores entries by ID, and knows nothing of the rules for them.
 *
 * An entry identifies its ID by a keyed 64-bit hash. With 10 million entries and as many new IDs each month, a false
 * match happens once in 15,000 years. Twelve bits of the hash select a *part*, which is sorted. Equal logs therefore
 * produce equal bytes, and no change moves more than one part.
 *
 * New entries land in every part, so snapshots instead store them in *groups* by place, and a checkpoint only has to
 * write the newest groups. Within a group, bytes 12 and 13 of an entry hold its part number.
 */

import { keyedHash, stableHash } from "../../../primitives/hash.ts";
import { exportReservations, parseReservations } from "./exported-reservations.ts";
import {
  type Entry,
  entryBytes,
  isAfterRowAt,
  placeAt,
  placeOf,
  taskHashBits,
  taskHashMask,
} from "./tombstone-entries.ts";
import { grownCapacity, Part, partCount } from "./tombstone-part.ts";

export type HashKey = readonly [number, number];

export interface NamedEntry {
  readonly id: string;
  readonly entry: Entry;
}

/** A part or group, with its number. */
export type NumberedBytes = readonly [number: number, bytes: Uint8Array];

/** The numbers of the groups that changed, and a point-in-time view of all parts. */
export interface TombstoneChanges {
  readonly groups: readonly number[];
  readonly parts: readonly (Part | undefined)[];
}

export interface TombstoneTableDeps {
  /** Called for each entry that comes or goes. */
  readonly onChange: (entry: Entry, delta: 1 | -1) => void;
  /** Called instead for each one that's loaded. */
  readonly onRestored: (view: DataView, at: number) => void;
  /** Returns what to store when `entry` replaces `stale`. */
  readonly merge: (stale: Entry, entry: Entry) => Entry;
}

const placesPerGroup = 4_096;
const noBytes = new Uint8Array(0);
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

export class TombstoneTable {
  readonly #deps: TombstoneTableDeps;
  /** Indexed by part number. Empty until the first entry is added. */
  #parts: (Part | undefined)[] = [];
  readonly #changedGroups = new Set<number>();
  /** All zeros until the first entry is added. */
  readonly #key = new Uint32Array(2);
  readonly #hash = new Uint32Array(2);
  #size = 0;

  constructor(deps: TombstoneTableDeps) {
    this.#deps = deps;
  }

  get size(): number {
    return this.#size;
  }

  get key(): HashKey {
    return [this.#key[0] as number, this.#key[1] as number];
  }

  get(id: string): Entry | undefined {
    if (this.#size === 0) return undefined;
    const part = this.#parts[this.#partNumberOf(id)];
    const at = part?.find(this.#hash) ?? -1;
    return at < 0 ? undefined : part?.read(at);
  }

  /** An empty table derives its hash key from `secret`, so that a tenant can't craft IDs that collide with another's. */
  add(entries: readonly NamedEntry[], secret: string): void {
    if (this.#size === 0 && entries.length > 0) this.#key.set([stableHash(secret, 1), stableHash(secret, 2)]);
    for (let from = 0; from < entries.length; from += batchSize) this.#addBatch(entries.slice(from, from + batchSize));
  }

  /** The ID must already have an entry. */
  replace(id: string, entry: Entry): void {
    this.#put(this.#writablePart(this.#partNumberOf(id)), entry);
  }

  delete(id: string): void {
    const entry = this.get(id);
    if (entry === undefined) return;

    const part = this.#writablePart(this.#partNumberOf(id));
    part.remove(part.find(this.#hash));
    this.#noteChange(entry, -1);
  }

  /**
   * Replaces each entry with its successor, which may be itself, or deletes it if it has none. Skips those that are about
   * a row after `throughRow`.
   */
  sweep(throughRow: number, successorOf: (entry: Entry) => Entry | undefined): void {
    for (const [number, existing] of this.#parts.entries()) {
      if (existing === undefined) continue;

      let part = existing;
      let writeAt = 0;
      for (let at = 0; at < part.length; at += entryBytes) {
        const entry = isAfterRowAt(part.view, at, throughRow) ? undefined : part.read(at);
        const successor = entry && successorOf(entry);
        if (entry !== undefined && successor !== entry) {
          part = this.#writablePart(number);
          this.#noteChange(entry, -1);
          if (successor === undefined) continue;

          part.update(at, successor);
          this.#noteChange(successor, 1);
        }

        if (writeAt < at) part.copy(part.view, at, writeAt);
        writeAt += entryBytes;
      }
      if (writeAt < part.length) part.truncate(writeAt);
    }
  }

  /** Returns every non-empty part, in order. */
  parts(): NumberedBytes[] {
    return this.#parts.flatMap((part, number): NumberedBytes[] =>
      part?.length ? [[number, part.sorted().bytes]] : [],
    );
  }

  exportReservations(): Iterable<Uint8Array> {
    return exportReservations(this.#parts);
  }

  /** See `Tombstones.importReservations`. */
  importReservations(key: HashKey, bytes: Uint8Array): boolean {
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

  takeChanges(): TombstoneChanges {
    const groups = [...this.#changedGroups].sort((a, b) => a - b);
    this.#changedGroups.clear();
    for (const part of this.#parts) if (part !== undefined) part.isFrozen = true;
    return { groups, parts: [...this.#parts] };
  }

  returnChanges({ groups }: TombstoneChanges): void {
    for (const group of groups) this.#changedGroups.add(group);
  }

  /** Starts filling an empty table with about `size` entries, and returns a function to call with each group. */
  restore(key: HashKey, size: number): (...group: NumberedBytes) => void {
    this.#key.set(key);
    if (size > 0) this.#parts = Array.from({ length: partCount });

    // Preallocate two standard deviations above the mean, which is enough for nearly every part.
    const capacity = Math.ceil(size / partCount + 2 * Math.sqrt(size / partCount)) * entryBytes;
    return (group, bytes) => this.#restoreGroup(group, bytes, capacity);
  }

  #restoreGroup(group: number, bytes: Uint8Array, capacity: number): void {
    const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
    const highPlace = Math.floor((group * placesPerGroup) / 2 ** 32);

    for (let at = 0; at < bytes.length; at += entryBytes) {
      const number = view.getUint16(at + 12, true);
      const part = this.#parts[number] ?? new Part(noBytes, capacity);
      this.#parts[number] = part;
      part.append(view, at, highPlace);
      this.#deps.onRestored(part.view, part.length - entryBytes);
    }
    this.#size += bytes.length / entryBytes;
  }

  /** Cache misses dominate here, so a read-only pass first lets the CPU overlap them. */
  #addBatch(batch: readonly NamedEntry[]): void {
    const hash = this.#hash;
    for (let i = 0; i < batch.length; i++) {
      scratch.numbers[i] = this.#partNumberOf((batch[i] as NamedEntry).id);
      scratch.firstWords[i] = hash[0] as number;
      scratch.secondWords[i] = hash[1] as number;
    }

    for (let i = 0; i < batch.length; i++) {
      scratch.fetched[i] = this.#parts[scratch.numbers[i] as number]?.prefetch(scratch.firstWords[i] as number) ?? 0;
    }

    for (let i = 0; i < batch.length; i++) {
      hash[0] = scratch.firstWords[i] as number;
      hash[1] = scratch.secondWords[i] as number;
      this.#put(this.#writablePart(scratch.numbers[i] as number), (batch[i] as NamedEntry).entry);
    }
  }

  /** Stores an entry under `#hash`. */
  #put(part: Part, entry: Entry): void {
    const at = part.find(this.#hash);
    if (at < 0) {
      part.insert(~at, this.#hash, entry);
      this.#noteChange(entry, 1);
      return;
    }

    const stale = part.read(at);
    const merged = this.#deps.merge(stale, entry);
    part.update(at, merged);
    this.#noteChange(stale, -1);
    this.#noteChange(merged, 1);
  }

  #noteChange(entry: Entry, delta: 1 | -1): void {
    this.#changedGroups.add(groupOf(placeOf(entry)));
    this.#size += delta;
    this.#deps.onChange(entry, delta);
  }

  /** Returns an ID's part number, and leaves the rest of its hash in `#hash`, as it would appear in an entry. */
  #partNumberOf(id: string): number {
    const hash = this.#hash;
    keyedHash(id, this.#key, hash);
    const number = (hash[1] as number) & taskHashMask;
    hash[1] = (hash[1] as number) >>> taskHashBits;
    return number;
  }

  /** A checkpoint may still be writing the bytes it took, so the first change after that copies them. */
  #writablePart(number: number): Part {
    const existing = this.#parts[number];
    if (existing !== undefined && !existing.isFrozen) return existing;

    const bytes = existing?.bytes ?? noBytes;
    const part = new Part(bytes, grownCapacity(bytes.length));
    part.isSorted = existing?.isSorted ?? true;
    if (this.#parts.length === 0) this.#parts = Array.from({ length: partCount });
    this.#parts[number] = part;
    return part;
  }
}

/**
 * Builds the groups that changed, including any that are now empty. Yields the number of bytes scanned after each part.
 */
export function* buildGroups({ groups, parts }: TombstoneChanges): Generator<number, NumberedBytes[]> {
  const entriesByGroup = new Map(groups.map((group) => [group, new Part(noBytes, 0)]));
  const minPlace = groups.reduce((a, b) => Math.min(a, b), Number.POSITIVE_INFINITY) * placesPerGroup;

  for (const [number, part] of groups.length === 0 ? [] : parts.entries()) {
    if (part === undefined) continue;
    part.sorted();
    for (let at = 0; at < part.length; at += entryBytes) {
      const place = placeAt(part.view, at);
      if (place >= minPlace) entriesByGroup.get(groupOf(place))?.append(part.view, at, number);
    }
    yield part.length;
  }

  return Array.from(entriesByGroup, ([group, { bytes }]) => [group, bytes]);
}

function groupOf(place: number): number {
  return Math.floor(place / placesPerGroup);
}
