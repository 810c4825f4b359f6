/** The messages of Raft: between nodes, from a node to itself, and to the threads that write and apply. */

import type { Entry, HardState, Snapshot } from "./entry.ts";

/**
 * `MsgHup`, `MsgBeat`, `MsgCheckQuorum`, `MsgUnreachable`, `MsgSnapStatus` and `MsgForgetLeader` are what a node tells
 * itself and never travel. The four of `MsgStorage…` go between a node and its own storage, as `Ready` says.
 */
export type MessageType =
  | "MsgHup"
  | "MsgBeat"
  | "MsgProp"
  | "MsgApp"
  | "MsgAppResp"
  | "MsgVote"
  | "MsgVoteResp"
  | "MsgPreVote"
  | "MsgPreVoteResp"
  | "MsgSnap"
  | "MsgHeartbeat"
  | "MsgHeartbeatResp"
  | "MsgUnreachable"
  | "MsgSnapStatus"
  | "MsgCheckQuorum"
  | "MsgTransferLeader"
  | "MsgTimeoutNow"
  | "MsgReadIndex"
  | "MsgReadIndexResp"
  | "MsgForgetLeader"
  | "MsgStorageAppend"
  | "MsgStorageAppendResp"
  | "MsgStorageApply"
  | "MsgStorageApplyResp";

/** One message. All types have the same fields; unused ones are 0, empty or false. */
export interface Message {
  readonly type: MessageType;
  readonly to: number;
  readonly from: number;
  readonly term: number;
  /** `MsgApp`: the term of the entry at `index`. Votes: the last term of the candidate's log. */
  readonly logTerm: number;
  /** `MsgApp`: the entry before `entries`. Responses: the last entry accepted, or the one refused. */
  readonly index: number;
  readonly entries: readonly Entry[];
  readonly commit: number;
  /** Votes: the term of the entry at `commit`. A voter that has this entry learns that it is committed. */
  readonly commitTerm: number;
  /** `MsgStorageAppend`: the vote to be stored. */
  readonly vote: number;
  readonly snapshot: Snapshot | undefined;
  readonly reject: boolean;
  /**
   * `MsgAppResp` that rejects: where the logs may agree; `logTerm` is the term there. `MsgHeartbeatResp`: the time of
   * the sender's clock, which is added outside of the core.
   */
  readonly rejectHint: number;
  /**
   * `MsgReadIndex` and heartbeats: identifies the request. Votes: `TRANSFER_CONTEXT` if a leader asked for the
   * election.
   */
  readonly context: Uint8Array;
  /** `MsgStorageAppend` and `MsgStorageApply`: messages to deliver when that is done. */
  readonly responses: readonly Message[];
}

/** A message as callers give it. Missing fields are 0, empty or false. */
export type MessageFields = Partial<Message> & Pick<Message, "type">;

/** The receiver of `MsgStorageAppend`: the thread that writes this node's log and hard state. */
export const LOCAL_APPEND_THREAD = Number.MAX_SAFE_INTEGER;

/** The receiver of `MsgStorageApply`: the thread that applies committed entries on this node. */
export const LOCAL_APPLY_THREAD = Number.MAX_SAFE_INTEGER - 1;

/** Shared by all empty fields. */
export const NO_BYTES = new Uint8Array(0);

const noEntries: readonly Entry[] = [];
const noResponses: readonly Message[] = [];

/** Completes a message. */
export function messageOf(fields: MessageFields): Message {
  return {
    type: fields.type,
    to: fields.to ?? 0,
    from: fields.from ?? 0,
    term: fields.term ?? 0,
    logTerm: fields.logTerm ?? 0,
    index: fields.index ?? 0,
    entries: fields.entries ?? noEntries,
    commit: fields.commit ?? 0,
    commitTerm: fields.commitTerm ?? 0,
    vote: fields.vote ?? 0,
    snapshot: fields.snapshot,
    reject: fields.reject ?? false,
    rejectHint: fields.rejectHint ?? 0,
    context: fields.context ?? NO_BYTES,
    responses: fields.responses ?? noResponses,
  };
}

/** Whether `id` is one of this node's own threads. */
export function isLocalThread(id: number): boolean {
  return id === LOCAL_APPEND_THREAD || id === LOCAL_APPLY_THREAD;
}

/** The role of a node. */
export type RaftState = "follower" | "preCandidate" | "candidate" | "leader";

/** State that need not be stored. */
export interface SoftState {
  /** The known leader, 0 for none. */
  readonly lead: number;
  readonly raftState: RaftState;
}

/** The answer to `readIndex`: a read is linearizable when the state has applied `index`. */
export interface ReadState {
  readonly index: number;
  readonly requestCtx: Uint8Array;
}

/**
 * What a node asks for. Send `messages`. Those to this node's own threads are requests, which each thread handles in
 * order. It then delivers their `responses`, those for this node with `step`. So the node continues while its disk works.
 *
 * - `LOCAL_APPEND_THREAD` writes the hard state, unless `term` is 0, then `snapshot` or `entries`. A snapshot replaces
 *   the whole log and state; entries replace what the log had from the first of them on. If the term, the vote, entries
 *   or a snapshot are new, all of it must survive a loss of power before the responses are delivered.
 * - `LOCAL_APPLY_THREAD` applies committed `entries`, and calls `applyConfChange` for each change of membership.
 */
export interface Ready {
  /** Undefined if it has not changed. */
  readonly softState: SoftState | undefined;
  /** The hard state to be written; undefined if it has not changed. */
  readonly hardState: HardState | undefined;
  readonly readStates: readonly ReadState[];
  /** The entries to be written. */
  readonly entries: readonly Entry[];
  readonly messages: readonly Message[];
}
