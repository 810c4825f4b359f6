/**
 * Starts an instance when another process may hold the data directory: either attach to that process, or become the leader once the
 * directory is free. Neither is possible while the other process is starting or stopping, so we keep trying both.
 */

import type { Clock } from "../../ports.ts";
import { isKronError } from "../../primitives/errors.ts";
import { systemClock } from "../../system/system.ts";
import { pause } from "../../system/waiting.ts";
import { stoppedEarly } from "../call-arguments.ts";
import type { Runtime } from "../runtime.ts";

const pauseMs = 100;
/** Long enough for the other process to shut down. Its drain timeout defaults to 12 seconds. */
const shutdownMsMax = 30_000;

/**
 * Alternates between `join` and `hold` for up to `waitMsMax`, trying each at least once. Rejects with the last error from `join`, or the
 * error for a directory that's reserved for a service. Rejects with `KRON_STOPPED` if `signal` is aborted.
 */
export async function joinOrHold<Joined extends Runtime, Owning extends Runtime>(
  ways: { readonly join: () => Promise<Joined>; readonly hold: () => Promise<Owning> },
  signal: AbortSignal,
  waitMsMax = shutdownMsMax,
  clock: Clock = systemClock(),
): Promise<Joined | Owning> {
  const endMs = clock.monotonicMs() + waitMsMax;
  for (;;) {
    if (signal.aborted) throw stoppedEarly();
    let away: unknown;
    try {
      return await ways.join();
    } catch (error) {
      if (!isAway(error)) throw error;
      away = error;
    }
    try {
      return await ways.hold();
    } catch (error) {
      if (!isKronError(error, "KRON_DIR_LOCKED") && !isKronError(error, "KRON_STORE_HELD")) throw error;
      // Prefer this error, which names the service that isn't running.
      if (error.details?.service !== undefined) away = error;
    }
    if (clock.monotonicMs() > endMs) throw away;
    await pause(clock, pauseMs, signal);
  }
}

/** Backs off before the next `joinOrHold`. A process that's shutting down may still accept connections but reject their calls. */
export function pauseBeforeJoining(signal: AbortSignal): Promise<void> {
  return pause(systemClock(), pauseMs, signal);
}

/** Whether the error means that there's no leader, or that it's about to exit. */
export function isAway(error: unknown): boolean {
  return isKronError(error) && ["KRON_UNREACHABLE", "KRON_STOPPED", "KRON_DISCONNECTED"].includes(error.code);
}
