/** The Timers screen. Failed timers come first, then running ones, then the rest by next due time. */

import type { VNode } from "preact";
import type { TableGroup, TableSummary, TableTimer, TimerTable } from "../../src/api/dashboard/responses.ts";
import { groupedNumber } from "../../src/text/format.ts";
import { Choice, Filter, type Shown, Sign, type SignName, Steady, Time, Title } from "../components.tsx";
import { ask } from "../connection.ts";
import { useViewing } from "../live.ts";
import { changedHref, type Route, subjectHref, timerHref } from "../route.ts";
import { scheduleWords } from "../schedule-text.ts";
import { LastRuns } from "../small-charts.tsx";
import { capital, counted, duration, sentence, sentences, subjectName } from "../text.ts";

const shows = ["dead", "running", "paused"] as const;
const showWords = { dead: "failed", running: "running", paused: "paused" };
const pageRows = 100;

/** Route: `#/timers?show=dead&q=renew&after=…`. */
export async function timersScreen({ query }: Route): Promise<Shown> {
  const show = shows.find((name) => name === query.get("show"));
  const match = query.get("q") ?? "";
  const cursor = query.get("after") ?? "";
  const table = await ask("timer.table", {
    sort: "attention",
    summary: true,
    lastRuns: true,
    limit: pageRows,
    ...(show && { show }),
    ...(match && { match }),
    ...(cursor && { cursor }),
  });
  return {
    title: "Timers",
    isWide: true,
    isWhole: table.isWhole,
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
  const { counts, jobCount, groups } = table.summary as TableSummary;
  const says = sentences(
    (counts.all > 0 || jobCount === 0) && `${counted(counts.all, "timer")}.`,
    sentence(
      counts.dead > 0 && `${groupedNumber(counts.dead)} failed`,
      counts.running > 0 && counted(counts.running, "is running", "are running"),
      counts.paused > 0 && counted(counts.paused, "is paused", "are paused"),
    ),
    jobCount > 0 && `${counted(jobCount, "job is", "jobs are")} unfinished.`,
    match !== "" && `${counted(total, "matches", "match")} the filter.`,
  );
  const urgentCount = rows.filter(({ isDead, state }) => isDead || state === "running").length;
  const nextMs = (row: TableTimer | TableGroup): number => nextAtMsOf(row) ?? Number.MAX_VALUE;
  const all = [
    ...rows.slice(0, urgentCount),
    ...[...rows.slice(urgentCount), ...groups].sort((one, other) => nextMs(one) - nextMs(other)),
  ];
  return (
    <>
      <Title name="Timers" says={says}>
        <div class="filters">
          <Filter label="Filter by ID" />
          <Choice
            label="Show"
            name="show"
            chosen={show}
            choices={[["", "All"], ...shows.map((name) => [name, capital(showWords[name])] as const)]}
          />
        </div>
      </Title>
      <Steady key={`${show} ${match} ${page}`} rows={all} keyOf={keyOf}>
        {(shown) =>
          shown.length === 0 ? (
            <p class="soft">{show === "" && match === "" ? "No active timers." : "No timers match this filter."}</p>
          ) : (
            <table class="timers">
              <thead>
                <tr>
                  <th>Timer</th>
                  <th class="medium">Schedule</th>
                  <th class="right">Next</th>
                  <th class="wide">
                    <span class="spoken">From now</span>
                  </th>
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
      </Steady>
      {(next !== undefined || page !== "") && (
        <div class="actions below">
          {page !== "" && (
            <a class="button" href={changedHref({ after: "" })}>
              First page
            </a>
          )}
          {next !== undefined && (
            <a class="button" href={changedHref({ after: next })}>
              Next {pageRows} of {groupedNumber(total)}
            </a>
          )}
        </div>
      )}
    </>
  );
}

const stateSigns: Partial<Record<TableTimer["state"], readonly [SignName, string]>> = {
  running: ["running", "running"],
  retrying: ["waits", "retrying"],
  waiting: ["waits", "waiting"],
  orphaned: ["waits", "waiting for a process"],
  paused: ["paused", "paused"],
};

function TimerRow({ row: timer }: { readonly row: TableTimer }): VNode {
  const { schedule, isDead, lastRuns, usualMs } = timer;
  const { times } = useViewing();
  const [sign, state] =
    isDead && timer.state !== "running"
      ? (["failed", "failed"] as const)
      : (stateSigns[timer.state] ?? (["none", ""] as const));
  const words = scheduleWords(schedule, timer.id, times.zone.name);
  return (
    <tr>
      <td>
        <div class="named">
          <Sign name={sign} />
          <a class="cut" href={timerHref(timer.id)} title={sentences(timer.id, state && `(${state})`)} dir="auto">
            <b>{timer.id}</b>
          </a>
          <span class="spoken">{state}</span>
        </div>
        <p class="second soft cut">{words}</p>
      </td>
      <td class="medium soft cut" title={words}>
        {words}
      </td>
      <NextCells atMs={nextAtMsOf(timer)} otherwise={timer.state === "dead" ? "never" : state} />
      <td class="wide soft">{usualMs !== undefined && duration(usualMs)}</td>
      <td class="medium">
        <LastRuns runs={lastRuns} isRunning={timer.runningCount > 0} />
      </td>
    </tr>
  );
}

function GroupRow({ group }: { readonly group: TableGroup }): VNode {
  const { times } = useViewing();
  const { kind, counts, schedule, nextAtMs } = group;
  // `H` resolves to a different value for each timer.
  const isShared = schedule !== undefined && (schedule.kind !== "cron" || !/\bH\b/i.test(schedule.expression));
  const words =
    kind === "task" ? "Task" : isShared ? scheduleWords(schedule, "", times.zone.name) : "Various schedules";
  const states = shows
    .map((name) => counts[name] > 0 && `${groupedNumber(counts[name])} ${showWords[name]}`)
    .filter(Boolean)
    .join(", ");
  return (
    <tr>
      <td>
        <div class="named">
          <Sign name="none" />
          <a class="cut" href={subjectHref(group)}>
            <b>{subjectName(group)}</b>
          </a>
          <span class="faint">{groupedNumber(counts.all)}</span>
        </div>
        <p class="second soft cut">{states || words}</p>
      </td>
      <td class="medium soft cut">{words}</td>
      <NextCells atMs={nextAtMs} otherwise="" />
      <td class="wide" />
      <td class="medium soft cut">{states}</td>
    </tr>
  );
}

function NextCells({ atMs, otherwise }: { readonly atMs: number | undefined; readonly otherwise: string }): VNode {
  const { times } = useViewing();
  return (
    <>
      <td class="right cut">{atMs === undefined ? <span class="faint">{otherwise}</span> : <Time atMs={atMs} />}</td>
      <td class="wide faint cut">{atMs !== undefined && times.away(atMs)}</td>
    </>
  );
}

function nextAtMsOf(row: TableTimer | TableGroup): number | undefined {
  if (!("state" in row)) return row.nextAtMs;
  return row.state === "paused" ? undefined : (row.nextRetryAtMs ?? row.nextRunAtMs);
}

function keyOf(row: TableTimer | TableGroup): string {
  return "state" in row ? `timer ${row.id}` : `${row.kind} ${row.id}`;
}
