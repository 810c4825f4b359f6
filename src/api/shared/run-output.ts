/**
 * Reads the output of commands and modules. It's stored in files on the machine that executed the attempt, so in a
 * cluster, we ask every node: any of them may have been the leader at the time.
 */

import type { InputOf } from "../../contract/operations.ts";
import { newestRun } from "../../core/model/runs/history.ts";
import { formatRunId, parseRunId } from "../../core/model/runs/run.ts";
import type { ClusterControl } from "../../engine/cluster-control.ts";
import { runLogPath } from "../../output/run-log-paths.ts";
import { followLog, listRunLogs, readLastLines, readLogAt, readRunLog } from "../../output/run-log-reader.ts";
import { describe } from "../../primitives/describe.ts";
import { KronError } from "../../primitives/errors.ts";
import { sleep } from "../../system/waiting.ts";
import { RemovedJobs } from "./removed-jobs.ts";
import type { ServedRuntime } from "./served-runtime.ts";

type OutputContext = Pick<ServedRuntime, "dataDir" | "cluster">;

/**
 * A query on one node's output files. `positions` maps each node ID to how many bytes of the run's output it has
 * already sent.
 */
export type OutputQuery =
  | { readonly kind: "list"; readonly timerId: string }
  | { readonly kind: "tail"; readonly timerId: string; readonly runId: string; readonly lines: number }
  | {
      readonly kind: "read";
      readonly timerId: string;
      readonly runId: string;
      readonly positions: Readonly<Record<number, number>>;
    };

type LogPart = ReturnType<typeof readLogAt>;

const chunkBytes = 64 * 1024;
const maxBytesPerQuery = 8 * chunkBytes;
const pollIntervalMs = 500;

/** Serves a query from this node's own files. */
export function queryOwnOutput({ dataDir, cluster }: OutputContext, query: OutputQuery): unknown {
  if (query.kind === "list") return listRunLogs(dataDir, query.timerId).map(({ runId }) => runId);
  const path = runLogPath(dataDir, query.timerId, query.runId);
  if (query.kind === "tail") return [readLogAt(path, 0, 0)?.modifiedMs ?? 0, readLastLines(path, query.lines)];
  return readLogAt(path, query.positions[cluster?.()?.view().nodeId ?? 0] ?? 0, maxBytesPerQuery);
}

async function queryAllNodes<Response>(context: OutputContext, query: OutputQuery): Promise<Response[]> {
  const responses = await context.cluster?.()?.broadcast("output", query);
  return [...(responses?.values() ?? [queryOwnOutput(context, query)])] as Response[];
}

/** Returns the IDs of an item's runs that have output, newest first. */
export async function listOutput(runtime: ServedRuntime, { timerId }: InputOf<"output.list">): Promise<string[]> {
  const stored = await queryAllNodes<string[]>(runtime, { kind: "list", timerId });
  const runIds: string[] = [];
  for (const runId of [...new Set(stored.flat())].sort().reverse()) {
    if (await hasRun(runtime, timerId, parseRunId(runId) ?? 0)) runIds.push(runId);
  }
  return runIds;
}

/** The files outlive a job that has been removed or has expired, but nothing may show them. */
async function hasRun(runtime: ServedRuntime, timerId: string, run: number): Promise<boolean> {
  if (runtime.engine.state.runs.has(run)) return true;

  const row = await newestRun(runtime.history, { timerId, run });
  return row !== undefined && !(await new RemovedJobs(runtime).hasRow(row));
}

/** Returns the last `lines` lines of a run's output. */
export async function tailOutput(
  context: OutputContext,
  timerId: string,
  runId: string,
  lines: number,
): Promise<string[]> {
  const tails = await queryAllNodes<[number, string[]]>(context, { kind: "tail", timerId, runId, lines });
  return tails
    .sort(([a], [b]) => a - b)
    .flatMap(([, tail]) => tail)
    .slice(-lines);
}

/**
 * Yields a run's output. With `follow`, keeps going until the run finishes or `signal` is aborted. Throws
 * `KRON_RUN_NOT_FOUND`.
 */
export async function readOutput(
  runtime: ServedRuntime,
  { timerId, runId, follow = false }: InputOf<"run.output">,
  signal: AbortSignal,
): Promise<Iterable<Uint8Array> | AsyncIterable<Uint8Array>> {
  const run = parseRunId(runId);
  if (run === undefined)
    throw new KronError("KRON_RUN_NOT_FOUND", `Expected a run ID such as ${formatRunId(1)}, got ${describe(runId)}`);
  if (!(await hasRun(runtime, timerId, run))) return [];

  // An attempt's output reaches the file before its result is recorded.
  const isComplete = (): boolean => !follow || signal.aborted || runtime.engine.state.runs.get(run) === undefined;
  const cluster = runtime.cluster?.();
  const wait = () => sleep(runtime.realClock, pollIntervalMs, signal);
  if (cluster !== undefined) return readFromNodes(cluster, timerId, formatRunId(run), isComplete, wait);

  const path = runLogPath(runtime.dataDir, timerId, formatRunId(run));
  return follow ? followLog(path, { clock: runtime.realClock, isComplete }) : readRunLog(path);
}

/** A run that was retried after a failover has a file on each node that executed it. The older file comes first. */
async function* readFromNodes(
  cluster: ClusterControl,
  timerId: string,
  runId: string,
  isComplete: () => boolean,
  wait: () => Promise<void>,
): AsyncGenerator<Uint8Array> {
  const positions: Record<number, number> = {};
  for (;;) {
    const wasComplete = isComplete();
    const query: OutputQuery = { kind: "read", timerId, runId, positions };
    const responses = (await cluster.broadcast("output", query)) as ReadonlyMap<number, LogPart>;
    const [oldest] = [...responses]
      .flatMap(([nodeId, part]) => (part !== undefined && part.bytes.length > 0 ? [{ nodeId, ...part }] : []))
      .sort((a, b) => a.modifiedMs - b.modifiedMs);

    if (oldest === undefined && wasComplete) return;
    if (oldest === undefined) await wait();
    else {
      const { nodeId, bytes, nextPosition } = oldest;
      positions[nodeId] = nextPosition;
      for (let at = 0; at < bytes.length; at += chunkBytes) yield bytes.subarray(at, at + chunkBytes);
    }
  }
}
