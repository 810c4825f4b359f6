import { KronError } from "../core/errors.ts";
import { memberIds } from "../raft/core/membership.ts";
import type { Status } from "../raft/core/raw-node.ts";
import type { Members } from "../raft/log/members.ts";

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

/** A node that lacks more entries than this is behind. */
const behindEntries = 1_000;

/** The view of one node. `isUp`: whether it has a connection to another node; `isHeard`: whether that node answers. */
export function clusterView(
  status: Status,
  members: Members,
  peers: {
    readonly isUp: (id: number) => boolean;
    readonly isHeard: (id: number) => boolean;
    readonly clockOf: (id: number) => { readonly offsetMs: number } | undefined;
  },
): ClusterView {
  const { id, lead, term, commit, applied, progress } = status;
  const { confState } = members;
  const nodes = memberIds(confState).map((node): NodeView => {
    const member = members.nodes.get(node);
    const isHere = node === id;
    const isHeard = isHere || peers.isHeard(node);
    const begun = progress.get(node);
    // A leader begins with 0 for each node until it has answered.
    const known = begun?.match === 0 && !isHeard ? undefined : begun;
    const lag = known === undefined ? null : Math.max(0, commit - known.match);
    // Followers hear only from their leader.
    const isWatched = isHere || lead === id || node === lead;
    const isBehind = known?.state === "snapshot" || (lag ?? 0) > behindEntries;
    return {
      id: node,
      address: member?.address ?? "",
      http: member?.http ?? "",
      role: roleOf(node, lead, confState),
      isUp: isHere || peers.isUp(node),
      health: !isWatched ? null : !isHeard ? "silent" : isBehind ? "behind" : "ok",
      // A node that answers the leader, or is followed, is in the same term.
      term: isWatched && isHeard ? term : null,
      match: known?.match ?? null,
      lag,
      clockOffsetMs: lead !== id ? null : isHere ? 0 : (peers.clockOf(node)?.offsetMs ?? null),
    };
  });
  const leaderId = lead === 0 ? null : lead;
  return { nodeId: id, leaderId, term, commitIndex: commit, appliedIndex: applied, nodes };
}

function roleOf(id: number, lead: number, { voters }: Members["confState"]): NodeView["role"] {
  if (id === lead) return "leader";
  return voters.includes(id) ? "voter" : "learner";
}

/** The cluster of a runtime. Throws `KRON_CONFLICT` if there is none. */
export function clusterOf(runtime: { readonly cluster?: () => ClusterControl | undefined }): ClusterControl {
  const cluster = runtime.cluster?.();
  if (cluster !== undefined) return cluster;
  throw new KronError("KRON_CONFLICT", "This runtime is not a node of a cluster", {
    hint: "Start it with `kron server join`, or begin a cluster with `kron server start --raft`",
  });
}
