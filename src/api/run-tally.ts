/** Counts runs for figures and metrics. It receives records, not events, which costs some tens of nanoseconds each. */

import type { Outcome } from "../core/applied.ts";
import { beginsAttempt, countOf, Kind, type LogRecord, tookUsOf } from "../core/record.ts";
import { jitterOf } from "../core/recurrence.ts";
import type { Run } from "../core/run.ts";
import type { State } from "../core/state/state.ts";
import type { ClockSteps } from "./results.ts";

/** Receives the times of runs. */
interface RunTimes {
  /** How late a scheduled run started its first attempt, in milliseconds. Jitter is no delay. */
  readonly onStart: (lateMs: number) => void;
  /** How long an attempt took, in microseconds. */
  readonly onEnd?: (tookUs: number) => void;
}

/** The counts since its creation. */
export class RunTally {
  readonly totals = { started: 0, succeeded: 0, failed: 0, dead: 0, cancelled: 0, missed: 0, skipped: 0 };
  clockSteps: ClockSteps = { count: 0, lastAtMs: null, lastDeltaMs: null };
  readonly #state: State;
  readonly #times: RunTimes;

  constructor(state: State, times: RunTimes) {
    this.#state = state;
    this.#times = times;
  }

  /** Takes a record that was applied. */
  take(atMs: number, record: LogRecord, outcome: Outcome): void {
    const { totals } = this;
    switch (record[0]) {
      case Kind.RUN_DUE:
        if (outcome.kind === "run" && beginsAttempt(record)) this.#began(outcome, atMs);
        break;
      case Kind.RUN_STARTED:
      case Kind.RUN_CLAIMED:
        if (outcome.kind === "run" && outcome.attempt === 1) this.#began(outcome, atMs);
        break;
      case Kind.RUN_TRIGGERED:
        if (outcome.kind === "run" && beginsAttempt(record)) totals.started += 1;
        break;
      case Kind.RUN_SUCCEEDED:
        if (outcome.kind !== "run") break;
        totals.succeeded += 1;
        this.#times.onEnd?.(tookUsOf(record));
        break;
      case Kind.RUN_FAILED:
      case Kind.RUN_TIMED_OUT:
      case Kind.RUN_LOST:
      case Kind.RUN_LEASE_EXPIRED:
        if (outcome.kind !== "run") break;
        totals.failed += 1;
        if (outcome.state === "finished") totals.dead += 1;
        this.#times.onEnd?.(tookUsOf(record));
        break;
      case Kind.RUN_CANCELLED:
        if (outcome.kind === "run") totals.cancelled += 1;
        break;
      case Kind.RUN_MISSED:
        if (outcome.kind === "timer") totals.missed += countOf(record);
        break;
      case Kind.RUN_SKIPPED_OVERLAP:
        if (outcome.kind === "timer") totals.skipped += countOf(record);
        break;
      case Kind.CLOCK_STEPPED: {
        const [, deltaMs] = record;
        if (deltaMs !== 0) this.clockSteps = { count: this.clockSteps.count + 1, lastAtMs: atMs, lastDeltaMs: deltaMs };
        break;
      }
      default:
    }
  }

  #began(run: Run, atMs: number): void {
    this.totals.started += 1;
    if (run.isManual) return;
    this.#times.onStart(atMs - run.scheduledAtMs - jitterOf(this.#state, run.slot, run.scheduledAtMs));
  }
}
