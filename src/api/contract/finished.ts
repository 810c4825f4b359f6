/** The handles that `enqueue` and `trigger` return, and the result of `finished()`, shared by `Kron` and `Client`. */

import { splitScopedId } from "../../core/model/ids.ts";
import { optionError, parseNonEmptyString, validateOptions } from "../../core/options/option-parser.ts";
import type { ErrorInfo, HistoryEntry } from "../../core/views/views.ts";
import type { TriggerResult } from "../../engine/commands/commands.ts";
import type { ScheduleResult } from "../../engine/commands/schedules.ts";
import { describe, quote } from "../../primitives/describe.ts";
import { isKronError, KronError } from "../../primitives/errors.ts";

/**
 * How a job or a timer's run ended. Check `state` to narrow it. `outcome` is what the run's history entry says.
 *
 * - `completed` has the handler's `result`, of up to 256 KiB. If that couldn't be stored, it's undefined and
 *   `resultOmittedReason` says why.
 * - `dead` has the last attempt's `error`.
 * - `cancelled` and `missed` have neither.
 */
export type RunResult<Result = unknown> = { readonly resultOmittedReason?: string } & (
  | { readonly state: "completed"; readonly outcome: "SUCCEEDED"; readonly result: Result; readonly error: undefined }
  | { readonly state: "dead"; readonly outcome: "DEAD"; readonly result: undefined; readonly error: ErrorInfo }
  | {
      readonly state: "cancelled" | "missed";
      readonly outcome: "CANCELLED" | "MISSED" | "SKIPPED_OVERLAP";
      readonly result: undefined;
      readonly error: undefined;
    }
);

/** Options for `finished()`. */
export interface FinishedOptions {
  /** Stops waiting without affecting the run. For example, `AbortSignal.timeout(5_000)`. */
  readonly signal?: AbortSignal | undefined;
  /**
   * The run to wait for. Defaults to the timer's due or unfinished run, a pending job's next run, or else the latest
   * one.
   */
  readonly runId?: string | undefined;
}

/** What an `enqueue` call did. */
export interface EnqueueResult {
  /** The job's ID. */
  readonly id: string;
  /**
   * `"created"`, or `"queued"` if it's in the outbox, because of a transaction or a producer with no leader.
   * `"unchanged"` or `"updated"` if the call was merged into a job with the same ID.
   */
  readonly action: ScheduleResult["action"];
}

/** The job that `enqueue` returns. */
export interface EnqueuedJob<Result = unknown> extends EnqueueResult {
  /**
   * Waits for the job to complete, and returns its handler's result.
   *
   * @throws `KRON_JOB_FAILED` if it's dead, cancelled, or missed, `KRON_RESULT_OMITTED`, and the same errors as
   *   `finished`.
   */
  result(options?: Pick<FinishedOptions, "signal">): Promise<Result>;
  /**
   * Resolves when the job finishes, whatever the outcome.
   *
   * @throws `KRON_JOB_NOT_FOUND` if it was removed or has expired, or the signal's reason.
   */
  finished(options?: Pick<FinishedOptions, "signal">): Promise<RunResult<Result>>;
}

/** The result of `trigger`. */
export interface TriggeredRun<Result = unknown> extends TriggerResult {
  /**
   * Waits for the run to complete, and returns its handler's result.
   *
   * @throws `KRON_JOB_FAILED` if it's dead, cancelled, or missed, `KRON_RESULT_OMITTED`, and the same errors as
   *   `kron.finished`.
   */
  result(options?: Pick<FinishedOptions, "signal">): Promise<Result>;
  /** Resolves when the run finishes, whatever the outcome. */
  finished(options?: Pick<FinishedOptions, "signal">): Promise<RunResult<Result>>;
}

const optionNames: ReadonlySet<string> = new Set(["runId", "signal"]);
const maxRunIdChars = 100;
const stateByOutcome = {
  SUCCEEDED: "completed",
  DEAD: "dead",
  CANCELLED: "cancelled",
  MISSED: "missed",
  SKIPPED_OVERLAP: "missed",
} as const;
const unrecordedError: ErrorInfo = { name: "Error", message: "No error was recorded" };

/** Checks that `id` is a plausible run ID. Throws `KRON_OPTION_INVALID` otherwise. */
export function validateRunId(id: unknown): string {
  return parseNonEmptyString(id, "runId", maxRunIdChars);
}

/** Validates the options of `finished()`. Throws `KRON_OPTION_INVALID`. */
export function parseFinishedOptions(options: unknown): FinishedOptions {
  const { runId, signal } = validateOptions(options, "the finished() options", "", optionNames);
  if (signal !== undefined && !(signal instanceof AbortSignal)) {
    const hint = "Write { signal: AbortSignal.timeout(5_000) }";
    throw optionError("signal", `Expected signal to be an AbortSignal, got ${describe(signal)}`, hint);
  }
  return { runId: runId === undefined ? undefined : validateRunId(runId), signal };
}

type WaitForResult = (id: string, options: FinishedOptions) => Promise<RunResult>;

/** Converts a history entry to a `RunResult`. */
export function toRunResult({
  outcome,
  result,
  resultOmittedReason,
  failures,
}: Omit<HistoryEntry, "timerId">): RunResult {
  const error = outcome === "DEAD" ? (failures.at(-1)?.error ?? unrecordedError) : undefined;
  return {
    state: stateByOutcome[outcome],
    outcome,
    result,
    ...(resultOmittedReason !== undefined && { resultOmittedReason }),
    error,
  } as RunResult;
}

function requireResult(id: string, { state, result, resultOmittedReason, error }: RunResult): unknown {
  const details = { id, state };
  if (state === "dead") {
    const cause = Object.assign(new Error(error.message), error);
    throw new KronError("KRON_JOB_FAILED", `Job "${id}" is dead: ${error.message}`, { cause, details });
  }
  if (state !== "completed") throw new KronError("KRON_JOB_FAILED", `Job "${id}" was ${state}`, { details });
  if (resultOmittedReason === undefined) return result;

  throw new KronError(
    "KRON_RESULT_OMITTED",
    `Job "${id}" completed, but its result wasn't stored: ${resultOmittedReason}`,
    { hint: "Call finished() if you don't need the result", details },
  );
}

/** Returns the handle for a job. `scopedId` is the ID to pass to `waitForResult`, and may include a tenant. */
export function toEnqueuedJob(
  scopedId: string,
  action: EnqueueResult["action"],
  waitForResult: WaitForResult,
): EnqueuedJob {
  return new JobHandle(scopedId, action, waitForResult);
}

/** Adds `result()` and `finished()` to the result of `trigger`. */
export function toTriggeredRun(run: TriggerResult, waitForResult: WaitForResult): TriggeredRun {
  // A promoted run may be queued behind the active one and have no run ID yet.
  const runId = run.action === undefined ? run.runId : undefined;
  return Object.assign(new RunHandle(run.timerId, runId, waitForResult), run);
}

/**
 * The methods are getters on the prototype, so they work when destructured, don't show up when a handle is logged or
 * serialized, and cost nothing unless they're used.
 */
class RunHandle {
  readonly #scopedId: string;
  readonly #runId: string | undefined;
  readonly #waitForResult: WaitForResult;

  constructor(scopedId: string, runId: string | undefined, waitForResult: WaitForResult) {
    this.#scopedId = scopedId;
    this.#runId = runId;
    this.#waitForResult = waitForResult;
  }

  get finished(): EnqueuedJob["finished"] {
    return async (options = {}) => {
      const { signal, runId = this.#runId } = parseFinishedOptions(options);
      return await this.#waitForResult(this.#scopedId, { runId, signal });
    };
  }

  get result(): EnqueuedJob["result"] {
    return async (options) => requireResult(splitScopedId(this.#scopedId).name, await this.finished(options));
  }
}

class JobHandle extends RunHandle implements EnqueuedJob {
  readonly id: string;
  readonly action: EnqueueResult["action"];

  constructor(scopedId: string, action: EnqueueResult["action"], waitForResult: WaitForResult) {
    super(scopedId, undefined, waitForResult);
    this.id = splitScopedId(scopedId).name;
    this.action = action;
  }

  override get finished(): EnqueuedJob["finished"] {
    return (options) =>
      super.finished(options).catch((error: unknown) => {
        if (!isKronError(error, "KRON_TIMER_NOT_FOUND") && !isKronError(error, "KRON_RUN_NOT_FOUND")) throw error;
        throw new KronError("KRON_JOB_NOT_FOUND", `Job ${quote(this.id)} not found`, {
          hint: "It was removed or has expired from the history, or its transaction hasn't committed",
          cause: error,
        });
      });
  }
}

// Without a `constructor`, handles print as plain objects.
for (const { prototype } of [RunHandle, JobHandle]) Reflect.deleteProperty(prototype, "constructor");
