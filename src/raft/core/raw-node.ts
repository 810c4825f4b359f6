/**
 * A Raft node as a pure state machine: it has no I/O, timers, clock, or randomness of its own. The caller invokes
 * `tick` at regular intervals and `step` for each incoming message, and then does whatever `ready` returns.
 *
 * The interface follows etcd-io/raft. In this directory's comments, bare section numbers refer to the paper "In Search
 * of an Understandable Consensus Algorithm", and "dissertation" means "Consensus: Bridging Theory and Practice".
 * References like "bug 5" are to bugs found in other implementations, which are listed in test/raft/core/known-bugs.ts.
 */

import { assert } from "../../primitives/assert.ts";
import { KronError } from "../../primitives/errors.ts";
import type { Config } from "./config.ts";
import { becomeFollower, broadcastCommitIndex } from "./election.ts";
import type { ConfState, Entry, HardState, Snapshot } from "./entry.ts";
import { type ConfChange, encodeConfChange, nextConfState } from "./membership.ts";
import {
  createMessage,
  isLocalThread,
  LOCAL_APPEND_THREAD,
  LOCAL_APPLY_THREAD,
  type Message,
  type MessageFields,
  type MessageType,
  type RaftState,
  type Ready,
  type SoftState,
} from "./message.ts";
import type { ProgressState } from "./progress.ts";
import { isPromotable, nextConfChange, Raft } from "./raft.ts";
import { broadcastAppend, maybeCommit, sendAppend } from "./replication.ts";
import { step } from "./step.ts";

export type SnapshotStatus = "SnapshotFinish" | "SnapshotFailure";

const localTypes: ReadonlySet<MessageType> = new Set<MessageType>([
  "MsgHup",
  "MsgBeat",
  "MsgUnreachable",
  "MsgSnapStatus",
  "MsgCheckQuorum",
  "MsgForgetLeader",
  "MsgStorageAppend",
  "MsgStorageAppendResp",
  "MsgStorageApply",
  "MsgStorageApplyResp",
]);

/** The Raft core's public interface. See `Ready` for the caller's responsibilities. */
export class RawNode {
  readonly #raft: Raft;
  /** The values from the last `Ready`, for detecting changes. */
  #softState: SoftState;
  #hardState: HardState;

  /** Restores the node from `config.storage`. Throws `KRON_JOURNAL_CORRUPT` if committed entries are missing. */
  constructor(config: Config) {
    this.#raft = new Raft(config);
    this.#softState = softStateOf(this.#raft);
    // Start from the stored hard state, so the first `Ready` includes any changes made during construction.
    this.#hardState = config.storage.initialState().hardState;
  }

  /**
   * Advances the logical clock by one tick. A leader that was suspended must catch up on missed ticks before anything
   * else.
   */
  tick(): void {
    tick(this.#raft);
  }

  /** Starts an election. */
  campaign(): void {
    this.#stepLocal({ type: "MsgHup" });
  }

  /** On a leader, sends a round of heartbeats without waiting for the next tick. */
  heartbeat(): void {
    this.#stepLocal({ type: "MsgBeat" });
  }

  /**
   * Handles a message from a peer or from one of this node's storage threads. Stale messages are ignored. Throws
   * `KRON_FRAME_INVALID` if a peer sent a local-only type. Throws `KRON_JOURNAL_CORRUPT` if this node has lost entries
   * it acknowledged, in which case it must stop.
   */
  step(message: MessageFields): void {
    const full = createMessage(message);
    if (localTypes.has(full.type) && !isLocalThread(full.from)) {
      throw new KronError("KRON_FRAME_INVALID", `Received local-only message type ${full.type} from another node`);
    }
    step(this.#raft, full);
  }

  /**
   * Proposes `data` on the leader. An array becomes consecutive entries. Throws `KRON_PROPOSAL_DROPPED`, including on a
   * follower.
   */
  propose(data: Uint8Array | readonly Uint8Array[]): void {
    const payloads = data instanceof Uint8Array ? [data] : data;
    this.#propose(payloads.map((payload) => ({ term: 0, index: 0, type: "EntryNormal", data: payload })));
  }

  /**
   * Proposes a membership change. If it isn't allowed right now, an empty entry is committed in its place. Throws
   * `KRON_PROPOSAL_DROPPED`.
   */
  proposeConfChange(change: ConfChange): void {
    const data = encodeConfChange(change);
    this.#propose([{ term: 0, index: 0, type: "EntryConfChange", data }]);
  }

  /**
   * Applies the change in a committed `EntryConfChange`, and returns the membership to store with the state. Throws
   * `KRON_CONFLICT` for an invalid change, which no leader would commit.
   */
  applyConfChange(change: ConfChange): ConfState {
    return applyConfChange(this.#raft, change);
  }

  /** Whether `ready` has any work to return. */
  hasReady(): boolean {
    const { messages, msgsAfterAppend, readStates, log, applying } = this.#raft;
    return (
      messages.length > 0 ||
      msgsAfterAppend.length > 0 ||
      readStates.length > 0 ||
      log.unstable.hasNext ||
      log.unstable.nextSnapshot !== undefined ||
      applying.hasNext ||
      this.#nextSoftState() !== undefined ||
      this.#nextHardState() !== undefined
    );
  }

  /** Returns the pending work. Each item is returned only once. */
  ready(): Ready {
    const raft = this.#raft;
    const { log, applying, readStates, messages, msgsAfterAppend } = raft;
    const softState = this.#nextSoftState();
    const hardState = this.#nextHardState();
    const snapshot = log.unstable.nextSnapshot;
    const entries = log.unstable.next();
    const committed = applying.next();
    assert(snapshot === undefined || entries.length + committed.length === 0, "A Ready with a snapshot has no entries");

    if (hardState !== undefined || entries.length > 0 || snapshot !== undefined || msgsAfterAppend.length > 0) {
      messages.push(newStorageAppendMsg(raft, hardState, entries, snapshot));
    }
    if (committed.length > 0) messages.push(newStorageApplyMsg(raft, committed));

    log.unstable.acceptInProgress();
    applying.acceptApplying(committed);
    raft.reads.markRoundSent();

    if (softState !== undefined) this.#softState = softState;
    if (hardState !== undefined) this.#hardState = hardState;
    raft.messages = [];
    raft.msgsAfterAppend = [];
    raft.readStates = [];

    return { softState, hardState, readStates, entries, messages };
  }

  /** Returns this node's status. On the leader, that includes each member's progress. */
  status(): Status {
    return statusOf(this.#raft);
  }

  /**
   * Starts transferring leadership to `transferee`, which must be a voter. The transfer is abandoned after an election
   * timeout.
   */
  transferLeader(transferee: number): void {
    this.#stepLocal({ type: "MsgTransferLeader", from: transferee });
  }

  /** Makes a follower forget its leader, so it can vote immediately. Use this when the leader is known to be dead. */
  forgetLeader(): void {
    this.#stepLocal({ type: "MsgForgetLeader" });
  }

  /** Reports that the last message to `id` wasn't delivered. */
  reportUnreachable(id: number): void {
    this.#stepLocal({ type: "MsgUnreachable", from: id });
  }

  /**
   * Reports the outcome of sending a snapshot to `id`. Replication to that node is paused until this is called or the
   * node responds.
   */
  reportSnapshot(id: number, status: SnapshotStatus): void {
    this.#stepLocal({ type: "MsgSnapStatus", from: id, reject: status === "SnapshotFailure" });
  }

  /**
   * Requests a read index, which later appears in `readStates` along with `requestCtx`. A read is linearizable once
   * that index has been applied. The request can be lost silently, so the caller has to retry.
   */
  readIndex(requestCtx: Uint8Array): void {
    this.#stepLocal({ type: "MsgReadIndex", context: requestCtx });
  }

  #stepLocal(fields: MessageFields): void {
    step(this.#raft, createMessage({ from: this.#raft.id, ...fields }));
  }

  #propose(entries: readonly Entry[]): void {
    const raft = this.#raft;
    if (entries.length === 0 || !step(raft, createMessage({ type: "MsgProp", from: raft.id, entries }))) return;

    throw new KronError("KRON_PROPOSAL_DROPPED", `Node ${raft.id} can't accept proposals right now`, {
      hint: "Retry once there's a leader and the backlog of uncommitted entries has shrunk",
      details: { lead: raft.lead, state: raft.state, uncommittedBytes: raft.uncommittedBytes },
    });
  }

  #nextSoftState(): SoftState | undefined {
    const next = softStateOf(this.#raft);
    return next.lead === this.#softState.lead && next.raftState === this.#softState.raftState ? undefined : next;
  }

  #nextHardState(): HardState | undefined {
    const next = this.#raft.hardState;
    const { term, vote, commit } = this.#hardState;
    return next.term === term && next.vote === vote && next.commit === commit ? undefined : next;
  }
}

function softStateOf({ lead, state }: Raft): SoftState {
  return { lead, raftState: state };
}

/**
 * Builds a `MsgStorageAppend`, with the responses to deliver once it's durable. The last response acknowledges the end
 * of the log. It's tied to the current term, because the entries may be replaced in a later one (bug 28).
 */
function newStorageAppendMsg(
  { id, term, log, msgsAfterAppend }: Raft,
  hardState: HardState | undefined,
  entries: readonly Entry[],
  snapshot: Snapshot | undefined,
): Message {
  const responses = [...msgsAfterAppend];
  if (!log.unstable.isEmpty || snapshot !== undefined) {
    const hasEntries = !log.unstable.isEmpty;
    const index = hasEntries ? log.lastIndex : 0;
    const logTerm = hasEntries ? log.lastTerm : 0;
    responses.push(
      createMessage({
        type: "MsgStorageAppendResp",
        from: LOCAL_APPEND_THREAD,
        to: id,
        term,
        snapshot,
        index,
        logTerm,
      }),
    );
  }

  return createMessage({
    type: "MsgStorageAppend",
    from: id,
    to: LOCAL_APPEND_THREAD,
    term: hardState?.term ?? 0,
    vote: hardState?.vote ?? 0,
    commit: hardState?.commit ?? 0,
    entries,
    snapshot,
    responses,
  });
}

function newStorageApplyMsg({ id }: Raft, entries: readonly Entry[]): Message {
  const response = createMessage({ type: "MsgStorageApplyResp", from: LOCAL_APPLY_THREAD, to: id, entries });
  return createMessage({ type: "MsgStorageApply", from: id, to: LOCAL_APPLY_THREAD, entries, responses: [response] });
}

/** Applies a committed change. Throws `KRON_CONFLICT` if it's invalid for the current membership. */
function applyConfChange(raft: Raft, change: ConfChange): ConfState {
  const { group, log, applying, membersIndex } = raft;
  // A pending snapshot has replaced the entries, and brings its own membership.
  if (log.unstable.snapshot === undefined) {
    const from = Math.max(applying.applied, membersIndex) + 1;
    raft.membersIndex = nextConfChange(log, from, log.committed)?.index ?? membersIndex;
  }

  const members = nextConfState(group.members, change);
  const wasMember = group.progressOf(raft.id) !== undefined;
  // Start probing a new member at the last entry.
  group.change(members, Math.max(1, log.lastIndex));
  if (raft.state !== "leader") return members;

  // A leader that has just become a member needs to count its own log toward the quorum.
  if (!wasMember && group.progressOf(raft.id) !== undefined) {
    raft.sendAfterAppend({ type: "MsgAppResp", to: raft.id, index: log.lastIndex });
  }

  if (!isPromotable(raft)) {
    becomeFollower(raft, raft.term, 0);
    return members;
  }

  if (!group.isVoter(raft.transferee)) raft.transferee = 0;
  // The quorum may have shrunk.
  if (maybeCommit(raft)) broadcastAppend(raft);
  else for (const id of group.ids) if (id !== raft.id) sendAppend(raft, id, { sendIfEmpty: false });
  return members;
}

/** How many leaderless terms in a row we tolerate before backing off. The first few may just be split votes. */
const termsBeforeBackoff = 2;
/** Cap on the election timeout's backoff factor. */
const maxTimeoutFactor = 4;

function tick(raft: Raft): void {
  raft.electionElapsed += 1;
  if (raft.lead !== 0) raft.lastTermWithLeader = raft.term;

  if (raft.state === "leader") tickLeader(raft);
  else if (raft.electionElapsed >= raft.electionTimeout * timeoutFactor(raft)) {
    // Even a node that can't campaign must forget a leader that's gone, so that it can vote for another (bug 12).
    raft.lead = 0;
    if (isPromotable(raft)) stepLocal(raft, "MsgHup");
    else broadcastCommitIndex(raft);
    raft.electionElapsed = 0;
  }
}

/**
 * Returns the election timeout's backoff factor, which doubles with each leaderless term. If disks or the network are
 * slower than the timeout, votes arrive after the candidate has given up, and every term would fail the same way.
 */
function timeoutFactor({ term, lastTermWithLeader }: Raft): number {
  return Math.min(maxTimeoutFactor, 2 ** Math.max(0, term - lastTermWithLeader - termsBeforeBackoff));
}

function tickLeader(raft: Raft): void {
  const { electionTick, heartbeatTick, checkQuorum } = raft.config;
  raft.heartbeatElapsed += 1;
  if (raft.electionElapsed >= electionTick) {
    raft.electionElapsed = 0;
    if (checkQuorum) stepLocal(raft, "MsgCheckQuorum");
    // Abandon any leadership transfer, since it has timed out.
    raft.transferee = 0;
  }

  if (raft.state === "leader" && raft.heartbeatElapsed >= heartbeatTick) {
    raft.heartbeatElapsed = 0;
    stepLocal(raft, "MsgBeat");
  }
}

function stepLocal(raft: Raft, type: "MsgHup" | "MsgCheckQuorum" | "MsgBeat"): void {
  step(raft, createMessage({ type, from: raft.id }));
}

/** The leader's view of one member's replication progress. */
export interface ProgressStatus {
  readonly state: ProgressState;
  /** The last index known to be on the member's disk. */
  readonly match: number;
  /** The next index to send. */
  readonly next: number;
  /** The index of the snapshot being sent, or 0. */
  readonly pendingSnapshot: number;
  /** Whether the member has responded since the last quorum check. */
  readonly recentActive: boolean;
  /** The number of unacknowledged `MsgApp` messages that carry entries. */
  readonly inflights: number;
}

/** A point-in-time copy of a node's Raft state. */
export interface Status extends HardState {
  readonly id: number;
  readonly applied: number;
  /** The last index in the log, including unstable entries. */
  readonly lastIndex: number;
  readonly lead: number;
  readonly state: RaftState;
  /** The target of a leadership transfer in progress, or 0. */
  readonly leadTransferee: number;
  readonly config: ConfState;
  /** Keyed by node ID, including this node's. Empty except on the leader. */
  readonly progress: ReadonlyMap<number, ProgressStatus>;
}

function statusOf(raft: Raft): Status {
  const { id, term, vote, lead, state, log, applying, group } = raft;
  const progress = new Map<number, ProgressStatus>();
  for (const member of state === "leader" ? group.ids : []) {
    const memberProgress = group.progressOf(member);
    if (memberProgress === undefined) continue;

    const { match, next, pendingSnapshot, recentActive, inflights } = memberProgress;
    progress.set(member, {
      state: memberProgress.state,
      match,
      next,
      pendingSnapshot,
      recentActive,
      inflights: inflights.count,
    });
  }

  return {
    id,
    term,
    vote,
    commit: log.committed,
    applied: applying.applied,
    lastIndex: log.lastIndex,
    lead,
    state,
    leadTransferee: raft.transferee,
    config: group.members,
    progress,
  };
}
