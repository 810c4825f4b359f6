/** The aggregate queries behind the dashboard and the terminal UI. */

import { maxTimerIdBytes } from "../../core/model/ids.ts";
import { timerConditions } from "../../core/views/timer-condition.ts";
import { timerStates } from "../../core/views/views.ts";
import type { Activity } from "../results/activity-view.ts";
import type {
  FailureList,
  JobSummary,
  Overview,
  ProcessList,
  Pulse,
  RunExplanation,
  TimelineView,
  TimerTable,
} from "../results/dashboard-views.ts";
import { type JobDetails, type JobPage, jobStates, type QueueDetails } from "../results/job-views.ts";
import type { GroupMatches, QueueLoad } from "../results/queue-load.ts";
import type { RemovalPreview } from "../results/removal-preview.ts";
import { array, boolean, duration, integer, object, oneOf, optional, string, typed } from "../schemas/schema.ts";
import { bulkChange, cursor, exceptIds, filterFields, id, queueInput, tenant, timeParam, wait } from "./fields.ts";
import { type Operations, read } from "./operation.ts";

const singleTenant = optional(string("The tenant to query. Defaults to timers without a tenant"));
const idSubstring = string("Match IDs that contain this substring", { min: 1, max: maxTimerIdBytes });
const timerSorts = ["id", "next", "last", "duration", "state", "attention"] as const;

export const dashboardOperations = {
  overview: {
    ...read,
    outboxWait: "none",
    summary: "Get the timers that are due next, and the busiest minute of the next 24 hours",
    input: object({ tenant: singleTenant, wait }),
    output: typed<Overview>("`{ timerCount, upcoming, peak, zones, … }`"),
  },
  activity: {
    ...read,
    outboxWait: "none",
    summary: "Get completed runs, failed attempts, and the backlog over time",
    input: object({
      tenant,
      range: optional(oneOf(["1h", "24h", "7d"], "Default `1h`. Buckets are 1 minute, 15 minutes, or 2 hours long")),
      queue: optional(string("Only count this queue's jobs", { max: 200 })),
      byQueue: optional(boolean("Also return each queue's own series")),
      wait,
    }),
    output: typed<Activity>("`{ fromMs, stepMs, buckets, recent, events, queues, … }`"),
  },
  timeline: {
    ...read,
    outboxWait: "none",
    summary: "Get counts of past and upcoming runs, by row and time bucket",
    input: object({
      tenant: optional(
        string("Empty for the timers without a tenant. If omitted, returns only a forecast for all tenants"),
      ),
      since: timeParam(
        "The start of the window, in the same format as in `search`. By default, the window is centered on now",
      ),
      span: optional(duration("The length of the window, from 10 s to 62 days. Default 48 hours")),
      steps: optional(integer("Default 200", 1, 500)),
      match: optional(idSubstring),
      wait,
    }),
    output: typed<TimelineView>("`{ fromMs, stepMs, all, rows, starts, downtimes, peaks, … }`"),
  },
  "timer.table": {
    ...read,
    summary: "Get a page of the sorted, filtered timer list",
    input: object({
      tenant,
      sort: optional(
        oneOf(
          timerSorts,
          "Default `id`. `state` is by condition, and `attention` is unhealthy, running, then by due time",
        ),
      ),
      descending: optional(boolean()),
      ids: optional(array(string(), "Only these timers, which skips the scan", 500)),
      match: optional(idSubstring),
      task: optional(string("Filter by task", { max: 200 })),
      state: optional(array(oneOf(timerStates), "", 100)),
      show: optional(oneOf(timerConditions, "Show only the timers in this condition")),
      cursor: optional(string("Where the page starts: `next`, a row's `cursor`, `end`, or `0,<id>` when sorted by ID")),
      before: optional(integer("Start up to this many rows before the cursor", 0, 500)),
      limit: optional(integer("Default 50", 1, 500)),
      omitJobs: optional(
        boolean(
          "Omit jobs that run a task and, without `state` or `show`, finished one-time timers unless they're dead or missed",
        ),
      ),
      lastRuns: optional(boolean("Include each timer's last 20 runs")),
      summary: optional(boolean("Add totals, group a tenant's timers by prefix, and omit what `omitJobs` does")),
      wait,
    }),
    output: typed<TimerTable>("`{ rows, offset, total, next, summary, scanMs, … }`"),
  },
  "failure.list": {
    ...read,
    outboxWait: "none",
    summary: "List dead runs, grouped by error, with any known cause",
    input: object({
      tenant: singleTenant,
      span: optional(duration("How far back to look, from 1 minute to 31 days. Default 24 hours")),
      wait,
    }),
    output: typed<FailureList>("`{ count, groups, … }`"),
  },
  "run.explain": {
    ...read,
    summary: "Get a run with its payload and output, other runs with the same error, and the runs around it",
    input: object({
      id,
      runId: optional(string("Defaults to the oldest unfinished run, or else the latest run")),
      wait,
    }),
    output: typed<RunExplanation>("`{ entry, run, payload, output, group, … }`"),
  },
  "job.states": {
    ...read,
    summary: "Get the current state of the jobs in a list of runs",
    input: object({ ids: array(string(), "Timer or job IDs", 500), tenant: singleTenant }),
    output: typed<readonly JobSummary[]>("`[{ id, state, finishedAtMs }]`, for the IDs that are jobs"),
  },
  "process.list": {
    ...read,
    outboxWait: "none",
    summary: "List the processes that execute runs, the cluster nodes, and recent process starts",
    input: object({ tenant: singleTenant }),
    output: typed<ProcessList>("`{ processes, cluster, starts, … }`"),
  },
  "tenant.list": {
    ...read,
    outboxWait: "none",
    scope: "server",
    summary: "List the first 1,000 tenants that have timers",
    input: object({}),
    output: typed<readonly string[]>("tenant names, sorted"),
  },
  pulse: {
    ...read,
    outboxWait: "none",
    isLocal: true,
    audit: "rejections",
    summary: "Get the current time and a revision number that changes with every write",
    input: object({ tenant: singleTenant }),
    output: typed<Pulse>("`{ nowMs, revision, isLive, lastAtMs, lacksLeader, absence, pause }`"),
  },
  "job.table": {
    ...read,
    summary: "Get a page of the jobs in one state, and how many jobs match in each state",
    input: object({
      queue: filterFields.queue,
      query: filterFields.query,
      timezone: filterFields.timezone,
      state: oneOf(jobStates),
      tenant,
      limit: optional(integer("Default 50", 1, 500)),
      cursor,
      wait,
    }),
    output: typed<JobPage>("`{ asOfMs, rows, next, totals, partialStates, heldCount }`"),
  },
  "job.explain": {
    ...read,
    summary: "Get a job with its attempts, and why it hasn't started",
    input: object({ id }),
    output: typed<JobDetails>("`{ job, payload, tags, idempotencyKey, run, history, delays, aheadCount, … }`"),
  },
  "job.removal": {
    ...read,
    role: "operator",
    audit: "rejections",
    summary: "List what removing the matching jobs would remove and skip",
    input: object({
      ids: filterFields.ids,
      exceptIds,
      queue: filterFields.queue,
      state: filterFields.state,
      query: filterFields.query,
      timezone: filterFields.timezone,
      asOf: bulkChange.asOf,
      tenant,
    }),
    output: typed<RemovalPreview>("`{ asOfMs, count, descendantCount, dependentCount, skippedCount, jobs, skipped }`"),
  },
  "queue.details": {
    ...read,
    summary: "Get a queue's busiest groups, most common errors, task durations and processes",
    input: object({ queue: queueInput.queue, tenant, wait }),
    output: typed<QueueDetails & QueueLoad>("`{ queue, groups, errors, tasks, processes, … }`"),
  },
  "group.match": {
    ...read,
    summary: "Find a queue's groups that resemble some text",
    input: object({ queue: queueInput.queue, tenant, match: string("What someone has typed", { max: 200 }) }),
    output: typed<GroupMatches>("`{ isKnown, similar }`"),
  },
} as const satisfies Operations;
