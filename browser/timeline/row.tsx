/**
 * Draws one timeline row and builds its tooltips. A single timer gets one mark per run, and a group gets an area chart.
 */

import type { VNode } from "preact";
import type { Mark, PastSeries, TimelineRow, TimelineView } from "../../src/contract/results/dashboard-views.ts";
import { dayMs, minuteMs } from "../../src/core/time/units.ts";
import { needsAttention } from "../../src/core/views/timer-condition.ts";
import { formatCount, pluralize } from "../../src/text/format.ts";
import { capitalize, formatDurationLabel, sentence, sentences } from "../../src/text/prose.ts";
import { runHref, searchHref, timerGroupSearchTerm } from "../route.ts";
import { clockChangesFor, describeSchedule } from "../schedule-text.ts";
import { jobOutcomeLabels, outcomeLabels, type TimeFormatter } from "../text.ts";
import { conditionLabels, describeConditions, notableConditions } from "../timer-condition.ts";
import type { Bucket, Scale } from "./scale.ts";
import {
  bar,
  blockWidth,
  failedBlock,
  label,
  largestCount,
  rowHeight,
  rowMiddle,
  steppedArea,
  textWidth,
} from "./shapes.tsx";

/** A mark that shows a tooltip on hover or when selected with the arrow keys. */
export interface Hotspot {
  readonly left: number;
  readonly right: number;
  readonly title: string;
  readonly text?: string;
  /** Set for failed, missed, and waiting runs. */
  readonly tone?: "bad" | "warn" | undefined;
  readonly href?: string | undefined;
  /** The failed run, so the tooltip can fetch its error. */
  readonly failed?: Mark | undefined;
}

/** Drawing context shared by all rows. */
export interface ChartContext {
  readonly view: TimelineView;
  readonly scale: Scale;
  readonly times: TimeFormatter;
  readonly isLive: boolean;
}

/** A rendered row. `hotspots` is sorted from left to right. */
export interface DrawnRow {
  readonly row: TimelineRow;
  readonly scale: Scale;
  readonly chart: VNode;
  readonly hotspots: readonly Hotspot[];
}

interface Drawing extends ChartContext {
  readonly row: TimelineRow;
  readonly shapes: (VNode | null)[];
  readonly hotspots: Hotspot[];
}

/** A single run, or all the runs in one time bucket. */
export interface Span extends Omit<Bucket, "index"> {
  readonly mark?: Mark | undefined;
}

/** Runs that are typically closer than this many pixels merge into a line. */
const minRunGap = 8;
/** The base distance, in pixels, below which failures or misses merge into one block. */
const minFailureGap = 12;
/** A peak needs at least this many runs to be labeled with its count. */
const minPeakCount = 100;

/** Renders a row and collects its tooltip targets. */
export function drawRow(row: TimelineRow, context: ChartContext): DrawnRow {
  const drawing: Drawing = { ...context, row, shapes: [], hotspots: [] };
  if (row.kind === "timer") {
    drawDueTimes(drawing);
    drawRuns(drawing);
    drawMissed(drawing, "dropped");
    drawMissed(drawing, "missed");
    drawFailures(drawing);
  } else drawCounts(drawing);
  drawRunning(drawing);
  drawStatus(drawing);

  const chart = (
    <svg class="chart" width={context.scale.right} height={rowHeight} aria-hidden="true">
      {drawing.shapes}
    </svg>
  );
  return { row, scale: context.scale, chart, hotspots: drawing.hotspots.sort((a, b) => a.left - b.left) };
}

function drawRuns(drawing: Drawing): void {
  const { row, scale, times, shapes, hotspots } = drawing;
  const runs = spansFor(drawing, "succeeded");
  const gap = row.hasAllMarks ? medianGap(runs.map(({ left }) => left)) : 1;

  if (gap < minRunGap) {
    for (const { left, right } of mergeSpans(runs, gap * 1.5 + 1)) {
      const from = left - scale.left < gap ? scale.left : left;
      const to = scale.middle - right < gap && row.nextAtMs !== undefined ? scale.middle : right + 1;
      shapes.push(bar("succeeded", from, Math.max(3, to - from), 4));
    }
  }

  const others = row.marks.filter(({ outcome }) => outcome === "CANCELLED" || outcome === "SKIPPED_OVERLAP");
  for (const run of [...runs, ...marksToSpans(others, scale)]) {
    const { left, right, count, mark } = run;
    if (mark === undefined) {
      hotspots.push({
        left,
        right,
        title: `${pluralize(count, "run")} succeeded`,
        text: formatSpan(run, times),
        href: spanSearchHref(drawing, run),
      });
      continue;
    }

    const { outcome, dueAtMs, fromMs, durationMs, runId } = mark;
    const hasWaited = scale.pixels(fromMs - dueAtMs) > 3;
    if (gap >= minRunGap && runId !== undefined) {
      if (hasWaited) shapes.push(bar("waited", scale.x(dueAtMs), left - scale.x(dueAtMs) - 1));
      shapes.push(bar(outcomeLabels[outcome], left, Math.max(3, right - left)));
    }

    const text = sentences(
      durationMs !== undefined && `Took ${formatDurationLabel(durationMs)}.`,
      hasWaited && `Was due ${times.at(dueAtMs)}.`,
    );
    hotspots.push({
      left,
      right,
      title: `${capitalize(formatInstant(drawing, fromMs))}, ${labelsOf(drawing)[outcome]}`,
      text,
      href: runId && runHref(mark.timerId, runId),
    });
  }
}

function drawMissed(drawing: Drawing, list: "missed" | "dropped"): void {
  const { view, times, shapes, hotspots } = drawing;
  const isOnPurpose = list === "dropped";
  for (const missed of mergeSpans(spansFor(drawing, list), minFailureGap + 14)) {
    const { count, fromMs, toMs } = missed;
    const { left, right } = widen(missed, 14, drawing);
    shapes.push(bar(isOnPurpose ? "quiet" : "missed", left, right - left));

    const wasDown = view.downtimes.some((downtime) => downtime.fromMs <= fromMs && toMs <= downtime.toMs);
    const verb = isOnPurpose ? "missed on purpose" : "missed";
    const title =
      count === 1 && missed.mark
        ? `${capitalize(formatInstant(drawing, fromMs))}, ${verb}`
        : `${pluralize(count, "run")} ${verb}, ${formatSpan(missed, times)}`;
    const text = isOnPurpose
      ? "The timer was paused, changed, or cancelled."
      : sentences(wasDown && "Kron wasn't running.", "Missed runs won't be made up.");
    hotspots.push({
      left,
      right,
      title,
      text: sentences(text, missed.mark?.isEstimated && "Its schedule has changed since, so the times are estimates."),
      tone: isOnPurpose ? undefined : "warn",
      href: missedHref(drawing),
    });
  }
}

/** Search goes by when missed runs were recorded, so this link has no time range. */
function missedHref({ row }: Drawing): string {
  return searchHref(timerGroupSearchTerm(row), "is:missed");
}

function labelsOf({ row }: Drawing): typeof outcomeLabels | typeof jobOutcomeLabels {
  return row.kind === "task" ? jobOutcomeLabels : outcomeLabels;
}

function drawFailures(drawing: Drawing): void {
  const { times, shapes, hotspots } = drawing;
  const runs = spansFor(drawing, "dead");
  for (const failed of mergeSpans(runs, minFailureGap + 4)) {
    const { count, mark } = failed;
    const { left, right } = widen(failed, blockWidth(count), drawing);
    shapes.push(failedBlock(left, right - left, count));
    const isSingle = count === 1 && mark !== undefined;
    hotspots.push({
      left,
      right,
      title: isSingle
        ? `${capitalize(formatInstant(drawing, mark.fromMs))}, ${labelsOf(drawing).DEAD}`
        : `${pluralize(count, "run")} failed, ${formatSpan(failed, times)}`,
      text: "",
      tone: "bad",
      href: isSingle ? runHref(mark.timerId, mark.runId) : spanSearchHref(drawing, failed, "is:dead"),
      failed: mark,
    });
  }
}

function drawDueTimes(drawing: Drawing): void {
  const { row, view, scale, times, shapes, hotspots } = drawing;
  const { id, nextAtMs, typicalMs, schedule } = row;
  const usually = typicalMs !== undefined && `Usually takes ${formatDurationLabel(typicalMs)}.`;
  const due = (atMs: number): Hotspot => ({
    left: Math.max(scale.middle, scale.x(atMs)),
    right: Math.max(scale.middle, scale.x(atMs + (typicalMs ?? 0))),
    title: `Due ${formatInstant(drawing, atMs)}`,
    text: sentences(sentence(capitalize(times.relative(atMs))), usually),
  });

  if (nextAtMs !== undefined && nextAtMs >= scale.toMs) {
    shapes.push(offscreenLabel(nextAtMs, drawing));
    hotspots.push({ ...due(nextAtMs), left: scale.right - 80 });
    return;
  }

  const ticks = row.dueTimes?.filter((atMs) => scale.isVisible(atMs)).map(due);
  const gap = ticks === undefined ? 1 : medianGap(ticks.map(({ left }) => left));
  if (ticks === undefined || gap < minRunGap) {
    const spans =
      ticks?.map((tick) => ({ ...tick, fromMs: 0, toMs: 0, count: 1 })) ??
      scale.buckets(view, "future", row.counts.due);
    for (const { left, right } of mergeSpans(spans, gap * 1.5 + 1)) {
      const from = left - scale.middle < gap + 4 ? scale.middle + 4 : left;
      const to = scale.right - right < gap ? scale.right : right;
      shapes.push(<line class="dots" x1={from} x2={Math.max(from + 2, to)} y1={rowMiddle} y2={rowMiddle} />);
      const title = schedule === undefined ? "Due" : describeSchedule(schedule, id, times.zone.name);
      hotspots.push({
        left: from,
        right: to,
        title,
        text: sentences(nextAtMs !== undefined && `Next run ${times.at(nextAtMs)}.`, usually),
      });
    }
    return;
  }

  for (const tick of ticks) {
    if (tick.right - tick.left > 4) shapes.push(bar("length", tick.left, tick.right - tick.left));
    shapes.push(bar("due", tick.left, 2));
    hotspots.push(tick);
  }

  for (const { effect, firstLocalMs, offsetBeforeMs, offsetAfterMs } of clockChangesFor(
    schedule,
    id,
    times.nowMs,
    scale.toMs,
  )) {
    const repeatedAtMs = firstLocalMs - offsetAfterMs;
    const hasEnded = (row.dueTimes?.at(-1) ?? 0) < firstLocalMs - offsetBeforeMs;
    if (effect !== "run once" || hasEnded || !scale.isVisible(repeatedAtMs)) continue;
    const x = scale.x(repeatedAtMs) + 1;
    shapes.push(<circle class="once" cx={x} cy={rowMiddle} r={3} />);
    hotspots.push({
      left: x - 3,
      right: x + 3,
      title: "Repeated hour (DST)",
      text: "This time occurs twice. The timer runs only the first time.",
    });
  }
}

function drawCounts(drawing: Drawing): void {
  const { row, view, scale, times, shapes, hotspots } = drawing;
  const { succeeded, dead, missed, due } = row.counts;
  const past = scale.buckets(view, "past", succeeded, dead, missed);
  const future = scale.buckets(view, "future", due);
  const size = { maxCount: largestCount([...past, ...future], 4), bottom: rowHeight - 4, height: rowHeight - 9 };

  const ran = scale.buckets(view, "past", succeeded, dead);
  shapes.push(
    steppedArea({ className: "ran", steps: ran, ...size }, scale),
    steppedArea({ className: "later", steps: future, ...size }, scale),
  );

  for (const step of past) {
    const { index, left, right, count } = step;
    const [failedCount = 0, missedCount = 0] = [dead, missed].map((list) => list?.[index]);
    const baselineBar = (className: string, height: number): VNode => (
      <rect
        class={className}
        x={left + 0.5}
        y={size.bottom - height}
        width={Math.max(3, right - left - 1)}
        height={height}
        rx={1}
      />
    );

    if (missedCount > 0) shapes.push(baselineBar("missed", 9));
    if (failedCount > 0) shapes.push(baselineBar("failed", 7));

    const title = sentence(
      pluralize(count, "run"),
      failedCount > 0 && `${formatCount(failedCount)} dead`,
      missedCount > 0 && `${formatCount(missedCount)} missed`,
    ).slice(0, -1);
    const missedTone = missedCount > 0 ? "warn" : undefined;
    const tone = failedCount > 0 ? "bad" : missedTone;
    hotspots.push({
      left,
      right,
      title,
      text: formatSpan(step, times),
      tone,
      href: tone === "warn" ? missedHref(drawing) : spanSearchHref(drawing, step, failedCount > 0 ? "is:dead" : ""),
    });
  }

  for (const step of future)
    hotspots.push({ ...step, title: `${pluralize(step.count, "run")} due`, text: formatSpan(step, times) });

  for (const steps of [ran, future]) {
    const peak = findPeak(steps);
    const isAlone = peak !== undefined && !steps.some(({ left }) => left > peak.left && left < peak.right + 50);
    const hasRoom = peak !== undefined && peak.right + 50 < (steps === ran ? scale.middle : scale.right);
    if (isAlone && hasRoom) shapes.push(label("", peak.right + 5, formatCount(peak.count)));
  }

  if (row.nextAtMs !== undefined && row.nextAtMs >= scale.toMs) shapes.push(offscreenLabel(row.nextAtMs, drawing));
}

/** A label like `Mon 06:30 →`, for a due time past the right edge. */
function offscreenLabel(atMs: number, { scale, times }: ChartContext): VNode {
  const day = atMs - times.nowMs < 6 * dayMs ? times.weekday(atMs).slice(0, 3) : times.monthAndDay(atMs);
  const clock = times.clock(atMs);
  return label("faint", scale.right - 6, `${times.when(atMs) === clock ? "" : `${day} `}${clock} →`, "end");
}

function drawRunning({ row, scale, times, isLive, shapes, hotspots }: Drawing): void {
  const { typicalMs } = row;
  for (const { timerId, runId, fromMs } of row.kind === "timer"
    ? row.marks.filter(({ outcome }) => outcome === "RUNNING")
    : []) {
    const left = Math.min(scale.x(fromMs), scale.middle - 3);
    shapes.push(
      bar("rest", left, scale.x(fromMs + (typicalMs ?? 0)) - left),
      bar("running", left, scale.middle - left),
    );
    const text = sentences(typicalMs !== undefined && `Usually takes ${formatDurationLabel(typicalMs)}.`);
    hotspots.push({
      left,
      right: scale.middle,
      title: `${isLive ? "Running" : "Was running"} since ${times.when(fromMs)}`,
      text,
      href: runHref(timerId, runId),
    });
  }
}

/** Labels a row, beside the "now" line, with its timers' conditions and what's waiting. */
function drawStatus({ row, scale, times, shapes, hotspots }: Drawing): void {
  const { conditions = {}, waitingCount, waitingSinceMs = times.nowMs } = row;
  const isAllPaused = conditions.paused === row.timerCount;
  const shown = notableConditions(conditions).filter(
    (name) => needsAttention(name) || (name === "paused" && isAllPaused),
  );
  const isUniform = row.kind === "timer" || isAllPaused;
  const status = isUniform ? shown.map((name) => conditionLabels[name]).join() : describeConditions(conditions, shown);

  // A busy queue always has jobs that wait briefly, so ignore short waits.
  const waitingLabel =
    waitingCount > 0 && times.nowMs - waitingSinceMs >= 5_000 && `${formatCount(waitingCount)} waiting`;
  const text = [waitingLabel, status, row.isRemoved && "removed"].filter(Boolean).join(", ");
  const isWarning = waitingLabel !== false || shown.some(needsAttention);
  if (text === "") return;

  shapes.push(label(isWarning ? "warn halo" : "halo", scale.middle + 8, text));
  const right = scale.middle + 8 + textWidth(text);
  if (waitingLabel === false) {
    hotspots.push({ left: scale.middle + 8, right, title: capitalize(text), tone: isWarning ? "warn" : undefined });
    return;
  }

  const left = Math.min(scale.x(waitingSinceMs), scale.middle - 6);
  shapes.push(bar("waiting", left, scale.middle - left, 14));
  hotspots.push({
    left,
    right,
    title: text,
    text: `Since ${times.when(waitingSinceMs)}.`,
    tone: "warn",
    href: searchHref(timerGroupSearchTerm(row), "is:waiting"),
  });
}

/** Returns the tallest bucket, if it reaches `minPeakCount` and is at least twice the median. */
export function findPeak(steps: readonly Bucket[]): Bucket | undefined {
  const sorted = steps.toSorted((a, b) => b.count - a.count);
  const [peak] = sorted;
  const usualCount = sorted.length < 4 ? 0 : (sorted[sorted.length >> 1]?.count ?? 0);
  return peak !== undefined && peak.count >= Math.max(minPeakCount, 2 * usualCount) ? peak : undefined;
}

/** Returns the runs with one kind of outcome: individually if the server sent them all, otherwise by bucket. */
export function spansFor({ row, view, scale }: ChartContext & Pick<Drawing, "row">, list: PastSeries): Span[] {
  return row.hasAllMarks
    ? marksToSpans(
        row.marks.filter((mark) => mark.series === list),
        scale,
      )
    : scale.buckets(view, "past", row.counts[list]);
}

function marksToSpans(marks: readonly Mark[], scale: Scale): Span[] {
  return marks
    .filter(({ fromMs, toMs }) => scale.isVisible(fromMs, toMs))
    .map((mark) => ({
      fromMs: mark.fromMs,
      toMs: mark.toMs,
      count: mark.count,
      left: scale.x(mark.fromMs),
      right: scale.x(mark.toMs),
      mark,
    }))
    .sort((a, b) => a.left - b.left);
}

/** Merges neighbors that are less than `gap` pixels apart. A merged span keeps the last one's mark. */
function mergeSpans(spans: readonly Span[], gap: number): Span[] {
  const all: Span[] = [];
  for (const next of spans) {
    const last = all.at(-1);
    if (last === undefined || next.left - last.right >= gap) all.push(next);
    else
      all[all.length - 1] = {
        ...next,
        fromMs: last.fromMs,
        left: last.left,
        right: Math.max(last.right, next.right),
        count: last.count + next.count,
      };
  }
  return all;
}

/** Widens a span to at least `minWidth`, without crossing the "now" line. */
function widen({ left, right }: Span, minWidth: number, { scale }: Drawing): Pick<Span, "left" | "right"> {
  const width = Math.max(minWidth, right - left);
  const from = Math.min(left, scale.middle - width);
  return { left: from, right: from + width };
}

/**
 * Returns the median gap between neighbors, or Infinity if there are so few that they should always be drawn
 * individually.
 */
function medianGap(positions: readonly number[]): number {
  const gaps = positions.slice(1).map((x, index) => x - (positions[index] ?? 0));
  return gaps.length < 4 ? Number.POSITIVE_INFINITY : (gaps.sort((a, b) => a - b)[gaps.length >> 1] ?? 0);
}

function formatInstant({ view, times }: Drawing, atMs: number): string {
  return times.when(atMs, { hasSeconds: view.stepMs < minuteMs });
}

function formatSpan({ fromMs, toMs }: Span, times: TimeFormatter): string {
  return times.range(fromMs, toMs);
}

/**
 * Links to a search for a span's runs. Buckets use a run's start time and search uses its finish time, so the range is
 * extended.
 */
function spanSearchHref({ row, view }: Drawing, { fromMs, toMs }: Span, term = ""): string {
  const instant = (atMs: number): string => `${new Date(atMs).toISOString().slice(0, 19)}Z`;
  return searchHref(
    timerGroupSearchTerm(row),
    term,
    `since:${instant(fromMs)}`,
    `until:${instant(toMs + view.stepMs + (row.typicalMs ?? 0))}`,
  );
}
