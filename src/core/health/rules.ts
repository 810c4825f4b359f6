/**
 * The health checks, as pure functions from facts to findings. `assess.ts` turns the findings into a response.
 *
 * `progress` decides whether work has stopped. The others name the cause, and find the lesser problems of work that's
 * still getting done.
 *
 * The rate and backlog rules clear an issue at a lower threshold than they raise it, so that a value near the limit
 * doesn't flap. That's why rules need to know which issues are already open.
 */

import type { Tenant } from "../model/ids.ts";
import type { Finding, LongAttempt, PauseFacts, RecentRun, RecentRuns, RuleInput, Workload } from "./facts.ts";
import { failureShareOf, type JobResult } from "./failure-share.ts";
import type { HealthCheckName, HealthSeverity, IssueDetails, IssueFilter, IssueSubject, StallCause } from "./health.ts";
import { checkOutbox } from "./outbox-rule.ts";
import { findStall, uncoveredSinceMs, unresponsiveHolders, usualLimitMs } from "./progress.ts";
import { thresholds } from "./thresholds.ts";

/** What a rule measured. See `HealthCheck.value`. */
export interface RuleResult {
  readonly findings: readonly Finding[];
  readonly value: number;
  /** False if some of the facts that it needs are missing. Its findings still hold. */
  readonly isComplete: boolean;
}

/** Each check's rule. */
export const rules: Readonly<Record<HealthCheckName, (input: RuleInput) => RuleResult>> = {
  progress: checkProgress,
  "dead-jobs": checkDeadJobs,
  "failure-rate": checkFailureRate,
  "retry-storms": checkRetryStorms,
  "hung-runs": checkHungRuns,
  "backlog-age": checkBacklogAge,
  pauses: checkPauses,
  "task-coverage": checkTaskCoverage,
  "missed-runs": checkMissedRuns,
  runtime: checkRuntime,
};

/** Whether any rule needs the workload's `recent` runs. Most healthy workloads don't, so they cost no history reads. */
export function needsRecentRuns(workload: Workload, nowMs: number): boolean {
  const { timerId, retrying, waiting } = workload;
  if (dependsOnUsualRuns(workload)) return true;
  if (timerId !== undefined) return false;
  const isBehind = waiting !== undefined && nowMs - waiting.sinceMs >= backlogLimitMs(workload) / 2;
  return retrying !== undefined || isBehind || hasRecentDeaths(workload, nowMs);
}

function dependsOnUsualRuns({ longAttempts = [], streak, timerId }: Workload): boolean {
  return longAttempts.some(({ expectMs }) => expectMs === undefined) || (streak !== undefined && timerId === undefined);
}

function checkProgress(input: RuleInput): RuleResult {
  const result = { findings: [] as Finding[], value: 0, isComplete: input.runtime.role === "leading" };
  for (const workload of input.workloads) {
    if (workload.recent === undefined && dependsOnUsualRuns(workload)) {
      result.isComplete = false;
      continue;
    }

    const finding = progressFindingOf(workload, input);
    if (finding === undefined) continue;
    result.findings.push({ ...finding, isSuppressed: workload.isPaused && workload.blocks === undefined });
  }
  return { ...result, value: result.findings.filter(({ isSuppressed }) => !isSuppressed).length };
}

function progressFindingOf(workload: Workload, input: RuleInput): Finding | undefined {
  const { crashLoop, streak, waiting } = workload;
  if (crashLoop !== undefined)
    return { ...subjectOf(workload), kind: "crash-loop", severity: "critical", ...crashLoop };

  const stall = findStall(workload, input);
  if (stall === undefined) return undefined;

  const [state, count = 0] = stalledJobsOf(workload, stall.cause);
  return {
    ...subjectOf(workload, count === 0 ? undefined : state),
    kind: "stalled",
    ...stall,
    count,
    ...(stall.cause === "failing" && streak?.error && { error: streak.error }),
    ...(stall.cause === "waiting" && waiting?.reason && { reason: waiting.reason }),
  };
}

/** Returns the state that lists the stalled jobs, and how many there are. No state lists only the snoozed ones. */
function stalledJobsOf(workload: Workload, cause: StallCause): [IssueFilter["state"] | undefined, number | undefined] {
  const { waiting, retrying, dead, snoozedCount, runningCount } = workload;
  if (cause === "waiting") return ["waiting", waiting?.count];
  if (cause === "snoozing") return [undefined, snoozedCount];
  if (cause !== "failing") return ["running", runningCount];
  return retrying?.count ? ["retrying", retrying.count] : ["dead", dead?.count];
}

function checkDeadJobs({ workloads, runtime, nowMs, openIssue }: RuleInput): RuleResult {
  const findings: Finding[] = [];
  let value = 0;
  for (const workload of workloads) {
    if (workload.dead === undefined) continue;
    const { count, sinceMs, error, errorCount, isCritical } = workload.dead;
    const common = { ...subjectOf(workload, "dead"), severity: "warning", sinceMs, ...(error && { error }) } as const;
    value += count;
    if (workload.timerId === undefined) {
      findings.push({ ...common, kind: "dead-jobs", severity: isCritical ? "critical" : "warning", count, errorCount });
      continue;
    }

    const canWait = workload.hasNextChance && openIssue("dead-timer", workload)?.severity !== "critical";
    findings.push({
      ...common,
      kind: "dead-timer",
      severity: canWait ? "warning" : "critical",
      sinceMs: Math.min(sinceMs, workload.streak?.sinceMs ?? sinceMs),
    });
  }

  const { count = 0, lastAtMs: sinceMs = 0 } = runtime.droppedDeadJobs ?? {};
  if (count > 0 && nowMs - sinceMs < thresholds.droppedDeadJobsMs)
    findings.push({ kind: "dead-jobs-dropped", tenant: null, severity: "warning", sinceMs, count });
  return { findings, value, isComplete: true };
}

/** Whether one of the task's jobs has died recently, or is still dead with no success since. */
function hasRecentDeaths({ lastDeathMs, lastSuccessMs, dead }: Workload, nowMs: number): boolean {
  if (lastDeathMs === 0 || nowMs - lastDeathMs > thresholds.maxWindowMs) return false;
  return nowMs - lastDeathMs < thresholds.failureRate.windowMs || (dead !== undefined && lastSuccessMs < lastDeathMs);
}

function checkFailureRate({ workloads, nowMs, areDeathsKnown, openIssue }: RuleInput): RuleResult {
  const { windowMs, minDeaths, raiseAt, clearBelow, criticalAt, criticalDeaths } = thresholds.failureRate;
  const result = { findings: [] as Finding[], value: 0, isComplete: areDeathsKnown };
  for (const workload of workloads) {
    const { recent, dead } = workload;
    if (workload.timerId !== undefined || !hasRecentDeaths(workload, nowMs)) continue;

    result.isComplete &&= recent !== undefined;
    const jobs = recent?.runs.filter(({ isJob }) => isJob) ?? [];
    const { rate, failedCount, sampleCount, sinceMs } = failureShareOf(jobs.map(resultOf), nowMs, windowMs);
    // As many successes in a row as there were deaths, with none left, means that they've been retried.
    if (dead === undefined && !jobs.slice(0, failedCount).some(({ isDead }) => isDead)) continue;

    const open = openIssue("failure-rate", workload);
    result.value = Math.max(result.value, rate);
    if (failedCount < minDeaths || rate < (open === undefined ? raiseAt : clearBelow)) continue;

    const isCritical =
      open?.severity === "critical" ? rate >= raiseAt : rate >= criticalAt && failedCount >= criticalDeaths;
    result.findings.push({
      ...subjectOf(workload, "dead"),
      kind: "failure-rate",
      severity: isCritical ? "critical" : "warning",
      sinceMs,
      count: dead?.count ?? 0,
      rate,
      sampleCount,
      ...(recent?.error && { error: recent.error }),
    });
  }
  return result;
}

function resultOf({ isDead, finishedAtMs, failedAtMs }: RecentRun): JobResult {
  return { atMs: finishedAtMs, failingSinceMs: isDead ? (failedAtMs[0] ?? finishedAtMs) : undefined };
}

function checkRetryStorms({ workloads, nowMs, openIssue }: RuleInput): RuleResult {
  const { windowMs, minJobs, raiseAt, clearBelow, criticalAt } = thresholds.retryStorm;
  const result = { findings: [] as Finding[], value: 0, isComplete: true };
  for (const workload of workloads) {
    const { retrying, recent, timerId } = workload;
    if (retrying === undefined) continue;
    if (timerId === undefined && recent === undefined) {
      result.isComplete = false;
      continue;
    }

    const { count, unfinishedCount, sinceMs, stuckSinceMs, group, error } = retrying;
    const unfinished = retrying.failedAtMs.map((atMs) => ({ atMs, failingSinceMs: atMs }));
    const results = [...(recent?.runs.map(resultOf) ?? []), ...unfinished].sort((a, b) => b.atMs - a.atMs);
    const { rate, failedCount, sinceMs: stormSinceMs } = failureShareOf(results, nowMs, windowMs);

    const open = openIssue("retry-storm", workload);
    const isStorm =
      open === undefined
        ? Math.min(unfinishedCount, failedCount) >= minJobs && rate >= raiseAt
        : failedCount >= thresholds.stall.minRuns && rate >= clearBelow;
    // Retries are there to ride out a short outage.
    const isLasting =
      failedCount >= minJobs &&
      count > 0 &&
      nowMs - Math.min(stormSinceMs, open?.sinceMs ?? nowMs) >= thresholds.stall.failingMs;
    const isCritical = isStorm && (open?.severity === "critical" ? rate >= raiseAt : isLasting && rate >= criticalAt);
    const isStuck = stuckSinceMs > workload.lastSuccessMs;

    result.value = Math.max(result.value, rate);
    if (!isStorm && !isStuck) continue;
    result.findings.push({
      ...subjectOf(workload, "retrying"),
      kind: "retry-storm",
      severity: isCritical ? "critical" : "warning",
      sinceMs: isStorm ? stormSinceMs : sinceMs,
      count,
      rate,
      ...(group && { group }),
      ...(error && { error }),
      isSuppressed: workload.isPaused && !isStorm,
    });
  }
  return result;
}

function checkHungRuns({ workloads, nowMs, runtime }: RuleInput): RuleResult {
  const result = { findings: [] as Finding[], value: 0, isComplete: runtime.role === "leading" };
  for (const workload of result.isComplete ? workloads : []) {
    const hung: { readonly attempt: LongAttempt; readonly limit: HungLimit }[] = [];
    for (const attempt of workload.longAttempts ?? []) {
      const limit = hungLimitOf(attempt, workload.recent);
      if (limit === undefined) result.isComplete = false;
      else if (nowMs - attempt.startedAtMs > limit.afterMs) hung.push({ attempt, limit });
    }

    const [oldest] = hung.sort((a, b) => a.attempt.startedAtMs - b.attempt.startedAtMs);
    if (oldest === undefined) continue;

    const { jobId, runId, startedAtMs, process } = oldest.attempt;
    result.value += hung.length;
    result.findings.push({
      ...subjectOf(
        workload,
        "running",
        hung.map(({ attempt }) => attempt.jobId),
      ),
      kind: "hung",
      severity: hung.every(({ attempt }) => hasNoLimit(attempt)) ? "warning" : "critical",
      sinceMs: startedAtMs,
      count: hung.length,
      jobId,
      runId,
      limit: oldest.limit.limit,
      limitMs: oldest.limit.limitMs,
      ...(process && { process }),
    });
  }
  return result;
}

type HungLimit = Pick<Extract<IssueDetails, { kind: "hung" }>, "limit" | "limitMs"> & { readonly afterMs: number };

/** Returns how long an attempt may run, or undefined if that depends on runs that haven't been read yet. */
function hungLimitOf(attempt: LongAttempt, recent: RecentRuns | undefined): HungLimit | undefined {
  const { hungWithoutSuccessMs, timeoutMarginMs } = thresholds;
  const { expectMs, timeoutMs, graceMs } = attempt;
  const killAfterMs = timeoutMs === 0 ? Number.POSITIVE_INFINITY : timeoutMs + graceMs + timeoutMarginMs;
  if (expectMs !== undefined && expectMs < killAfterMs)
    return { limit: "expect", limitMs: expectMs, afterMs: expectMs };
  if (timeoutMs > 0) return { limit: "timeout", limitMs: timeoutMs, afterMs: killAfterMs };

  if (recent === undefined) return undefined;
  const { longestMs } = recent;
  const afterMs = attempt.activeAtMs - attempt.startedAtMs + usualLimitMs(recent);
  return { limit: longestMs === undefined ? "none" : "longest", limitMs: longestMs ?? hungWithoutSuccessMs, afterMs };
}

function hasNoLimit({ expectMs, timeoutMs }: LongAttempt): boolean {
  return expectMs === undefined && timeoutMs === 0;
}

function backlogLimitMs({ waiting }: Workload): number {
  return waiting?.expectMs ?? thresholds.backlogAgeMs;
}

/**
 * Evaluates each task separately, so that one without a process doesn't hide the others' backlog, but reports one issue
 * per queue.
 */
function checkBacklogAge({ workloads, nowMs, runtime, openIssue }: RuleInput): RuleResult {
  const result = { findings: [] as Finding[], value: 0, isComplete: runtime.role === "leading" };
  const queues = new Map<string, Workload[]>();
  for (const workload of result.isComplete ? workloads : []) {
    if (workload.timerId !== undefined || workload.waiting === undefined) continue;
    const key = JSON.stringify([workload.tenant, workload.queue]);
    queues.set(key, queues.get(key) ?? []);
    queues.get(key)?.push(workload);
  }

  for (const tasks of queues.values()) {
    const { tenant, queue = "" } = tasks[0] as Workload;
    const dueMsOf = ({ waiting }: Workload): number => waiting?.sinceMs ?? nowMs;
    const canStart = ({ isPaused, hasProcess }: Workload): boolean => !isPaused && hasProcess;
    const open = openIssue("backlog", { tenant, queue });
    const share = open === undefined ? 1 : 0.5;
    const behind = tasks.filter((task) => nowMs - dueMsOf(task) >= share * backlogLimitMs(task));
    behind.sort((a, b) => dueMsOf(a) - dueMsOf(b));
    for (const task of tasks.filter(canStart)) result.value = Math.max(result.value, nowMs - dueMsOf(task));

    const startable = behind.filter(canStart);
    const oldest = startable[0] ?? behind[0];
    if (oldest === undefined) continue;

    const isTrendKnown = startable.every(({ recent }) => recent !== undefined);
    // A rate limit's starts come in bursts, which the trend window may miss entirely.
    const ratePerMs = oldest.waiting?.ratePerMs;
    const decrease =
      ratePerMs === undefined
        ? sum(startable, (task) => backlogDecrease(task, nowMs))
        : ratePerMs * thresholds.backlogTrendMs - sum(startable, ({ waiting }) => waiting?.arrivedCount ?? 0);
    const isShrinking = decrease > 0;
    const drainsInMs = (sum(startable, waitingCountOf) * thresholds.backlogTrendMs) / decrease;
    result.isComplete &&= isTrendKnown;
    if (!isTrendKnown) continue;

    const isUrgent = ({ severity, waiting }: Workload): boolean =>
      severity ? severity === "critical" : waiting?.expectMs !== undefined;
    result.findings.push({
      kind: "backlog",
      tenant,
      queue,
      filter: { queue, state: "waiting" },
      severity: startable.some(isUrgent) ? "critical" : "warning",
      sinceMs: dueMsOf(oldest),
      count: sum(tasks, waitingCountOf),
      ...(oldest.waiting?.reason && { reason: oldest.waiting.reason }),
      ...(isShrinking && { drainsInMs: Math.round(drainsInMs) }),
      isSuppressed: startable.length === 0,
    });
  }
  return result;
}

/**
 * Returns how much shorter a task's backlog is than at the start of the trend window: the jobs that have started, minus
 * the new ones.
 */
function backlogDecrease({ waiting, recent }: Workload, nowMs: number): number {
  const { backlogTrendMs, maxSample } = thresholds;
  const fromMs = nowMs - backlogTrendMs;
  const runs = recent?.runs ?? [];
  const finishedCount = runs.filter((run) => run.scheduledAtMs <= fromMs && run.startedAtMs > fromMs).length;
  // A busy task's sample doesn't reach back over the whole window, so extrapolate.
  const coveredMs = nowMs - (runs[maxSample - 1]?.finishedAtMs ?? fromMs);
  const scale = Math.max(1, backlogTrendMs / Math.max(1, coveredMs));
  return finishedCount * scale + (waiting?.drainedCount ?? 0) - (waiting?.arrivedCount ?? 0);
}

function checkPauses({ pauses, workloads, nowMs }: RuleInput): RuleResult {
  const isForgotten = ({ sinceMs, untilMs }: PauseFacts): boolean =>
    untilMs === undefined && nowMs - sinceMs >= thresholds.openEndedPauseMs;
  const forgotten = pauses.filter(isForgotten);

  const wholePauses = forgotten.filter(({ group }) => group === undefined);
  const findings = wholePauses.map(({ tenant, queue, sinceMs, reason, by }): Finding => {
    const covered = workloads.filter(
      (workload) => (tenant === null || workload.tenant === tenant) && (queue ?? workload.queue) === workload.queue,
    );
    return {
      kind: "paused",
      tenant,
      ...(queue !== undefined && { queue, filter: { queue, state: "waiting" } }),
      severity: "warning",
      sinceMs,
      count: sum(covered, waitingCountOf),
      ...(reason && { reason }),
      ...(by && { by }),
    };
  });
  return { findings: [...findings, ...pausedGroupFindings(forgotten)], value: pauses.length, isComplete: true };
}

/** Thousands of groups may be paused, so there's one finding for each queue and tenant. */
function pausedGroupFindings(pauses: readonly PauseFacts[]): Iterable<Finding> {
  const byQueue = new Map<string, Finding & { readonly kind: "groups-paused" }>();
  for (const { tenant, queue, group, sinceMs } of pauses) {
    if (queue === undefined || group === undefined) continue;

    const key = JSON.stringify([tenant, queue]);
    const earlier = byQueue.get(key) ?? { count: 0, names: [], sinceMs };
    byQueue.set(key, {
      kind: "groups-paused",
      tenant,
      queue,
      filter: { queue, state: "waiting" },
      severity: "warning",
      sinceMs: Math.min(sinceMs, earlier.sinceMs),
      count: earlier.count + 1,
      names: [...earlier.names, group].slice(0, maxNames),
    });
  }
  return byQueue.values();
}

function checkTaskCoverage(input: RuleInput): RuleResult {
  const { workloads, runtime } = input;
  const isComplete = runtime.role === "leading";
  const findings: Finding[] = [];
  for (const workload of isComplete ? workloads : []) {
    const sinceMs = uncoveredSinceMs(workload, input);
    if (sinceMs === undefined) continue;

    findings.push({
      ...subjectOf(workload, "waiting"),
      kind: "no-process",
      severity: "critical",
      sinceMs,
      count: waitingCountOf(workload),
      ...(workload.waiting?.hint && { hint: workload.waiting.hint }),
      names: unresponsiveHolders(workload, input)
        .slice(0, maxNames)
        .map(({ name }) => name),
      isSuppressed: workload.isPaused,
    });
  }
  return { findings, value: findings.filter(({ isSuppressed }) => !isSuppressed).length, isComplete };
}

function checkMissedRuns({ workloads, runtime }: RuleInput): RuleResult {
  // Every timer is late while nothing is scheduling, which the `runtime` check already reports.
  const isComplete = runtime.role === "leading";
  const findings = workloads.flatMap((workload): Finding[] => {
    const { missed, late, isPaused } = workload;
    const common = { ...subjectOf(workload, "missed"), severity: workload.severity ?? "warning" } as const;
    if (missed !== undefined) return [{ ...common, kind: "missed", ...missed }];
    if (late === undefined || !isComplete) return [];
    const { sinceMs, limitMs } = late;
    return [
      { ...common, kind: "late", sinceMs, ...(limitMs && { limitMs, severity: "critical" }), isSuppressed: isPaused },
    ];
  });
  return { findings, value: findings.filter(({ isSuppressed }) => !isSuppressed).length, isComplete };
}

function checkRuntime({ runtime, nowMs, openIssue }: RuleInput): RuleResult {
  const { role, isDiskFull, lowFreeBytes, backlog, downNodes, unresponsive, failingRules } = runtime;
  const findings: Finding[] = [];
  const add = (severity: HealthSeverity, details: IssueDetails, sinceMs?: number, tenant: Tenant = null): void => {
    const subject = { ...details, tenant };
    findings.push({ ...subject, severity, sinceMs: sinceMs ?? openIssue(details.kind, subject)?.sinceMs ?? nowMs });
  };

  if (role === "stopped") add("critical", { kind: "stopped" }, runtime.sinceMs);
  else if (role === "no-leader") add("critical", { kind: "no-leader" });
  if (isDiskFull) add("critical", { kind: "disk-full" });
  else if (lowFreeBytes !== undefined) add("warning", { kind: "disk-low", freeBytes: lowFreeBytes });
  if (backlog !== undefined && backlog.usedBytes >= thresholds.largeBacklogShare * backlog.limitBytes) {
    const isFull = backlog.usedBytes >= thresholds.fullBacklogShare * backlog.limitBytes;
    add(isFull ? "critical" : "warning", { kind: "backlog-limit", ...backlog });
  }

  if (role === "leading") {
    if (runtime.isClockBehind) add("critical", { kind: "clock-behind" });
    for (const issue of runtime.outbox === undefined ? [] : checkOutbox(runtime.outbox)) add("warning", issue);
    for (const { name, sinceMs } of downNodes) add("warning", { kind: "node-down", names: [name] }, sinceMs);
    for (const { name, sinceMs, tenant } of unresponsive)
      add("warning", { kind: "process-unresponsive", names: [name] }, sinceMs, tenant);
    for (const { rule, sinceMs } of failingRules) {
      if (nowMs - sinceMs >= thresholds.failingNotificationsMs)
        add("warning", { kind: "notifications-failing", rule }, sinceMs);
    }
  }

  const value = role === "leading" ? Math.max(1, nowMs - runtime.sinceMs) : 0;
  return { findings, value, isComplete: role === "leading" };
}

/** The most processes to name, and the most jobs to list, in one issue. */
const maxNames = 10;
const maxFilterIds = 100;

/** Returns the workload's identity and, for a task, the filter for its jobs in `state`. */
function subjectOf(
  { tenant, queue, task, timerId }: Workload,
  state?: IssueFilter["state"],
  ids?: readonly string[],
): IssueSubject & { readonly filter?: IssueFilter } {
  if (timerId !== undefined || queue === undefined) return { tenant, ...(task && { queue, task }), timerId };
  if (state === undefined) return { tenant, queue, task };
  return { tenant, queue, task, filter: { queue, state, task, ...(ids && { ids: ids.slice(0, maxFilterIds) }) } };
}

function waitingCountOf({ waiting }: Workload): number {
  return waiting?.count ?? 0;
}

function sum<Item>(items: readonly Item[], numberOf: (item: Item) => number): number {
  return items.reduce((total, item) => total + numberOf(item), 0);
}
