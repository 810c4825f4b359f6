/** Counts the jobs that a cancellation or a removal would leave to die, for a dry run. */

import { canFail } from "../../core/apply/items/apply-dependencies.ts";
import { Status } from "../../core/model/runs/outcome.ts";
import type { State } from "../../core/state/state.ts";

/** Collects the jobs that would be cancelled, and follows the same rule as `apply` from there. */
export class FailingDependents {
  readonly #state: State;
  /** Only those that depend on a job or are depended on, since there may be a million others. */
  readonly #cancelled = new Set<string>();

  constructor(state: State) {
    this.#state = state;
  }

  add(id: string): void {
    const { dependencies, items } = this.#state;
    const isLinked = dependencies.dependentsOf(id).size > 0 || dependencies.isBlocked(items.indexOf(id) ?? -1);
    if (isLinked) this.#cancelled.add(id);
  }

  count(): number {
    const state = this.#state;
    // The loop also visits the IDs that it adds.
    const ended = new Set(this.#cancelled);
    for (const id of ended) {
      for (const [dependent, { status }] of state.dependencies.dependentsOf(id)) {
        if (status !== Status.COMPLETED && canFail(state, dependent))
          ended.add(state.items.ids.read(dependent.itemIndex));
      }
    }
    return ended.size - this.#cancelled.size;
  }
}
