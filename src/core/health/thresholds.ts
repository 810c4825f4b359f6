import { dayMs, hourMs, minuteMs } from "../time/units.ts";

/** The numbers in the health rules. docs/operations/health.md explains them. */
export const thresholds = {
  /** A rate's time window grows or shrinks until it covers between `minSample` and `maxSample` jobs or attempts. */
  minSample: 20,
  maxSample: 2_000,
  maxWindowMs: 7 * dayMs,
  failureRate: { windowMs: 15 * minuteMs, minDeaths: 3, raiseAt: 0.1, clearBelow: 0.05 },
  retryStorm: { windowMs: 10 * minuteMs, minJobs: 10, raiseAt: 0.25, clearBelow: 0.1 },
  stuckRetryMs: hourMs,
  /** Without `expect` or `timeout`, an attempt is hung at twice the longest successful run, and at least this much beyond it. */
  hungMarginMs: minuteMs,
  hungWithoutSuccessMs: hourMs,
  /** Kron stops an attempt at its timeout plus grace period, and needs a moment to record that. */
  timeoutMarginMs: 5_000,
  backlogAgeMs: 15 * minuteMs,
  backlogTrendMs: 5 * minuteMs,
  openEndedPauseMs: hourMs,
  noProcessMs: minuteMs,
  failingNotificationsMs: minuteMs,
  droppedDeadJobsMs: 7 * dayMs,
  /** The fractions of a limit at which the backlog's size is a warning, and critical. */
  largeBacklogShare: 0.5,
  fullBacklogShare: 0.95,
} as const;
