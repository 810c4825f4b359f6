/** Sends a snapshot to another node in chunks, from any byte on and at the speed of the receiver, and fetches one. */

import { createHash } from "node:crypto";
import { packCopy, unpackValue } from "../../journal/format/codec.ts";
import { FRAME_KIND } from "../../journal/format/frame.ts";
import { synced, writeFully } from "../../journal/fs/files.ts";
import type { Disk, FileHandle } from "../../ports.ts";
import { KronError } from "../../primitives/errors.ts";
import { nextTurn } from "../../system/system.ts";
import { pause } from "../../system/waiting.ts";
import type { FrameSocket } from "./frame-socket.ts";
import { dial, type HandshakeContext } from "./handshake.ts";

/** Bytes of one chunk. */
const chunkBytes = 256 * 1024;

/** SHA-256 of the first `bytes` of a file, in many turns; undefined if it is shorter. */
export async function hashFile(disk: Disk, file: FileHandle, bytes: number): Promise<Uint8Array | undefined> {
  const hash = createHash("sha256");
  const chunk = new Uint8Array(chunkBytes);
  for (let position = 0; position < bytes; ) {
    const count = disk.read(file, chunk.subarray(0, bytes - position), position);
    if (count === 0) return undefined;
    hash.update(chunk.subarray(0, count));
    position += count;
    await nextTurn();
  }
  return new Uint8Array(hash.digest());
}

/** A file that other nodes may fetch. */
export interface SnapshotFile {
  readonly bytes: number;
  /** Reads from `position` until `into` is full or the file ends; returns the bytes read. */
  read(into: Uint8Array, position: number): number;
  close(): void;
}

/** The source of snapshots. */
export interface SnapshotSource {
  /** The snapshot with this name; undefined if it was removed. */
  open(name: string): SnapshotFile | undefined;
}

/** Answers requests `[name, offset]` on a connection until it ends. A chunk without bytes is the end of the file. */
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

function sendFrom(link: FrameSocket, file: SnapshotFile, offset: number, isOver: () => boolean): void {
  let position = offset;
  const bytes = new Uint8Array(chunkBytes);
  const sendMore = (): void => {
    for (;;) {
      if (isOver()) return;
      const count = file.read(bytes, position);
      position += count;
      const isTaken = link.send(FRAME_KIND.chunk, bytes.subarray(0, count));
      if (count === 0) return;
      if (!isTaken) break;
    }
    link.socket.once("drain", sendMore);
  };
  sendMore();
}

// Fetches a snapshot from another node into a file. An interrupted transfer continues where it stopped. The file is
// used only after its SHA-256 was verified.

interface Peer {
  readonly id: number;
  readonly address: string;
}

interface Wanted {
  readonly name: string;
  /** Infinity for all that there are. */
  readonly bytes: number;
}

interface SnapshotOffer extends Wanted {
  /** SHA-256 of the whole file. */
  readonly sha256: Uint8Array;
}

/** Time for the next chunk to arrive. */
const chunkMs = 10_000;
/** Consecutive attempts without a byte before the transfer fails. */
const attemptsMax = 10;
const pauseMs = 200;

/**
 * Fetches `offer` from the node `from` at `address` into `path`, and syncs it. A partial file of an earlier call is
 * continued. Rejects with the error that prevented it, and with `KRON_SNAPSHOT_CORRUPT` when the bytes differ from the
 * offer; the file is then removed.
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
      await fetchRest(from, context, offer, resumedAt, (chunk, at) => writeFully(disk, file, chunk, at));
    disk.truncate(file, offer.bytes);
    disk.syncDataNow(file);
    const hash = await hashFile(disk, file, offer.bytes);
    if (hash === undefined || Buffer.compare(hash, offer.sha256) !== 0) {
      disk.truncate(file, 0);
      // The partial file belongs to another snapshot.
      if (resumedAt > 0) return await fetchSnapshot(from, context, offer, disk, path);
      throw new KronError("KRON_SNAPSHOT_CORRUPT", `Snapshot ${offer.name} did not arrive as it was offered`, {
        hint: "Kron fetches it again; check the network if that does not help",
      });
    }
  } finally {
    disk.close(file);
  }
}

/**
 * Fetches a file that may grow meanwhile and has checksums of its own, up to its end, into a new file at `path`. Returns its size. Rejects
 * with the error that prevented it.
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
    const wanted = { name, bytes: Number.POSITIVE_INFINITY };
    await fetchRest(from, context, wanted, 0, (chunk, at) => writeFully(disk, file, chunk, at));
    await synced(disk, file);
    return disk.size(file);
  } finally {
    disk.close(file);
  }
}

/** Fetches a file from `offset` on, and continues after interruptions. */
async function fetchRest(
  from: Peer,
  context: HandshakeContext,
  wanted: Wanted,
  offset: number,
  write: (chunk: Uint8Array, at: number) => void,
): Promise<void> {
  let position = offset;
  for (let attempt = 1; ; attempt += 1) {
    const before = position;
    try {
      return await fetchFrom(from, context, wanted, position, (chunk) => {
        if (chunk.length > 0) write(chunk, position);
        position += chunk.length;
      });
    } catch (error) {
      const isFull = (error as NodeJS.ErrnoException).code === "ENOSPC";
      if (position > before) attempt = 0;
      else if (attempt >= attemptsMax || context.signal?.aborted === true || isFull) throw error;
      await pause(context.clock, pauseMs);
    }
  }
}

async function fetchFrom(
  { id: to, address }: Peer,
  context: HandshakeContext,
  { name, bytes }: Wanted,
  offset: number,
  take: (chunk: Uint8Array) => void,
): Promise<void> {
  const { cluster, id: from, incarnation } = context.credentials;
  const { link } = await dial(address, context, { purpose: "fetch", cluster, from, incarnation, to, address: "" });
  try {
    // The other node sends chunks without further requests, so the listener stays.
    await new Promise<void>((resolve, reject) => {
      let left = bytes - offset;
      const late = (): void => reject(new KronError("KRON_DEADLINE", `No chunk came within ${chunkMs} ms`));
      let cancel = context.clock.wakeAfter(chunkMs, late);
      link.onClose((error) => {
        cancel();
        reject(error ?? new KronError("KRON_DISCONNECTED", `Node ${to} ended the transfer of ${name}`));
      });
      link.onFrame(({ kind, body }) => {
        cancel();
        if (kind !== FRAME_KIND.chunk || body.length > Math.min(left, chunkBytes)) {
          reject(new KronError("KRON_FRAME_INVALID", `Expected a chunk of ${name}`));
          return;
        }
        try {
          take(body);
        } catch (error) {
          reject(error);
          return;
        }
        left -= body.length;
        if (left === 0 || (body.length === 0 && !Number.isFinite(bytes))) resolve();
        else if (body.length === 0) reject(new KronError("KRON_SNAPSHOT_CORRUPT", `${name} is shorter than offered`));
        else cancel = context.clock.wakeAfter(chunkMs, late);
      });
      link.send(FRAME_KIND.fetch, packCopy([name, offset]));
    });
  } finally {
    link.destroy();
  }
}
