/** Faults to inject into a cluster, one at a time. Each one restores the cluster before it returns. */

import { is, ok } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { isKronError } from "../../src/client.ts";
import type { ClusterLab } from "./cluster-lab.ts";
import { leaderOf, nodesOf, type ServerProcess, startServer, waitForVoters, waitMs } from "./server-cluster.ts";

/** Long enough for an election, or for an isolated leader to step down. */
const disruptionMs = 3_500;
/**
 * When to kill the leader, relative to a due time: just before it, while the run is being committed, or while a worker
 * has the run.
 */
const killOffsetsMs = [-2, 0, 2, 6, 20] as const;

/** Each function injects a fault and asserts how the cluster behaves during it. */
export const faults = {
  async leaderKilled(lab: ClusterLab) {
    const { leader, others } = await lab.roles();
    const [dueMs = 0] = (await lab.client.timers.nextRuns("recurring-1", 2)).map(Number).slice(-1);
    await waitMs(Math.max(0, dueMs + lab.random.pick(killOffsetsMs) - Date.now()));
    await leader.kill();
    await leaderOf(others);
    await lab.checkProgress();
    await leader.restart();
    await waitUntilHealthy(lab, leader);
  },

  async allKilled(lab: ClusterLab) {
    await Promise.all(lab.nodes.map((node) => node.kill()));
    await Promise.all(lab.nodes.map((node) => node.restart()));
    await lab.checkProgress();
  },

  async leaderSuspended(lab: ClusterLab) {
    const { leader, others } = await lab.roles();
    leader.process.child.kill("SIGSTOP");
    try {
      await leaderOf(others);
      await lab.checkProgress();
    } finally {
      leader.process.child.kill("SIGCONT");
    }
    await waitUntilHealthy(lab, leader);
  },

  async leaderPartitioned(lab: ClusterLab) {
    const { leader, others } = await lab.roles();
    for (const other of others) cutBoth(lab, leader, other);
    await leaderOf(others);
    await until(async () => ((await leader.status())?.role === "Leader" ? undefined : true), "the leader steps down");
    const rejection: unknown = await leader.client
      .schedule("lost", { every: "1h", task: "note" })
      .catch((error) => error);
    ok(isKronError(rejection), "a node without a quorum rejects writes");
    await lab.checkProgress();
    lab.network.heal();
    await waitUntilHealthy(lab, leader);
    is(await lab.client.status("lost"), undefined);
  },

  async oneWayPartition(lab: ClusterLab) {
    const { leader, others } = await lab.roles();
    const isOutboundCut = lab.random.chance(0.5);
    for (const other of others) {
      if (isOutboundCut) lab.network.cut(leader.endpoints, other.endpoints);
      else lab.network.cut(other.endpoints, leader.endpoints);
    }
    await leaderOf(others);
    await lab.checkProgress();
    lab.network.heal();
    await waitUntilHealthy(lab, leader);
  },

  async partialPartition(lab: ClusterLab) {
    const { leader, others } = await lab.roles();
    const [node, other] = others as readonly [ServerProcess, ServerProcess];
    cutBoth(lab, node, other);
    await waitMs(disruptionMs);
    await lab.checkProgress();
    lab.network.heal();
    // A node that's cut off from the leader starts campaigning, but the node that can reach both won't vote for it.
    cutBoth(lab, leader, node);
    await waitMs(disruptionMs);
    await lab.checkProgress();
    lab.network.heal();
    await waitUntilHealthy(lab, node);
  },

  async slowLink(lab: ClusterLab) {
    const { leader, others } = await lab.roles();
    const slow = lab.random.pick(others);
    lab.network.delay(leader.endpoints, slow.endpoints, 300);
    lab.network.delay(slow.endpoints, leader.endpoints, 300);
    await lab.checkProgress();
    lab.network.heal();
  },

  async randomFaults(lab: ClusterLab) {
    for (let remaining = 3; remaining > 0; remaining -= 1) {
      const [node, other] = [lab.random.pick(lab.nodes), lab.random.pick(lab.nodes)];
      if (lab.random.chance(0.3)) lab.network.heal();
      if (lab.random.chance(0.5)) lab.network.cut(node.endpoints, other.endpoints);
      if (lab.random.chance(0.3)) lab.network.delay(other.endpoints, node.endpoints, lab.random.int(1, 500));
      if (lab.random.chance(0.3)) {
        node.process.child.kill("SIGSTOP");
        await waitMs(lab.random.int(0, disruptionMs));
        node.process.child.kill("SIGCONT");
      }
      if (lab.random.chance(0.3)) {
        await node.kill();
        await waitMs(lab.random.int(0, disruptionMs / 2));
        await node.restart();
      }
      await waitMs(lab.random.int(0, disruptionMs / 4));
    }
    lab.network.heal();
    await lab.checkProgress();
    for (const node of lab.nodes) await waitUntilHealthy(lab, node);
  },

  async rollingRestart(lab: ClusterLab) {
    for (const node of lab.nodes) {
      node.process.child.kill("SIGTERM");
      is((await node.process.exited()).exitCode, 0, node.process.stderr);
      await lab.checkProgress();
      await node.restart();
      await waitUntilHealthy(lab, node);
    }
  },

  async joinAndLeave(lab: ClusterLab) {
    const joined = await startServer(lab.network, lab.nodes);
    lab.nodes = [...lab.nodes, joined];
    await waitForVoters(lab.nodes);
    const { leader } = await lab.roles();
    // Clients and workers only know the original nodes, so keep the first two.
    const leaving = lab.random.pick(lab.nodes.slice(2));
    const id = (await nodesOf(leader)).find(({ http }) => leaving.url.endsWith(http))?.id;
    await lab.random.pick(lab.nodes).command("cluster", "leave", String(id));
    lab.nodes = lab.nodes.filter((node) => node !== leaving);
    await waitForVoters(lab.nodes);
    await leaving.kill();
    leaving.client.close();
    await lab.checkProgress();
  },
} satisfies Readonly<Record<string, (lab: ClusterLab) => Promise<void>>>;

function cutBoth({ network }: ClusterLab, node: ServerProcess, other: ServerProcess): void {
  network.cut(node.endpoints, other.endpoints);
  network.cut(other.endpoints, node.endpoints);
}

/** Resolves once the leader reports `node` as healthy. */
export async function waitUntilHealthy({ nodes }: ClusterLab, node: ServerProcess): Promise<void> {
  await until(async () => {
    const views = await nodesOf(await leaderOf(nodes));
    return views.find(({ http }) => node.url.endsWith(http))?.health === "ok" || undefined;
  }, "the node is healthy");
}
