/**
 * The part of `apply` for a clock that is earlier than the log.
 *
 * A deadline computed from such a clock ("in 30 days", "retry in an hour") is provisional: its distance from the clock is right, but its
 * date isn't. We track these deadlines and move them whenever the clock moves, so correcting the clock doesn't make them overdue. Deadlines
 * from before the clock was distrusted never move.
 */

import { type ClockDistrusted, type ClockTrusted, Kind, type LogRecord, nextAtMsOf } from "../model/record.ts";
import { clockToleranceMs, type Distrust } from "../state/clock-history.ts";
import { isReboot } from "../state/definition-table.ts";
import type { State } from "../state/state.ts";
import { instantMsMax } from "../time/instant.ts";
import type { Applied, Outcome } from "./applied.ts";

/** Applies either record. Both are idempotent, because `shiftMs` is a running total. */
export function applyClock(state: State, atMs: number, record: ClockDistrusted | ClockTrusted, applied: Applied): void {
  const [, shiftMs] = record;
  const { distrust, timers } = state;
  if (distrust !== undefined && shiftMs !== distrust.shiftMs) {
    shiftProvisional(state, atMs, distrust, shiftMs - distrust.shiftMs, applied);
  }
  if (record[0] === Kind.CLOCK_DISTRUSTED) {
    const { 2: untilMs } = record;
    state.distrust = { timers: new Set(), runs: new Set(), ...distrust, untilMs, shiftMs };
    return;
  }
  for (const slot of distrust?.timers ?? []) {
    if (!awaitsTrustedClock(state, slot)) continue;
    // `apply` can't evaluate cron expressions, so the scheduler computes the due time. See `hasStaleDueTime`.
    state.changes.touch(slot);
    timers.anchorMs.set(slot, atMs);
    applied.slots.push(slot);
  }
  state.distrust = undefined;
}

/** Whether this is a cron timer that was scheduled by the distrusted clock. It can't run until we know the time of day. */
export function awaitsTrustedClock(state: State, slot: number): boolean {
  return state.distrust?.timers.has(slot) === true && state.timers.has(slot) && isCalendar(state, slot);
}

/** Whether a cron timer's due time still dates from a distrusted clock. It's replaced, not run or counted as missed. */
export function hasStaleDueTime(state: State, slot: number): boolean {
  const nextAtMs = state.timers.nextAtMs.get(slot);
  return nextAtMs !== 0 && nextAtMs < state.timers.anchorMs.get(slot) && isCalendar(state, slot);
}

function isCalendar(state: State, slot: number): boolean {
  const definition = state.definitionOf(slot);
  return definition.schedule.kind === "cron" && !isReboot(definition);
}

/** Call after each record while the clock is distrusted. */
export function trackProvisional(
  state: State,
  distrust: Distrust,
  atMs: number,
  record: LogRecord,
  outcome: Outcome,
): void {
  if (outcome.kind === "run") {
    if (outcome.state === "retrying") distrust.runs.add(outcome.id);
    else distrust.runs.delete(outcome.id);
  }
  const isScheduled =
    record[0] === Kind.TIMER_CREATED || (record[0] === Kind.TIMER_UPDATED && nextAtMsOf(record) !== -1);
  if (outcome.kind !== "timer" || !isScheduled) return;
  const { slot } = outcome;
  const { anchorMs, lastScheduledAtMs } = state.timers;
  // An imported timer brings its own anchor, and a recurring timer continues after its last occurrence, so neither depends on this clock.
  const lastMs = state.definitionOf(slot).schedule.kind === "after" ? 0 : lastScheduledAtMs.get(slot);
  if (Math.max(anchorMs.get(slot), lastMs) <= atMs + clockToleranceMs) distrust.timers.add(slot);
  else distrust.timers.delete(slot);
}

function shiftProvisional(state: State, atMs: number, distrust: Distrust, byMs: number, applied: Applied): void {
  const { timers } = state;
  const shifted = (ms: number): number => Math.min(instantMsMax, Math.max(1, ms + byMs));
  for (const slot of distrust.timers) {
    const kind = timers.has(slot) ? state.definitionOf(slot).schedule.kind : undefined;
    const hasDueTime = timers.nextAtMs.get(slot) !== 0;
    if (kind !== "every" && !(kind === "after" && hasDueTime)) continue;
    state.changes.touch(slot);
    timers.anchorMs.set(slot, shifted(timers.anchorMs.get(slot)));
    if (hasDueTime) timers.nextAtMs.set(slot, shifted(timers.nextAtMs.get(slot)));
    // The `expect` deadline starts over from the new due time.
    timers.expectedMs.set(slot, 0);
    // After a step back, past occurrences must still come before the next one.
    const latestMs = hasDueTime ? Math.min(atMs, timers.nextAtMs.get(slot) - 1) : atMs;
    for (const column of [timers.lastScheduledAtMs, timers.lastDueAtMs, timers.busyUntilMs]) {
      column.set(slot, Math.min(latestMs, column.get(slot)));
    }
    applied.slots.push(slot);
  }
  for (const run of state.runs.values()) {
    if (!distrust.runs.has(run.id)) continue;
    state.changes.touch(run.slot, run);
    run.retryAtMs = shifted(run.retryAtMs);
    applied.runs.push(run);
  }
}
