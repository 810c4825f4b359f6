/** A cluster's status, as reported by one of its nodes. */

/** One node's status. Fields that only the leader knows are null in a follower's own view. */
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
  /** Null unless the responding node can observe its term. */
  readonly term: number | null;
  /** The index of the last entry on its disk, and how many committed entries it's missing. */
  readonly match: number | null;
  readonly lag: number | null;
  /** Its clock skew relative to the leader, in milliseconds. Positive if it's ahead. */
  readonly clockOffsetMs: number | null;
}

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

/** Whether a cluster is working, as far as one node can tell. */
export interface ClusterHealth {
  /**
   * `degraded` means that some nodes are unreachable. With `no-quorum`, this node has no leader, so it runs and accepts
   * nothing.
   */
  readonly status: "ok" | "degraded" | "no-quorum";
  readonly leaderId: number | null;
  readonly voterCount: number;
  /** How many voters make a majority. */
  readonly quorum: number;
  /** The names of the nodes that are known to be unreachable. */
  readonly unreachable: readonly string[];
}

/** Summarizes any node's view. Readiness, metrics and `kron doctor` all use this, so that they agree. */
export function clusterHealthOf({ leaderId, nodes }: ClusterView): ClusterHealth {
  const unreachable = nodes.filter(({ health }) => health === "unresponsive");
  // A learner never campaigns, so it keeps reporting a leader that's gone.
  const hasLeader = leaderId !== null && !unreachable.some(({ id }) => id === leaderId);
  const voterCount = nodes.filter(({ role }) => role !== "learner").length;
  const statusWithLeader = unreachable.length > 0 ? "degraded" : "ok";

  return {
    status: hasLeader ? statusWithLeader : "no-quorum",
    leaderId: hasLeader ? leaderId : null,
    voterCount,
    quorum: Math.floor(voterCount / 2) + 1,
    unreachable: unreachable.map(nodeNameOf),
  };
}

export function describeNoQuorum({ quorum, voterCount }: ClusterHealth): string {
  return `This node has no quorum. Nothing runs until ${quorum} of the ${voterCount} voters can reach each other`;
}

/**
 * Returns a node's name for display, or its number if it has none. Numbers follow the join order, so node 2 may be
 * named n3.
 */
export function nodeLabel({ nodes }: ClusterView, nodeId: number): string {
  return nodes.find(({ id }) => id === nodeId)?.name ?? String(nodeId);
}

/**
 * Identifies a node in events and notifications. Unlike its ID, this stays the same when the node rejoins with a blank
 * disk.
 */
export function nodeNameOf({
  id,
  name,
  address,
}: Pick<NodeView, "id" | "address"> & { readonly name?: string | undefined }): string {
  return name || address || String(id);
}
