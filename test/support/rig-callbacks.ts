/** Simulates callbacks that live in processes that can exit and come back. */

import type { TaskLimit } from "../../src/core/policy/task-limit.ts";
import type { AttemptEnd, AttemptHandle, AttemptOrder, Runner } from "../../src/ports.ts";

const lost: AttemptEnd = { kind: "lost", error: new Error("The process with the callback is gone") };

/** Delegates attempts to another runner while the callback's process is alive. */
export class RigCallbacks implements Runner {
  readonly #inner: Runner;
  /** Timers whose callback's process has exited. */
  readonly #gone = new Set<number>();
  /** Functions that interrupt running attempts, by timer index. */
  readonly #ends = new Map<number, Set<() => void>>();

  constructor(inner: Runner) {
    this.#inner = inner;
  }

  get tasks(): readonly string[] {
    return this.#inner.tasks ?? [];
  }

  taskLimits(): readonly TaskLimit[] {
    return this.#inner.taskLimits?.() ?? [];
  }

  roomFor(task: string): number {
    return this.#inner.roomFor?.(task) ?? Number.POSITIVE_INFINITY;
  }

  canRun(slot: number): boolean {
    return this.#inner.canRun(slot) && !this.#gone.has(slot);
  }

  start(order: AttemptOrder, done: (end: AttemptEnd) => void): AttemptHandle {
    const { slot } = order;
    if (this.#gone.has(slot)) {
      done(lost);
      return { abort: () => undefined };
    }
    const ends = this.#ends.get(slot) ?? new Set();
    this.#ends.set(slot, ends);
    // Ignore the handler's result once its process has exited.
    let isOver = false;
    const end = (how: AttemptEnd): void => {
      if (isOver) return;
      isOver = true;
      ends.delete(lose);
      done(how);
    };
    const lose = (): void => end(lost);
    ends.add(lose);
    return this.#inner.start(order, end);
  }

  free(slot: number, reference: number): void {
    this.#inner.free?.(slot, reference);
  }

  /** Marks the timer's process as gone, without notifying the engine. */
  leave(slot: number): void {
    this.#gone.add(slot);
  }

  /** Reports the timer's running attempts as lost. */
  lose(slot: number): void {
    for (const lose of [...(this.#ends.get(slot) ?? [])]) lose();
  }

  /** Marks the timer's callback as available again. */
  comeBack(slot: number): void {
    this.#gone.delete(slot);
  }
}
