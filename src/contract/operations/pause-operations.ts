/** The operations that pause everything, or everything of one tenant's. */

import type { PauseResult } from "../results/results.ts";
import { pauseOfAll } from "../schemas/queue-schemas.ts";
import {
  array,
  boolean,
  duration,
  instant,
  integer,
  nullable,
  object,
  optional,
  schemaOf,
  string,
} from "../schemas/schema.ts";
import { changeInput, pauseDryRun, timeParam, timerId } from "./fields.ts";
import { change, type Operations, read } from "./operation.ts";

const pausedTenant = optional(
  string("Apply only to this tenant's timers. Defaults to all timers", { min: 1, max: 200 }),
);
const occurrenceCounts = {
  runCount: integer("Occurrences that their misfire policies keep. Other pauses and limits still apply"),
  missedCount: integer("Occurrences that will be missed"),
};
const pauseResult = schemaOf<PauseResult>()(
  object({
    changed: boolean("False if the request was a no-op"),
    pause: optional(pauseOfAll),
    asOfMs: instant("When the pause ends, or an hour from now if it's indefinite"),
    timerCount: integer("Timers and jobs covered by the pause, excluding those paused individually"),
    pausedCount: integer("Timers that are paused individually and will stay paused"),
    runningCount: integer("Attempts in progress, which keep running"),
    waitingCount: integer("Runs that are waiting for an attempt when the pause ends"),
    dueCount: integer("Occurrences that fall within the pause"),
    ...occurrenceCounts,
    timers: array(
      object({ timerId, tenant: nullable(string()), ...occurrenceCounts }),
      "The 20 timers that miss the most occurrences",
    ),
  }),
);

export const pauseOperations = {
  "all.pause": {
    ...change,
    outboxWait: "none",
    summary: "Pause all timers and jobs. Running attempts continue, and new jobs wait",
    input: changeInput({
      for: optional(duration("How long to pause, such as `2h`. Defaults to pausing until resumed")),
      until: timeParam("When to resume automatically. An alternative to `for`"),
      reason: optional(string("A note to display with the pause", { max: 200 })),
      dryRun: pauseDryRun,
      tenant: pausedTenant,
    }),
    output: pauseResult,
    http: "POST /v1/pause",
  },
  "all.resume": {
    ...change,
    summary: "Resume all timers and jobs, applying misfire policies to occurrences that passed while paused",
    input: changeInput({ dryRun: pauseDryRun, tenant: pausedTenant }),
    output: pauseResult,
    http: "POST /v1/resume",
  },
  "pause.list": {
    ...read,
    outboxWait: "none",
    summary: "List active global and per-tenant pauses",
    input: object({ tenant: optional(string("Only pauses that affect this tenant")) }),
    output: array(pauseOfAll, "pauses"),
    http: "GET /v1/pauses",
  },
} as const satisfies Operations;
