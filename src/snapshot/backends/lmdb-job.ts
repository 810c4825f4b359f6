/** The messages between a caller and the thread that writes with LMDB. */

import { viewOf } from "../../primitives/bytes.ts";
import { requireKey, sealBytes, sealValue } from "../codec/keys.ts";

/** Changes to commit to the file at `path`. */
export interface LmdbWrite {
  readonly path: string;
  /** A verified file whose entries are copied in first. That takes several transactions, so `path` must be a temporary name. */
  readonly source?: string | undefined;
  readonly chunks: readonly BatchChunk[];
}

/** A job for the thread. */
export interface LmdbJob extends LmdbWrite {
  /** The state of the thread, as one of the numbers below. */
  readonly gate: Int32Array<SharedArrayBuffer>;
}

/** The thread has not begun. */
export const gateOpen = 0;
/** The thread loads or uses lmdb, so the process must not end. */
export const gateBusy = 1;
/** The thread has finished with lmdb. */
export const gateOver = 2;
/** The process is ending, so the thread must not begin. */
export const gateShut = 3;
/** The process is ending and waits for the current transaction. No other one may follow. */
export const gateEnding = 4;

/** The result of a job. */
export type LmdbResult =
  | { readonly kind: "done" }
  /** lmdb or its binary is missing here; nothing was written. */
  | { readonly kind: "unavailable"; readonly reason: string }
  /** `code` is LMDB's: an error number of the operating system, or a negative one of its own. */
  | { readonly kind: "failed"; readonly message: string; readonly code: number | undefined };

// The changes of one write, packed into a few large buffers that can be transferred to another thread without copying.
//
//     change    u8 key size, u32 size of the sealed value (all ones: remove the key), key, sealed value

/** A buffer of changes, filled up to `used`. */
export interface BatchChunk {
  readonly bytes: Uint8Array;
  used: number;
}

/** A change in a chunk. The arrays are views. */
export interface Change {
  readonly key: Uint8Array;
  /** Undefined removes the key. */
  readonly sealed: Uint8Array | undefined;
}

const headerBytes = 5;
const removal = 0xffff_ffff;
const chunkBytesMin = 1024 * 1024;

/** Appends setting `key` to `value`; both are copied. */
export function appendPut(chunks: BatchChunk[], key: Uint8Array, value: Uint8Array): void {
  requireKey(key);
  const sealedBytes = sealBytes + value.length;
  const chunk = roomFor(chunks, headerBytes + key.length + sealedBytes);
  const at = appendHeader(chunk, key, sealedBytes);
  sealValue(chunk.bytes, at, key, value);
  chunk.used = at + sealedBytes;
}

/** Appends the removal of `key`. */
export function appendRemoval(chunks: BatchChunk[], key: Uint8Array): void {
  requireKey(key);
  const chunk = roomFor(chunks, headerBytes + key.length);
  chunk.used = appendHeader(chunk, key, removal);
}

/** The changes of a chunk, in order. */
export function* changesOf({ bytes, used }: BatchChunk): Generator<Change> {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  for (let at = 0; at < used; ) {
    const keyAt = at + headerBytes;
    const valueAt = keyAt + (bytes[at] as number);
    const size = view.getUint32(at + 1, true);
    const key = bytes.subarray(keyAt, valueAt);
    at = size === removal ? valueAt : valueAt + size;
    yield { key, sealed: size === removal ? undefined : bytes.subarray(valueAt, at) };
  }
}

function appendHeader(chunk: BatchChunk, key: Uint8Array, size: number): number {
  const { bytes, used } = chunk;
  viewOf(bytes).setUint32(used + 1, size, true);
  bytes[used] = key.length;
  bytes.set(key, used + headerBytes);
  return used + headerBytes + key.length;
}

function roomFor(chunks: BatchChunk[], bytes: number): BatchChunk {
  const last = chunks.at(-1);
  if (last !== undefined && last.bytes.length - last.used >= bytes) return last;
  const chunk = { bytes: new Uint8Array(Math.max(chunkBytesMin, bytes)), used: 0 };
  chunks.push(chunk);
  return chunk;
}
