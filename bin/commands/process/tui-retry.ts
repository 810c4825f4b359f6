/** The part of the terminal dashboard's data source that retries one job, from a step or with a new payload. */

import type { OperationClient } from "../../../src/admin/offline-client.ts";
import type { BulkItem } from "../../../src/contract/results/change-results.ts";
import { describeUnwantedChild, retryAnyway } from "../../../src/contract/text/children-text.ts";
import { confirmJobAction, describeJobResult } from "../../../src/contract/text/job-text.ts";
import { describeReplayedFailure, describeRestart, hasProgress } from "../../../src/contract/text/step-text.ts";
import type { RestartOptions } from "../../../src/core/model/runs/restart.ts";
import { userName } from "../../../src/system/process/process-name.ts";
import type { Action, Choice, Confirmation, Question } from "../../../src/tui/source.ts";
import { truncateText } from "../../format/printable.ts";
import { parsePayloadOption } from "../timers/payload-json.ts";

type Retry = Extract<Action, { readonly kind: "job.retry" }>;

const maxPreviewLength = 120;

/** Asks how to retry a job. Once the user has chosen, retries it, unless it has left the state that they saw it in. */
export async function retryJob(client: OperationClient, retry: Retry): Promise<string | Confirmation | Question> {
  const { id, state, json, restart, isUnwantedChild } = retry;
  const payload = parsePayloadOption(json, "the payload");
  if (restart === undefined) return askHowToRetry(client, retry);

  if (json !== undefined) {
    // An update has no condition on the state, and someone else may have retried the job by now.
    if ((await client.call("job.get", { id }))?.state !== state) return describeJobResult("retry", state, id, 0);
    await client.call("job.update", { id, options: { payload }, ...restart });
  }

  // An update has already applied the restart.
  const afterUpdate = isUnwantedChild ? { keepProgress: true } : {};
  const item = await sendRetry(client, retry, json === undefined ? restart : afterUpdate);
  if (item?.code === undefined) return describeJobResult("retry", state, id, item?.changed ? 1 : 0);
  throw new Error(
    json === undefined ? item.reason : `The payload was saved, but the job wasn't retried. ${item.reason}`,
  );
}

async function askHowToRetry(client: OperationClient, retry: Retry): Promise<string | Confirmation | Question> {
  const { id, state, json } = retry;
  const job = await client.call("job.get", { id });
  if (job?.state !== state) return describeJobResult("retry", state, id, 0);

  const { title: prompt, description } = confirmJobAction("retry", state, id);
  const details = json === undefined ? [] : [`New payload: ${truncateText(json, maxPreviewLength)}`];
  const needed = (await sendRetry(client, retry, { dryRun: true }))?.details;
  const isUnwantedChild = needed?.needs === "keepProgress";
  if (!hasProgress(job) && !isUnwantedChild)
    return { prompt, details: [...details, description], action: { ...retry, restart: {} } };

  const choice = (label: string, restart: RestartOptions): Choice => ({
    label,
    description: describeRestart(job, restart),
    action: { ...retry, restart, isUnwantedChild },
  });
  const { restartPoints = [] } = job;
  const restarts = restartPoints.map((from) => choice(`Retry from "${from}"`, { from }));
  // A timer's job can't get a new idempotency key.
  if (job.timerId === undefined) restarts.push(choice("Start over", { startOver: true }));

  if (isUnwantedChild && job.parentId !== undefined) {
    const anyway = { ...choice("", { keepProgress: true }), ...retryAnyway };
    const choices = hasProgress(job) ? [anyway, ...restarts] : [anyway];
    return { prompt, details: [...details, describeUnwantedChild(job.parentId)], choices, selected: -1 };
  }
  if (needed !== undefined) {
    const selected = json === undefined ? restartPoints.indexOf(needed.from ?? "") : -1;
    return { prompt, details: [...details, describeReplayedFailure(needed.from)], choices: restarts, selected };
  }
  if (json === undefined) return { prompt, details, choices: [choice("Resume", {}), ...restarts], selected: 0 };

  // Only the user knows which steps read the part of the payload that changed.
  const choices = [...restarts, choice("Keep its progress, which came from the old payload", { keepProgress: true })];
  return { prompt, details, choices, selected: -1 };
}

async function sendRetry(
  client: OperationClient,
  { id, state }: Retry,
  options: RestartOptions & { readonly dryRun?: true },
): Promise<BulkItem | undefined> {
  const selection = { ids: [id], state: [state], allTenants: true };
  return (await client.call("job.change", { action: "retry", ...selection, ...options, by: userName() })).items[0];
}
