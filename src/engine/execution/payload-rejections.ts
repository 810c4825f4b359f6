/**
 * During a deploy, a payload that one release's schema rejects may be valid in the other. So a run only dies of a
 * schema mismatch once every process with its task has rejected it. If it was valid when it was enqueued, it also waits
 * for that release to come back. Until then it's snoozed, which uses up no attempt, and is safe even for a job that
 * must run at most once, because its handler wasn't called. None of this is stored, so a new leader asks every process
 * again.
 */

import type { LoggedError } from "../../core/model/runs/logged-error.ts";
import type { Run } from "../../core/model/runs/run.ts";
import { doubledMs, isSchemaMismatch } from "../../core/model/timers/retry.ts";

const baseDelayMs = 100;
const maxDelayMs = 600_000;
/** How long a run waits in all for a process that's always busy, never asks for it, or doesn't come back. */
const maxWaitMs = 86_400_000;

/** Whether any process besides these workers may yet accept a run's payload. */
type HasOtherProcess = (run: Run, workers: ReadonlySet<number>) => boolean;

interface Rejections {
  readonly workers: Set<number>;
  /** How often the run has gone back to a process that had already rejected it. */
  repeatCount: number;
  waitedMs: number;
}

/** Tracks which processes have rejected each run's payload. */
export class PayloadRejections {
  readonly #byRun = new WeakMap<Run, Rejections>();
  readonly #hasOtherProcess: HasOtherProcess;

  constructor(hasOtherProcess: HasOtherProcess) {
    this.#hasOtherProcess = hasOtherProcess;
  }

  /** Returns the worker numbers of the processes that have rejected a run, if any. */
  of(run: Run | undefined): ReadonlySet<number> | undefined {
    return run && this.#byRun.get(run)?.workers;
  }

  /**
   * Call when a run's attempt fails. Returns how many milliseconds to snooze it for, or undefined if the failure
   * stands.
   */
  onFailed(run: Run, error: LoggedError): number | undefined {
    if (!isSchemaMismatch(error)) return undefined;

    const rejections = this.#byRun.get(run) ?? { workers: new Set(), repeatCount: 0, waitedMs: 0 };
    this.#byRun.set(run, rejections);
    if (rejections.workers.has(run.worker)) rejections.repeatCount += 1;
    rejections.workers.add(run.worker);

    if (!this.#hasOtherProcess(run, rejections.workers) || rejections.waitedMs >= maxWaitMs) return undefined;

    const delayMs = doubledMs(baseDelayMs, rejections.repeatCount, maxDelayMs);
    rejections.waitedMs += delayMs;
    return delayMs;
  }
}
