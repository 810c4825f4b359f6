/**
 * Runs modules in host processes. A host is a child process with a thread pool (`module-host-main.ts`). It exchanges
 * the messages in `module-protocol.ts` over Node's IPC channel, and exits when the channel closes.
 *
 * An attempt with `isolate: "process"` has a host to itself. Terminating a thread doesn't stop the programs that it
 * started, so that's what lets us kill them without harming another attempt. Other modules share one host per memory
 * limit.
 */

import type { ChildProcess } from "node:child_process";
import { existsSync, realpathSync } from "node:fs";
import type { Socket } from "node:net";
import type { ModuleTarget } from "../../core/model/items/definition.ts";
import { doubledMs } from "../../core/model/items/retry.ts";
import type { AttemptHandle, AttemptResult, AttemptSpec, CancelWait, TargetRunner } from "../../ports.ts";
import { KronError, messageOf } from "../../primitives/errors.ts";
import { inMicrotask } from "../../primitives/microtask.ts";
import { checkExecutable } from "../../system/process/executable.ts";
import { hasHeapFlag } from "../../system/process/heap-limit.ts";
import { withAbsolutePreloads } from "../../system/process/node-options.ts";
import { packageFile } from "../../system/process/package-files.ts";
import { spawnWithPipes } from "../../system/process/real-pipes.ts";
import { ownProcessGroup, type Reaper, signalTree } from "../../system/process/reaper.ts";
import { IdleTimeout } from "../../system/waiting.ts";
import { inheritableEnvironment } from "../environment.ts";
import { WaitingAttempt } from "../waiting-attempt.ts";
import { type ExecutionPool, entryPath, type PoolMessage, type PoolRequest } from "./module-protocol.ts";
import { attemptStopped, ModuleRunner, type RunnerDeps } from "./module-runner.ts";

/** Dependencies for creating hosts. `threads` limits each shared host, and how many hosts one module has to itself. */
export interface HostDeps extends RunnerDeps {
  readonly reaper: Reaper;
  /** Whether every attempt has a host to itself, whatever its `isolate`. The caller then limits the number of hosts. */
  readonly isExclusive?: boolean;
  /**
   * A host reports every second, and is killed as unresponsive after this long without a report. Defaults to 30
   * seconds.
   */
  readonly unresponsiveTimeoutMs?: number;
  /** How long a host gets to terminate a thread before we kill it. Defaults to 2 seconds. */
  readonly terminateTimeoutMs?: number;
}

/** What a host sends: its pool's messages and its resident memory. The first report also signals that it's ready. */
export interface HostReport {
  readonly messages: readonly PoolMessage[];
  readonly rssBytes: number;
}

interface HostLimits {
  readonly maxMemoryBytes: number;
  /** Whether its threads do without the flags that size the heap, since those would override their `maxHeap`. */
  readonly ignoresHeapFlags: boolean;
}

const entryName = "./module-host-main.js";
/**
 * The fallback path while a deploy has the file deleted. Hosts then fail to start, and their attempts are interrupted.
 */
const initialEntryPath = packageFile(entryName, () => import.meta.url);
const maxHosts = 64;
const readyTimeoutMs = 60_000;
const defaultUnresponsiveTimeoutMs = 30_000;
/** An idle host exits after this long. */
const idleTimeoutMs = 60_000;
const defaultTerminateTimeoutMs = 2_000;
/** How long a host gets to exit before we kill it. */
const exitTimeoutMs = 5_000;
/** A host's memory limit isn't enforced until it has been up this long. */
const memoryCheckDelayMs = 2_000;
/**
 * A host that crashes within `stableMs` of starting is restarted with backoff: immediately, then after 1 s, 2 s, and so
 * on.
 */
const stableMs = 10_000;
const minBackoffMs = 1_000;
const maxBackoffMs = 30_000;
const maxLoggedChunks = 100;
const maxChunkChars = 4_096;

export class ModuleHosts implements TargetRunner {
  readonly #deps: HostDeps;
  /** The latest host for each key. A crashed host stays here until it's replaced. */
  readonly #latest = new Map<string, Host>();
  /** Hosts that haven't exited. */
  readonly #alive = new Set<Host>();
  /** Attempts that wait for a host, oldest first. Bounded by the concurrency limit. */
  readonly #waiting = new Set<WaitingAttempt>();

  /**
   * Throws `KRON_PLATFORM_UNSUPPORTED` if the executable is the app itself, or `KRON_MODULE_UNUSABLE` if a bundler left
   * out the hosts' entry point.
   */
  constructor(deps: HostDeps) {
    const problem = checkExecutable();
    if (problem !== undefined) {
      // The advice is in the message, because the history doesn't store hints.
      const message = `This module needs its own process, but ${problem}. Use a task with a function instead`;
      throw new KronError("KRON_PLATFORM_UNSUPPORTED", message);
    }

    this.#deps = deps;
    entryPath(entryName, initialEntryPath);
  }

  start(spec: AttemptSpec, done: (result: AttemptResult) => void): AttemptHandle {
    const finish = (result: AttemptResult): void => {
      this.#waiting.delete(attempt);
      done(result);
      if (this.#waiting.size > 0) inMicrotask(() => this.#startWaiting());
    };

    const attempt = new WaitingAttempt(spec, finish, this.#deps.clock);
    this.#waiting.add(attempt);
    this.#startWaiting();
    return attempt;
  }

  #startWaiting(): void {
    for (const attempt of this.#waiting) {
      const host = this.#findHost(attempt.spec.target as ModuleTarget);
      if (host === undefined) continue;

      this.#waiting.delete(attempt);
      attempt.start(host);
    }
  }

  /** Returns a host for the module, which may be new, or undefined if it has to wait for one. */
  #findHost({ path, isolate, maxMemoryBytes, maxHeapMb }: ModuleTarget): Host | undefined {
    const { threads, isExclusive: isUnlimited = false } = this.#deps;
    const limits = { maxMemoryBytes, ignoresHeapFlags: maxHeapMb > 0 && hasHeapFlag() };
    const limitsKey = limits.ignoresHeapFlags ? `${maxMemoryBytes} maxHeap` : String(maxMemoryBytes);
    const key = isolate === "process" ? `${limitsKey} ${path}` : limitsKey;
    if (isolate !== "process" && !isUnlimited) return this.#hostFor(key, limits, this.#deps);

    let slot = 0;
    while ((this.#latest.get(`${slot} ${key}`)?.runner.activeCount ?? 0) > 0) slot += 1;
    if (slot >= threads && !isUnlimited) return undefined;
    return this.#hostFor(`${slot} ${key}`, limits, { ...this.#deps, threads: 1, isExclusive: true });
  }

  #hostFor(key: string, limits: HostLimits, deps: HostDeps): Host | undefined {
    const latest = this.#latest.get(key);
    if (latest?.isAccepting === true) return latest;

    if (this.#latest.size >= maxHosts) this.#retireIdleHosts();
    if (this.#latest.size >= maxHosts && !this.#deps.isExclusive) return undefined;

    const host = new Host(deps, limits, latest?.crashCount ?? 0);
    this.#latest.set(key, host);
    this.#alive.add(host);
    void host.exited.then(() => this.#alive.delete(host));
    return host;
  }

  #retireIdleHosts(): void {
    for (const [key, host] of this.#latest) {
      if (host.runner.activeCount > 0) continue;
      host.retire();
      this.#latest.delete(key);
    }
  }

  async close(): Promise<void> {
    for (const attempt of this.#waiting) attempt.finish({ kind: "lost", error: attemptStopped() });
    await Promise.all([...this.#alive].map(({ runner }) => runner.close()));
  }

  /** Describes the hosts that are accepting attempts. */
  views(): HostView[] {
    return [...this.#latest].filter(([, host]) => host.isAccepting).map(([key, host]) => ({ key, ...host.view() }));
  }

  /** Routes future attempts to new hosts. The current hosts exit once their attempts finish. */
  recycle(): void {
    for (const host of this.#latest.values()) host.retire();
    this.#latest.clear();
  }
}

/** A host as shown by `kron status`. */
export interface HostView {
  readonly key: string;
  readonly pid: number | null;
  readonly state: "starting" | "ready";
  readonly running: number;
  /** How many of its predecessors crashed in a row. */
  readonly restarts: number;
}

/** One host process, from its startup backoff to its exit, and the runner for its attempts. */
class Host implements ExecutionPool {
  readonly runner: ModuleRunner;
  readonly exited: Promise<void>;
  isReady = false;
  /** Whether it accepts new attempts. */
  isAccepting = true;
  /** Consecutive host crashes, including this host's once it has exited. */
  crashCount: number;
  readonly #deps: HostDeps;
  readonly #limits: HostLimits;
  #child: ChildProcess | undefined;
  #resolveExited: () => void = () => undefined;
  /** Cancels the current state's timeout: startup backoff, readiness, idleness or exit. */
  #cancelWait: CancelWait | undefined;
  /** Timeouts for threads that are being terminated, by execution ID. */
  readonly #terminations = new Map<number, CancelWait>();
  #responseTimeout: IdleTimeout | undefined;
  #readyAtMs = Number.POSITIVE_INFINITY;
  #loggedChunkCount = 0;
  #hasAbortedAttempt = false;
  #isClosed = false;
  #hasExited = false;

  constructor(deps: HostDeps, limits: HostLimits, crashCount: number) {
    // `baseDir` may be a symlink that a deploy repoints. A host stays on the release it started with.
    const baseDir = existsSync(deps.baseDir) ? realpathSync(deps.baseDir) : deps.baseDir;
    this.#deps = { ...deps, baseDir };
    this.#limits = limits;
    this.crashCount = crashCount;
    this.runner = new ModuleRunner(this.#deps, this, () => this.#onIdle());
    this.exited = new Promise((resolve) => {
      this.#resolveExited = resolve;
    });

    const backoffMs = crashCount < 2 ? 0 : doubledMs(minBackoffMs, crashCount - 2, maxBackoffMs);
    this.#wait(backoffMs, () => this.#spawn());
  }

  /** If the attempt has this host to itself and is cut short, the programs that it started end before it does. */
  start(spec: AttemptSpec, done: (result: AttemptResult) => void): AttemptHandle {
    return this.runner.start(spec, (result) => {
      if (this.#deps.isExclusive && (this.#hasAbortedAttempt || result.kind === "lost")) this.#kill();
      done(result);
    });
  }

  view(): Omit<HostView, "key"> {
    const state = this.isReady ? "ready" : "starting";
    return { pid: this.#child?.pid ?? null, state, running: this.runner.activeCount, restarts: this.crashCount };
  }

  send(request: PoolRequest): void {
    // Ignore send errors. The process is about to exit, and we handle that instead.
    this.#child?.send(request, () => undefined);
    if (request.kind === "task") this.#child?.ref();
    if (request.kind === "abort") this.#hasAbortedAttempt = true;

    if (request.kind !== "terminate") return;
    const { clock, terminateTimeoutMs = defaultTerminateTimeoutMs } = this.#deps;
    this.#terminations.set(
      request.id,
      clock.wakeAfter(terminateTimeoutMs, () => this.#signal("SIGKILL")),
    );
  }

  /** Stops accepting attempts, and exits after the last one finishes. */
  retire(): void {
    this.isAccepting = false;
    if (this.runner.activeCount === 0) void this.runner.close();
  }

  close(): Promise<void> {
    if (this.#isClosed || this.#hasExited) return this.exited;

    this.#isClosed = true;
    this.isAccepting = false;
    this.#responseTimeout?.stop();

    this.#wait(exitTimeoutMs, () => this.#signal("SIGKILL"));
    if (this.#child === undefined) this.#onExit(0, null);
    else if (this.#child.connected) this.#child.disconnect();
    // The host itself ignores SIGTERM. This is for any processes that its modules spawned.
    this.#signal("SIGTERM");
    return this.exited;
  }

  #kill(): void {
    void this.close();
    this.#signal("SIGKILL");
  }

  #wait(ms: number, wake: () => void, { keepsAlive = true } = {}): void {
    this.#cancelWait?.();
    this.#cancelWait = this.#deps.clock.wakeAfter(ms, wake, keepsAlive);
  }

  #spawn(): void {
    const { baseDir, threads, reaper } = this.#deps;
    const pending = reaper.prepareSpawn();
    const [name, value] = pending.variable;
    const args = [String(threads), String(this.#limits.ignoresHeapFlags)];

    try {
      this.#child = spawnWithPipes(
        process.execPath,
        [...hostArguments(process.execArgv), entryPath(entryName, initialEntryPath), ...args],
        {
          cwd: baseDir,
          ...ownProcessGroup,
          hasIpc: true,
          serialization: "advanced",
          env: { ...withAbsolutePreloads(inheritableEnvironment(process.env)), [name]: value },
        },
      );
    } catch (error) {
      pending.drop();
      this.#onExit(null, null, error);
      return;
    }

    const child = this.#child;
    if (child.pid === undefined) pending.drop();
    else void this.exited.then(pending.watch(child.pid));

    child.on("error", (error) => this.#onExit(null, null, error));
    child.on("exit", (code, signal) => this.#onExit(code, signal));
    // Preloaded code, such as Node's `--watch` mode, may send messages too.
    child.on("message", (message: { readonly kronReport?: HostReport } | null) => {
      if (message?.kronReport !== undefined) this.#onReport(message.kronReport);
    });

    // Only the child process handle should keep us alive, and only while it has attempts. On Bun, the channel has no
    // `unref`, and neither do the streams of a process that failed to spawn.
    child.channel?.unref?.();
    for (const stream of [child.stdout, child.stderr] as (Socket | null | undefined)[]) {
      stream
        ?.setEncoding("utf8")
        .on("data", (text: string) => this.#logOutput(text))
        .unref?.();
    }

    this.#wait(readyTimeoutMs, () => this.#killUnresponsive());
  }

  #onReport({ messages, rssBytes }: HostReport): void {
    if (this.#isClosed || this.#hasExited) return;

    if (!this.isReady) this.#becomeReady();
    this.#responseTimeout?.reset();

    for (const message of messages) {
      if (message.kind === "result") {
        this.#terminations.get(message.id)?.();
        this.#terminations.delete(message.id);
      }
      this.runner.receive(message);
    }

    const { clock, logger } = this.#deps;
    const isTooLarge = this.#limits.maxMemoryBytes > 0 && rssBytes > this.#limits.maxMemoryBytes;
    if (!isTooLarge || !this.isAccepting || clock.monotonicMs() - this.#readyAtMs < memoryCheckDelayMs) return;

    logger.warn({ host: this.#child?.pid, bytes: rssBytes }, "Replacing a module host that exceeded its memory limit");
    this.retire();
  }

  #becomeReady(): void {
    const { clock, unresponsiveTimeoutMs = defaultUnresponsiveTimeoutMs } = this.#deps;
    this.isReady = true;
    this.#readyAtMs = clock.monotonicMs();
    this.#cancelWait?.();
    this.#responseTimeout = new IdleTimeout(clock, unresponsiveTimeoutMs, () => this.#killUnresponsive());

    if (this.runner.activeCount === 0) this.#onIdle();
    else this.runner.sendWaiting();
  }

  #onIdle(): void {
    if (this.#isClosed || this.#hasExited) return;
    if (!this.isAccepting) void this.runner.close();
    else if (this.isReady) {
      this.#child?.unref();
      this.#wait(idleTimeoutMs, () => this.runner.activeCount === 0 && this.retire(), { keepsAlive: false });
    }
  }

  /** Modules run in worker threads, so the host's main thread only goes quiet if the whole process is stuck. */
  #killUnresponsive(): void {
    const pid = this.#child?.pid;
    this.#deps.logger.warn({ host: pid }, "Killing an unresponsive module host");
    this.#finish(new KronError("KRON_RUNNER_LOST", `The process running the attempt stopped responding (pid ${pid})`));
  }

  /** Signals the host and its child processes. */
  #signal(signal: NodeJS.Signals): void {
    const child = this.#child;
    if (child?.pid === undefined || this.#hasExited) return;

    try {
      signalTree(child, signal);
    } catch {
      // The group is gone, so signal just the process.
      child.kill(signal);
    }
  }

  #onExit(exitCode: number | null, signal: string | null, cause?: unknown): void {
    if (this.#hasExited) return;

    const pid = this.#child?.pid ?? null;
    const details = { pid, exitCode, signal };
    if (!this.#isClosed) this.#deps.logger.warn({ host: pid, exitCode, signal, err: cause }, "A module host exited");

    const exitReason = signal === null ? `exited with code ${exitCode}` : `was killed by ${signal}`;
    const how = cause === undefined ? `${exitReason} (pid ${pid})` : `failed to start (${messageOf(cause)})`;
    const message = this.isReady
      ? `The process running the attempt ${how}`
      : `The module's process never became ready: it ${how}`;
    this.#finish(
      new KronError("KRON_RUNNER_LOST", message, { details, cause, hint: "See Kron's log for the process's output" }),
    );
  }

  #finish(error: KronError): void {
    const wasStable = this.#deps.clock.monotonicMs() - this.#readyAtMs >= stableMs;
    // An attempt that crashes its own host gets a retry backoff, and shouldn't delay the next one.
    const isBlameless = this.#isClosed || (this.#deps.isExclusive && this.isReady);
    const recentCrashCount = wasStable ? 0 : this.crashCount;
    this.crashCount = isBlameless ? 0 : recentCrashCount + 1;

    // The programs that its modules started may have outlived it.
    this.#signal("SIGKILL");
    this.#hasExited = true;
    this.isAccepting = false;
    this.#responseTimeout?.stop();
    for (const cancel of [this.#cancelWait, ...this.#terminations.values()]) cancel?.();

    this.runner.onPoolLost(error, "process-killed");
    this.#resolveExited();
  }

  /** Logs the host's own output, which comes from native code or from Node when it crashes. */
  #logOutput(text: string): void {
    if (this.#loggedChunkCount >= maxLoggedChunks) return;

    this.#loggedChunkCount += 1;
    const more = this.#loggedChunkCount === maxLoggedChunks ? { note: "Further output is suppressed" } : {};
    this.#deps.logger.info(
      { host: this.#child?.pid, output: text.slice(0, maxChunkChars), ...more },
      "Module host output",
    );
  }
}

/** Only one process can use an inspector port, and the other flags only make sense for this process's entry point. */
const excludedFlags = /^--(inspect|debug|input-type|check|test|watch)|^-c$/;
/** Flags that take inline code, either after an equals sign or as the next argument. */
const inlineCodeFlags = /^(--eval|--print|-e|-p|-pe)(=|$)/;

/** Filters `execArgv` down to the flags that make sense for a process running a different file. */
export function hostArguments(execArgv: readonly string[]): string[] {
  const args: string[] = [];
  for (let at = 0; at < execArgv.length; at++) {
    const argument = execArgv[at] as string;
    if (inlineCodeFlags.test(argument)) at += argument.includes("=") ? 0 : 1;
    else if (!excludedFlags.test(argument)) args.push(argument);
    // Drop the flag's value too, as in `--inspect-port 9230`. Node.js would run it as the script.
    else if (execArgv[at + 1]?.startsWith("-") === false) at += 1;
  }
  return args;
}
