import type { VirtualClock } from "../../src/testing.ts";

/** Returns a function that makes time pass without a turn of the event loop, as a handler that computes does. */
export function createBlocker(clock: VirtualClock): (ms: number) => void {
  const [nowMs, monotonicMs] = [clock.nowMs.bind(clock), clock.monotonicMs.bind(clock)];
  let blockedMs = 0;
  clock.nowMs = () => nowMs() + Math.floor(blockedMs);
  clock.monotonicMs = () => monotonicMs() + blockedMs;
  return (ms) => {
    blockedMs += ms;
  };
}
