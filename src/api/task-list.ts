/** `task.list`: which process has each task, and how many runs wait for it. */

import { splitScopedId } from "../core/ids.ts";
import type { TaskView } from "./results.ts";
import type { ServedRuntime } from "./served-runtime.ts";
import { walkTimers } from "./walk-timers.ts";

/** All tasks, sorted by name. */
export async function listTasks(
  runtime: ServedRuntime,
  _input: object,
  signal: AbortSignal,
): Promise<readonly TaskView[]> {
  const { data, scheduler } = runtime.engine;
  const { timers, workers } = data;
  const found = new Map<string, ReturnType<typeof emptyView>>();
  const viewOf = (task: string): ReturnType<typeof emptyView> => {
    const view = found.get(task) ?? emptyView(task);
    found.set(task, view);
    return view;
  };
  for (const { pid, tasks } of runtime.taskHolders()) for (const task of tasks) viewOf(task).pids.push(pid);
  for (const { id, isLost, tasks } of workers.values()) {
    if (!isLost) for (const task of tasks) viewOf(task).workers.push(splitScopedId(id).name);
  }
  const add = (slot: number): void => {
    const task = scheduler.tasks.taskOf(slot);
    if (task === undefined) return;
    const view = viewOf(task);
    const [waiting, running] = [timers.waitingRuns.get(slot), timers.runningRuns.get(slot)];
    view.waitingCount += waiting + (scheduler.tasks.waiting.hasTimer(slot) ? 1 : 0);
    view.runningCount += running;
    view.retryingCount += timers.liveRuns.get(slot) - waiting - running;
    view.deadCount += timers.deadCount.get(slot);
  };
  await walkTimers(runtime, add, signal);
  for (const view of found.values()) {
    const isDue = scheduler.tasks.waiting.has({ tasks: [view.task], scope: undefined });
    if (isDue) view.delayedBy = scheduler.tasks.limits.delayedBy(view.task, null) ?? null;
  }
  return [...found.values()].sort((a, b) => (a.task < b.task ? -1 : 1));
}

function emptyView(task: string) {
  const counts = { waitingCount: 0, runningCount: 0, retryingCount: 0, deadCount: 0 };
  return { task, pids: [] as (number | null)[], workers: [] as string[], ...counts, delayedBy: null as string | null };
}
