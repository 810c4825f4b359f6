import type { Tenant } from "../ids.ts";

/** Each range starts after a multiple of this. */
export const rowsPerRange = 4_096;

/** Numbers the ranges from 0, and returns the one that has this row. */
export function rangeNumberOf(seq: number): number {
  return Math.floor((seq - 1) / rowsPerRange);
}

/** The successes among the rows in (above, through]. */
export interface SuccessRange {
  readonly above: number;
  through: number;
  /** Those of one-time items. Unlike `owners`, it includes the notifications without a task, which lists leave out. */
  oneTimeCount: number;
  /** The earliest finish of those that follow the scheduler's `history.age`. */
  oldestMs: number;
  /** The last moment before one of the others expires. */
  ownKeptThroughMs: number;
  readonly owners: OwnerSuccesses[];
}

export interface OwnerSuccesses {
  readonly tenant: Tenant;
  readonly task: string | undefined;
  /** The history series that has the rows. */
  readonly series: string;
  count: number;
}
