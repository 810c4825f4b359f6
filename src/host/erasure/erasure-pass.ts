/**
 * One pass over a node's storage, after which it has no trace of what had been removed or had expired.
 *
 *     1. Journal     starts a segment with `ERASURE_STARTED`, which holds no data, so that the others can be dropped
 *     2. Snapshots   are both written afresh, once for each batch of payloads that's moved out of files with gaps
 *     3. History     has the segments with such rows rewritten, one at a time, so that checkpoints can come in between
 *     4. Files       of those runs' output are deleted, along with whatever recovery has set aside
 *
 * The stored staleness only rises after the last step, so a pass that fails or crashes is repeated.
 */

import { relative } from "node:path";
import { RemovedJobs } from "../../api/shared/removed-jobs.ts";
import type { Leftover } from "../../contract/results/erasure-results.ts";
import { notificationPrefix } from "../../core/model/notification.ts";
import { Kind } from "../../core/model/record.ts";
import type { FinishedRun } from "../../core/model/runs/history.ts";
import { sessionLimits } from "../../core/state/session-table.ts";
import type { Engine } from "../../engine/engine.ts";
import { RowEraser } from "../../history/erasure.ts";
import type { History } from "../../history/history.ts";
import type { HistoryWriter } from "../../history/history-writer.ts";
import { seriesNames } from "../../history/summary.ts";
import type { Disk, OutputLimits, Progress } from "../../ports.ts";
import { assert } from "../../primitives/assert.ts";
import type { CheckpointedJournal, Checkpointer } from "../../snapshot/checkpointer.ts";
import { emptyFiles, maxMovedBytes } from "../../snapshot/payloads/move-payloads.ts";
import { systemClock } from "../../system/system.ts";
import { TimeSlice } from "../../system/time-slice.ts";
import { deleteOutput, deleteSetAsideFiles, findOldFiles, listOutput, listOutputBefore } from "./stale-files.ts";
import { countUnsentMentions, mentionsRemovedJob } from "./stale-notifications.ts";
import { createStaleCheck, type SegmentScope } from "./stale-segments.ts";

export interface PassDeps {
  readonly directory: string;
  readonly disk: Disk;
  readonly engine: Engine;
  readonly journal: CheckpointedJournal;
  readonly checkpointer: Checkpointer;
  readonly history: History;
  readonly historyWriter: HistoryWriter;
  /** Whether this node may append to the log. */
  readonly isLeading: () => boolean;
  /** The `output.age` that's in force. */
  readonly outputLimits: Pick<OutputLimits, "ageMs">;
  readonly progress: Progress;
}

export interface PassResult {
  /** The latest `ERASURE_STARTED` that the pass covers. */
  readonly erasureRecord: number;
  readonly left: readonly Leftover[];
  readonly repliesExpireAtMs?: number | undefined;
}

type OnStarted = (erasureRecord: number) => void;

/** Small enough that removing them doesn't stall the engine. */
const notificationsPerEntry = 500;

/** Calls `onStarted` with `PassResult.erasureRecord`. Rejects with a disk or database error, or `KRON_STOPPED`. */
export async function runPass(deps: PassDeps, onStarted: OnStarted): Promise<PassResult> {
  const { engine, checkpointer, historyWriter, isLeading } = deps;
  await historyWriter.loadStaleness();
  await evictExpired(deps);

  const notificationIds: string[] = [];
  let result = await eraseStorage(deps, onStarted, notificationIds);

  // It takes reading a notification's row to know that it quotes a removed job.
  if (notificationIds.length > 0 && isLeading()) {
    while (notificationIds.length > 0) {
      const ids = notificationIds.splice(0, notificationsPerEntry);
      await Promise.all(ids.map((id) => engine.logWriter.submit([Kind.TIMER_REMOVED, id])));
    }
    result = await eraseStorage(deps, onStarted, []);
  } else if (notificationIds.length > 0) {
    // That's up to the leader, but this node may be the next one.
    engine.state.staleness.add({ removedAtMs: checkpointer.expiryTimeMs });
  }

  await checkpointer.whenIdle(() => historyWriter.saveStaleness());
  return result;
}

/** This needs no pass, since nothing else has a copy. Resolves to the names of the files that are left. */
export async function deleteExpiredOutput(deps: Omit<PassDeps, "progress">): Promise<string[]> {
  const { directory, engine, checkpointer, outputLimits } = deps;
  const output = await listOutputBefore(directory, checkpointer.expiryTimeMs - outputLimits.ageMs);
  return deleteOutput(directory, output, (run) => engine.state.runs.has(run));
}

/** Takes the jobs that have expired out of the state, and so out of the next snapshot. */
async function evictExpired({ engine, checkpointer, isLeading }: PassDeps): Promise<void> {
  await checkpointer.prune();
  if (!isLeading()) return;

  const { finishedItems, clock, logWriter } = engine;
  await finishedItems.catchUpWithHistory();
  finishedItems.expire(clock.nowMs(), clock.monotonicMs());
  await logWriter.caughtUp();
}

/** Adds the finished notifications that mention a removed job to `notificationIds`. */
async function eraseStorage(deps: PassDeps, onStarted: OnStarted, notificationIds: string[]): Promise<PassResult> {
  const { directory, disk, engine, journal, isLeading, progress } = deps;
  const { state, logWriter } = engine;
  const { staleness } = state;

  // From here on, a removal waits for the next pass.
  const scope = staleness.beginErasure();
  let isErased = false;
  const { appliedIndex } = state;
  let { erasureRecord } = staleness;
  try {
    progress.begin("starting a journal segment", "");
    await journal.startErasure?.();
    if (isLeading()) {
      await logWriter.submit([Kind.ERASURE_STARTED]);
      erasureRecord = staleness.erasureRecord;
    }
    onStarted(erasureRecord);
    // After a long gap, the time is only trusted once the log has an entry.
    await evictExpired(deps);

    const repliesExpireAtMs = staleness.lastRemovedAtMs + sessionLimits.idleMs;
    const hasReplies = state.sessions.size > 0 && repliesExpireAtMs >= state.atMs;
    const unsentCount = countUnsentMentions(state);

    // These runs have finished, so the snapshots that follow store their rows.
    const output = await listOutput(directory, (run) => !state.runs.has(run));
    const throughRow = state.historyCount;
    const payloadFileIds = await rewriteSnapshots(deps);
    const hasDroppedRows = (await journal.finishErasure?.()) ?? true;

    const outputRuns = [...output.keys()];
    const { neededRows, unreadablePaths } = await eraseHistory(deps, { ...scope, outputRuns }, throughRow, (row) => {
      output.delete(row.run);
      if (row.timerId.startsWith(notificationPrefix)) staleness.add({ oldestNotificationMs: row.finishedAtMs });
      if (mentionsRemovedJob(state, row)) notificationIds.push(row.timerId);
    });
    // We can't tell whose output has to stay.
    if (unreadablePaths.size > 0) output.clear();

    // In a cluster, the old segment may have ended with entries that some node had yet to apply.
    const findOld = (): string[] => findOldFiles(directory, disk, appliedIndex, payloadFileIds);
    if (findOld().length > 0) await deps.checkpointer.compact();

    progress.begin("deleting files", "");
    const names = [
      ...[...unreadablePaths].map((path) => relative(directory, path)),
      ...(await deleteOutput(directory, output, (run) => state.runs.has(run))),
      ...(await deleteExpiredOutput(deps)),
      ...deleteSetAsideFiles(directory, disk),
      ...findOld(),
    ];

    isErased = names.length === 0 && hasDroppedRows;
    if (unsentCount > 0) staleness.add({ removedAtMs: state.atMs });
    if (hasReplies) staleness.add({ expiresAtMs: repliesExpireAtMs });

    const left: Leftover[] = [];
    if (neededRows.size > 0) left.push({ kind: "results", count: neededRows.size });
    if (unsentCount > 0) left.push({ kind: "notifications", count: unsentCount });
    if (names.length > 0) left.push({ kind: "files", names });
    if (!hasDroppedRows) left.push({ kind: "tables" });
    return { erasureRecord, left, ...(hasReplies && { repliesExpireAtMs }) };
  } finally {
    staleness.endErasure({ isErased });
  }
}

/**
 * Empties the payload files that have gaps, and resolves to their IDs. An emptied file stays until both snapshots have
 * been replaced, so each batch only moves what the disk budget has room for.
 */
async function rewriteSnapshots({ engine: { state }, checkpointer, progress }: PassDeps): Promise<number[]> {
  const files = state.payloadFiles?.findGaps() ?? new Map<number, number>();
  const remaining = [...files];
  progress.begin("rewriting the snapshots", "payload files", files.size || undefined);

  do {
    const batch = new Set<number>();
    let roomBytes = maxMovedBytes(checkpointer.snapshotBytes);
    for (const [id, liveBytes] of remaining) {
      if (roomBytes <= 0) break;
      batch.add(id);
      roomBytes -= liveBytes;
    }

    remaining.splice(0, batch.size);
    await checkpointer.rewrite(() => emptyFiles(state, batch, new TimeSlice(systemClock())));
    progress.add(batch.size, "payload files");
  } while (remaining.length > 0);
  return [...files.keys()];
}

/** Resolves to what had to stay. */
async function eraseHistory(
  deps: PassDeps,
  scope: Omit<SegmentScope, "nowMs">,
  throughRow: number,
  onKept: (row: FinishedRun) => void,
): Promise<Pick<RowEraser, "neededRows" | "unreadablePaths">> {
  const { engine, journal, checkpointer, history, historyWriter, progress } = deps;
  const removed = new RemovedJobs({ engine, history });
  const isRemoved = (row: FinishedRun): Promise<boolean> => removed.hasRow(row);
  const { archive } = history;
  assert(archive !== undefined, "a history that is being written has an archive");
  const nowMs = checkpointer.expiryTimeMs;
  const mayBeStale = await createStaleCheck(history, archive, { ...scope, nowMs });
  const eraser = new RowEraser({ history, nowMs, throughRow, isRemoved, mayBeStale, onKept });
  const syncLog = (): Promise<void> => journal.synced(engine.state.appliedIndex);

  progress.begin("erasing the history", "series", seriesNames.length);
  await checkpointer.whenIdle(() => eraser.findUnlisted(archive));
  for (const series of seriesNames) {
    let row: number | undefined = 0;
    while (row !== undefined && row < throughRow) {
      const afterRow: number = row;
      row = await checkpointer.whenIdle(() => historyWriter.eraseNextSegment(eraser, series, afterRow, syncLog));
    }
    progress.add(1, "series");
  }
  return eraser;
}
