/** HTTP request and response schemas for timers. Field names match Kron for Python wherever it has an equivalent. */

import { lineLevels, waitReasons } from "../../core/model/run-details.ts";
import { tagsMax } from "../../core/model/tags.ts";
import { jobsMax } from "../../core/options/job-options.ts";
import { timerStates, type WaitReason } from "../../core/views/views.ts";
import { traceparent } from "./operations.ts";
import { jobSchemas, timerSchemas } from "./option-schemas.ts";
import {
  anything,
  choice,
  count,
  flag,
  instant,
  list,
  nullable,
  number,
  object,
  openObject,
  optional,
  type Schema,
  text,
  type ValueOf,
} from "./schema.ts";

// Kron for Python clients send null for missing values.
const maybe = <Value>(schema: Schema<Value>) => optional(nullable(schema));

const tenantId = maybe(text("The timer's tenant. A tenant-scoped token can only specify its own", { max: 200 }));

const requestId = optional(
  text("Deduplicates requests: repeating a request with the same ID doesn't create another run", { min: 1, max: 200 }),
);

const definition = object({ ...timerSchemas, tenantId });

/** The request body that defines a timer. */
export type TimerBody = ValueOf<typeof definition>;

/** An attempt's error. */
export const errorInfo = object({
  name: text(),
  message: text(),
  stack: optional(text()),
  code: optional(text()),
  details: optional(anything()),
});

/** The maximum page size. */
export const pageItemsMax = 1_000;

/** The `cursor` query parameter. */
export const cursor = optional(text("From the `Link` header of the previous page", { max: 2_000 }));

/** The `all_tenants` query parameter. */
export const allTenants = optional(flag("If no tenant is specified, `false` excludes items that belong to a tenant"));

/** The `limit` query parameter. `unlessGiven` describes its default. */
export function pageLimit(unlessGiven: string) {
  return optional(count(unlessGiven, 1, pageItemsMax));
}

const outcomes = ["SUCCEEDED", "DEAD", "CANCELLED", "MISSED", "SKIPPED_OVERLAP"] as const;

/** Kron for Python's state names. */
const pythonStates = ["Scheduled", "Running", "Retrying", "Dead", "Orphaned", "Paused", "Cancelled"] as const;

/** A `TimerView` plus the HTTP-only fields. */
const timer = object({
  id: text("Unique within its tenant"),
  tenant: nullable(text()),
  state: choice([...timerStates, ...pythonStates], "The capitalized states are only sent to Kron for Python clients"),
  options: openObject("A request body that would recreate this timer, minus the payload and secrets"),
  payload: optional(anything("Omitted if there is no payload")),
  tags: list(text(), "The timer's own tags plus its task's"),
  createdAtMs: instant(),
  nextRunAtMs: nullable(instant()),
  nextRetryAtMs: nullable(instant()),
  lastScheduledAtMs: nullable(instant()),
  lastFinishedAtMs: nullable(instant()),
  lastDurationMs: nullable(number()),
  lastOutcome: nullable(choice(outcomes, "The outcome of the most recently finished occurrence")),
  lastError: nullable(errorInfo),
  runningCount: count("Running attempts"),
  waitingCount: count("Waiting runs"),
  succeededCount: count(),
  deadCount: count(),
  missedCount: count(),
  skippedCount: count(),
  retriesIn7Days: count(),
  fencingToken: count("The latest attempt's fencing token. Never decreases"),
  delayedBy: optional(
    text(
      "Why a due run hasn't started: no process handles its task, a task limit was reached, or all slots are busy. Omitted from lists",
    ),
  ),
  payloadOmitted: optional(flag("Set in lists if the payload was omitted for being larger than 4 KiB")),
  action: optional(choice(["created", "updated", "unchanged"], "What the request did")),
  target: optional(openObject("Kron for Python compatibility: `kind`, `task` and `payload`")),
  lastStatus: optional(text("Kron for Python compatibility: the timer's latest event, such as `RUN_SUCCEEDED`")),
});

/** A timer in an HTTP response. */
export type TimerAnswer = ValueOf<typeof timer>;

/** A process that executes runs. */
export const processName = object({ name: text("", { max: 200 }), host: text("", { max: 300 }), pid: count() });

/** A line logged by a handler. */
export const logLine = object({
  atMs: instant(),
  attempt: count(),
  level: choice(lineLevels),
  message: text(),
  fields: optional(openObject()),
});

/** The property schemas of `RunFacts`. */
export const runFacts = {
  process: optional(processName),
  lateMs: optional(count("How long after its due time the first attempt started")),
  waitedFor: optional(
    choice(
      Object.keys(waitReasons) as WaitReason[],
      "What the run was waiting for. Only set if it started at least a second late",
    ),
  ),
  startedBy: optional(text("Who started the run manually")),
  log: optional(list(logLine, "The first 10 lines and the most recent ones, up to 100 in total")),
  droppedLineCount: optional(count()),
};

/** A run's unsuccessful attempts. */
export const failures = list(
  object({
    attempt: count("", 1),
    outcome: choice(["SUCCEEDED", "FAILED", "TIMED_OUT", "LOST", "CANCELLED"]),
    endedAtMs: instant(),
    durationMs: number(),
    error: errorInfo,
    ending: optional(text()),
    process: optional(processName),
    workerId: optional(text()),
    fencingToken: optional(count()),
  }),
);

/** A history entry: one finished occurrence, or several that never ran and share an outcome. */
export const occurrence = object({
  timerId: text(),
  outcome: choice(outcomes),
  runId: nullable(text()),
  isManual: flag(),
  scheduledAtMs: instant(),
  lastScheduledAtMs: instant("The last due time, if `count` is more than 1"),
  count: count(),
  dueAtMs: instant(),
  startedAtMs: nullable(instant()),
  finishedAtMs: instant(),
  durationMs: nullable(number()),
  attempts: count(),
  missedCount: count("Missed occurrences that this run replaces"),
  failures,
  result: optional(anything()),
  resultNote: optional(text()),
  reason: optional(text()),
  ending: optional(text()),
  workerId: optional(text()),
  fencingToken: optional(count()),
  progress: optional(anything()),
  ...runFacts,
});

/** The timer entries of `forms` in `routes.ts`. */
export const timerForms = {
  "timer.create": {
    id: "createTimer",
    body: object({
      id: optional(text("The timer's ID, 1 to 200 bytes. Required", { max: 200 })),
      name: optional(text("Kron for Python compatibility: an alternative to `id`", { max: 200 })),
      ...timerSchemas,
      tenantId,
    }),
    answer: timer,
  },
  "timer.define": {
    id: "defineTimer",
    query: object({
      ifAbsent: optional(flag("Fail if the timer already exists")),
      traceparent,
      requestId,
    }),
    body: definition,
    answer: timer,
  },
  "timer.update": { id: "updateTimer", query: object({ requestId }), body: definition, answer: timer },
  "job.enqueue": {
    id: "enqueueJobs",
    body: object({
      jobs: list(
        object({
          task: text("The task to run. A worker must handle it", { max: 200 }),
          id: maybe(
            text("If a timer with this ID already exists, no job is created. Defaults to a random ID", { max: 200 }),
          ),
          ...jobSchemas,
        }),
        "The jobs to create. The batch is atomic",
        jobsMax,
      ),
      tenantId,
      traceparent,
    }),
    answer: list(object({ timerId: text(), action: choice(["created", "unchanged"]) })),
  },
  "timer.list": {
    id: "listTimers",
    query: object({
      limit: pageLimit("Defaults to all"),
      cursor,
      prefix: optional(text("Match IDs that start with this prefix", { max: 200 })),
      state: optional(choice(timerStates)),
      task: optional(text("", { max: 200 })),
      tags: optional(
        list(text(), "Match only timers that have all of these tags. Repeat the parameter for each tag", tagsMax),
      ),
      since: optional(text("Only timers created at or after this time. Same format as in `search`")),
      allTenants,
      payloads: optional(flag("Include payloads larger than 4 KiB")),
    }),
    answer: list(timer),
  },
  "timer.get": { id: "timerStatus", action: "timer.status", answer: nullable(timer) },
  "timer.next": { id: "nextRuns" },
  "timer.events": {
    id: "timerHistory",
    action: "timer.history",
    answer: list(
      object({
        type: text("Such as `RUN_CLAIMED`"),
        timer: text(),
        tenantId: nullable(text()),
        atMs: instant(),
        runId: optional(text()),
        attempt: optional(count()),
        workerId: optional(text()),
        fencingToken: optional(count()),
        error: optional(text()),
      }),
    ),
  },
  "timer.history": {
    id: "occurrences",
    action: "timer.occurrences",
    query: object({
      limit: pageLimit("Default 100"),
      cursor,
      since: optional(text("Only runs that finished at or after this time. Same format as in `search`")),
      before: optional(text("Only runs that finished before this time")),
    }),
    answer: list(occurrence),
  },
} as const;
