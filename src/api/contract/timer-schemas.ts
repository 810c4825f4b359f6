/** Requests and answers about timers over HTTP. Names are those of Kron for Python where it had one. */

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

// Clients of Kron for Python send null for missing values.
const maybe = <Value>(schema: Schema<Value>) => optional(nullable(schema));

const tenantId = maybe(text("The tenant of the timer. A token with a tenant can only name its own", { max: 200 }));

const requestId = optional(text("A repeated request with the same id makes no second run", { min: 1, max: 200 }));

const definition = object({ ...timerSchemas, tenantId });

/** The body of a request with a timer. */
export type TimerBody = ValueOf<typeof definition>;

/** An error of an attempt. */
export const errorInfo = object({
  name: text(),
  message: text(),
  stack: optional(text()),
  code: optional(text()),
  details: optional(anything()),
});

/** The most items of one page. */
export const pageItemsMax = 1_000;

/** The cursor of a page in a query. */
export const cursor = optional(text("From the `Link` header of the previous page", { max: 2_000 }));

/** Whether a list has the items of all tenants, in a query. */
export const allTenants = optional(flag("If no tenant is named: `false` leaves out those of tenants"));

/** How many items a page has, in a query. */
export function pageLimit(unlessGiven: string) {
  return optional(count(unlessGiven, 1, pageItemsMax));
}

/** How an occurrence can end. */
const outcomes = ["SUCCEEDED", "DEAD", "CANCELLED", "MISSED", "SKIPPED_OVERLAP"] as const;

/** The states that Kron for Python knows. */
const pythonStates = ["Scheduled", "Running", "Retrying", "Dead", "Orphaned", "Paused", "Cancelled"] as const;

/** A `TimerView`, and what only HTTP adds. */
const timer = object({
  id: text("Unique within its tenant"),
  tenant: nullable(text()),
  state: choice([...timerStates, ...pythonStates], "Only Kron for Python gets those with a capital letter"),
  options: openObject("A request body that creates the same timer, without the payload and without secrets"),
  payload: optional(anything("Missing if there is none")),
  tags: list(text(), "Its own, and those of its task"),
  createdAtMs: instant(),
  nextRunAtMs: nullable(instant()),
  nextRetryAtMs: nullable(instant()),
  lastScheduledAtMs: nullable(instant()),
  lastFinishedAtMs: nullable(instant()),
  lastDurationMs: nullable(number()),
  lastOutcome: nullable(choice(outcomes, "Of the latest finished occurrence")),
  lastError: nullable(errorInfo),
  runningCount: count("Running attempts"),
  waitingCount: count("Runs that wait"),
  succeededCount: count(),
  deadCount: count(),
  missedCount: count(),
  skippedCount: count(),
  retriesIn7Days: count(),
  fencingToken: count("Of its latest attempt; never decreases"),
  delayedBy: optional(
    text(
      "What delays its due run: that no process has its task, a limit of the task, or that all slots are taken. Not in lists",
    ),
  ),
  payloadOmitted: optional(flag("In a list: it has a payload of more than 4 KiB, which is not shown here")),
  action: optional(choice(["created", "updated", "unchanged"], "What the request did")),
  target: optional(openObject("Only for Kron for Python: `kind`, `task` and `payload`")),
  lastStatus: optional(text("Only for Kron for Python: the latest event of the timer, such as `RUN_SUCCEEDED`")),
});

/** A timer in an answer. */
export type TimerAnswer = ValueOf<typeof timer>;

/** A process that executes runs. */
export const processName = object({ name: text("", { max: 200 }), host: text("", { max: 300 }), pid: count() });

/** A line that a function has logged. */
export const logLine = object({
  atMs: instant(),
  attempt: count(),
  level: choice(lineLevels),
  message: text(),
  fields: optional(openObject()),
});

/** The members of `RunFacts`. */
export const runFacts = {
  process: optional(processName),
  lateMs: optional(count("How long after its due time the first attempt began")),
  waitedFor: optional(choice(Object.keys(waitReasons) as WaitReason[], "Only if it began at least a second late")),
  startedBy: optional(text("Who has started it by hand")),
  log: optional(list(logLine, "The first 10 lines and the latest, at most 100 in all")),
  droppedLineCount: optional(count()),
};

/** The attempts of a run that did not succeed. */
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

/** One finished occurrence, or several without a run that share an outcome. */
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

/** They are part of `forms`. */
export const timerForms = {
  "timer.create": {
    id: "createTimer",
    body: object({
      id: optional(text("The id of the timer, 1 to 200 bytes; required", { max: 200 })),
      name: optional(text("Only for Kron for Python: in place of `id`", { max: 200 })),
      ...timerSchemas,
      tenantId,
    }),
    answer: timer,
  },
  "timer.define": {
    id: "defineTimer",
    query: object({
      ifAbsent: optional(flag("Refuse if the timer exists")),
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
          task: text("The name of the task, which a worker must have", { max: 200 }),
          id: maybe(text("If a timer with this id exists, no job is created. Default: a random id", { max: 200 })),
          ...jobSchemas,
        }),
        "Either all are created or none",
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
      limit: pageLimit("Default: all"),
      cursor,
      prefix: optional(text("The start of their ids", { max: 200 })),
      state: optional(choice(timerStates)),
      task: optional(text("", { max: 200 })),
      tags: optional(list(text(), "Only those with all of these tags; repeat the parameter for each", tagsMax)),
      since: optional(text("Only those that were created from then on, as in `search`")),
      allTenants,
      payloads: optional(flag("Include payloads of more than 4 KiB")),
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
      since: optional(text("Finished from then on, as in `search`")),
      before: optional(text("Finished before then")),
    }),
    answer: list(occurrence),
  },
} as const;
