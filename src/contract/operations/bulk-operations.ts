/** The changes to every job or timer that matches a filter. */

import { timerStates } from "../../core/views/views.ts";
import type { BulkResult } from "../results/change-results.ts";
import { clearableStates, type QueueClearResult } from "../schemas/queue-schemas.ts";
import { array, boolean, integer, object, oneOf, optional, schemaOf, string } from "../schemas/schema.ts";
import {
  bulkChange,
  changeInput,
  condition,
  exceptIds,
  id,
  jobActionNames,
  jobFilter,
  pauseDryRun,
  queueInput,
  runId,
  timerActionNames,
  version,
} from "./fields.ts";
import { change, type Operations } from "./operation.ts";

const bulkItem = object({
  id,
  changed: boolean(),
  runId: optional(runId),
  reason: optional(string("Why it wasn't changed")),
  details: optional(
    object({
      needs: oneOf(["restart", "keepProgress"]),
      from: optional(string("The step to suggest restarting from")),
      parentId: optional(string("The job to retry instead of its child")),
    }),
  ),
  code: optional(string("The error code, if the change was rejected rather than unnecessary")),
});
const bulkResult = schemaOf<BulkResult>()(
  object({
    action: oneOf([...jobActionNames, "trigger"]),
    isDryRun: boolean(),
    matchedCount: integer(),
    changedCount: integer("Items that were changed, or would be in a dry run"),
    skippedCount: integer("Items that the action didn't apply to"),
    dependentCount: optional(
      integer("In a dry run of `cancel` or `remove`, how many other jobs would die because they depend on these"),
    ),
    items: array(bulkItem, "One for each of `ids`, or else up to 100 of the matches"),
  }),
);

export const bulkOperations = {
  "timer.change": {
    ...change,
    outboxWait: "bulk-change",
    summary: "Pause, resume, cancel, trigger, dismiss or remove all matching timers. Enqueued jobs only match by ID",
    input: changeInput({
      action: oneOf(timerActionNames),
      ...bulkChange,
      state: optional(array(oneOf(timerStates), "Defaults to unfinished ones, except for `dismiss` and `remove`", 100)),
      condition,
    }),
    output: bulkResult,
    http: "POST /v1/timer-changes",
  },
  "job.change": {
    ...change,
    outboxWait: "bulk-change",
    summary:
      "Retry, cancel, promote, pause, resume, prioritize, dismiss or remove all matching jobs. By default, `retry` selects dead and retrying jobs, and the rest every state that they apply to",
    input: changeInput({
      action: oneOf(jobActionNames),
      ...bulkChange,
      exceptIds,
      version,
    }),
    output: bulkResult,
    http: "POST /v1/job-changes",
  },
  "queue.clear": {
    ...change,
    summary:
      "Cancel a queue's pending jobs, or remove its dead ones. Running jobs and timers' schedules aren't affected",
    input: changeInput({
      ...queueInput,
      allTenants: jobFilter.allTenants,
      state: optional(array(oneOf(clearableStates), "Defaults to every state except `dead`", 10)),
      asOf: bulkChange.asOf,
      dryRun: pauseDryRun,
      by: bulkChange.by,
    }),
    output: schemaOf<QueueClearResult>()(
      object({
        changedCount: integer("Jobs that were cancelled or removed, or would be"),
        tenantCount: optional(integer("In a dry run, how many tenants own any of those jobs")),
        isDryRun: boolean(),
      }),
    ),
    http: "POST /v1/queues/:queue/clear",
  },
} as const satisfies Operations;
