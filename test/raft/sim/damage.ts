/**
 * Nodes that have lost their log and their state, but not their vote. They return by the rule of `src/cluster/replace-state.ts`: after a
 * majority has confirmed that the leader still leads, it reports the end of its log, and the node starts with a state up to there.
 */

import type { ReadState } from "../../../src/raft/core/message.ts";
import type { SimNode } from "./node.ts";
import type { World } from "./world.ts";

const askEveryMs = 300;
/** Longer than the questions of clients, to distinguish them. */
const contextBytes = 4;

/** A node that waits for its state. What was said to an earlier life of it counts for nothing: it has made new promises since. */
interface Damaged {
  readonly node: SimNode;
  readonly life: number;
}

/** The nodes that wait for their state. */
export class Damage {
  readonly #world: World;
  /** Who needs an answer, by the number of the question. */
  readonly #questions = new Map<number, Damaged>();
  #lastNumber = 0;

  constructor(world: World) {
    this.#world = world;
  }

  /** Destroys what `node` has on its disk but for its vote, unless that would leave too few others to have a leader. */
  strike(node: SimNode): void {
    const { nodes, seeded } = this.#world;
    const damaged = [...nodes.values()].filter(({ isDamaged }) => isDamaged).length;
    if (node.isDamaged || 2 * (damaged + 1) >= nodes.size) return;
    node.crash((disk) => disk.crash(seeded));
    node.isDamaged = true;
    this.#ask({ node, life: node.life });
  }

  /** Whether this answers a question of a damaged node. */
  takes(leader: SimNode, { requestCtx }: ReadState): boolean {
    if (requestCtx.length !== contextBytes) return false;
    const number = new DataView(requestCtx.buffer, requestCtx.byteOffset).getUint32(0);
    const damaged = this.#questions.get(number);
    this.#questions.delete(number);
    if (damaged !== undefined && leader.raftState === "leader") this.#restore(damaged, leader.core.status().lastIndex);
    return true;
  }

  /** Asks each node that believes it leads, which may be wrong, until there is an answer. */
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

  /** Begins anew with the state of any node that has applied so much. */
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
