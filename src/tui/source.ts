/** The interface through which the terminal UI reads data and runs actions. Types only. */

import type { InputOf, TimerOperationName } from "../contract/operations.ts";
import type { Activity, ActivityRange } from "../contract/results/activity-view.ts";
import type { Peak, TimerTable } from "../contract/results/dashboard-views.ts";
import type { JobSteps } from "../contract/results/job-steps.ts";
import type { JobDetails, JobPage, JobState, QueueDetails } from "../contract/results/job-views.ts";
import type { RemovalPreview } from "../contract/results/removal-preview.ts";
import type { RuntimeStats, TaskView } from "../contract/results/results.ts";
import type { QueueView } from "../contract/schemas/queue-schemas.ts";
import type { JobAction } from "../contract/text/job-text.ts";
import type { Health } from "../core/health/health.ts";
import type { PauseChange } from "../core/model/items/pause-change.ts";
import type { RecordedChange } from "../core/model/recorded-change.ts";
import type { RunOutcome } from "../core/model/runs/outcome.ts";
import type { RestartOptions } from "../core/model/runs/restart.ts";
import type { QueuePart } from "../core/policy/queue.ts";
import type { AttemptView, HistoryEntry, RunView, TimerCondition, TimerView } from "../core/views/views.ts";

/** A user action. `kind` is the name of the API operation, except for `job.change`, `job.preview`, `job.retry`, and `jobs.*`. */
export type Action =
  | { readonly kind: TimerAction; readonly timerId: string; readonly version?: string }
  | { readonly kind: "timer.change"; readonly input: InputOf<"timer.change"> }
  | { readonly kind: "all.pause" | "all.resume"; readonly input: InputOf<"all.pause"> }
  | { readonly kind: "queue.pause"; readonly input: InputOf<"queue.pause"> }
  | { readonly kind: "queue.update"; readonly input: InputOf<"queue.update"> }
  | ({ readonly kind: "queue.resume"; readonly queue: string } & QueuePart)
  | {
      readonly kind: "job.change";
      readonly action: JobAction;
      readonly state: JobState;
      readonly id: string;
      readonly version?: string;
      /** When the list that showed it was read. */
      readonly asOf?: number;
    }
  /** Pins a confirmation to the job's version, unless it has one, and adds what a cancellation would do to other jobs. */
  | { readonly kind: "job.preview"; readonly id: string; readonly confirmation: Confirmation }
  /** Without `restart`, this only finds out how the job can be retried. `json` is a new payload. */
  | {
      readonly kind: "job.retry";
      readonly id: string;
      readonly state: JobState;
      readonly json?: string;
      readonly restart?: RestartOptions;
      /** The job as it was when the user was asked. */
      readonly version?: string;
      readonly asOf?: number;
    }
  | { readonly kind: "job.copy"; readonly id: string; readonly task: string; readonly version?: string }
  | {
      readonly kind: "job.signal";
      readonly id: string;
      readonly name: string;
      readonly json: string;
      readonly version: string | undefined;
    }
  /** Without `confirmedCount`, this only counts the jobs. */
  | {
      readonly kind: "jobs.change";
      readonly action: JobAction;
      readonly state: JobState;
      readonly jobs: Omit<JobsQuery, "state" | "cursor"> & { readonly asOfMs: number; readonly held?: false };
      readonly confirmedCount?: number;
    }
  /** Without `confirmed`, this only finds out what would be removed, and lists as many of those jobs as there's `room` for. */
  | {
      readonly kind: "jobs.remove";
      readonly filter: InputOf<"job.removal">;
      readonly room: { readonly rows: number; readonly columns: number };
      /** What else to say about the filter. */
      readonly caveat?: string | undefined;
      readonly confirmed?: RemovalPreview;
    }
  | { readonly kind: "journal.compact" | "supervisor.reload" };

/** An action awaiting confirmation, and its prompt. */
export interface Confirmation {
  readonly prompt: string;
  /** Paragraphs to show below the prompt. */
  readonly details?: readonly string[];
  /** If set, the user confirms by typing this instead of pressing `y`. */
  readonly textToType?: string;
  readonly action: Action;
}

/** Several ways to do something. The user picks one, and confirms it. */
export interface Question {
  readonly prompt: string;
  readonly details: readonly string[];
  readonly choices: readonly Choice[];
  /** An index into `choices`, or -1 if none is safe to suggest. */
  readonly selected: number;
}

export interface Choice {
  readonly label: string;
  /** Shown while it's selected. */
  readonly description: string;
  readonly action: Action;
}

/** The actions that apply to a single timer. */
export type TimerAction = TimerOperationName | "timer.trigger";

export interface EventsQuery {
  readonly timerId: string | undefined;
  /** Undefined matches every type. */
  readonly types: readonly string[] | undefined;
}

/** The polled queries. Each method's parameter is the query, and its return type is the response. */
export interface Queries {
  health(all: true): Health;
  activity(range: ActivityRange): Activity;
  queues(all: true): { readonly queues: readonly QueueView[] };
  queueDetails(queue: string): { readonly details: QueueDetails; readonly scanMs: number };
  /** Has `error` instead of `page` if the filter is invalid. */
  jobs(query: JobsQuery): { readonly page?: JobPage; readonly error?: string; readonly scanMs: number };
  job(id: string): JobInfo;
  /** The timers that are due next. */
  upcoming(count: number): { readonly timers: readonly TimerInfo[]; readonly scanMs: number };
  timers(query: TimersQuery): TimersWindow;
  /**
   * The outcomes of each timer's latest runs, oldest first. Reading history is slow, so this is polled separately, for
   * visible rows only.
   */
  outcomes(timerIds: readonly string[]): ReadonlyMap<string, readonly RunOutcome[]>;
  timeline(range: { readonly horizonMs: number; readonly buckets: number }): Forecast;
  tasks(all: true): { readonly tasks: readonly TaskView[]; readonly scanMs: number };
  detail(timerId: string): TimerDetail;
  /** `serial` distinguishes repeated searches for the same text. */
  search(query: { readonly words: string; readonly serial: number }): SearchResults;
}

export type QueryName = keyof Queries;
/** The parameters of a query. */
export type Query<Name extends QueryName> = Parameters<Queries[Name]>[0];
/** The response to a query. Expensive queries include `scanMs`, the time the scheduler spent on them. */
export type QueryResult<Name extends QueryName> = ReturnType<Queries[Name]>;

/** A connection to the scheduler. Every call rejects once the connection is lost. */
export interface Source {
  stats(signal: AbortSignal): AsyncIterable<RuntimeStats>;
  events(query: EventsQuery, signal: AbortSignal): AsyncIterable<EventInfo>;
  query<Name extends QueryName>(name: Name, query: Query<Name>, signal: AbortSignal): Promise<QueryResult<Name>>;
  /**
   * Runs an action. Resolves to a one-line result, or to a confirmation prompt after a dry run. Rejects if the action
   * fails.
   */
  execute(action: Action): Promise<string | Confirmation | Question>;
  /** Registers a listener that's called once when the connection closes. */
  onClose(listener: (reason: string) => void): void;
  close(): Promise<void>;
}

/** The timer fields shown in lists. */
export interface TimerInfo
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
  > {
  readonly schedule: string;
  readonly isOneTime?: boolean;
}

export interface TimerListRow extends TimerInfo {
  /** A pagination cursor for this row. */
  readonly cursor: string;
}

/** The number of runs due in each time bucket. */
export interface Forecast {
  readonly fromMs: number;
  readonly bucketMs: number;
  readonly counts: readonly number[];
  /** Timers that have been due for more than a second and haven't started. */
  readonly overdue: number;
  readonly peaks: readonly Peak[];
  readonly scanMs: number;
}

/** Selects a page of a queue's jobs. */
export interface JobsQuery {
  /** Undefined matches every queue. */
  readonly queue: string | undefined;
  readonly state: JobState;
  /** Search terms, or an empty string. */
  readonly query: string;
  /** Undefined matches every tenant, and an empty string only jobs without one. */
  readonly tenant: string | undefined;
  readonly cursor: string | undefined;
}

export interface JobInfo extends JobDetails {
  /** What it has done, in the order that the steps began. */
  readonly record: JobSteps;
  /** Its task, payload, result, and so on, as label and value pairs. */
  readonly fields: readonly (readonly [name: string, value: string])[];
  /** Its latest error with the stack trace, or empty if there is none. */
  readonly errorLines: readonly string[];
  /** Its payload, in the JSON that `job.retry` takes. */
  readonly payloadJson?: string | undefined;
  readonly scanMs: number;
}

export type TimerSort = "id" | "next" | "last" | "duration" | "state";

/** Selects a window of the timer list. */
export interface TimersQuery {
  readonly sort: TimerSort;
  readonly descending: boolean;
  readonly match: string;
  readonly condition: TimerCondition | undefined;
  /** The window starts up to `before` rows above the row with this cursor, or above the end of the list for `"end"`. */
  readonly cursor: string | undefined;
  readonly before: number;
  readonly limit: number;
}

export interface TimersWindow extends Pick<TimerTable, "offset" | "total" | "scanMs"> {
  readonly rows: readonly TimerListRow[];
}

/** A finished occurrence in a timer's history. */
/** A run, a batch of occurrences that didn't run, or a pause or resume. */
export interface HistoryInfo extends Pick<HistoryEntry, "isManual" | "durationMs" | "attempts" | "count"> {
  readonly outcome: RunOutcome | Uppercase<(PauseChange | RecordedChange)["action"]>;
  /** When it happened. See `happenedAtMs`. */
  readonly atMs: number;
  /** A one-line reason, result, or error. */
  readonly note: string;
  readonly failures: readonly (Pick<AttemptView, "attempt" | "outcome" | "durationMs"> & { readonly error: string })[];
}

export interface TimerDetail {
  /** Set if the ID turned out to be a job's, which has its own view. */
  readonly isJob?: boolean;
  readonly timer: TimerInfo;
  /** The timer's definition, as label and value pairs. */
  readonly lines: readonly (readonly [name: string, value: string])[];
  readonly nextRunsMs: readonly number[];
  readonly isFixedDelay: boolean;
  readonly history: readonly HistoryInfo[];
  readonly runs: readonly RunInfo[];
  readonly output: OutputTail | undefined;
  /** The last error with its stack trace, or empty if there is none. */
  readonly errorLines: readonly string[];
}

export interface SearchResults {
  readonly items: readonly SearchResult[];
  /** Whether there may be more results. */
  readonly isPartial: boolean;
  /** Why finished runs may be missing from the results. */
  readonly gap?: "damaged" | "pruned";
  /** The error message if the search query is invalid. */
  readonly error?: string;
}

/** A run or job that matched a search. */
export interface SearchResult {
  readonly timerId: string;
  readonly isJob?: boolean;
  /** The ID of its job, if it has one, qualified by its tenant. */
  readonly jobId?: string | undefined;
  /** A job's current state. For a timer's run, its outcome if it has finished, otherwise its state. */
  readonly state: string;
  readonly atMs: number;
  /** A one-line error or delay reason. `payload` is a truncated preview. */
  readonly detail: string;
  readonly payload: string;
  /** The full details, for the overlay. */
  readonly lines: readonly string[];
}

export interface OutputTail {
  readonly runId: string;
  readonly lines: readonly string[];
}

/** An unfinished run. */
export type RunInfo = Pick<
  RunView,
  "runId" | "timerId" | "jobId" | "state" | "attempt" | "maxAttempts" | "dueAtMs" | "startedAtMs" | "retryAtMs"
>;

/** An event, formatted for display. */
export interface EventInfo {
  /** The event type. `DROPPED` marks a gap in the stream, and its `text` says how many events were lost. */
  readonly type: string;
  readonly atMs: number | undefined;
  readonly timerId: string | undefined;
  readonly runId: string | undefined;
  readonly text: string;
  /** For `PROGRESS` events, a value from 0 to 1. */
  readonly fraction?: number;
}
