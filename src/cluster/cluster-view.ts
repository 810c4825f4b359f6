import { type ClusterView, type NodeView, nodeNameOf } from "../core/views/cluster-view.ts";
import { memberIds } from "../raft/core/membership.ts";
import type { Status } from "../raft/core/raw-node.ts";
import type { Members } from "../raft/log/members.ts";

/** A node that lags by more entries than this is reported as behind. */
const maxHealthyLag = 1_000;

/**
 * Builds this node's view of the cluster. `isUp` is whether we're connected to a peer, and `isResponsive` is whether
 * it's responding. `isLost` is whether the leader has recorded the named node as lost.
 */
export function clusterView(
  status: Status,
  members: Members,
  peers: {
    readonly isUp: (id: number) => boolean;
    readonly isResponsive: (id: number) => boolean;
    readonly isLost?: ((name: string) => boolean) | undefined;
    readonly clockOffsetOf: (id: number) => { readonly offsetMs: number } | undefined;
  },
): ClusterView {
  const { id, lead, term, commit, applied, progress } = status;
  const { confState } = members;

  const nodes = memberIds(confState).map((node): NodeView => {
    const member = members.nodes.get(node);
    const isSelf = node === id;
    const isResponsive = isSelf || peers.isResponsive(node);

    const tracked = progress.get(node);
    // A new leader starts every `match` at 0, which is meaningless until the node responds.
    const peerProgress = tracked?.match === 0 && !isResponsive ? undefined : tracked;
    const lag = peerProgress === undefined ? null : Math.max(0, commit - peerProgress.match);

    // A follower only hears from the leader, so it goes by the log for other followers, or by its connections if
    // there's no leader.
    const isObservable = isSelf || lead === id || node === lead;
    const isUp = isSelf || peers.isUp(node);
    const name = nodeNameOf({ id: node, name: member?.name, address: member?.address ?? "" });
    const isDown = lead === 0 ? !isUp : peers.isLost?.(name) === true;
    const isBehind = peerProgress?.state === "snapshot" || (lag ?? 0) > maxHealthyLag;

    let health: NodeView["health"] = null;
    if (isObservable ? !isResponsive : isDown) health = "unresponsive";
    else if (isObservable) health = isBehind ? "behind" : "ok";

    let clockOffsetMs: number | null = null;
    if (lead === id) clockOffsetMs = isSelf ? 0 : (peers.clockOffsetOf(node)?.offsetMs ?? null);

    return {
      id: node,
      ...(member?.name !== undefined && { name: member.name }),
      address: member?.address ?? "",
      http: member?.http ?? "",
      role: roleOf(node, lead, confState),
      isUp,
      health,
      // If two nodes are in contact as leader and follower, they're in the same term.
      term: isObservable && isResponsive ? term : null,
      match: peerProgress?.match ?? null,
      lag,
      clockOffsetMs,
    };
  });

  const leaderId = lead === 0 ? null : lead;
  return { nodeId: id, leaderId, term, commitIndex: commit, appliedIndex: applied, nodes };
}

function roleOf(id: number, lead: number, { voters }: Members["confState"]): NodeView["role"] {
  if (id === lead) return "leader";
  return voters.includes(id) ? "voter" : "learner";
}
