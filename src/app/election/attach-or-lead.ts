/**
 * Starts an instance when another process may be the leader: either attach to that process, or become the leader once
 * the log is free. Neither is possible while the other process is starting or stopping, so we keep trying both.
 */

import type { Runtime } from "../../attach/runtime.ts";
import type { Clock } from "../../ports.ts";
import { isKronError, KronError } from "../../primitives/errors.ts";
import { systemClock } from "../../system/system.ts";
import { sleep } from "../../system/waiting.ts";
import { stoppedEarlyError } from "../call-arguments.ts";

const retryDelayMs = 100;
/** Long enough for the other process to shut down. Its drain timeout defaults to 5 seconds. */
const defaultTimeoutMs = 30_000;

/**
 * Alternates between `attach` and `lead` for up to `timeoutMs`, trying each at least once. Rejects with
 * `KRON_UNREACHABLE`, or the error for a directory that's reserved for a service. Rejects with `KRON_STOPPED` if
 * `signal` is aborted.
 */
export async function attachOrLead<Follower extends Runtime, Leader extends Runtime = never>(
  strategies: { readonly attach: () => Promise<Follower>; readonly lead?: (() => Promise<Leader>) | undefined },
  signal: AbortSignal,
  timeoutMs = defaultTimeoutMs,
  clock: Clock = systemClock(),
): Promise<Follower | Leader> {
  const deadlineMs = clock.monotonicMs() + timeoutMs;
  for (;;) {
    if (signal.aborted) throw stoppedEarlyError();

    let lastError: unknown;
    try {
      return await strategies.attach();
    } catch (error) {
      if (!isLeaderGone(error)) throw error;
      lastError = isKronError(error, "KRON_UNREACHABLE") ? error : leaderLeftError(error);
    }

    try {
      if (strategies.lead !== undefined) return await strategies.lead();
    } catch (error) {
      if (!isKronError(error, "KRON_DIR_LOCKED")) throw error;
      // Prefer this error, which names the service that isn't running.
      if (error.details?.service !== undefined) lastError = error;
    }

    if (clock.monotonicMs() > deadlineMs) throw lastError;
    await sleep(clock, retryDelayMs, signal);
  }
}

/** The leader's own `KRON_STOPPED` would tell the app that this process is shutting down, and shouldn't start again. */
function leaderLeftError(cause: unknown): KronError {
  return new KronError("KRON_UNREACHABLE", "The leader stopped while this process was joining it", {
    cause,
    hint: "Try again in a moment",
  });
}

/** Whether the error means that there's no leader, or that it's been deposed or is about to exit. */
export function isLeaderGone(error: unknown): boolean {
  return (
    isKronError(error) &&
    ["KRON_UNREACHABLE", "KRON_STOPPED", "KRON_DISCONNECTED", "KRON_NOT_LEADER"].includes(error.code)
  );
}
