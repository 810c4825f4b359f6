/** Whose jobs are in a queue, and why they're waiting. */

import type { QueueCounts } from "../schemas/queue-schemas.ts";

/** The part of `queue.details` that covers the same jobs as its `queue`. */
export interface QueueLoad {
  /** The scheduler's reason why the oldest waiting job hasn't started. */
  readonly delayedBy?: string | undefined;
  /** For the jobs without a tenant: the 20 tenants with the most jobs in the same queue, and how many have any. */
  readonly tenants: readonly TenantLoad[];
  readonly tenantCount: number;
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
