/**
 * Decides which jobs a queue screen covers. `job.list`, `selection.change` and `queue.details` all use this, so a count, its list, and a
 * bulk change agree on the jobs. States follow the same rules as `counts()`.
 *
 * A job is either in memory or, once it has been evicted, only in the history. So that eviction doesn't change the results, text is
 * matched against what both have: the ID, task, tags, payload, and latest error.
 */

import { type FinishedRun, newestRun } from "../../core/model/history.ts";
import { type Tenant, tenantOf } from "../../core/model/ids.ts";
import {
  type FinishedState,
  finishedStateOf,
  finishedStates,
  isFinishedStatus,
  statusAfter,
} from "../../core/model/outcome.ts";
import type { LoggedError } from "../../core/model/record.ts";
import type { Run } from "../../core/model/run.ts";
import { hasTags } from "../../core/model/tags.ts";
import { optionError } from "../../core/options/option-parser.ts";
import type { State } from "../../core/state/state.ts";
import { stateOfTombstone, type Tombstone } from "../../core/state/tombstones.ts";
import type { SearchFilter } from "../../core/views/search-syntax.ts";
import type { Engine } from "../../engine/engine.ts";
import { systemClock } from "../../system/system.ts";
import { TimeSlice } from "../../system/time-slice.ts";
import { type JobState, jobStates } from "../contract/job-views.ts";
import type { InputOf } from "../contract/operations.ts";
import type { QueryContext } from "../handlers/reads.ts";
import { Matcher, parseSearchFilter } from "../handlers/search.ts";
import { phaseOf, waitingSinceMs } from "../queues/job-counts.ts";

/** The conditions that select jobs. Without `tenant`, jobs of all tenants match. */
export type JobQuery = Pick<
  InputOf<"selection.change">,
  "queue" | "tenant" | "query" | "timezone" | "prefix" | "task" | "tags" | "error"
>;

/** A job's state, and its `atMs` as in `JobRow`. */
export type JobStatus = readonly [state: JobState, atMs: number];

/** An evicted job, with its last history row. */
export interface EvictedJob {
  readonly row: FinishedRun;
  readonly tombstone: Tombstone;
  readonly state: FinishedState;
}

/** Reading the clock costs about as much as checking a job. */
const timersPerCheck = 64;

/** Matches jobs against a query. */
export class JobFilter {
  /** Whether it has any conditions besides the queue and tenant. */
  readonly hasTerms: boolean;
  readonly #context: QueryContext;
  readonly #queue: string | undefined;
  readonly #matcher: Matcher;
  readonly #states: readonly JobState[];
  /** The only job that can match, or "" if none can. */
  readonly #timerId: string | undefined;

  /** Rejects with `KRON_OPTION_INVALID`. */
  static async create(context: QueryContext, input: JobQuery): Promise<JobFilter> {
    const { engine, history } = context;
    const { queue, tenant, query, timezone, prefix, task, tags, error } = input;
    const filter = parseSearchFilter({ query, timezone, prefix, task, tags, error }, engine.clock.nowMs());
    if (filter.late !== undefined) {
      throw optionError("query", "Jobs can't be filtered by `late`", "Use Search to find runs that started late");
    }
    const matcher = new Matcher(filter, tenant === "" ? null : tenant);
    const { run, timerId } = matcher;
    if (run === undefined) return new JobFilter(context, queue, matcher, timerId);
    const live = engine.data.runs.get(run);
    const owner = live ? engine.data.timers.idOf(live.timerIndex) : (await newestRun(history, { run }))?.timerId;
    return new JobFilter(context, queue, matcher, owner !== undefined && owner === (timerId ?? owner) ? owner : "");
  }

  private constructor(context: QueryContext, queue: string | undefined, matcher: Matcher, timerId: string | undefined) {
    this.hasTerms = Object.keys(matcher.filter).length > 0;
    this.#context = context;
    this.#queue = queue;
    this.#matcher = matcher;
    this.#states = statesIn(matcher.filter);
    this.#timerId = timerId;
  }

  /** Returns a job's status if it's in memory and matches. */
  match(timerIndex: number, nowMs: number): JobStatus | undefined {
    const { engine } = this.#context;
    const { timers } = engine.data;
    if (!timers.has(timerIndex)) return undefined;
    const { target } = engine.data.definitionOf(timerIndex);
    if (target.kind !== "task" || !this.#covers(target.task, timers.tenantOf(timerIndex))) return undefined;
    const status = jobStatusOf(engine, timerIndex, nowMs);
    return status !== undefined && (!this.hasTerms || this.#matchesTerms(timerIndex, target.task, status))
      ? status
      : undefined;
  }

  /**
   * Calls `visit` for each matching job in memory, in time slices. If it returns a promise, the scan waits for that. Rejects with
   * `signal.reason`.
   */
  async scan(
    visit: (timerIndex: number, status: JobStatus) => Promise<void> | void,
    signal?: AbortSignal,
  ): Promise<void> {
    const { data, clock } = this.#context.engine;
    const timeSlice = new TimeSlice(systemClock());
    // Checking text may decode a large payload.
    const checkEvery = this.hasTerms ? 1 : timersPerCheck;
    let nowMs = clock.nowMs();
    for (let timerIndex = 0; timerIndex < data.timers.indexCount; timerIndex++) {
      const status = this.match(timerIndex, nowMs);
      const pending = status && visit(timerIndex, status);
      if (pending) await pending;
      else if (timerIndex % checkEvery === 0 && timeSlice.isOver) await timeSlice.next();
      else continue;
      signal?.throwIfAborted();
      nowMs = clock.nowMs();
    }
  }

  /**
   * Yields the matching evicted jobs in any of `states`, newest first, in batches that may be empty. `range` and the yielded `below` are
   * history sequence numbers, as in `HistoryFilter` and `HistoryBatch`.
   */
  async *readEvicted(
    states: readonly JobState[],
    range: { readonly above?: number | undefined; readonly below?: number | undefined } = {},
  ): AsyncGenerator<{ readonly jobs: readonly EvictedJob[]; readonly below: number }, void> {
    const { engine, history } = this.#context;
    const wanted = finishedStates.filter(
      (state) => states.includes(state) && this.#states.includes(state) && engine.data.tombstones.counts[state] > 0,
    );
    if (wanted.length === 0 || this.#timerId === "") return;
    const outcomes = wanted.flatMap((state) => lastOutcomes[state]);
    const filter = { ...this.#matcher.historyFilter(), ...range, run: undefined, timerId: this.#timerId, outcomes };
    for await (const { rows, below } of history.read(filter)) {
      yield { jobs: rows.flatMap((row) => this.#matchEvicted(row, wanted) ?? []), below };
    }
  }

  /** Returns an evicted job if it matches, and is in one of `states`. */
  async findEvicted(id: string, states: readonly JobState[]): Promise<EvictedJob | undefined> {
    const lastRow = this.#context.engine.data.tombstones.get(id)?.lastRow ?? 0;
    for await (const { jobs } of this.readEvicted(states, { above: lastRow - 1, below: lastRow + 1 })) {
      if (jobs[0]?.row.timerId === id) return jobs[0];
    }
    return undefined;
  }

  #matchEvicted(row: FinishedRun, states: readonly FinishedState[]): EvictedJob | undefined {
    const { timers, tombstones } = this.#context.engine.data;
    const { timerId, task } = row;
    if (!row.isOneShot || task === undefined || !this.#covers(task, tenantOf(timerId))) return undefined;
    const tombstone = tombstones.get(timerId);
    if (tombstone?.lastRow !== row.seq || timers.indexOf(timerId) !== undefined) return undefined;
    const state = stateOfTombstone(tombstone);
    if (!states.includes(state)) return undefined;
    const isMatch =
      !this.hasTerms ||
      this.#matcher.matchesText(
        {
          ...{ timerId, task, group: row.group, tags: row.tags },
          detail: { failures: row.detail?.failures?.slice(-1) ?? [] },
        },
        () => row.payload,
      );
    return isMatch ? { row, tombstone, state } : undefined;
  }

  #covers(task: string, tenant: Tenant): boolean {
    if (this.#matcher.tenant !== undefined && tenant !== this.#matcher.tenant) return false;
    return this.#queue === undefined || this.#context.engine.queues.of(task, tenant).name === this.#queue;
  }

  #matchesTerms(timerIndex: number, task: string, [state, atMs]: JobStatus): boolean {
    const { data } = this.#context.engine;
    const { filter } = this.#matcher;
    const group = data.timers.groups.get(timerIndex);
    if (!this.#states.includes(state) || task !== (filter.task ?? task) || group !== (filter.group ?? group))
      return false;
    if (atMs < (filter.since ?? atMs) || atMs >= (filter.until ?? Number.POSITIVE_INFINITY)) return false;
    if (filter.tags !== undefined && !hasTags(data.tagsOf(timerIndex), filter.tags)) return false;
    // The rest needs the ID and maybe the payload, which are slow to decode.
    if ((this.#timerId ?? filter.prefix ?? filter.text ?? filter.error) === undefined) return true;
    const timerId = data.timers.idOf(timerIndex) as string;
    if (timerId !== (this.#timerId ?? timerId)) return false;
    const error = lastErrorOf(data, timerIndex);
    const detail = error && { failures: [{ error }] };
    const searchable = { timerId, task, group, tags: data.tagsOf(timerIndex), detail };
    return this.#matcher.matchesText(searchable, () => data.timers.payloads.get(timerIndex));
  }
}

/** The outcomes that the last run of a job in each state can have. */
const lastOutcomes = {
  completed: ["SUCCEEDED"],
  dead: ["DEAD"],
  missed: ["MISSED", "SKIPPED_OVERLAP"],
  dismissed: ["DEAD", "MISSED"],
  cancelled: ["CANCELLED"],
} as const;

/** Returns the states that terms such as `dead` or `waiting` allow. */
function statesIn({ state = [], outcome = [] }: SearchFilter): readonly JobState[] {
  if (state.length + outcome.length === 0) return jobStates;
  return [
    ...state.flatMap((each): readonly JobState[] => (each === "finished" ? finishedStates : [each])),
    ...outcome.map((each) => finishedStateOf(statusAfter(each))),
  ];
}

/** Whether jobs in this state have finished. */
export function isFinishedState(state: JobState): state is FinishedState {
  return (finishedStates as readonly JobState[]).includes(state);
}

/** Returns a timer's status as a job, or undefined for a recurring timer that has ended. */
export function jobStatusOf({ data, dispatcher }: Engine, timerIndex: number, nowMs: number): JobStatus | undefined {
  const { timers } = data;
  const status = timers.status.get(timerIndex);
  if (isFinishedStatus(status) && timers.liveRuns.get(timerIndex) === 0) {
    if (!data.isJob(timerIndex)) return undefined;
    // Only the history knows when a job that never ran was cancelled or missed.
    const atMs = Math.max(timers.lastFinishedAtMs.get(timerIndex), timers.createdAtMs.get(timerIndex));
    return [finishedStateOf(status), atMs];
  }
  const [phase, dueMs] = phaseOf(data, timerIndex, nowMs);
  if (phase === "none") return undefined;
  if (phase === "paused") return [phase, timers.nextAtMs.get(timerIndex) || timers.createdAtMs.get(timerIndex)];
  if (phase !== "running") return [phase, dueMs];
  const run = currentRunOf(data, timerIndex) as Run;
  // A prefetched job is running in the log, but is still waiting for a slot.
  return dispatcher.prefetch.has(run) ? ["waiting", waitingSinceMs(run)] : ["running", run.startedAtMs];
}

/** Returns a timer's running run, or else its oldest unfinished one. */
export function currentRunOf({ runs }: State, timerIndex: number): Run | undefined {
  const live = runs.ofTimer(timerIndex);
  return live.find(({ state }) => state === "running") ?? live[0];
}

/** Returns the error from a timer's latest failed attempt. */
export function lastErrorOf(state: State, timerIndex: number): LoggedError | undefined {
  return currentRunOf(state, timerIndex)?.failures?.latest().error ?? state.timers.lastErrors.get(timerIndex);
}

/** A job's place in its list. Lower sorts first. */
export type Position = readonly [first: number, second: number, rank: number, timerIndex: number];

/** Returns the position of a job that's in memory. Waiting jobs are in the order in which their group starts them. */
export function positionOf({ data, scheduler }: Engine, timerIndex: number, [state, atMs]: JobStatus): Position {
  if (isFinishedState(state)) return finishedPosition(data.timers.lastRow.get(timerIndex));
  const rank = data.timers.rank.get(timerIndex);
  if (state !== "waiting") return [0, atMs, rank, timerIndex];
  // A reopened run gets its original place in line.
  const run = data.timers.liveRuns.get(timerIndex) === 0 ? undefined : currentRunOf(data, timerIndex);
  const placeMs = run?.isManual && run.state !== "retrying" ? run.scheduledAtMs : atMs;
  return [scheduler.tasks.priorityOf(timerIndex), placeMs, rank, timerIndex];
}

/** Returns the position of the finished job whose last history row is `seq`. It doesn't change when the job is evicted. */
export function finishedPosition(seq: number): Position {
  return [-seq, 0, 0, 0];
}

/** Orders positions, as for `Array.sort`. */
export function comparePositions(a: Position, b: Position): number {
  return a[0] - b[0] || a[1] - b[1] || a[2] - b[2] || a[3] - b[3];
}
