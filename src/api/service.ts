/** The methods on the socket of a runtime: a function for each operation. Each input is checked by the entry of the operation. */

import { describe } from "../core/describe.ts";
import { KronError } from "../core/errors.ts";
import { optionError } from "../core/options/option-reader.ts";
import type { RunOutcome } from "../core/outcome.ts";
import { formatRunId, parseRunId } from "../core/run.ts";
import { scopedId, splitScopedId } from "../core/tenant.ts";
import { parseTimerId } from "../core/timer-id.ts";
import type { ScheduleResult } from "../engine/commands.ts";
import { findTimer } from "../engine/find-timer.ts";
import { heldBackBy } from "../engine/held-back.ts";
import { readRegistration } from "../engine/registration.ts";
import { stateOf } from "../engine/views.ts";
import type { IpcMethod, IpcStream } from "../ipc/methods.ts";
import { runLogPath } from "../logs/run-log-paths.ts";
import { followLog, readRunLog } from "../logs/run-log-reader.ts";
import { clusterStatus, missingOnNodes, removeNode, transferLead } from "./cluster-methods.ts";
import { sendHistory } from "./history-pages.ts";
import { carryOut, type ImplementedName, implementations } from "./implementations.ts";
import { type InputOf, type MethodName, methodNames, type OutputOf } from "./operations.ts";
import { PageBuilder, Slices, timerTuple } from "./page.ts";
import { readInput } from "./params.ts";
import { runEnd } from "./run-end.ts";
import { viewRun } from "./run-view.ts";
import { compact, runtimeStatus, shutdown } from "./runtime-methods.ts";
import { sendEvents } from "./send-events.ts";
import type { ServedRuntime } from "./served-runtime.ts";
import { sendStats } from "./stats-feed.ts";
import { listTasks } from "./task-list.ts";
import { timeline } from "./timer-timeline.ts";
import { findWindow } from "./timer-window.ts";
import { packHistory, packRun, type Tuple } from "./wire-views.ts";

type Calls = {
  readonly [Name in Exclude<MethodName<"read" | "change">, ImplementedName>]: (
    runtime: ServedRuntime,
    input: InputOf<Name>,
    signal: AbortSignal,
  ) => OutputOf<Name> | Promise<OutputOf<Name>>;
};

type Streams = {
  readonly [Name in MethodName<"stream">]: (
    runtime: ServedRuntime,
    input: InputOf<Name>,
    stream: IpcStream,
  ) => void | Promise<void>;
};

/** The operations that are not in `implementations.ts`. */
const calls: Calls = {
  "timer.schedule": scheduleTimer,
  "timer.get": getTimer,
  "timer.window": findWindow,
  "timer.outcomes": timerOutcomes,
  "timer.timeline": timeline,
  "task.list": listTasks,
  "run.wait": waitForRun,
  "runtime.status": runtimeStatus,
  "runtime.shutdown": shutdown,
  "log.compact": compact,
  "cluster.status": clusterStatus,
  "cluster.missing": missingOnNodes,
  "cluster.transfer": transferLead,
  "cluster.remove": removeNode,
};

const streams: Streams = {
  "timer.list": sendTimers,
  "timer.history": sendHistory,
  "run.list": sendRuns,
  "run.log": sendRunLog,
  events: sendEvents,
  stats: sendStats,
};

/** The methods of `runtime` by name. The caller may add others to the map. */
export function serviceMethods(runtime: ServedRuntime): Map<string, IpcMethod> {
  return new Map(methodNames.map((name) => [name, methodOf(runtime, name)]));
}

function methodOf(runtime: ServedRuntime, name: MethodName): IpcMethod {
  if (name in streams) {
    // The type follows from the name, but the compiler cannot follow it for a name that is a parameter.
    const send = streams[name as MethodName<"stream">] as Streams["timer.list"];
    return { kind: "stream", open: (params, stream) => send(runtime, readInput(name, params) as object, stream) };
  }
  if (name in implementations) {
    const own = name as ImplementedName;
    return { kind: "unary", call: (params) => carryOut(runtime, own, readInput(own, params)) };
  }
  const call = calls[name as keyof Calls] as (runtime: ServedRuntime, input: unknown, signal: AbortSignal) => unknown;
  return { kind: "unary", call: (params, { signal }) => call(runtime, readInput(name, params), signal) };
}

/** Sends the runs that have not ended, in pages. Runs that begin or end meanwhile may be missing. */
async function sendRuns(
  runtime: ServedRuntime,
  { state, timerId }: InputOf<"run.list">,
  stream: IpcStream,
): Promise<void> {
  const { data } = runtime.engine;
  const slot = timerId === undefined ? undefined : findTimer(data, timerId);
  const slices = new Slices(runtime.realClock);
  const page = new PageBuilder();
  const lastId = data.recordCount;
  for (const run of slot === undefined ? data.runs.values() : data.runs.ofSlot(slot)) {
    if (run.id > lastId) break;
    if (slices.isOver) {
      await slices.next();
      if (stream.signal.aborted) return;
    }
    if (run.state === "finished" || state?.includes(run.state) === false) continue;
    const tuple = packRun(viewRun(data, run));
    while (!page.add(tuple)) if (!(await slices.send(stream, { runs: page.take() }))) return;
  }
  if (await slices.send(stream, { runs: page.take() })) stream.end();
}

/** The history entry of a run, as soon as it has ended. */
async function waitForRun(runtime: ServedRuntime, awaited: InputOf<"run.wait">, signal: AbortSignal): Promise<Tuple> {
  return packHistory(await runEnd(runtime, awaited, signal));
}

/** Sends what a run has printed, and with `follow` what it prints until it ends. */
async function sendRunLog(
  runtime: ServedRuntime,
  { timerId, runId, follow = false }: InputOf<"run.log">,
  stream: IpcStream,
): Promise<void> {
  const run = readRunId(runId);
  const path = runLogPath(runtime.dataDir, timerId, formatRunId(run));
  // The output of an attempt is in the file before its end is on record.
  const isOver = (): boolean => stream.signal.aborted || runtime.engine.data.runs.get(run) === undefined;
  const pieces = follow ? followLog(path, { clock: runtime.realClock, isOver }) : readRunLog(path);
  if (await sendAll(pieces, stream)) stream.end();
}

function readRunId(name: string): number {
  const run = parseRunId(name);
  if (run !== undefined) return run;
  throw new KronError("KRON_RUN_NOT_FOUND", `Expected an id such as ${formatRunId(1)}, got ${describe(name)}`);
}

/** Whether the client received everything. */
async function sendAll(pieces: Iterable<Uint8Array> | AsyncIterable<Uint8Array>, stream: IpcStream): Promise<boolean> {
  for await (const piece of pieces) {
    await stream.ready();
    if (stream.signal.aborted) return false;
    stream.push(piece);
  }
  return !stream.signal.aborted;
}

/** Maximum number of live runs that come with a timer; `run.list` has them all. */
const runsShownMax = 100;

/** Schedules a timer. One with a callback can only be imported, or scheduled by the application that has the callback. */
function scheduleTimer(
  runtime: ServedRuntime,
  { id, options, isDeclared, imported }: InputOf<"timer.schedule">,
): Promise<ScheduleResult> {
  const { recurrences, clock } = runtime.engine;
  const { tenant, name } = splitScopedId(imported === undefined ? parseTimerId(id) : id);
  const registration = readRegistration(name, options, recurrences, imported?.fromMs ?? clock.nowMs(), isDeclared);
  if (imported !== undefined)
    return runtime.commands.schedule({ ...registration, id: scopedId(tenant, name), imported });
  if (registration.definition.target.kind !== "callback") return runtime.commands.schedule(registration);
  const expected = "Expected the option task, module, command or http, got none";
  throw optionError("options", expected, "Only the application itself can schedule its callbacks");
}

/** A timer with its live runs. */
function getTimer(runtime: ServedRuntime, { id }: InputOf<"timer.get">): OutputOf<"timer.get"> {
  const { engine } = runtime;
  const { data } = engine;
  const slot = findTimer(data, id);
  const runs = data.runs.ofSlot(slot);
  return {
    timer: timerTuple(runtime, slot),
    runs: runs.slice(0, runsShownMax).map((run) => packRun(viewRun(data, run))),
    runCount: runs.length,
    heldBackBy: heldBackBy(engine, slot),
  };
}

type Query = InputOf<"timer.list">;

/**
 * Sends the timers on record, in pages of at most 500 timers or 256 KiB. `next` is the `after` of the next page, null on the last one.
 *
 * The table changes while it is read, a few milliseconds at a time. A timer that exists all the time comes exactly once. One that is made
 * or removed meanwhile may be missing, or come twice if its id is used again; then the later one counts. The order is that of the table.
 */
async function sendTimers(runtime: ServedRuntime, query: Query, stream: IpcStream): Promise<void> {
  const { timers } = runtime.engine.data;
  const slices = new Slices(runtime.realClock);
  const page = new PageBuilder();
  let left = query.limit ?? Number.POSITIVE_INFINITY;
  let slot = query.after ?? 0;
  for (; slot < timers.slotCount && left > 0; slot++) {
    if (slices.isOver) {
      await slices.next();
      if (stream.signal.aborted) return;
    }
    const tuple = readTimer(runtime, slot, query);
    if (tuple === undefined) continue;
    while (!page.add(tuple)) if (!(await slices.send(stream, { timers: page.take(), next: slot }))) return;
    left -= 1;
  }
  if (await slices.send(stream, { timers: page.take(), next: slot < timers.slotCount ? slot : null })) stream.end();
}

/** The timer in `slot`; undefined if there is none or it does not match. */
function readTimer(runtime: ServedRuntime, slot: number, { state, match }: Query): Tuple | undefined {
  const { data, scheduler } = runtime.engine;
  if (!data.timers.has(slot)) return undefined;
  if (match !== undefined && data.timers.idOf(slot)?.includes(match) !== true) return undefined;
  if (state?.includes(stateOf(data, slot, scheduler.prospectOf(slot))) === false) return undefined;
  return timerTuple(runtime, slot);
}

const letters: Readonly<Record<RunOutcome, string>> = {
  SUCCEEDED: "S",
  DEAD: "D",
  CANCELLED: "C",
  MISSED: "M",
  SKIPPED_OVERLAP: "O",
};

/**
 * How the last occurrences of each timer ended, one letter each, the newest last: succeeded, dead, cancelled, missed, or skipped because of
 * the overlap policy. The text is empty for an unknown timer.
 */
async function timerOutcomes(
  runtime: ServedRuntime,
  { ids, count = 20 }: InputOf<"timer.outcomes">,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const slices = new Slices(runtime.realClock);
  const texts: string[] = [];
  for (const id of ids) {
    const slot = runtime.engine.data.timers.slotOf(id);
    let text = "";
    if (slot !== undefined) {
      runtime.history.visit(slot, ({ outcome }) => {
        text = letters[outcome] + text;
        return text.length < count;
      });
    }
    texts.push(text);
    if (slices.isOver) await slices.next();
    if (signal.aborted) throw signal.reason;
  }
  return texts;
}
