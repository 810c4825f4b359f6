import { quote } from "../core/describe.ts";
import type { Engine } from "./engine.ts";

/**
 * What delays the due run of the timer in a slot, in words: that no process has its task, a limit as in `TaskLimits.heldBackBy`, or that all
 * slots are taken. Undefined if nothing does, or if it waits for a worker or an earlier run.
 */
export function heldBackBy({ data, scheduler, clock }: Engine, slot: number): string | undefined {
  const { tasks } = scheduler;
  const task = tasks.taskOf(slot);
  const runs = data.runs.ofSlot(slot);
  if (task !== undefined && (tasks.waiting.hasTimer(slot) || runs.some((run) => tasks.waiting.hasRun(run)))) {
    const tenant = data.timers.tenantOf(slot);
    if (!tasks.hasProcessFor(task, tenant)) return `no process has the task ${quote(task)}`;
    const limit = tasks.limits.heldBackBy(task, tenant);
    if (limit !== undefined) return limit;
  }
  const isForWorkers = task !== undefined && !tasks.hasFunction(task);
  if (isForWorkers || scheduler.takerOf(slot) !== undefined) return undefined;
  const nowMs = clock.nowMs();
  const isDue =
    scheduler.prospectOf(slot) === "unclaimed" ||
    runs.some(({ state, retryAtMs }) => state !== "running" && retryAtMs <= nowMs);
  return isDue ? "all slots are taken" : undefined;
}
