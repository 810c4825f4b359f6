/**
 * One pass over a node's storage, after which it has no trace of what had been removed or had expired.
 *
 *     1. Journal     starts a segment with `ERASURE_STARTED`, which holds no data, so that the others can be dropped
 *     2. Moment      settles what's removed and what's needed, so that later removals wait for the next pass
 *     3. Snapshots   are both written afresh, once for each batch of payloads that's moved out of files with gaps
 *     4. History     has the segments with such rows rewritten, one at a time, so that checkpoints can come in between
 *     5. Files       of those runs' output are deleted, along with what was set aside over a day ago
 *
 * The stored staleness only rises after the last step, so a pass that fails or crashes is repeated.
 */

import { relative } from "node:path";
import type { Leftover } from "../../contract/results/erasure-results.ts";
import { Kind } from "../../core/model/record.ts";
import type { FinishedRun, RowErasure } from "../../core/model/runs/history.ts";
import type { StaleScope } from "../../core/state/staleness.ts";
import type { Engine } from "../../engine/engine.ts";
import { findUnlistedPaths, RowEraser } from "../../history/erasure.ts";
import type { History } from "../../history/history.ts";
import type { HistoryWriter } from "../../history/history-writer.ts";
import { fateOf } from "../../history/row-fate.ts";
import { type Series, seriesNames } from "../../history/summary.ts";
import type { Disk, OutputLimits, Progress } from "../../ports.ts";
import { assert } from "../../primitives/assert.ts";
import type { CheckpointedJournal, Checkpointer } from "../../snapshot/checkpointer.ts";
import { emptyFiles, maxMovedBytes } from "../../snapshot/payloads/move-payloads.ts";
import { systemClock } from "../../system/system.ts";
import { TimeSlice } from "../../system/time-slice.ts";
import { captureMoment } from "./erasure-moment.ts";
import { Remains, type StorageFailures } from "./remains.ts";
import { deleteSetAsideFiles, isRecent, listSetAsideFiles, type SetAsideFile } from "./set-aside-files.ts";
import { deleteOutput, findOldFiles, listOutput, listOutputBefore, syncDeletions } from "./stale-files.ts";
import { createStaleCheck } from "./stale-segments.ts";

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

interface PassScope extends StaleScope {
  /** The journal's entries through this one have to go. */
  readonly throughEntry: number;
}

interface StaleFiles extends Pick<PassScope, "throughEntry"> {
  /** Paths of captured output, by run. */
  readonly output: ReadonlyMap<number, readonly string[]>;
  readonly setAside: readonly SetAsideFile[];
  readonly payloadFileIds: readonly number[];
}

type OnStarted = (erasureRecord: number) => void;

/** Small enough that removing them doesn't stall the engine. */
const notificationsPerEntry = 500;

/** Calls `onStarted` with `PassResult.erasureRecord`. Rejects with a disk or database error, or `KRON_STOPPED`. */
export async function runPass(deps: PassDeps, onStarted: OnStarted): Promise<PassResult> {
  const { engine, checkpointer, historyWriter, isLeading } = deps;
  await historyWriter.loadStaleness();
  await evictExpired(deps);

  let { result, notificationIds } = await eraseOnce(deps, onStarted);

  // It takes reading a notification's row to know that it quotes a removed job.
  if (notificationIds.length > 0 && isLeading()) {
    while (notificationIds.length > 0) {
      const ids = notificationIds.splice(0, notificationsPerEntry);
      await Promise.all(ids.map((id) => engine.logWriter.submit([Kind.TIMER_REMOVED, id])));
    }
    ({ result } = await eraseOnce(deps, onStarted));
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

/** Runs the steps, and gives the staleness back unless they all work. */
async function eraseOnce(
  deps: PassDeps,
  onStarted: OnStarted,
): Promise<{ readonly result: PassResult; readonly notificationIds: string[] }> {
  const { state } = deps.engine;
  const scope = { ...state.staleness.beginErasure(), throughEntry: state.appliedIndex };
  let isErased = false;
  try {
    const erasureRecord = await startSegment(deps);
    onStarted(erasureRecord);
    // After a long gap, the time is only trusted once the log has an entry.
    await evictExpired(deps);

    const remains = new Remains(state, deps.history);
    const failures = await eraseStorage(deps, scope, remains);
    isErased = failures.fileNames.length === 0 && !failures.hasOldRows;

    const { notificationIds, repliesExpireAtMs } = remains;
    return { result: { erasureRecord, left: remains.finish(failures), repliesExpireAtMs }, notificationIds };
  } finally {
    state.staleness.endErasure({ isErased });
  }
}

/** Resolves to `PassResult.erasureRecord`. */
async function startSegment({ engine: { state, logWriter }, journal, isLeading, progress }: PassDeps): Promise<number> {
  const { erasureRecord } = state.staleness;
  progress.begin("starting a journal segment", "");
  await journal.startErasure?.();
  if (!isLeading()) return erasureRecord;

  await logWriter.submit([Kind.ERASURE_STARTED]);
  return state.staleness.erasureRecord;
}

/** Steps 2 to 5. Tells `remains` about each row that it reads. */
async function eraseStorage(deps: PassDeps, scope: PassScope, remains: Remains): Promise<StorageFailures> {
  const { directory, engine, journal, checkpointer, history } = deps;
  const { archive } = history;
  assert(archive !== undefined, "a history that is being written has an archive");

  // These runs have finished, so the snapshots that follow store their rows.
  const output = await listOutput(directory, (run) => !engine.state.runs.has(run));
  const unlistedPaths = await checkpointer.whenIdle(() => findUnlistedPaths(archive));
  const { nowMs, throughRow, asOfEntry, factsOf } = await captureMoment(deps, checkpointer.expiryTimeMs);

  const payloadFileIds = await rewriteSnapshots(deps);
  const hasOldRows = (await journal.finishErasure?.()) === false;

  const erasureOf = async (row: FinishedRun, series: Series): Promise<RowErasure | undefined> => {
    const fate = fateOf(await factsOf(row, series));
    remains.addRow(row, fate, nowMs);
    if (fate.kind === "kept") output.delete(row.run);
    return fate.erasure;
  };
  const mayBeStale = await createStaleCheck(history, archive, { ...scope, nowMs, outputRuns: [...output.keys()] });
  const eraser = new RowEraser({ mayBeStale, erasureOf }, asOfEntry, unlistedPaths);
  await eraseHistory(deps, eraser, throughRow);

  // We can't tell whose output has to stay.
  if (eraser.unreadablePaths.size > 0) output.clear();
  const unreadableNames = [...eraser.unreadablePaths].map((path) => relative(directory, path));
  const { recent = [], old: setAside = [] } = Object.groupBy(listSetAsideFiles(directory, deps.disk), (file) =>
    isRecent(file, engine.clock.nowMs()) ? "recent" : "old",
  );
  for (const file of recent) remains.addSetAsideFile(file);

  const { throughEntry } = scope;
  const undeletedNames = await deleteFiles(deps, { output, setAside, throughEntry, payloadFileIds });
  return { fileNames: [...unreadableNames, ...undeletedNames], hasOldRows };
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

async function eraseHistory(deps: PassDeps, eraser: RowEraser, throughRow: number): Promise<void> {
  const { engine, journal, checkpointer, historyWriter, progress } = deps;
  const syncLog = (): Promise<void> => journal.synced(engine.state.appliedIndex);

  progress.begin("erasing the history", "series", seriesNames.length);
  for (const series of seriesNames) {
    let row: number | undefined = 0;
    while (row !== undefined && row < throughRow) {
      const afterRow: number = row;
      row = await checkpointer.whenIdle(() => historyWriter.eraseNextSegment(eraser, series, afterRow, syncLog));
    }
    progress.add(1, "series");
  }
}

/** Resolves to the names of the files that are left. */
async function deleteFiles(deps: PassDeps, files: StaleFiles): Promise<string[]> {
  const { output, setAside, throughEntry, payloadFileIds } = files;
  const { directory, disk, engine, checkpointer, progress } = deps;

  // In a cluster, the old segment may have ended with entries that some node had yet to apply.
  const findOld = (): string[] => findOldFiles(directory, disk, throughEntry, payloadFileIds);
  if (findOld().length > 0) await checkpointer.compact();

  progress.begin("deleting files", "");
  const names = [
    ...(await deleteOutput(directory, output, (run) => engine.state.runs.has(run))),
    ...(await deleteExpiredOutput(deps)),
    ...deleteSetAsideFiles(directory, disk, setAside),
    ...findOld(),
  ];
  syncDeletions(directory, disk);
  return names;
}
