/** Checks a cluster's run history against what its clients and workers observed. */

import { equal, is, ok } from "uvu/assert";
import type { Client, HistoryEntry, RunContext } from "../../src/client.ts";

/** An execution, as the worker saw it. */
interface Execution {
  readonly runId: string;
  readonly attempt: number;
  readonly fencingToken: number;
}

/** Records each timer's executions in the order they started. */
export class Executions {
  readonly #byItem = new Map<string, Execution[]>();

  /** A task handler. It returns the fencing token, so a run's result identifies the attempt that produced it. */
  readonly handler = ({ timerId, runId, attempt, fencingToken }: RunContext): number => {
    const executions = this.#byItem.get(timerId) ?? [];
    executions.push({ runId, attempt, fencingToken });
    this.#byItem.set(timerId, executions);
    return fencingToken;
  };

  of(timerId: string): readonly Execution[] {
    return this.#byItem.get(timerId) ?? [];
  }
}

const maxHistory = 10_000;

/** Asserts that the timer's history covers every occurrence exactly once, and returns it oldest first. */
export async function checkOccurrences(client: Client, id: string, everyMs: number): Promise<readonly HistoryEntry[]> {
  const history = (await client.timers.history(id, { limit: maxHistory })).toSorted(
    (a, b) => a.scheduledAtMs - b.scheduledAtMs,
  );
  let dueMs = history[0]?.scheduledAtMs ?? Number.NaN;
  for (const { scheduledAtMs, lastScheduledAtMs, count, outcome } of history) {
    is(scheduledAtMs, dueMs, `${id}: each due time has exactly one outcome: ${outcome}`);
    is(lastScheduledAtMs, dueMs + (count - 1) * everyMs, `${id}: the count matches the time span`);
    dueMs = lastScheduledAtMs + everyMs;
  }
  return history;
}

/** Like `checkOccurrences`, but also checks each run against the workers' executions. */
export async function checkRecurringTimer(
  client: Client,
  id: string,
  everyMs: number,
  executions: Executions,
): Promise<readonly HistoryEntry[]> {
  const history = await checkOccurrences(client, id, everyMs);
  checkRuns(id, history, executions);
  return history;
}

/** Asserts that the job succeeded and has exactly one outcome. */
export async function checkJob(client: Client, id: string, executions: Executions): Promise<void> {
  const history = await client.timers.history(id);
  equal(
    history.map(({ outcome }) => outcome),
    ["SUCCEEDED"],
    `acknowledged job ${id} succeeded exactly once`,
  );
  checkRuns(id, history, executions);
}

/**
 * Asserts that the history matches the workers' executions, and that fencing tokens increase across attempts and runs.
 */
function checkRuns(id: string, history: readonly HistoryEntry[], executions: Executions): void {
  const all = executions.of(id);
  is(new Set(all.map(({ fencingToken }) => fencingToken)).size, all.length, `${id}: no token was issued twice`);
  for (const { runId, outcome, result, fencingToken } of history) {
    if (runId === undefined) continue;
    const attempts = all.filter((execution) => execution.runId === runId);
    // See `cancelHeldOccurrences`.
    if (outcome === "CANCELLED" && attempts.length === 0) continue;

    is(outcome, "SUCCEEDED", `${id} ${runId}: the handler never fails`);
    const last = attempts.reduce((a, b) => (b.attempt > a.attempt ? b : a));
    equal(
      [result, fencingToken],
      [last.fencingToken, last.fencingToken],
      `${id} ${runId}: the result is from the last attempt`,
    );
    for (const execution of attempts) {
      ok(
        execution.attempt === last.attempt || execution.fencingToken < last.fencingToken,
        `${id} ${runId}: tokens increase`,
      );
    }
  }
  const started = history.filter(({ runId }) => runId !== undefined);
  for (const [index, { startedAtMs = 0, fencingToken = 0 }] of started.entries()) {
    const previous = started[index - 1];
    if (previous === undefined || (previous.startedAtMs ?? 0) >= startedAtMs) continue;
    ok((previous.fencingToken ?? 0) < fencingToken, `${id}: tokens increase across runs and leaders`);
  }
}
