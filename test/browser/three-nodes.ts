/** Three apps in a cluster, behind proxies that can cut them off, each with `kron ui` on request. */

import type { ChildProcess } from "node:child_process";
import { until } from "../../scripts/harness/deadline.ts";
import type { Health } from "../../src/core/health/health.ts";
import type { ClusterView } from "../../src/core/views/cluster-view.ts";
import { IpcClient } from "../../src/ipc/client.ts";
import { systemClock } from "../../src/system/system.ts";
import { KronProcess } from "../bin/kron-process.ts";
import { clusterSecret, type NodeEndpoints } from "../cluster/node-network.ts";
import { ProxyNetwork } from "../cluster/proxy-network.ts";
import { NamedApps, stopProcess } from "../support/named-apps.ts";
import { freshDirectory } from "../support/runtimes.ts";

export interface Node {
  readonly name: string;
  readonly dataDir: string;
  readonly endpoints: NodeEndpoints;
}

export class ThreeNodes implements AsyncDisposable {
  readonly network = new ProxyNetwork();
  readonly #apps = new NamedApps();
  readonly #nodes: Node[] = [];
  readonly #children = new Map<Node, ChildProcess>();
  readonly #dashboards: KronProcess[] = [];

  /** Resolves to the nodes once they're all voters, with the leader first. */
  async startAll(): Promise<readonly [Node, Node, Node]> {
    for (const name of ["n1", "n2", "n3"])
      this.#nodes.push({ name, dataDir: freshDirectory(), endpoints: await this.network.allocate() });
    await Promise.all(this.#nodes.map((node) => this.start(node)));

    const { name } = await until(async () => {
      const { nodes } = await call<ClusterView>(this.#nodes[0] as Node, "cluster.status");
      const voters = nodes.filter(({ role, health }) => role !== "learner" && health === "ok");
      return voters.length === 3 && voters.find(({ role }) => role === "leader");
    }, "all nodes are voters");
    return this.#nodes.toSorted((a, b) => Number(b.name === name) - Number(a.name === name)) as [Node, Node, Node];
  }

  /** Resolves once the node has a leader. */
  async start(node: Node): Promise<void> {
    const peers = Object.fromEntries(this.#nodes.map(({ name, endpoints }) => [name, endpoints.address]));
    const cluster = { id: node.name, peers, secret: clusterSecret, listen: node.endpoints.raft };
    const options = { dataDir: node.dataDir, cluster };
    this.#children.set(node, await this.#apps.start("greenhouse", options, { KRON_HOST_NAME: node.name }));
  }

  stop(node: Node, signal: "SIGKILL" | "SIGTERM"): Promise<void> {
    return stopProcess(this.#children.get(node) as ChildProcess, signal);
  }

  cutOff(node: Node): void {
    for (const { endpoints } of this.#nodes.filter((other) => other !== node)) {
      this.network.cut(node.endpoints, endpoints);
      this.network.cut(endpoints, node.endpoints);
    }
  }

  /** Starts `kron ui` beside a node, and resolves to its link. */
  async serveDashboard({ dataDir }: Node): Promise<string> {
    const ui = new KronProcess(["ui", "--data-dir", dataDir]);
    this.#dashboards.push(ui);
    return (await ui.waitForStdout(/Dashboard: (\S+)\n/)) ?? "";
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#apps[Symbol.dispose]();
    this.network.close();
    for (const { child } of this.#dashboards) child.kill("SIGKILL");
    await Promise.all(this.#dashboards.map((ui) => ui.exited()));
  }
}

export function healthOf(node: Node): Promise<Health> {
  return call(node, "health");
}

async function call<Result>({ dataDir }: Node, method: string): Promise<Result> {
  const client = await IpcClient.connect(dataDir, { clock: systemClock(), deadlineMs: 30_000 });
  return (await client.call(method, {}).finally(() => client.close())) as Result;
}
