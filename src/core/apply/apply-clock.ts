/**
 * The part of `apply` for a clock that is earlier than the log.
 *
 * A deadline computed from such a clock ("in 30 days", "retry in an hour") is provisional: its distance from the clock is right, but its
 * date isn't. We track these deadlines and move them whenever the clock moves, so correcting the clock doesn't make them overdue. Deadlines
 * from before the clock was distrusted never move.
 */

import { type ClockDistrusted, type ClockTrusted, Kind, type LogRecord, nextAtMsOf } from "../model/record.ts";
import { clockToleranceMs, type UntrustedClock } from "../state/clock-history.ts";
import { isReboot } from "../state/definition-table.ts";
import type { State } from "../state/state.ts";
import { maxInstantMs } from "../time/instant.ts";
import type { Applied, Outcome } from "./applied.ts";

/** Applies either record. Both are idempotent, because `shiftMs` is a running total. */
export function applyClock(state: State, atMs: number, record: ClockDistrusted | ClockTrusted, applied: Applied): void {
  const [, shiftMs] = record;
  const { untrustedClock, timers } = state;
  if (untrustedClock !== undefined && shiftMs !== untrustedClock.shiftMs) {
    shiftProvisional(state, atMs, untrustedClock, shiftMs - untrustedClock.shiftMs, applied);
  }
  if (record[0] === Kind.CLOCK_DISTRUSTED) {
    const { 2: untilMs } = record;
    state.untrustedClock = { timers: new Set(), runs: new Set(), ...untrustedClock, untilMs, shiftMs };
    return;
  }
  for (const timerIndex of untrustedClock?.timers ?? []) {
    if (!awaitsTrustedClock(state, timerIndex)) continue;
    // `apply` can't evaluate cron expressions, so the scheduler computes the due time. See `hasStaleDueTime`.
    state.changes.touch(timerIndex);
    timers.anchorMs.set(timerIndex, atMs);
    applied.timerIndexes.push(timerIndex);
  }
  state.untrustedClock = undefined;
}

/** Whether this is a cron timer that was scheduled by the distrusted clock. It can't run until we know the time of day. */
export function awaitsTrustedClock(state: State, timerIndex: number): boolean {
  return (
    state.untrustedClock?.timers.has(timerIndex) === true &&
    state.timers.has(timerIndex) &&
    isCronSchedule(state, timerIndex)
  );
}

/** Whether a cron timer's due time still dates from a distrusted clock. It's replaced, not run or counted as missed. */
export function hasStaleDueTime(state: State, timerIndex: number): boolean {
  const nextAtMs = state.timers.nextAtMs.get(timerIndex);
  return nextAtMs !== 0 && nextAtMs < state.timers.anchorMs.get(timerIndex) && isCronSchedule(state, timerIndex);
}

function isCronSchedule(state: State, timerIndex: number): boolean {
  const definition = state.definitionOf(timerIndex);
  return definition.schedule.kind === "cron" && !isReboot(definition);
}

/** Call after each record while the clock is distrusted. */
export function trackProvisional(
  state: State,
  untrustedClock: UntrustedClock,
  atMs: number,
  record: LogRecord,
  outcome: Outcome,
): void {
  if (outcome.kind === "run") {
    if (outcome.state === "retrying") untrustedClock.runs.add(outcome.id);
    else untrustedClock.runs.delete(outcome.id);
  }
  const isScheduled =
    record[0] === Kind.TIMER_CREATED || (record[0] === Kind.TIMER_UPDATED && nextAtMsOf(record) !== -1);
  // A job may have kept its earlier due time.
  if (outcome.kind !== "timer" || !isScheduled || state.timers.rank.get(outcome.timerIndex) !== state.recordCount)
    return;
  const { timerIndex } = outcome;
  const { anchorMs, lastScheduledAtMs } = state.timers;
  // An imported timer brings its own anchor, and a recurring timer continues after its last occurrence, so neither depends on this clock.
  // Nor does an interval that counts from `starts`.
  const { schedule, startsMs = 0 } = state.definitionOf(timerIndex);
  const lastMs = schedule.kind === "after" ? 0 : lastScheduledAtMs.get(timerIndex);
  const fromMs = Math.max(anchorMs.get(timerIndex), lastMs, schedule.kind === "every" ? startsMs : 0);
  if (fromMs <= atMs + clockToleranceMs) untrustedClock.timers.add(timerIndex);
  else untrustedClock.timers.delete(timerIndex);
}

function shiftProvisional(
  state: State,
  atMs: number,
  untrustedClock: UntrustedClock,
  deltaMs: number,
  applied: Applied,
): void {
  const { timers } = state;
  const shifted = (ms: number): number => Math.min(maxInstantMs, Math.max(1, ms + deltaMs));
  for (const timerIndex of untrustedClock.timers) {
    const kind = timers.has(timerIndex) ? state.definitionOf(timerIndex).schedule.kind : undefined;
    const hasDueTime = timers.nextAtMs.get(timerIndex) !== 0;
    if (kind !== "every" && !(kind === "after" && hasDueTime)) continue;
    state.changes.touch(timerIndex);
    timers.anchorMs.set(timerIndex, shifted(timers.anchorMs.get(timerIndex)));
    if (hasDueTime) timers.nextAtMs.set(timerIndex, shifted(timers.nextAtMs.get(timerIndex)));
    // The `expect` deadline starts over from the new due time.
    timers.expectedMs.set(timerIndex, 0);
    // After a step back, past occurrences must still come before the next one.
    const latestMs = hasDueTime ? Math.min(atMs, timers.nextAtMs.get(timerIndex) - 1) : atMs;
    for (const column of [timers.lastScheduledAtMs, timers.lastDueAtMs, timers.busyUntilMs]) {
      column.set(timerIndex, Math.min(latestMs, column.get(timerIndex)));
    }
    applied.timerIndexes.push(timerIndex);
  }
  for (const run of state.runs.values()) {
    if (!untrustedClock.runs.has(run.id)) continue;
    state.changes.touch(run.timerIndex, run);
    run.retryAtMs = shifted(run.retryAtMs);
    applied.runs.push(run);
  }
}
