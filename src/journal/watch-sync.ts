import type { Clock } from "../ports.ts";

/** How long a sync may take before the disk counts as stalled. */
export const diskStallMs = 5_000;
const stepMs = 1_000;

/**
 * Watches a sync that has just started, and returns a function to call when it ends. If it takes `diskStallMs`, calls
 * `onChange` with true, and then with false at the end.
 *
 * It counts short waits instead of reading the clock, because after the event loop has been blocked, a timeout fires
 * before we hear that the sync finished long ago.
 */
export function watchSync(clock: Clock, onChange: (isStalled: boolean) => void): () => void {
  let waitedMs = 0;
  const onStep = (): void => {
    waitedMs += stepMs;
    if (waitedMs < diskStallMs) cancelWait = clock.wakeAfter(stepMs, onStep, false);
    else onChange(true);
  };
  let cancelWait = clock.wakeAfter(stepMs, onStep, false);

  return () => {
    if (waitedMs < diskStallMs) cancelWait();
    else onChange(false);
  };
}
