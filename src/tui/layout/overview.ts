/** The Overview view: overall health, open issues, queues, recent activity, and upcoming timers. */

import { describeCheck, describeHealth, describeIssue, describeResolved } from "../../core/health/describe.ts";
import type { Health, HealthCheck, HealthIssue } from "../../core/health/health.ts";
import { formatCount } from "../../text/format.ts";
import { formatRoughDuration } from "../../text/prose.ts";
import { displayWidth } from "../../text/width.ts";
import type { Model } from "../model/model.ts";
import { currentHealth, listedItems, selectedIndex } from "../model/queues.ts";
import { activityRows } from "./activity.ts";
import { queueTable, severityTone } from "./queues.ts";
import { cell, countdown, heading, listRow, type Row, row, type Span, timesOf, wrapRows } from "./row.ts";

/** A heading and three one-line lanes. */
const minActivityRows = 4;
const maxLaneRows = 4;

/** Renders the Overview view. Sections get space in order of importance, and the chart grows into what's left. */
export function overviewRows(model: Model, columns: number, height: number): Row[] {
  const items = listedItems(model);
  const cursor = selectedIndex(model, items);
  const issues = items.flatMap((item) => (item.kind === "issue" ? [item.issue] : []));
  const queues = items.flatMap((item) => (item.kind === "queue" ? [item.queue] : []));
  const health = currentHealth(model);
  if (health?.issueCount === 0 && health.queueCount + health.timerCount === 0) return firstRunRows(columns);

  const reserved = minActivityRows + (queues.length === 0 ? 0 : 3 + Math.min(3, queues.length)) + 3;
  const top = [
    verdictRow(model, health),
    row(),
    ...(issues.length > 0
      ? issueRows(model, issues, cursor, columns, height - reserved)
      : checkRows(health?.checks ?? [], columns, height)),
    row(),
  ];

  let spare = height - top.length - minActivityRows;
  /** Returns the heading, as many of `lines` as fit, and a blank line, and deducts them from `spare`. */
  const section = (title: Row, lines: readonly Row[]): Row[] => {
    const rows = lines.length === 0 || spare < 3 ? [] : [title, ...lines.slice(0, spare - 2), row()];
    spare -= rows.length;
    return rows;
  };

  const viewport = {
    columns,
    maxRows: Math.max(1, spare - 3),
    cursor: cursor - issues.length,
    firstIndex: issues.length,
  };
  const queueCount = model.queues?.length ?? 0;
  const shownCount = Math.min(queues.length, viewport.maxRows);
  const queueRows = section(
    heading("Queues", columns, shownCount < queueCount ? `${shownCount} of ${formatCount(queueCount)}` : ""),
    queues.length === 0 ? [] : queueTable(model, queues, viewport),
  );

  const bottom = [
    ...section(heading("Next up", columns), upcomingRows(model, columns)),
    ...section(heading("Resolved", columns, "last 24 hours"), resolvedRows(model, health)),
  ];

  const laneRows = Math.max(1, Math.min(maxLaneRows, 1 + Math.floor(spare / 3)));
  // The last section's trailing blank line can be cut off, which leaves room for the one after the chart.
  return [...top, ...queueRows, ...activityRows(model, model.activity, columns, laneRows), row(), ...bottom];
}

function verdictRow({ health: last, connection, nowMs }: Model, health: Health | undefined): Row {
  if (health !== undefined) {
    const { verdict, detail, tone } = describeHealth(health);
    return row([` ${verdict}`, tone], [` ${detail}`, "dim"]);
  }

  if (last === undefined && connection.kind !== "lost") return row([" Checking…", "info"]);
  const age = last === undefined ? "" : ` Last checked ${formatRoughDuration(nowMs - last.receivedAtMs)} ago.`;
  return row([" Status unknown.", "warn"], [age, "dim"]);
}

/** Two lines per issue, scrolled to keep the selected one in view. */
function issueRows(
  model: Model,
  issues: readonly HealthIssue[],
  cursor: number,
  columns: number,
  maxRows: number,
): Row[] {
  const { asOfMs = model.nowMs, issueCount = 0 } = model.health?.data ?? {};
  const count = Math.max(1, Math.floor((issueCount * 2 <= maxRows ? maxRows : maxRows - 1) / 2));
  const top = Math.max(0, Math.min(cursor - count + 1, issues.length - count));
  const shown = issues.slice(top, top + count);

  const lines = shown.flatMap((issue, at) => {
    const { title, cause, error } = describeIssue(issue, asOfMs);
    const { severity, tenant, sinceMs } = issue;
    const since = `${tenant === null ? "" : `${tenant}, `}since ${timesOf(model).when(sinceMs)} `;
    const first = listRow(
      top + at,
      top + at === cursor,
      [severity === "critical" ? "✗ " : "! ", severityTone(severity)],
      [cell(title, columns - displayWidth(since) - 5), "strong"],
      [` ${since}`, "dim"],
    );

    // The error is more useful than the cause, so truncate the cause first.
    const room = Math.max(Math.floor(columns / 2), columns - 5 - displayWidth(error ?? ""));
    const lead = error === undefined ? cause : cell(cause, room).trimEnd();
    return [first, { ...row([`    ${lead} `, "dim"], error ?? ""), hits: first.hits ?? [] }];
  });

  const range = `${top + 1}${shown.length > 1 ? `-${top + shown.length}` : ""} of ${formatCount(issueCount)}`;
  return shown.length < issueCount ? [...lines, row([`    ${range} (↑ ↓ for more)`, "dim"])] : lines;
}

/** With room to spare, each check gets a line with its rule. Otherwise they're in three columns. */
function checkRows(checks: readonly HealthCheck[], columns: number, height: number): Row[] {
  const spansOf = (check: HealthCheck, valueWidth: number): Span[] => {
    const { title, value } = describeCheck(check);
    const mark: Span = check.status === "passed" ? ["● ", "good"] : ["◌ ", "dim"];
    return [mark, [cell(title, 14), "dim"], [cell(check.status === "pending" ? "-" : value, valueWidth), "plain"]];
  };

  if (height >= 40) return checks.map((check) => row("  ", ...spansOf(check, 14), [describeCheck(check).rule, "dim"]));

  const valueWidth = Math.min(20, Math.floor((columns - 2) / 3) - 16);
  const lineCount = Math.ceil(checks.length / 3);
  return checks.slice(0, lineCount).map((_, line) => {
    return row(
      "  ",
      ...checks.filter((_check, at) => at % lineCount === line).flatMap((check) => spansOf(check, valueWidth)),
    );
  });
}

function upcomingRows(model: Model, columns: number): Row[] {
  const { upcoming, nowMs } = model;
  const idWidth = Math.min(Math.floor(columns * 0.4), Math.max(0, ...upcoming.map(({ id }) => displayWidth(id))));
  return upcoming.map(({ id, schedule, nextRunAtMs = nowMs }) =>
    row(`  ${cell(id, idWidth)}  ${cell(countdown(nextRunAtMs, nowMs), 13)}`, [schedule, "dim"]),
  );
}

function resolvedRows(model: Model, health: Health | undefined): Row[] {
  return (health?.resolved ?? [])
    .slice(0, 3)
    .map((issue) => row([`  ${timesOf(model).when(issue.resolvedAtMs)}  `, "dim"], describeResolved(issue)));
}

function firstRunRows(columns: number): Row[] {
  return [
    row([" No jobs or timers yet.", "strong"]),
    row(),
    ...wrapRows("Add some in your app, and they'll show up here:", columns, "dim"),
    row(),
    row(['    kron.task("greet", ({ payload }) => console.log(payload));', "accent"]),
    row(["    await kron.start();", "accent"]),
    row(['    await kron.enqueue("greet", "Hello");', "accent"]),
  ];
}
