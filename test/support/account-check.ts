/**
 * Replays a whole log and checks that every run is accounted for: each occurrence has exactly one outcome or is still to come, due times
 * increase, no run succeeds twice or exceeds its attempts, and overlap policies hold. Expected occurrences come from a simple, independent
 * enumeration of each schedule.
 */

import * as assert from "node:assert/strict";
import { apply } from "../../src/core/apply/apply.ts";
import type { TimerDefinition } from "../../src/core/model/definition.ts";
import { Status } from "../../src/core/model/outcome.ts";
import { type Entry, Kind, type LogRecord } from "../../src/core/model/record.ts";
import type { Run } from "../../src/core/model/run.ts";
import { isOneShot } from "../../src/core/plan/recurrence.ts";
import type { Span } from "../../src/core/state/clock-history.ts";
import { isReboot } from "../../src/core/state/definition-table.ts";
import { State } from "../../src/core/state/state.ts";

interface TimerAccount {
  definition: TimerDefinition;
  anchorMs: number;
  /** The next occurrence without an outcome, or 0 if there is none. */
  nextAtMs: number;
  lastAtMs: number;
  /** The latest occurrence with an outcome, across all of the timer's schedules. */
  latestAtMs: number;
  /** The span of occurrences that were consumed while the clock was ahead. */
  ahead: Span | undefined;
  readonly running: Set<number>;
}

interface RunAccount {
  attempts: number;
  /** The attempt limit. It's set when an attempt fails, and a later definition can't revoke a retry already granted. */
  maxAttempts: number;
  /** The running attempt's fencing token, or 0 between attempts. */
  token: number;
  isFinished: boolean;
}

/** The final state and totals of a log. */
export interface Account {
  readonly state: State;
  readonly succeeded: number;
  readonly dead: number;
  readonly cancelled: number;
  readonly lost: number;
  readonly released: number;
  readonly missed: number;
  readonly skipped: number;
  /** The fencing tokens of all attempts started in the log. */
  readonly tokens: ReadonlySet<number>;
}

/** Checks the log entry by entry, and throws at the first inconsistency. */
export function checkAccount(entries: readonly Entry[]): Account {
  const checker = new Checker();
  for (const entry of entries) checker.checkEntry(entry);
  checker.finish();
  return { state: checker.state, ...checker.counts, tokens: checker.tokens };
}

class Checker {
  readonly state = new State();
  readonly counts = { succeeded: 0, dead: 0, cancelled: 0, lost: 0, released: 0, missed: 0, skipped: 0 };
  readonly tokens = new Set<number>();
  readonly #timers = new Map<number, TimerAccount>();
  readonly #runs = new Map<number, RunAccount>();

  checkEntry(entry: Entry): void {
    const [atMs] = entry;
    const provisional = this.state.distrust?.timers ?? [];
    // Check each record against the state immediately after it's applied.
    apply(this.state, this.state.appliedIndex + 1, 0, entry, (record, outcome) => {
      if (outcome.kind === "run") this.#run(record, outcome);
      else if (outcome.kind === "timer") this.#timer(record, outcome.timerIndex, atMs);
      else if (record[0] === Kind.RUNTIME_STARTED) this.#reboot(atMs);
      else if (record[0] === Kind.CLOCK_DISTRUSTED || record[0] === Kind.CLOCK_TRUSTED) this.#followClock(provisional);
    });
  }

  /** Provisional due times move with the clock. `bad-clocks.test.ts` checks that they move by the right amount. */
  #followClock(timerIndexes: Iterable<number>): void {
    const { anchorMs, nextAtMs, lastScheduledAtMs } = this.state.timers;
    for (const timerIndex of timerIndexes) {
      const account = this.#accountOf(timerIndex);
      account.anchorMs = anchorMs.get(timerIndex);
      account.nextAtMs = nextAtMs.get(timerIndex);
      account.latestAtMs = lastScheduledAtMs.get(timerIndex);
      account.lastAtMs = Math.min(account.lastAtMs, account.latestAtMs);
    }
  }

  finish(): void {
    for (const [timerIndex, account] of this.#timers) {
      assert.equal(
        this.state.timers.nextAtMs.get(timerIndex),
        account.nextAtMs,
        `next due time of timer ${timerIndex}`,
      );
    }
    for (const [id, run] of this.#runs) assert.equal(run.isFinished, !this.state.runs.has(id));
  }

  #timer(record: LogRecord, timerIndex: number, atMs: number): void {
    switch (record[0]) {
      case Kind.TIMER_CREATED:
        this.#timers.set(timerIndex, {
          definition: this.#definition(timerIndex),
          anchorMs: record[3],
          nextAtMs: record[4],
          lastAtMs: 0,
          latestAtMs: 0,
          ahead: undefined,
          running: this.#timers.get(timerIndex)?.running ?? new Set(),
        });
        break;
      case Kind.TIMER_UPDATED: {
        const account = this.#accountOf(timerIndex);
        if (record[4] !== -1) {
          const isOpen = account.nextAtMs !== 0 && account.nextAtMs <= atMs;
          assert.ok(!isOpen, `an update left the occurrence ${account.nextAtMs} without an outcome`);
          account.anchorMs = record[3];
          account.nextAtMs = record[4];
        }
        account.definition = this.#definition(timerIndex);
        // An instant that was already consumed doesn't fire again.
        if (isOneShot(account.definition) && record[4] === account.latestAtMs) account.nextAtMs = 0;
        // The user chooses a one-time timer's due time, so it may precede runs from an earlier schedule.
        if (record[4] === 0) this.#checkFixedDelay(timerIndex, account);
        if (record[4] !== -1 && isOneShot(account.definition)) account.lastAtMs = 0;
        break;
      }
      case Kind.TIMER_CANCELLED: {
        const account = this.#accountOf(timerIndex);
        const isOpen = account.nextAtMs !== 0 && account.nextAtMs <= atMs;
        assert.ok(!isOpen, `a cancellation left the occurrence ${account.nextAtMs} without an outcome`);
        account.nextAtMs = 0;
        break;
      }
      case Kind.TIMER_CLOCK_CORRECTED: {
        // The clock was wrong. An earlier occurrence is next, and occurrences that ran early aren't repeated.
        const account = this.#accountOf(timerIndex);
        account.anchorMs = record[2];
        account.nextAtMs = record[3];
        account.lastAtMs = 0;
        account.latestAtMs = this.state.timers.lastScheduledAtMs.get(timerIndex);
        account.ahead = this.state.timers.aheadOf(timerIndex);
        break;
      }
      case Kind.RUN_MISSED:
      case Kind.RUN_SKIPPED_OVERLAP: {
        const [kind, , firstAtMs, lastAtMs, count, nextAtMs] = record;
        this.counts[kind === Kind.RUN_MISSED ? "missed" : "skipped"] += count;
        this.#consume(timerIndex, firstAtMs, lastAtMs, count, nextAtMs);
        break;
      }
      default:
    }
  }

  #run(record: LogRecord, run: Run): void {
    const account = this.#accountOf(run.timerIndex);
    switch (record[0]) {
      case Kind.RUN_DUE:
        this.#consume(run.timerIndex, record[2], record[2], 1, record[3]);
        this.#createRun(run, record[5] !== 0, account);
        break;
      case Kind.RUN_TRIGGERED:
        this.#createRun(run, record[2] === 1, account);
        break;
      case Kind.RUN_STARTED:
      case Kind.RUN_CLAIMED:
        this.#attempt(run, account, record[0] === Kind.RUN_STARTED && record[3] === 1);
        break;
      case Kind.RUN_RELEASED:
        this.#release(run, account);
        break;
      case Kind.RUN_RETRY_ADVANCED:
        break;
      default:
        this.#finishAttempt(record, run, account);
    }
  }

  #createRun(run: Run, isStarted: boolean, account: TimerAccount): void {
    assert.ok(!this.#runs.has(run.id), "a run is created only once");
    this.#runs.set(run.id, { attempts: 0, maxAttempts: 1, token: 0, isFinished: false });
    if (isStarted) this.#attempt(run, account);
  }

  #attempt(run: Run, account: TimerAccount, isPrefetched = false): void {
    const runAccount = this.#runOf(run);
    assert.equal(runAccount.token, 0, "an attempt starts only after the previous one finishes");
    assert.ok(!this.tokens.has(run.token), "tokens are unique");
    const { overlap, concurrency } = account.definition;
    if (overlap !== "allow") assert.equal(account.running.size, 0, `overlap under ${overlap}`);
    else if (concurrency > 0)
      assert.ok(account.running.size < concurrency * (isPrefetched ? 2 : 1), "more runs than allowed");
    runAccount.attempts += 1;
    assert.ok(runAccount.attempts <= runAccount.maxAttempts, "more attempts than allowed");
    runAccount.token = run.token;
    this.tokens.add(run.token);
    account.running.add(run.id);
  }

  /** A released attempt never executed, so it doesn't count. */
  #release(run: Run, account: TimerAccount): void {
    const runAccount = this.#runOf(run);
    assert.notEqual(runAccount.token, 0, "only a running attempt can be released");
    runAccount.attempts -= 1;
    runAccount.token = 0;
    account.running.delete(run.id);
    this.counts.released += 1;
  }

  #finishAttempt(record: LogRecord, run: Run, account: TimerAccount): void {
    const runAccount = this.#runOf(run);
    assert.ok(!runAccount.isFinished, "a finished run does not change");
    account.running.delete(run.id);
    runAccount.token = 0;
    runAccount.isFinished = run.state === "finished";
    if (record[0] === Kind.RUN_LOST || record[0] === Kind.RUN_LEASE_EXPIRED) this.counts.lost += 1;
    if (record[0] === Kind.RUN_SUCCEEDED) this.counts.succeeded += 1;
    else if (record[0] === Kind.RUN_CANCELLED) this.counts.cancelled += 1;
    else if (runAccount.isFinished) this.counts.dead += 1;
    if (run.state === "retrying") {
      runAccount.maxAttempts = account.definition.retry.maxAttempts + run.interruptions;
      // An interrupted attempt is retried even if the timer's policy has changed since it started.
      if (record[8] === 1) runAccount.maxAttempts = Math.max(runAccount.maxAttempts, run.attempt + 1);
    }
    if (runAccount.isFinished) this.#checkFixedDelay(run.timerIndex, account);
  }

  /** A fixed-delay timer gets its next due time when a run finishes, or from an update if no run is active. */
  #checkFixedDelay(timerIndex: number, account: TimerAccount): void {
    const nextAtMs = this.state.timers.nextAtMs.get(timerIndex);
    if (account.nextAtMs !== 0 || nextAtMs === 0) return;
    assert.ok(isFixedDelay(account.definition), "only a fixed-delay timer waits for its run to finish");
    assert.ok(nextAtMs > account.lastAtMs, "due times increase");
    account.nextAtMs = nextAtMs;
  }

  /** Checks that occurrences get their outcomes in order, with no gaps or duplicates. */
  #consume(timerIndex: number, firstAtMs: number, lastAtMs: number, count: number, nextAtMs: number): void {
    const account = this.#accountOf(timerIndex);
    assert.equal(firstAtMs, account.nextAtMs, "outcomes are recorded in occurrence order");
    assert.ok(firstAtMs > account.lastAtMs, "due times increase");
    let atMs = firstAtMs;
    for (let n = 1; n < count; n++) atMs = expectedAfter(account, atMs);
    assert.equal(atMs, lastAtMs, `the last of ${count} occurrences`);
    const expectedMs = expectedAfter(account, atMs);
    // A missed fixed-delay timer restarts at the time given in its record.
    if (expectedMs !== 0 || !isFixedDelay(account.definition))
      assert.equal(nextAtMs, expectedMs, "the next occurrence");
    account.lastAtMs = lastAtMs;
    account.latestAtMs = Math.max(account.latestAtMs, lastAtMs);
    account.nextAtMs = nextAtMs;
    this.#checkFixedDelay(timerIndex, account);
  }

  #reboot(atMs: number): void {
    for (const [timerIndex, account] of this.#timers) {
      if (!isReboot(account.definition) || account.nextAtMs !== 0) continue;
      if (this.state.timers.status.get(timerIndex) === Status.CANCELLED) continue;
      account.nextAtMs = this.state.timers.nextAtMs.get(timerIndex);
      assert.equal(account.nextAtMs, Math.max(atMs, account.latestAtMs + 1), "@reboot is due at startup");
    }
  }

  #definition(timerIndex: number): TimerDefinition {
    return this.state.definitions.get(this.state.timers.definition.get(timerIndex));
  }

  #accountOf(timerIndex: number): TimerAccount {
    const account = this.#timers.get(timerIndex);
    assert.ok(account !== undefined);
    return account;
  }

  #runOf(run: Run): RunAccount {
    const account = this.#runs.get(run.id);
    assert.ok(account !== undefined);
    return account;
  }
}

/** Returns the next occurrence after `atMs`, skipping those consumed while the clock was ahead. */
function expectedAfter(account: TimerAccount, atMs: number): number {
  const nextMs = enumerateNext(account, atMs);
  const { ahead } = account;
  return ahead !== undefined && nextMs >= ahead.fromMs && nextMs <= ahead.toMs
    ? enumerateNext(account, ahead.toMs)
    : nextMs;
}

/** Returns the next occurrence after `atMs`, counting from the anchor for intervals and second by second for cron. */
function enumerateNext({ definition, anchorMs }: TimerAccount, atMs: number): number {
  const { schedule } = definition;
  if (schedule.kind === "every") {
    if (isFixedDelay(definition)) return 0;
    let nextMs = anchorMs + Math.floor((atMs - anchorMs) / schedule.everyMs) * schedule.everyMs;
    while (nextMs <= atMs) nextMs += schedule.everyMs;
    return nextMs;
  }
  if (schedule.kind !== "cron" || schedule.expression === "@reboot") return 0;
  const match = /^(?:\*\/(\d+)|\*) \* \* \* \* \*$/.exec(schedule.expression);
  assert.ok(match !== null, `the checker doesn't support the expression ${schedule.expression}`);
  const stepSeconds = Number(match[1] ?? 1);
  let seconds = Math.floor(atMs / 1_000) + 1;
  while ((seconds % 60) % stepSeconds !== 0) seconds += 1;
  return seconds * 1_000;
}

function isFixedDelay({ schedule, overlap }: TimerDefinition): boolean {
  return schedule.kind === "every" && overlap === "delay";
}
