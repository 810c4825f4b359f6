/**
 * Extracts the tenant and prefix from raw ID bytes. Decoding them to strings would make a scan of a million items
 * three times slower.
 *
 * A prefix ends at a name's first colon or slash. Failing that, it ends just before the first digit, provided one of
 * `-_.#` precedes it: the prefix of `report-17` is `report-`.
 */

import type { GroupKey } from "../../contract/results/dashboard-views.ts";
import { lookupId, maxTimerIdBytes, type Tenant, tenantSeparator } from "../../core/model/ids.ts";
import type { IdTable } from "../../core/state/items/id-table.ts";
import { writeUtf8 } from "../../primitives/bytes.ts";

/** A prefix and the number of items that have it. */
export interface Prefix {
  /** Starts at 1. */
  readonly number: number;
  readonly text: string;
  readonly bytes: Uint8Array;
  count: number;
  timerGroup: GroupKey | undefined;
}

const maxPrefixes = 10_000;
const [colon, slash, zero, nine] = Buffer.from(":/09") as unknown as [number, number, number, number];
const joiners = [...Buffer.from("-_.#")];
const separator = Buffer.from(tenantSeparator);

/** Counts one tenant's ID prefixes. Load an ID with `load`, then call `count` or `lookup`. */
export class PrefixIndex {
  /** Ordered by `number`. */
  readonly all: Prefix[] = [];
  readonly #tenantPrefix: Uint8Array;
  readonly #bytes = Buffer.alloc(maxTimerIdBytes);
  readonly #view = new DataView(this.#bytes.buffer, this.#bytes.byteOffset, maxTimerIdBytes);
  /** On a hash collision, only the first prefix is counted. */
  readonly #byHash = new Map<number, Prefix>();
  /** The end offset (0 if none) and hash of the current ID's prefix. */
  #end = 0;
  #hash = 0;

  constructor(tenant: Tenant) {
    this.#tenantPrefix = Buffer.from(lookupId(tenant, "") as string);
  }

  /** Loads an item's ID, and returns whether it belongs to this tenant. */
  load(ids: IdTable, itemIndex: number): boolean {
    return this.#scan(ids.copyInto(itemIndex, this.#view, 0));
  }

  /** Loads a tenant-scoped ID from a string. */
  loadString(id: string): void {
    this.#scan(writeUtf8(id, this.#view, 0));
  }

  /** Returns the current ID's prefix, if it has been counted before. */
  lookup(): Prefix | undefined {
    const from = this.#tenantPrefix.length;
    const prefix = this.#end === 0 ? undefined : this.#byHash.get(this.#hash);
    return prefix?.bytes.length === this.#end - from && this.#matchesAt(from, prefix.bytes) ? prefix : undefined;
  }

  /** Counts the current ID's prefix. Returns the prefix's number, or 0 if there is none. */
  count(): number {
    const prefix = this.lookup() ?? this.#add();
    if (prefix !== undefined) prefix.count += 1;
    return prefix?.number ?? 0;
  }

  #add(): Prefix | undefined {
    if (this.#end === 0 || this.all.length >= maxPrefixes || this.#byHash.has(this.#hash)) return undefined;

    const bytes = Buffer.from(this.#bytes.subarray(this.#tenantPrefix.length, this.#end));
    const prefix = { number: this.all.length + 1, text: bytes.toString(), bytes, count: 0, timerGroup: undefined };
    this.#byHash.set(this.#hash, prefix);
    this.all.push(prefix);
    return prefix;
  }

  #scan(length: number): boolean {
    const bytes = this.#bytes;
    const from = this.#tenantPrefix.length;
    this.#end = 0;
    if (length <= from || !this.#matchesAt(0, this.#tenantPrefix)) return false;

    let delimiterEnd = 0;
    let digitAt = 0;
    for (let at = length - 1; at >= from; at--) {
      const byte = bytes[at] as number;
      if (byte <= colon) {
        if (byte === colon || byte === slash) delimiterEnd = at + 1;
        else if (byte >= zero && byte <= nine) digitAt = at;
      } else if (byte === separator[0] && at + separator.length <= length && this.#matchesAt(at, separator))
        return false;
    }

    const isJoined = delimiterEnd === 0 && digitAt > from + 1 && joiners.includes(bytes[digitAt - 1] as number);
    this.#end = isJoined ? digitAt : delimiterEnd;
    let hash = 0;
    for (let at = from; at < this.#end; at++) hash = Math.imul(hash ^ (bytes[at] as number), 0x01000193);
    // Maps are faster with small-integer keys.
    this.#hash = hash >> 2;
    return true;
  }

  #matchesAt(at: number, part: Uint8Array): boolean {
    for (let i = 0; i < part.length; i++) if (this.#bytes[at + i] !== part[i]) return false;
    return true;
  }
}
