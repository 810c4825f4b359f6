/** Simulates callbacks that live in processes that can exit and come back. */

import type { AttemptHandle, AttemptResult, AttemptSpec, Runner } from "../../src/ports.ts";

const lost: AttemptResult = { kind: "lost", error: new Error("The process with the callback is gone") };

/** Delegates attempts to another runner while the callback's process is alive. */
export class RigCallbacks implements Runner {
  readonly #inner: Runner;
  /** Timers whose callback's process has exited. */
  readonly #gone = new Set<number>();
  /** Functions that interrupt running attempts, by timer index. */
  readonly #interrupters = new Map<number, Set<() => void>>();

  constructor(inner: Runner) {
    this.#inner = inner;
  }

  get tasks(): readonly string[] {
    return this.#inner.tasks ?? [];
  }

  canRun(itemIndex: number): boolean {
    return this.#inner.canRun(itemIndex) && !this.#gone.has(itemIndex);
  }

  start(spec: AttemptSpec, done: (result: AttemptResult) => void): AttemptHandle {
    const { itemIndex } = spec;
    if (this.#gone.has(itemIndex)) {
      done(lost);
      return { abort: () => undefined };
    }
    const interrupters = this.#interrupters.get(itemIndex) ?? new Set();
    this.#interrupters.set(itemIndex, interrupters);
    // Ignore the handler's result once its process has exited.
    let isFinished = false;
    const end = (result: AttemptResult): void => {
      if (isFinished) return;
      isFinished = true;
      interrupters.delete(lose);
      done(result);
    };
    const lose = (): void => end(lost);
    interrupters.add(lose);
    return this.#inner.start(spec, end);
  }

  free(itemIndex: number, reference: number): void {
    this.#inner.free?.(itemIndex, reference);
  }

  /** Marks the timer's process as gone, without notifying the engine. */
  leave(itemIndex: number): void {
    this.#gone.add(itemIndex);
  }

  /** Reports the timer's running attempts as lost. */
  lose(itemIndex: number): void {
    for (const lose of [...(this.#interrupters.get(itemIndex) ?? [])]) lose();
  }

  /** Marks the timer's callback as available again. */
  rejoin(itemIndex: number): void {
    this.#gone.delete(itemIndex);
  }
}
