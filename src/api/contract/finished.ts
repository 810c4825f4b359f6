/** The options and result of `finished()`, shared by `Kron` and `Client`. */

import { splitScopedId } from "../../core/model/ids.ts";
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

/** What an `enqueue` call did. */
export interface EnqueueResult {
  /** The job's ID. */
  readonly id: string;
  /** `"created"`, or `"queued"` in a transaction. `"unchanged"` or `"updated"` if the call was merged into a job with the same ID. */
  readonly action: ScheduleResult["action"];
}

/** The job that `enqueue` returns. */
export interface EnqueuedJob<Result = unknown> extends EnqueueResult {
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

/** Returns the handle for a job. `scopedId` is the ID to pass to `waitForResult`, and may include a tenant. */
export function toEnqueuedJob(
  scopedId: string,
  action: EnqueueResult["action"],
  waitForResult: WaitForResult,
): EnqueuedJob {
  return new JobHandle(scopedId, action, waitForResult);
}

/** Adds `finished()` to the result of `trigger`. */
export function toTriggeredRun(run: TriggerResult, waitForResult: WaitForResult): TriggeredRun {
  // A promoted run may be queued behind the active one and have no run ID yet.
  const runId = run.action === undefined ? run.runId : undefined;
  return Object.assign(new RunHandle(run.timerId, runId, waitForResult), run);
}

/**
 * The methods are getters on the prototype, so they work when destructured, don't show up when a handle is logged or serialized, and cost
 * nothing unless they're used.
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
    return (options = {}) => this.#waitForResult(this.#scopedId, { runId: this.#runId, signal: options.signal });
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
}

// Without a `constructor`, handles print as plain objects.
for (const { prototype } of [RunHandle, JobHandle]) Reflect.deleteProperty(prototype, "constructor");
