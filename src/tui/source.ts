/** The data source of the screen, which also runs actions. Types only. */

import type { InputOf, TimerChange } from "../api/contract/operations.ts";
import type { RuntimeStats, TaskView } from "../api/contract/results.ts";
import type { Peak, TimerTable } from "../api/dashboard/responses.ts";
import type { RunOutcome } from "../core/model/outcome.ts";
import type { RunView, TimerState, TimerView } from "../core/views/views.ts";

/** The actions of users, by the name of the operation. */
export type Action =
  | { readonly kind: TimerAction; readonly timerId: string }
  | { readonly kind: "selection.change"; readonly input: InputOf<"selection.change"> }
  | { readonly kind: "all.pause" | "all.resume"; readonly input: InputOf<"all.pause"> }
  | { readonly kind: "run.cancel"; readonly timerId: string; readonly runId: string }
  | { readonly kind: "journal.compact" | "supervisor.reload" };

/** An action that needs a confirmation. */
export interface Question {
  readonly question: string;
  readonly action: Action;
}

/** The actions on one timer. */
export type TimerAction = TimerChange | "timer.trigger" | "timer.retry";

/** Selects events. */
export interface EventsQuery {
  readonly timerId: string | undefined;
  /** Undefined for all. */
  readonly types: readonly string[] | undefined;
}

/** The data that is requested repeatedly: its query and its answer. */
export interface Answers {
  timers(query: TimersQuery): TimersWindow;
  /** How each timer's last runs ended, oldest first. Reading history is slow, so this is polled separately, for visible rows only. */
  outcomes(timerIds: readonly string[]): ReadonlyMap<string, readonly RunOutcome[]>;
  /** The timers that failed last, the newest first. */
  failures(count: number): { readonly failures: readonly FailureFacts[]; readonly scanMs: number };
  timeline(range: { readonly horizonMs: number; readonly buckets: number }): Forecast;
  /** The first runs, and whether there are more. */
  runs(all: true): { readonly runs: readonly RunFacts[]; readonly isPart: boolean };
  tasks(all: true): { readonly tasks: readonly TaskFacts[]; readonly scanMs: number };
  detail(timerId: string): DetailFacts;
  /** `serial` makes the same words another search. */
  search(query: { readonly words: string; readonly serial: number }): FoundList;
}

/** A kind of data. */
export type DataName = keyof Answers;
/** The query of one kind of data. */
export type Query<Name extends DataName> = Parameters<Answers[Name]>[0];
/** The answer of one kind of data, with `scanMs` if it can take the runtime long. */
export type Answer<Name extends DataName> = ReturnType<Answers[Name]>;

/** A connection to a runtime. Everything rejects when it is lost. */
export interface Source {
  stats(signal: AbortSignal): AsyncIterable<RuntimeStats>;
  events(query: EventsQuery, signal: AbortSignal): AsyncIterable<EventFacts>;
  ask<Name extends DataName>(name: Name, query: Query<Name>, signal: AbortSignal): Promise<Answer<Name>>;
  /** Runs an action. Resolves with its result in one line, or after a dry run with a question. Rejects with the reason if it failed. */
  act(action: Action): Promise<string | Question>;
  /** Called once when the connection is gone. */
  onClose(listener: (why: string) => void): void;
  close(): Promise<void>;
}

/** A node of the cluster. */
export type NodeFacts = NonNullable<RuntimeStats["status"]["cluster"]>["nodes"][number];

/** One timer in a list. */
export interface TimerFacts
  extends Pick<
    TimerView,
    "id" | "state" | "nextRunAtMs" | "nextRetryAtMs" | "lastFinishedAtMs" | "lastOutcome" | "lastDurationMs"
  > {
  readonly schedule: string;
}

/** A row in the list of timers. */
export interface TimerListRow extends TimerFacts {
  /** Starts a window at this row. */
  readonly cursor: string;
}

/** How many runs are due in each bucket of time. */
export interface Forecast {
  readonly fromMs: number;
  readonly bucketMs: number;
  readonly counts: readonly number[];
  /** Timers that have been due for more than a second and haven't started. */
  readonly overdue: number;
  readonly peaks: readonly Peak[];
  readonly scanMs: number;
}

/** A timer whose last run failed, or needed more than one attempt. */
export interface FailureFacts {
  readonly timer: TimerFacts;
  readonly atMs: number;
  /** The error in one line, and in full with its stack. */
  readonly error: string;
  readonly lines: readonly string[];
}

/** The order of a list of timers. */
export type TimerSort = "id" | "next" | "last" | "duration" | "state";

/** A part of a list of timers. */
export interface TimersQuery {
  readonly sort: TimerSort;
  readonly descending: boolean;
  readonly match: string;
  readonly state: TimerState | undefined;
  /** The window starts `before` rows ahead of this row's cursor, or of `"end"`. */
  readonly cursor: string | undefined;
  readonly before: number;
  readonly limit: number;
}

/** The requested part of a list. */
export interface TimersWindow extends Pick<TimerTable, "offset" | "total" | "scanMs"> {
  readonly rows: readonly TimerListRow[];
}

/** One finished occurrence in the history of a timer. */
export interface HistoryFacts {
  readonly outcome: string;
  readonly isManual: boolean;
  readonly finishedAtMs: number;
  readonly tookMs: number | undefined;
  readonly attempts: number;
  readonly count: number;
  /** Reason, result or error in one line. */
  readonly note: string;
  readonly failures: readonly {
    readonly attempt: number;
    readonly outcome: string;
    readonly tookMs: number;
    readonly error: string;
  }[];
}

/** Everything about one timer. */
export interface DetailFacts {
  readonly timer: TimerFacts;
  /** The definition, as lines with a name and a value. */
  readonly lines: readonly (readonly [name: string, value: string])[];
  readonly nextRunsMs: readonly number[];
  readonly isFixedDelay: boolean;
  readonly history: readonly HistoryFacts[];
  readonly runs: readonly RunFacts[];
  readonly output: OutputFacts | undefined;
  /** The whole last error, with its stack; empty without one. */
  readonly errorLines: readonly string[];
}

/** What a search has found. */
export interface FoundList {
  readonly items: readonly FoundFacts[];
  /** Whether there may be more. */
  readonly isPart: boolean;
  /** Why finished runs may be missing from the results. */
  readonly gap?: "damaged" | "pruned";
  /** What is wrong with the words. */
  readonly trouble?: string;
}

/** One run or job that a search has found. */
export interface FoundFacts {
  readonly timerId: string;
  /** Its outcome, or its state until it has one. */
  readonly state: string;
  readonly atMs: number;
  /** Its error or delay in one line, and the beginning of its payload. */
  readonly detail: string;
  readonly payload: string;
  /** Everything about it. */
  readonly lines: readonly string[];
}

/** The end of a run's output. */
export interface OutputFacts {
  readonly runId: string;
  readonly lines: readonly string[];
}

/** A task, with the processes that have it: `pid 4711`, or the name of a worker. */
export interface TaskFacts extends Omit<TaskView, "pids" | "workers"> {
  readonly holders: readonly string[];
}

/** A run that has not ended. */
export type RunFacts = Pick<
  RunView,
  | "runId"
  | "timerId"
  | "state"
  | "isManual"
  | "attempt"
  | "maxAttempts"
  | "dueAtMs"
  | "startedAtMs"
  | "retryAtMs"
  | "target"
>;

/** An event, as a line. */
export interface EventFacts {
  /** With `DROPPED`: the number of events that were left out. */
  readonly type: string;
  readonly atMs: number | undefined;
  readonly timerId: string | undefined;
  readonly runId: string | undefined;
  readonly text: string;
  /** With PROGRESS: from 0 to 1. */
  readonly fraction?: number;
}
