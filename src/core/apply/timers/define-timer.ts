/** Writes a timer's definition and payload, for `apply`. */

import type { TimerDefinition } from "../../model/timers/timer-definition.ts";
import { hasOldRule } from "../../older-formats/rules.ts";
import type { State } from "../../state/state.ts";
import type { EncodedValue } from "../../values/encoded-value.ts";

/** The `declaredTime` of a recurring timer that a worker declared. No job has this one. */
export const inCode = Number.MAX_SAFE_INTEGER;

/** A job can't be `inCode`, or it would count as declared, and never expire. */
export function setDeclaredTime(state: State, timerIndex: number, time: number): void {
  const isStale = time === inCode && state.isJob(timerIndex) && !hasOldRule(state, "noTimersInCode");
  state.timers.declaredTime.set(timerIndex, isStale ? 0 : time);
}

export function setDefinition(state: State, timerIndex: number, definition: TimerDefinition): void {
  const { timers, definitions } = state;
  const before = timers.definition.get(timerIndex);
  if (before !== 0) pinLimits(state, timerIndex, definition);

  // Retain before releasing: both may be the same definition, with this timer as its last user.
  timers.definition.set(timerIndex, definitions.retain(definition));
  if (before !== 0) definitions.release(before);
  timers.revision.set(timerIndex, state.recordCount);
  if (timers.declaredTime.get(timerIndex) === inCode) setDeclaredTime(state, timerIndex, inCode);
  if (state.evictable.has(timerIndex)) state.evictable.recount(timerIndex);
  if (definition.expectMs === undefined) timers.expectedMs.set(timerIndex, 0);
}

/**
 * Stores the timer's limits on its running attempts if they're about to change, so that the next leader enforces the
 * same ones.
 */
function pinLimits(state: State, timerIndex: number, next: TimerDefinition): void {
  const { timeoutMs, graceMs } = state.definitionOf(timerIndex);
  if (timeoutMs === next.timeoutMs && graceMs === next.graceMs) return;

  for (const run of state.runs.ofTimer(timerIndex)) {
    if (run.state !== "running") continue;
    state.changes.touch(timerIndex, run);
    run.metadata = { limits: { timeoutMs, graceMs }, ...run.metadata };
  }
}

/** Replaces the timer's payload with a record's. */
export function setPayload(state: State, timerIndex: number, payload: EncodedValue | null): void {
  const { payloads, revision } = state.timers;
  const hadLarge = payloads.hasLarge(timerIndex);
  payloads.set(timerIndex, payload);
  revision.set(timerIndex, state.recordCount);
  state.evictable.recount(timerIndex);
  if (hadLarge || payloads.hasLarge(timerIndex)) state.changes.touchLargePayload(timerIndex);
}
