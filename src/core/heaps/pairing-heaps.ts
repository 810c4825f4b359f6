/**
 * Many min-heaps that share three columns, so a node costs 12 bytes and a heap costs two numbers. These are pairing
 * heaps (Fredman, Sedgewick, Sleator, and Tarjan, 1986), with one addition: a node that sorts after the previous
 * insertion becomes that node's child. Nodes that arrive in order therefore form a linked list, where every operation
 * takes constant time.
 */

import { wordColumn } from "../state/column.ts";

/** One heap. Both fields start at 0, and only `PairingHeaps` modifies them. */
export interface PairingHeap {
  /** The first node, or 0 if the heap is empty. */
  root: number;
  /** The most recently inserted node, or 0 if it has been removed. */
  newest: number;
}

/** Links nodes, which are small positive integers, into heaps. A node is in at most one heap. */
export class PairingHeaps {
  readonly #isBefore: (a: number, b: number) => boolean;
  readonly #firstChild = wordColumn();
  readonly #nextSibling = wordColumn();
  /** A node's previous sibling, or its parent if it's the first child. Meaningless for a root. */
  readonly #previous = wordColumn();

  /** The order of two nodes must not change while they're in a heap. */
  constructor(isBefore: (a: number, b: number) => boolean) {
    this.#isBefore = isBefore;
  }

  insert(heap: PairingHeap, node: number): void {
    if (heap.newest !== 0 && !this.#isBefore(node, heap.newest)) this.#adopt(heap.newest, node);
    else heap.root = this.#meld(heap.root, node);
    heap.newest = node;
  }

  /** Removes a node, which must be in `heap`. */
  remove(heap: PairingHeap, node: number): void {
    const successor = this.#meldChildren(node);
    if (heap.newest === node) heap.newest = 0;
    if (heap.root === node) {
      heap.root = successor;
      return;
    }

    // The children sort after the node's parent too, so they can take its place among its siblings.
    const previous = this.#previous.get(node);
    const next = this.#nextSibling.get(node);
    const replacement = successor === 0 ? next : successor;
    const links = this.#firstChild.get(previous) === node ? this.#firstChild : this.#nextSibling;
    links.set(previous, replacement);
    this.#previous.set(replacement, previous);
    this.#nextSibling.set(node, 0);

    if (successor === 0) return;
    this.#nextSibling.set(successor, next);
    this.#previous.set(next, successor);
  }

  /**
   * Detaches a node's children and melds them into one tree: in pairs from left to right, then the pairs from right to
   * left.
   */
  #meldChildren(parent: number): number {
    let child = this.#firstChild.get(parent);
    this.#firstChild.set(parent, 0);

    let pairs = 0;
    while (child !== 0) {
      const second = this.#takeNextSibling(child);
      const third = this.#takeNextSibling(second);
      const pair = this.#meld(child, second);
      this.#nextSibling.set(pair, pairs);
      pairs = pair;
      child = third;
    }

    let root = 0;
    while (pairs !== 0) {
      const pair = pairs;
      pairs = this.#takeNextSibling(pair);
      root = this.#meld(root, pair);
    }
    return root;
  }

  #takeNextSibling(node: number): number {
    const next = this.#nextSibling.get(node);
    if (next !== 0) this.#nextSibling.set(node, 0);
    return next;
  }

  #meld(a: number, b: number): number {
    if (a === 0 || b === 0) return a + b;
    return this.#isBefore(b, a) ? this.#adopt(b, a) : this.#adopt(a, b);
  }

  #adopt(parent: number, child: number): number {
    const sibling = this.#firstChild.get(parent);
    this.#nextSibling.set(child, sibling);
    this.#previous.set(sibling, child);
    this.#previous.set(child, parent);
    this.#firstChild.set(parent, child);
    return parent;
  }
}
