/**
 * Executes modules in hosts. A host is a child process with a pool of threads (`module-host-main.ts`). It gets the messages of
 * `module-protocol.ts` over Node's IPC channel, and ends when that closes. A module that asks for a process gets its own host; all
 * others share one.
 */

import { type ChildProcess, spawn } from "node:child_process";
import { existsSync, realpathSync } from "node:fs";
import type { Socket } from "node:net";
import type { ModuleTarget } from "../../core/model/definition.ts";
import { doubledMs } from "../../core/model/retry.ts";
import type { AttemptEnd, AttemptHandle, AttemptOrder, CancelWait, TargetRunner } from "../../ports.ts";
import { KronError } from "../../primitives/errors.ts";
import { ownFile } from "../../system/process/package-files.ts";
import { ownGroup, type Reaper, signalTree } from "../../system/process/reaper.ts";
import { Silence } from "../../system/waiting.ts";
import { visibleTo } from "../environment.ts";
import { entryPath, type PoolMessage, type PoolRequest, type TaskPool } from "./module-protocol.ts";
import { ModuleRunner, type RunnerParts } from "./module-runner.ts";

/** What hosts are created from. `threads` is the number in each host. */
export interface HostParts extends RunnerParts {
  readonly reaper: Reaper;
  /** A host counts as frozen and is killed after this time without a message; default 30 s. It sends one every second. */
  readonly silentMsMax?: number;
}

/** What a host sends: the messages of its pool, and its resident memory. Its first report says that it is ready. */
export interface HostReport {
  readonly messages: readonly PoolMessage[];
  readonly rssBytes: number;
}

const entryName = "./module-host-main.js";
/** While a deployment has deleted the file, hosts use this path: they then fail at their start, and their attempts are interrupted. */
const firstEntry = ownFile(entryName, () => import.meta.url);
/** Maximum number of hosts. */
const hostsMax = 64;
const readyMsMax = 60_000;
const silentMsMaxDefault = 30_000;
/** A host without attempts ends after this time. */
const idleMsMax = 60_000;
/** Time for a host to end a thread by force, and to end itself. Then it is killed. */
const terminateMsMax = 2_000;
const endMsMax = 5_000;
/** The memory of a host is checked only after this time. */
const settledMsMin = 2_000;
/** Hosts that crash sooner than `stableMs` after their start are started again at once, then after 1 s, 2 s, and so on. */
const stableMs = 10_000;
const backoffMsMin = 1_000;
const backoffMsMax = 30_000;
const linesKeptMax = 100;
const lineCharsMax = 4_096;

/** The hosts of a runtime. */
export class ModuleHosts implements TargetRunner {
  readonly #parts: HostParts;
  /** The latest host of each key. One that has crashed stays here until another replaces it. */
  readonly #latest = new Map<string, Host>();
  /** Hosts whose processes have not ended. */
  readonly #living = new Set<Host>();

  /** Throws `KRON_MODULE_UNUSABLE` when a bundler has left out the file that hosts start with. */
  constructor(parts: HostParts) {
    this.#parts = parts;
    entryPath(entryName, firstEntry);
  }

  start(order: AttemptOrder, done: (end: AttemptEnd) => void): AttemptHandle {
    const { path, isolate, maxMemoryBytes } = order.target as ModuleTarget;
    const key = isolate === "process" ? `${maxMemoryBytes} ${path}` : String(maxMemoryBytes);
    const latest = this.#latest.get(key);
    if (latest?.isOpen === true) return latest.runner.start(order, done);
    if (this.#latest.size >= hostsMax)
      for (const [old, { isOpen }] of this.#latest) if (!isOpen) this.#latest.delete(old);
    if (this.#latest.size >= hostsMax) {
      const message = `Expected at most ${hostsMax} modules in processes of their own at a time`;
      const hint = 'Use isolate: "thread" for modules that can share a process';
      done({ kind: "failed", error: new KronError("KRON_RUNNER_LOST", message, { hint }) });
      return { abort: () => undefined };
    }
    const host = new Host(this.#parts, maxMemoryBytes, latest?.crashCount ?? 0);
    this.#latest.set(key, host);
    this.#living.add(host);
    void host.ended.then(() => this.#living.delete(host));
    return host.runner.start(order, done);
  }

  async close(): Promise<void> {
    await Promise.all([...this.#living].map(({ runner }) => runner.close()));
  }

  /** The hosts that take attempts, as plain data. */
  views(): HostView[] {
    return [...this.#latest].filter(([, host]) => host.isOpen).map(([key, host]) => ({ key, ...host.view() }));
  }

  /** Later attempts get new hosts. The present ones end after their attempts. */
  renew(): void {
    for (const host of this.#latest.values()) host.retire();
    this.#latest.clear();
  }
}

/** A host, as `kron ps` shows it. */
export interface HostView {
  readonly key: string;
  readonly pid: number | null;
  readonly state: "starting" | "ready";
  readonly running: number;
  /** How many hosts before it have crashed in a row. */
  readonly restarts: number;
}

/** One host process, from the wait before its start to its end, and the runner of its attempts. */
class Host implements TaskPool {
  readonly runner: ModuleRunner;
  readonly ended: Promise<void>;
  isReady = false;
  /** Whether it takes further attempts. */
  isOpen = true;
  /** How many hosts have crashed in a row. After its end that includes this one. */
  crashCount: number;
  readonly #parts: HostParts;
  readonly #maxMemoryBytes: number;
  #child: ChildProcess | undefined;
  #onEnded: () => void = () => undefined;
  /** Cancels the one wait of its present state: for the start, for the first message, for further attempts, or for its end. */
  #cancelWait: CancelWait | undefined;
  /** The waits for threads that were told to end, by task. */
  readonly #terminations = new Map<number, CancelWait>();
  #silence: Silence | undefined;
  #readyAtMs = Number.POSITIVE_INFINITY;
  #lineCount = 0;
  #isClosed = false;
  #hasEnded = false;

  constructor(parts: HostParts, maxMemoryBytes: number, crashCount: number) {
    // `baseDir` may be a link that a deployment changes. A host stays with the release that it began with.
    const baseDir = existsSync(parts.baseDir) ? realpathSync(parts.baseDir) : parts.baseDir;
    this.#parts = { ...parts, baseDir };
    this.#maxMemoryBytes = maxMemoryBytes;
    this.crashCount = crashCount;
    this.runner = new ModuleRunner(this.#parts, this, () => this.#noteIdle());
    this.ended = new Promise((resolve) => {
      this.#onEnded = resolve;
    });
    this.#wait(crashCount < 2 ? 0 : doubledMs(backoffMsMin, crashCount - 2, backoffMsMax), () => this.#spawn());
  }

  view(): Omit<HostView, "key"> {
    const state = this.isReady ? "ready" : "starting";
    return { pid: this.#child?.pid ?? null, state, running: this.runner.activeCount, restarts: this.crashCount };
  }

  send(request: PoolRequest): void {
    // An error is ignored: the exit of the process follows, and is handled.
    this.#child?.send(request, () => undefined);
    if (request.kind === "task") this.#child?.ref();
    if (request.kind !== "terminate") return;
    this.#terminations.set(
      request.id,
      this.#parts.clock.wakeAfter(terminateMsMax, () => this.#signal("SIGKILL")),
    );
  }

  /** Takes no further attempts, and ends after the last one. */
  retire(): void {
    this.isOpen = false;
    if (this.runner.activeCount === 0) void this.runner.close();
  }

  close(): Promise<void> {
    if (this.#isClosed || this.#hasEnded) return this.ended;
    this.#isClosed = true;
    this.isOpen = false;
    this.#silence?.stop();
    this.#wait(endMsMax, () => this.#signal("SIGKILL"));
    if (this.#child === undefined) this.#exited(0, null);
    else if (this.#child.connected) this.#child.disconnect();
    // The host ignores SIGTERM. It is for the processes that its modules have started.
    this.#signal("SIGTERM");
    return this.ended;
  }

  #wait(ms: number, wake: () => void, keepsAlive = true): void {
    this.#cancelWait?.();
    this.#cancelWait = this.#parts.clock.wakeAfter(ms, wake, keepsAlive);
  }

  #spawn(): void {
    const { baseDir, threads, reaper } = this.#parts;
    const expected = reaper.expect();
    const [name, value] = expected.variable;
    try {
      this.#child = spawn(
        process.execPath,
        [...hostArguments(process.execArgv), entryPath(entryName, firstEntry), String(threads)],
        {
          cwd: baseDir,
          ...ownGroup,
          stdio: ["ignore", "pipe", "pipe", "ipc"],
          serialization: "advanced",
          env: { ...visibleTo(process.env), [name]: value },
        },
      );
    } catch (error) {
      expected.drop();
      this.#exited(null, null, error);
      return;
    }
    const child = this.#child;
    if (child.pid === undefined) expected.drop();
    else void this.ended.then(expected.watch(child.pid));
    child.on("error", (error) => this.#exited(null, null, error));
    child.on("exit", (code, signal) => this.#exited(code, signal));
    // Code that Node loads first, such as that of `--watch`, may send messages too.
    child.on("message", (sent: { readonly kronReport?: HostReport } | null) => {
      if (sent?.kronReport !== undefined) this.#received(sent.kronReport);
    });
    // Only the process itself keeps this one running, and only while it has attempts.
    // The channel of Bun has no such method.
    child.channel?.unref?.();
    for (const stream of [child.stdout, child.stderr] as (Socket | null | undefined)[]) {
      stream
        ?.setEncoding("utf8")
        .on("data", (text: string) => this.#logOutput(text))
        .unref();
    }
    this.#wait(readyMsMax, () => this.#killFrozen());
  }

  #received({ messages, rssBytes }: HostReport): void {
    if (this.#isClosed || this.#hasEnded) return;
    if (!this.isReady) this.#becomeReady();
    this.#silence?.noteMessage();
    for (const message of messages) {
      if (message.kind === "result") {
        this.#terminations.get(message.id)?.();
        this.#terminations.delete(message.id);
      }
      this.runner.receive(message);
    }
    const { clock, logger } = this.#parts;
    const isTooLarge = this.#maxMemoryBytes > 0 && rssBytes > this.#maxMemoryBytes;
    if (!isTooLarge || !this.isOpen || clock.monotonicMs() - this.#readyAtMs < settledMsMin) return;
    logger.warn(
      { host: this.#child?.pid, bytes: rssBytes },
      "A host of modules takes too much memory, and is replaced",
    );
    this.retire();
  }

  #becomeReady(): void {
    const { clock, silentMsMax = silentMsMaxDefault } = this.#parts;
    this.isReady = true;
    this.#readyAtMs = clock.monotonicMs();
    this.#cancelWait?.();
    this.#silence = new Silence(clock, silentMsMax, () => this.#killFrozen());
    if (this.runner.activeCount === 0) this.#noteIdle();
    else this.runner.sendWaiting();
  }

  #noteIdle(): void {
    if (this.#isClosed || this.#hasEnded) return;
    if (!this.isOpen) void this.runner.close();
    else if (this.isReady) {
      this.#child?.unref();
      this.#wait(idleMsMax, () => this.runner.activeCount === 0 && this.retire(), false);
    }
  }

  /** Modules run in threads of their own, so the host's main thread is silent only when the whole process is frozen. */
  #killFrozen(): void {
    const pid = this.#child?.pid;
    this.#parts.logger.warn({ host: pid }, "A process that executes modules does not react, and is killed");
    this.#signal("SIGKILL");
    this.#end(new KronError("KRON_RUNNER_LOST", `The process of the attempt did not react (pid ${pid})`));
  }

  /** Signals the host with its child processes. */
  #signal(signal: NodeJS.Signals): void {
    const child = this.#child;
    if (child?.pid === undefined || this.#hasEnded) return;
    try {
      signalTree(child, signal);
    } catch {
      // The group has ended: signal the process alone.
      child.kill(signal);
    }
  }

  #exited(exitCode: number | null, signal: string | null, cause?: unknown): void {
    if (this.#hasEnded) return;
    const pid = this.#child?.pid ?? null;
    const details = { pid, exitCode, signal };
    if (!this.#isClosed)
      this.#parts.logger.warn({ host: pid, exitCode, signal, err: cause }, "A host of modules has ended");
    const ended = signal === null ? `exited with code ${exitCode}` : `was ended by ${signal}`;
    const how = cause === undefined ? `${ended} (pid ${pid})` : "could not be started";
    const message = this.isReady
      ? `The process that executed the attempt ${how}`
      : `The process for the module ended before it was ready: it ${how}`;
    this.#end(
      new KronError("KRON_RUNNER_LOST", message, { details, cause, hint: "See the runtime's log for its output" }),
    );
  }

  #end(error: KronError): void {
    const wasStable = this.#parts.clock.monotonicMs() - this.#readyAtMs >= stableMs;
    this.crashCount = this.#isClosed ? 0 : (wasStable ? 0 : this.crashCount) + 1;
    this.#hasEnded = true;
    this.isOpen = false;
    this.#silence?.stop();
    for (const cancel of [this.#cancelWait, ...this.#terminations.values()]) cancel?.();
    this.runner.lose(error, "process-killed");
    this.#onEnded();
  }

  /** Logs output of the process itself: from native code, or from Node when it crashes. */
  #logOutput(text: string): void {
    if (this.#lineCount >= linesKeptMax) return;
    this.#lineCount += 1;
    const more = this.#lineCount === linesKeptMax ? { note: "Nothing more of its output is shown" } : {};
    this.#parts.logger.info(
      { host: this.#child?.pid, output: text.slice(0, lineCharsMax), ...more },
      "Output of a host",
    );
  }
}

/** Only one process can use an inspector's port, and code on the command line is meant for this process alone. */
const notForHosts = /^--(inspect|debug|input-type|check|test|watch)|^-c$/;
/** These take code as the next argument, unless it follows an equals sign. */
const withCode = /^(--eval|--print|-e|-p|-pe)(=|$)/;

/** The arguments of `execArgv` that make sense for a process that runs another file. */
export function hostArguments(execArgv: readonly string[]): string[] {
  const kept: string[] = [];
  for (let at = 0; at < execArgv.length; at++) {
    const argument = execArgv[at] as string;
    if (withCode.test(argument)) at += argument.includes("=") ? 0 : 1;
    else if (!notForHosts.test(argument)) kept.push(argument);
  }
  return kept;
}
