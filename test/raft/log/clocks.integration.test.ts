/** A node with a skewed clock must not act as leader, unless it's the only voter. */

import { equal, is, ok } from "uvu/assert";
import { Seeded } from "../../support/seeded.ts";
import { suite } from "../../support/suite.ts";
import { ClusterRig } from "./rig.ts";

const test = suite("cluster clock skew");

test("a leader whose clock jumps transfers leadership within a second", async () => {
  for (const offsetMs of [60_000, -60_000]) {
    const rig = await ClusterRig.of(3);
    const before = rig.propose(5);
    await rig.expectAgreement(...before);
    rig.node(1).clock.offsetMs = offsetMs;
    await rig.until(() => rig.hasLeader && rig.leader.id !== 1, "another node leads", 1_000);
    const after = rig.propose(5);
    await rig.expectAgreement(...before, ...after);
  }
});

test("a node with a skewed clock never acts as leader, even if a transfer elects it", async () => {
  const rig = await ClusterRig.of(3);
  const skewed = rig.node(3);
  skewed.clock.offsetMs = 3_600_000;
  await rig.run(1_000);
  ok(rig.leader.log.node.peers.isClockSkewed(3));
  is(rig.leader.log.node.bestTransferee, 2);
  const { term } = rig.leader.log.node.status();
  rig.leader.log.node.transferLeader(3);
  await rig.until(() => skewed.log.node.status().term > term, "node 3 starts a new term", 1_000);
  await rig.until(() => rig.hasLeader, "another node leads", 5_000);
  await rig.expectAgreement(...rig.propose(3));
  equal(skewed.roles.includes("leader"), false);

  skewed.clock.offsetMs = 0;
  await rig.run(1_000);
  rig.leader.log.node.transferLeader(3);
  await rig.until(() => rig.hasLeader && rig.leader.id === 3, "node 3 leads once its clock is fixed", 2_000);
});

test("the only remaining voter leads even with a skewed clock", async () => {
  const rig = await ClusterRig.of(3);
  rig.node(3).clock.offsetMs = 60_000;
  await rig.run(1_000);
  for (const id of [2, 1]) {
    const leader = rig.leader;
    leader.log.node.proposeConfChange({ type: "ConfChangeRemoveNode", nodeId: id, context: new Uint8Array(0) });
    await rig.run(4_000);
    rig.node(id).kill();
  }
  await rig.until(() => rig.hasLeader && rig.leader.id === 3, "node 3 leads", 10_000);
});

/**
 * Cuts the power, then boots one node for each entry of `offsetsMs`, with its clock off by that much. The others stay
 * down.
 */
async function powerCycle(rig: ClusterRig, offsetsMs: ReadonlyMap<number, number>): Promise<void> {
  rig.logTimeMs = rig.clock.nowMs();
  for (const node of rig.nodes) if (node.isUp) node.crash();
  for (const [id, offsetMs] of offsetsMs) {
    const node = rig.node(id);
    node.roles.length = 0;
    node.clock.offsetMs = offsetMs;
    await node.start();
  }
}

const aheadMs = 23 * 3_600_000;
const behindMs = -365 * 86_400_000;

test("a node that boots with a wrong clock never leads, even if it wins the election", async () => {
  const random = new Seeded(1);
  let skewedWins = 0;
  for (const size of [3, 5]) {
    const rig = await ClusterRig.of(size);
    // The commit index reaches the disk with the next write. Until then, a restarted node doesn't know the last member.
    await rig.expectAgreement(...rig.propose(1));
    for (let boot = 0; boot < 12; boot++) {
      const skewed = rig.node(random.int(1, size));
      const offsetMs = random.pick([aheadMs, behindMs]);
      const down = rig.nodes.find((node) => node !== skewed && boot % 3 === 0);
      const up = rig.nodes.filter((node) => node !== down);
      await powerCycle(rig, new Map(up.map((node) => [node.id, node === skewed ? offsetMs : 0])));
      let hasWon = false;
      const fairFromMs = rig.clock.monotonicMs() + (boot % 2 === 0 ? 3_000 : 0);
      rig.filter = ({ type, from }) => {
        hasWon ||= type === "MsgApp" && from === skewed.id;
        // On every other boot, the skewed node gets a head start.
        return hasWon || rig.clock.monotonicMs() >= fairFromMs || type !== "MsgPreVote" || from === skewed.id;
      };
      await rig.until(() => rig.hasLeader, "a leader is elected");
      await rig.expectAgreement(...rig.propose(2));
      is(skewed.roles.includes("leader"), false, `${size} nodes, boot ${boot}`);
      if (hasWon) skewedWins += 1;
    }
  }
  ok(skewedWins >= 6, `the skewed node won ${skewedWins} elections`);
});

test("unset clocks don't outvote one that's set, but can lead without it", async () => {
  for (const setId of [1, 2, 3]) {
    const rig = await ClusterRig.of(3);
    rig.unsetBeforeMs = rig.clock.nowMs();
    await powerCycle(rig, new Map([1, 2, 3].map((id) => [id, id === setId ? 0 : behindMs])));
    await rig.until(() => rig.hasLeader, "a node leads", 20_000);
    is(rig.leader.id, setId);

    rig.node(setId).kill();
    await rig.until(() => rig.hasLeader && rig.leader.id !== setId, "another node leads", 20_000);
  }
});

test.run();
