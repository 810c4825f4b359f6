/**
 * `kron timer logs <timer>`, which also accepts a run ID: prints a run's output file and its stored `context.log`
 * lines. With `--store` or in a cluster, the file may be on another machine, so the runtime streams it.
 *
 * With `-f`, it follows the output until the run finishes. If no runtime is reachable, that means polling the journal,
 * so we poll less often the longer it takes to read.
 */

import { existsSync } from "node:fs";
import { join } from "node:path";
import { fillPage } from "../../../src/contract/search-query.ts";
import type { TargetSpec } from "../../../src/core/model/items/definition.ts";
import { parseRunId } from "../../../src/core/model/runs/run.ts";
import { retainedFirstLines } from "../../../src/core/model/runs/run-details.ts";
import { clusterHealthOf } from "../../../src/core/views/cluster-view.ts";
import type { SearchItem } from "../../../src/core/views/views.ts";
import { voteName } from "../../../src/disk/files.ts";
import { callOperation, fetchTimer, fetchTimerOrJob } from "../../../src/ipc/call-operation.ts";
import { RunLogSplitter } from "../../../src/output/run-log-format.ts";
import { runLogPath } from "../../../src/output/run-log-paths.ts";
import { followLog, listRunLogs, readRunLog } from "../../../src/output/run-log-reader.ts";
import { isKronError } from "../../../src/primitives/errors.ts";
import { didYouMeanRun } from "../../../src/primitives/suggest.ts";
import { systemClock } from "../../../src/system/system.ts";
import { resolvesWithin, sleep } from "../../../src/system/waiting.ts";
import { pluralize } from "../../../src/text/format.ts";
import { findRuntime, query, requireStorage, tryRuntime } from "../../connect/connect.ts";
import type { CommandContext, Options } from "../../context.ts";
import { CommandError, ExitCode } from "../../exit-codes.ts";
import { printable } from "../../format/printable.ts";
import { formatLogLine, scopedIdOf } from "../../format/timer-text.ts";
import { displayZone, formatLocalTime } from "../../format/times.ts";
import { createLogRenderer } from "../process/app-logs.ts";

const runPattern = /^run_[0-9a-z]{1,20}$/;
const minPollIntervalMs = 1_000;
/** After each poll, wait this multiple of its duration. */
const pollBackoffFactor = 20;
const waitMs = 300;
const maxUnfinishedRuns = 1_000;
/** How many of a timer's most recent runs to search for log lines. */
const maxRunsSearched = 100;

/** Prints the output of the requested run, or of the latest run that has any. */
export async function runLogs(
  context: CommandContext,
  timerOrRunId: string,
  { follow = false, ...options }: Options<"run", "follow">,
): Promise<void> {
  const { output } = context;
  await requireStorage(context);

  const runTimerId =
    options.run === undefined && runPattern.test(timerOrRunId)
      ? await findTimerForRun(context, timerOrRunId)
      : undefined;
  const id = runTimerId ?? timerOrRunId;
  if (nounOf(context) === "timer" && (runTimerId ?? options.run) === undefined) await rejectEnqueuedJob(context, id);

  const run = runTimerId === undefined ? options.run : timerOrRunId;
  const runId = run === undefined ? await findLatestRun(context, id, follow) : await parseRunOption(context, id, run);

  if (runId === undefined) {
    const { kind } = await getTarget(context, id);
    const noLogLinesMessage =
      "(no runs have written to context.log; for console.log output, check your app's logs or `kron logs`)";
    if (!output.options.isJson)
      output.line(kind === "callback" || kind === "task" ? noLogLinesMessage : await noOutputMessage(context));
    return;
  }

  const printedCount = await printRunLog(context, id, runId, follow);
  if (printedCount > 0 || run === undefined) return;

  await getTarget(context, id);
  const hint = didYouMeanRun(runId, await runsWithOutput(context, id));
  throw new CommandError(
    ExitCode.NOT_FOUND,
    `No output found for ${runId} of ${nounOf(context)} "${printable(id)}"`,
    hint,
  );
}

function nounOf({ name }: CommandContext): string {
  return name === "job logs" ? "job" : "timer";
}

async function noOutputMessage(context: CommandContext): Promise<string> {
  if (context.store !== undefined)
    return "(no output: with --store, a run's output stays on the leader that ran it, and only until that process exits)";
  if (!isShared(context)) return "(no runs have produced output)";

  const cluster = await tryRuntime(context, async ({ client }) => client.call("cluster.status"));
  if (cluster === undefined) return "(no output on this node: start it to search the other nodes too)";
  const { unreachable } = clusterHealthOf(cluster);
  if (unreachable.length === 0) return "(no runs have produced output)";
  return `(no output on the nodes that are up: it may be on ${printable(unreachable.join(" or "))})`;
}

/** Whether runs may have executed on other machines. */
function isShared({ store, dataDir }: CommandContext): boolean {
  return store !== undefined || existsSync(join(dataDir, voteName));
}

/** Returns the most recent runs that match `filter`. */
async function findRuns(
  context: CommandContext,
  filter: { readonly id?: string; readonly runId?: string },
): Promise<readonly SearchItem[]> {
  if (filter.runId !== undefined && parseRunId(filter.runId) === undefined) return [];
  const input = { ...filter, limit: filter.runId === undefined ? maxRunsSearched : 1 };
  return (await query(context, (client) => fillPage((part) => callOperation(client, "search", part), input))).items;
}

/** An unknown ID is fine, because a run's output outlives its timer. */
async function rejectEnqueuedJob(context: CommandContext, id: string): Promise<void> {
  await query(context, async (client) => {
    const row = await callOperation(client, "timer.get", { id, orNull: true, includeJobs: true });
    return { timer: row && (await fetchTimer(client, id)) };
  });
}

/** Returns the ID of the run's timer, or undefined if `runId` is itself a timer ID. */
async function findTimerForRun(context: CommandContext, runId: string): Promise<string | undefined> {
  const { timer } = await query(context, async (client) => ({
    timer: await callOperation(client, "timer.get", { id: runId, orNull: true, includeJobs: true }),
  }));
  if (timer !== null) return undefined;

  const [run] = await findRuns(context, { runId });
  if (run !== undefined) return scopedIdOf(run);

  const noun = nounOf(context);
  const hint = `Run \`kron ${noun} history <${noun}>\` to list a ${noun}'s runs`;
  throw new CommandError(ExitCode.NOT_FOUND, `No output found for ${runId}`, hint);
}

/** Prints a run's log. Returns 0 if it was empty. */
async function printRunLog(
  context: CommandContext,
  timerId: string,
  runId: string,
  isFollowing: boolean,
): Promise<number> {
  const { output } = context;
  const clock = systemClock();

  let nextPollAtMs = clock.monotonicMs();
  const isComplete = async (): Promise<boolean> => {
    const startMs = clock.monotonicMs();
    if (startMs < nextPollAtMs) return false;
    const unfinished = await unfinishedRunIds(context, timerId, { allowMissing: true });
    await printLines();
    const endMs = clock.monotonicMs();
    nextPollAtMs = endMs + Math.max(minPollIntervalMs, (endMs - startMs) * pollBackoffFactor);
    return !unfinished.includes(runId);
  };

  const zone = displayZone(context);
  const subject = nounOf(context) === "job" ? { runId } : { timerId, runId };
  const renderer = createLogRenderer(output, subject, (ms) => formatLocalTime(ms, zone));
  const splitter = new RunLogSplitter();
  let printedCount = 0;
  let lineCount = 0;
  let attempt = 0;

  const printLines = async (): Promise<void> => {
    const [item] = await findRuns(context, { id: timerId, runId });
    const { log = [], droppedLineCount = 0 } = item?.entry ?? item?.run ?? {};
    for (const [at, line] of log.entries()) {
      const number = at < retainedFirstLines ? at : at + droppedLineCount;
      if (number < lineCount) continue;

      if (number > lineCount && !output.options.isJson)
        output.message(`--- ${pluralize(number - lineCount, "line")} dropped`);
      if (line.attempt !== attempt)
        renderer.render({ kind: "mark", mark: { kind: "attempt", attempt: line.attempt, atMs: line.atMs } });
      renderer.render({
        kind: "output",
        bytes: Buffer.from(`${formatLogLine(line, (ms) => formatLocalTime(ms, zone))}\n`),
      });
      lineCount = number + 1;
      attempt = line.attempt;
    }
    output.flush();
  };

  for await (const bytes of readOutput(context, { timerId, runId }, isFollowing ? isComplete : undefined)) {
    for (const piece of splitter.push(bytes)) renderer.render(piece);
    output.flush();
    printedCount += bytes.length;
    nextPollAtMs = Math.max(nextPollAtMs, clock.monotonicMs() + minPollIntervalMs);
  }

  for (const piece of splitter.end()) renderer.render(piece);
  await printLines();
  renderer.end();
  return printedCount + lineCount;
}

/**
 * Returns the latest run with output. With `-f`, it also considers unfinished runs, and waits for a run if there is
 * none.
 */
async function findLatestRun(context: CommandContext, id: string, isFollowing: boolean): Promise<string | undefined> {
  for (let hasNotified = false; ; hasNotified = true) {
    const loggedRunIds = (await findRuns(context, { id })).flatMap(({ runId = [], entry, run }) =>
      (entry ?? run)?.log ? runId : [],
    );
    const runIds = [...(await runsWithOutput(context, id)), ...loggedRunIds];
    if (isFollowing) runIds.push(...(await unfinishedRunIds(context, id, { allowMissing: runIds.length > 0 })));

    const newest = runIds.sort().at(-1);
    if (newest !== undefined || !isFollowing) return newest;
    if (!hasNotified) context.output.message("kron: waiting for a run");
    await sleep(systemClock(), waitMs);
  }
}

/**
 * Returns the IDs of a timer's unfinished runs, or none if no runtime is running. Rejects if the timer doesn't exist,
 * unless `allowMissing`.
 */
async function unfinishedRunIds(
  context: CommandContext,
  id: string,
  { allowMissing }: { readonly allowMissing: boolean },
): Promise<string[]> {
  try {
    const { provenance, runs } = await query(context, async (client) => ({
      runs: await callOperation(client, "run.list", { timerId: id, limit: maxUnfinishedRuns }),
    }));
    const isRunning = provenance.runtime.state === "running" || provenance.runtime.state === "draining";
    return isRunning ? runs.map(({ runId }) => runId) : [];
  } catch (error) {
    if (allowMissing && isKronError(error, "KRON_TIMER_NOT_FOUND")) return [];
    throw error;
  }
}

/** Yields a run's output. With `isComplete`, it keeps following until that resolves to true. */
async function* readOutput(
  context: CommandContext,
  run: { readonly timerId: string; readonly runId: string },
  isComplete: (() => Promise<boolean>) | undefined,
): AsyncGenerator<Uint8Array> {
  const clock = systemClock();
  const runtime = isShared(context) ? await findRuntime(context) : undefined;
  if (runtime === undefined) {
    if (context.store !== undefined || !(await hasRun(context, run.timerId, run.runId))) return;
    const path = runLogPath(context.dataDir, run.timerId, run.runId);
    return yield* isComplete === undefined ? readRunLog(path) : followLog(path, { clock, isComplete });
  }

  try {
    const chunks = runtime.client
      .stream("run.output", { ...run, follow: isComplete !== undefined })
      [Symbol.asyncIterator]();
    for (;;) {
      const next = chunks.next();
      const settled = Promise.allSettled([next]);
      // The runtime ends the stream when the run finishes. `isComplete` is still polled, because it also prints new
      // `context.log` lines.
      while (isComplete !== undefined && !(await resolvesWithin(clock, settled, waitMs))) await isComplete();
      const { done, value } = await next;
      if (done === true) return;
      yield value;
    }
  } finally {
    await runtime.client.close();
  }
}

async function runsWithOutput(context: CommandContext, timerId: string): Promise<readonly string[]> {
  const listed = isShared(context)
    ? await tryRuntime(context, ({ client }) => client.call("output.list", { timerId }))
    : undefined;
  if (listed !== undefined || context.store !== undefined) return listed ?? [];

  const stored = listRunLogs(context.dataDir, timerId).map(({ runId }) => runId);
  const recent = new Set((await findRuns(context, { id: timerId })).map(({ runId }) => runId));
  const runIds: string[] = [];
  for (const runId of stored) if (recent.has(runId) || (await hasRun(context, timerId, runId))) runIds.push(runId);
  return runIds;
}

/** The files outlive a job that has been removed or has expired, but nothing may show them. */
async function hasRun(context: CommandContext, id: string, runId: string): Promise<boolean> {
  return (await findRuns(context, { id, runId })).length > 0;
}

async function parseRunOption(context: CommandContext, id: string, text: string): Promise<string> {
  if (runPattern.test(text)) return text;
  const message = `Expected --run to be a run ID such as run_00000000a1, got ${printable(text)}`;
  throw new CommandError(ExitCode.USAGE, message, didYouMeanRun(text, await runsWithOutput(context, id)));
}

/** Rejects if the timer doesn't exist. Output can outlive its timer, so only call this when no output was found. */
async function getTarget(context: CommandContext, id: string): Promise<TargetSpec> {
  return (await query(context, (client) => fetchTimerOrJob(client, id))).definition.target;
}
