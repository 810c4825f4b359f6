/** Waits for a run's result. Any process can request it, even long after the run has finished. */

import { splitScopedId } from "../../core/model/ids.ts";
import { type FinishedRun, type HistoryFilter, newestRun } from "../../core/model/runs/history.ts";
import { outcomeOf, Status } from "../../core/model/runs/outcome.ts";
import { parseRunId } from "../../core/model/runs/run.ts";
import { isOneShot } from "../../core/plan/recurrence.ts";
import type { State } from "../../core/state/state.ts";
import type { HistoryEntry } from "../../core/views/views.ts";
import { findTimer, isEvicted } from "../../engine/commands/find-timer.ts";
import type { EventHub } from "../../engine/events/event-hub.ts";
import type { RunEvent } from "../../engine/events/events.ts";
import { lastRowOf } from "../../engine/retention/evicted-timers.ts";
import { viewRow } from "../../engine/views.ts";
import { KronError } from "../../primitives/errors.ts";
import type { QueryContext } from "./query-context.ts";
import { RemovedJobs } from "./removed-jobs.ts";

/**
 * Identifies a run. Defaults to the timer's due or running run, a pending job's next run, or else the most recently
 * finished one.
 */
export interface AwaitedRun {
  /** A timer ID or a run ID. If it's scoped to a tenant, the run must belong to that tenant. */
  readonly id: string;
  readonly runId?: string | undefined;
}

type WaitContext = Omit<QueryContext, "commands">;

/** Pending waits, keyed by timer ID. They share one event subscription. */
class TimerWaiters {
  readonly #events: EventHub;
  readonly #byTimer = new Map<string, Set<() => void>>();
  #unsubscribe: (() => void) | undefined;

  constructor(events: EventHub) {
    this.#events = events;
  }

  /** Calls `wake` on each of the timer's events, until the returned function is called. */
  add(timerId: string, wake: () => void): () => void {
    const callbacks = this.#byTimer.get(timerId) ?? new Set();
    this.#byTimer.set(timerId, callbacks.add(wake));
    this.#unsubscribe ??= this.#events.subscribe(new Set(["run", "missed", "timer"]), (_name, event) => {
      for (const callback of [...(this.#byTimer.get((event as RunEvent).timerId) ?? [])]) callback();
    });

    return () => {
      if (callbacks.delete(wake) && callbacks.size === 0) this.#byTimer.delete(timerId);
      if (this.#byTimer.size > 0) return;
      this.#unsubscribe?.();
      this.#unsubscribe = undefined;
    };
  }
}

const waitersByHub = new WeakMap<EventHub, TimerWaiters>();

/**
 * Resolves to a run's history entry once it has finished. Rejects with `KRON_TIMER_NOT_FOUND` or `KRON_RUN_NOT_FOUND`,
 * or if `signal` is aborted.
 */
export async function waitForRunResult(
  runtime: WaitContext,
  awaited: AwaitedRun,
  signal: AbortSignal,
): Promise<HistoryEntry> {
  const { engine, history, events } = runtime;
  const { state } = engine;
  const { timers } = state;

  const evictedRow = timers.indexOf(awaited.id) === undefined ? await findEvictedResult(runtime, awaited) : undefined;
  if (evictedRow !== undefined) return toResultEntry(evictedRow);

  const resolved = resolveRun(state, awaited);
  if (resolved.timerIndex === undefined) return await findResultByRunId(runtime, awaited.id, resolved.run);

  const { timerIndex, run } = resolved;
  const timerId = timers.idOf(timerIndex) ?? "";
  // The timer may be evicted or removed while we wait, and its index reused. The reference detects that.
  const reference = timers.reference(timerIndex);
  const wasPending = isPending(state, timerIndex, run);
  const rowBefore = timers.lastRow.get(timerIndex);
  const hasRun = (): boolean => timers.lastRow.get(timerIndex) !== rowBefore && !wasLastSkipped(state, timerIndex);
  // A recurring timer with a backlog always has a due occurrence, so only wait for the first one that runs.
  const isWaiting = (): boolean => run === undefined && !hasRun() && isDue(state, timerIndex, engine.clock.nowMs());

  while (timers.resolve(reference) === timerIndex && (isPending(state, timerIndex, run) || isWaiting()))
    await nextTimerEvent(events, timerId, signal);

  // Without a specific run, the result is the timer's last row. If the timer is gone, search from the newest row.
  const timerExists = timers.resolve(reference) === timerIndex;
  const lastSeq = timerExists ? timers.lastRow.get(timerIndex) : history.count;
  const above = timerExists && run === undefined ? Math.max(0, lastSeq - 1) : 0;
  const filter = { timerId, run, below: lastSeq + 1, above };
  // Whoever was already waiting when a job was removed still learns how it ended.
  const row = await (run === undefined || wasPending ? newestRun(history, filter) : findVisibleRun(runtime, filter));
  if (row !== undefined) return toResultEntry(row);

  throw new KronError("KRON_RUN_NOT_FOUND", `The history of timer "${timerId}" has no ${awaited.runId ?? "run"}`, {
    hint: "It may have been pruned from the history",
  });
}

/** Finds the history row for an evicted timer. Returns undefined if the ID might be a run ID instead. */
function findEvictedResult(
  context: WaitContext,
  { id, runId }: AwaitedRun,
): Promise<FinishedRun | undefined> | undefined {
  if (runId !== undefined) return findVisibleRun(context, { timerId: id, run: parseRunId(runId) ?? -1 });
  const { state } = context.engine;
  return isEvicted(state, id) ? lastRowOf(state, context.history, id) : undefined;
}

/** Resolves the ID to a timer and a run. For the ID of a finished run, there is no timer index. */
function resolveRun(
  state: State,
  { id, runId }: AwaitedRun,
):
  | { readonly timerIndex: number; readonly run: number | undefined }
  | { readonly timerIndex: undefined; readonly run: number } {
  const { timers, runs } = state;
  const { name, tenant } = splitScopedId(id);
  const run = parseRunId(name);
  if (runId !== undefined || run === undefined || timers.indexOf(id) !== undefined) {
    return { timerIndex: findTimer(state, id), run: runId === undefined ? undefined : (parseRunId(runId) ?? -1) };
  }

  const live = runs.get(run);
  const isVisibleToTenant = live !== undefined && (tenant === null || timers.tenantOf(live.timerIndex) === tenant);
  return isVisibleToTenant ? { timerIndex: live.timerIndex, run } : { timerIndex: undefined, run };
}

/** Looks up a finished run by its run ID. */
async function findResultByRunId(context: WaitContext, id: string, run: number): Promise<HistoryEntry> {
  const { name, tenant } = splitScopedId(id);
  const row = await findVisibleRun(context, { run, tenant: tenant ?? undefined });
  if (row !== undefined && run !== 0) return toResultEntry(row);
  throw new KronError("KRON_RUN_NOT_FOUND", `Run "${name}" not found`, {
    hint: "It may have been pruned from the history",
  });
}

/** Like `newestRun`, but returns undefined if the run's job has been removed. */
async function findVisibleRun(context: WaitContext, filter: HistoryFilter): Promise<FinishedRun | undefined> {
  const row = await newestRun(context.history, filter);
  return row === undefined || (await new RemovedJobs(context).hasRow(row)) ? undefined : row;
}

function toResultEntry(row: FinishedRun): HistoryEntry {
  const entry = viewRow(row.timerId, row);
  // Cancelling a recurring timer records its due occurrences as missed. Report that to the caller as a cancellation.
  return entry.outcome === "MISSED" && entry.reason === "cancelled" ? { ...entry, outcome: "CANCELLED" } : entry;
}

function wasLastSkipped({ timers }: State, timerIndex: number): boolean {
  const outcome = outcomeOf(timers.lastOutcome.get(timerIndex));
  return outcome === "MISSED" || outcome === "SKIPPED_OVERLAP";
}

function isDue({ timers }: State, timerIndex: number, nowMs: number): boolean {
  const dueMs = timers.nextAtMs.get(timerIndex);
  return dueMs !== 0 && dueMs <= nowMs && timers.status.get(timerIndex) === Status.ACTIVE;
}

function isPending(state: State, timerIndex: number, run: number | undefined): boolean {
  const { runs, timers } = state;
  if (run !== undefined) return runs.get(run)?.timerIndex === timerIndex;
  return (
    timers.liveRuns.get(timerIndex) > 0 ||
    (timers.nextAtMs.get(timerIndex) !== 0 && isOneShot(state.definitionOf(timerIndex)))
  );
}

/** Resolves on the timer's next event. Rejects if `signal` is aborted. */
function nextTimerEvent(events: EventHub, timerId: string, signal: AbortSignal): Promise<void> {
  const waiters = waitersByHub.get(events) ?? new TimerWaiters(events);
  waitersByHub.set(events, waiters);

  return new Promise((resolve, reject) => {
    signal.throwIfAborted();
    const settle = (): void => {
      unsubscribe();
      signal.removeEventListener("abort", settle);
      if (signal.aborted) reject(signal.reason);
      else resolve();
    };
    const unsubscribe = waiters.add(timerId, settle);
    signal.addEventListener("abort", settle);
  });
}
