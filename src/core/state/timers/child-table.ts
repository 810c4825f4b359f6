/** The jobs that another job has invoked. See `apply-children.ts` for how they change. */

import { ChurnMap } from "../../../primitives/churn-map.ts";
import type { CancelMode } from "../../model/record.ts";

/** A child's map entry and its string's header. */
export const childOverheadBytes = 64;

/** Children by timer index. Only `apply` and snapshot loading modify this. */
export class ChildTable {
  /** The unfinished children whose parent has stopped waiting, and how the leader is to cancel each. */
  readonly abandoned = new Map<number, CancelMode>();
  /** Their approximate size, on the heap or in a snapshot. */
  bytes = 0;
  readonly #parentIds = new ChurnMap<number, string>();

  get size(): number {
    return this.#parentIds.size;
  }

  /** Returns the ID of the job that invoked this one, without the tenant that they share. */
  parentIdOf(timerIndex: number): string | undefined {
    return this.size === 0 ? undefined : this.#parentIds.get(timerIndex);
  }

  has(timerIndex: number): boolean {
    return this.parentIdOf(timerIndex) !== undefined;
  }

  /** The job mustn't be a child already. */
  add(timerIndex: number, parentId: string): void {
    this.#parentIds.set(timerIndex, parentId);
    this.bytes += childOverheadBytes + parentId.length;
  }

  delete(timerIndex: number): void {
    const parentId = this.parentIdOf(timerIndex);
    if (parentId === undefined) return;

    this.#parentIds.delete(timerIndex);
    this.abandoned.delete(timerIndex);
    this.bytes -= childOverheadBytes + parentId.length;
  }
}
