import { isKronError } from "../../../src/primitives/errors.ts";
import type { Entry } from "../../../src/raft/core/entry.ts";
import type { ReadState } from "../../../src/raft/core/message.ts";
import type { SimNode } from "./node.ts";
import { Foul } from "./referee.ts";

interface Write {
  readonly node: SimNode;
  readonly life: number;
}

interface Read extends Write {
  /** What the read must see: all that was acknowledged, or read, before it was asked. */
  readonly floor: number;
  /** Where the state has to be before it is answered, once the cluster has said so. */
  index?: number;
}

/** Many clients at once that remember and compare their answers: acknowledged writes stay, and reads never go back. */
export class Client {
  #count = 0;
  readonly #writes = new Map<number, Write>();
  readonly #reads = new Map<number, Read>();
  #floor = 0;
  acknowledged = 0;
  answered = 0;

  /** Sends a write to `node`. Without a known leader, it would only be refused. */
  write(node: SimNode): void {
    if (node.lead === 0) return;
    const number = ++this.#count;
    this.#writes.set(number, { node, life: node.life });
    try {
      node.core.propose(bytesOf(number));
    } catch (error) {
      if (!isKronError(error, "KRON_PROPOSAL_DROPPED")) throw error;
      this.#writes.delete(number);
    }
  }

  read(node: SimNode): void {
    const number = ++this.#count;
    this.#reads.set(number, { node, life: node.life, floor: this.#floor });
    node.core.readIndex(bytesOf(number));
  }

  /** The cluster says where the state has to be for a read. */
  placed(node: SimNode, { index, requestCtx }: ReadState): void {
    const read = this.#reads.get(numberOf(requestCtx));
    if (read === undefined || read.node !== node || read.life !== node.life) return;
    read.index ??= index;
    this.#answerReads(node);
  }

  /** A node has applied an entry: if it was asked for it, it acknowledges now. */
  applied(node: SimNode, { index, type, data }: Entry): void {
    if (type === "EntryNormal" && data.length > 0) {
      const number = numberOf(data);
      if (number > this.#count) throw new Foul(`Entry ${index} was never asked for`);
      const write = this.#writes.get(number);
      if (write?.node === node && write.life === node.life) {
        this.#writes.delete(number);
        this.#floor = Math.max(this.#floor, index);
        this.acknowledged += 1;
      }
    }
    if (this.#reads.size > 0) this.#answerReads(node);
  }

  #answerReads(node: SimNode): void {
    for (const [number, read] of this.#reads) {
      if (read.life !== read.node.life) this.#reads.delete(number);
      if (read.node !== node || read.index === undefined || node.appliedIndex < read.index) continue;
      this.#reads.delete(number);
      if (node.appliedIndex < read.floor) {
        throw new Foul(`Node ${node.id} answers a read at ${node.appliedIndex}, after ${read.floor} had been seen`);
      }
      this.#floor = Math.max(this.#floor, node.appliedIndex);
      this.answered += 1;
    }
  }
}

function bytesOf(number: number): Uint8Array {
  return Uint8Array.of(number >> 16, number >> 8, number);
}

function numberOf(bytes: Uint8Array): number {
  return ((bytes[0] ?? 0) << 16) | ((bytes[1] ?? 0) << 8) | (bytes[2] ?? 0);
}
