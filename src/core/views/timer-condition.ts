/** What the conditions of timers mean to a reader. `engine/timer-condition.ts` decides which one a timer is in. */

import type { TimerCondition } from "./views.ts";

const attentionConditions: readonly TimerCondition[] = ["dead", "missed", "retrying", "orphaned", "undeclared"];

/** Every condition, with those that need attention first. */
export const timerConditions: readonly TimerCondition[] = [
  ...attentionConditions,
  ...(["running", "waiting", "paused", "blocked", "scheduled", "completed", "dismissed", "cancelled"] as const),
];

/** How many timers are in each condition. Those with none are left out. */
export type ConditionCounts = Partial<Record<TimerCondition, number>>;

/** Whether a timer in this condition counts as unhealthy. */
export function needsAttention(condition: TimerCondition): boolean {
  return attentionConditions.includes(condition);
}

export function hasUnhealthy(counts: ConditionCounts): boolean {
  return attentionConditions.some((condition) => (counts[condition] ?? 0) > 0);
}

export function addCondition(counts: ConditionCounts, condition: TimerCondition): void {
  counts[condition] = (counts[condition] ?? 0) + 1;
}
