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

  canRun(timerIndex: number): boolean {
    return this.#inner.canRun(timerIndex) && !this.#gone.has(timerIndex);
  }

  start(spec: AttemptSpec, done: (result: AttemptResult) => void): AttemptHandle {
    const { timerIndex } = spec;
    if (this.#gone.has(timerIndex)) {
      done(lost);
      return { abort: () => undefined };
    }
    const interrupters = this.#interrupters.get(timerIndex) ?? new Set();
    this.#interrupters.set(timerIndex, interrupters);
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

  free(timerIndex: number, reference: number): void {
    this.#inner.free?.(timerIndex, reference);
  }

  /** Marks the timer's process as gone, without notifying the engine. */
  leave(timerIndex: number): void {
    this.#gone.add(timerIndex);
  }

  /** Reports the timer's running attempts as lost. */
  lose(timerIndex: number): void {
    for (const lose of [...(this.#interrupters.get(timerIndex) ?? [])]) lose();
  }

  /** Marks the timer's callback as available again. */
  rejoin(timerIndex: number): void {
    this.#gone.delete(timerIndex);
  }
}
