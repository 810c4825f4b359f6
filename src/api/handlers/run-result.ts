/** Waits for a run's result. Any process can request it, even long after the run has finished. */

import { type FinishedRun, newestRun } from "../../core/model/history.ts";
import { splitScopedId } from "../../core/model/ids.ts";
import { Status } from "../../core/model/outcome.ts";
import { parseRunId } from "../../core/model/run.ts";
import { isOneShot } from "../../core/plan/recurrence.ts";
import type { State } from "../../core/state/state.ts";
import type { HistoryEntry } from "../../core/views/views.ts";
import { findTimer, isForgotten } from "../../engine/commands/find-timer.ts";
import type { EventHub } from "../../engine/events/event-hub.ts";
import type { RunEvent } from "../../engine/events/events.ts";
import { lastRowOf } from "../../engine/maintenance/evicted-timers.ts";
import { viewRow } from "../../engine/views.ts";
import { KronError } from "../../primitives/errors.ts";
import type { Asked } from "./reads.ts";

/** Identifies a run. Defaults to the timer's due or running run, or else its most recently finished one. */
export interface AwaitedRun {
  /** A timer ID or a run ID. If it's scoped to a tenant, the run must belong to that tenant. */
  readonly id: string;
  readonly runId?: string | undefined;
}

type AwaitedRuntime = Omit<Asked, "commands">;

/** Pending waits, keyed by timer ID. They share one event subscription. */
class Waiting {
  readonly #events: EventHub;
  readonly #byTimer = new Map<string, Set<() => void>>();
  #unsubscribe: (() => void) | undefined;

  constructor(events: EventHub) {
    this.#events = events;
  }

  /** Calls `wake` on each of the timer's events, until the returned function is called. */
  add(timerId: string, wake: () => void): () => void {
    const own = this.#byTimer.get(timerId) ?? new Set();
    this.#byTimer.set(timerId, own.add(wake));
    this.#unsubscribe ??= this.#events.subscribe(new Set(["run", "missed", "timer"]), (_name, event) => {
      for (const one of [...(this.#byTimer.get((event as RunEvent).timerId) ?? [])]) one();
    });
    return () => {
      if (own.delete(wake) && own.size === 0) this.#byTimer.delete(timerId);
      if (this.#byTimer.size > 0) return;
      this.#unsubscribe?.();
      this.#unsubscribe = undefined;
    };
  }
}

const waiting = new WeakMap<EventHub, Waiting>();

/**
 * Resolves to a run's history entry once it has finished. Rejects with `KRON_TIMER_NOT_FOUND` or `KRON_RUN_NOT_FOUND`, or if `signal` is
 * aborted.
 */
export async function runEnd(runtime: AwaitedRuntime, awaited: AwaitedRun, signal: AbortSignal): Promise<HistoryEntry> {
  const { engine, history, events } = runtime;
  const { data } = engine;
  const { timers } = data;
  const last = timers.slotOf(awaited.id) === undefined ? await endOfForgotten(runtime, awaited) : undefined;
  if (last !== undefined) return endOf(last);
  const found = find(data, awaited);
  if (found.slot === undefined) return await endOfRun(runtime, awaited.id, found.run);
  const { slot, run } = found;
  const timerId = timers.idOf(slot) ?? "";
  const reference = timers.reference(slot);
  while (timers.resolve(reference) === slot && isPending(data, slot, run)) await change(events, timerId, signal);
  const isKnown = timers.resolve(reference) === slot;
  const lastN = isKnown ? timers.lastRow.get(slot) : history.count;
  if (isKnown && lastN === 0 && run === undefined) {
    const isCancelled = timers.status.get(slot) === Status.CANCELLED && isOneShot(data.definitionOf(slot));
    if (isCancelled) return cancelledBefore(timerId, timers.anchorMs.get(slot), data.atMs);
  }
  const above = isKnown && run === undefined ? Math.max(0, lastN - 1) : 0;
  const row = await newestRun(history, { timerId, run, below: lastN + 1, above });
  if (row !== undefined) return endOf(row);
  throw new KronError("KRON_RUN_NOT_FOUND", `The history of timer "${timerId}" has no ${awaited.runId ?? "run"}`, {
    hint: "It may have been pruned from the history",
  });
}

/** Finds the history row for an evicted timer. Returns undefined if the ID might be a run ID instead. */
function endOfForgotten(
  { engine: { data }, history }: AwaitedRuntime,
  { id, runId }: AwaitedRun,
): Promise<FinishedRun | undefined> | undefined {
  if (runId !== undefined) return newestRun(history, { timerId: id, run: parseRunId(runId) ?? -1 });
  return isForgotten(data, id) ? lastRowOf(data, history, id) : undefined;
}

/** Resolves the ID to a timer and a run. For the ID of a finished run, there is no timer index. */
function find(
  data: State,
  { id, runId }: AwaitedRun,
): { readonly slot: number; readonly run: number | undefined } | { readonly slot: undefined; readonly run: number } {
  const { timers, runs } = data;
  const { name, tenant } = splitScopedId(id);
  const run = parseRunId(name);
  if (runId !== undefined || run === undefined || timers.slotOf(id) !== undefined) {
    return { slot: findTimer(data, id), run: runId === undefined ? undefined : (parseRunId(runId) ?? -1) };
  }
  const live = runs.get(run);
  const isTheirs = live !== undefined && (tenant === null || timers.tenantOf(live.slot) === tenant);
  return isTheirs ? { slot: live.slot, run } : { slot: undefined, run };
}

/** Looks up a finished run by its run ID. */
async function endOfRun({ history }: AwaitedRuntime, id: string, run: number): Promise<HistoryEntry> {
  const { name, tenant } = splitScopedId(id);
  const row = await newestRun(history, { run, tenant: tenant ?? undefined });
  if (row !== undefined && run !== 0) return endOf(row);
  throw new KronError("KRON_RUN_NOT_FOUND", `Run "${name}" not found`, {
    hint: "It may have been pruned from the history",
  });
}

function endOf(row: FinishedRun): HistoryEntry {
  const end = viewRow(row.timerId, row);
  // The history says that the occurrence was missed, but the caller asked about the job.
  return end.outcome === "MISSED" && end.reason === "cancelled" ? { ...end, outcome: "CANCELLED" } : end;
}

/** Synthesizes an entry for a job that was cancelled before it was due, which has none in the history. */
function cancelledBefore(timerId: string, scheduledAtMs: number, finishedAtMs: number): HistoryEntry {
  return {
    timerId: splitScopedId(timerId).name,
    outcome: "CANCELLED",
    reason: "timer-cancelled",
    runId: undefined,
    isManual: false,
    scheduledAtMs,
    lastScheduledAtMs: scheduledAtMs,
    dueAtMs: scheduledAtMs,
    finishedAtMs,
    count: 1,
    startedAtMs: undefined,
    durationMs: undefined,
    attempts: 0,
    missedCount: 0,
    failures: [],
  };
}

function isPending(state: State, slot: number, run: number | undefined): boolean {
  const { runs, timers } = state;
  if (run !== undefined) return runs.get(run)?.slot === slot;
  return timers.liveRuns.get(slot) > 0 || (timers.nextAtMs.get(slot) !== 0 && isOneShot(state.definitionOf(slot)));
}

/** Resolves on the timer's next event. Rejects if `signal` is aborted. */
function change(events: EventHub, timerId: string, signal: AbortSignal): Promise<void> {
  const waiters = waiting.get(events) ?? new Waiting(events);
  waiting.set(events, waiters);
  return new Promise((resolve, reject) => {
    signal.throwIfAborted();
    const settle = (): void => {
      leave();
      signal.removeEventListener("abort", settle);
      if (signal.aborted) reject(signal.reason);
      else resolve();
    };
    const leave = waiters.add(timerId, settle);
    signal.addEventListener("abort", settle);
  });
}
