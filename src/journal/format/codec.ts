/**
 * Encodes and decodes entries: msgpack by msgpackr, with the bounded scan on both sides. Written bytes are scanned too,
 * so that no entry is acknowledged that a later start would refuse to read.
 */

// "msgpackr" itself would also load streams and an addon for long strings, which takes three times as long.
import { Packr, RESET_BUFFER_MODE, REUSE_BUFFER_MODE } from "msgpackr/pack";
import { Unpackr } from "msgpackr/unpack";
import type { Entry } from "../../core/model/record.ts";
import { isPlainObject, isWhole } from "../../core/options/option-parser.ts";
import { KronError } from "../../primitives/errors.ts";
import { bodyBytesMax } from "./frame.ts";
import { hasByteOrderMark, type ScanFault, scanMsgpack } from "./msgpack-scan.ts";

// Plain maps in their smallest form, no private extensions; buffers are copied out of the read window.
const packOptions = {
  useRecords: false,
  variableMapSize: true,
  moreTypes: false,
  // Otherwise msgpackr calls the `toJSON` property of any object that has its own `constructor` property, even if both are just data.
  useToJSON: false,
};
const packr = new Packr({ ...packOptions, encodeUndefinedAsNil: true });
const undefinedPackr = new Packr({ ...packOptions, encodeUndefinedAsNil: false });
const unpackr = new Unpackr({ useRecords: false, mapsAsObjects: true, copyBuffers: true });
const packMode = REUSE_BUFFER_MODE | RESET_BUFFER_MODE;

/** Bytes inside a larger array that will be reused. Copy them before the next call. */
export interface PackedBytes {
  readonly bytes: Uint8Array;
  readonly start: number;
  readonly end: number;
}

/** msgpackr returns its own buffer, with the range in two properties. */
interface ReusedBuffer extends Uint8Array {
  readonly start: number;
  readonly end: number;
}

const packed = { bytes: new Uint8Array(0) as Uint8Array, start: 0, end: 0 };

/**
 * The bytes of any value, valid until the next call. Lone surrogates become U+FFFD. `undefined` becomes null, unless
 * `allowUndefined` is set, in which case the reader must set it too.
 *
 * Throws `KRON_PAYLOAD_INVALID` for values that msgpack cannot encode, or that a reader would refuse (class instances with private
 * extensions, maps with keys that are not strings, nesting over 40), and over 16 MiB.
 */
export function packValue(value: unknown, allowUndefined = false): PackedBytes {
  let fault = packAndScan(value, allowUndefined);
  // msgpackr replaces lone surrogates in long strings, but writes them as invalid UTF-8 in short ones.
  if (fault === "invalid UTF-8") fault = packAndScan(replaceLoneSurrogates(value), allowUndefined);
  if (fault === undefined) return packed;
  throw new KronError("KRON_PAYLOAD_INVALID", `Expected plain data that can be read back, got: ${fault}`);
}

/** Encodes `value` into `packed`, and returns the reason why a reader would reject those bytes, if there is one. */
function packAndScan(value: unknown, allowUndefined: boolean): ScanFault | undefined {
  let buffer: ReusedBuffer;
  try {
    buffer = (allowUndefined ? undefinedPackr : packr).pack(value, packMode) as unknown as ReusedBuffer;
  } catch (cause) {
    throw new KronError("KRON_PAYLOAD_INVALID", "Expected values that msgpack can carry", { cause });
  }
  packed.bytes = buffer;
  packed.start = buffer.start;
  packed.end = buffer.end;
  const length = packed.end - packed.start;
  if (length > bodyBytesMax) {
    throw new KronError("KRON_PAYLOAD_INVALID", `Expected at most ${bodyBytesMax} bytes, got ${length}`);
  }
  return scanMsgpack(buffer, packed.start, packed.end, undefined, allowUndefined);
}

function replaceLoneSurrogates(value: unknown): unknown {
  if (typeof value === "string") return value.toWellFormed();
  if (Array.isArray(value)) return value.map(replaceLoneSurrogates);
  if (!isPlainObject(value)) return value;
  return Object.fromEntries(
    Object.entries(value).map(([key, item]) => [key.toWellFormed(), replaceLoneSurrogates(item)]),
  );
}

/** The bytes of any value, to keep. Throws as `packValue` does. */
export function packCopy(value: unknown): Uint8Array {
  const { bytes, start, end } = packValue(value);
  // `slice` would return a view of the buffer that msgpackr reuses.
  return new Uint8Array(bytes.subarray(start, end));
}

const range = { start: 0, end: 0 };

/** The value in `bytes[start, end)`, which comes from outside. It may have `containersMax` arrays and maps. Throws `KRON_FRAME_INVALID`. */
export function unpackValue(
  bytes: Uint8Array,
  start: number,
  end: number,
  containersMax?: number,
  allowUndefined?: boolean,
): unknown {
  const fault = scanMsgpack(bytes, start, end, containersMax, allowUndefined);
  if (fault !== undefined) throw new KronError("KRON_FRAME_INVALID", `Expected bounded msgpack, got: ${fault}`);
  return decode(bytes, start, end);
}

/** Decodes bytes that passed the scan. If the decoder throws, one of the two has a bug, which callers cannot handle. */
function decode(bytes: Uint8Array, start: number, end: number): unknown {
  if (hasByteOrderMark()) return unpackr.unpack(keepMarks(bytes.subarray(start, end))) as unknown;
  range.start = start;
  range.end = end;
  return unpackr.unpack(bytes, range) as unknown;
}

const byteOrderMark = Buffer.from("\ufeff");
/** msgpackr calls `subarray` for texts of more bytes than this, and for timestamps, which have 12 at most. */
const shortTextMax = 64;

/** msgpackr drops a byte order mark at the beginning of a long text. So it gets a copy of `bytes` that puts another one before each. */
function keepMarks(bytes: Uint8Array): Uint8Array {
  const copy = Uint8Array.from(bytes);
  const subarray = (from: number, to: number): Uint8Array => {
    const part = copy.slice(from, to);
    return part.length > shortTextMax ? Buffer.concat([byteOrderMark, part]) : part;
  };
  return Object.assign(copy, { subarray });
}

/** Bytes of a journal's uuid. */
export const uuidBytes = 16;

/** The body of a segment's head and of a sidecar slot: `[uuid, number]`. Throws `KRON_FRAME_INVALID`. */
export function unpackUuidAndNumber(bytes: Uint8Array, start: number, end: number): [Uint8Array, number] {
  const value = unpackValue(bytes, start, end);
  if (!Array.isArray(value) || !(value[0] instanceof Uint8Array) || value[0].length !== uuidBytes) {
    throw new KronError("KRON_FRAME_INVALID", "Expected a uuid of 16 bytes and a number");
  }
  if (!Number.isSafeInteger(value[1])) throw new KronError("KRON_FRAME_INVALID", "Expected a whole number");
  return [value[0], value[1] as number];
}

/** The entry in `bytes[start, end)`, `[atMs, [kind, …], …]`, or the error as text. */
export function readEntry(bytes: Uint8Array, start: number, end: number): Entry | string {
  const fault = scanMsgpack(bytes, start, end);
  if (fault !== undefined) return `Expected bounded msgpack, got: ${fault}`;
  const value = decode(bytes, start, end);
  return isEntry(value) ? value : "Expected an entry of a time and record tuples";
}

/** As `readEntry`, but throws `KRON_FRAME_INVALID` with the error. */
export function unpackEntry(bytes: Uint8Array, start: number, end: number): Entry {
  const entry = readEntry(bytes, start, end);
  if (typeof entry === "string") throw new KronError("KRON_FRAME_INVALID", entry);
  return entry;
}

/** Whether `value` has the shape of an entry. Its records are not checked here. */
export function isEntry(value: unknown): value is Entry {
  if (!Array.isArray(value) || !Number.isSafeInteger(value[0])) return false;
  for (let index = 1; index < value.length; index += 1) {
    const record: unknown = value[index];
    if (!Array.isArray(record) || !Number.isSafeInteger(record[0])) return false;
  }
  return true;
}

// Parts that only the journal of a replica has: the frame that begins each write, and entries without records. The
// bytes are in docs/internals/journal-format.md.

/** An entry without records: the beginning of a leader's term, or a change of membership. */
export const blankEntry: Entry = [0];

/** The body of `blankEntry`. */
export const blankBody: Uint8Array = Uint8Array.of(0x91, 0);

/** Whether the bytes from `start` to `end` are `blankBody`. */
export function isBlank(bytes: Uint8Array, start: number, end: number): boolean {
  return end - start === blankBody.length && bytes[start] === blankBody[0] && bytes[start + 1] === blankBody[1];
}

/** The body of the frame that begins each write. */
type HardStateBody = readonly [vote: number, commit: number, lastIndex: number];

/** The body in `bytes[start, end)`, or undefined when it is none. */
export function unpackHardState(bytes: Uint8Array, start: number, end: number): HardStateBody | undefined {
  const value = readValue(bytes, start, end);
  if (!Array.isArray(value) || value.length < 3) return undefined;
  const [vote, commit, lastIndex] = value as unknown[];
  if (!isWhole(vote) || !isWhole(commit) || !isWhole(lastIndex)) return undefined;
  return [vote, commit, lastIndex];
}

function readValue(bytes: Uint8Array, start: number, end: number): unknown {
  try {
    return unpackValue(bytes, start, end);
  } catch {
    // The caller reports a bad frame, as for any other.
    return undefined;
  }
}
