/** The Overview view: timer counts, run stats, recent errors, and throughput charts. */

import type { RuntimeStats } from "../../api/contract/results.ts";
import { timerStates } from "../../core/views/views.ts";
import { displayWidth, formatBytes, formatCount, formatElapsed } from "../../text/format.ts";
import { toneOf } from "../../text/palette.ts";
import type { Model } from "../model/model.ts";
import {
  bar,
  cell,
  chartLines,
  clockTime,
  downsample,
  formatRate,
  formatRoughDuration,
  heading,
  listRow,
  type Row,
  row,
  type Span,
  sideBySide,
  span,
} from "./row.ts";

const labelWidth = 12;

/** Renders the Overview view. */
export function overviewRows(model: Model, columns: number, height: number): Row[] {
  const { stats } = model;
  if (stats === undefined) return [row(), row(["  No data yet.", "dim"])];
  const left = Math.floor(columns * 0.34);
  const right = columns - left - 2;
  const upper = sideBySide(statesSection(stats, left), left, statsSection(model, stats, right));
  // Each chart gets at least one line, and they split whatever space is left.
  const failures = failuresSection(model, columns, Math.max(1, height - upper.length - 6));
  const chartRows = Math.max(1, Math.min(14, Math.floor((height - upper.length - failures.length - 3) / 2)));
  return [
    ...upper,
    row(),
    ...failures,
    ...chart("runs/s", model.runsPerSecond, columns, chartRows, "good"),
    ...chart("failed attempts/s", model.failuresPerSecond, columns, chartRows, "bad"),
  ];
}

/** The timers that failed most recently, with their errors. */
function failuresSection({ failures, nowMs }: Model, columns: number, maxRows: number): Row[] {
  const title = "Recent errors";
  if (failures === undefined) return [heading(title, columns), row()];
  const { items, cursor } = failures;
  if (items.length === 0) return [heading(title, columns), row(["  No errors", "good"])];
  const top = Math.max(0, Math.min(cursor, items.length - 1) - maxRows + 1);
  const idWidth = Math.min(Math.floor(columns * 0.4), Math.max(...items.map(({ timer }) => displayWidth(timer.id))));
  const lines = items.slice(top, top + maxRows).map(({ timer, atMs, error }, at): Row => {
    const tone = timer.lastOutcome === "SUCCEEDED" && timer.state !== "retrying" ? "warn" : "bad";
    const ago = cell(`${formatRoughDuration(nowMs - atMs)} ago`, 8, "right");
    return listRow(top + at, top + at === cursor, cell(timer.id, idWidth), [` ${ago}  `, "dim"], [error, tone]);
  });
  return [heading(title, columns), ...lines];
}

function statesSection({ states, status, isComplete }: RuntimeStats, width: number): Row[] {
  const total = Math.max(1, status.timers);
  const lines = timerStates.map((name): Row => {
    const count = states[name];
    const barWidth = Math.max(0, width - labelWidth - 11);
    const shown = count === 0 ? "" : bar(count / total, barWidth).replaceAll("░", " ");
    return row(
      [cell(name, labelWidth), count === 0 ? "dim" : toneOf(name)],
      cell(formatCount(count), 9, "right"),
      "  ",
      [shown, toneOf(name)],
    );
  });
  return [heading(isComplete ? "Timers" : "Timers (counting…)", width, formatCount(status.timers)), ...lines];
}

function statsSection(model: Model, stats: RuntimeStats, width: number): Row[] {
  const { status, lateness, sizes, freeBytes, clock, totals } = stats;
  const line = (label: string, ...spans: readonly (Span | string)[]): Row =>
    row([cell(label, labelWidth), "dim"], ...spans);
  const perSecond = model.runsPerSecond.at(-1);
  const inFlight = bar(status.running / Math.max(1, status.concurrency), Math.min(20, Math.max(4, width - 44)));
  return [
    heading("Runs", width, `${status.mode} ${status.version}`),
    line("running", `${formatCount(status.running)} of ${formatCount(status.concurrency)}  `, [inFlight, "good"]),
    line(
      "queued",
      `${formatCount(status.waiting)} waiting, ${formatCount(status.due)} due`,
      ...abandonedSpans(status.abandoned),
    ),
    line(
      "rate",
      perSecond === undefined ? "-" : `${formatRate(perSecond)}/s`,
      [`   ${formatCount(totals.succeeded)} succeeded, `, "dim"],
      [`${formatCount(totals.dead)} dead`, totals.dead > 0 ? "bad" : "dim"],
    ),
    line("start delay", ...latenessSpans(lateness)),
    line("missed", `${formatCount(totals.missed)} missed, ${formatCount(totals.skipped)} skipped`),
    line("journal", `${formatBytes(sizes.journalBytes)}, entry ${formatCount(status.lastIndex)}`),
    line("snapshot", formatBytes(sizes.snapshotBytes), ...freeSpans(freeBytes)),
    line(
      "memory",
      model.connection.kind === "files" ? "-" : formatBytes(status.rssBytes),
      ...(status.isWritable ? [] : [["   disk full", "bad"] as const]),
    ),
    line("clock", ...clockSpans(model, clock)),
  ];
}

function abandonedSpans(count: number): Span[] {
  return count === 0 ? [] : [[`, ${formatCount(count)} abandoned`, "warn"]];
}

function latenessSpans({ count, p50Ms, p99Ms }: RuntimeStats["lateness"]): Span[] {
  if (p50Ms === null || p99Ms === null) return [["no runs in the last minute", "dim"]];
  const tone = p99Ms >= 1_000 ? "bad" : p99Ms >= 100 ? "warn" : "good";
  return [
    [`p50 ${formatMs(p50Ms)}  p99 `, "plain"],
    [formatMs(p99Ms), tone],
    [`  ${formatCount(count)} runs/min`, "dim"],
  ];
}

function formatMs(value: number): string {
  return value < 1_000 ? `${value}ms` : formatElapsed(value);
}

function freeSpans(freeBytes: number | null): Span[] {
  if (freeBytes === null) return [];
  return [[`, ${formatBytes(freeBytes)} free on disk`, freeBytes < 256 * 1024 * 1024 ? "bad" : "dim"]];
}

function clockSpans({ zone }: Model, { count, lastAtMs, lastDeltaMs }: RuntimeStats["clock"]): Span[] {
  if (count === 0 || lastAtMs === null || lastDeltaMs === null) return [["steady", "dim"]];
  const by = `${lastDeltaMs < 0 ? "-" : "+"}${formatMs(Math.abs(lastDeltaMs))}`;
  return [
    [`stepped ${by} at ${clockTime(lastAtMs, zone)}`, "warn"],
    [`, ${formatCount(count)} total`, "dim"],
  ];
}

/** A full-width chart, `rows` lines tall. If there are more seconds than columns, each column averages several. */
function chart(title: string, values: readonly number[], columns: number, rows: number, tone: Span[1]): Row[] {
  const width = columns - 2;
  const secondsPerColumn = Math.max(1, Math.ceil(values.length / width));
  const points = downsample(values, secondsPerColumn);
  const max = Math.max(0, ...points);
  const caption = `last ${span(values.length * 1_000)}, peak ${formatRate(max)}`;
  const lines = chartLines(points, width, rows, max).map((bars) => row(" ", [bars, tone]));
  return [heading(title, columns, caption), ...lines];
}
