/**
 * The activity chart: completed runs, failed attempts, and backlog on one time axis. Each lane has its own scale, so
 * that throughput can't hide failures.
 */

import type { ComponentChildren, VNode } from "preact";
import { useState } from "preact/hooks";
import {
  type Activity,
  type ActivityBucket,
  type ActivityRange,
  activityRanges,
} from "../../src/contract/results/activity-view.ts";
import { dayMs, hourMs, minuteMs } from "../../src/core/time/units.ts";
import { formatCount } from "../../src/text/format.ts";
import { LoadError, Section, SegmentedControl } from "../components.tsx";
import { callApi } from "../connection.ts";
import { useLive, usePageState, useWidth } from "../live.ts";
import { currentRoute } from "../route.ts";
import type { TimeFormatter } from "../text.ts";
import { describeEvent } from "./event-text.ts";
import { countsOf, formatRate, roundUpScale, stepPaths } from "./shapes.ts";

const rangeLabels: Readonly<Record<ActivityRange, { readonly choice: string; readonly period: string }>> = {
  "1h": { choice: "1 hour", period: "the last hour" },
  "24h": { choice: "24 hours", period: "the last 24 hours" },
  "7d": { choice: "7 days", period: "the last 7 days" },
};

/** Below this width, each lane's stats go above it instead of beside it. */
const narrowWidth = 600;
const statsWidth = 200;
const scaleWidth = 52;
const axisHeight = 44;
const laneHeight = 80;
/** The space between the top of a lane and the top of its scale. */
const laneMargin = 14;
const minTickGap = 64;
const tickStepsMs = [10 * minuteMs, 20 * minuteMs, ...[1, 3, 6, 12, 24, 48].map((hours) => hours * hourMs)];
/** A rough width, for placing labels without measuring them. */
const characterWidth = 6.4;
/** Below this share of attempts, failures are drawn in gray. */
const notableFailureShare = 0.05;

/**
 * The Activity section, for one queue or for everything. It loads its own data, for the range in the URL's `range`
 * parameter.
 */
export function ActivityChart({ queue }: { readonly queue?: string | undefined }): VNode {
  const { query } = currentRoute();
  const ranges = Object.keys(activityRanges) as ActivityRange[];
  const range = ranges.find((name) => name === query.get("range")) ?? "1h";
  const key = JSON.stringify([range, queue, query.get("tenant")]);
  const live = useLive(key, async () => ({
    ...(await callApi("activity", { range, ...(queue && { queue }) })),
    range,
  }));
  const [element, width] = useWidth();
  const choices = ranges.map((name) => [name, rangeLabels[name].choice] as const);
  const hasFailed = live.error?.key === key && live.key !== key;

  return (
    <Section
      name="Activity"
      note={<SegmentedControl label="Time range" name="range" selected={range} choices={choices} />}
    >
      <div ref={element} class={width < narrowWidth ? "activity narrow" : "activity"}>
        {hasFailed && <LoadError subject="activity" apiError={live.error.apiError} />}
        {!hasFailed && live.value === undefined && <p class="faint below">Loading activity…</p>}
        {!hasFailed && live.value !== undefined && width > 0 && <Lanes activity={live.value} width={width} />}
      </div>
    </Section>
  );
}

/** Maps times and buckets to x positions. The right edge is the time the data was collected. */
class Axis {
  readonly left: number;
  readonly right: number;
  readonly isNarrow: boolean;
  /** The bucket boundaries. */
  readonly edges: readonly number[];
  readonly #activity: Activity;

  constructor(activity: Activity, width: number) {
    const { fromMs, stepMs, buckets } = activity;
    this.#activity = activity;
    this.isNarrow = width < narrowWidth;
    this.left = this.isNarrow ? 0 : statsWidth;
    this.right = width - scaleWidth;
    // The bucket in progress keeps a sliver of width, so that it's visible from its first run.
    const starts = buckets.map((_, index) => Math.min(this.right - 2, this.x(fromMs + index * stepMs)));
    this.edges = [...starts, this.right];
  }

  x(atMs: number): number {
    const { fromMs, atMs: toMs } = this.#activity;
    return Math.round((this.left + ((atMs - fromMs) / (toMs - fromMs)) * (this.right - this.left)) * 2) / 2;
  }

  /** Returns round local times that are far enough apart to label. */
  ticks(times: TimeFormatter): readonly number[] {
    const { fromMs, atMs } = this.#activity;
    const stepMs = tickStepsMs.find((ms) => this.x(fromMs + ms) - this.left >= minTickGap) ?? 7 * dayMs;

    const ticks: number[] = [];
    for (let localMs = Math.ceil(times.localMs(fromMs) / stepMs) * stepMs; ; localMs += stepMs) {
      const tickMs = localMs - times.zone.offsetMs(localMs - times.zone.offsetMs(atMs));
      if (tickMs > atMs) return ticks;
      ticks.push(tickMs);
    }
  }
}

function Lanes({
  activity,
  width,
}: {
  readonly activity: Activity & { readonly range: ActivityRange };
  readonly width: number;
}): VNode {
  const { times } = usePageState();
  const [activeIndex, setActiveIndex] = useState<number>();
  const { buckets, recent, fromMs, stepMs, isComplete } = activity;
  const axis = new Axis(activity, width);
  const ticks = axis.ticks(times);

  const completed = ratesOf(activity, (bucket) => bucket.completed);
  const failed = ratesOf(activity, (bucket) => bucket.failed);
  const backlog = countsOf(buckets, ({ waiting, retrying }) => waiting + retrying);

  // The floors keep noise flat: a tenth of the throughput for failures, and a minute's worth for the backlog.
  const peak = Math.max(peakOf(completed), minuteMs / stepMs);
  const scales = [peak, Math.max(peakOf(failed), peak / 10, minuteMs / stepMs), Math.max(peakOf(backlog), peak, 5)];
  const [completedMax = 1, failedMax = 1, backlogMax = 1] = scales.map(roundUpScale);

  const pathsOf = (values: readonly (number | undefined)[], max: number) =>
    stepPaths(
      axis.edges,
      values.map((value) => (value === undefined ? undefined : laneY(value, max))),
      laneHeight,
    );
  const completedPaths = pathsOf(completed, completedMax);
  const waitingPaths = pathsOf(
    countsOf(buckets, ({ waiting }) => waiting),
    backlogMax,
  );

  const known = buckets.flatMap((bucket) => bucket ?? []);
  const shownBuckets = activeIndex === undefined ? known : [buckets[activeIndex] ?? []].flat();
  const total = (name: keyof ActivityBucket): number => shownBuckets.reduce((sum, bucket) => sum + bucket[name], 0);
  const activeStartMs = activeIndex === undefined ? undefined : fromMs + activeIndex * stepMs;
  const wholePeriod = isComplete ? `in ${rangeLabels[activity.range].period}` : "counted so far";
  const period = activeStartMs === undefined ? wholePeriod : formatBucket(activeStartMs, stepMs, times);

  const describeTotal = (name: keyof ActivityBucket): string =>
    `${shownBuckets.length === 0 ? "No data" : formatCount(total(name))} ${period}`;
  const rateOf = (rates: readonly (number | undefined)[], average: number | undefined): string => {
    const rate = activeIndex === undefined ? average : rates[activeIndex];
    return rate === undefined ? "–" : formatRate(rate);
  };

  const backlogBucket = buckets.at(activeIndex ?? -1) ?? undefined;
  const backlogCount = backlogBucket === undefined ? undefined : backlogBucket.waiting + backlogBucket.retrying;
  const lane = { axis, ticks, activity, width, activeIndex };

  const onPointerMove = ({ clientX, currentTarget }: PointerEvent): void => {
    const x = clientX - (currentTarget as Element).getBoundingClientRect().left;
    setActiveIndex(x < axis.left || x >= axis.right ? undefined : axis.edges.findLastIndex((edge) => edge <= x));
  };

  const onKeyDown = (event: KeyboardEvent): void => {
    const delta = { ArrowLeft: -1, ArrowRight: 1 }[event.key];
    if (delta === undefined || event.altKey || event.metaKey) return;
    event.preventDefault();
    const next = Math.max(0, (activeIndex ?? buckets.length) + delta);
    setActiveIndex(next < buckets.length ? next : undefined);
  };

  return (
    <figure
      aria-label="Activity chart. Use the left and right arrow keys to step through time."
      tabIndex={0}
      onPointerMove={onPointerMove}
      onPointerLeave={() => setActiveIndex(undefined)}
      onBlur={() => setActiveIndex(undefined)}
      onKeyDown={onKeyDown}
    >
      <TimeAxis {...lane} />
      <Lane
        {...lane}
        name="Completed"
        value={rateOf(completed, recent.completedPerMinute)}
        unit="/min"
        note={describeTotal("completed")}
        max={completedMax}
      >
        <g class="ran">
          <path class="area" d={completedPaths.area} />
          <path class="outline" d={completedPaths.line} />
        </g>
      </Lane>
      <Lane
        {...lane}
        name="Failed attempts"
        value={rateOf(failed, recent.failedPerMinute)}
        unit="/min"
        note={
          <>
            {describeTotal("failed")}
            {total("dead") > 0 && [", ", <span key="" class="bad">{`${formatCount(total("dead"))} dead`}</span>]}
          </>
        }
        max={failedMax}
      >
        <FailureBars buckets={buckets} axis={axis} rates={failed} max={failedMax} />
      </Lane>
      <Lane
        {...lane}
        name="Backlog"
        value={backlogCount === undefined ? "–" : formatCount(backlogCount)}
        unit={backlogCount === 1 ? " job" : " jobs"}
        note={describeBacklog(backlogBucket)}
        max={backlogMax}
      >
        <path class="waiting" d={pathsOf(backlog, backlogMax).area} />
        <path class="backlog" d={waitingPaths.area} />
        <path class="outline" d={waitingPaths.line} />
      </Lane>
    </figure>
  );
}

interface LaneProps {
  readonly activity: Activity;
  readonly axis: Axis;
  readonly ticks: readonly number[];
  readonly width: number;
  readonly activeIndex: number | undefined;
}

function TimeAxis({ activity, axis, ticks, width, activeIndex }: LaneProps): VNode {
  const { times, isStale } = usePageState();
  const { atMs, fromMs, stepMs } = activity;
  // Label the active bucket's events if it has any, otherwise all events. The newest win when labels overlap.
  const activeEvents = activity.events.filter((event) => Math.floor((event.atMs - fromMs) / stepMs) === activeIndex);

  const labels: { readonly x: number; readonly anchor: "start" | "end"; readonly text: string }[] = [];
  let limit = axis.right - 6;
  for (const event of (activeEvents.length > 0 ? activeEvents : activity.events).toReversed()) {
    const text = describeEvent(event);
    const eventX = axis.x(event.atMs);
    const textWidth = text.length * characterWidth;
    const x = [eventX + 6, eventX - 6 - textWidth].find((left) => left >= 0 && left + textWidth <= limit);
    if (x === undefined) continue;
    labels.push(x > eventX ? { x, anchor: "start", text } : { x: eventX - 6, anchor: "end", text });
    limit = Math.min(x, eventX) - 4;
  }

  return (
    <svg class="chart" width={width} height={axisHeight} aria-hidden="true">
      {ticks
        .filter((tickMs) => axis.x(tickMs) > axis.left + 16 && axis.x(tickMs) < axis.right - 44)
        .map((tickMs) => (
          <text key={tickMs} x={axis.x(tickMs)} y={20} text-anchor="middle">
            {times.localMs(tickMs) % dayMs === 0 ? times.weekday(tickMs).slice(0, 3) : times.tick(tickMs)}
          </text>
        ))}
      <EventLines activity={activity} axis={axis} top={29} bottom={axisHeight} />
      {labels.map(({ x, anchor, text }) => (
        <text key={x} class="faint halo" x={x} y={40} text-anchor={anchor}>
          {text}
        </text>
      ))}
      <g class={isStale ? "now lost" : "now"}>
        <line x1={axis.right} x2={axis.right} y1={24} y2={axisHeight} />
        <rect x={axis.right - 22} y={7} width={44} height={18} rx={9} />
        <text class="on-color" x={axis.right} y={20}>
          {times.tick(atMs)}
        </text>
      </g>
    </svg>
  );
}

function Lane(
  props: LaneProps & {
    readonly name: string;
    readonly value: string;
    readonly unit: string;
    readonly note: ComponentChildren;
    /** The top of the scale. */
    readonly max: number;
    readonly children: ComponentChildren;
  },
): VNode {
  const { isStale } = usePageState();
  const { activity, axis, ticks, width, activeIndex, max } = props;
  const { left, right, edges } = axis;
  const fill = (isFilled: (index: number) => boolean): string =>
    stepPaths(
      edges,
      activity.buckets.map((_, index) => (isFilled(index) ? 0 : undefined)),
      laneHeight,
    ).area;

  return (
    <div class="lane">
      <p>
        <span class="name">{props.name}</span>{" "}
        <span class="value">
          <b>{props.value}</b>
          {props.unit}
        </span>{" "}
        <small>{props.note}</small>
      </p>
      <svg class="chart" width={width} height={laneHeight} aria-hidden="true">
        <path class="gap" d={fill((index) => activity.buckets[index] === null)} />
        <path class="grid" d={ticks.map((tickMs) => `M${axis.x(tickMs)} 0V${laneHeight}`).join("")} />
        <line class="grid limit" x1={left} x2={right} y1={laneMargin} y2={laneMargin} />
        <text class="faint" x={width} y={laneMargin + 4} text-anchor="end">
          {formatScale(max)}
        </text>
        {props.children}
        <path class="pointed" d={fill((index) => index === activeIndex)} />
        <EventLines activity={activity} axis={axis} top={0} bottom={laneHeight} />
        <g class={isStale ? "now lost" : "now"}>
          <line x1={right} x2={right} y2={laneHeight + 1} />
        </g>
      </svg>
    </div>
  );
}

function EventLines(props: Pick<LaneProps, "activity" | "axis"> & Readonly<Record<"top" | "bottom", number>>): VNode {
  const { activity, axis, top, bottom } = props;
  return <path class="restart" d={activity.events.map(({ atMs }) => `M${axis.x(atMs)} ${top}V${bottom}`).join("")} />;
}

function FailureBars(props: {
  readonly buckets: Activity["buckets"];
  readonly rates: readonly (number | undefined)[];
  readonly axis: Axis;
  readonly max: number;
}): VNode {
  const { buckets, rates, axis, max } = props;
  const paths = { quiet: "", retried: "", failed: "" };
  for (const [index, bucket] of buckets.entries()) {
    if (bucket === null || bucket.failed + bucket.dead === 0) continue;

    const { completed, failed, dead } = bucket;
    const [left = 0, right = 0] = axis.edges.slice(index, index + 2);
    const bar = (height: number): string =>
      `M${left} ${laneHeight}v${-height}h${Math.max(2, right - left - (right - left > 6 ? 2 : 1))}v${height}Z`;
    const height = Math.max(2, laneHeight - laneY(rates[index] ?? 0, max));
    paths[failed < notableFailureShare * (completed + failed) ? "quiet" : "retried"] += bar(height);
    // A single dead job has to be visible at any scale.
    if (dead > 0) paths.failed += bar(Math.max(5, height * Math.min(1, dead / failed)));
  }

  return (
    <g>
      {Object.entries(paths).map(([name, path]) => (
        <path key={name} class={name} d={path} />
      ))}
    </g>
  );
}

/**
 * Returns per-minute rates. The bucket in progress is topped up from the previous one, so it's neither a dip nor a
 * spike.
 */
function ratesOf(activity: Activity, countOf: (bucket: ActivityBucket) => number): readonly (number | undefined)[] {
  const { buckets, stepMs, atMs } = activity;
  const counts = countsOf(buckets, countOf);
  const carriedOver = (counts.at(-2) ?? 0) * (1 - (atMs % stepMs) / stepMs);
  return counts.map((count, index) => {
    if (count === undefined) return undefined;
    const total = index === counts.length - 1 ? count + carriedOver : count;
    return (total * minuteMs) / stepMs;
  });
}

function peakOf(values: readonly (number | undefined)[]): number {
  return Math.max(...values.map((value) => value ?? 0));
}

function laneY(value: number, max: number): number {
  return laneHeight - (value / max) * (laneHeight - laneMargin);
}

function formatBucket(fromMs: number, stepMs: number, times: TimeFormatter): string {
  if (stepMs === minuteMs) return `at ${times.clock(fromMs)}`;
  return `on ${times.weekday(fromMs).slice(0, 3)} ${times.clock(fromMs)}–${times.clock(fromMs + stepMs)}`;
}

function describeBacklog(bucket: ActivityBucket | undefined): string {
  if (bucket === undefined) return "No data";
  const { waiting, retrying } = bucket;
  return waiting + retrying === 0
    ? "All caught up"
    : `${formatCount(waiting)} waiting, ${formatCount(retrying)} retrying`;
}

function formatScale(max: number): string {
  if (max < 1) return String(max);
  return max < 1e6 ? formatCount(max) : `${max / 1e6}M`;
}
