import { maxWaitingCalls } from "../../primitives/admission-queue.ts";
import { isBun } from "./bun.ts";

/** Async hooks make each waiting call take over 4 KB. */
const bytesPerCall = 8 * 1024;

let heapBytes: number | undefined;

/** Returns how many calls may wait in one of this process's queues. They may fill half of the heap. */
export function maxWaitingChanges(): number {
  heapBytes ??= maxHeapBytes();
  return Math.min(maxWaitingCalls, Math.floor(heapBytes / 2 / bytesPerCall));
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
