/**
 * `kron run logs <timer>`, or with the id of a run: prints the output of a run, from the files.
 *
 * With `-f` it continues until the run has ended. Without a runtime only the journal shows that. The longer it takes to read the journal,
 * the less often it is read.
 */

import { existsSync } from "node:fs";
import { join } from "node:path";
import { ask, askTimer } from "../../src/api/wire-views.ts";
import type { TargetSpec } from "../../src/core/definition.ts";
import { isKronError } from "../../src/core/errors.ts";
import { lookupId } from "../../src/core/ids.ts";
import { didYouMeanRun } from "../../src/core/suggest.ts";
import { voteName } from "../../src/journal/files.ts";
import { RunLogSplitter } from "../../src/logs/run-log-format.ts";
import { runLogPath } from "../../src/logs/run-log-paths.ts";
import { followLog, listRunLogs, readRunLog } from "../../src/logs/run-log-reader.ts";
import { systemClock } from "../../src/system/system.ts";
import { pause } from "../../src/system/waiting.ts";
import type { CommandContext, Options } from "../context.ts";
import { CommandError, ExitCode } from "../exit-codes.ts";
import { printable } from "../text/printable.ts";
import { look } from "./live.ts";
import { logRenderer } from "./log-renderers.ts";
import { checkDirectory } from "./offline/directory-checks.ts";
import { displayZone, localTime } from "./times.ts";

const runPattern = /^run_[0-9a-z]{1,20}$/;
const quietMs = 1_000;
/** After reading the journal, the pause is this many times as long as the reading. */
const pauseShare = 20;
const waitMs = 300;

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
      : kind === "callback" || kind === "task"
        ? "(Kron keeps no output of callbacks and tasks; look at the output of your application, or at `kron logs`)"
        : "(no run has printed anything)";
    if (!output.options.isJson) output.line(none);
    return;
  }
  const shown = await print(context, id, runId, follow);
  if (shown > 0 || run === undefined) return;
  await targetOf(context, id);
  const hint = didYouMeanRun(runId, runsWithOutput(dataDir, id));
  throw new CommandError(ExitCode.NOT_FOUND, `There is no output of ${runId} of timer "${printable(id)}"`, hint);
}

/** The timer of a run that has output or has not ended. Undefined if `runId` is the id of a timer. */
async function timerOfRun(context: CommandContext, runId: string): Promise<string | undefined> {
  const { ids, run } = await look(context, async (asked) => ({
    ids: (await ask(asked, "timer.list", {})).map(({ id }) => id),
    run: await ask(asked, "run.status", { runId }),
  }));
  if (ids.includes(runId)) return undefined;
  const id =
    (run && lookupId(run.tenant, run.timerId)) ??
    ids.find((one) => existsSync(runLogPath(context.dataDir, one, runId)));
  if (id !== undefined) return id;
  const hint = "`kron timer history <timer>` shows the runs of a timer";
  throw new CommandError(ExitCode.NOT_FOUND, `There is no output of ${runId}`, hint);
}

/** Prints the log of a run, and returns its size. */
async function print(context: CommandContext, timerId: string, runId: string, isFollowing: boolean): Promise<number> {
  const { dataDir, output } = context;
  const clock = systemClock();
  let askAtMs = clock.monotonicMs();
  const isOver = async (): Promise<boolean> => {
    const startMs = clock.monotonicMs();
    if (startMs < askAtMs) return false;
    const live = await liveRuns(context, timerId, true);
    const endMs = clock.monotonicMs();
    askAtMs = endMs + Math.max(quietMs, (endMs - startMs) * pauseShare);
    return !live.includes(runId);
  };
  const zone = displayZone(context);
  const renderer = logRenderer(output, { timerId, runId }, (ms) => localTime(ms, zone));
  const splitter = new RunLogSplitter();
  const path = runLogPath(dataDir, timerId, runId);
  let shown = 0;
  for await (const bytes of isFollowing ? followLog(path, { clock, isOver }) : readRunLog(path)) {
    for (const piece of splitter.push(bytes)) renderer.show(piece);
    output.flush();
    shown += bytes.length;
    askAtMs = Math.max(askAtMs, clock.monotonicMs() + quietMs);
  }
  for (const piece of splitter.end()) renderer.show(piece);
  renderer.end();
  return shown;
}

/** The newest run with output. With `-f` also one without, for whose output it waits. */
async function newestRun(context: CommandContext, id: string, isFollowing: boolean): Promise<string | undefined> {
  const printed = listRunLogs(context.dataDir, id)[0]?.runId;
  if (!isFollowing) return printed;
  for (let isTold = false; ; isTold = true) {
    const live = await liveRuns(context, id, printed !== undefined);
    const newest = [...runsWithOutput(context.dataDir, id), ...live].sort().at(-1);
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
