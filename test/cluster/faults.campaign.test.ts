/**
 * Injects each fault in turn into a cluster of real processes under load. `npm run cluster` runs longer, randomized
 * campaigns. Two of the three servers have slow disks, which covers both a slow leader and a slow follower.
 */

import { equal } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { Seeded, seedFromEnvironment } from "../support/seeded.ts";
import { suite } from "../support/suite.ts";
import { ClusterLab } from "./cluster-lab.ts";
import { faults } from "./faults.ts";
import { leaderOf } from "./server-cluster.ts";

const random = new Seeded(seedFromEnvironment());
console.log(`KRON_SEED=${random.seed}`);

const test = suite("cluster faults", 120_000);
let lab: ClusterLab;

test.before(async () => {
  lab = await ClusterLab.start(3, random, 10);
});
test("nodes are named after their IDs", async () => {
  const names = await Promise.all(
    lab.nodes.map(async (node) => (await until(() => node.status(), "the node responds")).nodeId),
  );
  equal(names.sort(), ["n1", "n2", "n3"]);
});
test("a leader killed near a due time rejoins after a restart", () =>
  lab.withLogsOnFailure(() => faults.leaderKilled(lab)));
test("the cluster recovers after all nodes are killed at once", () =>
  lab.withLogsOnFailure(() => faults.allKilled(lab)));
test("a suspended leader is replaced, and rejoins when it resumes", () =>
  lab.withLogsOnFailure(() => faults.leaderSuspended(lab)));
test("a partitioned leader rejects changes, and rejoins when the partition heals", () =>
  lab.withLogsOnFailure(() => faults.leaderPartitioned(lab)));
test("a leader that can't send or can't receive is replaced", () =>
  lab.withLogsOnFailure(() => faults.oneWayPartition(lab)));
test("the cluster makes progress while two nodes can't reach each other", () =>
  lab.withLogsOnFailure(() => faults.partialPartition(lab)));
test("the cluster makes progress with a slow link to one node", () =>
  lab.withLogsOnFailure(() => faults.slowLink(lab)));
test("the cluster recovers from random link and node faults", () =>
  lab.withLogsOnFailure(() => faults.randomFaults(lab)));
test("the cluster makes progress during a rolling restart", () =>
  lab.withLogsOnFailure(() => faults.rollingRestart(lab)));
test("the cluster makes progress after one node joins and another leaves", () =>
  lab.withLogsOnFailure(() => faults.joinAndLeave(lab)));
test("no acknowledged change is lost, every occurrence has one outcome, and all nodes have the same state", async () => {
  console.log(JSON.stringify(await lab.withLogsOnFailure(() => lab.stopAndVerify())));
});
test.after(() => lab.close());

test("a five-node cluster survives losing its leader and one other node", async () => {
  const cluster = await ClusterLab.start(5, random);
  const loseTwoNodes = async (): Promise<void> => {
    const { leader, others } = await cluster.roles();
    const lost = [leader, random.pick(others)];
    await Promise.all(lost.map((node) => node.kill()));
    await leaderOf(cluster.nodes.filter((node) => !lost.includes(node)));
    await cluster.checkProgress();
    await Promise.all(lost.map((node) => node.restart()));
    await cluster.stopAndVerify();
  };

  await cluster.withLogsOnFailure(loseTwoNodes).finally(() => cluster.close());
});
test.run();
