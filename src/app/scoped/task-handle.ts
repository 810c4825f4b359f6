import { parseDrainOptions } from "../../core/options/option-parser.ts";
import { createJobsHandle } from "../../handles/job-handle.ts";
import type { Queue } from "../../handles/queue-handle.ts";
import { withSignposts } from "../../handles/signposts.ts";
import { withCallerStacks } from "../../system/caller-stack.ts";
import { bindToTask, type Task, type Tasks, type TaskTarget } from "../tasks.ts";
import type { ScopedCalls } from "./scoped-calls.ts";

/** Creates what `kron.task()` returns. The handle outlives a definition of its task, so it looks up the current one. */
export function createTaskHandle(task: string, tasks: Tasks, scoped: ScopedCalls): Task {
  let queue: Queue | undefined;
  const currentQueue = (): Queue => {
    const queueName = tasks.queueNameOf(task);
    if (queue?.name !== queueName) queue = scoped.queue(undefined, queueName);
    return queue;
  };

  const caller = { tenant: null, isFromTask: true };
  const target: TaskTarget = {
    enqueue: (name, payload, options) => scoped.enqueue(caller, { task: name, payload, options }),
    enqueueMany: (jobs) => scoped.enqueueMany(caller, { jobs }),
    schedule: (id, options) => scoped.schedule(caller, id, options),
  };

  const handle: Task = withCallerStacks<Task>({
    name: task,
    jobs: createJobsHandle(scoped.forTenant(null), task),
    get schema() {
      return tasks.find(task)?.schema;
    },
    get group() {
      return tasks.find(task)?.group;
    },
    get cost() {
      return tasks.find(task)?.cost;
    },
    get queue() {
      return currentQueue();
    },
    ...bindToTask(target, task),
    stop: async (options = {}) => scoped.parts.lifecycle.stopHandlers(handle, parseDrainOptions(options)),
    within: (transaction) => withCallerStacks(bindToTask(scoped.within(caller, transaction), task)),
  });

  tasks.registerHandle(handle);
  return withSignposts("task", handle);
}
