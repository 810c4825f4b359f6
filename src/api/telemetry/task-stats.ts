/** The counters and histograms behind the per-task metrics. */

import type { Tenant } from "../../core/model/ids.ts";
import { TenantQuota } from "../../core/policy/fair-share.ts";
import { Buckets } from "./buckets.ts";

/** One task's numbers, summed over all tenants. */
export interface TaskCounters {
  readonly finished: { succeeded: number; dead: number };
  readonly failedAttempts: { error: number; timeout: number; lost: number };
  readonly attemptSeconds: Buckets;
  readonly latenessSeconds: Buckets;
  succeededAtMs: number;
  diedAtMs: number;
}

/** Coarser than the runtime's own histograms, because each bound is a series for every task. */
const bounds = [0.01, 0.05, 0.25, 1, 5, 15, 60, 300, 900, 3_600];
const maxTasks = 10_000;

export class TaskStats {
  readonly #byTask = new Map<string, TaskCounters>();
  /** Each task counts against the tenant that first ran it. */
  readonly #quota = new TenantQuota(maxTasks);

  read(task: string): TaskCounters {
    return this.#byTask.get(task) ?? createCounters();
  }

  /** Returns the counters to add to, or undefined if there's no room for another task. */
  track(task: string, tenant: Tenant): TaskCounters | undefined {
    const known = this.#byTask.get(task);
    if (known !== undefined || !this.#quota.tryAcquire(tenant)) return known;

    const counters = createCounters();
    this.#byTask.set(task, counters);
    return counters;
  }
}

function createCounters(): TaskCounters {
  return {
    finished: { succeeded: 0, dead: 0 },
    failedAttempts: { error: 0, timeout: 0, lost: 0 },
    attemptSeconds: new Buckets(bounds),
    latenessSeconds: new Buckets(bounds),
    succeededAtMs: 0,
    diedAtMs: 0,
  };
}
