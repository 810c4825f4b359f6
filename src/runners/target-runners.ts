/** Routes each attempt to the runner for its kind of target. The module, command and HTTP runners are loaded on first use. */

import { isFunction, type TargetSpec } from "../core/model/definition.ts";
import type { TaskLimit } from "../core/policy/task-limit.ts";
import type { RunLogs } from "../logs/run-logs.ts";
import type {
  AttemptEnd,
  AttemptHandle,
  AttemptOrder,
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
import { lazily } from "../system/process/package-files.ts";
import type { Reaper } from "../system/process/reaper.ts";
import { systemClock } from "../system/system.ts";
import type { OutputSink } from "./callback-context.ts";
import type { Heartbeats } from "./hooks.ts";
import type { ModuleHosts } from "./module/module-hosts.ts";
import type { RunnerParts } from "./module/module-runner.ts";

const commandCode = lazily(() => import("./command.ts"));
const httpCode = lazily(() => import("./http.ts"));
const hooksCode = lazily(() => import("./hooks.ts"));
const hostsCode = lazily(() => import("./module/module-hosts.ts"));
const runLogsCode = lazily(() => import("../logs/run-logs.ts"));
const reaperCode = lazily(() => import("../system/process/reaper.ts"));

/** The target runners' dependencies. */
export interface TargetParts {
  readonly dataDir: string;
  /** The base for relative paths in targets. */
  readonly baseDir: string;
  readonly outputLimits: OutputLimits;
  readonly clock: Clock;
  /** See `RunLogsParts`. */
  readonly settledMs: () => number;
  readonly random: Random;
  readonly logger: Logger;
  /** Receives log lines and progress from modules. */
  readonly output: OutputSink;
  /** The maximum number of module threads, in this process and in each host. */
  readonly threads: number;
  /** Whether to run every module in a host process, regardless of its `isolate` option. */
  readonly hostModules: boolean;
}

/** Creates a runtime's target runners. */
export function makeTargetRunners(parts: TargetParts, tools: TargetTools): TargetRunners {
  const { clock } = parts;
  return {
    module: new ModuleTargets(
      new LazyRunner(() => loadThreads(parts, tools), clock),
      new LazyRunner(() => loadHosts(parts, tools), clock),
      { hostsAll: parts.hostModules, isVirtual: clock.onIdle !== undefined },
    ),
    command: new LazyRunner(() => loadCommands(parts, tools), clock),
    http: new LazyRunner(loadRequests, clock),
    hook: new LazyRunner(async () => new (await hooksCode()).HookRunner(), clock),
  };
}

async function loadCommands({ baseDir, clock, logger }: TargetParts, tools: TargetTools): Promise<TargetRunner> {
  const { CommandRunner } = await commandCode();
  const [output, reaper] = await Promise.all([tools.output(), tools.reaper()]);
  return new CommandRunner({ clock, logger, output, reaper, baseDir, environment: () => process.env });
}

async function loadRequests(): Promise<TargetRunner> {
  const { HttpRunner } = await httpCode();
  return new HttpRunner({ environment: () => process.env });
}

async function loadThreads(given: TargetParts, tools: TargetTools): Promise<TargetRunner> {
  const [{ ModulePool }, { ModuleRunner }] = await Promise.all([
    import("./module/module-pool.ts"),
    import("./module/module-runner.ts"),
  ]);
  const parts = await moduleParts(given, tools);
  const pool = new ModulePool(parts, (message, read) => {
    read?.();
    runner.receive(message);
  });
  const runner = new ModuleRunner(parts, pool);
  return runner;
}

async function loadHosts(given: TargetParts, tools: TargetTools): Promise<TargetRunner> {
  const { ModuleHosts } = await hostsCode();
  const [parts, reaper] = await Promise.all([moduleParts(given, tools), tools.reaper()]);
  tools.hosts = new ModuleHosts({ ...parts, reaper });
  return tools.hosts;
}

async function moduleParts(
  { baseDir, logger, output, threads }: TargetParts,
  tools: TargetTools,
): Promise<RunnerParts> {
  const files = await tools.output();
  const outputOf = ({ timerId, runId }: AttemptOrder) => files.fileOf(timerId, runId);
  return { baseDir, logger, output, threads, outputOf, clock: systemClock() };
}

/** Resources shared by the target runners. Each is created when a runner first needs it. */
export class TargetTools {
  /** Set when a module first needs a host. */
  hosts: ModuleHosts | undefined;
  readonly #parts: TargetParts;
  #logs: Promise<RunLogs> | undefined;
  #reaper: Promise<Reaper> | undefined;
  #heartbeats: Promise<Heartbeats> | undefined;

  constructor(parts: TargetParts) {
    this.#parts = parts;
  }

  /** The files that attempts write their output to. */
  output(): Promise<OutputFiles> {
    this.#logs ??= this.#makeLogs();
    return this.#logs;
  }

  /** Kills child processes if this process is killed. */
  reaper(): Promise<Reaper> {
    this.#reaper ??= this.#makeReaper();
    return this.#reaper;
  }

  /** Sends a heartbeat in the background. */
  sendHeartbeat(heartbeat: Heartbeat): void {
    const { logger } = this.#parts;
    this.#heartbeats ??= hooksCode().then(({ Heartbeats }) => new Heartbeats(systemClock(), logger));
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

  async #makeLogs(): Promise<RunLogs> {
    const { RunLogs } = await runLogsCode();
    const { dataDir, outputLimits, clock, settledMs, logger } = this.#parts;
    return new RunLogs({ dataDir, limits: outputLimits, clock, settledMs, logger });
  }

  async #makeReaper(): Promise<Reaper> {
    const { Reaper } = await reaperCode();
    const { clock, random, logger } = this.#parts;
    return new Reaper({ clock, random, logger });
  }
}

interface ModuleTargetsOptions {
  /** Whether to run every module in a host process, regardless of its `isolate` option. */
  readonly hostsAll: boolean;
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

  start(order: AttemptOrder, done: (end: AttemptEnd) => void): AttemptHandle {
    const { target } = order;
    assert(target.kind === "module", "ModuleTargets only runs module targets");
    // A process memory limit requires a separate process.
    const { hostsAll, isVirtual } = this.#options;
    const isHosted = hostsAll || target.isolate === "process" || target.maxMemoryBytes > 0;
    const handle = (isHosted ? this.#hosts : this.#threads).start(order, done);
    return isVirtual ? timeless(handle) : handle;
  }

  async close(): Promise<void> {
    await Promise.all([this.#threads.close(), this.#hosts.close()]);
  }
}

/** Under a virtual clock, an attempt's real duration is meaningless. All that matters is whether it has started. */
function timeless(handle: AttemptHandle): AttemptHandle {
  return {
    abort: (reason) => handle.abort(reason),
    terminate: () => handle.terminate?.(),
    executingMs: () => (handle.executingMs?.() === undefined ? undefined : Number.POSITIVE_INFINITY),
  };
}

/**
 * Loads a runner on its first attempt, so that apps without such timers don't pay for it. Attempts that arrive during the load wait for it.
 * If the load fails they're interrupted, since a later load may succeed. A `KronError` is permanent, so it fails them instead.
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

  start(order: AttemptOrder, done: (end: AttemptEnd) => void): AttemptHandle {
    if (this.#runner !== undefined) return this.#runner.start(order, done);
    const waiting = new WaitingAttempt(order, done, this.#clock);
    this.#loading ??= this.#loadOnce();
    this.#loading.then(
      (runner) => waiting.begin(runner),
      (error: unknown) => waiting.end({ kind: isKronError(error) ? "failed" : "lost", error }),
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
      // Let the next attempt try again. We may just have been short of memory or file descriptors.
      this.#loading = undefined;
      throw error;
    }
  }
}

/** An attempt whose runner is still loading. */
class WaitingAttempt implements AttemptHandle {
  readonly #order: AttemptOrder;
  readonly #done: (end: AttemptEnd) => void;
  readonly #clock: Clock;
  #handle: AttemptHandle | undefined;
  #beganAtMs = 0;
  #isOver = false;

  constructor(order: AttemptOrder, done: (end: AttemptEnd) => void, clock: Clock) {
    this.#order = order;
    this.#done = done;
    this.#clock = clock;
  }

  /** Starts the attempt, unless it finished while waiting. */
  begin(runner: TargetRunner): void {
    if (this.#isOver) return;
    this.#beganAtMs = this.#clock.monotonicMs();
    this.#handle = runner.start(this.#order, this.#done);
  }

  /** Finishes an attempt that never started. */
  end(end: AttemptEnd): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#done(end);
  }

  abort(reason: Error): void {
    if (this.#handle === undefined) this.end({ kind: "failed", error: reason });
    else this.#handle.abort(reason);
  }

  terminate(): void {
    this.#handle?.terminate?.();
  }

  executingMs(): number | undefined {
    if (this.#handle === undefined) return undefined;
    if (this.#handle.executingMs !== undefined) return this.#handle.executingMs();
    return this.#clock.monotonicMs() - this.#beganAtMs;
  }
}

/** The runners for targets stored in timer definitions, by kind. `hook` delivers notifications. */
type TargetRunners = Readonly<Record<Exclude<TargetSpec["kind"], "callback" | "task"> | "hook", TargetRunner>>;

/** Routes each attempt to its target's runner. */
export class RunnerSet implements Runner {
  readonly #functions: Runner;
  readonly #targets: TargetRunners;
  readonly #targetOf: (slot: number) => TargetSpec;
  readonly #closeTools: () => Promise<void>;
  #isRetired = false;

  /** `functions` runs callbacks and tasks. `closeTools` releases the target runners' shared resources after they've closed. */
  constructor(
    functions: Runner,
    targets: TargetRunners,
    targetOf: (slot: number) => TargetSpec,
    closeTools: () => Promise<void> = () => Promise.resolve(),
  ) {
    this.#functions = functions;
    this.#targets = targets;
    this.#targetOf = targetOf;
    this.#closeTools = closeTools;
  }

  get tasks(): readonly string[] {
    return this.#isRetired ? [] : (this.#functions.tasks ?? []);
  }

  taskLimits(): readonly TaskLimit[] {
    return this.#functions.taskLimits?.() ?? [];
  }

  roomFor(task: string): number {
    return this.#functions.roomFor?.(task) ?? Number.POSITIVE_INFINITY;
  }

  /** Always true for a task, whose runs wait until some process can execute them. */
  canRun(slot: number): boolean {
    const { kind } = this.#targetOf(slot);
    return kind === "task" || (!this.#isRetired && (kind !== "callback" || this.#functions.canRun(slot)));
  }

  /** Stops accepting runs. Starts that have already been decided still go ahead. */
  retire(): void {
    this.#isRetired = true;
  }

  start(order: AttemptOrder, done: (end: AttemptEnd) => void): AttemptHandle {
    const { target } = order;
    if (isFunction(target)) return this.#functions.start(order, done);
    return this.#targets[target.kind === "http" && order.notification !== undefined ? "hook" : target.kind].start(
      order,
      done,
    );
  }

  free(slot: number, reference: number): void {
    this.#functions.free?.(slot, reference);
  }

  /** Stops the target runners' remaining attempts. */
  async close(): Promise<void> {
    await Promise.all(Object.values(this.#targets).map((runner) => runner.close()));
    await this.#closeTools();
  }
}
