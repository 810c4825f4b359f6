/**
 * The journal of one node of a cluster. It has the same files as any other journal, but entries may still be replaced,
 * and it also stores term and vote. Start reading in `journal.ts`. The differences are in `replica-writer.ts`,
 * `entry-index.ts` (any entry can be read again), and `vote-file.ts`.
 *
 * The journal of a single process can become that of a node: its entries have term 0, and all of them are committed.
 */

import type { ReplicaEntry, ReplicaJournal, ReplicaState } from "../../ports.ts";
import { KronError } from "../../primitives/errors.ts";
import type { Base } from "../format/base.ts";
import { quietly } from "../fs/files.ts";
import type { DirectoryLock } from "../fs/lock.ts";
import { type JournalOptions, type LockedFiles, openParts, type Replay, recoverOrAbandon } from "../journal.ts";
import { asOpenError, createJournal, JournalOpening } from "../opening.ts";
import { durableIndexOf, type Recovered } from "../recovery.ts";
import { type Dropped, type JournalParts, SegmentDropper } from "../segments.ts";
import { EntryIndex, EntryReader } from "./entry-index.ts";
import { ReplicaWriter } from "./replica-writer.ts";
import { createVote, type NodeIdentity, readVote, VoteFile, type VoteState } from "./vote-file.ts";

/** The first node of a cluster. The cluster has the id of its journal. */
export type Founder = Omit<NodeIdentity, "uuid">;

/** How to open the journal of a node. */
export interface ReplicaOptions extends Omit<JournalOptions, "durability"> {
  /** The first node of a new cluster, if the directory belongs to no node yet. */
  readonly founder?: Founder | undefined;
  /** Called once, if a sync has failed. The node must then stop. */
  readonly onFailed: (error: KronError) => void;
}

/** The first term of a cluster. */
const foundingTerm = 1;

/** Creates the journal of a node that joins a cluster, in an empty directory. Throws as `createJournal` does. */
export function createReplica(
  directory: string,
  options: Pick<ReplicaOptions, "disk" | "acquireLock">,
  identity: NodeIdentity,
  firstIndex = 1,
): void {
  const { disk, acquireLock } = options;
  createJournal(directory, disk, { uuid: identity.uuid, firstIndex, acquireLock });
  createVote(directory, disk, identity, 0, 0);
}

/**
 * Locks the journal of a node, as `lockJournal` does. Only entries that are known to be committed are passed to
 * `replay`. Also throws `KRON_DIR_UNUSABLE` if the directory belongs to no node and there is no `founder`.
 */
export function lockReplica(options: ReplicaOptions): LockedFiles<OpenedReplica> {
  const opening = new JournalOpening({ ...options, isReplica: true });
  try {
    const vote = readVote(options.directory, options.disk);
    const node = vote ?? options.founder;
    if (node === undefined) throw nobody(options.directory);
    if (vote !== undefined && opening.found.uuid === undefined) throw lostError(options.directory, vote.identity.id);
    return {
      found: opening.found,
      recover: (base, replay) => completeReplica(opening, options, node, base, replay),
      abandon: () => opening.abandon(),
    };
  } catch (error) {
    opening.abandon();
    throw asOpenError(error, options.directory);
  }
}

/** As `openJournal`, for the journal of a node. */
export async function openReplica(options: ReplicaOptions, replay: Replay, base?: Base): Promise<OpenedReplica> {
  return recoverOrAbandon(lockReplica(options), options.directory, replay, base);
}

function completeReplica(
  opening: JournalOpening,
  options: ReplicaOptions,
  node: VoteState | Founder,
  base: Base | undefined,
  replay: Replay,
): OpenedReplica {
  const { directory, disk } = options;
  const index = new EntryIndex();
  const recovered = opening.recover(base, (_segment, at, term, entry) => replay(at, term, entry), index);
  try {
    if (base !== undefined) index.connect(base);
    // Only the founder can have led the first term.
    const { uuid } = recovered;
    const vote = "identity" in node ? node : createVote(directory, disk, { ...node, uuid }, foundingTerm, node.id);
    return new OpenedReplica(options, recovered, index, vote, base, opening.lock);
  } catch (error) {
    const { active, sidecar } = recovered;
    quietly(() => sidecar.close());
    if (active !== undefined) quietly(() => disk.close(active.file));
    throw error;
  }
}

function nobody(directory: string): KronError {
  return new KronError(
    "KRON_DIR_UNUSABLE",
    `Expected the directory of a node of a cluster at ${directory}, found another one`,
    { hint: "Start a new cluster with `kron server start --raft`, or join one with an empty directory" },
  );
}

/** A node always has a journal. Starting without it would silently lose entries that the node had confirmed. */
function lostError(directory: string, id: number): KronError {
  return new KronError("KRON_JOURNAL_CORRUPT", `Expected the journal of node ${id} in ${directory}, found none`, {
    hint: "Put its files back, or remove the node from the cluster and join again with an empty directory",
  });
}

/** The journal of a node that is running. */
export class OpenedReplica implements ReplicaJournal {
  readonly state: ReplicaState;
  readonly identity: NodeIdentity;
  readonly #lock: DirectoryLock;
  readonly #recovered: Recovered;
  readonly #parts: JournalParts;
  readonly #vote: VoteFile;
  readonly #index: EntryIndex;
  readonly #reader: EntryReader;
  readonly #writer: ReplicaWriter;
  readonly #dropper: SegmentDropper;
  #closing: Promise<void> | undefined;

  constructor(
    options: ReplicaOptions,
    recovered: Recovered,
    index: EntryIndex,
    vote: VoteState,
    base: Base | undefined,
    lock: DirectoryLock,
  ) {
    const { directory, disk, onFailed } = options;
    const { chain } = recovered;
    const parts = openParts(options, recovered, (cause) => this.#writer.fail(cause));
    this.#parts = parts;
    this.#recovered = recovered;
    this.#lock = lock;
    this.#index = index;
    this.identity = vote.identity;
    this.state = stateOf(vote, chain, base);

    this.#vote = new VoteFile(directory, disk, vote);
    this.#reader = new EntryReader(directory, disk, index);

    const stamp = { writes: chain.writes, lastIndex: chain.index, prev: chain.prev ?? 0, salt: parts.segment.salt };
    this.#writer = new ReplicaWriter(
      { ...parts, index, onFailed, vote: this.#vote, reader: this.#reader },
      { ...stamp, durable: durableIndexOf(chain) },
    );
    this.#dropper = new SegmentDropper({
      ...parts,
      durableIndex: () => this.#writer.durableIndex,
      failure: () => this.#writer.failure,
      onDropped: (name) => {
        index.drop(name);
        this.#reader.reset();
      },
    });
  }

  /** The cluster's id, 16 bytes. */
  get uuid(): Uint8Array {
    return this.#recovered.uuid;
  }

  get firstIndex(): number {
    return this.#index.firstIndex;
  }

  get lastIndex(): number {
    return this.#index.lastIndex;
  }

  get membershipChanges(): readonly number[] {
    return this.#index.memberships;
  }

  get isRefused(): boolean {
    return this.#writer.isRefused;
  }

  /** Bytes written since it was opened, with padding. */
  get writtenBytes(): number {
    return this.#writer.writtenBytes;
  }

  get sealedBytes(): number {
    return this.#parts.sealed.bytes;
  }

  term(index: number): number {
    return this.#index.term(index);
  }

  read(from: number, to: number, bytesMax: number): ReplicaEntry[] {
    return this.#reader.read(from, to, bytesMax);
  }

  write(state: ReplicaState, entries: readonly ReplicaEntry[], done: () => void): void {
    if (this.#closing === undefined) this.#writer.write(state, entries, done);
  }

  /** Resolves when everything up to `index` is synced, which is always true for applied entries. */
  async synced(index: number): Promise<void> {
    const { failure } = this.#writer;
    if (failure !== undefined) throw failure;
    if (index > this.lastIndex) throw new KronError("KRON_STOPPED", `Entry ${index} is not in the journal`);
  }

  /** As `OpenedJournal.dropBefore`. */
  dropBefore(index: number): Promise<Dropped> {
    return this.#dropper.dropBefore(index);
  }

  /** Waits for the sync in flight, closes the files and releases the lock. May be called again. */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    await new Promise<void>((done) => this.#writer.stop(done));
    await this.#dropper.stop();
    try {
      await this.#parts.keeper.close(this.#writer.failure !== undefined);
    } finally {
      this.#parts.maker.discard();
      this.#reader.reset();
      // All data is synced, or its failure was reported. An error here only leaves a handle open.
      quietly(() => this.#vote.close());
      quietly(() => this.#parts.segment.close());
      this.#lock.release();
    }
  }
}

/** The term and vote of the node: the newer of the vote file and the journal. */
function stateOf(vote: VoteState, chain: Recovered["chain"], base: Base | undefined): ReplicaState {
  const commit = Math.max(durableIndexOf(chain), base?.index ?? 0);
  const { state } = chain;
  if (state === undefined || vote.term > state.term) return { term: vote.term, vote: vote.vote, commit };
  // In the same term both have the same vote, unless one was written before the vote.
  const votedFor = vote.term === state.term && state.vote === 0 ? vote.vote : state.vote;
  return { term: state.term, vote: votedFor, commit };
}
