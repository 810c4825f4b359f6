/** Renders the Queues view and the queue view, which lists one queue's jobs. */

import type { JobRow, QueueDetails } from "../../contract/results/job-views.ts";
import type { QueueView } from "../../contract/schemas/queue-schemas.ts";
import { formatAttemptsBriefly } from "../../contract/text/attempt-text.ts";
import { describeJobRow, describePause, formatTotal, jobStateText, whyDelayed } from "../../contract/text/job-text.ts";
import {
  drainsIn,
  formatAllLimits,
  formatGroup,
  formatGroupLimits,
  queueStatus,
  type StatusLabel,
} from "../../contract/text/queue-text.ts";
import { describeIssue } from "../../core/health/describe.ts";
import { formatCount, pluralize } from "../../text/format.ts";
import { type Tone, toneOf } from "../../text/palette.ts";
import { formatDurationLabel } from "../../text/prose.ts";
import { isLive, type Model, type QueuePane, stateLabel } from "../model/model.ts";
import {
  currentHealth,
  jobId,
  listedItems,
  listsOnlyHeld,
  selectedIndex,
  selectedQueue,
  stateTabs,
} from "../model/queues.ts";
import { activityOf, activityRows, sparkline } from "./activity.ts";
import {
  cell,
  formatRate,
  heading,
  type Row,
  row,
  type Span,
  shortDuration,
  sideBySide,
  tabsRow,
  timesOf,
} from "./row.ts";
import { type Column, table, type Viewport } from "./table.ts";

/** Red means critical, and amber means warning. */
export function severityTone(severity: StatusLabel["severity"]): Tone {
  if (severity === undefined) return "plain";
  return severity === "critical" ? "bad" : "warn";
}

/** Renders the Queues view. */
export function queuesRows(model: Model, columns: number, height: number): Row[] {
  if (model.queues === undefined) return [row(["  …", "dim"])];
  if (model.queues.length === 0) return [row(), row(["  No queues yet. Define a task to create one.", "dim"])];

  const items = listedItems(model);
  if (items.length === 0)
    return [row(), row([`  No queues match /${model.queueFilter}. Press Esc to clear it.`, "dim"])];

  const cursor = selectedIndex(model, items);
  const queues = items.flatMap((item) => (item.kind === "queue" ? [item.queue] : []));
  return [
    row(
      [` ${formatCount(cursor + 1)} of ${pluralize(queues.length, "queue")}`, "strong"],
      [model.queueFilter && `  /${model.queueFilter}`, "accent"],
      ["  issues first, then busiest", "dim"],
    ),
    ...queueTable(model, queues, { columns, maxRows: Math.max(1, height - 2), cursor }),
  ];
}

/** Renders a heading row, and a row for each visible queue. */
export function queueTable(model: Model, queues: readonly QueueView[], viewport: Viewport): Row[] {
  const health = currentHealth(model);
  const recentOf = ({ name }: QueueView) => activityOf(model, name)?.recent;
  const count = (state: "waiting" | "retrying" | "scheduled" | "blocked" | "dead", tone: Tone): Column<QueueView> => ({
    title: state.toUpperCase(),
    align: "right",
    value: (queue) => [formatCount(queue[state]), queue[state] === 0 ? "dim" : tone],
  });

  const columns: readonly Column<QueueView>[] = [
    {
      title: "QUEUE",
      isName: true,
      shrinksTo: Math.max(8, Math.min(40, viewport.columns - 54)),
      value: ({ name }) => [name, "plain"],
    },
    { title: "STATUS", shrinksTo: 9, minWidth: 9, value: (queue) => statusSpan(queueStatus(queue, health)) },
    count("waiting", "plain"),
    {
      title: stateLabel(model, "running").toUpperCase(),
      align: "right",
      value: (queue) => [formatRunning(model, queue), queue.running === 0 ? "dim" : "plain"],
    },
    count("retrying", "warn"),
    { ...count("scheduled", "plain"), minColumns: 100 },
    ...(queues.some(({ blocked }) => blocked > 0) ? [{ ...count("blocked", "plain"), minColumns: 110 }] : []),
    count("dead", "bad"),
    {
      title: "LATENCY",
      align: "right",
      isExpendable: true,
      value: ({ waiting, oldestWaitingMs }) =>
        waiting === 0 ? ["-", "dim"] : [shortDuration(oldestWaitingMs), "plain"],
    },
    {
      title: "DRAINS IN",
      align: "right",
      isExpendable: true,
      value(queue) {
        const { label, severity } = drainsIn(queue, recentOf(queue));
        return label === "" ? ["-", "dim"] : [label, severityTone(severity)];
      },
    },
    {
      title: "DONE/MIN",
      align: "right",
      minColumns: 110,
      isExpendable: true,
      value: (queue) => [formatRate(recentOf(queue)?.completedPerMinute ?? 0), "plain"],
    },
    {
      title: "",
      minColumns: 130,
      isExpendable: true,
      isOptional: true,
      value: ({ name }) => [sparkline(activityOf(model, name), 20), "good"],
    },
    {
      title: "LIMITS",
      minColumns: 150,
      isExpendable: true,
      shrinksTo: 12,
      isOptional: true,
      value: (queue) => [formatAllLimits(queue), "dim"],
    },
  ];

  return table(columns, queues, viewport);
}

function statusSpan({ label, severity }: StatusLabel): Span {
  if (severity !== undefined) return [label, severityTone(severity)];
  return [label, label === "Healthy" ? "good" : "dim"];
}

function formatRunning(model: Model, { running, slots }: QueueView): string {
  return slots && isLive(model) ? `${formatCount(running)}/${formatCount(slots)}` : formatCount(running);
}

/** Renders one queue: its status, optionally its details, and its jobs in one state. */
export function queueRows(model: Model, columns: number, height: number): Row[] {
  const { queue: pane } = model;
  if (pane === undefined) return [];

  const summary = summaryRows(model, pane, columns);
  // The details never crowd out the list entirely.
  const details = pane.showsDetails ? detailRows(model, pane, columns, height - summary.length - 6) : [];
  const top = [...summary, ...details, row(), stateTabsRow(model, pane, columns), ...heldRows(pane)];
  return [...top, ...jobRows(model, pane, columns, height - top.length)];
}

/** Pauses have rows of their own. */
function delayRows(model: Model, queue: QueueView): Row[] {
  const why = whyDelayed({ delays: queue.delays?.filter(({ kind }) => kind !== "pause") }, timesOf(model));
  return why === undefined || !isLive(model) ? [] : [row([`  Waiting: ${why}`, "warn"])];
}

function pausedGroupRows({ pausedGroups = [], pausedGroupCount }: QueueView): Row[] {
  if (pausedGroupCount === undefined) return [];
  return [
    row(
      [`  ${pluralize(pausedGroupCount, "group")} paused: `, "warn"],
      pausedGroups.map(({ group }) => formatGroup(group)).join(", "),
    ),
  ];
}

function pausedTaskRows({ pausedTasks }: QueueView): Row[] {
  if (pausedTasks === undefined) return [];
  const names = pausedTasks.map(({ task, tenant }) => (tenant === null ? task : `${task} (tenant ${tenant})`));
  return [row([`  ${pluralize(names.length, "task")} paused: `, "warn"], names.join(", "))];
}

function groupLimitRows({ groupLimits = [], groupLimitCount }: QueueView): Row[] {
  if (groupLimitCount === undefined) return [];
  return [
    row(
      [`  ${pluralize(groupLimitCount, "group override")} `, "dim"],
      groupLimits.map(({ group, limits }) => `${formatGroup(group)} (${formatGroupLimits(limits)})`).join(", "),
    ),
  ];
}

function summaryRows(model: Model, pane: QueuePane, columns: number): Row[] {
  const queue = selectedQueue(model);
  if (queue === undefined) return [heading(pane.name ?? "All jobs", columns)];

  const status = queueStatus(queue, currentHealth(model));
  const { issue, severity } = status;
  const text = issue && describeIssue(issue, model.health?.data.asOfMs ?? model.nowMs);
  const drain = drainsIn(queue, activityOf(model, queue.name)?.recent);
  const drainTitle = /\d/.test(drain.label) ? "  drains in " : "  backlog ";
  const limits = formatAllLimits(queue);

  return [
    heading(queue.name, columns, statusSpan(status)),
    ...(text === undefined ? [] : [row([`  ${text.cause} `, severityTone(severity)], text.error ?? "")]),
    ...(queue.pause === undefined || issue?.kind === "paused"
      ? []
      : [row([`  ${describePause(queue.pause, timesOf(model))}`, "warn"])]),
    ...(text === undefined ? delayRows(model, queue) : []),
    ...pausedTaskRows(queue),
    ...pausedGroupRows(queue),
    row(
      ["  limits ", "dim"],
      limits || "none",
      [queue.override === undefined ? "" : " (overridden)", "warn"],
      ["  processes ", "dim"],
      formatCount(queue.processCount),
      ...(drain.label === ""
        ? []
        : ([
            [drainTitle, "dim"],
            [drain.label.toLowerCase(), severityTone(drain.severity)],
          ] as const)),
    ),
    ...groupLimitRows(queue),
  ];
}

function detailRows(model: Model, { name, details }: QueuePane, columns: number, maxRows: number): Row[] {
  const left = Math.floor(columns / 2) - 1;
  const { groups = [], tasks = [], errors = [] } = details ?? {};
  const nameWidth = Math.max(8, Math.min(24, left - 30));

  const groupLines = groups.map(({ group, waitingCount, retryingCount, runningCount }) =>
    row(`  ${cell(group, nameWidth)} `, [
      `${formatCount(waitingCount + retryingCount)} pending, ${formatCount(runningCount)} ${isLive(model) ? "running" : "started"}`,
      "dim",
    ]),
  );

  const taskLines = tasks
    .slice(0, 5)
    .map(({ task, medianMs }) =>
      row(`  ${cell(task, nameWidth + 8)} `, [
        medianMs === undefined ? "" : `median ${formatDurationLabel(medianMs)}`,
        "dim",
      ]),
    );

  const none = [row([details === undefined ? "  …" : "  None", "dim"])];
  const sections = [
    ...sideBySide([heading("Busiest groups", left), ...(groups.length > 0 ? groupLines : none)], left, [
      heading("Tasks", columns - left - 2),
      ...(tasks.length > 0 ? taskLines : none),
    ]),
    ...(errors.length === 0
      ? []
      : [heading("Top errors", columns), ...errors.map((error) => errorRow(error, columns))]),
  ];

  const chart = activityRows(model, activityOf(model, name), columns, maxRows - sections.length >= 24 ? 2 : 1);
  return [...(sections.length + chart.length <= maxRows ? chart : []), ...sections].slice(0, Math.max(0, maxRows));
}

/** A wide terminal also shows the filter that lists the jobs. */
function errorRow(
  { name, message, query, retryingCount, deadCount }: QueueDetails["errors"][number],
  columns: number,
): Row {
  const count: Span = [cell(formatCount(retryingCount + deadCount), 8, "right"), deadCount > 0 ? "bad" : "warn"];
  return row(count, [`${columns >= 120 ? `  ${query}` : ""}  ${name}: `, "dim"], message);
}

function stateTabsRow(model: Model, pane: QueuePane, columns: number): Row {
  const tabs = stateTabs(pane).map((state) => {
    const total = pane.totals?.totals[state] ?? 0;
    const stateTone = state === "dead" || state === "retrying" ? toneOf(state) : "plain";
    const tone = total === 0 ? "dim" : stateTone;
    return {
      text: `${stateLabel(model, state)} ${formatTotal(pane.totals, state)}`,
      tone,
      isActive: state === pane.state,
      hit: { kind: "state", state },
    } as const;
  });
  return tabsRow(tabs, columns);
}

function heldRows(pane: QueuePane): Row[] {
  const count = pane.totals?.heldCount;
  if (count === undefined) return [];
  return [
    row(
      [`  ${pluralize(count, "job is", "jobs are")} held.`, "warn"],
      [listsOnlyHeld(pane) ? "" : " Press h to list them.", "dim"],
    ),
  ];
}

function jobRows(model: Model, pane: QueuePane, columns: number, height: number): Row[] {
  const { page, error, state, query, cursor } = pane;
  if (error !== undefined) return [row(), row([`  ${error}`, "bad"])];
  if (page === undefined) return [row(), row(["  …", "dim"])];
  if (page.rows.length === 0) {
    const more = page.next === undefined ? "" : " so far. Press ↓ to look further back";
    return [row(), row([`  No ${state} jobs${query === "" ? "" : " match this filter"}${more}.`, "dim"])];
  }

  const { detail, time } = jobStateText[state];
  const times = timesOf(model);
  const wasRunning = state === "running" && !isLive(model);
  const isFailing = state === "dead" || state === "retrying";
  const isNamedAfterTask = page.rows.every(({ task }) => task === pane.name);

  const list: readonly Column<JobRow>[] = [
    {
      title: "JOB",
      isName: true,
      shrinksTo: Math.min(26, Math.floor(columns / 4)),
      value: (job) => [jobId(job), "plain"],
    },
    {
      title: "TASK",
      isName: true,
      shrinksTo: 10,
      minColumns: isNamedAfterTask ? 130 : 60,
      value: ({ task = "" }) => [task, "dim"],
    },
    {
      title: "QUEUE",
      isName: true,
      shrinksTo: 10,
      minColumns: 100,
      isOptional: true,
      value: ({ queue = "" }) => [pane.name === undefined ? queue : "", "dim"],
    },
    { title: "GROUP", shrinksTo: 8, isExpendable: true, isOptional: true, value: ({ group = "" }) => [group, "dim"] },
    {
      title: "PRI",
      isExpendable: true,
      align: "right",
      isOptional: true,
      value: ({ priority }) => [priority === 0 ? "" : String(priority), "dim"],
    },
    {
      title: "COST",
      isExpendable: true,
      align: "right",
      isOptional: true,
      value: ({ cost }) => [cost === undefined ? "" : formatCount(cost), "dim"],
    },
    {
      title: "ATTEMPT",
      isExpendable: true,
      minColumns: state === "retrying" ? 70 : 100,
      isOptional: true,
      value: (job) => [job.attempt === 0 ? "" : formatAttemptsBriefly(job), "dim"],
    },
    {
      title: wasRunning ? "STARTED" : time.toUpperCase(),
      align: "right",
      minWidth: 6,
      value: (job) => [wasRunning ? times.when(job.atMs) : describeJobRow(job, times).time, "plain"],
    },
    {
      title: detail.toUpperCase(),
      shrinksTo: Math.max(18, Math.floor(columns / 4)),
      value: (job) => [describeJobRow(job, times).detail, isFailing ? toneOf(state) : "dim"],
    },
    {
      title: "PAYLOAD",
      shrinksTo: 12,
      isFiller: isFailing,
      minColumns: 70,
      isOptional: true,
      value: ({ payloadPreview = "" }) => [payloadPreview, "dim"],
    },
  ];
  return table(list, page.rows, { columns, maxRows: Math.max(1, height - 1), cursor });
}
