/**
 * A supervisor: has the engine, serves its socket, and keeps the instances of an app running, which execute the callbacks. `print` receives
 * log lines.
 */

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

/** Phases for a service manager. */
export type SupervisorPhase = "ready" | "reloading" | "stopping";

/** The parts that a supervisor needs. */
export interface SupervisorParts {
  readonly dataDir: string;
  readonly app: SuperviseSettings;
  readonly runtime: KronSettings;
  readonly stdout: Writable;
  readonly stderr: Writable;
  /** The colours that both streams can show. */
  readonly colorDepth: ColourDepth;
  /** The format of its log, and of the logs of the app. */
  readonly logFormat: LogFormat;
  /** Receives a line for the operator; the level is `info` by default. */
  readonly print: (line: string, level?: "info" | "warn" | "error") => void;
  /** Called for each phase: `ready` with the first instance, `stopping` when it begins to end. */
  readonly onPhase?: ((phase: SupervisorPhase) => void) | undefined;
}

/** How a supervisor ended: normally, with a failed app or runtime, or with interrupted work. */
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
  /** Whether runs were stopped before their end. */
  #isCutShort = false;
  #wasReady = false;
  #ending: Promise<SupervisorEnd> | undefined;
  /** How it has ended; until then, those who wait for that. */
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
      onTrouble: (error) => print(`the output of the app cannot be kept: ${error.message}`, "warn"),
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
          // The name that pm2 uses.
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

  /** Opens the directory, serves it, and starts the app. Rejects with the reason if it cannot. */
  static async start(parts: SupervisorParts): Promise<Supervisor> {
    const { runtime, dataDir } = parts;
    const { logger, random } = runtime;
    const previousPid = readHolder(join(dataDir, lockName));
    // The next attempt of a command must not begin while that of a killed supervisor still runs.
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
      // Modules run in other processes, so that they cannot end the supervisor.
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

  /** Resolves when everything is closed. */
  whenEnded(): Promise<SupervisorEnd> {
    const ended = this.#ended;
    return Array.isArray(ended) ? new Promise((resolve) => ended.push(resolve)) : Promise.resolve(ended);
  }

  /** Replaces the app. If the new one does not become ready, rejects with `KRON_APP_FAILED`, and the old one stays. For `mayRestart` see `AppInstances`. */
  async reload(mayRestart = false): Promise<void> {
    const { onPhase } = this.#parts;
    onPhase?.("reloading");
    try {
      await this.#instances.reload(mayRestart);
      this.#embedded.hosts?.renew();
    } finally {
      // Ready with the new app, or with the old one.
      if (this.#phase === "running") onPhase?.("ready");
    }
  }

  /** Starts no more runs, waits up to `timeoutMs`, ends the app, and closes the directory. Never rejects. */
  stop(timeoutMs: number = this.#parts.app.policy.stopTimeoutMs): Promise<SupervisorEnd> {
    this.#ending ??= this.#end(timeoutMs);
    return this.#ending;
  }

  /** Ends the app and all runs at once; they are recorded as lost. */
  force(): void {
    const { engine } = this.#embedded;
    this.#isCutShort = true;
    void this.stop(0);
    this.#instances.force();
    for (const processes of this.#processes) processes.force();
    engine.cutAll();
    engine.terminateAll();
  }

  /** Handles events of the engine. */
  noteEvent(name: string, event: unknown): void {
    const { print } = this.#parts;
    if (name === "writable" && event === true) print("the disk takes changes again");
    else if (name === "writable") print("the disk refuses changes, so timers wait; the app goes on", "error");
    if (name !== "error") return;
    // Nothing more can be acknowledged, but the app may still serve its requests.
    print(`the runtime has failed: ${messageOf(event)}`, "error");
    print("no timer runs until the supervisor is started again; the app goes on", "error");
  }

  /** The app of a killed supervisor may still have its ports and runs. It can report the ends of these runs meanwhile. */
  async #startApp(previousPid: number | undefined): Promise<void> {
    // A deployment may follow as soon as the app is ready.
    await outliveOwnFiles(this.#parts.app.workingDirectory);
    const isOver = (): boolean => this.#phase !== "running" || !hasOrphans(previousPid, "app");
    if (!isOver()) {
      this.#parts.print("waiting for the app of the previous supervisor to end");
      this.#embedded.engine.awaitProcess(true);
      await poll(this.#parts.runtime.clock, orphansMsMax, isOver);
    }
    // The watch comes first, so that it misses no change of a file that the app has read.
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
    if (runningCount > 0) print(`running attempts: ${runningCount}; they have ${timeoutMs} ms to end`);
    if (!(await within(engine.clock, this.#embedded.drain(), timeoutMs))) {
      print(`runs that did not end and are stopped now: ${engine.runningCount}`, "warn");
      this.#isCutShort = true;
    }
    try {
      await this.#embedded.close(0);
    } catch (error) {
      print(messageOf(error), "error");
      this.#isCutShort = true;
    }
    await this.#output.close();
    for (const { timerId, runId } of engine.cutRuns) print(`run ${runId} of ${timerId} was cut short`, "warn");
    this.#log.close();
    this.#phase = "stopped";
    const end = this.#instances.hasFailed || hasFailed ? "failed" : this.#isCutShort ? "cut-short" : "clean";
    if (Array.isArray(this.#ended)) for (const resolve of this.#ended) resolve(end);
    this.#ended = end;
    return end;
  }

  /** Called before the directory is closed, so that lost runs are still recorded. */
  async #closeApps(): Promise<void> {
    await this.#instances.stop();
    await Promise.all(this.#processes.map((processes) => processes.whenGone()));
    this.#channel.close();
    this.#preload.close();
    this.#sockets.close();
    this.#stopMetrics?.();
    await this.#server?.close();
  }

  /** The app has ended, or failed too often. If its files are watched, a change starts it again. */
  #noteOver(): void {
    if (this.#phase !== "running") return;
    if (this.#parts.app.watchPaths === undefined) {
      void this.stop();
      return;
    }
    this.#parts.print("the app is not running; it starts again when a file changes");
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
    // The process has ended in time. What it has started has a time of its own.
    if (report.what === "killed" && this.#processes[instance]?.withPid(pid)?.hasExited === true) return;
    this.#parts.print(reportText(instance, report, pid), reportLevel(report));
    if (report.what !== "ready" || this.#wasReady) return;
    this.#wasReady = true;
    this.#parts.onPhase?.("ready");
  }

  /** The instances with their connections, then other attached applications. */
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
