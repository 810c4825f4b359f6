/** Visits all timers in time slices. */

import { TimeSlice } from "../system/time-slice.ts";
import type { ServedRuntime } from "./served-runtime.ts";

/** The number of timers between two checks whether the time slice is over. */
const timersPerCheck = 16;

/** Calls `visit` with the slot of each timer, in slices. Resolves with the time that this took. Rejects with the reason of `signal`. */
export async function walkTimers(
  { engine, realClock }: Pick<ServedRuntime, "engine" | "realClock">,
  visit: (slot: number) => void,
  signal?: AbortSignal,
): Promise<number> {
  const { timers } = engine.data;
  const slices = new TimeSlice(realClock);
  let walkMs = 0;
  let fromMs = realClock.monotonicMs();
  for (let slot = 0; slot < timers.slotCount; slot++) {
    if (timers.has(slot)) visit(slot);
    if (slot % timersPerCheck !== 0 || !slices.isOver) continue;
    walkMs += realClock.monotonicMs() - fromMs;
    await slices.next();
    signal?.throwIfAborted();
    fromMs = realClock.monotonicMs();
  }
  return walkMs + realClock.monotonicMs() - fromMs;
}
