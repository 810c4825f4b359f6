/** Whose jobs are in a queue, and why they're waiting. */

import type { Delay } from "../../core/views/delay.ts";
import type { QueueCounts } from "../schemas/queue-schemas.ts";

/** The part of `queue.details` that covers the same jobs as its `queue`. */
export interface QueueLoad {
  /** The scheduler's reason why the oldest waiting job hasn't started. */
  readonly delayedBy?: string | undefined;
  readonly delays?: readonly Delay[] | undefined;
  readonly usage: LimitUsage;
  /** For the jobs without a tenant: the 20 tenants with the most jobs in the same queue, and how many have any. */
  readonly tenants: readonly TenantLoad[];
  readonly tenantCount: number;
}

/** How much of each limit is in use, where that's highest. A batch counts as one. */
export interface LimitUsage {
  readonly concurrency: number;
  readonly globalConcurrency: number;
  /** Among the groups without a limit of their own. */
  readonly groupConcurrency: number;
  /** Whether its jobs start in batches. */
  readonly isBatched: boolean;
  /** By any queue. A tenant isn't told. */
  readonly sharedSlots?: number | undefined;
}

export interface TenantLoad extends Pick<QueueCounts, "waiting" | "running" | "retrying" | "dead"> {
  readonly tenant: string;
}

/** The `group.match` response. It covers the jobs in memory: unfinished ones, and those that finished recently. */
export interface GroupMatches {
  /** Whether any has exactly this group. */
  readonly isKnown: boolean;
  /** Up to 20 groups that contain the text or are a typo away from it, ignoring case and surrounding spaces. */
  readonly similar: readonly string[];
}
