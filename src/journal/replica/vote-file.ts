/**
 * `kron.vote` stores the identity of the node that owns a directory, along with its term and vote.
 *
 * The term and vote are also in the journal. This file preserves them if the journal is damaged, since a node that
 * forgot its vote could help elect two leaders. Writes alternate between two 4 KiB copies, so a torn write destroys at
 * most one. See docs/internals/journal-format.md for the encoding.
 */

import { join } from "node:path";
import { readSmallFile, replaceFile, voteName, writeFully } from "../../disk/files.ts";
import type { Disk, FileHandle } from "../../ports.ts";
import { KronError } from "../../primitives/errors.ts";
import { packCopy, unpackValue, uuidBytes } from "../format/codec.ts";
import { emptyHeader, FRAME_KIND, frameBytes, readSlot, slotBytes, writeFrame } from "../format/frame.ts";

export interface NodeIdentity {
  /** The 16-byte cluster ID, which is also the ID of every node's journal. */
  readonly uuid: Uint8Array;
  /** The node ID, starting at 1. Never reused. */
  readonly id: number;
  /**
   * 16 random bytes that identify this data directory. A node that loses its files gets a new incarnation, so it can't
   * pose as its old self.
   */
  readonly incarnation: Uint8Array;
}

/** The decoded vote file. */
export interface VoteState {
  readonly identity: NodeIdentity;
  readonly term: number;
  readonly vote: number;
  /** Incremented on every write. */
  readonly serial: number;
}

/**
 * Reads the newest valid copy in `directory`'s vote file, or returns undefined if there's no file. Throws
 * `KRON_DIR_UNUSABLE` if both copies are damaged, or `KRON_DATA_VERSION`.
 */
export function readVote(directory: string, disk: Disk): VoteState | undefined {
  const path = join(directory, voteName);
  const content = readSmallFile(disk, path);
  if (content === undefined) return undefined;

  const bytes = Buffer.concat([content], 2 * slotBytes);
  const copies = [unpackCopy(bytes, 0, path), unpackCopy(bytes, slotBytes, path)].filter((copy) => copy !== undefined);
  const newest = copies.sort((a, b) => b.serial - a.serial)[0];
  if (newest !== undefined) return newest;

  throw new KronError("KRON_DIR_UNUSABLE", `${path}, which stores this node's ID, is damaged`, {
    hint: "Remove the node from the cluster, then rejoin with an empty data directory",
  });
}

function unpackCopy(bytes: Uint8Array, at: number, path: string): VoteState | undefined {
  const slot = readSlot(bytes, at, { kind: FRAME_KIND.hardState, name: "vote record", path });
  if (slot === undefined) return undefined;

  const { header, bodyAt, bodyEnd } = slot;
  const [uuid, id, incarnation, vote] = unpackValue(bytes, bodyAt, bodyEnd) as readonly unknown[];
  if (!isUuid(uuid) || !isUuid(incarnation) || !Number.isSafeInteger(id) || !Number.isSafeInteger(vote))
    return undefined;

  const identity = { uuid, id: id as number, incarnation };
  return { identity, term: header.term, vote: vote as number, serial: header.seq };
}

function isUuid(value: unknown): value is Uint8Array {
  return value instanceof Uint8Array && value.length === uuidBytes;
}

/** Atomically and durably creates the vote file, which marks `directory` as a cluster node's. */
export function createVote(
  directory: string,
  disk: Disk,
  identity: NodeIdentity,
  term: number,
  vote: number,
): VoteState {
  const state = { identity, term, vote, serial: 1 };
  const copies = Buffer.alloc(2 * slotBytes);
  packVoteState(state).copy(copies, slotBytes);
  replaceFile(disk, join(directory, voteName), copies);
  return state;
}

/** The vote file, open for writing. */
export class VoteFile {
  readonly #disk: Disk;
  readonly #file: FileHandle;
  #state: VoteState;

  /** Opens the file that `state` was read from. Throws on a disk error. */
  constructor(directory: string, disk: Disk, state: VoteState) {
    this.#disk = disk;
    this.#file = disk.openWrite(join(directory, voteName), { create: false });
    this.#state = state;
  }

  /** Whether the file already contains this `term` and `vote`. */
  matches(term: number, vote: number): boolean {
    return term === this.#state.term && vote === this.#state.vote;
  }

  /** Writes a term and vote, and calls `done` once they're synced. If the write fails, throws and changes nothing. */
  write(term: number, vote: number, done: (error: Error | null) => void): void {
    const { identity, serial } = this.#state;
    const next = { identity, term, vote, serial: serial + 1 };
    writeFully(this.#disk, this.#file, packVoteState(next), (next.serial % 2) * slotBytes);
    this.#state = next;
    this.#disk.syncData(this.#file, done);
  }

  close(): void {
    this.#disk.close(this.#file);
  }
}

function packVoteState({ identity, term, vote, serial }: VoteState): Buffer {
  const { uuid, id, incarnation } = identity;
  const header = emptyHeader();
  header.kind = FRAME_KIND.hardState;
  header.stream = 1;
  header.seq = serial;
  header.term = term;

  const body = packCopy([uuid, id, incarnation, vote]);
  const copy = Buffer.alloc(frameBytes(body.length));
  writeFrame(copy, 0, header, body);
  return copy;
}
