/**
 * Implements `job.list`. One time-sliced pass over the state finds the page and counts every state. The history adds the evicted jobs, but
 * it may hold millions, so those are only read and counted until the deadline.
 */

import { finishedStates } from "../../core/model/outcome.ts";
import { optionError } from "../../core/options/option-parser.ts";
import { type JobPage, type JobRow, type JobState, jobStates } from "../contract/job-views.ts";
import type { InputOf } from "../contract/operations.ts";
import type { Deadline } from "../dashboard/aggregates.ts";
import type { QueryContext } from "../handlers/reads.ts";
import { getQueue } from "../queues/queue-handlers.ts";
import {
  comparePositions,
  type EvictedJob,
  finishedPosition,
  isFinishedState,
  JobFilter,
  type Position,
  positionOf,
} from "./job-filter.ts";
import { viewEvictedJob, viewJob } from "./job-row.ts";

/** Counting evicted completed, cancelled, or missed jobs stops at this total, which is then reported as a lower bound. */
const maxCountedJobs = 1_000;
/** The history batches to read even after the deadline, which a long scan of the state may have used up. */
const minBatchCount = 16;

/** A job on the page: either its reference in the state, or its last history row. */
interface Candidate {
  readonly position: Position;
  readonly job: number | EvictedJob;
}

/** Rejects with `KRON_QUEUE_NOT_FOUND`, `KRON_OPTION_INVALID`, a history read error, or `signal.reason`. */
export async function listJobs(
  context: QueryContext,
  input: InputOf<"job.list">,
  deadline: Deadline,
  signal: AbortSignal,
): Promise<JobPage> {
  const { engine } = context;
  const { timers } = engine.data;
  const { queue, tenant, state, limit = 50 } = input;
  const page = new Page(limit, parseCursor(input.cursor));
  const filter = await JobFilter.create(context, input);
  const counts = queue === undefined ? undefined : await getQueue(context, { queue, tenant });
  const asOfMs = engine.clock.nowMs();
  const totals = Object.fromEntries(jobStates.map((each) => [each, 0])) as Record<JobState, number>;
  await filter.scan((timerIndex, status) => {
    const [jobState] = status;
    // As in `counts()`, each of a recurring timer's concurrent attempts counts.
    totals[jobState] += jobState === "running" ? timers.runningRuns.get(timerIndex) : 1;
    if (jobState === state) page.add(positionOf(engine, timerIndex, status), timers.reference(timerIndex));
  }, signal);
  if (isFinishedState(state)) await addEvicted(page, filter, state, deadline, signal);
  const rows = await viewRows(context, filter, state, page.candidates());
  const partialStates: JobState[] = [];
  for (const each of ["dead", ...finishedStates.filter((other) => other !== "dead")] as const) {
    if (each === "dead" && counts !== undefined && !filter.hasTerms) totals.dead = counts.dead;
    else if (!(await countEvicted(filter, each, totals, deadline))) partialStates.push(each);
  }
  // The deadline may have passed before the page's own jobs were counted.
  totals[state] = Math.max(totals[state], rows.length);
  return { asOfMs, rows, next: page.next()?.join("_"), totals, partialStates };
}

function parseCursor(cursor: string | undefined): Position | undefined {
  if (cursor === undefined) return undefined;
  if (/^-?\d{1,16}(?:_-?\d{1,16}){3}$/.test(cursor)) return cursor.split("_").map(Number) as unknown as Position;
  throw optionError("cursor", "Invalid cursor: pass the `next` value from an earlier page");
}

/** Collects the first jobs after a cursor, holding at most two pages' worth. */
class Page {
  readonly after: Position | undefined;
  readonly #limit: number;
  #candidates: Candidate[] = [];
  /** Where the page ends, once it's known that there's more. */
  #end: Position | undefined;

  constructor(limit: number, after: Position | undefined) {
    this.#limit = limit;
    this.after = after;
  }

  add(position: Position, job: Candidate["job"]): void {
    if (this.after !== undefined && comparePositions(position, this.after) <= 0) return;
    if (this.#end !== undefined && comparePositions(position, this.#end) > 0) return;
    if (this.#candidates.push({ position, job }) > 2 * this.#limit) this.candidates();
  }

  /** Ends the page early, because there may be jobs after `position` that haven't been added. */
  endAt(position: Position): void {
    this.#candidates = this.#candidates.filter((candidate) => comparePositions(candidate.position, position) <= 0);
    this.#end = position;
  }

  /** Returns the page so far, in order. */
  candidates(): readonly Candidate[] {
    const sorted = this.#candidates.sort((a, b) => comparePositions(a.position, b.position));
    // A job that was evicted during the scan is found twice.
    this.#candidates = sorted.filter(
      ({ position }, at) => at === 0 || comparePositions(position, (sorted[at - 1] as Candidate).position) !== 0,
    );
    if (this.#candidates.splice(this.#limit).length > 0) this.#end = this.#candidates.at(-1)?.position;
    return this.#candidates;
  }

  /** Returns the cursor for the next page, if there may be one. */
  next(): Position | undefined {
    this.candidates();
    return this.#end;
  }
}

async function addEvicted(
  page: Page,
  filter: JobFilter,
  state: JobState,
  deadline: Deadline,
  signal: AbortSignal,
): Promise<void> {
  const seqOf = (position: Position | undefined): number | undefined => position && -position[0];
  const from = seqOf(page.after);
  let batchCount = 0;
  for await (const { jobs, below } of filter.readEvicted([state], { below: from, above: seqOf(page.next()) })) {
    for (const job of jobs) page.add(finishedPosition(job.row.seq), job);
    signal.throwIfAborted();
    if (below <= (seqOf(page.next()) ?? 1)) return;
    if (++batchCount >= minBatchCount && below < (from ?? below + 1) && deadline.isExpired)
      return page.endAt(finishedPosition(below));
  }
}

/** Jobs that have left `state` since the scan are left out. */
async function viewRows(
  context: QueryContext,
  filter: JobFilter,
  state: JobState,
  candidates: readonly Candidate[],
): Promise<JobRow[]> {
  const { engine } = context;
  const nowMs = engine.clock.nowMs();
  return Promise.all(
    candidates.flatMap(({ job }): (JobRow | Promise<JobRow>)[] => {
      if (typeof job !== "number") return [viewEvictedJob(engine, job.row, job.state)];
      const timerIndex = engine.data.timers.resolve(job);
      const status = timerIndex === undefined ? undefined : filter.match(timerIndex, nowMs);
      return status?.[0] === state ? [viewJob(context, timerIndex as number, status)] : [];
    }),
  );
}

/** Adds a state's evicted jobs to its total. Resolves to false if it stopped early. */
async function countEvicted(
  filter: JobFilter,
  state: JobState,
  totals: Record<JobState, number>,
  deadline: Deadline,
): Promise<boolean> {
  const maxCount = state === "dead" || state === "dismissed" ? Number.POSITIVE_INFINITY : maxCountedJobs;
  let batchCount = 0;
  for await (const { jobs, below } of filter.readEvicted([state])) {
    totals[state] += jobs.length;
    if (below > 1 && (totals[state] >= maxCount || (++batchCount >= minBatchCount && deadline.isExpired))) return false;
  }
  return true;
}
