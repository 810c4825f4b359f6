/** The Timeline screen: past, upcoming, and missed runs. Each row pairs an SVG chart with a link that handles keyboard navigation. */

import { Fragment, type TargetedPointerEvent, type VNode } from "preact";
import { useMemo, useState } from "preact/hooks";
import type { TimelineRow, TimelineView } from "../../src/api/dashboard/responses.ts";
import { hourMs, minuteMs } from "../../src/core/time/units.ts";
import { groupedNumber } from "../../src/text/format.ts";
import { Choice, Filter, type Shown, Steady, Title } from "../components.tsx";
import { ask } from "../connection.ts";
import { useLive, useViewing, useWidth } from "../live.ts";
import { type Route, subjectHref } from "../route.ts";
import { capital, cityOf, counted, isolated, sentence, sentences, subjectName, type Times } from "../text.ts";
import { Axis, changesIn, Ground, NowLine } from "./axis.tsx";
import { Legend } from "./legend.tsx";
import { type DrawnRow, drawRow, type Spot } from "./row.tsx";
import { Scale, stepMsOf } from "./scale.ts";

const wholeDay = { name: "24h", words: "24 hours", halfMs: 24 * hourMs };
const spans = [
  { name: "5m", words: "5 min", halfMs: 5 * minuteMs },
  { name: "1h", words: "1 hour", halfMs: hourMs },
  { name: "6h", words: "6 hours", halfMs: 6 * hourMs },
  wholeDay,
];

/** How close the pointer must be to a mark to show its tooltip, in pixels. */
const reach = 12;

/** Route: `#/timeline?span=6h&q=mail`. */
export async function timelineScreen({ query }: Route): Promise<Shown> {
  const span = spans.find(({ name }) => name === query.get("span")) ?? wholeDay;
  const match = query.get("q") ?? "";
  const stepMs = stepMsOf(2 * span.halfMs, document.body.clientWidth - 48);
  // The chart keeps scrolling between fetches, so request a few buckets beyond its edges.
  const steps = (2 * span.halfMs) / stepMs + 4;
  const view = await ask("timeline", { span: steps * stepMs, steps, ...(match && { match }) });
  return {
    title: "Timeline",
    isWide: true,
    isWhole: view.isWhole,
    content: <Timeline view={view} span={span} match={match} />,
  };
}

function Timeline({
  view,
  span,
  match,
}: {
  readonly view: TimelineView;
  readonly span: typeof wholeDay;
  readonly match: string;
}): VNode {
  const { times } = useViewing();
  const [element, width] = useWidth();
  const scale = new Scale(width, 2 * span.halfMs, times.nowMs);
  const picture = { view, scale, times };
  const rows = useMemo(
    () => (width === 0 ? [] : view.rows.map((row) => drawRow(row, picture))),
    [view, width, scale.fromMs, times.zone],
  );
  return (
    <>
      <Title name="Timeline" says={summary(view, scale, span.words, times)}>
        <div class="filters">
          <Filter label="Filter rows" />
          <Choice
            label="Time range"
            name="span"
            chosen={span.name}
            choices={spans.map(({ name, words }) => [name, `± ${words}`])}
          />
        </div>
      </Title>
      <div ref={element} class={scale.isNarrow ? "timeline narrow" : "timeline"}>
        {width > 0 && <Axis picture={picture} />}
        <div class="field">
          <svg class="chart layer" aria-hidden="true">
            {width > 0 && <Ground picture={picture} />}
          </svg>
          <Steady key={match} rows={rows} keyOf={({ row }) => keyOf(row)}>
            {(shown) => <Rows rows={shown} />}
          </Steady>
          <svg class="chart layer" aria-hidden="true">
            <NowLine x={scale.middle} />
          </svg>
        </div>
        {view.rows.length === 0 && view.isWhole && (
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
interface Reading {
  readonly key: string;
  readonly spot: Spot;
  /** The scale at the time the mark was selected. The chart may have scrolled since. */
  readonly scale: Scale;
  readonly isByKey: boolean;
}

function Rows({ rows }: { readonly rows: readonly DrawnRow[] }): VNode {
  const [reading, setReading] = useState<Reading>();
  const error = useErrorOf(reading?.spot);
  const groups = new Map<string, DrawnRow[]>();
  const hasTags = rows.some(({ row }) => row.tag !== undefined && row.kind !== "task");
  for (const drawn of rows) {
    const name = groupOf(drawn.row, hasTags);
    groups.set(name, [...(groups.get(name) ?? []), drawn]);
  }
  const { title, text } = reading?.spot ?? {};
  return (
    <>
      {[...groups].map(([name, members]) => (
        <Fragment key={name}>
          <h2>
            <span class="cut">{name}</span>
            {members[0]?.row.kind === "task" && name === "Tasks" && <small>jobs</small>}
          </h2>
          <ul>
            {members.map((drawn) => (
              <Row
                key={keyOf(drawn.row)}
                drawn={drawn}
                error={error}
                reading={reading?.key === keyOf(drawn.row) ? reading : undefined}
                read={setReading}
              />
            ))}
          </ul>
        </Fragment>
      ))}
      <p class="spoken" role="status">
        {reading?.isByKey && sentences(sentence(title), text, error)}
      </p>
    </>
  );
}

function Row(props: {
  readonly drawn: DrawnRow;
  readonly reading: Reading | undefined;
  readonly error: string | undefined;
  readonly read: (reading: Reading | undefined) => void;
}): VNode {
  const { drawn, reading, error, read } = props;
  const { row, scale, chart, spots } = drawn;
  const key = keyOf(row);
  const width = scale.right;
  const shift = reading === undefined ? 0 : scale.pixels(reading.scale.fromMs - scale.fromMs);
  const spot = reading && { ...reading.spot, left: reading.spot.left + shift, right: reading.spot.right + shift };
  const isRead = (other: Spot): boolean => spot?.title === other.title && Math.abs(spot.left - other.left) < 1;
  const pointed = ({ clientX, currentTarget, target }: TargetedPointerEvent<HTMLElement>): Spot | undefined =>
    target instanceof HTMLAnchorElement
      ? undefined
      : nearestSpot(spots, clientX - currentTarget.getBoundingClientRect().left);
  const point = (event: TargetedPointerEvent<HTMLElement>): void => {
    const near = pointed(event);
    if (near !== reading?.spot) read(near && { key, scale, spot: near, isByKey: false });
  };
  // Touch screens have no hover, so the first tap only shows the tooltip.
  const open = (event: TargetedPointerEvent<HTMLElement>): void => {
    const near = pointed(event);
    if (near?.href !== undefined && isRead(near) && event.button === 0) location.assign(near.href);
    else point(event);
  };
  const press = (event: KeyboardEvent): void => {
    if (event.key === "Escape") read(undefined);
    if (event.key === "Enter" && reading?.isByKey && spot?.href !== undefined) {
      event.preventDefault();
      location.assign(spot.href);
    }
    if ((event.key !== "ArrowLeft" && event.key !== "ArrowRight") || event.altKey || event.metaKey) return;
    event.preventDefault();
    const at = spots.findIndex(isRead);
    const firstAfter = at >= 0 ? at + 1 : spots.filter(({ left }) => left < (spot?.left ?? scale.middle)).length;
    const ahead =
      event.key === "ArrowRight" ? spots.slice(firstAfter) : spots.slice(0, at >= 0 ? at : firstAfter).reverse();
    const next = ahead.find(({ tone }) => tone !== undefined || !event.shiftKey);
    if (next !== undefined) read({ key, scale, spot: next, isByKey: true });
  };
  const wrong = spots.filter(({ tone }) => tone !== undefined);
  const told = wrong.length > 0 ? wrong.slice(-3) : spots.filter(({ href }) => href === undefined).slice(0, 1);
  const count = row.kind === "task" ? row.runCount : row.timerCount;
  return (
    <li
      class={spot?.href === undefined ? undefined : "points"}
      onPointerMove={(event) => event.pointerType === "mouse" && point(event)}
      onPointerUp={open}
      onPointerLeave={(event) => event.pointerType === "mouse" && read(undefined)}
    >
      <div class="name">
        <a class="cut" href={subjectHref(row)} title={row.id} onKeyDown={press} onBlur={() => read(undefined)}>
          {subjectName(row)}
        </a>
        {row.kind !== "timer" && count > 0 && <small>{groupedNumber(count)}</small>}
      </div>
      <span class="spoken">{sentences(...told.map(({ title }) => sentence(title)))}</span>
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
          <p class="faint cut">{subjectName(row)}</p>
          <strong class={spot.tone}>{spot.title}</strong>
          <p class="soft clamped">{sentences(spot.text, error)}</p>
        </div>
      )}
      {spot !== undefined && reading?.isByKey && (
        <div
          class="ring"
          style={{ left: `${spot.left - 4}px`, width: `${Math.max(3, spot.right - spot.left) + 8}px` }}
        />
      )}
    </li>
  );
}

/** Fetches a failed run's error message on demand, since timeline data doesn't include errors. */
function useErrorOf(spot: Spot | undefined): string | undefined {
  const { timerId = "", runId } = spot?.failed ?? {};
  const { key, value } = useLive(runId, () => ask("run.explain", { id: timerId, runId: runId ?? "" }));
  const message = runId !== undefined && key === runId ? value?.entry?.failures.at(-1)?.error.message : undefined;
  return message && isolated(message.slice(0, 300));
}

/** Finds the closest mark within `reach`, with a slight bias toward problems. */
function nearestSpot(spots: readonly Spot[], x: number): Spot | undefined {
  const distance = ({ left, right, tone }: Spot): number =>
    Math.max(0, left - x, x - right) - (tone === undefined ? 0 : 2);
  return spots.filter((spot) => distance(spot) < reach).sort((one, other) => distance(one) - distance(other))[0];
}

function keyOf({ kind, id }: TimelineRow): string {
  return `${kind} ${id}`;
}

function groupOf({ needsSomebody, kind, tag }: TimelineRow, hasTags: boolean): string {
  if (needsSomebody) return "Needs attention";
  if (kind === "task") return "Tasks";
  if (kind === "others") return "More";
  return tag === undefined ? (hasTags ? "Untagged" : "Timers") : capital(tag);
}

function summary(view: TimelineView, scale: Scale, spanWords: string, times: Times): string {
  const { succeeded, dead, usual, missed } = view.all;
  const sum = (...lists: readonly (readonly number[] | undefined)[]): number =>
    scale.steps(view, "past", ...lists).reduce((total, { count }) => total + count, 0);
  const [failedCount, usualCount, missedCount] = [sum(dead), sum(usual), sum(missed)];
  const wrong = [
    failedCount > 0 && `${counted(failedCount, "run")} failed`,
    missedCount > 0 && counted(missedCount, "run was missed", "runs were missed"),
  ].filter(Boolean);
  const well =
    usualCount > 0 ? "failures were in line with previous days" : sum(succeeded) > 0 ? "no runs failed" : "nothing ran";
  const [change] = changesIn(view, times.zone, times.nowMs, scale.toMs);
  const where = change?.zone.name === times.zone.name ? "" : ` in ${cityOf(change?.zone.name ?? "")}`;
  return sentences(
    (view.isWhole || wrong.length > 0) &&
      `In the last ${spanWords.replace(/^1 /, "")}, ${wrong.length === 0 ? well : `${view.isWhole ? "" : "at least "}${wrong.join(" and ")}`}.`,
    failedCount > 0 &&
      usualCount > 0 &&
      `${counted(usualCount, "other failure was", "other failures were")} in line with previous days.`,
    change && `Clocks go ${change.kind === "gap" ? "forward" : "back"}${where} ${times.away(change.atMs)}.`,
    !view.isWhole && "Still loading…",
  );
}
