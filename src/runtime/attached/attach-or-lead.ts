/**
 * Starts an instance while another process holds the directory: it joins that process, or opens the directory once it is free. While the
 * other process starts or ends, neither is possible yet.
 */

import type { Clock } from "../../ports.ts";
import { isKronError } from "../../primitives/errors.ts";
import { systemClock } from "../../system/system.ts";
import { pause } from "../../system/waiting.ts";
import { stoppedEarly } from "../call-arguments.ts";
import type { Runtime } from "../runtime.ts";

const pauseMs = 100;
/** The other process may be shutting down. By default it gives its runs 12 seconds. */
const shutdownMsMax = 30_000;

/**
 * Tries both in turn for up to `waitMsMax`, and at least once. Rejects with the error of `join`, or that of a reserved directory, and with `KRON_STOPPED` when `signal` is
 * aborted.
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
      // It says which service is missing.
      if (error.details?.service !== undefined) away = error;
    }
    if (clock.monotonicMs() > endMs) throw away;
    await pause(clock, pauseMs, signal);
  }
}

/** Waits before the next `joinOrHold`. A process that shuts down may still accept connections, and refuse their calls. */
export function pauseBeforeJoining(signal: AbortSignal): Promise<void> {
  return pause(systemClock(), pauseMs, signal);
}

/** Whether no process holds the directory, or the one that does is about to end. */
export function isAway(error: unknown): boolean {
  return isKronError(error) && ["KRON_UNREACHABLE", "KRON_STOPPED", "KRON_DISCONNECTED"].includes(error.code);
}
