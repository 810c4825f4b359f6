/** Counts a job's attempts in the same words for every interface. */

import type { HistoryEntry } from "../../core/views/views.ts";
import { formatCount, pluralize } from "../../text/format.ts";
import type { JobDetails, JobRow } from "../results/job-views.ts";
import { currentRunOf } from "./step-text.ts";

/** Returns text like `2 of 3`. Each step gets a fresh set of attempts, so a job with steps has no total to count toward. */
export function formatAttempts({ attempt, maxAttempts, policyAttempts }: JobRow, hasSteps: boolean): string {
  if (!hasSteps) return `${formatCount(attempt)} of ${formatCount(maxAttempts)}`;

  const limit = policyAttempts === undefined ? "" : ` (up to ${formatCount(policyAttempts)} for each step)`;
  return formatCount(attempt) + limit;
}

/** Like `formatAttempts`, for a column. */
export function formatAttemptsBriefly(job: JobRow): string {
  return job.hasSteps ? formatCount(job.attempt) : formatAttempts(job, false);
}

/** Returns the runs that died in a row before a job's current or latest one, newest first. */
export function deadRunsOf(details: JobDetails): readonly HistoryEntry[] {
  const earlier = details.history.filter((entry) => entry !== currentRunOf(details));
  const end = earlier.findIndex(({ outcome }) => outcome !== "DEAD");
  return end === -1 ? earlier : earlier.slice(0, end);
}

/** Accounts for the gaps in the lists of some runs' attempts, each oldest first. It's empty if there are none. */
export function describeOmittedAttempts(...runs: readonly (readonly { readonly attempt: number }[])[]): string {
  const count = runs.reduce((sum, listed) => sum + Math.max(0, (listed.at(-1)?.attempt ?? 0) - listed.length), 0);
  return count === 0 ? "" : `${pluralize(count, "other attempt wasn't", "other attempts weren't")} kept.`;
}
