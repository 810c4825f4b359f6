/**
 * All instances of an app: starts them together, renews them one after another, and ends when the last one has ended. Changed files and
 * too much memory lead to a reload.
 */

import { existsSync } from "node:fs";
import { isAbsolute } from "node:path";
import type { CancelWait, Clock } from "../ports.ts";
import { isKronError, messageOf } from "../primitives/errors.ts";
import type { ChildPolicy, ChildReport, ChildState } from "./child/child.ts";
import { ChildDriver, type ChildProcesses } from "./child/child-driver.ts";
import { MemoryGuard, residentBytes } from "./memory-guard.ts";
import type { PathWatch } from "./path-watch.ts";
import type { SuperviseSettings } from "./supervise-options.ts";

/** What `AppInstances` needs. */
export interface AppInstancesOptions {
  /** Starts processes: one entry per instance. */
  readonly processes: readonly ChildProcesses[];
  readonly policy: ChildPolicy;
  readonly clock: Clock;
  readonly report: (instance: number, report: ChildReport, pid: number | undefined) => void;
  /**
   * Called when the need to wait for an instance changes, in the same turn. There is a need when no instance can take
   * runs and one will soon.
   */
  readonly awaited: (isAwaited: boolean) => void;
}

/** A summary of an instance. */
export interface InstanceView {
  readonly instance: number;
  readonly state: ChildState["kind"];
  readonly pid: number | undefined;
  readonly restarts: number;
}

/** All instances of an app. */
export class AppInstances {
  readonly #options: AppInstancesOptions;
  readonly #drivers: readonly ChildDriver[];
  #isAwaited = false;
  #isStopping = false;
  #hasFailed = false;
  /** The current renewal, and the next one, which serves all requests made meanwhile. */
  #renewing: Promise<void> | undefined;
  #renewingNext: Promise<void> | undefined;

  constructor(options: AppInstancesOptions) {
    this.#options = options;
    this.#drivers = options.processes.map(
      (processes, instance) =>
        new ChildDriver({
          processes,
          policy: options.policy,
          clock: options.clock,
          report: (report, pid) => this.#reported(instance, report, pid),
        }),
    );
  }

  /** Whether an instance has ever been given up. */
  get hasFailed(): boolean {
    return this.#hasFailed;
  }

  /** Whether a process is starting, or ending so that another may start. */
  get isStarting(): boolean {
    return this.#drivers.some(({ state }) => state === "starting" || state === "stopping");
  }

  views(): InstanceView[] {
    return this.#drivers.map(({ state, current, restartCount }, instance) => ({
      instance,
      state,
      pid: current?.pid,
      restarts: restartCount,
    }));
  }

  start(): void {
    for (const driver of this.#drivers) driver.start();
    this.#updateAwaited();
  }

  /**
   * Replaces the processes, one instance after another; each waits until the one before is ready. Rejects with
   * `KRON_APP_FAILED` at the first that does not become ready; that instance and the following ones keep their
   * processes. Calls made meanwhile share one further reload. With `mayRestart`, an instance is restarted if its new
   * process cannot run beside the old one.
   */
  reload(mayRestart = false): Promise<void> {
    return this.#renew((driver) =>
      driver.reload().catch((error: unknown) => {
        if (mayRestart && isBlocked(error)) return this.#restartInstead(driver);
        throw error;
      }),
    );
  }

  /** Ends and starts one instance after another. Rejects as `reload` does. */
  restart(): Promise<void> {
    return this.#renew((driver) => driver.restart());
  }

  /** Starts no more instances automatically, and ends those that are not ready. The others run until `stop`. */
  prepareStop(): void {
    this.#isStopping = true;
    for (const driver of this.#drivers) this.#stopUnlessReady(driver);
  }

  /** Ends all, and resolves when no process is left. */
  async stop(): Promise<void> {
    this.#isStopping = true;
    await Promise.all(this.#drivers.map((driver) => driver.stop()));
  }

  /** Kills all processes and their child processes. */
  force(): void {
    this.#isStopping = true;
    for (const driver of this.#drivers) driver.force();
  }

  /** Resolves when no process is left and none will start automatically. */
  async whenOver(): Promise<void> {
    await Promise.all(this.#drivers.map((driver) => driver.whenOver()));
  }

  /**
   * Reloads an instance that takes more memory than `bytesMax`. Restarts it if the new process cannot run beside the old one. If the new
   * one fails for another reason, it may also fail alone, so the old one stays until it takes twice the limit.
   */
  noteMemoryHigh(instance: number, bytes: number, bytesMax: number): void {
    const driver = this.#drivers[instance];
    driver
      ?.noteMemoryHigh(bytes)
      .then(async (error) => {
        if (isBlocked(error) || (error !== undefined && bytes >= 2 * bytesMax)) await this.#restartInstead(driver);
      })
      // Each failure is in the log.
      .catch(() => undefined);
  }

  async #restartInstead(driver: ChildDriver): Promise<void> {
    if (this.#isStopping || driver.state !== "ready") return;
    this.#options.report(this.#drivers.indexOf(driver), { what: "restart-instead" }, driver.current?.pid);
    await driver.restart();
  }

  #renew(renew: (driver: ChildDriver) => Promise<void>): Promise<void> {
    if (this.#renewing === undefined) {
      this.#renewing = this.#renewEach(renew).finally(() => {
        this.#renewing = undefined;
      });
      return this.#renewing;
    }
    this.#renewingNext ??= this.#renewing
      .catch(() => undefined)
      .then(() => {
        this.#renewingNext = undefined;
        return this.#renew(renew);
      });
    return this.#renewingNext;
  }

  /** An instance that has ended by itself starts last. It may end again at once, so nothing waits for it. */
  async #renewEach(renew: (driver: ChildDriver) => Promise<void>): Promise<void> {
    for (const driver of this.#drivers) if (driver.state !== "stopped" || this.#isStopping) await renew(driver);
    if (!this.#isStopping) this.start();
  }

  #reported(instance: number, report: ChildReport, pid: number | undefined): void {
    if (report.what === "failed") this.#hasFailed = true;
    this.#options.report(instance, report, pid);
    const driver = this.#drivers[instance];
    // Deferred, as the driver is in the middle of a step.
    if (driver !== undefined && this.#isStopping) queueMicrotask(() => this.#stopUnlessReady(driver));
    queueMicrotask(() => this.#updateAwaited());
  }

  #stopUnlessReady(driver: ChildDriver): void {
    const { state } = driver;
    if (state === "starting" || state === "backoff") void driver.stop();
  }

  #updateAwaited(): void {
    const states = this.#drivers.map(({ state }) => state);
    const isUp = states.some((state) => state === "ready" || state === "reloading");
    const willBeUp = states.some((state) => state === "starting" || state === "backoff" || state === "stopping");
    const isAwaited = !isUp && willBeUp && !this.#isStopping;
    if (isAwaited === this.#isAwaited) return;
    this.#isAwaited = isAwaited;
    this.#options.awaited(isAwaited);
  }
}

function isBlocked(error: unknown): boolean {
  return isKronError(error, "KRON_APP_FAILED") && error.details?.isBlocked === true;
}

/** What `Watching` needs. */
export interface WatchingOptions {
  readonly dataDir: string;
  readonly app: SuperviseSettings;
  readonly runtime: { readonly clock: Clock };
  readonly print: (line: string, level?: "warn") => void;
  /** A file has changed. */
  readonly reload: () => void;
}

/** Time between two checks of the memory. */
const checkMs = 1_000;
const codeFile = /\.([cm]?[jt]s|[jt]sx|node|wasm)$|[/\\]package\.json$/;

/** Watches until it is stopped. */
export class Watching {
  readonly #instances: AppInstances;
  readonly #options: WatchingOptions;
  readonly #guards: readonly MemoryGuard[];
  #paths: PathWatch | undefined;
  #cancelCheck: CancelWait | undefined;
  #isStopped = false;

  constructor(instances: AppInstances, options: WatchingOptions) {
    this.#instances = instances;
    this.#options = options;
    const { instances: count, maxMemoryBytes } = options.app;
    this.#guards =
      maxMemoryBytes === undefined ? [] : Array.from({ length: count }, () => new MemoryGuard(maxMemoryBytes));
  }

  /** Resolves when each later change of a file will be noticed. Never rejects. */
  async start(): Promise<void> {
    const { app, print } = this.#options;
    if (this.#guards.length > 0) this.#lookLater();
    if (app.watchPaths === undefined) return;
    await this.#watchFiles(app.watchPaths).catch((error: unknown) =>
      print(`no files are watched: ${messageOf(error)}`, "warn"),
    );
  }

  stop(): void {
    this.#isStopped = true;
    this.#paths?.close();
    this.#cancelCheck?.();
  }

  async #watchFiles(paths: readonly string[]): Promise<void> {
    const { app, runtime, dataDir, print, reload } = this.#options;
    const { PathWatch } = await import("./path-watch.ts");
    if (this.#isStopped) return;
    const changed = (path: string): void => {
      // A build has removed it, and will write it again.
      if (isAbsolute(app.script) && !existsSync(app.script)) {
        print(`${app.script} is not there; the app is reloaded when it is back`);
        return;
      }
      print(`${path} has changed`);
      reload();
    };
    const warn = (line: string): void => print(line, "warn");
    await new Promise<void>((ready) => {
      this.#paths = new PathWatch({
        paths,
        ignore: app.watchIgnore,
        includesFile: app.isWatchingCodeOnly ? (path) => path === app.script || codeFile.test(path) : undefined,
        dataDir,
        clock: runtime.clock,
        warn,
        ready,
        changed,
      });
    });
  }

  #lookLater(): void {
    this.#cancelCheck = this.#options.runtime.clock.wakeAfter(checkMs, () => void this.#check(), false);
  }

  async #check(): Promise<void> {
    for (const { instance, pid, state } of this.#instances.views()) {
      if (pid === undefined || state !== "ready") continue;
      const bytes = await residentBytes(pid);
      const nowMs = this.#options.runtime.clock.monotonicMs();
      if (bytes !== undefined && this.#guards[instance]?.isTooMuch(pid, bytes, nowMs) === true && !this.#isStopped) {
        this.#instances.noteMemoryHigh(instance, bytes, this.#options.app.maxMemoryBytes ?? 0);
      }
    }
    if (!this.#isStopped) this.#lookLater();
  }
}
