import type { Entry, HardState } from "./entry.ts";
import type { Message } from "./message.ts";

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
