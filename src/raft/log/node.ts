/**
 * Drives the Raft core with a real clock, journal, and transport.
 *
 * Messages, proposals, and ticks go into the `RawNode`. Votes and append responses are held until earlier writes are
 * synced. Other outgoing messages, such as heartbeats, don't wait for the disk. One write is in flight at a time, and
 * the next one accumulates behind it. Committed entries go to the listener in order.
 */

import { diskStallMs, watchSync } from "../../journal/watch-sync.ts";
import type { CancelWait, Clock, ReplicaJournal, ReplicaState } from "../../ports.ts";
import { KronError } from "../../primitives/errors.ts";
import { atEndOfTurn } from "../../system/system.ts";
import type { Entry, Snapshot } from "../core/entry.ts";
import { type ConfChange, decodeConfChange } from "../core/membership.ts";
import { LOCAL_APPEND_THREAD, LOCAL_APPLY_THREAD, type Message, type SoftState } from "../core/message.ts";
import { RawNode, type SnapshotStatus, type Status } from "../core/raw-node.ts";
import { CommitIndexBatcher } from "./commit-index-batcher.ts";
import { FastElection } from "./fast-election.ts";
import { applyMemberChange, type Members } from "./members.ts";
import { Peers } from "./peers.ts";
import { PendingReads } from "./pending-reads.ts";
import { StableLog } from "./stable-log.ts";

/** Controls how quickly a cluster detects a failed leader. */
export interface Timing {
  /** The heartbeat interval, which is also the length of a Raft tick. */
  readonly heartbeatMs: number;
  /** A node starts an election after hearing nothing from a leader for one to two times this long. */
  readonly electionMs: number;
}

/**
 * `standard` is for nodes in one data center. `edge` is for small boards, and wakes up a quarter as often. Failover
 * normally takes up to twice `electionMs`, plus the time to sync the votes. Election timeouts back off if elections
 * keep failing.
 */
export const timings = {
  standard: { heartbeatMs: 100, electionMs: 1_000 },
  edge: { heartbeatMs: 400, electionMs: 2_000 },
} as const satisfies Record<string, Timing>;

/** Receives a node's events, one at a time and in index order. */
export interface NodeListener {
  /** These entries were appended to the local log, but may not be committed. */
  appended(entries: readonly Entry[]): void;
  /** These entries are committed and on the local disk. Any membership changes among them have been applied. */
  committed(entries: readonly Entry[]): void;
  /** This node is now the leader. All earlier entries have been passed to `committed`. */
  leading(): void;
  /** This node has stopped leading, or the leader has changed. `leader` is 0 if it's unknown. */
  following(leader: number): void;
  /** See `LogSink.stalled`. */
  stalled?(isStalled: boolean): void;
  /**
   * The leader sent a snapshot because it has compacted the entries we need. The node has stopped, and the listener
   * must restore the snapshot.
   */
  replaced(snapshot: Snapshot): void;
}

export interface NodeOptions {
  readonly id: number;
  readonly journal: ReplicaJournal;
  readonly clock: Clock;
  /** Returns a random number in [0, 1). Each node must get a different sequence. */
  readonly random: () => number;
  readonly timing: Timing;
  /** The membership as of `journal.state.commit`. Everything up to that index must already be applied. */
  readonly members: Members;
  /**
   * Sends messages to peers. Delivery can be unreliable, since Raft retries. Must not call back into the node
   * synchronously.
   */
  readonly send: (messages: readonly Message[]) => void;
  readonly listener: NodeListener;
  /** Returns a snapshot for followers that need compacted entries, or undefined if there is none. */
  readonly snapshot: () => Snapshot | undefined;
  /** The wall time of the last applied entry that had records. Breaks the tie when two clocks disagree. */
  readonly logTimeMs: () => number;
  /** A clock that's earlier than this wall time was never set, so its node only leads if no other can. */
  readonly unsetBeforeMs?: (() => number) | undefined;
}

/** Maximum size of uncommitted entries. The engine's own limit is lower. */
const maxUncommittedBytes = 128 * 1024 * 1024;
/**
 * Maximum bytes in flight to one follower. A returning follower can be arbitrarily far behind, so it catches up in
 * chunks of this size, which keeps it from delaying heartbeats or other nodes.
 */
const maxInflightBytes = 512 * 1024;
const maxMessageBytes = maxInflightBytes / 4;

/** One running Raft node. */
export class RaftNode {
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
  /** On the leader, how long that write has been pending since a majority committed its entries without us. */
  #outpacedMs = 0;
  /** The hard state as of the last completed write. */
  #written: ReplicaState;
  #softState: SoftState = { lead: 0, raftState: "follower" };
  #term: number;
  #appliedIndex: number;
  #appliedTerm = 0;
  #hasNotifiedLeadership = false;
  #isProcessingReady = false;
  #isStopped = false;
  #isRetiring = false;
  #cancelProcessReady: CancelWait | undefined;
  #cancelTick: CancelWait | undefined;
  #lastTickMs: number;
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
      maxUncommittedEntriesSize: maxUncommittedBytes,
      maxSizePerMsg: maxMessageBytes,
      maxInflightBytes,
    });

    this.#reads = new PendingReads(clock, (context) => this.#raw.readIndex(context));
    this.#commitBatcher = new CommitIndexBatcher(clock, options.send);
    this.#fastElection = new FastElection({
      raw: this.#raw,
      clock,
      random,
      heartbeatMs: timing.heartbeatMs,
      processReady: () => this.#processReady(),
      isVoting: () => this.#isVoting,
    });
    this.#lastTickMs = clock.monotonicMs();
  }

  /** Starts participating in the cluster. A sole voter campaigns immediately. */
  start(): void {
    const { voters } = this.#members.confState;
    if (voters.length === 1 && voters[0] === this.#options.id) this.#raw.campaign();
    this.#scheduleTick();
    this.#scheduleProcessReady();
  }

  get members(): Members {
    return this.#members;
  }

  /** The leader's ID, or 0 if it's unknown. */
  get leader(): number {
    return this.#softState.lead;
  }

  /** Whether this node is the leader and has applied every entry from earlier terms. */
  get isLeading(): boolean {
    return this.#hasNotifiedLeadership;
  }

  /**
   * On the leader, the best candidate for a leadership transfer: the most up-to-date voter that's active and has a good
   * clock.
   */
  get bestTransferee(): number | undefined {
    const { progress, config, id } = this.status();
    const [best] = config.voters
      .filter((voter) => voter !== id && progress.get(voter)?.recentActive === true && !this.peers.isClockSkewed(voter))
      .sort((a, b) => (progress.get(b)?.match ?? 0) - (progress.get(a)?.match ?? 0));
    return best;
  }

  get appliedIndex(): number {
    return this.#appliedIndex;
  }

  /** Returns this node's Raft status. On the leader, that includes each member's progress. */
  status(): Status {
    return this.#raw.status();
  }

  /** Handles messages from peers. */
  receive(messages: readonly Message[]): void {
    if (this.#isStopped) return;

    this.#runDueTicks();
    this.peers.onReceived(messages);
    for (const message of messages) this.#raw.step(message);
    this.#processReady();

    // A new leader may have been waiting for these clock readings.
    if (messages.some(({ type }) => type === "MsgHeartbeatResp")) this.#notifyLeadership();
  }

  /** Proposes consecutive entries. Call `processReady` to send them. Throws `KRON_PROPOSAL_DROPPED`. */
  propose(data: readonly Uint8Array[]): void {
    this.#runDueTicks();
    this.#raw.propose(data);
  }

  /** Processes pending work immediately, for callers that are already at the end of an event loop iteration. */
  processReady(): void {
    this.#processReady();
  }

  /** Proposes a membership change. Throws `KRON_PROPOSAL_DROPPED`. */
  proposeConfChange(change: ConfChange): void {
    this.#runDueTicks();
    this.#raw.proposeConfChange(change);
    this.#scheduleProcessReady();
  }

  /**
   * Resolves once everything committed before this call has been applied locally. Rejects with `KRON_REQUEST_TIMEOUT` after
   * `timeoutMs`.
   */
  readIndex(timeoutMs: number): Promise<void> {
    const read = this.#reads.add(timeoutMs);
    this.#scheduleProcessReady();
    return read;
  }

  /** Starts transferring leadership to another voter. The transfer is abandoned after an election timeout. */
  transferLeader(to: number): void {
    this.#raw.transferLeader(to);
    // Raft drops proposals during a transfer, so stop acting as the leader now.
    if (this.#hasNotifiedLeadership && this.status().leadTransferee !== 0) {
      this.#hasNotifiedLeadership = false;
      this.#options.listener.following(0);
    }

    this.#scheduleProcessReady();
  }

  /** Reports that a peer is unreachable, which throttles replication to it. */
  reportUnreachable(id: number): void {
    this.#report(() => this.#raw.reportUnreachable(id));
  }

  /** Reports that a peer's process has exited. */
  reportGone(id: number): void {
    if (!this.#isStopped) this.#fastElection.onNodeGone(id);
  }

  /** Reports the outcome of sending a snapshot. */
  reportSnapshot(id: number, status: SnapshotStatus): void {
    this.#report(() => this.#raw.reportSnapshot(id, status));
  }

  #report(action: () => void): void {
    if (this.#isStopped) return;
    action();
    this.#scheduleProcessReady();
  }

  /**
   * Stays in the cluster, but declines to lead. If this node is elected before it stops, it transfers leadership away.
   */
  retire(): void {
    this.#isRetiring = true;
  }

  /** Stops participating in the cluster. After this, it's safe to close the journal. */
  stop(): void {
    this.#isStopped = true;
    this.#fastElection.stop();
    this.#commitBatcher.flush();
    this.#cancelProcessReady?.();
    this.#cancelTick?.();
    this.#reads.rejectAll(new KronError("KRON_STOPPED", "The node has stopped"));
  }

  /** Schedules ticks at a fixed rate, so that late wake-ups don't add up and delay elections. */
  #scheduleTick(): void {
    if (this.#isStopped) return;

    const { clock, timing } = this.#options;
    const remainingMs = this.#lastTickMs + timing.heartbeatMs - clock.monotonicMs();
    this.#cancelTick = clock.wakeAfter(Math.max(1, Math.ceil(remainingMs)), () => this.#onTick());
  }

  #onTick(): void {
    this.#runDueTicks();
    this.#scheduleTick();
    this.#reads.retry();

    const hasComparedClocks = this.#compareClocks();
    // Resume leading if a leadership transfer timed out.
    this.#notifyLeadership();

    const { journal, timing } = this.#options;
    this.#outpacedMs = this.#isOutpaced ? this.#outpacedMs + timing.heartbeatMs : 0;
    const hasWorseDisk = this.#outpacedMs > (journal.isDiskFull ? 0 : diskStallMs);
    const canYield = this.#softState.raftState === "leader" && (hasComparedClocks || this.#isRetiring);
    if (hasWorseDisk || (canYield && this.#shouldYieldLeadership)) this.#stepDown();

    this.#processReady();
  }

  /**
   * Whether we lead, and a majority already has the entries that we're still writing. That shows that another node
   * could do better. If the other disks are just as slow or full, an election would only make things worse.
   */
  get #isOutpaced(): boolean {
    if (this.#writing === undefined || this.#softState.raftState !== "leader") return false;
    return this.status().commit >= (this.#writing.entries.at(-1)?.index ?? 0);
  }

  /**
   * Runs overdue ticks. A leader that was suspended replays its missed ticks before doing anything else, so it notices
   * that it has lost contact with its followers. A follower runs at most one, or it would needlessly challenge a
   * healthy leader.
   */
  #runDueTicks(): void {
    const { clock, timing } = this.#options;
    const due = Math.floor((clock.monotonicMs() - this.#lastTickMs) / timing.heartbeatMs);
    if (due <= 0) return;

    this.#lastTickMs += due * timing.heartbeatMs;
    const maxTicks =
      this.#softState.raftState === "leader" ? Math.ceil((3 * timing.electionMs) / timing.heartbeatMs) : 1;
    for (let tick = this.#isVoting ? 0 : Math.min(due, maxTicks); tick > 0; tick -= 1) this.#raw.tick();
    this.#processReady();
  }

  /**
   * Whether a vote may still be on its way to disk. We pause the election timer during that time. Otherwise a candidate
   * could time out and need a new vote before the first was even sent, and two nodes whose syncs finish together could
   * split the vote forever.
   */
  get #isVoting(): boolean {
    return this.#writing !== undefined && this.#softState.lead === 0;
  }

  /** Processes pending work at the end of this event loop iteration, once all of its messages have arrived. */
  #scheduleProcessReady(): void {
    if (this.#isStopped) return;
    this.#cancelProcessReady ??= atEndOfTurn(() => {
      this.#cancelProcessReady = undefined;
      this.#processReady();
    });
  }

  #processReady(): void {
    if (this.#isProcessingReady) return;

    this.#isProcessingReady = true;
    try {
      while (!this.#isStopped && this.#raw.hasReady()) this.#handleReady();
    } finally {
      this.#isProcessingReady = false;
    }
  }

  #handleReady(): void {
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

    if (outgoing.length > 0) this.#options.send(this.peers.prepareOutgoing(outgoing));
    this.#write();

    for (const { entries: committed, responses } of applies) {
      this.#apply(committed);
      for (const response of responses) this.#raw.step(response);
    }

    this.#reads.advance(readStates, this.#appliedIndex);
  }

  /**
   * Whether another node should lead, because this one is shutting down or its clock is skewed. A sole voter always has
   * to lead.
   */
  get #shouldYieldLeadership(): boolean {
    return this.#members.confState.voters.length > 1 && (this.#isRetiring || this.peers.isOwnClockSkewed);
  }

  /**
   * Returns whether we've heard enough to judge our own clock: a quorum agrees with it, or every voter has responded.
   * If a voter is down, we settle for a quorum of responses after an election timeout.
   */
  #compareClocks(): boolean {
    const { id, timing, clock, logTimeMs, unsetBeforeMs } = this.#options;
    const { voters } = this.#members.confState;
    const others = this.#softState.raftState === "leader" ? voters.filter((voter) => voter !== id) : [];
    const { comparedCount, agreeingCount } = this.peers.compareClocks(
      others,
      timing.electionMs,
      logTimeMs(),
      unsetBeforeMs?.(),
    );

    const quorum = Math.floor(voters.length / 2) + 1;
    const hasWaited = clock.monotonicMs() - this.#electedAtMs >= timing.electionMs;
    return agreeingCount >= quorum || comparedCount > others.length || (hasWaited && comparedCount >= quorum);
  }

  /**
   * Transfers leadership away, because this node is shutting down, has a skewed clock, or can't write to its journal.
   */
  #stepDown(): void {
    const best = this.bestTransferee;
    if (best !== undefined) this.transferLeader(best);
  }

  #changeRole(next: SoftState): void {
    const before = this.#softState;
    this.#softState = next;
    if (next.raftState === "leader") {
      this.#electedAtMs = this.#options.clock.monotonicMs();
      // The responses carry the clock readings that `#notifyLeadership` waits for.
      this.#raw.heartbeat();
      return;
    }

    if (!this.#hasNotifiedLeadership && before.lead === next.lead) return;
    this.#hasNotifiedLeadership = false;
    this.#options.listener.following(next.lead);
  }

  /** Starts writing all pending appends, unless a write is already in flight. */
  #write(): void {
    while (this.#writing === undefined && this.#appends.length > 0 && !this.#isStopped) {
      const write = mergeAppends(this.#appends, this.#written);
      this.#appends = [];
      if (write.snapshot !== undefined) {
        this.#installSnapshot(write, write.snapshot);
        return;
      }

      if (!write.mustSync) {
        // The commit index can be relearned after a crash, so it can wait for the next real write.
        this.#written = write.state;
        this.#deliver(write.responses);
        continue;
      }

      const { journal, clock, listener } = this.#options;
      // A full disk also keeps a write pending, but the journal reports that itself.
      const stopWatching = watchSync(clock, (isStalled) => listener.stalled?.(isStalled && !journal.isDiskFull));
      this.#writing = write;
      journal.write(write.state, write.entries, () => {
        stopWatching();
        this.#onWritten(write);
      });
    }
  }

  #onWritten(write: PendingWrite): void {
    this.#writing = undefined;
    this.#outpacedMs = 0;
    this.#written = write.state;
    this.#log.onWritten(write.entries);
    if (this.#isStopped) return;

    this.#deliver(write.responses);
    this.#write();
    this.#processReady();
  }

  /**
   * Persists the term first, because a node must never go back to an older one. The listener restores the snapshot
   * itself.
   */
  #installSnapshot({ state }: PendingWrite, snapshot: Snapshot): void {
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

    if (outgoing.length > 0) this.#options.send(this.peers.prepareOutgoing(outgoing));
  }

  #apply(entries: readonly Entry[]): void {
    for (const entry of entries) {
      if (entry.type !== "EntryConfChange") continue;
      const change = decodeCommitted(entry, decodeConfChange);
      this.#members = applyMemberChange(this.#members, change);
      this.#raw.applyConfChange(change);
    }

    this.#appliedIndex = entries.at(-1)?.index ?? this.#appliedIndex;
    this.#options.listener.committed(entries);
    this.#appliedTerm = entries.at(-1)?.term ?? this.#appliedTerm;
    this.#notifyLeadership();
  }

  /**
   * Reports leadership once our first entry is applied, since it follows everything earlier leaders committed, and once
   * our clock has been checked, since it decides what is due.
   */
  #notifyLeadership(): void {
    if (this.#hasNotifiedLeadership || this.#isStopped || this.#softState.raftState !== "leader") return;
    if (this.#appliedTerm !== this.#term || this.status().leadTransferee !== 0) return;
    if (!this.#compareClocks() || this.#shouldYieldLeadership) return;

    this.#hasNotifiedLeadership = true;
    this.#options.listener.leading();
  }
}

interface PendingWrite {
  readonly state: ReplicaState;
  readonly entries: readonly Entry[];
  /** Delivered once the write is synced. */
  readonly responses: readonly Message[];
  readonly snapshot: Snapshot | undefined;
  /** False if only the commit index changed. */
  readonly mustSync: boolean;
}

/** Merges several `MsgStorageAppend` messages into one write. `written` is the hard state already in the journal. */
function mergeAppends(appends: readonly Message[], written: ReplicaState): PendingWrite {
  let state = written;
  let entries: Entry[] = [];
  let snapshot: Snapshot | undefined;
  const responses: Message[] = [];

  for (const append of appends) {
    // All three fields are 0 if the hard state didn't change.
    if (append.term !== 0) state = { term: append.term, vote: append.vote, commit: append.commit };
    if (append.snapshot !== undefined) {
      snapshot = append.snapshot;
      entries = [];
    }

    const from = append.entries[0]?.index;
    if (from !== undefined) {
      const keepCount = entries.findIndex(({ index }) => index >= from);
      if (keepCount >= 0) entries.length = keepCount;
      // A later append can start before an earlier one, in which case it has replaced all of those entries.
      for (const entry of append.entries) entries.push(entry);
    }

    for (const response of append.responses) responses.push(response);
  }

  const hasTermOrVoteChanged = state.term !== written.term || state.vote !== written.vote;
  return {
    state,
    entries,
    responses,
    snapshot,
    mustSync: hasTermOrVoteChanged || entries.length > 0 || snapshot !== undefined,
  };
}

/**
 * Decodes a committed entry's data with `decode`. Any error becomes `KRON_JOURNAL_CORRUPT`, because a node can't skip
 * the entry.
 */
export function decodeCommitted<Value>({ index, data }: Entry, decode: (data: Uint8Array) => Value): Value {
  try {
    return decode(data);
  } catch (cause) {
    throw new KronError("KRON_JOURNAL_CORRUPT", `Committed entry ${index} can't be decoded`, {
      cause,
      hint: "Run `kron doctor`",
    });
  }
}
