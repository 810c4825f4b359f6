import type { InputOf } from "../../contract/operations.ts";
import { type JobHistoryEntry, toJobHistoryEntry } from "../../contract/results/job-views.ts";
import { timerIdOfJob } from "../../core/model/ids.ts";
import type { HistoryEntry } from "../../core/views/views.ts";
import { jobNotFoundError, requireJob, rethrowForJob } from "../../engine/commands/find-item.ts";
import { viewRow } from "../../engine/views.ts";
import { lazily } from "../../system/process/package-files.ts";
import type { Chunk, OnGaps } from "../shared/handler-table.ts";
import type { QueryContext } from "../shared/query-context.ts";
import { listHistory, parseHistoryRange } from "../timers/timer-history.ts";

/** Lists a job's finished runs, newest first. Throws `KRON_JOB_NOT_FOUND` or `KRON_OPTION_INVALID`. */
export async function* listJobHistory(
  context: QueryContext,
  input: InputOf<"job.history">,
  onGaps: OnGaps,
): AsyncIterable<Chunk<JobHistoryEntry>> {
  const chunks =
    timerIdOfJob(input.id) === undefined
      ? listHistory(context, input, onGaps, requireJob)
      : listTimerJobHistory(context, input);

  try {
    for await (const chunk of chunks) yield chunk.map(([entry, cursor]) => [toJobHistoryEntry(entry), cursor]);
  } catch (error) {
    rethrowForJob(error);
  }
}

async function* listTimerJobHistory(
  context: QueryContext,
  input: InputOf<"job.history">,
): AsyncIterable<Chunk<HistoryEntry>> {
  const { engine } = context;
  const { id, limit } = input;
  const { includes } = parseHistoryRange(engine, input);
  const { findLiveJob, readTimerJobRuns } = await loadTimerJobs();

  const isLive = findLiveJob(engine, id) !== undefined;
  const rows = await readTimerJobRuns(context, id);
  if (rows.length === 0 && !isLive) throw jobNotFoundError(engine.state, id);

  const wanted = rows.filter(includes).slice(0, limit);
  yield wanted.map((row) => [viewRow(row), row.seq]);
}

const loadTimerJobs = lazily(() => import("../shared/timer-jobs.ts"));
