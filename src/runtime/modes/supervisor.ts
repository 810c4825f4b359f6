/** The supervisor hosts the engine, serves its socket, and keeps an app's instances running. Handlers run in those instances. */

import { join } from "node:path";
import type { Writable } from "node:stream";
import type { ProcessView } from "../../api/contract/results.ts";
import type { AppService } from "../../api/workers/app-service.ts";
import type { KronSettings } from "../../config/kron-options.ts";
import { EventHub } from "../../engine/events/event-hub.ts";
import type { RunEvent } from "../../engine/events/events.ts";
import { Recurrences } from "../../engine/scheduling/recurrences.ts";
import type { IpcMethod } from "../../ipc/methods.ts";
import type { IpcServer } from "../../ipc/server.ts";
import { lockName } from "../../journal/fs/files.ts";
import { readHolder } from "../../journal/fs/lock.ts";
import { RotatingLog } from "../../logs/rotating-log.ts";
import type { Logger } from "../../ports.ts";
import { messageOf } from "../../primitives/errors.ts";
import { AppChannel } from "../../supervisor/app-channel.ts";
import { AppInstances, Watching } from "../../supervisor/app-instances.ts";
import { AppOutput, colorVariables } from "../../supervisor/app-output.ts";
import { type AppProcess, AppProcesses, Preload } from "../../supervisor/app-process.ts";
import { AppSockets } from "../../supervisor/app-sockets.ts";
import type { ChildReport } from "../../supervisor/child/child.ts";
import { reportLevel, reportText } from "../../supervisor/child/child-driver.ts";
import type { SuperviseSettings } from "../../supervisor/supervise-options.ts";
import { fieldsText, type LogFormat } from "../../system/logger.ts";
import { outliveOwnFiles } from "../../system/process/package-files.ts";
import { hasOrphans, orphansMsMax, poll, type Reaper } from "../../system/process/reaper.ts";
import { within } from "../../system/waiting.ts";
import { systemZones } from "../../system/zone-source.ts";
import type { ColourDepth } from "../../text/palette.ts";
import { Embedded } from "../local/engine-host.ts";
import { embeddedService, outputEvents } from "../local/local-service.ts";
import { serveOwnMetrics } from "../local/metrics-server.ts";
import { serveRuntime } from "../local/serve.ts";
import { FailureLog } from "../warnings.ts";

/** The phases reported to a service manager. */
export type SupervisorPhase = "ready" | "reloading" | "stopping";

/** A supervisor's dependencies. */
export interface SupervisorParts {
  readonly dataDir: string;
  readonly app: SuperviseSettings;
  readonly runtime: KronSettings;
  readonly stdout: Writable;
  readonly stderr: Writable;
  /** The color depth that both streams support. */
  readonly colorDepth: ColourDepth;
  /** The log format for both the supervisor and the app. */
  readonly logFormat: LogFormat;
  /** Prints a line for the operator. The level defaults to `info`. */
  readonly print: (line: string, level?: "info" | "warn" | "error") => void;
  /** Called on each phase change: `ready` once the first instance is ready, and `stopping` when shutdown starts. */
  readonly onPhase?: ((phase: SupervisorPhase) => void) | undefined;
}

/** How a supervisor exited: normally, because the app or engine failed, or with interrupted runs. */
export type SupervisorEnd = "clean" | "failed" | "cut-short";

type Phase = "running" | "draining" | "stopped";

const logBytesMax = 10 * 1024 * 1024;
const olderLogsMax = 5;

/** A running supervisor. */
export class Supervisor {
  readonly #parts: SupervisorParts;
  readonly #embedded: Embedded;
  readonly #log: RotatingLog;
  readonly #output: AppOutput;
  readonly #instances: AppInstances;
  readonly #processes: readonly AppProcesses[];
  readonly #watching: Watching;
  readonly #sockets: AppSockets;
  readonly #channel: AppChannel;
  readonly #preload = new Preload();
  #service: AppService | undefined;
  #server: IpcServer | undefined;
  #stopMetrics: (() => void) | undefined;
  #phase: Phase = "running";
  /** Whether any runs were interrupted. */
  #isCutShort = false;
  #wasReady = false;
  #ending: Promise<SupervisorEnd> | undefined;
  /** The exit result or, until there is one, the callers waiting for it. */
  #ended: SupervisorEnd | ((end: SupervisorEnd) => void)[] = [];

  private constructor(parts: SupervisorParts, embedded: Embedded, reaper: Reaper) {
    const { dataDir, runtime, app, print } = parts;
    this.#parts = parts;
    this.#embedded = embedded;
    this.#sockets = new AppSockets(runtime.clock, () => this.#instances.isStarting);
    this.#channel = new AppChannel(runtime.clock, runtime.random, (key, peer) =>
      this.#processOf(String(key))?.accept(peer),
    );
    this.#log = new RotatingLog({
      path: join(dataDir, "logs", "app.log"),
      bytesMax: logBytesMax,
      olderMax: olderLogsMax,
      clock: runtime.clock,
      onTrouble: (error) => print(`cannot save the app's output: ${error.message}`, "warn"),
    });
    this.#output = new AppOutput({
      ...parts,
      clock: runtime.clock,
      useColor: parts.colorDepth !== "none",
      isJournal: parts.logFormat === "journal",
      keep: (bytes) => this.#log.write(bytes),
    });
    this.#processes = Array.from({ length: app.instances }, (_, instance) => {
      return new AppProcesses({
        app,
        preload: this.#preload,
        channelPath: this.#channel.path,
        sockets: this.#sockets,
        environment: {
          ...process.env,
          ...colorVariables(parts.colorDepth, process.env),
          KRON_HOME: dataDir,
          KRON_LOG_FORMAT: parts.logFormat,
          // For compatibility with pm2.
          NODE_APP_INSTANCE: String(instance),
        },
        dataDir,
        instance,
        random: runtime.random,
        clock: runtime.clock,
        expect: () => reaper.expect("app"),
        output: (stream, readable) => this.#output.take(instance, stream, readable),
        drain: (key) => this.#service?.drain(key) ?? Promise.resolve(),
        gone: (key) => this.#service?.gone(key),
        isStopping: () => this.#phase !== "running",
        warn: (line) => print(line, "warn"),
      });
    });
    this.#instances = new AppInstances({
      processes: this.#processes,
      policy: app.policy,
      clock: runtime.clock,
      report: (instance, report, pid) => this.#report(instance, report, pid),
      awaited: (isAwaited) => embedded.engine.awaitProcess(isAwaited),
    });
    this.#watching = new Watching(this.#instances, { ...parts, reload: () => this.#reloadByItself() });
  }

  /** Opens the directory, serves it, and starts the app. Rejects if the directory can't be opened or served. */
  static async start(parts: SupervisorParts): Promise<Supervisor> {
    const { runtime, dataDir } = parts;
    const { logger, random } = runtime;
    const previousPid = readHolder(join(dataDir, lockName));
    // Don't retry a command while a killed supervisor's attempt is still running.
    await poll(runtime.clock, orphansMsMax, () => !hasOrphans(previousPid, "target"));
    const recurrences = new Recurrences(systemZones());
    const failures = new FailureLog(logger);
    const events = new EventHub({
      has: (name, isUsual) => name === "error" || name === "writable" || (name === "run" && isUsual === false),
      emit: (name, event) => {
        if (name === "run") failures.note(event as RunEvent);
        else supervisor?.noteEvent(name, event);
      },
    });
    const output = outputEvents(events, logger);
    const tell: Logger["info"] = (fields, message) =>
      parts.print(`${message.toLowerCase()}: ${fieldsText({ ...fields, dataDir: undefined })}`);
    const embedded = await Embedded.open(dataDir, {
      // Run modules in separate processes, so that they can't crash the supervisor.
      settings: { ...runtime, hostModules: true },
      recurrences,
      events,
      output,
      tell,
      waitsForApps: true,
    });
    let supervisor: Supervisor | undefined;
    try {
      const started = new Supervisor(parts, embedded, await embedded.reaper());
      supervisor = started;
      const service = embeddedService(embedded, {
        dataDir,
        mode: "supervised",
        events,
        disk: runtime.disk,
        phase: () => (embedded.engine.state === "failed" ? "failed" : started.#phase),
        drainMs: () => parts.app.policy.stopTimeoutMs,
        shutdown: (timeoutMs) => void started.stop(timeoutMs),
        isOwn: (key) => started.#processOf(key) !== undefined,
        onReady: (key) => started.#processOf(key)?.ready(),
        onBlocked: (key) => started.#processOf(key)?.signal("kill"),
        onServing: (apps) => {
          started.#service = apps;
        },
        apps: () => started.#apps(),
      });
      if (runtime.metrics !== undefined) {
        const log = { info: tell, warn: logger.warn.bind(logger) };
        started.#stopMetrics = await serveOwnMetrics(runtime.metrics, service, log);
      }
      started.#server = await serveRuntime(service, logger, random, started.#methods());
      embedded.onWrittenAnew(() => void started.#server?.listenAgain());
      embedded.beforeClosing(() => started.#closeApps());
      void started.#startApp(previousPid);
      void started.#instances.whenOver().then(() => started.#noteOver());
      return started;
    } catch (error) {
      await embedded.closeNow();
      throw error;
    }
  }

  /** Resolves once everything is closed. */
  whenEnded(): Promise<SupervisorEnd> {
    const ended = this.#ended;
    return Array.isArray(ended) ? new Promise((resolve) => ended.push(resolve)) : Promise.resolve(ended);
  }

  /**
   * Replaces the app's processes. If a new one doesn't become ready, the old one keeps running and this rejects with `KRON_APP_FAILED`. See
   * `AppInstances` for `mayRestart`.
   */
  async reload(mayRestart = false): Promise<void> {
    const { onPhase } = this.#parts;
    onPhase?.("reloading");
    try {
      await this.#instances.reload(mayRestart);
      this.#embedded.hosts?.renew();
    } finally {
      // We're ready again, with either the new app or the old one.
      if (this.#phase === "running") onPhase?.("ready");
    }
  }

  /** Stops starting runs, drains for up to `timeoutMs`, stops the app, and closes the directory. Never rejects. */
  stop(timeoutMs: number = this.#parts.app.policy.stopTimeoutMs): Promise<SupervisorEnd> {
    this.#ending ??= this.#end(timeoutMs);
    return this.#ending;
  }

  /** Kills the app and all runs immediately. The runs are recorded as interrupted. */
  force(): void {
    const { engine } = this.#embedded;
    this.#isCutShort = true;
    void this.stop(0);
    this.#instances.force();
    for (const processes of this.#processes) processes.force();
    engine.cutAll();
    engine.terminateAll();
  }

  /** Handles an engine event. */
  noteEvent(name: string, event: unknown): void {
    const { print } = this.#parts;
    if (name === "writable" && event === true) print("the disk is accepting writes again");
    else if (name === "writable")
      print("the disk is rejecting writes, so timers are on hold; the app keeps running", "error");
    if (name !== "error") return;
    // The engine can't acknowledge anything more, but the app may still be able to serve requests.
    print(`the scheduler has failed: ${messageOf(event)}`, "error");
    print("no timers will run until the supervisor is restarted; the app keeps running", "error");
  }

  /**
   * A killed supervisor's app may still hold its ports and have runs in progress. While we wait for it to exit, it can report their
   * results.
   */
  async #startApp(previousPid: number | undefined): Promise<void> {
    // A deploy could replace our files as soon as the app is ready.
    await outliveOwnFiles(this.#parts.app.workingDirectory);
    const isOver = (): boolean => this.#phase !== "running" || !hasOrphans(previousPid, "app");
    if (!isOver()) {
      this.#parts.print("waiting for the previous supervisor's app to exit");
      this.#embedded.engine.awaitProcess(true);
      await poll(this.#parts.runtime.clock, orphansMsMax, isOver);
    }
    // Start watching first, so that we don't miss a change to a file that the app has already read.
    if (this.#phase === "running") await this.#watching.start();
    if (this.#phase === "running") this.#instances.start();
  }

  async #end(timeoutMs: number): Promise<SupervisorEnd> {
    const { print } = this.#parts;
    this.#phase = "draining";
    this.#parts.onPhase?.("stopping");
    this.#watching.stop();
    this.#instances.prepareStop();
    const { engine } = this.#embedded;
    const hasFailed = engine.state === "failed";
    const { runningCount } = engine;
    if (runningCount > 0)
      print(
        `waiting up to ${timeoutMs} ms for ${runningCount} running ${runningCount === 1 ? "attempt" : "attempts"} to finish`,
      );
    if (!(await within(engine.clock, this.#embedded.drain(), timeoutMs))) {
      print(`drain timed out; stopping ${engine.runningCount} ${engine.runningCount === 1 ? "run" : "runs"}`, "warn");
      this.#isCutShort = true;
    }
    try {
      await this.#embedded.close(0);
    } catch (error) {
      print(messageOf(error), "error");
      this.#isCutShort = true;
    }
    await this.#output.close();
    for (const { timerId, runId } of engine.cutRuns) print(`run ${runId} of ${timerId} was interrupted`, "warn");
    this.#log.close();
    this.#phase = "stopped";
    const end = this.#instances.hasFailed || hasFailed ? "failed" : this.#isCutShort ? "cut-short" : "clean";
    if (Array.isArray(this.#ended)) for (const resolve of this.#ended) resolve(end);
    this.#ended = end;
    return end;
  }

  /** Called before the directory is closed, so that interrupted runs can still be recorded. */
  async #closeApps(): Promise<void> {
    await this.#instances.stop();
    await Promise.all(this.#processes.map((processes) => processes.whenGone()));
    this.#channel.close();
    this.#preload.close();
    this.#sockets.close();
    this.#stopMetrics?.();
    await this.#server?.close();
  }

  /** The app has exited or crashed too often. If we're watching its files, the next change restarts it. */
  #noteOver(): void {
    if (this.#phase !== "running") return;
    if (this.#parts.app.watchPaths === undefined) {
      void this.stop();
      return;
    }
    this.#parts.print("the app isn't running; it will restart when a file changes");
  }

  #processOf(key: string): AppProcess | undefined {
    return this.#processes.map((processes) => processes.find(key)).find(Boolean);
  }

  #reloadByItself(): void {
    this.reload(true).catch((error: unknown) => {
      this.#parts.print(messageOf(error), "warn");
    });
  }

  #report(instance: number, report: ChildReport, pid: number | undefined): void {
    // The process itself exited in time. Its children have their own timeout.
    if (report.what === "killed" && this.#processes[instance]?.withPid(pid)?.hasExited === true) return;
    this.#parts.print(reportText(instance, report, pid), reportLevel(report));
    if (report.what !== "ready" || this.#wasReady) return;
    this.#wasReady = true;
    this.#parts.onPhase?.("ready");
  }

  /** Lists the instances, merged with their connection details, followed by any other attached apps. */
  #apps(): ProcessView[] {
    const attached = this.#service?.apps() ?? [];
    const pids = new Set<number | undefined>();
    const instances = this.#instances.views().map((view) => {
      pids.add(view.pid);
      const app = attached.find(({ pid }) => pid !== null && pid === view.pid);
      const startedAtMs = this.#processes[view.instance]?.withPid(view.pid)?.startedAtMs ?? null;
      return { ...app, ...view, pid: view.pid ?? null, startedAtMs };
    });
    return [...instances, ...attached.filter(({ pid }) => !pids.has(pid ?? undefined))];
  }

  #methods(): [name: string, method: IpcMethod][] {
    const renew = (name: string, call: () => Promise<void>): [string, IpcMethod] => [
      name,
      { kind: "unary", call: () => call().then(() => ({ instances: this.#parts.app.instances })) },
    ];
    return [
      renew("supervisor.reload", () => this.reload()),
      renew("supervisor.restart", () => this.#instances.restart().then(() => this.#embedded.hosts?.renew())),
    ];
  }
}
