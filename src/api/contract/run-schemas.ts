/** HTTP request and response schemas for runs and workers. Field names match Kron for Python wherever it has an equivalent. */

import { runOutcomes } from "../../core/model/outcome.ts";
import { taskLimitMax } from "../../core/policy/task-limit.ts";
import { runStates, searchStates } from "../../core/views/views.ts";
import { operations } from "./operations.ts";
import {
  anything,
  choice,
  count,
  either,
  flag,
  instant,
  list,
  nullable,
  number,
  object,
  openObject,
  optional,
  text,
} from "./schema.ts";
import {
  allTenants,
  cursor,
  errorInfo,
  failures,
  logLine,
  occurrence,
  pageLimit,
  processName,
  runFacts,
} from "./timer-schemas.ts";

const workerId = text("Unique within its tenant; 1 to 200 bytes", { min: 1, max: 200 });
const tasks = list(text("", { max: 200 }), "The tasks that the worker handles", 1_000);
const fencingToken = count("The fencing token from the claim");
const requestId = optional(
  text("Deduplicates requests: repeating a request with the same ID has no effect and returns the same response", {
    min: 1,
    max: 200,
  }),
);
const tenantId = optional(nullable(text("Ignored. The tenant comes from the token")));
const progress = anything("At most 4 KiB");
/** Progress and log lines produced since the attempt's previous report. */
const output = {
  progress: optional(progress),
  log: optional(list(logLine, "New log lines", 100)),
  droppedLineCount: optional(count("The number of new lines omitted from `log`")),
};
const done = object({ ok: flag("Always true") });

/** An unfinished run. */
const run = object({
  runId: text(),
  timerId: text(),
  tenant: nullable(text()),
  state: choice(runStates),
  isManual: flag(),
  attempt: count("The current or most recent attempt number, or 0 before the first attempt"),
  maxAttempts: count("", 1),
  scheduledAtMs: instant(),
  dueAtMs: instant(),
  startedAtMs: nullable(instant()),
  retryAtMs: nullable(instant()),
  missedCount: count(),
  target: choice(["callback", "module", "command", "http", "task"]),
  task: nullable(text()),
  workerId: nullable(text()),
  fencingToken: count(),
  leaseEndsAtMs: nullable(instant()),
  progress: optional(anything("The most recently reported progress")),
  failures,
  ...runFacts,
});

/** A search result. */
const found = object({
  timerId: text(),
  tenant: nullable(text()),
  state: choice(searchStates),
  atMs: instant("When it finished, or its due time if it hasn't finished"),
  tags: list(text()),
  runId: optional(text()),
  outcome: optional(choice(runOutcomes)),
  task: optional(text()),
  payload: optional(anything()),
  error: optional(errorInfo),
  delayedBy: optional(text()),
  entry: optional(occurrence),
  run: optional(run),
});

/** Over HTTP, the tenant comes from the token or from `tenantId`. */
const { tenant: _, ...searchMembers } = operations.search.input.members;

/** An attempt claimed by a worker. */
export const claim = object({
  timerId: text(),
  tenantId: nullable(text()),
  runId: text(),
  task: text(),
  payload: optional(anything("Omitted if there is no payload, or null if the request had no `max`")),
  attempt: count("", 1),
  maxAttempts: count("", 1),
  fencingToken: count("Greater than every earlier token. Send it with every report"),
  idempotencyKey: text("Unique to the occurrence, and the same for all of its attempts"),
  traceparent: optional(text("The span that enqueued the work, in W3C Trace Context format")),
  isManual: flag(),
  scheduledAtMs: instant(),
  dueAtMs: instant(),
  missedCount: count(),
  leaseMs: count("The attempt is lost if the worker sends no heartbeat for this long"),
  timeoutMs: count("After this long, the server tells the worker to stop. 0 means no timeout"),
});

/** The response to a poll without `max`. */
const oneClaim = object({ ...claim.members, timer: text("Kron for Python compatibility: an alias of `timer_id`") });

/** The response to a poll with `max`. */
export const claims = object({ runs: list(claim) });

const taskLimit = object({
  task: text(),
  concurrency: optional(
    count("The maximum number of this task's runs that the worker executes concurrently", 1, taskLimitMax),
  ),
  rate: optional(text("The task's rate limit across all workers, such as `10/1m`")),
});

const taskTags = object({ task: text(), tags: list(text()) });

const heartbeatAnswer = object({
  ok: flag("Always true"),
  known: flag("If false, the worker should register again"),
  stop: list(
    object({
      runId: text(),
      fencingToken: count(),
      reason: choice(
        ["timeout", "replaced", "requested", "timer-cancelled", "lost"],
        "`lost` means that the worker no longer holds the attempt, so its report would be rejected",
      ),
    }),
    "Attempts that the worker must stop. Repeated in every response until they finish",
  ),
});

/** An attempt's result. */
const report = object({
  runId: text(),
  fencingToken,
  outcome: choice(["succeeded", "failed", "released"], "`released` means that the worker never started the attempt"),
  result: optional(anything()),
  error: optional(
    object({
      name: optional(text()),
      message: text(),
      stack: optional(text()),
      code: optional(text()),
      details: optional(openObject()),
    }),
  ),
  noRetry: optional(flag()),
  ...output,
});

/** The run and worker entries of `forms` in `routes.ts`. */
export const runForms = {
  "run.list": {
    id: "listRuns",
    query: object({
      limit: pageLimit("Default 100"),
      cursor,
      allTenants,
      timerId: optional(text("Filter by timer", { max: 200 })),
      state: optional(choice(runStates)),
    }),
    answer: list(run),
  },
  search: {
    id: "search",
    query: object({ ...searchMembers, allTenants }),
    answer: object({
      items: list(found),
      next: optional(
        text("The `cursor` for the next page. If set, there may be more results, even after a short page"),
      ),
      searchedToMs: optional(instant("Roughly how far back the search reached")),
      prunedUntilMs: optional(instant("Runs that finished up to this time may have been pruned")),
      isDamaged: optional(flag("Some history is damaged or missing")),
    }),
  },
  "run.status": { id: "runStatus", answer: nullable(run) },
  "run.wait": {
    id: "finished",
    query: object({
      runId: optional(text("Wait for this run instead of the timer's latest", { max: 200 })),
      waitMs: optional(count("How long to wait for the run to finish before returning null. Default 0", 0, 60_000)),
    }),
    answer: nullable(occurrence),
  },
  "worker.register": {
    id: "registerWorker",
    body: object({
      workerId,
      tasks,
      leaseMs: optional(count("From 1 second to 1 day. Default 30,000")),
      leaseSeconds: optional(nullable(number("Kron for Python compatibility: an alternative to `lease_ms`"))),
      limits: optional(list(taskLimit, "Per-task limits", 1_000)),
      tags: optional(list(taskTags, "Per-task tags, which apply to each task's timers and jobs", 1_000)),
      process: optional(processName),
      tenantId,
    }),
    answer: object({ registered: flag("Always true") }),
  },
  "worker.heartbeat": {
    id: "heartbeat",
    body: object({
      workerId,
      holds: optional(list(text(), "Every run that the worker holds. Leases on other runs aren't renewed", 10_000)),
      progress: optional(list(object({ runId: text(), fencingToken, ...output }), "", 1_000)),
    }),
    answer: heartbeatAnswer,
  },
  "worker.poll": {
    id: "poll",
    body: object({
      workerId,
      tasks,
      max: optional(
        count("The maximum number of runs to claim. If omitted, the response is a single run or null", 1, 1_000),
      ),
      waitMs: optional(count("How long to wait for the first run. Default 15,000", 0, 60_000)),
      requestId,
      tenantId,
    }),
    answer: either(
      nullable(oneClaim),
      claims,
      "An object with `runs` if `max` was set, otherwise a single run or null",
    ),
  },
  "worker.list": {
    id: "listWorkers",
    answer: list(
      object({
        id: text(),
        tenant: nullable(text()),
        state: choice(["alive", "lost"]),
        tasks: list(text()),
        leaseMs: count(),
        registeredAtMs: instant(),
        lastSeenAtMs: instant(),
        runningCount: count("The number of runs that the worker holds"),
        isWaiting: flag("Whether the worker is polling for work"),
      }),
    ),
  },
  "run.complete": {
    id: "completeRuns",
    body: object({ workerId, requestId, runs: list(report, "", 1_000) }),
    answer: object({
      runs: list(
        object({ ok: flag(), reason: optional(choice(["not-active", "not-owner", "stale-token", "other-tenant"])) }),
      ),
    }),
  },
  "run.succeed": {
    id: "succeedRun",
    body: object({ workerId, fencingToken, result: optional(anything("Stored in the history, up to 64 KiB")) }),
    answer: done,
  },
  "run.fail": {
    id: "failRun",
    body: object({
      workerId,
      fencingToken,
      error: text("The error message"),
      noRetry: optional(flag("Mark the run dead instead of retrying it")),
    }),
    answer: done,
  },
  "run.progress": { id: "runProgress", body: object({ workerId, fencingToken, progress }), answer: heartbeatAnswer },
} as const;
