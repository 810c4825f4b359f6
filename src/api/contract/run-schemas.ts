/** Requests and answers about runs and workers over HTTP. Names are those of Kron for Python where it had one. */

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
const tasks = list(text("", { max: 200 }), "The tasks of the worker", 1_000);
const fencingToken = count("The token of the claim");
const requestId = optional(
  text("A repeated request with the same id has no effect, and gets the same answer", { min: 1, max: 200 }),
);
const tenantId = optional(nullable(text("Ignored: the token decides")));
const progress = anything("At most 4 KiB");
/** What an attempt has reported since the last request about it. */
const output = {
  progress: optional(progress),
  log: optional(list(logLine, "New log lines", 100)),
  droppedLineCount: optional(count("How many new lines are not in `log`")),
};
const done = object({ ok: flag("Always true") });

/** A run that has not ended. */
const run = object({
  runId: text(),
  timerId: text(),
  tenant: nullable(text()),
  state: choice(runStates),
  isManual: flag(),
  attempt: count("The running attempt, or the latest; 0 before the first"),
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
  progress: optional(anything("The last progress that it has reported")),
  failures,
  ...runFacts,
});

/** What a search has found. */
const found = object({
  timerId: text(),
  tenant: nullable(text()),
  state: choice(searchStates),
  atMs: instant("When it has finished; until then its due time"),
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

/** The token, or `tenantId`, says whose runs are searched. */
const { tenant: _, ...searchMembers } = operations.search.input.members;

/** An attempt given to a worker. */
export const claim = object({
  timerId: text(),
  tenantId: nullable(text()),
  runId: text(),
  task: text(),
  payload: optional(anything("Missing if there is none; null then in the answer to a request without `max`")),
  attempt: count("", 1),
  maxAttempts: count("", 1),
  fencingToken: count("Greater than all earlier ones; send it with every report"),
  idempotencyKey: text("The same for all attempts of an occurrence; unique to it"),
  traceparent: optional(text("The span that has handed the work over, as in W3C Trace Context")),
  isManual: flag(),
  scheduledAtMs: instant(),
  dueAtMs: instant(),
  missedCount: count(),
  leaseMs: count("The attempt is over if the worker sends no heartbeat for this time"),
  timeoutMs: count("After this, the server tells the worker to stop. 0: no timeout"),
});

/** The answer to a request for one run. */
const oneClaim = object({ ...claim.members, timer: text("Only for Kron for Python: the same as `timer_id`") });

/** The answer to a request for several runs. */
export const claims = object({ runs: list(claim) });

const taskLimit = object({
  task: text(),
  concurrency: optional(count("Runs of the task that the worker executes at a time", 1, taskLimitMax)),
  rate: optional(text("Starts of the task in a span of time, over all workers: `10/1m`")),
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
        "`lost`: the worker no longer has the attempt, and its report would be refused",
      ),
    }),
    "Attempts to stop, repeated until they have ended",
  ),
});

/** How an attempt ended. */
const report = object({
  runId: text(),
  fencingToken,
  outcome: choice(["succeeded", "failed", "released"], "`released`: the worker did not start it"),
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

/** They are part of `forms`. */
export const runForms = {
  "run.list": {
    id: "listRuns",
    query: object({
      limit: pageLimit("Default 100"),
      cursor,
      allTenants,
      timerId: optional(text("Only runs of this timer", { max: 200 })),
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
        text("The `cursor` that continues after these items. With it there may be more, even after few items"),
      ),
      searchedToMs: optional(instant("About how far back the search has looked")),
      prunedUntilMs: optional(instant("Runs that finished up to this time may have been pruned")),
      isDamaged: optional(flag("Some history is damaged or missing")),
    }),
  },
  "run.status": { id: "runStatus", answer: nullable(run) },
  "run.wait": {
    id: "finished",
    query: object({
      runId: optional(text("This run of the timer, not the latest", { max: 200 })),
      waitMs: optional(count("How long to wait for the end, after which the answer is null. Default 0", 0, 60_000)),
    }),
    answer: nullable(occurrence),
  },
  "worker.register": {
    id: "registerWorker",
    body: object({
      workerId,
      tasks,
      leaseMs: optional(count("From a second to a day; default 30,000")),
      leaseSeconds: optional(nullable(number("Only for Kron for Python: in place of `lease_ms`"))),
      limits: optional(list(taskLimit, "The limits of its tasks", 1_000)),
      tags: optional(list(taskTags, "The tags that its tasks give to their timers and jobs", 1_000)),
      process: optional(processName),
      tenantId,
    }),
    answer: object({ registered: flag("Always true") }),
  },
  "worker.heartbeat": {
    id: "heartbeat",
    body: object({
      workerId,
      holds: optional(list(text(), "All runs that the worker has. The leases of others are not renewed", 10_000)),
      progress: optional(list(object({ runId: text(), fencingToken, ...output }), "", 1_000)),
    }),
    answer: heartbeatAnswer,
  },
  "worker.poll": {
    id: "poll",
    body: object({
      workerId,
      tasks,
      max: optional(count("The maximum number of runs. Without it, the answer is one run or null", 1, 1_000)),
      waitMs: optional(count("How long to wait for the first; default 15,000", 0, 60_000)),
      requestId,
      tenantId,
    }),
    answer: either(nullable(oneClaim), claims, "With `max`, an object with `runs`; without it, one run or null"),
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
        runningCount: count("Runs it has"),
        isWaiting: flag("Whether it waits for work"),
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
    body: object({ workerId, fencingToken, result: optional(anything("Kept in the history, up to 64 KiB")) }),
    answer: done,
  },
  "run.fail": {
    id: "failRun",
    body: object({
      workerId,
      fencingToken,
      error: text("What went wrong"),
      noRetry: optional(flag("No further attempts")),
    }),
    answer: done,
  },
  "run.progress": { id: "runProgress", body: object({ workerId, fencingToken, progress }), answer: heartbeatAnswer },
} as const;
