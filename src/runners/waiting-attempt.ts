import type { AttemptHandle, AttemptResult, AttemptSpec, Clock, TargetRunner } from "../ports.ts";

/** An attempt that has no runner yet, because that is still loading or has no room. */
export class WaitingAttempt implements AttemptHandle {
  readonly spec: AttemptSpec;
  readonly #done: (result: AttemptResult) => void;
  readonly #clock: Clock;
  #isFinished = false;
  #handle: AttemptHandle | undefined;
  #startedAtMs = 0;

  constructor(spec: AttemptSpec, done: (result: AttemptResult) => void, clock: Clock) {
    this.spec = spec;
    this.#done = done;
    this.#clock = clock;
  }

  /** Starts the attempt, unless it finished while waiting. */
  start(runner: Pick<TargetRunner, "start">): void {
    if (this.#isFinished) return;
    this.#startedAtMs = this.#clock.monotonicMs();
    this.#handle = runner.start(this.spec, this.#done);
  }

  /** Finishes an attempt that never started. */
  finish(result: AttemptResult): void {
    if (this.#isFinished) return;
    this.#isFinished = true;
    this.#done(result);
  }

  abort(reason: Error): void {
    if (this.#handle === undefined) this.finish({ kind: "failed", error: reason });
    else this.#handle.abort(reason);
  }

  terminate(): void {
    this.#handle?.terminate?.();
  }

  executingMs(): number | undefined {
    if (this.#handle === undefined) return undefined;
    if (this.#handle.executingMs !== undefined) return this.#handle.executingMs();
    return this.#clock.monotonicMs() - this.#startedAtMs;
  }
}
