import { floatColumn } from "../../core/state/column.ts";
import { stableHash } from "../../primitives/hash.ts";

const bucketCount = 2 ** 17;

/**
 * Finds history rows by the hash of an ID that they refer to. There may be millions, so this is a chained hash table in
 * columns. It has one edge for each reference, and edges are numbered from 1.
 */
export class RowIndex {
  readonly #firstEdgeByBucket = floatColumn();
  readonly #nextEdge = floatColumn();
  readonly #hash = floatColumn();
  readonly #row = floatColumn();
  #edgeCount = 0;

  get size(): number {
    return this.#edgeCount;
  }

  /** Returns the new edge. */
  add(hash: number, row: number): number {
    const edge = ++this.#edgeCount;
    this.#hash.set(edge, hash);
    this.#row.set(edge, row);
    this.#nextEdge.set(edge, this.#firstEdgeByBucket.get(hash % bucketCount));
    this.#firstEdgeByBucket.set(hash % bucketCount, edge);
    return edge;
  }

  *edgesOf(hash: number): Generator<number, void> {
    for (let edge = this.#firstEdgeByBucket.get(hash % bucketCount); edge !== 0; edge = this.#nextEdge.get(edge)) {
      if (this.#hash.get(edge) === hash) yield edge;
    }
  }

  rowOf(edge: number): number {
    return this.#row.get(edge);
  }
}

/** A 52-bit hash. A collision only adds rows to a result. */
export function hashOfId(id: string): number {
  return (stableHash(id, 1) >>> 12) * 2 ** 32 + stableHash(id, 2);
}
