/** The Timers screen. Unhealthy timers come first, then running ones, then the rest by next due time. */

import type { VNode } from "preact";
import type { TableGroup, TableSummary, TableTimer, TimerTable } from "../../src/contract/results/dashboard-views.ts";
import { hasUnhealthy, needsAttention, timerConditions } from "../../src/core/views/timer-condition.ts";
import type { TimerCondition } from "../../src/core/views/views.ts";
import { formatCount, pluralize } from "../../src/text/format.ts";
import { capitalize, formatDurationLabel, sentence, sentences } from "../../src/text/prose.ts";
import {
  ButtonLink,
  Filter,
  Icon,
  type ScreenView,
  SegmentedControl,
  StableList,
  Time,
  Title,
} from "../components.tsx";
import { callApi } from "../connection.ts";
import { usePageState } from "../live.ts";
import { href, hrefWithQuery, type Route, timerGroupHref, timerHref } from "../route.ts";
import { describeSchedule } from "../schedule-text.ts";
import { LastRuns } from "../small-charts.tsx";
import { stateLabel, timerGroupName } from "../text.ts";
import {
  conditionIcons,
  conditionLabels,
  describeConditions,
  knownConditions,
  notableConditions,
} from "../timer-condition.ts";
import { RemoveUndeclaredButton } from "../timer-remove.tsx";

/** These are always offered, so that the filters stay put while timers come and go. */
const standingFilters: readonly TimerCondition[] = ["dead", "running", "paused"];
const pageSize = 100;

/** Route: `#/timers?show=dead&q=renew&after=…`. */
export async function timersScreen({ query }: Route): Promise<ScreenView> {
  const show = timerConditions.find((name) => name === query.get("show"));
  const match = query.get("q") ?? "";
  const cursor = query.get("after") ?? "";

  const table = await callApi("timer.table", {
    sort: "attention",
    summary: true,
    lastRuns: true,
    limit: pageSize,
    ...(show && { show }),
    ...(match && { match }),
    ...(cursor && { cursor }),
  });

  return {
    title: "Timers",
    isComplete: table.isComplete,
    content: <Timers table={table} show={show ?? ""} match={match} page={cursor} />,
  };
}

function Timers({
  table,
  show,
  match,
  page,
}: { readonly table: TimerTable } & Readonly<Record<"show" | "match" | "page", string>>): VNode {
  const { rows, total, next } = table;
  const { counts, groups } = table.summary as TableSummary;
  const conditions = describeConditions(counts, knownConditions(counts, usePageState().isLive));
  const description = sentences(
    `${pluralize(counts.all, "timer")}.`,
    conditions !== "" && sentence(conditions),
    match !== "" && `${pluralize(total, "matches", "match")} the filter.`,
  );

  const filters = timerConditions.filter(
    (name) => name === show || standingFilters.includes(name) || (needsAttention(name) && name in counts),
  );
  const urgentCount = rows.filter(({ condition }) => needsAttention(condition) || condition === "running").length;
  const nextMs = (row: TableTimer | TableGroup): number => nextAtMsOf(row) ?? Number.MAX_VALUE;
  const all = [
    ...groups.filter((group) => hasUnhealthy(group.counts)),
    ...rows.slice(0, urgentCount),
    ...[...rows.slice(urgentCount), ...groups.filter((group) => !hasUnhealthy(group.counts))].sort(
      (a, b) => nextMs(a) - nextMs(b),
    ),
  ];

  return (
    <>
      <Title name="Timers" description={description}>
        <div class="filters">
          <a class="link soft" href={href("cron")}>
            Cron tester
          </a>
          <Filter label="Filter by ID" />
          <SegmentedControl
            label="Show"
            name="show"
            selected={show}
            choices={[["", "All"], ...filters.map((name) => [name, capitalize(conditionLabels[name])] as const)]}
          />
          {show === "undeclared" && total > 0 && <RemoveUndeclaredButton match={match} count={total} />}
        </div>
      </Title>
      <StableList key={`${show} ${match} ${page}`} rows={all} keyOf={keyOf}>
        {(shown) =>
          shown.length === 0 ? (
            <p class="soft">
              {show === "" && match === "" ? "No timers." : "No timers match this filter."} Jobs are under{" "}
              <a href={href("queues")}>Queues</a>.
            </p>
          ) : (
            <table class="timers">
              <thead>
                <tr>
                  <th>Timer</th>
                  <th class="medium">Schedule</th>
                  <th class="right">Next</th>
                  <th class="wide">
                    <span class="sr-only">From now</span>
                  </th>
                  <th class="wide">Last finished</th>
                  <th class="wide">Typical duration</th>
                  <th class="medium">Last 20 runs</th>
                </tr>
              </thead>
              <tbody>
                {shown.map((row) =>
                  "state" in row ? <TimerRow key={keyOf(row)} row={row} /> : <GroupRow key={keyOf(row)} group={row} />,
                )}
              </tbody>
            </table>
          )
        }
      </StableList>
      {(next !== undefined || page !== "") && (
        <div class="actions below">
          {page !== "" && <ButtonLink href={hrefWithQuery({ after: "" })}>First page</ButtonLink>}
          {next !== undefined && (
            <ButtonLink href={hrefWithQuery({ after: next })}>
              Next {pageSize} of {formatCount(total)}
            </ButtonLink>
          )}
        </div>
      )}
    </>
  );
}

function TimerRow({ row: timer }: { readonly row: TableTimer }): VNode {
  const { schedule, condition, lastRuns, lastFinishedAtMs, typicalMs } = timer;
  const { times, isLive } = usePageState();
  const label = condition === "scheduled" ? "" : stateLabel(conditionLabels[condition], isLive);
  const scheduleText = describeSchedule(schedule, timer.id, times.zone.name);

  return (
    <tr>
      <td>
        <div class="named">
          <Icon name={conditionIcons[condition] ?? "none"} />
          <a class="truncate" href={timerHref(timer.id)} title={sentences(timer.id, label && `(${label})`)} dir="auto">
            <b>{timer.id}</b>
          </a>
          <span class="sr-only">{label}</span>
        </div>
        <p class="second soft truncate">{scheduleText}</p>
      </td>
      <td class="medium soft truncate" title={scheduleText}>
        {scheduleText}
      </td>
      <NextCells
        atMs={nextAtMsOf(timer)}
        fallback={timer.state === "paused" && condition !== "undeclared" ? "paused" : label}
      />
      <td class="wide soft truncate">
        {lastFinishedAtMs !== undefined && <Time atMs={lastFinishedAtMs}>{times.brief(lastFinishedAtMs)}</Time>}
      </td>
      <td class="wide soft">{typicalMs !== undefined && formatDurationLabel(typicalMs)}</td>
      <td class="medium">
        <LastRuns runs={lastRuns} isRunning={isLive && timer.runningCount > 0} />
      </td>
    </tr>
  );
}

function GroupRow({ group }: { readonly group: TableGroup }): VNode {
  const { times, isLive } = usePageState();
  const { counts, schedule, nextAtMs } = group;
  // `H` resolves to a different value for each timer.
  const isShared = schedule !== undefined && (schedule.kind !== "cron" || !/\bH\b/i.test(schedule.expression));
  const scheduleText = isShared ? describeSchedule(schedule, "", times.zone.name) : "Various schedules";
  const states = describeConditions(counts, knownConditions(counts, isLive));
  const worst = notableConditions(counts).find(needsAttention);

  return (
    <tr>
      <td>
        <div class="named">
          <Icon name={(worst && conditionIcons[worst]) ?? "none"} />
          <a class="truncate" href={timerGroupHref(group)}>
            <b>{timerGroupName(group)}</b>
          </a>
          <span class="faint">{formatCount(counts.all)}</span>
        </div>
        <p class="second soft truncate">{states || scheduleText}</p>
      </td>
      <td class="medium soft truncate">{scheduleText}</td>
      <NextCells atMs={nextAtMs} fallback="" />
      <td class="wide" colSpan={2} />
      <td class="medium soft">{states}</td>
    </tr>
  );
}

function NextCells(props: { readonly atMs: number | undefined; readonly fallback: string }): VNode {
  const { times, pulse } = usePageState();
  const { fallback } = props;
  // What becomes of a due time that passed while Kron was stopped depends on the code that starts it.
  const atMs = pulse.isLive || (props.atMs ?? 0) > times.nowMs ? props.atMs : undefined;
  return (
    <>
      <td class={atMs === undefined ? "right" : "right truncate"}>
        {atMs === undefined ? <span class="faint">{fallback}</span> : <Time atMs={atMs} />}
      </td>
      <td class="wide faint truncate">{atMs !== undefined && times.relative(atMs)}</td>
    </>
  );
}

function nextAtMsOf(row: TableTimer | TableGroup): number | undefined {
  if (!("state" in row)) return row.nextAtMs;
  return row.state === "paused" || row.condition === "orphaned" ? undefined : (row.nextRetryAtMs ?? row.nextRunAtMs);
}

function keyOf(row: TableTimer | TableGroup): string {
  return "state" in row ? `timer ${row.id}` : `${row.kind} ${row.id}`;
}
