/**
 * The time axis of a job's waterfall. On a linear one, a month's sleep would leave every step invisible, so long stretches in
 * which no step ran are shortened, and marked as breaks. Everything else stays in proportion.
 */

import type { JobStep, StepTry } from "../results/job-steps.ts";

export interface Span {
  readonly fromMs: number;
  readonly toMs: number;
}

export interface StepScale extends Span {
  /** The stretches that were shortened, in order. */
  readonly breaks: readonly Span[];
  /** Returns where a time is on the axis, from 0 to 1. */
  positionOf(atMs: number): number;
}

/** Anything shorter is the usual pause between steps. */
const minBreakMs = 1_000;
/** How wide one break can be, and all of them together, as a share of the time that's drawn in proportion. */
const maxBreakShare = 0.2;
const maxTotalShare = 0.6;

/** Returns a step's tries, oldest first. */
export function triesOf(step: JobStep): readonly StepTry[] {
  return [...(step.earlierTries ?? []), step];
}

export function spanOf({ startedAtMs, durationMs = 0 }: StepTry): Span {
  return { fromMs: startedAtMs, toMs: startedAtMs + durationMs };
}

/** Returns when any step was running, in order. Steps that ran side by side share a span. */
export function workingSpansOf(steps: readonly JobStep[]): Span[] {
  const tries = steps.filter(({ kind }) => kind === "step").flatMap(triesOf);
  const merged: Span[] = [];
  for (const span of tries.map(spanOf).sort((a, b) => a.fromMs - b.fromMs)) {
    const last = merged.at(-1);
    if (last === undefined || span.fromMs > last.toMs) merged.push(span);
    else merged[merged.length - 1] = { fromMs: last.fromMs, toMs: Math.max(last.toMs, span.toMs) };
  }
  return merged;
}

/** Returns the axis for at least one step. */
export function createStepScale(steps: readonly JobStep[], { isLinear = false } = {}): StepScale {
  const spans = steps.flatMap(triesOf).map(spanOf);
  const fromMs = spans.reduce((first, span) => Math.min(first, span.fromMs), Number.POSITIVE_INFINITY);
  const toMs = spans.reduce((last, span) => Math.max(last, span.toMs), fromMs);

  const working = isLinear ? [] : workingSpansOf(steps);
  const gaps = working.length === 0 ? [] : gapsBetween(spans, working);
  const baseMs = Math.max(1, toMs - fromMs - sumOf(gaps));
  const widthOf = (count: number): number => baseMs * Math.min(maxBreakShare, maxTotalShare / count);

  // A gap that would barely shrink is more honest as it is.
  const longest = gaps.toSorted((a, b) => lengthOf(b) - lengthOf(a));
  const count = longest.findLastIndex((gap, index) => lengthOf(gap) > 3 * widthOf(index + 1)) + 1;
  const breaks = longest.slice(0, count).sort((a, b) => a.fromMs - b.fromMs);
  const breakMs = widthOf(count);

  let removedMs = 0;
  const placed = breaks.map((gap) => {
    const offsetMs = gap.fromMs - fromMs - removedMs;
    removedMs += lengthOf(gap) - breakMs;
    return { ...gap, offsetMs };
  });
  const drawnMs = Math.max(1, toMs - fromMs - removedMs);

  const positionOf = (atMs: number): number => {
    const gap = placed.findLast((each) => each.fromMs <= atMs);
    if (gap === undefined) return (atMs - fromMs) / drawnMs;

    const withinMs = breakMs * Math.min(1, (atMs - gap.fromMs) / lengthOf(gap));
    return (gap.offsetMs + withinMs + Math.max(0, atMs - gap.toMs)) / drawnMs;
  };
  return { fromMs, toMs, breaks, positionOf };
}

export function lengthOf({ fromMs, toMs }: Span): number {
  return toMs - fromMs;
}

export function sumOf(spans: readonly Span[]): number {
  return spans.reduce((sum, span) => sum + lengthOf(span), 0);
}

/** Returns the long stretches in which no step ran. Each wait gets its own, so that a longer one beside it can't hide it. */
function gapsBetween(spans: readonly Span[], working: readonly Span[]): Span[] {
  const edges = [...new Set(spans.flatMap(({ fromMs, toMs }) => [fromMs, toMs]))].sort((a, b) => a - b);
  let next = 0;
  return edges.flatMap((fromMs, index) => {
    while ((working[next]?.toMs ?? Number.POSITIVE_INFINITY) <= fromMs) next += 1;
    const isWorking = (working[next]?.fromMs ?? Number.POSITIVE_INFINITY) <= fromMs;
    const gap = { fromMs, toMs: edges[index + 1] ?? fromMs };
    return isWorking || lengthOf(gap) < minBreakMs ? [] : [gap];
  });
}
