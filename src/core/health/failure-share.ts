/** Measures how much of a task's recent work is failing. */

import { thresholds } from "./thresholds.ts";

/** How one job has fared. */
export interface JobResult {
  readonly atMs: number;
  /** When it first failed, or undefined if it has succeeded. */
  readonly failingSinceMs: number | undefined;
}

/** `rate` is `failedCount` out of `sampleCount`, and `sinceMs` is the time of the first of those failures. */
export interface FailureShare {
  readonly rate: number;
  readonly failedCount: number;
  readonly sampleCount: number;
  readonly sinceMs: number;
}

/**
 * Returns the share of failures in `results`, which are sorted newest first. The window ends with the newest job rather
 * than now, so that a batch's few bad jobs are always weighed against its good ones, however long they keep retrying.
 */
export function failureShareOf(results: readonly JobResult[], nowMs: number, windowMs: number): FailureShare {
  const { minSample, maxSample, maxWindowMs } = thresholds;
  const fromMs = (results[0]?.failingSinceMs ?? results[0]?.atMs ?? nowMs) - windowMs;
  const inWindow = results
    .slice(0, maxSample)
    .filter(({ atMs }, position) => nowMs - atMs <= maxWindowMs && (position < minSample || atMs >= fromMs));

  const sample = sinceRecovery(inWindow.reverse(), nowMs);
  const failures = sample.filter(({ failingSinceMs }) => failingSinceMs !== undefined);
  return {
    rate: failures.length / (sample.length || 1),
    failedCount: failures.length,
    sampleCount: sample.length,
    sinceMs: failures[0]?.atMs ?? nowMs,
  };
}

/** Drops the failures that a convincing series of successes has followed. `results` are sorted oldest first. */
function sinceRecovery(results: readonly JobResult[], nowMs: number): readonly JobResult[] {
  const { quietMs, maxChance } = thresholds.recovery;
  const positions = results.flatMap(({ failingSinceMs }, position) => (failingSinceMs === undefined ? [] : position));

  let start = 0;
  let firstFailure = 0;
  for (const [failure, position] of positions.entries()) {
    const next = positions[failure + 1] ?? results.length;
    const gapMs = (results[next]?.atMs ?? nowMs) - (results[position] as JobResult).atMs;
    // Assume one more success than we've seen, so that a total outage doesn't make the first success conclusive.
    const rate = (failure - firstFailure + 1) / (position - (positions[firstFailure] as number) + 2);
    const chance = (1 - rate) ** (next - position - 1);
    if (gapMs >= quietMs && chance < maxChance) {
      start = position + 1;
      firstFailure = failure + 1;
    }
  }

  return results.slice(start);
}
