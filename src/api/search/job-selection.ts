/** What a query asks of `JobIndex` and `EvictedCounts`. */

import type { JobState } from "../../contract/results/job-views.ts";
import type { Tenant } from "../../core/model/ids.ts";
import { queueKey } from "../../core/policy/queue.ts";
import type { TimerState } from "../../core/views/views.ts";
import type { Position } from "./job-position.ts";

/** What counts are kept by, besides the state. */
export interface JobOwner {
  readonly task: string | undefined;
  readonly tenant: Tenant;
  /** Whether recurring timers created the jobs. */
  readonly isRecurring?: boolean;
}

/** The conditions that the index can check. */
export interface JobSelection {
  readonly states: readonly TimerState[];
  readonly group: string | undefined;
  readonly tags: readonly string[];
  /** Whether its other conditions read each job's payload. */
  readonly readsPayloads: boolean;
  covers(owner: JobOwner): boolean;
}

/** The order of a list. */
export interface ListOrder {
  readonly states: readonly TimerState[];
  readonly isReversed: boolean;
}

/** The part of a list that a page may come from. */
export interface PageWindow extends ListOrder {
  readonly after: Position | undefined;
  /** Returns the last position that can still be on the page, once it's full. */
  cutoff(): Position | undefined;
  /** Offers to end the page early. Every unfinished job up to `end` has been yielded, and the next page starts there. */
  shouldEndAt?(end: Position): boolean;
}

export type AddCount = (owner: JobOwner, state: JobState, count: number) => void;

export function ownerKeyOf({ task, tenant, isRecurring }: JobOwner): string {
  const key = queueKey(tenant, task ?? "");
  return isRecurring ? `${key}\n` : key;
}
