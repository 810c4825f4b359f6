/**
 * A node of a cluster: the core with a clock, a journal and the other nodes.
 *
 * Messages, proposals and ticks go to the `RawNode`. Messages to other nodes leave at once, and heartbeats never wait
 * for the disk. A message that confirms data leaves only after the sync of that data. One write is in flight at a time;
 * meanwhile the next one is collected. Committed entries go to the listener, in order.
 */

import type { CancelWait, Clock, ReplicaJournal, ReplicaState } from "../../ports.ts";
import { KronError } from "../../primitives/errors.ts";
import { atEndOfTurn } from "../../system/system.ts";
import type { Entry, Snapshot } from "../core/entry.ts";
import { type ConfChange, decodeConfChange } from "../core/membership.ts";
import { LOCAL_APPEND_THREAD, LOCAL_APPLY_THREAD, type Message, type SoftState } from "../core/message.ts";
import { RawNode, type SnapshotStatus, type Status } from "../core/raw-node.ts";
import { CommitIndexBatcher } from "./commit-index-batcher.ts";
import { FastElection } from "./fast-election.ts";
import { type Members, membersAfter } from "./members.ts";
import { Peers } from "./peers.ts";
import { PendingReads } from "./pending-reads.ts";
import { StableLog } from "./stable-log.ts";

/** How fast a cluster notices that its leader is gone. */
export interface Timing {
  /** One heartbeat; the unit of the others. */
  readonly heartbeatMs: number;
  /** After one to two times this without a message from a leader, a node starts an election. */
  readonly electionMs: number;
}

/**
 * For nodes in one data centre, and for small boards, which wake a quarter as often. Twice `electionMs` and the votes, which wait for
 * disks, are the longest that a cluster is without a leader: 5 s at most. Disks that take longer than an election timeout get more time.
 */
export const timings = {
  standard: { heartbeatMs: 100, electionMs: 1_000 },
  edge: { heartbeatMs: 400, electionMs: 2_000 },
} as const satisfies Record<string, Timing>;

/** Receives events one after another, in index order. */
export interface NodeListener {
  /** This node has added these entries to its log. They may not be committed. */
  appended(entries: readonly Entry[]): void;
  /** These entries are committed, and on this disk. Changes of membership among them have taken effect. */
  committed(entries: readonly Entry[]): void;
  /** This node leads. Everything committed before was passed to `committed`. */
  leading(): void;
  /** This node does not lead any more, or the leader has changed; `leader` is 0 while none is known. */
  following(leader: number): void;
  /**
   * The leader has sent a snapshot, as it no longer has the entries. The node has stopped, and its owner restores the
   * snapshot.
   */
  replaced(snapshot: Snapshot): void;
}

/** The options of a node. */
export interface NodeOptions {
  readonly id: number;
  readonly journal: ReplicaJournal;
  readonly clock: Clock;
  /** Returns a random number from 0 to below 1, different on each node. */
  readonly random: () => number;
  readonly timing: Timing;
  /** The members as of `journal.state.commit`. Everything up to that index must have been applied. */
  readonly members: Members;
  /** Sends messages to other nodes. Lost messages are repeated in some form. Must not call back synchronously. */
  readonly send: (messages: readonly Message[]) => void;
  readonly listener: NodeListener;
  /** The snapshot for followers that lack entries which are no longer in this log; undefined if there is none. */
  readonly snapshot: () => Snapshot | undefined;
  /** The wall time of the last applied entry. Settles which of two disagreeing clocks is wrong. */
  readonly logTimeMs: () => number;
}

/** Maximum size of uncommitted entries. The engine's own limit is lower. */
const uncommittedBytesMax = 128 * 1024 * 1024;
/**
 * Maximum number of bytes on the way to one follower. A follower that returns may lack any number of entries. They are
 * read, sent, written and applied in pieces of this size, so that heartbeats and other nodes are not delayed.
 */
const inflightBytesMax = 512 * 1024;
const messageBytesMax = inflightBytesMax / 4;

/** One node. */
export class ClusterNode {
  readonly peers: Peers;
  readonly #options: NodeOptions;
  readonly #raw: RawNode;
  readonly #log: StableLog;
  readonly #reads: PendingReads;
  readonly #commitBatcher: CommitIndexBatcher;
  readonly #fastElection: FastElection;
  #members: Members;
  #appends: Message[] = [];
  #writing: PendingWrite | undefined;
  /** The term, vote and commit index in the journal. */
  #written: ReplicaState;
  #soft: SoftState = { lead: 0, raftState: "follower" };
  #term: number;
  #appliedIndex: number;
  #appliedTerm = 0;
  #isLeadTold = false;
  #isPumping = false;
  #isStopped = false;
  #isRetiring = false;
  #cancelTurn: CancelWait | undefined;
  #cancelTick: CancelWait | undefined;
  #tickedMs: number;
  #electedAtMs = 0;

  constructor(options: NodeOptions) {
    const { id, journal, clock, random, timing, members, snapshot } = options;
    this.#options = options;
    this.peers = new Peers(clock);
    this.#members = members;
    this.#written = journal.state;
    this.#term = journal.state.term;
    this.#appliedIndex = journal.state.commit;
    this.#log = new StableLog(journal, members.confState, snapshot);
    this.#raw = new RawNode({
      id,
      random,
      storage: this.#log,
      applied: journal.state.commit,
      heartbeatTick: 1,
      electionTick: Math.max(2, Math.round(timing.electionMs / timing.heartbeatMs)),
      maxUncommittedEntriesSize: uncommittedBytesMax,
      maxSizePerMsg: messageBytesMax,
      maxInflightBytes: inflightBytesMax,
    });
    this.#reads = new PendingReads(clock, (context) => this.#raw.readIndex(context));
    this.#commitBatcher = new CommitIndexBatcher(clock, options.send);
    this.#fastElection = new FastElection({
      raw: this.#raw,
      clock,
      random,
      heartbeatMs: timing.heartbeatMs,
      processReady: () => this.#pump(),
      isVoting: () => this.#isVoting,
    });
    this.#tickedMs = clock.monotonicMs();
  }

  /** Starts to take part. A node that is the only voter leads at once. */
  start(): void {
    const { voters } = this.#members.confState;
    if (voters.length === 1 && voters[0] === this.#options.id) this.#raw.campaign();
    this.#tickLater();
    this.#pumpLater();
  }

  get members(): Members {
    return this.#members;
  }

  /** The known leader, 0 for none. */
  get leader(): number {
    return this.#soft.lead;
  }

  /** Whether this node leads and everything before its term is applied. */
  get isLeading(): boolean {
    return this.#isLeadTold;
  }

  /** On the leader: the voter with the longest log that may lead; undefined if there is none. */
  get heir(): number | undefined {
    const { progress, config, id } = this.status();
    const [best] = config.voters
      .filter((voter) => voter !== id && progress.get(voter)?.recentActive === true && !this.peers.isClockOff(voter))
      .sort((one, other) => (progress.get(other)?.match ?? 0) - (progress.get(one)?.match ?? 0));
    return best;
  }

  get appliedIndex(): number {
    return this.#appliedIndex;
  }

  /** The state of the node and, on a leader, of the members. */
  status(): Status {
    return this.#raw.status();
  }

  /** Handles messages of other nodes. */
  receive(messages: readonly Message[]): void {
    if (this.#isStopped) return;
    this.#catchUp();
    this.peers.heard(messages);
    for (const message of messages) this.#raw.step(message);
    this.#pump();
    // A new leader may have been waiting for these clock readings.
    if (messages.some(({ type }) => type === "MsgHeartbeatResp")) this.#tellLead();
  }

  /** Proposes consecutive entries, which are sent with `goOn`. Throws `KRON_PROPOSAL_DROPPED`. */
  propose(data: readonly Uint8Array[]): void {
    this.#catchUp();
    this.#raw.propose(data);
  }

  /** Processes the pending work now, for callers that are already at the end of a turn. */
  goOn(): void {
    this.#pump();
  }

  /** Proposes a change of membership. Throws `KRON_PROPOSAL_DROPPED`. */
  proposeConfChange(change: ConfChange): void {
    this.#catchUp();
    this.#raw.proposeConfChange(change);
    this.#pumpLater();
  }

  /**
   * Resolves when everything committed before the call is applied here. Rejects with `KRON_DEADLINE` after `timeoutMs`.
   */
  readIndex(timeoutMs: number): Promise<void> {
    const read = this.#reads.add(timeoutMs);
    this.#pumpLater();
    return read;
  }

  /** Transfers the leadership to another voter. The transfer is given up after an election timeout. */
  transferLeader(to: number): void {
    this.#raw.transferLeader(to);
    // Proposals are dropped from now on.
    if (this.#isLeadTold && this.status().leadTransferee !== 0) {
      this.#isLeadTold = false;
      this.#options.listener.following(0);
    }
    this.#pumpLater();
  }

  /** Reports that a node cannot be reached, so that less is sent to it. */
  reportUnreachable(id: number): void {
    this.#report(() => this.#raw.reportUnreachable(id));
  }

  /** Reports that the process of a node has ended. */
  reportGone(id: number): void {
    if (!this.#isStopped) this.#fastElection.onNodeGone(id);
  }

  /** Reports how sending a snapshot ended. */
  reportSnapshot(id: number, status: SnapshotStatus): void {
    this.#report(() => this.#raw.reportSnapshot(id, status));
  }

  #report(note: () => void): void {
    if (this.#isStopped) return;
    note();
    this.#pumpLater();
  }

  /** Continues without leading. If the node is elected before it stops, it transfers the leadership. */
  retire(): void {
    this.#isRetiring = true;
  }

  /** Stops taking part. The journal may be closed afterwards. */
  stop(): void {
    this.#isStopped = true;
    this.#fastElection.stop();
    this.#commitBatcher.flush();
    this.#cancelTurn?.();
    this.#cancelTick?.();
    this.#reads.rejectAll(new KronError("KRON_STOPPED", "The node has stopped"));
  }

  /** Schedules the next tick at a fixed rate. Otherwise late wake-ups would add up and delay elections. */
  #tickLater(): void {
    if (this.#isStopped) return;
    const { clock, timing } = this.#options;
    const leftMs = this.#tickedMs + timing.heartbeatMs - clock.monotonicMs();
    this.#cancelTick = clock.wakeAfter(Math.max(1, Math.ceil(leftMs)), () => {
      this.#catchUp();
      this.#tickLater();
      this.#reads.retry();
      const hasComparedClocks = this.#compareClocks();
      // The transfer of leadership may have failed.
      this.#tellLead();
      if (this.#options.journal.isRefused && this.#isLeadTold) this.#resign();
      else if (this.#soft.raftState === "leader" && (hasComparedClocks || this.#isRetiring) && this.#isUnfit) {
        this.#resign();
      }
      this.#pump();
    });
  }

  /**
   * Processes all due ticks. A leader that was frozen or asleep processes them before anything else, and so notices
   * that it has heard from no node. A follower would only depose its leader without a reason.
   */
  #catchUp(): void {
    const { clock, timing } = this.#options;
    const due = Math.floor((clock.monotonicMs() - this.#tickedMs) / timing.heartbeatMs);
    if (due <= 0) return;
    this.#tickedMs += due * timing.heartbeatMs;
    const most = this.#soft.raftState === "leader" ? Math.ceil((3 * timing.electionMs) / timing.heartbeatMs) : 1;
    for (let tick = this.#isVoting ? 0 : Math.min(due, most); tick > 0; tick -= 1) this.#raw.tick();
    this.#pump();
  }

  /**
   * Whether a vote may still be being written. Election time stands still meanwhile. Otherwise a candidate that asks
   * again before the vote is confirmed would need another one, and two nodes whose disks finish at the same moment
   * could split their votes for ever.
   */
  get #isVoting(): boolean {
    return this.#writing !== undefined && this.#soft.lead === 0;
  }

  /** Processes the pending work at the end of this turn, when all messages of the turn have arrived. */
  #pumpLater(): void {
    if (this.#isStopped) return;
    this.#cancelTurn ??= atEndOfTurn(() => {
      this.#cancelTurn = undefined;
      this.#pump();
    });
  }

  #pump(): void {
    if (this.#isPumping) return;
    this.#isPumping = true;
    try {
      while (!this.#isStopped && this.#raw.hasReady()) this.#work();
    } finally {
      this.#isPumping = false;
    }
  }

  #work(): void {
    const { softState, hardState, entries, messages, readStates } = this.#raw.ready();
    if (hardState !== undefined) this.#term = hardState.term;
    if (softState !== undefined) this.#changeRole(softState);
    if (entries.length > 0) this.#options.listener.appended(entries);
    const outgoing: Message[] = [];
    const applies: Message[] = [];
    for (const message of messages) {
      if (message.to === LOCAL_APPEND_THREAD) this.#appends.push(message);
      else if (message.to === LOCAL_APPLY_THREAD) applies.push(message);
      else if (!this.#commitBatcher.defer(message)) outgoing.push(message);
    }
    if (outgoing.length > 0) this.#options.send(this.peers.leaving(outgoing));
    this.#write();
    for (const { entries: committed, responses } of applies) {
      this.#apply(committed);
      for (const response of responses) this.#raw.step(response);
    }
    this.#reads.advance(readStates, this.#appliedIndex);
  }

  /** Whether another node should lead: this one is about to stop, or its clock is wrong. A single node must lead. */
  get #isUnfit(): boolean {
    return this.#members.confState.voters.length > 1 && (this.#isRetiring || this.peers.isOwnClockOff);
  }

  /**
   * Returns whether we've heard enough to judge our own clock: a quorum agrees with it, or every voter has answered. If a voter is down, we
   * settle for a quorum of answers after an election timeout.
   */
  #compareClocks(): boolean {
    const { id, timing, clock, logTimeMs } = this.#options;
    const { voters } = this.#members.confState;
    const others = this.#soft.raftState === "leader" ? voters.filter((voter) => voter !== id) : [];
    const { comparedCount, agreeingCount } = this.peers.compareClocks(others, timing.electionMs, logTimeMs());
    const quorum = Math.floor(voters.length / 2) + 1;
    const hasWaited = clock.monotonicMs() - this.#electedAtMs >= timing.electionMs;
    return agreeingCount >= quorum || comparedCount > others.length || (hasWaited && comparedCount >= quorum);
  }

  /** Transfers the leadership, as this node is unfit or its disk refuses the log. */
  #resign(): void {
    const best = this.heir;
    if (best !== undefined) this.transferLeader(best);
  }

  #changeRole(next: SoftState): void {
    const before = this.#soft;
    this.#soft = next;
    if (next.raftState === "leader") {
      this.#electedAtMs = this.#options.clock.monotonicMs();
      // The responses carry the clock readings that `#tellLead` waits for.
      this.#raw.heartbeat();
      return;
    }
    if (!this.#isLeadTold && before.lead === next.lead) return;
    this.#isLeadTold = false;
    this.#options.listener.following(next.lead);
  }

  /** Writes everything that is waiting, unless a write is running. */
  #write(): void {
    while (this.#writing === undefined && this.#appends.length > 0 && !this.#isStopped) {
      const write = mergeAppends(this.#appends, this.#written);
      this.#appends = [];
      if (write.snapshot !== undefined) {
        this.#replace(write, write.snapshot);
        return;
      }
      if (!write.mustSync) {
        // A commit index alone is learned again after a crash; it goes with the next write.
        this.#written = write.state;
        this.#deliver(write.responses);
        continue;
      }
      this.#writing = write;
      this.#options.journal.write(write.state, write.entries, () => this.#onWritten(write));
    }
  }

  #onWritten(write: PendingWrite): void {
    this.#writing = undefined;
    this.#written = write.state;
    this.#log.wrote(write.entries);
    if (this.#isStopped) return;
    this.#deliver(write.responses);
    this.#write();
    this.#pump();
  }

  /** The term is stored first, as a node must never return to an older one. The owner does the rest. */
  #replace({ state }: PendingWrite, snapshot: Snapshot): void {
    this.#options.journal.write({ ...state, commit: this.#written.commit }, [], () => {
      this.stop();
      this.#options.listener.replaced(snapshot);
    });
    this.#writing = { state, entries: [], responses: [], snapshot, mustSync: true };
  }

  #deliver(responses: readonly Message[]): void {
    const outgoing: Message[] = [];
    for (const response of responses) {
      if (response.to === this.#options.id) this.#raw.step(response);
      else outgoing.push(response);
    }
    if (outgoing.length > 0) this.#options.send(this.peers.leaving(outgoing));
  }

  #apply(entries: readonly Entry[]): void {
    for (const entry of entries) {
      if (entry.type !== "EntryConfChange") continue;
      const change = readCommitted(entry, decodeConfChange);
      this.#members = membersAfter(this.#members, change);
      this.#raw.applyConfChange(change);
    }
    this.#appliedIndex = entries.at(-1)?.index ?? this.#appliedIndex;
    this.#options.listener.committed(entries);
    this.#appliedTerm = entries.at(-1)?.term ?? this.#appliedTerm;
    this.#tellLead();
  }

  /**
   * Reports leadership once our first entry is applied, since it follows everything earlier leaders committed, and once our clock has been
   * checked, since it decides what is due.
   */
  #tellLead(): void {
    if (this.#isLeadTold || this.#isStopped || this.#soft.raftState !== "leader") return;
    if (this.#appliedTerm !== this.#term || this.status().leadTransferee !== 0) return;
    if (!this.#compareClocks() || this.#isUnfit) return;
    this.#isLeadTold = true;
    this.#options.listener.leading();
  }
}

interface PendingWrite {
  readonly state: ReplicaState;
  readonly entries: readonly Entry[];
  /** To deliver when everything is synced. */
  readonly responses: readonly Message[];
  readonly snapshot: Snapshot | undefined;
  /** Whether anything here must be synced. */
  readonly mustSync: boolean;
}

/** Combines several `MsgStorageAppend` into one write. `written` is what the journal already has. */
function mergeAppends(appends: readonly Message[], written: ReplicaState): PendingWrite {
  let state = written;
  let entries: Entry[] = [];
  let snapshot: Snapshot | undefined;
  const responses: Message[] = [];
  for (const append of appends) {
    // Without a change of the hard state all three are 0.
    if (append.term !== 0) state = { term: append.term, vote: append.vote, commit: append.commit };
    if (append.snapshot !== undefined) {
      snapshot = append.snapshot;
      entries = [];
    }
    const from = append.entries[0]?.index;
    if (from !== undefined) {
      const kept = entries.findIndex(({ index }) => index >= from);
      if (kept >= 0) entries.length = kept;
      // Later entries can begin before earlier ones, and then replace all of them.
      for (const entry of append.entries) entries.push(entry);
    }
    for (const response of append.responses) responses.push(response);
  }
  const isPromise = state.term !== written.term || state.vote !== written.vote;
  return { state, entries, responses, snapshot, mustSync: isPromise || entries.length > 0 || snapshot !== undefined };
}

/**
 * Decodes the data of a committed entry with `read`. Any error becomes `KRON_JOURNAL_CORRUPT`, because a node cannot
 * skip a committed entry.
 */
export function readCommitted<Value>({ index, data }: Entry, read: (data: Uint8Array) => Value): Value {
  try {
    return read(data);
  } catch (cause) {
    throw new KronError("KRON_JOURNAL_CORRUPT", `Entry ${index} is committed, but cannot be read`, {
      cause,
      hint: "Run `kron doctor`",
    });
  }
}
