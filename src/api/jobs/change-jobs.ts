/**
 * Implements `selection.change` for jobs that are selected by queue, search terms, or `asOfMs`: the ones that `job.list` shows.
 *
 * There may be a million of them, so they're changed in batches of one log entry each, with the same plans as any other selection. That
 * isn't atomic, but it's safe to repeat. A job only matches if it has been in its state since `asOfMs`, so one that was retried and has
 * died again isn't retried a second time.
 */

import type { Outcome, Rejection } from "../../core/apply/applied.ts";
import { lookupId, splitScopedId } from "../../core/model/ids.ts";
import { loggedBytes } from "../../core/model/payload.ts";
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
const maxBatchSize = 500;
/** Restoring or prioritizing a job writes its payload to the log. */
const maxBatchBytes = 2 * 1024 * 1024;

/** Rejects with `KRON_OPTION_INVALID` or `KRON_QUEUE_NOT_FOUND` before changing anything. It continues even if the caller disconnects. */
export async function changeJobs(
  context: QueryContext,
  input: Input,
  requestId: string | undefined,
): Promise<Response> {
  validateSelection(input);
  if ((input.limit ?? input.cursor) !== undefined) {
    throw optionError("limit", "limit and cursor don't apply to jobs that are selected by queue, query or asOfMs");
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
  const asOfMs = Math.min(input.asOfMs ?? engine.clock.nowMs(), (firstBatchAtMs ?? Number.POSITIVE_INFINITY) - 1);
  const change = new JobChange(context, { input, asOfMs, requestId, planOf: await createPlanner(context, input) });
  // Otherwise a prefetched job could start between the check of its state and its change.
  const stopsPrefetch = dryRun !== true && change.states.includes("waiting");
  await (stopsPrefetch ? engine.dispatcher.prefetch.whileDisabled(() => change.apply(filter)) : change.apply(filter));
  return change.response();
}

interface JobChangeOptions {
  readonly input: Input;
  readonly asOfMs: number;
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
    const { engine } = this.#context;
    const { timers, historyCount } = engine.data;
    const { input, asOfMs } = this.#options;
    const { tenant } = input;
    const ids = input.ids && new Set(input.ids.map((id) => (tenant === undefined ? id : lookupId(tenant || null, id))));
    // A finished job may be evicted after we've seen it, and then turn up in the history too.
    const seenRows = new Set<number>();
    await filter.scan((timerIndex, status) => {
      if (!this.#isSelected(timerIndex, status)) return;
      const [state] = status;
      const id = timers.idOf(timerIndex) as string;
      if (ids?.delete(id) === false) return;
      if (isFinishedState(state)) seenRows.add(timers.lastRow.get(timerIndex));
      return this.#add({ id, state }, timers.payloads.hasLarge(timerIndex) ? timers.payloads.bytesOf(timerIndex) : 0);
    });
    await this.#flush();
    const mayBeEvicted = ids === undefined || [...ids].some((id) => id !== undefined && isEvicted(engine.data, id));
    for await (const { jobs } of filter.readEvicted(mayBeEvicted ? this.states : [], { below: historyCount + 1 })) {
      for (const evicted of jobs) {
        const { row, state } = evicted;
        if (row.finishedAtMs > asOfMs || seenRows.has(row.seq) || ids?.delete(row.timerId) === false) continue;
        await this.#add({ id: row.timerId, state, evicted }, input.dryRun === true ? 0 : loggedBytes(row.payload));
      }
      if (ids?.size === 0) break;
    }
    await this.#flush();
    // The caller picked these from a list that's now out of date.
    for (const id of ids ?? []) this.#record(id ?? "", noLongerSelected);
  }

  response(): Response {
    const { action, dryRun: isDryRun = false } = this.#options.input;
    const [matchedCount, changedCount] = [this.#matchedCount, this.#changedCount];
    const skippedCount = matchedCount - changedCount;
    return { action, isDryRun, matchedCount, changedCount, skippedCount, remainingCount: 0, timers: this.#items };
  }

  #isSelected(timerIndex: number, status: JobStatus): boolean {
    return (
      this.states.includes(status[0]) && enteredAtMs(this.#context.engine, timerIndex, status) <= this.#options.asOfMs
    );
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
    const ids = new Set(batch.map(({ id }) => id));
    await this.#context.engine.finishedTimers.withPinned(ids, () => this.#change(batch));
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
    const view = createEvictedViewer();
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

/** Returns when a job entered its state. A move or a pause isn't timestamped, so it counts from whatever came before. */
function enteredAtMs({ data }: Engine, timerIndex: number, [state, atMs]: JobStatus): number {
  const run = currentRunOf(data, timerIndex);
  const sinceMs = Math.max(
    data.timers.createdAtMs.get(timerIndex),
    run?.dueAtMs ?? 0,
    run?.failures?.at(-1)?.endedAtMs ?? 0,
  );
  if (state === "retrying" || state === "scheduled" || state === "paused")
    return Math.max(sinceMs, run?.startedAtMs ?? 0);
  // A prefetched job's run was only just created, although it has been waiting all along.
  return state === "waiting" && run?.isManual === false && run.failures === null
    ? Math.max(data.timers.createdAtMs.get(timerIndex), atMs)
    : Math.max(sinceMs, atMs);
}
