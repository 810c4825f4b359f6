import { assert } from "../../primitives/assert.ts";
import { type Config, configOf } from "./config.ts";
import { bytesOf, type ConfState, type Entry, type HardState } from "./entry.ts";
import { Group } from "./group.ts";
import { RaftLog } from "./log.ts";
import { changedMembers, checkedMembers, decodeConfChange, votersOf } from "./membership.ts";
import { type Message, type MessageFields, messageOf, type RaftState, type ReadState } from "./message.ts";
import { Reads } from "./reads.ts";

/**
 * The state of a node, and its outgoing messages. Its behaviour is in `step.ts`, which handles each message by the current role, and in
 * `election.ts`.
 */
export class Raft {
  readonly config: Required<Config>;
  readonly id: number;
  readonly log: RaftLog;
  readonly applying: Applying;
  readonly group: Group;
  readonly reads = new Reads();

  state: RaftState = "follower";
  term = 0;
  /** The candidate that this node voted for in `term`, 0 for none. */
  vote = 0;
  /** The known leader of `term`, 0 for none. */
  lead = 0;
  /** As a leader: the node that the leadership is being transferred to, 0 for none. */
  transferee = 0;
  /** As a leader: no change of membership may be proposed before this entry is applied. */
  pendingConfIndex = 0;
  /** The last change of membership that has taken effect. Entries applied with it may not be finished yet. */
  membersIndex = 0;
  /** As a leader: bytes of data in entries of this term that are not applied. */
  uncommittedBytes = 0;

  /** Ticks since the last message from a leader, vote or election; as a leader: since the last check of the quorum. */
  electionElapsed = 0;
  heartbeatElapsed = 0;
  /**
   * Ticks after which this node campaigns, without the extension in `raw-node.ts`. Chosen again with each term and role.
   */
  electionTimeout = 0;
  /** The last term with a leader, as far as this node knows, or the term in which the node was created. */
  ledTerm = 0;

  /** Messages that may be sent at once. */
  messages: Message[] = [];
  /** Messages that may be sent only when everything before them is on disk; also those to this node itself. */
  promises: Message[] = [];
  readStates: ReadState[] = [];

  /** Reads the storage. Throws `KRON_OPTION_INVALID` and `KRON_JOURNAL_CORRUPT`. */
  constructor(config: Config) {
    this.config = configOf(config);
    const { storage, applied, maxCommittedSizePerReady, maxInflightMsgs, maxInflightBytes } = this.config;
    const { hardState, confState } = storage.initialState();
    this.id = this.config.id;
    this.log = new RaftLog(storage, Math.max(hardState.commit, applied));
    this.applying = new Applying(this.log, applied > 0 ? applied : this.log.firstIndex - 1, maxCommittedSizePerReady);
    this.group = new Group(maxInflightMsgs, maxInflightBytes);
    this.group.change(checkedMembers(confState), this.log.lastIndex + 1);
    this.term = hardState.term;
    this.vote = hardState.vote;
    // A crash may have kept entries of a term and lost the hard state that was written with them. No vote of that term
    // was ever sent then, so there is none to restore. The term itself is stored with the first `Ready`, before any
    // answer.
    if (this.log.lastTerm > this.term) {
      this.term = this.log.lastTerm;
      this.vote = 0;
    }
    this.ledTerm = this.term;
    this.drawElectionTimeout();
  }

  get hardState(): HardState {
    return { term: this.term, vote: this.vote, commit: this.log.committedStable };
  }

  /**
   * Whether an entry of this leader's own term is committed. Before that, the leader cannot know the commit index
   * (5.4.2, 8).
   */
  get hasCommittedInTerm(): boolean {
    return this.log.term(this.log.committed) === this.term;
  }

  /** Sends a message, by default with the node's term. */
  send(fields: MessageFields): void {
    assert(fields.to !== undefined && fields.to !== this.id, "Only promises are sent to oneself");
    this.messages.push(messageOf({ from: this.id, term: this.term, ...fields }));
  }

  /** Sends a message when everything before it is on this node's disk. */
  promise(fields: MessageFields): void {
    assert(fields.to !== undefined && fields.to !== 0, "A promise needs somebody to give it to");
    this.promises.push(messageOf({ from: this.id, term: this.term, ...fields }));
  }

  /** Enters `term`, or begins it again in another role. A vote given in the same term stays (5.2). */
  reset(term: number): void {
    assert(term >= this.term, `The term never falls, from ${this.term} to ${term}`);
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
    this.drawElectionTimeout();
    this.group.reset(this.log.lastIndex + 1);
    this.reads.clear();
  }

  /** Chooses a random election timeout, so that elections rarely collide (5.2). */
  drawElectionTimeout(): void {
    const { electionTick, random } = this.config;
    this.electionTimeout = electionTick + Math.floor(random() * electionTick);
  }
}

const noEntries: readonly Entry[] = [];

/** Returns committed entries in pages, each once and in order, and only those that are stable on this node (bug 18). */
class Applying {
  readonly #log: RaftLog;
  readonly #bytesMax: number;
  #applied: number;
  /** Entries up to this one were returned. */
  #handedOut: number;
  /** Bytes that were returned and are not applied yet. */
  #bytes = 0;

  constructor(log: RaftLog, applied: number, bytesMax: number) {
    assert(applied >= log.firstIndex - 1, `Entries after ${applied} were compacted before they were applied`);
    this.#log = log;
    this.#applied = applied;
    this.#handedOut = applied;
    this.#bytesMax = bytesMax;
  }

  /** The last applied entry, or the last one in a restored snapshot. */
  get applied(): number {
    return this.#applied;
  }

  get hasNext(): boolean {
    return this.#handedOut < this.#readyTo() && (this.#bytes === 0 || this.#bytes < this.#bytesMax);
  }

  /** The next page. Empty if there is nothing to apply, or enough was returned and is not applied yet. */
  next(): readonly Entry[] {
    if (!this.hasNext) return noEntries;
    return this.#log.slice(this.#handedOut + 1, this.#readyTo() + 1, this.#bytesMax - this.#bytes);
  }

  /** Records that a page was returned. */
  handOut(entries: readonly Entry[]): void {
    const last = entries.at(-1);
    if (last === undefined) return;
    assert(entries[0]?.index === this.#handedOut + 1, "Entries are applied in order and once");
    this.#handedOut = last.index;
    this.#bytes += bytesOf(entries);
  }

  /** Records that a page was applied. */
  done(entries: readonly Entry[]): void {
    const last = entries.at(-1);
    if (last === undefined) return;
    this.#bytes = Math.max(0, this.#bytes - bytesOf(entries));
    // A newer snapshot may have been restored while a page was applied.
    this.#applied = Math.max(this.#applied, last.index);
  }

  /** Records that a snapshot was restored. Nothing up to it remains to be applied. */
  restored(index: number): void {
    this.#applied = Math.max(this.#applied, index);
    this.#handedOut = Math.max(this.#handedOut, index);
  }

  /** Entries after a snapshot wait until the snapshot is on disk. */
  #readyTo(): number {
    return this.#log.unstable.snapshot === undefined ? this.#log.committedStable : 0;
  }
}

// Finds changes of membership in a node's log that are not applied yet.

const pageBytes = 1024 * 1024;

/** The first change of membership from entry `from` to `last`, if there is one. */
export function nextConfChange(log: RaftLog, from: number, last: number): Entry | undefined {
  for (let next = from; next <= last; ) {
    const entries = log.slice(next, last + 1, pageBytes);
    const found = entries.find(({ type }) => type === "EntryConfChange");
    if (found !== undefined) return found;
    next += entries.length;
  }
  return undefined;
}

/**
 * The applied members, and the members after each later change in the log. After a crash, a node may not know that
 * these changes are committed. It must then win an election in all of these memberships. Otherwise it could lead while
 * another leader, elected by the new members, exists.
 */
export function membersAhead({ log, applying, membersIndex, group }: Raft): readonly ConfState[] {
  const all = [group.members];
  let members = group.members;
  for (let from = Math.max(applying.applied, membersIndex) + 1; ; ) {
    const entry = nextConfChange(log, from, log.lastIndex);
    if (entry === undefined) return all;
    members = changedMembers(members, decodeConfChange(entry.data));
    all.push(members);
    from = entry.index + 1;
  }
}

/**
 * Whether this node may campaign and lead: it has a vote in the applied membership or in a later one in its log, and no
 * snapshot is being written.
 *
 * The later one counts because it may be committed without this node knowing. Its vote can then be needed for a
 * majority, while it refuses candidates with shorter logs. So only this node can win.
 */
export function mayLead(raft: Raft): boolean {
  const { group, id, log } = raft;
  if (log.unstable.snapshot !== undefined) return false;
  return group.isVoter(id) || votersOf(membersAhead(raft)).includes(id);
}

/** Whether a committed change of membership is not applied yet. */
export function isChangeDecided({ log, applying }: Raft): boolean {
  return nextConfChange(log, applying.applied + 1, log.committed) !== undefined;
}
