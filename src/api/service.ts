/** The methods on the socket of a runtime: a function for each operation. Each input is checked by the entry of the operation. */

import { describe } from "../core/describe.ts";
import { KronError } from "../core/errors.ts";
import type { RunOutcome } from "../core/outcome.ts";
import { formatRunId, parseRunId } from "../core/run.ts";
import type { IpcMethod, IpcStream } from "../ipc/methods.ts";
import { runLogPath } from "../logs/run-log-paths.ts";
import { followLog, readRunLog } from "../logs/run-log-reader.ts";
import { TimeSlice } from "../system/time-slice.ts";
import { clusterStatus, missingOnNodes, removeNode, transferLead } from "./cluster-methods.ts";
import { type ImplementedName, implementations } from "./implementations.ts";
import { type LeaderAnswers, leaderAnswers } from "./leader-answers.ts";
import type { Operation } from "./operations.ts";
import { type InputOf, type MethodName, methodNames, type OutputOf, operations } from "./operations.ts";
import { readInput } from "./params.ts";
import type { ListName } from "./reads.ts";
import { isList, pagesOf } from "./reads.ts";
import type { Tuple } from "./results.ts";
import { compact, runtimeStatus, shutdown } from "./runtime-methods.ts";
import { sendEvents } from "./send-events.ts";
import type { ServedRuntime } from "./served-runtime.ts";
import { sendStats } from "./stats-feed.ts";
import { listTasks } from "./task-list.ts";
import { timeline } from "./timer-timeline.ts";
import { findWindow } from "./timer-window.ts";
import { viewCodecs } from "./wire-views.ts";

type Calls = {
  readonly [Name in Exclude<MethodName<"read" | "change">, ImplementedName>]: (
    runtime: ServedRuntime,
    input: InputOf<Name>,
    signal: AbortSignal,
  ) => OutputOf<Name> | Promise<OutputOf<Name>>;
};

type Streams = {
  readonly [Name in Exclude<MethodName<"stream">, ImplementedName>]: (
    runtime: ServedRuntime,
    input: InputOf<Name>,
    stream: IpcStream,
  ) => void | Promise<void>;
};

/** The operations that are not in `implementations.ts`. */
const calls: Calls = {
  "timer.window": findWindow,
  "timer.outcomes": timerOutcomes,
  "timer.timeline": timeline,
  "task.list": listTasks,
  "runtime.status": runtimeStatus,
  "runtime.shutdown": shutdown,
  "journal.compact": compact,
  "cluster.status": clusterStatus,
  "cluster.missing": missingOnNodes,
  "cluster.transfer": transferLead,
  "cluster.remove": removeNode,
};

const streams: Streams = {
  "run.log": sendRunLog,
  events: sendEvents,
  stats: sendStats,
};

/** The methods of `runtime` by name. The caller may add others to the map. */
export function serviceMethods(runtime: ServedRuntime): Map<string, IpcMethod> {
  const leader = leaderAnswers(runtime);
  return new Map(methodNames.map((name) => [name, methodOf(runtime, leader, name)]));
}

// The types follow from the name, but the compiler cannot follow them for a name that is a parameter.
function methodOf(runtime: ServedRuntime, leader: LeaderAnswers, name: MethodName): IpcMethod {
  const { kind, view, byLeader }: Operation = operations[name];
  if (isList(name)) return { kind: "stream", open: (params, stream) => sendList(runtime, name, params, stream) };
  if (kind === "stream") {
    const send = streams[name as keyof Streams] as Streams["stats"];
    return { kind, open: (params, stream) => send(runtime, readInput(name, params), stream) };
  }
  const answer = { ...calls, ...implementations }[name as keyof Calls] as (...given: unknown[]) => unknown;
  return {
    kind: "unary",
    async call(params, { signal }) {
      const input = readInput(name, params);
      const carry = async () => answer(runtime, input, signal);
      const output = await (byLeader ? leader.of(carry) : carry());
      return view === undefined || output === null ? output : viewCodecs[view]().pack(output as never);
    },
  };
}

/** Sends a list in pages of at most 500 items or 256 KiB, as fast as the client reads them. */
async function sendList(runtime: ServedRuntime, name: ListName, params: unknown, stream: IpcStream): Promise<void> {
  const write = viewCodecs[operations[name].view]().pack as (view: unknown) => Tuple;
  const form = { itemsMax: 500, bytesMax: 256 * 1024, write };
  if (await sendAll(pagesOf(runtime, name, readInput(name, params), form, stream.signal), stream)) stream.end();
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
async function sendAll(items: Iterable<unknown> | AsyncIterable<unknown>, stream: IpcStream): Promise<boolean> {
  for await (const item of items) {
    while (!stream.signal.aborted && !stream.push(item)) await stream.ready();
    if (stream.signal.aborted) return false;
  }
  return !stream.signal.aborted;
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
  const slices = new TimeSlice(runtime.realClock);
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
