/** The part of the terminal dashboard's data source that lists, describes, and changes jobs. */

import type { OperationClient } from "../../src/admin/offline-client.ts";
import { type FactSource, listJobFacts } from "../../src/contract/text/job-facts.ts";
import {
  confirmJobAction,
  describeJobResult,
  jobActions,
  minCountForTypedConfirmation,
  warnOfDependents,
} from "../../src/contract/text/job-text.ts";
import { describeSkippedRetries } from "../../src/contract/text/step-text.ts";
import { isKronError } from "../../src/primitives/errors.ts";
import { userName } from "../../src/system/process/process-name.ts";
import { sentence, sentences } from "../../src/text/prose.ts";
import type { Action, Confirmation, JobsQuery, QueryResult } from "../../src/tui/source.ts";
import { formatJobFacts } from "../format/job-facts.ts";
import { printable } from "../format/printable.ts";
import type { LabeledValue } from "../format/table.ts";
import { type DisplayZone, formatLocalTime } from "../format/times.ts";

const jobsPerPage = 100;
const maxValueLength = 2_000;
/** A bulk change may have to get through a million jobs. */
export const bulkDeadlineMs = 3_600_000;

/**
 * Fetches a page of a queue's jobs. An invalid filter is part of the result, so that it's shown in place of the list.
 */
export async function fetchJobs(
  client: OperationClient,
  { query, ...filter }: JobsQuery,
  zone: DisplayZone,
  signal: AbortSignal,
): Promise<Omit<QueryResult<"jobs">, "scanMs">> {
  try {
    const input = { ...filter, query: query || undefined, timezone: zone.name, limit: jobsPerPage };
    return { page: await client.call("job.table", input, { signal }) };
  } catch (error) {
    if (!isKronError(error, "KRON_OPTION_INVALID") && !isKronError(error, "KRON_DURATION_INVALID")) throw error;
    return { error: printable(error.message) };
  }
}

/** Returns the labeled lines in a job's Details section, which leaves out what the rest of its screen says. */
export function jobDetailRows(source: FactSource, zone: DisplayZone): LabeledValue[] {
  const facts = listJobFacts(source, ["id", "state", "delays", "waitingFor", "hold", "failures"]);
  return formatJobFacts(facts, { formatTime: (atMs) => formatLocalTime(atMs, zone), maxLength: maxValueLength });
}

/** Changes one job, unless it has changed since the user saw it. */
export async function changeJob(
  client: OperationClient,
  { action, state, id, version, asOf }: Extract<Action, { readonly kind: "job.change" }>,
): Promise<string> {
  const input = {
    ...jobActions[action].change,
    ids: [id],
    state: [state],
    version,
    asOf,
    allTenants: true,
    by: userName(),
  };
  return describeJobResult(action, state, id, await client.call("job.change", input));
}

/** Returns the confirmation, pinned to the job's version, and with a warning if other jobs would die of it. */
export async function previewChange(
  client: OperationClient,
  { id, confirmation }: Extract<Action, { readonly kind: "job.preview" }>,
): Promise<Confirmation> {
  const { version } = await client.call("job.explain", { id });
  const action = { version, ...confirmation.action };
  if (action.kind !== "job.change" || action.action !== "cancel") return { ...confirmation, action };

  const input = { ...jobActions.cancel.change, ids: [id], allTenants: true, dryRun: true };
  const warning = warnOfDependents(await client.call("job.change", input));
  return { ...confirmation, action, details: [...(confirmation.details ?? []), warning].filter(Boolean) };
}

/**
 * Returns a confirmation with the exact count. Once that's confirmed, changes the jobs that were counted and are still
 * in that state.
 */
export async function changeJobs(
  client: OperationClient,
  change: Extract<Action, { readonly kind: "jobs.change" }>,
  zone: DisplayZone,
): Promise<string | Confirmation> {
  const { action, state, jobs, confirmedCount } = change;
  const { queue, query, tenant, held, asOfMs: asOf } = jobs;
  const selection = {
    queue,
    tenant,
    ...(held !== undefined && { held }),
    asOf,
    query: query || undefined,
    timezone: zone.name,
    state: [state],
    allTenants: true,
  };

  const input = { ...jobActions[action].change, ...selection, dryRun: confirmedCount === undefined, by: userName() };
  const result = await client.call("job.change", input, { deadlineMs: bulkDeadlineMs });
  if (confirmedCount !== undefined) return describeJobResult(action, state, confirmedCount, result);

  const { changedCount, skippedCount, items } = result;
  const needsChoices = items.some(({ details }) => details !== undefined);
  const skipped = needsChoices
    ? [describeSkippedRetries(skippedCount, items, changedCount === 0 ? "Skipped" : "Skips")]
    : [];
  if (changedCount === 0) return skipped[0] ?? sentences(`No ${state} jobs to change.`, sentence(items[0]?.reason));

  const { title, description } = confirmJobAction(action, state, changedCount);
  const where = queue ?? "all queues";
  const scope = `All ${state} jobs in ${where}${tenant ? ` for tenant ${tenant}` : ""}${query && ` that match ${query}`}${held === false ? ", except the held ones" : ""}.`;
  return {
    prompt: title,
    details: [scope, description, ...skipped, warnOfDependents(result)].filter(Boolean),
    ...(action === "cancel" && changedCount >= minCountForTypedConfirmation && { textToType: where }),
    action: { ...change, confirmedCount: changedCount },
  };
}
