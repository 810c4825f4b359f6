/** `kron timer list`, `status`, `history` and `next`, and `kron run list`: print timers and their runs. */

import { ask, askTimer } from "../../../src/api/contract/call-operation.ts";
import type { HistoryGaps } from "../../../src/core/model/history.ts";
import { lookupId } from "../../../src/core/model/ids.ts";
import { isFixedDelay } from "../../../src/core/plan/recurrence.ts";
import type { HistoryEntry, RunView, TimerRow, TimerState } from "../../../src/core/views/views.ts";
import { isKronError } from "../../../src/primitives/errors.ts";
import { counted, tookText } from "../../../src/text/format.ts";
import { toneOf } from "../../../src/text/palette.ts";
import { type Provenance, type QueryResult, query } from "../../connect/connect.ts";
import { sayNoRuntime } from "../../connect/notes.ts";
import { type CommandContext, type Options, readCount } from "../../context.ts";
import type { ExitCodeValue } from "../../exit-codes.ts";
import { jsonText } from "../../format/output.ts";
import { answer, answerList, jsonHeader } from "../../format/print-result.ts";
import { printable, shortened } from "../../format/printable.ts";
import {
  type Cell,
  type Column,
  type LabelledText,
  printLabelled,
  type Table,
  withoutEmptyColumns,
} from "../../format/table.ts";
import {
  commandText,
  entryDetail,
  errorHead,
  payloadHead,
  policyText,
  scheduleText,
  targetText,
} from "../../format/timer-text.ts";
import {
  type DisplayZone,
  displayZone,
  fullTime,
  historyGapsJson,
  localTime,
  localTimeJson,
  noteHistoryGaps,
  notePauses,
  readMoment,
  relativeTime,
} from "../../format/times.ts";

const shownCharactersMax = 200;
/** `kron run list` shows all runs. */
const runsShownMax = 100;
/** The labels that `kron job status` has in Kron for Python. */
const pythonLabels: Readonly<Record<string, string>> = { "state:": "status:", "last_outcome:": "last_status:" };

/** Lists the timers, sorted by id. */
export async function timerList(
  context: CommandContext,
  options: Options<"task" | "prefix" | "since" | "limit"> & {
    readonly state?: readonly TimerState[];
    readonly tag?: readonly string[];
  },
): Promise<ExitCodeValue> {
  const { state, task, prefix, tag: tags } = options;
  const since = options.since === undefined ? undefined : readMoment(options.since, "--since", context);
  const limit = options.limit === undefined ? undefined : readCount(options.limit, "--limit", 1, 1, 100_000_000);
  // One more shows whether the list is complete.
  const filter = { state, task, prefix, tags, since, limit: limit && limit + 1 };
  const { seen, items: all } = await query(context, async (asked) => ({
    items: await ask(asked, "timer.list", filter),
  }));
  const rows = all.slice(0, limit);
  const timers = rows.map(({ timer }) => timer);
  let none = state === undefined ? "(no timers registered)" : "(no timers in that state)";
  if ([task, prefix, tags, since].some((given) => given !== undefined))
    none = "(no such timers; `kron search` also finds earlier jobs)";
  answerList(context, { runtime: seen.runtime }, ["timers", timers], none, () =>
    timersTable(rows, displayZone(context), context.nowMs()),
  );
  if (rows.length < all.length && !context.output.options.isJson) {
    context.output.message("note: these are the first by id, and there are more; `kron search` shows the newest first");
  }
  const cut = seen.runtime.state === "ended" ? timers.filter((timer) => timer.runningCount > 0).length : 0;
  const what = cut === 0 ? undefined : `${counted(cut, "timer")} ${cut === 1 ? "was" : "were"} running when it ended`;
  notePauses(context, seen);
  if (rows.length > 0) noteNoRuntime(context, seen, what);
  return seen.report();
}

const timerColumns: readonly Column[] = [
  { heading: "TIMER", widthMin: 24, isId: true },
  { heading: "STATE" },
  { heading: "NEXT RUN", priority: 4 },
  { heading: "IN" },
  { heading: "LAST RUN", priority: 3 },
  { heading: "OUTCOME", priority: 1 },
  { heading: "SCHEDULE", widthMin: 12, priority: 2 },
];
/** Each is shown only if a timer has a value for it. Users know commands better than ids from an import. */
const optionalColumns: readonly Column[] = [
  { heading: "COMMAND", widthMin: 12, priority: 5 },
  { heading: "TASK", widthMin: 8, priority: 1 },
  { heading: "TAGS", widthMin: 12, priority: 5 },
  { heading: "PAYLOAD", widthMin: 16, priority: 2 },
  { heading: "ERROR", widthMin: 16, priority: 2 },
];

/** Timers in one line each, times as of `nowMs`. */
export function timersTable(rows: readonly TimerRow[], zone: DisplayZone, nowMs: number): Table {
  const cells = rows.map((row) => [...timerCells(row, zone, nowMs), ...optionalCells(row)]);
  return withoutEmptyColumns({ columns: [...timerColumns, ...optionalColumns], rows: cells }, timerColumns.length);
}

function optionalCells({ definition, timer: { options, tags, payload, lastError, state } }: TimerRow): Cell[] {
  const isJob = options.task !== undefined;
  const isFailedJob = isJob && (state === "dead" || state === "retrying");
  const error = isFailedJob && lastError !== undefined ? errorHead(lastError) : undefined;
  return [commandText(definition.target), options.task, tags.join(","), isJob && payloadHead(payload), error].map(
    (text) => text || "-",
  );
}

function timerCells({ id, definition, anchorMs, timer }: TimerRow, zone: DisplayZone, nowMs: number): Cell[] {
  const nextMs = timer.nextRetryAtMs ?? (timer.state === "paused" ? undefined : timer.nextRunAtMs);
  const outcome = timer.lastOutcome ?? "-";
  return [
    id,
    [timer.state, toneOf(timer.state)],
    nextMs === undefined ? "-" : localTime(nextMs, zone),
    // The heading says "in"; a time in the past is overdue.
    nextMs === undefined ? "-" : relativeTime(nextMs, nowMs, { ahead: "", past: " overdue" }),
    timer.lastFinishedAtMs === undefined ? "-" : relativeTime(timer.lastFinishedAtMs, nowMs),
    [outcome, toneOf(outcome)],
    scheduleText(definition, anchorMs, zone),
  ];
}

/** Prints everything about one timer except its history. */
export async function timerStatus(context: CommandContext, id: string): Promise<ExitCodeValue> {
  const found = await query(context, async (asked) => {
    const row = await askTimer(asked, id);
    return { row, runs: await ask(asked, "run.list", { timerId: id, limit: runsShownMax }) };
  });
  const { seen, row, runs } = found;
  const words = context.output.options.isJson ? undefined : await scheduleWords(row);
  answer(context, { runtime: seen.runtime, timer: row.timer, runs }, () => {
    const lines = statusLines(found, words, displayZone(context), context.nowMs());
    if (context.isPython)
      printLabelled(
        context.output,
        lines.map(([label, text]) => [pythonLabels[label] ?? label, text]),
        13,
      );
    else printLabelled(context.output, lines, 14);
  });
  if (row.timer.nextRunAtMs !== undefined || runs.length > 0) noteNoRuntime(context, seen);
  return seen.report();
}

type TimerStatus = { readonly row: TimerRow; readonly runs: readonly RunView[] };

function statusLines(
  { row, runs, seen }: QueryResult<TimerStatus>,
  words: string | undefined,
  zone: DisplayZone,
  nowMs: number,
): LabelledText[] {
  const { id, definition, anchorMs, timer } = row;
  const { lastError, payload, delayedBy } = timer;
  const time = (ms: number): string => fullTime(ms, zone, nowMs);
  let note = delayedBy === undefined ? "" : ` (delayed: ${delayedBy})`;
  if (timer.runningCount > 0 && seen.runtime.state === "ended") {
    note = ` (${timer.state === "running" ? "" : "running "}when the process ended)`;
  }
  if (timer.state === "orphaned") note = ` (no process has its ${definition.target.kind})`;
  const target = targetText(definition.target);
  const isDue = timer.nextRunAtMs !== undefined && timer.state !== "paused";
  const errorNote = timer.lastOutcome === "SUCCEEDED" ? " (of an earlier attempt)" : "";
  const { succeededCount, deadCount, missedCount, skippedCount } = timer;
  const lines: readonly (readonly [label: string, text: string | undefined])[] = [
    ["timer:", printable(id)],
    ["state:", timer.state + note],
    ["schedule:", scheduleText(definition, anchorMs, zone)],
    ["", words],
    ["target:", target && shortened(target, shownCharactersMax)],
    ["tags:", timer.tags.length === 0 ? undefined : printable(timer.tags.join(", "))],
    ["policies:", policyText(definition)],
    ["created:", time(timer.createdAtMs)],
    ["last_run:", timer.lastFinishedAtMs === undefined ? undefined : time(timer.lastFinishedAtMs)],
    ["duration:", timer.lastDurationMs === undefined ? undefined : tookText(timer.lastDurationMs)],
    ["last_outcome:", timer.lastOutcome],
    ["last_error:", lastError && errorHead(lastError, shownCharactersMax) + errorNote],
    ["next_run:", isDue ? time(timer.nextRunAtMs) : "-"],
    ...runs.map((run) => ["run:", runText(run, time)] as const),
    ["counts:", `${succeededCount} succeeded, ${deadCount} dead, ${missedCount} missed, ${skippedCount} skipped`],
    ["retries_7d:", String(timer.retriesIn7Days)],
    ["payload:", payload === undefined ? undefined : shortened(jsonText(payload), shownCharactersMax)],
  ];
  return lines.flatMap(([label, text]) => (text === undefined ? [] : [[label, text] as const]));
}

/** A cron schedule in words; undefined for other schedules, and for zones that this machine does not know. */
async function scheduleWords({ id, definition, anchorMs }: TimerRow): Promise<string | undefined> {
  const { makeRecurrences } = await import("../../connect/recurrences.ts");
  try {
    return makeRecurrences().make(id, definition, anchorMs).cron?.describe();
  } catch (error) {
    if (isKronError(error, "KRON_ZONE_INVALID")) return undefined;
    throw error;
  }
}

function runText(run: RunView, time: (ms: number) => string): string {
  const name = `${run.runId} ${run.isManual ? "by hand" : "due"} ${time(run.dueAtMs)}`;
  if (run.state === "retrying") return `${name}, attempt ${run.attempt + 1} ${time(run.retryAtMs ?? 0)}`;
  return run.state === "running" ? `${name}, attempt ${run.attempt} running` : `${name}, waiting`;
}

/** Lists the finished occurrences of a timer, or of all timers, the newest first. */
export async function timerHistory(
  context: CommandContext,
  id: string | undefined,
  { limit, since, before }: Options<"limit" | "since" | "before">,
): Promise<ExitCodeValue> {
  const range = {
    limit: readCount(limit, "--limit", 100, 1, 100_000),
    ...(since !== undefined && { since: readMoment(since, "--since", context) }),
    ...(before !== undefined && { before: readMoment(before, "--before", context) }),
  };
  if (id === undefined) {
    const { before: until, ...others } = range;
    return (await import("./search.ts")).historyOfAll(context, { ...others, until });
  }
  const { seen, entries, gaps } = await query(context, async (asked) => {
    const gaps: HistoryGaps = {};
    const onGaps = (found: HistoryGaps) => Object.assign(gaps, found);
    return { entries: await ask(asked, "timer.history", { ...range, id }, { onGaps }), gaps };
  });
  const facts = { runtime: seen.runtime, timerId: id, ...historyGapsJson(gaps) };
  answerList(context, facts, ["entries", entries], "(no finished occurrences)", () =>
    historyTable(entries, displayZone(context), context.nowMs()),
  );
  notePauses(context, seen);
  noteHistoryGaps(context, seen, gaps);
  return seen.report();
}

const historyColumns: readonly Column[] = [
  { heading: "FINISHED", priority: 3 },
  { heading: "AGO" },
  { heading: "OUTCOME" },
  { heading: "SCHEDULED", priority: 5 },
  { heading: "ATTEMPTS", align: "right", priority: 4 },
  { heading: "TOOK", align: "right", priority: 1 },
  { heading: "RUN", isId: true },
  { heading: "DETAIL", widthMin: 24, priority: 2 },
];

/** Finished occurrences in one line each, times as of `nowMs`. */
export function historyTable(entries: readonly HistoryEntry[], zone: DisplayZone, nowMs: number): Table {
  const rows = entries.map((entry): Cell[] => [
    localTime(entry.finishedAtMs, zone),
    relativeTime(entry.finishedAtMs, nowMs),
    [entry.outcome, toneOf(entry.outcome)],
    localTime(entry.scheduledAtMs, zone),
    entry.attempts === 0 ? "-" : String(entry.attempts),
    entry.durationMs === undefined ? "-" : tookText(entry.durationMs),
    entry.runId ?? "-",
    entryDetail(entry),
  ]);
  return { columns: historyColumns, rows };
}

/** Prints the next due times of a timer, with jitter. */
export async function timerNext(
  context: CommandContext,
  id: string,
  { limit }: Options<"limit">,
): Promise<ExitCodeValue> {
  const count = readCount(limit, "--limit", 10, 1, 10_000);
  const { seen, runs, row } = await query(context, async (asked) => ({
    runs: await asked.call("timer.next", { id, count }),
    row: await askTimer(asked, id),
  }));
  const zone = displayZone(context);
  const { output, nowMs } = context;
  if (output.options.isJson) {
    const head = { ...jsonHeader(context), runtime: seen.runtime, timerId: id, timezone: zone.name };
    const next = runs.map((atMs) => ({ atMs, local: localTimeJson(atMs, zone, true) }));
    output.jsonList(head, "next", next);
  } else if (runs.length === 0) {
    output.line("(none)");
  } else {
    for (const atMs of runs) output.line(fullTime(atMs, zone, nowMs(), true));
    if (isFixedDelay(row.definition) && count > 1) {
      output.message("note: each due time depends on the end of the previous run, so only one is known");
    }
  }
  notePauses(context, seen);
  if (runs.length > 0) noteNoRuntime(context, seen);
  return seen.report();
}

/** Lists the runs that have not ended, in the order in which they were made. */
export async function runList(
  context: CommandContext,
  { state, timer }: Options<"timer"> & { readonly state?: readonly RunView["state"][] },
): Promise<ExitCodeValue> {
  const { seen, items: runs } = await query(context, async (asked) => ({
    items: await ask(asked, "run.list", { timerId: timer, state }),
  }));
  answerList(context, { runtime: seen.runtime }, ["runs", runs], "(no unfinished runs)", () =>
    runsTable(runs, displayZone(context), context.nowMs()),
  );
  notePauses(context, seen);
  if (runs.length > 0) noteNoRuntime(context, seen);
  return seen.report();
}

const runColumns: readonly Column[] = [
  { heading: "RUN", isId: true },
  { heading: "TIMER", widthMin: 24, isId: true },
  { heading: "STATE" },
  { heading: "ATTEMPT", align: "right", priority: 2 },
  { heading: "DUE", priority: 5 },
  { heading: "SINCE" },
  { heading: "NEXT ATTEMPT", priority: 4 },
  { heading: "IN", priority: 3 },
];

/** Runs in one line each, times as of `nowMs`. */
export function runsTable(runs: readonly RunView[], zone: DisplayZone, nowMs: number): Table {
  const rows = runs.map((run): Cell[] => {
    const { retryAtMs } = run;
    const sinceMs = run.state === "running" ? run.startedAtMs : run.dueAtMs;
    return [
      run.runId,
      lookupId(run.tenant, run.timerId) ?? "",
      [run.state, toneOf(run.state)],
      `${run.attempt}/${run.maxAttempts}`,
      run.isManual ? "by hand" : localTime(run.scheduledAtMs, zone),
      sinceMs === undefined ? "-" : relativeTime(sinceMs, nowMs),
      retryAtMs === undefined ? "-" : localTime(retryAtMs, zone),
      retryAtMs === undefined ? "-" : relativeTime(retryAtMs, nowMs).replace(/^in /, ""),
    ];
  });
  return { columns: runColumns, rows };
}

/** Prints a note that no runtime executes the shown due times. `more` is about the last runtime. */
function noteNoRuntime(context: CommandContext, { runtime }: Provenance, more = "timers run when one starts"): void {
  if (context.output.options.isJson || runtime.via === "socket" || runtime.state === "running") return;
  sayNoRuntime(context, more);
}
