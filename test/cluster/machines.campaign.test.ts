/** A cluster whose nodes run in separate network namespaces, where faults drop packets silently. */

import "../support/private-network.ts";
import { networkSkipReason } from "../support/private-network.ts";
import { Seeded, seedFromEnvironment } from "../support/seeded.ts";
import { suite } from "../support/suite.ts";
import { ClusterLab } from "./cluster-lab.ts";
import { faults } from "./faults.ts";
import { machineFaults } from "./machine-faults.ts";
import { MachineNetwork } from "./machine-network.ts";

const test = suite("cluster with packet loss", 120_000);

test.skipRest(networkSkipReason);

const random = new Seeded(seedFromEnvironment());
console.log(`KRON_SEED=${random.seed}`);
let machines: ReturnType<typeof machineFaults>;
let lab: ClusterLab;

test.before(async () => {
  const network = new MachineNetwork();
  machines = machineFaults(network);
  lab = await ClusterLab.start(3, random, 0, network);
});
test("an unplugged leader is replaced, and rejoins after a restart", () =>
  lab.withLogsOnFailure(() => machines.leaderUnplugged(lab)));
test("a leader that loses packets in one direction is replaced", () =>
  lab.withLogsOnFailure(() => faults.oneWayPartition(lab)));
test("the cluster recovers from a flapping link", () => lab.withLogsOnFailure(() => machines.linkFlapping(lab)));
test("clients make progress when they can reach every node but the leader", () =>
  lab.withLogsOnFailure(() => machines.leaderHidden(lab)));
test("no acknowledged change is lost, every occurrence has one outcome, and all nodes have the same state", async () => {
  console.log(JSON.stringify(await lab.withLogsOnFailure(() => lab.stopAndVerify())));
});
test.after(() => lab.close());

test.run();
