/** The state as users see it: timers, history and next due times, as plain objects. */

import type { TimerDefinition } from "../core/definition.ts";
import { jitterOf } from "../core/due-time.ts";
import { scheduleOptionsOf } from "../core/options/definition-options.ts";
import { readCount, readOptions } from "../core/options/option-reader.ts";
import type { InstantInput } from "../core/options/options.ts";
import { outcomeOf, Status } from "../core/outcome.ts";
import { givenPayload } from "../core/payload-copy.ts";
import { redactDefinition } from "../core/redact.ts";
import { type AttemptRecord, formatRunId } from "../core/run.ts";
import { isReboot } from "../core/state/definition-table.ts";
import type { HistorySource } from "../core/state/history.ts";
import type { HistoryRow } from "../core/state/history-row.ts";
import type { State } from "../core/state/state.ts";
import type { TimerTable } from "../core/state/timer-table.ts";
import { parseInstant } from "../core/time/instant.ts";
import type { AttemptView, ErrorInfo, HistoryEntry, TimerFields, TimerState, TimerView } from "../core/views.ts";
import { errorInfo } from "./events.ts";

/** Why the runs of a timer do not begin: no process can execute it, or no worker or slot is free for a due run. */
export type Prospect = "orphaned" | "unclaimed" | undefined;

/** Selects a part of a timer's history: the newest `limit` entries that finished from `since` on and before `before`. */
export interface HistoryQuery {
  /** From 1 to 100,000; default 100. */
  readonly limit?: number | undefined;
  readonly since?: InstantInput | undefined;
  readonly before?: InstantInput | undefined;
}

const historyNames: ReadonlySet<string> = new Set(["limit", "since", "before"]);
const historyLimitMax = 100_000;

/** A timer as users see it. */
export function viewTimer(state: State, slot: number, prospect: Prospect, history: HistorySource): TimerFields {
  const { timers } = state;
  const id = timers.idOf(slot) ?? "";
  const definition = state.definitionOf(slot);
  const nextAtMs = timers.nextAtMs.get(slot);
  const live = liveOf(state, slot);
  const finishedAtMs = timers.lastFinishedAtMs.get(slot);
  return {
    id,
    state: stateOf(state, slot, prospect),
    definition: shown(definition),
    payload: givenPayload(timers.payload(slot)),
    createdAtMs: timers.createdAtMs.get(slot),
    nextRunAtMs: nextAtMs === 0 ? undefined : nextAtMs + jitterOf(state, slot, nextAtMs),
    nextRetryAtMs: live.retryAtMs,
    lastScheduledAtMs: timers.lastScheduledAtMs.get(slot) || undefined,
    lastFinishedAtMs: finishedAtMs || undefined,
    lastDurationMs: finishedAtMs === 0 ? undefined : timers.lastTookUs.get(slot) / 1_000,
    lastOutcome: outcomeOf(timers.lastOutcome.get(slot)),
    lastError: live.error ?? lastErrorOf(state, slot, history),
    runningCount: timers.runningRuns.get(slot),
    waitingCount: timers.waitingRuns.get(slot),
    succeededCount: timers.succeededCount.get(slot),
    deadCount: timers.deadCount.get(slot),
    missedCount: timers.missedCount.get(slot),
    skippedCount: timers.skippedCount.get(slot),
    retriesIn7Days: timers.retriesIn7Days(slot, state.atMs),
  };
}

/** Adds the options with which `schedule()` would create the timer again; `anchorMs` is the instant from which its schedule counts. */
export function withOptions(timer: TimerFields, anchorMs: number): TimerView {
  const { definition, payload } = timer;
  const options = scheduleOptionsOf(definition, anchorMs);
  return { ...timer, options: payload === undefined ? options : { ...options, payload } };
}

/** A checked `HistoryQuery`. */
export interface HistoryRange {
  readonly limit: number;
  readonly sinceMs: number;
  readonly beforeMs: number;
}

/** Reads a query. Throws `KRON_OPTION_INVALID`. */
export function readHistoryQuery(query: HistoryQuery): HistoryRange {
  const raw = readOptions(query, "the query", "", historyNames);
  return {
    limit: readCount(raw.limit ?? 100, "limit", 1, historyLimitMax),
    sinceMs: query.since === undefined ? Number.NEGATIVE_INFINITY : parseInstant(query.since, "since"),
    beforeMs: query.before === undefined ? Number.POSITIVE_INFINITY : parseInstant(query.before, "before"),
  };
}

/** The history of a timer, newest first. Throws `KRON_OPTION_INVALID`. */
export function viewHistory(state: State, slot: number, query: HistoryQuery, history: HistorySource): HistoryEntry[] {
  const { limit, sinceMs, beforeMs } = readHistoryQuery(query);
  const timerId = state.timers.idOf(slot) ?? "";
  const entries: HistoryEntry[] = [];
  history.visit(slot, (row) => {
    // Continues after `since`: if the wall clock was set back, earlier rows can have later times.
    if (row.finishedAtMs >= sinceMs && row.finishedAtMs < beforeMs) entries.push(viewRow(timerId, row));
    return entries.length < limit;
  });
  return entries;
}

/** When the timer in `slot` is due next, without jitter; undefined if it is not due, for instance while it is paused. */
export function nextDueMs({ timers }: State, slot: number): number | undefined {
  return timers.status.get(slot) === Status.PAUSED ? undefined : timers.nextAtMs.get(slot) || undefined;
}

/** Timers share definitions, so they are frozen; secrets are removed. */
function shown(definition: TimerDefinition): TimerDefinition {
  for (const part of Object.values(definition)) Object.freeze(part);
  return Object.freeze(redactDefinition(Object.freeze(definition)));
}

/**
 * Whether the one-shot in `slot` died, and its latest run has not succeeded. That run may have had another payload, which the state does
 * not tell. So a payload that never succeeded may have to be triggered, but no `retry` repeats a payment.
 */
export function hasDied(timers: TimerTable, slot: number): boolean {
  return timers.status.get(slot) === Status.DEAD && outcomeOf(timers.lastOutcome.get(slot)) !== "SUCCEEDED";
}

/** The state of the timer in `slot`. */
export function stateOf(state: State, slot: number, prospect: Prospect): TimerState {
  const { timers } = state;
  const status = timers.status.get(slot);
  const waiting = timers.waitingRuns.get(slot);
  // Also while its last run continues: otherwise nothing would tell that it has to be resumed.
  if (status === Status.PAUSED) return "paused";
  if (timers.runningRuns.get(slot) > 0) return "running";
  if (status === Status.CANCELLED) return "cancelled";
  if (isOver(state, slot)) return endOf(timers, slot);
  if (prospect === "orphaned") return "orphaned";
  if (timers.liveRuns.get(slot) > waiting) return "retrying";
  return waiting > 0 || prospect === "unclaimed" ? "waiting" : "scheduled";
}

/** The state of a timer that has ended. It is `completed` if a later run by hand succeeds. */
function endOf(timers: TimerTable, slot: number): TimerState {
  if (hasDied(timers, slot)) return "dead";
  const outcome = outcomeOf(timers.lastOutcome.get(slot));
  if (timers.status.get(slot) === Status.RUN_CANCELLED && outcome !== "SUCCEEDED") return "cancelled";
  const isMissed = timers.status.get(slot) === Status.MISSED ? outcome !== "SUCCEEDED" : outcome === "MISSED";
  return isMissed ? "missed" : "completed";
}

/** Whether the schedule has no more due times, and no run is left that could set one. */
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

function lastErrorOf(state: State, slot: number, history: HistorySource): ErrorInfo | undefined {
  const number = state.timers.errorRow.get(slot);
  const last = number === 0 ? undefined : history.row(slot, number)?.detail?.failures?.at(-1);
  return last === undefined ? undefined : errorInfo(last.error);
}

/** A row of a timer's history as users see it. */
export function viewRow(timerId: string, row: HistoryRow): HistoryEntry {
  const { detail } = row;
  return {
    timerId,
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
    ...(detail?.worker !== undefined && { workerId: detail.worker }),
    ...(detail?.token !== undefined && { fencingToken: detail.token }),
  };
}

/** An attempt that did not succeed, as users see it. */
export function viewFailure(failure: AttemptRecord): AttemptView {
  return {
    attempt: failure.attempt,
    outcome: failure.outcome,
    endedAtMs: failure.endedAtMs,
    durationMs: failure.tookUs / 1_000,
    error: errorInfo(failure.error),
    ...(failure.ending !== null && { ending: failure.ending }),
    ...(failure.worker !== null && { workerId: failure.worker }),
    ...(failure.token !== 0 && { fencingToken: failure.token }),
  };
}
