/**
 * Encodes and decodes entries as msgpack, using msgpackr. Bytes are validated by `scanMsgpack` in both directions, so
 * we never acknowledge an entry that recovery would reject.
 */

import type { Entry } from "../../core/model/record.ts";
import { pack, type ReusedBuffer, unpack } from "../../core/values/msgpack.ts";
import { scanMsgpack } from "../../core/values/msgpack-scan.ts";
import { KronError } from "../../primitives/errors.ts";
import { isNonNegativeInteger } from "../../primitives/guards.ts";
import { maxBodyBytes } from "./frame.ts";

/** A range within a reused buffer. Copy it before packing anything else. */
export interface PackedBytes {
  readonly bytes: Uint8Array;
  readonly start: number;
  readonly end: number;
}

const packed = { bytes: new Uint8Array(0) as Uint8Array, start: 0, end: 0 };

/**
 * Encodes a value. The result is valid until the next call. Lone surrogates become U+FFFD. `undefined` becomes null
 * unless `allowUndefined` is set, in which case the reader must set it too.
 *
 * Throws `KRON_PAYLOAD_INVALID` if the value can't be encoded, exceeds `maxBytes` (a frame's 16 MiB), or would be
 * rejected by a reader with the same `maxContainers` (see `msgpack-scan.ts`).
 */
export function packValue(
  value: unknown,
  allowUndefined = false,
  maxBytes = maxBodyBytes,
  maxContainers?: number,
): PackedBytes {
  let buffer: ReusedBuffer;
  try {
    buffer = pack(value, allowUndefined);
  } catch (cause) {
    throw new KronError("KRON_PAYLOAD_INVALID", "Cannot serialize the value as msgpack", { cause });
  }

  packed.bytes = buffer;
  packed.start = buffer.start;
  packed.end = buffer.end;
  const length = packed.end - packed.start;
  if (length > maxBytes) {
    throw new KronError(
      "KRON_PAYLOAD_INVALID",
      `The serialized value is too large: ${length} bytes (limit: ${maxBytes})`,
    );
  }

  const fault = scanMsgpack(buffer, packed.start, packed.end, maxContainers, allowUndefined);
  if (fault === undefined) return packed;

  throw new KronError("KRON_PAYLOAD_INVALID", `Cannot serialize the value as plain data (${fault})`);
}

/** Like `packValue`, but returns a copy that's safe to retain. */
export function packCopy(value: unknown, allowUndefined = false, maxBytes = maxBodyBytes): Uint8Array {
  const { bytes, start, end } = packValue(value, allowUndefined, maxBytes);
  // `slice` would return a view of the buffer that msgpackr reuses.
  return new Uint8Array(bytes.subarray(start, end));
}

/**
 * Validates and decodes the untrusted value in `bytes[start, end)`, allowing up to `maxContainers` arrays and maps.
 * Throws `KRON_FRAME_INVALID`.
 */
export function unpackValue(
  bytes: Uint8Array,
  start: number,
  end: number,
  maxContainers?: number,
  allowUndefined?: boolean,
): unknown {
  const fault = scanMsgpack(bytes, start, end, maxContainers, allowUndefined);
  if (fault !== undefined) throw new KronError("KRON_FRAME_INVALID", `Invalid msgpack: ${fault}`);
  return unpack(bytes, start, end);
}

/** Size of a journal's UUID. */
export const uuidBytes = 16;

/** Decodes `[uuid, number]`, the body of a segment header or sync marker slot. Throws `KRON_FRAME_INVALID`. */
export function unpackUuidAndNumber(bytes: Uint8Array, start: number, end: number): [Uint8Array, number] {
  const value = unpackValue(bytes, start, end);
  if (!Array.isArray(value) || !(value[0] instanceof Uint8Array) || value[0].length !== uuidBytes) {
    throw new KronError("KRON_FRAME_INVALID", "Expected a 16-byte UUID followed by an integer");
  }

  if (!Number.isSafeInteger(value[1])) throw new KronError("KRON_FRAME_INVALID", "Expected an integer after the UUID");
  return [value[0], value[1] as number];
}

/**
 * Decodes the entry in `bytes[start, end)`, which has the shape `[atMs, [kind, …], …]`. Returns an error message if
 * it's invalid.
 */
export function tryUnpackEntry(bytes: Uint8Array, start: number, end: number): Entry | string {
  const fault = scanMsgpack(bytes, start, end);
  if (fault !== undefined) return `Invalid msgpack: ${fault}`;

  const value = unpack(bytes, start, end);
  return isEntry(value) ? value : "Expected an entry: a timestamp followed by record tuples";
}

/** Like `tryUnpackEntry`, but throws `KRON_FRAME_INVALID` instead of returning the message. */
export function unpackEntry(bytes: Uint8Array, start: number, end: number): Entry {
  const entry = tryUnpackEntry(bytes, start, end);
  if (typeof entry === "string") throw new KronError("KRON_FRAME_INVALID", entry);
  return entry;
}

/** Checks an entry's outer shape, but not the fields of its records. */
export function isEntry(value: unknown): value is Entry {
  if (!Array.isArray(value) || !Number.isSafeInteger(value[0])) return false;
  for (let index = 1; index < value.length; index += 1) {
    const record: unknown = value[index];
    if (!Array.isArray(record) || !Number.isSafeInteger(record[0])) return false;
  }
  return true;
}

// The rest is used only by replica journals: the hard state frame that starts each write, and entries with no records.
// See docs/internals/journal-format.md for the encoding.

/** An entry with no records. Stands in for a new leader's no-op entry or a membership change. */
export const blankEntry: Entry = [0];

/** The encoded form of `blankEntry`. */
export const blankBody: Uint8Array = Uint8Array.of(0x91, 0);

/** Whether `bytes[start, end)` equals `blankBody`. */
export function isBlank(bytes: Uint8Array, start: number, end: number): boolean {
  return end - start === blankBody.length && bytes[start] === blankBody[0] && bytes[start + 1] === blankBody[1];
}

type HardStateBody = readonly [vote: number, commit: number, lastIndex: number];

/** Decodes a hard state body, or returns undefined if it's invalid. */
export function unpackHardState(bytes: Uint8Array, start: number, end: number): HardStateBody | undefined {
  const value = tryUnpackValue(bytes, start, end);
  if (!Array.isArray(value) || value.length < 3) return undefined;

  const [vote, commit, lastIndex] = value as unknown[];
  if (!isNonNegativeInteger(vote) || !isNonNegativeInteger(commit) || !isNonNegativeInteger(lastIndex))
    return undefined;
  return [vote, commit, lastIndex];
}

function tryUnpackValue(bytes: Uint8Array, start: number, end: number): unknown {
  try {
    return unpackValue(bytes, start, end);
  } catch {
    // The caller reports this like any other bad frame.
    return undefined;
  }
}
