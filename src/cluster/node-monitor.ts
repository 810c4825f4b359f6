/**
 * Reports lost nodes and a lost quorum. The leader records which nodes are lost, which gives every node the same events
 * and sends one notification. Nothing can be recorded without a quorum, so each node that's still running reports that
 * itself, and the next leader asks them all when it began.
 */

import { Kind, type NodeChanged } from "../core/model/record.ts";
import { type ClusterView, clusterHealthOf, nodeNameOf } from "../core/views/cluster-view.ts";
import type { ClusterControl, ClusterOutages } from "../engine/cluster-control.ts";
import type { CancelWait, Clock, Logger } from "../ports.ts";
import type { QuorumNotifier } from "./quorum-notifier.ts";
import { Sightings, type SightingsReport } from "./sightings.ts";

const checkIntervalMs = 1_000;
/**
 * An outage or a node's removal is reported once it has lasted this long, so that a quick restart or an election doesn't
 * alert anyone. A recovery is reported on the first check.
 */
const confirmMs = 10_000;
const checksToConfirm = confirmMs / checkIntervalMs;
/** A leader that's new, or that was suspended, needs a moment to hear from the nodes that are up. */
const minMissedChecks = 3;
const sightingsMethod = "sightings";

export interface NodeMonitorDeps {
  readonly cluster: Pick<ClusterControl, "isLeading" | "view" | "broadcast" | "handleRequests">;
  /** The nodes that the log lists as lost, and since when. */
  readonly lostNodes: ReadonlyMap<string, number>;
  /** Returns the time of the last entry. */
  readonly logTimeMs: () => number;
  /** Proposes a record. If it isn't written, a later check proposes it again. */
  readonly propose: (record: NodeChanged) => void;
  /** Called on the leader when `outages` has changed. */
  readonly onChange: () => void;
  readonly notifier: Pick<QuorumNotifier, "update">;
  readonly clock: Clock;
  readonly logger: Pick<Logger, "info" | "error">;
}

/** Checks the cluster periodically until it's closed. Writes nothing unless a node's status has changed. */
export class NodeMonitor {
  readonly #deps: NodeMonitorDeps;
  readonly #sightings = new Sightings();
  readonly #startedAtMs: number;
  /** For each node that this leader can't reach, how many consecutive checks have seen that. */
  #missedCounts = new Map<string, number>();
  /** Likewise, for each lost node that's no longer a member. */
  #removedCounts = new Map<string, number>();
  /** For each member, when this node first knew of it. Monotonic. */
  #knownSinceMs = new Map<string, number>();
  /** The nodes whose loss the last check proposed. Health waits for that, so that their issue never comes before it. */
  #confirmed: readonly string[] = [];
  #checksWithoutQuorum = 0;
  /** Set while this node is a new leader, and is waiting for the others' sightings. */
  #isAsking = false;
  #vacancy: ClusterOutages["vacancy"];
  #lastSummary = summarize([], undefined);
  #cancelWait: CancelWait;

  constructor(deps: NodeMonitorDeps) {
    const { cluster, clock } = deps;
    this.#deps = deps;
    this.#startedAtMs = clock.monotonicMs();
    this.#cancelWait = this.#scheduleCheck();
    cluster.handleRequests(sightingsMethod, async (term) => this.#sightings.report(Number(term), clock.monotonicMs()));
  }

  outages(): ClusterOutages {
    const { unreachable } = clusterHealthOf(this.#deps.cluster.view());
    return {
      unreachable: unreachable.map((name) => ({
        name,
        sinceMs: this.#downSinceMs(name),
        isConfirmed: !this.#isAsking && (this.#deps.lostNodes.has(name) || this.#confirmed.includes(name)),
      })),
      leaderSeenAtMs: this.#toWallMs(this.#sightings.leaderAtMs() ?? this.#startedAtMs),
      vacancy: this.#vacancy,
    };
  }

  /** Call when this node has been elected, before it writes anything. */
  async onLeading(): Promise<void> {
    const { cluster, clock, lostNodes, logTimeMs } = this.#deps;
    const { term } = cluster.view();
    const [untilMs, lastWriteMs] = [clock.nowMs(), logTimeMs()];
    this.#missedCounts.clear();
    this.#confirmed = [];
    this.#vacancy = undefined;
    // An outage may have ended with this election.
    this.#lastSummary = summarize([...lostNodes.keys()], undefined);

    this.#isAsking = true;
    const askedAtMs = clock.monotonicMs();
    const reports = [...(await cluster.broadcast(sightingsMethod, term)).values()] as SightingsReport[];
    if (cluster.view().term !== term) return;
    this.#isAsking = false;
    for (const report of reports) this.#sightings.merge(report, askedAtMs);

    // The latest sighting counts, since a node that was cut off has been without a leader for longer than the cluster has.
    const agesMs = reports.flatMap(({ leaderAgeMs }) => leaderAgeMs ?? []);
    const sinceMs = Math.max(lastWriteMs, Math.round(untilMs - Math.min(...agesMs)));
    if (agesMs.length > 0 && untilMs - sinceMs >= confirmMs) this.#vacancy = { sinceMs, untilMs };
  }

  close(): void {
    this.#cancelWait();
  }

  #scheduleCheck(): CancelWait {
    return this.#deps.clock.wakeAfter(checkIntervalMs, () => this.#check(), false);
  }

  #check(): void {
    const { cluster, clock } = this.#deps;
    this.#cancelWait = this.#scheduleCheck();

    const view = cluster.view();
    const nowMs = clock.monotonicMs();
    this.#sightings.observe(view, nowMs);
    this.#knownSinceMs = new Map(
      view.nodes.map(nodeNameOf).map((name) => [name, this.#knownSinceMs.get(name) ?? nowMs]),
    );

    this.#checkQuorum(view);
    if (cluster.isLeading) this.#checkNodes(view);
  }

  #checkQuorum(view: ClusterView): void {
    const { notifier, logger } = this.#deps;
    const { status, unreachable } = clusterHealthOf(view);
    if (status !== "no-quorum") {
      if (this.#checksWithoutQuorum >= checksToConfirm) logger.info({}, "The cluster has a quorum again");
      this.#checksWithoutQuorum = 0;
    } else if (++this.#checksWithoutQuorum === checksToConfirm) {
      logger.error(
        { unreachable },
        "This node has no quorum, so nothing runs until it can reach a majority of the nodes",
      );
    }

    const self = view.nodes.find(({ id }) => id === view.nodeId);
    // Until an outage is confirmed, report neither a lost quorum nor a recovery.
    if (self !== undefined && (status !== "no-quorum" || this.#checksWithoutQuorum >= checksToConfirm))
      notifier.update(nodeNameOf(self), status === "no-quorum" ? this.outages().leaderSeenAtMs : undefined);
  }

  #checkNodes(view: ClusterView): void {
    const { lostNodes, propose, onChange } = this.#deps;
    const { unreachable } = clusterHealthOf(view);
    const removed = [...lostNodes.keys()].filter((name) => !this.#knownSinceMs.has(name));
    this.#missedCounts = countAgain(unreachable, this.#missedCounts);
    this.#removedCounts = countAgain(removed, this.#removedCounts);

    const confirmed = unreachable.filter((name) => this.#isConfirmed(name));
    this.#confirmed = confirmed;
    for (const name of confirmed) if (!lostNodes.has(name)) propose([Kind.NODE_LOST, name]);
    for (const [name, count] of this.#removedCounts) if (count >= checksToConfirm) propose([Kind.NODE_REMOVED, name]);
    for (const name of lostNodes.keys())
      if (!unreachable.includes(name) && !removed.includes(name)) propose([Kind.NODE_RECOVERED, name]);

    // While a node is in doubt, the checks are incomplete, and couldn't clear an issue.
    if (confirmed.length < unreachable.length) return;
    const summary = summarize(confirmed, this.#vacancy);
    if (summary !== this.#lastSummary) onChange();
    this.#lastSummary = summary;
  }

  #isConfirmed(name: string): boolean {
    const { lostNodes, clock } = this.#deps;
    if (this.#isAsking) return false;
    if (lostNodes.has(name)) return true;
    return (
      (this.#missedCounts.get(name) ?? 0) >= minMissedChecks && clock.nowMs() - this.#downSinceMs(name) >= confirmMs
    );
  }

  #downSinceMs(name: string): number {
    const { lostNodes, clock } = this.#deps;
    const seenAtMs = this.#sightings.upAtMs(name) ?? this.#knownSinceMs.get(name) ?? clock.monotonicMs();
    return Math.min(this.#toWallMs(seenAtMs), lostNodes.get(name) ?? Number.POSITIVE_INFINITY);
  }

  #toWallMs(monotonicMs: number): number {
    const { clock } = this.#deps;
    return Math.round(clock.nowMs() - (clock.monotonicMs() - monotonicMs));
  }
}

function summarize(downNodes: readonly string[], vacancy: ClusterOutages["vacancy"]): string {
  return JSON.stringify([downNodes.toSorted(), vacancy]);
}

/** Adds one to the count of each name, and forgets the others. */
function countAgain(names: readonly string[], counts: ReadonlyMap<string, number>): Map<string, number> {
  return new Map(names.map((name) => [name, (counts.get(name) ?? 0) + 1]));
}
