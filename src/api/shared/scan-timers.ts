import { isFinishedStatus } from "../../core/model/runs/outcome.ts";
import type { State } from "../../core/state/state.ts";
import type { Clock } from "../../ports.ts";
import { systemClock } from "../../system/system.ts";
import { TimeSlice } from "../../system/time-slice.ts";

export interface ScanOptions {
  readonly signal?: AbortSignal | undefined;
  /** Measures the time slices. */
  readonly clock?: Clock;
  /** Whether a visit costs about as little as reading the clock, which is then read less often. */
  readonly isCheap?: boolean | ((timerIndex: number) => boolean);
  /** Starts from the highest index, where the newest timers tend to be. */
  readonly isDescending?: boolean;
}

const cheapVisitsPerCheck = 128;

/**
 * Visits every timer and job in memory, in time slices, so the state can change between visits. If `visit` returns a
 * promise, the scan waits for it. Resolves to the milliseconds spent, excluding yields. Rejects with `signal.reason`.
 */
export async function scanTimers(
  { timers }: State,
  visit: (timerIndex: number) => unknown,
  { signal, clock = systemClock(), isCheap = false, isDescending = false }: ScanOptions = {},
): Promise<number> {
  const timeSlice = new TimeSlice(clock);
  const first = isDescending ? timers.indexCount - 1 : 0;
  const step = isDescending ? -1 : 1;
  let scanMs = 0;
  let fromMs = clock.monotonicMs();

  for (let timerIndex = first; timerIndex >= 0 && timerIndex < timers.indexCount; timerIndex += step) {
    const exists = timers.has(timerIndex);
    const skipsClock = typeof isCheap === "boolean" ? isCheap : !exists || isCheap(timerIndex);
    const pending = exists ? visit(timerIndex) : undefined;
    if (pending instanceof Promise) await pending;
    if ((skipsClock && timerIndex % cheapVisitsPerCheck !== 0) || !timeSlice.isOver) continue;

    scanMs += clock.monotonicMs() - fromMs;
    await timeSlice.next();
    signal?.throwIfAborted();
    fromMs = clock.monotonicMs();
  }
  return scanMs + clock.monotonicMs() - fromMs;
}

/** Like `scanTimers`, for some of them. Undefined stands for work that found none, after which it may be time to yield. */
export async function visitTimers(
  { timers }: State,
  timerIndexes: Iterable<number | undefined>,
  visit: (timerIndex: number) => unknown,
  { signal, clock = systemClock(), isCheap = false }: ScanOptions = {},
): Promise<void> {
  const timeSlice = new TimeSlice(clock);
  let count = 0;

  for (const timerIndex of timerIndexes) {
    const pending = timerIndex !== undefined && timers.has(timerIndex) ? visit(timerIndex) : undefined;
    if (pending instanceof Promise) await pending;
    if ((isCheap === true && timerIndex !== undefined && ++count % cheapVisitsPerCheck !== 0) || !timeSlice.isOver)
      continue;

    await timeSlice.next();
    signal?.throwIfAborted();
  }
}

/** Whether the timer has an unfinished run or may still become due. */
export function isAlive({ timers }: State, timerIndex: number): boolean {
  return !isFinishedStatus(timers.status.get(timerIndex)) || timers.liveRuns.get(timerIndex) > 0;
}
