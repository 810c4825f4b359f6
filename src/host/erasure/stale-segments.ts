/** Picks the history segments that a pass has to read, from their summaries and indexes. */

import { retentionMsOf } from "../../core/model/runs/history.ts";
import { outcomeCode } from "../../core/model/runs/outcome.ts";
import { rangeNumberOf } from "../../core/model/runs/success-range.ts";
import type { StaleScope } from "../../core/state/staleness.ts";
import { isFullyEvicted } from "../../core/state/success-counts.ts";
import type { Archive } from "../../history/archive.ts";
import type { History } from "../../history/history.ts";
import { blockFilterOf, hasOnlySuccesses, readHeader, type Summary, seriesNames } from "../../history/summary.ts";
import { systemClock } from "../../system/system.ts";
import { TimeSlice } from "../../system/time-slice.ts";

export interface SegmentScope extends StaleScope {
  readonly nowMs: number;
  /** The runs that have captured output, which only stays if we see a row of theirs. */
  readonly outputRuns: readonly number[];
}

/** Returns a test for whether a segment has to be read. If it doesn't, the test notes when its rows may expire. */
export async function createStaleCheck(
  history: History,
  archive: Archive,
  scope: SegmentScope,
): Promise<(segment: Summary) => boolean> {
  const { nowMs, outputRuns, expiresAtMs = Number.POSITIVE_INFINITY } = scope;
  const { oldestNotificationMs = Number.POSITIVE_INFINITY } = scope;
  const { staleness } = history.recent.state;
  const mayHaveRemoved = scope.checksEveryRow
    ? undefined
    : await createRemovalCheck(history, archive, scope.removedIds);
  if (mayHaveRemoved === undefined) return () => true;

  return (segment) => {
    const { series, minMs, maxMs, minRun, maxRun } = segment;
    const hasSuccesses = (segment.outcomes & (1 << outcomeCode("SUCCEEDED"))) !== 0;
    const hasOwnAges = segment.ageMs > 0;

    const mayHaveExpired =
      minMs + retentionMsOf(hasSuccesses, undefined, history.retention.ageMs) < nowMs ||
      (hasOwnAges && expiresAtMs < nowMs);
    const mayHaveNotifications = (series === "jobs" || series === "dead") && maxMs >= oldestNotificationMs;
    const mayHaveOutput = outputRuns.some((run) => minRun <= run && run <= maxRun);
    if (mayHaveExpired || mayHaveRemoved(segment) || mayHaveNotifications || mayHaveOutput) return true;

    if (hasSuccesses) staleness.add({ oldestSuccessMs: minMs });
    if (!hasOnlySuccesses(segment)) staleness.add({ oldestFailureMs: minMs });
    if (hasOwnAges) staleness.add({ expiresAtMs });
    return false;
  };
}

/** Resolves to a test for whether a segment may have a removed job's row, or to undefined if any may. */
async function createRemovalCheck(
  history: History,
  archive: Archive,
  ids: ReadonlySet<string> | undefined,
): Promise<((segment: Summary) => boolean) | undefined> {
  if (ids === undefined) return (segment) => !hasOnlyEvictedJobs(history, segment);

  const blocks = await findBlocks(archive, ids);
  if (blocks === undefined) return undefined;
  return ({ series, firstSeq, lastSeq }) =>
    blocks.some((block) => block.series === series && block.firstSeq <= lastSeq && block.lastSeq >= firstSeq);
}

/** Whether the state's counts prove that each of a segment's rows still has its job. */
function hasOnlyEvictedJobs(history: History, segment: Summary): boolean {
  const { series, firstSeq, lastSeq, ageMs } = segment;
  // Data that comes from an earlier release doesn't say when a row with its own age expires.
  if (series !== "jobs" || !hasOnlySuccesses(segment) || ageMs > 0) return false;

  const { state } = history.recent;
  const ranges = history.intactSuccesses().filter(({ above, through }) => above < lastSeq && firstSeq <= through);
  const hasEveryRange = ranges.length === rangeNumberOf(lastSeq) - rangeNumberOf(firstSeq) + 1;
  return hasEveryRange && ranges.every((range) => isFullyEvicted(state, range));
}

/** Resolves to the blocks that may have these IDs, or to undefined if one is too damaged to say where it is. */
async function findBlocks(archive: Archive, ids: ReadonlySet<string>): Promise<Summary[] | undefined> {
  const timeSlice = new TimeSlice(systemClock());
  const blocks: Summary[] = [];
  for (const timerId of ids) {
    for (const series of seriesNames) {
      for await (const { bytes } of archive.find(series, blockFilterOf({ timerId }))) {
        if (timeSlice.isOver) await timeSlice.next();
        if (bytes === undefined) continue;

        const header = readHeader(bytes);
        if (header === undefined) return undefined;
        blocks.push(header);
      }
    }
  }
  return blocks;
}
