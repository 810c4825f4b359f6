/** The operations on timers. */

import type { ImportedState } from "../../core/model/items/imported-state.ts";
import { maxInstantMs } from "../../core/time/instant.ts";
import type { HistoryEntry, RunView, TimerRow } from "../../core/views/views.ts";
import type { ScheduleResult } from "../results/change-results.ts";
import type { TimerDetails } from "../results/timer-details.ts";
import {
  anything,
  array,
  boolean,
  instant,
  integer,
  object,
  oneOf,
  openObject,
  optional,
  schemaOf,
  string,
  typed,
} from "../schemas/schema.ts";
import {
  by,
  changed,
  changedBy,
  changeInput,
  cursor,
  historyInput,
  id,
  limit,
  runId,
  targets,
  tenant,
  timerFilterFields,
  timerId,
  traceparent,
  version,
} from "./fields.ts";
import { change, type Operations, read, stream } from "./operation.ts";

const maxPayloadSize = optional(
  integer("Leave out a payload that's larger than this many bytes, and set `omittedPayloadBytes`", 0),
);
const startedRunState = oneOf(["running", "waiting"]);

const exportedRun = object({
  scheduledAtMs: integer("", 1, maxInstantMs),
  keyRun: integer(),
  ledger: string(),
  dueAtMs: integer("", 0, maxInstantMs),
  snoozeCount: integer(),
  waitKey: optional(anything()),
  payload: optional(string()),
});

export const timerOperations = {
  "timer.schedule": {
    ...change,
    summary: "Create a timer with a target, or replace an existing timer's options",
    input: changeInput({
      id,
      options: openObject(
        'The same options as `schedule()`: a schedule (`cron`, `every`, `after` or `at`), a target (`task`, `command`, `http` or `module`), and any others. For example: `{ "cron": "0 2 * * *", "timezone": "Europe/Rome", "task": "report", "payload": 1 }`. For a calendar interval, pass `every` (such as `2w` or `1mo`), `starts` (such as `2027-01-31T09:00`), and `timezone`. `ends` sets an end date',
      ),
      isDeclared: optional(
        boolean("Treat the call as a declaration, as before `start()`, leaving an identical one-time timer unchanged"),
      ),
      ifAbsent: optional(boolean("Fail if the timer already exists")),
      targets,
      traceparent,
      imported: optional(
        object({
          fromMs: optional(integer("The instant that the schedule is anchored to. Defaults to now")),
          isPaused: boolean("Create the timer in the paused state"),
          isScheduled: optional(boolean("For a task's job, false if it was enqueued")),
          runCount: optional(integer("How many of its `times` the timer has already run", 0)),
          waitingAtMs: optional(
            array(
              integer("", 1, maxInstantMs),
              "The scheduled times of a recurring timer's waiting jobs, oldest first",
              10_000,
            ),
          ),
          runs: optional(array(exportedRun, "The runs that have steps, signals, or a wait")),
          signals: optional(string("For a job that has no run yet, its ledger")),
          requestedAtMs: optional(integer("For a job, when `expireAfter` last started over", 0, maxInstantMs)),
          dependsOn: optional(openObject("For a blocked job, `{ jobs, on }`")),
          state: optional(typed<ImportedState>("Everything else that an export has. Only a new timer gets it")),
        }),
      ),
    }),
    output: typed<ScheduleResult>("`{ id, action }`. A timer without a target is rejected unless it's being imported"),
  },
  "timer.create": {
    ...change,
    summary: "Create a timer, or replace an existing timer's definition",
    http: "POST /v1/timers",
  },
  "timer.define": {
    ...change,
    summary: "Create or replace the timer with the ID in the path",
    http: "PUT /v1/timers/:id",
  },
  "timer.update": {
    ...change,
    summary: "Update only the given options. This never adds a run",
    input: changeInput({
      id,
      options: openObject("The same options as `schedule()`. Null removes an option"),
      timezone: optional(string("The time zone for a new `cron` that doesn't specify one")),
      targets,
      by,
    }),
    output: typed<ScheduleResult>("`{ id, action }`"),
    http: "PATCH /v1/timers/:id",
  },
  "timer.cancel": {
    ...change,
    summary: "Cancel a timer and its unfinished jobs; its history is kept",
    input: changeInput({ id, abort: optional(boolean("Also abort its running attempts")), by }),
    output: changed,
    messages: ["cancelled", "was already finished or cancelled"],
    http: "DELETE /v1/timers/:id",
  },
  "timer.pause": {
    ...change,
    summary: "Pause a timer until you resume it",
    input: changeInput({ id, by: changedBy }),
    output: changed,
    messages: ["paused", "was already paused"],
    http: "POST /v1/timers/:id/pause",
  },
  "timer.resume": {
    ...change,
    summary: "Resume a paused timer",
    input: changeInput({
      id,
      catchUp: optional(boolean("Apply the misfire policy to occurrences that passed while it was paused")),
      by: changedBy,
    }),
    output: changed,
    messages: ["resumed", "was not paused"],
    http: "POST /v1/timers/:id/resume",
  },
  "timer.dismiss": {
    ...change,
    summary: "Acknowledge a dead, missed, or late occurrence, so it's no longer a health issue",
    input: changeInput({ id, by: changedBy }),
    output: changed,
    messages: ["dismissed", "had nothing to dismiss"],
    http: "POST /v1/timers/:id/dismiss",
  },
  "timer.remove": {
    ...change,
    summary: "Delete a timer that isn't running, and free its ID",
    input: changeInput({ id }),
    output: changed,
    messages: ["removed", "was already removed"],
    http: "POST /v1/timers/:id/remove",
  },
  "timer.trigger": {
    ...change,
    summary: "Create a job now, in addition to the timer's schedule. A pending one-time timer is promoted instead",
    input: changeInput({
      id,
      payload: optional(anything("The payload for this run only. For a finished job, it replaces the stored payload")),
      version,
      by,
      targets,
      traceparent,
    }),
    output: object({
      id,
      jobId: string("The job that it created, or the unfinished one if the overlap policy has no room"),
      runId,
      state: startedRunState,
      action: optional(oneOf(["promoted", "unchanged"], "Only set for a job that hadn't finished")),
    }),
    http: "POST /v1/timers/:id/trigger",
  },
  "timer.get": {
    ...read,
    summary: "Get a timer",
    input: object({
      id,
      orNull: optional(boolean("Return null instead of an error if the timer doesn't exist")),
      includeJobs: optional(boolean("Also find an enqueued job, as it's stored. Only for Kron's own clients")),
      maxPayloadSize,
    }),
    output: typed<TimerDetails | null>(
      "`{ id, definition, anchorMs, timer, pauses }`, see [Views](docs/internals/ipc-protocol.md#views)",
    ),
    http: "GET /v1/timers/:id",
  },
  "timer.next": {
    ...read,
    summary: "List a timer's upcoming due times",
    input: object({ id, count: optional(integer("Default 10", 0, 10_000)) }),
    output: schemaOf<number[]>()(array(instant(), "due times")),
    http: "GET /v1/timers/:id/next",
  },
  "timer.list": {
    ...stream,
    summary: "List timers, sorted by ID",
    input: object({
      ...timerFilterFields,
      tenant,
      omitJobs: optional(boolean("Leave out enqueued jobs")),
      maxPayloadSize,
      limit,
      cursor,
    }),
    output: typed<TimerRow>("pages `{ items, next }`: timers as in `timer.get`, sorted by ID"),
    isList: true,
    http: "GET /v1/timers",
  },
  "timer.history": {
    ...stream,
    summary: "List a timer's run history, newest first",
    input: historyInput,
    output: typed<HistoryEntry>("pages `{ items, next, gaps }`: history entries, newest first"),
    isList: true,
    http: "GET /v1/timers/:id/occurrences",
  },
  "timer.events": {
    ...read,
    summary: "List the events of the last 1,000 occurrences, oldest first, in Kron for Python's format",
    http: "GET /v1/timers/:id/history",
  },
  "run.list": {
    ...read,
    summary: "List a timer's or job's unfinished runs, oldest first",
    input: object({ timerId, limit: integer("The maximum number of runs", 1, 1_000) }),
    output: typed<readonly RunView[]>("runs, oldest first"),
  },
} as const satisfies Operations;
