/** Tracks requests that have no response yet, and so may or may not have taken effect. */

import type { AskKind, Fact } from "./facts.ts";

/** A reported request. */
export type Ask = Extract<Fact, { kind: "asked" }>;

/** A directory's pending requests, from both the current process and earlier ones that died. */
export class Asks {
  readonly #present = new Map<number, Ask>();
  #past: Ask[] = [];

  ask(ask: Ask): void {
    this.#present.set(ask.ask, ask);
  }

  /** Removes and returns one of the current process's requests. */
  settle(ask: number): Ask | undefined {
    const settled = this.#present.get(ask);
    this.#present.delete(ask);
    return settled;
  }

  /** Call when the process exits. Its pending requests may still be in the log. */
  endLife(): void {
    this.#past.push(...this.#present.values());
    this.#present.clear();
  }

  /** Call once a survey has shown what happened to earlier processes' requests. */
  forgetPast(): void {
    this.#past = [];
  }

  /** Whether the current process has a pending request of this kind. */
  isAsking(id: string, what: AskKind): boolean {
    for (const ask of this.#present.values()) if (ask.id === id && ask.what === what) return true;
    return false;
  }

  /** Returns a timer's pending requests from earlier processes. */
  past(id: string): Ask[] {
    return this.#past.filter((ask) => ask.id === id);
  }

  /** Returns a timer's pending requests from all processes. */
  open(id: string): Ask[] {
    return [...this.past(id), ...[...this.#present.values()].filter((ask) => ask.id === id)];
  }
}
