/**
 * Implements `selection.change`, a bulk change. Timers are selected in time slices, like any list. Each one is then rechecked, and all the
 * records are written as a single log entry, so a crash leaves either all of them changed or none. `../jobs/change-jobs.ts` handles
 * selections by queue, search terms, or `asOf`, which can be too large for that.
 */

import { type Outcome, type Rejection, rejected } from "../../core/apply/applied.ts";
import { hasPrefix, lookupId } from "../../core/model/ids.ts";
import { formatRunId } from "../../core/model/run.ts";
import { hasTags, parseTags } from "../../core/model/tags.ts";
import { optionError } from "../../core/options/option-parser.ts";
import {
  type ChangePlan,
  planCancel,
  planDismiss,
  planPause,
  planPrioritize,
  planPromote,
  planRemove,
  planResume,
} from "../../core/plan/change-plans.ts";
import type { TimerRow, TimerState, TimerView } from "../../core/views/views.ts";
import type { TimerPlan } from "../../engine/commands/commands.ts";
import { findTimer, isEvicted } from "../../engine/commands/find-timer.ts";
import { RunCommands } from "../../engine/commands/run-commands.ts";
import { stateOf } from "../../engine/views.ts";
import { unreachable } from "../../primitives/assert.ts";
import { KronError } from "../../primitives/errors.ts";
import { systemClock } from "../../system/system.ts";
import { TimeSlice } from "../../system/time-slice.ts";
import { type InputOf, maxSelectionSize, type OutputOf } from "../contract/operations.ts";
import { roughBytes } from "../contract/rough-bytes.ts";
import { getTimer, paginate, type QueryContext, scanTimers } from "./reads.ts";

type Input = InputOf<"selection.change">;
type SelectionResponse = OutputOf<"selection.change">;
type ResponseItem = SelectionResponse["timers"][number];

/** If finished timers were selected by default, triggering a task would rerun all of its jobs. */
const unfinishedStates: readonly TimerState[] = ["scheduled", "running", "retrying", "waiting", "paused", "orphaned"];
/** The maximum number of unchanged timers listed in a response, unless they were selected by ID. */
export const maxUnchanged = 100;
/** The records must fit in a single log entry. */
const maxRecordBytes = 8 * 1024 * 1024;
/** Cancelling a job copies its payload into the history, and this change can't be split, because it's atomic. */
const maxCancelledBytes = 32 * 1024 * 1024;

const noOpReasons = {
  pause: "Already paused",
  resume: "Not paused",
  cancel: "Already finished or cancelled",
  promote: "Already due or running",
  prioritize: "Already has that priority",
  dismiss: "Nothing to dismiss",
  remove: "",
  trigger: "Already running or due",
  retry: "The next attempt has already started",
};

/**
 * Applies the change. Rejects, having changed nothing, with `KRON_OPTION_INVALID`, or `KRON_TIMER_NOT_FOUND` if one of `ids` doesn't exist.
 */
export function changeSelection(
  context: QueryContext,
  input: Input,
  requestId: string | undefined,
): Promise<SelectionResponse> {
  const pinned = new Set<string>();
  return context.engine.finishedTimers.withPinned(pinned, () => changeWithPins(context, input, requestId, pinned));
}

/** Adds the finished timers that it's going to change to `pinned`, which protects them from eviction in the meantime. */
async function changeWithPins(
  context: QueryContext,
  input: Input,
  requestId: string | undefined,
  pinned: Set<string>,
): Promise<SelectionResponse> {
  const { commands, engine } = context;
  const { action, dryRun: isDryRun = false } = input;
  validateSelection(input);
  // Wait so that the selection reflects earlier calls.
  await commands.settled();
  const findEarlierResponse = (): SelectionResponse | undefined => {
    const earlier = requestId === undefined || isDryRun ? undefined : engine.data.requests.get(requestId);
    // The log only stores a request's runs, as two numbers each.
    const count = (earlier?.runs.length ?? 0) / 2;
    const counts = { matchedCount: count, changedCount: count, skippedCount: 0, remainingCount: 0 };
    return earlier && { action, isDryRun, ...counts, timers: [] };
  };
  const earlier = findEarlierResponse();
  if (earlier !== undefined) return earlier;
  const { plans, responseItems, matchedCount, remainingCount } = await findChanges(context, input, pinned);
  const outcomes = isDryRun || plans.size === 0 ? undefined : await commands.changeMany(plans, requestId);
  let at = 0;
  const timers = responseItems.map((item) =>
    item.changed && outcomes ? toResponseItem(input, item, outcomes[at++]) : item,
  );
  const changedCount = timers.filter(({ changed }) => changed).length;
  const remainder = { remainingCount, ...(remainingCount > 0 && { next: [...plans.keys()].at(-1) }) };
  // The original request may have committed during our scan.
  return (
    (changedCount === 0 ? findEarlierResponse() : undefined) ?? {
      action,
      isDryRun,
      matchedCount,
      changedCount,
      skippedCount: matchedCount - changedCount - remainingCount,
      ...remainder,
      timers,
    }
  );
}

/** Throws `KRON_OPTION_INVALID` if the selection has no filter, or has an option for another action. */
export function validateSelection(input: Input): void {
  const { action, ids, all, prefix, tags, task, state, error, queue, query, abort, catchUp, priority } = input;
  // An empty filter would match every timer. The schema rejects empty strings.
  if (tags?.length === 0) throw optionError("tags", "Expected at least one tag, got an empty array");
  if (
    all !== true &&
    [ids, prefix, tags, task, state, error, queue, query?.trim() || undefined].every((filter) => filter === undefined)
  ) {
    const hint = "Filter by ids, prefix, tags, task, queue, query, state or error, or pass all: true";
    throw optionError("selection", "The selection has no filter", hint);
  }
  parseTags(tags);
  if (abort === true && action !== "cancel") throw optionError("abort", `abort only applies to cancel, not ${action}`);
  if (priority !== undefined && action !== "prioritize") {
    throw optionError("priority", `priority only applies to prioritize, not ${action}`);
  }
  if (catchUp === true && action !== "resume") {
    throw optionError("catchUp", `catchUp only applies to resume, not ${action}`);
  }
}

/** Returns a plan for each timer that would change now, keyed by ID, and the response items in the same order. */
async function findChanges(context: QueryContext, input: Input, pinned: Set<string>) {
  const { limit = maxSelectionSize, tenant, ids } = input;
  const timeSlice = new TimeSlice(systemClock());
  const changes = {
    plans: new Map<string, TimerPlan>(),
    responseItems: [] as ResponseItem[],
    matchedCount: 0,
    remainingCount: 0,
  };
  const changePlanOf = await createPlanner(context, input);
  let bytes = 0;
  let cancelledBytes = 0;
  for await (const { id, timer } of restoreCandidates(context, input, pinned)) {
    if (timeSlice.isOver) await timeSlice.next();
    if (!matchesSelection(timer, input)) continue;
    changes.matchedCount += 1;
    const item = { timerId: tenant === undefined ? id : timer.id, changed: true };
    const plan = planOf(context, id, input, await changePlanOf(id));
    const records = isEvicted(context.engine.data, id)
      ? planEvicted(timer.state, input)
      : context.commands.tryPlan(plan);
    if ("kind" in records || records.length === 0) {
      const isListed = ids !== undefined || changes.responseItems.length - changes.plans.size < maxUnchanged;
      if (isListed) changes.responseItems.push(toResponseItem(input, item, "kind" in records ? records : undefined));
    } else if (changes.plans.size === limit) changes.remainingCount += 1;
    else {
      bytes += roughBytes(records);
      if (bytes > maxRecordBytes) throw tooMany(`more than ${maxRecordBytes} bytes of payloads`, changes.plans.size);
      cancelledBytes += cancelledBytesOf(context, id, input);
      if (cancelledBytes > maxCancelledBytes && changes.plans.size > 0)
        throw tooMany(`more than ${maxCancelledBytes} bytes of payloads`, changes.plans.size);
      changes.plans.set(id, plan);
      changes.responseItems.push(item);
    }
  }
  if (changes.remainingCount === 0 || input.limit !== undefined) return changes;
  throw tooMany(`${maxSelectionSize + changes.remainingCount} timers (limit: ${maxSelectionSize})`, maxSelectionSize);
}

function cancelledBytesOf({ engine: { data } }: QueryContext, id: string, { action }: Input): number {
  const timerIndex = action === "cancel" || action === "remove" ? data.timers.indexOf(id) : undefined;
  return timerIndex === undefined || data.evictable.has(timerIndex) ? 0 : data.historyBytesOf(timerIndex);
}

function tooMany(size: string, limit: number): KronError {
  const hint = `Select fewer timers, or page through them with a limit of ${limit} and a cursor`;
  return optionError("selection", `The selection is too large for one change: ${size}`, hint);
}

/** Yields the candidates, first restoring any evicted ones that are going to change. Each page's restores share one write. */
async function* restoreCandidates(context: QueryContext, input: Input, pinned: Set<string>): AsyncGenerator<TimerRow> {
  const { limit = maxSelectionSize, dryRun = false } = input;
  for await (const rows of candidates(context, input)) {
    const finished = dryRun
      ? []
      : rows.filter(({ timer }) => matchesSelection(timer, input) && changesFinishedTimer(timer.state, input));
    const wanted = finished.slice(0, limit - pinned.size);
    for (const { id } of wanted) pinned.add(id);
    await Promise.all(wanted.map((row) => context.engine.finishedTimers.restore(row.id, row)));
    yield* rows;
  }
}

/** Whether the timer is finished and the action would change it. */
export function changesFinishedTimer(state: TimerState, { action }: Input): boolean {
  if (unfinishedStates.includes(state)) return false;
  if (action === "dismiss") return state === "dead" || state === "missed";
  return action === "retry" ? state !== "completed" : action === "trigger" || action === "remove";
}

/**
 * For a timer that's still evicted (in a dry run, or beyond the limit), returns a placeholder for its records, or why it wouldn't change.
 */
export function planEvicted(state: TimerState, input: Input): readonly unknown[] | Rejection {
  if (input.action === "cancel" || (input.action === "dismiss" && state === "dismissed")) return [];
  return changesFinishedTimer(state, input) ? [state] : rejected("KRON_TIMER_STATE", `The timer is ${state}`);
}

const rowsPerPage = 256;
/** An evicted timer's row holds on to its payload, and restoring it writes that payload again. */
const payloadBytesPerPage = 1 << 20;
const payloadBytesOf = (row: TimerRow): number => row.omittedPayloadBytes ?? 0;

/** Yields pages of timers: those in `ids`, in that order, or else the filtered list in ID order. The cursor is the ID to start after. */
async function* candidates(context: QueryContext, input: Input): AsyncGenerator<readonly TimerRow[]> {
  const { ids, tenant, prefix, tags, task, cursor } = input;
  if (ids !== undefined) {
    const rows: TimerRow[] = [];
    const all = [...new Set(ids)].map((name) => (tenant === undefined ? name : (lookupId(tenant || null, name) ?? "")));
    const from = cursor === undefined ? 0 : all.indexOf(cursor) + 1;
    if (cursor !== undefined && from === 0) {
      throw optionError("cursor", "Invalid cursor: pass the `next` value from an earlier change with the same ids");
    }

    let bytes = 0;
    for (const id of all.slice(from)) {
      const row = (await getTimer(context, { id, maxPayloadSize: 0 })) as TimerRow;
      bytes += payloadBytesOf(row);
      if (rows.push(row) < rowsPerPage && bytes < payloadBytesPerPage) continue;
      yield rows.splice(0);
      bytes = 0;
    }
    yield rows;
    return;
  }
  const state = selectedStates(input);
  const pageOptions = {
    maxItems: rowsPerPage,
    maxBytes: payloadBytesPerPage,
    bytesOf: payloadBytesOf,
    serialize: (row: TimerRow) => row,
  };
  for await (const { items } of paginate(
    context,
    "timer.list",
    { tenant, prefix, tags, task, state, cursor, maxPayloadSize: 0 },
    pageOptions,
  ))
    yield items;
}

/** Returns the states that a selected timer must be in, or undefined if any will do. */
export function selectedStates({ action, ids, state }: Input): readonly TimerState[] | undefined {
  if (state !== undefined || ids !== undefined) return state;
  return action === "retry" || action === "dismiss" ? [...unfinishedStates, "dead"] : unfinishedStates;
}

function matchesSelection(timer: TimerView, { prefix = "", tags, task, state, error }: Input): boolean {
  const { id, tenant, options, lastError } = timer;
  if (!hasPrefix({ tenant, name: id }, prefix) || !hasTags(timer.tags, tags) || state?.includes(timer.state) === false)
    return false;
  if (task !== undefined && options.task !== task) return false;
  if (error === undefined) return true;
  if (lastError === undefined) return false;
  const { name, message, code = "" } = lastError;
  return `${name}: ${message} ${code}`.toLowerCase().includes(error.toLowerCase());
}

/** Returns the plan for one timer. The plan throws if the timer can't be changed or has left the selected states. */
function planOf(context: QueryContext, id: string, input: Input, plan: ChangePlan): TimerPlan {
  const { data, scheduler } = context.engine;
  const states = selectedStates(input);
  return (planning) => {
    const timerIndex = findTimer(data, id);
    const state = stateOf(data, timerIndex, scheduler.blockedReasonOf(timerIndex));
    if (states !== undefined && !states.map(normalizeState).includes(normalizeState(state))) {
      throw new KronError("KRON_TIMER_STATE", `The timer is now ${state}`);
    }
    return plan(planning, timerIndex);
  };
}

/** The scheduler dequeues a timer during a change, so a `waiting` timer then looks `scheduled`. */
function normalizeState(state: TimerState): TimerState {
  return state === "waiting" ? "scheduled" : state;
}

/** Returns a function that plans the action for one timer. If that fails, the error is thrown by the plan. */
export async function createPlanner(context: QueryContext, input: Input): Promise<(id: string) => Promise<ChangePlan>> {
  const { engine, commands, history } = context;
  const { action, by } = input;
  if (action !== "retry") {
    const plan = await sharedPlan(context, action, input);
    return async () => plan;
  }
  const runs = new RunCommands(engine, commands, history);
  return async (id) => {
    try {
      return await runs.planRetry(findTimer(engine.data, id), by);
    } catch (error) {
      return () => {
        throw error;
      };
    }
  };
}

async function sharedPlan(
  context: QueryContext,
  action: Exclude<Input["action"], "retry">,
  { abort = false, catchUp = false, priority, tenant, by }: Input,
): Promise<ChangePlan> {
  switch (action) {
    case "pause":
      return planPause;
    case "resume":
      return planResume(catchUp);
    case "cancel":
      return planCancel(abort);
    case "promote":
      return planPromote;
    case "remove":
      return planRemove;
    case "trigger":
      return context.commands.planTrigger(undefined, by);
    case "dismiss":
      return planDismiss(by);
    case "prioritize":
      return planPrioritize(priority ?? (await frontPriority(context, tenant)));
    default:
      return unreachable(action);
  }
}

/** Returns a priority that runs before each of the tenant's unfinished timers, and before new jobs that have the default. */
async function frontPriority({ engine }: QueryContext, tenant: string | undefined): Promise<number> {
  const { evictable, timers } = engine.data;
  let lowest = 0;
  await scanTimers({ engine, realClock: systemClock() }, (timerIndex) => {
    const priority = evictable.has(timerIndex) ? 0 : engine.scheduler.tasks.priorityOf(timerIndex);
    if (priority < lowest && (tenant === undefined || (timers.tenantOf(timerIndex) ?? "") === tenant))
      lowest = priority;
  });
  return Math.max(lowest - 1, -(2 ** 31));
}

/** Describes what happened to one timer. `outcome` is undefined for a no-op. */
export function toResponseItem(
  { action }: Input,
  { timerId }: ResponseItem,
  outcome: Outcome | undefined,
): ResponseItem {
  if (outcome === undefined) return { timerId, changed: false, reason: noOpReasons[action] };
  if (outcome.kind === "rejected") return { timerId, changed: false, reason: outcome.reason, code: outcome.code };
  return outcome.kind === "run"
    ? { timerId, changed: true, runId: formatRunId(outcome.id) }
    : { timerId, changed: true };
}
