/**
 * A change to an item is planned against the state that the previous one left, so changes take turns. They can still
 * lose a race with the item's own runs, and are then planned again.
 */

import type { Outcome } from "../../core/apply/applied.ts";
import { KronError } from "../../primitives/errors.ts";
import type { Engine } from "../engine.ts";
import type { Call } from "./sessions.ts";

/** How many times to retry a change that loses a race with another. */
export const maxConflictRetries = 16;

/** The callback for records that are only ever rejected along with their main change, whose caller gets the error. */
export const ignoreOutcome = (): void => undefined;

/** Gives each change its turn. */
export class ItemLocks {
  readonly #engine: Engine;
  /** For each item that is held back because a change to it is waiting, the function that lets it go. */
  readonly #heldItems = new Map<string, () => void>();

  constructor(engine: Engine) {
    this.#engine = engine;
  }

  /** Calls `change` once the item's earlier changes have settled, or synchronously if there's nothing to wait for. */
  withLock<Result>(id: string, change: () => Promise<Result>, call?: Call): Promise<Result> {
    return this.admit(id, () => this.whenPlannable(id, () => call?.conclude(change) ?? change()));
  }

  /** If `change` leaves the item held back, it's released just before the next change starts. */
  admit<Result>(id: string, change: () => Promise<Result>): Promise<Result> {
    const release = (): void => this.#release(id);
    return this.#engine.admission.run({ keys: [id] }, () => {
      const result = change();
      result.then(release, release);
      return result;
    });
  }

  /**
   * Calls `change` once the item is back in the state if it was evicted, and its due time has followed any clock step.
   */
  whenPlannable<Result>(id: string, change: () => Promise<Result>): Promise<Result> {
    const restoreAndChange = (): Promise<Result> => this.#engine.finishedItems.restore(id)?.then(change) ?? change();
    const shifted = this.shiftProvisional();
    if (shifted === undefined) return restoreAndChange();

    const itemIndex = this.#engine.state.items.indexOf(id);
    if (itemIndex !== undefined) this.holdBack(id, itemIndex, { holdsRuns: true });
    return shifted.then(() => {
      this.#release(id);
      return restoreAndChange();
    });
  }

  /** Keeps the item's next occurrence, and optionally its runs, from starting ahead of a waiting change. */
  holdBack(id: string, itemIndex: number, { holdsRuns = false } = {}): void {
    this.#heldItems.set(id, this.#engine.scheduler.timeline.beginChange(itemIndex, { holdsRuns }));
  }

  #release(id: string): void {
    const endChange = this.#heldItems.get(id);
    if (endChange === undefined) return;
    this.#heldItems.delete(id);
    endChange();
    // The change may not write anything, and then nothing else would wake the scheduler.
    this.#engine.rearm();
  }

  /**
   * Plans compare due times with the clock, so after a clock step, they must wait until the provisional ones have moved
   * with it.
   */
  shiftProvisional(): Promise<void> | undefined {
    return this.#engine.phase === "following" ? undefined : this.#engine.clockMonitor.shiftProvisional();
  }
}

/** Creates the error for a change that the log didn't accept. */
export function rejectionError(id: string, outcome: Outcome): KronError {
  if (outcome.kind !== "rejected") return new KronError("KRON_CONFLICT", `"${id}" was not changed`);
  return new KronError(outcome.code, `"${id}" was not changed: ${outcome.reason}`);
}
