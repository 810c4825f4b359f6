/**
 * Both sides of a snapshot transfer. Files are streamed in chunks, with backpressure, and a transfer can start at any
 * offset.
 */

import { createHash } from "node:crypto";
import { syncFile, writeFully } from "../../disk/files.ts";
import { packCopy, unpackValue } from "../../journal/format/codec.ts";
import { FRAME_KIND } from "../../journal/format/frame.ts";
import type { Disk, FileHandle } from "../../ports.ts";
import { KronError } from "../../primitives/errors.ts";
import { yieldToEventLoop } from "../../system/system.ts";
import { sleep } from "../../system/waiting.ts";
import type { FrameSocket } from "./frame-socket.ts";
import { dial, type HandshakeContext } from "./handshake.ts";

const chunkBytes = 256 * 1024;

/**
 * Computes the SHA-256 of a file's first `bytes` bytes, yielding between chunks. Resolves to undefined if the file is
 * too short.
 */
export async function hashFile(disk: Disk, file: FileHandle, bytes: number): Promise<Uint8Array | undefined> {
  const hash = createHash("sha256");
  const chunk = new Uint8Array(chunkBytes);
  for (let position = 0; position < bytes;) {
    const count = disk.read(file, chunk.subarray(0, bytes - position), position);
    if (count === 0) return undefined;
    hash.update(chunk.subarray(0, count));
    position += count;
    await yieldToEventLoop();
  }

  return new Uint8Array(hash.digest());
}

/** An open file that's being served to a peer. */
export interface SnapshotFile {
  readonly bytes: number;
  /** Reads into `into` starting at `position`, and returns the number of bytes read. */
  read(into: Uint8Array, position: number): number;
  close(): void;
}

/** Provides the files that peers can fetch. */
export interface SnapshotSource {
  /** Opens the named file, or returns undefined if it's no longer available. */
  open(name: string): SnapshotFile | undefined;
}

/** Serves `[name, offset]` requests until the connection closes. An empty chunk marks the end of the file. */
export function serveSnapshot(link: FrameSocket, source: SnapshotSource): void {
  let file: SnapshotFile | undefined;
  const close = (): void => {
    file?.close();
    file = undefined;
  };
  link.onClose(close);

  link.onFrame(({ kind, body }) => {
    const [name, offset] = unpackValue(body, 0, body.length) as readonly unknown[];
    close();
    if (kind !== FRAME_KIND.fetch || typeof name !== "string" || !Number.isSafeInteger(offset)) {
      link.destroy();
      return;
    }

    file = source.open(name);
    if (file === undefined) link.end();
    else sendFrom(link, file, offset as number, () => file === undefined);
  });
}

function sendFrom(link: FrameSocket, file: SnapshotFile, offset: number, isCancelled: () => boolean): void {
  let position = offset;
  const bytes = new Uint8Array(chunkBytes);

  const sendMore = (): void => {
    for (;;) {
      if (isCancelled()) return;
      const count = file.read(bytes, position);
      position += count;
      const canSendMore = link.send(FRAME_KIND.chunk, bytes.subarray(0, count));
      if (count === 0) return;
      if (!canSendMore) break;
    }

    link.socket.once("drain", () => {
      try {
        sendMore();
      } catch (error) {
        // A failed read ends the transfer, not the process. The peer retries.
        link.destroy(error as Error);
      }
    });
  };

  sendMore();
}

// The receiving side. An interrupted snapshot resumes where it stopped, and is used only after its SHA-256
// has been verified.

interface Peer {
  readonly id: number;
  readonly address: string;
}

interface FileRequest {
  readonly name: string;
  /** Infinity to read until the end of the file. */
  readonly bytes: number;
}

interface SnapshotOffer extends FileRequest {
  /** SHA-256 of the whole file. */
  readonly sha256: Uint8Array;
}

/** How long to wait for the next chunk. */
const chunkTimeoutMs = 10_000;
/** The transfer fails after this many consecutive attempts with no progress. */
const maxAttempts = 10;
const retryDelayMs = 200;

/**
 * Downloads `offer` from a peer to `path`, and syncs it. Resumes a partial file left by an earlier call. If a fresh
 * download's hash doesn't match, empties the file and rejects with `KRON_SNAPSHOT_CORRUPT`. Network and disk errors
 * propagate.
 */
export async function fetchSnapshot(
  from: Peer,
  context: HandshakeContext,
  offer: SnapshotOffer,
  disk: Disk,
  path: string,
): Promise<void> {
  const file = disk.openWrite(path, { create: true });
  try {
    const resumedAt = Math.min(disk.size(file), offer.bytes);
    if (resumedAt < offer.bytes)
      await fetchWithRetries(from, context, offer, resumedAt, (chunk, at) => writeFully(disk, file, chunk, at));
    disk.truncate(file, offer.bytes);
    disk.syncDataNow(file);

    const hash = await hashFile(disk, file, offer.bytes);
    if (hash === undefined || Buffer.compare(hash, offer.sha256) !== 0) {
      disk.truncate(file, 0);
      // The partial file may have been from a different snapshot, so start over.
      if (resumedAt > 0) return await fetchSnapshot(from, context, offer, disk, path);
      throw new KronError("KRON_SNAPSHOT_CORRUPT", `Checksum mismatch in downloaded snapshot ${offer.name}`, {
        hint: "Kron will download it again. If this keeps happening, check the network",
      });
    }
  } finally {
    disk.close(file);
  }
}

/**
 * Downloads a whole file to a new file at `path`, and resolves to its size. It's for small files that carry their own
 * checksums, and that may grow or be replaced, so an interrupted download starts over. Network and disk errors propagate.
 */
export async function fetchFile(
  from: Peer,
  context: HandshakeContext,
  name: string,
  disk: Disk,
  path: string,
): Promise<number> {
  const file = disk.openWrite(path, { create: true, exclusive: true });
  try {
    const request = { name, bytes: Number.POSITIVE_INFINITY };
    const bytes = await fetchWithRetries(from, context, request, 0, (chunk, at) => writeFully(disk, file, chunk, at));
    // An earlier attempt may have got a longer version.
    if (disk.size(file) > bytes) disk.truncate(file, bytes);
    await syncFile(disk, file);
    return bytes;
  } finally {
    disk.close(file);
  }
}

/**
 * Downloads a file starting at `offset`, and resolves to where it ends. Only a file of a known size is resumed after an
 * interruption, since any other may have changed.
 */
async function fetchWithRetries(
  from: Peer,
  context: HandshakeContext,
  request: FileRequest,
  offset: number,
  write: (chunk: Uint8Array, at: number) => void,
): Promise<number> {
  let furthest = offset;
  for (let attempt = 1; ; attempt += 1) {
    let position = Number.isFinite(request.bytes) ? furthest : offset;
    try {
      await fetchFrom(from, context, request, position, (chunk) => {
        if (chunk.length > 0) write(chunk, position);
        position += chunk.length;
      });
      return position;
    } catch (error) {
      const isFull = (error as NodeJS.ErrnoException).code === "ENOSPC";
      if (position > furthest) [attempt, furthest] = [0, position];
      else if (attempt >= maxAttempts || context.signal?.aborted === true || isFull) throw error;
      await sleep(context.clock, retryDelayMs);
    }
  }
}

async function fetchFrom(
  { id: to, address }: Peer,
  context: HandshakeContext,
  { name, bytes }: FileRequest,
  offset: number,
  onChunk: (chunk: Uint8Array) => void,
): Promise<void> {
  const { cluster, id: from, incarnation } = context.credentials;
  const { link } = await dial(address, context, { purpose: "fetch", cluster, from, incarnation, to, address: "" });

  try {
    // The peer streams every chunk in response to a single request, so we keep one listener throughout.
    await new Promise<void>((resolve, reject) => {
      let remainingBytes = bytes - offset;
      const onTimeout = (): void =>
        reject(new KronError("KRON_REQUEST_TIMEOUT", `The transfer stalled: no data for ${chunkTimeoutMs} ms`));
      let cancel = context.clock.wakeAfter(chunkTimeoutMs, onTimeout);
      link.onClose((error) => {
        cancel();
        reject(error ?? new KronError("KRON_DISCONNECTED", `Node ${to} closed the connection while sending ${name}`));
      });

      // Throwing closes the link immediately, so a chunk that has already arrived can't be written in place of the
      // failed one.
      link.onFrame(({ kind, body }) => {
        cancel();
        if (kind !== FRAME_KIND.chunk || body.length > Math.min(remainingBytes, chunkBytes)) {
          throw new KronError("KRON_FRAME_INVALID", `Received an invalid chunk of ${name}`);
        }

        onChunk(body);
        remainingBytes -= body.length;
        if (remainingBytes === 0 || (body.length === 0 && !Number.isFinite(bytes))) resolve();
        else if (body.length === 0)
          reject(new KronError("KRON_SNAPSHOT_CORRUPT", `${name} is shorter than its advertised size`));
        else cancel = context.clock.wakeAfter(chunkTimeoutMs, onTimeout);
      });

      link.send(FRAME_KIND.fetch, packCopy([name, offset]));
    });
  } finally {
    link.destroy();
  }
}
