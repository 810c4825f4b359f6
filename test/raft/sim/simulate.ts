import { InvariantViolation } from "./invariant-checker.ts";
import { loseLeaderInChange, loseOneNode } from "./loss.ts";
import { injectFault, stopFaults } from "./nemesis.ts";
import { World, type WorldKind } from "./world.ts";

/** A summary of one simulation. */
export interface Report {
  readonly seed: number;
  readonly steps: number;
  readonly trace: number;
  readonly acknowledged: number;
  readonly servedReads: number;
  readonly entries: number;
}

/**
 * How long a healthy cluster gets to converge, in simulated time. It allows for many elections: without pre-votes, most
 * are started by nodes that can't win, and failed elections back off up to fourfold.
 */
const convergenceMs = 240_000;

/**
 * Runs a cluster under faults for `steps` steps, then without faults until it converges, and then may lose a node or
 * crash the leader. Throws if an invariant is violated.
 */
export function simulate(seed: number, steps: number, kind: WorldKind = "usual"): Report {
  const world = new World(seed, kind);
  const { seeded, client, timeline, nodes } = world;
  let isFaultPhaseOver = false;
  const sendRequest = (): void => {
    if (isFaultPhaseOver) return;
    const node = seeded.pick([...nodes.values()]);
    const isRead = seeded.chance(0.3);
    world.runOn(node, () => (isRead ? client.read(node) : client.write(node)));
    timeline.after(seeded.int(1, 150), sendRequest);
  };
  const scheduleFault = (): void => {
    if (isFaultPhaseOver) return;
    injectFault(world);
    timeline.after(seeded.int(20, 800), scheduleFault);
  };
  timeline.after(0, sendRequest);
  timeline.after(500, scheduleFault);
  while (world.steps < steps) world.step();
  isFaultPhaseOver = true;
  stopFaults(world);
  converge(world);
  if (seeded.chance(0.3)) loseOneNode(world);
  else if (kind === "usual") loseLeaderInChange(world);
  const { acknowledged, servedReads } = client;
  return {
    seed,
    steps: world.steps,
    trace: world.trace,
    acknowledged,
    servedReads,
    entries: world.checker.lastApplied,
  };
}

/** Waits until a leader has committed a new write and every member has applied it. */
function converge(world: World): void {
  const { timeline, client } = world;
  const deadlineMs = timeline.nowMs + convergenceMs;
  const before = client.acknowledged;
  while (!hasConverged(world) || client.acknowledged === before) {
    if (timeline.nowMs > deadlineMs) throw new InvariantViolation(`The cluster didn't converge: ${world.describe()}`);
    const leader = world.leader();
    if (leader !== undefined && client.acknowledged === before) world.runOn(leader, () => client.write(leader));
    for (let count = 0; count < 50; count++) world.step();
  }
}

/**
 * Whether all members follow one leader and have applied the same entries. Also stops removed nodes in an "orderly"
 * world.
 */
function hasConverged(world: World): boolean {
  const leader = world.leader();
  if (leader === undefined) {
    // A stopped node may be needed after all.
    for (const node of world.nodes.values()) if (!node.isUp) node.restart();
    return false;
  }
  const { voters, learners } = leader.core.status().config;
  const members = new Set([...voters, ...learners]);
  for (const node of world.nodes.values()) {
    if (node.isDamaged) return false;
    if (!members.has(node.id)) node.isUp &&= world.kind !== "orderly";
    else if (!node.isUp) node.restart();
    else if (node.lead !== leader.id || node.appliedIndex !== world.checker.lastApplied) return false;
  }
  return true;
}
