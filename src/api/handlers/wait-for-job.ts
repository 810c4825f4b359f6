/** Implements `job.wait`. Any process can ask for a job's result, even long after it has finished. */

import { timerIdOfJob } from "../../core/model/ids.ts";
import { type FinishedRun, newestRun } from "../../core/model/runs/history.ts";
import type { State } from "../../core/state/state.ts";
import type { HistoryEntry } from "../../core/views/views.ts";
import { jobNotFoundError } from "../../engine/commands/find-timer.ts";
import type { EventHub } from "../../engine/events/event-hub.ts";
import type { RunEvent } from "../../engine/events/events.ts";
import { lastRowOf } from "../../engine/retention/evicted-timers.ts";
import { viewRow } from "../../engine/views.ts";
import type { InputOf } from "../contract/operations.ts";
import { findFinishedJob, findLiveJob } from "../jobs/timer-jobs.ts";
import type { QueryContext } from "./query-context.ts";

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

/** Resolves to the history entry of a job's last run. Rejects with `KRON_JOB_NOT_FOUND`, or if `signal` is aborted. */
export async function waitForJob(
  context: WaitContext,
  { id }: InputOf<"job.wait">,
  signal: AbortSignal,
): Promise<HistoryEntry> {
  const timerId = timerIdOfJob(id);
  const row = await (timerId === undefined
    ? waitForOneTimeJob(context, id, signal)
    : waitForTimerJob(context, id, timerId, signal));
  if (row === undefined) throw jobNotFoundError(context.engine.state, id);

  // An occurrence that's cancelled before it starts is recorded as missed.
  const entry = viewRow(row);
  return entry.outcome === "MISSED" && entry.reason === "cancelled" ? { ...entry, outcome: "CANCELLED" } : entry;
}

async function waitForOneTimeJob(
  { engine: { state, clock }, history, events }: WaitContext,
  id: string,
  signal: AbortSignal,
): Promise<FinishedRun | undefined> {
  const { timers } = state;
  const timerIndex = timers.indexOf(id);
  if (timerIndex === undefined) return lastRowOf(state, history, id);
  if (!state.isJob(timerIndex)) return undefined;

  // The job may be evicted or removed while we wait, and its index reused. The reference detects that.
  const reference = timers.reference(timerIndex);
  const exists = (): boolean => timers.resolve(reference) === timerIndex;

  // The first success answers the caller, even if there has been another request since. An earlier run's doesn't count.
  const earlierRun = state.earlierRunOf(timerIndex)?.id ?? 0;
  let seenRow = timers.lastRow.get(timerIndex);
  while (exists() && isUnfinished(state, timerIndex)) {
    if (isImmediateRerun(state, timerIndex, clock.nowMs())) clock.tick?.();

    const above = seenRow;
    seenRow = timers.lastRow.get(timerIndex);
    if (seenRow === above) await nextTimerEvent(events, id, signal);
    else {
      const success = await newestRun(history, { timerId: id, above, outcomes: ["SUCCEEDED"] });
      if (success !== undefined && success.run > earlierRun) return success;
    }
  }

  // Whoever was already waiting when a job was removed still learns how it ended.
  if (!exists()) return newestRun(history, { timerId: id });
  const seq = timers.lastRow.get(timerIndex);
  return newestRun(history, { timerId: id, above: Math.max(0, seq - 1), below: seq + 1 });
}

/** Whether the job would be due now, if its last run hadn't used this millisecond. See `unusedDueMs`. */
function isImmediateRerun({ timers }: State, timerIndex: number, nowMs: number): boolean {
  return timers.lastScheduledAtMs.get(timerIndex) === nowMs && timers.nextAtMs.get(timerIndex) === nowMs + 1;
}

/** A job that has become a recurring timer is unfinished while a run from before then is. */
function isUnfinished(state: State, timerIndex: number): boolean {
  if (state.isJob(timerIndex)) return !state.evictable.has(timerIndex);
  return state.runs.ofTimer(timerIndex).some(({ id }) => id < state.timers.rank.get(timerIndex));
}

async function waitForTimerJob(
  context: WaitContext,
  id: string,
  timerId: string,
  signal: AbortSignal,
): Promise<FinishedRun | undefined> {
  const { engine, events } = context;
  for (;;) {
    const live = findLiveJob(engine, id);
    if (live === undefined) {
      // A dead job may be retried while we read the history.
      const finished = await findFinishedJob(context, id);
      if (finished !== undefined || findLiveJob(engine, id) === undefined) return finished?.row;
    } else {
      do await nextTimerEvent(events, timerId, signal);
      while (live.run !== undefined && engine.state.runs.has(live.run.id));
    }
  }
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
