/** Three apps with `new Kron({ cluster })`, each in its own process. */

import { randomUUID } from "node:crypto";
import { join } from "node:path";
import type { KronOptions } from "kron-scheduler";
import { until } from "../scripts/harness/deadline.ts";
import { freePort } from "../scripts/harness/free-port.ts";
import type { ClusterView } from "../src/core/views/cluster-view.ts";
import { IpcClient } from "../src/ipc/client.ts";
import { systemClock } from "../src/system/system.ts";
import { type Replica, startReplica } from "./replica.ts";

export interface ClusterNode {
  readonly options: KronOptions & { readonly dataDir: string };
  app: Replica;
}

/** Starts the nodes, with their data under `directory`. */
export async function startCluster(directory: string): Promise<ClusterNode[]> {
  const secret = randomUUID();
  const peers: Record<string, string> = {};
  for (const id of ["n1", "n2", "n3"]) peers[id] = `127.0.0.1:${await freePort()}`;

  return Promise.all(
    Object.entries(peers).map(async ([id, listen]) => {
      const options = { dataDir: join(directory, id), cluster: { id, peers, secret, listen } };
      return { options, app: await startApp(options) };
    }),
  );
}

/** Starts a node's app, or restarts it after a kill. */
export async function startApp(options: KronOptions): Promise<Replica> {
  const app = await startReplica(options);
  await app.call("work");
  return app;
}

/** Waits until every node is a healthy voter and has seen a job through. Returns the leader. */
export async function waitUntilHealthy(nodes: readonly ClusterNode[]): Promise<ClusterNode> {
  await Promise.all(nodes.map(({ app }) => app.call("runJob")));

  const isHealthyLeader = (view: ClusterView | undefined): boolean =>
    view !== undefined &&
    view.leaderId === view.nodeId &&
    view.nodes.filter(({ role, health }) => role !== "learner" && health === "ok").length === nodes.length;

  return until(async () => {
    const views = await Promise.all(nodes.map((node) => readView(node).catch(() => undefined)));
    return nodes[views.findIndex(isHealthyLeader)];
  }, "all nodes are healthy");
}

async function readView({ options }: ClusterNode): Promise<ClusterView> {
  const client = await IpcClient.connect(options.dataDir, { clock: systemClock(), deadlineMs: 5_000 });
  try {
    return (await client.call("cluster.status")) as ClusterView;
  } finally {
    await client.close();
  }
}
