/** A cluster's status, as reported by one of its nodes. */

/** One node's status. Fields that only the leader knows are null when another node responds. */
export interface NodeView {
  readonly id: number;
  /** Its `cluster.id` or `--node-id`, if it has one. */
  readonly name?: string;
  /** Its Raft address, or "" if it hasn't reported one yet. */
  readonly address: string;
  readonly http: string;
  /** A learner receives the log but can't vote yet. */
  readonly role: "leader" | "voter" | "learner";
  /** Whether the responding node is connected to it. Always true for the responding node itself. */
  readonly isUp: boolean;
  /** `unresponsive` means it hasn't responded for an election timeout. `behind` means it's still catching up. */
  readonly health: "ok" | "behind" | "unresponsive" | null;
  /** The term of its last response. */
  readonly term: number | null;
  /** The index of the last entry on its disk, and how many committed entries it's missing. */
  readonly match: number | null;
  readonly lag: number | null;
  /** Its clock skew relative to the leader, in milliseconds. Positive if it's ahead. */
  readonly clockOffsetMs: number | null;
}

/** The cluster's status. */
export interface ClusterView {
  /** The responding node. */
  readonly nodeId: number;
  /** Null while there's no known leader. */
  readonly leaderId: number | null;
  readonly term: number;
  readonly commitIndex: number;
  readonly appliedIndex: number;
  readonly nodes: readonly NodeView[];
}
