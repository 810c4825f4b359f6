import { isBun } from "./bun.ts";

/** However large the heap is. */
const maxPendingCallCount = 100_000;

let heapBytes: number | undefined;

/** Returns how many changes may wait for earlier ones in this process. Async hooks make each take over 4 KB. */
export function maxWaitingChanges(): number {
  return maxPendingCalls(8 * 1024);
}

/** Returns how many `finished()` calls may wait for a leader in another process or thread. */
export function maxPendingWaits(): number {
  return maxPendingCalls(8 * 1024);
}

/** Calls that are waiting may fill half of the heap. */
function maxPendingCalls(bytesPerCall: number): number {
  heapBytes ??= maxHeapBytes();
  return Math.min(maxPendingCallCount, Math.floor(heapBytes / 2 / bytesPerCall));
}

/**
 * V8's limit includes the young generation, which can't hold a backlog, and which `--max-old-space-size` doesn't
 * shrink.
 */
export function maxHeapBytes(): number {
  // Only memory limits Bun's heap. The limit that it reports is a multiple of what it has used so far.
  if (isBun) return Number.POSITIVE_INFINITY;

  const flags = [process.env.NODE_OPTIONS, ...process.execArgv].join(" ");
  const [, megabytes] = /.*--max[-_]old[-_]space[-_]size=([1-9]\d*)/.exec(flags) ?? [];
  if (megabytes !== undefined) return Number(megabytes) * 2 ** 20;

  // Loaded on first use, because it takes a few milliseconds.
  return process.getBuiltinModule("node:v8").getHeapStatistics().heap_size_limit;
}
