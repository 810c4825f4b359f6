/** The protocol between the main thread and the LMDB writer thread. */

import { viewOf } from "../../primitives/bytes.ts";
import { sealBytes, sealValue, validateKey } from "../codec/keys.ts";

export interface LmdbChanges {
  /** A file with the chunks that come before `chunks`, and the size of each. */
  readonly staged?: { readonly path: string; readonly sizes: readonly number[] } | undefined;
  readonly chunks: readonly BatchChunk[];
}

/** Changes to commit to the file at `path`. */
export interface LmdbWrite extends LmdbChanges {
  readonly path: string;
  /** Whether `path` is a temporary name. If so, it's written in many small transactions, and the caller syncs it. */
  readonly isTemporary?: boolean;
  /** For a temporary file, a verified file whose entries are copied in first. */
  readonly source?: string | undefined;
}

/** The writer thread's `workerData`. */
export interface LmdbJob extends LmdbWrite {
  /** Coordinates the thread with process exit. Holds one of the `gate…` states below. */
  readonly gate: Int32Array<SharedArrayBuffer>;
}

/** The thread hasn't started yet. */
export const gateIdle = 0;
/** The thread is loading or using lmdb, so the process must not exit. */
export const gateBusy = 1;
/** The thread is done with lmdb. */
export const gateDone = 2;
/** The process is exiting, so the thread must not start. */
export const gateClosed = 3;
/** The process is exiting and is waiting for the current transaction. The thread must not start another. */
export const gateExiting = 4;

/** What the writer thread reports back. */
export type LmdbResult =
  | { readonly kind: "done" }
  /** lmdb or its native binary couldn't be loaded. Nothing was written. */
  | { readonly kind: "unavailable"; readonly reason: string }
  /** `code` is an OS error number, or a negative LMDB-specific one. */
  | { readonly kind: "failed"; readonly message: string; readonly code: number | undefined };

// A write's changes are packed into a few large buffers, which can be transferred to the thread without copying.
//
//     change    u8 key size, u32 size of the sealed value (all ones to remove the key), key, sealed value

/** A buffer of packed changes, filled up to `used`. */
export interface BatchChunk {
  readonly bytes: Uint8Array;
  used: number;
}

/** A decoded change. The arrays are views into its chunk. */
export interface Change {
  readonly key: Uint8Array;
  /** Undefined for a removal. */
  readonly sealed: Uint8Array | undefined;
}

const headerBytes = 5;
const removal = 0xffff_ffff;
const minChunkBytes = 1024 * 1024;

/** Appends a put, copying both `key` and `value`. */
export function appendPut(chunks: BatchChunk[], key: Uint8Array, value: Uint8Array): void {
  validateKey(key);
  const sealedBytes = sealBytes + value.length;
  const chunk = chunkWithRoom(chunks, headerBytes + key.length + sealedBytes);
  const at = appendHeader(chunk, key, sealedBytes);
  sealValue(chunk.bytes, at, key, value);
  chunk.used = at + sealedBytes;
}

export function appendRemoval(chunks: BatchChunk[], key: Uint8Array): void {
  validateKey(key);
  const chunk = chunkWithRoom(chunks, headerBytes + key.length);
  chunk.used = appendHeader(chunk, key, removal);
}

/** Iterates over a chunk's changes, in order. */
export function* changesOf({ bytes, used }: BatchChunk): Generator<Change> {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  for (let at = 0; at < used;) {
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

function chunkWithRoom(chunks: BatchChunk[], bytes: number): BatchChunk {
  const last = chunks.at(-1);
  if (last !== undefined && last.bytes.length - last.used >= bytes) return last;

  const chunk = { bytes: new Uint8Array(Math.max(minChunkBytes, bytes)), used: 0 };
  chunks.push(chunk);
  return chunk;
}
