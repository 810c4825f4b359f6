/**
 * Configures msgpackr to read and write standard msgpack. Nothing here validates: see `plain-data.ts` and
 * `msgpack-scan.ts`.
 */

// The main "msgpackr" entry point also loads streams and a native addon for long strings, which triples the import
// time.
import { Packr, RESET_BUFFER_MODE, REUSE_BUFFER_MODE } from "msgpackr/pack";
import { Unpackr } from "msgpackr/unpack";

// Use plain, minimal-size maps and no custom extensions. Decoded buffers are copied, because their source is shared or
// reused.
const packOptions = {
  useRecords: false,
  variableMapSize: true,
  moreTypes: false,
  // Otherwise msgpackr calls the `toJSON` property of any object that has its own `constructor` property, even if both
  // are just data.
  useToJSON: false,
};
const packr = new Packr({ ...packOptions, encodeUndefinedAsNil: true });
const undefinedPackr = new Packr({ ...packOptions, encodeUndefinedAsNil: false });
const unpackr = new Unpackr({ useRecords: false, mapsAsObjects: true, copyBuffers: true });

/** msgpackr's internal buffer, with the range that it just wrote. */
export interface ReusedBuffer extends Uint8Array {
  readonly start: number;
  readonly end: number;
}

/**
 * Encodes a value. The result is valid until the next call. `undefined` becomes null unless `allowUndefined` is set.
 */
export function pack(value: unknown, allowUndefined = false): ReusedBuffer {
  const encoder = allowUndefined ? undefinedPackr : packr;
  return encoder.pack(value, REUSE_BUFFER_MODE | RESET_BUFFER_MODE) as unknown as ReusedBuffer;
}

/** Decodes the valid msgpack in `bytes[start, end)`. Binary data is decoded to the same class as `bytes`. */
export function unpack(bytes: Uint8Array, start: number, end: number, mayHaveByteOrderMark: boolean): unknown {
  if (mayHaveByteOrderMark) return unpackr.unpack(preserveByteOrderMarks(bytes.subarray(start, end)));
  return unpackr.unpack(bytes, { start, end });
}

/** U+FEFF in UTF-8. */
export const byteOrderMark = Uint8Array.of(0xef, 0xbb, 0xbf);

/** msgpackr calls `subarray` only for strings longer than this many bytes, and for timestamps, which are at most 12. */
const maxShortStringBytes = 64;

/**
 * msgpackr strips a leading byte order mark from long strings. To preserve it, we pass a view whose `subarray` prepends
 * an extra one.
 */
function preserveByteOrderMarks(bytes: Uint8Array): Uint8Array {
  const subarray = (from: number, to: number): Uint8Array => {
    const part = bytes.subarray(from, to);
    if (part.length <= maxShortStringBytes) return part;

    const marked = new Uint8Array(byteOrderMark.length + part.length);
    marked.set(byteOrderMark);
    marked.set(part, byteOrderMark.length);
    return marked;
  };
  return Object.assign(bytes.subarray(), { subarray });
}
