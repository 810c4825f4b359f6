import { ChurnMap } from "../../primitives/churn-map.ts";
import { KronError } from "../../primitives/errors.ts";

/** Across all IDs. */
const maxWaiters = 100_000;

/** Serializes changes per ID, in call order, because each change is planned against the state that the previous one left. */
export class KeyedMutex {
  /** The last unsettled change for each ID. These promises never reject. */
  readonly #tails = new ChurnMap<string, Promise<unknown>>();
  /** IDs without waiters have no entry. */
  readonly #waiters = new ChurnMap<string, number>();
  #totalWaiters = 0;
  /** For each tail that `share` added: its mode, and the earlier change that it had to wait for, if any. */
  readonly #shared = new WeakMap<Promise<unknown>, { mode: unknown; after: Promise<unknown> | undefined }>();

  /** Resolves when every change queued for `id` so far has settled. Returns undefined if `id` isn't locked. */
  whenUnlocked(id: string): Promise<unknown> | undefined {
    return this.#tails.get(id);
  }

  /** Like `whenUnlocked`, but counts the caller toward the limit on waiters. Throws `KRON_BACKLOG_FULL`. */
  waitFor(id: string): Promise<unknown> | undefined {
    const tail = this.#tails.get(id);
    return tail && this.#countWaiter(tail);
  }

  /** Whether no ID is locked. */
  get isIdle(): boolean {
    return this.#tails.size === 0;
  }

  /** Whether a `run` call is waiting for `id`. Ignores other waiters, because only `run` callers release a timer that `Commands` holds back. */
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

  /**
   * Like `run`, for several IDs, each with a mode. Consecutive calls with the same mode don't wait for each other, so they can go in one
   * log entry.
   */
  share<Result>(modes: ReadonlyMap<string, unknown>, change: () => Promise<Result>): Promise<Result> {
    const locks = Array.from(modes, ([id, mode]) => {
      const tail = this.#tails.get(id);
      const shared = tail && this.#shared.get(tail);
      return { id, mode, tail, after: shared !== undefined && shared.mode === mode ? shared.after : tail };
    });
    const earlier = locks.flatMap(({ after }) => after ?? []);
    const result = earlier.length === 0 ? change() : this.#countWaiter(Promise.all(earlier)).then(change);
    for (const { id, mode, tail, after } of locks) {
      this.hold(id, tail?.then(() => result) ?? result);
      this.#shared.set(this.#tails.get(id) as Promise<unknown>, { mode, after });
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

  /** Counts one waiter until `unlocked` resolves, and returns it. */
  #countWaiter(unlocked: Promise<unknown>): Promise<unknown> {
    if (this.#totalWaiters >= maxWaiters) {
      const message = `Too many changes are waiting for earlier changes to the same timers (limit: ${maxWaiters})`;
      throw new KronError("KRON_BACKLOG_FULL", message, { hint: "Await earlier calls before making more" });
    }
    this.#totalWaiters += 1;
    void unlocked.then(() => {
      this.#totalWaiters -= 1;
    });
    return unlocked;
  }

  #enqueue<Result>(id: string, previous: Promise<unknown>, change: () => Promise<Result>): Promise<Result> {
    const unlocked = this.#countWaiter(previous);
    this.#waiters.set(id, (this.#waiters.get(id) ?? 0) + 1);
    return unlocked.then(() => {
      const count = (this.#waiters.get(id) ?? 1) - 1;
      if (count === 0) this.#waiters.delete(id);
      else this.#waiters.set(id, count);
      return change();
    });
  }
}
