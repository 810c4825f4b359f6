/**
 * `kron.vote`: the node that a directory belongs to, with its term and vote.
 *
 * Term and vote are also in the journal. This file keeps them if the journal is damaged: a node that forgot its vote
 * could help to elect two leaders. Two copies of 4 KiB are written in turn, so that an interrupted write destroys one
 * at most. docs/internals/journal-format.md has the bytes.
 */

import { join } from "node:path";
import type { Disk, FileHandle } from "../../ports.ts";
import { KronError } from "../../primitives/errors.ts";
import { packCopy, unpackValue, uuidBytes } from "../format/codec.ts";
import { emptyHeader, FRAME_KIND, frameBytes, readSlot, slotBytes, writeFrame } from "../format/frame.ts";
import { readSmallFile, replaceFile, voteName, writeFully } from "../fs/files.ts";

/** The identity of a node. */
export interface NodeIdentity {
  /** The id of the cluster and of each node's journal, 16 bytes. */
  readonly uuid: Uint8Array;
  /** The node's number, from 1. Never used again for another node. */
  readonly id: number;
  /** 16 random bytes for this disk. A node that has lost its files gets others, so it cannot come back as the old one. */
  readonly incarnation: Uint8Array;
}

/** The newest good copy of a vote file. */
export interface VoteState {
  readonly identity: NodeIdentity;
  readonly term: number;
  readonly vote: number;
  /** How often it was written. */
  readonly serial: number;
}

/**
 * The newest copy in the vote file of `directory`; undefined if there is no file. Throws `KRON_DIR_UNUSABLE` if both
 * copies are damaged, and `KRON_DATA_VERSION`.
 */
export function readVote(directory: string, disk: Disk): VoteState | undefined {
  const path = join(directory, voteName);
  const content = readSmallFile(disk, path);
  if (content === undefined) return undefined;
  const bytes = Buffer.concat([content], 2 * slotBytes);
  const copies = [readCopy(bytes, 0, path), readCopy(bytes, slotBytes, path)].filter((copy) => copy !== undefined);
  const newest = copies.sort((one, other) => other.serial - one.serial)[0];
  if (newest !== undefined) return newest;
  throw new KronError("KRON_DIR_UNUSABLE", `The file ${path}, which has the number of this node, is damaged`, {
    hint: "Remove the node from the cluster, and join again with an empty directory",
  });
}

function readCopy(bytes: Uint8Array, at: number, path: string): VoteState | undefined {
  const slot = readSlot(bytes, at, { kind: FRAME_KIND.hardState, name: "vote", path });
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

/** Makes `directory` that of a node. If this throws, there is no vote file; otherwise it survives power loss. */
export function createVote(
  directory: string,
  disk: Disk,
  identity: NodeIdentity,
  term: number,
  vote: number,
): VoteState {
  const state = { identity, term, vote, serial: 1 };
  const copies = Buffer.alloc(2 * slotBytes);
  packCopyOf(state).copy(copies, slotBytes);
  replaceFile(disk, join(directory, voteName), copies);
  return state;
}

/** The vote file of a node that is running. */
export class VoteFile {
  readonly #disk: Disk;
  readonly #file: FileHandle;
  #state: VoteState;

  /** Opens the file that `state` was read from. Throws errors of the disk. */
  constructor(directory: string, disk: Disk, state: VoteState) {
    this.#disk = disk;
    this.#file = disk.openWrite(join(directory, voteName), { create: false });
    this.#state = state;
  }

  /** Whether the file contains this `term` and `vote`. */
  says(term: number, vote: number): boolean {
    return term === this.#state.term && vote === this.#state.vote;
  }

  /** Records a term and vote. `done` is called when they are synced. Throws errors of the disk, and then changes nothing. */
  note(term: number, vote: number, done: (error: Error | null) => void): void {
    const { identity, serial } = this.#state;
    const next = { identity, term, vote, serial: serial + 1 };
    writeFully(this.#disk, this.#file, packCopyOf(next), (next.serial % 2) * slotBytes);
    this.#state = next;
    this.#disk.syncData(this.#file, done);
  }

  close(): void {
    this.#disk.close(this.#file);
  }
}

function packCopyOf({ identity, term, vote, serial }: VoteState): Buffer {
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
