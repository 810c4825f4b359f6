import type { Tenant } from "../ids.ts";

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
