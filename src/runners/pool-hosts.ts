/**
 * Executes modules in host processes. A host is a process with a pool of threads, which connects to this runtime's
 * socket. A module that asks for a process gets its own host; all others share one.
 */

import { assert } from "../core/assert.ts";
import { KronError } from "../core/errors.ts";
import { isPlainObject } from "../core/options/option-reader.ts";
import type { ModuleTarget } from "../core/target.ts";
import type { AttemptEnd, AttemptHandle, AttemptOrder, CancelWait, Link, TargetRunner } from "../ports.ts";
import type { ExitInfo } from "../supervisor/child.ts";
import {
  ChildDriver,
  type ChildProcessHandle,
  type ChildProcessListener,
  exitText,
} from "../supervisor/child-driver.ts";
import { type ChildPolicy, defaultChildPolicy } from "../supervisor/child-policy.ts";
import type { HostRegistry } from "./host-listener.ts";
import { type HostParts, HostProcess } from "./host-process.ts";
import { attemptStopped, WaitingAttempt } from "./waiting-attempt.ts";

/** Maximum number of hosts. Idle ones end when another is needed. */
const hostsMax = 64;

/** Executes modules in hosts. */
export class PoolHosts implements TargetRunner, HostRegistry {
  readonly #parts: HostParts;
  readonly #hosts = new Map<string, PoolHost>();
  readonly #retired = new Set<PoolHost>();
  /** Processes that may connect, by their keys. */
  readonly #processes = new Map<string, HostProcess>();

  constructor(parts: HostParts) {
    this.#parts = parts;
  }

  /** Process ids of the hosts there are. */
  pids(): number[] {
    return [...this.#processes.values()].flatMap(({ pid }) => (pid === undefined ? [] : [pid]));
  }

  start(order: AttemptOrder, done: (end: AttemptEnd) => void): AttemptHandle {
    const { target } = order;
    assert(target.kind === "module", "hosts are given modules");
    const key = hostKeyOf(target);
    let host = this.#hosts.get(key);
    if (host === undefined) {
      if (this.#hosts.size >= hostsMax) this.#forgetUnused();
      if (this.#hosts.size >= hostsMax) {
        done({ kind: "failed", error: tooMany() });
        return { abort: () => undefined };
      }
      host = this.#makeHost(target.maxMemoryBytes);
      this.#hosts.set(key, host);
    }
    return host.start(order, done);
  }

  async close(): Promise<void> {
    await Promise.all([...this.#hosts.values(), ...this.#retired].map((host) => host.close()));
  }

  #makeHost(maxMemoryBytes: number): PoolHost {
    return new PoolHost({
      ...this.#parts,
      maxMemoryBytes,
      started: (process) => this.#processes.set(process.key, process),
      gone: (process) => this.#processes.delete(process.key),
    });
  }

  /** See `HostRegistry`. */
  hosts(): readonly object[] {
    return [...this.#hosts].map(([key, host]) => ({ key, ...host.view() }));
  }

  /** See `HostRegistry`. */
  renew(): void {
    for (const [key, host] of this.#hosts) {
      this.#hosts.delete(key);
      this.#retired.add(host);
      void host.retire().then(() => this.#retired.delete(host));
    }
  }

  /** See `HostRegistry`. */
  attach(params: unknown, link: Link): null {
    const key = isPlainObject(params) ? params.key : undefined;
    const process = typeof key === "string" ? this.#processes.get(key) : undefined;
    if (process === undefined || process.isAttached) {
      throw new KronError("KRON_UNAUTHORIZED", "Expected a host that this runtime has started, got another process");
    }
    process.attach(link);
    return null;
  }

  #forgetUnused(): void {
    for (const [key, host] of this.#hosts) if (host.isUnused) this.#hosts.delete(key);
  }
}

/** Modules with the same key share a host. A module that asks for a process has a key of its own, by file. */
function hostKeyOf({ path, isolate, maxMemoryBytes }: ModuleTarget): string {
  return isolate === "process" ? `${maxMemoryBytes} ${path}` : String(maxMemoryBytes);
}

function tooMany(): KronError {
  return new KronError("KRON_RUNNER_LOST", `Expected at most ${hostsMax} modules in processes of their own at a time`, {
    hint: 'Use isolate: "thread" for modules that can share a process',
  });
}

const policy: ChildPolicy = {
  ...defaultChildPolicy,
  // A host exits with 0 after it lost its connection or was asked to end. The next attempt starts another.
  restart: "on-failure",
  readyTimeoutMs: 60_000,
  stopTimeoutMs: 5_000,
  backoffCapMs: 30_000,
  // Never given up, as timers of other modules need it too. The backoff limits the cost.
  restartsMax: Number.MAX_SAFE_INTEGER,
};
/** A host without attempts ends after this time. */
const idleMsMax = 60_000;
/** The memory of a host is checked only after this time. */
const settledMsMin = 2_000;

/** What a `PoolHost` needs besides the parts of its processes. */
interface PoolHostParts extends HostParts {
  /** Resident bytes above which the process is replaced; 0 means no limit. */
  readonly maxMemoryBytes: number;
  /** Called with each process that is started, so that it is recognised when it connects. */
  readonly started: (process: HostProcess) => void;
  readonly gone: (process: HostProcess) => void;
}

/**
 * One host process for modules: starts it with its first attempt, restarts it after a crash, and ends it when idle.
 */
class PoolHost implements TargetRunner {
  readonly #parts: PoolHostParts;
  readonly #driver: ChildDriver;
  readonly #processes = new Set<HostProcess>();
  /** Attempts that wait for a process. The limit on concurrent attempts bounds their number. */
  #waiting: WaitingAttempt[] = [];
  #activeCount = 0;
  #cancelIdleWait: CancelWait | undefined;
  #whenIdle: (() => void) | undefined;
  #readyAtMs = 0;
  #isClosed = false;

  constructor(parts: PoolHostParts) {
    this.#parts = parts;
    this.#driver = new ChildDriver({
      policy,
      clock: parts.clock,
      processes: { spawn: (listener) => this.#spawn(listener), drain: (child) => this.#drain(child) },
      report: (report, pid) => {
        const isExpected = this.#isClosed || report.what === "ready" || report.what === "stopped";
        const isQuiet = isExpected || (report.what === "exited" && !report.exit.isFailure);
        parts.logger[isQuiet ? "debug" : "warn"]({ host: pid, ...report }, `A host of modules: ${report.what}`);
      },
    });
  }

  /** Whether it has neither a process nor attempts. */
  get isUnused(): boolean {
    return this.#activeCount === 0 && this.#driver.isOver;
  }

  /** Its state, as plain data. */
  view(): object {
    const { state, current, restartCount } = this.#driver;
    return { pid: current?.pid ?? null, state, running: this.#activeCount, restarts: restartCount };
  }

  start(order: AttemptOrder, done: (end: AttemptEnd) => void): AttemptHandle {
    this.#noteActive(1);
    const ended = (end: AttemptEnd): void => {
      this.#noteActive(-1);
      done(end);
    };
    const remote = this.#current?.remote;
    if (remote?.isOpen === true) return remote.start(order, ended);
    const waiting = new WaitingAttempt(order, ended, this.#parts.clock);
    if (this.#isClosed) waiting.end({ kind: "lost", error: attemptStopped() });
    else {
      this.#waiting.push(waiting);
      this.#driver.start();
    }
    return waiting;
  }

  /** Closes it when it has no attempts. */
  async retire(): Promise<void> {
    if (this.#activeCount > 0) {
      await new Promise<void>((resolve) => {
        this.#whenIdle = resolve;
      });
    }
    await this.close();
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#cancelIdleWait?.();
    for (const waiting of this.#waiting.splice(0)) waiting.end({ kind: "lost", error: attemptStopped() });
    for (const { remote } of this.#processes) void remote?.close();
    await this.#driver.stop();
  }

  get #current(): HostProcess | undefined {
    const { current } = this.#driver;
    for (const process of this.#processes) if (process === current) return process;
    return undefined;
  }

  #spawn(listener: ChildProcessListener): HostProcess {
    let wasReady = false;
    const process: HostProcess = new HostProcess(this.#parts, {
      ready: () => {
        wasReady = true;
        this.#readyAtMs = this.#parts.clock.monotonicMs();
        listener.ready();
        this.#release();
      },
      exited: (exit) => {
        this.#processes.delete(process);
        this.#parts.gone(process);
        if (!wasReady) this.#refuse(notStarted(exit));
        listener.exited(exit);
        // Attempts that arrived after the connection was lost need a new process.
        if (this.#waiting.length > 0) this.#driver.start();
      },
      memory: (bytes) => this.#memory(process, bytes),
    });
    this.#processes.add(process);
    process.setBusy(this.#activeCount > 0);
    this.#parts.started(process);
    return process;
  }

  /** Sends the waiting attempts to the process, which is ready now. */
  #release(): void {
    const remote = this.#current?.remote;
    if (remote === undefined) return;
    for (const waiting of this.#waiting.splice(0)) waiting.begin(remote);
  }

  /** A process ended before it was ready: fails the waiting attempts, as the next start may fail too. */
  #refuse(error: KronError): void {
    for (const waiting of this.#waiting.splice(0)) waiting.end({ kind: "lost", error });
  }

  #drain(child: ChildProcessHandle): Promise<void> {
    for (const process of this.#processes)
      if (process === child) return process.remote?.whenIdle() ?? Promise.resolve();
    return Promise.resolve();
  }

  #memory(process: HostProcess, bytes: number): void {
    const { maxMemoryBytes, clock } = this.#parts;
    if (maxMemoryBytes === 0 || bytes <= maxMemoryBytes || process !== this.#current) return;
    if (clock.monotonicMs() - this.#readyAtMs >= settledMsMin) void this.#driver.noteMemoryHigh(bytes);
  }

  #noteActive(change: 1 | -1): void {
    this.#activeCount += change;
    if (this.#activeCount > 1 || (this.#activeCount === 1 && change === -1)) return;
    this.#cancelIdleWait?.();
    this.#cancelIdleWait = undefined;
    const isBusy = this.#activeCount > 0;
    for (const process of this.#processes) process.setBusy(isBusy);
    if (isBusy || this.#isClosed) return;
    this.#whenIdle?.();
    this.#cancelIdleWait = this.#parts.clock.wakeAfter(idleMsMax, () => void this.#driver.stop(), false);
  }
}

function notStarted(exit: ExitInfo): KronError {
  return new KronError("KRON_RUNNER_LOST", `The process for the module ended before it was ready: ${exitText(exit)}`, {
    hint: "See the runtime's log for its output",
  });
}
