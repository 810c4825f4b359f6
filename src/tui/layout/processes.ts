/** Renders the Processes view (the scheduler, attached apps, tasks, and module hosts) and the Cluster view. */

import type { LostProcess, ProcessView, RuntimeStats } from "../../contract/results/results.ts";
import { whyDelayed } from "../../contract/text/job-text.ts";
import {
  formatLossWindow,
  formatProcessOnHost,
  formatTaskProcesses,
  nameOfLost,
  stateOfProcess,
} from "../../contract/text/process-text.ts";
import { type NodeView, nodeLabel } from "../../core/views/cluster-view.ts";
import { formatBytes, formatClockSkew, formatCount, formatElapsed, pluralize } from "../../text/format.ts";
import { type Tone, toneOf } from "../../text/palette.ts";
import { hasCrashed, selectedInstance } from "../model/instances.ts";
import { isLive, type Model, stateLabel } from "../model/model.ts";
import { cell, clockTime, heading, type Row, row, type Span, shortDuration, timesOf, wrapRows } from "./row.ts";

const minOutputRows = 2;
const maxLostRows = 3;

/** Renders the Processes view. */
export function processesRows(model: Model, columns: number, height: number): Row[] {
  const { stats, nowMs } = model;
  if (stats === undefined) return [row(), row(["  No data yet.", "dim"])];
  // With saved data, the status describes this process rather than a scheduler, and the task counts are incomplete.
  if (model.connection.kind === "files") return [row(), row(["  This view needs a connection to Kron.", "dim"])];

  const { status } = stats;
  const selected = selectedInstance(model);
  const apps = processTable("Apps", status.apps, columns, nowMs, "None attached");
  const about = [formatProcessOnHost(status.process), status.mode, `Kron ${status.version}`];
  const above = [
    heading("Scheduler", columns, about.join(", ")),
    ...schedulerRows(model, stats),
    row(),
    ...(selected === undefined ? apps : withCursor(apps, status.apps.indexOf(selected), Math.ceil(height / 5))),
    row(),
    ...lostRows(status.lost, columns, nowMs),
  ];
  const below = [
    ...taskRows(model, columns),
    ...processTable("Module hosts", status.hosts, columns, nowMs, "None running; hosts start on demand"),
  ];
  if (selected === undefined) return [...above, ...below];

  // The reason for a crash matters more than the tables below it.
  const room = height - above.length - 1 - (hasCrashed(selected) ? 0 : below.length);
  return [...above, ...outputRows(selected, columns, Math.max(minOutputRows, room)), ...below];
}

/** The processes that are still missing come first. */
function lostRows(lost: readonly LostProcess[], columns: number, nowMs: number): Row[] {
  if (lost.length === 0) return [];

  const lines = lost
    .toSorted((a, b) => Number(b.isMissing) - Number(a.isMissing))
    .slice(0, maxLostRows)
    .map((loss) => {
      const pid = loss.process === null ? "" : `, pid ${loss.process.pid},`;
      const age = (atMs: number): string => shortDuration(nowMs - atMs);
      return row([
        `  ${nameOfLost(loss)}${pid} ${formatLossWindow(loss, age) ?? age(loss.atMs)} ago`,
        loss.isMissing ? "bad" : "dim",
      ]);
    });
  return [heading("Lost in the last 24 hours", columns, formatCount(lost.length)), ...lines, row()];
}

/** Marks a process table's row, and scrolls it into a window of `count` rows. */
function withCursor(table: readonly Row[], cursor: number, count: number): Row[] {
  const lines = table
    .slice(2)
    .map((line, at) => (at === cursor ? row(["› ", "accent"], ...line.spans.slice(1)) : line));
  const top = Math.max(0, cursor - count + 1);
  return [...table.slice(0, 2), ...lines.slice(top, top + count)];
}

/** Keeps only the first frame of each stack trace, which would otherwise push its message off a small screen. */
function outputRows({ instance, output = [] }: ProcessView, columns: number, count: number): Row[] {
  const isFrame = (line = ""): boolean => /^\s+at /.test(line);
  const lines = output
    .filter((line, at) => !(isFrame(line) && isFrame(output[at - 1])))
    .slice(-count)
    .flatMap((line) => (isFrame(line) ? row([`  ${line}`, "dim"]) : wrapRows(line, columns, "plain")));

  return [
    heading(`Output of app-${instance}`, columns),
    ...(lines.length === 0 ? [row(["  None yet", "dim"])] : lines.slice(-count)),
  ];
}

function schedulerRows(model: Model, { status, lateness, sizes, freeBytes, clock }: RuntimeStats): Row[] {
  const { nowMs, zone } = model;
  const line = (fields: Readonly<Record<string, Span | string | false>>): Row =>
    row(
      ...Object.entries(fields).flatMap(([label, value]): (Span | string)[] =>
        value ? [[`  ${label} `, "dim"], value] : [],
      ),
    );

  const { p50Ms, p99Ms } = lateness;
  const { lastAtMs, lastDeltaMs } = clock;
  return [
    line({
      pid: String(status.pid),
      state: [stateLabel(model, status.state), toneOf(status.state)],
      CPU: status.cpuPercent !== undefined && `${status.cpuPercent}%`,
      memory: formatBytes(status.rssBytes),
      up: shortDuration(nowMs - status.startedAtMs),
      runs: isLive(model) && `${formatCount(status.running)} of ${formatCount(status.concurrency)}`,
      abandoned: status.abandoned > 0 && [formatCount(status.abandoned), "warn"],
    }),
    line({
      journal: formatBytes(sizes.journalBytes),
      snapshot: formatBytes(sizes.snapshotBytes),
      "free on disk": freeBytes !== null && formatBytes(freeBytes),
    }),
    line({
      "start delay":
        p50Ms === null || p99Ms === null ? "no recent samples" : `p50 ${formatMs(p50Ms)}, p99 ${formatMs(p99Ms)}`,
      "clock stepped": lastAtMs !== null &&
        lastDeltaMs !== null && [`${formatClockSkew(lastDeltaMs)} at ${clockTime(lastAtMs, zone)}`, "warn"],
    }),
  ];
}

function formatMs(ms: number): string {
  return ms < 1_000 ? `${ms}ms` : formatElapsed(ms);
}

/** The task table: job counts, and which processes have registered each task. */
function taskRows(model: Model, columns: number): Row[] {
  const { tasks } = model;
  if (tasks.length === 0) return [];

  const nameWidth = Math.min(24, Math.max(10, columns - 62));
  const headers = ["WAITING", "RUNNING", "RETRYING", "DEAD"].map((head) => cell(head, 8)).join(" ");
  return [
    heading("Tasks", columns, formatCount(tasks.length)),
    row([`  ${cell("TASK", nameWidth)} ${headers} PROCESSES`, "dim"]),
    ...tasks.flatMap((view) => {
      const { task, waitingCount, runningCount, retryingCount, deadCount } = view;
      const delay = waitingCount === 0 ? undefined : whyDelayed(view, timesOf(model));
      const counts = row(
        `  ${cell(task, nameWidth)} ${cell(formatCount(waitingCount), 8)} ${cell(formatCount(runningCount), 8)} `,
        [`${cell(formatCount(retryingCount), 8)} `, retryingCount > 0 ? "warn" : "plain"],
        [`${cell(formatCount(deadCount), 8)} `, deadCount > 0 ? "bad" : "plain"],
        formatTaskProcesses(view) || ["none", "bad"],
      );
      return delay === undefined ? [counts] : [counts, ...wrapRows(`Waiting: ${delay}`, columns, "warn")];
    }),
    row(),
  ];
}

type ProcessColumn = readonly [
  heading: string,
  minWidth: number,
  value: (process: ProcessView, at: number, nowMs: number) => string | number | null | undefined,
];

const processColumns: readonly ProcessColumn[] = [
  [
    "NAME",
    10,
    ({ instance, key, process }, at) =>
      typeof instance === "number" ? `app-${instance}` : (key ?? process?.name ?? at + 1),
  ],
  ["HOST", 4, ({ instance, host, process }) => (typeof instance === "number" ? host : process?.host)],
  ["PID", 8, ({ pid }) => pid],
  ["STATE", 9, stateOfProcess],
  ["RESTARTS", 8, ({ restarts }) => restarts],
  ["EXIT", 7, ({ lastExit }) => lastExit && (lastExit.signal ?? lastExit.code ?? "error")],
  ["CALLBACKS", 9, ({ callbacks }) => callbacks],
  ["RUNNING", 7, ({ running }) => running],
  ["CPU", 4, ({ cpuPercent }) => (cpuPercent === undefined ? undefined : `${cpuPercent}%`)],
  ["MEMORY", 10, ({ rssBytes }) => rssBytes && formatBytes(rssBytes)],
  ["ATTACHED", 9, ({ attachedAtMs }, _at, nowMs) => attachedAtMs && shortDuration(nowMs - attachedAtMs)],
];

/** A process table. Columns that are empty for every process, or don't fit, are omitted. */
function processTable(
  title: string,
  list: readonly ProcessView[],
  columns: number,
  nowMs: number,
  emptyMessage: string,
): Row[] {
  if (list.length === 0) return [heading(title, columns), row([`  ${emptyMessage}`, "dim"])];

  const filled = processColumns.flatMap(([head, minWidth, value]): ProcessColumn[] => {
    const texts = list.flatMap((process, at) => value(process, at, nowMs) ?? []).map(String);
    const width = Math.max(minWidth, ...texts.map(({ length }) => Math.min(length, Math.floor(columns / 4))));
    return texts.length === 0 ? [] : [[head, width, value]];
  });
  const used = filled.filter(
    (_, at) => filled.slice(0, at + 1).reduce((sum, [, width]) => sum + width + 1, 2) <= columns,
  );
  const lines = list.map((process, at) => {
    const spans = used.map(([, width, value]): Span => {
      const text = String(value(process, at, nowMs) ?? "-");
      return [`${cell(text, width)} `, toneOf(text)];
    });
    return row("  ", ...spans);
  });

  const headers = row([`  ${used.map(([head, width]) => cell(head, width)).join(" ")}`, "dim"]);
  return [heading(title, columns, formatCount(list.length)), headers, ...lines];
}

/** Renders the Cluster view. */
export function clusterRows({ stats }: Model, columns: number): Row[] {
  if (stats === undefined) return [row(), row(["  No data yet.", "dim"])];
  const { cluster } = stats.status;
  if (cluster === null) return [row(), row(["  Not part of a cluster.", "dim"])];

  const { nodeId, leaderId, term, commitIndex, appliedIndex, nodes } = cluster;
  const leader: Span =
    leaderId === null ? ["no leader", "bad"] : [`led by node ${nodeLabel(cluster, leaderId)}`, "good"];
  const labelOf = (id: number): string => `${nodeLabel(cluster, id)}${id === nodeId ? " (here)" : ""}`;
  const labelWidth = Math.min(Math.max(8, ...nodes.map(({ id }) => labelOf(id).length)), Math.floor(columns / 4));
  const headings = nodeColumns.map(([head, width]) => cell(head, width)).join(" ");
  const hint = "  Node health and replication lag are reported by the leader.";

  return [
    heading("Cluster", columns, pluralize(nodes.length, "node")),
    row(
      "  ",
      leader,
      ["  term ", "dim"],
      formatCount(term),
      ["  committed ", "dim"],
      formatCount(commitIndex),
      ["  applied ", "dim"],
      formatCount(appliedIndex),
    ),
    row(),
    row([`  ${cell("NODE", labelWidth)} ${headings} ADDRESS`, "dim"]),
    ...nodes.map((node) => nodeRow(node, cell(labelOf(node.id), labelWidth), columns)),
    ...(nodeId === leaderId ? [] : [row(), row([hint, "dim"])]),
  ];
}

const nodeColumns: readonly (readonly [heading: string, width: number])[] = [
  ["ROLE", 7],
  ["HEALTH", 6],
  ["TERM", 5],
  ["MATCH", 11],
  ["LAG", 9],
  ["CLOCK", 8],
];
const roleTones: Readonly<Record<string, Tone>> = { leader: "good", voter: "plain" };
const healthTones = { ok: "good", behind: "warn", unresponsive: "bad" } as const;

function nodeRow(node: NodeView, label: string, columns: number): Row {
  const { role, health, term, match, lag, clockOffsetMs, address, http } = node;
  const values: readonly Span[] = [
    [role, roleTones[role] ?? "info"],
    // "unresponsive" would push the address off an 80-column screen.
    [health === "unresponsive" ? "down" : (health ?? ""), healthTones[health ?? "unresponsive"]],
    [formatOptionalCount(term), "plain"],
    [formatOptionalCount(match), "plain"],
    [formatOptionalCount(lag), lag !== null && lag > 0 ? "warn" : "plain"],
    [formatClockSkew(clockOffsetMs), Math.abs(clockOffsetMs ?? 0) >= 1_000 ? "warn" : "plain"],
  ];

  const spans = values.map(([text, tone], at): Span => [`${cell(text, nodeColumns[at]?.[1] ?? 0)} `, tone]);
  const where = columns >= 110 && http !== "" ? `${address}  http ${http}` : address;
  return row("  ", [`${label} `, "strong"], ...spans, [where, "dim"]);
}

function formatOptionalCount(count: number | null): string {
  return count === null ? "" : formatCount(count);
}
