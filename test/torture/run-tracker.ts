/** Tracks each run's attempts, their results, and the run's single outcome. */

import type { AttemptOutcome, RunEvent, RunOutcome } from "../../src/index.ts";
import type { Fact, SurveyedRow } from "./facts.ts";

type Started = Extract<Fact, { kind: "started" }>;
type ReportedEvent = Required<Pick<RunEvent, "type" | "timerId" | "runId" | "attempt">>;

interface KnownRun {
  readonly timerId: string;
  /** The fencing token of each attempt whose handler was called. */
  readonly tokensByAttempt: Map<number, number>;
  readonly ended: Map<number, AttemptOutcome>;
  outcome: RunOutcome | undefined;
  /** The process in which an attempt last started. */
  processNumber: number;
}

const attemptOutcomes: Readonly<Partial<Record<RunEvent["type"], AttemptOutcome>>> = {
  RUN_FAILED: "FAILED",
  RUN_TIMED_OUT: "TIMED_OUT",
  RUN_LOST: "LOST",
};
const outcomes: Readonly<Partial<Record<RunEvent["type"], RunOutcome>>> = {
  RUN_SUCCEEDED: "SUCCEEDED",
  RUN_DEAD: "DEAD",
  RUN_CANCELLED: "CANCELLED",
};

/** All of a directory's runs, across processes. */
export class RunTracker {
  readonly #runs = new Map<string, KnownRun>();
  readonly #report: (problem: string) => void;
  #processNumber = 0;
  /** The highest token of any earlier process, and those that this one has used. */
  #inheritedToken = 0;
  readonly #tokens = new Set<number>();
  /** The number of attempts that were lost. */
  lost = 0;

  constructor(report: (problem: string) => void) {
    this.#report = report;
  }

  get size(): number {
    return this.#runs.size;
  }

  has(runId: string): boolean {
    return this.#runs.has(runId);
  }

  /** Call when the process exits. Some of its changes may have gone unreported. */
  onProcessExit(): void {
    this.#processNumber += 1;
    for (const token of this.#tokens) this.#inheritedToken = Math.max(token, this.#inheritedToken);
    this.#tokens.clear();
  }

  onStarted({ timerId, runId, attempt, token }: Started): void {
    const run = this.#getOrCreate(runId, timerId);
    const name = `${timerId}/${runId} attempt ${attempt}`;
    if (run.outcome !== undefined) this.#report(`${name} started after its run was ${run.outcome}`);
    if (run.tokensByAttempt.has(attempt)) this.#report(`${name} started twice`);
    if (run.ended.has(attempt)) this.#report(`${name} started after it had finished as ${run.ended.get(attempt)}`);
    const last = Math.max(0, ...run.tokensByAttempt.keys());
    if (attempt < last) this.#report(`${name} started after attempt ${last}`);
    if (last > 0 && run.processNumber === this.#processNumber && !run.ended.has(last)) {
      this.#report(`${name} started before attempt ${last} reported a result`);
    }

    // Another run's handler can be called first if this one was prefetched.
    const lastToken = Math.max(this.#inheritedToken, ...run.tokensByAttempt.values());
    if (token <= lastToken) this.#report(`${name} has token ${token} after ${lastToken}`);
    if (this.#tokens.has(token)) this.#report(`${name} reuses token ${token}`);
    this.#tokens.add(token);
    run.tokensByAttempt.set(attempt, token);
    run.processNumber = this.#processNumber;
  }

  /** Processes an event, and returns true if it's the run's outcome. */
  onEvent({ type, timerId, runId, attempt }: ReportedEvent): boolean {
    if (type === "RUN_DUE" && this.#runs.has(runId)) this.#report(`${timerId}/${runId} was created twice`);
    const run = this.#getOrCreate(runId, timerId);
    if (run.outcome !== undefined) this.#report(`${timerId}/${runId}: ${type} after its run was ${run.outcome}`);
    const attemptOutcome = attemptOutcomes[type];
    if (attemptOutcome !== undefined) {
      if (run.ended.has(attempt)) this.#report(`${timerId}/${runId} attempt ${attempt} finished twice`);
      run.ended.set(attempt, attemptOutcome);
      if (attemptOutcome === "LOST") this.lost += 1;
    }
    if (type === "RUN_SUCCEEDED" && !run.tokensByAttempt.has(attempt)) {
      this.#report(`${timerId}/${runId} attempt ${attempt} succeeded without starting`);
    }
    const outcome = outcomes[type];
    if (outcome !== undefined) run.outcome = outcome;
    return outcome !== undefined;
  }

  /** Checks a history row against the reports, and records its outcome. */
  row(timerId: string, row: SurveyedRow): void {
    const { runId, outcome, attempts, token } = row;
    if (runId === undefined) return;
    const run = this.#getOrCreate(runId, timerId);
    const name = `${timerId}/${runId}`;
    if (run.timerId !== timerId) this.#report(`${name} belonged to ${run.timerId}`);
    if (run.outcome !== undefined && run.outcome !== outcome) {
      this.#report(`${name} was reported as ${run.outcome}, but the history has ${outcome}`);
    }
    run.outcome = outcome;
    const last = Math.max(0, ...run.tokensByAttempt.keys());
    if (attempts < last) this.#report(`${name} started attempt ${last}, but the history has only ${attempts}`);
    const failures = new Map(row.failures);
    for (const [attempt, ended] of run.ended) {
      const stored = failures.get(attempt);
      if (stored !== ended)
        this.#report(`${name} attempt ${attempt} was reported as ${ended}, but the history has ${stored}`);
    }
    for (let attempt = 1; attempt < attempts + (outcome === "DEAD" ? 1 : 0); attempt++) {
      if (!failures.has(attempt)) this.#report(`${name} attempt ${attempt} has no result in the history`);
    }
    if (outcome !== "SUCCEEDED") return;
    const attemptToken = run.tokensByAttempt.get(attempts);
    if (attemptToken === undefined) this.#report(`${name} succeeded in attempt ${attempts}, which never started`);
    else if (token !== undefined && token !== attemptToken) this.#report(`${name} has the result of token ${token}`);
  }

  /** Returns the runs without an outcome. Call once all runs should have finished. */
  unfinished(): { timerId: string; runId: string }[] {
    return [...this.#runs].flatMap(([runId, { timerId, outcome }]) =>
      outcome === undefined ? [{ timerId, runId }] : [],
    );
  }

  #getOrCreate(runId: string, timerId: string): KnownRun {
    let run = this.#runs.get(runId);
    if (run === undefined) {
      run = {
        timerId,
        tokensByAttempt: new Map(),
        ended: new Map(),
        outcome: undefined,
        processNumber: this.#processNumber,
      };
      this.#runs.set(runId, run);
    }
    return run;
  }
}
