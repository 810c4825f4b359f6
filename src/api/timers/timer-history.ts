import type { InputOf } from "../../contract/operations.ts";
import type { FinishedRun } from "../../core/model/runs/history.ts";
import { optionError } from "../../core/options/option-parser.ts";
import { isOneShot } from "../../core/plan/recurrence.ts";
import { parseUtcMoment } from "../../core/time/moment.ts";
import type { HistoryEntry } from "../../core/views/views.ts";
import { findItem, type rejectEnqueuedJob } from "../../engine/commands/find-item.ts";
import type { Engine } from "../../engine/engine.ts";
import { lastRowOf } from "../../engine/retention/evicted-items.ts";
import type { Chunk, OnGaps } from "../shared/handler-table.ts";
import type { QueryContext } from "../shared/query-context.ts";
import { RemovedJobs, viewRetainedRow } from "../shared/removed-jobs.ts";

function parseTimeParam(
  { clock }: QueryContext["engine"],
  time: string | number | undefined,
  label: string,
  { isAfter = false } = {},
): number | undefined {
  if (typeof time === "number") return isAfter ? time + 1 : time;
  return time === undefined ? undefined : parseUtcMoment(time, label, clock.nowMs(), isAfter);
}

/**
 * Lists finished occurrences, newest first. The cursor is a row's sequence number. Throws `KRON_TIMER_NOT_FOUND` or
 * `KRON_OPTION_INVALID`.
 */
export async function* listHistory(
  { engine, history }: QueryContext,
  input: InputOf<"timer.history">,
  onGaps: OnGaps,
  checkId: typeof rejectEnqueuedJob,
): AsyncIterable<Chunk<HistoryEntry>> {
  const { id: timerId } = input;
  const { sinceMs, beforeMs, below, includes } = parseHistoryRange(engine, input);
  let { limit: remaining = Number.POSITIVE_INFINITY } = input;

  const { items } = engine.state;
  // The history may still have rows for a timer that has been evicted from the state.
  const last = items.indexOf(timerId) === undefined ? await lastRowOf(engine.state, history, timerId) : undefined;
  checkId(engine.state, timerId, last);
  const itemIndex = last === undefined ? findItem(engine.state, timerId) : undefined;
  const definition = itemIndex === undefined ? last?.definition : engine.state.definitionOf(itemIndex);
  const createdAtMs = itemIndex === undefined ? (last?.createdAtMs ?? 0) : items.createdAtMs.get(itemIndex);

  // If we find as many rows as the timer has ever had, nothing is missing, whatever else was pruned.
  let unseenRows = itemIndex === undefined ? Number.POSITIVE_INFINITY : items.historyCount.get(itemIndex);
  let visibleRows = definition?.history?.count ?? history.retention.count;
  // The retention count applies from the newest row, even on later pages.
  const filter = Number.isFinite(visibleRows) ? { timerId } : { timerId, sinceMs, beforeMs, below };

  const removedJobs = new RemovedJobs({ engine, history });
  for await (const batch of history.read(filter)) {
    const rows = [];
    // A recurring timer's history accounts for every occurrence, even if its job has been removed.
    for (const row of batch.rows) if (!row.isOneShot || !(await removedJobs.hasRow(row))) rows.push(row);

    const wanted = rows.slice(0, visibleRows).filter(includes).slice(0, remaining);
    yield wanted.map((row) => [viewRetainedRow(engine.state, row), row.seq]);

    const hidden = rows[visibleRows];
    visibleRows -= rows.length;
    remaining -= wanted.length;
    unseenRows -= rows.length;
    if (remaining === 0) return onGaps(await history.gaps({ sinceMs: Number.POSITIVE_INFINITY }));
    if (hidden === undefined) continue;

    // Rows beyond the retention count are reported as pruned.
    const gaps = await history.gaps({ sinceMs: Number.POSITIVE_INFINITY });
    return onGaps({ ...gaps, ...(hidden.finishedAtMs >= sinceMs && { prunedUntilMs: hidden.finishedAtMs }) });
  }

  if (unseenRows <= 0) return;
  const scope = { isOneShot: definition !== undefined && isOneShot(definition), ageMs: definition?.history?.ageMs };
  onGaps(await history.gaps({ ...scope, sinceMs: Math.max(sinceMs, createdAtMs) }));
}

export function parseHistoryRange(engine: Engine, input: InputOf<"timer.history">) {
  const sinceMs = parseTimeParam(engine, input.since, "since") ?? 0;
  const beforeMs = parseTimeParam(engine, input.until, "until", { isAfter: true }) ?? Number.POSITIVE_INFINITY;
  const below = parseCursor(input.cursor) ?? Number.POSITIVE_INFINITY;
  const includes = ({ seq, finishedAtMs }: FinishedRun): boolean =>
    seq < below && finishedAtMs >= sinceMs && finishedAtMs < beforeMs;
  return { sinceMs, beforeMs, below, includes };
}

function parseCursor(cursor: string | undefined): number | undefined {
  if (cursor === undefined) return undefined;
  if (/^[1-9]\d{0,14}$/.test(cursor)) return Number(cursor);
  throw optionError("cursor", "Invalid cursor: pass the `next` value from an earlier page");
}
