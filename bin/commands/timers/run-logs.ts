/**
 * `kron run logs <timer>`, which also accepts a run ID: prints a run's output file and its stored `context.log` lines. With `--store`, the
 * file is on the leader's machine, so the leader streams it.
 *
 * With `-f`, it follows the output until the run finishes. If no runtime is reachable, that means polling the journal, so we poll less
 * often the longer it takes to read.
 */

import { existsSync } from "node:fs";
import { join } from "node:path";
import { ask, askTimer } from "../../../src/api/contract/call-operation.ts";
import { fillPage } from "../../../src/api/contract/search-query.ts";
import type { TargetSpec } from "../../../src/core/model/definition.ts";
import { parseRunId } from "../../../src/core/model/run.ts";
import { firstLinesKept } from "../../../src/core/model/run-details.ts";
import type { SearchItem } from "../../../src/core/views/views.ts";
import { voteName } from "../../../src/journal/fs/files.ts";
import { RunLogSplitter } from "../../../src/logs/run-log-format.ts";
import { runLogPath } from "../../../src/logs/run-log-paths.ts";
import { followLog, listRunLogs, readRunLog } from "../../../src/logs/run-log-reader.ts";
import { isKronError } from "../../../src/primitives/errors.ts";
import { didYouMeanRun } from "../../../src/primitives/suggest.ts";
import { systemClock } from "../../../src/system/system.ts";
import { pause, within } from "../../../src/system/waiting.ts";
import { counted } from "../../../src/text/format.ts";
import { findRuntime, query, requireStorage, tryRuntime } from "../../connect/connect.ts";
import type { CommandContext, Options } from "../../context.ts";
import { CommandError, ExitCode } from "../../exit-codes.ts";
import { printable } from "../../format/printable.ts";
import { logLineText, scopedIdOf } from "../../format/timer-text.ts";
import { displayZone, localTime } from "../../format/times.ts";
import { logRenderer } from "../process/app-logs.ts";

const runPattern = /^run_[0-9a-z]{1,20}$/;
const quietMs = 1_000;
/** After each poll, wait this multiple of its duration. */
const pauseShare = 20;
const waitMs = 300;
/** How many of a timer's most recent runs to search for log lines. */
const runsLookedAt = 100;

/** Prints the output of the requested run, or of the latest run that has any. */
export async function runLogs(
  context: CommandContext,
  given: string,
  { follow = false, ...options }: Options<"run", "follow">,
): Promise<void> {
  const { output } = context;
  await requireStorage(context);
  const ofRun = options.run === undefined && runPattern.test(given) ? await timerOfRun(context, given) : undefined;
  const [id, run] = ofRun === undefined ? [given, options.run] : [ofRun, given];
  const runId = run === undefined ? await newestRun(context, id, follow) : await parseRunOption(context, id, run);
  if (runId === undefined) {
    const { kind } = await targetOf(context, id);
    const unlogged =
      "(no runs have written to context.log; for console.log output, check your app's logs or `kron logs`)";
    if (!output.options.isJson) output.line(kind === "callback" || kind === "task" ? unlogged : noOutputText(context));
    return;
  }
  const shown = await print(context, id, runId, follow);
  if (shown > 0 || run === undefined) return;
  await targetOf(context, id);
  const hint = didYouMeanRun(runId, await runsWithOutput(context, id));
  throw new CommandError(ExitCode.NOT_FOUND, `No output found for ${runId} of timer "${printable(id)}"`, hint);
}

function noOutputText({ dataDir, store }: CommandContext): string {
  if (store !== undefined)
    return "(no output: with --store, a run's output stays on the leader that ran it, and only until that process exits)";
  if (existsSync(join(dataDir, voteName))) return "(no output on this node: check the nodes that have been leader)";
  return "(no runs have produced output)";
}

/** Returns the most recent runs that match `filter`. */
async function findRuns(
  context: CommandContext,
  filter: { readonly id?: string; readonly runId?: string },
): Promise<readonly SearchItem[]> {
  if (filter.runId !== undefined && parseRunId(filter.runId) === undefined) return [];
  const input = { ...filter, limit: filter.runId === undefined ? runsLookedAt : 1 };
  return (await query(context, (asked) => fillPage((part) => ask(asked, "search", part), input))).items;
}

/** Returns the ID of the run's timer, or undefined if `runId` is itself a timer ID. */
async function timerOfRun(context: CommandContext, runId: string): Promise<string | undefined> {
  const { timer } = await query(context, async (asked) => ({
    timer: await ask(asked, "timer.get", { id: runId, orNull: true }),
  }));
  if (timer !== null) return undefined;
  const [run] = await findRuns(context, { runId });
  if (run !== undefined) return scopedIdOf(run);
  const hint = "Run `kron timer history <timer>` to list a timer's runs";
  throw new CommandError(ExitCode.NOT_FOUND, `No output found for ${runId}`, hint);
}

/** Prints a run's log. Returns 0 if it was empty. */
async function print(context: CommandContext, timerId: string, runId: string, isFollowing: boolean): Promise<number> {
  const { output } = context;
  const clock = systemClock();
  let askAtMs = clock.monotonicMs();
  const isOver = async (): Promise<boolean> => {
    const startMs = clock.monotonicMs();
    if (startMs < askAtMs) return false;
    const live = await liveRuns(context, timerId, true);
    await printLines();
    const endMs = clock.monotonicMs();
    askAtMs = endMs + Math.max(quietMs, (endMs - startMs) * pauseShare);
    return !live.includes(runId);
  };
  const zone = displayZone(context);
  const renderer = logRenderer(output, { timerId, runId }, (ms) => localTime(ms, zone));
  const splitter = new RunLogSplitter();
  let shown = 0;
  let lineCount = 0;
  let attempt = 0;
  const printLines = async (): Promise<void> => {
    const [found] = await findRuns(context, { id: timerId, runId });
    const { log = [], droppedLineCount = 0 } = found?.entry ?? found?.run ?? {};
    for (const [at, line] of log.entries()) {
      const number = at < firstLinesKept ? at : at + droppedLineCount;
      if (number < lineCount) continue;
      if (number > lineCount && !output.options.isJson)
        output.message(`--- ${counted(number - lineCount, "line")} dropped`);
      if (line.attempt !== attempt)
        renderer.show({ kind: "mark", mark: { kind: "attempt", attempt: line.attempt, atMs: line.atMs } });
      renderer.show({ kind: "output", bytes: Buffer.from(`${logLineText(line, (ms) => localTime(ms, zone))}\n`) });
      [lineCount, attempt] = [number + 1, line.attempt];
    }
    output.flush();
  };
  for await (const bytes of readOutput(context, { timerId, runId }, isFollowing ? isOver : undefined)) {
    for (const piece of splitter.push(bytes)) renderer.show(piece);
    output.flush();
    shown += bytes.length;
    askAtMs = Math.max(askAtMs, clock.monotonicMs() + quietMs);
  }
  for (const piece of splitter.end()) renderer.show(piece);
  await printLines();
  renderer.end();
  return shown + lineCount;
}

/** Returns the latest run with output. With `-f`, it also considers unfinished runs, and waits for a run if there is none. */
async function newestRun(context: CommandContext, id: string, isFollowing: boolean): Promise<string | undefined> {
  const logged = (await findRuns(context, { id })).flatMap(({ runId = [], entry, run }) =>
    (entry ?? run)?.log ? runId : [],
  );
  const printed = [...(await runsWithOutput(context, id)), ...logged].sort().at(-1);
  if (!isFollowing) return printed;
  for (let isTold = false; ; isTold = true) {
    const live = await liveRuns(context, id, printed !== undefined);
    const newest = [...(await runsWithOutput(context, id)), ...logged, ...live].sort().at(-1);
    if (newest !== undefined) return newest;
    if (!isTold) context.output.message("kron: waiting for a run");
    await pause(systemClock(), waitMs);
  }
}

/**
 * Returns the IDs of a timer's unfinished runs, or none if no runtime is running. Rejects if the timer doesn't exist, unless `mayBeGone`.
 */
async function liveRuns(context: CommandContext, id: string, mayBeGone: boolean): Promise<string[]> {
  try {
    const { seen, runs } = await query(context, async (asked) => ({
      runs: await ask(asked, "run.list", { timerId: id }),
    }));
    const isAtWork = seen.runtime.state === "running" || seen.runtime.state === "draining";
    return isAtWork ? runs.map(({ runId }) => runId) : [];
  } catch (error) {
    if (mayBeGone && isKronError(error, "KRON_TIMER_NOT_FOUND")) return [];
    throw error;
  }
}

/** Yields what a run has printed. With `isOver`, it keeps following until that resolves with true. */
async function* readOutput(
  context: CommandContext,
  run: { readonly timerId: string; readonly runId: string },
  isOver: (() => Promise<boolean>) | undefined,
): AsyncGenerator<Uint8Array> {
  const clock = systemClock();
  if (context.store === undefined) {
    const path = runLogPath(context.dataDir, run.timerId, run.runId);
    return yield* isOver === undefined ? readRunLog(path) : followLog(path, { clock, isOver });
  }
  const leader = await findRuntime(context);
  if (leader === undefined) return;
  try {
    const chunks = leader.client.stream("run.output", { ...run, follow: isOver !== undefined })[Symbol.asyncIterator]();
    for (;;) {
      const next = chunks.next();
      const settled = Promise.allSettled([next]);
      // The leader ends the stream with the run. `isOver` is still polled, because it also prints new `context.log` lines.
      while (isOver !== undefined && !(await within(clock, settled, waitMs))) await isOver();
      const { done, value } = await next;
      if (done === true) return;
      yield value;
    }
  } finally {
    await leader.client.close();
  }
}

async function runsWithOutput(context: CommandContext, timerId: string): Promise<readonly string[]> {
  if (context.store === undefined) return listRunLogs(context.dataDir, timerId).map(({ runId }) => runId);
  return (await tryRuntime(context, ({ client }) => client.call("output.list", { timerId }))) ?? [];
}

async function parseRunOption(context: CommandContext, id: string, text: string): Promise<string> {
  if (runPattern.test(text)) return text;
  const message = `Expected --run to be a run ID such as run_00000000a1, got ${printable(text)}`;
  throw new CommandError(ExitCode.USAGE, message, didYouMeanRun(text, await runsWithOutput(context, id)));
}

/** Rejects if the timer doesn't exist. Output can outlive its timer, so only call this when no output was found. */
async function targetOf(context: CommandContext, id: string): Promise<TargetSpec> {
  return (await query(context, (asked) => askTimer(asked, id))).definition.target;
}
