/** The part of the terminal dashboard's data source that lists, describes, and changes jobs. */

import type { OperationClient } from "../../../src/admin/offline-client.ts";
import type { JobDetails } from "../../../src/contract/results/job-views.ts";
import {
  confirmJobAction,
  describeJobResult,
  jobActions,
  minCountForTypedConfirmation,
} from "../../../src/contract/text/job-text.ts";
import { describeSkippedRetries, followUpNote } from "../../../src/contract/text/step-text.ts";
import { isKronError } from "../../../src/primitives/errors.ts";
import { userName } from "../../../src/system/process/process-name.ts";
import type { Action, Confirmation, JobsQuery, QueryResult } from "../../../src/tui/source.ts";
import { formatJson } from "../../format/output.ts";
import { printable, truncateText } from "../../format/printable.ts";
import { type DisplayZone, formatLocalTime } from "../../format/times.ts";

const jobsPerPage = 100;
const maxValueLength = 2_000;
/** A bulk change may have to get through a million jobs. */
const deadlineMs = 3_600_000;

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

/** Returns the labeled lines in a job's Details section. */
export function jobDetailRows(
  { job, payload, followUp, tags, run, conditions, idempotencyKey, history, snoozeCount }: JobDetails,
  zone: DisplayZone,
): (readonly [name: string, value: string])[] {
  const json = (value: unknown): string | false =>
    value !== undefined && value !== null && truncateText(formatJson(value), maxValueLength);
  const placement = [job.queue && `queue ${job.queue}`, job.group && `group ${job.group}`, `priority ${job.priority}`];
  // A pending job's history is from before it was retried or replaced.
  const current = run ?? (conditions.length === 0 ? history[0] : undefined);

  const facts = {
    parent: job.parentId,
    timer: job.timerId,
    task: job.task && `${job.task} (${placement.filter(Boolean).join(", ")})`,
    cost: job.cost?.toString(),
    payload: json(payload),
    "follow-up": followUp && `${json(followUp.payload) || "no payload"} (${followUpNote})`,
    result: job.state === "completed" && json(history[0]?.result),
    progress: json(job.progress),
    cursor: json(current?.cursor),
    attempts: `${job.attempt} of ${job.maxAttempts}${snoozeCount === 0 ? "" : `, snoozes: ${snoozeCount}`}`,
    enqueued: formatLocalTime(job.createdAtMs, zone),
    tags: tags.join(", "),
    key: idempotencyKey,
  };
  return Object.entries(facts).flatMap(([name, value]) => (value ? [[name, printable(value)] as const] : []));
}

/** Changes one job, unless it has left the state that the user saw it in. */
export async function changeJob(
  client: OperationClient,
  { action, state, id }: Extract<Action, { readonly kind: "job.change" }>,
): Promise<string> {
  const input = { ...jobActions[action].change, ids: [id], state: [state], allTenants: true, by: userName() };
  const { changedCount } = await client.call("job.change", input);
  return describeJobResult(action, state, id, changedCount);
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
  const { queue, query, tenant, asOfMs: asOf } = jobs;
  const selection = {
    queue,
    tenant,
    asOf,
    query: query || undefined,
    timezone: zone.name,
    state: [state],
    allTenants: true,
  };

  const input = { ...jobActions[action].change, ...selection, dryRun: confirmedCount === undefined, by: userName() };
  const { changedCount, skippedCount, items } = await client.call("job.change", input, { deadlineMs });
  if (confirmedCount !== undefined) return describeJobResult(action, state, confirmedCount, changedCount);

  const needsChoices = items.some(({ details }) => details !== undefined);
  const skipped = needsChoices
    ? [describeSkippedRetries(skippedCount, items, changedCount === 0 ? "Skipped" : "Skips")]
    : [];
  if (changedCount === 0) return skipped[0] ?? `No ${state} jobs to change.`;

  const { title, description } = confirmJobAction(action, state, changedCount);
  const where = queue ?? "all queues";
  const scope = `All ${state} jobs in ${where}${tenant ? ` for tenant ${tenant}` : ""}${query && ` that match ${query}`}.`;
  return {
    prompt: title,
    details: [scope, description, ...skipped],
    ...(action === "cancel" && changedCount >= minCountForTypedConfirmation && { textToType: where }),
    action: { ...change, confirmedCount: changedCount },
  };
}
