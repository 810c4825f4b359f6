/**
 * Liveness checks for a healthy cluster that loses its leader, or transfers leadership to a suspended node. A quorum
 * remains, so it must accept writes again, however slow its disks are.
 */

import { MemoryStorage } from "../memory-storage.ts";
import { InvariantViolation } from "./invariant-checker.ts";
import type { SimNode } from "./node.ts";
import { tickMs, type World } from "./world.ts";

/** Enough simulated time for many elections, even with slow disks. */
const failoverTimeoutMs = 120_000;

/** Crashes, suspends, or partitions one node, and waits for another to commit a write. Throws on timeout. */
export function loseOneNode(world: World): void {
  const { seeded, config } = world;
  const leader = waitForIdleLeader(world);
  if (leader === undefined) return;
  const others = [...world.nodes.values()].filter((node) => node !== leader && node.isUp);
  const kind = seeded.int(0, losses.length - 1);
  const lost = losses[kind]?.(world, leader, seeded.pick(others));
  if (seeded.chance(0.5)) {
    world.minDiskMs = 2 * config.electionTick * tickMs;
    world.maxDiskMs = 1.5 * world.minDiskMs;
  }
  expectLeader(world, lost, String(kind));
}

/** Waits until a node other than `lost` is leader and has committed a write. */
function expectLeader(world: World, lost: SimNode | undefined, description: string): void {
  const { timeline, client } = world;
  const before = client.acknowledged;
  const deadlineMs = timeline.nowMs + failoverTimeoutMs;
  let writtenMs = 0;
  for (;;) {
    const next = world.leader();
    if (next !== undefined && next !== lost) {
      if (client.acknowledged > before) return;
      // At most one write per instant. Otherwise, messages would outnumber steps and time would never advance.
      if (timeline.nowMs > writtenMs) world.runOn(next, () => client.write(next));
      writtenMs = timeline.nowMs;
    }
    if (timeline.nowMs > deadlineMs)
      throw new InvariantViolation(`No leader after losing node ${lost?.id} (${description}): ${world.describe()}`);
    for (let count = 0; count < 50; count++) world.step();
  }
}

/**
 * Starts a membership change and crashes the leader soon after, while dropping some messages. The leader restarts
 * unless a quorum remains under both configurations, so an election is always possible.
 */
export function loseLeaderInChange(world: World): void {
  const { seeded, timeline, client, network, nodes } = world;
  const leader = waitForIdleLeader(world, 1);
  if (leader === undefined) return;
  const { voters, learners } = leader.core.status().config;
  const others = [...nodes.values()].filter(({ id, isUp }) => id !== leader.id && isUp && voters.includes(id));
  // Only remove a voter if at least three would remain.
  const isPromotion = learners.length > 0 || voters.length < 4;
  const nodeId = isPromotion ? (learners[0] ?? Math.max(...nodes.keys()) + 1) : seeded.pick(others).id;
  if (isPromotion && !nodes.has(nodeId)) {
    world.add(nodeId, new MemoryStorage());
    world.runOn(leader, ({ core }) => core.proposeConfChange({ type: "ConfChangeAddLearnerNode", nodeId }));
    if (waitForIdleLeader(world, 1) !== leader || !leader.core.status().config.learners.includes(nodeId)) return;
  }
  const type = isPromotion ? "ConfChangeAddNode" : "ConfChangeRemoveNode";
  network.lossRate = seeded.pick([0, 0.3, 0.6]);
  const { lastIndex } = leader.core.status();
  world.runOn(leader, ({ core }) => core.proposeConfChange({ type, nodeId }));
  // The worst moment is often when the first follower learns that the change is committed.
  const crashesOnCommit = seeded.chance(0.5);
  const endMs = timeline.nowMs + (crashesOnCommit ? 1_000 : seeded.int(0, 60));
  const writeRate = seeded.pick([0.02, 0.1, 1]);
  while (timeline.nowMs < endMs) {
    const { nowMs } = timeline;
    if (seeded.chance(writeRate)) world.runOn(leader, () => client.write(leader));
    while (timeline.nowMs === nowMs) world.step();
    if (crashesOnCommit && [...nodes.values()].some((node) => node !== leader && node.appliedIndex > lastIndex)) break;
  }
  leader.crash((disk) => disk.crash(seeded));
  network.lossRate = 0;
  const isPermanent = voters.length >= 3;
  // Its in-flight messages may be lost too.
  if (isPermanent && seeded.chance(0.5)) network.partition([leader.id], [...nodes.keys()], true);
  if (seeded.chance(0.5)) {
    // The added or removed node may be the first to notice that the leader is gone.
    for (const node of nodes.values()) world.runOn(node, ({ core }) => core.forgetLeader());
    for (const node of nodes.values()) {
      if (node.id === nodeId || seeded.chance(0.3)) world.runOn(node, ({ core }) => core.campaign());
    }
  }
  if (!isPermanent) leader.restart();
  expectLeader(world, isPermanent ? leader : undefined, `during ${type} ${nodeId}`);
}

/**
 * Waits for the cluster to be idle and returns its leader, or undefined on timeout or if there are fewer than
 * `minVoters` voters.
 */
function waitForIdleLeader(world: World, minVoters = 3): SimNode | undefined {
  const deadlineMs = world.timeline.nowMs + failoverTimeoutMs;
  for (; world.timeline.nowMs < deadlineMs; world.step()) {
    const leader = world.leader();
    const status = leader?.core.status();
    if (status === undefined || status.lastIndex !== status.applied || status.lead !== status.id) continue;
    if ([...status.progress.values()].some(({ match }) => match !== status.lastIndex)) continue;
    return status.config.voters.length < minVoters ? undefined : leader;
  }
  return undefined;
}

/** Ways to lose a node. Each returns the lost node. */
const losses: readonly ((world: World, leader: SimNode, follower: SimNode) => SimNode)[] = [
  ({ seeded }, leader) => {
    leader.crash((disk) => disk.crash(seeded));
    return leader;
  },
  suspend,
  ({ network, nodes, config, seeded }, leader) => {
    // It can't send, or it can't receive. In the second case, it only steps down if `checkQuorum` is on.
    const others = [...nodes.keys()].filter((id) => id !== leader.id);
    if (config.checkQuorum && seeded.chance(0.5)) network.partition(others, [leader.id], true);
    else network.partition([leader.id], others, true);
    return leader;
  },
  (world, leader, follower) => {
    suspend(world, follower);
    world.runOn(leader, ({ core }) => core.transferLeader(follower.id));
    return follower;
  },
];

function suspend({ timeline }: World, node: SimNode): SimNode {
  node.pausedUntilMs = timeline.nowMs + 10 * failoverTimeoutMs;
  return node;
}
