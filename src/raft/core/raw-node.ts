/**
 * A node of a Raft group, driven from outside: it never waits, reads no clock, draws no random number and uses no disk
 * or network. The caller calls `tick` at regular times and `step` for each received message, and executes what `ready`
 * returns.
 *
 * The interface follows etcd-io/raft. The paper is "In Search of an Understandable Consensus Algorithm" (comments give
 * only its section numbers), the dissertation "Consensus: Bridging Theory and Practice". "bug 5" is a bug that other
 * implementations had, listed in test/raft/core/known-bugs.ts.
 */

import { assert } from "../../primitives/assert.ts";
import { KronError } from "../../primitives/errors.ts";
import type { Config } from "./config.ts";
import { becomeFollower, tellCommitted } from "./election.ts";
import type { ConfState, Entry, HardState, Snapshot } from "./entry.ts";
import { type ConfChange, changedMembers, encodeConfChange } from "./membership.ts";
import {
  isLocalThread,
  LOCAL_APPEND_THREAD,
  LOCAL_APPLY_THREAD,
  type Message,
  type MessageFields,
  type MessageType,
  messageOf,
  type RaftState,
  type Ready,
  type SoftState,
} from "./message.ts";
import type { ProgressState } from "./progress.ts";
import { mayLead, nextConfChange, Raft } from "./raft.ts";
import { broadcastAppend, commitByQuorum, sendAppend } from "./replication.ts";
import { step } from "./step.ts";

/** The result of sending a snapshot. */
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

/** One node. `Ready` documents what to do. */
export class RawNode {
  readonly #raft: Raft;
  /** The values that were returned last, to find changes. */
  #softState: SoftState;
  #hardState: HardState;

  /** Reads `config.storage`. Throws `KRON_OPTION_INVALID`, and `KRON_JOURNAL_CORRUPT` if entries are missing. */
  constructor(config: Config) {
    this.#raft = new Raft(config);
    this.#softState = softStateOf(this.#raft);
    // The stored values. If the node has changed them, the first `Ready` contains the difference.
    this.#hardState = config.storage.initialState().hardState;
  }

  /**
   * One tick has passed; options count in ticks. After a pause of the process, call it for all missed ticks before
   * anything else.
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
   * Handles a message from another node or from this node's own threads. Outdated ones are ignored. Throws
   * `KRON_FRAME_INVALID` for a type that is never sent, and `KRON_JOURNAL_CORRUPT` if entries are missing that this
   * node had confirmed: it must stop.
   */
  step(message: MessageFields): void {
    const whole = messageOf(message);
    if (localTypes.has(whole.type) && !isLocalThread(whole.from)) {
      throw new KronError("KRON_FRAME_INVALID", `${whole.type} never comes from another node`);
    }
    step(this.#raft, whole);
  }

  /**
   * Proposes `data` for the log of a leader. Several pieces become consecutive entries. Throws `KRON_PROPOSAL_DROPPED`,
   * also on a follower.
   */
  propose(data: Uint8Array | readonly Uint8Array[]): void {
    const pieces = data instanceof Uint8Array ? [data] : data;
    this.#propose(pieces.map((piece) => ({ term: 0, index: 0, type: "EntryNormal", data: piece })));
  }

  /**
   * Proposes a change of membership. If it is impossible now, an empty entry is committed instead. Throws
   * `KRON_PROPOSAL_DROPPED`.
   */
  proposeConfChange(change: ConfChange): void {
    const data = encodeConfChange(change);
    this.#propose([{ term: 0, index: 0, type: "EntryConfChange", data }]);
  }

  /**
   * Applies the change in a committed `EntryConfChange`, and returns the membership to store with the state. Throws
   * `KRON_CONFLICT` if the change is impossible; no leader commits such a change.
   */
  applyConfChange(change: ConfChange): ConfState {
    return applyConfChange(this.#raft, change);
  }

  /** Whether `ready` would return anything. */
  hasReady(): boolean {
    const { messages, promises, readStates, log, applying } = this.#raft;
    return (
      messages.length > 0 ||
      promises.length > 0 ||
      readStates.length > 0 ||
      log.unstable.hasNext ||
      log.unstable.nextSnapshot !== undefined ||
      applying.hasNext ||
      this.#nextSoftState() !== undefined ||
      this.#nextHardState() !== undefined
    );
  }

  /** What to do now. Everything is returned once. */
  ready(): Ready {
    const raft = this.#raft;
    const { log, applying, readStates, messages, promises } = raft;
    const softState = this.#nextSoftState();
    const hardState = this.#nextHardState();
    const snapshot = log.unstable.nextSnapshot;
    const entries = log.unstable.next();
    const committed = applying.next();
    assert(snapshot === undefined || entries.length + committed.length === 0, "A snapshot comes alone");
    if (hardState !== undefined || entries.length > 0 || snapshot !== undefined || promises.length > 0) {
      messages.push(appendRequest(raft, hardState, entries, snapshot));
    }
    if (committed.length > 0) messages.push(applyRequest(raft, committed));
    log.unstable.handOut();
    applying.handOut(committed);
    raft.reads.roundHasLeft();
    if (softState !== undefined) this.#softState = softState;
    if (hardState !== undefined) this.#hardState = hardState;
    Object.assign(raft, { messages: [], promises: [], readStates: [] });
    return { softState, hardState, readStates, entries, messages };
  }

  /** The state of the node and, on a leader, of the members. */
  status(): Status {
    return statusOf(this.#raft);
  }

  /** Transfers the leadership to `transferee`, a voter. Ends without success after an election timeout. */
  transferLeader(transferee: number): void {
    this.#stepLocal({ type: "MsgTransferLeader", from: transferee });
  }

  /** Forgets the leader, so that this follower may vote at once when the leader is known to be gone. */
  forgetLeader(): void {
    this.#stepLocal({ type: "MsgForgetLeader" });
  }

  /** Reports that the last message to `id` was not delivered. */
  reportUnreachable(id: number): void {
    this.#stepLocal({ type: "MsgUnreachable", from: id });
  }

  /**
   * Reports the result of sending a snapshot to `id`. Until then, or until `id` answers, nothing else is sent to it.
   */
  reportSnapshot(id: number, status: SnapshotStatus): void {
    this.#stepLocal({ type: "MsgSnapStatus", from: id, reject: status === "SnapshotFailure" });
  }

  /**
   * Asks for an index to read at. `readStates` will contain it with `requestCtx`, which identifies the request. A read
   * of a state that has applied that index is linearizable. There may be no answer; then ask again.
   */
  readIndex(requestCtx: Uint8Array): void {
    this.#stepLocal({ type: "MsgReadIndex", context: requestCtx });
  }

  #stepLocal(fields: MessageFields): void {
    step(this.#raft, messageOf({ from: this.#raft.id, ...fields }));
  }

  #propose(entries: readonly Entry[]): void {
    const raft = this.#raft;
    if (entries.length === 0 || !step(raft, messageOf({ type: "MsgProp", from: raft.id, entries }))) return;
    throw new KronError("KRON_PROPOSAL_DROPPED", `Node ${raft.id} cannot take a proposal now`, {
      hint: "Propose again when there is a leader, and less is waiting to be committed",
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
 * What to write, with the messages that may be sent after it. The last one confirms the end of the log in the current
 * term, because in a later term the entries may have changed (bug 28).
 */
function appendRequest(
  { id, term, log, promises }: Raft,
  hardState: HardState | undefined,
  entries: readonly Entry[],
  snapshot: Snapshot | undefined,
): Message {
  const responses = [...promises];
  if (!log.unstable.isEmpty || snapshot !== undefined) {
    const end = log.unstable.isEmpty ? {} : { index: log.lastIndex, logTerm: log.lastTerm };
    const confirmation = { type: "MsgStorageAppendResp", from: LOCAL_APPEND_THREAD, to: id, term, snapshot } as const;
    responses.push(messageOf({ ...confirmation, ...end }));
  }
  const written = { ...hardState, entries, snapshot };
  return messageOf({ type: "MsgStorageAppend", from: id, to: LOCAL_APPEND_THREAD, ...written, responses });
}

function applyRequest({ id }: Raft, entries: readonly Entry[]): Message {
  const response = messageOf({ type: "MsgStorageApplyResp", from: LOCAL_APPLY_THREAD, to: id, entries });
  return messageOf({ type: "MsgStorageApply", from: id, to: LOCAL_APPLY_THREAD, entries, responses: [response] });
}

/** Applies a committed change. Throws `KRON_CONFLICT` when it does not fit the current membership. */
function applyConfChange(raft: Raft, change: ConfChange): ConfState {
  const { group, log, applying, membersIndex } = raft;
  // A snapshot that is being written has replaced the entries, and has its own members.
  if (log.unstable.snapshot === undefined) {
    const from = Math.max(applying.applied, membersIndex) + 1;
    raft.membersIndex = nextConfChange(log, from, log.committed)?.index ?? membersIndex;
  }
  const members = changedMembers(group.members, change);
  const wasMember = group.progressOf(raft.id) !== undefined;
  // Replication to a new member begins with the last entry.
  group.change(members, Math.max(1, log.lastIndex));
  if (raft.state !== "leader") return members;
  // A leader that has just become a member must count itself.
  if (!wasMember && group.progressOf(raft.id) !== undefined) {
    raft.promise({ type: "MsgAppResp", to: raft.id, index: log.lastIndex });
  }
  if (!mayLead(raft)) {
    becomeFollower(raft, raft.term, 0);
    return members;
  }
  if (!group.isVoter(raft.transferee)) raft.transferee = 0;
  // The quorum may be smaller now.
  if (commitByQuorum(raft)) broadcastAppend(raft);
  else for (const id of group.ids) if (id !== raft.id) sendAppend(raft, id, false);
  return members;
}

/** Consecutive terms without a leader before election timeouts become longer. Fewer may be split votes. */
const hastyTerms = 2;
/** The largest factor for election timeouts. */
const timeoutFactorMax = 4;

/** One tick has passed. */
function tick(raft: Raft): void {
  raft.electionElapsed += 1;
  if (raft.lead !== 0) raft.ledTerm = raft.term;
  if (raft.state === "leader") tickLeader(raft);
  else if (raft.electionElapsed >= raft.electionTimeout * timeoutFactor(raft)) {
    // A node that cannot campaign must not protect a leader that is gone either (bug 12).
    raft.lead = 0;
    if (mayLead(raft)) stepLocal(raft, "MsgHup");
    else tellCommitted(raft);
    raft.electionElapsed = 0;
  }
}

/**
 * The factor for election timeouts: it doubles with each term without a leader. If disks or the network take longer
 * than an election timeout, votes arrive after their candidate has given up, and the next term would fail too.
 */
function timeoutFactor({ term, ledTerm }: Raft): number {
  return Math.min(timeoutFactorMax, 2 ** Math.max(0, term - ledTerm - hastyTerms));
}

function tickLeader(raft: Raft): void {
  const { electionTick, heartbeatTick, checkQuorum } = raft.config;
  raft.heartbeatElapsed += 1;
  if (raft.electionElapsed >= electionTick) {
    raft.electionElapsed = 0;
    if (checkQuorum) stepLocal(raft, "MsgCheckQuorum");
    // The transfer of leadership has timed out.
    raft.transferee = 0;
  }
  if (raft.state === "leader" && raft.heartbeatElapsed >= heartbeatTick) {
    raft.heartbeatElapsed = 0;
    stepLocal(raft, "MsgBeat");
  }
}

function stepLocal(raft: Raft, type: "MsgHup" | "MsgCheckQuorum" | "MsgBeat"): void {
  step(raft, messageOf({ type, from: raft.id }));
}

/** The progress of one member. */
export interface ProgressStatus {
  readonly state: ProgressState;
  /** The last entry known to be on its disk. */
  readonly match: number;
  /** The next entry to send to it. */
  readonly next: number;
  /** The index of the snapshot that is being sent to it, 0 for none. */
  readonly pendingSnapshot: number;
  /** Whether a message has come from it since the last check of the quorum. */
  readonly recentActive: boolean;
  /** Unanswered `MsgApp` with entries. */
  readonly inflights: number;
}

/** The state of a node and its group. */
export interface Status {
  readonly id: number;
  readonly term: number;
  readonly vote: number;
  readonly commit: number;
  readonly applied: number;
  /** The end of its log, on disk or not. */
  readonly lastIndex: number;
  readonly lead: number;
  readonly state: RaftState;
  /** The node that the leadership is being transferred to, 0 for none. */
  readonly leadTransferee: number;
  readonly config: ConfState;
  /** By node id, including this one; empty unless this node leads. */
  readonly progress: ReadonlyMap<number, ProgressStatus>;
}

/** Copies the state of `raft`. */
function statusOf(raft: Raft): Status {
  const { id, term, vote, lead, state, log, applying, group } = raft;
  const progress = new Map<number, ProgressStatus>();
  for (const member of state === "leader" ? group.ids : []) {
    const known = group.progressOf(member);
    if (known === undefined) continue;
    const { match, next, pendingSnapshot, recentActive, inflights } = known;
    progress.set(member, {
      state: known.state,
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
