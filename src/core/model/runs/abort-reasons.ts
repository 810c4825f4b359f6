/** The reasons to stop an attempt. They mean the same in every executor: this process, an attached app, or a worker. */

import { KronError, type KronErrorCode } from "../../../primitives/errors.ts";
import type { CancelReason } from "../record.ts";
import type { AttemptOutcome } from "./outcome.ts";

/**
 * Why an attempt was aborted. `lost` means that its process was cut off from the engine, or that the engine gave up on
 * it.
 */
export type AbortReason = "timeout" | CancelReason | "shutdown" | "paused" | "lost";

interface AbortRule {
  /** The code of the handler's `signal.reason`. */
  readonly code: KronErrorCode;
  /** How the attempt is recorded if it doesn't succeed. */
  readonly outcome: AttemptOutcome;
  /** Completes the sentence "Attempt 1 of run_…". */
  readonly text: string;
}

/** What each reason means to the handler and in the history. */
export const abortRules: Readonly<Record<AbortReason, AbortRule>> = {
  timeout: { code: "KRON_RUN_TIMEOUT", outcome: "TIMED_OUT", text: "timed out" },
  requested: { code: "KRON_CANCELLED", outcome: "CANCELLED", text: "was cancelled" },
  "timer-cancelled": { code: "KRON_CANCELLED", outcome: "CANCELLED", text: "was cancelled" },
  replaced: { code: "KRON_CANCELLED", outcome: "CANCELLED", text: "was replaced by a newer run" },
  shutdown: { code: "KRON_STOPPED", outcome: "LOST", text: "was interrupted by a shutdown" },
  paused: { code: "KRON_STOPPED", outcome: "LOST", text: "was interrupted by a pause" },
  lost: { code: "KRON_LEASE_LOST", outcome: "LOST", text: "lost its lease, so another process may repeat it" },
};

/** The error of an attempt that was still running when its runtime died. */
export const processExitedMessage = "The process exited before the attempt finished";

/** A timeout error only mentions time spent queued for a thread or process if it was at least this long. */
const minReportedWaitMs = 1_000;

/** Whether the reason ends the whole run, rather than one attempt. */
export function isCancellation(reason: AbortReason | undefined): reason is CancelReason {
  return reason !== undefined && abortRules[reason].outcome === "CANCELLED";
}

/** Whether the attempt was interrupted on purpose, so that it can't have crashed its process. */
export function isDeliberateStop(reason: AbortReason | undefined): boolean {
  return reason === "shutdown" || reason === "paused";
}

/** Whether a `signal.reason` comes from a shutdown or a pause, which stop an attempt at its next save. */
export function isStop(reason: (Error & { readonly code?: unknown }) | undefined): boolean {
  return reason?.code === abortRules.shutdown.code;
}

/** Whether a `signal.reason` means that the attempt is to be repeated through no fault of its own. */
export function isInterruption(reason: (Error & { readonly code?: unknown }) | undefined): boolean {
  return reason?.code === abortRules.shutdown.code || reason?.code === abortRules.lost.code;
}

/** Creates an attempt's `signal.reason`. `waitedMs` is how long it was queued before it started executing. */
export function abortError(
  { attempt, runId, timeoutMs }: { readonly attempt: number; readonly runId: string; readonly timeoutMs: number },
  reason: AbortReason,
  waitedMs = 0,
): KronError {
  const { code, text } = abortRules[reason];
  const message = `Attempt ${attempt} of ${runId} ${text}`;
  if (reason !== "timeout") return new KronError(code, message);
  if (waitedMs < minReportedWaitMs) return new KronError(code, `${message} after ${timeoutMs} ms`);

  const details = { waitedMs };
  return new KronError(code, `${message} after ${timeoutMs} ms (not counting ${waitedMs} ms spent queued)`, {
    details,
  });
}
