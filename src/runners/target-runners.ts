/** Sends each attempt to the runner for its kind of target. Runners of modules, commands and requests are loaded when first needed. */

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

/** What the target runners need. */
export interface TargetParts {
  readonly dataDir: string;
  /** The directory that relative paths in targets start from. */
  readonly baseDir: string;
  readonly outputLimits: OutputLimits;
  readonly clock: Clock;
  /** As in `RunLogsParts`. */
  readonly settledMs: () => number;
  readonly random: Random;
  readonly logger: Logger;
  /** Receives lines and progress of modules. */
  readonly output: OutputSink;
  /** Maximum number of threads for modules, in this process and in each host. */
  readonly threads: number;
  /** Whether all modules run in host processes, whatever their definitions ask for. */
  readonly hostModules: boolean;
}

/** The runners of a runtime. */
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

/** Shared parts of the target runners. Each is created with the first runner that needs it. */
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

  /** The files for output of attempts. */
  output(): Promise<OutputFiles> {
    this.#logs ??= this.#makeLogs();
    return this.#logs;
  }

  /** Ends child processes when this process is killed. */
  reaper(): Promise<Reaper> {
    this.#reaper ??= this.#makeReaper();
    return this.#reaper;
  }

  /** Sends a heartbeat, and returns at once. */
  sendHeartbeat(heartbeat: Heartbeat): void {
    const { logger } = this.#parts;
    this.#heartbeats ??= hooksCode().then(({ Heartbeats }) => new Heartbeats(systemClock(), logger));
    this.#heartbeats.then(
      (heartbeats) => heartbeats.send(heartbeat),
      (err: unknown) => {
        this.#heartbeats = undefined;
        logger.warn({ err }, "The code for heartbeats could not be loaded");
      },
    );
  }

  /** Closes the tools that were created. */
  async close(): Promise<void> {
    // A tool that could not be created has nothing to close.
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

/** How a runtime executes its modules. */
interface ModuleTargetsOptions {
  /** Whether all modules run in host processes, whatever their definitions ask for. */
  readonly hostsAll: boolean;
  /** Whether timers follow a virtual clock. Threads do not. */
  readonly isVirtual: boolean;
}

/** Sends attempts of modules to threads here or to hosts. */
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
    assert(target.kind === "module", "the runners of modules are given modules");
    // A memory limit on a process needs a process of its own.
    const { hostsAll, isVirtual } = this.#options;
    const isHosted = hostsAll || target.isolate === "process" || target.maxMemoryBytes > 0;
    const handle = (isHosted ? this.#hosts : this.#threads).start(order, done);
    return isVirtual ? timeless(handle) : handle;
  }

  async close(): Promise<void> {
    await Promise.all([this.#threads.close(), this.#hosts.close()]);
  }
}

/** On a virtual clock, the real duration of an attempt has no meaning; only whether it has begun counts. */
function timeless(handle: AttemptHandle): AttemptHandle {
  return {
    abort: (reason) => handle.abort(reason),
    terminate: () => handle.terminate?.(),
    executingMs: () => (handle.executingMs?.() === undefined ? undefined : Number.POSITIVE_INFINITY),
  };
}

/**
 * A runner that `load` gives with its first attempt, so that applications without such timers pay nothing for it.
 * Attempts that arrive during the load wait for it. If it fails, they are interrupted, as a later load may succeed. After an error of Kron,
 * none can, and they fail.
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
    // A runner that could not be loaded has nothing to close, and its attempts have ended already.
    const runner = await this.#loading.catch(() => undefined);
    await runner?.close();
  }

  async #loadOnce(): Promise<TargetRunner> {
    try {
      this.#runner = await this.#load();
      return this.#runner;
    } catch (error) {
      // The next attempt tries again: memory or file handles may have been short.
      this.#loading = undefined;
      throw error;
    }
  }
}

/** An attempt whose runner is still being loaded. */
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

  /** Begins the attempt, unless it has ended while it waited. */
  begin(runner: TargetRunner): void {
    if (this.#isOver) return;
    this.#beganAtMs = this.#clock.monotonicMs();
    this.#handle = runner.start(this.#order, this.#done);
  }

  /** Ends the attempt, which has not begun. */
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

/** Runners of targets that are part of definitions, by kind. `hook` has the requests of notifications. */
type TargetRunners = Readonly<Record<Exclude<TargetSpec["kind"], "callback" | "task"> | "hook", TargetRunner>>;

/** Sends attempts to the runner of their target. */
export class RunnerSet implements Runner {
  readonly #functions: Runner;
  readonly #targets: TargetRunners;
  readonly #targetOf: (slot: number) => TargetSpec;
  readonly #closeTools: () => Promise<void>;
  #isRetired = false;

  /**
   * `functions` executes callbacks and tasks. `closeTools` releases what the target runners share, after they are
   * closed.
   */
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

  /** Runs of a task wait until a process can execute it. */
  canRun(slot: number): boolean {
    const { kind } = this.#targetOf(slot);
    return kind === "task" || (!this.#isRetired && (kind !== "callback" || this.#functions.canRun(slot)));
  }

  /** Accepts no more runs. A start that was decided before still happens. */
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

  /** Ends the remaining attempts of the target runners. */
  async close(): Promise<void> {
    await Promise.all(Object.values(this.#targets).map((runner) => runner.close()));
    await this.#closeTools();
  }
}
