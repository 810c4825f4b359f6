/** Cancels and retries individual runs. */

import type { Outcome } from "../../core/apply/applied.ts";
import { type HistorySource, newestRun } from "../../core/model/history.ts";
import { outcomeOf } from "../../core/model/outcome.ts";
import { noPayload } from "../../core/model/payload.ts";
import { Kind, type LogRecord } from "../../core/model/record.ts";
import { formatRunId, parseRunId, type Run } from "../../core/model/run.ts";
import { isOneShot } from "../../core/plan/recurrence.ts";
import type { ChangePlan } from "../../core/plan/schedule-plan.ts";
import { isPrivilegeChange } from "../../core/policy/privileges.ts";
import { KronError } from "../../primitives/errors.ts";
import { didYouMeanRun } from "../../primitives/suggest.ts";
import type { Engine } from "../engine.ts";
import { overlapAllowsStart } from "../scheduling/occurrences.ts";
import { hasDied } from "../views.ts";
import type { Commands } from "./commands.ts";
import { findTimer } from "./find-timer.ts";

/** The "did you mean" search looks at no more than this many runs. */
const maxRunsForSuggestions = 1_000;

/** The result of `cancelRun`. `stopping` means that the attempt's signal was aborted, and its result will be recorded once it stops. */
export interface RunCancelResult {
  readonly timerId: string;
  readonly runId: string;
  readonly state: "cancelled" | "stopping";
}

/**
 * The result of `retry`. Either a retrying run's next attempt was brought forward, or a dead run was replaced by a new run (`isNewRun`)
 * with the same payload.
 */
export interface RetryResult {
  readonly timerId: string;
  readonly runId: string;
  readonly state: "running" | "waiting";
  readonly isNewRun: boolean;
}

/** The payload that a retry passes to the new run, and the task that the dead run executed, if any. */
interface DeadPayload {
  readonly payload: unknown;
  readonly task: string | undefined;
}

/** Executes changes to runs. Each promise resolves once the change is durable. */
export class RunCommands {
  readonly #engine: Engine;
  readonly #commands: Commands;
  readonly #history: HistorySource;
  /** The range of history rows that `planRetry` has scanned, and the sequence numbers of those with their own payload. */
  #deadRuns: { first: number; readonly last: number; readonly withOwnPayload: Set<number> } | undefined;

  constructor(engine: Engine, commands: Commands, history: HistorySource) {
    this.#engine = engine;
    this.#commands = commands;
    this.#history = history;
  }

  /** Returns the unfinished run with this ID. Throws `KRON_RUN_NOT_FOUND`. */
  find(runId: string): Run {
    const id = parseRunId(runId);
    const run = id === undefined ? undefined : this.#engine.data.runs.get(id);
    if (run !== undefined) return run;
    throw new KronError("KRON_RUN_NOT_FOUND", `Run "${runId}" doesn't exist or has already finished`, {
      hint:
        didYouMeanRun(runId, this.#unfinishedRunIds()) ??
        "Use `kron run list` for unfinished runs, or `kron timer history` for finished ones",
    });
  }

  /** Yields the candidates for a "did you mean" suggestion. */
  *#unfinishedRunIds(): Generator<string> {
    let count = 0;
    for (const { id } of this.#engine.data.runs.values()) {
      if (count >= maxRunsForSuggestions) return;
      count += 1;
      yield formatRunId(id);
    }
  }

  /** Cancels a waiting or retrying run, or aborts a running attempt. */
  async cancel(runId: string): Promise<RunCancelResult> {
    const run = this.find(runId);
    const timerId = this.#engine.data.timers.idOf(run.timerIndex) ?? "";
    if (run.state !== "running") {
      const outcome = await this.#propose([Kind.RUN_CANCELLED, run.id, "requested", 0]);
      if (outcome.kind === "rejected")
        throw new KronError(outcome.code, `Run "${runId}" was not cancelled: ${outcome.reason}`);
      return { timerId, runId, state: "cancelled" };
    }
    this.#engine.abort(run, "requested");
    return { timerId, runId, state: "stopping" };
  }

  /**
   * Starts the next attempt of the timer's oldest retrying run now or, if its last run is dead, creates a new run. Throws `KRON_TIMER_STATE`
   * if there's nothing to retry. Idempotent for a given `requestId`.
   */
  retry(timerId: string, requestId?: string, by?: string): Promise<RetryResult> {
    const { finishedTimers } = this.#engine;
    return finishedTimers.withPinned(new Set([timerId]), async () => {
      const restoring = finishedTimers.restore(timerId);
      if (restoring !== undefined) await restoring;
      return this.#retry(timerId, requestId, by);
    });
  }

  async #retry(timerId: string, requestId?: string, by?: string): Promise<RetryResult> {
    const { data } = this.#engine;
    const timerIndex = findTimer(data, timerId);
    const duplicate = this.#duplicateRetryResult(timerId, requestId);
    if (duplicate !== undefined) return duplicate;
    const run = data.runs.ofTimer(timerIndex).find(({ state }) => state === "retrying");
    if (run !== undefined) return this.#skipBackoff(timerId, run, requestId);
    this.#requireDead(timerId, timerIndex);
    const lastRow = data.timers.lastRow.get(timerIndex);
    const dead = await this.#readDeadPayload(timerId);
    const isStillDead = (): boolean => {
      // A concurrent retry may have won the race.
      if (data.timers.lastRow.get(timerIndex) !== lastRow || data.timers.liveRuns.get(timerIndex) > 0) return false;
      this.#checkTarget(timerId, timerIndex, dead);
      return true;
    };
    const triggered = await this.#commands.triggerIf(timerId, isStillDead, dead?.payload, requestId, by);
    return triggered === undefined ? this.#retry(timerId, requestId, by) : { ...triggered, isNewRun: true };
  }

  /**
   * Returns a plan that works like `retry`, except that it advances all of the timer's retrying runs. The history is read up front so that
   * the plan itself is fast. Both steps can throw `retry`'s errors.
   */
  async planRetry(timerId: string, timerIndex: number, by?: string): Promise<ChangePlan> {
    const { runs } = this.#engine.data;
    if (runs.ofTimer(timerIndex).some(({ state }) => state === "retrying")) {
      return (_, index) =>
        runs
          .ofTimer(index)
          .flatMap(({ id, state }) => (state === "retrying" ? [[Kind.RUN_RETRY_ADVANCED, id] as const] : []));
    }
    this.#requireDead(timerId, timerIndex);
    const dead = (await this.#mayHaveOwnPayload(timerIndex)) ? await this.#readDeadPayload(timerId) : undefined;
    const trigger = this.#commands.planTrigger(dead?.payload, by);
    return (context, index) => {
      this.#requireDead(timerId, index);
      this.#checkTarget(timerId, index, dead);
      return trigger(context, index);
    };
  }

  /**
   * Returns false if the timer's last run died with the timer's own payload, as nearly all jobs do. Dead runs are scanned once for all
   * timers, which is much faster than a search per timer.
   */
  async #mayHaveOwnPayload(timerIndex: number): Promise<boolean> {
    const { timers } = this.#engine.data;
    const { count } = this.#history;
    const seq = timers.lastRow.get(timerIndex);
    this.#deadRuns ??= { first: count + 1, last: count, withOwnPayload: new Set() };
    const scanned = this.#deadRuns;
    if (seq > scanned.last || outcomeOf(timers.lastOutcome.get(timerIndex)) !== "DEAD" || this.#isDueAgain(timerIndex))
      return true;
    if (seq < scanned.first) {
      for await (const { rows } of this.#history.read({ outcomes: ["DEAD"], below: scanned.first, above: seq - 1 })) {
        for (const row of rows) if (row.hasOwnPayload) scanned.withOwnPayload.add(row.seq);
      }
      scanned.first = seq;
    }
    return scanned.withOwnPayload.has(seq) || (await this.#history.gaps()).isDamaged === true;
  }

  /** Whether a one-time timer has been rescheduled. If so, its payload belongs to the upcoming run, and a retry must not use it. */
  #isDueAgain(timerIndex: number): boolean {
    const { data } = this.#engine;
    return data.timers.nextAtMs.get(timerIndex) !== 0 && isOneShot(data.definitionOf(timerIndex));
  }

  /** Throws `KRON_TIMER_STATE` if a retry would pass a task's payload to a command, module or request. */
  #checkTarget(timerId: string, timerIndex: number, dead: DeadPayload | undefined): void {
    const { kind } = this.#engine.data.definitionOf(timerIndex).target;
    if (dead?.task === undefined || dead.payload === noPayload || !isPrivilegeChange("task", kind)) return;
    const message = `The dead run of timer "${timerId}" has a payload for task "${dead.task}", but the target is now ${kind}`;
    throw new KronError("KRON_TIMER_STATE", message, { hint: "Use `kron timer trigger` to start a new run" });
  }

  #requireDead(timerId: string, timerIndex: number): void {
    const { timers } = this.#engine.data;
    const isDead = hasDied(timers, timerIndex) || outcomeOf(timers.lastOutcome.get(timerIndex)) === "DEAD";
    if (isDead && timers.liveRuns.get(timerIndex) === 0) return;
    throw new KronError("KRON_TIMER_STATE", `Timer "${timerId}" has no dead or retrying run`, {
      hint: "Use `kron timer trigger` to run it outside its schedule",
    });
  }

  /**
   * Returns the payload of the last dead run, or undefined if it used the timer's payload or has been pruned. Throws
   * `KRON_SNAPSHOT_CORRUPT` if the history is damaged, because running with the wrong payload is worse than not running.
   */
  async #readDeadPayload(timerId: string): Promise<DeadPayload | undefined> {
    const history = this.#history;
    const { timers } = this.#engine.data;
    const timerIndex = findTimer(this.#engine.data, timerId);
    const finishedAtMs = timers.lastFinishedAtMs.get(timerIndex);
    const row = await newestRun(history, { timerId, outcomes: ["DEAD"] });
    if (row?.finishedAtMs !== finishedAtMs && (await history.gaps()).isDamaged) {
      throw new KronError(
        "KRON_SNAPSHOT_CORRUPT",
        `Cannot recover the payload for timer "${timerId}" because its history is damaged`,
        {
          hint: "Run it with `kron timer trigger --payload …` or `kron.trigger(id, { payload })`",
        },
      );
    }
    if (row === undefined || !(row.hasOwnPayload || this.#isDueAgain(timerIndex))) return undefined;
    return { payload: row.payload ?? noPayload, task: row.task };
  }

  /** Starts a run's next attempt now. Throws `KRON_TIMER_STATE` unless the run is retrying. */
  async retryRun(runId: string, requestId?: string): Promise<RetryResult> {
    const duplicate = this.#duplicateRetryResult("", requestId);
    if (duplicate !== undefined) return duplicate;
    const run = this.find(runId);
    if (run.state === "retrying")
      return this.#skipBackoff(this.#engine.data.timers.idOf(run.timerIndex) ?? "", run, requestId);
    throw new KronError("KRON_TIMER_STATE", `Run "${runId}" isn't waiting for a retry`);
  }

  /** Returns the result for a duplicate request, or undefined if the request is new. */
  #duplicateRetryResult(timerId: string, requestId: string | undefined): RetryResult | undefined {
    const { runs, timers, requests } = this.#engine.data;
    const original = requestId === undefined ? undefined : requests.get(requestId);
    if (original === undefined) return undefined;
    const [id = 0, token = 0] = original.runs;
    const run = runs.get(id);
    const runState = run?.state;
    const state = runState === "waiting" || runState === "retrying" ? "waiting" : "running";
    // If a run was created and started by the same record, its first attempt's token equals the run's number.
    const resolvedTimerId = (run && timers.idOf(run.timerIndex)) ?? timerId;
    return { timerId: resolvedTimerId, runId: formatRunId(id), state, isNewRun: token === 0 || token === id };
  }

  /** Skips a run's backoff. For a task, or during a shutdown or pause, the run becomes due and waits until a process can start it. */
  async #skipBackoff(timerId: string, run: Run, requestId?: string): Promise<RetryResult> {
    const { scheduler, isWindingDown } = this.#engine;
    if (!isWindingDown && !scheduler.isInPause(run.timerIndex) && scheduler.tasks.taskOf(run.timerIndex) === undefined)
      return await this.#startNow(timerId, run, requestId);
    const runId = formatRunId(run.id);
    const outcome = await this.#propose([Kind.RUN_RETRY_ADVANCED, run.id], requestId);
    if (outcome.kind === "rejected" && outcome.originalRuns === undefined) {
      throw new KronError("KRON_TIMER_STATE", `Run "${runId}" was not retried: ${outcome.reason}`);
    }
    return { timerId, runId, state: "waiting", isNewRun: false };
  }

  async #startNow(timerId: string, run: Run, requestId: string | undefined): Promise<RetryResult> {
    const { scheduler, data } = this.#engine;
    const runId = formatRunId(run.id);
    // Check before reserving a slot, which would otherwise leak.
    this.#engine.requireOpen();
    if (!this.#engine.canRun(run.timerIndex)) {
      throw new KronError("KRON_TIMER_STATE", `No running process can execute timer "${timerId}"`);
    }
    const worker = scheduler.pickExecutor(run.timerIndex)?.worker;
    if (worker === undefined || !overlapAllowsStart(data, run, 0)) {
      throw new KronError("KRON_TIMER_STATE", `Run "${runId}" can't start now because all slots are busy`, {
        hint: "It will start once it's due and a slot is free",
      });
    }
    const attempt = run.attempt + 1;
    const record: LogRecord =
      worker === 0 ? [Kind.RUN_STARTED, run.id, attempt] : [Kind.RUN_CLAIMED, run.id, attempt, worker];
    scheduler.reserveSlot(worker);
    const outcome = await this.#propose(record, requestId);
    if (outcome.kind === "rejected" && outcome.originalRuns === undefined)
      throw new KronError(outcome.code, `Run "${runId}" was not started: ${outcome.reason}`);
    return { timerId, runId, state: "running", isNewRun: false };
  }

  async #propose(record: LogRecord, requestId?: string): Promise<Outcome> {
    this.#engine.requireOpen();
    return this.#engine.logWriter.submit(record, undefined, requestId);
  }
}
