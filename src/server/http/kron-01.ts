/** The options, states, targets and history of timers in the form that clients of Kron 0.1 expect. No other file converts them. Pure. */

import type { ServedRun, ServedTimer } from "../../api/api-views.ts";
import type { RouteOutput } from "../../api/routes.ts";
import type { TimerAnswer, TimerBody } from "../../api/timer-forms.ts";
import { unreachable } from "../../core/assert.ts";
import { scheduleOptionsOf } from "../../core/options/definition-options.ts";
import { splitScopedId } from "../../core/tenant.ts";
import type { AttemptView, HistoryEntry, TimerState } from "../../core/views.ts";

type Options = Readonly<Record<string, unknown>>;

/** The options for `schedule` in a request. Only the schema of the body has checked them. */
export function optionsOf({ tenantId: _, maxAttempts, ...options }: TimerBody): Options {
  if (typeof maxAttempts !== "number" || options.retry === false) return options;
  // In Kron 0.1, zero attempts meant one.
  return { ...options, retry: { ...(options.retry as object | undefined), maxAttempts: Math.max(1, maxAttempts) } };
}

/** The options with which `schedule` would create the timer again, without its payload. */
export function optionsOfTimer(info: ServedTimer): ReturnType<typeof scheduleOptionsOf> {
  // `at` is the instant of the only occurrence, which is either the next or the last one.
  const anchorMs = info.nextRunAtMs ?? info.lastScheduledAtMs ?? info.createdAtMs;
  return scheduleOptionsOf(info.definition, anchorMs);
}

/** The answer for a timer. */
export function viewTimer(info: ServedTimer): TimerAnswer {
  const { state } = info;
  const { name, tenant } = splitScopedId(info.id);
  return {
    id: name,
    tenantId: tenant,
    state: oldState(state),
    phase: state,
    target: viewTarget(info),
    options: { ...optionsOfTimer(info) },
    createdAtMs: info.createdAtMs,
    nextRunAtMs: info.nextRunAtMs,
    nextRetryAtMs: info.nextRetryAtMs,
    lastStatus: latestEvent(info),
    lastScheduledAtMs: info.lastScheduledAtMs,
    lastFinishedAtMs: info.lastFinishedAtMs,
    lastDurationMs: info.lastDurationMs,
    lastOutcome: info.lastOutcome,
    lastError: info.lastError,
    running: info.runningCount,
    waiting: info.waitingCount,
    succeeded: info.succeededCount,
    dead: info.deadCount,
    missed: info.missedCount,
    skipped: info.skippedCount,
    retries_7d: info.retriesIn7Days,
    heldBackBy: info.heldBackBy,
    fencingToken: info.fencingToken,
    payloadOmitted: info.isPayloadOmitted,
  };
}

/** Kron 0.1 had no state for a timer that waits for a worker or is completed. */
function oldState(state: TimerState): TimerAnswer["state"] {
  switch (state) {
    case "scheduled":
    case "waiting":
    case "completed":
      return "Scheduled";
    case "running":
      return "Running";
    case "retrying":
      return "Retrying";
    case "paused":
      return "Paused";
    case "orphaned":
      return "Orphaned";
    case "dead":
    case "missed":
      return "Dead";
    case "cancelled":
      return "Cancelled";
    default:
      return unreachable(state);
  }
}

/** The name of the latest event of the timer. */
function latestEvent({ state, runningCount, lastOutcome, definition }: ServedTimer): string {
  if (runningCount > 0) return definition.target.kind === "task" ? "RUN_CLAIMED" : "RUN_STARTED";
  if (state === "retrying") return "RUN_RETRYING";
  if (state === "cancelled") return "TIMER_CANCELLED";
  if (state === "paused") return "TIMER_PAUSED";
  return lastOutcome === undefined ? "TIMER_CREATED" : `RUN_${lastOutcome}`;
}

function viewTarget({ id, definition: { target }, payload = null }: ServedTimer): TimerAnswer["target"] {
  switch (target.kind) {
    case "task":
      return { kind: "worker_task", task: target.task, payload };
    case "http":
      return { kind: "http_target", url: target.url, payload };
    case "module":
      return { kind: "module", module: target.path, export: target.export, payload };
    case "command":
      return { kind: "command", command: target.command, payload };
    case "callback":
      return { kind: "embedded_fn", name: splitScopedId(id).name, payload };
    default:
      return unreachable(target);
  }
}

type TimerEvent = RouteOutput<"timer.events">[number];
type OwnEvent = Omit<TimerEvent, "timer" | "tenantId">;

/** The events of `finished` occurrences, given newest first, and of `live` runs; the oldest first. */
export function historyEvents(
  timer: ServedTimer,
  finished: readonly HistoryEntry[],
  live: readonly ServedRun[],
): readonly TimerEvent[] {
  const events: OwnEvent[] = [
    { type: "TIMER_CREATED", atMs: timer.createdAtMs },
    ...finished.toReversed().flatMap(ofOccurrence),
    ...live.flatMap(ofRun),
  ];
  const { name, tenant } = splitScopedId(timer.id);
  return events.map((event) => ({ ...event, atMs: Math.round(event.atMs), timer: name, tenantId: tenant }));
}

function ofOccurrence(item: HistoryEntry): OwnEvent[] {
  const { outcome, runId, finishedAtMs } = item;
  if (runId === undefined) return [{ type: `RUN_${outcome}`, atMs: item.lastScheduledAtMs }];
  const failures = item.failures.flatMap((failure) => ofFailure(runId, failure));
  const owner = { workerId: item.workerId, fencingToken: item.fencingToken };
  if (outcome !== "SUCCEEDED") return [...failures, { type: `RUN_${outcome}`, runId, atMs: finishedAtMs }];
  const beganAtMs = finishedAtMs - (item.durationMs ?? 0);
  const attempt = { runId, attempt: item.attempts, ...owner };
  return [
    ...failures,
    { type: beginning(item.workerId), atMs: beganAtMs, ...attempt },
    { type: "RUN_SUCCEEDED", atMs: finishedAtMs, ...attempt },
  ];
}

function ofFailure(runId: string, failure: AttemptView): OwnEvent[] {
  const { attempt, workerId, fencingToken, endedAtMs, durationMs, error, outcome } = failure;
  const own = { runId, attempt, workerId, fencingToken };
  // The name of this event in Kron 0.1.
  const end = outcome === "LOST" && workerId !== undefined ? "LEASE_EXPIRED" : outcome;
  return [
    { type: beginning(workerId), atMs: endedAtMs - durationMs, ...own },
    { type: `RUN_${end}`, atMs: endedAtMs, ...own, error: error.message },
  ];
}

function ofRun({ runId, attempt, state, startedAtMs, workerId, fencingToken, failures }: ServedRun): OwnEvent[] {
  const events = failures.flatMap((failure) => ofFailure(runId, failure));
  if (state !== "running" || startedAtMs === undefined) return events;
  const own = { runId, attempt, workerId, fencingToken };
  return [...events, { type: beginning(workerId), atMs: startedAtMs, ...own }];
}

function beginning(workerId: string | undefined): string {
  return workerId === undefined ? "RUN_STARTED" : "RUN_CLAIMED";
}
