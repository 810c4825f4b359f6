/**
 * Payloads by timer index. A million jobs may be waiting, so small payloads are packed into a slab rather than stored as objects. That
 * takes a third of the memory, and leaves nothing for the garbage collector to visit. Other payloads go to `LargePayloads`, or are
 * stored as is if there's no spill.
 *
 *     entry   index:24, payload     msgpack, with common property names replaced by numbers
 *
 * The packed bytes never leave the process, so their layout can change at any time.
 */

import { copyBytes, readUtf8, sameBytes, viewOf, writeUtf8 } from "../../primitives/bytes.ts";
import { loggedPayloadBytes } from "../model/payload.ts";
import { wordColumn } from "./column.ts";
import { IdSlab } from "./id-slab.ts";
import { LargePayloads } from "./large-payloads.ts";
import type { Spill } from "./spill.ts";

const indexBytes = 3;
/** How many property names to intern. Most payloads share the same few. */
const maxInternedNames = 128;
const maxDepth = 8;
/** A larger payload is stored as an object instead. */
const maxSlabEntryBytes = 255;

/** The most bytes that `copyInto` can write, since every other byte of an entry may expand to a long name. */
export const maxCopiedBytes = (maxSlabEntryBytes * (maxSlabEntryBytes + 3) + 1) >>> 1;

/** msgpack type bytes. */
const msgpackType = {
  nil: 0xc0,
  false: 0xc2,
  true: 0xc3,
  float64: 0xcb,
  uint8: 0xcc,
  uint16: 0xcd,
  uint32: 0xce,
  str8: 0xd9,
  array16: 0xdc,
  map16: 0xde,
} as const;
const fixMap = 0x80;
const fixArray = 0x90;
const fixStr = 0xa0;
const negativeFixInt = 0xe0;
const maxFixCount = 15;
const maxFixStrBytes = 31;

/** A value's size by its type byte, excluding a container's items and the contents of a `str8`. 0 marks unsupported types. */
const sizes = Uint8Array.from({ length: 256 }, (_, typeByte) => {
  if (typeByte >= fixStr && typeByte < msgpackType.nil) return 1 + typeByte - fixStr;
  return typeByte < msgpackType.nil || typeByte >= negativeFixInt ? 1 : 0;
});
for (const typeByte of [msgpackType.nil, msgpackType.false, msgpackType.true]) sizes[typeByte] = 1;
for (const typeByte of [msgpackType.uint8, msgpackType.str8]) sizes[typeByte] = 2;
for (const typeByte of [msgpackType.uint16, msgpackType.array16, msgpackType.map16]) sizes[typeByte] = 3;
sizes[msgpackType.uint32] = 5;
sizes[msgpackType.float64] = 9;

/** Scratch space for packing. It's large enough that no single string or number that starts within an entry can overflow it. */
const packed = new DataView(new ArrayBuffer(4 * maxSlabEntryBytes + 16));
/** How many items remain in each open container. See `#copy`. */
const remainingByDepth = new Int32Array(maxDepth + 1);

/** Stores plain data by timer index. `null` and `undefined` both mean no payload. */
export class PayloadTable {
  readonly #positions = wordColumn();
  readonly #slab = new IdSlab();
  readonly #unpacked = new Map<number, unknown>();
  readonly #names: string[] = [];
  /** The interned names in msgpack, as snapshots store them. */
  readonly #nameBytes: DataView[] = [];
  readonly #numbers = new Map<string, number>();
  /** For each name, the name that followed it last time. */
  readonly #nextName: number[] = Array.from({ length: maxInternedNames }, () => 0);
  #lastName = 0;
  readonly #spill: Spill | undefined;
  readonly #large: LargePayloads;
  /** The size of the payloads that aren't in `#large`. */
  #otherBytes = 0;

  constructor(spill?: Spill) {
    this.#spill = spill;
    this.#large = new LargePayloads(spill);
  }

  /** The sum of `bytesOf` for every payload. */
  get totalBytes(): number {
    return this.#otherBytes + this.#large.bytes;
  }

  /** The part of `totalBytes` that can be spilled. */
  get largeBytes(): number {
    return this.#large.bytes;
  }

  /** The approximate memory that the payloads take. */
  get residentBytes(): number {
    return this.#otherBytes + this.#large.residentBytes;
  }

  /** Returns a large payload's msgpack, which is valid until the next read, or undefined if it isn't stored that way. */
  peekLarge(timerIndex: number): Uint8Array | undefined {
    return this.#large.peek(timerIndex);
  }

  /** Like `restore`, for a payload that's clearly large. */
  restoreLarge(timerIndex: number, bytes: Uint8Array): boolean {
    if (this.#spill === undefined || bytes.length <= packed.byteLength) return false;
    const end = this.#copy(viewOf(bytes), 0, bytes.length);
    if (end >= 0 && end <= maxSlabEntryBytes) return false;

    this.#large.add(timerIndex, bytes);
    return true;
  }

  has(timerIndex: number): boolean {
    return this.#positions.get(timerIndex) !== 0 || this.hasLarge(timerIndex);
  }

  /** Returns the payload, or undefined if there's none. A packed payload is decoded again on every call. */
  get(timerIndex: number): unknown {
    const large = this.#large.get(timerIndex);
    if (large !== undefined) return this.#spill?.decode(large);

    const position = this.#positions.get(timerIndex);
    if (position === 0) return this.#unpacked.size === 0 ? undefined : this.#unpacked.get(timerIndex);
    const from = this.#slab.offsetAt(position) + indexBytes;
    return new Reader(this.#slab.bytesAt(position), from, this.#names).value();
  }

  /** Whether the timer has a payload that isn't packed. Snapshots store these under separate keys. */
  hasLarge(timerIndex: number): boolean {
    return this.#large.bytesOf(timerIndex) > 0 || (this.#unpacked.size > 0 && this.#unpacked.has(timerIndex));
  }

  /** Returns a payload's approximate size in bytes. */
  bytesOf(timerIndex: number): number {
    const position = this.#positions.get(timerIndex);
    if (position !== 0) return this.#slab.lengthAt(position);
    if (!this.#unpacked.has(timerIndex)) return this.#large.bytesOf(timerIndex);
    try {
      return loggedPayloadBytes(this.#unpacked.get(timerIndex), Number.POSITIVE_INFINITY);
    } catch {
      // The log can hold values that the API would reject, and `apply` must not throw.
      return 0;
    }
  }

  /**
   * Writes a packed payload to `target` as standard msgpack and returns its size, or 0 if there's none. `target` must hold `maxCopiedBytes`
   * bytes. This is ten times faster than decoding and re-encoding.
   */
  copyInto(timerIndex: number, target: DataView): number {
    const position = this.#positions.get(timerIndex);
    if (position === 0) return 0;
    const bytes = this.#slab.bytesAt(position);
    let at = this.#slab.offsetAt(position) + indexBytes;
    let end = 0;
    let depth = 0;
    // As in `#copy`.
    let remaining = -1;
    while (remaining !== 0 || depth > 0) {
      if (remaining === 0) {
        depth -= 1;
        remaining = remainingByDepth[depth] as number;
        continue;
      }
      const typeByte = bytes.getUint8(at);
      const size = sizeAt(bytes, at, Number.POSITIVE_INFINITY);
      const name = remaining > 0 && remaining % 2 === 0 ? this.#nameBytes[typeByte] : undefined;
      const length = name === undefined ? size : sizeAt(name, 0, Number.POSITIVE_INFINITY);
      copyBytes(name ?? bytes, name === undefined ? at : 0, target, end, length);
      remaining += remaining > 0 ? -1 : 1;
      if (isContainer(typeByte)) {
        remainingByDepth[depth] = remaining;
        depth += 1;
        remaining = initialRemaining(bytes, at);
      }
      at += size;
      end += length;
    }
    return end;
  }

  set(timerIndex: number, payload: unknown): void {
    this.delete(timerIndex);
    if (payload === null || payload === undefined) return;
    if (this.#store(timerIndex, this.#pack(payload, indexBytes, 0))) return;

    if (this.#spill !== undefined) this.#large.add(timerIndex, this.#spill.encode(payload));
    else {
      this.#unpacked.set(timerIndex, payload);
      this.#otherBytes += this.bytesOf(timerIndex);
    }
  }

  /**
   * Sets a payload directly from a snapshot's msgpack in `bytes[from..to)`. The timer must not already have one. Returns false, changing
   * nothing, if the caller has to decode it instead. This halves startup time with a million payloads.
   */
  restore(timerIndex: number, bytes: DataView, from: number, to: number): boolean {
    if (to === from + 1 && bytes.getUint8(from) === msgpackType.nil) return true;
    return this.#store(timerIndex, this.#copy(bytes, from, to));
  }

  /** Stores the value in the scratch space, which ends at `end`. Returns false if it couldn't be packed or is too large. */
  #store(timerIndex: number, end: number): boolean {
    if (end < 0 || end > maxSlabEntryBytes) return false;
    for (let i = 0; i < indexBytes; i++) packed.setUint8(i, timerIndex >>> (8 * i));
    this.#positions.set(timerIndex, this.#slab.put(packed, 0, end));
    this.#otherBytes += end;
    return true;
  }

  delete(timerIndex: number): void {
    this.#large.delete(timerIndex);
    this.#otherBytes -= this.bytesOf(timerIndex);
    if (this.#unpacked.size > 0) this.#unpacked.delete(timerIndex);
    const position = this.#positions.get(timerIndex);
    if (position === 0) return;
    this.#positions.set(timerIndex, 0);
    this.#slab.drop(position);
    this.#compact();
  }

  #compact(): void {
    for (let block = this.#slab.takeSparse(); block >= 0; block = this.#slab.takeSparse()) {
      this.#slab.visit(block, (entry) => this.#move(entry));
      this.#slab.release(block);
    }
  }

  /** Reinserts an entry if it's still live. */
  #move(position: number): void {
    const bytes = this.#slab.bytesAt(position);
    const from = this.#slab.offsetAt(position);
    let timerIndex = 0;
    for (let i = 0; i < indexBytes; i++) timerIndex |= bytes.getUint8(from + i) << (8 * i);
    if (this.#positions.get(timerIndex) !== position) return;
    this.#positions.set(timerIndex, this.#slab.put(bytes, from, from + this.#slab.lengthAt(position)));
  }

  /** Packs a value at offset `at`. Returns the end offset, or -1 if the value can't be packed. */
  #pack(value: unknown, at: number, nesting: number): number {
    if (at < 0 || at > maxSlabEntryBytes) return -1;
    switch (typeof value) {
      case "number":
        return packNumber(value, at);
      case "string":
        return packString(value, at);
      case "boolean":
        packed.setUint8(at, value ? msgpackType.true : msgpackType.false);
        return at + 1;
      case "object":
        if (value !== null) return nesting < maxDepth ? this.#packContainer(value, at, nesting + 1) : -1;
        packed.setUint8(at, msgpackType.nil);
        return at + 1;
      default:
        return -1;
    }
  }

  #packContainer(value: object, at: number, nesting: number): number {
    if (Array.isArray(value)) {
      let to = packCount(value.length, fixArray, msgpackType.array16, at);
      for (const item of value) to = this.#pack(item, to, nesting);
      return to;
    }
    // Byte arrays aren't packed.
    if (Object.getPrototypeOf(value) !== Object.prototype) return -1;
    const names = Object.keys(value);
    let to = packCount(names.length, fixMap, msgpackType.map16, at);
    for (const name of names) {
      if (to < 0) return -1;
      to = this.#pack(this.#internName(name) ?? name, to, nesting);
      to = this.#pack((value as Readonly<Record<string, unknown>>)[name], to, nesting);
    }
    return to;
  }

  #internName(name: string): number | undefined {
    const known = this.#numbers.get(name);
    // The snapshot decoder renames `__proto__`, so don't intern it.
    if (known !== undefined || this.#names.length === maxInternedNames || name === "__proto__") return known;
    const end = packString(name, maxSlabEntryBytes);
    if (end < 0) return undefined;
    this.#nameBytes.push(new DataView(packed.buffer.slice(maxSlabEntryBytes, end)));
    this.#numbers.set(name, this.#names.length);
    return this.#names.push(name) - 1;
  }

  /** Like `#pack`, but from the msgpack in `bytes[from..to)`. It's a single loop because it's hot during startup. */
  #copy(bytes: DataView, from: number, to: number): number {
    let at = from;
    let end = indexBytes;
    let depth = 0;
    // Negative inside an array. Positive inside an object, where it counts both keys and values, so an even count means a key is next.
    let remaining = -1;
    while (remaining !== 0 || depth > 0) {
      if (remaining === 0) {
        depth -= 1;
        remaining = remainingByDepth[depth] as number;
        continue;
      }
      if (remaining > 0 && remaining % 2 === 0) {
        const name = this.#nameAt(bytes, at, to);
        if (name < 0) return -1;
        packed.setUint8(end, name);
        end += 1;
        at += (this.#nameBytes[name] as DataView).byteLength;
        remaining -= 1;
      }
      const size = sizeAt(bytes, at, to);
      if (size === 0 || end + size > maxSlabEntryBytes) return -1;
      copyBytes(bytes, at, packed, end, size);
      remaining += remaining > 0 ? -1 : 1;
      const typeByte = bytes.getUint8(at);
      if (isContainer(typeByte)) {
        if (depth === maxDepth) return -1;
        remainingByDepth[depth] = remaining;
        depth += 1;
        remaining = initialRemaining(bytes, at);
      }
      at += size;
      end += size;
    }
    return at === to ? end : -1;
  }

  /**
   * Returns the number of the property name at `at`, or -1. Most payloads have the same shape, so we first try the name that came next last
   * time.
   */
  #nameAt(bytes: DataView, at: number, to: number): number {
    const expected = this.#nextName[this.#lastName] as number;
    if (this.#isNameAt(expected, bytes, at, to)) {
      this.#lastName = expected;
      return expected;
    }
    const size = sizeAt(bytes, at, to);
    const from = at + (size > 0 && bytes.getUint8(at) === msgpackType.str8 ? 2 : 1);
    const name = size === 0 ? undefined : this.#internName(readUtf8(bytes, from, at + size));
    // Uninterned names and non-minimal length encodings are rare, so leave them to the slow path.
    if (name === undefined || !this.#isNameAt(name, bytes, at, to)) return -1;
    this.#nextName[this.#lastName] = name;
    this.#lastName = name;
    return name;
  }

  #isNameAt(name: number, bytes: DataView, at: number, to: number): boolean {
    const known = this.#nameBytes[name];
    return known !== undefined && at + known.byteLength <= to && sameBytes(known, 0, bytes, at, known.byteLength);
  }
}

function isContainer(typeByte: number): boolean {
  return (
    (typeByte >= fixMap && typeByte < fixStr) || typeByte === msgpackType.array16 || typeByte === msgpackType.map16
  );
}

/** Returns the initial count for the container at `at`: keys plus values for an object, or the negated length for an array. */
function initialRemaining(bytes: DataView, at: number): number {
  const typeByte = bytes.getUint8(at);
  const count = typeByte < fixStr ? typeByte % 16 : bytes.getUint16(at + 1);
  return typeByte < fixArray || typeByte === msgpackType.map16 ? 2 * count : 0 - count;
}

/** Returns the size of the value at `at`, or just the header for a container. Returns 0 if it's unsupported or extends past `to`. */
function sizeAt(bytes: DataView, at: number, to: number): number {
  if (at >= to) return 0;
  const typeByte = bytes.getUint8(at);
  const size = typeByte === msgpackType.str8 && at + 1 < to ? 2 + bytes.getUint8(at + 1) : (sizes[typeByte] as number);
  return at + size <= to ? size : 0;
}

function packNumber(value: number, at: number): number {
  if (value >>> 0 !== value) {
    if (value < 0 && value >= negativeFixInt - 0x100 && Number.isInteger(value)) {
      packed.setUint8(at, value);
      return at + 1;
    }
    packed.setUint8(at, msgpackType.float64);
    packed.setFloat64(at + 1, value);
    return at + 9;
  }
  if (value < 0x80) {
    packed.setUint8(at, value);
    return at + 1;
  }
  if (value < 0x100) {
    packed.setUint8(at, msgpackType.uint8);
    packed.setUint8(at + 1, value);
    return at + 2;
  }
  packed.setUint8(at, value < 0x1_0000 ? msgpackType.uint16 : msgpackType.uint32);
  if (value < 0x1_0000) packed.setUint16(at + 1, value);
  else packed.setUint32(at + 1, value);
  return at + (value < 0x1_0000 ? 3 : 5);
}

function packString(text: string, at: number, headBytes = text.length <= maxFixStrBytes ? 1 : 2): number {
  if (text.length > maxSlabEntryBytes) return -1;
  const to = writeUtf8(text, packed, at + headBytes);
  const bytes = to - at - headBytes;
  // A short string can still exceed 31 bytes, in which case its length needs a separate byte.
  if (headBytes === 1 && bytes > maxFixStrBytes) return packString(text, at, 2);
  if (bytes > maxSlabEntryBytes) return -1;
  packed.setUint8(at, headBytes === 1 ? fixStr + bytes : msgpackType.str8);
  if (headBytes === 2) packed.setUint8(at + 1, bytes);
  return to;
}

function packCount(count: number, fixType: number, longType: number, at: number): number {
  if (count > maxSlabEntryBytes) return -1;
  packed.setUint8(at, count <= maxFixCount ? fixType + count : longType);
  if (count <= maxFixCount) return at + 1;
  packed.setUint16(at + 1, count);
  return at + 3;
}

/** Decodes the values that `PayloadTable` packs. */
class Reader {
  readonly #bytes: DataView;
  readonly #names: readonly string[];
  #at: number;

  constructor(bytes: DataView, at: number, names: readonly string[]) {
    this.#bytes = bytes;
    this.#at = at;
    this.#names = names;
  }

  value(): unknown {
    const typeByte = this.#byte();
    if (typeByte < fixMap) return typeByte;
    if (typeByte < fixArray) return this.#object(typeByte - fixMap);
    if (typeByte < fixStr) return this.#array(typeByte - fixArray);
    if (typeByte < msgpackType.nil) return this.#string(typeByte - fixStr);
    if (typeByte >= negativeFixInt) return typeByte - 0x100;
    switch (typeByte) {
      case msgpackType.false:
        return false;
      case msgpackType.true:
        return true;
      case msgpackType.uint8:
        return this.#byte();
      case msgpackType.uint16:
        return this.#bytes.getUint16(this.#skip(2));
      case msgpackType.uint32:
        return this.#bytes.getUint32(this.#skip(4));
      case msgpackType.float64:
        return this.#bytes.getFloat64(this.#skip(8));
      case msgpackType.str8:
        return this.#string(this.#byte());
      case msgpackType.array16:
        return this.#array(this.#bytes.getUint16(this.#skip(2)));
      case msgpackType.map16:
        return this.#object(this.#bytes.getUint16(this.#skip(2)));
      default:
        return null;
    }
  }

  #array(count: number): readonly unknown[] {
    return Array.from({ length: count }, () => this.value());
  }

  #object(count: number): Readonly<Record<string, unknown>> {
    const properties: Record<string, unknown> = {};
    for (let remaining = count; remaining > 0; remaining--) {
      const name = this.value();
      properties[typeof name === "number" ? (this.#names[name] as string) : (name as string)] = this.value();
    }
    return properties;
  }

  #string(length: number): string {
    const from = this.#skip(length);
    return readUtf8(this.#bytes, from, from + length);
  }

  #byte(): number {
    return this.#bytes.getUint8(this.#skip(1));
  }

  /** Advances by `count` bytes and returns the previous offset. */
  #skip(count: number): number {
    this.#at += count;
    return this.#at - count;
  }
}
