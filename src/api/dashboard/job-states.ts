/**
 * Implements `job.states`. A run's outcome isn't its job's state, since the job may have been retried or dismissed
 * since.
 */

import type { InputOf } from "../../contract/operations.ts";
import type { JobSummary } from "../../contract/results/dashboard-views.ts";
import type { JobState } from "../../contract/results/job-views.ts";
import { hasJobPage } from "../../contract/text/job-text.ts";
import { decodeTenant, lookupId } from "../../core/model/ids.ts";
import { isFinishedState } from "../../core/views/item-status.ts";
import type { QueryContext } from "../shared/query-context.ts";
import { getTimer } from "../timers/read-timers.ts";

/** Skips timers and unknown IDs. Without `tenant`, the IDs are qualified by their tenants. */
export async function getJobStates(
  context: QueryContext,
  { ids, tenant }: InputOf<"job.states">,
  signal: AbortSignal,
): Promise<JobSummary[]> {
  const jobs: JobSummary[] = [];
  for (const id of new Set(ids)) {
    signal.throwIfAborted();
    const scopedId = tenant === undefined ? id : lookupId(decodeTenant(tenant), id);
    if (scopedId === undefined) continue;

    const row = await getTimer(context, { id: scopedId, orNull: true, includeJobs: true, maxPayloadSize: 0 });
    if (row === null || !hasJobPage(row)) continue;

    const state = row.timer.state as JobState;
    jobs.push({ id, state, finishedAtMs: isFinishedState(state) ? (row.timer.lastFinishedAtMs ?? 0) : undefined });
  }
  return jobs;
}
