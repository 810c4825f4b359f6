import { yieldToEventLoop } from "../../system/system.ts";

/**
 * Gives a handler its steps' results one at a time, so that it has reacted to each before it gets the next. Otherwise
 * the winner of a race would depend on how many promises each result passes through.
 */
export class Turns {
  /** Sorted by position, and then by arrival. */
  readonly #waiting: { readonly position: number; readonly resume: () => void }[] = [];

  /** Resolves in a task of its own. Pass a stored step's position. Anything new goes last. */
  take(position = Number.POSITIVE_INFINITY): Promise<void> {
    return new Promise((resume) => {
      const index = this.#waiting.findLastIndex((other) => other.position <= position) + 1;
      this.#waiting.splice(index, 0, { position, resume });
      void yieldToEventLoop().then(() => this.#waiting.shift()?.resume());
    });
  }
}
