/** Counts a job's attempts in the same words for every interface. */

import { formatCount, pluralize } from "../../text/format.ts";
import type { JobRow } from "../results/job-views.ts";

/** Returns text like `2 of 3`. Each step gets a fresh set of attempts, so a job with steps has no total to count toward. */
export function formatAttempts({ attempt, maxAttempts, policyAttempts }: JobRow, hasSteps: boolean): string {
  if (!hasSteps) return `${formatCount(attempt)} of ${formatCount(maxAttempts)}`;

  const limit = policyAttempts === undefined ? "" : ` (up to ${formatCount(policyAttempts)} for each step)`;
  return formatCount(attempt) + limit;
}

/** Accounts for the gaps in the lists of some runs' attempts, each oldest first. It's empty if there are none. */
export function describeOmittedAttempts(...runs: readonly (readonly { readonly attempt: number }[])[]): string {
  const count = runs.reduce((sum, listed) => sum + Math.max(0, (listed.at(-1)?.attempt ?? 0) - listed.length), 0);
  return count === 0 ? "" : `${pluralize(count, "other attempt wasn't", "other attempts weren't")} kept.`;
}
