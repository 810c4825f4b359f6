/**
 * Manages all of an app's instances: starts them together, replaces them one at a time, and finishes when the last one
 * has exited. Changed files and excessive memory use trigger a reload.
 */

import { existsSync } from "node:fs";
import { isAbsolute } from "node:path";
import type { CancelWait, Clock } from "../ports.ts";
import { isKronError, KronError, messageOf } from "../primitives/errors.ts";
import { inMicrotask } from "../primitives/microtask.ts";
import type { ChildPolicy, ChildReport, ChildState } from "./child/child.ts";
import { ChildDriver, type ChildProcesses, type ChildProcessHandle } from "./child/child-driver.ts";
import { MemoryGuard, residentBytes } from "./memory-guard.ts";
import type { PathWatcher } from "./path-watch.ts";
import type { SuperviseSettings } from "./supervise-options.ts";

export interface AppInstancesOptions {
  /** The process spawner for each instance. */
  readonly processes: readonly ChildProcesses[];
  readonly policy: ChildPolicy;
  readonly clock: Clock;
  readonly report: (instance: number, report: ChildReport, pid: number | undefined) => void;
  /**
   * Called with true when no instance can accept runs but one soon will, and with false when that's no longer the case.
   */
  readonly onAwaitedChange: (isAwaited: boolean) => void;
}

export interface InstanceView {
  readonly instance: number;
  readonly state: ChildState["kind"];
  readonly pid: number | undefined;
  readonly restarts: number;
  readonly crashes: number;
  readonly lastExit: { readonly code: number | null; readonly signal: string | null } | null;
}

type RolloutKind = "reload" | "reload-or-restart" | "restart";

export class AppInstances {
  readonly #options: AppInstancesOptions;
  readonly #drivers: readonly ChildDriver[];
  #isAwaited = false;
  #isStopping = false;
  #hasFailed = false;
  /** The reload or restart in progress. */
  #rollout: Promise<void> | undefined;
  /** Requests made in the meantime share a rollout only with others of the same kind. */
  readonly #queuedRollouts = new Map<RolloutKind, Promise<void>>();

  constructor(options: AppInstancesOptions) {
    this.#options = options;
    this.#drivers = options.processes.map(
      (processes, instance) =>
        new ChildDriver({
          processes,
          policy: options.policy,
          clock: options.clock,
          report: (report, pid) => this.#onReport(instance, report, pid),
        }),
    );
  }

  /** Whether we've ever given up on an instance. */
  get hasFailed(): boolean {
    return this.#hasFailed;
  }

  /** Whether a process is starting, or stopping so that another can start. */
  get isStarting(): boolean {
    return this.#drivers.some(({ state }) => state === "starting" || state === "stopping");
  }

  /** Whether no processes are left and none will be restarted. */
  get isFinished(): boolean {
    return this.#drivers.every(({ isFinished }) => isFinished);
  }

  /** Whether a reload has started this process, and could still reject it. */
  isCandidate(process: ChildProcessHandle | undefined): boolean {
    return process !== undefined && this.#drivers.some(({ next }) => next === process);
  }

  views(): InstanceView[] {
    return this.#drivers.map(({ state, current, restartCount, crashCount, lastExit }, instance) => ({
      instance,
      state,
      pid: current?.pid,
      restarts: restartCount,
      crashes: crashCount,
      lastExit: lastExit === undefined ? null : { code: lastExit.code ?? null, signal: lastExit.signal ?? null },
    }));
  }

  start(): void {
    for (const driver of this.#drivers) driver.start();
    this.#updateAwaited();
  }

  /**
   * Performs a rolling reload, waiting for each instance to become ready before moving on. Rejects with
   * `KRON_APP_FAILED` at the first one that doesn't, in which case it and the remaining instances keep their old
   * processes. Identical calls made during a reload or restart share one follow-up. With `mayRestart`, an instance is
   * restarted instead if its new process can't run alongside the old one.
   */
  reload(mayRestart = false): Promise<void> {
    return this.#roll(mayRestart ? "reload-or-restart" : "reload", (driver) =>
      driver.reload().catch((error: unknown) => {
        if (mayRestart && isBlocked(error)) return this.#restartInstead(driver);
        throw error;
      }),
    );
  }

  /** Stops and starts each instance in turn. Rejects like `reload`. */
  restart(): Promise<void> {
    return this.#roll("restart", (driver) => driver.restart());
  }

  /** Disables reloads and restarts, and stops any instances that aren't ready. The rest keep running until `stop`. */
  prepareStop(): void {
    this.#isStopping = true;
    for (const driver of this.#drivers) this.#stopUnlessReady(driver);
  }

  /** Stops every instance, and resolves once no processes are left. */
  async stop(): Promise<void> {
    this.#isStopping = true;
    await Promise.all(this.#drivers.map((driver) => driver.stop()));
  }

  /** Kills every instance's processes. Use `AppProcesses.force` to kill their descendants too. */
  force(): void {
    this.#isStopping = true;
    for (const driver of this.#drivers) driver.force();
  }

  /** Resolves once no processes are left and none will be restarted. */
  async whenFinished(): Promise<void> {
    // A reload can restart a finished instance while we're waiting for the others.
    do await Promise.all(this.#drivers.map((driver) => driver.whenFinished()));
    while (!this.isFinished);
  }

  /**
   * Reloads an instance that has exceeded `maxBytes`, or restarts it if the new process can't run alongside the old
   * one. If the new process fails for any other reason, a restart might fail too, so the old one stays until it reaches
   * twice the limit.
   */
  onMemoryHigh(instance: number, bytes: number, maxBytes: number): void {
    const driver = this.#drivers[instance];
    driver
      ?.onMemoryHigh(bytes)
      .then(async (error) => {
        if (isBlocked(error) || (error !== undefined && bytes >= 2 * maxBytes)) await this.#restartInstead(driver);
      })
      // The failure has already been logged.
      .catch(() => undefined);
  }

  async #restartInstead(driver: ChildDriver): Promise<void> {
    if (this.#isStopping || driver.state !== "ready") return;
    this.#options.report(this.#drivers.indexOf(driver), { kind: "restart-fallback" }, driver.current?.pid);
    await driver.restart();
  }

  #roll(kind: RolloutKind, replace: (driver: ChildDriver) => Promise<void>): Promise<void> {
    if (this.#rollout === undefined) {
      this.#rollout = this.#rollEach(replace).finally(() => {
        this.#rollout = undefined;
      });
      return this.#rollout;
    }

    const rollNext = (): Promise<void> => {
      this.#queuedRollouts.delete(kind);
      // If another kind was queued first, it has just started, so this queues again.
      return this.#roll(kind, replace);
    };

    const queued = this.#queuedRollouts.get(kind) ?? this.#rollout.then(rollNext, rollNext);
    this.#queuedRollouts.set(kind, queued);
    return queued;
  }

  /**
   * Instances that exited on their own are started last. They may exit again immediately, so we don't wait for them.
   */
  async #rollEach(replace: (driver: ChildDriver) => Promise<void>): Promise<void> {
    for (const driver of this.#drivers) {
      // Replacing a process would cut short the runs that the shutdown is waiting for.
      if (this.#isStopping)
        throw new KronError("KRON_APP_FAILED", "Cannot replace the app, because the supervisor is shutting down", {
          hint: "Start the supervisor again once it has exited",
        });
      if (driver.state !== "stopped") await replace(driver);
    }

    if (!this.#isStopping) this.start();
  }

  #onReport(instance: number, report: ChildReport, pid: number | undefined): void {
    if (report.kind === "failed") this.#hasFailed = true;
    this.#options.report(instance, report, pid);

    const driver = this.#drivers[instance];
    // Deferred, because the driver is in the middle of a step.
    if (driver !== undefined && this.#isStopping) inMicrotask(() => this.#stopUnlessReady(driver));
    inMicrotask(() => this.#updateAwaited());
  }

  #stopUnlessReady(driver: ChildDriver): void {
    const { state } = driver;
    if (state === "starting" || state === "backoff") void driver.stop();
  }

  #updateAwaited(): void {
    const states = this.#drivers.map(({ state }) => state);
    const isReady = states.some((state) => state === "ready" || state === "reloading");
    const willBeReady = states.some((state) => state === "starting" || state === "backoff" || state === "stopping");
    const isAwaited = !isReady && willBeReady && !this.#isStopping;
    if (isAwaited === this.#isAwaited) return;

    this.#isAwaited = isAwaited;
    this.#options.onAwaitedChange(isAwaited);
  }
}

function isBlocked(error: unknown): boolean {
  return isKronError(error, "KRON_APP_FAILED") && error.details?.isBlocked === true;
}

export interface ReloadWatcherOptions {
  readonly dataDir: string;
  readonly app: SuperviseSettings;
  readonly runtime: { readonly clock: Clock };
  readonly print: (line: string, level?: "warn") => void;
  /** Called when a file has changed. */
  readonly reload: () => void;
}

const memoryCheckIntervalMs = 1_000;
const codeFilePattern = /\.([cm]?[jt]s|[jt]sx|node|wasm)$|[/\\]package\.json$/;

/** Watches an app's files and memory use, and triggers reloads. */
export class ReloadWatcher {
  readonly #instances: AppInstances;
  readonly #options: ReloadWatcherOptions;
  readonly #guards: readonly MemoryGuard[];
  #paths: PathWatcher | undefined;
  #cancelCheck: CancelWait | undefined;
  #isStopped = false;

  constructor(instances: AppInstances, options: ReloadWatcherOptions) {
    this.#instances = instances;
    this.#options = options;
    const { instances: count, maxMemoryBytes } = options.app;
    this.#guards =
      maxMemoryBytes === undefined ? [] : Array.from({ length: count }, () => new MemoryGuard(maxMemoryBytes));
  }

  /** Resolves once any further file change is guaranteed to be detected. Never rejects. */
  async start(): Promise<void> {
    const { app, print } = this.#options;
    if (this.#guards.length > 0) this.#scheduleCheck();
    if (app.watchPaths === undefined) return;
    await this.#watchFiles(app.watchPaths).catch((error: unknown) =>
      print(`cannot watch files: ${messageOf(error)}`, "warn"),
    );
  }

  stop(): void {
    this.#isStopped = true;
    this.#paths?.close();
    this.#cancelCheck?.();
  }

  async #watchFiles(paths: readonly string[]): Promise<void> {
    const { app, runtime, dataDir, print, reload } = this.#options;
    const { PathWatcher } = await import("./path-watch.ts");
    if (this.#isStopped) return;

    const onChange = (path: string): void => {
      // A build has deleted the script, and will write it again.
      if (isAbsolute(app.script) && !existsSync(app.script)) {
        print(`${app.script} is missing; the app will reload when it's back`);
        return;
      }
      print(`${path} changed`);
      reload();
    };

    const warn = (line: string): void => print(line, "warn");
    await new Promise<void>((ready) => {
      this.#paths = new PathWatcher({
        paths,
        ignore: app.watchIgnore,
        includesFile: app.isWatchingCodeOnly ? (path) => path === app.script || codeFilePattern.test(path) : undefined,
        dataDir,
        clock: runtime.clock,
        warn,
        ready,
        changed: onChange,
      });
    });
  }

  #scheduleCheck(): void {
    this.#cancelCheck = this.#options.runtime.clock.wakeAfter(memoryCheckIntervalMs, () => void this.#check(), false);
  }

  async #check(): Promise<void> {
    for (const { instance, pid, state } of this.#instances.views()) {
      if (pid === undefined || state !== "ready") continue;
      const bytes = await residentBytes(pid);
      const nowMs = this.#options.runtime.clock.monotonicMs();
      if (bytes !== undefined && this.#guards[instance]?.shouldReload(pid, bytes, nowMs) === true && !this.#isStopped) {
        this.#instances.onMemoryHigh(instance, bytes, this.#options.app.maxMemoryBytes ?? 0);
      }
    }

    if (!this.#isStopped) this.#scheduleCheck();
  }
}
