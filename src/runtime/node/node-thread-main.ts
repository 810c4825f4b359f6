/** The entry point of the thread that `node-thread.ts` starts. It runs the node until it fails or receives a `stop` message. */

import { once } from "node:events";
import { parentPort, workerData } from "node:worker_threads";
import type { InputOf } from "../../api/contract/operations.ts";
import type { Metric } from "../../api/contract/results.ts";
import type { RuntimePhase } from "../../api/handlers/served-runtime.ts";
import { EventHub } from "../../engine/events/event-hub.ts";
import type { RunEvent } from "../../engine/events/events.ts";
import { errorBody, toKronError } from "../../ipc/protocol.ts";
import { toDirectoryError } from "../../journal/opening.ts";
import { isKronError, type KronError } from "../../primitives/errors.ts";
import { timings } from "../../raft/log/node.ts";
import { type LogLine, neverThrowing } from "../../system/logger.ts";
import { systemClock, systemRandom } from "../../system/system.ts";
import { watchTicks } from "../event-loop-ticks.ts";
import { FailureLog } from "../warnings.ts";
import { deriveClusterKey } from "./cluster-key.ts";
import { EngineNode } from "./engine-node.ts";
import type { FromNode, NodeThreadData, ToNode } from "./node-messages.ts";

const catchUpTimeoutMs = 5_000;

const data = workerData as NodeThreadData;
const post = (message: FromNode): void => parentPort?.postMessage(message);
const ignore = (): undefined => undefined;
const isLevelEnabled = (level: LogLine["level"]): boolean => data.logLevels.includes(level);
const logAt = (level: LogLine["level"]) => (allFields: object, message: string) => {
  if (!isLevelEnabled(level)) return;
  const { err, ...fields } = allFields as { readonly err?: unknown };
  post({
    kind: "log",
    level,
    message,
    ...(isKronError(err) ? { fields, error: errorBody(err) } : { fields: allFields }),
  });
};
const logger = neverThrowing({
  debug: logAt("debug"),
  info: logAt("info"),
  warn: logAt("warn"),
  error: logAt("error"),
  isLevelEnabled,
});
const settings = {
  ...data.settings,
  logger,
  clock: systemClock(),
  random: systemRandom(),
  middleware: [],
  outbox: undefined,
};
const { secret, ...addresses } = data.cluster;
const cluster = {
  ...addresses,
  http: "",
  join: [],
  key: deriveClusterKey(secret),
  tls: undefined,
  timing: timings[settings.profile],
  logger,
};

const stopping = new AbortController();
const stopped = once(stopping.signal, "abort").then(ignore);
let drainMs = 0;
let hasMetrics = settings.metrics !== undefined;
let node: EngineNode | undefined;
let heartbeat: AbortController | undefined;

process.execArgv = [...data.execArgv];
parentPort?.on("message", onMessage);
void run();

async function run(): Promise<void> {
  try {
    // A node that has fetched a snapshot closes and reopens to load it.
    while (!stopping.signal.aborted) await openUntilClosed();
  } catch (error) {
    // Stopping a node that's still opening causes errors of its own.
    if (!stopping.signal.aborted || node !== undefined)
      post({ kind: "failed", error: errorBody(toKronError(toDirectoryError(error, data.dataDir))) });
  }
  // This only ends the thread.
  process.exit();
}

async function openUntilClosed(): Promise<void> {
  let onError: (error: KronError) => void = ignore;
  const failed = new Promise<KronError>((resolve) => {
    onError = resolve;
  });
  const failures = new FailureLog(settings.logger);
  const events = new EventHub({
    has: (name, isRoutine) => name === "error" || name === "warning" || (name === "run" && isRoutine === false),
    emit: (name, event) => {
      // Every node applies a failure, but one line is enough.
      if (name === "run" && node?.log?.isLeading === true) failures.onRunEvent(event as RunEvent);
      else if (name === "error") onError(event as KronError);
      // The app already gets the leader's warnings, along with its other events.
      else if (name === "warning" && node?.log?.isLeading !== true)
        post({ kind: "warning", error: errorBody(event as KronError) });
    },
  });
  let phase: RuntimePhase = "running";
  node = undefined;
  node = await EngineNode.open({
    dataDir: data.dataDir,
    settings,
    cluster,
    mode: "embedded",
    events,
    signal: stopping.signal,
    phase: () => phase,
    drainMs: () => data.drainMs,
    shutdown: (drainMs) => post({ kind: "shutdownRequested", drainMs }),
  });
  const { host, log } = node;
  // Counters start with the first query, and must not miss what this node applies before the next scrape.
  if (hasMetrics) (await import("../../api/telemetry/server-stats.ts")).statsOf(node.service);
  const reportLeader = (): void => {
    const address = log?.leaderAddress;
    const isLocal = log?.isLeading === true;
    post({
      kind: "leader",
      leader: address === undefined ? undefined : { address, cluster: host.uuid, key: cluster.key, isLocal },
    });
  };
  await node.serve().catch(onError);
  log?.onLeaderChange(reportLeader);
  // After reopening, the app keeps its connection until this node knows who the leader is.
  if (log?.leaderAddress !== undefined) reportLeader();
  const error = await Promise.race([failed, stopped]);
  phase = "draining";
  if (error === undefined) return await host.close(drainMs);
  await host.close(0).catch(ignore);
  if (error.code !== "KRON_NODE_BEHIND") throw error;
}

function onMessage(message: ToNode): void {
  if (message.kind === "stop") {
    drainMs = message.drainMs;
    stopping.abort();
  } else if (message.kind === "catchUp") {
    const caughtUp = node?.log?.catchUp(catchUpTimeoutMs) ?? Promise.resolve();
    void caughtUp.catch(ignore).then(() => post({ kind: "caughtUp" }));
  } else if (message.kind === "metrics") {
    const { id, input } = message;
    hasMetrics = true;
    void readMetrics(input)
      .catch((err: unknown) => logger.warn({ err }, "Cannot collect the node's metrics"))
      .then((metrics) => post({ kind: "metrics", id, metrics: metrics ?? [] }));
  } else {
    const { app } = message;
    heartbeat?.abort();
    if (app === undefined) return;
    heartbeat = new AbortController();
    void watchTicks(app.ticks, heartbeat.signal, (isBlocked) => {
      // Don't wait for a response, because an unresponsive leader would hold up the heartbeats to its successor.
      if (isBlocked) node?.log?.request("app.alive", app.id).catch(ignore);
    });
  }
}

async function readMetrics(input: InputOf<"runtime.metrics">): Promise<readonly Metric[]> {
  const { collectMetrics, quorumMetric } = await import("../../api/telemetry/metrics.ts");
  return node === undefined ? [quorumMetric(false)] : collectMetrics(node.service, input);
}
