/**
 * Simulates nodes that lose their log and state but keep their vote. They recover as in `src/cluster/replace-state.ts`: the leader confirms
 * its leadership with a quorum and reports its last index, and the node restarts from a snapshot that reaches at least that far.
 */

import type { ReadState } from "../../../src/raft/core/message.ts";
import type { SimNode } from "./node.ts";
import type { World } from "./world.ts";

const askEveryMs = 300;
/** Longer than a client's read context, so the two can be told apart. */
const contextBytes = 4;

/** A node waiting for a snapshot. Responses meant for an earlier incarnation are ignored, since it has acknowledged more entries since. */
interface Damaged {
  readonly node: SimNode;
  readonly life: number;
}

/** Tracks damaged nodes until they recover. */
export class Damage {
  readonly #world: World;
  /** The nodes waiting for a response, by request number. */
  readonly #questions = new Map<number, Damaged>();
  #lastNumber = 0;

  constructor(world: World) {
    this.#world = world;
  }

  /** Destroys everything on `node`'s disk except its vote, unless the remaining nodes couldn't form a quorum. */
  strike(node: SimNode): void {
    const { nodes, seeded } = this.#world;
    const damaged = [...nodes.values()].filter(({ isDamaged }) => isDamaged).length;
    if (node.isDamaged || 2 * (damaged + 1) >= nodes.size) return;
    node.crash((disk) => disk.crash(seeded));
    node.isDamaged = true;
    this.#ask({ node, life: node.life });
  }

  /** Handles a read state if it belongs to a damaged node's request, and returns whether it did. */
  takes(leader: SimNode, { requestCtx }: ReadState): boolean {
    if (requestCtx.length !== contextBytes) return false;
    const number = new DataView(requestCtx.buffer, requestCtx.byteOffset).getUint32(0);
    const damaged = this.#questions.get(number);
    this.#questions.delete(number);
    if (damaged !== undefined && leader.raftState === "leader") this.#restore(damaged, leader.core.status().lastIndex);
    return true;
  }

  /** Queries a node that thinks it's the leader, which may be wrong, and retries until there's a response. */
  #ask(damaged: Damaged): void {
    const { nodes, seeded, timeline } = this.#world;
    if (!isWaiting(damaged)) return;
    const leaders = [...nodes.values()].filter(({ isUp, raftState }) => isUp && raftState === "leader");
    if (leaders.length > 0) {
      this.#lastNumber += 1;
      const context = new Uint8Array(contextBytes);
      new DataView(context.buffer).setUint32(0, this.#lastNumber);
      this.#questions.set(this.#lastNumber, damaged);
      this.#world.tell(seeded.pick(leaders), ({ core }) => core.readIndex(context));
    }
    timeline.after(askEveryMs, () => this.#ask(damaged));
  }

  /** Restarts the node from the state of any node that has applied `leastIndex`. */
  #restore(damaged: Damaged, leastIndex: number): void {
    const { nodes, seeded, timeline } = this.#world;
    if (!isWaiting(damaged)) return;
    const givers = [...nodes.values()].filter(({ isUp, appliedIndex }) => isUp && appliedIndex >= leastIndex);
    if (givers.length === 0) timeline.after(askEveryMs, () => this.#restore(damaged, leastIndex));
    else damaged.node.repair(seeded.pick(givers).state);
  }
}

function isWaiting({ node, life }: Damaged): boolean {
  return node.isDamaged && node.life === life;
}
