/**
 * Log records, which describe every possible change to the state.
 *
 * A record is `[kind, ...fields]`. An entry is `[atMs, ...records]`: an atomic group, stamped with the leader's
 * wall-clock time. Kind numbers are never reused, and fields are only ever appended, with a new format (`format.ts`).
 * Records refer to timers by reference (see `timer-table.ts`) and to runs by ID. A time of 0 means "none".
 *
 * A payload or result is an `EncodedValue`, or null for none.
 *
 * One record can represent two events, which halves the bytes per run: `RUN_DUE` can also start attempt 1, and a
 * failure also says whether the run is retrying or dead.
 *
 * `record-builders.ts` builds records from named fields. CONTRIBUTING.md lists the steps for adding a kind.
 */

import type { QueueDeclaration, QueueLimits } from "../policy/queue.ts";
import type { CallStage } from "../state/session-table.ts";
import type { LoggedMark } from "../state/sync-marks.ts";
import type { LoggedToken } from "../state/tokens.ts";
import type { EncodedValue } from "../values/encoded-value.ts";
import type { LoggedError } from "./runs/logged-error.ts";
import type { Termination } from "./runs/outcome.ts";
import type { StoredLine } from "./runs/run-details.ts";
import type { TaskTags } from "./tags.ts";
import type { StoredDependent } from "./timers/dependent.ts";

/**
 * A notification rule. `definition` is the encoded definition for its jobs, and contains secrets. An empty `match`
 * matches every timer, and an empty `name` means that the rule is unnamed.
 */
export type NotifyRule = readonly [
  definition: unknown,
  on: readonly string[],
  batchWindowMs: number,
  repeatMs: number,
  match: readonly string[],
  name: string,
  dashboardUrl?: string,
];

/** The number that identifies each record kind in the log. */
export const Kind = {
  RUNTIME_STARTED: 1,
  RUNTIME_STOPPED: 2,
  CLOCK_STEPPED: 3,
  FORMAT_RAISED: 4,
  CLOCK_DISTRUSTED: 5,
  CLOCK_TRUSTED: 6,
  ALL_PAUSED: 8,
  ALL_RESUMED: 9,
  TIMER_CREATED: 10,
  TIMER_UPDATED: 11,
  TIMER_PAUSED: 12,
  TIMER_RESUMED: 13,
  TIMER_CANCELLED: 14,
  TIMER_CLOCK_CORRECTED: 15,
  TIMERS_EVICTED: 16,
  TIMER_RESTORED: 18,
  IDS_DROPPED: 19,
  RUN_DUE: 20,
  RUN_TRIGGERED: 21,
  RUN_STARTED: 22,
  RUN_SUCCEEDED: 23,
  RUN_FAILED: 24,
  RUN_TIMED_OUT: 25,
  RUN_LOST: 26,
  RUN_CANCELLED: 27,
  RUN_MISSED: 28,
  RUN_SKIPPED_OVERLAP: 29,
  RUN_CLAIMED: 30,
  RUN_RELEASED: 31,
  RUN_LEASE_EXPIRED: 32,
  RUN_RETRY_ADVANCED: 33,
  RUN_CURSOR_SAVED: 34,
  RUN_LOGGED: 36,
  RUN_REOPENED: 37,
  RUN_SNOOZED: 38,
  RUN_CANCEL_REQUESTED: 39,
  WORKER_REGISTERED: 40,
  WORKER_HEARTBEAT: 41,
  WORKER_LOST: 42,
  TIMER_PROMOTED: 44,
  TIMER_REMOVED: 45,
  TIMER_DECLARED: 46,
  TIMER_OPTIONS_INHERITED: 47,
  TIMER_DISMISSED: 48,
  TIMER_RUNS_IMPORTED: 49,
  REQUEST_RECORDED: 50,
  CALL_RECORDED: 51,
  TIMER_BLOCKED: 52,
  RUN_DEPENDENCY_FAILED: 53,
  QUEUES_DECLARED: 60,
  QUEUE_PAUSED: 61,
  QUEUE_RESUMED: 62,
  QUEUE_UPDATED: 63,
  RULES_DECLARED: 70,
  DEADLINES_PASSED: 71,
  ISSUE_OPENED: 72,
  ISSUE_ESCALATED: 73,
  ISSUE_DOWNGRADED: 74,
  ISSUE_CLEARED: 75,
  TOKEN_CREATED: 80,
  TOKEN_REVOKED: 81,
  TOKENS_IMPORTED: 82,
  SYNC_MARKED: 83,
  NODE_LOST: 84,
  NODE_RECOVERED: 85,
  NODE_REMOVED: 86,
  CLOCK_CORRECTED: 90,
} as const;

/** The user-facing name of a record kind. */
export type KindName = keyof typeof Kind;

/** The user-facing reason for a run's cancellation. */
export type CancelReason = "requested" | "replaced" | "timer-cancelled";

/** The reasons why occurrences are missed, with their user-facing descriptions. */
export const missReasons = {
  late: "too late to run",
  orphaned: "no process had a handler for it",
  cancelled: "the timer was cancelled",
  updated: "the timer was changed",
  paused: "the timer was paused",
} as const;

/** Why occurrences were missed. */
export type MissReason = keyof typeof missReasons;

/** The user-facing description of each `reason` in a history entry or event. */
export const outcomeReasons: Readonly<Record<string, string>> = {
  ...missReasons,
  overlap: "the previous run hadn't finished",
  "timer-cancelled": "the timer was cancelled",
  requested: "requested by a user",
  replaced: "replaced by a later run",
} satisfies Record<MissReason | CancelReason | "overlap", string>;

/**
 * A timer reference that means "the previous record's timer". It's needed because a new timer has no reference until
 * its record is applied.
 */
export const previousTimer = -1;

/** In a `RunClaimed`, the run that the previous record creates. */
export const previousRun = 0;

/** As a `TimerUpdated`'s `nextAtMs`, keeps the timer's due time and status. */
export const keepDueTime = -1;

/**
 * A request ID that isn't deduplicated. It only makes the records atomic: if any timer can't be created, they're all
 * rejected.
 */
export const atomicBatch = "";

/** An upper bound on how many record numbers a crash or repair can lose. */
export const maxLostRecordNumbers = 2 ** 32;

/** `RUNTIME_STARTED` never skips past this record number, so that plenty of safe integers remain. */
export const maxSkippedRecordNumber = 2 ** 52;

/**
 * A runtime became the log's leader. `runtimeId` identifies its process, and `process` comes from `formatProcess`.
 *
 * The next `skipped` record numbers go unused, because lost entries may already have issued them as run IDs and tokens.
 * `unsynced` is 1 if this runtime acts on entries before they're synced, so that its successor has to skip numbers
 * after a crash.
 *
 * If the previous leader didn't stop cleanly and its `runtimeId` is an app ID, its process may still be alive, so its
 * attempts are transferred to the worker with that ID.
 */
export type RuntimeStarted = readonly [
  kind: typeof Kind.RUNTIME_STARTED,
  runtimeId: string,
  skipped?: number,
  process?: string,
  unsynced?: 0 | 1,
];
/** The leader shut down cleanly. */
export type RuntimeStopped = readonly [kind: typeof Kind.RUNTIME_STOPPED];
/** The wall clock jumped by `deltaMs` relative to the monotonic clock, because it was adjusted or the machine slept. */
export type ClockStepped = readonly [kind: typeof Kind.CLOCK_STEPPED, deltaMs: number];
/**
 * The clock is earlier than `untilMs`, which is known to have passed. `shiftMs` is the running total of its steps; see
 * `apply-clock.ts`.
 */
export type ClockDistrusted = readonly [kind: typeof Kind.CLOCK_DISTRUSTED, shiftMs: number, untilMs: number];
/** The clock is trusted again, and provisional deadlines are final. */
export type ClockTrusted = readonly [kind: typeof Kind.CLOCK_TRUSTED, shiftMs: number];
/**
 * A trusted clock was set forward from `fromMs` to `toMs`. Delays that started between `sinceMs` and `fromMs` move with
 * it.
 */
export type ClockCorrected = readonly [
  kind: typeof Kind.CLOCK_CORRECTED,
  sinceMs: number,
  fromMs: number,
  toMs: number,
];
/** Later entries and snapshots may use this format. The layout of this record must never change. See `format.ts`. */
export type FormatRaised = readonly [kind: typeof Kind.FORMAT_RAISED, format: number];
/**
 * Stops attempts from starting for a tenant, or for everyone if `tenant` is empty. Replaces the end time and reason of
 * an existing pause.
 */
export type AllPaused = readonly [kind: typeof Kind.ALL_PAUSED, tenant: string, untilMs: number, reason: string];
/**
 * Ends a pause, but only if its end time is still `untilMs`, since another record may have moved it. 0 matches any end
 * time.
 */
export type AllResumed = readonly [kind: typeof Kind.ALL_RESUMED, tenant: string, untilMs: number];
/**
 * Creates a timer. `definition` is encoded, or is a definition number if the state already has it. `traceparent`
 * applies to the next run. An empty `group` means none.
 */
export type TimerCreated = readonly [
  kind: typeof Kind.TIMER_CREATED,
  id: string,
  definition: unknown,
  anchorMs: number,
  nextAtMs: number,
  payload: EncodedValue | null,
  tags?: readonly string[],
  group?: string,
  traceparent?: string,
];
/** What a `TimerUpdated` that gives a job a due time is asking for. See `apply-job.ts`. */
export const JobIntent = {
  /** Move the pending run. Rejected if there's none. */
  MOVE: 0,
  /** Run at this time, whatever the job has done before. */
  REQUEST: 1,
  /** Like `REQUEST`, but a pending run that hasn't started keeps its due time. */
  COALESCE: 2,
} as const;
/** One of the values of `JobIntent`. */
export type JobIntent = (typeof JobIntent)[keyof typeof JobIntent];
/**
 * Like `TimerCreated`, for an existing timer. With `keepDueTime`, an `anchorMs` of 0 keeps the
 * anchor. Omitting `tags` keeps the current tags and group.
 */
export type TimerUpdated = readonly [
  kind: typeof Kind.TIMER_UPDATED,
  timer: number,
  definition: unknown,
  anchorMs: number,
  nextAtMs: number,
  payload: EncodedValue | null,
  intent?: JobIntent,
  tags?: readonly string[],
  group?: string,
  traceparent?: string,
];
/**
 * Stops a job from starting attempts, or a recurring timer from creating runs, until it's resumed. `timer` may be
 * `previousTimer`.
 */
export type TimerPaused = readonly [kind: typeof Kind.TIMER_PAUSED, timer: number];
/**
 * Resumes the timer. Occurrences that passed during the pause either have an outcome already or fall under the misfire
 * policy.
 */
export type TimerResumed = readonly [kind: typeof Kind.TIMER_RESUMED, timer: number];
/** What a `TimerCancelled` does about running attempts. */
export const CancelMode = {
  LET_FINISH: 0,
  ABORT: 1,
  /** Reject the record if there are any. This is the first step of removing a timer. */
  UNLESS_RUNNING: 2,
} as const;
/** One of the values of `CancelMode`. */
export type CancelMode = (typeof CancelMode)[keyof typeof CancelMode];
/** Cancels the timer's unfinished runs, as `RunCancelRequested` would, and ends a recurring timer's schedule. */
export type TimerCancelled = readonly [kind: typeof Kind.TIMER_CANCELLED, timer: number, mode?: CancelMode];
/**
 * Replaces the dependencies of a job's pending run. It comes at the end of the atomic batch that requested the run. The
 * IDs include the tenant, and `acceptsFailures` is 1 for `on: "finished"`.
 */
export type TimerBlocked = readonly [
  kind: typeof Kind.TIMER_BLOCKED,
  id: string,
  acceptsFailures: 0 | 1,
  dependencies: readonly string[],
];
/** A blocked job's pending run dies without an attempt. Rejected unless one of its dependencies has failed. */
export type RunDependencyFailed = readonly [kind: typeof Kind.RUN_DEPENDENCY_FAILED, timer: number];
/** Makes a job's pending run due now. */
export type TimerPromoted = readonly [kind: typeof Kind.TIMER_PROMOTED, timer: number];
/** Acknowledges a dead or missed job, or a recurring timer's failures so far. `by` is who did it, or "" if unknown. */
export type TimerDismissed = readonly [kind: typeof Kind.TIMER_DISMISSED, timer: number, by: string];
/** Deletes a finished timer or its tombstone, which frees the ID. */
export type TimerRemoved = readonly [kind: typeof Kind.TIMER_REMOVED, id: string];
/** The job was declared. `time` comes from `declaredTimeOf`, and `timer` may be `previousTimer`. */
export type TimerDeclared = readonly [kind: typeof Kind.TIMER_DECLARED, timer: number, time: number];
/** Counts the runs that an imported timer has already had toward its `times`. `timer` may be `previousTimer`. */
export type TimerRunsImported = readonly [kind: typeof Kind.TIMER_RUNS_IMPORTED, timer: number, count: number];
/**
 * Brings the options that the timer inherits from its task up to date, unless its definition is no longer number
 * `before`.
 */
export type TimerOptionsInherited = readonly [
  kind: typeof Kind.TIMER_OPTIONS_INHERITED,
  timer: number,
  definition: unknown,
  before: number,
];
/**
 * The wall clock was ahead and has been corrected, so the timer resumes at the earlier `nextAtMs`. Occurrences from
 * `aheadFromMs` through the latest one have already run. That field is 0 for schedules without fixed instants.
 * `nextAtMs` may only move later if the timer `hasStaleDueTime`.
 */
export type TimerClockCorrected = readonly [
  kind: typeof Kind.TIMER_CLOCK_CORRECTED,
  timer: number,
  anchorMs: number,
  nextAtMs: number,
  aheadFromMs: number,
];
/** Evicts finished timers from the state. A one-time timer with history leaves a tombstone. See `tombstones.ts`. */
export type TimersEvicted = readonly [kind: typeof Kind.TIMERS_EVICTED, timers: readonly number[]];
/**
 * Restores an evicted one-time timer in its finished state. The fields come from its history rows, which `apply` can't
 * read. `lastRow` must match its tombstone.
 */
export type TimerRestored = readonly [
  kind: typeof Kind.TIMER_RESTORED,
  id: string,
  definition: unknown,
  lastRow: number,
  payload: EncodedValue | null,
  tags: readonly string[],
  lastError: LoggedError | null,
  createdAtMs: number,
  anchorMs: number,
  lastScheduledAtMs: number,
  lastFinishedAtMs: number,
  lastTookUs: number,
  lastToken: number,
  succeededCount: number,
  deadCount: number,
  missedCount: number,
  reopenScheduledAtMs: number,
  reopenKeyRun: number,
  group?: string,
  dependencies?: StoredDependent | null,
  reopenCursor?: unknown,
];
/**
 * The history has pruned job rows through `jobsThrough` and dead rows through `deadThrough`, so their IDs can be
 * reused. So can those of the jobs that completed through `completedThrough`, which have expired.
 */
export type IdsDropped = readonly [
  kind: typeof Kind.IDS_DROPPED,
  jobsThrough: number,
  deadThrough: number,
  completedThrough?: number,
];
/** Whether the first attempt starts as soon as the run is created. See `RunDue`. */
export const RunStart = {
  /** The run waits for another record to start it. */
  LATER: 0,
  /** For any target but a task. */
  NOW: 1,
  TASK_NOW: 2,
} as const;
/** One of the values of `RunStart`. */
export type RunStart = (typeof RunStart)[keyof typeof RunStart];
/**
 * An occurrence became a run.
 *
 * - `timer` may be `previousTimer`.
 * - `nextAtMs` is 0 if there are no more occurrences, or the next due time depends on when the run finishes.
 * - `worker` holds the attempt's lease. If it's 0 or absent, the runtime executes the attempt.
 * - `waitedFor` is a `waitCode`.
 */
export type RunDue = readonly [
  kind: typeof Kind.RUN_DUE,
  timer: number,
  scheduledAtMs: number,
  nextAtMs: number,
  missedCount: number,
  start: RunStart,
  worker?: number,
  waitedFor?: number,
];
/**
 * A manually triggered run, which doesn't consume an occurrence. A null `payload` means the timer's. `worker` is as in
 * `RunDue`, and `by` says who triggered it.
 *
 * A job must have no live run. If it's pending, its pending run becomes the run, and if it has finished, `payload`
 * replaces its own.
 */
export type RunTriggered = readonly [
  kind: typeof Kind.RUN_TRIGGERED,
  timer: number,
  start: 0 | 1,
  payload: EncodedValue | null,
  worker?: number,
  by?: string,
  traceparent?: string,
];
/**
 * Retries a timer's last run, which has finished without succeeding, as a new run with the same idempotency key and
 * scheduled time. `payload` and `by` are as in `RunTriggered`, except that a job ignores `payload`.
 */
export type RunReopened = readonly [
  kind: typeof Kind.RUN_REOPENED,
  timer: number,
  payload: EncodedValue | null,
  by?: string,
];
/**
 * Starts an attempt of a waiting or retrying run. `prefetched` is 1 for a prefetched attempt, which executes once a
 * slot is free (see `prefetch.ts`). Counting those, a timer may have up to twice its `concurrency` running.
 */
export type RunStarted = readonly [
  kind: typeof Kind.RUN_STARTED,
  run: number,
  attempt: number,
  prefetched?: 0 | 1,
  waitedFor?: number,
];
/**
 * An attempt succeeded after `durationUs` microseconds. `nextAtMs` is a fixed-delay timer's next due time, or 0.
 */
export type RunSucceeded = readonly [
  kind: typeof Kind.RUN_SUCCEEDED,
  run: number,
  token: number,
  durationUs: number,
  nextAtMs: number,
  result: EncodedValue | null,
  resultOmittedReason: string | null,
];
/**
 * An attempt failed, timed out, was lost, or let its lease expire. A `retryAtMs` of 0 means the run is dead.
 * `termination` says how the attempt was forcibly stopped. If `interrupted` is 1, it doesn't count toward `maxAttempts`
 * (see `retry.ts`). If `wasStopped` is 1 too, a graceful shutdown interrupted it.
 */
export type RunFailed = readonly [
  kind: typeof Kind.RUN_FAILED | typeof Kind.RUN_TIMED_OUT | typeof Kind.RUN_LOST | typeof Kind.RUN_LEASE_EXPIRED,
  run: number,
  token: number,
  durationUs: number,
  retryAtMs: number,
  nextAtMs: number,
  error: LoggedError,
  termination?: Termination | null,
  interrupted?: 0 | 1,
  wasStopped?: 0 | 1,
];
/** The handler asked to be called again at `untilMs`. The attempt doesn't count. */
export type RunSnoozed = readonly [kind: typeof Kind.RUN_SNOOZED, run: number, token: number, untilMs: number];
/**
 * The run starts no more attempts. Unless it's running, it finishes now. If `abort` is 1, its running attempt is also
 * aborted, by this leader or the next.
 */
export type RunCancelRequested = readonly [
  kind: typeof Kind.RUN_CANCEL_REQUESTED,
  run: number,
  reason: CancelReason,
  abort: 0 | 1,
];
/**
 * An aborted attempt has stopped, which finishes its run. `nextAtMs` is as in `RunSucceeded`, and `termination` is as
 * in `RunFailed`.
 */
export type RunCancelled = readonly [
  kind: typeof Kind.RUN_CANCELLED,
  run: number,
  reason: CancelReason,
  nextAtMs: number,
  termination?: Termination,
];
/**
 * `count` occurrences from `firstAtMs` through `lastAtMs` were missed, and the next is at `nextAtMs`. `timer` may be
 * `previousTimer`.
 */
export type RunMissed = readonly [
  kind: typeof Kind.RUN_MISSED,
  timer: number,
  firstAtMs: number,
  lastAtMs: number,
  count: number,
  nextAtMs: number,
  reason: MissReason,
];
/** Like `RunMissed`, for occurrences skipped because the timer's previous run was still in progress. */
export type RunSkippedOverlap = readonly [
  kind: typeof Kind.RUN_SKIPPED_OVERLAP,
  timer: number,
  firstAtMs: number,
  lastAtMs: number,
  count: number,
  nextAtMs: number,
];

/**
 * A worker starts an attempt under a lease. This record's number is the fencing token. `worker` 0 is the runtime
 * itself, and `run` may be `previousRun`. `rateWindowMs` is how long the start counts toward the rate of the queue with
 * `queueKey`, or 0 if it doesn't. `groupWindowMs` is the same for its `groupRate`.
 */
export type RunClaimed = readonly [
  kind: typeof Kind.RUN_CLAIMED,
  run: number,
  attempt: number,
  worker: number,
  rateWindowMs?: number,
  waitedFor?: number,
  queueKey?: string,
  groupWindowMs?: number,
];
/**
 * A worker or the runtime returns an attempt that it never executed. It doesn't count, and the run goes back to waiting
 * or retrying.
 */
export type RunReleased = readonly [kind: typeof Kind.RUN_RELEASED, run: number, token: number];
/** Advances a retrying run's next attempt to `retryAtMs`, or to now. */
export type RunRetryAdvanced = readonly [kind: typeof Kind.RUN_RETRY_ADVANCED, run: number, retryAtMs?: number];
/**
 * A running attempt saved its cursor. A worker numbers each attempt's saves with `sequence`, so that a delayed request
 * can't undo a later one.
 */
export type RunCursorSaved = readonly [
  kind: typeof Kind.RUN_CURSOR_SAVED,
  run: number,
  token: number,
  cursor: Uint8Array,
  sequence?: number,
];
/** A run's new log lines, and optionally its progress. `droppedCount` more lines were written but discarded. */
export type RunLogged = readonly [
  kind: typeof Kind.RUN_LOGGED,
  run: number,
  lines: readonly StoredLine[],
  droppedCount: number,
  progress?: unknown,
];
/**
 * A worker registered or changed its tasks. `id` includes the tenant (see `ids.ts`). Other records refer to the worker
 * by the number of the record that first registered it. `queues` and `tags` apply to its tasks.
 */
export type WorkerRegistered = readonly [
  kind: typeof Kind.WORKER_REGISTERED,
  id: string,
  tasks: readonly string[],
  leaseMs: number,
  queues?: readonly QueueDeclaration[],
  process?: string | null,
  tags?: readonly TaskTags[],
];
/** A worker is still alive. Written periodically per worker, not per run. */
export type WorkerHeartbeat = readonly [kind: typeof Kind.WORKER_HEARTBEAT, worker: number];
/** A worker's lease expired without a heartbeat, or an attached app is gone. */
export type WorkerLost = readonly [kind: typeof Kind.WORKER_LOST, worker: number];
/**
 * The next `count` records belong to request `id`. If it's a duplicate, they're rejected with the original result,
 * which makes it safe to retry a request whose response was lost. Since format 2, only workers' claims and reports use
 * it. See also `atomicBatch`.
 */
export type RequestRecorded = readonly [kind: typeof Kind.REQUEST_RECORDED, id: string, count: number];
/**
 * The next `count` records belong to a client's call, and are rejected if it has already finished. Otherwise the state
 * retains `value`, which is JSON. See `session-table.ts`.
 */
export type CallRecorded = readonly [
  kind: typeof Kind.CALL_RECORDED,
  client: string,
  sequence: number,
  oldestPending: number,
  count: number,
  stage: CallStage,
  value: string,
];
/**
 * Replaces the logged copy of a tenant's queue declarations, or of the shared ones if `tenant` is empty. See
 * `moveTasks`.
 */
export type QueuesDeclared = readonly [
  kind: typeof Kind.QUEUES_DECLARED,
  tenant: string,
  queues: readonly QueueDeclaration[],
];
/**
 * Pauses a queue or one of its groups, or replaces the details of that pause. `queue` is a `queueKey`, and `by` may be
 * empty.
 */
export type QueuePaused = readonly [
  kind: typeof Kind.QUEUE_PAUSED,
  queue: string,
  untilMs: number,
  reason: string,
  by: string,
  group?: string,
];
/** Like `AllResumed`, for a queue or one of its groups. */
export type QueueResumed = readonly [kind: typeof Kind.QUEUE_RESUMED, queue: string, untilMs: number, group?: string];
/** Overrides a queue's limits. For each one, -1 keeps the current override, and 0 or a missing field removes it. */
export type QueueUpdated = readonly [
  kind: typeof Kind.QUEUE_UPDATED,
  queue: string,
  by: string,
  ...limits: QueueLimits,
];
/** Replaces the notification rules declared by `source`. */
export type RulesDeclared = readonly [kind: typeof Kind.RULES_DECLARED, source: string, rules: readonly NotifyRule[]];
/**
 * These timers may now be late, these runs may be slow, and recoveries may be due. `apply` rechecks each one. See
 * `apply-alerts.ts`.
 */
export type DeadlinesPassed = readonly [
  kind: typeof Kind.DEADLINES_PASSED,
  timers: readonly number[],
  runs: readonly number[],
];
/**
 * Creates an access token. An unexpired token with the same name is a conflict, unless `keepOldMs` is set, in which
 * case the old token expires within that time.
 */
export type TokenCreated = readonly [kind: typeof Kind.TOKEN_CREATED, token: LoggedToken, keepOldMs?: number];
/** Removes every access token with this name. */
export type TokenRevoked = readonly [kind: typeof Kind.TOKEN_REVOKED, name: string];
/** Sets the initial access tokens. Rejected if the log has ever had any. */
export type TokensImported = readonly [kind: typeof Kind.TOKENS_IMPORTED, tokens: readonly LoggedToken[]];
/** Sets or removes the marks that say which config declared a timer. See `SyncMarks`. */
export type SyncMarked = readonly [kind: typeof Kind.SYNC_MARKED, marks: readonly LoggedMark[]];
/**
 * The leader has lost contact with a cluster node, or a lost node has come back or been removed from the cluster.
 * `node` is its name rather than its Raft ID, which changes when it rejoins with a blank disk.
 */
export type NodeChanged = readonly [
  kind: typeof Kind.NODE_LOST | typeof Kind.NODE_RECOVERED | typeof Kind.NODE_REMOVED,
  node: string,
];
/**
 * The leader's health checks found that an issue has opened, changed severity, or cleared. See `IssueReport`. Unset
 * fields are "".
 */
export type IssueChanged = readonly [
  kind:
    | typeof Kind.ISSUE_OPENED
    | typeof Kind.ISSUE_ESCALATED
    | typeof Kind.ISSUE_DOWNGRADED
    | typeof Kind.ISSUE_CLEARED,
  key: string,
  check: string,
  issueKind: string,
  critical: 0 | 1,
  sinceMs: number,
  tenant: string,
  queue: string,
  task: string,
  timerId: string,
  jobState: string,
  message: string,
  nextStep: string,
];

/** Any log record. */
export type LogRecord =
  | RuntimeStarted
  | RuntimeStopped
  | ClockStepped
  | ClockDistrusted
  | ClockTrusted
  | ClockCorrected
  | FormatRaised
  | AllPaused
  | AllResumed
  | TimerCreated
  | TimerUpdated
  | TimerPaused
  | TimerResumed
  | TimerCancelled
  | TimerPromoted
  | TimerBlocked
  | RunDependencyFailed
  | TimerDismissed
  | TimerRemoved
  | TimerDeclared
  | TimerRunsImported
  | TimerOptionsInherited
  | TimerClockCorrected
  | TimersEvicted
  | TimerRestored
  | IdsDropped
  | RunDue
  | RunTriggered
  | RunStarted
  | RunSucceeded
  | RunFailed
  | RunSnoozed
  | RunReopened
  | RunCancelRequested
  | RunCancelled
  | RunMissed
  | RunSkippedOverlap
  | RunClaimed
  | RunReleased
  | RunRetryAdvanced
  | RunLogged
  | RunCursorSaved
  | WorkerRegistered
  | WorkerHeartbeat
  | WorkerLost
  | RequestRecorded
  | CallRecorded
  | QueuesDeclared
  | QueuePaused
  | QueueResumed
  | QueueUpdated
  | RulesDeclared
  | TokenCreated
  | TokenRevoked
  | TokensImported
  | SyncMarked
  | NodeChanged
  | IssueChanged
  | DeadlinesPassed;

/** The record types for the given kind names. */
export type RecordOf<Name extends KindName, Each extends LogRecord = LogRecord> = Each extends unknown
  ? [(typeof Kind)[Name] & Each[0]] extends [never]
    ? never
    : Each
  : never;

/** The record types whose kind names start with `Prefix`, such as `RUN_`. */
export type RecordsOf<Prefix extends string> = RecordOf<KindName & `${Prefix}${string}`>;

/** An atomic group of changes: the leader's wall-clock timestamp, followed by the records in order. */
export type Entry = readonly [atMs: number, ...records: LogRecord[]];

type NameOf<Value> = { [Name in KindName]: (typeof Kind)[Name] extends Value ? Name : never }[KindName];

// Marked as pure so that the dashboard's bundle can leave out `Kind`.
const kindNames = /* @__PURE__ */ indexKindNames();

function indexKindNames(): ReadonlyMap<number, KindName> {
  return new Map((Object.keys(Kind) as KindName[]).map((name) => [Kind[name], name]));
}

/** Returns the name for a kind number, or undefined for an unknown kind. */
export function kindName<Value extends (typeof Kind)[KindName]>(kind: Value): NameOf<Value>;
export function kindName(kind: number): KindName | undefined;
export function kindName(kind: number): KindName | undefined {
  return kindNames.get(kind);
}

// Accessors for fields that several record kinds share. Other fields are named by destructuring.

/** Returns the record's timer reference, which may be `previousTimer`. */
export function timerOf(
  record:
    | Exclude<RecordsOf<"TIMER_">, TimerCreated | TimerRestored | TimerRemoved | TimerBlocked>
    | RunReopened
    | RunDue
    | RunTriggered
    | RunMissed
    | RunSkippedOverlap,
): number {
  return record[1];
}

/** Returns the record's run ID. */
export function runOf(
  record: Exclude<
    RecordsOf<"RUN_">,
    RunDue | RunTriggered | RunReopened | RunMissed | RunDependencyFailed | RunSkippedOverlap
  >,
): number {
  return record[1];
}

/** Whether the record also starts the new run's first attempt. */
export function startsAttempt(record: RunDue | RunTriggered): boolean {
  return (record[0] === Kind.RUN_DUE ? record[5] : record[2]) !== RunStart.LATER;
}

/** Returns the size of a new record's payload, result, and cursor. No other field is binary. */
export function payloadBytesOf(record: LogRecord): number {
  return (record as readonly unknown[]).reduce<number>(
    (sum, field) => (field instanceof Uint8Array ? sum + field.length : sum),
    0,
  );
}

/** Returns the attempt's fencing token. */
export function tokenOf(record: RunSucceeded | RunFailed | RunReleased | RunSnoozed): number {
  return record[2];
}

/** Returns the attempt's duration in microseconds. */
export function durationUsOf(record: RunSucceeded | RunFailed): number {
  return record[3];
}

/** Whether the occurrences were missed because a user cancelled, updated, or paused the timer. */
export function isMissedByChange(record: RunMissed): boolean {
  return record[6] !== "late" && record[6] !== "orphaned";
}

/** Returns how many occurrences were missed or skipped. */
export function countOf(record: RunMissed | RunSkippedOverlap): number {
  return record[4];
}

/** Returns the timer's first due time, or `keepDueTime`. */
export function nextAtMsOf(record: TimerCreated | TimerUpdated): number {
  return record[4];
}

/** Returns the group that a record pauses or resumes, or undefined if it's for a whole queue. */
export function pausedGroupOf(record: RecordsOf<"QUEUE_">): string | undefined {
  if (record[0] === Kind.QUEUE_UPDATED) return undefined;
  return record[0] === Kind.QUEUE_PAUSED ? record[5] : record[3];
}
