/** Implements `job.removal`, by watching a dry run of the removal itself. */

import type { InputOf } from "../../contract/operations.ts";
import type { PreviewedJob, RemovalPreview } from "../../contract/results/removal-preview.ts";
import { excerptOf, patternOfTexts } from "../../contract/text/excerpt.ts";
import type { Outcome } from "../../core/apply/applied.ts";
import { decodeTenant, lookupId } from "../../core/model/ids.ts";
import { decodeValue, isLostValue } from "../../core/values/encoded-value.ts";
import { stringifyJson } from "../../core/values/json.ts";
import { redactValue } from "../../core/views/redact.ts";
import { loadChangeJobs } from "../bulk/bulk-handlers.ts";
import { findJob, type JobSnapshot } from "../jobs/job-row.ts";
import { parseSearchFilter } from "../search/search.ts";
import type { QueryContext } from "../shared/query-context.ts";

const maxListed = 200;
const excerptChars = 64;

/** Rejects as `job.change` would. */
export async function previewRemoval(
  context: QueryContext,
  input: InputOf<"job.removal">,
  signal: AbortSignal,
): Promise<RemovalPreview> {
  const { ids, query, timezone, tenant, asOf: asOfMs = context.engine.clock.nowMs() } = input;
  const removed = new Set<string>();
  const descendants = new Set<string>();
  const skipped = new Map<string, string>();

  const onOutcome = (name: string, outcome: Outcome | undefined): void => {
    if (outcome?.kind === "rejected" && skipped.size < maxListed) skipped.set(name, outcome.reason);
    if (outcome?.kind === "accepted" && removed.size < maxListed) removed.add(name);
  };
  const onDescendant = (name: string): void => {
    descendants.add(name);
    if (removed.size < maxListed) removed.add(name);
  };

  const { changeInBulk } = await loadChangeJobs();
  const { changedCount, skippedCount, dependentCount, items } = await changeInBulk(context, {
    scope: "jobs",
    input: { ...input, action: "remove", asOf: asOfMs, allTenants: true, dryRun: true },
    onOutcome,
    onDescendant,
  });
  // An ID that matches nothing has no outcome.
  for (const { id, reason } of items) if (reason !== undefined && skipped.size < maxListed) skipped.set(id, reason);

  const pattern = patternOfTexts(parseSearchFilter({ query, timezone }, asOfMs).text ?? []);
  const jobs: PreviewedJob[] = [];
  for (const name of [...removed].sort()) {
    signal.throwIfAborted();
    const id = tenant === undefined ? name : (lookupId(decodeTenant(tenant), name) ?? "");
    const job = await findJob(context, id, Number.POSITIVE_INFINITY);
    // Only the ID of a pruned job is left.
    const { state = "completed", task, timerId } = job?.row ?? {};
    const excerpt = job === undefined ? "" : excerptOf(searchedTextsOf(job), pattern, excerptChars);
    jobs.push({ id: name, state, task, timerId, isDescendant: descendants.has(name), excerpt });
  }

  // With IDs, the result is only about those.
  const unnamedCount = ids === undefined ? 0 : descendants.difference(new Set(ids)).size;
  return {
    asOfMs,
    count: changedCount + unnamedCount,
    descendantCount: descendants.size,
    dependentCount: dependentCount ?? 0,
    skippedCount,
    jobs,
    skipped: Array.from(skipped, ([id, reason]) => ({ id, reason })),
  };
}

function searchedTextsOf({ payload, tags, row }: JobSnapshot): string[] {
  const value = payload === undefined || isLostValue(payload) ? undefined : decodeValue(payload);
  const json = value === undefined || value === null ? "" : stringifyJson(redactValue(value), "plain");
  return [json, tags.join(", "), row.error?.message ?? ""];
}
