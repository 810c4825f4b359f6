/**
 * Durable cron and background jobs that survive crashes and restarts.
 *
 *     await kron.schedule("report", { cron: "0 9 * * MON-FRI", timezone: "Europe/Rome" }, async ({ signal }) => {
 *       await sendReport({ signal });
 *     });
 *     await kron.start();
 */

import { Kron } from "./kron.ts";
import { checkNodeVersion } from "./system/version.ts";

export type { EnqueuedJob, FinishedOptions, RunResult } from "./api/contract/finished.ts";
export {
  defineTask,
  type JobInput,
  type TaskDefinition,
  type TaskJobInput,
  type TaskTimerOptions,
} from "./api/contract/handles/define-task.ts";
export type { Queue, QueueClearOptions, QueuePauseOptions } from "./api/contract/handles/queue-handle.ts";
export type {
  HistoryQuery,
  PauseAllOptions,
  ResumeAllOptions,
  TimerChanges,
  TimersFilter,
} from "./api/contract/params.ts";
export type { PausedTimer, PauseResult, RuntimeView } from "./api/contract/results.ts";
export type {
  GroupPause,
  QueueChangeResult,
  QueueClearResult,
  QueueCounts,
  QueueView,
} from "./api/contract/schemas/queue-schemas.ts";
export type { DrainOptions, ShutdownOptions, StartOptions } from "./app/call-arguments.ts";
export type { WithinTransaction } from "./app/outbox/outbox.ts";
export type { Transaction } from "./app/outbox/transaction.ts";
export type { Task } from "./app/tasks.ts";
export { Client, type ClientOptions } from "./client/client.ts";
export type { ConnectionOptions, TokenSource } from "./client/connection-options.ts";
export { Worker, type WorkerOptions } from "./client/worker.ts";
export type { ClusterOptions } from "./config/cluster-options.ts";
export type { CheckpointOptions, KronOptions, OutputOptions } from "./config/kron-options.ts";
export {
  type DeclaredTimerOptions,
  defineConfig,
  type KronConfig,
  type RuntimeOptions,
} from "./config/kron-options.ts";
export type { OutboxOptions, StoreOptions } from "./config/store-options.ts";
export type {
  BacklogResource,
  BacklogUsage,
  Health,
  HealthCheck,
  HealthCheckName,
  HealthIssue,
  HealthSeverity,
  IssueCause,
  IssueDetails,
  IssueExplanation,
  IssueFilter,
  IssueSubject,
  ResolvedIssue,
} from "./core/health/health.ts";
export type { IssueReport } from "./core/health/issue-report.ts";
export type { DeadJob, Notification, NotifiedTimer, NotifyEvent } from "./core/model/notification.ts";
export type { StandardSchema } from "./core/model/payload-schema.ts";
export type { AttemptOutcome, RunOutcome, Termination } from "./core/model/runs/outcome.ts";
export type { LogLine, ProcessName, WaitReason } from "./core/model/runs/run-details.ts";
export type { Isolation, OverlapPolicy } from "./core/model/timers/definition.ts";
export { NonRetriableError, RetryAfterError, SnoozeError } from "./core/model/timers/retry.ts";
export type { DependencyCondition, DependsOn, JobReference } from "./core/options/depends-on.ts";
export type { GroupOf } from "./core/options/derive-group.ts";
export type { JobOptions, TaskModuleOptions, TaskOptions, WorkerTaskOptions } from "./core/options/job-options.ts";
export type { NotifyOptions } from "./core/options/notify-options.ts";
export type { SizeInput } from "./core/options/option-parser.ts";
export type { QueueChanges, QueueLimitOptions, QueueOptions } from "./core/options/queue-options.ts";
export type { HttpOptions, TargetOptions } from "./core/options/target-options.ts";
export type {
  AttemptOptions,
  ExpectOptions,
  HistoryOptions,
  InstantInput,
  JitterOptions,
  MisfireOptions,
  RetryOptions,
  RetryWhen,
  ScheduleOptions,
  TimerOptions,
} from "./core/options/timer-options.ts";
export type { QueuePause } from "./core/policy/queue.ts";
export type { Pause } from "./core/state/queues/pauses.ts";
export type { Cron, DayMatch, DstPolicy } from "./core/time/cron.ts";
export type { DurationInput } from "./core/time/duration.ts";
export type { DependencyProgress } from "./core/views/dependency-progress.ts";
export type {
  AttemptView,
  ErrorInfo,
  HistoryEntry,
  RunDiagnostics,
  TimerState,
  TimerView,
} from "./core/views/views.ts";
export type { ChangeResult } from "./engine/commands/commands.ts";
export type { ScheduleResult } from "./engine/commands/schedules.ts";
export type {
  ClockEvent,
  HealthEvent,
  JobFailureEvent,
  KronEvents,
  MissedEvent,
  NodeEvent,
  OutputEvent,
  PauseEvent,
  ProgressEvent,
  QueueEvent,
  RunEvent,
  RunEventType,
  ShutdownEvent,
  TimerEvent,
  WorkerEvent,
} from "./engine/events/events.ts";
export {
  type Callback,
  Kron,
  type RunContext,
  type RunLog,
  type TenantKron,
} from "./kron.ts";
export type { Clock, Logger } from "./ports.ts";
export { isKronError, KronError, type KronErrorCode } from "./primitives/errors.ts";
export type { Middleware } from "./runners/middleware.ts";
export type { Received } from "./runners/received.ts";

checkNodeVersion();

/** A ready-made `Kron` with default options, for apps that need only one. It opens nothing until you use it. */
export const kron: Kron = new Kron();

export type {
  BulkAction,
  BulkFilter,
  BulkItem,
  BulkOptions,
  BulkResult,
  Change,
  JobChanges,
  JobFilter,
  JobListQuery,
  Jobs,
} from "./api/contract/handles/job-handle.ts";
export type { TimerBulkFilter, Timers, TriggerOptions } from "./api/contract/handles/timer-handle.ts";
export type { JobList, JobState, JobView } from "./api/contract/job-views.ts";
export type { AttemptInfo, RunSubject } from "./core/model/runs/attempt-info.ts";
export type { DependencyResult } from "./core/model/runs/dependency-result.ts";
export { type BatchHandler, type BatchOptions, type BatchResults, batch } from "./runners/batch.ts";
export { kron as default };
