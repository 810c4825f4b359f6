/** How each of a timer's conditions looks, on every screen. */

import { type ConditionCounts, timerConditions } from "../src/core/views/timer-condition.ts";
import type { TimerCondition } from "../src/core/views/views.ts";
import { formatCount } from "../src/text/format.ts";
import type { IconName } from "./components.tsx";

export const conditionLabels: Readonly<Record<TimerCondition, string>> = {
  dead: "dead",
  missed: "missed",
  retrying: "retrying",
  orphaned: "waiting for a process",
  undeclared: "no longer in the code",
  running: "running",
  waiting: "waiting",
  paused: "paused",
  blocked: "blocked",
  scheduled: "scheduled",
  completed: "ended",
  dismissed: "dismissed",
  cancelled: "cancelled",
};

export const conditionIcons: Readonly<Partial<Record<TimerCondition, IconName>>> = {
  dead: "failed",
  missed: "missed",
  retrying: "retrying",
  orphaned: "waiting",
  undeclared: "warning",
  running: "running",
  waiting: "waiting",
  paused: "paused",
  completed: "passed",
  dismissed: "dismissed",
  cancelled: "cancelled",
};

/** Returns the conditions that some timers are in, most urgent first. Being `scheduled` goes without saying. */
export function notableConditions(counts: ConditionCounts): TimerCondition[] {
  return timerConditions.filter((condition) => condition !== "scheduled" && (counts[condition] ?? 0) > 0);
}

/** Like `notableConditions`, for counts that may be out of date, which can't say what's running. */
export function knownConditions(counts: ConditionCounts, isLive: boolean): TimerCondition[] {
  return notableConditions(counts).filter((condition) => isLive || condition !== "running");
}

/** Returns text like `5 dead, 30 no longer in the code`, or an empty string. */
export function describeConditions(counts: ConditionCounts, conditions = notableConditions(counts)): string {
  return conditions
    .map((condition) => `${formatCount(counts[condition] ?? 0)} ${conditionLabels[condition]}`)
    .join(", ");
}
