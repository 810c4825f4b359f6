import type { Clock } from "../../src/ports.ts";
import { systemClock } from "../../src/system/system.ts";

/** The clock of a machine whose wall time is wrong. `aheadMs` may be changed at any time. */
export function skewedClock(aheadMs: number): Clock & { aheadMs: number } {
  const clock = { ...systemClock(), aheadMs, nowMs: (): number => Date.now() + clock.aheadMs };
  return clock;
}
