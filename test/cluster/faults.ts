/** Faults to inject into a cluster, one at a time. Each one restores the cluster before it returns. */

import { is, ok } from "uvu/assert";
import { isKronError } from "../../src/client.ts";
import { until } from "../support/deadline.ts";
import type { ClusterLab } from "./cluster-lab.ts";
import { haveVotes, leaderOf, nodesOf, type ServerProcess, startServer, waitMs } from "./server-cluster.ts";

/** Long enough for an election, or for an isolated leader to step down. */
const unrestMs = 3_500;
/** When to kill the leader, relative to a due time: just before it, while the run is being committed, or while a worker has the run. */
const killsAtMs = [-2, 0, 2, 6, 20] as const;

/** Each function injects a fault and asserts how the cluster behaves during it. */
export const faults = {
  async leaderKilled(lab: ClusterLab) {
    const { leader, others } = await lab.roles();
    const [dueMs = 0] = (await lab.client.nextRuns("grid-1", 2)).map(Number).slice(-1);
    await waitMs(Math.max(0, dueMs + lab.random.pick(killsAtMs) - Date.now()));
    await leader.kill();
    await leaderOf(others);
    await lab.works();
    await leader.restart();
    await isWell(lab, leader);
  },

  async allKilled(lab: ClusterLab) {
    await Promise.all(lab.nodes.map((node) => node.kill()));
    await Promise.all(lab.nodes.map((node) => node.restart()));
    await lab.works();
  },

  async leaderFrozen(lab: ClusterLab) {
    const { leader, others } = await lab.roles();
    leader.process.child.kill("SIGSTOP");
    try {
      await leaderOf(others);
      await lab.works();
    } finally {
      leader.process.child.kill("SIGCONT");
    }
    await isWell(lab, leader);
  },

  async leaderCutOff(lab: ClusterLab) {
    const { leader, others } = await lab.roles();
    for (const other of others) cutBoth(lab, leader, other);
    await leaderOf(others);
    await until(async () => ((await leader.status())?.role === "Leader" ? undefined : true), "the leader steps down");
    const refusal: unknown = await leader.client
      .schedule("lost", { every: "1h", task: "note" })
      .catch((error) => error);
    ok(isKronError(refusal), "a node without a quorum rejects writes");
    await lab.works();
    lab.network.mend();
    await isWell(lab, leader);
    is(await lab.client.status("lost"), undefined);
  },

  async leaderMuteOrDeaf(lab: ClusterLab) {
    const { leader, others } = await lab.roles();
    const isMute = lab.random.chance(0.5);
    for (const other of others) {
      if (isMute) lab.network.cut(leader.place, other.place);
      else lab.network.cut(other.place, leader.place);
    }
    await leaderOf(others);
    await lab.works();
    lab.network.mend();
    await isWell(lab, leader);
  },

  async pairCut(lab: ClusterLab) {
    const { leader, others } = await lab.roles();
    const [one, other] = others as readonly [ServerProcess, ServerProcess];
    cutBoth(lab, one, other);
    await waitMs(unrestMs);
    await lab.works();
    lab.network.mend();
    // A node that's cut off from the leader starts campaigning, but the node that can reach both won't vote for it.
    cutBoth(lab, leader, one);
    await waitMs(unrestMs);
    await lab.works();
    lab.network.mend();
    await isWell(lab, one);
  },

  async slowLink(lab: ClusterLab) {
    const { leader, others } = await lab.roles();
    const slow = lab.random.pick(others);
    lab.network.delay(leader.place, slow.place, 300);
    lab.network.delay(slow.place, leader.place, 300);
    await lab.works();
    lab.network.mend();
  },

  async unrest(lab: ClusterLab) {
    for (let left = 3; left > 0; left -= 1) {
      const [one, other] = [lab.random.pick(lab.nodes), lab.random.pick(lab.nodes)];
      if (lab.random.chance(0.3)) lab.network.mend();
      if (lab.random.chance(0.5)) lab.network.cut(one.place, other.place);
      if (lab.random.chance(0.3)) lab.network.delay(other.place, one.place, lab.random.int(1, 500));
      if (lab.random.chance(0.3)) {
        one.process.child.kill("SIGSTOP");
        await waitMs(lab.random.int(0, unrestMs));
        one.process.child.kill("SIGCONT");
      }
      if (lab.random.chance(0.3)) {
        await one.kill();
        await waitMs(lab.random.int(0, unrestMs / 2));
        await one.restart();
      }
      await waitMs(lab.random.int(0, unrestMs / 4));
    }
    lab.network.mend();
    await lab.works();
    for (const node of lab.nodes) await isWell(lab, node);
  },

  async rollingRestart(lab: ClusterLab) {
    for (const node of lab.nodes) {
      node.process.child.kill("SIGTERM");
      is((await node.process.ended()).exitCode, 0, node.process.stderr);
      await lab.works();
      await node.restart();
      await isWell(lab, node);
    }
  },

  async joinAndLeave(lab: ClusterLab) {
    const joined = await startServer(lab.network, lab.nodes);
    lab.nodes = [...lab.nodes, joined];
    await haveVotes(lab.nodes);
    const { leader } = await lab.roles();
    // Clients and workers only know the original nodes, so keep the first two.
    const leaving = lab.random.pick(lab.nodes.slice(2));
    const id = (await nodesOf(leader)).find(({ http }) => leaving.url.endsWith(http))?.id;
    await lab.random.pick(lab.nodes).command("server", "leave", String(id));
    lab.nodes = lab.nodes.filter((node) => node !== leaving);
    await haveVotes(lab.nodes);
    await leaving.kill();
    leaving.client.close();
    await lab.works();
  },
} satisfies Readonly<Record<string, (lab: ClusterLab) => Promise<void>>>;

function cutBoth({ network }: ClusterLab, one: ServerProcess, other: ServerProcess): void {
  network.cut(one.place, other.place);
  network.cut(other.place, one.place);
}

/** Resolves once the leader reports `node` as healthy. */
export async function isWell({ nodes }: ClusterLab, node: ServerProcess): Promise<void> {
  await until(async () => {
    const seen = await nodesOf(await leaderOf(nodes));
    return seen.find(({ http }) => node.url.endsWith(http))?.health === "ok" || undefined;
  }, "the node is healthy");
}
