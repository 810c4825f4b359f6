/**
 * One host process, with a pool of threads for modules: its start, its connection and its end. The end is noticed by
 * the exit of the process or the loss of its connection, whichever comes first. Its attempts are lost at that moment.
 */

import { type ChildProcess, spawn } from "node:child_process";
import type { Socket } from "node:net";
import { KronError } from "../core/errors.ts";
import type { AttemptOrder, CancelWait, Clock, Link, Logger, OutputFile, Random } from "../ports.ts";
import type { ChildProcessHandle, ChildProcessListener } from "../supervisor/child-driver.ts";
import type { Expected, Reaper } from "../supervisor/reaper.ts";
import { randomId } from "../system/system.ts";
import type { OutputSink } from "./callback-context.ts";
import { visibleTo } from "./environment.ts";
import { encodeHostSettings, hostVariable } from "./host-settings.ts";
import { findHostEntry } from "./own-files.ts";
import { RemoteRunner } from "./remote-runner.ts";

/** What host processes are created from. */
export interface HostParts {
  readonly dataDir: string;
  readonly baseDir: string;
  /** Threads of each host. */
  readonly threads: number;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly output: OutputSink;
  readonly outputOf: (order: AttemptOrder) => OutputFile | undefined;
  readonly reaper: Reaper;
  /**
   * A host counts as frozen and is killed after this time without a message; default 30 s. It sends one every second.
   */
  readonly silentMsMax?: number;
}

/** Receives events of a host, besides the state table of its child process. */
export interface HostListener extends ChildProcessListener {
  /** Reports resident memory, about once a second. */
  memory(bytes: number): void;
}

const hostEntry = findHostEntry();
const linesKeptMax = 100;
const lineCharsMax = 4_096;
/** How long a host may run after its connection was lost, before it is killed. */
const endMsMax = 2_000;
const silentMsMaxDefault = 30_000;

/** A host process that was started. */
export class HostProcess implements ChildProcessHandle {
  /** The key that it sends when it connects. */
  readonly key: string;
  readonly #parts: HostParts;
  readonly #listener: HostListener;
  readonly #child: ChildProcess;
  readonly #forget: () => void;
  #remote: RemoteRunner | undefined;
  #pulse: Pulse | undefined;
  #isReady = false;
  #hasExited = false;
  #lineCount = 0;

  constructor(parts: HostParts, listener: HostListener) {
    this.#parts = parts;
    this.#listener = listener;
    this.key = randomId(parts.random, 16);
    const expected = parts.reaper.expect();
    this.#child = start(parts, this.key, expected);
    const { pid } = this.#child;
    if (pid === undefined) expected.drop();
    this.#forget = pid === undefined ? () => undefined : expected.watch(pid);
    this.#child.on("error", (error) => this.#exited(undefined, undefined, error));
    this.#child.on("exit", (code, signal) => this.#exited(code ?? undefined, signal ?? undefined, undefined));
    // An idle host does not keep this process running. A busy one does, through its child process: see `setBusy`.
    this.#child.unref();
    for (const pipe of [this.#child.stdin, this.#child.stdout, this.#child.stderr]) (pipe as Socket | null)?.unref();
    // Ignored: the exit of the process follows, and is handled.
    this.#child.stdin?.on("error", () => undefined);
    for (const stream of [this.#child.stdout, this.#child.stderr]) {
      stream?.setEncoding("utf8").on("data", (text: string) => this.#say(text));
    }
  }

  get pid(): number | undefined {
    return this.#child.pid;
  }

  /** Whether it has ever connected. */
  get isAttached(): boolean {
    return this.#remote !== undefined;
  }

  /** Executes attempts in the host, once it is ready. */
  get remote(): RemoteRunner | undefined {
    return this.#isReady ? this.#remote : undefined;
  }

  /** Takes the connection of the host. */
  attach(link: Link): void {
    const { clock, output, outputOf, logger, silentMsMax = silentMsMaxDefault } = this.#parts;
    this.#pulse = new Pulse(clock, silentMsMax, () => this.#frozen());
    this.#remote = new RemoteRunner(link, {
      clock,
      output,
      outputOf,
      hasQueue: true,
      onReady: () => {
        this.#isReady = true;
        this.#listener.ready();
      },
      onMemory: (bytes) => {
        this.#pulse?.beat();
        this.#listener.memory(bytes);
      },
      onLog: (level, message, fields) => logger[level]({ ...fields, host: this.pid }, message),
      onStuck: () => this.signal("kill"),
    });
    link.onClose(() => this.#cutOff());
  }

  /** Whether it keeps this process running. */
  setBusy(isBusy: boolean): void {
    if (isBusy) this.#child.ref();
    else this.#child.unref();
  }

  /** See `ChildProcessHandle`. */
  signal(how: "term" | "kill"): void {
    const { pid } = this;
    if (pid === undefined || this.#hasExited) return;
    // The host ends when its input does. SIGTERM is for the processes that its modules have started.
    this.#child.stdin?.destroy();
    try {
      process.kill(-pid, how === "kill" ? "SIGKILL" : "SIGTERM");
    } catch {
      // The group has ended, or the platform has no process groups: signal the process alone.
      this.#child.kill(how === "kill" ? "SIGKILL" : "SIGTERM");
    }
  }

  /** Modules run in threads of their own, so the host's main thread is silent only when the whole process is frozen. */
  #frozen(): void {
    const { pid } = this;
    this.#parts.logger.warn({ host: pid }, "A process that executes modules does not react, and is killed");
    this.#remote?.lose(
      new KronError("KRON_RUNNER_LOST", `The process of the attempt did not react (pid ${pid ?? "?"})`),
    );
    this.signal("kill");
  }

  /** A host without a connection ends by itself. If it does not, it is killed. */
  #cutOff(): void {
    this.#pulse?.stop();
    if (this.#hasExited) return;
    const cancelWait = this.#parts.clock.wakeAfter(endMsMax, () => this.signal("kill"), false);
    this.#child.once("exit", cancelWait);
  }

  #exited(code: number | undefined, signal: string | undefined, error: Error | undefined): void {
    if (this.#hasExited) return;
    this.#hasExited = true;
    this.#forget();
    this.#remote?.lose(hostLost(this.pid, code, signal));
    this.#listener.exited({ code, signal, isFailure: code !== 0, error });
  }

  /** Logs output of the process itself: from native code, or from Node when it crashes. */
  #say(text: string): void {
    if (this.#lineCount >= linesKeptMax) return;
    this.#lineCount += 1;
    const isLast = this.#lineCount === linesKeptMax;
    const more = isLast ? { note: "Nothing more of its output is shown" } : {};
    this.#parts.logger.info({ host: this.pid, output: text.slice(0, lineCharsMax), ...more }, "Output of a host");
  }
}

function start(parts: HostParts, key: string, { variable }: Expected): ChildProcess {
  const { dataDir, baseDir, threads } = parts;
  const [name, value] = variable;
  const settings = encodeHostSettings({ dataDir, key, threads });
  return spawn(process.execPath, [...hostArguments(process.execArgv), hostEntry()], {
    cwd: baseDir,
    detached: true,
    // Standard input closes when this process ends, even if the connection stays open. The host then ends too.
    stdio: ["pipe", "pipe", "pipe"],
    env: { ...visibleTo(process.env), [name]: value, [hostVariable]: settings },
  });
}

function hostLost(pid: number | undefined, code: number | undefined, signal: string | undefined): KronError {
  const how = signal === undefined ? `exited with code ${code ?? "?"}` : `was ended by ${signal}`;
  return new KronError("KRON_RUNNER_LOST", `The process that executed the attempt ${how} (pid ${pid ?? "?"})`, {
    details: { pid: pid ?? null, exitCode: code ?? null, signal: signal ?? null },
  });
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

/** Consecutive silent checks before a process counts as frozen. */
const silentChecksMax = 6;

/**
 * Detects a frozen process, which should send a message every second. It counts checks, not time: if the machine
 * slept or this process was busy, messages that arrived meanwhile are read between two checks.
 */
export class Pulse {
  readonly #clock: Clock;
  readonly #everyMs: number;
  readonly #onSilent: () => void;
  #silentChecks = 0;
  #cancelWait: CancelWait;

  /** `onSilent` is called once, after `silentMsMax` or a little more without a message. */
  constructor(clock: Clock, silentMsMax: number, onSilent: () => void) {
    this.#clock = clock;
    this.#everyMs = silentMsMax / silentChecksMax;
    this.#onSilent = onSilent;
    this.#cancelWait = this.#checkLater();
  }

  /** Notes a message from the process. */
  beat(): void {
    this.#silentChecks = 0;
  }

  /** Ends the watch. */
  stop(): void {
    this.#cancelWait();
  }

  #checkLater(): CancelWait {
    return this.#clock.wakeAfter(this.#everyMs, () => this.#check(), false);
  }

  #check(): void {
    this.#silentChecks += 1;
    // The first check may come directly after a message, so it does not count.
    if (this.#silentChecks > silentChecksMax) this.#onSilent();
    else this.#cancelWait = this.#checkLater();
  }
}
