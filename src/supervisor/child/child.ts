/**
 * A child process as values: the states, events and actions of its table, and the policy that decides when it is restarted, after which
 * delay, and when it is given up. Times are monotonic.
 */

import { doubledMs } from "../../core/model/retry.ts";
import { defaultDrainMs } from "../../core/options/option-parser.ts";

/** How a process ended. */
export interface ExitInfo {
  /** Undefined when a signal ended it, or it never started. */
  readonly code: number | undefined;
  readonly signal: string | undefined;
  /** The error, if it could not be started. */
  readonly error?: Error | undefined;
  /** Anything but an exit with code 0. */
  readonly isFailure: boolean;
  /** Whether its last output says that another process has something that it needs, such as a lock. */
  readonly isBlocked?: boolean | undefined;
}

/** The state of a child. `goal`: what follows after the ending process has exited. */
export type ChildState =
  /** Not started yet. */
  | { readonly kind: "idle" }
  /** The current process was started and is not ready. */
  | { readonly kind: "starting" }
  | { readonly kind: "ready" }
  /** The current process is ready; the next one was started and is not. */
  | { readonly kind: "reloading" }
  | { readonly kind: "stopping"; readonly goal: "stop" | "start" | "judge" }
  /** No process; one starts when the wait is over. */
  | { readonly kind: "backoff" }
  /** No process, and no restart: it failed too often, or the policy forbids it. */
  | { readonly kind: "failed" }
  /** No process: it was asked to stop, or ended with success. */
  | { readonly kind: "stopped" };

/** Events of a child. */
export type ChildEvent =
  | { readonly kind: "startAsked" }
  /** End it. Its process has the stop timeout to end by itself. */
  | { readonly kind: "stopAsked" }
  /** Kill it. */
  | { readonly kind: "forceAsked" }
  /** Replace the process so that one is always ready. */
  | { readonly kind: "reloadAsked" }
  /** End the process, then start another. */
  | { readonly kind: "restartAsked" }
  | { readonly kind: "memoryHigh"; readonly bytes: number }
  /** Of the current process. */
  | { readonly kind: "ready" }
  | { readonly kind: "exited"; readonly exit: ExitInfo }
  /** Of the next process. */
  | { readonly kind: "nextReady" }
  | { readonly kind: "nextExited"; readonly exit: ExitInfo }
  /** Timers, of which at most one is armed. */
  | { readonly kind: "readyTimeout" }
  | { readonly kind: "stopTimeout" }
  | { readonly kind: "restartDue" };

/** The timers of a child. */
export type ChildTimer = "readyTimeout" | "stopTimeout" | "restartDue";

/** Reports for the log. */
export type ChildReport =
  | { readonly what: "ready" }
  | { readonly what: "exited"; readonly exit: ExitInfo }
  | { readonly what: "restarting"; readonly delayMs: number; readonly failures: number }
  | { readonly what: "not-ready"; readonly timeoutMs: number }
  | { readonly what: "memory-high"; readonly bytes: number }
  | { readonly what: "reloaded" }
  | { readonly what: "reload-failed"; readonly reason: ReloadFailure }
  /** After a reload that failed: the process is ended first. */
  | { readonly what: "restart-instead" }
  /** The process did not end within the stop timeout and is killed. */
  | { readonly what: "killed" }
  | { readonly what: "failed"; readonly reason: "too-often" | "not-to-be-restarted" }
  | { readonly what: "stopped" };

/** Why the next process did not replace the current one. */
export type ReloadFailure =
  | { readonly kind: "exited"; readonly exit: ExitInfo }
  | { readonly kind: "not-ready"; readonly timeoutMs: number }
  /** Nothing to reload: the child has ended, or is about to. */
  | { readonly kind: "not-running" };

/** Actions for the driver. */
export type ChildAction =
  | { readonly do: "spawn"; readonly role: "current" | "next" }
  /** Asks the current process to end, or kills it with its child processes. */
  | { readonly do: "signal"; readonly how: "term" | "kill" }
  /** Lets the current process finish its work, for at most the stop timeout, then asks it to end. */
  | { readonly do: "finish" }
  /** Makes the next process the current one. The previous one, if there is one, drains and ends. */
  | { readonly do: "promote" }
  /** Ends the next process, which is no longer needed. */
  | { readonly do: "discard" }
  /** Kills replaced processes that have not ended. */
  | { readonly do: "killRetired" }
  /** Arms the one timer, and replaces an armed one. */
  | { readonly do: "arm"; readonly timer: ChildTimer; readonly delayMs: number }
  | { readonly do: "disarm" }
  | { readonly do: "report"; readonly report: ChildReport };

/** The state of a child at one moment, as a value. */
export interface Child {
  readonly state: ChildState;
  /** Times of the restarts within the policy's window, on the monotonic clock. */
  readonly restartsAtMs: readonly number[];
  /** Consecutive failures without a stable time between them. */
  readonly failures: number;
  /** When the current process became ready; undefined when it is not. */
  readonly readyAtMs: number | undefined;
}

/** The result of an event. */
export interface ChildStep {
  readonly child: Child;
  readonly actions: readonly ChildAction[];
}

/** A child that was not started yet. */
export const newChild: Child = { state: { kind: "idle" }, restartsAtMs: [], failures: 0, readyAtMs: undefined };

/** All restart policies. */
export const restartPolicies: readonly ChildPolicy["restart"][] = ["always", "on-failure", "never"];

/** How a child is kept alive. Times in milliseconds. */
export interface ChildPolicy {
  /** Which exits lead to a restart. */
  readonly restart: "always" | "on-failure" | "never";
  /** Time for a process to become ready, and to end after it was asked to. */
  readonly readyTimeoutMs: number;
  /** Whether a process that is not ready after that time is ended. Otherwise it then counts as ready. */
  readonly waitReady: boolean;
  readonly stopTimeoutMs: number;
  /**
   * The first restart is immediate, the second follows after `backoffBaseMs`. Each further wait doubles, up to
   * `backoffCapMs`. A process that was ready for `stableMs` resets this.
   */
  readonly backoffBaseMs: number;
  readonly backoffCapMs: number;
  readonly stableMs: number;
  /** With more restarts than this within `windowMs`, the child is given up. */
  readonly restartsMax: number;
  readonly windowMs: number;
}

/** The default policy. */
export const defaultChildPolicy: ChildPolicy = {
  restart: "on-failure",
  readyTimeoutMs: 30_000,
  waitReady: true,
  stopTimeoutMs: defaultDrainMs,
  backoffBaseMs: 1_000,
  backoffCapMs: 60_000,
  stableMs: 10_000,
  restartsMax: 10,
  windowMs: 300_000,
};

/** What happens after a process has ended. */
export type RestartVerdict =
  | { readonly kind: "stop" }
  | { readonly kind: "fail"; readonly reason: "too-often" | "not-to-be-restarted" }
  | { readonly kind: "restart"; readonly delayMs: number; readonly failures: number };

/** Decides what follows an exit at `nowMs` that was not requested. */
export function restartVerdict(child: Child, exit: ExitInfo, policy: ChildPolicy, nowMs: number): RestartVerdict {
  if (policy.restart !== "always" && !exit.isFailure) return { kind: "stop" };
  if (policy.restart === "never") return { kind: "fail", reason: "not-to-be-restarted" };
  if (recentRestarts(child, policy, nowMs).length >= policy.restartsMax) return { kind: "fail", reason: "too-often" };
  const wasStable = child.readyAtMs !== undefined && nowMs - child.readyAtMs >= policy.stableMs;
  const failures = wasStable ? 1 : child.failures + 1;
  // The first restart comes at once.
  const delayMs = failures === 1 ? 0 : doubledMs(policy.backoffBaseMs, failures - 2, policy.backoffCapMs);
  return { kind: "restart", delayMs, failures };
}

/** The child with a restart at `nowMs` counted. */
export function noteRestart(child: Child, policy: ChildPolicy, nowMs: number): Child {
  return { ...child, restartsAtMs: [...recentRestarts(child, policy, nowMs), nowMs] };
}

function recentRestarts({ restartsAtMs }: Child, { windowMs }: ChildPolicy, nowMs: number): readonly number[] {
  return restartsAtMs.filter((atMs) => nowMs - atMs < windowMs);
}
