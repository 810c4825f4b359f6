/**
 * Remembers when this node last saw each node up, and when it last saw a leader, which is how an outage is dated. The log
 * can't do that: it only has a loss once that's confirmed, and nothing at all without a quorum. Times are monotonic.
 */

import { type ClusterView, clusterHealthOf, nodeNameOf } from "../core/views/cluster-view.ts";

/** What a node tells a new leader, which may have just started. It has ages, so that their clocks needn't agree. */
export interface SightingsReport {
  /** Null if it has never seen a leader before the new one. */
  readonly leaderAgeMs: number | null;
  readonly nodes: readonly (readonly [name: string, ageMs: number])[];
}

export class Sightings {
  readonly #upAtMs = new Map<string, number>();
  #leader: { readonly term: number; readonly atMs: number } | undefined;
  /** The last sighting of a leader before that one's term. */
  #earlierLeaderAtMs: number | undefined;

  observe(view: ClusterView, nowMs: number): void {
    const hasLeader = clusterHealthOf(view).status !== "no-quorum";
    if (hasLeader) {
      this.#earlierLeaderAtMs = this.leaderAtMs(view.term);
      this.#leader = { term: view.term, atMs: nowMs };
    }

    const names = new Set(view.nodes.map(nodeNameOf));
    for (const name of this.#upAtMs.keys()) if (!names.has(name)) this.#upAtMs.delete(name);
    for (const node of view.nodes) {
      // A follower can't observe another, so it goes by its connection, and by the leader having reported no loss.
      const isUp = node.health === null ? hasLeader && node.isUp : node.health !== "unresponsive";
      if (isUp) this.#upAtMs.set(nodeNameOf(node), nowMs);
    }
  }

  upAtMs(name: string): number | undefined {
    return this.#upAtMs.get(name);
  }

  /** Returns when a leader was last seen, in any term before `term`. */
  leaderAtMs(term = Number.POSITIVE_INFINITY): number | undefined {
    return this.#leader !== undefined && this.#leader.term < term ? this.#leader.atMs : this.#earlierLeaderAtMs;
  }

  /** Reports to the leader of `term`. */
  report(term: number, nowMs: number): SightingsReport {
    const leaderAtMs = this.leaderAtMs(term);
    return {
      leaderAgeMs: leaderAtMs === undefined ? null : nowMs - leaderAtMs,
      nodes: Array.from(this.#upAtMs, ([name, atMs]) => [name, nowMs - atMs]),
    };
  }

  /** Adopts another node's sightings of nodes, where they're later. */
  merge({ nodes }: SightingsReport, nowMs: number): void {
    for (const [name, ageMs] of nodes) {
      const atMs = nowMs - ageMs;
      this.#upAtMs.set(name, Math.max(atMs, this.#upAtMs.get(name) ?? atMs));
    }
  }
}
