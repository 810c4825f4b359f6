/** Reads one timer, its unfinished runs, or a list of timers. */

import type { InputOf } from "../../contract/operations.ts";
import type { TimerDetails } from "../../contract/results/timer-details.ts";
import { roughBytes } from "../../contract/rough-bytes.ts";
import { viewChange } from "../../core/model/recorded-change.ts";
import { finishedStates } from "../../core/model/runs/outcome.ts";
import { pauseHistoryOf } from "../../core/state/items/pause-history.ts";
import { viewDelays } from "../../core/views/delay-text.ts";
import type { RunView, TimerRow } from "../../core/views/views.ts";
import { findItem, isEnqueuedJob, isEvicted, rejectEnqueuedJob } from "../../engine/commands/find-item.ts";
import {
  createEvictedViewer,
  type EvictedItem,
  evictedItemOf,
  readEvictedItem,
} from "../../engine/retention/evicted-items.ts";
import { timerConditionOf } from "../../engine/timer-condition.ts";
import { createTimerViewer } from "../../engine/timer-viewer.ts";
import { itemStateOf, viewRun } from "../../engine/views.ts";
import { lazily } from "../../system/process/package-files.ts";
import type { JobMatcher } from "../search/job-filter.ts";
import type { Chunk } from "../shared/handler-table.ts";
import type { QueryContext } from "../shared/query-context.ts";

/**
 * Returns a timer, even one that has been evicted to the history. Rejects with `KRON_TIMER_NOT_FOUND` unless `orNull`
 * is set.
 */
export async function getTimer(context: QueryContext, input: InputOf<"timer.get">): Promise<TimerDetails | null> {
  const { state } = context.engine;
  const row = await readTimer(context, input);
  if (row === null || input.includeJobs === true) return row;

  if (input.orNull !== true) rejectEnqueuedJob(state, input.id, row);
  return isEnqueuedJob(state, input.id, row) ? null : row;
}

async function readTimer(
  { engine, history }: QueryContext,
  { id, orNull, maxPayloadSize }: InputOf<"timer.get">,
): Promise<TimerDetails | null> {
  const evicted = isEvicted(engine.state, id) ? await readEvictedItem(engine.state, history, id) : undefined;
  if (evicted !== undefined) return createEvictedViewer(maxPayloadSize)(evicted);

  const itemIndex = orNull === true ? engine.state.items.indexOf(id) : findItem(engine.state, id);
  if (itemIndex === undefined) return null;

  const view = createTimerViewer(engine.state, maxPayloadSize);
  const row = view(itemIndex, itemStateOf(engine, itemIndex), timerConditionOf(engine, itemIndex));
  const delays =
    row.timer.state === "paused" && row.timer.waitingCount === 0 ? [] : engine.scheduler.delays.of(itemIndex);

  const runs = row.timer.runningCount === 0 ? [] : engine.state.runs.ofItem(itemIndex);
  const running = runs.find(({ state }) => state === "running");
  const progress = running && viewRun(engine, running).progress;
  const pauses = pauseHistoryOf(engine.state.items, itemIndex);
  const changes = engine.state.items.recordedChangesOf(itemIndex)?.map(viewChange);

  return {
    ...row,
    ...(pauses.length > 0 && { pauses }),
    ...(changes && { changes }),
    timer: {
      ...row.timer,
      ...viewDelays(delays),
      ...(progress !== undefined && { progress }),
    },
  };
}

/**
 * Lists timers by ID. A timer that exists throughout appears exactly once. One created or removed in the meantime may
 * be missing.
 */
export async function* listTimers(context: QueryContext, input: InputOf<"timer.list">): AsyncIterable<Chunk<TimerRow>> {
  const { engine, history } = context;
  const { state: engineState, clock } = engine;
  const { items } = engineState;
  const { cursor = "" } = input;
  const matcher = await matchTimers(context, input);

  const ids: string[] = [];
  await matcher.scan((itemIndex) => {
    const id = items.ids.read(itemIndex);
    if (id > cursor) ids.push(id);
  });

  const evicted = yield* findEvicted(matcher, input, ids);
  const view = createTimerViewer(engineState, input.maxPayloadSize);
  const viewEvicted = createEvictedViewer(input.maxPayloadSize);
  let { limit: remaining = Number.POSITIVE_INFINITY } = input;
  let last = "";
  let chunk: [TimerRow, string][] = [];
  let chunkBytes = 0;

  for (const id of sortIncrementally(ids)) {
    if (id === undefined || chunk.length === rowsPerChunk || chunkBytes >= maxChunkBytes) {
      yield chunk;
      chunk = [];
      chunkBytes = 0;
    }

    // An ID can appear twice if its timer was evicted, or removed and recreated, during the scan.
    if (id === undefined || id === last) continue;
    last = id;

    const itemIndex = items.indexOf(id);
    const evictedTimer =
      itemIndex === undefined ? (evicted.get(id) ?? (await readEvictedItem(engineState, history, id))) : undefined;
    const row =
      itemIndex !== undefined && matcher.match(itemIndex, clock.nowMs()) !== undefined
        ? view(itemIndex, itemStateOf(engine, itemIndex), timerConditionOf(engine, itemIndex))
        : evictedTimer && viewEvicted(evictedTimer);
    if (row === undefined || !matcher.states.includes(row.timer.state)) continue;

    chunk.push([row, id]);
    chunkBytes += roughBytes(row.timer.payload);
    remaining -= 1;
    if (remaining === 0) break;
  }
  yield chunk;
}

const loadFilter = lazily(() => import("../search/job-filter.ts"));
const loadQueues = lazily(() => import("../queues/queue-handlers.ts"));

async function matchTimers(context: QueryContext, input: InputOf<"timer.list">): Promise<JobMatcher> {
  const { queue, tenant, prefix, omitJobs } = input;
  if (queue !== undefined) await (await loadQueues()).getQueue(context, { queue, tenant });

  const conditions = { ...input, prefix: prefix || undefined, includesEnqueued: omitJobs !== true };
  return (await loadFilter()).JobMatcher.create(context, "timers", conditions);
}

/** The maximum number of timers per chunk. */
const rowsPerChunk = 16;
/** A chunk also ends once its payloads reach this size. */
const maxChunkBytes = 64 * 1024;
/** The memory budget for evicted timers in one listing. The rest are read again when their turn comes. */
const maxEvictedBytes = 16 << 20;
const evictedOverheadBytes = 512;

/**
 * Appends the IDs of evicted timers to `ids`, and returns as many of those timers as fit the memory budget. An
 * unfiltered list includes only dead ones, because the history may hold millions of others.
 */
async function* findEvicted(
  matcher: JobMatcher,
  { state, condition, queue, prefix, cursor = "" }: InputOf<"timer.list">,
  ids: string[],
): AsyncGenerator<Chunk<never>, ReadonlyMap<string, EvictedItem>> {
  const isFiltered = matcher.hasTerms || (matcher.ids ?? state ?? condition ?? queue ?? prefix) !== undefined;

  const evictedById = new Map<string, EvictedItem>();
  let bytes = 0;
  for await (const { jobs } of matcher.readEvicted(isFiltered ? finishedStates : ["dead"])) {
    for (const { row, tombstone } of jobs) {
      if (row.timerId <= cursor) continue;
      ids.push(row.timerId);

      const evicted =
        bytes < maxEvictedBytes && tombstone?.rowCount === 1 ? evictedItemOf(tombstone, [row]) : undefined;
      if (evicted === undefined) continue;
      evictedById.set(row.timerId, evicted);
      bytes += evictedOverheadBytes + (row.payload?.length ?? 0);
    }
    yield [];
  }
  return evictedById;
}

/** The most IDs to sort in one step, which takes under a millisecond. */
const maxSortStepSize = 1_024;
const pivotSampleSize = 31;

/**
 * Yields `ids` in order, interspersed with undefined as a chance to yield to the event loop. This is an incremental
 * quicksort: it only partitions the range needed next, so the first page of a long list doesn't require a full sort.
 */
function* sortIncrementally(ids: string[]): Generator<string | undefined> {
  const parts = [ids];
  for (let part = parts.pop(); part !== undefined; part = parts.pop()) {
    if (part.length <= maxSortStepSize) {
      yield* part.sort();
      continue;
    }

    const step = Math.floor(part.length / pivotSampleSize);
    const pivot =
      Array.from({ length: pivotSampleSize }, (_, at) => part[at * step]).sort()[pivotSampleSize >> 1] ?? "";

    const low: string[] = [];
    const high: string[] = [];
    for (let at = 0; at < part.length; at++) {
      const id = part[at] as string;
      (id < pivot ? low : high).push(id);
      if (at % maxSortStepSize === 0) yield undefined;
    }
    parts.push(high, low);
  }
}

/** Implements `run.list`. Throws `KRON_TIMER_NOT_FOUND`. */
export function listRuns({ engine }: QueryContext, { timerId, limit }: InputOf<"run.list">): RunView[] {
  const { state } = engine;
  const runs = isEvicted(state, timerId) ? [] : state.runs.ofItem(findItem(state, timerId));
  return runs.slice(0, limit).map((run) => viewRun(engine, run));
}
