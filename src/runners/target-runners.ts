/**
 * Routes each attempt to the runner for its kind of target. The module, command and HTTP runners are loaded on first
 * use.
 */

import { isHandlerTarget, type TargetSpec } from "../core/model/items/definition.ts";
import type { OutputSink } from "../handler/callback-context.ts";
import type { RunLogs } from "../output/run-logs.ts";
import type {
  AttemptHandle,
  AttemptResult,
  AttemptSpec,
  Clock,
  Heartbeat,
  Logger,
  OutputFiles,
  OutputLimits,
  Random,
  Runner,
  TargetRunner,
} from "../ports.ts";
import { assert } from "../primitives/assert.ts";
import { isKronError } from "../primitives/errors.ts";
import { inMicrotask } from "../primitives/microtask.ts";
import { hasHeapFlag } from "../system/process/heap-limit.ts";
import { lazily } from "../system/process/package-files.ts";
import type { Reaper } from "../system/process/reaper.ts";
import { systemClock } from "../system/system.ts";
import type { Heartbeats } from "./hooks.ts";
import type { ModuleHosts } from "./module/module-hosts.ts";
import type { RunnerDeps } from "./module/module-runner.ts";
import type { TargetGuard } from "./target-guard.ts";
import { WaitingAttempt } from "./waiting-attempt.ts";

const importCommand = lazily(() => import("./command.ts"));
const importHttp = lazily(() => import("./http.ts"));
const importHooks = lazily(() => import("./hooks.ts"));
const importHosts = lazily(() => import("./module/module-hosts.ts"));
const importRunLogs = lazily(() => import("../output/run-logs.ts"));
const importReaper = lazily(() => import("../system/process/reaper.ts"));

export interface TargetDeps {
  readonly dataDir: string;
  /** The base for relative paths in targets. */
  readonly baseDir: string;
  readonly outputLimits: OutputLimits;
  readonly clock: Clock;
  /** See `RunLogsDeps`. */
  readonly trustedNowMs: () => number;
  readonly random: Random;
  readonly logger: Logger;
  /** Receives log lines and progress from modules. */
  readonly output: OutputSink;
  /** The maximum number of module threads, in this process and in each host. */
  readonly threads: number;
  /** Whether to run every module in a host process, regardless of its `isolate` option. */
  readonly hostModules: boolean;
}

export function createTargetRunners(deps: TargetDeps, resources: TargetResources): TargetRunners {
  const { clock } = deps;
  return {
    module: new ModuleTargets(
      new LazyRunner(async () => loadThreads(await moduleDeps(deps, resources)), clock),
      new LazyRunner(() => loadHosts(deps, resources), clock),
      { alwaysUseHosts: deps.hostModules, isVirtual: clock.onIdle !== undefined },
    ),
    command: new LazyRunner(() => loadCommands(deps, resources), clock),
    http: new LazyRunner(loadHttp, clock),
    hook: new LazyRunner(async () => new (await importHooks()).HookRunner(), clock),
  };
}

async function loadCommands({ baseDir, clock, logger }: TargetDeps, resources: TargetResources): Promise<TargetRunner> {
  const { CommandRunner } = await importCommand();
  const [output, reaper] = await Promise.all([resources.output(), resources.reaper()]);
  return new CommandRunner({ clock, logger, output, reaper, baseDir, environment: () => process.env });
}

async function loadHttp(): Promise<TargetRunner> {
  const { HttpRunner } = await importHttp();
  return new HttpRunner({ environment: () => process.env });
}

/** Creates a runner for modules whose threads are in this process. */
export async function loadThreads(deps: RunnerDeps): Promise<TargetRunner> {
  const [{ ModulePool }, { ModuleRunner }] = await Promise.all([
    import("./module/module-pool.ts"),
    import("./module/module-runner.ts"),
  ]);

  const pool = new ModulePool(deps, (message, acknowledge) => {
    acknowledge?.();
    runner.receive(message);
  });
  const runner = new ModuleRunner(deps, pool);
  return runner;
}

async function loadHosts(targetDeps: TargetDeps, resources: TargetResources): Promise<TargetRunner> {
  const { ModuleHosts } = await importHosts();
  const [deps, reaper] = await Promise.all([moduleDeps(targetDeps, resources), resources.reaper()]);
  resources.hosts = new ModuleHosts({ ...deps, reaper });
  return resources.hosts;
}

async function moduleDeps(
  { baseDir, logger, output, threads }: TargetDeps,
  resources: TargetResources,
): Promise<RunnerDeps> {
  const files = await resources.output();
  const outputOf = ({ timerId, runId }: AttemptSpec) => files.fileFor(timerId, runId);
  return { baseDir, logger, output, threads, outputOf, clock: systemClock() };
}

/** Resources shared by the target runners. Each is created when a runner first needs it. */
export class TargetResources {
  /** Set when a module first needs a host. */
  hosts: ModuleHosts | undefined;
  readonly #deps: TargetDeps;
  #logs: Promise<RunLogs> | undefined;
  #reaper: Promise<Reaper> | undefined;
  #heartbeats: Promise<Heartbeats> | undefined;

  constructor(deps: TargetDeps) {
    this.#deps = deps;
  }

  /** The files that attempts write their output to. */
  output(): Promise<OutputFiles> {
    this.#logs ??= this.#createLogs();
    return this.#logs;
  }

  /** Kills child processes if this process is killed. */
  reaper(): Promise<Reaper> {
    this.#reaper ??= this.#createReaper();
    return this.#reaper;
  }

  /** Sends a heartbeat in the background. */
  sendHeartbeat(heartbeat: Heartbeat): void {
    const { logger } = this.#deps;
    this.#heartbeats ??= importHooks().then(({ Heartbeats }) => new Heartbeats(systemClock(), logger));
    this.#heartbeats.then(
      (heartbeats) => heartbeats.send(heartbeat),
      (err: unknown) => {
        this.#heartbeats = undefined;
        logger.warn({ err }, "Failed to load the heartbeat module");
      },
    );
  }

  /** Closes whichever resources were created. */
  async close(): Promise<void> {
    // A resource that failed to initialize has nothing to close.
    const [logs, reaper, heartbeats] = await Promise.all([
      this.#logs?.catch(() => undefined),
      this.#reaper?.catch(() => undefined),
      this.#heartbeats?.catch(() => undefined),
    ]);

    logs?.close();
    reaper?.close();
    await heartbeats?.close();
  }

  async #createLogs(): Promise<RunLogs> {
    const { RunLogs } = await importRunLogs();
    const { dataDir, outputLimits, clock, trustedNowMs, logger } = this.#deps;
    return new RunLogs({ dataDir, limits: outputLimits, clock, trustedNowMs, logger });
  }

  async #createReaper(): Promise<Reaper> {
    const { Reaper } = await importReaper();
    const { clock, random, logger } = this.#deps;
    return new Reaper({ clock, random, logger });
  }
}

interface ModuleTargetsOptions {
  /** Whether to run every module in a host process, regardless of its `isolate` option. */
  readonly alwaysUseHosts: boolean;
  /** Whether timers use a virtual clock. Threads never do. */
  readonly isVirtual: boolean;
}

/** Routes module attempts to in-process threads or to hosts. */
export class ModuleTargets implements TargetRunner {
  readonly #threads: TargetRunner;
  readonly #hosts: TargetRunner;
  readonly #options: ModuleTargetsOptions;

  constructor(threads: TargetRunner, hosts: TargetRunner, options: ModuleTargetsOptions) {
    this.#threads = threads;
    this.#hosts = hosts;
    this.#options = options;
  }

  start(spec: AttemptSpec, done: (result: AttemptResult) => void): AttemptHandle {
    const { target } = spec;
    assert(target.kind === "module", "ModuleTargets only runs module targets");

    // A memory limit needs a separate process, and so does a heap limit that this process's flags would override.
    const hasProcessLimit = target.maxMemoryBytes > 0 || (target.maxHeapMb > 0 && hasHeapFlag());
    const { alwaysUseHosts, isVirtual } = this.#options;
    const isHosted = alwaysUseHosts || target.isolate === "process" || hasProcessLimit;
    const handle = (isHosted ? this.#hosts : this.#threads).start(spec, done);
    return isVirtual ? withoutDuration(handle) : handle;
  }

  async close(): Promise<void> {
    await Promise.all([this.#threads.close(), this.#hosts.close()]);
  }
}

/** Under a virtual clock, an attempt's real duration is meaningless. All that matters is whether it has started. */
function withoutDuration(handle: AttemptHandle): AttemptHandle {
  return {
    abort: (reason) => handle.abort(reason),
    terminate: () => handle.terminate?.(),
    executingMs: () => (handle.executingMs?.() === undefined ? undefined : Number.POSITIVE_INFINITY),
  };
}

/**
 * Loads a runner on its first attempt, so that apps without such timers don't pay for it. Attempts that arrive during
 * the load wait for it. If the load fails they're interrupted, since a later load may succeed. A `KronError` is
 * permanent, so it fails them instead.
 */
export class LazyRunner implements TargetRunner {
  readonly #load: () => Promise<TargetRunner>;
  readonly #clock: Clock;
  #loading: Promise<TargetRunner> | undefined;
  #runner: TargetRunner | undefined;

  constructor(load: () => Promise<TargetRunner>, clock: Clock) {
    this.#load = load;
    this.#clock = clock;
  }

  start(spec: AttemptSpec, done: (result: AttemptResult) => void): AttemptHandle {
    if (this.#runner !== undefined) return this.#runner.start(spec, done);

    const waiting = new WaitingAttempt(spec, done, this.#clock);
    this.#loading ??= this.#loadOnce();
    this.#loading.then(
      (runner) => waiting.start(runner),
      (error: unknown) => waiting.finish({ kind: isKronError(error) ? "failed" : "lost", error }),
    );
    return waiting;
  }

  async close(): Promise<void> {
    if (this.#loading === undefined) return;
    // A runner that failed to load has nothing to close, and its attempts have already finished.
    const runner = await this.#loading.catch(() => undefined);
    await runner?.close();
  }

  async #loadOnce(): Promise<TargetRunner> {
    try {
      this.#runner = await this.#load();
      return this.#runner;
    } catch (error) {
      // Let the next attempt try again, although Node.js caches an import that failed while reading a file.
      this.#loading = undefined;
      throw error;
    }
  }
}

/** The runners for targets stored in timer definitions, by kind. `hook` delivers notifications. */
type TargetRunners = Readonly<Record<Exclude<TargetSpec["kind"], "callback" | "task"> | "hook", TargetRunner>>;

/** Routes each attempt to its target's runner. */
export class RunnerSet implements Runner {
  readonly #functions: Runner;
  readonly #targets: TargetRunners;
  readonly #targetOf: (itemIndex: number) => TargetSpec;
  readonly #closeResources: () => Promise<void>;
  readonly #guard: TargetGuard | undefined;
  #isRetired = false;

  /**
   * `functions` runs callbacks and tasks. `closeResources` releases the target runners' shared resources after they've
   * closed. Without a `guard`, the state is trusted.
   */
  constructor(
    functions: Runner,
    targets: TargetRunners,
    targetOf: (itemIndex: number) => TargetSpec,
    closeResources: () => Promise<void> = () => Promise.resolve(),
    guard?: TargetGuard,
  ) {
    this.#guard = guard;
    this.#functions = functions;
    this.#targets = targets;
    this.#targetOf = targetOf;
    this.#closeResources = closeResources;
  }

  get tasks(): readonly string[] {
    return this.#isRetired ? [] : (this.#functions.tasks ?? []);
  }

  /** Always true for a task, whose runs wait until some process can execute them. */
  canRun(itemIndex: number): boolean {
    const target = this.#targetOf(itemIndex);
    if (target.kind === "task") return true;
    if (this.#isRetired) return false;
    return target.kind === "callback" ? this.#functions.canRun(itemIndex) : (this.#guard?.takes(target) ?? true);
  }

  /** Stops accepting runs. Starts that have already been decided still go ahead. */
  retire(): void {
    this.#isRetired = true;
  }

  start(spec: AttemptSpec, done: (result: AttemptResult) => void): AttemptHandle {
    const { target } = spec;
    if (isHandlerTarget(target)) return this.#functions.start(spec, done);

    const error = this.#guard?.checkAttempt(spec);
    if (error !== undefined) {
      inMicrotask(() => done({ kind: "failed", error }));
      return { abort: () => undefined };
    }

    const kind = target.kind === "http" && spec.notification !== undefined ? "hook" : target.kind;
    return this.#targets[kind].start(spec, done);
  }

  free(itemIndex: number, reference: number): void {
    this.#functions.free?.(itemIndex, reference);
  }

  /** Stops the target runners' remaining attempts. */
  async close(): Promise<void> {
    await Promise.all(Object.values(this.#targets).map((runner) => runner.close()));
    await this.#closeResources();
  }
}
