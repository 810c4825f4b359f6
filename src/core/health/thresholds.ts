import { dayMs, hourMs, minuteMs } from "../time/units.ts";

/** The numbers in the health rules. docs/operations/health.md explains them. */
export const thresholds = {
  /** A rate's time window grows or shrinks until it covers between `minSample` and `maxSample` jobs. */
  minSample: 20,
  maxSample: 2_000,
  maxWindowMs: 7 * dayMs,
  /**
   * Work is stalled once `minRuns` runs in a row have gone `failingMs` without a success, or nothing has moved for
   * `idleMs`.
   */
  stall: { minRuns: 3, failingMs: 2 * minuteMs, idleMs: 3 * minuteMs, overdueMs: 15 * minuteMs, longMs: hourMs },
  /** A crash loop is `minCrashes` within `windowMs`, and is over once an attempt has survived for `survivalMs`. */
  crashLoop: { minCrashes: 3, windowMs: 30 * minuteMs, survivalMs: 15 * minuteMs },
  failureRate: {
    windowMs: 15 * minuteMs,
    minDeaths: 3,
    raiseAt: 0.1,
    clearBelow: 0.05,
    criticalAt: 0.25,
    criticalDeaths: 10,
  },
  retryStorm: { windowMs: 10 * minuteMs, minJobs: 10, raiseAt: 0.25, clearBelow: 0.1, criticalAt: 0.5 },
  /**
   * A rate forgets the failures before a series of successes that lasts `quietMs`, and is less likely than `maxChance`
   * to be luck.
   */
  recovery: { quietMs: minuteMs, maxChance: 0.0001 },
  /** A timer's dead run is only a warning if the timer gets another chance this soon. */
  nextChanceMs: hourMs,
  stuckRetryMs: hourMs,
  /**
   * Without `expect` or `timeout`, an attempt is hung at twice the longest successful run, and at least this much
   * beyond it.
   */
  hungMarginMs: minuteMs,
  hungWithoutSuccessMs: hourMs,
  /** Kron stops an attempt at its timeout plus grace period, and needs a moment to record that. */
  timeoutMarginMs: 5_000,
  backlogAgeMs: 15 * minuteMs,
  backlogTrendMs: 5 * minuteMs,
  openEndedPauseMs: hourMs,
  noProcessMs: minuteMs,
  outboxAgeMs: minuteMs,
  failingNotificationsMs: minuteMs,
  droppedDeadJobsMs: 7 * dayMs,
  /** The fractions of a limit at which the backlog's size is a warning, and critical. */
  largeBacklogShare: 0.5,
  fullBacklogShare: 0.95,
} as const;
