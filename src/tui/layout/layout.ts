/** Renders the model as rows of styled text. Pure: the output depends only on the model and the terminal size. */

import { type AbsenceText, describeAbsence } from "../../contract/text/absence-text.ts";
import { formatTotal, jobStateText } from "../../contract/text/job-text.ts";
import { formatLimits } from "../../contract/text/queue-text.ts";
import { describeIssue } from "../../core/health/describe.ts";
import { formatPause } from "../../core/state/queues/pauses.ts";
import { formatCount } from "../../text/format.ts";
import { displayWidth, truncateToWidth } from "../../text/width.ts";
import {
  type ClickTarget,
  type ConnectionState,
  currentTab,
  frameRows,
  listFilter,
  type Model,
  type QueuePane,
  unresponsiveAfterMs,
  visibleTabs,
} from "../model/model.ts";
import { selectedItem } from "../model/queues.ts";
import { detailRows, eventsRows } from "./detail.ts";
import { jobRows } from "./job.ts";
import { searchRows, timersRows } from "./lists.ts";
import { keyHints, overlayRows } from "./overlays.ts";
import { overviewRows } from "./overview.ts";
import { clusterRows, processesRows } from "./processes.ts";
import { queueRows, queuesRows } from "./queues.ts";
import { clockTime, fitRow, type Row, row, rowText, type Span, shortDuration, type TabLabel, tabsRow } from "./row.ts";
import { timelineRows } from "./timeline.ts";

/** Renders a frame of exactly `rows` by `columns` cells. */
export function layout(model: Model, columns: number, rows: number): Row[] {
  const height = Math.max(1, rows - frameRows);
  const body = viewRows[model.view](model, columns, height).slice(0, height);
  while (body.length < height) body.push(row());

  const screen = [
    header(model, columns),
    viewTabs(model, columns),
    ...overlayRows(model, body, columns),
    messageRow(model),
    footer(model, columns),
  ];
  return screen.slice(0, rows).map((line) => fitRow(line, columns));
}

const viewRows: Readonly<Record<Model["view"], (model: Model, columns: number, height: number) => Row[]>> = {
  overview: overviewRows,
  queues: queuesRows,
  queue: queueRows,
  job: jobRows,
  timers: timersRows,
  timeline: timelineRows,
  processes: processesRows,
  events: eventsRows,
  cluster: clusterRows,
  search: searchRows,
  detail: detailRows,
};

function header(model: Model, columns: number): Row {
  const { stats, nowMs, zone, connection } = model;
  const status = stats?.status;
  const right: Span[] = [[` ${clockTime(nowMs, zone)} `, "plain"], connectionSpan(model), [" ", "plain"]];
  const width = Math.max(0, columns - displayWidth(rowText({ spans: right })));

  const left: Span[] = [[" kron ", "strong"]];
  if (status !== undefined) {
    const details =
      connection.kind === "files"
        ? []
        : [`  pid ${status.pid}`, `  up ${shortDuration(nowMs - status.startedAtMs)}`, `  ${status.mode}`];
    const available = width - 6;
    // Drop whole details that don't fit, and keep the end of a long path, since that's the most useful part.
    while (details.length > 0 && displayWidth(status.dataDir + details.join("")) > available) details.pop();
    left.push([truncateStart(status.dataDir, available), "plain"], [details.join(""), "dim"]);
  }

  return { spans: [...fitRow({ spans: left }, width).spans, ...right], style: "bar" };
}

/** Truncates `text` from the left to fit `width`. */
function truncateStart(text: string, width: number): string {
  const chars = [...text];
  while (chars.length > 1 && displayWidth(chars.join("")) > width) chars.splice(0, chars[0] === "…" ? 2 : 1, "…");
  return chars.join("");
}

/** A connection to the files that gives no reason is to a Kron that's stopped. */
function absenceText({ absence = { kind: "stopped" } }: Extract<ConnectionState, { kind: "files" }>): AbsenceText {
  return describeAbsence(absence);
}

/** A reload of the leader closes the connection too, so a short gap is no cause for alarm. */
function isReconnecting({ sinceMs }: { readonly sinceMs: number }, nowMs: number): boolean {
  return nowMs - sinceMs < unresponsiveAfterMs;
}

function connectionSpan({ connection, stats, statsAtMs, nowMs }: Model): Span {
  if (connection.kind === "connecting") return ["◌ connecting", "info"];
  if (connection.kind === "files" && connection.holder === "unchecked") return ["◌ offline", "warn"];
  if (connection.kind === "files" && connection.holder !== undefined) return ["✗ unresponsive", "bad"];
  if (connection.kind === "files") return [`✗ ${absenceText(connection).label.toLowerCase()}`, "bad"];
  if (connection.kind === "lost")
    return isReconnecting(connection, nowMs) ? ["◌ reconnecting", "info"] : ["✗ disconnected", "bad"];

  const sinceStatsMs = nowMs - statsAtMs;
  if (sinceStatsMs >= unresponsiveAfterMs) return [`✗ no response for ${shortDuration(sinceStatsMs)}`, "bad"];
  if (stats?.status.cluster?.leaderId === null) return ["✗ no leader", "bad"];
  if (stats?.status.isWritable === false) return ["✗ can't write", "bad"];
  if (stats?.status.pauses.some(({ tenant }) => tenant === null)) return ["● paused", "warn"];
  const state = stats?.status.state ?? "running";
  return state === "running" ? ["● live", "good"] : [`● ${state}`, "warn"];
}

/** The search and timer detail views add a temporary tab at the end. */
function viewTabs(model: Model, columns: number): Row {
  const current = currentTab(model);
  const tabs = visibleTabs(model).map(
    ({ view, title }, at): TabLabel => ({
      text: `${at + 1} ${title}`,
      tone: "dim",
      isActive: view === current,
      hit: { kind: "view", view },
    }),
  );

  if (current === "search") tabs.push({ text: "Search", tone: "dim", isActive: true });
  if (current === "detail")
    tabs.push({
      text: truncateToWidth(model.detail?.id ?? "", Math.max(14, columns - 90)),
      tone: "dim",
      isActive: true,
    });
  return tabsRow(tabs, columns);
}

/**
 * The status line: a text prompt, a connection problem, an action's result, a pause, or details of the selected row.
 */
function messageRow(model: Model): Row {
  const { overlay, connection, notice, zone, nowMs, timers } = model;
  if (overlay.kind === "filter") return row(["/", "accent"], [`${listFilter(model)}▏`, "strong"]);
  if (overlay.kind === "search" || overlay.kind === "jobFilter") {
    const terms = overlay.kind === "search" ? "dead mail since:yesterday" : "task:resize group:acme error:timeout";
    const example = overlay.text === "" ? ` e.g. ${terms}` : "";
    return row(["/", "accent"], [`${overlay.text}▏`, "strong"], [example, "dim"]);
  }

  if (connection.kind === "lost") {
    if (isReconnecting(connection, nowMs)) return row([" Reconnecting…", "info"]);

    const since = `since ${clockTime(connection.sinceMs, zone)} (${shortDuration(nowMs - connection.sinceMs)})`;
    const shown = model.stats === undefined ? "" : "Showing last known state. ";
    return row([` Disconnected ${since}. ${shown}Retrying. ${connection.reason}`, "bad"]);
  }

  if (connection.kind === "files" && notice === undefined) {
    if (connection.holder === "unchecked") return row([" Started with --offline. Showing saved data.", "warn"]);
    const { title, detail } = absenceText(connection);
    const reason = connection.holder === undefined ? title : `Process ${connection.holder} isn't responding`;
    return row([
      ` ${reason}. Showing saved data.${connection.absence?.kind === "node-down" ? ` ${detail}` : ""}`,
      "warn",
    ]);
  }

  if (notice !== undefined) return row([` ${notice.text}`, notice.isError ? "bad" : "good"]);
  if (connection.kind === "connecting") return row([" Connecting…", "info"]);

  const [pause] = model.stats?.status.pauses ?? [];
  if (pause !== undefined)
    return row([` ${formatPause(pause, (ms) => `${clockTime(ms, zone)} (in ${shortDuration(ms - nowMs)})`)}`, "warn"]);

  const item = selectedItem(model);
  if (item?.kind === "issue") return row([` ${describeIssue(item.issue, nowMs).nextStep}`, "dim"]);
  if (item?.kind === "queue") {
    const { name, tasks, limits } = item.queue;
    return row([` ${name}  limits: ${formatLimits(limits) || "none"}  tasks: ${tasks.join(", ")}`, "dim"]);
  }
  if (model.view === "queue" && model.queue !== undefined) return positionRow(model, model.queue);

  const timer = model.view === "timers" ? timers.rows[timers.cursor] : undefined;
  // The list may truncate these, so show them in full.
  if (timer !== undefined) return row([` ${timer.id}  ${timer.schedule}`, "dim"]);
  return row();
}

/** Where the cursor is in a queue's jobs, and how they're filtered. */
function positionRow({ health }: Model, pane: QueuePane): Row {
  const { page, pages, cursor, state, query, tenant } = pane;
  const position = formatCount((pages.at(-1)?.offset ?? 0) + cursor + 1);
  const { order, primary, secondary } = jobStateText[state];
  const bulkKeys = [primary && "R", secondary && "X"].filter(Boolean).join("/");

  // "No tenant" would only confuse someone who doesn't use tenants.
  const hasTenants = health?.data.issues.some((issue) => issue.tenant !== null);
  const scope = tenant ? `tenant ${tenant}` : tenant === "" && hasTenants && "no tenant";
  const hasJobs = page !== undefined && page.rows.length > 0;

  return row(
    [hasJobs ? ` ${position} of ${formatTotal(pane.totals, state)}.` : "", "dim"],
    [`${query && ` /${query}`}${scope ? ` (${scope})` : ""}`, "accent"],
    [hasJobs ? ` ${order}.${bulkKeys && ` Use ${bulkKeys} to act on all.`}` : "", "dim"],
  );
}

/** Renders the key hints. If they don't all fit, view-specific hints are dropped, last first. */
function footer(model: Model, columns: number): Row {
  const spans: Span[] = [[" ", "plain"]];
  const hits: (readonly [number, number, ClickTarget])[] = [];
  let at = 1;

  const keys = Object.entries(keyHints(model));
  const widthOf = (): number => keys.reduce((sum, [key, label]) => sum + displayWidth(key + label) + 3, 1) - 2;
  while (keys.length > 3 && widthOf() > columns) keys.splice(-4, 1);

  for (const [key, label] of keys) {
    const width = displayWidth(key) + 1 + displayWidth(label);
    hits.push([at, at + width, { kind: "key", key: keyNames.get(key) ?? key }]);
    spans.push([key, "accent"], [` ${label}${hits.length === keys.length ? "" : "  "}`, "dim"]);
    at += width + 2;
  }
  return { spans, hits };
}

const keyNames: ReadonlyMap<string, string> = new Map([
  ["↵", "enter"],
  ["Esc", "escape"],
  ["Space", " "],
  ["←→", "right"],
]);
