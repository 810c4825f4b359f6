/** The events that `kron.on()` listeners receive. */

import type { IssueReport } from "../../core/health/issue-report.ts";
import type { JobSubject, RunSubject } from "../../core/model/runs/attempt-info.ts";
import type { Termination } from "../../core/model/runs/outcome.ts";
import type { QueueLimitOptions } from "../../core/options/queue-options.ts";
import type { ErrorInfo } from "../../core/views/views.ts";
import type { KronError } from "../../primitives/errors.ts";
import type { TypesOf } from "./event-types.ts";

/**
 * What happened to a run, and which optional fields of `RunEvent` come with it.
 *
 * - `RUN_DUE`: An occurrence became due, or the timer was triggered or retried.
 * - `RUN_STARTED`: An attempt is starting. Its start is already on disk.
 * - `RUN_CLAIMED`: A worker started an attempt. Emitted instead of `RUN_STARTED`, with `workerId` and `fencingToken`.
 * - `RUN_RELEASED`: An attempt was released before it started. The run is waiting for a free slot or worker.
 * - `RUN_SUCCEEDED`: The attempt succeeded, and the run is finished. Has `durationMs` and `result`.
 * - `RUN_FAILED`: The attempt threw, rejected, or returned a failing exit code or status. Has `durationMs` and
 *   `error`.
 * - `RUN_TIMED_OUT`: The attempt exceeded its `timeout`. Has `durationMs` and `error`, plus `termination` if it was
 *   forcibly stopped.
 * - `RUN_LOST`: A crash or shutdown interrupted the attempt, or its process or thread exited. Has `durationMs` and
 *   `error`.
 * - `RUN_LEASE_EXPIRED`: The attempt's worker sent no heartbeat for a whole lease. Has `durationMs` and `error`.
 * - `RUN_RETRYING`: Follows a failure if there will be another attempt. Emitted again if the retry is brought forward.
 *   Has `retryAtMs`.
 * - `RUN_SNOOZED`: The handler threw a `SnoozeError`, so the run is scheduled again. Has `retryAtMs`.
 * - `RUN_DEAD`: Follows a failure if no attempts are left or the error isn't retriable. The run is finished. Has
 *   `error`. If a dependency failed, it's the run's only event.
 * - `RUN_CANCELLED`: The run was cancelled or replaced by a newer one, and is finished. Has `reason`, plus
 *   `termination` if an attempt was forcibly stopped.
 *
 * @experimental Only the types that Kron for Python also has are stable.
 */
export type RunEventType = TypesOf<"run">;

/** Where a job's event stands in the process that gets it. Only `kron.on()` sets these. */
export interface EventLocality {
  /** Whether this process ran the job's latest attempt. */
  readonly isLocal?: boolean;
  /**
   * True in just one of the processes that get the event, so check it before you count or report anything. That's the
   * one that ran the job or, if that's gone, was a remote `Worker`, or never existed, one that Kron picks.
   */
  readonly isPrimary?: boolean;
}

/** A run changed state. Times are in epoch milliseconds. */
export interface RunEvent extends RunSubject, EventLocality {
  readonly type: RunEventType;
  /** The job's or timer's tenant, if any. */
  readonly tenant?: string;
  /** The attempt number: 0 for `RUN_DUE`, and the upcoming attempt for `RUN_RETRYING` and `RUN_SNOOZED`. */
  readonly attempt: number;
  /** When the event was recorded. */
  readonly atMs: number;
  /** The occurrence's scheduled time. */
  readonly scheduledAtMs: number;
  /** How many occurrences were missed just before this one. */
  readonly missedCount: number;
  /** How long the attempt took. Set for `RUN_SUCCEEDED` and failures. */
  readonly durationMs?: number;
  /** The handler's return value, for `RUN_SUCCEEDED`. */
  readonly result?: unknown;
  /** Set for failures and `RUN_DEAD`. */
  readonly error?: ErrorInfo;
  /** How the attempt was forcibly terminated, for failures and `RUN_CANCELLED`. Absent if it finished on its own. */
  readonly termination?: Termination;
  /** The retry policy's attempt limit. Set for failures. */
  readonly maxAttempts?: number;
  /** When the next attempt is due. Set for `RUN_SNOOZED`, and for `RUN_RETRYING` and the failure that precedes it. */
  readonly retryAtMs?: number;
  /** Why the run was cancelled. Set for `RUN_CANCELLED`. */
  readonly reason?: string;
  /** The remote worker that ran the attempt. Set, along with `fencingToken`, only for tasks that run on a worker. */
  readonly workerId?: string;
  readonly fencingToken?: number;
}

/** A job's attempt failed, or the job is dead. */
export interface JobFailureEvent extends RunEvent {
  readonly error: ErrorInfo;
}

/** A job was cancelled. It may never have had a run. */
export interface JobCancelledEvent extends JobSubject, EventLocality {
  readonly type: "JOB_CANCELLED";
  /** The job's tenant, if any. */
  readonly tenant?: string;
  readonly atMs: number;
}

/**
 * Work didn't run. It was either missed, or skipped because the previous run hadn't finished. A timer's occurrences have
 * a `timerId`, and an enqueued job has a `jobId` instead.
 */
export interface MissedEvent extends Partial<JobSubject>, EventLocality {
  readonly type: TypesOf<"missed">;
  /** The job's or timer's tenant, if any. */
  readonly tenant?: string;
  readonly atMs: number;
  /** The first occurrence's scheduled time. */
  readonly firstAtMs: number;
  /** The last occurrence's scheduled time. */
  readonly lastAtMs: number;
  /** The number of occurrences. */
  readonly count: number;
  /**
   * `"overlap"` if they were skipped. Otherwise `"late"` (too late to run), `"orphaned"` (no process could run them),
   * or what happened to the timer: `"cancelled"`, `"updated"`, or `"paused"`.
   */
  readonly reason: string;
}

/**
 * A timer was created, updated, paused, resumed, cancelled, promoted, dismissed or removed. Removing by filter may emit
 * nothing for a one-time timer that has already finished.
 */
export interface TimerEvent {
  readonly type: TypesOf<"timer">;
  readonly timerId: string;
  /** The timer's tenant, if any. */
  readonly tenant?: string;
  readonly atMs: number;
}

/** A worker registered, sent a heartbeat, or was lost. */
export interface WorkerEvent {
  /** Only some heartbeats produce an event. */
  readonly type: TypesOf<"worker">;
  readonly workerId: string;
  readonly atMs: number;
}

/** `pauseAll` or `resumeAll` took effect, either globally or for `tenant`. */
export interface PauseEvent {
  readonly type: TypesOf<"pause">;
  readonly tenant?: string;
  readonly atMs: number;
  /** The pause's end time. This and `reason` are set for `ALL_PAUSED`, if the pause has them. */
  readonly untilMs?: number;
  readonly reason?: string;
}

/** A queue was paused or resumed, or its limits were overridden, either for everyone or for `tenant`. */
export interface QueueEvent {
  readonly type: TypesOf<"queue">;
  readonly queue: string;
  readonly tenant?: string;
  /** Set if only this group was paused or resumed. */
  readonly group?: string;
  /** Set if only this task was paused or resumed. */
  readonly task?: string;
  readonly atMs: number;
  /** The pause's end time. This and `reason` are set for `QUEUE_PAUSED`, if the pause has them. */
  readonly untilMs?: number;
  readonly reason?: string;
  /**
   * For `QUEUE_UPDATED`: the limits that are now overridden. It's empty if the queue is back to the limits in its code.
   */
  readonly limits?: QueueLimitOptions;
  /** Who paused or updated the queue, if known. */
  readonly by?: string;
}

/** The cluster's leader has lost contact with a node, or a lost node has come back or been removed from the cluster. */
export interface NodeEvent {
  readonly type: TypesOf<"node">;
  /** The node's name, or its address if it has none. */
  readonly node: string;
  readonly atMs: number;
}

/**
 * A health issue opened, became critical or `app-abandoned` (`ISSUE_ESCALATED`), became a warning (`ISSUE_DOWNGRADED`),
 * or cleared.
 */
export interface HealthEvent {
  readonly type: TypesOf<"health">;
  /** The issue's tenant, if any. */
  readonly tenant?: string;
  readonly atMs: number;
  readonly issue: IssueReport;
}

/** The wall clock jumped relative to the monotonic clock, because it was set or the machine was suspended. */
export interface ClockEvent {
  /** When the jump was detected, according to the new time. */
  readonly atMs: number;
  /** The size of the jump. Negative if the clock was set back. */
  readonly deltaMs: number;
}

/** A line that a handler wrote with `log`. */
export interface OutputEvent extends RunSubject, EventLocality {
  /** The job's or timer's tenant, if any. */
  readonly tenant?: string;
  readonly atMs: number;
  readonly level: "debug" | "info" | "warn" | "error";
  readonly message: string;
  readonly fields?: object;
}

/** Progress reported by a handler. */
export interface ProgressEvent extends RunSubject, EventLocality {
  /** The job's or timer's tenant, if any. */
  readonly tenant?: string;
  readonly atMs: number;
  /** From 0 to 1. Absent if the handler reported an object without a `fraction`. */
  readonly fraction?: number;
  readonly note?: string;
  /** The object that the handler reported, if it's more than a fraction and a note. */
  readonly data?: unknown;
}

/** A shutdown was requested. Running attempts have `drainMs` to finish. */
export interface ShutdownEvent {
  readonly atMs: number;
  readonly drainMs: number;
}

/** The events that `Kron` emits, with their listener arguments. */
export interface KronEvents {
  /** A run changed state. */
  run: [event: RunEvent];
  /** A job completed. Has `result` and `durationMs`. */
  "job:completed": [event: RunEvent];
  /** A job's attempt failed, timed out, or was interrupted. Has `retryAtMs` if there will be another. */
  "job:failed": [event: JobFailureEvent];
  /** A job failed for good. Follows its last `job:failed`, unless a dependency failed before it could start. */
  "job:dead": [event: JobFailureEvent];
  /** A job's state became `cancelled`. If it was running, that's once its attempt has ended without succeeding. */
  "job:cancelled": [event: JobCancelledEvent];
  /** A handler or module called `progress()`. */
  "job:progress": [event: ProgressEvent];
  /** Occurrences were missed or skipped. */
  missed: [event: MissedEvent];
  /**
   * A timer was created, updated, paused, resumed, cancelled, promoted, dismissed or removed. Removing by filter may emit
   * nothing for a one-time timer that has already finished.
   */
  timer: [event: TimerEvent];
  /** A worker registered, sent a heartbeat, or was lost. */
  worker: [event: WorkerEvent];
  /** All timers, or all of a tenant's timers, were paused or resumed. */
  pause: [event: PauseEvent];
  /** A queue was paused or resumed, or its limits were overridden. */
  queue: [event: QueueEvent];
  /** A cluster node was lost, or a lost node has come back or been removed. */
  node: [event: NodeEvent];
  /** A health issue opened, changed severity, or cleared. */
  health: [event: HealthEvent];
  /** The wall clock was set, or the machine was suspended. */
  clock: [event: ClockEvent];
  /** A handler or module wrote a line with `log`. */
  log: [event: OutputEvent];
  /** Kron can't write (`false`), usually because the disk is full or stalled, or it can again (`true`). */
  writable: [isWritable: boolean];
  /**
   * Kron needs a restart, usually because it hit a fatal error and no longer accepts changes. If there's no listener,
   * the error is logged rather than thrown.
   */
  error: [error: KronError];
  /** Something needs attention, such as a failed CLI socket. Kron keeps running. */
  warning: [error: KronError];
  /** A client requested a shutdown, which is now starting. Use this to close your app's own resources. */
  shutdown: [event: ShutdownEvent];
}
