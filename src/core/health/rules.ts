/**
 * The nine health checks, as pure functions from facts to findings. `assess.ts` turns the findings into a response.
 *
 * The rate and backlog rules clear an issue at a lower threshold than they raise it, so that a value near the limit doesn't flap. That's
 * why rules need to know which issues are already open.
 */

import type { Tenant } from "../model/ids.ts";
import type { HealthFacts, LongAttempt, PauseFacts, RecentRun, RecentRuns, Workload } from "./facts.ts";
import type { HealthCheckName, HealthSeverity, IssueDetails, IssueFilter, IssueSubject } from "./health.ts";
import { thresholds } from "./thresholds.ts";

/** A condition that a rule has found. */
export type Finding = IssueSubject &
  IssueDetails & {
    readonly severity: HealthSeverity;
    readonly sinceMs: number;
    readonly filter?: IssueFilter | undefined;
    /** Set if the condition is expected, like a backlog during a pause. It isn't an issue, but it doesn't resolve one either. */
    readonly isSuppressed?: boolean;
  };

/** What a rule measured. See `HealthCheck.value`. */
export interface RuleResult {
  readonly findings: readonly Finding[];
  readonly value: number;
  /** False if some of the facts that it needs are missing. Its findings still hold. */
  readonly isComplete: boolean;
}

/** The facts, and a way to look up open issues. */
export interface RuleInput extends Omit<HealthFacts, "workloads"> {
  readonly workloads: readonly Workload[];
  /** Returns when the issue began if it's open, and otherwise undefined. */
  openSinceMs(kind: Finding["kind"], subject: IssueSubject): number | undefined;
}

/** Each check's rule. */
export const rules: Readonly<Record<HealthCheckName, (input: RuleInput) => RuleResult>> = {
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
  const { timerId, retrying, longAttempts = [], waiting } = workload;
  if (longAttempts.some(hasNoLimit)) return true;
  if (timerId !== undefined) return false;
  const isBehind = waiting !== undefined && nowMs - waiting.sinceMs >= backlogLimitMs(workload) / 2;
  return retrying !== undefined || isBehind || hasRecentDeaths(workload, nowMs);
}

function checkDeadJobs({ workloads, runtime, nowMs }: RuleInput): RuleResult {
  const findings: Finding[] = [];
  let value = 0;
  for (const workload of workloads) {
    if (workload.dead === undefined) continue;
    const { count, sinceMs, error, errorCount } = workload.dead;
    const common = { ...subjectOf(workload, "dead"), severity: "critical", sinceMs, ...(error && { error }) } as const;
    value += count;
    findings.push(
      workload.timerId === undefined
        ? { ...common, kind: "dead-jobs", count, errorCount }
        : { ...common, kind: "dead-timer" },
    );
  }
  const { count = 0, lastAtMs: sinceMs = 0 } = runtime.droppedDeadJobs ?? {};
  if (count > 0 && nowMs - sinceMs < thresholds.droppedDeadJobsMs)
    findings.push({ kind: "dead-jobs-dropped", tenant: null, severity: "warning", sinceMs, count });
  return { findings, value, isComplete: true };
}

/** Whether one of the task's jobs has died recently, or none has succeeded since the last one died. */
function hasRecentDeaths({ lastDeathMs, lastSuccessMs }: Workload, nowMs: number): boolean {
  if (lastDeathMs === 0 || nowMs - lastDeathMs > thresholds.maxWindowMs) return false;
  return nowMs - lastDeathMs < thresholds.failureRate.windowMs || lastSuccessMs < lastDeathMs;
}

function checkFailureRate({ workloads, nowMs, areDeathsKnown, openSinceMs }: RuleInput): RuleResult {
  const { windowMs, minDeaths, raiseAt, clearBelow } = thresholds.failureRate;
  const result = { findings: [] as Finding[], value: 0, isComplete: areDeathsKnown };
  for (const workload of workloads) {
    const { recent, dead } = workload;
    if (workload.timerId !== undefined || !hasRecentDeaths(workload, nowMs)) continue;
    result.isComplete &&= recent !== undefined;
    const jobs = recent?.runs.filter(({ isJob }) => isJob) ?? [];
    const sample = inWindow(jobs, ({ finishedAtMs }) => finishedAtMs, nowMs, windowMs);
    const deaths = sample.filter(({ isDead }) => isDead);
    const firstDeath = deaths.at(-1);
    if (firstDeath === undefined) continue;
    const rate = deaths.length / sample.length;
    const sinceMs = openSinceMs("failure-rate", workload);
    result.value = Math.max(result.value, rate);
    if (sinceMs === undefined ? deaths.length < minDeaths || rate < raiseAt : rate < clearBelow) continue;
    result.findings.push({
      ...subjectOf(workload, "dead"),
      kind: "failure-rate",
      severity: "critical",
      sinceMs: sinceMs ?? Math.min(firstDeath.finishedAtMs, streakStartMs(jobs)),
      count: dead?.count ?? 0,
      rate,
      sampleCount: sample.length,
      ...(recent?.error && { error: recent.error }),
    });
  }
  return result;
}

/** Returns when the unbroken series of deaths that ends with the newest run began, or Infinity if that run succeeded. */
function streakStartMs(runs: readonly RecentRun[]): number {
  const length = runs.findIndex(({ isDead }) => !isDead);
  return runs[(length < 0 ? runs.length : length) - 1]?.finishedAtMs ?? Number.POSITIVE_INFINITY;
}

function checkRetryStorms({ workloads, nowMs, openSinceMs }: RuleInput): RuleResult {
  const { windowMs, minJobs, raiseAt, clearBelow } = thresholds.retryStorm;
  const result = { findings: [] as Finding[], value: 0, isComplete: true };
  for (const workload of workloads) {
    const { retrying, recent, timerId } = workload;
    if (retrying === undefined) continue;
    if (timerId === undefined && recent === undefined) {
      result.isComplete = false;
      continue;
    }
    const { count, unfinishedCount, sinceMs, stuckSinceMs, group, error } = retrying;
    const attempts = inWindow(attemptsOf(retrying.failedAtMs, recent), ({ atMs }) => atMs, nowMs, windowMs);
    const rate = attempts.filter(({ isFailed }) => isFailed).length / (attempts.length || 1);
    const isOpen = openSinceMs("retry-storm", workload) !== undefined;
    const isStorm = isOpen ? rate >= clearBelow : unfinishedCount >= minJobs && rate >= raiseAt;
    const isStuck = stuckSinceMs > workload.lastSuccessMs;
    result.value = Math.max(result.value, rate);
    if (!isStorm && !isStuck) continue;
    result.findings.push({
      ...subjectOf(workload, "retrying"),
      kind: "retry-storm",
      severity: unfinishedCount >= minJobs ? "critical" : "warning",
      sinceMs,
      count,
      rate,
      ...(group && { group }),
      ...(error && { error }),
      isSuppressed: workload.isPaused && !isStorm,
    });
  }
  return result;
}

/** Lists the attempts of unfinished and finished runs, newest first. */
function attemptsOf(failedAtMs: readonly number[], recent: RecentRuns | undefined) {
  const attempts = failedAtMs.map((atMs) => ({ atMs, isFailed: true }));
  for (const run of recent?.runs ?? []) {
    if (!run.isDead) attempts.push({ atMs: run.finishedAtMs, isFailed: false });
    for (const atMs of run.failedAtMs) attempts.push({ atMs, isFailed: true });
  }
  return attempts.sort((a, b) => b.atMs - a.atMs);
}

/** Returns the items that a rate covers. `items` must be sorted newest first. */
function inWindow<Item>(items: readonly Item[], timeOf: (item: Item) => number, nowMs: number, windowMs: number) {
  const { minSample, maxSample, maxWindowMs } = thresholds;
  return items
    .slice(0, maxSample)
    .filter((item, position) => nowMs - timeOf(item) <= (position < minSample ? maxWindowMs : windowMs));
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
  const { hungMarginMs, hungWithoutSuccessMs, timeoutMarginMs } = thresholds;
  const { expectMs, timeoutMs, graceMs } = attempt;
  const killAfterMs = timeoutMs === 0 ? Number.POSITIVE_INFINITY : timeoutMs + graceMs + timeoutMarginMs;
  if (expectMs !== undefined && expectMs < killAfterMs)
    return { limit: "expect", limitMs: expectMs, afterMs: expectMs };
  if (timeoutMs > 0) return { limit: "timeout", limitMs: timeoutMs, afterMs: killAfterMs };
  if (recent === undefined) return undefined;
  const { longestMs } = recent;
  if (longestMs === undefined) return { limit: "none", limitMs: hungWithoutSuccessMs, afterMs: hungWithoutSuccessMs };
  return { limit: "longest", limitMs: longestMs, afterMs: longestMs + Math.max(longestMs, hungMarginMs) };
}

function hasNoLimit({ expectMs, timeoutMs }: LongAttempt): boolean {
  return expectMs === undefined && timeoutMs === 0;
}

function backlogLimitMs({ waiting }: Workload): number {
  return waiting?.expectMs ?? thresholds.backlogAgeMs;
}

/** Evaluates each task separately, so that one without a process doesn't hide the others' backlog, but reports one issue per queue. */
function checkBacklogAge({ workloads, nowMs, runtime, openSinceMs }: RuleInput): RuleResult {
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
    const share = openSinceMs("backlog", { tenant, queue }) === undefined ? 1 : 0.5;
    const behind = tasks.filter((task) => nowMs - dueMsOf(task) >= share * backlogLimitMs(task));
    behind.sort((a, b) => dueMsOf(a) - dueMsOf(b));
    for (const task of tasks.filter(canStart)) result.value = Math.max(result.value, nowMs - dueMsOf(task));
    const startable = behind.filter(canStart);
    const oldest = startable[0] ?? behind[0];
    if (oldest === undefined) continue;
    const isTrendKnown = startable.every(({ recent }) => recent !== undefined);
    const decrease = sum(startable, (task) => backlogDecrease(task, nowMs));
    const drainsInMs = (sum(startable, waitingCountOf) * thresholds.backlogTrendMs) / decrease;
    result.isComplete &&= isTrendKnown;
    if (!isTrendKnown) continue;
    result.findings.push({
      kind: "backlog",
      tenant,
      queue,
      filter: { queue, state: "waiting" },
      severity: decrease > 0 ? "warning" : "critical",
      sinceMs: dueMsOf(oldest),
      count: sum(tasks, waitingCountOf),
      ...(oldest.waiting?.reason && { reason: oldest.waiting.reason }),
      ...(decrease > 0 && { drainsInMs: Math.round(drainsInMs) }),
      isSuppressed: startable.length === 0,
    });
  }
  return result;
}

/** Returns how much shorter a task's backlog is than at the start of the trend window: the jobs that have started, minus the new ones. */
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
  const findings = pauses.filter(isForgotten).map(({ tenant, queue, sinceMs, reason, by }): Finding => {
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
  return { findings, value: pauses.length, isComplete: true };
}

function checkTaskCoverage({ workloads, nowMs, runtime }: RuleInput): RuleResult {
  const isComplete = runtime.role === "leading";
  const findings: Finding[] = [];
  for (const workload of isComplete ? workloads : []) {
    const { waiting, task = "", tenant } = workload;
    if (waiting === undefined || workload.hasProcess) continue;
    const holders = runtime.unresponsive.filter((process) => process.tenant === tenant && process.tasks.includes(task));
    // A deploy briefly leaves an old backlog without a process, so count from when a process was last active.
    const sinceMs = Math.max(waiting.sinceMs, workload.lastActiveMs, ...holders.map((process) => process.sinceMs));
    // Likewise, processes need time to find a new leader.
    if (nowMs - Math.max(sinceMs, runtime.sinceMs) < thresholds.noProcessMs) continue;
    findings.push({
      ...subjectOf(workload, "waiting"),
      kind: "no-process",
      severity: "critical",
      sinceMs,
      count: waiting.count,
      names: holders.slice(0, maxNames).map(({ name }) => name),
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
    const common = { ...subjectOf(workload, "missed"), severity: "warning" } as const;
    if (missed !== undefined) return [{ ...common, kind: "missed", ...missed }];
    if (late === undefined || !isComplete) return [];
    const { sinceMs, limitMs } = late;
    return [{ ...common, kind: "late", sinceMs, ...(limitMs && { limitMs }), isSuppressed: isPaused }];
  });
  return { findings, value: findings.filter(({ isSuppressed }) => !isSuppressed).length, isComplete };
}

function checkRuntime({ runtime, nowMs, openSinceMs }: RuleInput): RuleResult {
  const { role, isDiskFull, lowFreeBytes, backlog, downNodes, unresponsive, failingRules } = runtime;
  const findings: Finding[] = [];
  const add = (severity: HealthSeverity, details: IssueDetails, sinceMs?: number, tenant: Tenant = null): void => {
    const subject = { ...details, tenant };
    findings.push({ ...subject, severity, sinceMs: sinceMs ?? openSinceMs(details.kind, subject) ?? nowMs });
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
  state: IssueFilter["state"],
  ids?: readonly string[],
): IssueSubject & { readonly filter?: IssueFilter } {
  if (timerId !== undefined || queue === undefined) return { tenant, ...(task && { queue, task }), timerId };
  return { tenant, queue, task, filter: { queue, state, task, ...(ids && { ids: ids.slice(0, maxFilterIds) }) } };
}

function waitingCountOf({ waiting }: Workload): number {
  return waiting?.count ?? 0;
}

function sum<Item>(items: readonly Item[], numberOf: (item: Item) => number): number {
  return items.reduce((total, item) => total + numberOf(item), 0);
}
