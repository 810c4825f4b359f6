/** Answers which queue a task is in, and what its limits are right now. */

import { type Tenant, tenantOf } from "../core/model/ids.ts";
import type { Queue } from "../core/policy/queue.ts";
import { rateLimitKey, type TaskLimit } from "../core/policy/task-limit.ts";
import type { State } from "../core/state/state.ts";
import type { Runner } from "../ports.ts";
import type { Apps } from "./execution/apps.ts";

/** Derives queues from the limits that live processes declare for their tasks. */
export class QueueRegistry {
  readonly #state: State;
  readonly #runner: Runner;
  readonly #apps: Apps;

  constructor(state: State, runner: Runner, apps: Apps) {
    this.#state = state;
    this.#runner = runner;
    this.#apps = apps;
  }

  /** Returns the queue that a tenant's jobs for `task` wait in. If processes disagree about its rate, the slowest wins. */
  of(task: string, tenant: Tenant): Queue {
    const workers = [...this.#state.workers.withTask(task, tenant)];
    const limitsOf = (numbers: readonly number[]) =>
      numbers.map((n) => this.#limitOf(task, n)).filter((l) => l !== undefined);
    const sharedWorkers = workers.filter(({ id }) => tenantOf(id) === null).map(({ number }) => number);
    const shared = limitsOf([0, ...this.#apps.ready.map(({ worker }) => worker), ...sharedWorkers]);
    const limits = shared.length > 0 ? shared : limitsOf(workers.map(({ number }) => number));
    const owner =
      shared.length > 0 || limits.length === 0 ? undefined : workers.find(({ id }) => tenantOf(id) !== null);
    const rates = limits.filter(({ 2: count }) => count > 0).map(({ 2: count, 3: withinMs }) => ({ count, withinMs }));
    const [rate] = rates.sort((a, b) => a.count / a.withinMs - b.count / b.withinMs);
    return {
      name: task,
      key: rateLimitKey(task, owner),
      globalConcurrency: 0,
      groupConcurrency: 0,
      rate,
      pause: undefined,
    };
  }

  /** Returns how many slots a worker, an app, or this process (0) has for the queue, or 0 if the queue uses its shared slots. */
  concurrencyOf({ name }: Queue, worker: number): number {
    return this.#limitOf(name, worker)?.[1] ?? 0;
  }

  #limitOf(task: string, worker: number): TaskLimit | undefined {
    const limits = worker === 0 ? this.#runner.taskLimits?.() : this.#state.workers.get(worker)?.limits;
    return this.#apps.byWorker(worker)?.tasks.get(task) ?? limits?.find(([name]) => name === task);
  }
}
