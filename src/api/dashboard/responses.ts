/**
 * What the operations for screens answer: `overview`, `timeline`, `timer.table`, `failure.list`, `run.explain` and `process.list`. Types only.
 *
 * They are facts, and the screen makes the words. IDs are names within the tenant, unless a query covers all tenants. Times are epoch milliseconds.
 * A member that is missing is not known: nothing here is a guess, unless it says so.
 */

import type { TimerDefinition } from "../../core/model/definition.ts";
import type { RunOutcome } from "../../core/model/outcome.ts";
import type { Pause } from "../../core/state/pauses.ts";
import type { ClusterView } from "../../core/views/cluster-view.ts";
import type { ErrorInfo, HistoryEntry, RunView, TimerState, TimerView } from "../../core/views/views.ts";
import type { Lateness } from "../contract/results.ts";

/** What all answers have. */
export interface Counted {
  /** When it was counted. With very many timers, an answer is used again for some seconds. */
  readonly atMs: number;
  /** False if `wait` ran out, so that older runs are missing, or at first all counts of timers. Ask again: the counting continues. */
  readonly isWhole: boolean;
}

/** A response that took a scan over all timers. */
export interface Scanned extends Counted {
  /** How long the scan occupied the event loop, so that a client can pace its polling. */
  readonly scanMs: number;
}

/**
 * What runs are counted under: one timer, the jobs of a task, timers whose ids begin with `id` (such as `renew:`), or all that found no
 * room in an answer.
 */
export interface Subject {
  readonly kind: "timer" | "task" | "prefix" | "others";
  readonly id: string;
}

/** A runtime or an attached application has started. In a cluster or a store, a runtime also starts when it takes over. */
export interface Start {
  readonly kind: "runtime" | "application";
  readonly atMs: number;
  /** The name of the process. */
  readonly name?: string | undefined;
}

/** A time in which no runtime was running. */
export interface OffTime {
  readonly fromMs: number;
  readonly toMs: number;
  /** False after a crash: `fromMs` is then the last sign of life, and the runtime ended at some time after it. */
  readonly isExact: boolean;
}

/** One dead run. */
export interface DeadRun {
  readonly timerId: string;
  readonly runId: string;
  readonly atMs: number;
  readonly attempts: number;
  /** The message of its last error, at most 300 characters. */
  readonly message: string;
}

/** The runs of one subject in a `FailureGroup`. */
export interface DeadSubject extends Subject {
  readonly count: number;
  readonly firstAtMs: number;
  readonly last: DeadRun;
  /** Those of its timers and jobs that have not succeeded since, and were not cancelled. */
  readonly openCount: number;
  /** The latest failure of these. */
  readonly lastOpen?: DeadRun | undefined;
  /** Of one timer: the end of its first success after `last`. */
  readonly succeedsSinceMs?: number | undefined;
}

/** Dead runs with the same error. */
export interface FailureGroup {
  /** Names the error. It is the same on every day and node, so a screen can remember it. */
  readonly key: string;
  /** The latest message in parts. Those with an odd index differ between the runs, such as numbers and ids. */
  readonly parts: readonly string[];
  readonly errorName: string;
  readonly count: number;
  readonly firstAtMs: number;
  readonly lastAtMs: number;
  /** The runs in 28 equal parts of the time that was asked for, the oldest first. */
  readonly counts: readonly number[];
  /** At most 10: first the open ones, then the latest. */
  readonly subjects: readonly DeadSubject[];
  readonly subjectCount: number;
  /** The sum over all subjects, and the first 1,000 of these ids: they can be run again. */
  readonly openCount: number;
  readonly openIds: readonly string[];
  /** "As on other days": it came on 5 of the 7 days before, and in the last 24 hours at most twice as often as their median. */
  readonly isUsual: boolean;
  /** Some are open, and it is not usual. */
  readonly needsSomebody: boolean;
  /** A start at most an hour before `firstAtMs`, if the error did not come in the 7 days before. */
  readonly afterStart?: Start | undefined;
}

/** The answer of `failure.list`. */
export interface FailureList extends Counted {
  readonly fromMs: number;
  /** All dead runs, also those of groups that are left out. */
  readonly count: number;
  readonly groupCount: number;
  /** At most 100: first those that need somebody, then the largest. */
  readonly groups: readonly FailureGroup[];
}

/** Something that needs somebody. */
export type Need =
  | {
      /** A subject of a group that needs somebody. The group has the other subjects and the causes, but no `openIds`. */
      readonly kind: "dead";
      readonly subject: DeadSubject;
      readonly group: FailureGroup;
    }
  | {
      /** The latest occurrence of these timers, in the last 24 hours, was missed. */
      readonly kind: "missed";
      readonly subject: Subject;
      readonly count: number;
      readonly atMs: number;
    }
  | {
      /** Runs are due for more than a minute. */
      readonly kind: "waiting";
      readonly subject: Subject;
      readonly count: number;
      readonly sinceMs: number;
      /** Why the oldest waits, as `TimerView.delayedBy`; `isOrphaned`: no process has its callback. */
      readonly delayedBy?: string | undefined;
      readonly isOrphaned: boolean;
      /** The processes that have its task, if all of them are silent. */
      readonly silent: readonly ProcessRow[];
    }
  | {
      /** Deliveries of the `notify` rule at this position, from 1, have been failing for more than a minute. */
      readonly kind: "notification";
      readonly rule: number;
      readonly sinceMs: number;
    }
  | { readonly kind: "disk-full" };

/** The attempts of one subject that run now. */
export interface RunningSubject extends Subject {
  readonly count: number;
  /** The oldest of them. */
  readonly timerId: string;
  readonly runId: string;
  readonly startedAtMs: number;
  /** Its progress, from 0 to 1. */
  readonly fraction?: number | undefined;
  readonly usualMs?: number | undefined;
}

/** A process that executes runs. */
export interface ProcessRow {
  /** `runtime` has the engine, an `application` is attached to it, a `host` executes modules, a `worker` asks over HTTP. */
  readonly kind: "runtime" | "application" | "host" | "worker";
  readonly name: string;
  /** `ready`, `silent`, `starting`, `draining` and others. */
  readonly state: string;
  readonly pid?: number | undefined;
  readonly tasks: readonly string[];
  readonly runningCount: number;
  readonly startedAtMs?: number | undefined;
  readonly silentSinceMs?: number | undefined;
}

/** The answer of `process.list`. A tenant sees only its own workers. */
export interface ProcessList {
  /** At most 200: first the silent ones. */
  readonly processes: readonly ProcessRow[];
  readonly processCount: number;
  readonly cluster?: ClusterView | undefined;
  /** The latest starts, newest first. */
  readonly starts: readonly Start[];
}

/** The answer of `overview`. */
export interface Overview extends Counted {
  /** Timers that have not ended, without jobs, and those of them that need somebody. */
  readonly timerCount: number;
  readonly troubledCount: number;
  /** Jobs that have not ended. */
  readonly jobCount: number;
  /** Whether there is no timer, no job and no history. */
  readonly isEmpty: boolean;
  /** At most 20 of `needCount`. */
  readonly needs: readonly Need[];
  readonly needCount: number;
  /** The keys of the failure groups of the last 24 hours that need somebody. */
  readonly failureKeys: readonly string[];
  /** At most 10, the oldest first. */
  readonly running: readonly RunningSubject[];
  readonly runningCount: number;
  readonly concurrency: number;
  /** At most 10. */
  readonly processes: readonly ProcessRow[];
  readonly processCount: number;
  /** The runs that ended in the last hour, and how late they began. */
  readonly lastHour: Lateness;
  /** The minute of the next 24 hours that is the next due time of most timers, from 50 on. `prefix`: what all their ids begin with. */
  readonly crowd?: { readonly atMs: number; readonly count: number; readonly prefix?: string | undefined } | undefined;
  /** The zones of cron timers, each with some timers, so that a screen can say what a clock change does. */
  readonly zones: readonly { readonly timezone: string; readonly timers: readonly CronTimer[] }[];
}

/** A cron timer. There is one for each definition, and at most 50. */
export interface CronTimer {
  readonly id: string;
  readonly schedule: TimerDefinition["schedule"];
}

/** Counts by step of the timeline. Those of the past are by the start of the run. A list that would have only zeros is missing. */
export interface StepCounts {
  readonly succeeded?: readonly number[];
  readonly dead?: readonly number[];
  /** Dead as on other days; not in `dead`. */
  readonly usual?: readonly number[];
  readonly missed?: readonly number[];
  /** An estimate for `every` and for jitter. */
  readonly due?: readonly number[];
}

/** One run in the timeline, or occurrences that were missed together. */
export interface Mark {
  readonly outcome: RunOutcome | "RUNNING";
  readonly timerId: string;
  readonly runId?: string | undefined;
  /** It waited from `dueAtMs` to `fromMs`. Without a run, `fromMs` and `toMs` are the first and the last due time. */
  readonly dueAtMs: number;
  readonly fromMs: number;
  readonly toMs: number;
  readonly count: number;
  readonly isUsual?: boolean | undefined;
}

/** A row of the timeline. */
export interface TimelineRow extends Subject {
  /** Its timers and jobs that are on record, and its runs that ended in the picture. */
  readonly timerCount: number;
  readonly runCount: number;
  readonly needsSomebody: boolean;
  /** The first tag without a colon of one of its timers. */
  readonly tag?: string | undefined;
  readonly counts: StepCounts;
  /** Of one timer with at most 200 runs in the picture: all of them, the oldest first. Of other rows: only those that run now, at most 10. */
  readonly marks: readonly Mark[];
  readonly hasAllMarks: boolean;
  /** Of one timer with at most 200 due times in the picture: all of them. */
  readonly dueTimes?: readonly number[] | undefined;
  /** The earliest due time, also beyond the picture. */
  readonly nextAtMs?: number | undefined;
  /** Of one timer. */
  readonly schedule?: TimerDefinition["schedule"] | undefined;
  readonly usualMs?: number | undefined;
  readonly pausedCount: number;
  /** Runs that are due and have not begun. */
  readonly waitingCount: number;
  readonly waitingSinceMs?: number | undefined;
}

/** The answer of `timeline`. Step `i` begins at `fromMs + i * stepMs`. `fromMs` is a multiple of `stepMs`, so steps keep their counts. */
export interface TimelineView extends Scanned {
  readonly fromMs: number;
  readonly stepMs: number;
  readonly steps: number;
  /** All rows together. */
  readonly all: StepCounts;
  /** At most 200: first those that need somebody, then by tag and id, last the tasks and `others`. */
  readonly rows: readonly TimelineRow[];
  readonly starts: readonly Start[];
  readonly off: readonly OffTime[];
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

/** A finished occurrence in a small chart. */
export interface LastRun {
  readonly outcome: RunOutcome;
  readonly durationMs?: number | undefined;
}

/** A timer in `timer.table`. */
export interface TableTimer
  extends Pick<
    TimerView,
    | "id"
    | "state"
    | "nextRunAtMs"
    | "nextRetryAtMs"
    | "lastFinishedAtMs"
    | "lastOutcome"
    | "lastDurationMs"
    | "runningCount"
  > {
  /** Starts a page at this row. */
  readonly cursor: string;
  readonly schedule: TimerDefinition["schedule"];
  /** The instant from which the schedule counts. */
  readonly anchorMs: number;
  /** Only when sorted by `failed`. */
  readonly failedAtMs?: number;
  readonly lastError?: ErrorInfo | undefined;
  readonly isDead: boolean;
  /** At most 20, oldest first. Empty unless the query sets `lastRuns`. */
  readonly lastRuns: readonly LastRun[];
  /** The median of those that succeeded. */
  readonly usualMs?: number | undefined;
}

/** Counts of timers. `dead`: the latest run is dead. */
export type TableCounts = Readonly<Record<"all" | "dead" | Extract<TimerState, "running" | "paused">, number>>;

/** Timers or jobs that share a row of `timer.table`. */
export interface TableGroup extends Subject {
  readonly counts: TableCounts;
  readonly nextAtMs?: number | undefined;
  /** If all of them have the same. */
  readonly schedule?: TimerDefinition["schedule"] | undefined;
}

/** Totals for `timer.table`. */
export interface TableSummary {
  /** Excludes jobs, and ignores the query's filters. */
  readonly counts: TableCounts;
  /** Jobs that are unfinished or dead. */
  readonly jobCount: number;
  /** At most 100, and only on the first page of an unfiltered query. Their timers have no rows of their own. */
  readonly groups: readonly TableGroup[];
}

/** The response of `timer.table`. */
export interface TimerTable extends Scanned {
  /** Only if the query sets `summary`. */
  readonly summary?: TableSummary | undefined;
  readonly rows: readonly TableTimer[];
  /** How many rows precede this page, and how many there are on all pages. */
  readonly offset: number;
  readonly total: number;
  /** The `cursor` of the next page; missing on the last one. */
  readonly next?: string | undefined;
}

/** The answer of `run.explain`. It has `entry` if the run has ended, and otherwise `run`. */
export interface RunExplained extends Pick<Counted, "isWhole"> {
  readonly timerId: string;
  readonly entry?: HistoryEntry | undefined;
  readonly run?: RunView | undefined;
  /** Missing if the timer is no longer on record. */
  readonly timer?: TimerView | undefined;
  readonly subject: Subject;
  readonly payload?: unknown;
  readonly usualMs?: number | undefined;
  /** The last 200 lines that a command or module has printed. */
  readonly output: readonly string[];
  /** Of a dead run: those with the same error, in the last 24 hours, or else in the 24 hours around it. Only if `isWhole`. */
  readonly group?: FailureGroup | undefined;
  /** How many runs of its timer succeeded in a row before it, at most 100. */
  readonly succeededBefore: number;
  /** The latest occurrence of its timer, if that is a later one. */
  readonly latest?: HistoryEntry | undefined;
  /** The time without a runtime in which it was due. */
  readonly off?: OffTime | undefined;
}

/** The answer of `pulse`. */
export interface Pulse {
  /** The time of the runtime. */
  readonly nowMs: number;
  /** Differs from the one before if anything has changed. */
  readonly revision: number;
  /** False while no runtime is up, and answers come from the files. Their last entry is of `lastAtMs`. */
  readonly isLive: boolean;
  readonly lastAtMs: number;
  /** Whether the node that answers knows no leader of its cluster. */
  readonly lacksLeader: boolean;
  /** The pause that covers the timers of the tenant. */
  readonly pause?: Pause | undefined;
}
