/**
 * Everything that can be asked of Kron, in one table. The methods on the socket, the HTTP routes, their checks and rights, and the types of
 * all calls follow from it. It also says what only the leader of a cluster does, and what can be answered from files without a runtime.
 *
 * `handlers.ts` or `service.ts` has a function for each operation with an `input`. The types of the answers are in `results.ts`.
 */

import { runOutcomes } from "../../core/model/outcome.ts";
import { tagCharsMax, tagsMax } from "../../core/model/tags.ts";
import { jobsMax } from "../../core/options/job-options.ts";
import type { Pause } from "../../core/state/pauses.ts";
import type { ClusterView } from "../../core/views/cluster-view.ts";
import type { HistoryEntry, RunView, SearchPage, TimerRow } from "../../core/views/views.ts";
import { runStates, searchStates, timerStates } from "../../core/views/views.ts";
import type { ScheduleResult } from "../../engine/commands/commands.ts";
import { type EventType, eventTypeNames } from "../../engine/events/event-types.ts";
import type { CutRun } from "../../engine/execution/attempt.ts";
import type { CallOptions, IpcClient, StreamOptions } from "../../ipc/client.ts";
import type {
  FailureList,
  Overview,
  ProcessList,
  Pulse,
  RunExplained,
  TimelineView,
  TimerTable,
} from "../dashboard/responses.ts";
import type {
  DirectorySizes,
  FeedItem,
  Metric,
  MissingOnNodes,
  PauseResult,
  RuntimeStats,
  RuntimeStatus,
  TaskView,
  TestNotification,
} from "./results.ts";
import {
  anything,
  choice,
  count,
  duration,
  either,
  flag,
  gives,
  instant,
  type JsonSchema,
  list,
  nullable,
  type ObjectSchema,
  object,
  openObject,
  optional,
  type Schema,
  text,
  type ValueOf,
} from "./schema.ts";

/** One operation. */
export interface Operation {
  readonly summary: string;
  /** With `stream`, the answer is a series of items, each of them an `output`. */
  readonly kind: "read" | "change" | "stream";
  /** The role that a token needs; `anyone` needs no token. It has no effect on the socket of a directory. */
  readonly role: "reader" | "operator" | "worker" | "admin" | "anyone";
  /**
   * `tenant`: data of the token's tenant, or of all tenants if the token has none. `server`: the whole server, so tokens with a tenant are
   * refused. `any`: data of no tenant.
   */
  readonly scope: "tenant" | "server" | "any";
  /** Whether only the leader of a cluster can do it. */
  readonly byLeader: boolean;
  /** Whether the answer over HTTP includes every change that any node has acknowledged before. */
  readonly isFresh: boolean;
  /** Whether it can also be answered from the files of a directory. */
  readonly readsFiles: boolean;
  /** What the audit log records: all requests; changes, before they are answered; polls that gave work; or only refusals. */
  readonly audit: "all" | "change" | "work" | "refusals";
  /** The input on the socket of a runtime. Operations without it exist only over HTTP. */
  readonly input?: ObjectSchema<object>;
  readonly output?: Schema<unknown>;
  /** Marks a stream that sends its `output` items in pages. */
  readonly isList?: true;
  /**
   * What `kron timer` and the live view print after a change, and after one that had no effect. Only changes of one timer have these messages;
   * with them, both offer the operation without further code.
   */
  readonly messages?: readonly [changed: string, unchanged: string];
  /** For a change with `messages` that needs more than an id: the flags of an example, such as `--count 2`. */
  readonly example?: string;
  /** The request over HTTP. */
  readonly http?: `${"GET" | "POST" | "PUT" | "PATCH" | "DELETE"} /${string}`;
}

const read = {
  kind: "read",
  role: "reader",
  scope: "tenant",
  audit: "all",
  byLeader: false,
  isFresh: true,
  readsFiles: true,
} as const;
const stream = { ...read, kind: "stream" } as const;
const change = {
  kind: "change",
  role: "operator",
  scope: "tenant",
  audit: "change",
  byLeader: true,
  isFresh: false,
  readsFiles: false,
} as const;
/** For operations about the process that answers. */
const here = { isFresh: false, readsFiles: false } as const;
const work = { ...change, role: "worker", audit: "all" } as const;

const id = text();
const timerId = text();
const runId = text();
const requestId = optional(text("A repeated request with the same id takes effect only once", { min: 1, max: 200 }));
const by = optional(text("Who asks for it; a new run has this as `startedBy`", { min: 1, max: 100 }));
const tenant = optional(text("Only of this tenant; empty: only without a tenant"));
const oneTenant = optional(text("Of this tenant; by default the timers without one"));
const wait = optional(duration("After this time it stops reading the history, and answers; default 2 s, at most 4 s"));
const targets = optional(list(text(), "The kinds of targets that the caller may use; default all", 10));
const limit = optional(count("Default all", 1));
const moment = (description: string) => optional(either(text(), count("", Number.MIN_SAFE_INTEGER), description));
const cursor = optional(text("The `next` of a page, to continue after it"));
const tags = optional(list(text("", { min: 1, max: tagCharsMax }), "Only those with all of these tags", tagsMax));
/** The limit of `runtime.metrics`. */
export const maxTimers = optional(count("How many timers have series of their own; default 1,000", 0, 100_000));
/** In changes that hand work over. */
export const traceparent = optional(
  text("The span of the caller, as in W3C Trace Context; a wrong one is ignored", { max: 200 }),
);
const partOfId = text("A part of the id", { min: 1, max: 200 });
const searchText = text("", { min: 1, max: 1_000 });
const timerSorts = ["id", "next", "last", "duration", "state", "failed", "attention"] as const;
const runBegun = choice(["running", "waiting"]);

const changed = object({ timerId, changed: flag("False if nothing had to change") });
const retried = object({ timerId, runId, state: runBegun, isNewRun: flag() });

const pausedTenant = optional(text("Only the timers of this tenant; default all", { min: 1, max: 200 }));
const pauseDryRun = optional(flag("Change nothing, and answer with the effect"));
const pause = object({
  tenant: nullable(text("Null if everything is paused")),
  sinceMs: instant(),
  untilMs: optional(instant("When it ends by itself")),
  reason: optional(text()),
});
const passed = { runCount: count("Due times that run at the end"), missedCount: count("Due times that do not run") };
const pauseResult = object({
  changed: flag("False if nothing had to change"),
  pause: optional(pause),
  asOfMs: instant("The end of the pause; without one, in an hour"),
  timerCount: count("Timers and jobs that the pause covers"),
  pausedCount: count("Timers that are paused on their own, and stay paused"),
  runningCount: count("Attempts under way, which continue"),
  waitingCount: count("Runs that begin an attempt at the end"),
  passedCount: count("Due times that pass"),
  ...passed,
  timers: list(object({ timerId, tenant: nullable(text()), ...passed }), "The 20 that miss the most"),
}) as Schema<PauseResult>;
/** The most timers that one change of a selection changes. They must fit into one entry of the log. */
export const selectionMax = 10_000;

/** How many timers have metrics of their own, unless the caller says otherwise. */
export const metricsTimersDefault = 1_000;

/** What can be done with a selection of timers. */
export const selectionActions = ["pause", "resume", "cancel", "trigger", "retry"] as const;

/** The most items in one answer of `search`. */
export const searchItemsMax = 1_000;

/** All operations. */
export const operations = {
  "timer.schedule": {
    ...change,
    summary: "Create a timer with a target, or change the options of an existing one",
    input: object({
      id,
      options: openObject(
        'The options of `schedule()`: one of `cron`, `every`, `after` and `at`, one of `task`, `command`, `http` and `module`, and any others. For example `{ "cron": "0 2 * * *", "timezone": "Europe/Rome", "task": "report", "payload": 1 }`',
      ),
      isDeclared: optional(flag("Keep an equal one-shot, as before `start()`")),
      ifAbsent: optional(flag("Refuse if the timer exists")),
      requestId,
      targets,
      traceparent,
      imported: optional(
        object({
          fromMs: optional(count("The instant from which the schedule counts; by default now")),
          isPaused: flag("Create it paused"),
        }),
      ),
    }),
    output: gives<ScheduleResult>("`{ timerId, action }`; a timer without a target is refused, unless it is imported"),
  },
  "timer.create": {
    ...change,
    summary: "Create a timer, or replace the definition of an existing one",
    http: "POST /v1/timers",
  },
  "timer.define": { ...change, summary: "The same, with the id in the path", http: "PUT /v1/timers/:id" },
  "timer.update": {
    ...change,
    summary: "Change only the given options. A timer that has ended needs a new schedule",
    input: object({
      id,
      options: openObject("Options of `schedule()`; null removes one"),
      timezone: optional(text("For a new `cron` without one")),
      requestId,
      targets,
    }),
    output: gives<ScheduleResult>("`{ timerId, action }`"),
    http: "PATCH /v1/timers/:id",
  },
  "timer.cancel": {
    ...change,
    summary: "End a timer permanently; its history stays for a while",
    input: object({ id, abort: optional(flag("Also stop its active run")) }),
    output: changed,
    messages: ["cancelled", "was cancelled already"],
    http: "DELETE /v1/timers/:id",
  },
  "timer.pause": {
    ...change,
    summary: "Pause a timer until it is resumed",
    input: object({ id }),
    output: changed,
    messages: ["paused", "was paused already"],
    http: "POST /v1/timers/:id/pause",
  },
  "timer.resume": {
    ...change,
    summary: "Resume a paused timer",
    input: object({ id, catchUp: optional(flag("Apply the misfire policy to occurrences that passed meanwhile")) }),
    output: changed,
    messages: ["resumed", "was not paused"],
    http: "POST /v1/timers/:id/resume",
  },
  "timer.trigger": {
    ...change,
    summary: "Run a timer now, in addition to its schedule",
    input: object({
      id,
      payload: optional(anything("Replaces the payload of the timer")),
      by,
      requestId,
      targets,
      traceparent,
    }),
    output: object({ timerId, runId, state: runBegun }),
    http: "POST /v1/timers/:id/trigger",
  },
  "timer.retry": {
    ...change,
    summary: "Start the next attempt of a timer's run now. If its last run is dead, start a new run",
    input: object({ id, by, requestId }),
    output: retried,
    http: "POST /v1/timers/:id/retry",
  },
  "selection.change": {
    ...change,
    summary: "Pause, resume, cancel, trigger or retry all timers of a selection, as one change",
    input: object({
      action: choice(selectionActions),
      ids: optional(list(text(), "Only these timers; each must exist", selectionMax)),
      all: optional(flag("Select all timers. Required if there is no other filter")),
      prefix: optional(text("The beginning of their ids", { min: 1, max: 200 })),
      tags,
      task: optional(text("Only timers of this task", { min: 1, max: 200 })),
      state: optional(list(choice(timerStates), "Default: those that have not ended, and for retry also dead", 100)),
      error: optional(text("A part of their last error, in upper or lower case", { min: 1, max: 200 })),
      tenant,
      limit: optional(count("Change at most this number of timers, in the order of their ids", 1, selectionMax)),
      cursor: optional(text("The `next` of an earlier change with a limit, to continue after its timers")),
      dryRun: optional(flag("Only say what would change")),
      abort: optional(flag("With cancel: also stop their active runs")),
      catchUp: optional(flag("With resume: apply the misfire policy to occurrences that passed meanwhile")),
      by,
      requestId,
    }),
    output: object({
      action: choice(selectionActions),
      isDryRun: flag(),
      matchedCount: count("Timers in the selection"),
      changedCount: count("Timers that were changed, or would be"),
      leftCount: count("Timers that were not changed because of `limit`"),
      next: optional(text("If timers are left: the `cursor` for them")),
      timers: list(
        object({
          timerId,
          changed: flag(),
          runId: optional(runId),
          reason: optional(text("Why it was not changed")),
          code: optional(text("The error that a change of this timer alone would have")),
        }),
        "All that were changed or named in `ids`, and the first 100 others",
      ),
    }),
    http: "POST /v1/selection",
  },
  "timer.get": {
    ...read,
    summary: "A timer, or null",
    input: object({ id, orNull: optional(flag("Answer null for an unknown timer, instead of an error")) }),
    output: gives<TimerRow | null>(
      "`{ id, definition, anchorMs, timer }`, see [Views](docs/internals/ipc-methods.md#views)",
    ),
    http: "GET /v1/timers/:id",
  },
  "timer.next": {
    ...read,
    summary: "The next due times",
    input: object({ id, count: optional(count("Default 10", 0, 10_000)) }),
    output: list(instant(), "due times") as Schema<number[]>,
    http: "GET /v1/timers/:id/next",
  },
  "timer.list": {
    ...stream,
    summary: "Timers, sorted by id",
    input: object({
      tenant,
      state: optional(list(choice(timerStates), "", 100)),
      prefix: optional(text("The beginning of their ids", { max: 200 })),
      task: optional(text("", { max: 200 })),
      tags,
      since: moment("Only those that were created from then on, as in `search`"),
      limit,
      cursor,
    }),
    output: gives<TimerRow>("pages `{ items, next }`: timers as in `timer.get`, sorted by id"),
    isList: true,
    http: "GET /v1/timers",
  },
  "timer.history": {
    ...stream,
    summary: "Finished occurrences, newest first",
    input: object({
      id,
      since: moment("Finished from then on, as in `search`"),
      before: moment("Finished before then"),
      limit,
      cursor,
    }),
    output: gives<HistoryEntry>("pages `{ items, next, gaps }`: history entries, newest first"),
    isList: true,
    http: "GET /v1/timers/:id/occurrences",
  },
  "timer.events": {
    ...read,
    summary: "The events of the latest 1,000 occurrences, oldest first, in the form of Kron for Python",
    http: "GET /v1/timers/:id/history",
  },
  overview: {
    ...read,
    summary: "What needs somebody and why, what runs now, and how late runs began in the last hour",
    input: object({ tenant: oneTenant, wait }),
    output: gives<Overview>("`{ needs, running, processes, lastHour, … }`"),
  },
  timeline: {
    ...read,
    summary: "What ran and what is due, as counts by row and step of time",
    input: object({
      tenant: optional(
        text("Empty for the timers without a tenant. If omitted, returns only a forecast for all tenants"),
      ),
      since: moment("When it begins, as in `search`; by default now is in the middle"),
      span: optional(duration("The whole length, from 10 s to 62 days; default 48 hours")),
      steps: optional(count("Default 200", 1, 500)),
      match: optional(partOfId),
      wait,
    }),
    output: gives<TimelineView>("`{ fromMs, stepMs, all, rows, starts, off, peaks, … }`"),
  },
  "timer.table": {
    ...read,
    summary: "A page of the sorted, filtered list of timers",
    input: object({
      tenant,
      sort: optional(
        choice(
          timerSorts,
          "Default `id`. `failed` lists only timers with an error; `attention` is dead, running, then by due time",
        ),
      ),
      descending: optional(flag()),
      ids: optional(list(text(), "Only these timers, which skips the scan", 500)),
      match: optional(partOfId),
      task: optional(text("Only timers and jobs of this task", { max: 200 })),
      state: optional(list(choice(timerStates), "", 100)),
      show: optional(choice(["dead", "running", "paused"], "Only these; `dead` means that the last run died")),
      cursor: optional(text("Where the page starts: `next`, a row's `cursor`, `end`, or `0,<id>` when sorted by ID")),
      before: optional(count("Start up to this many rows before the cursor", 0, 500)),
      limit: optional(count("Default 50", 1, 500)),
      lastRuns: optional(flag("Include each timer's last 20 runs")),
      summary: optional(
        flag("Add totals, group a tenant's timers by prefix and task, and omit finished timers unless they're dead"),
      ),
      wait,
    }),
    output: gives<TimerTable>("`{ rows, offset, total, next, summary, scanMs, … }`"),
  },
  "failure.list": {
    ...read,
    summary: "Dead runs, grouped by their error, with what is known about the cause",
    input: object({
      tenant: oneTenant,
      span: optional(duration("How far back, from a minute to 31 days; default 24 hours")),
      wait,
    }),
    output: gives<FailureList>("`{ count, groups, … }`"),
  },
  "run.explain": {
    ...read,
    summary: "One run with its payload and output, the runs with the same error, and what came before and after it",
    input: object({ id, runId: optional(text("Default: the run that has not ended, or else the latest")), wait }),
    output: gives<RunExplained>("`{ entry, run, payload, output, group, … }`"),
  },
  "process.list": {
    ...read,
    summary: "The processes that execute runs, the nodes of the cluster, and the latest starts",
    input: object({ tenant: oneTenant }),
    output: gives<ProcessList>("`{ processes, cluster, starts, … }`"),
  },
  "tenant.list": {
    ...read,
    scope: "server",
    summary: "The first 1,000 tenants that have timers",
    input: object({}),
    output: gives<readonly string[]>("their names, sorted"),
  },
  pulse: {
    ...read,
    audit: "refusals",
    summary: "The time, and a number that differs after each change",
    input: object({ tenant: oneTenant }),
    output: gives<Pulse>("`{ nowMs, revision, isLive, lastAtMs, lacksLeader, pause }`"),
  },
  "job.enqueue": {
    ...change,
    summary: "Create jobs. Each executes a task once, now. A job whose id exists is not created again",
    input: object({
      jobs: list(openObject(), "With `task`, `payload`, `id` and options, as of `enqueue()`", jobsMax),
      tenant,
      traceparent,
    }),
    output: gives<readonly ScheduleResult[]>(
      "`[{ timerId, action }]`: `created`, or `unchanged` where a timer had the id",
    ),
    http: "POST /v1/jobs",
  },
  "all.pause": {
    ...change,
    summary: "Pause everything: no attempt begins until the end. Running ones continue, and new jobs wait",
    input: object({
      for: optional(duration("How long it lasts, such as `2h`; default until it is resumed")),
      until: moment("The instant at which it ends, instead of `for`"),
      reason: optional(text("Shown wherever the pause is shown", { max: 200 })),
      dryRun: pauseDryRun,
      tenant: pausedTenant,
    }),
    output: pauseResult,
    http: "POST /v1/pause",
  },
  "all.resume": {
    ...change,
    summary: "End the pause of everything. The misfire policies decide about the due times that have passed",
    input: object({ dryRun: pauseDryRun, tenant: pausedTenant }),
    output: pauseResult,
    http: "POST /v1/resume",
  },
  "pause.list": {
    ...read,
    summary: "The pauses of everything and of tenants that are in effect",
    input: object({ tenant: optional(text("Only those that cover the timers of this tenant")) }),
    output: list(pause, "pauses") as Schema<readonly Pause[]>,
    http: "GET /v1/pauses",
  },
  "task.list": {
    ...read,
    byLeader: true,
    summary: "Which process has each task, and how many runs wait for it",
    input: object({}),
    output: gives<readonly TaskView[]>(
      "`[{ task, pids, workers, waitingCount, … }]`: which process has each task, see docs/guide/json-output.md#timers-and-runs",
    ),
  },
  search: {
    ...read,
    summary: "Find runs and jobs of all timers: those that have not ended, then the finished ones, newest first",
    input: object({
      words: optional(
        text("Such as `dead mail since:yesterday`; also `task:`, `tag:`, `id:`, `error:`, `until:`, `late`", {
          max: 1_000,
        }),
      ),
      id: optional(text("The id of a timer or job", { min: 1, max: 200 })),
      prefix: optional(text("The beginning of the id", { max: 200 })),
      runId: optional(text("The id of a run", { max: 200 })),
      task: optional(text("", { max: 200 })),
      tags,
      outcome: optional(list(choice(runOutcomes), "Finished with one of these", 10)),
      state: optional(list(choice(searchStates), "Or in one of these states", 10)),
      text: optional(list(searchText, "Each is in an id, a tag, an error, the payload or a log line", 20)),
      error: optional(text("A part of an error", { min: 1, max: 1_000 })),
      since: moment("An instant, a day, `today`, `yesterday`, or how long ago: `24h`"),
      until: moment("As `since`"),
      late: optional(duration("Began at least this long after its due time: `5m`, or milliseconds")),
      timezone: optional(text("In which days begin; default UTC", { max: 100 })),
      tenant,
      limit: optional(count("Default 100", 1, searchItemsMax)),
      cursor,
    }),
    output: gives<SearchPage>(
      "`{ items, next, searchedToMs, prunedUntilMs, isDamaged }`; with `next` there may be more, even after few items",
    ),
    http: "GET /v1/search",
  },
  "run.list": {
    ...stream,
    summary: "Runs that have not ended, oldest first",
    input: object({
      tenant,
      state: optional(list(choice(runStates), "", 100)),
      timerId: optional(timerId),
      limit,
      cursor,
    }),
    output: gives<RunView>("pages `{ items, next }`: runs, oldest first"),
    isList: true,
    http: "GET /v1/runs",
  },
  "run.status": {
    ...read,
    summary: "A run that has not ended, or null",
    input: object({ runId, tenant }),
    output: gives<RunView | null>("the run, or null"),
    http: "GET /v1/runs/:run_id",
  },
  "run.cancel": {
    ...change,
    summary: "End a run; an active attempt is asked to stop",
    input: object({ runId, tenant }),
    output: object({ timerId, runId, state: choice(["cancelled", "stopping"]) }),
    http: "POST /v1/runs/:run_id/cancel",
  },
  "run.retry": {
    ...change,
    summary: "Start the next attempt of a run now",
    input: object({ runId, tenant, requestId }),
    output: retried,
    http: "POST /v1/runs/:run_id/retry",
  },
  "run.wait": {
    ...read,
    readsFiles: false,
    audit: "work",
    summary: "How a run has ended, by its id or that of its timer; null if it does not end within `wait_ms`",
    input: object({ id: text("The id of a timer, or of a run"), runId: optional(runId) }),
    output: gives<HistoryEntry>(
      "its history entry, once it has finished; `runId` defaults to the run that is due, or else the latest",
    ),
    http: "GET /v1/finished/:id",
  },
  "run.output": {
    ...stream,
    ...here,
    summary: "What a run has printed",
    input: object({ timerId, runId, follow: optional(flag("Until the run is over")) }),
    output: gives<Uint8Array>(
      "the output of the run, in pieces of at most 64 KiB; with `follow: true` until the run is over",
    ),
  },
  "output.list": {
    ...read,
    ...here,
    summary: "The runs of a timer whose output this process has",
    input: object({ timerId }),
    output: gives<readonly string[]>("run IDs, newest first"),
  },
  "worker.register": { ...work, summary: "Register a worker", http: "POST /v1/workers/register" },
  "worker.heartbeat": {
    ...work,
    audit: "refusals",
    summary: "Renew the leases of a worker; the answer names attempts that it must stop",
    http: "POST /v1/workers/heartbeat",
  },
  "worker.poll": {
    ...work,
    audit: "work",
    summary: "Request runs for a worker. The answer comes as soon as one is due",
    http: "POST /v1/workers/poll",
  },
  "worker.list": { ...read, summary: "Workers, including those that were lost recently", http: "GET /v1/workers" },
  "run.complete": {
    ...work,
    summary: "End several attempts, each with its own result",
    http: "POST /v1/runs/complete",
  },
  "run.succeed": { ...work, summary: "End an attempt that succeeded", http: "POST /v1/runs/:run_id/succeed" },
  "run.fail": {
    ...work,
    summary: "End an attempt that failed; the retry policy decides about the next one",
    http: "POST /v1/runs/:run_id/fail",
  },
  "run.progress": {
    ...work,
    audit: "refusals",
    summary: "Report the progress of a run, and renew the leases of its worker",
    http: "POST /v1/runs/:run_id/progress",
  },
  events: {
    ...stream,
    isFresh: false,
    summary: "Events, as server-sent events; `Last-Event-ID` continues after a lost connection",
    input: object({
      types: optional(list(choice(eventTypeNames as readonly EventType[]), "", 100)),
      timerId: optional(timerId),
      keep: optional(count("", 1, 4_096)),
      begin: optional(flag()),
      streamId: optional(text("A unique ID; a later stream with the same ID takes over from this one")),
    }),
    output: gives<FeedItem>('`{ kind: "event", name, type, event, index }`, or `{ kind: "dropped", count, position }`'),
    http: "GET /v1/events",
  },
  stats: {
    ...stream,
    summary: "Figures, once a second",
    input: object({}),
    output: gives<RuntimeStats>(
      "figures, once a second: `{ atMs, monotonicMs, status, states, totals, lateness, clock, sizes, … }`",
    ),
  },
  "runtime.status": {
    ...read,
    summary: "The state of the runtime",
    input: object({}),
    output: gives<RuntimeStatus>(
      "`{ state, mode, dataDir, uuid, pid, version, startedAtMs, … }`, see docs/guide/json-output.md#runtimes",
    ),
  },
  "runtime.metrics": {
    ...read,
    ...here,
    audit: "refusals",
    summary: "The metrics of the runtime, of its recurring timers and of its tasks",
    input: object({ tenant, maxTimers }),
    output: gives<readonly Metric[]>("`[{ kind, name, help, samples }]`, see docs/operations/metrics.md"),
  },
  "runtime.shutdown": {
    ...change,
    role: "admin",
    scope: "server",
    byLeader: false,
    summary: "Shut the server down; not for tokens of a tenant",
    input: object({ drainMs: optional(count("Default: the drain of the runtime", 0, 2 ** 31 - 1)) }),
    output: gives<{
      readonly pid: number;
      readonly running: number;
      readonly cutRuns: readonly CutRun[];
    }>("`{ pid, running, cutRuns }` when runs have ended or were stopped; then the connection is closed"),
    http: "POST /v1/runtime/shutdown",
  },
  "notify.test": {
    ...change,
    role: "admin",
    scope: "server",
    summary: "Send a test to the channel of each rule for notifications",
    input: object({}),
    output: gives<readonly TestNotification[]>(
      "`[{ rule, channel, timerId, error? }]`; `run.wait` tells how each job ends",
    ),
  },
  "clock.trust": {
    ...change,
    role: "admin",
    scope: "server",
    summary: "Accept a clock that is earlier than the log, and move timers back to it",
    input: object({}),
    output: gives<{ readonly changed: boolean }>("`{ changed }`, which is false if the clock was already trusted"),
  },
  "journal.compact": {
    ...change,
    byLeader: false,
    summary: "Write a snapshot, and remove segments that the journal no longer needs",
    input: object({}),
    output: gives<{ readonly asOfEntry: number; readonly before: DirectorySizes; readonly after: DirectorySizes }>(
      "`{ asOfEntry, before, after }`",
    ),
  },
  "cluster.status": {
    ...read,
    ...here,
    summary: "The node that answers, and its cluster",
    input: object({}),
    output: gives<ClusterView>(
      "`{ nodeId, leaderId, term, commitIndex, appliedIndex, nodes }`, see docs/operations/cluster.md#status",
    ),
    http: "GET /v1/cluster/status",
  },
  "cluster.missing": {
    ...read,
    ...here,
    summary: "Timers that nodes of the cluster could not run, because something they need is missing there",
    input: object({ here: optional(flag("Only the node that is asked")) }),
    output: gives<MissingOnNodes>(
      "`{ nodes: [{ nodeId, count, timers: [{ timerId, missing }] }] }`: the first 10 timers that each could not run",
    ),
  },
  "cluster.transfer": {
    ...change,
    byLeader: false,
    summary: "Make another node the leader",
    input: object({ node: optional(count("Default the one with the most entries", 1)) }),
    output: gives<{ readonly leaderId: number }>("`{ leaderId }` once that node leads"),
  },
  "cluster.remove": {
    ...change,
    byLeader: false,
    summary: "Remove a node from the cluster permanently",
    input: object({ node: count("", 1) }),
    output: gives<{ readonly nodeId: number }>("`{ nodeId }` once it has left permanently"),
  },
  "cluster.join": {
    ...change,
    role: "admin",
    scope: "server",
    summary: "Refused: a node joins by itself, with `kron server join`",
    http: "POST /v1/cluster/join",
  },
  "cluster.leave": {
    ...change,
    role: "admin",
    scope: "server",
    summary: "Remove a node from the cluster permanently; not for tokens of a tenant",
    http: "POST /v1/cluster/leave",
  },
  "server.health": {
    ...read,
    ...here,
    role: "anyone",
    scope: "any",
    audit: "refusals",
    summary: "Whether the process answers",
    http: "GET /healthz",
  },
  "server.readiness": {
    ...read,
    ...here,
    role: "anyone",
    scope: "any",
    audit: "refusals",
    summary: "Whether requests should be sent here: status 200 or 503",
    http: "GET /readyz",
  },
  "server.metrics": {
    ...read,
    ...here,
    audit: "refusals",
    summary: "Counters and histograms for Prometheus; a tenant sees its own figures",
    http: "GET /metrics",
  },
  "server.openapi": {
    ...read,
    ...here,
    scope: "any",
    audit: "refusals",
    summary: "This document",
    http: "GET /v1/openapi.json",
  },
} as const satisfies Readonly<Record<string, Operation>>;

/** The name of an operation. */
export type OperationName = keyof typeof operations;

/** Operations on the socket of a runtime. */
export type MethodName<Kind extends Operation["kind"] = Operation["kind"]> = {
  [Name in OperationName]: (typeof operations)[Name] extends { readonly input: unknown; readonly kind: Kind }
    ? Name
    : never;
}[OperationName];

/** The input of an operation. */
export type InputOf<Name extends MethodName> = ValueOf<(typeof operations)[Name]["input"]>;

/** A change of one timer that needs no further code, see `Operation.messages`. */
export type TimerChange = {
  [Name in OperationName]: (typeof operations)[Name] extends { readonly messages: unknown } ? Name : never;
}[OperationName];

/** `pause` for `timer.pause`: the name of the method and of the command. */
export type VerbOf<Name> = Name extends `timer.${infer Verb}` ? Verb : never;

/** The output of an operation, or one of its items. */
export type OutputOf<Name extends MethodName> = ValueOf<(typeof operations)[Name]["output"]>;

/** The operations that return a list in pages. */
export type ListName = {
  [Name in MethodName]: (typeof operations)[Name] extends { readonly isList: true } ? Name : never;
}[MethodName];

/** Whether the operation returns a list in pages. */
export function isList(name: MethodName): name is ListName {
  return "isList" in operations[name];
}

/** The whole answer of an operation: its output, or all items of a list. */
export type AnswerOf<Name extends MethodName> = Name extends ListName ? OutputOf<Name>[] : OutputOf<Name>;

/**
 * Answers operations: a connection to a runtime, or the files of a directory. `null` stands for an input without members. For lists, use
 * `call-operation.ts`.
 */
export interface Caller {
  call<Name extends MethodName<"read" | "change">>(
    name: Name,
    ...asked: Asking<Name, CallOptions>
  ): Promise<OutputOf<Name>>;
  /** Only servers and supervisors have these. */
  call(
    name: "server.status" | "supervisor.reload" | "supervisor.restart",
    input?: null,
    options?: CallOptions,
  ): Promise<unknown>;
  stream<Name extends Exclude<MethodName<"stream">, ListName>>(
    name: Name,
    ...asked: Asking<Name, StreamOptions>
  ): AsyncIterableIterator<OutputOf<Name>>;
}

/** A connection to a runtime. */
export type RuntimeClient = Caller & Omit<IpcClient, keyof Caller>;

type Asking<Name extends MethodName, Options> =
  object extends InputOf<Name>
    ? [input?: InputOf<Name> | null, options?: Options]
    : [input: InputOf<Name>, options?: Options];

/** The methods on the socket of a runtime. */
export const methodNames = (Object.keys(operations) as OperationName[]).filter(
  (name): name is MethodName => "input" in operations[name],
);

/** Whether the operation takes a `requestId`, so that a repeated call takes effect only once. */
export function takesRequestId(name: MethodName): boolean {
  return "requestId" in operations[name].input.json.properties;
}

/**
 * All changes of one timer that need no further code. `verb` is `pause` for `timer.pause`, and `does` is the summary for its help. `options`
 * are the flags of the command with their descriptions. `needsMore` says whether it needs more than the id of the timer, and
 * `example` has the words for that.
 */
export const timerChanges = (Object.keys(operations) as OperationName[])
  .filter((name): name is TimerChange => "messages" in operations[name])
  .map((name) => {
    const { summary, input } = operations[name];
    const { example }: Operation = operations[name];
    const options = optionsOf(name).map(([member, { type, description }]) => {
      const flag = `--${member.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`)}`;
      return [type === "boolean" ? flag : `${flag} <${member}>`, lowered(String(description))] as const;
    });
    const needsMore = input.json.required.length > 1;
    const verb = name.slice("timer.".length) as VerbOf<TimerChange>;
    return { name, verb, summary, does: lowered(summary), options, needsMore, example: example?.split(" ") ?? [] };
  });

/** The members of the input that a user gives as options, with their schemas. */
export function optionsOf(name: TimerChange): (readonly [member: string, schema: JsonSchema])[] {
  return Object.entries(operations[name].input.json.properties).filter(
    ([member]) => member !== "id" && member !== "requestId",
  );
}

function lowered(sentence: string): string {
  return sentence.charAt(0).toLowerCase() + sentence.slice(1);
}
