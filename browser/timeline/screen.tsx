/**
 * The Timeline screen: past, upcoming, and missed runs. Each row pairs an SVG chart with a link that handles keyboard
 * navigation.
 */

import { Fragment, type TargetedPointerEvent, type VNode } from "preact";
import { useMemo, useState } from "preact/hooks";
import type { PastSeries, TimelineRow, TimelineView } from "../../src/contract/results/dashboard-views.ts";
import { summarizeError } from "../../src/contract/text/step-text.ts";
import { hourMs, minuteMs } from "../../src/core/time/units.ts";
import { type ConditionCounts, needsAttention, timerConditions } from "../../src/core/views/timer-condition.ts";
import { formatCount, pluralize } from "../../src/text/format.ts";
import { bidiIsolate, capitalize, sentence, sentences } from "../../src/text/prose.ts";
import { Filter, type ScreenView, SegmentedControl, StableList, Title } from "../components.tsx";
import { callApi } from "../connection.ts";
import { useLive, usePageState, useWidth } from "../live.ts";
import { type Route, searchHref, timerGroupHref, timerGroupSearchTerm } from "../route.ts";
import { timerGroupName, zoneCity } from "../text.ts";
import { describeConditions } from "../timer-condition.ts";
import { Axis, Background, NowLine, zoneChangesInView } from "./axis.tsx";
import { Legend } from "./legend.tsx";
import { type ChartContext, type DrawnRow, drawRow, type Hotspot, spansFor } from "./row.tsx";
import { chooseBucketMs, Scale } from "./scale.ts";

const defaultSpan = { name: "24h", label: "24 hours", halfMs: 24 * hourMs };
const spans = [
  { name: "5m", label: "5 min", halfMs: 5 * minuteMs },
  { name: "1h", label: "1 hour", halfMs: hourMs },
  { name: "6h", label: "6 hours", halfMs: 6 * hourMs },
  defaultSpan,
];

/** How close the pointer must be to a mark to show its tooltip, in pixels. */
const hoverRadius = 12;

/** Route: `#/timeline?span=6h&q=mail`. */
export async function timelineScreen({ query }: Route): Promise<ScreenView> {
  const span = spans.find(({ name }) => name === query.get("span")) ?? defaultSpan;
  const match = query.get("q") ?? "";
  const stepMs = chooseBucketMs(2 * span.halfMs, document.body.clientWidth - 48);
  // The chart keeps scrolling between fetches, so request a few buckets beyond its edges.
  const steps = (2 * span.halfMs) / stepMs + 4;
  const view = await callApi("timeline", { span: steps * stepMs, steps, ...(match && { match }) });

  return {
    title: "Timeline",
    isComplete: view.isComplete,
    content: <Timeline view={view} span={span} match={match} />,
  };
}

function Timeline({
  view,
  span,
  match,
}: {
  readonly view: TimelineView;
  readonly span: typeof defaultSpan;
  readonly match: string;
}): VNode {
  const { times, isLive } = usePageState();
  const [element, width] = useWidth();
  const scale = new Scale(width, 2 * span.halfMs, times.nowMs);
  const context = { view, scale, times, isLive };
  const rows = useMemo(
    () => (width === 0 ? [] : view.rows.map((row) => drawRow(row, context))),
    [view, width, scale.fromMs, times.zone, isLive],
  );

  return (
    <>
      <Title name="Timeline" description={summary(context, span.label)}>
        <div class="filters">
          <Filter label="Filter rows" />
          <SegmentedControl
            label="Time range"
            name="span"
            selected={span.name}
            choices={spans.map(({ name, label }) => [name, `± ${label}`])}
          />
        </div>
      </Title>
      <div ref={element} class={scale.isNarrow ? "timeline narrow" : "timeline"}>
        {width > 0 && <Axis context={context} />}
        <div class="field">
          <svg class="chart layer" aria-hidden="true">
            {width > 0 && <Background context={context} />}
          </svg>
          <StableList key={match} rows={rows} keyOf={({ row }) => keyOf(row)}>
            {(shown) => <Rows rows={shown} />}
          </StableList>
          <svg class="chart layer" aria-hidden="true">
            <NowLine x={scale.middle} />
          </svg>
        </div>
        {view.rows.length === 0 && view.isComplete && (
          <p class="soft below">
            {match === "" ? "No past or upcoming runs in this range." : `No rows match “${match}”.`}
          </p>
        )}
      </div>
      <Legend />
      <p class="faint below medium">
        With a row focused, press ← and → to move between runs, hold Shift to jump between problems, and press Enter to
        open one.
      </p>
    </>
  );
}

/** The mark whose tooltip is showing. */
interface ActiveMark {
  readonly key: string;
  readonly spot: Hotspot;
  /** The scale at the time the mark was selected. The chart may have scrolled since. */
  readonly scale: Scale;
  readonly isFromKeyboard: boolean;
}

function Rows({ rows }: { readonly rows: readonly DrawnRow[] }): VNode {
  const [active, setActive] = useState<ActiveMark>();
  const error = useRunError(active?.spot);

  const groups = new Map<string, DrawnRow[]>();
  const hasTags = rows.some(({ row }) => row.tag !== undefined && row.kind !== "task");
  for (const drawn of rows) {
    const name = groupName(drawn.row, hasTags);
    groups.set(name, [...(groups.get(name) ?? []), drawn]);
  }

  const { title, text } = active?.spot ?? {};
  return (
    <>
      {[...groups].map(([name, members]) => (
        <Fragment key={name}>
          <h2>
            <span class="truncate">{name}</span>
            {members[0]?.row.kind === "task" && name === "Tasks" && <small>jobs</small>}
          </h2>
          <ul>
            {members.map((drawn) => (
              <Row
                key={keyOf(drawn.row)}
                drawn={drawn}
                error={error}
                active={active?.key === keyOf(drawn.row) ? active : undefined}
                onSelect={setActive}
              />
            ))}
          </ul>
        </Fragment>
      ))}
      <p class="sr-only" role="status">
        {active?.isFromKeyboard && sentences(sentence(title), text, error)}
      </p>
    </>
  );
}

function Row(props: {
  readonly drawn: DrawnRow;
  readonly active: ActiveMark | undefined;
  readonly error: string | undefined;
  readonly onSelect: (active: ActiveMark | undefined) => void;
}): VNode {
  const { drawn, active, error, onSelect } = props;
  const { row, scale, chart, hotspots } = drawn;
  const key = keyOf(row);
  const width = scale.right;
  const shift = active === undefined ? 0 : scale.pixels(active.scale.fromMs - scale.fromMs);
  const spot = active && { ...active.spot, left: active.spot.left + shift, right: active.spot.right + shift };
  // Runs that catch up start at the same moment, so only their links tell them apart.
  const isActive = (other: Hotspot): boolean =>
    spot?.title === other.title && spot.href === other.href && Math.abs(spot.left - other.left) < 1;

  const hotspotAtPointer = ({
    clientX,
    currentTarget,
    target,
  }: TargetedPointerEvent<HTMLElement>): Hotspot | undefined =>
    target instanceof HTMLAnchorElement
      ? undefined
      : nearestHotspot(hotspots, clientX - currentTarget.getBoundingClientRect().left);

  const onHover = (event: TargetedPointerEvent<HTMLElement>): void => {
    const hotspot = hotspotAtPointer(event);
    if (hotspot !== active?.spot) onSelect(hotspot && { key, scale, spot: hotspot, isFromKeyboard: false });
  };

  // Touch screens have no hover, so the first tap only shows the tooltip.
  const open = (event: TargetedPointerEvent<HTMLElement>): void => {
    const hotspot = hotspotAtPointer(event);
    if (hotspot?.href !== undefined && isActive(hotspot) && event.button === 0) location.assign(hotspot.href);
    else onHover(event);
  };

  const onKeyDown = (event: KeyboardEvent): void => {
    if (event.key === "Escape") onSelect(undefined);
    if (event.key === "Enter" && active?.isFromKeyboard && spot?.href !== undefined) {
      event.preventDefault();
      location.assign(spot.href);
    }

    if ((event.key !== "ArrowLeft" && event.key !== "ArrowRight") || event.altKey || event.metaKey) return;
    event.preventDefault();

    // Marks that still look the same count as one.
    const at = event.key === "ArrowRight" ? hotspots.findLastIndex(isActive) : hotspots.findIndex(isActive);
    const firstAfter = at >= 0 ? at + 1 : hotspots.filter(({ left }) => left < (spot?.left ?? scale.middle)).length;
    const countBefore = at >= 0 ? at : firstAfter;
    const ahead = event.key === "ArrowRight" ? hotspots.slice(firstAfter) : hotspots.slice(0, countBefore).reverse();
    const next = ahead.find(({ tone }) => tone !== undefined || !event.shiftKey);
    if (next !== undefined) onSelect({ key, scale, spot: next, isFromKeyboard: true });
  };

  const problems = hotspots.filter(({ tone }) => tone !== undefined);
  const announced =
    problems.length > 0 ? problems.slice(-3) : hotspots.filter(({ href }) => href === undefined).slice(0, 1);
  const count = row.kind === "task" ? row.runCount : row.timerCount;

  return (
    <li
      class={spot?.href === undefined ? undefined : "clickable"}
      onPointerMove={(event) => event.pointerType === "mouse" && onHover(event)}
      onPointerUp={open}
      onPointerLeave={(event) => event.pointerType === "mouse" && onSelect(undefined)}
    >
      <div class="name">
        <a
          class="truncate"
          href={row.isRemoved ? searchHref(timerGroupSearchTerm(row)) : timerGroupHref(row)}
          title={row.id}
          onKeyDown={onKeyDown}
          onBlur={() => onSelect(undefined)}
        >
          {timerGroupName(row)}
        </a>
        {row.kind !== "timer" && count > 0 && <small>{formatCount(count)}</small>}
      </div>
      <span class="sr-only">{sentences(...announced.map(({ title }) => sentence(title)))}</span>
      {chart}
      {spot !== undefined && (
        <div
          class="card"
          aria-hidden="true"
          style={
            spot.left < width - 300
              ? { left: `${Math.max(0, spot.left - 16)}px` }
              : { right: `${Math.max(0, Math.min(width - 300, width - spot.right - 16))}px` }
          }
        >
          <p class="faint truncate">{timerGroupName(row)}</p>
          <strong class={spot.tone}>{spot.title}</strong>
          <p class="soft clamped">{sentences(spot.text, error)}</p>
        </div>
      )}
      {spot !== undefined && active?.isFromKeyboard && (
        <div
          class="ring"
          style={{ left: `${spot.left - 4}px`, width: `${Math.max(3, spot.right - spot.left) + 8}px` }}
        />
      )}
    </li>
  );
}

/** Fetches a failed run's error message on demand, since timeline data doesn't include errors. */
function useRunError(spot: Hotspot | undefined): string | undefined {
  const { timerId = "", runId } = spot?.failed ?? {};
  const { key, value } = useLive(runId, () => callApi("run.explain", { id: timerId, runId: runId ?? "" }));
  const error = runId !== undefined && key === runId ? value?.entry?.failures.at(-1)?.error : undefined;
  return error && bidiIsolate(summarizeError(error));
}

/** Finds the closest mark within `hoverRadius`, with a slight bias toward problems. */
function nearestHotspot(spots: readonly Hotspot[], x: number): Hotspot | undefined {
  const distance = ({ left, right, tone }: Hotspot): number =>
    Math.max(0, left - x, x - right) - (tone === undefined ? 0 : 2);
  return spots.filter((spot) => distance(spot) < hoverRadius).sort((a, b) => distance(a) - distance(b))[0];
}

function keyOf({ kind, id }: TimelineRow): string {
  return `${kind} ${id}`;
}

function groupName({ needsAttention, kind, tag }: TimelineRow, hasTags: boolean): string {
  if (needsAttention) return "Needs attention";
  if (kind === "task") return "Tasks";
  if (kind === "others") return "More";
  if (tag !== undefined) return capitalize(tag);
  return hasTags ? "Untagged" : "Timers";
}

function summary(context: ChartContext, spanLabel: string): string {
  const { view, scale, times } = context;
  // Counts what's drawn, so that the summary agrees with the rows.
  const sum = (list: PastSeries): number =>
    view.rows.flatMap((row) => spansFor({ ...context, row }, list)).reduce((total, { count }) => total + count, 0);
  const failedCount = sum("dead");
  const missedCount = sum("missed");
  const droppedCount = sum("dropped");
  const problems = [
    failedCount > 0 && `${pluralize(failedCount, "run")} failed`,
    missedCount > 0 && pluralize(missedCount, "run was missed", "runs were missed"),
  ].filter(Boolean);
  const problemText = `${view.isComplete ? "" : "at least "}${problems.join(" and ")}`;

  const succeededCount = sum("succeeded");
  const healthyText = succeededCount > 0 ? `${pluralize(succeededCount, "run")} succeeded` : "no runs finished";

  const conditions: ConditionCounts = {};
  for (const name of timerConditions.filter(needsAttention))
    conditions[name] = view.rows.reduce((total, row) => total + (row.conditions?.[name] ?? 0), 0);
  const unhealthy = describeConditions(conditions);
  const [change] = zoneChangesInView(view, times.zone, times.nowMs, scale.toMs);
  const where = change?.zone.name === times.zone.name ? "" : ` in ${zoneCity(change?.zone.name ?? "")}`;

  return sentences(
    view.rows.length > 0 &&
      (view.isComplete || problems.length > 0) &&
      `In the last ${spanLabel.replace(/^1 /, "")}, ${problems.length === 0 ? healthyText : problemText}.`,
    droppedCount > 0 && `${pluralize(droppedCount, "run was", "runs were")} missed on purpose, as during a pause.`,
    unhealthy !== "" && `Timers: ${unhealthy}.`,
    change && `Clocks go ${change.kind === "gap" ? "forward" : "back"}${where} ${times.relative(change.atMs)}.`,
    !view.isComplete && "Still loading…",
  );
}
