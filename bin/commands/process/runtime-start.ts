/** `kron runtime start`: a standalone runtime, for timers that don't need an app. */

import { timerStore, toStoredTimer } from "../../../src/admin/timer-store.ts";
import { internalsOf } from "../../../src/app/kron-internals.ts";
import type { Runtime } from "../../../src/attach/runtime.ts";
import type { ConfigProblem } from "../../../src/config/config-timers.ts";
import type { KronOptions } from "../../../src/config/kron-options.ts";
import { type Config, readConfig } from "../../../src/config/read-config.ts";
import { type SyncResult, syncTimers, type TimerStore } from "../../../src/config/sync.ts";
import { encodePayload } from "../../../src/core/model/payload.ts";
import { reserveDirectory } from "../../../src/host/storage/service-files.ts";
import { Kron } from "../../../src/kron.ts";
import type { Clock, Logger } from "../../../src/ports.ts";
import { assert } from "../../../src/primitives/assert.ts";
import { isKronError, type KronError, messageOf } from "../../../src/primitives/errors.ts";
import { omitUndefined } from "../../../src/primitives/omit-undefined.ts";
import { linkedDirectory } from "../../../src/supervisor/linked-directory.ts";
import { ServiceNotifier } from "../../../src/supervisor/service-notifier.ts";
import { preloadPackageFiles } from "../../../src/system/process/package-files.ts";
import { exitSoon } from "../../../src/system/process/stop-signals.ts";
import { systemClock } from "../../../src/system/system.ts";
import { pluralize } from "../../../src/text/format.ts";
import { type ConfigOptions, configRequest, loadServiceConfig } from "../../connect/command-config.ts";
import type { CommandContext } from "../../context.ts";
import { CommandError, ExitCode, type ExitCodeValue } from "../../exit-codes.ts";
import { createServiceLogger, listenToCommandSignals, logEvents, logShutdown } from "../../format/terminal.ts";
import { displayZone } from "../../format/times.ts";

/** Runs the runtime in the foreground until it's stopped. */
export async function runtimeStart(
  context: CommandContext,
  options: ConfigOptions & Pick<KronOptions, "allow">,
): Promise<ExitCodeValue> {
  const { allow } = options;
  if (allow !== undefined && context.store === undefined)
    throw new CommandError(ExitCode.USAGE, "--allow requires --store");

  const clock = systemClock();
  const config = await loadServiceConfig(context, options);
  const zone = displayZone(context);
  const logger = createServiceLogger(config.logLevel ?? "info", zone);
  const notifier = new ServiceNotifier({ environment: process.env, pid: process.pid, clock, logger });
  const service = new RuntimeService(config, {
    clock,
    logger,
    notifier,
    context,
    allow,
    readConfig: () => readConfig(configRequest(options)),
  });

  const removeSignalHandlers = listenToCommandSignals({
    stop: (signal) => service.stop(signal),
    force: (signal) =>
      logger.error(
        { signal },
        "Received a second signal; exiting immediately. By default, interrupted runs are retried on the next start",
      ),
    reload: () => service.reload(),
  });

  try {
    return await service.run();
  } finally {
    removeSignalHandlers();
    notifier.close();
  }
}

interface ServiceDeps {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly notifier: ServiceNotifier;
  readonly context: CommandContext;
  readonly allow: KronOptions["allow"];
  /** Rereads the configuration. Rejects with `KRON_CONFIG_INVALID`. */
  readonly readConfig: () => Promise<Config>;
}

type StopReason =
  | { readonly kind: "requested"; readonly by: string; readonly drainMs?: number }
  | { readonly kind: "failed"; readonly error: KronError };

/** How often we send a status line to systemd. This timer also keeps the process alive. */
const statusIntervalMs = 30_000;

/**
 * Runs a runtime until it gets a signal or a shutdown request, or fails. Outside a terminal, SIGHUP reloads the
 * configuration.
 */
class RuntimeService {
  readonly #deps: ServiceDeps;
  readonly #kron: Kron;
  /** Undefined until the runtime has started. */
  #store: TimerStore | undefined;
  readonly #stopRequested: Promise<StopReason>;
  #config: Config;
  #requestStop: (reason: StopReason) => void = () => undefined;
  #allowReloads: () => void = () => undefined;
  /** Serializes reloads. Any that are requested during startup wait until Kron is ready. */
  #reloads = new Promise<void>((resolve) => {
    this.#allowReloads = resolve;
  });
  #isStarted = false;
  #isStopping = false;
  /** The number of attempts that the shutdown has interrupted. */
  #interruptedCount = 0;

  constructor(config: Config, deps: ServiceDeps) {
    const { runtime, dataDir, baseDir } = config;
    this.#config = config;
    this.#deps = deps;

    // As for every other command, --store overrides KRON_HOME and the configuration.
    const { dataDir: _, ...options } = runtime;
    const { store } = deps.context;
    const location = store === undefined ? { dataDir } : { store, allow: deps.allow };
    // Run modules in a separate process, so that they can't crash the runtime.
    this.#kron = new Kron({
      ...options,
      ...location,
      role: "worker",
      isolate: "process",
      baseDir,
      logger: deps.logger,
    });

    this.#stopRequested = new Promise((resolve) => {
      this.#requestStop = (reason) => {
        this.#isStopping = true;
        resolve(reason);
      };
    });
  }

  /** Starts the runtime, waits for a stop, and shuts it down. Rejects if it fails to start. */
  async run(): Promise<ExitCodeValue> {
    const { clock, logger, notifier } = this.#deps;
    logEvents(this.#kron, logger);
    this.#kron.on("run", ({ type, termination }) => {
      const isInterrupted = type === "RUN_LOST" || (termination !== undefined && type !== "RUN_TIMED_OUT");
      if (this.#isStopping && isInterrupted) this.#interruptedCount += 1;
    });
    this.#kron.on("error", (error) => this.#requestStop({ kind: "failed", error }));
    this.#kron.on("shutdown", ({ drainMs }) => this.#requestStop({ kind: "requested", by: "a command", drainMs }));

    let cancelStatus = (): void => undefined;
    try {
      const started = this.#start();
      await Promise.race([started, this.#stopRequested]);
      if (this.#isStopping) {
        started.catch(() => undefined);
        return await this.#close(await this.#stopRequested);
      }

      this.#isStarted = true;
      void preloadPackageFiles(linkedDirectory(""));
      const view = await this.#kron.runtime();
      if (view.dataDir !== undefined)
        reserveDirectory(view.dataDir, notifier.isEnabled ? "kron runtime start" : undefined);

      logger.info({ dataDir: view.dataDir, timers: view.timers, config: this.#config.file }, "Kron is ready");
      notifier.ready(formatStatus(view.timers, view.running));
      // Keep pinging while draining, which can outlast the watchdog timeout.
      notifier.watch(() => this.#kron.state === "running" || this.#kron.state === "draining");

      const tick = (): void => {
        void this.#reportStatus();
        cancelStatus = clock.wakeAfter(statusIntervalMs, tick);
      };
      tick();

      this.#allowReloads();
      const reason = await this.#stopRequested;
      await this.#reloads;
      return await this.#close(reason);
    } catch (error) {
      // The runtime may have started, so shut it down before rethrowing.
      await this.#kron.shutdown({ drain: 0 }).catch(() => undefined);
      throw error;
    } finally {
      cancelStatus();
    }
  }

  async #start(): Promise<void> {
    const runtime = internalsOf(this.#kron);
    runtime.configureAsService(() => this.#config.drainMs);
    await this.#kron.start();

    // No run starts until the timers match the config file.
    this.#store = asTimerStore(this.#kron, runtime);
    await this.#sync(this.#config);
    await runtime.ready();
  }

  /** Starts a graceful shutdown. `by` says what requested it. */
  stop(by: string): void {
    this.#requestStop({ kind: "requested", by });
  }

  /** Rereads the configuration and syncs the timers. Logs any changed options that need a restart. */
  reload(): void {
    this.#reloads = this.#reloads.then(() => this.#reload());
  }

  async #reload(): Promise<void> {
    const { logger, notifier } = this.#deps;
    if (this.#isStopping) return;

    notifier.reloading();
    let outcome = "Reloaded";
    try {
      const before = this.#config;
      const config = await this.#deps.readConfig();
      const { steps } = await this.#sync(config);
      this.#config = { ...config, dataDir: before.dataDir };

      const restartOptions = changedOptions(before, config);
      if (restartOptions.length > 0)
        logger.warn({ options: restartOptions }, "These options won't take effect until Kron restarts");
      logger.info({ timers: steps.length }, "Configuration reloaded");
    } catch (error) {
      outcome = "Reload failed; keeping the previous configuration";
      this.#logReloadFailure(error);
    }

    notifier.ready(`${outcome}. ${await this.#fetchStatus()}`);
  }

  async #sync({ source, file, timers }: Config): Promise<SyncResult> {
    const { logger } = this.#deps;
    assert(this.#store !== undefined, "reloads wait until the runtime has started");

    // The sync doesn't schedule the timers that are already stored.
    const { guard } = internalsOf(this.#kron);
    for (const { id, definition, options } of timers)
      guard?.declare({ id, definition, payload: encodePayload(options.payload) });

    // As for `kron sync`, a config that has come up empty is more likely a mistake than a decision.
    const prune = timers.length > 0;
    const request = { source, file, timers, prune, adopt: false, isDryRun: false, onRejected: "skip" } as const;
    const result = await syncTimers(request, this.#store);

    for (const step of result.steps) {
      if (step.kind === "reject")
        logger.error(
          { timerId: step.id, reason: step.reason },
          "Cannot create a declared timer, because its ID is already in use",
        );
      if (step.kind === "prune") logger.info({ timerId: step.id }, "Cancelled a timer that's no longer declared");
      if (step.kind === "keep") logger.warn({ timerId: step.id }, keptMessages[step.reason]);
    }
    return result;
  }

  async #close(reason: StopReason): Promise<ExitCodeValue> {
    const { logger, notifier } = this.#deps;
    if (reason.kind === "failed") {
      const { code, message, hint } = reason.error;
      logger.error(omitUndefined({ code, hint }), message);
      await this.#kron.shutdown({ drain: 0 }).catch(() => undefined);
      return ExitCode.FAILURE;
    }

    const { drainMs = this.#config.drainMs } = reason;
    const cancelEarlyExit = this.#isStarted ? undefined : exitSoon();
    const reportStopping = ({ running }: { readonly running: number }): void => {
      if (running > 0) cancelEarlyExit?.();
      logger.info({ by: reason.by, running, drainMs }, "Shutting down; waiting for active runs to finish");
      notifier.stopping(`Stopping: ${pluralize(running, "attempt")} running`);
    };

    // Don't hold up the shutdown for this, because a store's leader may be unreachable.
    this.#kron.runtime().then(reportStopping, () => undefined);
    const stopped = this.#kron.shutdown({ drain: drainMs }).then(() => this.#interruptedCount);
    return await logShutdown(logger, "Kron", stopped);
  }

  async #reportStatus(): Promise<void> {
    const status = await this.#fetchStatus();
    if (!this.#isStopping) this.#deps.notifier.status(status);
  }

  /**
   * Returns the status line for systemd. If the query fails, as it does during a database outage, that's the error
   * message.
   */
  #fetchStatus(): Promise<string> {
    return this.#kron.runtime().then(({ timers, running }) => formatStatus(timers, running), messageOf);
  }

  #logReloadFailure(error: unknown): void {
    const { logger } = this.#deps;
    const problems = isKronError(error, "KRON_CONFIG_INVALID") ? error.details?.problems : undefined;
    for (const problem of (problems ?? []) as readonly ConfigProblem[])
      logger.error({ ...problem }, "Invalid configuration");
    logger.error({ err: error }, "Reload failed; keeping the previous configuration");
  }
}

/** Lists the changed options that need a restart. Timers, their time zone and the drain timeout don't. */
function changedOptions(before: Config, after: Config): string[] {
  const names = [...Object.keys(before.runtime), ...Object.keys(after.runtime)] as (keyof Config["runtime"])[];
  const changed = [...new Set(names)].filter(
    (name) => JSON.stringify(before.runtime[name]) !== JSON.stringify(after.runtime[name]),
  );
  return before.logLevel === after.logLevel ? changed : [...changed, "logLevel"];
}

function formatStatus(timers: number, running: number): string {
  return `${pluralize(timers, "timer")}, ${pluralize(running, "attempt")} running`;
}

const keptMessages = {
  "changed-since": "Timer is no longer declared, but has been modified elsewhere; run `kron timer cancel` to cancel it",
  "prune-disabled": "The config declares no timers, so this one was kept; run `kron sync --allow-empty` to cancel it",
};

/** Adapts a started `kron` to the `TimerStore` interface. */
function asTimerStore(kron: Kron, runtime: Pick<Runtime, "execute">): TimerStore {
  return timerStore({
    find: async (id) =>
      toStoredTimer(await runtime.execute("timer.get", { id, orNull: true, includeJobs: true }, null)),
    schedule: (id, options) => kron.schedule(id, options),
    cancel: (id) => kron.timers.cancel(id),
    marks: () => runtime.execute("sync.marks", {}, null),
    mark: (marks) => runtime.execute("sync.mark", { marks }, null),
  });
}
