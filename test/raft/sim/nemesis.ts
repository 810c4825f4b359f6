/** Fault injection: crashes, pauses, partitions, slow disks, compaction, and operator actions. */

import { MemoryStorage } from "../memory-storage.ts";
import type { SimNode } from "./node.ts";
import type { World } from "./world.ts";

/** The highest node ID that these faults use. */
const maxId = 6;

/** Injects one random fault. */
export function injectFault(world: World): void {
  const { seeded } = world;
  const node = seeded.pick([...world.nodes.values()]);
  const list = world.damage === undefined ? faults : damagingFaults;
  const kind = seeded.int(0, list.length - 1);
  world.recordTrace(kind, node.id);
  list[kind]?.(world, node);
}

/** Heals the network, speeds up the disks, and restarts crashed nodes. */
export function stopFaults(world: World): void {
  world.network.heal();
  world.network.lossRate = 0;
  world.network.duplicateRate = 0;
  world.network.maxDelayMs = 20;
  world.maxDiskMs = 10;
  for (const node of world.nodes.values()) if (!node.isUp) node.restart();
}

const faults: readonly ((world: World, node: SimNode) => void)[] = [
  crash,
  (world, node) => crash(world, world.leader() ?? node),
  (world, node) => {
    const { id } = world.leader() ?? node;
    world.network.partition([id], [...world.nodes.keys()], world.seeded.chance(0.3));
  },
  restart,
  restart,
  restart,
  (world, node) => {
    const others = [...world.nodes.keys()].filter((id) => id !== node.id);
    world.network.partition([node.id], others, world.seeded.chance(0.5));
  },
  (world, node) => world.network.cut(node.id, world.seeded.pick([...world.nodes.keys()])),
  (world) => {
    const sideById = new Map([...world.nodes.keys()].map((id) => [id, world.seeded.chance(0.5)]));
    const side = (which: boolean): number[] => [...sideById.keys()].filter((id) => sideById.get(id) === which);
    world.network.partition(side(true), side(false), world.seeded.chance(0.2));
  },
  (world) => world.network.heal(),
  (world) => world.network.heal(),
  (world) => {
    world.network.lossRate = world.seeded.pick([0, 0, 0.02, 0.3]);
    world.network.duplicateRate = world.seeded.pick([0, 0.05, 0.3]);
    world.network.maxDelayMs = world.seeded.pick([5, 20, 80, 300]);
  },
  (world) => {
    world.maxDiskMs = world.seeded.pick([1, 10, 200]);
  },
  (world, node) => {
    // A second pause must not shorten the first, because the node catches up on missed ticks when that one ends.
    node.pausedUntilMs = Math.max(node.pausedUntilMs, world.timeline.nowMs + world.seeded.int(10, 3_000));
  },
  compact,
  compact,
  (world, node) => world.runOn(node, ({ core }) => core.campaign()),
  (world, node) => world.runOn(node, ({ core }) => core.forgetLeader()),
  (world, node) => world.runOn(node, ({ core }) => core.transferLeader(world.seeded.pick([...world.nodes.keys()]))),
  (world, node) => {
    const leader = world.leader();
    if (leader !== undefined) world.runOn(leader, ({ core }) => core.transferLeader(node.id));
  },
  (world, node) => world.runOn(node, ({ core }) => core.reportUnreachable(world.seeded.int(1, maxId))),
  (world, node) => {
    const id = world.seeded.int(1, maxId);
    world.runOn(node, ({ core }) => core.reportSnapshot(id, world.seeded.pick(["SnapshotFinish", "SnapshotFailure"])));
  },
  changeMembers,
  changeMembers,
  changeMembers,
];

/** No membership changes here: removing nodes while others have lost their disks could leave no quorum. */
const damagingFaults: typeof faults = [
  ...faults.filter((fault) => fault !== changeMembers),
  ...Array.from({ length: 4 }, () => (world: World, node: SimNode) => world.damage?.inflict(node)),
];

function crash({ seeded }: World, node: SimNode): void {
  if (node.isUp) node.crash((disk) => disk.crash(seeded));
}

function restart(world: World): void {
  for (const node of world.nodes.values()) if (!node.isUp && world.seeded.chance(0.7)) node.restart();
}

function compact({ seeded }: World, node: SimNode): void {
  if (node.isUp) node.compact(seeded.pick([0, 0, 5, 1_000]));
}

function changeMembers(world: World): void {
  const leader = world.leader();
  if (leader === undefined) return;
  const type = world.seeded.pick([
    "ConfChangeAddNode",
    "ConfChangeAddNode",
    "ConfChangeRemoveNode",
    "ConfChangeAddLearnerNode",
  ] as const);
  const nodeId = world.seeded.int(1, maxId);
  if (type !== "ConfChangeRemoveNode" && !world.nodes.has(nodeId)) world.add(nodeId, new MemoryStorage());
  world.runOn(leader, ({ core }) => core.proposeConfChange({ type, nodeId }));
}
