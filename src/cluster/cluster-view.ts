import type { ClusterView, NodeView } from "../core/views/cluster-view.ts";
import { memberIds } from "../raft/core/membership.ts";
import type { Status } from "../raft/core/raw-node.ts";
import type { Members } from "../raft/log/members.ts";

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
