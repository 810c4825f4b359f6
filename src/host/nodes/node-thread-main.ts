/** The entry point of the thread that `node-thread.ts` starts. It runs the node until it fails or is closed. */

import { parentPort, workerData } from "node:worker_threads";
import { errorBody, toKronError } from "../../ipc/protocol.ts";
import { isKronError } from "../../primitives/errors.ts";
import { type LogLine, neverThrowing } from "../../system/logger.ts";
import { systemClock, systemRandom } from "../../system/system.ts";
import { deferred } from "../../system/waiting.ts";
import type {
  ClusterNodeSpec,
  FromNode,
  NodeContext,
  NodeThreadData,
  NodeThreadListener,
  NodeWorkerData,
  StoreEngineSpec,
  ToNode,
} from "./node-messages.ts";

const { kind, execArgv, argv } = workerData as NodeWorkerData;
const post = (message: FromNode): void => parentPort?.postMessage(message);

process.execArgv = [...execArgv];
process.argv = [...argv];
const firstMessage = deferred<NodeThreadData>();
const opened = openNode().catch(fail);

parentPort?.on("message", (message: NodeThreadData | ToNode) => {
  if ("spec" in message) firstMessage.resolve(message);
  else void opened.then((node) => respond(node, message));
});

/** Loads the node's modules before it waits for the app's first message. */
async function openNode(): Promise<object> {
  if (kind === "store") {
    const { StoreEngine } = await import("./store-engine.ts");
    const data = await firstMessage.promise;
    return StoreEngine.connect(data.spec as StoreEngineSpec, createContext(data));
  }

  const { ClusterNode } = await import("./cluster-node.ts");
  const data = await firstMessage.promise;
  const listener: Required<NodeThreadListener> = {
    onLeader: (leader) => post({ kind: "leader", leader }),
    onFailed: fail,
  };
  return new ClusterNode(data.spec as ClusterNodeSpec, createContext(data), listener);
}

function createContext(data: NodeThreadData): NodeContext {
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
    store: undefined,
  };
  return {
    settings,
    drainMs: data.drainMs,
    isService: data.isService,
    shutdown: (drainMs) => post({ kind: "shutdownRequested", drainMs }),
    warn: (warning) => post({ kind: "warning", error: errorBody(warning) }),
  };
}

async function respond(node: object, { id, method, args }: ToNode): Promise<void> {
  try {
    post({ kind: "resolved", id, result: await Reflect.apply(Reflect.get(node, method), node, args) });
  } catch (thrown) {
    const error = toKronError(thrown);
    // These fields tell a database outage from a misconfiguration.
    const { message, code, routine } = Object(error.cause);
    post({ kind: "rejected", id, error: errorBody(error), cause: message && { message, code, routine } });
  }

  // This only ends the thread.
  if (method === "close") process.exit();
}

function fail(error: unknown): never {
  post({ kind: "failed", error: errorBody(toKronError(error)) });
  process.exit();
}
