import { assert } from "../../primitives/assert.ts";
import { type Config, resolveConfig } from "./config.ts";
import { bytesOf, type ConfState, type Entry, type HardState } from "./entry.ts";
import { Group } from "./group.ts";
import { RaftLog } from "./log.ts";
import { decodeConfChange, nextConfState, normalizeConfState, votersOf } from "./membership.ts";
import { createMessage, type Message, type MessageFields, type RaftState, type ReadState } from "./message.ts";
import { ReadOnlyQueue } from "./reads.ts";

/**
 * A node's Raft state and outgoing messages. The logic that acts on it is in `step.ts`, `election.ts`, and
 * `replication.ts`.
 */
export class Raft {
  readonly config: Required<Config>;
  readonly id: number;
  readonly log: RaftLog;
  readonly applying: ApplyQueue;
  readonly group: Group;
  readonly reads = new ReadOnlyQueue();

  state: RaftState = "follower";
  term = 0;
  /** The candidate this node voted for in `term`, or 0. */
  vote = 0;
  /** The leader of `term`, or 0 if it's unknown. */
  lead = 0;
  /** Leader only: the target of a leadership transfer in progress, or 0. */
  transferee = 0;
  /** Leader only: no membership change may be proposed until this index has been applied. */
  pendingConfIndex = 0;
  /**
   * The index of the last membership change that took effect. It can be ahead of `applying.applied` while its batch is
   * being applied.
   */
  membersIndex = 0;
  /** Leader only: the size of the data in this term's entries that haven't been applied. */
  uncommittedBytes = 0;

  /**
   * Ticks since we last heard from the leader, voted, or started an election. On the leader, ticks since the last
   * quorum check.
   */
  electionElapsed = 0;
  heartbeatElapsed = 0;
  /**
   * The randomized election timeout in ticks, before the backoff in `raw-node.ts`. It's redrawn on every change of term
   * or role, except when a pre-vote starts.
   */
  electionTimeout = 0;
  /** The last term known to have had a leader, or else the term this node started in. */
  lastTermWithLeader = 0;

  /** Messages that can be sent immediately. */
  messages: Message[] = [];
  /** Messages that have to wait until all earlier state is on disk. Includes the ones addressed to this node. */
  msgsAfterAppend: Message[] = [];
  readStates: ReadState[] = [];

  /** Restores the state from storage. Throws `KRON_JOURNAL_CORRUPT` if committed entries are missing. */
  constructor(config: Config) {
    this.config = resolveConfig(config);
    const { storage, applied, maxCommittedSizePerReady, maxInflightMsgs, maxInflightBytes } = this.config;
    const { hardState, confState } = storage.initialState();

    this.id = this.config.id;
    this.log = new RaftLog(storage, Math.max(hardState.commit, applied));
    this.applying = new ApplyQueue(this.log, applied > 0 ? applied : this.log.firstIndex - 1, maxCommittedSizePerReady);
    this.group = new Group(maxInflightMsgs, maxInflightBytes);
    this.group.change(normalizeConfState(confState), this.log.lastIndex + 1);

    this.term = hardState.term;
    this.vote = hardState.vote;
    // A crash may have preserved a term's entries but lost the hard state written with them. In that case we never sent
    // a vote in that term, so there's none to restore. The term itself is persisted by the first `Ready`, before any
    // response goes out.
    if (this.log.lastTerm > this.term) {
      this.term = this.log.lastTerm;
      this.vote = 0;
    }

    this.lastTermWithLeader = this.term;
    this.resetRandomizedElectionTimeout();
  }

  get hardState(): HardState {
    return { term: this.term, vote: this.vote, commit: this.log.committedStable };
  }

  /**
   * Whether an entry from this leader's own term has committed. Until then, it can't know the true commit index (5.4.2,
   * 8).
   */
  get hasCommittedInTerm(): boolean {
    return this.log.term(this.log.committed) === this.term;
  }

  /** Queues a message to send immediately. Its term defaults to ours. */
  send(fields: MessageFields): void {
    assert(fields.to !== undefined && fields.to !== this.id, "Messages to this node must wait for the append");
    this.messages.push(createMessage({ from: this.id, term: this.term, ...fields }));
  }

  /** Queues a message to send once all earlier state is on disk. */
  sendAfterAppend(fields: MessageFields): void {
    assert(fields.to !== undefined && fields.to !== 0, "A message needs a recipient");
    this.msgsAfterAppend.push(createMessage({ from: this.id, term: this.term, ...fields }));
  }

  /** Resets the volatile state for a new term or role. The vote is cleared only if the term changes (5.2). */
  reset(term: number): void {
    assert(term >= this.term, `The term can't decrease from ${this.term} to ${term}`);
    if (term !== this.term) {
      this.term = term;
      this.vote = 0;
    }

    this.lead = 0;
    this.transferee = 0;
    this.pendingConfIndex = 0;
    this.uncommittedBytes = 0;
    this.electionElapsed = 0;
    this.heartbeatElapsed = 0;

    this.resetRandomizedElectionTimeout();
    this.group.reset(this.log.lastIndex + 1);
    this.reads.clear();
  }

  /** Randomizes the election timeout, so that split votes are rare (5.2). */
  resetRandomizedElectionTimeout(): void {
    const { electionTick, random } = this.config;
    this.electionTimeout = electionTick + Math.floor(random() * electionTick);
  }
}

const noEntries: readonly Entry[] = [];

/**
 * Hands out committed entries to be applied, in batches, in order, and exactly once. Only entries that are stable on
 * this node qualify (bug 18).
 */
class ApplyQueue {
  readonly #log: RaftLog;
  readonly #maxBytes: number;
  #applied: number;
  /** The last index handed out. */
  #applyingIndex: number;
  /** Size of the entries handed out but not yet applied. */
  #bytes = 0;

  constructor(log: RaftLog, applied: number, maxBytes: number) {
    assert(applied >= log.firstIndex - 1, `Entries after ${applied} were compacted before they were applied`);
    this.#log = log;
    this.#applied = applied;
    this.#applyingIndex = applied;
    this.#maxBytes = maxBytes;
  }

  /** The last index that has been applied or restored from a snapshot. */
  get applied(): number {
    return this.#applied;
  }

  get hasNext(): boolean {
    return this.#applyingIndex < this.#maxApplicableIndex() && (this.#bytes === 0 || this.#bytes < this.#maxBytes);
  }

  /** Returns the next batch. It's empty if there's nothing to apply, or if too much is already being applied. */
  next(): readonly Entry[] {
    if (!this.hasNext) return noEntries;
    return this.#log.slice(this.#applyingIndex + 1, this.#maxApplicableIndex() + 1, this.#maxBytes - this.#bytes);
  }

  /** Marks a batch as handed out. */
  acceptApplying(entries: readonly Entry[]): void {
    const last = entries.at(-1);
    if (last === undefined) return;

    assert(entries[0]?.index === this.#applyingIndex + 1, "Entries are applied in order, exactly once");
    this.#applyingIndex = last.index;
    this.#bytes += bytesOf(entries);
  }

  markApplied(entries: readonly Entry[]): void {
    const last = entries.at(-1);
    if (last === undefined) return;

    this.#bytes = Math.max(0, this.#bytes - bytesOf(entries));
    // A newer snapshot may have been restored while the batch was being applied.
    this.#applied = Math.max(this.#applied, last.index);
  }

  /** Skips everything that a restored snapshot covers. */
  markRestored(index: number): void {
    this.#applied = Math.max(this.#applied, index);
    this.#applyingIndex = Math.max(this.#applyingIndex, index);
  }

  /** Returns the last index that can be applied. Nothing can be while a snapshot is waiting to be written. */
  #maxApplicableIndex(): number {
    return this.#log.unstable.snapshot === undefined ? this.#log.committedStable : 0;
  }
}

// Helpers for finding unapplied membership changes in the log.

const scanBatchBytes = 1024 * 1024;

/** Returns the first membership change between `from` and `last`, inclusive, if any. */
export function nextConfChange(log: RaftLog, from: number, last: number): Entry | undefined {
  for (let next = from; next <= last;) {
    const entries = log.slice(next, last + 1, scanBatchBytes);
    const found = entries.find(({ type }) => type === "EntryConfChange");
    if (found !== undefined) return found;
    next += entries.length;
  }
  return undefined;
}

/**
 * Returns the applied membership, followed by the membership after each later change in the log. After a crash, a node
 * may not know that those changes committed, so it has to win an election in every one of them. Otherwise it could
 * become leader alongside one elected by the new members.
 */
export function pendingMemberships({ log, applying, membersIndex, group }: Raft): readonly ConfState[] {
  const all = [group.members];
  let members = group.members;
  for (let from = Math.max(applying.applied, membersIndex) + 1; ;) {
    const entry = nextConfChange(log, from, log.lastIndex);
    if (entry === undefined) return all;

    members = nextConfState(members, decodeConfChange(entry.data));
    all.push(members);
    from = entry.index + 1;
  }
}

/**
 * Whether this node is eligible to campaign and lead: it's a voter in the applied membership or a later one in its log,
 * and it has no pending snapshot.
 *
 * A later membership counts because it may have committed without our knowing. A majority could then need our vote,
 * which we'd deny to candidates with shorter logs, so we'd be the only node that can win.
 */
export function isPromotable(raft: Raft): boolean {
  const { group, id, log } = raft;
  if (log.unstable.snapshot !== undefined) return false;
  return group.isVoter(id) || votersOf(pendingMemberships(raft)).includes(id);
}

/** Whether there's a committed membership change that hasn't been applied yet. */
export function hasUnappliedConfChange({ log, applying }: Raft): boolean {
  return nextConfChange(log, applying.applied + 1, log.committed) !== undefined;
}
