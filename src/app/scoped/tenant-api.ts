import { requireAllowedOptions } from "../../contract/allowed-options.ts";
import { type PauseAllOptions, parseTimersFilter, type ResumeAllOptions } from "../../contract/params.ts";
import { withoutTenant } from "../../core/model/ids.ts";
import type { JobOptions } from "../../core/options/job-options.ts";
import { rejectOptions } from "../../core/options/option-parser.ts";
import { parseQueueName } from "../../core/options/queue-options.ts";
import type { Callback } from "../../handler/run-context.ts";
import type { JobInput } from "../../handles/define-task.ts";
import { createJobsHandle } from "../../handles/job-handle.ts";
import { createTimersHandle } from "../../handles/timer-handle.ts";
import type { Transaction } from "../outbox/transaction.ts";
import type { ScopedCalls } from "./scoped-calls.ts";

/** Creates the members of `TenantKron`, which declares their overloads. */
export function createTenantApi(tenant: string, scoped: ScopedCalls) {
  const calls = scoped.forTenant(tenant);
  const jobs = createJobsHandle(calls);
  const timers = createTimersHandle(calls, jobs);

  return {
    jobs,
    timers,
    status: timers.get,
    list: async (filter = {}) => calls.listTimers(parseTimersFilter(filter)),
    schedule: async (id: string, options: object, callback?: Callback) => {
      requireAllowedOptions("tenant", options);
      return withoutTenant(await scoped.schedule({ tenant }, id, options, callback));
    },
    enqueue: async (task: unknown, payload: unknown, options?: JobOptions) =>
      (await scoped.enqueueMany({ tenant }, { task, payload, options }, jobs))[0],
    enqueueMany: async (inputs: readonly JobInput[], options: unknown) => {
      rejectOptions(options);
      return scoped.enqueueMany({ tenant }, { jobs: inputs }, jobs);
    },
    within: (transaction: Transaction) => scoped.within({ tenant }, transaction),
    pauseAll: (options: PauseAllOptions = {}) => scoped.changePause("all.pause", tenant, options),
    resumeAll: (options: ResumeAllOptions = {}) => scoped.changePause("all.resume", tenant, options),
    pauses: () => scoped.parts.calls.execute("pause.list", { tenant }),
    health: () => scoped.parts.calls.health(tenant),
    queue: (queue: string, options: unknown) => {
      rejectOptions(options);
      return scoped.queue(tenant, parseQueueName(queue));
    },
    queues: () => scoped.parts.calls.execute("queue.list", { tenant }),
  };
}
