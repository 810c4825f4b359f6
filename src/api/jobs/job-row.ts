/** Builds the rows that `job.list` and `job.get` return. */

import { type FinishedRun, newestRun } from "../../core/model/history.ts";
import { splitScopedId } from "../../core/model/ids.ts";
import type { LoggedError } from "../../core/model/record.ts";
import { isNonRetriable } from "../../core/model/retry.ts";
import { attemptLimitOf } from "../../core/model/run.ts";
import { parseProcess } from "../../core/model/run-details.ts";
import type { ErrorInfo } from "../../core/views/views.ts";
import type { Engine } from "../../engine/engine.ts";
import { errorInfo } from "../../engine/events/events.ts";
import { viewRun } from "../../engine/views.ts";
import { processName } from "../../system/process/process-name.ts";
import type { JobRow, JobState } from "../contract/job-views.ts";
import type { QueryContext } from "../handlers/reads.ts";
import { currentRunOf, isFinishedState, type JobStatus, lastErrorOf } from "./job-filter.ts";

/** Returns the row for a job in memory. Reads the state synchronously, then looks up a finished job's last run in the history. */
export async function viewJob(
  { engine, history }: QueryContext,
  timerIndex: number,
  [state, atMs]: JobStatus,
): Promise<JobRow> {
  const { data, scheduler } = engine;
  const { timers } = data;
  const timerId = timers.idOf(timerIndex) as string;
  const { retry } = engine.taskDefaults.of(timerIndex).definition;
  const run = currentRunOf(data, timerIndex);
  const view = run && viewRun(engine, run);
  const job: JobRow = {
    ...identityOf(engine, timerId, scheduler.tasks.taskOf(timerIndex)),
    state,
    isRecurring: !data.isJob(timerIndex),
    group: timers.groups.get(timerIndex),
    priority: scheduler.tasks.priorityOf(timerIndex),
    createdAtMs: timers.createdAtMs.get(timerIndex),
    atMs,
    // A prefetched job's attempt is in the log, but hasn't started.
    attempt: (run?.attempt ?? 0) - Number(state === "waiting" && run?.state === "running"),
    maxAttempts: run === undefined ? retry.maxAttempts : attemptLimitOf(run, retry),
    isSnoozed: run?.isSnoozed ?? false,
    error: summarizeError(state, lastErrorOf(data, timerIndex)),
    delayedBy: state === "waiting" ? scheduler.delayedBy(timerIndex) : undefined,
    process: view?.workerId ?? view?.process?.name,
    progress: state === "running" ? view?.progress : undefined,
  };
  if (!isFinishedState(state)) return job;
  const seq = timers.lastRow.get(timerIndex);
  const row = await newestRun(history, { timerId, above: seq - 1, below: seq + 1 });
  return row === undefined ? job : { ...job, ...lastRunOf(row) };
}

/** Returns the row for an evicted job, given its last history row. */
export function viewEvictedJob(engine: Engine, row: FinishedRun, state: JobState): JobRow {
  return {
    ...identityOf(engine, row.timerId, row.task),
    state,
    isRecurring: false,
    group: row.group,
    priority: row.definition?.priority ?? 0,
    createdAtMs: row.createdAtMs,
    maxAttempts: row.definition?.retry.maxAttempts ?? row.attempts,
    isSnoozed: false,
    error: summarizeError(state, row.detail?.failures?.at(-1)?.error),
    ...lastRunOf(row),
  };
}

function identityOf({ queues }: Engine, timerId: string, task: string | undefined) {
  const { name: id, tenant } = splitScopedId(timerId);
  return { id, tenant, task, queue: task === undefined ? undefined : queues.of(task, tenant).name };
}

function lastRunOf({ finishedAtMs, attempts, process, detail, startedAtMs, durationUs }: FinishedRun) {
  return {
    atMs: finishedAtMs,
    attempt: attempts,
    process: detail?.worker === undefined ? parseProcess(process)?.name : splitScopedId(detail.worker).name,
    durationMs: startedAtMs === 0 ? undefined : durationUs / 1_000,
  };
}

function summarizeError(state: JobState, error: LoggedError | undefined): ErrorInfo | undefined {
  if (error === undefined || state === "completed") return undefined;
  const { name, message, code } = errorInfo(error);
  return {
    name,
    message,
    ...(code !== undefined && { code }),
    ...(isNonRetriable(error) && { details: { noRetry: true } }),
  };
}

/** Names live processes by their worker numbers, in the same order. Processes that share a name also get their PID. */
export function nameProcesses({ data }: Engine, workers: readonly number[]): string[] {
  const processes = workers.map((worker): { readonly name: string; readonly pid?: number } => {
    const id = data.workers.displayIdOf(worker);
    if (id !== undefined) return splitScopedId(id);
    return worker === 0
      ? processName()
      : (parseProcess(data.workers.get(worker)?.process ?? "") ?? { name: "application" });
  });
  const counts = new Map<string, number>();
  for (const { name } of processes) counts.set(name, (counts.get(name) ?? 0) + 1);
  return processes.map(({ name, pid }) => (pid === undefined || counts.get(name) === 1 ? name : `${name} (${pid})`));
}
