/** Response types for the queue and job screens: `job.list`, `job.get` and `queue.details`. Times are in epoch milliseconds. */

import type { Tenant } from "../../core/model/ids.ts";
import type { QueuePause } from "../../core/policy/queue.ts";
import type { Pause } from "../../core/state/pauses.ts";
import type { ErrorInfo, HistoryEntry, RunView, TimerView } from "../../core/views/views.ts";
import type { QueueView } from "./queue-schemas.ts";

/** The states that jobs are listed by. They're the ones that `counts()` uses, so a retry whose delay has passed is `waiting`. */
export const jobStates = [
  ...(["waiting", "running", "retrying", "scheduled", "paused"] as const),
  ...(["dead", "dismissed", "completed", "cancelled", "missed"] as const),
] as const;

/** One of `jobStates`. */
export type JobState = (typeof jobStates)[number];

/** A job, as a row in a list. */
export interface JobRow {
  /** Unique within its tenant. */
  readonly id: string;
  readonly tenant: Tenant;
  /** Both are absent for a job that runs a callback, module, command, or HTTP request. Lists don't include those. */
  readonly task?: string | undefined;
  readonly queue?: string | undefined;
  readonly state: JobState;
  /** A recurring timer with a task counts as one job in its queue. */
  readonly isRecurring: boolean;
  readonly group?: string | undefined;
  readonly priority: number;
  readonly createdAtMs: number;
  /** Its due time if it's pending, its attempt's start if it's running, or when it finished. For a paused job, its due or creation time. */
  readonly atMs: number;
  /** The current or latest attempt number, or 0 before the first. */
  readonly attempt: number;
  readonly maxAttempts: number;
  /** Whether its latest attempt ended in a snooze. */
  readonly isSnoozed: boolean;
  /** Its latest error, without the stack or any details except `noRetry`. Absent once it has completed. */
  readonly error?: ErrorInfo | undefined;
  /** What's blocking a waiting job, as in `TimerView`. */
  readonly delayedBy?: string | undefined;
  /** The name of the process or worker that runs or ran its latest attempt. */
  readonly process?: string | undefined;
  /** How long a finished job's last attempt took. */
  readonly durationMs?: number | undefined;
  /** A running job's latest progress, as in `RunView`. */
  readonly progress?: unknown;
}

/** The `job.list` response. */
export interface JobPage {
  /** Pass this to `selection.change`, with the same filter, to select these jobs and no newer ones. */
  readonly asOfMs: number;
  /** Waiting jobs are sorted by priority and then due time, finished ones newest first, and the rest by `atMs`. */
  readonly rows: readonly JobRow[];
  /** The `cursor` for the next page. A page of finished jobs may be short and still have one. */
  readonly next?: string | undefined;
  /** How many jobs in each state match the filter. */
  readonly totals: Readonly<Record<JobState, number>>;
  /** The finished states whose total is only a lower bound, as in "1,000+". A dry run of `selection.change` has the exact count. */
  readonly partialStates: readonly JobState[];
}

/** Something that has to hold before a pending job can start. A `limit` is absent if there is none. */
export type StartCondition = { readonly isBlocking: boolean } & (
  | { readonly kind: "dueTime"; readonly dueAtMs: number }
  /** Only listed while the job itself is paused. */
  | { readonly kind: "jobPause" }
  /** Only listed during a `pauseAll`. */
  | { readonly kind: "pauseAll"; readonly pause: Pause }
  | { readonly kind: "queuePause"; readonly pause?: QueuePause | undefined }
  /** The names of the live processes that handle its task. */
  | { readonly kind: "process"; readonly processes: readonly string[] }
  /** `concurrency` is the queue's slots, summed over those processes. */
  | {
      readonly kind: "concurrency" | "globalConcurrency" | "groupConcurrency";
      readonly runningCount: number;
      readonly limit?: number | undefined;
    }
  /** Only listed while every process's shared slots are busy. */
  | { readonly kind: "sharedSlots" }
  /** `startCount` is the number of starts in the current window. */
  | { readonly kind: "rate"; readonly startCount: number; readonly limit?: string | undefined }
  /** Only listed while it's waiting: the jobs in its queue and group that start before it. */
  | { readonly kind: "position"; readonly aheadCount: number }
);

/** The `job.get` response. `run.explain` has a run's output, and other runs with the same error. */
export interface JobDetails {
  readonly asOfMs: number;
  readonly job: JobRow;
  /** Has its payload, tags, and options, and its latest error with the stack. */
  readonly timer: TimerView;
  /** The key of its current or latest run. Absent if it was cancelled before it came due, since a retry then gets a new one. */
  readonly idempotencyKey?: string | undefined;
  /** Its unfinished run, once that has been created. `failures` has the earlier attempts. */
  readonly run?: RunView | undefined;
  /** Its finished runs, newest first, up to 20. A job has several if it was retried or triggered after it finished. */
  readonly history: readonly HistoryEntry[];
  /** How many times its current or latest run has snoozed. */
  readonly snoozeCount: number;
  /** In display order. Empty unless it's pending or paused. */
  readonly conditions: readonly StartCondition[];
}

/** The `queue.details` response. */
export interface QueueDetails {
  readonly queue: QueueView;
  /** The five busiest groups, by waiting and retrying jobs, and then by running ones. */
  readonly groups: readonly QueueGroup[];
  /** The most attempts that any one group is running. */
  readonly maxGroupRunningCount: number;
  /** The five most common errors among retrying and dead jobs. */
  readonly errors: readonly QueueError[];
  /** False if there were too many dead jobs to read them all in time, which makes the error counts lower bounds. */
  readonly hasAllErrors: boolean;
  /** `medianMs` covers up to 100 of a task's latest successes, and is absent if none were found. */
  readonly tasks: readonly { readonly task: string; readonly medianMs?: number | undefined }[];
  /** The live processes that handle its tasks, busiest first. */
  readonly processes: readonly QueueProcess[];
}

/** One group's jobs in a queue. */
export interface QueueGroup {
  readonly group: string;
  readonly waitingCount: number;
  readonly retryingCount: number;
  readonly runningCount: number;
}

/** The jobs in a queue that last failed with the same error, ignoring IDs and numbers in its message. */
export interface QueueError {
  readonly name: string;
  readonly message: string;
  /** The filter that lists these jobs. */
  readonly query: string;
  readonly retryingCount: number;
  readonly deadCount: number;
}

/** A process's share of a queue. */
export interface QueueProcess {
  readonly name: string;
  readonly runningCount: number;
  /** The queue's `concurrency` in this process. Absent if it uses the shared slots. */
  readonly slots?: number | undefined;
}
