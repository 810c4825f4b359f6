import { TimedSet } from "../../core/heaps/due-queue.ts";
import { ChurnMap } from "../../primitives/churn-map.ts";

/** The lanes that are closed while their batch fills, ordered by when their wait ends. */
export class FillingLanes<Lane> {
  readonly #byEnd = new TimedSet<Lane>();
  readonly #waits = new ChurnMap<Lane, { readonly handle: number; readonly untilMs: number }>();

  /** The lane whose wait ends next. */
  get first(): Lane | undefined {
    return this.#waits.size === 0 ? undefined : this.#byEnd.peek();
  }

  /** When that is, or Infinity. */
  get nextEndMs(): number {
    return this.#byEnd.peekDueMs();
  }

  untilMsOf(lane: Lane): number | undefined {
    return this.#waits.get(lane)?.untilMs;
  }

  /** Sets when a lane's wait ends. Undefined removes the lane. */
  set(lane: Lane, untilMs: number | undefined): void {
    const wait = this.#waits.size === 0 ? undefined : this.#waits.get(lane);
    if (wait?.untilMs === untilMs) return;

    if (wait !== undefined) this.#byEnd.remove(wait.handle);
    if (untilMs === undefined) this.#waits.delete(lane);
    else this.#waits.set(lane, { handle: this.#byEnd.add(lane, untilMs), untilMs });
  }
}
