/** Renders the timer detail view (definition, history, output, and live events) and the Events view. */

import type { Zone } from "../../core/time/zone.ts";
import { formatCount, formatElapsed } from "../../text/format.ts";
import { type Tone, toneOf } from "../../text/palette.ts";
import { wrapText } from "../../text/width.ts";
import { type Model, runKey, stateLabel } from "../model/model.ts";
import type { EventInfo, HistoryInfo, TimerDetail } from "../source.ts";
import { cell, clockTime, countdown, dayTime, heading, type Row, row, type Span, sideBySide } from "./row.ts";

/** Renders the timer detail view. */
export function detailRows(model: Model, columns: number, height: number): Row[] {
  const { detail } = model;
  if (detail === undefined) return [];
  const { data, error, log, id } = detail;
  if (data === undefined)
    return [heading(id, columns), row([`  ${error ?? "…"}`, error === undefined ? "dim" : "bad"])];

  const right = Math.min(34, Math.floor(columns * 0.36));
  const left = columns - right - 2;
  const upperRows = Math.max(6, Math.floor(height * 0.5));
  const upper = sideBySide(definitionSection(model, data, left), left, nextRunsSection(model, data, right)).slice(
    0,
    upperRows,
  );

  const lower = [...outputSection(data, columns, height), ...logSection(model, log, columns, height)];
  const historyRows = Math.max(2, height - upper.length - lower.length);
  const history = historySection(model, data, columns, historyRows);
  while (history.length < historyRows && lower.length > 0) history.push(row());
  return [...upper, ...history, ...lower];
}

/** The tail of the latest run's output. */
function outputSection({ output }: TimerDetail, columns: number, height: number): Row[] {
  if (output === undefined || output.lines.length === 0) return [];
  const maxRows = Math.max(2, Math.floor(height * 0.2));
  const lines = output.lines.slice(-maxRows).map((line) => row(`  ${line}`));
  return [heading("Output", columns, output.runId), ...lines];
}

/** The timer's events since the view was opened. */
function logSection({ zone }: Model, log: readonly EventInfo[], columns: number, height: number): Row[] {
  if (log.length === 0) return [];
  const maxRows = Math.max(2, Math.floor(height * 0.2));
  // Every line is about this timer, so show the run ID in the timer column.
  const lines = log.slice(-maxRows).map((item) => eventRow({ ...item, timerId: item.runId }, zone, columns, false));
  return [heading("Live", columns), ...lines];
}

function definitionSection(model: Model, { timer, lines, runs }: TimerDetail, width: number): Row[] {
  const state: Row = row(
    [cell("state", 11), "dim"],
    [stateLabel(model, timer.condition), toneOf(timer.condition)],
    ...liveSpans(runs, model.progress),
  );
  const rest = lines.flatMap(([name, value]) =>
    wrapText(value, width - 11, { breaksWords: true }).map((part, at) =>
      row([cell(at === 0 ? name : "", 11), "dim"], part),
    ),
  );
  return [heading(timer.id, width), state, ...rest];
}

function liveSpans(runs: TimerDetail["runs"], progress: ReadonlyMap<string, number>): Span[] {
  const [first] = runs;
  if (first === undefined) return [];
  const fraction = progress.get(runKey(first));
  const percent = fraction === undefined ? "" : `, ${Math.round(fraction * 100)}%`;
  const others = runs.length > 1 ? `, ${formatCount(runs.length - 1)} more` : "";
  return [[`  ${first.runId} attempt ${first.attempt} of ${first.maxAttempts}${percent}${others}`, "dim"]];
}

function nextRunsSection(
  { zone, nowMs }: Model,
  { nextRunsMs, isFixedDelay, timer }: TimerDetail,
  width: number,
): Row[] {
  const lines = nextRunsMs.map((atMs) => row(dayTime(atMs, zone), [`  ${countdown(atMs, nowMs)}`, "dim"]));
  if (timer.state === "paused") lines.unshift(row(["paused; if resumed, runs at:", "info"]));
  if (lines.length === 0) lines.push(row(["none", "dim"]));
  if (isFixedDelay && nextRunsMs.length > 0) lines.push(row(["later runs depend on finish time", "dim"]));
  return [heading("Next", width), ...lines];
}

function historySection(model: Model, { history }: TimerDetail, columns: number, maxRows: number): Row[] {
  const lines = history.flatMap((entry) => entryRows(model, entry));
  const scroll = Math.min(model.detail?.scroll ?? 0, Math.max(0, lines.length - maxRows + 1));
  const more = lines.length > maxRows - 1 ? `line ${formatCount(scroll + 1)} of ${formatCount(lines.length)}` : "";
  if (lines.length === 0) lines.push(row(["  No runs yet", "dim"]));
  return [heading("History", columns, more), ...lines.slice(scroll, scroll + maxRows - 1)];
}

function entryRows({ zone }: Model, entry: HistoryInfo): Row[] {
  const { outcome, atMs, durationMs, attempts, failures, note, isManual, count } = entry;
  const attemptsLabel = attempts > 1 ? `${attempts} attempts` : "";
  const countLabel = count > 1 ? `${formatCount(count)} times` : attemptsLabel;
  const first = row(
    [`  ${dayTime(atMs, zone)} `, "dim"],
    [cell(outcome, 16), toneOf(outcome)],
    cell(durationMs === undefined ? "" : formatElapsed(durationMs), 8, "right"),
    [` ${cell(isManual ? "manual" : "", 7)} ${cell(countLabel, 11)} `, "dim"],
    [note, outcome === "DEAD" ? "bad" : "dim"],
  );

  const others = failures.map((failure) =>
    row(
      [`${" ".repeat(17)}└ ${cell(`attempt ${failure.attempt}`, 11)}`, "dim"],
      [cell(failure.outcome, 10), toneOf(failure.outcome)],
      [`${cell(formatElapsed(failure.durationMs), 8, "right")}  ${failure.error}`, "dim"],
    ),
  );
  return [first, ...others];
}

/** Renders the Events view, with the newest event at the bottom. */
export function eventsRows(model: Model, columns: number, height: number): Row[] {
  const { items, isPaused, unseen, scrollback } = model.events;
  const visible = Math.max(1, height - 1);
  const end = Math.max(Math.min(visible, items.length), items.length - scrollback);
  const lines = items.slice(Math.max(0, end - visible), end).map((item) => eventRow(item, model.zone, columns));
  if (items.length === 0) lines.push(row([isPaused ? "  No events before the pause" : "  No events yet…", "dim"]));

  const more = unseen > 0 ? `, ${formatCount(unseen)} new` : "";
  const title = isPaused
    ? row([" Paused", "warn"], [`${more} (press Space to resume)`, "dim"])
    : row([" Live", "good"]);
  return [title, ...lines];
}

/** Minimum terminal width for showing the run ID column. */
const minColumnsForRunId = 110;

function eventRow(
  { type, atMs, timerId, runId, text }: EventInfo,
  zone: Zone,
  columns: number,
  isRunShown = columns >= minColumnsForRunId,
): Row {
  if (type === "DROPPED") return row([`  … ${text}`, "dim"]);
  const idWidth = Math.max(10, Math.min(30, Math.floor(columns * 0.22)));
  return row(
    [` ${cell(atMs === undefined ? "" : clockTime(atMs, zone), 8)} `, "dim"],
    [cell(type, 20), eventTone(type)],
    ` ${cell(timerId ?? "", idWidth)} `,
    isRunShown ? `${cell(runId ?? "", 14)} ` : "",
    [text, "dim"],
  );
}

function eventTone(type: string): Tone {
  if (/FAILED|DEAD|LOST|TIMED_OUT|ERROR/.test(type)) return "bad";
  if (/RETRYING|MISSED|SKIPPED|WARNING|CLOCK/.test(type)) return "warn";
  if (type === "RUN_SUCCEEDED") return "good";
  return type.startsWith("TIMER") ? "accent" : "info";
}
