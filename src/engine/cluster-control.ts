/** The interface to the cluster that an engine runs in. `src/cluster` implements it. */

import type { ClusterView } from "../core/views/cluster-view.ts";

/** The cluster, as each of its nodes offers it. */
export interface ClusterControl {
  /** Whether this node accepts changes. */
  readonly isLeading: boolean;
  view(): ClusterView;
  /** The leader's view, which alone knows how far each node is; this node's own if the leader does not answer. */
  wholeView(): Promise<ClusterView>;
  /** Resolves when this node has applied everything that was committed at the call. Rejects with `KRON_DEADLINE`. */
  catchUp(timeoutMs: number): Promise<void>;
  /** Transfers the leadership to `to`, or to the node with the longest log. Returns its number. */
  handOver(to?: number): Promise<number>;
  /** Removes a node permanently. */
  remove(id: number): Promise<void>;
  /**
   * Calls a method on the leader, and waits for one to be elected if necessary. `signal` ends the call there, too. Rejects like the method,
   * with `KRON_NOT_LEADER` if no leader got the call, or with `KRON_OUTCOME_UNKNOWN`.
   */
  request(method: string, params: unknown, signal?: AbortSignal): Promise<unknown>;
  /** Calls a method on all reachable nodes; answers by node number. */
  askNodes(method: string, params: unknown): Promise<ReadonlyMap<number, unknown>>;
  /** Sets the function that answers other nodes when they call `method`. */
  answerRequests(method: string, answer: RequestAnswer): void;
}

/** Answers a call of another node. `signal` is aborted when that node no longer waits. */
export type RequestAnswer = (params: unknown, signal: AbortSignal) => Promise<unknown>;
