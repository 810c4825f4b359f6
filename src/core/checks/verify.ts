/**
 * The audit of a log, for `kron doctor`: replays it, and checks the invariants 5 to 8 of the design. It reads each
 * entry once, in bounded memory, and may begin at the state of a snapshot.
 */

import type { Outcome } from "../apply/applied.ts";
import { apply } from "../apply/apply.ts";
import { beginsAttempt, type Entry, Kind, type KindName, kindName, type LogRecord, tokenOf } from "../model/record.ts";
import { formatRunId, lastAttemptOf, type Run } from "../model/run.ts";
import type { State } from "../state/state.ts";
import { Findings, type RecurrenceOf, TimerAudit } from "./verify-timers.ts";

/** Replays entries into a state and audits them. */
export class LogAudit {
  readonly findings = new Findings();
  readonly runs: RunAudit;
  readonly timers: TimerAudit;
  /** Records by kind, and the refused ones among them. */
  readonly records = new Map<KindName, number>();
  readonly refused = new Map<KindName, number>();
  /** Starts of a runtime, and those of them after a crash. */
  startCount = 0;
  crashCount = 0;
  readonly state: State;

  /** Begins with `state`, and changes it. */
  constructor(state: State, recurrenceOf: RecurrenceOf) {
    this.state = state;
    this.runs = new RunAudit(state, this.findings);
    this.timers = new TimerAudit(state, this.findings, recurrenceOf);
  }

  /** Applies an entry and checks the effects of its records. */
  take(index: number, term: number, entry: Entry): void {
    const atMs = entry[0];
    if (atMs < this.state.atMs && entry.length > 1) {
      const message = `The wall clock went back by ${this.state.atMs - atMs} ms`;
      this.findings.note("clock-went-back", index, undefined, message);
    }
    // A log whose beginning is lost is audited from where it begins.
    if (this.state.appliedIndex === 0) this.state.appliedIndex = index - 1;
    let wasRunning = this.state.isRunning;
    const provisional = this.state.distrust?.timers ?? [];
    const { made = [] } = apply(this.state, index, term, entry, (record, outcome) => {
      if (record[0] === Kind.RUNTIME_STARTED && wasRunning) this.crashCount += 1;
      wasRunning = this.state.isRunning;
      if (record[0] === Kind.CLOCK_DISTRUSTED || record[0] === Kind.CLOCK_TRUSTED) {
        for (const slot of provisional) this.timers.adopt(slot);
      }
      this.#takeRecord(index, atMs, record, outcome);
    });
    for (const slot of made) this.timers.adopt(slot);
  }

  /** Call this once, after the last entry. */
  finish(): void {
    this.runs.finish();
    this.timers.finish();
  }

  #takeRecord(index: number, atMs: number, record: LogRecord, outcome: Outcome): void {
    // Records of unknown kinds cannot be read.
    const name = kindName(record[0]) as KindName;
    this.records.set(name, (this.records.get(name) ?? 0) + 1);
    if (record[0] === Kind.RUNTIME_STARTED) this.startCount += 1;
    switch (outcome.kind) {
      case "refused":
        this.refused.set(name, (this.refused.get(name) ?? 0) + 1);
        break;
      case "run":
        this.runs.take(index, record, outcome);
        this.timers.take(index, atMs, record, outcome);
        break;
      case "timer":
        this.timers.take(index, atMs, record, outcome);
        break;
      default:
        if (record[0] === Kind.RUNTIME_STARTED) this.timers.takeStart();
    }
  }
}

interface LiveRun {
  attempt: number;
  token: number;
  isUnderWay: boolean;
  /** The limit of attempts when the run began, or at its last failure. */
  attemptsMax: number;
}

interface RunTally {
  /** Runs that the schedule asked for, and runs asked for by hand. */
  scheduled: number;
  manual: number;
  attempts: number;
  succeeded: number;
  dead: number;
  cancelled: number;
  /** Attempts that failed, by the reason. */
  failed: number;
  timedOut: number;
  lost: number;
  /** Attempts that workers returned before they began them. They do not count as attempts. */
  released: number;
}

/**
 * Checks the attempts, from the records alone: that they do not overlap, stay within their limit and get growing
 * tokens, and that no run is lost.
 */
export class RunAudit {
  readonly tally: RunTally = {
    scheduled: 0,
    manual: 0,
    attempts: 0,
    succeeded: 0,
    dead: 0,
    cancelled: 0,
    failed: 0,
    timedOut: 0,
    lost: 0,
    released: 0,
  };
  readonly #state: State;
  readonly #findings: Findings;
  readonly #live = new Map<number, LiveRun>();
  #lastRun: number;
  #lastToken: number;

  /** Begins where `state` is: empty, or loaded from a snapshot. */
  constructor(state: State, findings: Findings) {
    this.#state = state;
    this.#findings = findings;
    // Ids and tokens are numbers of records.
    this.#lastRun = state.recordCount;
    this.#lastToken = state.recordCount;
    for (const run of state.runs.values()) this.#adopt(run);
  }

  /** Checks a record that was applied to `run`. */
  take(index: number, record: LogRecord, run: Run): void {
    switch (record[0]) {
      case Kind.RUN_DUE:
        this.tally.scheduled += 1;
        this.#begin(index, run, beginsAttempt(record));
        break;
      case Kind.RUN_TRIGGERED:
        this.tally.manual += 1;
        this.#begin(index, run, beginsAttempt(record));
        break;
      case Kind.RUN_STARTED:
      case Kind.RUN_CLAIMED: {
        const [, , attempt] = record;
        this.#start(index, run, attempt);
        break;
      }
      case Kind.RUN_SUCCEEDED:
        this.tally.succeeded += 1;
        this.#endAttempt(index, run, tokenOf(record));
        break;
      case Kind.RUN_FAILED:
        this.tally.failed += 1;
        this.#failAttempt(index, run, tokenOf(record));
        break;
      case Kind.RUN_TIMED_OUT:
        this.tally.timedOut += 1;
        this.#failAttempt(index, run, tokenOf(record));
        break;
      case Kind.RUN_RELEASED:
        this.tally.released += 1;
        this.#giveBack(index, run, tokenOf(record));
        break;
      case Kind.RUN_LOST:
      case Kind.RUN_LEASE_EXPIRED: {
        const { 8: interrupted } = record;
        this.tally.lost += 1;
        this.#failAttempt(index, run, tokenOf(record));
        if (interrupted === 1) this.#allowAgain(run);
        break;
      }
      case Kind.RUN_CANCELLED:
        this.tally.cancelled += 1;
        this.#live.delete(run.id);
        break;
      default:
    }
  }

  /** Compares the runs that have no outcome yet with those of the state. */
  finish(): void {
    const { runs } = this.#state;
    for (const id of this.#live.keys()) {
      if (!runs.has(id)) {
        this.#findings.problem("run-unaccounted", 0, undefined, `Run ${formatRunId(id)} has no outcome and is gone`);
      }
    }
    for (const run of runs.values()) {
      if (!this.#live.has(run.id)) this.#problem("run-unaccounted", 0, run, "is live, but no record left it so");
    }
  }

  /** Begins with a run of the snapshot. If it waits for an attempt, that one is allowed. */
  #adopt(run: Run): void {
    const { attempt, token } = run;
    const attemptsMax = Math.max(this.#attemptsMax(run), run.state === "retrying" ? attempt + 1 : attempt);
    this.#live.set(run.id, { attempt, token, isUnderWay: run.state === "running", attemptsMax });
  }

  #begin(index: number, run: Run, startsNow: boolean): void {
    if (run.id <= this.#lastRun) this.#problem("token-not-growing", index, run, `follows run ${this.#lastRun}`);
    this.#lastRun = run.id;
    const live: LiveRun = { attempt: 0, token: 0, isUnderWay: false, attemptsMax: this.#attemptsMax(run) };
    this.#live.set(run.id, live);
    if (startsNow) this.#startAttempt(index, run, live);
  }

  #start(index: number, run: Run, attempt: number): void {
    const live = this.#live.get(run.id);
    if (live === undefined || live.isUnderWay || attempt !== live.attempt + 1) {
      this.#problem("attempt-out-of-turn", index, run, `began attempt ${attempt} out of turn`);
    }
    if (live !== undefined) this.#startAttempt(index, run, live);
  }

  #startAttempt(index: number, run: Run, live: LiveRun): void {
    this.tally.attempts += 1;
    if (run.token <= this.#lastToken) {
      this.#problem("token-not-growing", index, run, `got token ${run.token} after ${this.#lastToken}`);
    }
    if (run.attempt > live.attemptsMax) {
      this.#problem("attempts-exceeded", index, run, `began attempt ${run.attempt} of at most ${live.attemptsMax}`);
    }
    this.#lastToken = run.token;
    live.attempt = run.attempt;
    live.token = run.token;
    live.isUnderWay = true;
  }

  #failAttempt(index: number, run: Run, token: number): void {
    if (run.state === "finished") this.tally.dead += 1;
    this.#endAttempt(index, run, token);
  }

  #endAttempt(index: number, run: Run, token: number): void {
    const live = this.#live.get(run.id);
    if (live === undefined || !live.isUnderWay || live.token !== token) {
      this.#problem("attempt-out-of-turn", index, run, "ended an attempt that was not under way");
    }
    if (run.state === "finished") {
      this.#live.delete(run.id);
    } else if (live !== undefined) {
      live.isUnderWay = false;
      live.attemptsMax = this.#attemptsMax(run);
    }
  }

  /** An interrupted attempt is repeated even if the timer now allows fewer. */
  #allowAgain(run: Run): void {
    const live = this.#live.get(run.id);
    if (live !== undefined) live.attemptsMax = Math.max(live.attemptsMax, run.attempt + 1);
  }

  #giveBack(index: number, run: Run, token: number): void {
    this.#endAttempt(index, run, token);
    this.tally.attempts -= 1;
    const live = this.#live.get(run.id);
    if (live !== undefined) {
      // It was allowed when it began, even if the timer now allows fewer.
      live.attemptsMax = Math.max(live.attemptsMax, live.attempt);
      live.attempt -= 1;
    }
  }

  #attemptsMax(run: Run): number {
    return lastAttemptOf(run, this.#state.definitionOf(run.slot).retry);
  }

  #problem(code: Parameters<Findings["problem"]>[0], index: number, run: Run, what: string): void {
    this.#findings.problem(code, index, this.#state.timers.idOf(run.slot), `Run ${formatRunId(run.id)} ${what}`);
  }
}
