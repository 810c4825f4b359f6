/**
 * Replays a whole log and checks that every run is accounted for: each occurrence has exactly one outcome or is still
 * to come, due times increase, no run succeeds twice or exceeds its attempts, and overlap policies hold. Expected
 * occurrences come from a simple, independent enumeration of each schedule.
 */

import * as assert from "node:assert/strict";
import { apply } from "../../src/core/apply/apply.ts";
import type { ItemDefinition } from "../../src/core/model/items/item-definition.ts";
import { type Entry, JobIntent, Kind, type LogRecord } from "../../src/core/model/record.ts";
import { outcomeOf, Status } from "../../src/core/model/runs/outcome.ts";
import type { Run } from "../../src/core/model/runs/run.ts";
import { isOneShot } from "../../src/core/plan/recurrence.ts";
import type { Span } from "../../src/core/state/clock-history.ts";
import { isReboot } from "../../src/core/state/items/definition-table.ts";
import { State } from "../../src/core/state/state.ts";

interface TimerModel {
  definition: ItemDefinition;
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

interface RunModel {
  attempts: number;
  /** The attempt limit. It's set when an attempt fails, and a later definition can't revoke a retry already granted. */
  maxAttempts: number;
  /** The running attempt's fencing token, or 0 between attempts. */
  token: number;
  isCancelled: boolean;
  isFinished: boolean;
}

/** The final state and totals of a log. */
export interface Totals {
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
export function verifyAgainstReference(entries: readonly Entry[]): Totals {
  const checker = new Checker();
  for (const entry of entries) checker.checkEntry(entry);
  checker.finish();
  return { state: checker.state, ...checker.counts, tokens: checker.tokens };
}

class Checker {
  readonly state = new State();
  readonly counts = { succeeded: 0, dead: 0, cancelled: 0, lost: 0, released: 0, missed: 0, skipped: 0 };
  readonly tokens = new Set<number>();
  readonly #timers = new Map<number, TimerModel>();
  readonly #runs = new Map<number, RunModel>();

  checkEntry(entry: Entry): void {
    const [atMs] = entry;
    const provisional = this.state.untrustedClock?.items ?? [];
    // Check each record against the state immediately after it's applied.
    apply(this.state, this.state.appliedIndex + 1, 0, entry, (record, outcome) => {
      if (outcome.kind === "run") this.#run(record, outcome);
      else if (outcome.kind === "item") {
        this.#timer(record, outcome.itemIndex, atMs);
        for (const run of outcome.cancelledRuns ?? []) this.#cancel(run);
      } else if (record[0] === Kind.RUNTIME_STARTED) this.#reboot(atMs);
      else if (record[0] === Kind.CLOCK_DISTRUSTED || record[0] === Kind.CLOCK_TRUSTED) this.#followClock(provisional);

      if (record[0] === Kind.CLOCK_CORRECTED) this.#followDelays((movedMs) => movedMs === record[3] - record[2]);
      else if (record[0] === Kind.CLOCK_TRUSTED) this.#followDelays((movedMs) => movedMs < 0);
    });
  }

  /** Delays move when the clock is set forward, and move back if that was a mistake. No other due time does. */
  #followDelays(isExpected: (movedMs: number) => boolean): void {
    for (const [itemIndex, { definition, nextAtMs }] of this.#timers) {
      const movedMs = this.state.items.nextAtMs.get(itemIndex) - nextAtMs;
      if (movedMs === 0) continue;

      assert.ok(definition.schedule.kind === "after" || isFixedDelay(definition), "only delays follow the clock");
      assert.ok(isExpected(movedMs), "a delay moves with the clock");
      this.#followClock([itemIndex]);
    }
  }

  /** Provisional due times move with the clock. `bad-clocks.test.ts` checks that they move by the right amount. */
  #followClock(itemIndexes: Iterable<number>): void {
    const { anchorMs, nextAtMs, lastScheduledAtMs } = this.state.items;
    for (const itemIndex of itemIndexes) {
      const model = this.#modelOf(itemIndex);
      model.anchorMs = anchorMs.get(itemIndex);
      model.nextAtMs = nextAtMs.get(itemIndex);
      model.latestAtMs = lastScheduledAtMs.get(itemIndex);
      model.lastAtMs = Math.min(model.lastAtMs, model.latestAtMs);
    }
  }

  finish(): void {
    for (const [itemIndex, model] of this.#timers) {
      assert.strictEqual(
        this.state.items.nextAtMs.get(itemIndex),
        model.nextAtMs,
        `next due time of timer ${itemIndex}`,
      );
    }
    for (const [id, run] of this.#runs) assert.strictEqual(run.isFinished, !this.state.runs.has(id));
  }

  #timer(record: LogRecord, itemIndex: number, atMs: number): void {
    switch (record[0]) {
      case Kind.TIMER_CREATED:
      case Kind.TIMER_RESTORED: {
        const definition = this.#definition(itemIndex);
        const [anchorMs, nextAtMs] = record[0] === Kind.TIMER_CREATED ? [record[3], record[4]] : [0, 0];
        const { running = new Set<number>(), latestAtMs: usedMs = 0 } = this.#timers.get(itemIndex) ?? {};
        // A re-created timer doesn't reuse its ID's latest due time, unless the clock has been set back since.
        const latestAtMs = usedMs <= atMs ? usedMs : 0;
        const model = { definition, anchorMs, nextAtMs, lastAtMs: 0, latestAtMs, ahead: undefined, running };
        this.#timers.set(itemIndex, model);
        if (nextAtMs !== 0 && isOneShot(definition)) this.#expectPendingRun(itemIndex, nextAtMs, false);
        break;
      }
      case Kind.TIMER_OPTIONS_INHERITED:
        this.#modelOf(itemIndex).definition = this.#definition(itemIndex);
        break;
      case Kind.TIMER_UPDATED: {
        const [, , , anchorMs, nextAtMs, , intent] = record;
        const model = this.#modelOf(itemIndex);
        const definition = this.#definition(itemIndex);
        const staysJob = isOneShot(model.definition) && isOneShot(definition);
        const keepsOccurrence =
          !isOneShot(model.definition) && definition.schedule.kind === "cron" && nextAtMs === model.nextAtMs;
        if (nextAtMs !== -1 && !staysJob && !keepsOccurrence) this.#checkNothingDropped(itemIndex, model, atMs);
        model.definition = definition;
        if (nextAtMs === -1) break;
        model.anchorMs = anchorMs;
        if (isOneShot(definition)) {
          const staysDue = Math.max(model.nextAtMs, nextAtMs) <= atMs;
          this.#expectPendingRun(itemIndex, nextAtMs, staysJob && (staysDue || intent === JobIntent.COALESCE));
        } else {
          model.nextAtMs = nextAtMs;
          this.#checkFixedDelay(itemIndex, model);
        }
        break;
      }
      case Kind.TIMER_PROMOTED:
        this.#expectPendingRun(itemIndex, atMs, this.#modelOf(itemIndex).nextAtMs <= atMs);
        break;
      case Kind.TIMER_CANCELLED: {
        const model = this.#modelOf(itemIndex);
        this.#checkNothingDropped(itemIndex, model, atMs);
        if (model.nextAtMs <= atMs) model.latestAtMs = Math.max(model.latestAtMs, model.nextAtMs);
        model.nextAtMs = 0;
        break;
      }
      case Kind.TIMER_CLOCK_CORRECTED: {
        // The clock was wrong. An earlier occurrence is next, and occurrences that ran early aren't repeated.
        const model = this.#modelOf(itemIndex);
        model.anchorMs = record[2];
        model.nextAtMs = record[3];
        model.lastAtMs = 0;
        model.latestAtMs = this.state.items.lastScheduledAtMs.get(itemIndex);
        model.ahead = this.state.items.aheadOf(itemIndex);
        break;
      }
      case Kind.RUN_MISSED:
      case Kind.RUN_SKIPPED_OVERLAP: {
        const [kind, , firstAtMs, lastAtMs, count, nextAtMs] = record;
        this.counts[kind === Kind.RUN_MISSED ? "missed" : "skipped"] += count;
        this.#consume(itemIndex, firstAtMs, lastAtMs, count, nextAtMs);
        break;
      }
      default:
    }
  }

  /**
   * A due occurrence needs an outcome before its schedule ends. A job's pending run is cancelled by the same record.
   */
  #checkNothingDropped(itemIndex: number, model: TimerModel, atMs: number): void {
    if (model.nextAtMs === 0) return;
    if (!isOneShot(model.definition)) assert.ok(model.nextAtMs > atMs, `occurrence ${model.nextAtMs} has no outcome`);
    else
      assert.strictEqual(outcomeOf(this.state.items.lastOutcome.get(itemIndex)), "CANCELLED", "the job's pending run");
  }

  /** Checks that a job has a pending run at `dueMs`, unless the one it had keeps its time. */
  #expectPendingRun(itemIndex: number, dueMs: number, keepsTime: boolean): void {
    const { items, runs } = this.state;
    const model = this.#modelOf(itemIndex);
    const nextAtMs = items.nextAtMs.get(itemIndex);
    const unusedMs = items.lastScheduledAtMs.get(itemIndex) + 1;
    const hasPendingRun = runs.ofItem(itemIndex).some((run) => run.state !== "running");
    if (keepsTime && model.nextAtMs !== 0)
      assert.strictEqual(nextAtMs, model.nextAtMs, "the pending run keeps its time");
    else if (nextAtMs === 0) assert.ok(hasPendingRun && model.nextAtMs === 0, "the job has a pending run");
    else assert.ok(nextAtMs === dueMs || (nextAtMs > dueMs && nextAtMs === unusedMs), "the job is due when requested");
    model.nextAtMs = nextAtMs;
    // The user chooses a job's due time, so it may precede earlier runs.
    model.lastAtMs = 0;
  }

  #run(record: LogRecord, run: Run): void {
    const model = this.#modelOf(run.itemIndex);
    switch (record[0]) {
      case Kind.RUN_DUE:
        this.#consume(run.itemIndex, record[2], record[2], 1, record[3]);
        this.#createRun(run, record[5] !== 0, model);
        break;
      case Kind.RUN_TRIGGERED:
        // Triggering a pending job starts its own run early.
        assert.strictEqual(run.isManual, !isOneShot(model.definition) || model.nextAtMs === 0, "one request, one run");
        if (!run.isManual) {
          Object.assign(model, { nextAtMs: run.scheduledAtMs, lastAtMs: 0 });
          this.#consume(run.itemIndex, run.scheduledAtMs, run.scheduledAtMs, 1, 0);
        }
        this.#createRun(run, record[2] !== 0, model);
        break;
      case Kind.RUN_REOPENED:
        this.#createRun(run, false, model);
        break;
      case Kind.RUN_STARTED:
      case Kind.RUN_CLAIMED:
        this.#attempt(run, model, record[0] === Kind.RUN_STARTED && record[3] === 1);
        break;
      case Kind.RUN_RELEASED:
        this.counts.released += 1;
        this.#undoAttempt(run, model);
        break;
      case Kind.RUN_SNOOZED:
        this.#undoAttempt(run, model);
        break;
      case Kind.RUN_RETRY_ADVANCED:
        break;
      default:
        this.#finishAttempt(record, run, model);
    }
  }

  #createRun(run: Run, isStarted: boolean, model: TimerModel): void {
    assert.ok(!this.#runs.has(run.id), "a run is created only once");
    this.#runs.set(run.id, { attempts: 0, maxAttempts: 1, token: 0, isCancelled: false, isFinished: false });
    if (isStarted) this.#attempt(run, model);
  }

  #attempt(run: Run, model: TimerModel, isPrefetched = false): void {
    const runModel = this.#runOf(run);
    assert.strictEqual(runModel.token, 0, "an attempt starts only after the previous one finishes");
    assert.ok(!runModel.isCancelled, "a cancelled run starts no attempts");
    assert.ok(!this.tokens.has(run.token), "tokens are unique");
    const { overlap, concurrency } = model.definition;
    if (overlap !== "allow") assert.strictEqual(model.running.size, 0, `overlap under ${overlap}`);
    else if (concurrency > 0)
      assert.ok(model.running.size < concurrency * (isPrefetched ? 2 : 1), "more runs than allowed");
    runModel.attempts += 1;
    assert.ok(runModel.attempts <= runModel.maxAttempts, "more attempts than allowed");
    runModel.token = run.token;
    this.tokens.add(run.token);
    model.running.add(run.id);
  }

  /** A released or snoozed attempt doesn't count. */
  #undoAttempt(run: Run, model: TimerModel): void {
    const runModel = this.#runOf(run);
    assert.notStrictEqual(runModel.token, 0, "only a running attempt can be released");
    runModel.attempts -= 1;
    runModel.token = 0;
    model.running.delete(run.id);
    if (runModel.isCancelled) this.#cancel(run);
  }

  /** A cancelled run finishes as soon as it has no running attempt. */
  #cancel(run: Run): void {
    const runModel = this.#runOf(run);
    runModel.isCancelled = true;
    if (runModel.token !== 0) return;
    assert.strictEqual(run.state, "finished", "a cancelled run isn't left pending");
    runModel.isFinished = true;
    this.counts.cancelled += 1;
    this.#checkFixedDelay(run.itemIndex, this.#modelOf(run.itemIndex));
  }

  #finishAttempt(record: LogRecord, run: Run, model: TimerModel): void {
    const runModel = this.#runOf(run);
    assert.ok(!runModel.isFinished, "a finished run does not change");
    model.running.delete(run.id);
    runModel.token = 0;
    runModel.isFinished = run.state === "finished";
    if (record[0] === Kind.RUN_LOST || record[0] === Kind.RUN_LEASE_EXPIRED) this.counts.lost += 1;
    if (record[0] === Kind.RUN_SUCCEEDED) this.counts.succeeded += 1;
    else if (record[0] === Kind.RUN_CANCELLED) this.counts.cancelled += 1;
    else if (runModel.isCancelled) this.#cancel(run);
    else if (runModel.isFinished) this.counts.dead += 1;
    if (run.state === "retrying") {
      runModel.maxAttempts = model.definition.retry.maxAttempts + run.interruptions;
      // An interrupted attempt is retried even if the timer's policy has changed since it started.
      if (record[8] === 1) runModel.maxAttempts = Math.max(runModel.maxAttempts, run.attempt + 1);
    }
    if (runModel.isFinished) this.#checkFixedDelay(run.itemIndex, model);
  }

  /** A fixed-delay timer gets its next due time when a run finishes, or from an update if no run is active. */
  #checkFixedDelay(itemIndex: number, model: TimerModel): void {
    const nextAtMs = this.state.items.nextAtMs.get(itemIndex);
    if (model.nextAtMs !== 0 || nextAtMs === 0) return;
    assert.ok(isFixedDelay(model.definition), "only a fixed-delay timer waits for its run to finish");
    assert.ok(nextAtMs > model.lastAtMs, "due times increase");
    model.nextAtMs = nextAtMs;
  }

  /** Checks that occurrences get their outcomes in order, with no gaps or duplicates. */
  #consume(itemIndex: number, firstAtMs: number, lastAtMs: number, count: number, nextAtMs: number): void {
    const model = this.#modelOf(itemIndex);
    assert.strictEqual(firstAtMs, model.nextAtMs, "outcomes are recorded in occurrence order");
    assert.ok(firstAtMs > model.lastAtMs, "due times increase");
    let atMs = firstAtMs;
    for (let n = 1; n < count; n++) atMs = expectedAfter(model, atMs);
    assert.strictEqual(atMs, lastAtMs, `the last of ${count} occurrences`);
    const expectedMs = expectedAfter(model, atMs);
    // A missed fixed-delay timer restarts at the time given in its record.
    if (expectedMs !== 0 || !isFixedDelay(model.definition))
      assert.strictEqual(nextAtMs, expectedMs, "the next occurrence");
    model.lastAtMs = lastAtMs;
    model.latestAtMs = Math.max(model.latestAtMs, lastAtMs);
    model.nextAtMs = nextAtMs;
    this.#checkFixedDelay(itemIndex, model);
  }

  #reboot(atMs: number): void {
    for (const [itemIndex, model] of this.#timers) {
      if (!isReboot(model.definition) || model.nextAtMs !== 0) continue;
      if (this.state.items.status.get(itemIndex) === Status.CANCELLED) continue;
      model.nextAtMs = this.state.items.nextAtMs.get(itemIndex);
      assert.strictEqual(model.nextAtMs, Math.max(atMs, model.latestAtMs + 1), "@reboot is due at startup");
    }
  }

  #definition(itemIndex: number): ItemDefinition {
    return this.state.definitions.get(this.state.items.definition.get(itemIndex));
  }

  #modelOf(itemIndex: number): TimerModel {
    const model = this.#timers.get(itemIndex);
    assert.ok(model !== undefined);
    return model;
  }

  #runOf(run: Run): RunModel {
    const model = this.#runs.get(run.id);
    assert.ok(model !== undefined);
    return model;
  }
}

/** Returns the next occurrence after `atMs`, skipping those consumed while the clock was ahead. */
function expectedAfter(model: TimerModel, atMs: number): number {
  const nextMs = enumerateNext(model, atMs);
  const { ahead } = model;
  return ahead !== undefined && nextMs >= ahead.fromMs && nextMs <= ahead.toMs
    ? enumerateNext(model, ahead.toMs)
    : nextMs;
}

/** Returns the next occurrence after `atMs`, counting from the anchor for intervals and second by second for cron. */
function enumerateNext({ definition, anchorMs }: TimerModel, atMs: number): number {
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

function isFixedDelay({ schedule, overlap }: ItemDefinition): boolean {
  return schedule.kind === "every" && overlap === "delay";
}
