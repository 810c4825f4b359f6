/** Implements `overview`: the issues that need attention, what's running, and what's coming up. */

import type { TimerDefinition } from "../../core/model/definition.ts";
import { type FinishedRun, newestRun } from "../../core/model/history.ts";
import { outcomeCode, Status } from "../../core/model/outcome.ts";
import { formatRunId, type Run } from "../../core/model/run.ts";
import { jitterOf } from "../../core/plan/recurrence.ts";
import type { State } from "../../core/state/state.ts";
import { dayMs, hourMs, minuteMs } from "../../core/time/units.ts";
import type { Engine } from "../../engine/engine.ts";
import { nextDueMs, viewRun } from "../../engine/views.ts";
import type { Lateness } from "../contract/results.ts";
import { delayedBy, type QueryContext } from "../handlers/reads.ts";
import { DelayHistogram } from "../telemetry/run-counters.ts";
import {
  type Aggregate,
  cached,
  cachedScan,
  type Deadline,
  floorToMultiple,
  getOrCreate,
  IncrementalAggregate,
  withFirstRequestDeadline,
} from "./aggregates.ts";
import { lastPeriod, listFailures, needsAttention } from "./failures.ts";
import { formatGroupKey, isAlive, isDead, overflowGroup, type TimerGrouping } from "./groups.ts";
import { lastRunsOf, typicalDurationMs } from "./last-runs.ts";
import { type DashboardContext, isLive, processesOf } from "./processes.ts";
import type { CronTimer, GroupKey, Issue, Overview, ProcessRow, RunningTimerGroup } from "./responses.ts";

/** A run that has been overdue for longer than this needs attention. */
export const minOverdueMs = minuteMs;
const minPeakSize = 50;
const maxTimerGroups = 200;
const displayLimits = { issues: 20, running: 10, processes: 10, crons: 50 };
const missed = outcomeCode("MISSED");

/** Builds one tenant's overview. */
export async function overview(
  context: DashboardContext,
  grouping: TimerGrouping,
  deadline: Deadline,
): Promise<Overview> {
  const { engine, history } = context;
  const { tenant } = grouping;
  const completedScan = await withFirstRequestDeadline(
    engine,
    tenant,
    ["overview"],
    scanOverview(context, grouping),
    deadline,
  );
  const scan = completedScan ?? new OverviewScan(context, grouping);
  const failures = await listFailures(context, grouping, lastPeriod(context, dayMs), deadline.halfway());
  const { isComplete, lastHour } = await lastHourOf(context, grouping, deadline);
  const processes = processesOf(context, tenant);
  const groups = failures.groups.filter((group) => group.needsAttention);
  const missedGroups = await missedIssues(context, scan);
  const issues: Issue[] = [
    ...(isLive(context) && !engine.logWriter.isWritable ? [{ kind: "disk-full" } as const] : []),
    ...(tenant === null ? failingChannels(engine) : []),
    ...[...scan.waiting.values()]
      .sort((a, b) => a.atMs - b.atMs)
      .map((group) => waitingIssue(context, group, processes)),
    ...groups.flatMap((group) =>
      group.timerGroups
        .filter((timerGroup) => needsAttention(timerGroup, group.isBaseline))
        .map((timerGroup) => ({ kind: "dead", timerGroup, group: { ...group, openIds: [] } }) as const),
    ),
    ...missedGroups,
  ];
  const { atMs, timerCount, jobCount } = scan;
  const missedCount = missedGroups.reduce(
    (sum, { timerGroup, count }) => sum + (timerGroup.kind === "task" ? 0 : count),
    0,
  );
  return {
    atMs,
    isComplete: isComplete && failures.isComplete && completedScan !== undefined,
    timerCount,
    unhealthyCount: Math.min(timerCount, scan.unhealthyCount + missedCount),
    jobCount,
    isEmpty:
      completedScan?.storedCount === 0 && (await newestRun(history, { tenant, sinceMs: atMs - dayMs })) === undefined,
    issues: issues.slice(0, displayLimits.issues),
    issueCount: issues.length,
    failureKeys: groups.map(({ key }) => key),
    running: await runningOf(context, scan),
    runningCount: scan.runningCount,
    concurrency: engine.concurrency,
    processes: processes.slice(0, displayLimits.processes),
    processCount: processes.length,
    lastHour,
    peak: scan.peak(),
    zones: [...scan.zones].map(([timezone, timers]) => ({ timezone, timers })),
  };
}

function failingChannels({ data, clock }: Engine): Issue[] {
  return data.alerts.channelHealth.flatMap(({ rule, failingSinceMs: sinceMs }) =>
    sinceMs !== undefined && sinceMs < clock.nowMs() - minOverdueMs ? [{ kind: "notification", rule, sinceMs }] : [],
  );
}

/**
 * Timers in one group that share a condition. `atMs` and `id` belong to the earliest of them. For missed timers, `atMs` is negated, so they
 * belong to the latest.
 */
interface TimerGroup {
  readonly timerGroup: GroupKey;
  count: number;
  atMs: number;
  id: string;
}

/** Accumulates the overview's counts during one scan of a tenant's timers. */
class OverviewScan {
  readonly atMs: number;
  readonly waiting = new Map<string, TimerGroup>();
  readonly missed = new Map<string, TimerGroup>();
  readonly running = new Map<string, TimerGroup>();
  readonly zones = new Map<string, CronTimer[]>();
  storedCount = 0;
  timerCount = 0;
  unhealthyCount = 0;
  jobCount = 0;
  runningCount = 0;
  readonly #state: State;
  readonly #grouping: TimerGrouping;
  readonly #isStopped: boolean;
  readonly #crons = new Set<TimerDefinition>();
  /** For each minute of the next 24 hours, the number of timers next due in it, and their group if they all share one. */
  readonly #minutes = new Uint32Array(dayMs / minuteMs);
  readonly #minuteGroups: GroupKey[] = Array.from(this.#minutes, () => overflowGroup);

  constructor(context: DashboardContext, grouping: TimerGrouping) {
    this.#state = context.engine.data;
    this.#grouping = grouping;
    this.atMs = context.engine.clock.nowMs();
    // Every timer waits while Kron is down or globally paused. The dashboard reports that once, not per timer.
    this.#isStopped = !isLive(context) || this.#state.pauses.of(grouping.tenant) !== undefined;
  }

  visit(timerIndex: number, shared: GroupKey | undefined): void {
    const state = this.#state;
    const { timers } = state;
    const isJob = shared?.kind === "task";
    this.storedCount += 1;
    if (timers.lastOutcome.get(timerIndex) === missed) this.#recordMissed(timerIndex);
    if (!isAlive(state, timerIndex)) return;
    if (isJob) this.jobCount += 1;
    else this.timerCount += 1;
    const sinceMs = this.#isStopped ? undefined : waitingSince(state, timerIndex, this.atMs - minOverdueMs);
    if (sinceMs !== undefined) this.#addToGroup(this.waiting, timerIndex, sinceMs);
    if (!isJob && (sinceMs !== undefined || isDead(state, timerIndex))) this.unhealthyCount += 1;
    if (timers.runningRuns.get(timerIndex) > 0) this.#recordRunning(timerIndex);
    this.#recordNextDue(timerIndex, shared ?? overflowGroup);
  }

  peak(): Overview["peak"] {
    const count = Math.max(...this.#minutes);
    const minute = this.#minutes.indexOf(count);
    const { kind, id } = this.#minuteGroups[minute] as GroupKey;
    const atMs = floorToMultiple(this.atMs, minuteMs) + minute * minuteMs;
    return count < minPeakSize ? undefined : { atMs, count, prefix: kind === "prefix" ? id : undefined };
  }

  #recordMissed(timerIndex: number): void {
    const { timers } = this.#state;
    const scheduledAtMs = timers.lastScheduledAtMs.get(timerIndex);
    const isOpen = timers.status.get(timerIndex) !== Status.CANCELLED && timers.liveRuns.get(timerIndex) === 0;
    if (isOpen && scheduledAtMs > this.atMs - dayMs) this.#addToGroup(this.missed, timerIndex, -scheduledAtMs);
  }

  #recordRunning(timerIndex: number): void {
    for (const run of this.#state.runs.ofTimer(timerIndex)) {
      if (run.state !== "running") continue;
      this.runningCount += 1;
      this.#addToGroup(this.running, timerIndex, run.startedAtMs);
    }
  }

  #recordNextDue(timerIndex: number, timerGroup: GroupKey): void {
    const state = this.#state;
    const dueMs = nextDueMs(state, timerIndex);
    if (dueMs === undefined) return;
    const definition = state.definitionOf(timerIndex);
    const { schedule } = definition;
    if (schedule.kind === "cron" && this.#crons.size < displayLimits.crons && !this.#crons.has(definition)) {
      this.#crons.add(definition);
      const id = this.#grouping.nameOf(state.timers.idOf(timerIndex) ?? "");
      getOrCreate(this.zones, schedule.timezone, () => []).push({ id, schedule });
    }
    // `every` timers that run more often than hourly are always due soon, so they don't count toward a peak.
    if (dueMs > this.atMs + dayMs || (schedule.kind === "every" && schedule.everyMs < hourMs)) return;
    const minute =
      Math.floor((dueMs + jitterOf(state, timerIndex, dueMs)) / minuteMs) - Math.floor(this.atMs / minuteMs);
    const count = this.#minutes[minute];
    if (count === undefined) return;
    this.#minutes[minute] = count + 1;
    this.#minuteGroups[minute] = count === 0 || timerGroup === this.#minuteGroups[minute] ? timerGroup : overflowGroup;
  }

  #addToGroup(list: Map<string, TimerGroup>, timerIndex: number, atMs: number): void {
    const groupKey = this.#grouping.ofTimerIndex(timerIndex);
    const timerGroup = list.size < maxTimerGroups || list.has(formatGroupKey(groupKey)) ? groupKey : overflowGroup;
    const entry = getOrCreate(list, formatGroupKey(timerGroup), () => ({
      timerGroup,
      count: 0,
      atMs: Number.POSITIVE_INFINITY,
      id: "",
    }));
    entry.count += 1;
    if (atMs < entry.atMs) Object.assign(entry, { atMs, id: this.#state.timers.idOf(timerIndex) });
  }
}

function scanOverview(context: DashboardContext, grouping: TimerGrouping): Promise<OverviewScan> {
  return cachedScan(context.engine, grouping.tenant, ["overview"], async () => {
    const scan = new OverviewScan(context, grouping);
    await grouping.forEachTimer(context, (timerIndex, shared) => scan.visit(timerIndex, shared));
    return scan;
  });
}

/**
 * Returns the time since which a timer has been due without starting an attempt, if that's before `beforeMs`. A timer that's waiting on its
 * own running attempt doesn't count, because it's following its overlap policy.
 */
export function waitingSince(state: State, timerIndex: number, beforeMs: number): number | undefined {
  const { timers } = state;
  let sinceMs = timers.nextAtMs.get(timerIndex) || beforeMs;
  const hasRun = timers.liveRuns.get(timerIndex) > 0;
  if (!hasRun && sinceMs >= beforeMs) return undefined;
  if (timers.runningRuns.get(timerIndex) > 0 || timers.status.get(timerIndex) === Status.PAUSED) return undefined;
  if (hasRun) {
    const runs = state.runs.ofTimer(timerIndex);
    const retrying = runs.find((run) => run.state === "retrying");
    sinceMs = retrying?.retryAtMs ?? (runs[0] as Run).dueAtMs;
  } else sinceMs += jitterOf(state, timerIndex, sinceMs);
  return sinceMs < beforeMs ? sinceMs : undefined;
}

function waitingIssue(
  { engine }: DashboardContext,
  { timerGroup, count, atMs, id }: TimerGroup,
  processes: readonly ProcessRow[],
): Issue {
  const timerIndex = engine.data.timers.indexOf(id);
  const issue = {
    kind: "waiting",
    timerGroup,
    count,
    sinceMs: atMs,
    isOrphaned: false,
    unresponsive: [],
    unresponsiveCount: 0,
  } as const;
  // Only the scheduling engine knows the reason. In a cluster, that's the leader.
  if (timerIndex === undefined || !engine.isInService) return issue;
  const task = engine.scheduler.tasks.taskOf(timerIndex);
  const holders = processes.filter(({ tasks }) => task !== undefined && tasks.includes(task));
  const unresponsive = holders.every(({ state }) => state === "unresponsive") ? holders : [];
  unresponsive.sort((a, b) => (b.unresponsiveSinceMs ?? 0) - (a.unresponsiveSinceMs ?? 0));
  return {
    ...issue,
    delayedBy: delayedBy(engine, timerIndex),
    isOrphaned: task === undefined && engine.scheduler.blockedReasonOf(timerIndex) === "orphaned",
    unresponsive: unresponsive.slice(0, displayLimits.processes),
    unresponsiveCount: unresponsive.length,
  };
}

/** Reports missed occurrences, except those caused by pausing or changing a timer. The latest miss in each group represents the group. */
async function missedIssues(
  { history }: QueryContext,
  scan: OverviewScan,
): Promise<Extract<Issue, { kind: "missed" }>[]> {
  const issues: Extract<Issue, { kind: "missed" }>[] = [];
  const latest = [...scan.missed.values()].sort((a, b) => a.atMs - b.atMs).slice(0, displayLimits.issues);
  for (const { timerGroup, count, atMs, id } of latest) {
    const row = await newestRun(history, { timerId: id, outcomes: ["MISSED"], sinceMs: -atMs });
    if (row !== undefined && isUnexpectedMiss(row)) issues.push({ kind: "missed", timerGroup, count, atMs: -atMs });
  }
  return issues;
}

/** Whether the occurrences were missed unintentionally, because they were too late or orphaned. */
export function isUnexpectedMiss({ outcome, detail }: FinishedRun): boolean {
  return outcome === "MISSED" && (detail?.reason === "late" || detail?.reason === "orphaned");
}

async function runningOf(context: QueryContext, scan: OverviewScan): Promise<RunningTimerGroup[]> {
  const { engine } = context;
  const running: RunningTimerGroup[] = [];
  for (const { timerGroup, count, id } of [...scan.running.values()]
    .sort((a, b) => a.atMs - b.atMs)
    .slice(0, displayLimits.running)) {
    const timerIndex = engine.data.timers.indexOf(id);
    const run =
      timerIndex === undefined
        ? undefined
        : engine.data.runs.ofTimer(timerIndex).find(({ state }) => state === "running");
    if (run === undefined) continue;
    const { timerId, fraction } = progressOf(engine, run);
    const typicalMs = timerGroup.kind === "timer" ? typicalDurationMs(await lastRunsOf(context, id)) : undefined;
    running.push({
      ...timerGroup,
      count,
      timerId,
      runId: formatRunId(run.id),
      startedAtMs: run.startedAtMs,
      fraction,
      typicalMs,
    });
  }
  return running;
}

function progressOf(engine: Engine, run: Run): { readonly timerId: string; readonly fraction: number | undefined } {
  const { timerId, progress } = viewRun(engine, run);
  const fraction = (progress as { readonly fraction?: unknown } | undefined)?.fraction ?? progress;
  return { timerId, fraction: typeof fraction === "number" && fraction >= 0 && fraction <= 1 ? fraction : undefined };
}

/** Counts runs by the minute in which they finished. */
class LastHourAggregate implements Aggregate {
  readonly minutes = new Map<number, { count: number; readonly delays: DelayHistogram }>();
  readonly #state: State;

  constructor(state: State) {
    this.#state = state;
  }

  add(row: FinishedRun): void {
    const minute = getOrCreate(this.minutes, floorToMultiple(row.finishedAtMs, minuteMs), () => ({
      count: 0,
      delays: new DelayHistogram(),
    }));
    minute.count += 1;
    // A row only records when its last attempt started, so retried runs have no known start delay.
    if (row.attempts !== 1 || row.isManual) return;
    const timerIndex = this.#state.timers.indexOf(row.timerId);
    const jitterMs = timerIndex === undefined ? 0 : jitterOf(this.#state, timerIndex, row.scheduledAtMs);
    minute.delays.add(row.startedAtMs - row.scheduledAtMs - jitterMs);
  }
}

async function lastHourOf(
  context: QueryContext,
  { tenant }: TimerGrouping,
  deadline: Deadline,
): Promise<{ readonly isComplete: boolean; readonly lastHour: Lateness }> {
  const { fromMs } = lastPeriod(context, hourMs);
  const sinceMs = floorToMultiple(fromMs, hourMs / 2);
  const incremental = cached(context.engine, tenant, ["hour", sinceMs], () => {
    return new IncrementalAggregate(new LastHourAggregate(context.engine.data), {
      tenant,
      sinceMs,
      outcomes: ["SUCCEEDED", "DEAD"],
    });
  });
  const isComplete = await incremental.catchUp(context, deadline);
  const minutes = [...incremental.aggregate.minutes].flatMap(([atMs, minute]) => (atMs >= fromMs ? [minute] : []));
  const count = minutes.reduce((sum, minute) => sum + minute.count, 0);
  return { isComplete, lastHour: { ...DelayHistogram.lateness(minutes.map(({ delays }) => delays)), count } };
}
