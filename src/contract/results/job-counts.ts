/** What `jobs.count` returns with `by`. */

/** What jobs can be counted by. */
export const countKeys = ["group", "task", "error"] as const;

/** What to count jobs by. */
export type CountKey = (typeof countKeys)[number];

/** How many items a count returns without a `limit`, and at most. */
export const defaultCountItems = 100;
export const maxCountItems = 10_000;
/** How many groups, tasks, or errors one count can tell apart. */
export const maxCountedKeys = 200_000;

/** The matching jobs that have the same group, task, or error. */
export interface JobCountItem {
  /**
   * The group or task, or null for the jobs that have none. Errors that differ only in values such as IDs count as one, and
   * this is what one of them says.
   */
  readonly key: string | null;
  readonly count: number;
  /** Only set for a tenant's jobs. Two tenants never share an item. */
  readonly tenant?: string;
  /** For an error: the search term that selects its jobs, as in `jobs.list({ state: "dead", query })`. */
  readonly query?: string;
}

/** The matching jobs, counted by group, task, or error. */
export interface JobCountList {
  /** Every match, including those in the items that `limit` left out. */
  readonly count: number;
  /** Largest first. */
  readonly items: readonly JobCountItem[];
  /** How many items `limit` left out. */
  readonly omittedCount: number;
}
