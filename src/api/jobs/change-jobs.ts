/**
 * Implements `selection.change` for jobs that are selected by queue, search terms, or `asOf`: the ones that `job.list` shows.
 *
 * There may be a million of them, so they're changed in batches of one log entry each, with the same plans as any other selection. That
 * isn't atomic, but it's safe to repeat. A job only matches if it has been in its state since `asOf`, so one that was retried and has
 * died again isn't retried a second time.
 */

import type { Outcome, Rejection } from "../../core/apply/applied.ts";
import { lookupId, splitScopedId } from "../../core/model/ids.ts";
import { optionError } from "../../core/options/option-parser.ts";
import { type ChangePlan, stateError } from "../../core/plan/change-plans.ts";
import type { TimerRow } from "../../core/views/views.ts";
import type { TimerPlan } from "../../engine/commands/commands.ts";
import { findTimer, isEvicted } from "../../engine/commands/find-timer.ts";
import type { Engine } from "../../engine/engine.ts";
import { createEvictedViewer, evictedTimerOf } from "../../engine/maintenance/evicted-timers.ts";
import { KronError } from "../../primitives/errors.ts";
import { yieldToEventLoop } from "../../system/system.ts";
import { type JobState, jobStates } from "../contract/job-views.ts";
import type { InputOf, OutputOf } from "../contract/operations.ts";
import { cached } from "../dashboard/aggregates.ts";
import type { QueryContext } from "../handlers/reads.ts";
import {
  changesFinishedTimer,
  createPlanner,
  maxUnchanged,
  planEvicted,
  selectedStates,
  toResponseItem,
  validateSelection,
} from "../handlers/selection.ts";
import { getQueue } from "../queues/queue-handlers.ts";
import {
  currentRunOf,
  type EvictedJob,
  isFinishedState,
  JobFilter,
  type JobStatus,
  jobStatusOf,
} from "./job-filter.ts";

type Input = InputOf<"selection.change">;
type Response = OutputOf<"selection.change">;

/** Planning and applying a batch blocks the event loop, so it has to be small. */
const maxBatchSize = 200;
/** Restoring or prioritizing a job writes its payload to the log, and cancelling it copies the payload into the history. */
const maxBatchBytes = 1024 * 1024;

/** Rejects with `KRON_OPTION_INVALID` or `KRON_QUEUE_NOT_FOUND` before changing anything. It continues even if the caller disconnects. */
export async function changeJobs(
  context: QueryContext,
  input: Input,
  requestId: string | undefined,
): Promise<Response> {
  validateSelection(input);
  if ((input.limit ?? input.cursor) !== undefined) {
    throw optionError("limit", "limit and cursor don't apply to jobs that are selected by queue, query or asOf");
  }
  if (input.state?.includes("orphaned")) {
    throw optionError("state", "Jobs in a queue are never orphaned", "Select waiting or scheduled jobs instead");
  }
  if (requestId === undefined || input.dryRun === true) return execute(context, input, undefined);
  // A repeated request shares the first one's result.
  const request = cached<{ response?: Promise<Response> | undefined }>(
    context.engine,
    input.tenant || null,
    ["change jobs", requestId],
    () => ({}),
  );
  request.response ??= execute(context, input, requestId).catch((error: unknown) => {
    request.response = undefined;
    throw error;
  });
  return request.response;
}

async function execute(context: QueryContext, input: Input, requestId: string | undefined): Promise<Response> {
  const { engine, commands } = context;
  const { queue, tenant, dryRun } = input;
  const filter = await JobFilter.create(context, input);
  if (queue !== undefined) await getQueue(context, { queue, tenant });
  // Wait so that the selection reflects earlier calls.
  await commands.settled();
  // The log records the request with its first batch. If it's resent after a failover, it only gets the jobs that are left.
  const firstBatchAtMs = requestId === undefined ? undefined : engine.data.requests.get(requestId)?.atMs;
  const asOfMs = Math.min(input.asOf ?? engine.clock.nowMs(), (firstBatchAtMs ?? Number.POSITIVE_INFINITY) - 1);
  const lastRow = await lastRowAsOf(context, input, asOfMs);
  const planOf = await createPlanner(context, input);
  const change = new JobChange(context, { input, asOfMs, lastRow, requestId, planOf });
  // Otherwise a prefetched job could start between the check of its state and its change.
  const stopsPrefetch = dryRun !== true && change.states.includes("waiting");
  await (stopsPrefetch ? engine.dispatcher.prefetch.whileDisabled(() => change.apply(filter)) : change.apply(filter));
  return change.response();
}

/**
 * Returns a history row cutoff: jobs that were cancelled or missed in a later row finished after `asOfMs`, and aren't selected. A job that
 * never ran has no other record of when it finished.
 */
async function lastRowAsOf({ engine, history }: QueryContext, input: Input, asOfMs: number): Promise<number> {
  let lastRow = engine.data.historyCount;
  if (selectedStates(input)?.some((state) => state === "cancelled" || state === "missed") === false) return lastRow;
  for await (const { rows } of history.read({ outcomes: ["CANCELLED", "MISSED"], sinceMs: asOfMs + 1 })) {
    for (const { seq } of rows) lastRow = Math.min(lastRow, seq - 1);
  }
  return lastRow;
}

interface JobChangeOptions {
  readonly input: Input;
  readonly asOfMs: number;
  /** See `lastRowAsOf`. */
  readonly lastRow: number;
  readonly requestId: string | undefined;
  readonly planOf: (id: string) => Promise<ChangePlan>;
}

/** A job that matched. `evicted` is set if it was found in the history. */
interface Match {
  readonly id: string;
  readonly state: JobState;
  readonly evicted?: EvictedJob;
}

/** One request's progress. */
class JobChange {
  readonly states: readonly JobState[];
  readonly #context: QueryContext;
  readonly #options: JobChangeOptions;
  readonly #items: Response["timers"][number][] = [];
  #batch: Match[] = [];
  #batchBytes = 0;
  #matchedCount = 0;
  #changedCount = 0;

  constructor(context: QueryContext, options: JobChangeOptions) {
    const selected: readonly string[] = selectedStates(options.input) ?? jobStates;
    this.states = jobStates.filter((state) => selected.includes(state));
    this.#context = context;
    this.#options = options;
  }

  async apply(filter: JobFilter): Promise<void> {
    const { ids } = this.#options.input;
    await (ids === undefined ? this.#addAll(filter) : this.#addListed(filter, ids));
    await this.#flush();
  }

  async #addAll(filter: JobFilter): Promise<void> {
    const { timers, historyCount } = this.#context.engine.data;
    // A finished job may be evicted after we've seen it, and then turn up in the history too.
    const seenRows = new Set<number>();
    await filter.scan((timerIndex, status) => {
      if (!this.#isSelected(timerIndex, status)) return;
      if (isFinishedState(status[0])) seenRows.add(timers.lastRow.get(timerIndex));
      return this.#addTimer(timerIndex, status);
    });
    for await (const { jobs } of filter.readEvicted(this.states, { below: historyCount + 1 })) {
      for (const job of jobs) {
        if (job.row.finishedAtMs <= this.#options.asOfMs && !seenRows.has(job.row.seq)) await this.#addEvicted(job);
      }
    }
  }

  /** IDs usually come from a list on screen, so one that no longer matches or exists is skipped rather than rejected. */
  async #addListed(filter: JobFilter, names: readonly string[]): Promise<void> {
    const { data, clock } = this.#context.engine;
    const { input, asOfMs } = this.#options;
    for (const name of new Set(names)) {
      const id = input.tenant === undefined ? name : (lookupId(input.tenant || null, name) ?? "");
      const evicted = isEvicted(data, id) ? await filter.findEvicted(id, this.states) : undefined;
      const timerIndex = data.timers.indexOf(id);
      const status = timerIndex === undefined ? undefined : filter.match(timerIndex, clock.nowMs());
      if (timerIndex !== undefined && status !== undefined && this.#isSelected(timerIndex, status)) {
        await this.#addTimer(timerIndex, status);
      } else if (evicted !== undefined && evicted.row.finishedAtMs <= asOfMs) await this.#addEvicted(evicted);
      else this.#record(id || name, noLongerSelected);
    }
  }

  response(): Response {
    const { action, dryRun: isDryRun = false } = this.#options.input;
    const [matchedCount, changedCount] = [this.#matchedCount, this.#changedCount];
    const skippedCount = matchedCount - changedCount;
    return { action, isDryRun, matchedCount, changedCount, skippedCount, remainingCount: 0, timers: this.#items };
  }

  #isSelected(timerIndex: number, status: JobStatus): boolean {
    const { engine } = this.#context;
    const { asOfMs, lastRow } = this.#options;
    const [state] = status;
    if ((state === "cancelled" || state === "missed") && engine.data.timers.lastRow.get(timerIndex) > lastRow)
      return false;
    return this.states.includes(state) && enteredAtMs(engine, timerIndex, status) <= asOfMs;
  }

  #addTimer(timerIndex: number, [state]: JobStatus): Promise<void> | undefined {
    const { data } = this.#context.engine;
    return this.#add({ id: data.timers.idOf(timerIndex) as string, state }, data.historyBytesOf(timerIndex));
  }

  #addEvicted(evicted: EvictedJob): Promise<void> | undefined {
    const { row, state } = evicted;
    return this.#add({ id: row.timerId, state, evicted }, row.payload?.length ?? 0);
  }

  #add(match: Match, bytes: number): Promise<void> | undefined {
    this.#batchBytes += bytes;
    return this.#batch.push(match) >= maxBatchSize || this.#batchBytes >= maxBatchBytes ? this.#flush() : undefined;
  }

  async #flush(): Promise<void> {
    const batch = this.#batch;
    this.#batch = [];
    this.#batchBytes = 0;
    if (batch.length === 0) return;
    // Pinning slows down eviction, and only finished jobs can be evicted.
    const ids = new Set(batch.filter(({ state }) => isFinishedState(state)).map(({ id }) => id));
    const change = (): Promise<void> => this.#change(batch);
    await (ids.size === 0 ? change() : this.#context.engine.finishedTimers.withPinned(ids, change));
    await this.#context.engine.waitForHistory();
    await yieldToEventLoop();
  }

  async #change(batch: readonly Match[]): Promise<void> {
    const { engine, commands } = this.#context;
    const { input, requestId, planOf } = this.#options;
    if (input.dryRun !== true) await this.#restore(batch);
    const plans = new Map<string, TimerPlan>();
    for (const { id, state } of batch) {
      const plan = this.#withRecheck(id, await planOf(id));
      const isDryRun = input.dryRun === true;
      const records = isEvicted(engine.data, id)
        ? planEvicted(state, input)
        : isDryRun
          ? commands.tryPlan(plan)
          : undefined;
      if (records === undefined) plans.set(id, plan);
      else if ("kind" in records) this.#record(id, records);
      else this.#record(id, isDryRun && records.length > 0 ? { kind: "accepted" } : undefined);
    }
    if (plans.size === 0) return;
    const isRecorded = requestId === undefined || engine.data.requests.get(requestId) !== undefined;
    const outcomes = await commands.changeMany(plans, isRecorded ? undefined : requestId);
    for (const [at, id] of [...plans.keys()].entries()) this.#record(id, outcomes[at]);
  }

  /** Restores the evicted jobs that are going to change. */
  async #restore(batch: readonly Match[]): Promise<void> {
    const { finishedTimers } = this.#context.engine;
    const view = createEvictedViewer(0);
    const restores = batch.map(({ id, state, evicted }) => {
      if (!changesFinishedTimer(state, this.#options.input)) return undefined;
      // A job with a single row doesn't need another read.
      const timer = evicted?.tombstone.rowCount === 1 ? evictedTimerOf(evicted.tombstone, [evicted.row]) : undefined;
      const viewed: TimerRow | undefined = timer && view(timer);
      return finishedTimers.restore(id, viewed);
    });
    await Promise.all(restores);
  }

  /** Wraps a plan so that it throws if the job no longer belongs to the selection. */
  #withRecheck(id: string, plan: ChangePlan): TimerPlan {
    const { engine } = this.#context;
    const { action, ids } = this.#options.input;
    return (planning) => {
      const timerIndex = findTimer(engine.data, id);
      const status = jobStatusOf(engine, timerIndex, planning.nowMs);
      if (status === undefined || !this.#isSelected(timerIndex, status)) {
        throw new KronError(noLongerSelected.code, noLongerSelected.reason);
      }
      // Cancelling a queue's scheduled jobs must not end the timers that feed it.
      if (!engine.data.isJob(timerIndex) && ids === undefined && action !== "retry" && action !== "dismiss") {
        throw stateError(engine.data, timerIndex, action, "it's a recurring timer", "Select it by ID");
      }
      return plan(planning, timerIndex);
    };
  }

  #record(id: string, outcome: Outcome | undefined): void {
    const { input } = this.#options;
    const timerId = input.tenant === undefined ? id : splitScopedId(id).name;
    const item = toResponseItem(input, { timerId, changed: true }, outcome);
    this.#matchedCount += 1;
    if (item.changed) this.#changedCount += 1;
    if (input.ids !== undefined || this.#items.length < maxUnchanged) this.#items.push(item);
  }
}

const noLongerSelected: Rejection = {
  kind: "rejected",
  code: "KRON_TIMER_STATE",
  reason: "The job has changed since it was selected",
};

/** Returns when a job entered its state. Reschedules and pauses aren't timestamped, so they use the time of the previous event. */
function enteredAtMs({ data }: Engine, timerIndex: number, [state, atMs]: JobStatus): number {
  const { timers } = data;
  const run = currentRunOf(data, timerIndex);
  // A finished job that's enqueued again keeps its creation time, but its delay counts from the new request.
  const isDelayed = data.definitionOf(timerIndex).schedule.kind === "after";
  const requestedAtMs = Math.max(timers.createdAtMs.get(timerIndex), isDelayed ? timers.anchorMs.get(timerIndex) : 0);
  const endedAtMs = Math.max(timers.lastFinishedAtMs.get(timerIndex), run?.failures?.latest().endedAtMs ?? 0);
  const dismissedAtMs = state === "dismissed" ? timers.dismissedAtMs.get(timerIndex) : 0;
  const changedAtMs = Math.max(requestedAtMs, run?.isManual ? run.dueAtMs : 0, endedAtMs, dismissedAtMs);
  // In these states, `atMs` is a future due time.
  const isPendingLater = state === "retrying" || state === "scheduled" || state === "paused";
  return Math.max(changedAtMs, isPendingLater ? (run?.startedAtMs ?? 0) : atMs);
}
