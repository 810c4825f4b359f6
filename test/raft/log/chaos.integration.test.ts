/**
 * Randomly crashes nodes (losing unsynced writes), cuts links, and transfers leadership. Committed entries must never
 * change, and all nodes must converge on a log that has every acknowledged entry.
 */

import { ok } from "uvu/assert";
import type { Entry } from "../../../src/core/model/record.ts";
import { Seeded } from "../../support/seeded.ts";
import { suite } from "../../support/suite.ts";
import { ClusterRig } from "./rig.ts";

const test = suite("cluster, chaos");
const seeds = 6;

async function injectFault(rig: ClusterRig, seeded: Seeded): Promise<void> {
  const node = rig.node(seeded.int(1, rig.nodes.length));
  switch (seeded.int(0, 4)) {
    case 0:
      if (node.isUp) node.crash(seeded.chance(0.5) ? "old" : "new");
      else await node.start();
      break;
    case 1:
      rig.isolate(node.id, seeded.chance(0.5));
      break;
    case 2:
      // Cut one direction only, like a partly broken network.
      rig.cuts.add(`${node.id}>${seeded.int(1, rig.nodes.length)}`);
      break;
    case 3:
      if (rig.hasLeader) rig.leader.log.node.transferLeader(node.id);
      break;
    default:
      rig.cuts.clear();
  }
}

test("never loses or changes committed entries under random faults", async () => {
  for (let seed = 1; seed <= seeds; seed += 1) {
    const seeded = new Seeded(seed);
    const rig = await ClusterRig.of(seed % 2 === 0 ? 5 : 3);
    rig.filter = () => !seeded.chance(0.02);
    const proposed: Entry[] = [];
    for (let round = 0; round < 25; round += 1) {
      await injectFault(rig, seeded);
      if (rig.hasLeader) proposed.push(...rig.propose(seeded.int(1, 20)));
      await rig.run(seeded.int(0, 60) * 20);
    }
    // An entry counts as acknowledged if the node that proposed it has reported it as committed.
    const acknowledged = proposed.filter((entry) =>
      rig.nodes.some(({ acknowledgedEntries }) => acknowledgedEntries.has(entry)),
    );
    rig.cuts.clear();
    rig.filter = () => true;
    for (const node of rig.nodes) if (!node.isUp) await node.start();
    await rig.expectAgreement(...acknowledged);
    await rig.expectAgreement(...rig.propose(5));
    ok(acknowledged.length > 20, `seed ${seed}: ${acknowledged.length} acknowledged`);
  }
});

test.run();
