/**
 * `selection.change`: one change for many timers. The search for them runs in time slices, like any list. Then each timer is checked once
 * more, and all records are written as one entry of the log. So a crash leaves all of them changed, or none.
 */

import { type Outcome, type Refusal, refused } from "../../core/apply/applied.ts";
import { hasPrefix, lookupId } from "../../core/model/ids.ts";
import { formatRunId } from "../../core/model/run.ts";
import { hasTags, readTags } from "../../core/model/tags.ts";
import { optionError } from "../../core/options/option-parser.ts";
import { type ChangePlan, planCancel, planPause, planResume } from "../../core/plan/schedule-plan.ts";
import type { TimerRow, TimerState, TimerView } from "../../core/views/views.ts";
import type { TimerPlan } from "../../engine/commands/commands.ts";
import { findTimer, isForgotten } from "../../engine/commands/find-timer.ts";
import { RunCommands } from "../../engine/commands/run-commands.ts";
import { stateOf } from "../../engine/views.ts";
import { unreachable } from "../../primitives/assert.ts";
import { KronError } from "../../primitives/errors.ts";
import { systemClock } from "../../system/system.ts";
import { TimeSlice } from "../../system/time-slice.ts";
import { type InputOf, type OutputOf, selectionMax } from "../contract/operations.ts";
import { roughBytes } from "../contract/rough-bytes.ts";
import { type Asked, getTimer, pagesOf } from "./reads.ts";

type Input = InputOf<"selection.change">;
type Answer = OutputOf<"selection.change">;
type Planner = Asked & { readonly runs: RunCommands };
type Line = Answer["timers"][number];

/** Without `ids` or `state`, nothing that has ended is selected. A trigger for a task would otherwise repeat all its jobs. */
const unendedStates: readonly TimerState[] = ["scheduled", "running", "retrying", "waiting", "paused", "orphaned"];
/** How many timers that stay as they are an answer names. */
const unchangedMax = 100;
/** The records must fit into one entry of the log. */
const recordBytesMax = 8 * 1024 * 1024;

const nothingToDo = {
  pause: "It was paused already",
  resume: "It was not paused",
  cancel: "It was cancelled already",
  trigger: "",
  retry: "Its next attempt has begun",
};

/** Makes the change. Rejects with `KRON_OPTION_INVALID`, and with `KRON_TIMER_NOT_FOUND` for one of `ids`. Then nothing has changed. */
export function changeSelection(asked: Asked, input: Input, requestId: string | undefined): Promise<Answer> {
  const kept = new Set<string>();
  return asked.engine.ended.keeping(kept, () => changeKept(asked, input, requestId, kept));
}

/** The same. It adds the ended timers that it will change to `kept`, so that the state does not forget them meanwhile. */
async function changeKept(
  asked: Asked,
  input: Input,
  requestId: string | undefined,
  kept: Set<string>,
): Promise<Answer> {
  const { commands, engine } = asked;
  const { action, dryRun: isDryRun = false } = input;
  checkInput(input);
  // The selection includes the effects of earlier calls.
  await commands.settled();
  const repeated = (): Answer | undefined => {
    const earlier = requestId === undefined || isDryRun ? undefined : engine.data.requests.get(requestId);
    // The log remembers only the runs of a request, each with a second number.
    const count = (earlier?.runs.length ?? 0) / 2;
    return earlier && { action, isDryRun, matchedCount: count, changedCount: count, leftCount: 0, timers: [] };
  };
  const earlier = repeated();
  if (earlier !== undefined) return earlier;
  const { plans, lines, matchedCount, leftCount } = await findChanges(asked, input, kept);
  const outcomes = isDryRun || plans.size === 0 ? undefined : await commands.changeMany(plans, requestId);
  let at = 0;
  const timers = lines.map((line) => (line.changed && outcomes ? lineOf(input, line, outcomes[at++]) : line));
  for (const outcome of input.abort === true ? (outcomes ?? []) : []) {
    if (outcome?.kind === "timer") commands.abortRuns(engine.data.timers.reference(outcome.slot));
  }
  const changedCount = timers.filter(({ changed }) => changed).length;
  const left = { leftCount, ...(leftCount > 0 && { next: [...plans.keys()].at(-1) }) };
  // The first request may have been pending during the search.
  return (
    (changedCount === 0 ? repeated() : undefined) ?? { action, isDryRun, matchedCount, changedCount, ...left, timers }
  );
}

function checkInput({ action, ids, all, prefix, tags, task, state, error, abort, catchUp }: Input): void {
  // An empty filter would match every timer. The schema rejects empty strings.
  if (tags?.length === 0) throw optionError("tags", "Expected at least one tag, got an empty list");
  if (all !== true && [ids, prefix, tags, task, state, error].every((filter) => filter === undefined)) {
    const hint = "Filter by ids, prefix, tags, task, state or error, or pass all: true to select every timer";
    throw optionError("selection", "The selection has no filter", hint);
  }
  readTags(tags);
  if (abort === true && action !== "cancel")
    throw optionError("abort", `Expected abort only with cancel, got ${action}`);
  if (catchUp === true && action !== "resume") {
    throw optionError("catchUp", `Expected catchUp only with resume, got ${action}`);
  }
}

/** The plan of each timer that would change now, by its id, and the lines of the answer in the same order. */
async function findChanges(asked: Asked, input: Input, kept: Set<string>) {
  const { limit = selectionMax, tenant, ids } = input;
  const slices = new TimeSlice(systemClock());
  const found = { plans: new Map<string, TimerPlan>(), lines: [] as Line[], matchedCount: 0, leftCount: 0 };
  const runs = new RunCommands(asked.engine, asked.commands, asked.history);
  let bytes = 0;
  for await (const { id, timer } of restored(asked, input, kept)) {
    if (slices.isOver) await slices.next();
    if (!fits(timer, input)) continue;
    found.matchedCount += 1;
    const line = { timerId: tenant === undefined ? id : timer.id, changed: true };
    const plan = await planOf({ ...asked, runs }, id, input);
    const records = isForgotten(asked.engine.data, id) ? planForgotten(timer, input) : asked.commands.tryPlan(plan);
    if ("kind" in records || records.length === 0) {
      const isNamed = ids !== undefined || found.lines.length - found.plans.size < unchangedMax;
      if (isNamed) found.lines.push(lineOf(input, line, "kind" in records ? records : undefined));
    } else if (found.plans.size === limit) found.leftCount += 1;
    else {
      bytes += roughBytes(records);
      if (bytes > recordBytesMax)
        throw tooMany(`payloads of at most ${recordBytesMax} bytes`, "more", found.plans.size);
      found.plans.set(id, plan);
      found.lines.push(line);
    }
  }
  if (found.leftCount === 0 || input.limit !== undefined) return found;
  throw tooMany(`at most ${selectionMax} timers`, String(selectionMax + found.leftCount), selectionMax);
}

function tooMany(expected: string, got: string, limit: number): KronError {
  const hint = `Select fewer, or make several changes with a limit of ${limit} and a cursor`;
  return optionError("selection", `Expected ${expected} in one change, got ${got}`, hint);
}

/** The candidates. Forgotten ones are back in the state if they are to be changed; those of a page with one write. */
async function* restored(asked: Asked, input: Input, kept: Set<string>): AsyncGenerator<TimerRow> {
  const { limit = selectionMax, dryRun = false } = input;
  for await (const rows of candidates(asked, input)) {
    const ended = dryRun ? [] : rows.filter(({ timer }) => fits(timer, input) && changesEnded(timer, input));
    const wanted = ended.slice(0, limit - kept.size);
    for (const { id } of wanted) kept.add(id);
    await Promise.all(wanted.map((row) => asked.engine.ended.restore(row.id, row)));
    yield* rows;
  }
}

/** Whether the timer has ended, and the action changes it. */
function changesEnded({ state, lastOutcome }: TimerView, { action }: Input): boolean {
  if (unendedStates.includes(state) || state === "cancelled") return false;
  return action === "retry" ? state === "dead" || lastOutcome === "DEAD" : action === "cancel" || action === "trigger";
}

/** Stands for the records of a timer that is only in history, in a dry run or beyond the limit; or says why it stays as it is. */
function planForgotten(timer: TimerView, input: Input): readonly unknown[] | Refusal {
  return changesEnded(timer, input) ? [timer.id] : refused("KRON_TIMER_STATE", `It is ${timer.state}`);
}

const rowsPerPage = 256;

/** The timers of `ids` in their order, or those of the list by id, in pages. The cursor is the id after which they begin. */
async function* candidates(asked: Asked, input: Input): AsyncGenerator<readonly TimerRow[]> {
  const { action, ids, tenant, prefix, tags, task, cursor } = input;
  if (ids !== undefined) {
    const rows: TimerRow[] = [];
    const all = [...new Set(ids)].map((name) => (tenant === undefined ? name : (lookupId(tenant || null, name) ?? "")));
    const from = cursor === undefined ? 0 : all.indexOf(cursor) + 1;
    if (cursor !== undefined && from === 0) {
      throw optionError("cursor", "Expected cursor to be the next of a change of these ids, got something else");
    }
    for (const id of all.slice(from)) {
      if (rows.push((await getTimer(asked, { id })) as TimerRow) === rowsPerPage) yield rows.splice(0);
    }
    yield rows;
    return;
  }
  const { state = action === "retry" ? [...unendedStates, "dead" as const] : unendedStates } = input;
  const form = { itemsMax: rowsPerPage, bytesMax: Number.POSITIVE_INFINITY, write: (row: TimerRow) => row };
  for await (const { items } of pagesOf(asked, "timer.list", { tenant, prefix, tags, task, state, cursor }, form))
    yield items;
}

function fits(timer: TimerView, { prefix = "", tags, task, state, error }: Input): boolean {
  const { id, tenant, options, lastError } = timer;
  if (!hasPrefix({ tenant, name: id }, prefix) || !hasTags(timer.tags, tags) || state?.includes(timer.state) === false)
    return false;
  if (task !== undefined && options.task !== task) return false;
  if (error === undefined) return true;
  if (lastError === undefined) return false;
  const { name, message, code = "" } = lastError;
  return `${name}: ${message} ${code}`.toLowerCase().includes(error.toLowerCase());
}

/** The plan for one timer. It throws if the timer cannot be changed, or is no longer in one of the states that were asked for. */
async function planOf(asked: Planner, id: string, input: Input): Promise<TimerPlan> {
  const { data, scheduler } = asked.engine;
  const states = input.state ?? (input.ids === undefined && input.action !== "retry" ? unendedStates : undefined);
  const plan = await changePlan(asked, id, input).catch((error: unknown) => (): never => {
    throw error;
  });
  return (planning) => {
    const slot = findTimer(data, id);
    const state = stateOf(data, slot, scheduler.prospectOf(slot));
    if (states !== undefined && !states.map(settled).includes(settled(state))) {
      throw new KronError("KRON_TIMER_STATE", `It is ${state} by now`);
    }
    return plan(planning, slot);
  };
}

/** The scheduler takes a timer from its queue during a change, so one that was `waiting` then looks `scheduled`. */
function settled(state: TimerState): TimerState {
  return state === "waiting" ? "scheduled" : state;
}

async function changePlan({ engine, commands, runs }: Planner, id: string, input: Input): Promise<ChangePlan> {
  const { action, catchUp = false, by } = input;
  switch (action) {
    case "pause":
      return planPause;
    case "resume":
      return planResume(catchUp);
    case "cancel":
      return planCancel;
    case "trigger":
      return commands.planTrigger(undefined, by);
    case "retry":
      return runs.planRetry(id, findTimer(engine.data, id), by);
    default:
      return unreachable(action);
  }
}

function lineOf({ action }: Input, { timerId }: Line, outcome: Outcome | undefined): Line {
  if (outcome === undefined) return { timerId, changed: false, reason: nothingToDo[action] };
  if (outcome.kind === "refused") return { timerId, changed: false, reason: outcome.reason, code: outcome.code };
  return outcome.kind === "run"
    ? { timerId, changed: true, runId: formatRunId(outcome.id) }
    : { timerId, changed: true };
}
