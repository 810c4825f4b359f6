/** Timers, runs and history as users see them, everywhere. Times are epoch milliseconds. */

import type { TargetSpec, TimerDefinition } from "../model/definition.ts";
import type { HistoryGaps } from "../model/history.ts";
import type { Tenant } from "../model/ids.ts";
import type { AttemptOutcome, Ending, RunOutcome } from "../model/outcome.ts";
import type { LoggedDetails } from "../model/record.ts";
import type { ScheduleOptions } from "../options/options.ts";

/**
 * What a timer is doing. `paused`: also while a run continues. `orphaned`: on record, but nothing here can execute it. `missed`: it has ended,
 * and its last occurrence did not run. `cancelled`: the timer was cancelled, or the run of a one-shot.
 */
export type TimerState =
  | "scheduled"
  | "running"
  | "retrying"
  | "waiting"
  | "paused"
  | "orphaned"
  | "completed"
  | "dead"
  | "missed"
  | "cancelled";

/** Every state a timer can be in. */
export const timerStates: readonly TimerState[] = [
  ...(["scheduled", "running", "retrying", "waiting", "paused"] as const),
  ...(["orphaned", "completed", "dead", "missed", "cancelled"] as const),
];

/** An error as events and history show it. */
export interface ErrorInfo {
  readonly name: string;
  readonly message: string;
  /** The stack trace, truncated to fit in the journal. */
  readonly stack?: string;
  readonly code?: string;
  /** Particulars such as `exitCode`, `signal`, `status` or the end of `stderr`; up to 2 KiB as msgpack. */
  readonly details?: LoggedDetails;
}

/**
 * A timer. Times are epoch milliseconds; undefined when there is none. `Kron`, `Client`, [HTTP](docs/guide/http-api.md) and
 * [`--json`](docs/guide/json-output.md) all return these fields.
 */
export interface TimerView {
  /** Unique within its tenant. */
  readonly id: string;
  /** Null for a timer without a tenant. */
  readonly tenant: Tenant;
  readonly state: TimerState;
  /**
   * The options with which `schedule()` would create it again, with its payload. Values that may be secrets, in
   * headers, variables and URLs, are `[redacted]`. Durations are strings. Don't modify them: timers with equal options
   * may share one frozen object.
   */
  readonly options: ScheduleOptions;
  /** A copy of the payload. */
  readonly payload: unknown;
  /** Its own tags, which are also in `options`, and those of its task. */
  readonly tags: readonly string[];
  readonly createdAtMs: number;
  /** When the next occurrence is due, jitter included; also one in the past that has not become a run. */
  readonly nextRunAtMs: number | undefined;
  /** When the next attempt of a run that failed is due. */
  readonly nextRetryAtMs: number | undefined;
  /** The scheduled time of the most recently finished occurrence. */
  readonly lastScheduledAtMs: number | undefined;
  /** When that occurrence finished. */
  readonly lastFinishedAtMs: number | undefined;
  /** How long its attempts took. */
  readonly lastDurationMs: number | undefined;
  /** Its outcome. */
  readonly lastOutcome: RunOutcome | undefined;
  /** The latest error, of the current run or of the last one. A run that succeeds at its first attempt clears it. */
  readonly lastError: ErrorInfo | undefined;
  /** Attempts running now. */
  readonly runningCount: number;
  /** Runs waiting to start. */
  readonly waitingCount: number;
  /** Successful runs over the timer's lifetime. */
  readonly succeededCount: number;
  /** Dead runs over the timer's lifetime. */
  readonly deadCount: number;
  /** Missed occurrences over the timer's lifetime. */
  readonly missedCount: number;
  /** Occurrences skipped because of `overlap`, over the timer's lifetime. */
  readonly skippedCount: number;
  /** Retry attempts in the last seven days. */
  readonly retriesIn7Days: number;
  /** The token of the latest attempt; 0 before the first. It never decreases, even if the timer is cancelled and made again. */
  readonly fencingToken: number;
  /** What delays its runs: a pause of everything, that no process has its task, a limit of the task, or full slots. Lists have only the pause. */
  readonly delayedBy?: string;
}

/** A timer as operations give it. Users get only `timer`; Kron's own commands need the rest. */
export interface TimerRow {
  /** The id in the log, which includes the tenant. */
  readonly id: string;
  /** Without secrets. */
  readonly definition: TimerDefinition;
  /** The instant from which its schedule counts. */
  readonly anchorMs: number;
  readonly timer: TimerView;
}

/** A process that executes runs. */
export interface ProcessName {
  /** `KRON_PROCESS_NAME`, else `process.title`, else the package and script name. */
  readonly name: string;
  /** `KRON_HOST_NAME`, else the machine's host name. */
  readonly host: string;
  readonly pid: number;
}

/**
 * What a late run waited for: a free `slot`, a `process` with its handler, its task's `limit`, an earlier `run` of its
 * timer, the `runtime` to start, or the end of a `pause`.
 */
export type WaitReason = "slot" | "process" | "limit" | "run" | "runtime" | "pause";

/** A line that a function has written with `context.log`. */
export interface LogLine {
  readonly atMs: number;
  readonly attempt: number;
  /** `debug` lines aren't stored with the run. */
  readonly level: "debug" | "info" | "warn" | "error";
  /** Truncated to 1,000 characters. */
  readonly message: string;
  /** As JSON has them. Values with secret names are `[redacted]`. */
  readonly fields?: Readonly<Record<string, unknown>>;
}

/** What a run says about itself. Members that are not known are absent. */
export interface RunFacts {
  /** The process that has, or had, its latest attempt. */
  readonly process?: ProcessName;
  /** How long after its due time, with jitter, the first attempt began. */
  readonly lateMs?: number;
  /** Only if it began at least a second late. */
  readonly waitedFor?: WaitReason;
  /** Who has started it by hand: the user of a command, the name of a token, or `by` of `trigger`. */
  readonly startedBy?: string;
  /** Its lines from the level `info` on: the first 10 and the latest, at most 100 in all. */
  readonly log?: readonly LogLine[];
  /** How many lines are missing after the first 10. */
  readonly droppedLineCount?: number;
}

/** A run that has not ended. Times are epoch milliseconds, undefined when there is none. */
export interface RunView extends RunFacts {
  readonly runId: string;
  readonly timerId: string;
  readonly tenant: Tenant;
  /** `waiting` for a slot or for the previous run, `running`, or `retrying` (between attempts). */
  readonly state: "waiting" | "running" | "retrying";
  /** Whether the run was triggered manually. */
  readonly isManual: boolean;
  /** The number of the running attempt, or of the latest; 0 before the first. */
  readonly attempt: number;
  readonly maxAttempts: number;
  /** The scheduled time of the occurrence. */
  readonly scheduledAtMs: number;
  /** When the run was recorded as due. */
  readonly dueAtMs: number;
  /** When the running attempt, or the latest, was started. */
  readonly startedAtMs: number | undefined;
  /** When the next attempt is due, between two. */
  readonly retryAtMs: number | undefined;
  /** How many occurrences were missed just before this one. */
  readonly missedCount: number;
  readonly target: TargetSpec["kind"];
  readonly task: string | undefined;
  /** The worker that executes it. */
  readonly workerId: string | undefined;
  /** The token of the running attempt, or of the latest. */
  readonly fencingToken: number;
  /** When its worker loses it, unless the worker sends a heartbeat. */
  readonly leaseEndsAtMs: number | undefined;
  /** The latest progress that it has reported: `{ fraction, note }`, or what a worker in another language sends. */
  readonly progress: unknown;
  /** The attempts that have failed so far. */
  readonly failures: readonly AttemptView[];
}

/** The states of a run that has not ended. */
export const runStates: readonly RunView["state"][] = ["waiting", "running", "retrying"];

/** A run is late if it begins at least this long after its due time. */
export const lateMsMin = 1_000;

/** One attempt that did not succeed. */
export interface AttemptView {
  /** The attempt number, starting at 1. */
  readonly attempt: number;
  readonly outcome: AttemptOutcome;
  readonly endedAtMs: number;
  readonly durationMs: number;
  readonly error: ErrorInfo;
  /** How it was ended by force; absent if it ended by itself. */
  readonly ending?: Ending;
  readonly process?: ProcessName;
  /** The worker that had it, and its fencing token; only of timers with `task`. */
  readonly workerId?: string;
  readonly fencingToken?: number;
}

/** One finished occurrence, or `count` of them that share an outcome without having run. */
export interface HistoryEntry extends RunFacts {
  readonly timerId: string;
  readonly outcome: RunOutcome;
  /** Undefined when no run was made (MISSED, SKIPPED_OVERLAP). */
  readonly runId: string | undefined;
  /** Whether the run was triggered manually. */
  readonly isManual: boolean;
  /** The scheduled time of the first occurrence in this entry. */
  readonly scheduledAtMs: number;
  /** The scheduled time of the last one. */
  readonly lastScheduledAtMs: number;
  /** The number of occurrences in this entry. More than 1 only if they didn't run. */
  readonly count: number;
  /** When the occurrence was recorded as due. */
  readonly dueAtMs: number;
  /** When the last attempt started. */
  readonly startedAtMs: number | undefined;
  readonly finishedAtMs: number;
  /** How long the last attempt took. */
  readonly durationMs: number | undefined;
  readonly attempts: number;
  /** How many occurrences were missed just before this one. */
  readonly missedCount: number;
  /** The first 4 and the last 16 of them, when there were more. */
  readonly failures: readonly AttemptView[];
  /** The handler's return value. */
  readonly result?: unknown;
  /** Why there's no result, if it couldn't be stored. */
  readonly resultNote?: string;
  /** Why the occurrence was cancelled or missed. */
  readonly reason?: string;
  /** Of a run that was cancelled: how its last attempt was ended by force. */
  readonly ending?: Ending;
  /** The worker that had the last attempt, and its fencing token; only of timers with `task`. */
  readonly workerId?: string;
  readonly fencingToken?: number;
  /** The latest progress that it has reported, as in `RunView`. */
  readonly progress?: unknown;
}

/** What a search has found: a timer that is `scheduled`, `paused` or `waiting`, a run that has not ended, or a `finished` occurrence. */
export type SearchState = "scheduled" | "paused" | "waiting" | "running" | "retrying" | "finished";

/** Every `SearchState`. */
export const searchStates: readonly SearchState[] = ["scheduled", "paused", ...runStates, "finished"];

/** One occurrence that a search has found. Members without a value are absent. */
export interface SearchItem {
  readonly timerId: string;
  readonly tenant: Tenant;
  readonly state: SearchState;
  /** When it has finished; until then its due time. */
  readonly atMs: number;
  /** The timer's and its task's tags. For a finished run, as they were when it finished. */
  readonly tags: readonly string[];
  readonly runId?: string;
  readonly outcome?: RunOutcome;
  readonly task?: string;
  readonly payload?: unknown;
  /** Of the last attempt that failed, unless the run has succeeded since. */
  readonly error?: ErrorInfo;
  /** What delays it now, as in `TimerView`. */
  readonly delayedBy?: string;
  /** All about a finished occurrence. */
  readonly entry?: HistoryEntry;
  /** All about a run that has not ended. */
  readonly run?: RunView;
}

/** The answer of a search. */
export interface SearchPage extends HistoryGaps {
  /** What has not ended comes first. In both parts the newest comes first. */
  readonly items: readonly SearchItem[];
  /** The `cursor` that continues after these items; absent if the search has looked at everything. */
  readonly next?: string;
  /** About how far back the search has looked; absent if it has looked at no history. */
  readonly searchedToMs?: number;
}
