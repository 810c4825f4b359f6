import type { clusterOperations } from "../../contract/operations/cluster-operations.ts";
import type { InputOf, OutputOf } from "../../contract/operations.ts";
import type { NodePrerequisiteReport, PrerequisiteReport } from "../../contract/results/results.ts";
import type { ClusterView } from "../../core/views/cluster-view.ts";
import { createPreflightCheck } from "../../runners/preflight.ts";
import type { Handlers } from "../shared/handler-table.ts";
import { scanItems } from "../shared/scan-items.ts";
import { clusterOf, type ServedRuntime } from "../shared/served-runtime.ts";

export const clusterHandlers: Handlers<typeof clusterOperations, ServedRuntime> = {
  "cluster.status": clusterStatus,
  "cluster.missing": checkPrerequisites,
  "cluster.transfer": transferLeadership,
  "cluster.remove": removeNode,
};

const maxListedTimers = 10;

/** Includes the stats that only the leader has. */
function clusterStatus(runtime: ServedRuntime): Promise<ClusterView> {
  return clusterOf(runtime).leaderView();
}

/** Reports missing prerequisites on every node, or only on this one if `here` is set. */
async function checkPrerequisites(
  runtime: ServedRuntime,
  { here }: InputOf<"cluster.missing">,
): Promise<PrerequisiteReport> {
  const cluster = runtime.cluster?.();
  if (here === true || cluster === undefined) return { nodes: [await checkLocalPrerequisites(runtime)] };
  const responses = await cluster.broadcast("cluster.missing", { here: true });
  return { nodes: [...responses.values()].flatMap((response) => (response as PrerequisiteReport).nodes) };
}

async function transferLeadership(
  runtime: ServedRuntime,
  { node }: InputOf<"cluster.transfer">,
): Promise<OutputOf<"cluster.transfer">> {
  return { leaderId: await clusterOf(runtime).transferLeadership(node) };
}

/** Removes a node from the cluster permanently. */
async function removeNode(
  runtime: ServedRuntime,
  { node }: InputOf<"cluster.remove">,
): Promise<OutputOf<"cluster.remove">> {
  await clusterOf(runtime).remove(node);
  return { nodeId: node };
}

async function checkLocalPrerequisites(runtime: ServedRuntime): Promise<NodePrerequisiteReport> {
  const { state } = runtime.engine;
  const findMissingPrerequisite = createPreflightCheck(state, { baseDir: process.cwd(), searchPath: process.env.PATH });

  const timers: { timerId: string; missing: string }[] = [];
  let count = 0;
  await scanItems(runtime.engine.state, (itemIndex) => {
    const missing = findMissingPrerequisite(itemIndex);
    if (missing === undefined) return;
    count += 1;
    if (timers.length < maxListedTimers) timers.push({ timerId: state.items.idOf(itemIndex) ?? "", missing });
  });

  return { nodeId: runtime.cluster?.()?.view().nodeId ?? 1, count, timers };
}
