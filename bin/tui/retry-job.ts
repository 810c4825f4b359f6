/** The part of the terminal dashboard's data source that retries one job, from a step or with a new payload. */

import type { OperationClient } from "../../src/admin/offline-client.ts";
import type { BulkResult } from "../../src/contract/results/change-results.ts";
import {
  describeUnwantedChild,
  retriedCallOf,
  retryAnyway,
  warnOfFailedChildren,
  warnOfOldPayloads,
} from "../../src/contract/text/children-text.ts";
import { confirmJobAction, describeJobResult } from "../../src/contract/text/job-text.ts";
import { describeReplayedFailure, describeRestart, progressOf } from "../../src/contract/text/step-text.ts";
import type { RestartOptions } from "../../src/core/model/runs/restart.ts";
import { userName } from "../../src/system/process/process-name.ts";
import { sentences, shortId } from "../../src/text/prose.ts";
import type { Action, Choice, Confirmation, Question } from "../../src/tui/source.ts";
import { parsePayloadOption } from "../flags/payload-json.ts";
import { truncateText } from "../format/printable.ts";

type Retry = Extract<Action, { readonly kind: "job.retry" }>;

const maxPreviewLength = 120;

/** Asks how to retry a job. Once the user has chosen, retries it, unless it has changed since they were asked. */
export async function retryJob(client: OperationClient, retry: Retry): Promise<string | Confirmation | Question> {
  const { id, state, json, restart, version } = retry;
  const payload = parsePayloadOption(json, "the payload");
  if (restart === undefined) return askHowToRetry(client, retry);
  if (json === undefined) return describeJobResult("retry", state, id, await sendRetry(client, retry, restart));

  await client.call("job.update", { id, options: { payload }, ...restart, andRetry: true, version, by: userName() });
  return `Queued ${shortId(id)} with the new payload.`;
}

async function askHowToRetry(client: OperationClient, asked: Retry): Promise<string | Confirmation | Question> {
  const { id, state, json } = asked;
  const explained = await client.call("job.explain", { id });
  const { job, version } = explained;
  const retry = { ...asked, version: asked.version ?? version };
  const preview = await sendRetry(client, retry, { dryRun: true });
  const needed = preview.items[0]?.details;
  if (preview.changedCount === 0 && needed === undefined) return describeJobResult("retry", state, id, preview);

  const { title: prompt, description } = confirmJobAction("retry", state, id);
  const details = json === undefined ? [] : [`New payload: ${truncateText(json, maxPreviewLength)}`];
  const progress = progressOf(explained);
  const isUnwantedChild = needed?.needs === "keepProgress";
  if (progress === undefined && !isUnwantedChild)
    return { prompt, details: [...details, description], action: { ...retry, restart: {} } };

  const choice = (label: string, restart: RestartOptions): Choice => ({
    label,
    description: describeRestart(progress ?? {}, restart),
    action: { ...retry, restart },
  });
  const restarts = (progress?.restartPoints ?? []).map((from) => choice(`Retry from "${from}"`, { from }));
  // A timer's job can't get a new idempotency key.
  if (job.timerId === undefined) restarts.push(choice("Start over", { startOver: true }));

  // Only the user knows which steps were undone, or read the part of the payload that changed, so few questions have a default.
  const ask = (note: string, choices: readonly Choice[]): Question => ({
    prompt,
    details: [...details, note].filter(Boolean),
    choices,
    selected: note === "" && json === undefined ? 0 : -1,
  });
  if (isUnwantedChild && job.parentId !== undefined) {
    const anyway = { ...choice("", { keepProgress: true }), ...retryAnyway };
    return ask(describeUnwantedChild(job.parentId), progress ? [anyway, ...restarts] : [anyway]);
  }

  const warning = warnOfFailedChildren(progress?.failedCalls);
  if (needed !== undefined) return ask(describeReplayedFailure(needed.from), restarts);
  if (json === undefined) return ask(warning, [choice("Resume", {}), ...restarts]);

  const keep = choice("Keep its progress, which came from the old payload", { keepProgress: true });
  const call = retriedCallOf(progress);
  return ask(sentences(warning, call && warnOfOldPayloads(call.name)), [...restarts, keep]);
}

function sendRetry(
  client: OperationClient,
  { id, state, version, asOf }: Retry,
  options: RestartOptions & { readonly dryRun?: true },
): Promise<BulkResult> {
  const selection = { ids: [id], state: [state], version, asOf, allTenants: true };
  return client.call("job.change", { action: "retry", ...selection, ...options, by: userName() });
}
