/**
 * The first question about each task and timer: is its due work getting done?
 *
 * Due work that isn't succeeding can only be in three places: it's being attempted in vain, it's running without end,
 * or it isn't starting. Each has a test here that doesn't depend on the cause, so an outage that no other check
 * recognizes is still reported.
 */

import { dayMs } from "../time/units.ts";
import type { LongAttempt, RecentRuns, RuleInput, Workload } from "./facts.ts";
import type { HealthSeverity, StallCause } from "./health.ts";
import { thresholds } from "./thresholds.ts";

/** Work that isn't getting done. */
export interface Stall {
  readonly cause: StallCause;
  readonly severity: HealthSeverity;
  readonly sinceMs: number;
}

type Moment = Pick<RuleInput, "nowMs" | "runtime" | "openIssue">;
type StreakFacts = NonNullable<Workload["streak"]>;

const { minRuns, failingMs, idleMs, overdueMs, longMs } = thresholds.stall;

/** Returns the workload's worst stall, if it has one. */
export function findStall(workload: Workload, moment: Moment): Stall | undefined {
  const stalls = [findFutileAttempts(workload, moment)];
  if (moment.runtime.role === "leading")
    stalls.unshift(findUnstartedWork(workload, moment), findEndlessAttempts(workload, moment.nowMs));

  return stalls.find((stall) => stall?.severity === "critical") ?? stalls.find((stall) => stall !== undefined);
}

function findFutileAttempts(workload: Workload, { nowMs, openIssue }: Moment): Stall | undefined {
  const { streak, dead, timerId, runningCount = 0 } = workload;
  if (streak === undefined) return undefined;

  const { sinceMs, lastAtMs, failureCount, snoozeCount } = streak;
  const isAbandoned = !streak.isPending && dead === undefined && nowMs - lastAtMs >= failingMs;
  if (isAbandoned) return undefined;

  // The symptoms come and go, but the outage lasts until something succeeds.
  const cause = failureCount >= snoozeCount ? "failing" : "snoozing";
  const open = openIssue("stalled", workload);
  if (open?.severity === "critical" && failureCount >= minRuns) return { cause, severity: "critical", sinceMs };

  // An attempt that's running may well succeed, so its time doesn't count until it has ended.
  const untilMs = runningCount > 0 && open?.kind !== "stalled" ? lastAtMs : nowMs;
  if (untilMs - sinceMs < failingMs) return undefined;

  const judge = timerId === undefined ? judgeTaskStreak : judgeTimerStreak;
  const severity = judge(workload, streak, cause, untilMs);
  return severity && { cause, severity, sinceMs };
}

function judgeTaskStreak(
  workload: Workload,
  streak: StreakFacts,
  cause: StallCause,
  untilMs: number,
): HealthSeverity | undefined {
  const { sinceMs, lastAtMs, runCount, snoozeCount } = streak;
  // The few bad jobs in a batch often finish last, but they didn't start after the good ones had succeeded.
  const affectsNewWork = runCount >= minRuns && streak.lastRunStartedAtMs >= workload.lastSuccessMs;
  if (cause === "failing") return affectsNewWork ? "critical" : undefined;

  const usualMs = usualSnoozeMs(workload.recent);
  if (!streak.isPending || untilMs - sinceMs < 2 * usualMs) return undefined;
  if (!affectsNewWork) return lastAtMs - sinceMs >= dayMs ? "warning" : undefined;

  // Jobs that snooze once, such as until the morning, are waiting as they asked to.
  return snoozeCount >= minRuns * runCount && lastAtMs - sinceMs >= longMs ? "critical" : "warning";
}

/**
 * Returns the longest that a task's recent jobs have taken to succeed by way of a snooze. With no success yet, it gets
 * some time.
 */
function usualSnoozeMs(recent: RecentRuns | undefined): number {
  if (recent?.longestMs === undefined) return overdueMs;

  const snoozed = recent.runs.filter(({ isDead, hasSnoozed }) => hasSnoozed && !isDead);
  return Math.max(0, ...snoozed.map((run) => run.finishedAtMs - run.scheduledAtMs));
}

function judgeTimerStreak(
  workload: Workload,
  streak: StreakFacts,
  cause: StallCause,
  untilMs: number,
): HealthSeverity | undefined {
  const { sinceMs, lastAtMs, runCount, isPending } = streak;
  const heldBackMs = isPending ? untilMs - (workload.heldBackSinceMs ?? untilMs) : 0;
  const isHoldingBack = heldBackMs >= failingMs;
  // A run that's held back counts too, or retries that outlast the timer's period would delay the report.
  const isLosingRuns = isHoldingBack || runCount + (heldBackMs > 0 ? 1 : 0) >= minRuns;
  const isLong = lastAtMs - sinceMs >= longMs;

  if (cause === "snoozing") {
    if (!isLosingRuns) return undefined;
    return isLong ? "critical" : "warning";
  }

  if (streak.failureCount >= minRuns && (isLosingRuns || isLong)) return "critical";
  return isHoldingBack || (isPending && untilMs - sinceMs >= overdueMs) ? "warning" : undefined;
}

function findEndlessAttempts(workload: Workload, nowMs: number): Stall | undefined {
  const { longAttempts = [], blocks, recent, lastSuccessMs, heldBackSinceMs = nowMs } = workload;
  const earliestMs = (attempts: readonly LongAttempt[]): number =>
    attempts.reduce((earliest, { activeAtMs }) => Math.min(earliest, activeAtMs), nowMs);
  if (blocks === "deadlock") return { cause: "deadlock", severity: "critical", sinceMs: earliestMs(longAttempts) };

  const overdue = longAttempts.filter(
    ({ activeAtMs, expectMs }) => nowMs - activeAtMs > (expectMs ?? usualLimitMs(recent)),
  );
  if (blocks === "others") {
    const isKnownToBeSlow =
      recent?.longestMs !== undefined || longAttempts.some(({ expectMs }) => expectMs !== undefined);
    const severity = isKnownToBeSlow && overdue.length === 0 ? "warning" : "critical";
    return { cause: "slots", severity, sinceMs: earliestMs(longAttempts) };
  }

  const sinceMs = Math.max(earliestMs(overdue), lastSuccessMs);
  const affectsNewWork = overdue.filter(({ activeAtMs }) => activeAtMs >= lastSuccessMs).length >= minRuns;
  // One job's follow-up only stands for the whole task if no other job has succeeded in the meantime.
  const isHoldingBack = heldBackSinceMs >= lastSuccessMs && nowMs - heldBackSinceMs >= failingMs;
  const isStalled = nowMs - sinceMs >= idleMs && (affectsNewWork || isHoldingBack || blocks === "itself");
  return isStalled ? { cause: "hanging", severity: "critical", sinceMs } : undefined;
}

/** Returns how long an attempt may go without finishing or reporting progress, judging by earlier runs. */
export function usualLimitMs(recent: RecentRuns | undefined): number {
  const longestMs = recent?.longestMs;
  return longestMs === undefined
    ? thresholds.hungWithoutSuccessMs
    : longestMs + Math.max(longestMs, thresholds.hungMarginMs);
}

function findUnstartedWork(workload: Workload, moment: Moment): Stall | undefined {
  const { waiting, lastActiveMs } = workload;
  const sinceMs = waiting?.isUnexplained ? Math.max(waiting.sinceMs, lastActiveMs) : uncoveredSinceMs(workload, moment);
  return sinceMs === undefined ? undefined : { cause: "waiting", severity: "critical", sinceMs };
}

/** Returns since when the workload has had due work but no process, if that's too long to be a deploy. */
export function uncoveredSinceMs(workload: Workload, moment: Moment): number | undefined {
  const { waiting, missed, timerId, hasProcess, lastActiveMs } = workload;
  const due = timerId !== undefined && missed?.reason === "orphaned" ? missed : waiting;
  if (due === undefined || hasProcess) return undefined;

  // A deploy briefly leaves an old backlog without a process, so count from when a process was last active.
  const sinceMs = Math.max(
    due.sinceMs,
    lastActiveMs,
    ...unresponsiveHolders(workload, moment).map((process) => process.sinceMs),
  );
  // Likewise, processes need time to find a new leader. That doesn't end an outage that began before.
  const graceFromMs =
    moment.openIssue("no-process", workload)?.severity === "critical"
      ? sinceMs
      : Math.max(sinceMs, moment.runtime.sinceMs);
  return moment.nowMs - graceFromMs < thresholds.noProcessMs ? undefined : sinceMs;
}

/** Returns the unresponsive processes that have the workload's task. */
export function unresponsiveHolders(
  { tenant, task = "" }: Workload,
  { runtime }: Moment,
): Moment["runtime"]["unresponsive"] {
  return runtime.unresponsive.filter((process) => process.tenant === tenant && process.tasks.includes(task));
}
