/**
 * A change isn't acknowledged until the recalls that it caused have been answered, or an app or a worker could still start
 * a job that the change has stopped or overtaken. That takes `maxPrefetchWaitMs` at most, after which the job has expired.
 */

import { maxPrefetchWaitMs } from "../../attempts/prefetched-jobs.ts";
import type { CancelWait, Clock } from "../../ports.ts";
import type { ChurnSet } from "../../primitives/churn-map.ts";
import type { Slot } from "./slot.ts";

/** Prefetched jobs, oldest first. Those that have since started or gone back are dropped once they're at the front. */
export type PrefetchedSlots = ChurnSet<Slot>;

export class RecallWaits {
  readonly #clock: Clock;
  readonly #waits = new Map<
    PrefetchedSlots,
    { readonly ended: PromiseWithResolvers<void>; readonly cancel: CancelWait }
  >();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Waits for jobs that were recalled at this monotonic time. */
  add(slots: PrefetchedSlots, recalledAtMs: number): void {
    const remainingMs = Math.ceil(recalledAtMs + maxPrefetchWaitMs - this.#clock.monotonicMs());
    if (remainingMs <= 0 || this.#waits.has(slots)) return;

    const cancel = this.#clock.wakeAfter(remainingMs, () => this.#end(slots));
    this.#waits.set(slots, { ended: Promise.withResolvers(), cancel });
  }

  /** Resolves once every wait so far has ended. Returns undefined if there are none. */
  whenEnded(): Promise<unknown> | undefined {
    if (this.#waits.size === 0) return undefined;
    return Promise.all(Array.from(this.#waits.values(), ({ ended }) => ended.promise));
  }

  /** Call after each entry. */
  onApplied(): void {
    if (this.#waits.size === 0) return;
    for (const slots of this.#waits.keys()) if (haveAllLeft(slots)) this.#end(slots);
  }

  #end(slots: PrefetchedSlots): void {
    const wait = this.#waits.get(slots);
    this.#waits.delete(slots);
    wait?.cancel();
    wait?.ended.resolve();
  }
}

/** Whether each of the jobs has started or gone back. */
export function haveAllLeft(slots: PrefetchedSlots): boolean {
  for (let slot = slots.first(); slot !== undefined; slot = slots.first()) {
    if (slot.isPrefetched && slot.group !== undefined) return false;
    slots.delete(slot);
  }
  return true;
}
