/**
 * Reports lost nodes and a lost quorum. The leader records which nodes are lost, which gives every node the same events
 * and sends one notification. Nothing can be recorded without a quorum, so each node that's still running reports that
 * itself.
 */

import { Kind, type NodeChanged } from "../core/model/record.ts";
import { type ClusterView, clusterHealthOf, nodeNameOf } from "../core/views/cluster-view.ts";
import type { CancelWait, Clock, Logger } from "../ports.ts";
import type { QuorumNotifier } from "./quorum-notifier.ts";

/**
 * An outage or a node's removal is reported once this many consecutive checks have seen it, so that a quick restart or
 * an election doesn't alert anyone. A recovery is reported on the first check.
 */
const checksToConfirm = 3;
const checkIntervalMs = 4_000;

export interface NodeMonitorDeps {
  readonly cluster: { readonly isLeading: boolean; view(): ClusterView };
  /** The nodes that the log lists as lost, by name. */
  readonly lostNodes: ReadonlyMap<string, unknown>;
  /** Proposes a record. If it isn't written, a later check proposes it again. */
  readonly propose: (record: NodeChanged) => void;
  readonly notifier: Pick<QuorumNotifier, "update">;
  readonly clock: Clock;
  readonly logger: Pick<Logger, "info" | "error">;
}

/** Checks the cluster periodically until it's closed. Writes nothing unless a node's status has changed. */
export class NodeMonitor {
  readonly #deps: NodeMonitorDeps;
  /** For each change that hasn't been recorded yet, how many consecutive checks have seen it. */
  #seenCounts = new Map<string, number>();
  #checksWithoutQuorum = 0;
  /** When the first of those checks ran. */
  #quorumLostAtMs = 0;
  #cancelWait: CancelWait;

  constructor(deps: NodeMonitorDeps) {
    this.#deps = deps;
    this.#cancelWait = this.#scheduleCheck();
  }

  close(): void {
    this.#cancelWait();
  }

  #scheduleCheck(): CancelWait {
    return this.#deps.clock.wakeAfter(checkIntervalMs, () => this.#check(), false);
  }

  #check(): void {
    const { cluster, propose, notifier, clock, logger } = this.#deps;
    this.#cancelWait = this.#scheduleCheck();

    const view = cluster.view();
    const { status, unreachable } = clusterHealthOf(view);
    if (this.#checksWithoutQuorum === 0) this.#quorumLostAtMs = clock.nowMs();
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
      notifier.update(nodeNameOf(self), status === "no-quorum" ? this.#quorumLostAtMs : undefined);

    const previous = this.#seenCounts;
    this.#seenCounts = new Map();
    for (const record of cluster.isLeading ? this.#unrecordedChanges(view, unreachable) : []) {
      const count = (previous.get(record.join()) ?? 0) + 1;
      this.#seenCounts.set(record.join(), count);
      if (record[0] === Kind.NODE_RECOVERED || count >= checksToConfirm) propose(record);
    }
  }

  *#unrecordedChanges({ nodes }: ClusterView, unreachable: readonly string[]): Generator<NodeChanged> {
    const { lostNodes } = this.#deps;
    for (const name of unreachable) if (!lostNodes.has(name)) yield [Kind.NODE_LOST, name];
    for (const name of lostNodes.keys()) {
      if (unreachable.includes(name)) continue;
      yield [nodes.some((node) => nodeNameOf(node) === name) ? Kind.NODE_RECOVERED : Kind.NODE_REMOVED, name];
    }
  }
}
