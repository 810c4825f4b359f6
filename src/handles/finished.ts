/** The job that `enqueue` and `timers.trigger` return, and the result of `finished()`, shared by `Kron` and `Client`. */

import type { ChangeResult, EnqueueResult } from "../contract/results/change-results.ts";
import type { JobView } from "../contract/results/job-views.ts";
import type { RunResult } from "../contract/results/run-result.ts";
import { splitScopedId } from "../core/model/ids.ts";
import { optionError, validateOptions } from "../core/options/option-parser.ts";
import { describe } from "../primitives/describe.ts";
import { KronError } from "../primitives/errors.ts";
import { withSignposts } from "./signposts.ts";

/** Options for `finished()`. */
export interface FinishedOptions {
  /** Stops waiting without affecting the job. For example, `AbortSignal.timeout(5_000)`. */
  readonly signal?: AbortSignal | undefined;
}

/** The job that `enqueue` or `timers.trigger` returns. */
export interface EnqueuedJob<Result = unknown> extends EnqueueResult {
  /** Returns the job as it is now, or undefined if it has been removed or has expired. */
  get(): Promise<JobView<unknown, Result> | undefined>;
  /** Cancels the job, like `jobs.cancel(id)`. A running attempt may finish, unless you `abort`. */
  cancel(options?: { readonly abort?: boolean | undefined }): Promise<ChangeResult>;
  /**
   * Waits for the job to complete, and returns its handler's result. Inside a handler, use `invoke` instead: waiting here
   * holds a slot in the queue, which can deadlock, and another attempt would enqueue the job again.
   *
   * @throws `KRON_JOB_FAILED` if it's dead, cancelled, or missed, `KRON_RESULT_OMITTED`, and the same errors as
   *   `finished`, including `KRON_STOPPED` at shutdown.
   */
  result(options?: FinishedOptions): Promise<Result>;
  /**
   * Resolves when the job finishes, whatever the outcome.
   *
   * @throws `KRON_JOB_NOT_FOUND` if it was removed or has expired, the signal's reason, or `KRON_STOPPED` if Kron shuts
   *   down first. That doesn't mean that the job has failed, so a handler should rethrow it.
   */
  finished(options?: FinishedOptions): Promise<RunResult<Result>>;
}

interface JobCalls {
  get(id: string): Promise<JobView | undefined>;
  cancel(id: string, options?: { readonly abort?: boolean | undefined }): Promise<ChangeResult>;
  finished(id: string, options?: FinishedOptions): Promise<RunResult>;
}

const optionNames: ReadonlySet<string> = new Set(["signal"]);

/** Validates the options of `finished()`. Throws `KRON_OPTION_INVALID`. */
export function parseFinishedOptions(options: unknown): FinishedOptions {
  const { signal } = validateOptions(options, "the finished() options", "", optionNames);
  if (signal !== undefined && !(signal instanceof AbortSignal)) {
    const hint = "Write { signal: AbortSignal.timeout(5_000) }";
    throw optionError("signal", `Expected signal to be an AbortSignal, got ${describe(signal)}`, hint);
  }
  return { signal };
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

/** Returns the handle for a job. Its ID may include the tenant that `jobs` belongs to. */
export function toEnqueuedJob({ id, isDuplicate }: EnqueueResult, jobs: JobCalls): EnqueuedJob {
  return new JobHandle(splitScopedId(id).name, isDuplicate, jobs);
}

/** A queued job's ID may turn out to belong to another task, whose job its handle must not report or cancel. */
export function requireOwnJob(task: string, job: JobView | undefined): JobView | undefined {
  if (job === undefined || job.task === task) return job;
  throw new KronError("KRON_ID_TAKEN", `Task "${task}" has no job "${job.id}", because another task has that ID`, {
    hint: "Start each ID with the name of its task",
  });
}

/**
 * The methods are getters on the prototype, so they work when destructured, don't show up when a handle is logged or
 * serialized, and cost nothing unless they're used.
 */
class JobHandle implements EnqueuedJob {
  readonly id: string;
  readonly isDuplicate: boolean | undefined;
  readonly #jobs: JobCalls;

  constructor(id: string, isDuplicate: boolean | undefined, jobs: JobCalls) {
    this.id = id;
    this.isDuplicate = isDuplicate;
    this.#jobs = jobs;
  }

  get get(): EnqueuedJob["get"] {
    return () => this.#jobs.get(this.id);
  }

  get cancel(): EnqueuedJob["cancel"] {
    return (options) => this.#jobs.cancel(this.id, options);
  }

  get finished(): EnqueuedJob["finished"] {
    return (options) => this.#jobs.finished(this.id, options);
  }

  get result(): EnqueuedJob["result"] {
    return async (options) => requireResult(this.id, await this.finished(options));
  }
}

// Without a `constructor`, a handle prints as a plain object.
Reflect.deleteProperty(JobHandle.prototype, "constructor");
withSignposts("job", JobHandle.prototype);
