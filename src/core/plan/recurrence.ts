/**
 * When a timer is due, as arithmetic over its definition. `dueAtMs` adds the jitter.
 *
 * `every` has a fixed rate from its anchor. With overlap `delay` it counts from the end of each run, which is not known
 * here, so it has no next occurrence.
 */

import { stableHash } from "../../primitives/hash.ts";
import type { TimerDefinition } from "../model/definition.ts";
import type { Span } from "../state/clock-history.ts";
import type { State } from "../state/state.ts";
import type { Cron } from "../time/cron.ts";

/** The schedule of a timer, ready to compute due times. `cron` is there if the schedule is a cron expression. */
export interface Recurrence {
  readonly definition: TimerDefinition;
  readonly anchorMs: number;
  readonly cron: Cron | undefined;
  /** Occurrences that had their turn while the wall clock was ahead; they are passed over. */
  readonly ahead?: Span | undefined;
}

/** Whether each due time counts from the finish of the run before it. */
export function isFixedDelay(definition: TimerDefinition): boolean {
  return definition.schedule.kind === "every" && definition.overlap === "delay";
}

/** Whether both definitions give the same due times, counted from the same instant. */
export function isSameRule(one: TimerDefinition, other: TimerDefinition): boolean {
  const isSameSchedule = JSON.stringify(one.schedule) === JSON.stringify(other.schedule);
  return isSameSchedule && isFixedDelay(one) === isFixedDelay(other);
}

/** The first occurrence strictly after `afterMs`, or undefined when the rule knows none. */
export function nextOccurrence(recurrence: Recurrence, afterMs: number): number | undefined {
  const { ahead } = recurrence;
  const atMs = nextByRule(recurrence, afterMs);
  if (ahead === undefined || atMs === undefined || atMs < ahead.fromMs || atMs > ahead.toMs) return atMs;
  return nextByRule(recurrence, ahead.toMs);
}

function nextByRule(recurrence: Recurrence, afterMs: number): number | undefined {
  const { schedule } = recurrence.definition;
  if (recurrence.cron !== undefined) return recurrence.cron.next(afterMs);
  if (schedule.kind !== "every" || isFixedDelay(recurrence.definition)) return undefined;
  const periods = periodsUntil(recurrence.anchorMs, schedule.everyMs, afterMs);
  return recurrence.anchorMs + (periods + 1) * schedule.everyMs;
}

/** The last occurrence strictly before `beforeMs`. There must be one at or after `firstMs`. */
export function previousOccurrence(recurrence: Recurrence, beforeMs: number, firstMs: number): number {
  const { ahead } = recurrence;
  const atMs = previousByRule(recurrence, beforeMs, firstMs);
  if (ahead === undefined || atMs < ahead.fromMs || atMs > ahead.toMs) return atMs;
  return previousByRule(recurrence, ahead.fromMs, firstMs);
}

function previousByRule(recurrence: Recurrence, beforeMs: number, firstMs: number): number {
  const { schedule } = recurrence.definition;
  if (recurrence.cron !== undefined) return Math.max(firstMs, recurrence.cron.prev(beforeMs) ?? firstMs);
  if (schedule.kind !== "every" || isFixedDelay(recurrence.definition)) return firstMs;
  const periods = Math.ceil((beforeMs - recurrence.anchorMs) / schedule.everyMs) - 1;
  // The anchor itself is not due.
  return periods < 1 ? firstMs : Math.max(firstMs, recurrence.anchorMs + periods * schedule.everyMs);
}

/** Counts occurrences from `firstMs` to `lastMs`, both of which are occurrences. The first may be off the rhythm of an interval. */
export function countOccurrences(recurrence: Recurrence, firstMs: number, lastMs: number): number {
  const { ahead } = recurrence;
  const count = countByRule(recurrence, firstMs, lastMs);
  if (ahead === undefined || lastMs <= ahead.toMs) return count;
  const passedMs = nextByRule(recurrence, Math.max(firstMs, ahead.fromMs - 1)) ?? lastMs;
  if (passedMs > ahead.toMs) return count;
  return count - countByRule(recurrence, passedMs, previousByRule(recurrence, ahead.toMs + 1, passedMs));
}

function countByRule(recurrence: Recurrence, firstMs: number, lastMs: number): number {
  const { schedule } = recurrence.definition;
  if (recurrence.cron !== undefined) return recurrence.cron.count(firstMs, lastMs) + 1;
  if (schedule.kind !== "every" || isFixedDelay(recurrence.definition)) return 1;
  const { anchorMs } = recurrence;
  return periodsUntil(anchorMs, schedule.everyMs, lastMs) - periodsUntil(anchorMs, schedule.everyMs, firstMs) + 1;
}

/**
 * The delay of an occurrence, from 0 to `jitterMs`. `stable` depends on the timer only, so that its pace stays even;
 * `random` also on the occurrence.
 */
export function jitterMs(definition: TimerDefinition, id: string, scheduledAtMs: number): number {
  if (definition.jitterMs === 0) return 0;
  const text = definition.jitterMode === "stable" ? id : `${id}@${scheduledAtMs}`;
  return stableHash(text) % (definition.jitterMs + 1);
}

/** Whole periods from the anchor to `atMs`, which is how often an interval was due; 0 before its first period. */
function periodsUntil(anchorMs: number, everyMs: number, atMs: number): number {
  return Math.max(0, Math.floor((atMs - anchorMs) / everyMs));
}

/** The jitter of an occurrence of the timer in `slot`. Most timers have none; then their id, a new string each time, is not created. */
export function jitterOf(state: State, slot: number, scheduledAtMs: number): number {
  const definition = state.definitionOf(slot);
  return definition.jitterMs === 0 ? 0 : jitterMs(definition, state.timers.idOf(slot) as string, scheduledAtMs);
}

/** Whether exactly one occurrence of the timer is ever due. */
export function isOneShot(definition: TimerDefinition): boolean {
  return definition.schedule.kind === "at" || definition.schedule.kind === "after";
}
