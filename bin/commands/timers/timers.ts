/** The read-only timer commands: `kron timer list`, `status`, `history`, `next`, and `logs`. */

import type { JobHistoryEntry } from "../../../src/contract/results/job-views.ts";
import type { TimerDetails } from "../../../src/contract/results/timer-details.ts";
import { noTenant } from "../../../src/core/model/ids.ts";
import type { HistoryGaps } from "../../../src/core/model/runs/history.ts";
import { parseRunId } from "../../../src/core/model/runs/run.ts";
import { isFixedDelay } from "../../../src/core/plan/recurrence.ts";
import { describeDelays } from "../../../src/core/views/delay-text.ts";
import type { RunView, TimerRow } from "../../../src/core/views/views.ts";
import { callOperation, fetchTimer } from "../../../src/ipc/call-operation.ts";
import { isKronError } from "../../../src/primitives/errors.ts";
import { formatBytes, formatElapsed, pluralize } from "../../../src/text/format.ts";
import { toneOf } from "../../../src/text/palette.ts";
import { type QueryResult, query, warnIfNotRunning } from "../../connect/connect.ts";
import { type CommandContext, type Options, parseCountOption } from "../../context.ts";
import type { ExitCodeValue } from "../../exit-codes.ts";
import { type FilterFlags, parseFilterFlags } from "../../flags/filter-flags.ts";
import { idOf } from "../../flags/tenant-flag.ts";
import { formatJson } from "../../format/output.ts";
import { jsonHeader, printList, printResult } from "../../format/print-result.ts";
import { printable, truncateText } from "../../format/printable.ts";
import {
  type Cell,
  type Column,
  type LabeledValue,
  printLabeled,
  type Table,
  withoutEmptyColumns,
} from "../../format/table.ts";
import {
  entryDetail,
  errorSummary,
  formatCommand,
  formatPolicies,
  formatSchedule,
  formatTarget,
  fullError,
  payloadPreview,
} from "../../format/timer-text.ts";
import {
  type DisplayZone,
  displayZone,
  formatFullTime,
  formatLocalTime,
  formatLocalTimeWithOffset,
  formatRelativeTime,
  historyGapsJson,
  parseTimeOption,
  reportHistoryGaps,
  reportPauses,
} from "../../format/times.ts";

const maxValueLength = 200;
/** Limits the runs in `kron timer status`. `kron job list --timer` shows them all. */
const maxStatusRuns = 100;
/** The table shows only the size of a larger payload, so that listing a backlog doesn't load it. */
export const maxPreviewedBytes = 1_024;
/** The labels that Kron for Python prints for `kron job status`. */
const pythonLabels: Readonly<Record<string, string>> = { "state:": "status:", "last_outcome:": "last_status:" };

/** Lists timers, sorted by ID. */
export async function timerList(
  context: CommandContext,
  options: FilterFlags & Options<"limit">,
): Promise<ExitCodeValue> {
  const {
    filter: { timer: _, allTenants, state, ...conditions },
    hasCondition,
  } = parseFilterFlags(context, options);
  const tenant = options.tenant ?? (hasCondition && !allTenants ? noTenant : undefined);
  const limit =
    options.limit === undefined
      ? undefined
      : parseCountOption(options.limit, "--limit", { fallback: 1, min: 1, max: 100_000_000 });
  const maxPayloadSize = context.output.options.isJson ? undefined : maxPreviewedBytes;

  // Fetch one extra row to find out whether there are more.
  const filter = { ...conditions, state, tenant, maxPayloadSize, omitJobs: true, limit: limit && limit + 1 };
  const { provenance, items: all } = await query(context, async (client) => ({
    items: await callOperation(client, "timer.list", filter),
  }));

  const rows = all.slice(0, limit);
  const timers = rows.map(({ timer }) => timer);
  let emptyMessage = state === undefined ? "(no timers registered)" : "(no timers in that state)";
  if (Object.values(conditions).some((value) => value !== undefined))
    emptyMessage = "(no matching timers; for enqueued jobs, use `kron job list`)";

  printList(context, { runtime: provenance.runtime }, ["timers", timers], emptyMessage, () =>
    timersTable(rows, displayZone(context), context.nowMs()),
  );
  if (rows.length < all.length && !context.output.options.isJson) {
    context.output.message(
      "note: more timers match than are shown; raise --limit, or use `kron search` to see the newest first",
    );
  }

  const interruptedCount =
    provenance.runtime.state === "crashed" ? timers.filter((timer) => timer.runningCount > 0).length : 0;
  const interruptedNote =
    interruptedCount === 0
      ? undefined
      : `${pluralize(interruptedCount, "timer was", "timers were")} running when it exited`;
  reportPauses(context, provenance);
  if (rows.length > 0) warnIfNotRunning(context, provenance, interruptedNote);
  return provenance.report();
}

const timerColumns: readonly Column[] = [
  { heading: "TIMER", minWidth: 24, isId: true },
  { heading: "STATE" },
  { heading: "NEXT RUN", priority: 4 },
  { heading: "IN" },
  { heading: "LAST RUN", priority: 3 },
  { heading: "OUTCOME", priority: 1 },
  { heading: "SCHEDULE", minWidth: 12, priority: 2 },
];
/**
 * These appear only if some timer has a value, which for its condition means that it differs from its state. The command helps users recognize timers whose IDs were generated by an
 * import.
 */
const optionalColumns: readonly Column[] = [
  { heading: "CONDITION" },
  { heading: "COMMAND", minWidth: 12, priority: 5 },
  { heading: "TASK", minWidth: 8, priority: 1 },
  { heading: "TAGS", minWidth: 12, priority: 5 },
  { heading: "PAYLOAD", minWidth: 16, priority: 2 },
  { heading: "ERROR", minWidth: 16, priority: 2 },
];

/** Builds a table with one row per timer. Relative times are measured from `nowMs`. */
export function timersTable(rows: readonly TimerRow[], zone: DisplayZone, nowMs: number): Table {
  const cells = rows.map((row) => [...timerCells(row, zone, nowMs), ...optionalCells(row)]);
  return withoutEmptyColumns({ columns: [...timerColumns, ...optionalColumns], rows: cells }, timerColumns.length);
}

function optionalCells({
  definition,
  omittedPayloadBytes,
  timer: { options, tags, payload, lastError, state, condition = state },
}: TimerRow): Cell[] {
  const isJob = options.task !== undefined;
  const isFailedJob = isJob && (state === "dead" || state === "retrying");
  const error = isFailedJob && lastError !== undefined ? errorSummary(lastError) : undefined;
  const preview = omittedPayloadBytes === undefined ? payloadPreview(payload) : `(${formatBytes(omittedPayloadBytes)})`;
  const texts = [formatCommand(definition.target), options.task, tags.join(","), isJob && preview, error];
  return [condition === state ? "-" : [condition, toneOf(condition)], ...texts.map((text) => text || "-")];
}

function timerCells({ id, definition, anchorMs, timer }: TimerRow, zone: DisplayZone, nowMs: number): Cell[] {
  const nextMs = timer.nextRetryAtMs ?? (timer.state === "paused" ? undefined : timer.nextRunAtMs);
  const outcome = timer.lastOutcome ?? "-";
  return [
    id,
    [timer.state, toneOf(timer.state)],
    nextMs === undefined ? "-" : formatLocalTime(nextMs, zone),
    // The column heading already says "IN".
    nextMs === undefined ? "-" : formatRelativeTime(nextMs, nowMs, { ahead: "", past: " overdue" }),
    timer.lastFinishedAtMs === undefined ? "-" : formatRelativeTime(timer.lastFinishedAtMs, nowMs),
    [outcome, toneOf(outcome)],
    formatSchedule(definition, anchorMs, zone),
  ];
}

/** Prints a timer's state, main settings and unfinished runs. */
export async function timerStatus(
  context: CommandContext,
  name: string,
  { tenant }: Options<"tenant"> = {},
): Promise<ExitCodeValue> {
  const id = idOf(name, tenant);
  const status = await query(context, async (client) => {
    const row = await fetchTimer(client, id);
    return { row, runs: await callOperation(client, "run.list", { timerId: id, limit: maxStatusRuns }) };
  });

  const { provenance, row, runs } = status;
  const scheduleDescription = context.output.options.isJson ? undefined : await describeSchedule(row);
  printResult(context, { runtime: provenance.runtime, timer: row.timer, runs }, () => {
    const lines = statusLines(status, scheduleDescription, displayZone(context), context.nowMs());
    if (context.name === "job status")
      printLabeled(
        context.output,
        lines.map(([label, text]) => [pythonLabels[label] ?? label, text]),
        13,
      );
    else printLabeled(context.output, lines, 14);
  });

  if (row.timer.nextRunAtMs !== undefined || runs.length > 0) warnIfNotRunning(context, provenance);
  return provenance.report();
}

type TimerStatus = { readonly row: TimerDetails; readonly runs: readonly RunView[] };

function statusLines(
  { row, runs, provenance }: QueryResult<TimerStatus>,
  scheduleDescription: string | undefined,
  zone: DisplayZone,
  nowMs: number,
): LabeledValue[] {
  const { id, definition, anchorMs, timer } = row;
  const { lastError, payload } = timer;
  const time = (ms: number): string => formatFullTime(ms, zone, nowMs);

  const delay = describeDelays(timer, time);
  let note = delay === undefined ? "" : ` (${timer.state === "orphaned" ? "" : "delayed: "}${printable(delay)})`;
  if (timer.runningCount > 0 && provenance.runtime.state === "crashed") {
    note = ` (${timer.state === "running" ? "" : "running "}when the process exited)`;
  }

  const target = formatTarget(definition.target);
  const isDue = timer.nextRunAtMs !== undefined && timer.state !== "paused";
  const errorNote = timer.lastOutcome === "SUCCEEDED" ? " (from an earlier attempt)" : "";
  const { succeededCount, deadCount, missedCount, skippedCount } = timer;

  const lines: readonly (readonly [label: string, text: string | undefined])[] = [
    ["timer:", printable(id)],
    ["state:", timer.state + note],
    ["condition:", timer.condition === timer.state ? undefined : timer.condition],
    ["schedule:", formatSchedule(definition, anchorMs, zone)],
    ["", scheduleDescription],
    ["target:", target && truncateText(target, maxValueLength)],
    ["tags:", timer.tags.length === 0 ? undefined : printable(timer.tags.join(", "))],
    ["group:", timer.group && printable(timer.group)],
    ["policies:", formatPolicies(definition)],
    ["created:", time(timer.createdAtMs)],
    ...[...(row.pauses ?? []).slice(-2), ...(row.changes ?? [])].map(
      ({ action, atMs, by }) => [`${action}:`, time(atMs) + (by === undefined ? "" : ` by ${printable(by)}`)] as const,
    ),
    ["last_run:", timer.lastFinishedAtMs === undefined ? undefined : time(timer.lastFinishedAtMs)],
    ["duration:", timer.lastDurationMs === undefined ? undefined : formatElapsed(timer.lastDurationMs)],
    ["last_outcome:", timer.lastOutcome],
    ["last_error:", lastError && fullError(lastError, maxValueLength) + errorNote],
    ["next_run:", isDue ? time(timer.nextRunAtMs) : "-"],
    ...runs.map((run) => ["job:", formatRun(run, time)] as const),
    ["counts:", `${succeededCount} succeeded, ${deadCount} dead, ${missedCount} missed, ${skippedCount} skipped`],
    ["retries_7d:", String(timer.retriesIn7Days)],
    ["payload:", payload === undefined ? undefined : truncateText(formatJson(payload), maxValueLength)],
  ];
  return lines.flatMap(([label, text]) => (text === undefined ? [] : [[label, text] as const]));
}

/**
 * Describes a cron schedule or calendar interval in English. Resolves to undefined for other schedules, or if this
 * machine doesn't know the time zone.
 */
async function describeSchedule({ id, definition, anchorMs }: TimerRow): Promise<string | undefined> {
  const { createRecurrences } = await import("../../connect/recurrences.ts");
  try {
    return createRecurrences().create(id, definition, anchorMs).cron?.describe();
  } catch (error) {
    if (isKronError(error, "KRON_ZONE_INVALID")) return undefined;
    throw error;
  }
}

function formatRun(run: RunView, time: (ms: number) => string): string {
  const name = `${printable(run.jobId)} ${run.isManual ? "triggered" : "due"} ${time(run.dueAtMs)}`;
  if (run.waitingFor?.kind === "children") return `${name}, waiting for children`;
  if (run.retryAtMs !== undefined) return `${name}, attempt ${run.attempt + 1} at ${time(run.retryAtMs ?? 0)}`;
  return run.state === "running" ? `${name}, attempt ${run.attempt} running` : `${name}, waiting`;
}

/** Prints the run history of one timer or all timers, newest first. */
export async function timerHistory(
  context: CommandContext,
  id: string | undefined,
  flags: HistoryFlags & Options<"tenant">,
): Promise<ExitCodeValue> {
  const { tenant } = flags;
  if (id !== undefined) return printHistory(context, "timer", idOf(id, tenant), flags);

  const range = { ...parseHistoryFlags(context, flags), ...(tenant !== undefined && { tenant }) };
  return (await import("../search/search.ts")).historyOfAll(context, range);
}

type HistoryFlags = Options<"limit" | "since" | "until">;

function parseHistoryFlags(context: CommandContext, { limit, since, until }: HistoryFlags) {
  return {
    limit: parseCountOption(limit, "--limit", { fallback: 100, min: 1, max: 100_000 }),
    ...(since !== undefined && { since: parseTimeOption(since, "--since", context) }),
    ...(until !== undefined && { until: parseTimeOption(until, "--until", context, { isAfter: true }) - 1 }),
  };
}

/** Prints the finished runs of one job or timer. */
export async function printHistory(
  context: CommandContext,
  noun: "job" | "timer",
  id: string,
  flags: HistoryFlags,
): Promise<ExitCodeValue> {
  const range = parseHistoryFlags(context, flags);
  const { provenance, entries, gaps } = await query(context, async (client) => {
    const gaps: HistoryGaps = {};
    const onGaps = (newGaps: HistoryGaps) => Object.assign(gaps, newGaps);
    return { entries: await callOperation(client, `${noun}.history`, { ...range, id }, { onGaps }), gaps };
  });

  const fields = { runtime: provenance.runtime, [`${noun}Id`]: id, ...historyGapsJson(gaps) };
  printList(context, fields, ["entries", entries], "(no run history)", () =>
    historyTable(entries, displayZone(context), context.nowMs()),
  );

  reportPauses(context, provenance);
  reportHistoryGaps(context, provenance, gaps);
  return provenance.report();
}

const historyColumns: readonly Column[] = [
  { heading: "FINISHED", priority: 3 },
  { heading: "AGO" },
  { heading: "OUTCOME" },
  { heading: "SCHEDULED", priority: 5 },
  { heading: "ATTEMPTS", align: "right", priority: 4 },
  { heading: "DURATION", align: "right", priority: 1 },
  { heading: "RUN", isId: true },
  { heading: "DETAIL", minWidth: 24, priority: 2 },
];

/** Builds a table with one row per history entry. Relative times are measured from `nowMs`. */
export function historyTable(entries: readonly JobHistoryEntry[], zone: DisplayZone, nowMs: number): Table {
  const rows = entries.map((entry): Cell[] => [
    formatLocalTime(entry.finishedAtMs, zone),
    formatRelativeTime(entry.finishedAtMs, nowMs),
    [entry.outcome, toneOf(entry.outcome)],
    formatLocalTime(entry.scheduledAtMs, zone),
    entry.attempts === 0 ? "-" : String(entry.attempts),
    entry.durationMs === undefined ? "-" : formatElapsed(entry.durationMs),
    entry.runId ?? "-",
    entryDetail(entry),
  ]);
  return { columns: historyColumns, rows };
}

/** Prints a timer's upcoming due times, including jitter. */
export async function timerNext(
  context: CommandContext,
  name: string,
  { limit, tenant }: Options<"limit" | "tenant">,
): Promise<ExitCodeValue> {
  const id = idOf(name, tenant);
  const count = parseCountOption(limit, "--limit", { fallback: 10, min: 1, max: 10_000 });
  const { provenance, runs, row } = await query(context, async (client) => ({
    runs: await client.call("timer.next", { id, count }),
    row: await fetchTimer(client, id),
  }));

  const zone = displayZone(context);
  const { output, nowMs } = context;
  if (output.options.isJson) {
    const head = { ...jsonHeader(context), runtime: provenance.runtime, timerId: id, timezone: zone.name };
    const next = runs.map((atMs) => ({ atMs, local: formatLocalTimeWithOffset(atMs, zone, { precise: true }) }));
    output.jsonList(head, "next", next);
  } else if (runs.length === 0) {
    output.line("(none)");
  } else {
    for (const atMs of runs) output.line(formatFullTime(atMs, zone, nowMs(), { precise: true }));
    if (isFixedDelay(row.definition) && count > 1) {
      output.message(
        "note: only the next run time is known, because each one depends on when the previous run finishes",
      );
    }
  }

  reportPauses(context, provenance);
  if (runs.length > 0) warnIfNotRunning(context, provenance);
  return provenance.report();
}

/** Prints the output of a timer's latest run, or of the run with this ID, which is unique across tenants. */
export async function timerLogs(
  context: CommandContext,
  name: string,
  options: Options<"tenant" | "run", "follow">,
): Promise<void> {
  const { runLogs } = await import("./run-logs.ts");
  return runLogs(context, parseRunId(name) === undefined ? idOf(name, options.tenant) : name, options);
}
