/**
 * The parts of the timeline that span all rows: the time axis, run totals, downtime, restarts, DST changes, and the
 * "now" line.
 */

import type { VNode } from "preact";
import type { TimelineView } from "../../src/contract/results/dashboard-views.ts";
import { isZoned } from "../../src/core/model/items/definition.ts";
import { type ZoneChange, zoneChanges } from "../../src/core/time/clock-changes.ts";
import { dayMs, minuteMs } from "../../src/core/time/units.ts";
import type { Zone } from "../../src/core/time/zone.ts";
import { formatCount } from "../../src/text/format.ts";
import { usePageState } from "../live.ts";
import { findZone } from "../schedule-text.ts";
import { describeStart, formatLocalClock, zoneCity } from "../text.ts";
import { type ChartContext, findPeak } from "./row.tsx";
import { largestCount, steppedArea, textWidth } from "./shapes.tsx";

const axisHeight = 100;
const backgroundTop = 46;
const tickChoicesMs = [1, 2, 5, 15, 30, 60, 120, 180, 360, 720].map((minutes) => minutes * minuteMs);

/** The sticky axis above the rows. */
export function Axis({ context }: { readonly context: ChartContext }): VNode {
  const { view, scale, times } = context;
  const { succeeded, dead, due } = view.all;
  const past = scale.buckets(view, "past", succeeded, dead);
  const future = scale.buckets(view, "future", due);
  const size = { maxCount: largestCount([...past, ...future], 4), bottom: axisHeight, height: 30 };
  const ticks = axisTicks(context).filter(
    ({ x }) => Math.abs(x - scale.middle) > 44 && x > scale.left + 16 && x < scale.right - 16,
  );

  return (
    <div class="axis">
      <svg class="chart" width={scale.right} height={axisHeight} aria-hidden="true">
        <Background context={context} top={backgroundTop} />
        {dayLabels(context).map(({ x, text }) => (
          <text key={text} class="day" x={x} y={18}>
            {text}
          </text>
        ))}
        {ticks.map(({ x, atMs }) => (
          <text key={atMs} class="faint" x={x} y={38} text-anchor="middle">
            {times.tick(atMs)}
          </text>
        ))}
        {!scale.isNarrow && (
          <text class="faint" y={axisHeight - 6}>
            All runs
          </text>
        )}
        {steppedArea({ className: "past", steps: past, ...size }, scale)}
        {steppedArea({ className: "later", steps: future, ...size }, scale)}
        <NowLine x={scale.middle} top={backgroundTop - 4}>
          <rect x={scale.middle - 23} y={25} width={46} height={18} rx={9} />
          <text class="on-color" x={scale.middle} y={38}>
            {times.tick(times.nowMs)}
          </text>
        </NowLine>
        {placeAnnotations(context).map(({ x, text }) => (
          <text key={x} x={x} y={62}>
            {text}
          </text>
        ))}
      </svg>
    </div>
  );
}

/** The background behind the marks, from `top` to the bottom of the enclosing SVG. */
export function Background({ context, top = 0 }: { readonly context: ChartContext; readonly top?: number }): VNode {
  const { view, scale, times } = context;
  const column = (className: string, fromMs: number, toMs: number): VNode => (
    <rect
      class={className}
      x={scale.x(fromMs)}
      width={Math.max(2, scale.x(toMs) - scale.x(fromMs))}
      y={top}
      height={top ? axisHeight - top : "100%"}
    />
  );
  const line = (className: string, x: number): VNode => <line class={className} x1={x} x2={x} y1={top} y2="100%" />;

  return (
    <g>
      {column("future", (scale.fromMs + scale.toMs) / 2, scale.toMs)}
      {zoneChangesInView(view, times.zone, scale.fromMs, scale.toMs).map(({ atMs, offsetBeforeMs, offsetAfterMs }) => {
        const lengthMs = Math.max(0, offsetBeforeMs - offsetAfterMs);
        return [column("change", atMs - lengthMs, atMs + lengthMs), line("seam", scale.x(atMs))];
      })}
      {view.downtimes
        .filter(({ fromMs, toMs }) => scale.isVisible(fromMs, toMs))
        .map(({ fromMs, toMs }) => column("off", fromMs, toMs))}
      {axisTicks(context).map(({ x, atMs }) =>
        line(times.localMs(atMs) % dayMs === 0 ? "midnight" : "grid", Math.round(x) + 0.5),
      )}
      {view.starts.filter(({ atMs }) => scale.isVisible(atMs)).map(({ atMs }) => line("restart", scale.x(atMs)))}
    </g>
  );
}

/** The "now" line. It turns amber and dashed while the data is stale. */
export function NowLine({
  x,
  top = 0,
  children,
}: {
  readonly x: number;
  readonly top?: number;
  readonly children?: VNode[];
}): VNode {
  return (
    <g class={usePageState().isStale ? "now lost" : "now"}>
      <line x1={x} x2={x} y1={top} y2="100%" />
      {children}
    </g>
  );
}

/** Returns the DST changes in the display zone and in every row's zone, deduplicated by instant. */
export function zoneChangesInView(
  view: TimelineView,
  displayZone: Zone,
  fromMs: number,
  toMs: number,
): (ZoneChange & { readonly zone: Zone })[] {
  const names = new Set(view.rows.flatMap(({ schedule }) => (schedule && isZoned(schedule) ? schedule.timezone : [])));
  return [displayZone, ...[...names].flatMap((name) => findZone(name) ?? [])]
    .flatMap((zone) => zoneChanges(zone, fromMs, toMs).map((change) => ({ ...change, zone })))
    .filter(({ atMs }, index, all) => all.findIndex((other) => other.atMs === atMs) === index);
}

/** Returns the visible instants whose local time is a multiple of `everyMs`. */
function alignedTimes(
  { scale, times }: ChartContext,
  everyMs: number,
): { readonly x: number; readonly atMs: number }[] {
  const ticks = [];
  // Every UTC offset is a multiple of 15 minutes.
  const stepMs = Math.min(everyMs, 15 * minuteMs);
  for (let atMs = Math.ceil(scale.fromMs / stepMs) * stepMs; atMs < scale.toMs; atMs += stepMs) {
    if (times.localMs(atMs) % everyMs === 0) ticks.push({ x: scale.x(atMs), atMs });
  }
  return ticks;
}

function axisTicks(context: ChartContext): ReturnType<typeof alignedTimes> {
  const { scale } = context;
  return alignedTimes(
    context,
    tickChoicesMs.find((everyMs) => scale.pixels(everyMs) > (scale.isNarrow ? 40 : 52)) ?? dayMs,
  );
}

interface Label {
  readonly x: number;
  readonly text: string;
}

function dayLabels(context: ChartContext): Label[] {
  const { scale, times } = context;
  const days = [{ x: scale.left - 6, atMs: Math.ceil(scale.fromMs) }, ...alignedTimes(context, dayMs)];
  return days.flatMap(({ x, atMs }, index) => {
    const availableWidth = (days[index + 1]?.x ?? scale.right) - x - 10;
    const texts = [
      `${times.weekday(atMs)}, ${times.monthAndDay(atMs)}`,
      times.date(atMs),
      times.weekday(atMs).slice(0, 3),
    ];
    const text = texts.find((candidate) => textWidth(candidate) < availableWidth);
    return text === undefined ? [] : { x: x + 6, text };
  });
}

/**
 * Places each annotation to the right or left of its column, falling back to the short text. Annotations that don't fit
 * are dropped.
 */
function placeAnnotations({ view, scale, times }: ChartContext): Label[] {
  const candidates: { readonly fromMs: number; readonly toMs: number; readonly texts: readonly string[] }[] = [];
  for (const { kind, atMs, offsetBeforeMs, offsetAfterMs, zone } of zoneChangesInView(
    view,
    times.zone,
    scale.fromMs,
    scale.toMs,
  )) {
    const [before, after] = [offsetBeforeMs, offsetAfterMs].map((offsetMs) =>
      formatLocalClock(atMs + offsetMs).replace(":00", ""),
    );
    const localText = kind === "gap" ? `${before}–${after} skipped (DST)` : `${after}–${before} repeats (DST)`;
    const direction = kind === "gap" ? "forward" : "back";
    const long = zone.name === times.zone.name ? localText : `${zoneCity(zone.name)}: clocks go ${direction}`;
    const lengthMs = Math.max(0, offsetBeforeMs - offsetAfterMs);
    candidates.push({ fromMs: atMs - lengthMs, toMs: atMs + lengthMs, texts: [long, "DST"] });
  }

  const peak = findPeak(scale.buckets(view, "future", view.all.due));
  if (peak !== undefined) {
    const count = formatCount(peak.count);
    candidates.push({ ...peak, texts: [`${count} due at ${times.clock(peak.fromMs)}`, count] });
  }

  for (const downtime of view.downtimes) candidates.push({ ...downtime, texts: ["Kron was down", "down"] });
  for (const start of view.starts) {
    if (!view.downtimes.some(({ toMs }) => Math.abs(toMs - start.atMs) < view.stepMs)) {
      candidates.push({ fromMs: start.atMs, toMs: start.atMs, texts: [describeStart(start), "start"] });
    }
  }

  const occupied = [{ from: scale.middle - 2, to: scale.middle + 2 }];
  return candidates.flatMap(({ fromMs, toMs, texts }) => {
    if (!scale.isVisible(fromMs, toMs)) return [];
    const choices = texts.flatMap((text) =>
      [scale.x(toMs) + 5, scale.x(fromMs) - 5 - textWidth(text)].map((x) => ({ x, text, end: x + textWidth(text) })),
    );

    // Keep annotations about the past to the left of the "now" line.
    const maxRight = toMs <= times.nowMs ? scale.middle : scale.right;
    const placement = choices.find(
      ({ x, end }) => x >= scale.left && end <= maxRight && occupied.every(({ from, to }) => end < from || x > to),
    );
    if (placement !== undefined)
      occupied.push({
        from: Math.min(placement.x, scale.x(fromMs)) - 4,
        to: Math.max(placement.end, scale.x(toMs)) + 4,
      });
    return placement ?? [];
  });
}
