import { maxWaitingCalls } from "../../primitives/admission-queue.ts";
import { isBun } from "./bun.ts";

/** Async hooks make each waiting call take over 4 KB. */
const bytesPerCall = 8 * 1024;

/** V8 collects before garbage takes half of the free space, so past this share, over half of the heap is live. */
const maxUsedShare = 0.75;
/** Any heap has room for this many, and counting them doesn't have to load `node:v8`. */
const minUnsettledCalls = 1_024;

let heapBytes: number | undefined;

/** Returns how many calls may wait in one of this process's queues. They may fill half of the heap. */
export function maxWaitingChanges(): number {
  heapBytes ??= maxHeapBytes();
  return Math.min(maxWaitingCalls, Math.floor(heapBytes / 2 / bytesPerCall));
}

/**
 * Whether one more call could exhaust the heap. A count alone would refuse a large `Promise.all` that fits, since most
 * calls are much smaller than `bytesPerCall`.
 */
export function isOutOfRoomForCalls(unsettledCount: number): boolean {
  if (unsettledCount < minUnsettledCalls || isBun || unsettledCount < maxWaitingChanges()) return false;
  return process.getBuiltinModule("node:v8").getHeapStatistics().used_heap_size > maxUsedShare * (heapBytes as number);
}

/**
 * V8's limit includes the young generation, which can't hold a backlog, and which `--max-old-space-size` doesn't
 * shrink.
 */
export function maxHeapBytes(): number {
  // Only memory limits Bun's heap. The limit that it reports is a multiple of what it has used so far.
  if (isBun) return Number.POSITIVE_INFINITY;

  const [, megabytes] = /.*--max[-_]old[-_]space[-_]size=([1-9]\d*)/.exec(nodeFlags()) ?? [];
  if (megabytes !== undefined) return Number(megabytes) * 2 ** 20;

  // Loaded on first use, because it takes a few milliseconds.
  return process.getBuiltinModule("node:v8").getHeapStatistics().heap_size_limit;
}

/** Whether a flag sizes the heap. It then applies to every thread in the process, whatever their `resourceLimits`. */
export function hasHeapFlag(): boolean {
  return /--max[-_](old[-_]space|heap)[-_]size/.test(nodeFlags());
}

function nodeFlags(): string {
  return [process.env.NODE_OPTIONS, ...process.execArgv].join(" ");
}
