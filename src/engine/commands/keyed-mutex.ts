import { ChurnMap } from "../../primitives/churn-map.ts";
import { KronError } from "../../primitives/errors.ts";

/** Across all timers. */
const maxWaiters = 100_000;

/** Serializes changes per timer ID, in call order, because each change is planned against the state that the previous one left. */
export class KeyedMutex {
  /** The last unsettled change for each ID. These promises never reject. */
  readonly #tails = new ChurnMap<string, Promise<unknown>>();
  /** IDs without waiters have no entry. */
  readonly #waiters = new ChurnMap<string, number>();
  #totalWaiters = 0;
  /** For each tail that `share` added, the exclusive change that it had to wait for, if any. */
  readonly #sharedAfter = new WeakMap<Promise<unknown>, Promise<unknown> | undefined>();

  /** Resolves when every change queued for `id` so far has settled. Returns undefined if `id` isn't locked. */
  whenUnlocked(id: string): Promise<unknown> | undefined {
    return this.#tails.get(id);
  }

  /** Whether no ID is locked. */
  get isIdle(): boolean {
    return this.#tails.size === 0;
  }

  hasWaiters(id: string): boolean {
    return this.#waiters.get(id) !== undefined;
  }

  /** Calls `change` with the lock held, synchronously if it's free. Throws `KRON_BACKLOG_FULL`. */
  run<Result>(id: string, change: () => Promise<Result>): Promise<Result> {
    const previous = this.#tails.get(id);
    const result = previous === undefined ? change() : this.#enqueue(id, previous, change);
    this.hold(id, result);
    return result;
  }

  /** Like `run`, for several distinct IDs. Consecutive `share` calls don't wait for each other, so they can go in one log entry. */
  share<Result>(ids: readonly string[], change: () => Promise<Result>): Promise<Result> {
    const tails = ids.map((id) => this.#tails.get(id));
    const exclusive = tails.map((tail) => (tail && this.#sharedAfter.has(tail) ? this.#sharedAfter.get(tail) : tail));
    const result = exclusive.every((tail) => tail === undefined) ? change() : Promise.all(exclusive).then(change);
    for (const [at, id] of ids.entries()) {
      this.hold(id, tails[at]?.then(() => result) ?? result);
      this.#sharedAfter.set(this.#tails.get(id) as Promise<unknown>, exclusive[at]);
    }
    return result;
  }

  /** Makes later changes to `id` wait for `result`. */
  hold(id: string, result: Promise<unknown>): void {
    const release = (): void => {
      if (this.#tails.get(id) === tail) this.#tails.delete(id);
    };
    const tail: Promise<unknown> = result.then(release, release);
    this.#tails.set(id, tail);
  }

  /** Resolves when every change queued so far has settled. */
  async settled(): Promise<void> {
    await Promise.all(this.#tails.values());
  }

  #enqueue<Result>(id: string, previous: Promise<unknown>, change: () => Promise<Result>): Promise<Result> {
    if (this.#totalWaiters >= maxWaiters) {
      const message = `Too many changes are waiting for earlier changes to the same timers (limit: ${maxWaiters})`;
      throw new KronError("KRON_BACKLOG_FULL", message, { hint: "Await earlier calls before making more" });
    }
    this.#totalWaiters += 1;
    this.#waiters.set(id, (this.#waiters.get(id) ?? 0) + 1);
    return previous.then(() => {
      this.#totalWaiters -= 1;
      const count = (this.#waiters.get(id) ?? 1) - 1;
      if (count === 0) this.#waiters.delete(id);
      else this.#waiters.set(id, count);
      return change();
    });
  }
}
