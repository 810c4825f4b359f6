/** Draws one timeline row and builds its tooltips. A single timer gets one mark per run, and a group gets an area chart. */

import type { VNode } from "preact";
import type { Mark, TimelineRow, TimelineView } from "../../src/api/dashboard/responses.ts";
import { dayMs, minuteMs } from "../../src/core/time/units.ts";
import { groupedNumber } from "../../src/text/format.ts";
import { runHref, searchHref, subjectWord } from "../route.ts";
import { changesOf, scheduleWords } from "../schedule-text.ts";
import { capital, counted, duration, outcomeWords, sentence, sentences, type Times } from "../text.ts";
import type { Scale, Step } from "./scale.ts";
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
export interface Spot {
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
export interface Picture {
  readonly view: TimelineView;
  readonly scale: Scale;
  readonly times: Times;
}

/** A rendered row. `spots` is sorted from left to right. */
export interface DrawnRow {
  readonly row: TimelineRow;
  readonly scale: Scale;
  readonly chart: VNode;
  readonly spots: readonly Spot[];
}

interface Drawing extends Picture {
  readonly row: TimelineRow;
  readonly shapes: (VNode | null)[];
  readonly spots: Spot[];
}

/** A single run, or all the runs in one time bucket. */
interface Stretch extends Omit<Step, "index"> {
  readonly mark?: Mark | undefined;
}

/** In pixels. Runs closer than `runGapMin` merge into a line, and failures closer than `failureGapMin` merge into one block. */
const runGapMin = 8;
const failureGapMin = 12;
/** A peak needs at least this many runs to be labeled with its count. */
const crowdMin = 100;

/** Renders a row and collects its tooltip targets. */
export function drawRow(row: TimelineRow, picture: Picture): DrawnRow {
  const drawing: Drawing = { ...picture, row, shapes: [], spots: [] };
  if (row.kind === "timer") {
    drawDueTimes(drawing);
    drawRuns(drawing);
    drawMissed(drawing);
    drawFailures(drawing);
  } else drawCounts(drawing);
  drawPresent(drawing);
  const chart = (
    <svg class="chart" width={picture.scale.right} height={rowHeight} aria-hidden="true">
      {drawing.shapes}
    </svg>
  );
  return { row, scale: picture.scale, chart, spots: drawing.spots.sort((one, other) => one.left - other.left) };
}

function drawRuns(drawing: Drawing): void {
  const { row, scale, times, shapes, spots } = drawing;
  const runs = stretchesOf(drawing, "succeeded", ({ outcome }) => outcome === "SUCCEEDED");
  const gap = row.hasAllMarks ? usualGap(runs.map(({ left }) => left)) : 1;
  if (gap < runGapMin) {
    for (const { left, right } of joined(runs, gap * 1.5 + 1)) {
      const from = left - scale.left < gap ? scale.left : left;
      const to = scale.middle - right < gap && row.pausedCount === 0 ? scale.middle : right + 1;
      shapes.push(bar("succeeded", from, Math.max(3, to - from), 4));
    }
  }
  const others = row.marks.filter(({ outcome }) => outcome === "CANCELLED" || outcome === "SKIPPED_OVERLAP");
  for (const run of [...runs, ...stretchesOfMarks(others, scale)]) {
    const { left, right, count, mark } = run;
    if (mark === undefined) {
      spots.push({
        left,
        right,
        title: `${counted(count, "run")} succeeded`,
        text: spanWords(run, times),
        href: foundHref(drawing, run),
      });
      continue;
    }
    const { outcome, dueAtMs, fromMs, toMs, runId } = mark;
    const hasWaited = scale.pixels(fromMs - dueAtMs) > 3;
    if (gap >= runGapMin && runId !== undefined) {
      if (hasWaited) shapes.push(bar("waited", scale.x(dueAtMs), left - scale.x(dueAtMs) - 1));
      shapes.push(bar(outcomeWords[outcome], left, Math.max(3, right - left)));
    }
    const text = sentences(
      runId !== undefined && `Took ${duration(toMs - fromMs)}.`,
      hasWaited && `Was due ${times.at(dueAtMs)}.`,
    );
    spots.push({
      left,
      right,
      title: `${capital(whenOf(drawing, fromMs))}, ${outcomeWords[outcome]}`,
      text,
      href: runId && runHref(mark.timerId, runId),
    });
  }
}

function drawMissed(drawing: Drawing): void {
  const { view, times, shapes, spots } = drawing;
  for (const missed of joined(
    stretchesOf(drawing, "missed", ({ outcome }) => outcome === "MISSED"),
    failureGapMin + 14,
  )) {
    const { count, fromMs, toMs } = missed;
    const { left, right } = widened(missed, 14, drawing);
    shapes.push(bar("missed", left, right - left));
    const wasOff = view.off.some((off) => off.fromMs <= fromMs && toMs <= off.toMs);
    const title =
      count === 1 && missed.mark
        ? `${capital(whenOf(drawing, fromMs))}, missed`
        : `${counted(count, "run")} missed, ${spanWords(missed, times)}`;
    const text = sentences(wasOff && "Kron wasn't running.", "Missed runs won't be made up.");
    spots.push({ left, right, title, text, tone: "warn", href: searchHref(subjectWord(drawing.row), "is:missed") });
  }
}

function drawFailures(drawing: Drawing): void {
  const { times, shapes, spots } = drawing;
  for (const isUsual of [true, false]) {
    const runs = stretchesOf(
      drawing,
      isUsual ? "usual" : "dead",
      (mark) => mark.outcome === "DEAD" && (mark.isUsual ?? false) === isUsual,
    );
    for (const failed of joined(runs, isUsual ? 1 : failureGapMin + 4)) {
      const { count, mark } = failed;
      const { left, right } = widened(failed, isUsual ? 4 : blockWidth(count), drawing);
      shapes.push(isUsual ? bar("usual", left, right - left, 6) : failedBlock(left, right - left, count));
      const isOne = count === 1 && mark !== undefined;
      spots.push({
        left,
        right,
        title: isOne
          ? `${capital(whenOf(drawing, mark.fromMs))}, failed`
          : `${counted(count, "run")} failed, ${spanWords(failed, times)}`,
        text: isUsual ? "In line with previous days." : "",
        tone: isUsual ? undefined : "bad",
        href: isOne ? runHref(mark.timerId, mark.runId) : foundHref(drawing, failed, "is:failed"),
        failed: mark,
      });
    }
  }
}

function drawDueTimes(drawing: Drawing): void {
  const { row, view, scale, times, shapes, spots } = drawing;
  const { id, nextAtMs, usualMs, schedule } = row;
  if (row.pausedCount > 0) shapes.push(label("", scale.middle + 8, "paused"));
  if (row.pausedCount > 0) return;
  const usually = usualMs !== undefined && `Usually takes ${duration(usualMs)}.`;
  const due = (atMs: number): Spot => ({
    left: Math.max(scale.middle, scale.x(atMs)),
    right: Math.max(scale.middle, scale.x(atMs + (usualMs ?? 0))),
    title: `Due ${whenOf(drawing, atMs)}`,
    text: sentences(sentence(capital(times.away(atMs))), usually),
  });
  // A timer whose interval starts when its run finishes has no `nextAtMs` while it's running, only estimated due times.
  if (nextAtMs !== undefined && nextAtMs >= scale.toMs) {
    shapes.push(beyondLabel(nextAtMs, drawing));
    spots.push({ ...due(nextAtMs), left: scale.right - 80 });
    return;
  }
  const ticks = row.dueTimes?.filter((atMs) => scale.shows(atMs)).map(due);
  const gap = ticks === undefined ? 1 : usualGap(ticks.map(({ left }) => left));
  if (ticks === undefined || gap < runGapMin) {
    const stretches =
      ticks?.map((tick) => ({ ...tick, fromMs: 0, toMs: 0, count: 1 })) ?? scale.steps(view, "future", row.counts.due);
    for (const { left, right } of joined(stretches, gap * 1.5 + 1)) {
      const [from, to] = [
        left - scale.middle < gap + 4 ? scale.middle + 4 : left,
        scale.right - right < gap ? scale.right : right,
      ];
      shapes.push(<line class="dots" x1={from} x2={Math.max(from + 2, to)} y1={rowMiddle} y2={rowMiddle} />);
      const title = schedule === undefined ? "Due" : scheduleWords(schedule, id, times.zone.name);
      spots.push({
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
    spots.push(tick);
  }
  for (const { effect, firstLocalMs, offsetAfterMs } of changesOf(schedule, id, times.nowMs, scale.toMs)) {
    const againMs = firstLocalMs - offsetAfterMs;
    if (effect !== "run once" || !scale.shows(againMs)) continue;
    const x = scale.x(againMs) + 1;
    shapes.push(<circle class="once" cx={x} cy={rowMiddle} r={3} />);
    spots.push({
      left: x - 3,
      right: x + 3,
      title: "Repeated hour (DST)",
      text: "This time occurs twice. The timer runs only the first time.",
    });
  }
}

function drawCounts(drawing: Drawing): void {
  const { row, view, scale, times, shapes, spots } = drawing;
  const { succeeded, dead, usual, missed, due } = row.counts;
  const past = scale.steps(view, "past", succeeded, dead, usual, missed);
  const future = scale.steps(view, "future", due);
  const size = { countMax: largestCount([...past, ...future], 4), bottom: rowHeight - 4, height: rowHeight - 9 };
  const ran = scale.steps(view, "past", succeeded, dead, usual);
  shapes.push(
    steppedArea({ look: "ran", steps: ran, ...size }, scale),
    steppedArea({ look: "later", steps: future, ...size }, scale),
  );
  for (const step of past) {
    const { index, left, right, count } = step;
    const [failedCount = 0, usualCount = 0, missedCount = 0] = [dead, usual, missed].map((list) => list?.[index]);
    const foot = (look: string, height: number): VNode => (
      <rect
        class={look}
        x={left + 0.5}
        y={size.bottom - height}
        width={Math.max(3, right - left - 1)}
        height={height}
        rx={1}
      />
    );
    if (missedCount > 0) shapes.push(foot("missed", 9));
    if (failedCount + usualCount > 0) shapes.push(failedCount > 0 ? foot("failed", 7) : foot("usual", 3));
    const title = sentence(
      counted(count, "run"),
      failedCount > 0 && `${groupedNumber(failedCount)} failed`,
      usualCount > 0 && `${groupedNumber(usualCount)} failed at the typical rate`,
      missedCount > 0 && `${groupedNumber(missedCount)} missed`,
    ).slice(0, -1);
    const tone = failedCount > 0 ? "bad" : missedCount > 0 ? "warn" : undefined;
    spots.push({
      left,
      right,
      title,
      text: spanWords(step, times),
      tone,
      href: foundHref(drawing, step, failedCount > 0 ? "is:failed" : ""),
    });
  }
  for (const step of future)
    spots.push({ ...step, title: `${counted(step.count, "run")} due`, text: spanWords(step, times) });
  for (const steps of [ran, future]) {
    const peak = peakOf(steps);
    const isAlone = peak !== undefined && !steps.some(({ left }) => left > peak.left && left < peak.right + 50);
    const hasRoom = peak !== undefined && peak.right + 50 < (steps === ran ? scale.middle : scale.right);
    if (isAlone && hasRoom) shapes.push(label("", peak.right + 5, groupedNumber(peak.count)));
  }
  if (row.nextAtMs !== undefined && row.nextAtMs >= scale.toMs) shapes.push(beyondLabel(row.nextAtMs, drawing));
  if (row.pausedCount > 0 && row.pausedCount === row.timerCount) shapes.push(label("", scale.middle + 8, "paused"));
}

/** A label like `Mon 06:30 →`, for a due time past the right edge. */
function beyondLabel(atMs: number, { scale, times }: Picture): VNode {
  const day = atMs - times.nowMs < 6 * dayMs ? times.weekday(atMs).slice(0, 3) : times.dayAndMonth(atMs);
  const clock = times.clock(atMs);
  return label("faint", scale.right - 6, `${times.when(atMs) === clock ? "" : `${day} `}${clock} →`, "end");
}

/** Draws the runs that are running or waiting right now. */
function drawPresent({ row, scale, times, shapes, spots }: Drawing): void {
  const { usualMs, waitingCount, waitingSinceMs = times.nowMs } = row;
  for (const { timerId, runId, fromMs } of row.kind === "timer"
    ? row.marks.filter(({ outcome }) => outcome === "RUNNING")
    : []) {
    const left = Math.min(scale.x(fromMs), scale.middle - 3);
    shapes.push(bar("rest", left, scale.x(fromMs + (usualMs ?? 0)) - left), bar("running", left, scale.middle - left));
    const text = sentences(usualMs !== undefined && `Usually takes ${duration(usualMs)}.`);
    spots.push({
      left,
      right: scale.middle,
      title: `Running since ${times.when(fromMs)}`,
      text,
      href: runHref(timerId, runId),
    });
  }
  // A busy queue always has jobs that wait briefly, so ignore short waits.
  if (waitingCount === 0 || times.nowMs - waitingSinceMs < 5_000) return;
  const left = Math.min(scale.x(waitingSinceMs), scale.middle - 6);
  const words = `${groupedNumber(waitingCount)} waiting`;
  shapes.push(bar("waits", left, scale.middle - left, 14), label("warn halo", scale.middle + 8, words));
  spots.push({
    left,
    right: scale.middle + 8 + textWidth(words),
    title: words,
    text: `Since ${times.when(waitingSinceMs)}.`,
    tone: "warn",
    href: searchHref(subjectWord(row), "is:waiting"),
  });
}

/** Returns the tallest bucket, if it reaches `crowdMin` and is at least twice the median. */
export function peakOf(steps: readonly Step[]): Step | undefined {
  const sorted = steps.toSorted((one, other) => other.count - one.count);
  const [peak] = sorted;
  const usualCount = sorted.length < 4 ? 0 : (sorted[sorted.length >> 1]?.count ?? 0);
  return peak !== undefined && peak.count >= Math.max(crowdMin, 2 * usualCount) ? peak : undefined;
}

/** Returns the runs with one kind of outcome: individually if the server sent them all, otherwise by bucket. */
function stretchesOf(
  { row, view, scale }: Drawing,
  list: "succeeded" | "dead" | "usual" | "missed",
  isWanted: (mark: Mark) => boolean,
): Stretch[] {
  return row.hasAllMarks
    ? stretchesOfMarks(row.marks.filter(isWanted), scale)
    : scale.steps(view, "past", row.counts[list]);
}

function stretchesOfMarks(marks: readonly Mark[], scale: Scale): Stretch[] {
  return marks
    .filter(({ fromMs, toMs }) => scale.shows(fromMs, toMs))
    .map((mark) => ({
      fromMs: mark.fromMs,
      toMs: mark.toMs,
      count: mark.count,
      left: scale.x(mark.fromMs),
      right: scale.x(mark.toMs),
      mark,
    }))
    .sort((one, other) => one.left - other.left);
}

/** Merges neighbors that are less than `gap` pixels apart. A merged span keeps the last one's mark. */
function joined(stretches: readonly Stretch[], gap: number): Stretch[] {
  const all: Stretch[] = [];
  for (const next of stretches) {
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

/** Widens a span to at least `widthMin`, without crossing the "now" line. */
function widened({ left, right }: Stretch, widthMin: number, { scale }: Drawing): Pick<Stretch, "left" | "right"> {
  const width = Math.max(widthMin, right - left);
  const from = Math.min(left, scale.middle - width);
  return { left: from, right: from + width };
}

/** Returns the median gap between neighbors, or Infinity if there are so few that they should always be drawn individually. */
function usualGap(positions: readonly number[]): number {
  const gaps = positions.slice(1).map((x, index) => x - (positions[index] ?? 0));
  return gaps.length < 4 ? Number.POSITIVE_INFINITY : (gaps.sort((one, other) => one - other)[gaps.length >> 1] ?? 0);
}

function whenOf({ view, times }: Drawing, atMs: number): string {
  return times.when(atMs, view.stepMs < minuteMs);
}

function spanWords({ fromMs, toMs }: Stretch, times: Times): string {
  const hasSeconds = toMs - fromMs < minuteMs;
  return `${times.when(fromMs, hasSeconds)} to ${times.clock(toMs, hasSeconds)}`;
}

/** Links to a search for a span's runs. Buckets use a run's start time and search uses its finish time, so the range is extended. */
function foundHref({ row, view }: Drawing, { fromMs, toMs }: Stretch, word = ""): string {
  const instant = (atMs: number): string => `${new Date(atMs).toISOString().slice(0, 19)}Z`;
  return searchHref(
    subjectWord(row),
    word,
    `since:${instant(fromMs)}`,
    `until:${instant(toMs + view.stepMs + (row.usualMs ?? 0))}`,
  );
}
