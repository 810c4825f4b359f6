/**
 * An attached app's `finished()` calls. A shutdown ends them, but the leader may still be reading the result of a job
 * that has just finished. So we ask it which calls have no answer, reject those, and let the others finish.
 */

import type { Clock } from "../../ports.ts";
import { KronError } from "../../primitives/errors.ts";
import { linkSignals } from "../../system/link-signals.ts";
import { maxWaitingChanges } from "../../system/process/heap-limit.ts";
import { resolvesWithin } from "../../system/waiting.ts";

/** Returns the jobs whose waits have no answer yet. */
type FindBlocked = (ids: readonly string[]) => Promise<readonly string[]>;

interface Wait {
  readonly id: string;
  readonly stop: AbortController;
  readonly settled: Promise<unknown>;
}

/** An answer normally takes a moment, but its job may have been retried in the meantime. */
const maxAnswerMs = 10_000;

export class PendingWaits {
  readonly #clock: Clock;
  readonly #findBlocked: FindBlocked;
  readonly #waits = new Set<Wait>();
  #isStopped = false;

  constructor(clock: Clock, findBlocked: FindBlocked) {
    this.#clock = clock;
    this.#findBlocked = findBlocked;
  }

  /** Calls `send` with a signal that follows `callerSignal`, and is aborted if a shutdown gives up on the job. */
  async run<Result>(
    id: string,
    callerSignal: AbortSignal | undefined,
    send: (signal: AbortSignal) => Promise<Result>,
  ): Promise<Result> {
    if (this.#waits.size > 0 && this.#waits.size >= maxWaitingChanges()) {
      const message = `Too many calls are waiting (limit: ${maxWaitingChanges()})`;
      throw new KronError("KRON_IPC_OVERLOADED", message, { hint: "Wait for fewer jobs at a time" });
    }

    const stop = new AbortController();
    const linked = callerSignal && linkSignals([callerSignal, stop.signal]);
    const answer = send(linked?.signal ?? stop.signal);
    const wait = { id, stop, settled: answer.catch(() => undefined) };

    this.#waits.add(wait);
    if (this.#isStopped) void this.#end([wait]);
    try {
      return await answer;
    } finally {
      this.#waits.delete(wait);
      linked?.unlink();
    }
  }

  /** Ends every wait, including later ones. Resolves once the current ones have ended, and never rejects. */
  stop(): Promise<void> {
    this.#isStopped = true;
    return this.#end([...this.#waits]);
  }

  async #end(waits: readonly Wait[]): Promise<void> {
    if (waits.length === 0) return;

    const ids = waits.map(({ id }) => id);
    const blockedIds = new Set(await this.#findBlocked(ids).catch(() => ids));
    const error = new KronError("KRON_STOPPED", "Kron shut down before the run finished");
    for (const { id, stop } of waits) if (blockedIds.has(id)) stop.abort(error);

    await resolvesWithin(this.#clock, Promise.all(waits.map(({ settled }) => settled)), maxAnswerMs);
    for (const { stop } of waits) stop.abort(error);
  }
}
