import type { MethodName } from "../contract/operations.ts";

/**
 * The allowlist of operations that the browser may call. They can rerun, copy, or signal existing work, but none of them
 * changes what a timer runs or adds a new target, so a stolen login can't be used to run arbitrary code.
 */
export const allowedOperations = [
  ...(["timer.get", "timer.next", "timer.history", "run.list"] as const),
  ...(["timer.pause", "timer.resume", "timer.cancel", "timer.remove", "timer.trigger"] as const),
  ...(["job.change", "timer.change", "all.pause", "all.resume"] as const),
  ...(["overview", "activity", "timeline", "timer.table", "failure.list", "run.explain", "process.list"] as const),
  ...(["job.table", "job.get", "job.explain", "job.steps", "job.removal"] as const),
  ...(["job.copy", "job.update", "job.signal", "timer.dismiss"] as const),
  ...(["queue.list", "queue.get", "queue.details", "queue.pause", "queue.resume", "queue.update"] as const),
  ...(["search", "job.states", "group.match", "tenant.list", "pulse", "health"] as const),
] satisfies readonly MethodName[];

/** The name of an operation in `allowedOperations`. */
export type CallableName = (typeof allowedOperations)[number];
