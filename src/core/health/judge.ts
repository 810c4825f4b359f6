/**
 * The one rule about a task's or timer's jobs, which docs/operations/health.md gives in five lines.
 *
 * It only looks at symptoms: jobs that are late, dead, or missed. A cause, such as a missing handler, explains an issue
 * but never raises or excuses one, because every excuse is a place for an outage to hide. There are two exceptions.
 * A missing handler or a deadlock caps a long allowance, and a job behind a wait is only a warning, since the one ahead
 * is judged too.
 */

import type { ItemDefinition } from "../model/items/item-definition.ts";
import type { Slot } from "./tally.ts";
import { thresholds } from "./thresholds.ts";

export interface Symptoms {
  /** The tally, with the unfinished jobs added. */
  readonly slots: readonly Slot[];
  /** At most this many of the tally's lost jobs haven't been retried, dismissed, or removed. */
  readonly unresolvedCount: number;
  /** Set if waiting jobs are late: when the oldest came due, and how long it was allowed to wait. */
  readonly waiting?: { readonly sinceMs: number; readonly limitMs: number } | undefined;
}

/** `badCount` of the last `sampleCount` jobs are late, dead, or missed. */
export interface Sample {
  readonly badCount: number;
  readonly sampleCount: number;
}

export type Outage = { readonly sinceMs: number } & (
  | ({ readonly kind: "failing" } & Sample)
  | { readonly kind: "stuck" }
);

/** The jobs that started in one slot. */
interface Cohort extends Sample {
  readonly fromMs: number;
  readonly isUndecided: boolean;
}

/**
 * Returns how long a job may wait, and how long it may then take to succeed, including its retries and snoozes.
 * `isRunning` says whether the job, or one that it may be waiting behind, is in an attempt that `timeout` covers.
 */
export function allowanceMsOf(
  { expectMs, timeoutMs }: Pick<ItemDefinition, "expectMs" | "timeoutMs">,
  { usualMs, isUnderWay }: { readonly usualMs: number | undefined; readonly isUnderWay: boolean },
  isRunning: boolean,
): number {
  const { minMs, usualFactor, firstMs } = thresholds.allowance;
  const isUnknown = isUnderWay && timeoutMs === 0 && usualMs === undefined;
  return expectMs ?? Math.max(minMs, usualFactor * (usualMs ?? 0), isRunning ? timeoutMs : 0, isUnknown ? firstMs : 0);
}

/** Returns what makes the symptoms critical, if anything does. */
export function findOutage({ slots, unresolvedCount, waiting }: Symptoms, nowMs: number): Outage | undefined {
  const cohorts = cohortsOf(slots, unresolvedCount);
  // A job that still has time counts as good. The newest always do, so also look at the jobs before each of them.
  for (const start of cohorts.keys()) {
    const failing = start === 0 || cohorts[start - 1]?.isUndecided ? findFailing(cohorts.slice(start)) : undefined;
    if (failing !== undefined) return failing;
  }
  if (waiting === undefined) return undefined;

  // The backlog may have been draining well for hours, so the outage doesn't date from its oldest job.
  const spanMs = Math.max(waiting.limitMs, thresholds.trendMs);
  const sinceMs = Math.max(waiting.sinceMs, slots.findLast(({ done }) => done > 0)?.fromMs ?? 0);
  return isLosingGround(slots, nowMs, spanMs) ? { kind: "stuck", sinceMs } : undefined;
}

/**
 * Orders jobs by when they started, newest first, so that a batch's bad jobs are weighed against its good ones even
 * though they finish last.
 */
function cohortsOf(slots: readonly Slot[], unresolvedCount: number): Cohort[] {
  const cohorts: Cohort[] = [];
  let remaining = unresolvedCount;
  for (const { fromMs, succeeded, lost, open, late } of slots.toReversed()) {
    const unresolved = Math.min(lost, remaining);
    remaining -= unresolved;

    const badCount = unresolved + late;
    const sampleCount = badCount + succeeded + open;
    if (sampleCount > 0) cohorts.push({ fromMs, badCount, sampleCount, isUndecided: open > 0 });
  }
  return cohorts;
}

function findFailing(cohorts: readonly Cohort[]): Outage | undefined {
  const { allOf, halfOf } = thresholds.sample;
  const few = sampleOf(cohorts, allOf);
  const many = sampleOf(cohorts, halfOf);
  const areAllBad = few.badCount > 0 && few.badCount === few.sampleCount;
  const isHalfBad = many.sampleCount >= halfOf && many.badCount >= many.sampleCount / 2;
  if (!areAllBad && !isHalfBad) return undefined;

  let first = cohorts.findIndex(({ badCount }) => badCount > 0);
  while (cohorts[first + 1]?.badCount) first += 1;
  return { kind: "failing", sinceMs: (cohorts[first] as Cohort).fromMs, ...(areAllBad ? few : many) };
}

function sampleOf(cohorts: readonly Cohort[], size: number): Sample {
  const { minMs, maxMs } = thresholds.sample;
  const sample = { badCount: 0, sampleCount: 0 };
  for (const { fromMs, badCount, sampleCount } of cohorts) {
    const ageMs = (cohorts[0] as Cohort).fromMs - fromMs;
    if (ageMs >= maxMs || (ageMs >= minMs && sample.sampleCount >= size)) break;

    sample.badCount += badCount;
    sample.sampleCount += sampleCount;
  }
  return sample;
}

/**
 * Whether jobs came due at least twice as fast as they succeeded, or none succeeded. Both halves of the span must agree,
 * so that one burst isn't enough.
 */
function isLosingGround(slots: readonly Slot[], nowMs: number, spanMs: number): boolean {
  return [nowMs - spanMs / 2, nowMs].every((endMs) => {
    const half = slots.filter(({ fromMs }) => fromMs > endMs - spanMs / 2 && fromMs <= endMs);
    return half.reduce((surplus, { due, done }) => surplus + due - 2 * done, 0) >= 0;
  });
}
