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
  readonly isCheap?: boolean | ((itemIndex: number) => boolean);
  /** Starts from the highest index, where the newest items tend to be. */
  readonly isDescending?: boolean;
}

const cheapVisitsPerCheck = 128;

/**
 * Visits every timer and job in memory, in time slices, so the state can change between visits. If `visit` returns a
 * promise, the scan waits for it. Resolves to the milliseconds spent, excluding yields. Rejects with `signal.reason`.
 */
export async function scanItems(
  { items }: State,
  visit: (itemIndex: number) => unknown,
  { signal, clock = systemClock(), isCheap = false, isDescending = false }: ScanOptions = {},
): Promise<number> {
  const timeSlice = new TimeSlice(clock);
  const first = isDescending ? items.indexCount - 1 : 0;
  const step = isDescending ? -1 : 1;
  let scanMs = 0;
  let fromMs = clock.monotonicMs();

  for (let itemIndex = first; itemIndex >= 0 && itemIndex < items.indexCount; itemIndex += step) {
    const exists = items.has(itemIndex);
    const skipsClock = typeof isCheap === "boolean" ? isCheap : !exists || isCheap(itemIndex);
    const pending = exists ? visit(itemIndex) : undefined;
    if (pending instanceof Promise) await pending;
    if ((skipsClock && itemIndex % cheapVisitsPerCheck !== 0) || !timeSlice.isOver) continue;

    scanMs += clock.monotonicMs() - fromMs;
    await timeSlice.next();
    signal?.throwIfAborted();
    fromMs = clock.monotonicMs();
  }
  return scanMs + clock.monotonicMs() - fromMs;
}

/** Like `scanItems`, for some of them. Undefined stands for work that found none, after which it may be time to yield. */
export async function visitItems(
  { items }: State,
  itemIndexes: Iterable<number | undefined>,
  visit: (itemIndex: number) => unknown,
  { signal, clock = systemClock(), isCheap = false }: ScanOptions = {},
): Promise<void> {
  const timeSlice = new TimeSlice(clock);
  let count = 0;

  for (const itemIndex of itemIndexes) {
    const pending = itemIndex !== undefined && items.has(itemIndex) ? visit(itemIndex) : undefined;
    if (pending instanceof Promise) await pending;
    if ((isCheap === true && itemIndex !== undefined && ++count % cheapVisitsPerCheck !== 0) || !timeSlice.isOver)
      continue;

    await timeSlice.next();
    signal?.throwIfAborted();
  }
}

/** Whether the item has an unfinished run or may still become due. */
export function isAlive({ items }: State, itemIndex: number): boolean {
  return !isFinishedStatus(items.status.get(itemIndex)) || items.liveRuns.get(itemIndex) > 0;
}
