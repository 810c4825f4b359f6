/** The operations on queues and their groups. */

import { queueChangeResult, queueChanges, queueView } from "../schemas/queue-schemas.ts";
import { array, duration, groupName, object, optional, string } from "../schemas/schema.ts";
import { changedBy, changeInput, pauseDryRun, queueInput, tenant, timeParam } from "./fields.ts";
import { change, type Operations, read } from "./operation.ts";

const limitsGroup = optional(groupName("List only this group's own limits. The counts still cover every group"));

export const queueOperations = {
  "queue.list": {
    ...read,
    summary: "List queues, with their job counts, limits and pauses",
    input: object({ tenant, group: limitsGroup }),
    output: array(queueView, "queues, sorted by name"),
    http: "GET /v1/queues",
  },
  "queue.get": {
    ...read,
    summary: "Get a queue's job counts, limits and pause",
    input: object({ ...queueInput, tenant, group: limitsGroup }),
    output: queueView,
    http: "GET /v1/queues/:queue",
  },
  "queue.pause": {
    ...change,
    outboxWait: "none",
    summary: "Pause a queue, or one of its groups or tasks. Running attempts continue, while retries and new jobs wait",
    input: changeInput({
      ...queueInput,
      group: optional(groupName("Pause only this group's jobs, including its future ones")),
      task: optional(string("Pause only this task's jobs, including its future ones")),
      for: optional(duration("How long to pause: `2h`, or a `Retry-After` value. Defaults to pausing until resumed")),
      until: timeParam("When to resume automatically. An alternative to `for`"),
      reason: optional(string("A note to display with the pause", { max: 200 })),
      by: changedBy,
      dryRun: pauseDryRun,
    }),
    output: queueChangeResult,
    http: "POST /v1/queues/:queue/pause",
  },
  "queue.resume": {
    ...change,
    summary: "Resume a paused queue, or one of its groups or tasks",
    input: changeInput({
      ...queueInput,
      group: optional(groupName("End this group's pause instead of the queue's")),
      task: optional(string("End this task's pause instead of the queue's")),
      dryRun: pauseDryRun,
    }),
    output: queueChangeResult,
    http: "POST /v1/queues/:queue/resume",
  },
  "queue.update": {
    ...change,
    summary: "Override a queue's limits until they're set to null, which restores the ones in code",
    input: changeInput({
      ...queueInput,
      group: optional(groupName("Set this group's own `groupConcurrency` or `groupRate`")),
      limits: queueChanges,
      by: changedBy,
      dryRun: pauseDryRun,
    }),
    output: queueChangeResult,
    http: "PATCH /v1/queues/:queue",
  },
} as const satisfies Operations;
