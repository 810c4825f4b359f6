import type { DurationInput } from "../../core/time/duration.ts";

/**
 * A signal's name, with the type of its value, so that `waitFor` and `jobs.signal` agree. It's only a string.
 *
 * @example
 * ```ts
 * const approval: SignalName<{ by: string }> = "approval";
 * ```
 */
export type SignalName<Value = unknown> = string & {
  /** Never set. It isn't a symbol, which would differ between two copies of Kron. */
  readonly "~signalValue"?: (value: Value) => Value;
};

/** What a step's function receives. */
export interface StepContext {
  /** The job's key plus the step's name. A step that's cut off runs again, so pass this to the services that it calls. */
  readonly idempotencyKey: string;
  /** Aborted when the step times out, or the attempt's signal is. */
  readonly signal: AbortSignal;
}

/** The options that every step and wait takes. */
export interface RenameOptions {
  /**
   * The call's name before a deploy renamed it. A job that has finished it keeps its result, one that has tried it keeps
   * its idempotency key, and a `waitFor` takes a signal with either name. Leave it in until those jobs have finished.
   */
  readonly formerly?: string | undefined;
}

/** Options for `step`. */
export interface StepOptions extends RenameOptions {
  /** Fails the step with `KRON_STEP_TIMEOUT` after this long. A function that ignores its `signal` is left running. */
  readonly timeout?: DurationInput | undefined;
}
