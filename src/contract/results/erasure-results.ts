/** What `kron journal compact` reports about erasing the data that was removed or has expired. */

/** The record of one erasure. Times are in epoch milliseconds. */
export interface Erasure {
  /** It covers what was removed, or had expired, by this time. */
  readonly startedAtMs: number;
  readonly finishedAtMs: number;
  /** What it couldn't erase. It's empty if the erasure is complete. */
  readonly left: readonly Leftover[];
  /**
   * Set if Kron still has its replies to recent calls, in case they're resent. They may have the IDs of removed jobs.
   * They expire at this time, and are erased within a day.
   */
  readonly repliesExpireAtMs?: number;
}

/** Something that an erasure left behind. Kron erases it by itself, within a day of becoming able to. */
export type Leftover =
  /** The IDs, and the results or last errors, of removed jobs that other jobs may still read. */
  | { readonly kind: "results"; readonly count: number }
  /** Notifications that mention a removed job, and haven't been sent yet. */
  | { readonly kind: "notifications"; readonly count: number }
  /** Files that couldn't be deleted or rewritten, relative to the data directory. */
  | { readonly kind: "files"; readonly names: readonly string[]; readonly nodeId?: number }
  /** Old rows in PostgreSQL, which couldn't be deleted yet. */
  | { readonly kind: "tables" }
  /** Everything on a cluster node that didn't respond, or failed to erase. */
  | { readonly kind: "node"; readonly nodeId: number; readonly address: string }
  /** Everything, because the data hasn't been upgraded to a format that can be erased. */
  | { readonly kind: "format" };

/** How far along a running erasure is. */
export interface ErasureProgress {
  readonly phase: string;
  /** How much of `total` is done. Both are 0 if the phase can't be measured. */
  readonly done: number;
  readonly total: number;
  readonly unit: string;
}
