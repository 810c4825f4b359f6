/**
 * Records: everything that can change the state, as the tuples in the log.
 *
 * A record is `[kind, ...fields]`; an entry is `[atMs, ...records]`, one atomic group with the leader's wall-clock
 * time. The number of a kind is never reused, and fields are only added at the end, with a new format (`format.ts`). Timers are named by reference (see
 * `timer-table.ts`), runs by id. A time of 0 means "none"; optional fields can be absent.
 *
 * One record can make two events, which halves the bytes of a run: a RUN_DUE can also start attempt 1, and a failure
 * says whether the run is retried or dead.
 *
 * CONTRIBUTING.md lists the steps to add a kind.
 */

import type { TaskLimit } from "../policy/task-limit.ts";
import type { Ending } from "./outcome.ts";
import type { KeptLine } from "./run-details.ts";
import type { TaskTags } from "./tags.ts";

/**
 * A rule for notifications. `definition` is the encoded one of its jobs, and has secrets. An empty `match` stands for all timers, an empty
 * `name` for none.
 */
export type NotifyRule = readonly [
  definition: unknown,
  on: readonly string[],
  gatherMs: number,
  repeatMs: number,
  match: readonly string[],
  name: string,
];

/** Particulars of an error: plain data, see `detailsBytesMax`. */
export type LoggedDetails = Readonly<Record<string, unknown>>;

/** An error as the log keeps it: name, message, stack, code, details. Stack and code are null when there is none. */
export type LoggedError = readonly [
  name: string,
  message: string,
  stack: string | null,
  code: string | null,
  details?: LoggedDetails,
];

/** Kind numbers of all records. */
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
  TIMER_REWOUND: 15,
  TIMERS_FORGOTTEN: 16,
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
  RUN_HASTENED: 33,
  RUN_LOGGED: 36,
  WORKER_REGISTERED: 40,
  WORKER_HEARTBEAT: 41,
  WORKER_LOST: 42,
  REQUEST_NOTED: 50,
  RULES_DECLARED: 70,
  DEADLINES_PASSED: 71,
} as const;

/** The name of a record kind, as users see it. */
export type KindName = keyof typeof Kind;

/** Why a run was cancelled, as users see it. */
export type CancelReason = "requested" | "replaced" | "timer-cancelled";

/** The reasons for missed occurrences, with the words that commands print. */
export const missReasons = {
  late: "too late to run",
  orphaned: "no process could execute it",
  cancelled: "the timer was cancelled",
  updated: "the timer was changed",
  paused: "the timer was paused",
} as const;

/** Why occurrences were missed. */
export type MissReason = keyof typeof missReasons;

/** Stands for the timer of the record before, in the same entry. A new timer has no reference until its record is applied. */
export const timerBefore = -1;

/** A request ID that isn't remembered. Instead, if any timer in the request can't be created, all of its records are refused. */
export const atomicBatch = "";

/** More record numbers than the entries can have had that a crash or a repair takes. */
export const lostNumbersMax = 2 ** 32;

/** A start skips no record numbers beyond this one, so that enough exact ones remain. */
export const skippedNumberMax = 2 ** 52;

/**
 * A runtime took over the log; `boot` identifies its process. `skipped` record numbers are not used: lost entries may
 * have given them out as run ids and tokens. If the previous runtime did not stop and its `boot` is the id of an application, its process
 * may live on: its attempts become those of the worker with that id. `process`: see `processText`.
 */
export type RuntimeStarted = readonly [
  kind: typeof Kind.RUNTIME_STARTED,
  boot: string,
  skipped?: number,
  process?: string,
];
/** A runtime gave the log back in good order. */
export type RuntimeStopped = readonly [kind: typeof Kind.RUNTIME_STOPPED];
/** The wall clock moved `deltaMs` against the monotonic one: set, stepped, or the machine slept. */
export type ClockStepped = readonly [kind: typeof Kind.CLOCK_STEPPED, deltaMs: number];
/** The clock is earlier than `untilMs`, which is known to have passed. `shiftMs` is the running total of its steps; see `apply-clock.ts`. */
export type ClockDistrusted = readonly [kind: typeof Kind.CLOCK_DISTRUSTED, shiftMs: number, untilMs: number];
/** The clock is trusted again, and provisional deadlines are final. */
export type ClockTrusted = readonly [kind: typeof Kind.CLOCK_TRUSTED, shiftMs: number];
/** Later entries and snapshots may use this format, see `format.ts`. This record never changes its form. */
export type FormatRaised = readonly [kind: typeof Kind.FORMAT_RAISED, format: number];
/** No attempt of the tenant's timers begins; with an empty `tenant`, none at all. It replaces the end and the reason of a pause in effect. */
export type AllPaused = readonly [kind: typeof Kind.ALL_PAUSED, tenant: string, untilMs: number, reason: string];
/** Ends a pause. `untilMs`: the end that it must have, as another record may have moved it; 0 for any. */
export type AllResumed = readonly [kind: typeof Kind.ALL_RESUMED, tenant: string, untilMs: number];
/** `definition` is its number when the state already holds it, else its encoded shape. `traceparent` is for the next run. */
export type TimerCreated = readonly [
  kind: typeof Kind.TIMER_CREATED,
  id: string,
  definition: unknown,
  anchorMs: number,
  nextAtMs: number,
  payload: unknown,
  tags?: readonly string[],
  traceparent?: string,
];
/**
 * As `TimerCreated`, for a timer that exists; `nextAtMs` -1 keeps anchor, due time and status. `another` 1: new
 * work follows a one-shot under the same id; runs of the one-shot keep their payload. With -1 it must not have begun. Without `tags` they stay.
 */
export type TimerUpdated = readonly [
  kind: typeof Kind.TIMER_UPDATED,
  timer: number,
  definition: unknown,
  anchorMs: number,
  nextAtMs: number,
  payload: unknown,
  another?: 0 | 1,
  tags?: readonly string[],
  traceparent?: string,
];
/** The timer starts no runs until it is resumed. A trigger still does. `timer` may be `timerBefore`. */
export type TimerPaused = readonly [kind: typeof Kind.TIMER_PAUSED, timer: number];
/** The timer continues. Occurrences that passed in the pause have an outcome, or the misfire policy decides about them. */
export type TimerResumed = readonly [kind: typeof Kind.TIMER_RESUMED, timer: number];
/** The timer starts no more runs. */
export type TimerCancelled = readonly [kind: typeof Kind.TIMER_CANCELLED, timer: number];
/**
 * The wall clock had been ahead and was corrected: the timer continues at the earlier `nextAtMs`. Occurrences from `aheadFromMs` to the
 * latest one have run already; 0 for schedules without fixed instants. `nextAtMs` may only be later for a timer that `hasStaleDueTime`.
 */
export type TimerRewound = readonly [
  kind: typeof Kind.TIMER_REWOUND,
  timer: number,
  anchorMs: number,
  nextAtMs: number,
  aheadFromMs: number,
];
/** These timers have ended and leave the state. Of a one-shot with history, its id stays; see `tombstones.ts`. */
export type TimersForgotten = readonly [kind: typeof Kind.TIMERS_FORGOTTEN, timers: readonly number[]];
/**
 * A forgotten one-shot is in the state again, as it has ended. The fields come from its rows in history, which `apply` cannot read.
 * `lastRow` must be that of its ended id.
 */
export type TimerRestored = readonly [
  kind: typeof Kind.TIMER_RESTORED,
  id: string,
  definition: unknown,
  lastRow: number,
  payload: unknown,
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
];
/** History has dropped the rows of one-shots up to `jobsThrough`, and those of dead runs up to `deadThrough`. Their ids are free again. */
export type IdsDropped = readonly [kind: typeof Kind.IDS_DROPPED, jobsThrough: number, deadThrough: number];
/** Whether the first attempt begins with a run, see `RunDue`. */
export type RunStart = 0 | 1 | 2;
/**
 * An occurrence became a run; `timer` may be `timerBefore`. `nextAtMs` 0: the finish decides. `start`: attempt 1 begins now, 1 of any target but a task,
 * 2 of a task. `worker` has the attempt under a lease; without it, or with 0, the runtime executes it. `waitedFor`: see `waitCode`.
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
/** A run that was triggered by hand; it uses no occurrence. `payload` null: that of the timer. `worker` as in `RunDue`. `by`: who asked. */
export type RunTriggered = readonly [
  kind: typeof Kind.RUN_TRIGGERED,
  timer: number,
  start: 0 | 1,
  payload: unknown,
  worker?: number,
  by?: string,
  traceparent?: string,
];
/**
 * A waiting or retrying run begins the attempt of this number. `ahead` 1: the runtime executes it when a slot is free, see `prefetch.ts`. With
 * such attempts, a timer may have twice its `concurrency` under way.
 */
export type RunStarted = readonly [
  kind: typeof Kind.RUN_STARTED,
  run: number,
  attempt: number,
  ahead?: 0 | 1,
  waitedFor?: number,
];
/** `tookUs`: microseconds the attempt took. `nextAtMs`: the fixed delay's next due time, else 0. `result`: see `loggedPayload`. */
export type RunSucceeded = readonly [
  kind: typeof Kind.RUN_SUCCEEDED,
  run: number,
  token: number,
  tookUs: number,
  nextAtMs: number,
  result: unknown,
  resultNote: string | null,
];
/**
 * An attempt failed; `retryAtMs` 0: the run is dead. `ending`: how it was ended by force. `interrupted` 1: it does not
 * count as failed, see `retry.ts`. All four kinds have this shape.
 */
export type RunFailed = readonly [
  kind: typeof Kind.RUN_FAILED | typeof Kind.RUN_TIMED_OUT | typeof Kind.RUN_LOST | typeof Kind.RUN_LEASE_EXPIRED,
  run: number,
  token: number,
  tookUs: number,
  retryAtMs: number,
  nextAtMs: number,
  error: LoggedError,
  ending?: Ending | null,
  interrupted?: 0 | 1,
];
/** A run was ended before its time. `nextAtMs` as with `RunSucceeded`, `ending` as with `RunFailed`. */
export type RunCancelled = readonly [
  kind: typeof Kind.RUN_CANCELLED,
  run: number,
  reason: CancelReason,
  nextAtMs: number,
  ending?: Ending,
];
/** `count` occurrences from `firstAtMs` to `lastAtMs` did not run; the next one is `nextAtMs`. `timer` may be `timerBefore`. */
export type RunMissed = readonly [
  kind: typeof Kind.RUN_MISSED,
  timer: number,
  firstAtMs: number,
  lastAtMs: number,
  count: number,
  nextAtMs: number,
  reason: MissReason,
];
/** As `RunMissed`, because a run of the same timer was under way. */
export type RunSkippedOverlap = readonly [
  kind: typeof Kind.RUN_SKIPPED_OVERLAP,
  timer: number,
  firstAtMs: number,
  lastAtMs: number,
  count: number,
  nextAtMs: number,
];

/**
 * A worker begins an attempt under a lease; `worker` 0: the runtime does. `run` 0: the run made by the record before.
 * The number of this record is the fencing token. `countsMs`: how long the start counts for the rate of the task; 0: not at all.
 */
export type RunClaimed = readonly [
  kind: typeof Kind.RUN_CLAIMED,
  run: number,
  attempt: number,
  worker: number,
  countsMs?: number,
  waitedFor?: number,
];
/** A worker or the runtime gives an attempt back that it never began: it does not count, and the run waits again. */
export type RunReleased = readonly [kind: typeof Kind.RUN_RELEASED, run: number, token: number];
/** The next attempt of a run between two attempts is due now. */
export type RunHastened = readonly [kind: typeof Kind.RUN_HASTENED, run: number, retryAtMs?: number];
/** A run has written log lines, of which `droppedCount` are not here, and perhaps reported its progress. */
export type RunLogged = readonly [
  kind: typeof Kind.RUN_LOGGED,
  run: number,
  lines: readonly KeptLine[],
  droppedCount: number,
  progress?: unknown,
];
/**
 * A worker registered, or its tasks changed. `id` includes its tenant, see `ids.ts`. The number of the record identifies the worker.
 * `limits` and `tags` are those of its tasks.
 */
export type WorkerRegistered = readonly [
  kind: typeof Kind.WORKER_REGISTERED,
  id: string,
  tasks: readonly string[],
  leaseMs: number,
  limits?: readonly TaskLimit[],
  process?: string | null,
  tags?: readonly TaskTags[],
];
/** A worker is alive. This is written now and then for each worker, however many runs it has. */
export type WorkerHeartbeat = readonly [kind: typeof Kind.WORKER_HEARTBEAT, worker: number];
/** A worker sent no heartbeat for the length of its lease. */
export type WorkerLost = readonly [kind: typeof Kind.WORKER_LOST, worker: number];
/**
 * The next `count` records carry out the request `id`. If that was done before, they are refused with the earlier
 * result, so that a request whose answer was lost can be repeated. See also `atomicBatch`.
 */
export type RequestNoted = readonly [kind: typeof Kind.REQUEST_NOTED, id: string, count: number];
/** These rules for notifications replace those of `source`. */
export type RulesDeclared = readonly [kind: typeof Kind.RULES_DECLARED, source: string, rules: readonly NotifyRule[]];
/** These timers may be late now, these runs slow, and troubles may be over. `apply` checks each, see `apply-alerts.ts`. */
export type DeadlinesPassed = readonly [
  kind: typeof Kind.DEADLINES_PASSED,
  timers: readonly number[],
  runs: readonly number[],
];

/** Any record. */
export type LogRecord =
  | RuntimeStarted
  | RuntimeStopped
  | ClockStepped
  | ClockDistrusted
  | ClockTrusted
  | FormatRaised
  | AllPaused
  | AllResumed
  | TimerCreated
  | TimerUpdated
  | TimerPaused
  | TimerResumed
  | TimerCancelled
  | TimerRewound
  | TimersForgotten
  | TimerRestored
  | IdsDropped
  | RunDue
  | RunTriggered
  | RunStarted
  | RunSucceeded
  | RunFailed
  | RunCancelled
  | RunMissed
  | RunSkippedOverlap
  | RunClaimed
  | RunReleased
  | RunHastened
  | RunLogged
  | WorkerRegistered
  | WorkerHeartbeat
  | WorkerLost
  | RequestNoted
  | RulesDeclared
  | DeadlinesPassed;

/** The records of some kinds, by their names. */
export type RecordOf<Name extends KindName, Each extends LogRecord = LogRecord> = Each extends unknown
  ? [(typeof Kind)[Name] & Each[0]] extends [never]
    ? never
    : Each
  : never;

/** The records whose names begin with `Prefix`, such as `RUN_`. */
export type RecordsOf<Prefix extends string> = RecordOf<KindName & `${Prefix}${string}`>;

/** One atomic group of changes: the leader's wall-clock stamp, then the records in order. */
export type Entry = readonly [atMs: number, ...records: LogRecord[]];

type NameOf<Value> = { [Name in KindName]: (typeof Kind)[Name] extends Value ? Name : never }[KindName];

const kindNames = new Map<number, KindName>(
  (Object.keys(Kind) as KindName[]).map((name) => [Kind[name], name] as const),
);

/** The name of a kind number, or undefined for a number that is no kind. */
export function kindName<Value extends (typeof Kind)[KindName]>(kind: Value): NameOf<Value>;
export function kindName(kind: number): KindName | undefined;
export function kindName(kind: number): KindName | undefined {
  return kindNames.get(kind);
}

// Names for fields that several kinds of records have in the same position. Other fields get their names where a record is taken apart.

/** The reference of the timer that a record is about; may be `timerBefore`. */
export function timerOf(
  record:
    | Exclude<RecordsOf<"TIMER_">, TimerCreated | TimerRestored>
    | RunDue
    | RunTriggered
    | RunMissed
    | RunSkippedOverlap,
): number {
  return record[1];
}

/** The id of the run that a record is about. */
export function runOf(
  record: Exclude<RecordsOf<"RUN_">, RunDue | RunTriggered | RunMissed | RunSkippedOverlap>,
): number {
  return record[1];
}

/** Whether the first attempt begins with the record that makes its run. */
export function beginsAttempt(record: RunDue | RunTriggered): boolean {
  return (record[0] === Kind.RUN_DUE ? record[5] : record[2]) !== 0;
}

/**
 * The record with these fields. Use it for frequent records of numbers: V8 keeps such a literal as an array of floats, and converts it when
 * it is first read beside other records. That takes a fiftieth of a run.
 */
export function recordOf<const Made extends LogRecord>(...fields: Made): Made {
  return fields;
}

/** The number of the worker that gets the attempt which a record begins; 0 for the runtime itself. */
export function workerOf(record: RunDue | RunTriggered | RunStarted | RunClaimed): number {
  if (record[0] === Kind.RUN_STARTED) return 0;
  return (record[0] === Kind.RUN_DUE ? record[6] : record[0] === Kind.RUN_TRIGGERED ? record[4] : record[3]) ?? 0;
}

/** The fencing token of the attempt that a record ends. */
export function tokenOf(record: RunSucceeded | RunFailed | RunReleased): number {
  return record[2];
}

/** How long an attempt took, in microseconds. */
export function tookUsOf(record: RunSucceeded | RunFailed): number {
  return record[3];
}

/** Whether the occurrences were missed because of a change that a user made. */
export function isMissedByChange(record: RunMissed): boolean {
  return record[6] !== "late" && record[6] !== "orphaned";
}

/** How many occurrences did not run. */
export function countOf(record: RunMissed | RunSkippedOverlap): number {
  return record[4];
}

/** The first due time of a timer that is defined; -1 if an update keeps the due time. */
export function nextAtMsOf(record: TimerCreated | TimerUpdated): number {
  return record[4];
}
