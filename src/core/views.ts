/** Timers, runs and history as users see them, everywhere. Times are epoch milliseconds. */

import type { TargetSpec, TimerDefinition } from "./definition.ts";
import type { HistoryGaps } from "./history.ts";
import type { Tenant } from "./ids.ts";
import type { ScheduleOptions } from "./options/options.ts";
import type { AttemptOutcome, Ending, RunOutcome } from "./outcome.ts";
import type { LoggedDetails } from "./record.ts";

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
  readonly stack?: string;
  readonly code?: string;
  /** Particulars such as `exitCode`, `signal`, `status` or the end of `stderr`; up to 2 KiB as msgpack. */
  readonly details?: LoggedDetails;
}

/** A timer. Times are epoch milliseconds; undefined when there is none. */
export interface TimerView {
  /** Unique within its tenant. */
  readonly id: string;
  /** Null for a timer without a tenant. */
  readonly tenant: Tenant;
  readonly state: TimerState;
  /**
   * The options with which `schedule()` would create it again, with its payload. Values that may be secrets, in headers, variables and
   * URLs, are `[redacted]`. They are frozen, as timers with equal options share them.
   */
  readonly options: ScheduleOptions;
  readonly payload: unknown;
  /** Its own tags, which are also in `options`, and those of its task. */
  readonly tags: readonly string[];
  readonly createdAtMs: number;
  /** When the next occurrence is due, jitter included; also one in the past that has not become a run. */
  readonly nextRunAtMs: number | undefined;
  /** When the next attempt of a run that failed is due. */
  readonly nextRetryAtMs: number | undefined;
  readonly lastScheduledAtMs: number | undefined;
  readonly lastFinishedAtMs: number | undefined;
  readonly lastDurationMs: number | undefined;
  readonly lastOutcome: RunOutcome | undefined;
  /** The latest error, of the current run or of the last one. A run that succeeds at its first attempt clears it. */
  readonly lastError: ErrorInfo | undefined;
  readonly runningCount: number;
  readonly waitingCount: number;
  readonly succeededCount: number;
  readonly deadCount: number;
  readonly missedCount: number;
  readonly skippedCount: number;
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
  readonly name: string;
  readonly host: string;
  readonly pid: number;
}

/** What a late run has waited for, see `waitReasons`. */
export type WaitReason = "slot" | "process" | "limit" | "run" | "runtime" | "pause";

/** A line that a function has written with `context.log`. */
export interface LogLine {
  readonly atMs: number;
  readonly attempt: number;
  readonly level: "debug" | "info" | "warn" | "error";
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
  readonly state: "waiting" | "running" | "retrying";
  readonly isManual: boolean;
  /** The number of the running attempt, or of the latest; 0 before the first. */
  readonly attempt: number;
  readonly maxAttempts: number;
  readonly scheduledAtMs: number;
  readonly dueAtMs: number;
  /** When the running attempt, or the latest, was started. */
  readonly startedAtMs: number | undefined;
  /** When the next attempt is due, between two. */
  readonly retryAtMs: number | undefined;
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
  readonly isManual: boolean;
  readonly scheduledAtMs: number;
  readonly lastScheduledAtMs: number;
  readonly count: number;
  readonly dueAtMs: number;
  readonly startedAtMs: number | undefined;
  readonly finishedAtMs: number;
  readonly durationMs: number | undefined;
  readonly attempts: number;
  readonly missedCount: number;
  /** The first 4 and the last 16 of them, when there were more. */
  readonly failures: readonly AttemptView[];
  readonly result?: unknown;
  readonly resultNote?: string;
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
