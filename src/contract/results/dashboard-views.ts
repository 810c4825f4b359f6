/**
 * Response types for the dashboard's queries, such as `overview`, `timeline` and `timer.table`.
 *
 * Responses contain only data, and the UI supplies the wording. IDs are relative to the tenant, unless a query covers
 * all tenants. Times are epoch milliseconds. Unless noted, a missing property means "unknown" or "none", and values
 * aren't estimates.
 */

import type { ItemDefinition } from "../../core/model/items/item-definition.ts";
import type { RunOutcome } from "../../core/model/runs/outcome.ts";
import type { Pause } from "../../core/state/queues/pauses.ts";
import type { ClusterView } from "../../core/views/cluster-view.ts";
import type { ConditionCounts } from "../../core/views/timer-condition.ts";
import type { HistoryEntry, RunView, TimerView } from "../../core/views/views.ts";
import type { JobState } from "./job-views.ts";

export interface AggregatedResponse {
  /** When the data was collected. With many timers, a result is reused for a few seconds. */
  readonly atMs: number;
  /**
   * False if `wait` ran out, in which case older runs are missing, and on a first request possibly all timer counts.
   * Poll again to continue.
   */
  readonly isComplete: boolean;
}

/** A response that required a scan of all timers. */
export interface ScanResponse extends AggregatedResponse {
  /** How long the scan occupied the event loop, so that a client can pace its polling. */
  readonly scanMs: number;
}

/**
 * The group that runs are counted under: a single timer, a task's jobs, timers whose IDs start with `id` (such as
 * `renew:`), or the overflow that didn't fit in the response.
 */
export interface GroupKey {
  readonly kind: "timer" | "task" | "prefix" | "others";
  readonly id: string;
}

/**
 * The start of a runtime or an `application` (an attached app or a worker). In a cluster or on PostgreSQL, a failover
 * counts as a runtime start.
 */
export interface ProcessStart {
  readonly kind: "runtime" | "application";
  readonly atMs: number;
  readonly name?: string | undefined;
}

/** A period of downtime, when no runtime was running. */
export interface Downtime {
  readonly fromMs: number;
  readonly toMs: number;
  /** False after a crash, in which case `fromMs` is the last sign of life and the runtime died some time later. */
  readonly isExact: boolean;
}

export interface DeadRun {
  readonly timerId: string;
  readonly jobId: string;
  readonly atMs: number;
  /** A summary of the last error, up to 300 characters. */
  readonly message: string;
}

/** One timer group's runs within a `FailureGroup`. */
export interface FailedTimerGroup extends GroupKey {
  readonly count: number;
  readonly firstAtMs: number;
  readonly last: DeadRun;
  /**
   * The number of its timers and jobs whose latest result is this failure, unless they've been cancelled, dismissed, or
   * removed.
   */
  readonly openCount: number;
  /** The most recent of those unresolved failures. */
  readonly lastOpen?: DeadRun | undefined;
  /** For a single timer: when its first success after `last` finished. */
  readonly recoveredAtMs?: number | undefined;
}

/** Dead runs with the same error. */
export interface FailureGroup {
  /** The error's fingerprint, or `others` if there are too many errors to tell apart. */
  readonly key: string;
  /** The latest message, split into parts. Odd-indexed parts, such as numbers and IDs, vary between runs. */
  readonly parts: readonly string[];
  readonly errorName: string;
  readonly count: number;
  readonly firstAtMs: number;
  readonly lastAtMs: number;
  /** The period's inclusive end, if the error also occurred after it. */
  readonly untilMs?: number;
  /** Run counts in 28 equal buckets across the requested period, oldest first. */
  readonly counts: readonly number[];
  /** Up to 10. Groups with unresolved failures come first, then the most recent. */
  readonly timerGroups: readonly FailedTimerGroup[];
  readonly timerGroupCount: number;
  /** The unresolved failures across all timer groups, and the first 1,000 of their IDs, for retrying. */
  readonly openCount: number;
  readonly openIds: readonly string[];
  /**
   * A process start within the hour before `firstAtMs`, if in the previous 7 days the work succeeded and the error
   * didn't occur.
   */
  readonly afterStart?: ProcessStart | undefined;
}

export interface FailureList extends AggregatedResponse {
  readonly fromMs: number;
  /** The number of dead runs since `fromMs`, including those in omitted groups. */
  readonly count: number;
  /** Includes errors from before `fromMs` that are still unresolved, so it can exceed `count`. */
  readonly groupCount: number;
  /** Up to 100. Groups with unresolved failures come first, then the largest. */
  readonly groups: readonly FailureGroup[];
}

/** A process that executes runs. */
export interface ProcessRow {
  /**
   * The `runtime` hosts the engine, an `application` is attached to it, a `host` executes modules, and a `worker` polls
   * over HTTP.
   */
  readonly kind: "runtime" | "application" | "host" | "worker";
  readonly name: string;
  /** Such as `ready`, `unresponsive`, `lost`, `starting` or `draining`. */
  readonly state: string;
  readonly pid?: number | undefined;
  readonly tasks: readonly string[];
  readonly runningCount: number;
  readonly startedAtMs?: number | undefined;
  /** Set if it's unresponsive, or is a lost worker with a task that no other has. */
  readonly unresponsiveSinceMs?: number | undefined;
  readonly lostAtMs?: number | undefined;
  /** See `LostProcess.noticedAtMs`. */
  readonly noticedAtMs?: number | undefined;
  /** The name of its process, if `name` is a worker's ID or a supervisor's instance. */
  readonly processName?: string | undefined;
}

/** The `process.list` response. A tenant sees only its own workers. */
export interface ProcessList {
  /** Up to 200, lost and unresponsive ones first. */
  readonly processes: readonly ProcessRow[];
  readonly processCount: number;
  /** Includes processes that aren't listed. */
  readonly countsByState: Readonly<Record<string, number>>;
  readonly cluster?: ClusterView | undefined;
  /** The latest starts, newest first. */
  readonly starts: readonly ProcessStart[];
  /** The latest losses in the last 24 hours, newest first. */
  readonly losses: readonly { readonly name: string; readonly atMs: number; readonly noticedAtMs?: number }[];
  /** The queues that have jobs, or that a live process has tasks for, but that no process runs. */
  readonly unservedQueues: readonly string[];
}

export interface Overview extends AggregatedResponse {
  /** Unfinished timers, excluding tasks' jobs. */
  readonly timerCount: number;
  /** True if there are no timers, no jobs, and no history. */
  readonly isEmpty: boolean;
  /** The five timers or groups that are due soonest. `count` of a group's timers are due at `atMs`. */
  readonly upcoming: readonly { readonly timerGroup: GroupKey; readonly atMs: number; readonly count: number }[];
  /**
   * The minute in the next 24 hours when the most timers are next due, if there are at least 50. `prefix` is their
   * common ID prefix.
   */
  readonly peak?: { readonly atMs: number; readonly count: number; readonly prefix?: string | undefined } | undefined;
  /** The time zones that timers use, each with samples, so the UI can explain upcoming daylight saving changes. */
  readonly zones: readonly { readonly timezone: string; readonly timers: readonly ZonedTimer[] }[];
}

/** A sample cron or calendar timer. The overview has one per distinct definition, up to 50. */
export interface ZonedTimer {
  readonly id: string;
  readonly schedule: ItemDefinition["schedule"];
  readonly endsMs?: number | undefined;
}

/** Run counts per timeline step. Runs are bucketed by start time, and missed ones by due time. All-zero arrays are omitted. */
export interface StepCounts {
  readonly succeeded?: readonly number[];
  readonly dead?: readonly number[];
  readonly missed?: readonly number[];
  /** Missed on purpose, because the timer was paused, changed, or cancelled. */
  readonly dropped?: readonly number[];
  /** An estimate for `every` schedules and timers with jitter. */
  readonly due?: readonly number[];
}

export type PastSeries = Exclude<keyof StepCounts, "due">;

/** A run on the timeline, or the occurrences that were missed together within one step. */
export interface Mark {
  readonly outcome: RunOutcome | "RUNNING";
  /** The counts that include it, if any do. */
  readonly series?: PastSeries | undefined;
  readonly timerId: string;
  readonly runId?: string | undefined;
  /**
   * A run waited from `dueAtMs` to `fromMs`. For missed occurrences, `fromMs` and `toMs` are the first and last due
   * times.
   */
  readonly dueAtMs: number;
  readonly fromMs: number;
  readonly toMs: number;
  readonly count: number;
  /** Set for missed occurrences whose schedule has since changed or gone. They're taken to be evenly spaced. */
  readonly isEstimated?: true;
  /** How long a finished run's last attempt took. */
  readonly durationMs?: number | undefined;
}

export interface TimelineRow extends GroupKey {
  /** The row's active timers and jobs, and its succeeded and dead runs within the window. */
  readonly timerCount: number;
  readonly runCount: number;
  /** Whether it has an unhealthy timer, unresolved failures of other jobs, or runs that have been waiting for over a minute. */
  readonly needsAttention: boolean;
  /** The first tag without a colon on one of the row's timers. */
  readonly tag?: string | undefined;
  readonly counts: StepCounts;
  /**
   * For a single timer with up to 200 runs in the window, all of them, oldest first. Otherwise, up to 10 running
   * attempts.
   */
  readonly marks: readonly Mark[];
  readonly hasAllMarks: boolean;
  /** Set for a single timer with up to 200 due times in the window. */
  readonly dueTimes?: readonly number[] | undefined;
  /** The earliest due time, even if it's beyond the window. */
  readonly nextAtMs?: number | undefined;
  /** Set for a single timer. */
  readonly schedule?: ItemDefinition["schedule"] | undefined;
  readonly typicalMs?: number | undefined;
  /** The conditions of its timers. A task's row counts only its paused jobs. The previous release leaves it out. */
  readonly conditions?: ConditionCounts;
  /** Set for a single timer that no longer exists. */
  readonly isRemoved?: true | undefined;
  /** Timers and jobs that are due but haven't started. Each counts once, however many of its runs are waiting. */
  readonly waitingCount: number;
  readonly waitingSinceMs?: number | undefined;
}

/**
 * The `timeline` response. Step `i` starts at `fromMs + i * stepMs`. `fromMs` is a multiple of `stepMs`, so counts stay
 * put as the window moves.
 */
export interface TimelineView extends ScanResponse {
  readonly fromMs: number;
  readonly stepMs: number;
  readonly steps: number;
  /** The totals across all rows. */
  readonly all: StepCounts;
  /** Up to 200. Rows that need attention come first, then timers by tag and ID, then tasks and `others`. */
  readonly rows: readonly TimelineRow[];
  readonly starts: readonly ProcessStart[];
  readonly downtimes: readonly Downtime[];
  /** Empty unless the query covers all tenants. */
  readonly peaks: readonly Peak[];
}

/** A second in which several timers are next due. */
export interface Peak {
  readonly atMs: number;
  readonly count: number;
  /** The IDs of up to three of them. */
  readonly ids: readonly string[];
}

/** A finished occurrence in a sparkline. */
export interface LastRun {
  readonly outcome: RunOutcome;
  readonly durationMs?: number | undefined;
  /** Why it was missed, if it was. */
  readonly reason?: string | undefined;
}

export interface TableTimer
  extends Pick<
    TimerView,
    | "id"
    | "state"
    | "condition"
    | "nextRunAtMs"
    | "nextRetryAtMs"
    | "lastFinishedAtMs"
    | "lastOutcome"
    | "lastDurationMs"
    | "runningCount"
  > {
  /** Starts a page at this row. */
  readonly cursor: string;
  readonly schedule: ItemDefinition["schedule"];
  /** The instant that the schedule is anchored to. */
  readonly anchorMs: number;
  /** At most 20, oldest first. Empty unless the query sets `lastRuns`. */
  readonly lastRuns: readonly LastRun[];
  /** The median duration of the successful `lastRuns`. */
  readonly typicalMs?: number | undefined;
}

/** How many timers there are, and how many are in each condition. */
export type TableCounts = Readonly<ConditionCounts & { all: number }>;

/** Timers that share a row of `timer.table`. */
export interface TableGroup extends GroupKey {
  readonly counts: TableCounts;
  readonly nextAtMs?: number | undefined;
  /** Set if every timer in the group has the same schedule. */
  readonly schedule?: ItemDefinition["schedule"] | undefined;
}

/** Totals for `timer.table`. */
export interface TableSummary {
  /** Counts recurring timers, and unfinished, dead, or missed one-time ones that aren't tasks' jobs. Ignores the filters. */
  readonly counts: TableCounts;
  /** At most 100, and only on the first page of an unfiltered query. Their timers have no rows of their own. */
  readonly groups: readonly TableGroup[];
}

export interface TimerTable extends ScanResponse {
  /** Only if the query sets `summary`. */
  readonly summary?: TableSummary | undefined;
  readonly rows: readonly TableTimer[];
  /** How many rows precede this page, and how many there are on all pages. */
  readonly offset: number;
  readonly total: number;
  /** The `cursor` of the next page; missing on the last one. */
  readonly next?: string | undefined;
}

/** The `run.explain` response. It has `entry` if the run has finished, and `run` otherwise. */
export interface RunExplanation extends Pick<AggregatedResponse, "isComplete"> {
  readonly timerId: string;
  readonly entry?: HistoryEntry | undefined;
  readonly run?: RunView | undefined;
  /** Missing if the timer no longer exists. */
  readonly timer?: TimerView | undefined;
  readonly timerGroup: GroupKey;
  readonly payload?: unknown;
  readonly typicalMs?: number | undefined;
  /** The last 200 lines of a command's or module's output. */
  readonly output: readonly string[];
  /**
   * For a dead run: the runs with the same error in the last 24 hours, or in the 24 hours around it if it's older. Only
   * set if `isComplete`.
   */
  readonly group?: FailureGroup | undefined;
  /** The timer's success streak before this run, capped at 100. */
  readonly succeededBefore: number;
  /** The timer's latest occurrence, if it's later than this run. */
  readonly latest?: HistoryEntry | undefined;
  /** The downtime during which the run was due, if any. */
  readonly downtime?: Downtime | undefined;
}

/** An item of the `job.states` response. */
export interface JobSummary {
  /** As given in the request. */
  readonly id: string;
  readonly state: JobState;
  /** When its latest run finished, or 0 if it never ran. Absent while the job is unfinished. */
  readonly finishedAtMs?: number | undefined;
}

/**
 * Why no scheduler is answering.
 *
 * - `stopped`: Kron isn't running.
 * - `no-leader`: other processes may be running, and one of them may take over.
 * - `node-down`: this cluster node isn't running, but those at the Raft addresses in `peers` may be.
 * - `unknown`: a process has the lock or the lease, but it isn't answering, or wasn't asked.
 */
export type Absence =
  | { readonly kind: "stopped" | "no-leader" | "unknown" }
  | { readonly kind: "node-down"; readonly peers: readonly string[] };

export interface Pulse {
  /** The runtime's current time. */
  readonly nowMs: number;
  /** Changes whenever the state does. */
  readonly revision: number;
  /** False if responses come from offline data, whose last entry was written at `lastAtMs`. */
  readonly isLive: boolean;
  readonly lastAtMs: number;
  /** True if the responder can't reach a leader, though Kron may be running. */
  readonly lacksLeader: boolean;
  /** Why responses come from offline data. */
  readonly absence?: Absence | undefined;
  /** The pause that covers the tenant's timers, if any. */
  readonly pause?: Pause | undefined;
}
