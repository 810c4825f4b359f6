/**
 * Simulates nodes that lose their log and state but keep their vote. They recover as in `src/cluster/replace-state.ts`:
 * the leader confirms its leadership with a quorum and reports its last index, and the node restarts from a snapshot
 * that reaches at least that far.
 */

import type { ReadState } from "../../../src/raft/core/message.ts";
import type { Seeded } from "../../support/seeded.ts";
import type { SimNode } from "./node.ts";
import type { Timeline } from "./timeline.ts";

const retryIntervalMs = 300;
/** Longer than a client's read context, so the two can be told apart. */
const contextBytes = 4;

/**
 * A node waiting for a snapshot. Responses meant for an earlier incarnation are ignored, since it has acknowledged more
 * entries since.
 */
interface Damaged {
  readonly node: SimNode;
  readonly incarnation: number;
}

/** The part of `World` that damage affects. */
interface DamagedWorld {
  readonly nodes: ReadonlyMap<number, SimNode>;
  readonly seeded: Seeded;
  readonly timeline: Timeline;
  runOn(node: SimNode, command: (node: SimNode) => void): void;
}

/** Tracks damaged nodes until they recover. */
export class Damage {
  readonly #world: DamagedWorld;
  /** The nodes waiting for a response, by request number. */
  readonly #requests = new Map<number, Damaged>();
  #lastNumber = 0;

  constructor(world: DamagedWorld) {
    this.#world = world;
  }

  /** Destroys everything on `node`'s disk except its vote, unless the remaining nodes couldn't form a quorum. */
  inflict(node: SimNode): void {
    const { nodes, seeded } = this.#world;
    const damaged = [...nodes.values()].filter(({ isDamaged }) => isDamaged).length;
    if (node.isDamaged || 2 * (damaged + 1) >= nodes.size) return;
    node.crash((disk) => disk.crash(seeded));
    node.isDamaged = true;
    this.#queryLeader({ node, incarnation: node.incarnation });
  }

  /** Handles a read state if it belongs to a damaged node's request, and returns whether it did. */
  handleRead(leader: SimNode, { requestCtx }: ReadState): boolean {
    if (requestCtx.length !== contextBytes) return false;
    const number = new DataView(requestCtx.buffer, requestCtx.byteOffset).getUint32(0);
    const damaged = this.#requests.get(number);
    this.#requests.delete(number);
    if (damaged !== undefined && leader.raftState === "leader") this.#restore(damaged, leader.core.status().lastIndex);
    return true;
  }

  /** Queries a node that thinks it's the leader, which may be wrong, and retries until there's a response. */
  #queryLeader(damaged: Damaged): void {
    const { nodes, seeded, timeline } = this.#world;
    if (!isWaiting(damaged)) return;
    const leaders = [...nodes.values()].filter(({ isUp, raftState }) => isUp && raftState === "leader");
    if (leaders.length > 0) {
      this.#lastNumber += 1;
      const context = new Uint8Array(contextBytes);
      new DataView(context.buffer).setUint32(0, this.#lastNumber);
      this.#requests.set(this.#lastNumber, damaged);
      this.#world.runOn(seeded.pick(leaders), ({ core }) => core.readIndex(context));
    }
    timeline.after(retryIntervalMs, () => this.#queryLeader(damaged));
  }

  /** Restarts the node from the state of any node that has applied `minIndex`. */
  #restore(damaged: Damaged, minIndex: number): void {
    const { nodes, seeded, timeline } = this.#world;
    if (!isWaiting(damaged)) return;
    const donors = [...nodes.values()].filter(({ isUp, appliedIndex }) => isUp && appliedIndex >= minIndex);
    if (donors.length === 0) timeline.after(retryIntervalMs, () => this.#restore(damaged, minIndex));
    else damaged.node.repair(seeded.pick(donors).state);
  }
}

function isWaiting({ node, incarnation }: Damaged): boolean {
  return node.isDamaged && node.incarnation === incarnation;
}
