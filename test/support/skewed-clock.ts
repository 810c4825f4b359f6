import type { Clock } from "../../src/ports.ts";
import { systemClock } from "../../src/system/system.ts";

/** Returns a clock whose wall time is off by `aheadMs`, which can be changed at any time. */
export function skewedClock(aheadMs: number): Clock & { aheadMs: number } {
  const clock = { ...systemClock(), aheadMs, nowMs: (): number => Date.now() + clock.aheadMs };
  return clock;
}
