/**
 * Clusters of real processes at work, under one fault after another; `npm run cluster` has as many of them as one likes. Two of the
 * three servers have slow disks, so that now a leader has one, now a follower.
 */

import { equal } from "uvu/assert";
import { until } from "../support/deadline.ts";
import { Seeded, seedFromEnvironment } from "../support/seeded.ts";
import { suite } from "../support/suite.ts";
import { ClusterLab } from "./cluster-lab.ts";
import { faults } from "./faults.ts";
import { leaderOf } from "./server-cluster.ts";

const random = new Seeded(seedFromEnvironment());
console.log(`KRON_SEED=${random.seed}`);

const test = suite("clusters under faults", 120_000);
let lab: ClusterLab;

test.before(async () => {
  lab = await ClusterLab.start(3, random, 10);
});
test("nodes are called by their numbers", async () => {
  const names = await Promise.all(
    lab.nodes.map(async (node) => (await until(() => node.status(), "an answer")).nodeId),
  );
  equal(names.sort(), ["n1", "n2", "n3"]);
});
test("a leader that is killed near a due time becomes a follower after its restart", () =>
  lab.telling(() => faults.leaderKilled(lab)));
test("nodes that were all killed at once have everything when they are back", () =>
  lab.telling(() => faults.allKilled(lab)));
test("a leader that was frozen finds another in its place, and follows", () =>
  lab.telling(() => faults.leaderFrozen(lab)));
test("a leader that is cut off takes no changes, and follows when it is back", () =>
  lab.telling(() => faults.leaderCutOff(lab)));
test("a leader whose messages do not arrive, or that gets none, is replaced", () =>
  lab.telling(() => faults.leaderMuteOrDeaf(lab)));
test("two nodes that cannot hear each other keep no cluster from its work", () =>
  lab.telling(() => faults.pairCut(lab)));
test("a slow link to one node keeps no cluster from its work", () => lab.telling(() => faults.slowLink(lab)));
test("with any faults of the links and of one node at a time, it ends", () => lab.telling(() => faults.unrest(lab)));
test("nodes that are stopped and started one after another leave the cluster at work", () =>
  lab.telling(() => faults.rollingRestart(lab)));
test("a node joins, and another one leaves, while all continues", () => lab.telling(() => faults.joinAndLeave(lab)));
test("no confirmed change is lost, every occurrence has one outcome, and all nodes have the same state", async () => {
  console.log(JSON.stringify(await lab.telling(() => lab.account())));
});
test.after(() => lab.close());

test("five servers continue without any two of them", async () => {
  const cluster = await ClusterLab.start(5, random);
  await cluster.telling(async () => {
    const { leader, others } = await cluster.roles();
    const lost = [leader, random.pick(others)];
    await Promise.all(lost.map((node) => node.kill()));
    await leaderOf(cluster.nodes.filter((node) => !lost.includes(node)));
    await cluster.works();
    await Promise.all(lost.map((node) => node.restart()));
    await cluster.account();
  });
  await cluster.close();
});
test.run();
