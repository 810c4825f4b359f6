/** The entry point of the thread that `node-thread.ts` starts. It runs the node until it fails or is closed. */

import { parentPort, workerData } from "node:worker_threads";
import { errorBody, toKronError } from "../../ipc/protocol.ts";
import { isKronError } from "../../primitives/errors.ts";
import { type LogLine, neverThrowing } from "../../system/logger.ts";
import { systemClock, systemRandom } from "../../system/system.ts";
import type { FromNode, NodeContext, NodeThreadData, ToNode } from "./node-messages.ts";

const data = workerData as NodeThreadData;
const post = (message: FromNode): void => parentPort?.postMessage(message);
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
const context: NodeContext = {
  settings,
  drainMs: data.drainMs,
  isService: data.isService,
  shutdown: (drainMs) => post({ kind: "shutdownRequested", drainMs }),
  warn: (warning) => post({ kind: "warning", error: errorBody(warning) }),
};

process.execArgv = [...data.execArgv];
process.argv = [...data.argv];
// The port buffers calls until it has a listener.
openNode(data).then((node) => parentPort?.on("message", (call: ToNode) => void respond(node, call)), fail);

async function openNode({ spec }: NodeThreadData): Promise<object> {
  if (spec.kind === "store") return (await import("./store-engine.ts")).StoreEngine.connect(spec, context);

  const { ClusterNode } = await import("./cluster-node.ts");
  return new ClusterNode(spec, context, { onLeader: (leader) => post({ kind: "leader", leader }), onFailed: fail });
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

function fail(error: unknown): void {
  post({ kind: "failed", error: errorBody(toKronError(error)) });
  process.exit();
}
