/**
 * Finds the tenant and the prefix of ids by their bytes. A walk over a million timers would take three times as long with strings.
 *
 * A prefix ends with the first colon or slash of a name. Without one, it ends before the first digit, if one of `-_.#` stands there:
 * `report-` of `report-17`.
 */

import { lookupId, type Tenant, tenantSeparator } from "../../core/model/ids.ts";
import type { IdTable } from "../../core/state/id-table.ts";
import { writeUtf8 } from "../../primitives/bytes.ts";
import type { Subject } from "./responses.ts";

/** A prefix that was counted. */
export interface Prefix {
  /** From 1 on. */
  readonly number: number;
  readonly text: string;
  readonly bytes: Uint8Array;
  count: number;
  subject: Subject | undefined;
}

const prefixesMax = 10_000;
const idBytesMax = 256;
const [colon, slash, zero, nine] = Buffer.from(":/09") as unknown as [number, number, number, number];
const joiners = [...Buffer.from("-_.#")];
const separator = Buffer.from(tenantSeparator);

/** The prefixes of one tenant. `read` an id, then `count` its prefix, or ask what was `found`. */
export class Prefixes {
  /** In the order of their numbers. */
  readonly all: Prefix[] = [];
  readonly #head: Uint8Array;
  readonly #bytes = Buffer.alloc(idBytesMax);
  readonly #view = new DataView(this.#bytes.buffer, this.#bytes.byteOffset, idBytesMax);
  /** Of two prefixes with the same hash, only the first is counted. */
  readonly #byHash = new Map<number, Prefix>();
  /** The end of the prefix that was read last, or 0, and its hash. */
  #end = 0;
  #hash = 0;

  constructor(tenant: Tenant) {
    this.#head = Buffer.from(lookupId(tenant, "") as string);
  }

  /** Reads the id in a slot. Returns whether it is of this tenant. */
  read(ids: IdTable, slot: number): boolean {
    return this.#scan(ids.copyInto(slot, this.#view, 0));
  }

  /** Reads an id of the log. */
  readText(id: string): void {
    this.#scan(writeUtf8(id, this.#view, 0));
  }

  /** The prefix of the id that was read, if it was counted. */
  found(): Prefix | undefined {
    const from = this.#head.length;
    const prefix = this.#end === 0 ? undefined : this.#byHash.get(this.#hash);
    return prefix?.bytes.length === this.#end - from && this.#hasAt(from, prefix.bytes) ? prefix : undefined;
  }

  /** Counts the prefix of the id that was read. Returns its number, or 0 if it has none. */
  count(): number {
    const prefix = this.found() ?? this.#add();
    if (prefix !== undefined) prefix.count += 1;
    return prefix?.number ?? 0;
  }

  #add(): Prefix | undefined {
    if (this.#end === 0 || this.all.length >= prefixesMax || this.#byHash.has(this.#hash)) return undefined;
    const bytes = Buffer.from(this.#bytes.subarray(this.#head.length, this.#end));
    const prefix = { number: this.all.length + 1, text: bytes.toString(), bytes, count: 0, subject: undefined };
    this.#byHash.set(this.#hash, prefix);
    this.all.push(prefix);
    return prefix;
  }

  #scan(length: number): boolean {
    const bytes = this.#bytes;
    const from = this.#head.length;
    this.#end = 0;
    if (length <= from || !this.#hasAt(0, this.#head)) return false;
    let markEnd = 0;
    let digitAt = 0;
    for (let at = length - 1; at >= from; at--) {
      const byte = bytes[at] as number;
      if (byte <= colon) {
        if (byte === colon || byte === slash) markEnd = at + 1;
        else if (byte >= zero && byte <= nine) digitAt = at;
      } else if (byte === separator[0] && at + separator.length <= length && this.#hasAt(at, separator)) return false;
    }
    const isJoined = markEnd === 0 && digitAt > from + 1 && joiners.includes(bytes[digitAt - 1] as number);
    this.#end = isJoined ? digitAt : markEnd;
    let hash = 0;
    for (let at = from; at < this.#end; at++) hash = Math.imul(hash ^ (bytes[at] as number), 0x01000193);
    // A map is faster with small integers.
    this.#hash = hash >> 2;
    return true;
  }

  #hasAt(at: number, part: Uint8Array): boolean {
    for (let i = 0; i < part.length; i++) if (this.#bytes[at + i] !== part[i]) return false;
    return true;
  }
}
