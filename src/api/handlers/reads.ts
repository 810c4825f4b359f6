/**
 * Read queries for timers, runs and history. Each query has a single implementation, whether it's called in-process, on the socket, over
 * HTTP or offline.
 *
 * A list is a generator of small chunks. `pagesOf` consumes it in time slices, so that no list delays a run. The state can change between
 * slices.
 */

import type { HistoryGaps, HistorySource } from "../../core/model/history.ts";
import { hasPrefix, splitScopedId } from "../../core/model/ids.ts";
import { endStates } from "../../core/model/outcome.ts";
import { loggedBytes } from "../../core/model/payload.ts";
import { parseRunId, type Run } from "../../core/model/run.ts";
import { hasTags, readTags } from "../../core/model/tags.ts";
import { optionError } from "../../core/options/option-parser.ts";
import { isOneShot } from "../../core/plan/recurrence.ts";
import { pauseText } from "../../core/state/pauses.ts";
import { parseUtcMoment } from "../../core/time/moment.ts";
import type { HistoryEntry, RunView, TimerRow } from "../../core/views/views.ts";
import type { Commands } from "../../engine/commands/commands.ts";
import { findTimer, isForgotten } from "../../engine/commands/find-timer.ts";
import type { Engine } from "../../engine/engine.ts";
import type { EventHub } from "../../engine/events/event-hub.ts";
import {
  type Forgotten,
  forgottenOf,
  forgottenViewer,
  lastRowOf,
  lastRowsOf,
  readForgotten,
} from "../../engine/maintenance/evicted-timers.ts";
import { stateOf, timerViewer, viewRow, viewRun } from "../../engine/views.ts";
import { quote } from "../../primitives/describe.ts";
import { systemClock } from "../../system/system.ts";
import { TimeSlice } from "../../system/time-slice.ts";
import type { InputOf, ListName, OutputOf } from "../contract/operations.ts";
import type { Page } from "../contract/results.ts";
import { roughBytes } from "../contract/rough-bytes.ts";
import type { ServedRuntime } from "./served-runtime.ts";

/** What an operation's handler works with. The engine may be live or loaded offline. */
export interface Asked {
  readonly engine: Engine;
  readonly commands: Commands;
  readonly history: HistorySource;
  readonly events: EventHub;
}

/** Returns a timer, even one that has been evicted to the history. Rejects with `KRON_TIMER_NOT_FOUND` unless `orNull` is set. */
export async function getTimer(
  { engine, history }: Asked,
  { id, orNull }: InputOf<"timer.get">,
): Promise<TimerRow | null> {
  const forgotten = isForgotten(engine.data, id) ? await readForgotten(engine.data, history, id) : undefined;
  if (forgotten !== undefined) return forgottenViewer()(forgotten);
  const slot = orNull === true ? engine.data.timers.slotOf(id) : findTimer(engine.data, id);
  if (slot === undefined) return null;
  const row = timerViewer(engine.data)(slot, engine.scheduler.prospectOf(slot));
  const reason = engine.scheduler.isInPause(slot) ? undefined : delayedBy(engine, slot);
  return reason === undefined ? row : { ...row, timer: { ...row.timer, delayedBy: reason } };
}

/** Returns an unfinished run, or null if there is none or it belongs to another tenant. */
export function getRun({ engine }: Asked, { runId, tenant }: InputOf<"run.status">): RunView | null {
  const run = engine.data.runs.get(parseRunId(runId) ?? 0);
  return run !== undefined && isOf(engine, run.slot, tenant) ? viewRun(engine, run) : null;
}

function isOf({ data }: Engine, slot: number, tenant: string | undefined): boolean {
  return tenant === undefined || (data.timers.tenantOf(slot) ?? "") === tenant;
}

/** A chunk of a list, pairing each item with the cursor that follows it. An empty chunk gives the consumer a chance to yield. */
type Part<Item> = readonly (readonly [item: Item, cursor: string | number])[];
type Parts<Item> = Iterable<Part<Item>> | AsyncIterable<Part<Item>>;

type OnGaps = (gaps: HistoryGaps) => void;

const lists: {
  readonly [Name in ListName]: (asked: Asked, input: InputOf<Name>, onGaps: OnGaps) => Parts<OutputOf<Name>>;
} = {
  "timer.list": listTimers,
  "timer.history": listHistory,
  "run.list": listRuns,
};

/** Page size limits. An item larger than a page gets a page to itself. */
export interface PageForm<Item, Sent> {
  readonly itemsMax: number;
  readonly bytesMax: number;
  /** Converts an item to its wire format. */
  readonly write: (item: Item) => Sent;
}

/** Yields a list's pages, always at least one. Throws the list's errors, or the reason of `signal`. */
export async function* pagesOf<Name extends ListName, Sent>(
  asked: Asked,
  name: Name,
  input: InputOf<Name>,
  { itemsMax, bytesMax, write }: PageForm<OutputOf<Name>, Sent>,
  signal?: AbortSignal,
): AsyncGenerator<Page<Sent>, void> {
  const slices = new TimeSlice(systemClock());
  let items: Sent[] = [];
  let bytes = 0;
  let last: string | number = "";
  let count = 0;
  const gaps: HistoryGaps = {};
  for await (const part of lists[name](asked, input, (found) => Object.assign(gaps, found))) {
    for (const [item, cursor] of part) {
      const sent = write(item);
      const size = Number.isFinite(bytesMax) ? roughBytes(sent) : 0;
      if (items.length === itemsMax || (items.length > 0 && bytes + size > bytesMax)) {
        yield { items, next: String(last) };
        [items, bytes] = [[], 0];
        await slices.next();
      }
      items.push(sent);
      bytes += size;
      last = cursor;
      count += 1;
    }
    if (slices.isOver) await slices.next();
    signal?.throwIfAborted();
  }
  // A list that stopped at its limit may have more items.
  yield {
    items,
    next: count === input.limit ? String(last) : undefined,
    ...(Object.keys(gaps).length > 0 && { gaps }),
  };
}

/**
 * Returns every item of a list. Runs and history are a consistent snapshot. Timers are read in time slices, because there may be millions.
 */
export async function wholeList<Name extends ListName>(
  asked: Asked,
  name: Name,
  input: InputOf<Name>,
): Promise<readonly OutputOf<Name>[]> {
  if (name === "run.list") {
    return [...listRuns(asked, input as InputOf<"run.list">)].flat().map(([item]) => item as OutputOf<Name>);
  }
  const form = { itemsMax: Number.POSITIVE_INFINITY, bytesMax: Number.POSITIVE_INFINITY };
  const { value } = await pagesOf(asked, name, input, { ...form, write: (item) => item }).next();
  return value?.items ?? [];
}

/** How many timers to examine between chances to yield. */
const stepsAtATime = 256;

/** Lists timers by ID. A timer that exists throughout appears exactly once. One created or removed in the meantime may be missing. */
async function* listTimers(asked: Asked, input: InputOf<"timer.list">): AsyncIterable<Part<TimerRow>> {
  const { engine, history } = asked;
  const { tenant, state, prefix, task, cursor = "" } = input;
  const since = momentOf(engine, input.since, "since");
  const tags = input.tags && readTags(input.tags);
  const { data, scheduler } = engine;
  const { timers } = data;
  const fits = (slot: number): boolean =>
    (task === undefined || scheduler.tasks.taskOf(slot) === task) &&
    (since === undefined || timers.createdAtMs.get(slot) >= since) &&
    (tags === undefined || hasTags(data.tagsOf(slot), tags)) &&
    (state === undefined || state.includes(stateOf(data, slot, scheduler.prospectOf(slot))));
  const isWanted = (id: string): boolean =>
    id > cursor && (prefix === undefined || hasPrefix(splitScopedId(id), prefix));
  const ids: string[] = [];
  for (let slot = 0; slot < timers.slotCount; slot++) {
    if (slot % stepsAtATime === 0) yield [];
    if (!timers.has(slot) || !isOf(engine, slot, tenant) || !fits(slot)) continue;
    const id = timers.idOf(slot) ?? "";
    if (isWanted(id)) ids.push(id);
  }
  const forgotten = yield* findForgotten(asked, { ...input, since }, isWanted, ids);
  const view = timerViewer(data);
  const viewForgotten = forgottenViewer();
  let { limit: left = Number.POSITIVE_INFINITY } = input;
  let last = "";
  let part: [TimerRow, string][] = [];
  for (const id of sorted(ids)) {
    if (id === undefined || part.length === rowsAtATime) {
      yield part;
      part = [];
    }
    // An ID appears twice if its timer was removed and recreated during the scan.
    if (id === undefined || id === last) continue;
    last = id;
    const slot = timers.slotOf(id);
    const ended = slot === undefined ? (forgotten.get(id) ?? (await readForgotten(data, history, id))) : undefined;
    const row =
      slot !== undefined && fits(slot) ? view(slot, scheduler.prospectOf(slot)) : ended && viewForgotten(ended);
    if (row === undefined || state?.includes(row.timer.state) === false) continue;
    part.push([row, id]);
    left -= 1;
    if (left === 0) break;
  }
  yield part;
}

/** The maximum number of timers per chunk. */
const rowsAtATime = 16;
/** The memory budget for evicted timers in one listing. The rest are read again when their turn comes. */
const forgottenBytesMax = 16 << 20;
const forgottenBytes = 512;

/**
 * Appends the IDs of evicted timers to `ids`, and returns as many of those timers as fit the memory budget. An unfiltered list includes
 * only dead ones, because the history may hold millions of others.
 */
async function* findForgotten(
  { engine: { data }, history }: Asked,
  { tenant, state, prefix, task, tags, since }: InputOf<"timer.list"> & { readonly since: number | undefined },
  isWanted: (id: string) => boolean,
  ids: string[],
): AsyncGenerator<Part<never>, ReadonlyMap<string, Forgotten>> {
  const isFiltered = [prefix, task, tags, since].some((member) => member !== undefined);
  const states = endStates.filter((one) => state?.includes(one) ?? (isFiltered || one === "dead"));
  const filter = { tenant: tenant === "" ? null : tenant, task, tags, sinceMs: since };
  const found = new Map<string, Forgotten>();
  let bytes = 0;
  for await (const rows of lastRowsOf(data, history, states, filter)) {
    for (const [row, ended] of rows) {
      if (!isWanted(row.timerId) || row.createdAtMs < (since ?? 0)) continue;
      ids.push(row.timerId);
      const forgotten = bytes < forgottenBytesMax && ended.rowCount === 1 ? forgottenOf(ended, [row]) : undefined;
      if (forgotten === undefined) continue;
      found.set(row.timerId, forgotten);
      bytes += forgottenBytes + loggedBytes(row.payload);
    }
    yield [];
  }
  return found;
}

/** The most IDs to sort in one step, which takes under a millisecond. */
const sortedAtOnce = 1_024;
const pivotsMax = 31;

/**
 * Yields `ids` in order, interspersed with undefined as a chance to yield to the event loop. This is an incremental quicksort: it only
 * partitions the range needed next, so the first page of a long list doesn't require a full sort.
 */
function* sorted(ids: string[]): Generator<string | undefined> {
  const parts = [ids];
  for (let part = parts.pop(); part !== undefined; part = parts.pop()) {
    if (part.length <= sortedAtOnce) {
      yield* part.sort();
      continue;
    }
    const step = Math.floor(part.length / pivotsMax);
    const pivot = Array.from({ length: pivotsMax }, (_, at) => part[at * step]).sort()[pivotsMax >> 1] ?? "";
    const [low, high]: [string[], string[]] = [[], []];
    for (let at = 0; at < part.length; at++) {
      const id = part[at] as string;
      (id < pivot ? low : high).push(id);
      if (at % sortedAtOnce === 0) yield undefined;
    }
    parts.push(high, low);
  }
}

function momentOf({ clock }: Asked["engine"], time: string | number | undefined, what: string): number | undefined {
  return time === undefined || typeof time === "number" ? time : parseUtcMoment(time, what, clock.nowMs());
}

/**
 * Lists finished occurrences, newest first. The cursor is a row's sequence number. Throws `KRON_TIMER_NOT_FOUND` or `KRON_OPTION_INVALID`.
 */
async function* listHistory(
  { engine, history }: Asked,
  input: InputOf<"timer.history">,
  onGaps: OnGaps,
): AsyncIterable<Part<HistoryEntry>> {
  const { id: timerId } = input;
  const sinceMs = momentOf(engine, input.since, "since") ?? 0;
  const beforeMs = momentOf(engine, input.before, "before") ?? Number.POSITIVE_INFINITY;
  const below = readCursor(input.cursor) ?? Number.POSITIVE_INFINITY;
  let { limit: left = Number.POSITIVE_INFINITY } = input;
  const { timers } = engine.data;
  // The history may still have rows for a timer that has been evicted from the state.
  const last = timers.slotOf(timerId) === undefined ? await lastRowOf(engine.data, history, timerId) : undefined;
  const slot = last === undefined ? findTimer(engine.data, timerId) : undefined;
  const definition = slot === undefined ? last?.definition : engine.data.definitionOf(slot);
  const createdAtMs = slot === undefined ? (last?.createdAtMs ?? 0) : timers.createdAtMs.get(slot);
  // If we find as many rows as the timer has ever had, nothing is missing, whatever else was pruned.
  let unseenRows = slot === undefined ? Number.POSITIVE_INFINITY : timers.historyCount.get(slot);
  let shownMax = definition?.history?.count ?? history.retention.count;
  // `history.count` counts from the newest row, even on later pages.
  const filter = Number.isFinite(shownMax) ? { timerId } : { timerId, sinceMs, beforeMs, below };
  for await (const { rows } of history.read(filter)) {
    const wanted = rows
      .slice(0, shownMax)
      .filter(({ n, finishedAtMs }) => n < below && finishedAtMs >= sinceMs && finishedAtMs < beforeMs)
      .slice(0, left);
    yield wanted.map((row) => [viewRow(timerId, row), row.n]);
    const hidden = rows[shownMax];
    shownMax -= rows.length;
    left -= wanted.length;
    unseenRows -= rows.length;
    if (left === 0) return onGaps(await history.gaps({ sinceMs: Number.POSITIVE_INFINITY }));
    if (hidden === undefined) continue;
    // Rows beyond `history.count` count as pruned.
    const gaps = await history.gaps({ sinceMs: Number.POSITIVE_INFINITY });
    return onGaps({ ...gaps, ...(hidden.finishedAtMs >= sinceMs && { prunedUntilMs: hidden.finishedAtMs }) });
  }
  if (unseenRows <= 0) return;
  const scope = { isOneShot: definition !== undefined && isOneShot(definition), ageMs: definition?.history?.ageMs };
  onGaps(await history.gaps({ ...scope, sinceMs: Math.max(sinceMs, createdAtMs) }));
}

/** Lists runs in creation order. Runs created or finished in the meantime may be missing. Throws the same errors as `listHistory`. */
function* listRuns({ engine }: Asked, input: InputOf<"run.list">): Iterable<Part<RunView>> {
  const { tenant, state, timerId, cursor } = input;
  let { limit: left = Number.POSITIVE_INFINITY } = input;
  const { data } = engine;
  const after = readCursor(cursor) ?? 0;
  const lastId = data.recordCount;
  if (timerId !== undefined && isForgotten(data, timerId)) return;
  const isWanted = (run: Run): boolean =>
    run.id > after &&
    run.state !== "finished" &&
    state?.includes(run.state) !== false &&
    isOf(engine, run.slot, tenant);
  for (const run of timerId === undefined ? data.runs.values() : data.runs.ofSlot(findTimer(data, timerId))) {
    if (run.id > lastId || left === 0) return;
    const part = isWanted(run) ? [[viewRun(engine, run), run.id] as const] : [];
    left -= part.length;
    yield part;
  }
}

function readCursor(cursor: string | undefined): number | undefined {
  if (cursor === undefined) return undefined;
  if (/^[1-9]\d{0,14}$/.test(cursor)) return Number(cursor);
  throw optionError("cursor", "Invalid cursor: pass the `next` value from an earlier page");
}

/**
 * Describes what's delaying a timer's due run: a global pause, no process handling its task, a task limit (see `TaskLimits.delayedBy`), or
 * all slots being busy. Returns undefined if nothing is, or if the run is waiting for a worker or an earlier run.
 */
export function delayedBy({ data, scheduler, clock }: Engine, slot: number): string | undefined {
  const pause = data.pauseOf(slot);
  if (pause !== undefined) return pauseText(pause);
  const { tasks } = scheduler;
  const task = tasks.taskOf(slot);
  const runs = data.runs.ofSlot(slot);
  if (task !== undefined && (tasks.waiting.hasTimer(slot) || runs.some((run) => tasks.waiting.hasRun(run)))) {
    const tenant = data.timers.tenantOf(slot);
    if (!tasks.hasProcessFor(task, tenant)) return `no process handles task ${quote(task)}`;
    const limit = tasks.limits.delayedBy(task, tenant);
    if (limit !== undefined) return limit;
  }
  const isForWorkers = task !== undefined && !tasks.hasFunction(task);
  if (isForWorkers || scheduler.takerOf(slot) !== undefined) return undefined;
  const nowMs = clock.nowMs();
  const isDue =
    scheduler.prospectOf(slot) === "unclaimed" ||
    runs.some(({ state, retryAtMs }) => state !== "running" && retryAtMs <= nowMs);
  return isDue ? "all slots are busy" : undefined;
}

/** Visits every timer in time slices. Resolves to the milliseconds spent, excluding yields. Rejects with the reason of `signal`. */
export async function walkTimers(
  { engine, realClock }: Pick<ServedRuntime, "engine" | "realClock">,
  visit: (slot: number) => void,
  signal?: AbortSignal,
): Promise<number> {
  const { timers } = engine.data;
  const slices = new TimeSlice(realClock);
  let walkMs = 0;
  let fromMs = realClock.monotonicMs();
  for (let slot = 0; slot < timers.slotCount; slot++) {
    if (timers.has(slot)) visit(slot);
    if (!slices.isOver) continue;
    walkMs += realClock.monotonicMs() - fromMs;
    await slices.next();
    signal?.throwIfAborted();
    fromMs = realClock.monotonicMs();
  }
  return walkMs + realClock.monotonicMs() - fromMs;
}
