/** Builds the queries that the dashboard and the terminal UI link to. */

import type { HealthIssue } from "../../core/health/health.ts";

/** Selects the jobs that are held. */
export const heldTerm = "is:held";

/** Formats a search term, such as `error:"timed out"`, so that `parseSearchQuery` reads the same value back. */
export function searchTerm(name: string, value: string): string {
  return `${name}:${/[\s"]/.test(value) ? `"${value.replaceAll('"', '""')}"` : value}`;
}

/** Narrows a query to the jobs that are held. */
export function withHeldTerm(query = ""): string {
  return query.split(/\s+/).includes(heldTerm) ? query : `${query} ${heldTerm}`.trim();
}

export function isAboutHeldJobs(issue: HealthIssue): boolean {
  return "cause" in issue && issue.cause === "held";
}

/** Returns the query that selects an issue's jobs, among those of its queue and state. */
export function queryOfIssue(issue: HealthIssue): string {
  const { filter, timerId } = issue;
  const task = filter?.task && searchTerm("task", filter.task);
  const query = timerId === undefined ? (task ?? "") : searchTerm("id", timerId);
  return isAboutHeldJobs(issue) ? withHeldTerm(query) : query;
}
