/** The interface to the cluster that an engine runs in. `src/cluster` implements it. */

import type { ClusterView } from "../core/views/cluster-view.ts";

/** The cluster, as seen from one of its nodes. */
export interface ClusterControl {
  /** Whether this node accepts writes. */
  readonly isLeading: boolean;
  view(): ClusterView;
  /** Undefined until the node has started. */
  outages(): ClusterOutages | undefined;
  /**
   * Returns the leader's view, the only one with every node's progress. Falls back to this node's view if the leader
   * doesn't respond.
   */
  leaderView(): Promise<ClusterView>;
  /**
   * Resolves once this node has applied everything that was committed at the time of the call. Rejects with
   * `KRON_REQUEST_TIMEOUT`.
   */
  catchUp(timeoutMs: number): Promise<void>;
  /** Transfers leadership to `to`, or to the most up-to-date healthy voter. Returns the new leader's ID. */
  transferLeadership(to?: number): Promise<number>;
  /** Removes a node permanently. */
  remove(id: number): Promise<void>;
  /**
   * Calls a method on the leader, waiting for an election if necessary. `signal` also cancels the call on the leader.
   * Rejects with the method's error, with `KRON_NOT_LEADER` if no leader received the call, or with
   * `KRON_OUTCOME_UNKNOWN`.
   */
  request(method: string, params: unknown, signal?: AbortSignal): Promise<unknown>;
  /**
   * Calls the leader's `read` handler. Rejects with the handler's error. Resolves to undefined, without waiting for an
   * election, if this node is the leader or no leader responds.
   */
  readFromLeader(params: unknown, signal?: AbortSignal): Promise<{ readonly result: unknown } | undefined>;
  /** Calls a method on every reachable node. Returns the responses by node ID. */
  broadcast(method: string, params: unknown): Promise<ReadonlyMap<number, unknown>>;
  /** Registers the handler for calls to `method` from other nodes. */
  handleRequests(method: string, handler: RequestHandler): void;
}

/** What a node knows about the cluster's outages. Times are in epoch milliseconds. */
export interface ClusterOutages {
  /** The nodes that it can't reach. A busy one can miss a few heartbeats, so it's only down once `isConfirmed`. */
  readonly unreachable: readonly { readonly name: string; readonly sinceMs: number; readonly isConfirmed: boolean }[];
  /** When it last had a leader, or else when it started. */
  readonly leaderSeenAtMs: number;
  /** The time without a leader that ended with this node's election, unless that was brief. */
  readonly vacancy: { readonly sinceMs: number; readonly untilMs: number } | undefined;
}

/** Handles a call from another node. `signal` is aborted when the caller stops waiting. */
export type RequestHandler = (params: unknown, signal: AbortSignal) => Promise<unknown>;
