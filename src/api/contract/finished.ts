/** The options and the result of `finished()`, for runtimes and clients. */

import type { RunOutcome } from "../../core/model/outcome.ts";
import { optionError, readOptions, readText } from "../../core/options/option-parser.ts";
import type { ErrorInfo, HistoryEntry } from "../../core/views/views.ts";
import type { ScheduleResult, TriggerResult } from "../../engine/commands/commands.ts";
import { describe } from "../../primitives/describe.ts";

/** How a run ended. */
export interface RunResult<Result = unknown> {
  /** `"SUCCEEDED"`, `"DEAD"` when its last attempt failed, `"CANCELLED"`, or why there was no run. */
  readonly outcome: RunOutcome;
  /** What the function has returned, up to 16 KiB. */
  readonly result: Result | undefined;
  /** Why there is no result, when it could not be kept. */
  readonly resultNote?: string;
  /** The error of the last failed attempt, if the run is dead. */
  readonly error: ErrorInfo | undefined;
}

/** How long `finished` waits. */
export interface FinishedOptions {
  /** Ends the wait, not the run: `AbortSignal.timeout(5_000)` for instance. */
  readonly signal?: AbortSignal | undefined;
  /** A certain run of the timer. Default: the one that is due or running, else the latest. */
  readonly runId?: string | undefined;
}

/** The result of `enqueue`. `action` is `"unchanged"` if a job with the same ID and task already existed. */
export interface EnqueuedJob<Result = unknown> extends ScheduleResult {
  /** Resolves when the job has ended, with any outcome. */
  finished(options?: Pick<FinishedOptions, "signal">): Promise<RunResult<Result>>;
}

/** The result of `trigger`. */
export interface TriggeredRun<Result = unknown> extends TriggerResult {
  /** Resolves when the run has ended, with any outcome. */
  finished(options?: Pick<FinishedOptions, "signal">): Promise<RunResult<Result>>;
}

const optionNames: ReadonlySet<string> = new Set(["runId", "signal"]);
const runIdCharsMax = 100;

/** `id`, if it is a string that may name a run. Throws `KRON_OPTION_INVALID`. */
export function readRunId(id: unknown): string {
  return readText(id, "runId", runIdCharsMax);
}

/** The options of `finished`. Throws `KRON_OPTION_INVALID`. */
export function readFinished(options: unknown): FinishedOptions {
  const { runId, signal } = readOptions(options, "the options of finished()", "", optionNames);
  if (signal !== undefined && !(signal instanceof AbortSignal)) {
    const hint = "Write { signal: AbortSignal.timeout(5_000) }";
    throw optionError("signal", `Expected signal to be an AbortSignal, got ${describe(signal)}`, hint);
  }
  return {
    runId: runId === undefined ? undefined : readRunId(runId),
    // A new signal for each call: Node warns if one signal has more than ten listeners.
    signal: signal === undefined ? undefined : AbortSignal.any([signal]),
  };
}

type Finish = (id: string, options: FinishedOptions) => Promise<RunResult>;

/** The end of a run in its history, as a result. */
export function resultOf({ outcome, result, resultNote, failures }: Omit<HistoryEntry, "timerId">): RunResult {
  const error = outcome === "DEAD" ? failures.at(-1)?.error : undefined;
  return { outcome, result, ...(resultNote !== undefined && { resultNote }), error };
}

/** The results of `enqueue`, each with its `finished`. */
export function enqueued(jobs: readonly ScheduleResult[], finish: Finish): readonly EnqueuedJob[] {
  return jobs.map((job) => withFinished(job, (options = {}) => finish(job.timerId, { signal: options.signal })));
}

/** The result of `trigger`, with its `finished`. */
export function triggered(run: TriggerResult, finish: Finish): TriggeredRun {
  return withFinished(run, (options = {}) => finish(run.timerId, { runId: run.runId, signal: options.signal }));
}

/** The method is not shown when the result is printed or written as JSON. */
export function withFinished<Result extends object>(
  result: Result,
  finished: EnqueuedJob["finished"],
): Result & Pick<EnqueuedJob, "finished"> {
  return Object.assign(new Finishable(finished), result);
}

/** Has the method in its prototype, as a hidden member of each result would take longer than the rest of the answer. */
class Finishable {
  readonly #finished: EnqueuedJob["finished"];

  constructor(finished: EnqueuedJob["finished"]) {
    this.#finished = finished;
  }

  /** A function of its own, so that it can be taken out of the result. */
  get finished(): EnqueuedJob["finished"] {
    return this.#finished;
  }
}
// Without it, a result is printed as the plain object that it is to its user.
Reflect.deleteProperty(Finishable.prototype, "constructor");
