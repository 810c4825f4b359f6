/** The `activity` response, and its time ranges. Times are epoch milliseconds. */

import { dayMs, hourMs, minuteMs } from "../../core/time/units.ts";
import type { AggregatedResponse } from "./dashboard-views.ts";

/** Each range's length and bucket size. */
export const activityRanges = {
  "1h": { spanMs: hourMs, stepMs: minuteMs },
  "24h": { spanMs: dayMs, stepMs: 15 * minuteMs },
  "7d": { spanMs: 7 * dayMs, stepMs: 2 * hourMs },
} as const;

export type ActivityRange = keyof typeof activityRanges;

export interface ActivityBucket {
  readonly completed: number;
  /** Failed attempts, including the last attempt of each `dead` run. */
  readonly failed: number;
  readonly dead: number;
  /** The backlog at the end of the bucket, or for the last bucket, now. */
  readonly waiting: number;
  readonly retrying: number;
}

/** Current rates. They don't depend on the range. */
export interface RecentActivity {
  /** Averages over the last 5 minutes. Missing if there's no data for that time. */
  readonly completedPerMinute?: number | undefined;
  readonly failedPerMinute?: number | undefined;
  /** The share of attempts that failed in the last 10 minutes, from 0 to 1. Missing if there were none. */
  readonly errorRate?: number | undefined;
  /**
   * An estimate from the backlog's net decrease since its peak in the last 5 minutes. Missing unless it's shrinking.
   */
  readonly drainsInMs?: number | undefined;
  /** Whether the backlog is larger than at the end of each of those minutes. */
  readonly isGrowing: boolean;
}

/** The activity of one queue, or of everything. */
export interface ActivitySeries {
  /**
   * Oldest first. The last bucket is still in progress. Null is a gap: Kron was down, or that history was pruned or
   * hasn't been read yet.
   */
  readonly buckets: readonly (ActivityBucket | null)[];
  readonly recent: RecentActivity;
}

/**
 * Something that may explain a change in the chart. Pauses, limits, and unresponsive processes are only known while
 * they last.
 */
export type ActivityEvent = { readonly atMs: number } & (
  | { readonly kind: "restart" | "unresponsive" | "lost"; readonly process?: string | undefined }
  | { readonly kind: "pause" | "limits"; readonly queue?: string | undefined; readonly by?: string | undefined }
  | { readonly kind: "burst"; readonly count: number }
);

/**
 * The `activity` response. Without a `queue`, it covers every job and timer. Bucket `i` starts at
 * `fromMs + i * stepMs`.
 */
export interface Activity extends AggregatedResponse, ActivitySeries {
  readonly fromMs: number;
  readonly stepMs: number;
  /** The latest 50, oldest first. */
  readonly events: readonly ActivityEvent[];
  /** With `byQueue`, the 200 busiest queues, busiest first. Queues without any activity or backlog are omitted. */
  readonly queues: readonly (ActivitySeries & { readonly name: string })[];
}
