/** The Timeline view: a chart of upcoming runs, and the seconds in which the most timers are due. */

import { formatCount, pluralize } from "../../text/format.ts";
import { displayWidth } from "../../text/width.ts";
import { horizonsMs, type Model } from "../model/model.ts";
import {
  cell,
  chartLines,
  clockTime,
  countdown,
  dayTime,
  heading,
  type Row,
  row,
  type Span,
  shortDuration,
} from "./row.ts";

const axisWidth = 8;
/** This many timers due in the same second is highlighted as a thundering herd. */
const herdThreshold = 100;

/** Renders the Timeline view. */
export function timelineRows(model: Model, columns: number, height: number): Row[] {
  const { timeline, horizon } = model;
  const title = `Due in the next ${shortDuration(horizonsMs[horizon] ?? 0)}`;
  if (timeline === undefined) return [heading(title, columns), row(["  …", "dim"])];

  const { counts, overdue, bucketMs } = timeline;
  const total = counts.reduce((sum, count) => sum + count, 0);
  const overdueNote = overdue > 0 ? `, ${formatCount(overdue)} overdue` : "";
  const step = bucketMs < 1_000 ? `${Math.round(bucketMs)}ms` : shortDuration(bucketMs);
  const caption = `${pluralize(total, "run")}${overdueNote}, ${step} per column`;
  const chartRows = Math.max(3, Math.min(12, Math.floor(height * 0.4)));

  return [
    heading(title, columns, caption),
    ...renderChart(model, chartRows),
    ...axis(model),
    row(),
    ...peakRows(model, columns, height - chartRows - 5),
  ];
}

function renderChart({ timeline }: Model, rows: number): Row[] {
  const counts = timeline?.counts ?? [];
  const max = Math.max(1, ...counts);
  return chartLines(counts, counts.length, rows, max).map((bars, at) => {
    const baseLabel = at === rows - 1 ? "0" : "";
    const label = at === 0 ? formatCount(max) : baseLabel;
    return row([`${cell(label, axisWidth - 2, "right")} │`, "dim"], [bars, "info"]);
  });
}

/** The time axis, with as many labels as fit. */
function axis({ timeline, zone }: Model): Row[] {
  if (timeline === undefined) return [];

  const { counts, fromMs, bucketMs } = timeline;
  const isDays = counts.length * bucketMs > 86_400_000;
  const width = isDays ? 15 : 10;

  let text = "";
  for (let at = 0; at + width <= counts.length + 2; at += 2 * width) {
    const atMs = fromMs + at * bucketMs;
    const label = isDays ? dayTime(atMs, zone).slice(0, 11) : clockTime(atMs, zone);
    text = cell(text, at) + cell(label, width);
  }

  return [
    row([`${" ".repeat(axisWidth - 1)}└${"─".repeat(counts.length)}`, "dim"]),
    row([`${" ".repeat(axisWidth)}${text}`, "dim"]),
  ];
}

function peakRows(model: Model, columns: number, maxRows: number): Row[] {
  const { timeline, zone, nowMs } = model;
  const peaks = timeline?.peaks ?? [];
  const lines: Row[] = [heading("Busiest seconds", columns)];
  if (peaks.length === 0) return [...lines, row(["  No two timers are next due in the same second", "dim"])];

  const maxCount = Math.max(...peaks.map(({ count }) => count));
  // If the peaks don't all fit, drop the smallest.
  const largest = peaks.toSorted((a, b) => b.count - a.count).slice(0, Math.max(1, maxRows));
  const shown = peaks.filter((peak) => largest.includes(peak));
  const barWidth = Math.max(5, Math.floor(columns * 0.25) - 10);
  const idsWidth = columns - barWidth - 43;

  for (const { atMs, count, ids } of shown) {
    const tone: Span[1] = count >= herdThreshold ? "bad" : "plain";
    const bar = "█".repeat(Math.max(1, Math.round((count / maxCount) * barWidth)));
    lines.push(
      row(
        `  ${dayTime(atMs, zone)}  `,
        [cell(countdown(atMs, nowMs), 12), "dim"],
        [cell(formatCount(count), 8, "right"), tone],
        [` ${cell(bar, barWidth)}  `, tone === "bad" ? "bad" : "info"],
        [formatIds(ids, count, idsWidth), "dim"],
      ),
    );
  }
  return lines;
}

/** Lists as many IDs as fit, followed by a count of the rest. */
function formatIds(ids: readonly string[], count: number, width: number): string {
  const textOf = (shown: number): string => {
    const more = shown < count ? ` and ${formatCount(count - shown)} more` : "";
    return ids.slice(0, shown).join(", ") + more;
  };
  let shown = ids.length;
  while (shown > 1 && displayWidth(textOf(shown)) > width) shown -= 1;
  return textOf(shown);
}
