/** The options and result of `finished()`, shared by `Kron` and `Client`. */

import type { RunOutcome } from "../../core/model/outcome.ts";
import { optionError, parseNonEmptyString, validateOptions } from "../../core/options/option-parser.ts";
import type { ErrorInfo, HistoryEntry } from "../../core/views/views.ts";
import type { ScheduleResult, TriggerResult } from "../../engine/commands/commands.ts";
import { describe } from "../../primitives/describe.ts";

/** The result of a finished run. */
export interface RunResult<Result = unknown> {
  /** `"SUCCEEDED"`, `"DEAD"` if the last attempt failed, `"CANCELLED"`, or the reason the occurrence never ran. */
  readonly outcome: RunOutcome;
  /** The handler's return value, up to 256 KiB. */
  readonly result: Result | undefined;
  /** Explains why `result` is missing, if it couldn't be stored. */
  readonly resultOmittedReason?: string;
  /** The error of the last failed attempt, if the run is dead. */
  readonly error: ErrorInfo | undefined;
}

/** Options for `finished()`. */
export interface FinishedOptions {
  /** Stops waiting without affecting the run. For example, `AbortSignal.timeout(5_000)`. */
  readonly signal?: AbortSignal | undefined;
  /** The run to wait for. Defaults to the timer's due or unfinished run, a pending job's next run, or else the latest one. */
  readonly runId?: string | undefined;
}

/** The result of `enqueue`. `action` is `"unchanged"` if the call was deduplicated against an existing job with the same ID. */
export interface EnqueuedJob<Result = unknown> extends ScheduleResult {
  /** Resolves when the job finishes, whatever the outcome. */
  finished(options?: Pick<FinishedOptions, "signal">): Promise<RunResult<Result>>;
}

/** The result of `trigger`. */
export interface TriggeredRun<Result = unknown> extends TriggerResult {
  /** Resolves when the run finishes, whatever the outcome. */
  finished(options?: Pick<FinishedOptions, "signal">): Promise<RunResult<Result>>;
}

const optionNames: ReadonlySet<string> = new Set(["runId", "signal"]);
const maxRunIdChars = 100;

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
  const error = outcome === "DEAD" ? failures.at(-1)?.error : undefined;
  return { outcome, result, ...(resultOmittedReason !== undefined && { resultOmittedReason }), error };
}

/** Adds `finished()` to each result of `enqueue`. */
export function toEnqueuedJobs(jobs: readonly ScheduleResult[], waitForResult: WaitForResult): readonly EnqueuedJob[] {
  return jobs.map((job) => withFinished(job, (options = {}) => waitForResult(job.timerId, { signal: options.signal })));
}

/** Adds `finished()` to the result of `trigger`. */
export function toTriggeredRun(run: TriggerResult, waitForResult: WaitForResult): TriggeredRun {
  // A promoted run may be queued behind the active one and have no run ID yet.
  const runId = run.action === undefined ? run.runId : undefined;
  return withFinished(run, (options = {}) => waitForResult(run.timerId, { runId, signal: options.signal }));
}

/** Returns a copy of `result` with a `finished` method that doesn't show up when it's logged or serialized. */
export function withFinished<Result extends object>(
  result: Result,
  finished: EnqueuedJob["finished"],
): Result & Pick<EnqueuedJob, "finished"> {
  return Object.assign(new Finishable(finished), result);
}

/** Keeps `finished` on the prototype. Defining a non-enumerable property on every result would cost more than building the result. */
class Finishable {
  readonly #finished: EnqueuedJob["finished"];

  constructor(finished: EnqueuedJob["finished"]) {
    this.#finished = finished;
  }

  /** A getter rather than a method, so that `finished` still works when destructured. */
  get finished(): EnqueuedJob["finished"] {
    return this.#finished;
  }
}
// Without a `constructor`, results print as plain objects.
Reflect.deleteProperty(Finishable.prototype, "constructor");
