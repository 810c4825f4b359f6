import { isKronError } from "../../../src/primitives/errors.ts";
import type { Entry } from "../../../src/raft/core/entry.ts";
import type { ReadState } from "../../../src/raft/core/message.ts";
import { InvariantViolation } from "./invariant-checker.ts";
import type { SimNode } from "./node.ts";

interface Write {
  readonly node: SimNode;
  readonly incarnation: number;
}

interface Read extends Write {
  /** The lowest index that the read may see: everything acknowledged or read before it was issued. */
  readonly floor: number;
  /** The read index, once the cluster has provided it. */
  index?: number;
}

/**
 * Simulates concurrent clients and checks linearizability: a read sees every acknowledged write and never goes
 * backward.
 */
export class Client {
  #count = 0;
  readonly #writes = new Map<number, Write>();
  readonly #reads = new Map<number, Read>();
  #floor = 0;
  acknowledged = 0;
  servedReads = 0;

  /** Sends a write to `node`, unless it has no known leader and would just reject it. */
  write(node: SimNode): void {
    if (node.lead === 0) return;
    const number = ++this.#count;
    this.#writes.set(number, { node, incarnation: node.incarnation });
    try {
      node.core.propose(encodeNumber(number));
    } catch (error) {
      if (!isKronError(error, "KRON_PROPOSAL_DROPPED")) throw error;
      this.#writes.delete(number);
    }
  }

  read(node: SimNode): void {
    const number = ++this.#count;
    this.#reads.set(number, { node, incarnation: node.incarnation, floor: this.#floor });
    node.core.readIndex(encodeNumber(number));
  }

  /** Records a read index from the cluster. */
  onReadIndex(node: SimNode, { index, requestCtx }: ReadState): void {
    const read = this.#reads.get(decodeNumber(requestCtx));
    if (read === undefined || read.node !== node || read.incarnation !== node.incarnation) return;
    read.index ??= index;
    this.#serveReads(node);
  }

  /** Records that a node applied an entry, which acknowledges the write if it was sent to that node. */
  onApplied(node: SimNode, { index, type, data }: Entry): void {
    if (type === "EntryNormal" && data.length > 0) {
      const number = decodeNumber(data);
      if (number > this.#count) throw new InvariantViolation(`Entry ${index} was never proposed`);
      const write = this.#writes.get(number);
      if (write?.node === node && write.incarnation === node.incarnation) {
        this.#writes.delete(number);
        this.#floor = Math.max(this.#floor, index);
        this.acknowledged += 1;
      }
    }
    if (this.#reads.size > 0) this.#serveReads(node);
  }

  #serveReads(node: SimNode): void {
    for (const [number, read] of this.#reads) {
      if (read.incarnation !== read.node.incarnation) this.#reads.delete(number);
      if (read.node !== node || read.index === undefined || node.appliedIndex < read.index) continue;
      this.#reads.delete(number);
      if (node.appliedIndex < read.floor) {
        throw new InvariantViolation(
          `Node ${node.id} served a read at index ${node.appliedIndex} after index ${read.floor} had been observed`,
        );
      }
      this.#floor = Math.max(this.#floor, node.appliedIndex);
      this.servedReads += 1;
    }
  }
}

function encodeNumber(number: number): Uint8Array {
  return Uint8Array.of(number >> 16, number >> 8, number);
}

function decodeNumber(bytes: Uint8Array): number {
  return ((bytes[0] ?? 0) << 16) | ((bytes[1] ?? 0) << 8) | (bytes[2] ?? 0);
}
