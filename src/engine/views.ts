/** Converts internal state to the plain objects that users see: timers, runs, and history entries. */

import type { TimerDefinition } from "../core/model/definition.ts";
import type { HistoryRow } from "../core/model/history.ts";
import { splitScopedId } from "../core/model/ids.ts";
import { endStateOf, outcomeOf, Status } from "../core/model/outcome.ts";
import { copyPayload, givenPayload } from "../core/model/payload.ts";
import { type AttemptRecord, formatRunId, lastAttemptOf, type Run } from "../core/model/run.ts";
import { lateMsOf, parseProcess, type RunNotes, viewLine, waitReasonOf } from "../core/model/run-details.ts";
import { sharedOptions } from "../core/options/definition-options.ts";
import { jitterOf } from "../core/plan/recurrence.ts";
import { isReboot } from "../core/state/definition-table.ts";
import { pauseText } from "../core/state/pauses.ts";
import type { State } from "../core/state/state.ts";
import type { TimerTable } from "../core/state/timer-table.ts";
import { redactDefinition } from "../core/views/redact.ts";
import type {
  AttemptView,
  ErrorInfo,
  HistoryEntry,
  RunFacts,
  RunView,
  TimerRow,
  TimerState,
  TimerView,
} from "../core/views/views.ts";
import type { Engine } from "./engine.ts";
import { errorInfo } from "./events/events.ts";

/** Why a timer's runs aren't starting: no process can execute it, or a due run has no free worker or slot. */
export type Prospect = "orphaned" | "unclaimed" | undefined;

/** Returns a function that builds timer views. Create one per request, since views of timers with the same definition share objects. */
export function timerViewer(state: State): (slot: number, prospect: Prospect) => TimerRow {
  const { timers } = state;
  const shown = new Map<TimerDefinition, TimerDefinition>();
  const optionsOf = sharedOptions();
  return (slot, prospect) => {
    const id = timers.idOf(slot) ?? "";
    const { name, tenant } = splitScopedId(id);
    const stored = state.definitionOf(slot);
    const definition = shown.get(stored) ?? redactDefinition(stored);
    shown.set(stored, definition);
    const anchorMs = timers.anchorMs.get(slot);
    const nextAtMs = timers.nextAtMs.get(slot);
    const payload = givenPayload(timers.payload(slot));
    const live = liveOf(state, slot);
    const finishedAtMs = timers.lastFinishedAtMs.get(slot);
    const timer: TimerView = {
      id: name,
      tenant,
      state: stateOf(state, slot, prospect),
      options: optionsOf(definition, anchorMs, { payload, tags: timers.ownTags(slot) }),
      payload,
      tags: [...state.tagsOf(slot)],
      createdAtMs: timers.createdAtMs.get(slot),
      nextRunAtMs: nextAtMs === 0 ? undefined : nextAtMs + jitterOf(state, slot, nextAtMs),
      nextRetryAtMs: live.retryAtMs,
      lastScheduledAtMs: timers.lastScheduledAtMs.get(slot) || undefined,
      lastFinishedAtMs: finishedAtMs || undefined,
      lastDurationMs: finishedAtMs === 0 ? undefined : timers.lastTookUs.get(slot) / 1_000,
      lastOutcome: outcomeOf(timers.lastOutcome.get(slot)),
      lastError: live.error ?? lastErrorOf(state, slot),
      runningCount: timers.runningRuns.get(slot),
      waitingCount: timers.waitingRuns.get(slot),
      succeededCount: timers.succeededCount.get(slot),
      deadCount: timers.deadCount.get(slot),
      missedCount: timers.missedCount.get(slot),
      skippedCount: timers.skippedCount.get(slot),
      retriesIn7Days: timers.retriesIn7Days(slot, state.atMs),
      fencingToken: timers.lastToken.get(slot),
    };
    const pause = state.pauseOf(slot);
    const isInPause = pause !== undefined && timer.state !== "paused" && !isOver(state, slot);
    return { id, definition, anchorMs, timer: isInPause ? { ...timer, delayedBy: pauseText(pause) } : timer };
  };
}

/** Builds the view of an unfinished run. */
export function viewRun({ data, workforce, clock, output }: Engine, run: Run): RunView {
  const { retry, target } = data.definitionOf(run.slot);
  const { name, tenant } = splitScopedId(data.timers.idOf(run.slot) ?? "");
  const lease = workforce.leases.get(run.id);
  const worker = lease === undefined ? undefined : data.workers.get(run.worker);
  const notes = output.notesOf(run);
  const leftMs = lease === undefined ? 0 : lease.renewedMs + (worker?.leaseMs ?? 0) - clock.monotonicMs();
  return {
    runId: formatRunId(run.id),
    timerId: name,
    tenant,
    state: run.state === "finished" ? "running" : run.state,
    isManual: run.isManual,
    attempt: run.attempt,
    maxAttempts: lastAttemptOf(run, retry),
    scheduledAtMs: run.scheduledAtMs,
    dueAtMs: run.dueAtMs,
    startedAtMs: run.startedAtMs || undefined,
    retryAtMs: run.state === "retrying" ? run.retryAtMs : undefined,
    missedCount: run.missedCount,
    target: target.kind,
    task: target.kind === "task" ? target.task : undefined,
    workerId: worker && splitScopedId(worker.id).name,
    fencingToken: run.token,
    leaseEndsAtMs: worker && clock.nowMs() + Math.round(leftMs),
    progress: copyPayload(notes?.progress),
    failures: (run.failures ?? []).map(viewFailure),
    ...viewFacts(run, notes),
  };
}

function viewFacts(run: Run | HistoryRow, notes: RunNotes | undefined): RunFacts {
  const process = parseProcess(run.process);
  const lateMs = lateMsOf(run, notes);
  const waitedFor = waitReasonOf(run.waitedFor);
  const { startedBy, log } = notes ?? {};
  return {
    ...(process !== undefined && { process }),
    ...(lateMs !== undefined && { lateMs }),
    ...(waitedFor !== undefined && { waitedFor }),
    ...(startedBy !== undefined && { startedBy }),
    ...(log !== undefined && { log: log.lines.map(viewLine) }),
    ...(log !== undefined && log.droppedCount > 0 && { droppedLineCount: log.droppedCount }),
  };
}

/** Returns the timer's next due time without jitter, or undefined if it has none, such as while it's paused. */
export function nextDueMs({ timers }: State, slot: number): number | undefined {
  return timers.status.get(slot) === Status.PAUSED ? undefined : timers.nextAtMs.get(slot) || undefined;
}

/**
 * Whether a one-time timer is dead and its latest run didn't succeed. That run may have had a different payload, which the state doesn't
 * record. We err on the safe side: a payload that never succeeded may need a `trigger`, but `retry` never repeats a payment.
 */
export function hasDied(timers: TimerTable, slot: number): boolean {
  return timers.status.get(slot) === Status.DEAD && outcomeOf(timers.lastOutcome.get(slot)) !== "SUCCEEDED";
}

/** Returns the timer's public state. */
export function stateOf(state: State, slot: number, prospect: Prospect): TimerState {
  const { timers } = state;
  const status = timers.status.get(slot);
  const waiting = timers.waitingRuns.get(slot);
  // Even while its last run is still going. Otherwise nothing would show that it needs to be resumed.
  if (status === Status.PAUSED) return "paused";
  if (timers.runningRuns.get(slot) > 0) return "running";
  if (status === Status.CANCELLED) return "cancelled";
  if (isOver(state, slot)) return endStateOf(status, timers.lastOutcome.get(slot));
  if (prospect === "orphaned") return "orphaned";
  if (timers.liveRuns.get(slot) > waiting) return "retrying";
  return waiting > 0 || prospect === "unclaimed" ? "waiting" : "scheduled";
}

/** Whether the schedule has no more due times, and no remaining run could set one. */
function isOver(state: State, slot: number): boolean {
  const { timers } = state;
  return timers.nextAtMs.get(slot) === 0 && timers.liveRuns.get(slot) === 0 && !isReboot(state.definitionOf(slot));
}

interface Live {
  readonly retryAtMs: number | undefined;
  readonly error: ErrorInfo | undefined;
}

function liveOf(state: State, slot: number): Live {
  let retryAtMs = Number.POSITIVE_INFINITY;
  let error: ErrorInfo | undefined;
  for (const run of state.runs.ofSlot(slot)) {
    if (run.state === "retrying") retryAtMs = Math.min(retryAtMs, run.retryAtMs);
    const last = run.failures?.at(-1);
    if (last !== undefined) error = errorInfo(last.error);
  }
  return { retryAtMs: Number.isFinite(retryAtMs) ? retryAtMs : undefined, error };
}

function lastErrorOf({ timers }: State, slot: number): ErrorInfo | undefined {
  const error = timers.lastErrors.get(slot);
  return error === undefined ? undefined : errorInfo(error);
}

/** Converts a history row to its public view. */
export function viewRow(timerId: string, row: HistoryRow): HistoryEntry {
  const { detail } = row;
  return {
    timerId: splitScopedId(timerId).name,
    outcome: row.outcome,
    runId: row.run === 0 ? undefined : formatRunId(row.run),
    isManual: row.isManual,
    scheduledAtMs: row.scheduledAtMs,
    lastScheduledAtMs: row.lastScheduledAtMs,
    count: row.count,
    dueAtMs: row.dueAtMs,
    startedAtMs: row.startedAtMs || undefined,
    finishedAtMs: row.finishedAtMs,
    durationMs: row.startedAtMs === 0 ? undefined : row.tookUs / 1_000,
    attempts: row.attempts,
    missedCount: row.missedCount,
    failures: (detail?.failures ?? []).map(viewFailure),
    ...(detail?.result !== undefined && { result: givenPayload(detail.result) }),
    ...(detail?.resultNote !== undefined && { resultNote: detail.resultNote }),
    ...(detail?.reason !== undefined && { reason: detail.reason }),
    ...(detail?.ending !== undefined && { ending: detail.ending }),
    ...(detail?.worker !== undefined && { workerId: splitScopedId(detail.worker).name }),
    ...(detail?.token !== undefined && { fencingToken: detail.token }),
    ...(detail?.progress !== undefined && { progress: copyPayload(detail.progress) }),
    ...viewFacts(row, detail),
  };
}

/** Converts a failed attempt to its public view. */
function viewFailure(failure: AttemptRecord): AttemptView {
  const process = parseProcess(failure.process ?? "");
  return {
    attempt: failure.attempt,
    outcome: failure.outcome,
    endedAtMs: failure.endedAtMs,
    durationMs: failure.tookUs / 1_000,
    error: errorInfo(failure.error),
    ...(failure.ending !== null && { ending: failure.ending }),
    ...(process !== undefined && { process }),
    ...(failure.worker !== null && { workerId: splitScopedId(failure.worker).name }),
    ...(failure.token !== 0 && { fencingToken: failure.token }),
  };
}
