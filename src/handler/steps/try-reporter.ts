/**
 * Tells the engine about an attempt's steps that have no stored outcome, because they're running or have failed. A step
 * that ends quickly is never reported, so it still takes one write.
 */

import { toLoggedError } from "../../core/model/runs/logged-error.ts";
import {
  type Hold,
  maxReportedTries,
  type ReportedTry,
  type StepReport,
  toStepError,
} from "../../core/model/runs/step-report.ts";
import type { CancelWait, Clock } from "../../ports.ts";

const reportDelayMs = 100;

interface Try {
  readonly startedMs: number;
  failure?: ReportedTry["failure"];
  isReported: boolean;
}

export class TryReporter {
  readonly #clock: Clock;
  readonly #send: (report: StepReport) => Promise<void>;
  readonly #tries = new Map<string, Try>();
  #cancelWait: CancelWait | undefined;
  #isSending = false;
  #isClosed = false;

  constructor(clock: Clock, send: (report: StepReport) => Promise<void>) {
    this.#clock = clock;
    this.#send = send;
  }

  /** Whether a step has failed since the last report. */
  get hasNewFailure(): boolean {
    return [...this.#tries.values()].some(({ failure, isReported }) => failure !== undefined && !isReported);
  }

  onStart(name: string): void {
    this.#tries.set(name, { startedMs: this.#clock.monotonicMs(), isReported: false });
    this.#schedule();
  }

  /** Returns how long the step took. */
  onSuccess(name: string): number {
    const durationMs = this.#elapsedMs(this.#tries.get(name) as Try);
    this.#tries.delete(name);
    return durationMs;
  }

  /** Returns how long the step took. */
  onFailure(name: string, thrown: unknown): number {
    const failed = this.#tries.get(name) as Try;
    failed.failure = { durationMs: this.#elapsedMs(failed), error: toStepError(toLoggedError(thrown)) };
    failed.isReported = false;
    this.#schedule();
    return failed.failure.durationMs;
  }

  /** Call as a step's failure goes to the ledger. */
  onSaved(name: string): void {
    this.#tries.delete(name);
  }

  /** Sends a report now. It never rejects, since a job doesn't depend on its trace. */
  async report(hold?: Hold): Promise<void> {
    const tries: ReportedTry[] = [];
    for (const [name, each] of this.#tries) {
      each.isReported = true;
      if (tries.length < maxReportedTries)
        tries.push({ name, startedAgoMs: this.#elapsedMs(each), failure: each.failure });
    }
    await this.#send({ keepsResults: false, tries, hold }).catch(() => undefined);
  }

  close(): void {
    this.#isClosed = true;
    this.#cancelWait?.();
  }

  #schedule(delayMs = reportDelayMs): void {
    if (this.#isClosed || this.#isSending) return;
    this.#cancelWait ??= this.#clock.wakeAfter(delayMs, () => void this.#onWake(), false);
  }

  async #onWake(): Promise<void> {
    this.#cancelWait = undefined;
    const oldest = [...this.#tries.values()].find(({ isReported }) => !isReported);
    if (oldest === undefined) return;

    const remainingMs = reportDelayMs - this.#elapsedMs(oldest);
    if (remainingMs > 0) return this.#schedule(remainingMs);

    this.#isSending = true;
    await this.report();
    this.#isSending = false;
    this.#schedule();
  }

  #elapsedMs({ startedMs }: Try): number {
    return Math.round(this.#clock.monotonicMs() - startedMs);
  }
}
