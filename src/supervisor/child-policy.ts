/**
 * Decides when a child process is restarted, after which delay, and when it is given up. Pure arithmetic on monotonic
 * time.
 */

import { defaultDrainMs } from "../core/options/option-reader.ts";
import { doubledMs } from "../core/retry.ts";
import type { Child, ExitInfo } from "./child.ts";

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
