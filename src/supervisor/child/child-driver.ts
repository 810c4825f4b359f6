/**
 * Executes the actions of a child's state table and reports the results to it as events: starts processes through an
 * interface, keeps the one timer, and drains processes that were replaced. It does not know how processes are started.
 */

import { formatDuration } from "../../core/time/duration.ts";
import type { CancelWait, Clock } from "../../ports.ts";
import { unreachable } from "../../primitives/assert.ts";
import { KronError } from "../../primitives/errors.ts";
import {
  type Child,
  type ChildAction,
  type ChildEvent,
  type ChildPolicy,
  type ChildReport,
  type ChildState,
  type ExitInfo,
  newChild,
  type ReloadFailure,
} from "./child.ts";
import { stepChild } from "./child-table.ts";

/** A process that was started. */
export interface ChildProcessHandle {
  readonly pid: number | undefined;
  /** Asks it to end, or kills it with its child processes. No effect after it has ended. */
  signal(how: "term" | "kill"): void;
}

/** Receives events of a process; never called from within `spawn`. */
export interface ChildProcessListener {
  ready(): void;
  /** Called exactly once. */
  exited(exit: ExitInfo): void;
}

/** Starts processes, and drains them. */
export interface ChildProcesses {
  spawn(listener: ChildProcessListener): ChildProcessHandle;
  /** Gives the process no more work. Resolves when it has finished its current work; never rejects. */
  drain(process: ChildProcessHandle): Promise<void>;
}

/** What a driver needs. */
export interface ChildDriverOptions {
  readonly processes: ChildProcesses;
  readonly policy: ChildPolicy;
  readonly clock: Clock;
  /** Receives reports for the log; `pid` is the process concerned, if there is one. */
  readonly report: (report: ChildReport, pid: number | undefined) => void;
}

interface Waiter {
  readonly resolve: () => void;
  readonly reject: (error: KronError) => void;
}

/** Keeps one child process alive. */
export class ChildDriver {
  readonly #options: ChildDriverOptions;
  #child: Child = newChild;
  #current: ChildProcessHandle | undefined;
  #next: ChildProcessHandle | undefined;
  /** Replaced processes that have not ended, with the timer that kills each. */
  readonly #retired = new Map<ChildProcessHandle, CancelWait>();
  #cancelTimer: CancelWait | undefined;
  #cancelFinish: CancelWait | undefined;
  /** Callers that wait for a new process to be ready. */
  #reloads: Waiter[] = [];
  #gone: (() => void)[] = [];

  constructor(options: ChildDriverOptions) {
    this.#options = options;
  }

  get state(): ChildState["kind"] {
    return this.#child.state.kind;
  }

  /** The current process, if there is one. */
  get current(): ChildProcessHandle | undefined {
    return this.#current;
  }

  /** Number of restarts within the window of the policy. */
  get restartCount(): number {
    return this.#child.restartsAtMs.length;
  }

  /** Whether no process is left and none will start automatically. */
  get isOver(): boolean {
    const { state } = this;
    return (state === "stopped" || state === "failed") && this.#retired.size === 0;
  }

  /** Starts a process, unless one runs. */
  start(): void {
    this.#step({ kind: "startAsked" });
  }

  /** Asks the process to end. Resolves when none is left. */
  stop(): Promise<void> {
    this.#step({ kind: "stopAsked" });
    return this.whenOver();
  }

  /** Kills the process and its child processes. */
  force(): void {
    this.#step({ kind: "forceAsked" });
  }

  /** Resolves when no process is left and none will start automatically. */
  whenOver(): Promise<void> {
    if (this.isOver) return Promise.resolve();
    return new Promise((resolve) => this.#gone.push(resolve));
  }

  /**
   * Replaces the process. Resolves when the new one is ready. If it does not become ready, the old one stays, and this
   * rejects with `KRON_APP_FAILED` and the reason.
   */
  reload(): Promise<void> {
    return this.#renew({ kind: "reloadAsked" });
  }

  /** Ends the process, then starts another. Resolves and rejects as `reload`, but no old process stays. */
  restart(): Promise<void> {
    return this.#renew({ kind: "restartAsked" });
  }

  /** Reports that the process takes more memory than allowed. If it is ready, this is a `reload`; resolves with its error, if any. */
  async noteMemoryHigh(bytes: number): Promise<unknown> {
    if (this.state !== "ready") return undefined;
    return this.#renew({ kind: "memoryHigh", bytes }).catch((error: unknown) => error);
  }

  #renew(event: ChildEvent): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#reloads.push({ resolve, reject });
      this.#step(event);
    });
  }

  #step(event: ChildEvent): void {
    const { policy, clock } = this.#options;
    const { child, actions } = stepChild(this.#child, event, policy, clock.monotonicMs());
    this.#child = child;
    for (const action of actions) this.#do(action);
    this.#checkOver();
  }

  #do(action: ChildAction): void {
    switch (action.do) {
      case "spawn":
        this.#spawn(action.role);
        break;
      case "signal":
        this.#current?.signal(action.how);
        break;
      case "finish":
        if (this.#current !== undefined) void this.#finish(this.#current);
        break;
      case "promote":
        if (this.#current !== undefined) void this.#drainAndEnd(this.#current);
        this.#current = this.#next;
        this.#next = undefined;
        break;
      case "discard":
        if (this.#next !== undefined) this.#retire(this.#next);
        this.#next = undefined;
        break;
      case "killRetired":
        for (const process of this.#retired.keys()) process.signal("kill");
        break;
      case "arm":
        this.#cancelTimer?.();
        this.#cancelTimer = this.#options.clock.wakeAfter(action.delayMs, () => this.#step({ kind: action.timer }));
        break;
      case "disarm":
        this.#cancelTimer?.();
        this.#cancelTimer = undefined;
        break;
      case "report":
        this.#report(action.report);
        break;
      /* c8 ignore next 2 */
      default:
        unreachable(action);
    }
  }

  #spawn(role: "current" | "next"): void {
    const process = this.#options.processes.spawn({
      ready: () => {
        if (process === this.#current) this.#step({ kind: "ready" });
        else if (process === this.#next) this.#step({ kind: "nextReady" });
      },
      exited: (exit) => this.#exited(process, exit),
    });
    if (role === "current") this.#current = process;
    else this.#next = process;
  }

  #exited(process: ChildProcessHandle, exit: ExitInfo): void {
    if (process === this.#current) {
      this.#current = undefined;
      this.#cancelFinish?.();
      this.#step({ kind: "exited", exit });
    } else if (process === this.#next) {
      this.#next = undefined;
      this.#step({ kind: "nextExited", exit });
    } else {
      this.#retired.get(process)?.();
      this.#retired.delete(process);
      this.#checkOver();
    }
  }

  async #finish(process: ChildProcessHandle): Promise<void> {
    const { clock, policy, processes } = this.#options;
    await new Promise<void>((resolve) => {
      this.#cancelFinish = clock.wakeAfter(policy.stopTimeoutMs, resolve);
      void processes.drain(process).then(resolve);
    });
    this.#cancelFinish?.();
    if (process === this.#current) process.signal("term");
  }

  /** Lets a replaced process finish its work, for at most the stop timeout, then ends it. */
  async #drainAndEnd(process: ChildProcessHandle): Promise<void> {
    const { clock, policy, processes } = this.#options;
    await new Promise<void>((resolve) => {
      this.#retired.set(process, clock.wakeAfter(policy.stopTimeoutMs, resolve));
      void processes.drain(process).then(resolve);
    });
    // It may have ended meanwhile.
    if (!this.#retired.has(process)) return;
    this.#retired.get(process)?.();
    this.#retire(process);
  }

  #retire(process: ChildProcessHandle): void {
    process.signal("term");
    this.#killLater(process);
  }

  #killLater(process: ChildProcessHandle): void {
    const { clock, policy } = this.#options;
    const kill = (): void => {
      this.#options.report({ what: "killed" }, process.pid);
      process.signal("kill");
      this.#killLater(process);
    };
    this.#retired.set(process, clock.wakeAfter(policy.stopTimeoutMs, kill));
  }

  #report(report: ChildReport): void {
    this.#options.report(report, this.#current?.pid);
    switch (report.what) {
      case "ready":
      case "reloaded":
        for (const { resolve } of this.#reloads.splice(0)) resolve();
        break;
      case "reload-failed":
      case "not-ready":
      case "restarting":
      case "failed":
      case "stopped":
        this.#rejectReloads(report);
        break;
      default:
    }
  }

  #rejectReloads(report: ChildReport): void {
    if (this.#reloads.length === 0) return;
    const reason = report.what === "reload-failed" ? report.reason : undefined;
    const isBlocked = reason?.kind === "exited" && reason.exit.isBlocked === true;
    const advice = isBlocked
      ? ". If two of its processes cannot run at the same time, use `kron restart`"
      : reason?.kind === "not-ready"
        ? ". If it now listens on fewer ports than before, use `kron restart`"
        : "";
    const error = new KronError("KRON_APP_FAILED", `The app did not become ready: ${whyNot(report)}`, {
      hint: `See its output in logs/app.log${advice}`,
      details: { isBlocked },
    });
    for (const { reject } of this.#reloads.splice(0)) reject(error);
  }

  #checkOver(): void {
    if (!this.isOver) return;
    for (const resolve of this.#gone.splice(0)) resolve();
  }
}

/** How a process ended, for people. */
export function exitText({ code, signal, error }: ExitInfo): string {
  if (error !== undefined) return `it could not be started: ${error.message}`;
  return signal !== undefined ? `it was ended by ${signal}` : `it exited with code ${code ?? "?"}`;
}

function whyNot(report: ChildReport): string {
  switch (report.what) {
    case "reload-failed":
      return whyNotReplaced(report.reason);
    case "not-ready":
      return `it took longer than ${formatDuration(report.timeoutMs)}`;
    case "stopped":
      return "it was stopped";
    default:
      return "it ended before it was";
  }
}

/** A line for the log. */
export function reportText(instance: number, report: ChildReport, pid: number | undefined): string {
  const who = pid === undefined ? `app-${instance}` : `app-${instance} (pid ${pid})`;
  switch (report.what) {
    case "ready":
      return `${who} is ready`;
    case "exited":
      return `app-${instance} has ended: ${exitText(report.exit)}`;
    case "restarting":
      return report.delayMs === 0
        ? `app-${instance} is started again`
        : `app-${instance} is started again in ${formatDuration(report.delayMs)}, after ${report.failures} failures`;
    case "not-ready":
      return `${who} was not ready within ${formatDuration(report.timeoutMs)}, and is ended`;
    case "memory-high":
      return `${who} takes ${Math.round(report.bytes / 1024 ** 2)} MiB of memory, and is reloaded`;
    case "reloaded":
      return `${who} is ready, and has replaced the previous one`;
    case "reload-failed":
      return `app-${instance} was not reloaded: ${whyNotReplaced(report.reason)}`;
    case "restart-instead":
      return `${who} is restarted instead`;
    case "killed":
      return `${who} did not end when asked, and is killed`;
    case "failed":
      return report.reason === "too-often"
        ? `app-${instance} has failed too often and is not started again`
        : `app-${instance} has failed and is not started again`;
    default:
      return `app-${instance} is stopped`;
  }
}

/** The log level of a report. */
export function reportLevel(report: ChildReport): "info" | "warn" | "error" {
  switch (report.what) {
    case "failed":
      return "error";
    case "exited":
      return report.exit.isFailure ? "warn" : "info";
    case "not-ready":
    case "memory-high":
    case "reload-failed":
    case "killed":
      return "warn";
    default:
      return "info";
  }
}

function whyNotReplaced(reason: ReloadFailure): string {
  switch (reason.kind) {
    case "exited":
      return `the new one has ended, ${exitText(reason.exit)}`;
    case "not-ready":
      return `the new one was not ready within ${formatDuration(reason.timeoutMs)}`;
    default:
      return "it is not running";
  }
}
