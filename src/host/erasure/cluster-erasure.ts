/**
 * Erases a whole cluster, from any node. The leader's pass appends `ERASURE_STARTED`, which makes each follower run its
 * own. A pass can outlast a call between nodes, so we poll them.
 */

import type { Leftover } from "../../contract/results/erasure-results.ts";
import type { ClusterControl } from "../../engine/cluster-control.ts";
import { isKronError } from "../../primitives/errors.ts";
import { systemClock } from "../../system/system.ts";
import { sleep } from "../../system/waiting.ts";
import type { PassResult } from "./erasure-pass.ts";

const pollMs = 200;
/** How long to wait for a node that responds, but hasn't applied the leader's record. */
const maxLagMs = 30_000;

/** Where one node stands. */
export interface NodeErasure {
  /** See `Staleness.erasureRecord`. */
  readonly erasureRecord: number;
  readonly isBusy: boolean;
  /** Its last pass that finished. */
  readonly last: PassResult;
}

interface NodeEraser {
  readonly status: NodeErasure;
  start(): number;
  deleteSetAsideFiles(): string[];
}

export function serveErasure(cluster: ClusterControl, eraser: NodeEraser): void {
  cluster.handleRequests("erasure.deleteSetAside", async () => eraser.deleteSetAsideFiles());
  cluster.handleRequests("erasure.start", async () => eraser.start());
  cluster.handleRequests("erasure.status", async () => eraser.status);
}

/** Resolves to what's left anywhere. If there's no leader, only this node erases, with `eraseHere`. */
export async function eraseCluster(
  cluster: ClusterControl,
  eraseHere: () => Promise<PassResult>,
): Promise<Omit<PassResult, "erasureRecord">> {
  const results = new Map<number, PassResult>();
  try {
    // A follower's pass can't tell that someone asked for it.
    const undeleted = (await cluster.broadcast("erasure.deleteSetAside", null)) as ReadonlyMap<number, string[]>;
    const afterRecord = (await cluster.request("erasure.start", null)) as number;
    const nodes = await waitForNodes(cluster);
    const neededRecord = Math.max(afterRecord + 1, latestRecordOf(nodes));
    for (const [id, { last }] of nodes)
      if (last.erasureRecord >= neededRecord) results.set(id, withUndeleted(last, undeleted.get(id)));
  } catch (error) {
    if (!isKronError(error, "KRON_NOT_LEADER")) throw error;
    results.set(cluster.view().nodeId, await eraseHere());
  }

  // The nodes have the same jobs, so one of them speaks for all about results and notifications.
  const [first] = results.values();
  const left: Leftover[] = first?.left.filter(({ kind }) => kind !== "files") ?? [];
  for (const { id: nodeId, address } of cluster.view().nodes) {
    const result = results.get(nodeId);
    if (result === undefined) left.push({ kind: "node", nodeId, address });
    for (const leftover of result?.left ?? []) if (leftover.kind === "files") left.push({ ...leftover, nodeId });
  }
  return { ...first, left };
}

/** Adds files to what a pass has left. */
export function withUndeleted(result: PassResult, undeleted: readonly string[] = []): PassResult {
  if (undeleted.length === 0) return result;

  const { files = [], others = [] } = Object.groupBy(result.left, ({ kind }) =>
    kind === "files" ? "files" : "others",
  );
  const names = new Set([...files.flatMap((leftover) => ("names" in leftover ? leftover.names : [])), ...undeleted]);
  return { ...result, left: [...others, { kind: "files", names: [...names] }] };
}

/** Resolves to the nodes that respond, once none is erasing or about to. */
async function waitForNodes(cluster: ClusterControl): Promise<ReadonlyMap<number, NodeErasure>> {
  const clock = systemClock();
  for (let laggedMs = 0; ;) {
    const nodes = (await cluster.broadcast("erasure.status", null)) as ReadonlyMap<number, NodeErasure>;
    const isBusy = nodes.values().some((node) => node.isBusy);
    const isLagging = nodes.values().some(({ erasureRecord }) => erasureRecord < latestRecordOf(nodes));
    if (!isBusy && (!isLagging || laggedMs >= maxLagMs)) return nodes;

    if (!isBusy) laggedMs += pollMs;
    await sleep(clock, pollMs);
  }
}

function latestRecordOf(nodes: ReadonlyMap<number, NodeErasure>): number {
  return Math.max(0, ...nodes.values().map(({ erasureRecord }) => erasureRecord));
}
