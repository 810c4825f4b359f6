/** `kron server start`: runs a server node in the foreground, handling its signals and exit code. */

import { EventEmitter } from "node:events";
import { checkKronOptions, ofConfiguration } from "../../../src/config/kron-options.ts";
import { logRanks } from "../../../src/core/model/run-details.ts";
import type { KronEvents } from "../../../src/engine/events/events.ts";
import type { Logger } from "../../../src/ports.ts";
import { KronError } from "../../../src/primitives/errors.ts";
import { type NodeFlags, readNodeFlags } from "../../../src/runtime/modes/node-options.ts";
import { ServerNode } from "../../../src/runtime/modes/server-node.ts";
import { replayInChildProcess } from "../../../src/runtime/storage/replay-events.ts";
import type { UnavailableServer } from "../../../src/server/http/node-server.ts";
import { linkedDirectory } from "../../../src/supervisor/linked-directory.ts";
import { ServiceNotifier } from "../../../src/supervisor/service-notifier.ts";
import { outliveOwnFiles } from "../../../src/system/process/package-files.ts";
import { exitSoon } from "../../../src/system/process/stop-signals.ts";
import { type ConfigOptions, commandConfig } from "../../connect/command-config.ts";
import type { CommandContext } from "../../context.ts";
import { ExitCode, type ExitCodeValue } from "../../exit-codes.ts";
import { printable } from "../../format/printable.ts";
import { listenToCommandSignals, logEvents, logShutdown, present, runtimeLogger } from "../../format/terminal.ts";
import { displayZone } from "../../format/times.ts";

/** Why a server is stopping: a request, which may override the drain timeout, or a failure. */
type Ending = { readonly by: string; readonly drainMs?: number } | "failed";

/** One incarnation of the server, from opening its data directory to closing it. */
interface Life {
  readonly server: ServerNode;
  /** Resolves to `behind` if the directory has to be reopened. */
  readonly ending: Promise<Ending | "behind">;
}

/** Runs the server until it's stopped. */
export async function serverStart(context: CommandContext, options: ConfigOptions & NodeFlags): Promise<ExitCodeValue> {
  const node = readNodeFlags(options, process.env);
  const { dataDir, baseDir, drainMs, logLevel = "info", ...config } = await commandConfig(context, options);
  const zone = displayZone(context);
  const logger = runtimeLogger(logLevel, zone);
  if (options.clusterToken !== undefined)
    logger.warn({}, "Other users on this machine can see --cluster-token; use --cluster-token-file instead");
  const runtime = ofConfiguration(checkKronOptions({ ...config.runtime, dataDir, baseDir, logger }));
  const notifier = new ServiceNotifier({ environment: process.env, pid: process.pid, clock: runtime.clock, logger });
  let end: (ending: Ending) => void = () => undefined;
  const ended = new Promise<Ending>((resolve) => {
    end = resolve;
  });
  const opening = new AbortController();
  let isOpen = false;
  let stay = (): void => undefined;
  const silence = listenToCommandSignals({
    stop: (by) => {
      if (!isOpen) stay = exitSoon();
      opening.abort(new KronError("KRON_STOPPED", "Stopped while opening the data directory"));
      end({ by });
    },
    reload: () => logger.info({}, "Ignoring SIGHUP: the server reloads tokens and certificates automatically"),
  });
  const events = new EventEmitter<KronEvents>();
  logEvents(events, logger);
  let onBehind: () => void = () => undefined;
  events.on("error", ({ code, message, hint }) => {
    if (code === "KRON_NODE_BEHIND") {
      onBehind();
      return;
    }
    logger.error(present({ code, hint }), message);
    end("failed");
  });
  const replay = replayInChildProcess({ dataDir });
  const onAskedToStop = (drainMs: number): void => end({ by: "a command", drainMs });
  const open = async (unavailable?: UnavailableServer): Promise<Life> => {
    isOpen = false;
    const behind = new Promise<"behind">((resolve) => {
      onBehind = () => resolve("behind");
    });
    // Routine run events are only logged at debug level, so don't emit them otherwise.
    const wantsUsualRuns = logRanks[logLevel] <= logRanks.debug;
    const server = await ServerNode.start({
      dataDir,
      runtime,
      node,
      replay,
      events,
      wantsUsualRuns,
      drainMs,
      onAskedToStop,
      unavailable,
      signal: opening.signal,
    }).catch((error: unknown) => {
      // After a stop, other errors (such as closed connections) are just side effects.
      opening.signal.throwIfAborted();
      throw error;
    });
    isOpen = true;
    return { server, ending: Promise.race([ended, behind]) };
  };
  try {
    const life = await open();
    announce(context, life.server);
    void outliveOwnFiles(linkedDirectory(""));
    if (config.timers.length > 0)
      logger.info(
        { file: config.file },
        "The server doesn't create the timers in its config file; run `kron sync` to apply them",
      );
    notifier.ready(`Serving ${life.server.url}`);
    const { server, ending } = await serve(life, open, notifier, logger);
    stay();
    notifier.stopping("Stopping: waiting for active runs");
    return await stop(server, ending, drainMs, logger);
  } catch (error) {
    if (error !== opening.signal.reason) throw error;
    logger.info({}, "Server stopped while waiting for other nodes");
    return ExitCode.OK;
  } finally {
    silence();
    notifier.close();
  }
}

/** Starts a server and joins the cluster through the nodes at `join`. */
export function serverJoin(
  context: CommandContext,
  join: readonly string[],
  options: ConfigOptions & NodeFlags,
): Promise<ExitCodeValue> {
  return serverStart(context, { ...options, join });
}

/** Runs the server until it stops permanently. A node that has fetched a snapshot from the cluster closes and reopens to load it. */
async function serve(
  first: Life,
  open: (unavailable?: UnavailableServer) => Promise<Life>,
  notifier: ServiceNotifier,
  logger: Logger,
): Promise<{ readonly server: ServerNode; readonly ending: Ending }> {
  let { server } = first;
  let isOpening = false;
  notifier.watch(() => isOpening || server.phase === "running" || server.phase === "draining");
  for (let life = first; ; ) {
    const ending = await life.ending;
    if (ending !== "behind") return { server, ending };
    logger.info({}, "Fetched a snapshot from the cluster; reopening the data directory");
    isOpening = true;
    life = await open(await server.stepAside());
    server = life.server;
    isOpening = false;
    logger.info({ url: server.url }, "Server is listening again");
  }
}

/** Prints the address and token path. Scripts parse these lines, so nothing else goes to standard output. */
function announce({ output }: CommandContext, { url, tokenPath }: ServerNode): void {
  output.line(`kron server listening on ${printable(url)}`);
  if (tokenPath !== undefined) output.line(`token: ${printable(tokenPath)}`);
  output.flush();
}

async function stop(server: ServerNode, ending: Ending, ownDrainMs: number, logger: Logger): Promise<ExitCodeValue> {
  if (ending === "failed") {
    await server.stop(0).catch(() => undefined);
    return ExitCode.FAILURE;
  }
  const { by, drainMs = ownDrainMs } = ending;
  logger.info({ by, ...server.figures, drainMs }, "Shutting down; waiting for active runs to finish");
  const stopped = server.stop(drainMs).then(() => server.cutRuns.length);
  return await logShutdown(logger, "Server", stopped);
}
