/** Cancels and retries individual runs. */

import { canReopen } from "../../core/apply/apply-run.ts";
import { noPayload } from "../../core/model/payload.ts";
import { Kind, type LogRecord } from "../../core/model/record.ts";
import { runCancelRequested } from "../../core/model/record-builders.ts";
import { type HistorySource, newestRun } from "../../core/model/runs/history.ts";
import { wellFormed } from "../../core/model/runs/logged-error.ts";
import { formatRunId, isBackingOff, keyRunOf, parseRunId, type Run } from "../../core/model/runs/run.ts";
import { type ChangePlan, stateError } from "../../core/plan/change-plans.ts";
import { isPrivilegeChange } from "../../core/policy/privileges.ts";
import type { EncodedValue } from "../../core/values/encoded-value.ts";
import { KronError } from "../../primitives/errors.ts";
import { didYouMeanRun } from "../../primitives/suggest.ts";
import type { Engine } from "../engine.ts";
import type { Commands } from "./commands.ts";
import { findTimer } from "./find-timer.ts";
import type { Call } from "./sessions.ts";

/** One `retry` skips the backoff of at most this many runs, so that its records fit in a log entry. */
const maxAdvancedRuns = 10_000;
/** The "did you mean" search looks at no more than this many runs. */
const maxRunsForSuggestions = 1_000;

/**
 * The result of `cancelRun`. `stopping` means that the attempt's signal was aborted, and its result will be recorded
 * once it stops.
 */
export interface RunCancelResult {
  readonly timerId: string;
  readonly runId: string;
  readonly state: "cancelled" | "stopping";
}

/**
 * The result of `retry`. Either a retrying run's next attempt was brought forward, or a finished run was reopened. A
 * reopened run has a new run ID (`isNewRun`). It keeps its idempotency key and scheduled time, unless it was cancelled
 * before it was due.
 */
export interface RetryResult {
  readonly timerId: string;
  readonly runId: string;
  readonly state: "running" | "waiting";
  readonly isNewRun: boolean;
}

/** A dead run's own payload, and the task that it was for, if any. */
interface OwnPayload {
  readonly payload: EncodedValue;
  readonly task: string | undefined;
}

/** Executes changes to runs. Each promise resolves once the change is durable. */
export class RunCommands {
  readonly #engine: Engine;
  readonly #commands: Commands;
  readonly #history: HistorySource;

  constructor(engine: Engine, commands: Commands, history: HistorySource) {
    this.#engine = engine;
    this.#commands = commands;
    this.#history = history;
  }

  /** Returns the unfinished run with this ID. Throws `KRON_RUN_NOT_FOUND`. */
  find(runId: string): Run {
    const id = parseRunId(runId);
    const run = id === undefined ? undefined : this.#engine.state.runs.get(id);
    if (run !== undefined) return run;

    throw new KronError("KRON_RUN_NOT_FOUND", `Run "${runId}" doesn't exist or has already finished`, {
      hint:
        didYouMeanRun(runId, this.#unfinishedRunIds()) ??
        "Use `kron timer runs` for unfinished runs, or `kron timer history` for finished ones",
    });
  }

  /** Yields the candidates for a "did you mean" suggestion. */
  *#unfinishedRunIds(): Generator<string> {
    let count = 0;
    for (const { id } of this.#engine.state.runs.values()) {
      if (count >= maxRunsForSuggestions) return;
      count += 1;
      yield formatRunId(id);
    }
  }

  /** Cancels a run. A running attempt is aborted, and the run finishes when it stops. */
  async cancel(runId: string, call?: Call): Promise<RunCancelResult> {
    const run = this.find(runId);
    const timerId = this.#engine.state.timers.idOf(run.timerIndex) ?? "";
    this.#engine.requireWritable();

    const receipt = call?.receipt({ timerId, runId, state: run.state === "running" ? "stopping" : "cancelled" });
    const record = runCancelRequested({ run: run.id, reason: "requested", abort: true });
    const outcome = await this.#engine.logWriter.submit(record, undefined, receipt);
    if (outcome.kind === "rejected")
      throw new KronError(outcome.code, `Cannot cancel run "${runId}": ${outcome.reason}`);

    return { timerId, runId, state: run.finishedBy?.[0] === Kind.RUN_CANCEL_REQUESTED ? "cancelled" : "stopping" };
  }

  /**
   * Skips the backoff of the timer's retrying runs or, if it has none, reopens its last run. Throws `KRON_TIMER_STATE`
   * if there's nothing to retry.
   */
  async retry(timerId: string, call?: Call, by?: string): Promise<RetryResult> {
    const { state } = this.#engine;
    let isNewRun = false;
    const { run = 0 } = await this.#commands.changeWithAsyncPlan(
      timerId,
      async () => {
        await this.#engine.evictedDependents.restore([timerId]);
        return this.planRetry(findTimer(state, timerId), by);
      },
      ([kind]) => {
        isNewRun = kind === Kind.RUN_REOPENED;
        return call?.receipt(this.#retryResult(timerId, 0, isNewRun));
      },
      call,
    );

    return this.#retryResult(timerId, run, isNewRun);
  }

  /** Returns the plan for `retry`. The history is read up front, so that the plan itself is synchronous. */
  async planRetry(timerIndex: number, by?: string): Promise<ChangePlan> {
    const { timers } = this.#engine.state;
    const lastRow = timers.lastRow.get(timerIndex);
    const own = await this.#readOwnPayload(timerIndex);

    return ({ state }, index) => {
      const retrying = state.runs.ofTimer(index).filter(isBackingOff).slice(0, maxAdvancedRuns);
      // The result comes from the last record, so reverse them to report the oldest run.
      if (retrying.length > 0) return retrying.reverse().map(({ id }): LogRecord => [Kind.RUN_RETRY_ADVANCED, id]);

      if (!canReopen(state, index)) {
        throw stateError(state, index, "retry", "it has no failed run", "Use trigger to run it again");
      }
      if (timers.lastRow.get(index) !== lastRow && this.#mayHaveOwnPayload(index)) {
        throw stateError(state, index, "retry", "another run has just died", "Try again");
      }

      const { kind } = state.definitionOf(index).target;
      if (own?.task !== undefined && own.payload !== noPayload && isPrivilegeChange("task", kind)) {
        const reason = `its dead run has a payload for task "${own.task}", but the target is now ${kind}`;
        throw stateError(state, index, "retry", reason, "Use trigger to start a new run");
      }

      const record = [Kind.RUN_REOPENED, timers.reference(index), own?.payload ?? null] as const;
      return [by === undefined ? record : [...record, wellFormed(by)]];
    };
  }

  /** Only a recurring timer's triggered run can have had a payload of its own. */
  #mayHaveOwnPayload(timerIndex: number): boolean {
    const { state } = this.#engine;
    return !state.isJob(timerIndex) && canReopen(state, timerIndex) && state.timers.reopenKeyRun.get(timerIndex) !== 0;
  }

  /**
   * Returns the payload of the timer's dead run, or undefined if it used the timer's payload or has been pruned. Throws
   * `KRON_SNAPSHOT_CORRUPT` if the history is damaged, because running with the wrong payload is worse than not
   * running.
   */
  async #readOwnPayload(timerIndex: number): Promise<OwnPayload | undefined> {
    if (!this.#mayHaveOwnPayload(timerIndex)) return undefined;

    const { timers } = this.#engine.state;
    const timerId = timers.idOf(timerIndex) as string;
    const seq = timers.lastRow.get(timerIndex);
    const newest = await newestRun(this.#history, { timerId, below: seq + 1, outcomes: ["DEAD"] });

    // If the run's own row is unreadable, this is an older run's.
    const keyRun = newest && keyRunOf({ id: newest.run, isManual: newest.isManual, metadata: newest.detail });
    const row = keyRun === timers.reopenKeyRun.get(timerIndex) ? newest : undefined;

    if (row === undefined && (await this.#history.gaps()).isDamaged) {
      throw new KronError(
        "KRON_SNAPSHOT_CORRUPT",
        `Cannot recover the payload for timer "${timerId}" because its history is damaged`,
        { hint: "Run it with `kron timer trigger --payload …` or `kron.trigger(id, { payload })`" },
      );
    }

    return row?.hasOwnPayload === true ? { payload: row.payload ?? noPayload, task: row.task } : undefined;
  }

  /** Makes a run's next attempt due now. Throws `KRON_TIMER_STATE` unless the run is waiting to retry. */
  async retryRun(runId: string, call?: Call): Promise<RetryResult> {
    const { state, logWriter } = this.#engine;
    const run = this.find(runId);
    const timerId = state.timers.idOf(run.timerIndex) ?? "";

    const notRetrying = new KronError("KRON_TIMER_STATE", `Run "${runId}" isn't waiting for a retry`);
    if (!isBackingOff(run)) throw notRetrying;
    this.#engine.requireWritable();

    const result = this.#retryResult(timerId, run.id, false);
    const outcome = await logWriter.submit([Kind.RUN_RETRY_ADVANCED, run.id], undefined, call?.receipt(result));
    if (outcome.kind === "rejected") throw notRetrying;
    return result;
  }

  #retryResult(timerId: string, id: number, isNewRun: boolean): RetryResult {
    const state = this.#engine.state.runs.get(id)?.state === "running" ? "running" : "waiting";
    return { timerId, runId: formatRunId(id), state, isNewRun };
  }
}
