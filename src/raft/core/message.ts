/** Raft messages: between nodes, from a node to itself, and to and from its storage threads. */

import type { Entry, HardState, Snapshot } from "./entry.ts";

/**
 * `MsgHup`, `MsgBeat`, `MsgCheckQuorum`, `MsgUnreachable`, `MsgSnapStatus`, and `MsgForgetLeader` are local, and never
 * go over the network. The four `MsgStorage…` types pass between a node and its own storage (see `Ready`).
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

/** A Raft message. Every type has the same fields, and unused ones are 0, empty, or false. */
export interface Message {
  readonly type: MessageType;
  readonly to: number;
  readonly from: number;
  readonly term: number;
  /** In `MsgApp`, the term of the entry at `index`. In vote requests, the term of the candidate's last entry. */
  readonly logTerm: number;
  /**
   * In `MsgApp`, the index just before `entries`. In `MsgAppResp`, the last accepted index or the rejected one. In
   * heartbeats, the round.
   */
  readonly index: number;
  readonly entries: readonly Entry[];
  readonly commit: number;
  /**
   * In vote messages, the term of the entry at `commit`. A recipient that has that entry learns that it's committed.
   */
  readonly commitTerm: number;
  /** In `MsgStorageAppend`, the vote to persist. */
  readonly vote: number;
  readonly snapshot: Snapshot | undefined;
  readonly reject: boolean;
  /**
   * In a rejecting `MsgAppResp`, the highest index at which the logs might match, with `logTerm` as its term. In
   * `MsgHeartbeatResp`, the sender's wall time, which is filled in outside the core.
   */
  readonly rejectHint: number;
  /**
   * In `MsgReadIndex` and its response, identifies the request. In vote requests, `TRANSFER_CONTEXT` for a leadership
   * transfer.
   */
  readonly context: Uint8Array;
  /** In `MsgStorageAppend` and `MsgStorageApply`, the messages to deliver once the operation completes. */
  readonly responses: readonly Message[];
}

/** A partial message. Omitted fields default to 0, empty, or false. */
export type MessageFields = Partial<Message> & Pick<Message, "type">;

/** The recipient of `MsgStorageAppend`: the logical thread that writes this node's log and hard state. */
export const LOCAL_APPEND_THREAD = Number.MAX_SAFE_INTEGER;

/** The recipient of `MsgStorageApply`: the logical thread that applies this node's committed entries. */
export const LOCAL_APPLY_THREAD = Number.MAX_SAFE_INTEGER - 1;

/** Shared by all empty byte fields. */
export const NO_BYTES = new Uint8Array(0);

const noEntries: readonly Entry[] = [];
const noResponses: readonly Message[] = [];

/** Fills in the defaults for a partial message. */
export function createMessage(fields: MessageFields): Message {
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

/** Whether `id` is one of the local storage threads. */
export function isLocalThread(id: number): boolean {
  return id === LOCAL_APPEND_THREAD || id === LOCAL_APPLY_THREAD;
}

/** A node's role. */
export type RaftState = "follower" | "preCandidate" | "candidate" | "leader";

/** Volatile state, which doesn't need to be persisted. */
export interface SoftState {
  /** The leader's ID, or 0 if it's unknown. */
  readonly lead: number;
  readonly raftState: RaftState;
}

/** The result of `readIndex`. The read is linearizable once `index` has been applied. */
export interface ReadState {
  readonly index: number;
  readonly requestCtx: Uint8Array;
}

/**
 * The work that a node needs its caller to do, which is to send `messages`. Those addressed to a local thread are
 * storage requests. Each thread handles its requests in order and then delivers their `responses`, using `step` for the
 * ones addressed to this node. That lets the node keep running during disk I/O.
 *
 * - `LOCAL_APPEND_THREAD` writes the hard state (unless `term` is 0), then `snapshot` or `entries`. A snapshot replaces
 *   the whole log and state. Entries replace the log from their first index on. A new term, vote, entry, or snapshot
 *   must be durable before the responses are delivered.
 * - `LOCAL_APPLY_THREAD` applies the committed `entries`, and calls `applyConfChange` for each membership change.
 */
export interface Ready {
  /** Undefined if it hasn't changed. */
  readonly softState: SoftState | undefined;
  /** The hard state being written, or undefined if it hasn't changed. */
  readonly hardState: HardState | undefined;
  readonly readStates: readonly ReadState[];
  /** The entries being written. */
  readonly entries: readonly Entry[];
  readonly messages: readonly Message[];
}
