/** Removing jobs, for the dashboard and the terminal UI. Like `job-text.ts`, it's pure, and its text includes user data. */

import { formatCount, pluralize } from "../../text/format.ts";
import { sentence, sentences, shortId } from "../../text/prose.ts";
import type { InputOf } from "../operations.ts";
import type { BulkResult } from "../results/change-results.ts";
import type { RemovalPreview } from "../results/removal-preview.ts";
import { warnOfDependents } from "./job-text.ts";

/** The jobs to remove. */
export type RemovalFilter = InputOf<"job.removal">;

export const erasureText =
  "You can't undo this. Removed jobs are hidden at once, and erased from Kron's files within 24 hours. To erase them sooner, run kron journal compact. Backups keep their copies.";

/** A search reads every run, but a change only reads what each job has now. */
export const searchCaveat =
  "This leaves out a job that only matches in its log or an earlier run. Remove those one at a time.";

export function removalTitle({ count, descendantCount, jobs }: RemovalPreview): string {
  if (count === 0) return "Nothing to remove";

  const only = count - descendantCount === 1 ? jobs.find(({ isDescendant }) => !isDescendant) : undefined;
  const subject = only === undefined ? pluralize(count - descendantCount, "job") : shortId(only.id);
  return `Remove ${subject}${descendantCount > 0 ? ` and ${pluralize(descendantCount, "descendant")}` : ""}?`;
}

/** Returns a sentence for each consequence that the list of jobs doesn't show. */
export function removalWarnings({ count, dependentCount, jobs }: RemovalPreview): string[] {
  const hasTimerJobs = jobs.some(({ timerId }) => timerId !== undefined);
  return [
    warnOfDependents({ dependentCount, changedCount: count }),
    hasTimerJobs ? "Timers aren't removed, so they keep their payloads and go on creating jobs." : "",
  ].filter(Boolean);
}

export function describeSkippedRemovals({ skippedCount }: RemovalPreview): string {
  return `Skips ${pluralize(skippedCount, "job")}. If one is running, cancel it, and remove it once it has stopped.`;
}

/**
 * Returns the filter that carries out a preview. If that has listed every job, it also names them, so it selects no others.
 * The text still has to match, in case one has been edited.
 */
export function confirmedFilter(filter: RemovalFilter, { count, jobs, asOfMs }: RemovalPreview): RemovalFilter {
  const ids = jobs.filter(({ isDescendant }) => !isDescendant).map(({ id }) => id);
  const { exceptIds, ...rest } = filter;
  return { ...(jobs.length < count ? filter : { ...rest, ids }), asOf: asOfMs };
}

/** Returns the `job.change` input for a `confirmedFilter`. */
export function removalChange(filter: RemovalFilter): InputOf<"job.change"> {
  return { ...filter, action: "remove", allTenants: true };
}

/**
 * Returns a refusal if a `confirmedFilter` would now remove more than was confirmed. `asOf` can't rule that out: an edit has no
 * time, and a descendant goes with its ancestor however new it is.
 */
export function describeGrowth(confirmed: RemovalPreview, { count }: RemovalPreview): string | undefined {
  return count > confirmed.count
    ? `Nothing was removed. There are now ${formatCount(count)} jobs to remove.`
    : undefined;
}

/** Reports the result of `removalChange`. */
export function describeRemoval(change: InputOf<"job.change">, preview: RemovalPreview, result: BulkResult): string {
  const { changedCount, items } = result;
  // With IDs, the result doesn't count descendants.
  const expectedCount = change.ids === undefined ? preview.count : preview.count - preview.descendantCount;
  if (changedCount >= expectedCount) return `Removed ${pluralize(Math.max(changedCount, preview.count), "job")}.`;

  const done = `Removed ${formatCount(changedCount)} of ${pluralize(expectedCount, "job")}.`;
  const reason = items.find(({ id, changed }) => !changed && !preview.skipped.some((job) => job.id === id))?.reason;
  return sentences(changedCount === 0 ? "Nothing was removed." : done, sentence(reason ?? "The rest have changed"));
}
