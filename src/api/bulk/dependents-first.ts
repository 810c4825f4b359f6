/**
 * Orders a bulk cancellation so that each job comes after the jobs that are waiting for it. Otherwise they'd die, or
 * with `on: "finished"` even run, before their batch is written.
 */

import type { Dependent } from "../../core/state/items/dependency-table.ts";
import type { State } from "../../core/state/state.ts";

/** Visits each dependent once during one bulk change. */
export class DependentsFirst {
  readonly #state: State;
  readonly #visited = new WeakSet<Dependent>();

  constructor(state: State) {
    this.#state = state;
  }

  /** Marks a job as visited. Returns false if it already was. */
  visit(itemIndex: number): boolean {
    const dependent = this.#state.dependencies.get(itemIndex);
    if (dependent === undefined) return true;
    if (this.#visited.has(dependent)) return false;

    this.#visited.add(dependent);
    return true;
  }

  /**
   * Visits the jobs that are blocked behind `id`, and yields their IDs, deepest first. The state may change in between.
   */
  *blockedBy(id: string): Generator<string> {
    const { dependencies, items } = this.#state;
    const stepAt = (id: string) => ({ id, remaining: dependencies.dependentsOf(id).keys() });
    const path = [stepAt(id)];

    for (let top = path.at(-1); top !== undefined; top = path.at(-1)) {
      const { value: dependent } = top.remaining.next();
      if (dependent === undefined) {
        path.pop();
        if (path.length > 0) yield top.id;
      } else if (dependent.phase === "blocked" && this.visit(dependent.itemIndex)) {
        path.push(stepAt(items.ids.read(dependent.itemIndex)));
      }
    }
  }
}
