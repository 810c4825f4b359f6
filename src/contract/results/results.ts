/**
 * Response types for the operations in `operations.ts`. Times are epoch milliseconds.
 *
 * The timer, run and history views are in `core/views/views.ts`, because the engine creates them.
 */

import type { IssueReport } from "../../core/health/issue-report.ts";
import type { Tenant, TenantScope } from "../../core/model/ids.ts";
import type { HistoryGaps } from "../../core/model/runs/history.ts";
import type { Termination } from "../../core/model/runs/outcome.ts";
import type { ProcessName } from "../../core/model/runs/run-details.ts";
import type { QueueLimitOptions } from "../../core/options/queue-options.ts";
import type { Pause } from "../../core/state/queues/pauses.ts";
import type { ClusterView } from "../../core/views/cluster-view.ts";
import type { Delay } from "../../core/views/delay.ts";
import type { ErrorInfo, TimerState } from "../../core/views/views.ts";
import type { EventPosition } from "../events/event-position.ts";
import type { EventName, EventType, TypesOf } from "../events/event-types.ts";
import type { ErasureProgress } from "./erasure-results.ts";

/** One page of a list. `next` is the cursor for the next page, or undefined on the last page. */
export interface Page<Item> {
  readonly items: readonly Item[];
  readonly next: string | undefined;
  /** Set on the last page of `timer.history` if entries may be missing. */
  readonly gaps?: HistoryGaps;
}

/** The result of pausing or resuming everything. Counts are as of `asOfMs`. */
export interface PauseResult {
  /** False if the call was a no-op. */
  readonly changed: boolean;
  /** The pause that covers these timers after the call, if any. */
  readonly pause?: Pause | undefined;
  /** When the pause ends: now for `resumeAll`, or an hour from now for an indefinite pause. */
  readonly asOfMs: number;
  /**
   * Timers and jobs covered by the pause, excluding those in `pausedCount`.
   *
   * @experimental
   */
  readonly timerCount: number;
  /**
   * Timers that are paused individually and will stay paused.
   *
   * @experimental
   */
  readonly pausedCount: number;
  /**
   * Attempts in progress, which keep running.
   *
   * @experimental
   */
  readonly runningCount: number;
  /**
   * Runs that are waiting for an attempt when the pause ends.
   *
   * @experimental
   */
  readonly waitingCount: number;
  /**
   * Occurrences that fall within the pause, including jobs. Misfire policies split them into `runCount` and
   * `missedCount`.
   *
   * @experimental
   */
  readonly dueCount: number;
  /**
   * Occurrences in `dueCount` that their misfire policies keep. Other pauses and limits still apply.
   *
   * @experimental
   */
  readonly runCount: number;
  /**
   * Occurrences in `dueCount` that will be missed.
   *
   * @experimental
   */
  readonly missedCount: number;
  /** The 20 affected timers that miss the most occurrences. */
  readonly timers: readonly PausedTimer[];
}

/** How a pause affects one timer's occurrences. */
export interface PausedTimer {
  readonly timerId: string;
  readonly tenant: Tenant;
  /** Occurrences that their misfire policies keep. Other pauses and limits still apply. */
  readonly runCount: number;
  /** Occurrences that will be missed. */
  readonly missedCount: number;
}

/** A task that is defined by a process or used by a stored timer. */
export interface TaskView {
  readonly task: string;
  /** The PIDs of the apps that define the task. Null means that the PID is unknown. */
  readonly pids: readonly (number | null)[];
  /** Their names, in the same order. */
  readonly processes: readonly (ProcessName | null)[];
  /** The IDs of the workers that handle the task. */
  readonly workers: readonly string[];
  /** Its jobs in each state, in every tenant. */
  readonly waitingCount: number;
  readonly runningCount: number;
  readonly retryingCount: number;
  readonly deadCount: number;
  /** What's holding up its jobs, such as a pause, a limit, or a missing handler, or null. */
  readonly delayedBy: string | null;
  /** The same reasons, as data. */
  readonly delays?: readonly Delay[];
}

/** A Prometheus metric. */
export interface Metric {
  readonly kind: "counter" | "gauge" | "histogram";
  readonly name: string;
  readonly help: string;
  readonly samples: readonly Sample[];
}

/** One series of a metric. `suffix` is appended to the metric name, like a histogram's `_sum`. */
export interface Sample {
  readonly suffix?: string;
  readonly labels?: Readonly<Record<string, string>> | undefined;
  readonly value: number;
}

/** An item in the `events` stream. */
export type FeedItem = { readonly kind: "begin"; readonly index: number } | EventOrGap;

/** An event, or the number of events that were dropped. */
export type EventOrGap =
  | {
      readonly kind: "event";
      readonly name: EventName;
      readonly type: EventType;
      readonly event: unknown;
      /** The index of the event's log entry. Absent for events that aren't in the log. */
      readonly index?: number;
    }
  | {
      readonly kind: "dropped";
      readonly count: number;
      /** Where the stream resumes. */
      readonly position: EventPosition;
    };

/** A summary of the scheduler's state. */
export interface RuntimeView {
  readonly state: "new" | "starting" | "running" | "draining" | "stopped" | "failed";
  /** The data directory's absolute path, or undefined before `start()`. */
  readonly dataDir: string | undefined;
  /** The number of timers in memory, including recently finished ones. */
  readonly timers: number;
  /** Attempts in this process and its attached apps, including prefetched ones. Workers' attempts aren't counted. */
  readonly running: number;
  /** The `concurrency` option. By default, queues with their own `concurrency` don't count toward it. */
  readonly concurrency: number;
  /** Runs that are waiting to start, not counting retries. */
  readonly waiting: number;
  /** Timers with a due occurrence that hasn't become a run yet. */
  readonly due: number;
  /** Handlers that ignored their abort signal and may still be running. */
  readonly abandoned: number;
  /** False while Kron can't write, for example because the disk is full or stalled. */
  readonly isWritable: boolean;
}

/** An attached app or a module host. Which properties are set depends on the kind of process. */
export interface ProcessView {
  readonly pid: number | null;
  readonly state: string;
  /** A supervised app's instance number. Hosts have `key` instead, which identifies what they execute. */
  readonly instance?: number | null;
  /** On PostgreSQL, the machine of an instance's supervisor. */
  readonly host?: string;
  readonly key?: string;
  readonly restarts?: number;
  /** An instance's crashes since it last stayed ready for a minute, or was reloaded or restarted by hand. */
  readonly crashes?: number;
  /** An instance's latest exit, which may be a rejected reload's. Both fields are null if it couldn't be spawned. */
  readonly lastExit?: { readonly code: number | null; readonly signal: string | null } | null;
  readonly callbacks?: number;
  readonly running?: number;
  readonly startedAtMs?: number | null;
  readonly attachedAtMs?: number;
  /** Apps only. */
  readonly process?: ProcessName | null;
  readonly tasks?: readonly string[];
  /** Roughly when an unresponsive app was last heard from. It gets no new runs while this is set. */
  readonly unresponsiveSinceMs?: number;
  /** Filled in by the CLI, because looking it up would slow the runtime down. */
  readonly rssBytes?: number;
  /** Its recent use of one core, in percent. Filled in by the terminal UI. */
  readonly cpuPercent?: number;
  /** An instance's last lines of output. Filled in by the terminal UI, so that a status never contains them. */
  readonly output?: readonly string[];
}

/** A process that died or hung, rather than shutting down. */
export interface LostProcess {
  readonly kind: "runtime" | "application" | "worker";
  /** Null for a worker that didn't say. */
  readonly process: ProcessName | null;
  readonly workerId?: string;
  /** When it was last known to be alive. */
  readonly atMs: number;
  /** Set if Kron itself was down, so that the process was lost at some point between `atMs` and this. */
  readonly noticedAtMs?: number;
  /** True for an hour, unless it comes back, or a new process with the same name starts on its host. */
  readonly isMissing: boolean;
}

/** The retention limits that a scheduler enforces. */
export interface RetentionView {
  readonly history: { readonly ageMs: number; readonly bytes: number };
  readonly output: { readonly ageMs: number; readonly bytes: number; readonly runs: number };
}

/** The `runtime.status` response. Times are epoch milliseconds. */
export interface RuntimeStatus extends RuntimeView {
  readonly mode: "embedded" | "supervised" | "server";
  readonly dataDir: string;
  readonly uuid: string;
  readonly pid: number;
  readonly version: string;
  readonly startedAtMs: number;
  /** The drain timeout: how long running attempts get to finish during a graceful shutdown. */
  readonly drainMs: number;
  readonly rssBytes: number;
  /** See `ProcessView.cpuPercent`. */
  readonly cpuPercent?: number;
  readonly apps: readonly ProcessView[];
  readonly hosts: readonly ProcessView[];
  /** This process's name, and up to 100 losses from the last 24 hours, newest first. */
  readonly process: ProcessName;
  readonly lost: readonly LostProcess[];
  readonly pauses: readonly Pause[];
  /** Null outside a cluster. */
  readonly cluster: ClusterView | null;
  readonly retention?: RetentionView | undefined;
  /** While the clock is distrusted, the time it has to reach. Otherwise null. */
  readonly clockDistrustedUntilMs: number | null;
  /** The index of the last applied entry, and the timestamp of the last one that had records. */
  readonly lastIndex: number;
  readonly lastAtMs: number;
  /** Set while this node is erasing what was removed or has expired. */
  readonly erasing?: ErasureProgress;
}

/** An item in the `stats` stream: a point-in-time sample. */
export interface RuntimeStats {
  readonly atMs: number;
  /** Monotonic time, for measuring the interval between samples. */
  readonly monotonicMs: number;
  readonly status: RuntimeStatus;
  /** Jobs and timers, counted together. */
  readonly states: Readonly<Record<TimerState, number>>;
  readonly isComplete: boolean;
  readonly totals: RunTotals;
  readonly lateness: Lateness;
  readonly clock: ClockSteps;
  /** Unfinished runs. */
  readonly liveRuns: number;
  /** Disk usage of the journal and snapshots. */
  readonly sizes: DirectorySizes;
  /** Free space on the data directory's disk, or null if unknown. */
  readonly freeBytes: number | null;
}

/** Cumulative counters. Clients compute rates from the difference between samples. */
export interface RunTotals {
  /** Runs that started their first attempt. */
  readonly started: number;
  readonly succeeded: number;
  /** Attempts that failed, timed out or were lost. */
  readonly failed: number;
  readonly dead: number;
  readonly cancelled: number;
  /** Occurrences that were missed. */
  readonly missed: number;
  readonly skipped: number;
}

/** Start delay over the last minute. Percentiles are rounded up by at most 20%, and are null if there were no runs. */
export interface Lateness {
  readonly count: number;
  readonly p50Ms: number | null;
  readonly p99Ms: number | null;
}

/** Clock steps since counting began. */
export interface ClockSteps {
  readonly count: number;
  readonly lastAtMs: number | null;
  readonly lastDeltaMs: number | null;
}

/** Disk usage of the journal and snapshots, excluding the preallocated segment and quarantined files. */
export interface DirectorySizes {
  readonly segments: number;
  readonly journalBytes: number;
  readonly snapshotBytes: number;
}

/** The `cluster.missing` response, covering every reachable node. */
export interface PrerequisiteReport {
  readonly nodes: readonly NodePrerequisiteReport[];
}

/** Timers that a node can't run because it lacks a prerequisite. */
export interface NodePrerequisiteReport {
  readonly nodeId: number;
  readonly count: number;
  /** The first few affected timers. */
  readonly timers: readonly { readonly timerId: string; readonly missing: string }[];
}

/** A test alert for one notification rule. */
export interface TestNotification {
  /** The rule's 1-based position. */
  readonly rule: number;
  /** A description of the channel, such as `task alert`. */
  readonly channel: string;
  /** The ID of the job that delivers the alert. */
  readonly timerId: string;
  /** Why delivery failed. In a `notify.test` response, why the job couldn't be created. */
  readonly error?: string;
}

// Events that a server streams to clients. Each client reads at its own pace, and gets a count of any events it missed.

/**
 * The event types that the API reports.
 *
 * @experimental Only the types that Kron for Python also has are stable.
 */
export type ApiEventType = TypesOf<
  "timer" | "run" | "job:cancelled" | "missed" | "worker" | "pause" | "queue" | "node" | "health"
>;

/** A durable event. */
export interface ApiEvent {
  /** Increases with each event, even when compared as a string. Clients pass it as `since` to resume. */
  readonly id: string;
  readonly type: ApiEventType;
  readonly atMs: number;
  readonly tenant: Tenant;
  /** Set for the events of a timer, and of the jobs that it creates. */
  readonly timerId?: string;
  /** Set for the events of a job. */
  readonly jobId?: string;
  /** Set, along with `queue`, for the events of a task's job. */
  readonly task?: string;
  readonly runId?: string;
  readonly attempt?: number;
  readonly scheduledAtMs?: number;
  readonly missedCount?: number;
  readonly durationMs?: number;
  readonly result?: unknown;
  readonly error?: ErrorInfo;
  readonly retryAtMs?: number;
  readonly reason?: string;
  /** For `ALL_PAUSED` and `QUEUE_PAUSED`: when the pause expires. */
  readonly untilMs?: number;
  readonly termination?: Termination;
  /**
   * For `RUN_MISSED` and `RUN_SKIPPED_OVERLAP`: the number of occurrences, which range from `firstAtMs` to `lastAtMs`.
   */
  readonly count?: number;
  readonly firstAtMs?: number;
  readonly lastAtMs?: number;
  /** The queue and group that the event is about, or that its job is in. `limits` and `by` are as in `QueueEvent`. */
  readonly queue?: string;
  readonly group?: string;
  readonly limits?: QueueLimitOptions;
  readonly by?: string;
  /** The cluster node that the event is about. */
  readonly node?: string;
  /** The health issue that the event is about. */
  readonly issue?: IssueReport;
  /** The worker that the event is about, or that holds the run. */
  readonly workerId?: string;
  readonly fencingToken?: number;
}

export interface EventsQuery {
  /** Undefined matches all tenants. Null matches only events without a tenant. */
  readonly tenant?: TenantScope;
  /** Defaults to all types. */
  readonly types?: readonly ApiEventType[] | undefined;
  readonly jobId?: string | undefined;
  /** Matches only events for the timer with this name. */
  readonly name?: string | undefined;
  /** The `id` of the subscriber's last event, or the result of `position()`. Valid on any node and across restarts. */
  readonly since?: string | undefined;
}

/** The batch of events returned by one `take()`. */
export interface EventBatch {
  readonly events: readonly ApiEvent[];
  /** Events that the subscriber missed by reading too slowly or reconnecting too late. */
  readonly lostCount: number;
  /** False if even more events may be missing, for example because the journal no longer has their entries. */
  readonly isExact: boolean;
}

/** One subscriber's events, in batches of up to 1,000. */
export interface EventFeed {
  /** Returns the events since the last call, oldest first. */
  take(): EventBatch;
  /** Returns a value for `since` if the subscriber has caught up, otherwise undefined. */
  position(): string | undefined;
  close(): void;
}

/**
 * An event about a timer, run, queue, worker, node or global pause. A `LOST` event means that you missed `count` events
 * by reading too slowly or being disconnected for too long.
 */
export interface ServerEvent extends Omit<ApiEvent, "id" | "type" | "atMs"> {
  readonly type: ApiEvent["type"] | "LOST";
  /** Absent from `LOST` events. */
  readonly atMs?: number;
  /** For `LOST` events: false if more than `count` events may have been missed. */
  readonly isExact?: false;
}

/** A run whose attempt was interrupted by a shutdown. */
export interface InterruptedRun {
  readonly timerId: string;
  readonly runId: string;
}
