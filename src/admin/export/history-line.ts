/** An export's line for a history row: what `timers.history()` shows, and in `stored`, what an import needs besides. */

import { splitScopedId } from "../../core/model/ids.ts";
import { noPayload } from "../../core/model/payload.ts";
import type { FinishedRun } from "../../core/model/runs/history.ts";
import { statusAfter } from "../../core/model/runs/outcome.ts";
import { isJobRow, jobIdOfRow } from "../../core/model/runs/timer-job-id.ts";
import { scheduleOptionsOf } from "../../core/options/definition-options.ts";
import type { State } from "../../core/state/state.ts";
import { decodeValue, isLostValue } from "../../core/values/encoded-value.ts";
import { toJsonValue } from "../../core/values/json.ts";
import { redactedOptions } from "../../core/views/redact.ts";
import { viewRow } from "../../engine/views.ts";
import { omitUndefined } from "../../primitives/omit-undefined.ts";
import { statusNameOf } from "./export-format.ts";

/**
 * Builds the line for a finished occurrence. `timer` is the result of `subjectOf`, for a job that has no line of its own.
 */
export function historyLine(state: State, row: FinishedRun, timer: object | undefined): object {
  const entry = { ...viewRow(row), timerId: row.timerId };
  const { result, cursor } = entry;
  return {
    kind: "history",
    ...entry,
    ...(result !== undefined && { result: toJsonValue(result, "tagged") }),
    ...(cursor !== undefined && { cursor: toJsonValue(cursor, "tagged") }),
    ...(isJobRow(row) && { jobStatus: statusNameOf(jobStatusOf(state, row)) ?? null }),
    ...(timer && { timer }),
    stored: toJsonValue(storedFieldsOf(row), "tagged"),
  };
}

function storedFieldsOf(row: FinishedRun): object {
  const { seq, task, tags, group, isOneShot, hasOwnPayload, outcome } = row;
  // The line has these already, or they only have meaning in this log.
  const { encodedResult, log, progress, worker, token, lastSave, failures, ...detail } = { ...row.detail };

  // A one-time job's payload is with its options.
  const timerPayload = isOneShot ? undefined : row.payload;
  const payload = hasOwnPayload ? (row.payload ?? noPayload) : timerPayload;

  return omitUndefined({
    row: seq,
    task,
    tags: tags.length > 0 ? tags : undefined,
    group,
    payload: isLostValue(payload) ? null : payload,
    hasOwnPayload: hasOwnPayload || undefined,
    // A retry can start from the step that failed, which the view of an error doesn't keep.
    detail: omitUndefined({ ...detail, failures: outcome === "SUCCEEDED" ? undefined : failures }),
  });
}

/**
 * Builds the line for a row that's otherwise left out, but that an exported parent or dependent will read. It has only
 * what that job's handler gets.
 */
export function inputLine(row: FinishedRun): object {
  const { timerId, outcome, scheduledAtMs, finishedAtMs, detail } = row;
  const { encodedResult, resultOmittedReason } = { ...detail };
  const failures = outcome === "DEAD" ? detail?.failures?.slice(-1) : undefined;

  return {
    kind: "history",
    timerId,
    jobId: splitScopedId(timerId).name,
    ...{ outcome, isManual: false, attempts: 0, count: 1, missedCount: 0 },
    ...{ scheduledAtMs, lastScheduledAtMs: scheduledAtMs, dueAtMs: scheduledAtMs, finishedAtMs },
    ...(encodedResult && { result: toJsonValue(decodeValue(encodedResult), "tagged") }),
    jobStatus: null,
    stored: toJsonValue(
      { row: row.seq, isInput: true, detail: omitUndefined({ resultOmittedReason, failures }) },
      "tagged",
    ),
  };
}

/** Describes a one-time job from its row. Returns undefined if that would take a secret, or a payload that's lost. */
export function subjectOf(row: FinishedRun, withSecrets: boolean): object | undefined {
  const { definition, anchorMs, createdAtMs, group } = row;
  const payload = row.hasOwnPayload ? undefined : row.payload;
  if (definition === undefined || isLostValue(payload)) return undefined;

  const { target, heartbeat, isScheduled } = definition;
  if (!withSecrets && redactedOptions(target, heartbeat).length > 0) return undefined;

  const options = {
    ...scheduleOptionsOf(definition, anchorMs),
    ...(row.tags.length > 0 && { tags: row.tags }),
    ...(group !== undefined && { group }),
    ...(payload !== undefined && { payload: toJsonValue(decodeValue(payload), "tagged") }),
  };
  return { options, anchorMs, createdAtMs, ...(isScheduled && { isScheduled }) };
}

/** Returns the status of a row's job, if the job has finished and this is its last row. The row mustn't be a removed one. */
export function jobStatusOf(state: State, row: FinishedRun): number | undefined {
  const { items, tombstones } = state;
  if (!row.isOneShot && row.outcome !== "DEAD") return statusAfter(row.outcome);

  const itemIndex = row.isOneShot ? items.indexOf(row.timerId) : undefined;
  if (itemIndex !== undefined) {
    const isLast = state.evictable.has(itemIndex) && items.lastRow.get(itemIndex) === row.seq;
    return isLast ? items.status.get(itemIndex) : undefined;
  }

  const tombstone = row.isOneShot ? tombstones.get(row.timerId) : tombstones.ofTimerJob(jobIdOfRow(row));
  return tombstone?.lastRow === row.seq ? tombstone.status : undefined;
}
