/** How much history is kept. `src/history/dropping.ts` applies it. */

/** How much history a runtime keeps. A timer may have its own `count` and `ageMs`. */
export interface Retention {
  /** The most rows that the history of one timer shows. A search finds all that are kept. */
  readonly count: number;
  readonly ageMs: number;
  readonly bytes: number;
}

/** All rows of 30 days, in 256 MiB. */
export const defaultRetention: Retention = {
  count: Number.POSITIVE_INFINITY,
  ageMs: 30 * 86_400_000,
  bytes: 256 * 2 ** 20,
};

/** All rows, except those that a timer's own policy hides. The runtime's policy is not in the log. */
export const everyRow: Retention = {
  count: Number.POSITIVE_INFINITY,
  ageMs: Number.POSITIVE_INFINITY,
  bytes: Number.POSITIVE_INFINITY,
};
