/** Methods about the cluster of the runtime. The leader makes all changes, whichever node is asked. */

import { type ClusterView, clusterOf } from "../cluster/cluster-control.ts";
import type { TimerDefinition } from "../core/definition.ts";
import { isDone } from "../core/outcome.ts";
import { missingHere } from "../runners/missing-here.ts";
import type { InputOf, OutputOf } from "./operations.ts";
import type { MissingOnNode, MissingOnNodes } from "./results.ts";
import type { ServedRuntime } from "./served-runtime.ts";
import { walkTimers } from "./walk-timers.ts";

const listedMax = 10;

/** The cluster, including figures that only its leader has. */
export function clusterStatus(runtime: ServedRuntime): Promise<ClusterView> {
  return clusterOf(runtime).wholeView();
}

/** What is missing on all nodes, or with `here` only on this one. */
export async function missingOnNodes(
  runtime: ServedRuntime,
  { here }: InputOf<"cluster.missing">,
): Promise<MissingOnNodes> {
  const cluster = runtime.cluster?.();
  if (here === true || cluster === undefined) return { nodes: [await missingOnNode(runtime)] };
  const answers = await cluster.askNodes("cluster.missing", { here: true });
  return { nodes: [...answers.values()].flatMap((answer) => (answer as MissingOnNodes).nodes) };
}

/** Makes another node the leader. */
export async function transferLead(
  runtime: ServedRuntime,
  { node }: InputOf<"cluster.transfer">,
): Promise<OutputOf<"cluster.transfer">> {
  return { leaderId: await clusterOf(runtime).handOver(node) };
}

/** Removes a node from the cluster permanently. */
export async function removeNode(
  runtime: ServedRuntime,
  { node }: InputOf<"cluster.remove">,
): Promise<OutputOf<"cluster.remove">> {
  await clusterOf(runtime).remove(node);
  return { nodeId: node };
}

async function missingOnNode(runtime: ServedRuntime): Promise<MissingOnNode> {
  const { data } = runtime.engine;
  const here = { baseDir: process.cwd(), searchPath: process.env.PATH };
  const found = new Map<TimerDefinition, string | undefined>();
  const timers: { timerId: string; missing: string }[] = [];
  let count = 0;
  await walkTimers(runtime, (slot) => {
    if (isDone(data.timers.status.get(slot))) return;
    const definition = data.definitionOf(slot);
    if (!found.has(definition)) found.set(definition, missingHere(definition.target, here));
    const missing = found.get(definition);
    if (missing === undefined) return;
    count += 1;
    if (timers.length < listedMax) timers.push({ timerId: data.timers.idOf(slot) ?? "", missing });
  });
  return { nodeId: runtime.cluster?.()?.view().nodeId ?? 1, count, timers };
}
