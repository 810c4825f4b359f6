/** The status of a cluster, as one of its nodes reports it. */

/** One node. Values that only the leader knows are null elsewhere. */
export interface NodeView {
  readonly id: number;
  /** Its address for the other nodes; empty until it has reported one. */
  readonly address: string;
  readonly http: string;
  /** A learner receives the log and has no vote yet. */
  readonly role: "leader" | "voter" | "learner";
  /** Whether there is a connection to it. True for the node that answers. */
  readonly isUp: boolean;
  /** `silent`: no message for an election timeout. `behind`: it is still catching up. */
  readonly health: "ok" | "behind" | "silent" | null;
  /** The term in which it last answered. */
  readonly term: number | null;
  /** The last entry on its disk, and the number of committed entries after it. */
  readonly match: number | null;
  readonly lag: number | null;
  /** By how much its clock is ahead of the leader's, in milliseconds; negative if behind. */
  readonly clockOffsetMs: number | null;
}

/** The cluster. */
export interface ClusterView {
  /** The node that was asked. */
  readonly nodeId: number;
  /** Null while no node is known to lead. */
  readonly leaderId: number | null;
  readonly term: number;
  readonly commitIndex: number;
  readonly appliedIndex: number;
  readonly nodes: readonly NodeView[];
}
