/**
 * Works out when a batch of missed occurrences was due. Its history row only has the first, the last, and how many there
 * were, so the rest come from the timer's schedule.
 */

import type { Mark } from "../../contract/results/dashboard-views.ts";
import type { FinishedRun } from "../../core/model/runs/history.ts";
import { occurrencesUntil } from "../../core/plan/misfire.ts";
import { countOccurrences, nextOccurrence, type Recurrence } from "../../core/plan/recurrence.ts";
import type { Engine } from "../../engine/engine.ts";
import { ignoreErrors } from "../../primitives/errors.ts";
import { floorToMultiple } from "../shared/aggregates.ts";

export interface StepRange {
  readonly stepMs: number;
  readonly sinceMs: number;
  /** Exclusive. */
  readonly untilMs: number;
}

type MissedInStep = Pick<Mark, "fromMs" | "toMs" | "count" | "isEstimated">;

/**
 * Returns the first due time, the last, and the count for each step that has any. If the schedule has changed or gone
 * since, they're taken to be evenly spaced.
 */
export function missedByStep(
  engine: Engine,
  row: FinishedRun,
  { stepMs, sinceMs, untilMs }: StepRange,
): MissedInStep[] {
  const { scheduledAtMs: firstMs, lastScheduledAtMs: lastMs, count } = row;
  if (count === 1) return [{ fromMs: firstMs, toMs: lastMs, count }];

  const recurrence = findRecurrence(engine, row);
  if (recurrence === undefined) return spreadEvenly(row, { stepMs, sinceMs, untilMs });

  const steps: MissedInStep[] = [];
  let fromMs = firstMs >= sinceMs ? firstMs : nextOccurrence(recurrence, sinceMs - 1);
  while (fromMs !== undefined && fromMs <= lastMs && fromMs < untilMs) {
    const endMs = Math.min(lastMs, floorToMultiple(fromMs, stepMs) + stepMs - 1);
    const nextMs = nextOccurrence(recurrence, fromMs);
    const due = nextMs === undefined || nextMs > endMs ? undefined : occurrencesUntil(recurrence, fromMs, endMs);
    steps.push({ fromMs, toMs: due?.lastAtMs ?? fromMs, count: due?.count ?? 1 });
    fromMs = due === undefined ? nextMs : nextOccurrence(recurrence, endMs);
  }
  return steps;
}

function spreadEvenly(row: FinishedRun, { stepMs, sinceMs, untilMs }: StepRange): MissedInStep[] {
  const { scheduledAtMs: firstMs, lastScheduledAtMs: lastMs, count } = row;
  const gapMs = Math.max(1, lastMs - firstMs) / (count - 1);
  const countBefore = (atMs: number): number => Math.min(count, Math.max(0, Math.ceil((atMs - firstMs) / gapMs)));
  const dueMsOf = (index: number): number => Math.floor(firstMs + index * gapMs);

  const steps: MissedInStep[] = [];
  for (let from = countBefore(sinceMs); from < countBefore(untilMs);) {
    const until = Math.max(from + 1, countBefore(floorToMultiple(dueMsOf(from), stepMs) + stepMs));
    steps.push({ fromMs: dueMsOf(from), toMs: dueMsOf(until - 1), count: until - from, isEstimated: true });
    from = until;
  }
  return steps;
}

/** Returns the timer's recurrence, if it's still the one that produced the row. */
function findRecurrence({ state, recurrences }: Engine, row: FinishedRun): Recurrence | undefined {
  const { timerId, scheduledAtMs: firstMs, lastScheduledAtMs: lastMs, count } = row;
  const itemIndex = state.items.indexOf(timerId);
  // This machine may not know the time zone.
  const recurrence = itemIndex === undefined ? undefined : ignoreErrors(() => recurrences.of(state, itemIndex));
  if (recurrence === undefined || nextOccurrence(recurrence, lastMs - 1) !== lastMs) return undefined;
  return countOccurrences(recurrence, firstMs, lastMs) === count ? recurrence : undefined;
}
