/** `kron doctor`: verifies from the stored data that no acknowledged change or occurrence has been lost. Read-only. */

import { basename } from "node:path";
import type { Examined, Report, ReportLine } from "../../../src/admin/doctor/doctor.ts";
import { readingJson, type Start, snapshotsJson, verdictText } from "../../../src/admin/doctor/next-start.ts";
import { findLockHolder, hasEndpoint, type RuntimePresence } from "../../../src/admin/presence.ts";
import type { TaskView } from "../../../src/api/contract/results.ts";
import { formatRunId, type Run } from "../../../src/core/model/run.ts";
import type { DueOccurrences, Pending } from "../../../src/core/plan/pending.ts";
import { pauseText } from "../../../src/core/state/pauses.ts";
import type { State } from "../../../src/core/state/state.ts";
import { redacted } from "../../../src/core/views/redact.ts";
import { type Dropped, goneRowsOf } from "../../../src/history/pruning.ts";
import type { Series } from "../../../src/history/summary.ts";
import { quote } from "../../../src/primitives/describe.ts";
import { isKronError } from "../../../src/primitives/errors.ts";
import type { ExaminedSnapshot } from "../../../src/snapshot/inspect-snapshots.ts";
import { systemClock } from "../../../src/system/system.ts";
import { bytesText, counted, tookText } from "../../../src/text/format.ts";
import { type RuntimeConnection, sourceOf, withStorage } from "../../connect/connect.ts";
import type { CommandContext } from "../../context.ts";
import { ExitCode, type ExitCodeValue } from "../../exit-codes.ts";
import type { Output } from "../../format/output.ts";
import { answer } from "../../format/print-result.ts";
import { printable, shortened } from "../../format/printable.ts";
import { type Column, printHanging, printTable, type Table } from "../../format/table.ts";
import { type DisplayZone, displayZone, localTime, relativeTime, timeInText } from "../../format/times.ts";
import { delayOf } from "../timers/task-list.ts";

type Diagnosis = Examined & { readonly zone: DisplayZone };

/** Longer messages are truncated. */
const messageCharactersMax = 400;
const indent = "  ";

/** Checks the data directory or store and prints a report. Exits with 6 if it finds problems. */
export async function doctor(context: CommandContext): Promise<ExitCodeValue> {
  const { output } = context;
  const own = await askRuntime(context);
  const examined = { ...(await withStorage(context, (storage) => storage.examine())), zone: displayZone(context) };
  reportSilence(own, examined.runtime, examined.report);
  answer(context, reportJson(context, examined, own), () => print(context, examined, own));
  if (examined.report.problemCount > 0) return ExitCode.PROBLEMS;
  if (!output.options.isJson) {
    output.line();
    output.line(output.toned("good", "no problems found"));
  }
  return ExitCode.OK;
}

function print(context: CommandContext, examined: Diagnosis, own: OwnView | undefined): void {
  const { dataDir, store, output, nowMs } = context;
  const { audit, disk, report, pending, reading, state, runtime, snapshots, start } = examined;
  const { tally: runs } = audit.runs;
  const { tally } = audit.timers;
  const pid = runtime.pid === undefined ? "" : ` (process ${runtime.pid})`;
  const line = (label: string, text: string): void => printHanging(output, label.padEnd(13), text);
  if (store === undefined) line("data_dir", printable(dataDir));
  else line("store", printable(String(redacted(store))));
  line(
    "runtime",
    `${runtime.state}${pid}, started ${times(audit.startCount)}, ${times(audit.crashCount)} after a crash`,
  );
  const answer = ownViewText(own);
  if (answer !== undefined) line("status", answer);
  const time = (ms: number): string => timeInText(ms, examined.zone, nowMs());
  for (const pause of state.pauses.all) line("paused", printable(pauseText(pause, time)));
  const segments = store === undefined ? `${counted(reading.segments, "segment")}, ` : "";
  line(
    "journal",
    `${segments}${reading.entries} ${reading.entries === 1 ? "entry" : "entries"}, ${bytesText(reading.bytes)}: ${verdictText(reading)}`,
  );
  line("snapshots", snapshotsText(snapshots, examined.zone, nowMs()));
  line("history", keptText(examined, nowMs()));
  for (const dropped of examined.history.dropped) line("pruned", droppedText(dropped, examined.zone, nowMs()));
  if (examined.history.lostRows > 0) line("lost", `${counted(examined.history.lostRows, "row")}, unrecoverable`);
  line("next start", startText(start));
  if (disk !== undefined) {
    const { usedBytes, freeBytes, totalBytes } = disk;
    line("disk", `${bytesText(usedBytes)} used by Kron, ${bytesText(freeBytes)} of ${bytesText(totalBytes)} free`);
  }
  line("replayed", replayedText(examined));
  line(
    "occurrences",
    `${tally.ran + tally.missed + tally.skipped} checked: ${tally.ran} ran, ${tally.missed} missed, ${tally.skipped} skipped`,
  );
  line(
    "runs",
    `${runs.scheduled + runs.manual} (${runs.manual} manual): ${runs.succeeded} succeeded, ${runs.dead} dead, ${runs.cancelled} cancelled, ${state.runs.size} unfinished`,
  );
  line("attempts", `${runs.attempts}: ${runs.failed} failed, ${runs.timedOut} timed out, ${runs.lost} lost`);
  printPending(output, pending, { ...examined, tasks: tasksOf(own) }, nowMs());
  section(output, output.toned("strong", `notes (${report.noteCount})`), findingLines(report.notes, report.noteCount));
  const problems = output.toned("bad", `problems (${report.problemCount})`);
  section(output, problems, findingLines(report.problems, report.problemCount));
}

function printPending(output: Output, pending: Pending, looked: Looked, nowMs: number): void {
  const { table, left } = pendingTable(pending, looked, nowMs);
  if (table.rows.length === 0) return;
  const counts = `${counted(pending.runCount, "run")}, ${counted(pending.dueTimerCount, "timer")} due`;
  section(output, output.toned("strong", `unfinished (${counts})`), undefined);
  printTable(output, table, indent);
  if (left > 0) output.line(`${indent}… and ${left} more`);
}

/** Prints a heading and its lines. Prints nothing for an empty array, and only the heading for undefined. */
function section(output: Output, title: string, lines: readonly string[] | undefined): void {
  if (lines?.length === 0) return;
  output.line();
  output.line(title);
  for (const text of lines ?? []) printHanging(output, indent, text);
}

function snapshotsText(snapshots: readonly ExaminedSnapshot[], zone: DisplayZone, nowMs: number): string {
  if (snapshots.length === 0) return "none";
  return snapshots
    .map(({ path, meta, fileBytes, error }) => {
      if (error !== undefined || meta === undefined) return `${basename(path)} is unusable`;
      const when = timeInText(meta.writtenAtMs, zone, nowMs);
      return `${basename(path)} as of entry ${meta.appliedIndex}, ${bytesText(fileBytes)}, written ${when}`;
    })
    .join("; ");
}

const seriesWords: Readonly<Record<Series, string>> = {
  dead: "dead runs",
  jobs: "jobs",
  timers: "recurring timers",
  busy: "timers that run more than twice an hour",
};

/** Counts the history rows that exist only in the journal, excluding pruned ones. */
function journalRowsOf({ history, state: { historyCount } }: Diagnosis): number {
  const accounted = history.kept.reduce((sum, { rows }) => sum + rows, goneRowsOf(history) + history.missingRows);
  return Math.max(0, historyCount - Math.max(history.count, accounted));
}

function keptText(examined: Diagnosis, nowMs: number): string {
  const { history, zone } = examined;
  const parts = history.kept.map(
    ({ series, rows, bytes, sinceMs }) =>
      `${counted(rows, "row")} for ${seriesWords[series]} (${bytesText(bytes)}), since ${timeInText(sinceMs, zone, nowMs)}`,
  );
  const journalRows = journalRowsOf(examined);
  if (journalRows > 0) parts.push(`${counted(journalRows, "row")} in the journal`);
  return parts.join("; ") || "none";
}

function droppedText({ series, reason, rows, untilMs }: Dropped, zone: DisplayZone, nowMs: number): string {
  const why = reason === "age" ? "older than history.age" : "history.size was exceeded";
  return `${counted(rows, "row")} for ${seriesWords[series]}, up to ${timeInText(untilMs, zone, nowMs)}: ${why}`;
}

function startText(start: Start): string {
  if (!start.isPossible) return `WILL FAIL: ${printable(start.why)}`;
  if (start.from === "journal") return "OK, from the journal";
  const which = start.from === "snapshot" ? "the latest snapshot" : "the previous snapshot";
  return `OK, from ${which} and the journal after entry ${start.baseIndex}`;
}

function replayedText({ audit, state, baseIndex, isSnapshotRight }: Diagnosis): string {
  const records = sum(audit.records);
  const from = baseIndex === 0 ? "" : ` after the snapshot at entry ${baseIndex}`;
  const agrees =
    isSnapshotRight === true && baseIndex !== state.appliedIndex ? "; the result matches the latest snapshot" : "";
  return `${counted(records, "record")}${from} into ${counted(state.timers.size, "timer")}; ${sum(audit.refused)} had no effect${agrees}`;
}

function findingLines(findings: readonly ReportLine[], count: number): string[] {
  const lines = findings.map(({ code, index, timerId, message }) => {
    const where = [timerId === undefined ? "" : printable(timerId), index === undefined ? "" : `entry ${index}`];
    const place = where.filter((part) => part !== "").join(", ");
    return `${code}${place === "" ? "" : ` [${place}]`}: ${shortened(message, messageCharactersMax)}`;
  });
  return count > lines.length ? [...lines, `… and ${count - lines.length} more`] : lines;
}

function times(count: number): string {
  return count === 1 ? "once" : `${count} times`;
}

function sum(counts: ReadonlyMap<string, number>): number {
  let total = 0;
  for (const count of counts.values()) total += count;
  return total;
}

function reportJson({ nowMs: now }: CommandContext, examined: Diagnosis, own: OwnView | undefined): object {
  const {
    audit,
    disk = null,
    report,
    files,
    pending,
    reading,
    state,
    snapshots,
    baseIndex,
    isSnapshotRight,
    start,
  } = examined;
  const { problems, problemCount, notes, noteCount } = report;
  const { startCount, crashCount } = audit;
  const nowMs = now();
  return {
    nowMs,
    verdict: problemCount > 0 ? "problems" : "ok",
    runtime: { ...sourceOf(examined), startCount, crashCount, own: ownViewJson(own) },
    journal: readingJson(reading),
    snapshots: snapshotsJson(snapshots),
    history: {
      rows: state.historyCount,
      inJournal: journalRowsOf(examined),
      kept: examined.history.kept,
      dropped: examined.history.dropped,
      lost: examined.history.lostRows,
      missing: examined.history.missingRows,
    },
    start: startJson(start),
    files,
    disk,
    replay: {
      timers: state.timers.size,
      records: state.recordCount,
      behindEntry: baseIndex,
      snapshotAgrees: isSnapshotRight ?? null,
      recordsByKind: Object.fromEntries(audit.records),
      refusedByKind: Object.fromEntries(audit.refused),
    },
    occurrences: audit.timers.tally,
    runs: { ...audit.runs.tally, unfinished: state.runs.size },
    pending: pendingJson(pending, { ...examined, tasks: tasksOf(own) }, nowMs),
    problemCount,
    problems,
    noteCount,
    notes,
  };
}

function startJson(start: Start): object {
  if (!start.isPossible) return { possible: false, from: null, behindEntry: null, why: start.why };
  return { possible: true, from: start.from, behindEntry: start.baseIndex, why: null };
}

/** The runtime's own status, or the reason it's unreachable. */
type OwnView =
  | {
      readonly isReachable: true;
      readonly answeredInMs: number;
      readonly status: RuntimeConnection["status"];
      readonly tasks: readonly TaskView[] | undefined;
    }
  | { readonly isReachable: false; readonly why: string };

/** Queries the runtime's status. Resolves to undefined if there is no socket, or only a stale one left by a killed process. */
async function askRuntime(context: CommandContext): Promise<OwnView | undefined> {
  const { isOffline, dataDir, store } = context;
  if (isOffline || (store === undefined && !hasEndpoint(dataDir))) return undefined;
  const clock = systemClock();
  try {
    const runtime = await withStorage(context, (storage) =>
      store === undefined ? storage.dial() : storage.findRuntime(),
    );
    if (runtime === undefined) return undefined;
    const { client, status } = runtime;
    try {
      const beganMs = clock.monotonicMs();
      await client.call("runtime.status");
      const answeredInMs = clock.monotonicMs() - beganMs;
      // In a cluster, only the leader knows the tasks, and there may not be one right now.
      const tasks = await client.call("task.list").catch(() => undefined);
      return { isReachable: true, answeredInMs, status, tasks };
    } finally {
      await client.close();
    }
  } catch (error) {
    if (!isKronError(error)) throw error;
    if (store === undefined && findLockHolder(dataDir) === undefined) return undefined;
    return { isReachable: false, why: error.message };
  }
}

/** An unresponsive runtime may be hung, which the files alone wouldn't reveal. */
function reportSilence(own: OwnView | undefined, runtime: RuntimePresence, report: Report): void {
  if (own === undefined || own.isReachable || runtime.state !== "running") return;
  report.note(
    "runtime-silent",
    `Kron${runtime.pid === undefined ? "" : ` (process ${runtime.pid})`} isn't responding: ${own.why}`,
  );
}

function ownViewText(own: OwnView | undefined): string | undefined {
  if (own === undefined) return undefined;
  if (!own.isReachable) return `not responding: ${printable(own.why)}`;
  const { state, running, concurrency, waiting, due } = own.status;
  const runs = `${running} running (limit: ${concurrency}), ${waiting} waiting, ${counted(due, "timer")} due`;
  return `${state} (responded in ${tookText(own.answeredInMs)}): ${runs}`;
}

function ownViewJson(own: OwnView | undefined): object | null {
  if (own === undefined) return null;
  if (!own.isReachable) return { reachable: false, why: own.why };
  const { state, mode, version, timers, running, concurrency, waiting, due, isWritable, lastIndex } = own.status;
  return {
    reachable: true,
    answeredInMs: own.answeredInMs,
    state,
    mode,
    version,
    timers,
    running,
    concurrency,
    waiting,
    due,
    isWritable,
    lastIndex,
  };
}

/** The stored state, plus the task list if the runtime provided one. */
type Looked = Pick<Diagnosis, "state" | "zone" | "runtime"> & { readonly tasks?: readonly TaskView[] | undefined };

function tasksOf(own: OwnView | undefined): readonly TaskView[] | undefined {
  return own?.isReachable === true ? own.tasks : undefined;
}

/** The text output truncates the table of unfinished work to this many rows. */
const linesMax = 20;

const columns: readonly Column[] = [
  { heading: "TIMER", widthMin: 24, isId: true },
  { heading: "DUE", priority: 3 },
  { heading: "AGO" },
  { heading: "COUNT", align: "right", priority: 2 },
  { heading: "RUN", priority: 4 },
  { heading: "REASON", widthMin: 20, priority: 1 },
];

/** Builds a table of the first unfinished runs and due timers. `left` is the number that didn't fit. */
export function pendingTable(
  pending: Pending,
  looked: Looked,
  nowMs: number,
): { readonly table: Table; readonly left: number } {
  const { state, zone } = looked;
  const when = (ms: number): string[] => [localTime(ms, zone), relativeTime(ms, nowMs, { past: "" })];
  const rows = [
    ...pending.runs.map((run) => [
      timerIdOf(state, run),
      ...when(run.dueAtMs),
      "1",
      formatRunId(run.id),
      whyRun(run, looked, nowMs),
    ]),
    ...pending.due.map((due) => [due.timerId, ...when(due.firstAtMs), String(due.count), "-", whyDue(due, looked)]),
  ];
  const shown = rows.slice(0, linesMax);
  return { table: { columns, rows: shown }, left: pending.runCount + pending.dueTimerCount - shown.length };
}

function pendingJson(pending: Pending, looked: Looked, nowMs: number): object {
  const { state } = looked;
  return {
    runCount: pending.runCount,
    runs: pending.runs.map((run) => {
      const { id, state: runState, isManual, attempt, scheduledAtMs, dueAtMs, retryAtMs } = run;
      return {
        timerId: timerIdOf(state, run),
        runId: formatRunId(id),
        state: runState,
        isManual,
        attempt,
        scheduledAtMs,
        dueAtMs,
        retryAtMs: retryAtMs || null,
        why: whyRun(run, looked, nowMs),
      };
    }),
    dueTimerCount: pending.dueTimerCount,
    due: pending.due.map((due) => {
      const { timerId, firstAtMs, lastAtMs, count, isPaused } = due;
      return { timerId, firstAtMs, lastAtMs, count, lateMs: nowMs - firstAtMs, isPaused, why: whyDue(due, looked) };
    }),
  };
}

function timerIdOf(state: State, run: Run): string {
  return state.timers.idOf(run.slot) ?? "";
}

function whyRun(run: Run, looked: Looked, nowMs: number): string {
  const { runtime, zone } = looked;
  const pause = run.state === "running" ? undefined : whyPaused(looked, run.slot);
  if (pause !== undefined) return pause;
  if (run.state === "retrying") {
    const how = run.failures?.at(-1)?.outcome === "LOST" ? "was interrupted" : "failed";
    const next = `attempt ${run.attempt} ${how}, the next is due ${timeInText(run.retryAtMs, zone, nowMs)}`;
    return runtime.state === "running" && run.retryAtMs < nowMs ? `${next}; ${whyLate(looked, run.slot)}` : next;
  }
  if (run.state === "waiting") return taskDelay(looked, run.slot) ?? "waits for a slot, or for an earlier run";
  if (runtime.state === "running") return `attempt ${run.attempt} is running`;
  return `attempt ${run.attempt} was running when the process ended; the next start records it as interrupted`;
}

function whyDue(due: DueOccurrences, looked: Looked): string {
  const { runtime, state } = looked;
  if (due.isPaused) return "the timer is paused";
  const pause = whyPaused(looked, due.slot);
  if (pause !== undefined) return pause;
  const { target } = state.definitionOf(due.slot);
  if (runtime.state !== "running") {
    const next =
      target.kind === "task" ? `runs it if a process has the task "${target.task}"` : "applies the misfire policy";
    return `no runtime is running; the next start ${next}`;
  }
  return due.hasLiveRun ? "a run of the timer has not ended" : whyLate(looked, due.slot);
}

function whyPaused({ state, zone }: Looked, slot: number): string | undefined {
  const pause = state.pauses.ofSlot(state.timers, slot);
  return pause && pauseText(pause, (ms) => localTime(ms, zone));
}

function whyLate(looked: Looked, slot: number): string {
  const { target } = looked.state.definitionOf(slot);
  if (target.kind === "callback") return "no process has its callback, or all slots are busy";
  if (target.kind !== "task") return "all slots are busy";
  if (looked.tasks !== undefined) return taskDelay(looked, slot) ?? "all slots are busy";
  return `no process handles task ${quote(target.task)}, all slots are busy, or a limit delays it`;
}

/** The reason that the timer's task is delayed, according to the runtime. See `delayOf`. */
function taskDelay({ state, tasks }: Looked, slot: number): string | undefined {
  const { target } = state.definitionOf(slot);
  return target.kind === "task" && tasks !== undefined ? delayOf(target.task, tasks) : undefined;
}
