/**
 * Holds runs that aren't ready for dispatch (see `lanes.ts`), because they're backing off or are behind another run of
 * the same item.
 */

import { TimedSet } from "../../core/heaps/due-queue.ts";
import type { Run } from "../../core/model/runs/run.ts";
import { ChurnMap } from "../../primitives/churn-map.ts";

/** A priority queue of runs, ordered by due time (the retry time, by default) and then by ID. */
export class DueRunQueue {
  readonly #runs = new TimedSet<Run>();
  readonly #handles = new ChurnMap<number, number>();

  peek(): Run | undefined {
    return this.#runs.peek();
  }

  /** Returns the earliest due time, or Infinity if the queue is empty. */
  peekDueMs(): number {
    return this.#runs.peekDueMs();
  }

  has(run: Run): boolean {
    return this.#handles.has(run.id);
  }

  add(run: Run, dueMs = run.retryAtMs): void {
    this.drop(run);
    this.#handles.set(run.id, this.#runs.add(run, dueMs, run.id));
  }

  drop(run: Run): void {
    const handle = this.#handles.get(run.id);
    if (handle === undefined) return;
    this.#handles.delete(run.id);
    this.#runs.remove(handle);
  }

  /** Removes and returns the first run, if it's due at `nowMs`. */
  takeDue(nowMs: number): Run | undefined {
    const run = this.#runs.takeDue(nowMs);
    if (run !== undefined) this.#handles.delete(run.id);
    return run;
  }
}

/**
 * Due runs that their own item is holding back. Each item's retries come first, followed by its other runs in
 * creation order.
 */
export class BlockedRuns {
  readonly #byItem = new ChurnMap<number, DueRunQueue>();

  first(itemIndex: number): Run | undefined {
    return this.#byItem.get(itemIndex)?.peek();
  }

  add(run: Run): void {
    const runs = this.#byItem.get(run.itemIndex) ?? new DueRunQueue();
    this.#byItem.set(run.itemIndex, runs);
    runs.add(run, run.state === "retrying" ? 0 : 1);
  }

  drop(run: Run): void {
    const runs = this.#byItem.get(run.itemIndex);
    runs?.drop(run);
    if (runs?.peek() === undefined) this.#byItem.delete(run.itemIndex);
  }
}
