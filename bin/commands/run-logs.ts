/**
 * `kron run logs <timer>`, or with the id of a run: prints the output of a run from its file, and the lines of `context.log` that
 * the run has kept.
 *
 * With `-f` it continues until the run has ended. Without a runtime only the journal shows that. The longer it takes to read the journal,
 * the less often it is read.
 */

import { existsSync } from "node:fs";
import { join } from "node:path";
import { checkDirectory } from "../../src/admin/presence.ts";
import { ask, askTimer } from "../../src/api/call-operation.ts";
import { fillPage } from "../../src/api/search-query.ts";
import type { TargetSpec } from "../../src/core/definition.ts";
import { isKronError } from "../../src/core/errors.ts";
import { parseRunId } from "../../src/core/run.ts";
import { firstLinesKept } from "../../src/core/run-notes.ts";
import { didYouMeanRun } from "../../src/core/suggest.ts";
import type { SearchItem } from "../../src/core/views.ts";
import { voteName } from "../../src/journal/files.ts";
import { RunLogSplitter } from "../../src/logs/run-log-format.ts";
import { runLogPath } from "../../src/logs/run-log-paths.ts";
import { followLog, listRunLogs, readRunLog } from "../../src/logs/run-log-reader.ts";
import { systemClock } from "../../src/system/system.ts";
import { pause } from "../../src/system/waiting.ts";
import type { CommandContext, Options } from "../context.ts";
import { CommandError, ExitCode } from "../exit-codes.ts";
import { counted, printable } from "../text/printable.ts";
import { logRenderer } from "./app-logs.ts";
import { look } from "./live.ts";
import { logLineText, scopedIdOf } from "./timer-text.ts";
import { displayZone, localTime } from "./times.ts";

const runPattern = /^run_[0-9a-z]{1,20}$/;
const quietMs = 1_000;
/** After reading the journal, the pause is this many times as long as the reading. */
const pauseShare = 20;
const waitMs = 300;
/** The number of runs of a timer that are searched for log lines, newest first. */
const runsLookedAt = 100;

/** Prints the output of the requested run, otherwise of the newest one with output. */
export async function runLogs(
  context: CommandContext,
  given: string,
  { follow = false, ...options }: Options<"run", "follow">,
): Promise<void> {
  const { dataDir, output } = context;
  checkDirectory(dataDir);
  const ofRun = options.run === undefined && runPattern.test(given) ? await timerOfRun(context, given) : undefined;
  const [id, run] = ofRun === undefined ? [given, options.run] : [ofRun, given];
  const runId = run === undefined ? await newestRun(context, id, follow) : readRun(dataDir, id, run);
  if (runId === undefined) {
    const { kind } = await targetOf(context, id);
    const none = existsSync(join(dataDir, voteName))
      ? "(this node has no output of it: check the nodes that were leaders)"
      : "(no run has printed anything)";
    const unlogged =
      "(no run has written with context.log; for console.log, look at your application or at `kron logs`)";
    if (!output.options.isJson) output.line(kind === "callback" || kind === "task" ? unlogged : none);
    return;
  }
  const shown = await print(context, id, runId, follow);
  if (shown > 0 || run === undefined) return;
  await targetOf(context, id);
  const hint = didYouMeanRun(runId, runsWithOutput(dataDir, id));
  throw new CommandError(ExitCode.NOT_FOUND, `There is no output of ${runId} of timer "${printable(id)}"`, hint);
}

/** The newest runs that fit. */
async function findRuns(
  context: CommandContext,
  query: { readonly id?: string; readonly runId?: string },
): Promise<readonly SearchItem[]> {
  if (query.runId !== undefined && parseRunId(query.runId) === undefined) return [];
  const input = { ...query, limit: query.runId === undefined ? runsLookedAt : 1 };
  return (await look(context, (asked) => fillPage((part) => ask(asked, "search", part), input))).items;
}

/** The timer of a run. Undefined if `runId` is the id of a timer. */
async function timerOfRun(context: CommandContext, runId: string): Promise<string | undefined> {
  const { timer } = await look(context, async (asked) => ({
    timer: await ask(asked, "timer.get", { id: runId, orNull: true }),
  }));
  if (timer !== null) return undefined;
  const [run] = await findRuns(context, { runId });
  if (run !== undefined) return scopedIdOf(run);
  const hint = "`kron timer history <timer>` shows the runs of a timer";
  throw new CommandError(ExitCode.NOT_FOUND, `There is no output of ${runId}`, hint);
}

/** Prints the log of a run, and returns 0 if there was nothing. */
async function print(context: CommandContext, timerId: string, runId: string, isFollowing: boolean): Promise<number> {
  const { dataDir, output } = context;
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
  const path = runLogPath(dataDir, timerId, runId);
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
        output.message(`--- ${counted(number - lineCount, "line")} not kept`);
      if (line.attempt !== attempt)
        renderer.show({ kind: "mark", mark: { kind: "attempt", attempt: line.attempt, atMs: line.atMs } });
      renderer.show({ kind: "output", bytes: Buffer.from(`${logLineText(line, (ms) => localTime(ms, zone))}\n`) });
      [lineCount, attempt] = [number + 1, line.attempt];
    }
    output.flush();
  };
  for await (const bytes of isFollowing ? followLog(path, { clock, isOver }) : readRunLog(path)) {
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

/** The newest run with output. With `-f` also one without, for whose output it waits. */
async function newestRun(context: CommandContext, id: string, isFollowing: boolean): Promise<string | undefined> {
  const logged = (await findRuns(context, { id })).flatMap(({ runId = [], entry, run }) =>
    (entry ?? run)?.log ? runId : [],
  );
  const printed = [...runsWithOutput(context.dataDir, id), ...logged].sort().at(-1);
  if (!isFollowing) return printed;
  for (let isTold = false; ; isTold = true) {
    const live = await liveRuns(context, id, printed !== undefined);
    const newest = [...runsWithOutput(context.dataDir, id), ...logged, ...live].sort().at(-1);
    if (newest !== undefined) return newest;
    if (!isTold) context.output.message("kron: waiting for a run");
    await pause(systemClock(), waitMs);
  }
}

/** The unfinished runs of a timer; none without a runtime. Throws if the answer is needed and unknown. */
async function liveRuns(context: CommandContext, id: string, mayBeGone: boolean): Promise<string[]> {
  try {
    const { seen, runs } = await look(context, async (asked) => ({
      runs: await ask(asked, "run.list", { timerId: id }),
    }));
    const isAtWork = seen.runtime.state === "running" || seen.runtime.state === "draining";
    return isAtWork ? runs.map(({ runId }) => runId) : [];
  } catch (error) {
    if (mayBeGone && isKronError(error, "KRON_TIMER_NOT_FOUND")) return [];
    throw error;
  }
}

function runsWithOutput(dataDir: string, id: string): string[] {
  return listRunLogs(dataDir, id).map(({ runId }) => runId);
}

function readRun(dataDir: string, id: string, text: string): string {
  if (runPattern.test(text)) return text;
  const message = `Expected --run to be an id such as run_00000000a1, got ${printable(text)}`;
  throw new CommandError(ExitCode.USAGE, message, didYouMeanRun(text, runsWithOutput(dataDir, id)));
}

/** Rejects if there is no such timer. Its output may exist longer than the timer, so call it only without output. */
async function targetOf(context: CommandContext, id: string): Promise<TargetSpec> {
  return (await look(context, (asked) => askTimer(asked, id))).definition.target;
}
