/** The threads of a pool: which one takes a batch, and when threads are started and ended. */

import type { Clock } from "../ports.ts";
import { within } from "../system/waiting.ts";
import type { ModuleBatch } from "./module-batch.ts";
import { batchesPerThread } from "./module-protocol.ts";
import type { ModuleQueue } from "./module-queue.ts";
import { PoolThread, type ThreadListener } from "./pool-thread.ts";

/** The parts that threads need. */
export interface ThreadParts {
  readonly clock: Clock;
  readonly threadEntry: string;
  /** Threads at a time, from 1. */
  readonly threads: number;
}

/** Idle threads end after this time, except one. */
const idleMsMax = 30_000;
/** How long `close` waits for a thread, from the time when it was told to end. One inside a system call may take much longer. */
const closeMsMax = 2_000;

/** Up to `threads` threads. */
export class PoolThreads {
  readonly #parts: ThreadParts;
  readonly #listener: ThreadListener;
  readonly #threads = new Set<PoolThread>();
  /** Threads that are ending, with the time until which `close` waits for each. */
  readonly #endings = new Map<Promise<void>, number>();
  #cancelIdleWait: (() => void) | undefined;

  constructor(parts: ThreadParts, listener: ThreadListener) {
    this.#parts = parts;
    this.#listener = listener;
  }

  get count(): number {
    return this.#threads.size;
  }

  get idleCount(): number {
    let sum = 0;
    for (const thread of this.#threads) if (thread.isIdle && !thread.isRetiring) sum += 1;
    return sum;
  }

  /** Number of threads that may still be started. */
  get spareCount(): number {
    return Math.max(0, this.#parts.threads - this.#threads.size);
  }

  /** Whether any thread can take a batch. */
  get hasRoom(): boolean {
    if (this.spareCount > 0) return true;
    for (const thread of this.#threads) if (!thread.isRetiring && thread.batches.length < batchesPerThread) return true;
    return false;
  }

  /** All current batches. */
  *batches(): Iterable<ModuleBatch> {
    for (const thread of this.#threads) yield* thread.batches;
  }

  /** The thread that has the batch, unless the thread is ending. */
  of(batch: ModuleBatch): PoolThread | undefined {
    for (const thread of this.#threads) if (thread.batches.includes(batch)) return thread;
    return undefined;
  }

  /**
   * A thread for the next batch of `queue`. In this order: an idle one with the same module, a new one, one that
   * replaces an idle one with another module, or, for fast modules, one that will soon finish a batch of the same
   * module.
   */
  threadFor(queue: ModuleQueue, version: string): PoolThread | undefined {
    let replaceable: PoolThread | undefined;
    let nearlyFree: PoolThread | undefined;
    for (const thread of this.#threads) {
      const isFitting = fits(thread, queue, version);
      if (thread.isIdle) {
        if (isFitting) return thread;
        replaceable ??= thread;
      } else if (isFitting && isNearlyFree(thread, queue)) nearlyFree ??= thread;
    }
    if (this.spareCount === 0) {
      if (replaceable === undefined) return nearlyFree;
      this.retire(replaceable, undefined);
    }
    const { clock, threadEntry } = this.#parts;
    const thread = new PoolThread(threadEntry, queue.target.maxHeapMb, clock, this.#listener);
    this.#threads.add(thread);
    return thread;
  }

  /**
   * Ends a thread now. The attempt that it had begun is lost, or terminated if it caused this. Another thread may
   * replace it at once.
   */
  retire(thread: PoolThread, error: unknown): void {
    thread.isRetiring = true;
    this.#threads.delete(thread);
    const ending = thread.end(error).finally(() => this.#endings.delete(ending));
    this.#endings.set(ending, this.#parts.clock.monotonicMs() + closeMsMax);
  }

  /** Removes a thread that has ended by itself. */
  forget(thread: PoolThread): void {
    this.#threads.delete(thread);
  }

  /** Starts the idle timeout, after a thread became idle. */
  watchIdle(): void {
    if (this.#cancelIdleWait !== undefined || this.#threads.size < 2) return;
    this.#cancelIdleWait = this.#parts.clock.wakeAfter(idleMsMax, () => this.#endIdle(), false);
  }

  /** Ends all of them; resolves when they have ended, or soon if one cannot be ended. */
  async close(error: unknown): Promise<void> {
    this.#cancelIdleWait?.();
    for (const thread of this.#threads) this.retire(thread, error);
    const { clock } = this.#parts;
    const nowMs = clock.monotonicMs();
    await Promise.all(
      [...this.#endings].map(([ending, untilMs]) => within(clock, ending, Math.max(0, untilMs - nowMs))),
    );
  }

  #endIdle(): void {
    this.#cancelIdleWait = undefined;
    const untilMs = this.#parts.clock.monotonicMs() - idleMsMax;
    for (const thread of this.#threads) {
      if (this.#threads.size > 1 && thread.isIdle && thread.idleSinceMs <= untilMs) this.retire(thread, undefined);
    }
    this.watchIdle();
  }
}

function fits(thread: PoolThread, { target, url }: ModuleQueue, version: string): boolean {
  if (thread.isRetiring || thread.maxHeapMb !== target.maxHeapMb) return false;
  if (target.isolate === "thread-per-run" && thread.runCount > 0) return false;
  if (target.maxRunsPerThread > 0 && thread.runCount >= target.maxRunsPerThread) return false;
  const loaded = thread.versions.get(url);
  return loaded === undefined || loaded === version;
}

/** Only with a batch of the same module is the wait known to be short. */
function isNearlyFree(thread: PoolThread, queue: ModuleQueue): boolean {
  const [batch] = thread.batches;
  const isShort =
    queue.batchSize.isQuick && queue.target.maxRunsPerThread === 0 && queue.target.isolate !== "thread-per-run";
  return isShort && thread.batches.length < batchesPerThread && batch?.queue === queue && !batch.isLoading;
}
