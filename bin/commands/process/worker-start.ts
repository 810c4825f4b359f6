/** `kron worker start`: runs a worker in the foreground, handling its signals and exit code. */

import { readFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { pathToFileURL } from "node:url";
import { type TaskModuleOptions, Worker } from "../../../src/client.ts";
import { snoozeMsOf } from "../../../src/core/model/items/retry.ts";
import { toLoggedError } from "../../../src/core/model/runs/logged-error.ts";
import { logLevels } from "../../../src/core/model/runs/run-details.ts";
import {
  parseChoice,
  parseDrain,
  parseInteger,
  parseWorkerLease,
  toNumberIfNumeric,
} from "../../../src/core/options/option-parser.ts";
import type { Middleware } from "../../../src/handler/middleware.ts";
import type { Callback } from "../../../src/handler/run-context.ts";
import { clusterTokenName, httpFileName } from "../../../src/host/storage/service-files.ts";
import type { Clock, Logger } from "../../../src/ports.ts";
import { describe } from "../../../src/primitives/describe.ts";
import { isKronError, KronError, messageOf } from "../../../src/primitives/errors.ts";
import { isPlainObject } from "../../../src/primitives/guards.ts";
import { ServiceNotifier } from "../../../src/supervisor/service-notifier.ts";
import { decodeText, undecodable } from "../../../src/system/decode-text.ts";
import { systemClock } from "../../../src/system/system.ts";
import { sleep } from "../../../src/system/waiting.ts";
import type { CommandContext, Options } from "../../context.ts";
import { CommandError, ExitCode, type ExitCodeValue } from "../../exit-codes.ts";
import { createServiceLogger, listenToCommandSignals } from "../../format/terminal.ts";
import { displayZone } from "../../format/times.ts";

type WorkerStartOptions = ServerOptions &
  Options<"concurrency" | "id" | "lease" | "drain" | "tlsCa" | "tlsCert" | "tlsKey" | "logLevel">;
type ServerOptions = Options<"tokenFile"> & { readonly server?: readonly string[] };

/** Runs the worker until it's stopped. */
export async function workerStart(
  context: CommandContext,
  path: string,
  options: WorkerStartOptions,
): Promise<ExitCodeValue> {
  const clock = systemClock();
  const level = parseChoice(...flagOrVariable(options.logLevel, "--log-level", "KRON_LOG_LEVEL", "info"), logLevels);
  const zone = displayZone(context);
  const logger = createServiceLogger(level, zone);
  const drainMs = parseDrain(...flagOrVariable(options.drain, "--drain", "KRON_DRAIN"));
  const lease = parseWorkerLease(options.lease, "--lease");
  const concurrency = parseInteger(toNumberIfNumeric(options.concurrency) ?? 16, "--concurrency", 1, 10_000);

  const tasks = await loadTasks(path);
  const { server, token } = await findServer(options, process.env, context.dataDir, { clock, logger });
  const worker = new Worker(server, {
    token,
    logger,
    id: options.id,
    lease,
    tls: readTlsFiles(options),
    concurrency,
    middleware: [logOutcomes(logger)],
  });

  for (const [name, task] of tasks) {
    // Each branch calls a different overload.
    if (typeof task === "function") worker.task(name, task);
    else worker.task(name, task);
  }

  const notifier = new ServiceNotifier({ environment: process.env, pid: process.pid, clock, logger });
  let stopped: Promise<void> = Promise.resolve();
  const removeSignalHandlers = listenToCommandSignals({
    stop: (signal) => {
      logger.info({ signal, drainMs }, "Shutting down; waiting for active runs to finish");
      notifier.stopping("Stopping: waiting for active runs");
      stopped = worker.shutdown({ drain: drainMs });
      // The `await` below handles the error.
      stopped.catch(() => undefined);
    },
  });

  try {
    logger.info({ id: worker.id, server, tasks: [...tasks.keys()] }, "Worker started");
    notifier.ready(`Processing jobs from ${server.join(", ")}`);
    notifier.watch(() => true);

    await worker.run();
    await stopped;
    logger.info({}, "Worker stopped");
    return ExitCode.OK;
  } catch (error) {
    if (!isKronError(error, "KRON_SHUTDOWN_TIMEOUT")) throw error;
    logger.warn({ ...error.details }, error.message);
    return ExitCode.INCOMPLETE;
  } finally {
    removeSignalHandlers();
    notifier.close();
  }
}

/** Logs each attempt's outcome locally. The run history itself is on the server. */
function logOutcomes(logger: Logger): Middleware {
  return async (context, next) => {
    const { jobId, task, queue, runId, attempt } = context;
    const fields = { jobId, task, queue, runId, attempt };
    try {
      const result = await next();
      logger.debug({ type: "RUN_SUCCEEDED", ...fields }, `${jobId}: attempt ${attempt} succeeded`);
      return result;
    } catch (error) {
      if (snoozeMsOf(toLoggedError(error)) !== undefined)
        logger.debug({ type: "RUN_SNOOZED", ...fields }, `${jobId}: snoozed`);
      else logger.warn({ type: "RUN_FAILED", ...fields, err: error }, `${jobId}: attempt ${attempt} failed`);
      throw error;
    }
  };
}

function readTlsFiles({ tlsCa, tlsCert, tlsKey }: WorkerStartOptions) {
  const read = (path: string | undefined): Buffer | undefined => (path === undefined ? undefined : readFileSync(path));
  return { ca: read(tlsCa), cert: read(tlsCert), key: read(tlsKey) };
}

/** How often the token file is reread, so that tokens can be rotated before they expire. */
const tokenCacheMs = 5_000;
/** Long enough for a server to load a large backlog. */
const serverWaitMs = 300_000;
const serverPollMs = 100;

interface WorkerServer {
  readonly server: readonly string[];
  readonly token: string | (() => string) | undefined;
}

/**
 * Resolves the server and token from the flags, the environment, or a server running in `dataDir`. Rejects like
 * `waitForLocalServer`.
 */
async function findServer(
  options: ServerOptions,
  environment: Readonly<Record<string, string | undefined>>,
  dataDir: string,
  { clock, logger }: { readonly clock: Clock; readonly logger: Logger },
): Promise<WorkerServer> {
  const { KRON_SERVER: servers = "", KRON_TOKEN: envToken = "" } = environment;
  const addresses = options.server ?? servers.split(/[\s,]+/).filter((address) => address !== "");
  const localUrl = addresses.length > 0 ? undefined : await waitForLocalServer(dataDir, clock, logger);

  const file = options.tokenFile;
  const clusterToken = localUrl === undefined ? undefined : readTrimmed(join(dataDir, clusterTokenName));
  return {
    server: localUrl === undefined ? addresses : [localUrl],
    token: file !== undefined ? createTokenReader(file, clock) : envToken || clusterToken,
  };
}

/**
 * Resolves to the URL of the server in `dataDir`. Rejects with a `CommandError` if none starts within `serverWaitMs`.
 */
async function waitForLocalServer(dataDir: string, clock: Clock, logger: Logger): Promise<string> {
  const hint = "Pass --server https://kron.example.org:7379, or start one here with `kron server start`";

  for (let waitedMs = 0; waitedMs < serverWaitMs; waitedMs += serverPollMs) {
    const url = readTrimmed(join(dataDir, httpFileName));
    if (url !== undefined) return url;

    if (waitedMs === 0) logger.warn({ hint }, `Waiting for a server to start in ${dataDir}`);
    await sleep(clock, serverPollMs);
  }
  throw new CommandError(ExitCode.UNREACHABLE, `No server is running in ${dataDir}`, hint);
}

/** Returns a function that reads the token from a file, caching it for `tokenCacheMs`. */
function createTokenReader(path: string, clock: Clock): () => string {
  let token = "";
  let readAtMs = Number.NEGATIVE_INFINITY;
  return () => {
    if (clock.monotonicMs() - readAtMs < tokenCacheMs) return token;

    const contents = readTrimmed(path);
    if (contents === undefined) throw new KronError("KRON_TOKEN_INVALID", `Token file ${path} is empty or missing`);
    token = contents;
    readAtMs = clock.monotonicMs();
    return token;
  };
}

function readTrimmed(path: string): string | undefined {
  try {
    const text = decodeText(readFileSync(path));
    if (text === undefined) throw new KronError("KRON_TOKEN_INVALID", `Token file ${path} ${undecodable}`);
    return text.trim() || undefined;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOENT") return undefined;
    throw error;
  }
}

/** Returns a flag's value or else its environment variable's, along with the name of the one that was used. */
function flagOrVariable(
  text: string | undefined,
  flag: string,
  variable: string,
  fallback?: string,
): [unknown, string] {
  return text === undefined ? [process.env[variable] || fallback, variable] : [text, flag];
}

/** A handler, or the options of a task that runs a module. */
type ExportedTask = Callback | TaskModuleOptions;

const hint = 'For example: export default { "send-mail": async ({ payload, signal }) => { … } }';

/** Loads the module at `path` and returns its tasks. Rejects with `KRON_MODULE_UNUSABLE`. */
export async function loadTasks(path: string): Promise<ReadonlyMap<string, ExportedTask>> {
  try {
    return collectTasks((await import(pathToFileURL(resolve(path)).href)) as object, path);
  } catch (cause) {
    if (cause instanceof KronError) throw cause;
    const reason = messageOf(cause);
    throw new KronError("KRON_MODULE_UNUSABLE", `Cannot load ${path}: ${reason}`, { cause, hint });
  }
}

/**
 * Collects a module's tasks: the properties of its default export, plus its named function exports. Throws
 * `KRON_MODULE_UNUSABLE` if there are none, or if the default export isn't an object of tasks.
 */
export function collectTasks(exports: object, path: string): ReadonlyMap<string, ExportedTask> {
  const { default: main, ...named } = exports as Readonly<Record<string, unknown>>;
  const tasks = new Map<string, ExportedTask>();
  // A CommonJS module's `module.exports` arrives as the default export.
  if (main !== undefined && !isPlainObject(main)) {
    throw unusableModuleError(path, `its default export is ${describe(main)}, not an object of functions`);
  }

  for (const [name, task] of Object.entries(main ?? {})) {
    if (typeof task !== "function" && !(isPlainObject(task) && task.module !== undefined))
      throw unusableModuleError(path, `its task "${name}" is ${describe(task)}, not a function`);
    tasks.set(name, task as ExportedTask);
  }
  for (const [name, task] of Object.entries(named)) {
    // Ignore named exports that aren't functions.
    if (typeof task === "function" && name !== "module.exports") tasks.set(name, task as Callback);
  }

  if (tasks.size === 0) throw unusableModuleError(path, "it exports no functions");
  return tasks;
}

function unusableModuleError(path: string, reason: string): KronError {
  return new KronError("KRON_MODULE_UNUSABLE", `Cannot load tasks from ${path}: ${reason}`, { hint });
}
