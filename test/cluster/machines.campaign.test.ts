/** A cluster on simulated machines with their own networks, whose packets are lost without notice. */

import "../support/own-network.ts";
import { whyNoNetwork } from "../support/own-network.ts";
import { Seeded, seedFromEnvironment } from "../support/seeded.ts";
import { suite } from "../support/suite.ts";
import { ClusterLab } from "./cluster-lab.ts";
import { faults } from "./faults.ts";
import { machineFaults } from "./machine-faults.ts";
import { MachineNetwork } from "./machine-network.ts";

const test = suite("a cluster of machines", 120_000);

test.skipRest(whyNoNetwork);

const random = new Seeded(seedFromEnvironment());
console.log(`KRON_SEED=${random.seed}`);
let machines: ReturnType<typeof machineFaults>;
let lab: ClusterLab;

test.before(async () => {
  const network = new MachineNetwork();
  machines = machineFaults(network);
  lab = await ClusterLab.start(3, random, 0, network);
});
test("a leader that is disconnected is replaced, and follows when it is back", () =>
  lab.telling(() => machines.leaderUnplugged(lab)));
test("a leader that loses packets in one direction is replaced", () => lab.telling(() => faults.leaderMuteOrDeaf(lab)));
test("a loose cable keeps no cluster from its work", () => lab.telling(() => machines.cableLoose(lab)));
test("clients that reach all nodes but the leader get their work done", () =>
  lab.telling(() => machines.leaderHidden(lab)));
test("no confirmed change is lost, every occurrence has one outcome, and all nodes have the same state", async () => {
  console.log(JSON.stringify(await lab.telling(() => lab.account())));
});
test.after(() => lab.close());

test.run();
