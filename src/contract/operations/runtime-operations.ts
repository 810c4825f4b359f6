/** The operations that need a whole runtime: its processes, its files, or its streams. */

import { type EventType, eventTypeNames } from "../events/event-types.ts";
import type { Erasure } from "../results/erasure-results.ts";
import type {
  DirectorySizes,
  FeedItem,
  InterruptedRun,
  RuntimeStats,
  RuntimeStatus,
  TaskView,
} from "../results/results.ts";
import { array, boolean, integer, object, oneOf, optional, string, typed } from "../schemas/schema.ts";
import { runId, timerId } from "./fields.ts";
import { change, localOnly, type Operations, read, serverAdmin, stream } from "./operation.ts";

export const runtimeOperations = {
  "task.list": {
    ...read,
    summary: "List tasks, with the processes that handle them and their run counts",
    input: object({}),
    output: typed<readonly TaskView[]>(
      "`[{ task, pids, workers, waitingCount, … }]`, see docs/reference/json-output.md#timers-and-runs",
    ),
  },
  "run.output": {
    ...stream,
    ...localOnly,
    summary: "Stream a run's output",
    input: object({ timerId, runId, follow: optional(boolean("Keep streaming until the run finishes")) }),
    output: typed<Uint8Array>(
      "the run's output, in chunks of up to 64 KiB; with `follow: true`, until the run finishes",
    ),
  },
  "output.list": {
    ...read,
    ...localOnly,
    summary: "List a timer's runs that have output",
    input: object({ timerId }),
    output: typed<readonly string[]>("run IDs, newest first"),
  },
  events: {
    ...stream,
    outboxWait: "none",
    isLocal: true,
    isLinearizable: false,
    summary: "Stream events as they happen",
    input: object({
      types: optional(array(oneOf(eventTypeNames as readonly EventType[]), "", 100)),
      timerId: optional(timerId),
      keep: optional(integer("", 1, 4_096)),
      begin: optional(boolean()),
      streamId: optional(
        string("A unique ID, which for an attached app is its own. A later stream with the same ID replaces this one"),
      ),
    }),
    output: typed<FeedItem>('`{ kind: "event", name, type, event, index }`, or `{ kind: "dropped", count, position }`'),
    http: "GET /v1/events",
  },
  stats: {
    ...stream,
    outboxWait: "none",
    isLocal: true,
    summary: "Stream stats once a second",
    input: object({}),
    output: typed<RuntimeStats>(
      "stats, once a second: `{ atMs, monotonicMs, status, states, totals, lateness, clock, sizes, … }`",
    ),
  },
  "runtime.status": {
    ...read,
    outboxWait: "none",
    isLocal: true,
    summary: "Get the scheduler's status",
    input: object({
      clusterWide: optional(boolean("On a follower, report the leader's runs and processes instead of this node's")),
    }),
    output: typed<RuntimeStatus>(
      "`{ state, mode, dataDir, uuid, pid, version, startedAtMs, … }`, see docs/reference/json-output.md#runtimes",
    ),
  },
  "runtime.shutdown": {
    ...change,
    ...serverAdmin,
    requiresLeader: false,
    summary: "Shut down Kron gracefully. Over HTTP, tenant-scoped tokens are rejected",
    input: object({ drainMs: optional(integer("Defaults to the configured drain timeout", 0, 2 ** 31 - 1)) }),
    output: typed<{
      readonly pid: number;
      readonly running: number;
      readonly interruptedRuns: readonly InterruptedRun[];
    }>("`{ pid, running, interruptedRuns }` once all runs have finished or been stopped; the connection then closes"),
    http: "POST /v1/runtime/shutdown",
  },
  "journal.compact": {
    ...change,
    outboxWait: "none",
    requiresLeader: false,
    summary: "Write a snapshot, delete the journal segments that it covers, and erase what was removed or has expired",
    input: object({
      acceptMissingRows: optional(
        boolean(
          "Record missing history as lost, and stop reporting it. Defaults to true. With false, it only erases if it has to",
        ),
      ),
    }),
    output: typed<{
      readonly asOfEntry: number;
      readonly before: DirectorySizes;
      readonly after: DirectorySizes;
      readonly erasure?: Erasure;
    }>("`{ asOfEntry, before, after, erasure }`. `erasure.left` lists what couldn't be erased"),
  },
} as const satisfies Operations;
