/** The operations that check on Kron and keep it in order. */

import { maxImportedCount } from "../../core/model/field-checks.ts";
import type { ImportedRow } from "../../core/model/runs/imported-row.ts";
import type { LoggedMark } from "../../core/state/sync-marks.ts";
import { maxInstantMs } from "../../core/time/instant.ts";
import type { Metric, TestNotification } from "../results/results.ts";
import { health } from "../schemas/health-schemas.ts";
import { array, integer, object, optional, string, typed } from "../schemas/schema.ts";
import { changeInput, tenant, wait } from "./fields.ts";
import { change, localOnly, type Operations, read, serverAdmin } from "./operation.ts";

/** The cardinality limit for `runtime.metrics`. */
export const maxTimers = optional(
  integer("The maximum number of timers that get their own series. Default 1,000", 0, 100_000),
);

/** The default number of timers that get their own metric series. */
export const defaultMaxMetricTimers = 1_000;

/** The maximum number of marks in one `sync.mark` call. */
export const maxMarksPerCall = 500;
/** The maximum number of rows in one `history.import` call. */
export const maxRowsPerCall = 500;
const loggedMark = typed<LoggedMark>("`[id, source, settled, pending]`");

export const adminOperations = {
  health: {
    ...read,
    outboxWait: "none",
    // A node without a leader has to be able to report that.
    isLinearizable: false,
    audit: "rejections",
    summary:
      "Run the health checks, and list the issues that need attention and those that cleared in the last 24 hours",
    input: object({ tenant, wait }),
    output: health,
    http: "GET /v1/health",
  },
  "runtime.metrics": {
    ...read,
    ...localOnly,
    audit: "rejections",
    summary: "Get metrics for the scheduler, its recurring timers and its tasks",
    input: object({ tenant, maxTimers }),
    output: typed<readonly Metric[]>("`[{ kind, name, help, samples }]`, see docs/operations/metrics.md"),
  },
  "notify.test": {
    ...change,
    ...serverAdmin,
    summary: "Send a test alert to each notification rule's channel",
    input: changeInput({}),
    output: typed<readonly TestNotification[]>(
      "`[{ rule, channel, timerId, error? }]`; use `job.wait` to get each job's result",
    ),
  },
  "clock.trust": {
    ...change,
    ...serverAdmin,
    summary: "Trust a clock that is behind the journal, and move timers back to match it",
    input: changeInput({}),
    output: typed<{ readonly changed: boolean }>("`{ changed }`, which is false if the clock was already trusted"),
  },
  "outbox.report": {
    ...change,
    ...serverAdmin,
    requiresLeader: false,
    summary: "Report what's in the outbox table, for the health checks and metrics",
    input: object({
      waiting: integer("Jobs that haven't been picked up", 0),
      oldestWaitingMs: integer("The oldest one's age", 0),
      rejected: integer("Jobs whose row has an error", 0),
      error: optional(string("The newest one's error")),
    }),
    output: typed<null>("null"),
  },
  "sync.marks": {
    ...read,
    ...serverAdmin,
    summary: "List the sync marks, which record the config or crontab that declared each timer",
    input: object({}),
    output: array(
      loggedMark,
      "marks, each `[id, source, settled, pending]`, see docs/internals/journal-format.md#timers",
    ),
  },
  "sync.mark": {
    ...change,
    ...serverAdmin,
    summary: "Set sync marks, or remove those that have no fingerprints",
    input: changeInput({ marks: array(loggedMark, "As in `sync.marks`", maxMarksPerCall) }),
    output: typed<null>("null"),
  },
  "state.import": {
    ...change,
    ...serverAdmin,
    summary: "Prepare for an export's jobs, by raising these numbers to at least its own, for `kron import`",
    input: changeInput({
      recordCount: integer("How many records its log had", 0, maxImportedCount),
      usedThroughMs: integer("The latest due time that a forgotten job's idempotency key has", 0, maxInstantMs),
      retention: array(integer("", 0), "Its retention limits, as in `RETENTION_SET`", 100),
    }),
    output: typed<null>("null"),
  },
  "ids.import": {
    ...change,
    ...serverAdmin,
    summary: "Reserve the IDs of an export's pruned jobs, before any of its history, for `kron import`",
    input: changeInput({
      key: array(integer("", 0, 2 ** 32 - 1), "The two words that the IDs were hashed with", 2),
      entries: string("The hashed IDs, in Base64", { max: 100_000 }),
    }),
    output: typed<null>("null"),
  },
  "history.import": {
    ...change,
    ...serverAdmin,
    summary: "Add the finished runs from an export that the history doesn't have yet, for `kron import`",
    input: changeInput({
      rows: array(typed<ImportedRow>("A history row"), "Oldest first", maxRowsPerCall),
      sourceRows: array(integer("", 1), "The number by which the export refers to each row", maxRowsPerCall),
      knownRows: optional(
        array(typed<readonly [number, number]>(), "`[source row, row]` for the earlier rows that these refer to"),
      ),
      findOnly: optional(array(integer("", 0), "The positions of the rows to leave out if they're missing")),
      claimedRows: optional(
        array(integer("", 0), "The previous call's result, so that a row that looks the same gets its own"),
      ),
    }),
    output: typed<{ readonly rows: readonly number[] }>(
      "`{ rows }`, with each one's number in the history, or 0 if it was left out",
    ),
  },
} as const satisfies Operations;
