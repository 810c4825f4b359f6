/**
 * Collects the workloads in one time-sliced pass over the timers. It reads only the state, and allocates per task and
 * per unhealthy timer rather than per job.
 */

import { latenessOf } from "../../core/apply/apply-alerts.ts";
import { matchesRule } from "../../core/apply/apply-notifications.ts";
import { outageKeyOf } from "../../core/health/assess.ts";
import type { LongAttempt, RetryingFacts, TenantFacts, WaitingFacts, Workload } from "../../core/health/facts.ts";
import type { HealthCheckName, HealthSeverity } from "../../core/health/health.ts";
import { thresholds } from "../../core/health/thresholds.ts";
import { splitScopedId, type Tenant } from "../../core/model/ids.ts";
import { outcomeOf, Status } from "../../core/model/runs/outcome.ts";
import { formatRunId, limitsOf, type Run } from "../../core/model/runs/run.ts";
import { parseProcess } from "../../core/model/runs/run-details.ts";
import { isOneShot } from "../../core/plan/recurrence.ts";
import type { State } from "../../core/state/state.ts";
import { lastErrorOf, statusOf, type TimerStatus } from "../../core/views/timer-status.ts";
import type { Engine } from "../../engine/engine.ts";
import { increment } from "../dashboard/aggregates.ts";
import { isAlive } from "../dashboard/groups.ts";
import { ErrorTally, summarizeError } from "../queues/error-tally.ts";
import type { EvictedFailures } from "../queues/job-counts.ts";
import { addRunProgress, explainWaits, hasFailed, hasSetback } from "./progress-facts.ts";

/** How many of a tenant's timers get a workload for each check and severity. The rest are only counted. */
const maxTimerWorkloads = 200;

/** A workload, plus scratch state for the scan. */
interface Draft {
  readonly workload: Workload;
  deadErrors?: ErrorTally;
  /** Whether one of its own unfinished runs has had a setback. */
  hasSetback?: boolean;
  retryErrors?: ErrorTally;
  /** The reference of the oldest waiting job. */
  oldestWaiting?: number;
  drainedCount: number;
}

interface TenantDraft extends TenantFacts {
  readonly tasks: Map<string, Draft>;
  /** By timer reference. */
  readonly timers: Map<number, Draft>;
  readonly workloadCounts: Map<string, number>;
}

/**
 * Accumulates workloads. Call `visit` for each timer, look up `missed` and `maybeDead` in the history, and then call
 * `finish`.
 */
export class WorkloadScan {
  readonly nowMs: number;
  /** See `HealthOutlook`. This only accounts for the timers. */
  readonly outlook = { isIdle: true, nextDueMs: Number.POSITIVE_INFINITY };
  /** The references of timers whose latest occurrence was missed, by its history row. Only the row has the reason. */
  readonly missed = new Map<number, number>();
  /**
   * The references of timers whose last finished run may be dead, but was followed by an occurrence that didn't run.
   */
  readonly maybeDead: number[] = [];
  readonly #engine: Engine;
  readonly #state: State;
  readonly #tenants = new Map<Tenant, TenantDraft>();
  /** The workload of the last job with each definition number, unless it has jitter. */
  readonly #tasksByDefinition: (Draft | undefined)[] = [];
  readonly #lastMissedMs = new Map<Workload, number>();

  constructor(engine: Engine) {
    this.#engine = engine;
    this.#state = engine.state;
    this.nowMs = engine.clock.nowMs();
  }

  visit(timerIndex: number): void {
    if (this.#isCoveredByDependency(timerIndex)) return;
    if (!this.#visitNewJob(timerIndex)) this.#visitFully(timerIndex);
  }

  /**
   * Whether anything that's wrong with a job is reported for the job that it depends on. A critical job's death is
   * always an issue.
   */
  #isCoveredByDependency(timerIndex: number): boolean {
    const { dependencies, timers } = this.#state;
    if (dependencies.isBlocked(timerIndex)) return timers.liveRuns.get(timerIndex) === 0;
    if (dependencies.causeOf(timerIndex) === undefined) return false;

    return this.#engine.taskDefaults.of(timerIndex).definition.severity !== "critical";
  }

  #visitFully(timerIndex: number): void {
    const state = this.#state;
    const { timers } = state;
    const definition = state.definitionOf(timerIndex);
    const { target } = definition;
    // The runtime check covers notifications.
    if (target.kind !== "task" && definition.notification !== undefined) return;

    const tenant = this.#tenantOf(timers.tenantOf(timerIndex));
    const task = target.kind === "task" ? this.#taskOf(tenant, target.task) : undefined;
    const isJob = task !== undefined && isOneShot(definition);
    if (isJob && definition.jitterMs === 0) this.#tasksByDefinition[timers.definition.get(timerIndex)] = task;

    const [phase, dueMs] = statusOf(state, timerIndex, this.nowMs);
    this.#updateOutlook(timerIndex, phase, dueMs);
    if (task !== undefined) this.#visitTask(task, timerIndex, phase === "waiting" ? dueMs : undefined);
    if (!isJob) this.#visitTimer(tenant, timerIndex, task === undefined && phase === "waiting" ? dueMs : undefined);
    else if (phase === "dead") this.#addDead(task, timerIndex, timers.lastFinishedAtMs.get(timerIndex));

    if (timers.liveRuns.get(timerIndex) > 0) {
      for (const run of state.runs.ofTimer(timerIndex)) this.#visitRun(run, task, isJob);
    }
    if (outcomeOf(timers.lastOutcome.get(timerIndex)) === "MISSED" && this.#isUnacknowledged(timerIndex))
      this.missed.set(timers.lastRow.get(timerIndex), timers.reference(timerIndex));
  }

  /** Records that a timer's latest run, which finished at `atMs`, is dead. */
  addDeadTimer(timerIndex: number, atMs: number): void {
    const { runs, timers, streaks } = this.#state;
    const nextMs = runs.ofTimer(timerIndex)[0]?.scheduledAtMs ?? timers.nextAtMs.get(timerIndex);
    const hasNextChance = nextMs !== 0 && nextMs - atMs <= thresholds.nextChanceMs;
    const isStalled = (streaks.get(timers.reference(timerIndex))?.runCount ?? 0) >= thresholds.stall.minRuns;
    const draft = this.#timerOf(timerIndex, "dead-jobs", isStalled || !hasNextChance);
    if (draft === undefined) return;

    draft.workload.hasNextChance = hasNextChance;
    this.#addDead(draft, timerIndex, atMs);
  }

  /** Records that `count` occurrences were missed. A task's missed jobs stop counting once a later job succeeds. */
  addMissed(timerIndex: number, missed: NonNullable<Workload["missed"]>, atMs: number): void {
    const definition = this.#state.definitionOf(timerIndex);
    const { target } = definition;
    const isJob = target.kind === "task" && isOneShot(definition);
    const tenant = this.#tenantOf(this.#state.timers.tenantOf(timerIndex));
    // A timer that has given up waiting for its callback still has no process.
    const needsCallback = target.kind === "callback" && this.#engine.isInService && isAlive(this.#state, timerIndex);
    const isOrphaned = needsCallback && !this.#engine.canRun(timerIndex);
    const draft = isJob ? this.#taskOf(tenant, target.task) : this.#timerOf(timerIndex, "missed-runs", isOrphaned);
    if (draft === undefined) return;

    const { workload } = draft;
    if (needsCallback) workload.hasProcess = !isOrphaned;
    this.#addSeverity(workload, timerIndex);
    this.#addMissed(workload, missed, atMs);
  }

  /** Records dead or missed jobs that have left the state. Those without a task are only counted. */
  addEvicted({ tenant, task, reason, count, sinceMs, lastAtMs, errors }: EvictedFailures): void {
    if (task === undefined) {
      const draft = this.#tenantOf(tenant);
      const check = reason === "dead" ? "dead-jobs" : "missed-runs";
      draft.timerCount += count;
      draft.omitted.set(check, (draft.omitted.get(check) ?? 0) + count);
      return;
    }

    const draft = this.#taskOf(this.#tenantOf(tenant), task);
    const { workload } = draft;
    if (reason === "dead") {
      workload.dead ??= { count: 0, sinceMs, errorCount: 0 };
      workload.dead.count += count;
      workload.dead.isCritical ||= this.#engine.taskDefaults.severityOf(task) === "critical";
      draft.deadErrors ??= new ErrorTally();
      draft.deadErrors.merge(errors);
    } else this.#addMissed(workload, { reason, count, sinceMs }, lastAtMs);
  }

  #addMissed(workload: Workload, missed: NonNullable<Workload["missed"]>, atMs: number): void {
    const { count = 0, sinceMs = missed.sinceMs } = workload.missed ?? {};
    workload.missed = { ...missed, count: count + missed.count, sinceMs: Math.min(sinceMs, missed.sinceMs) };
    this.#lastMissedMs.set(workload, Math.max(atMs, this.#lastMissedMs.get(workload) ?? 0));
  }

  /** Returns a task's workload, creating it if none of its jobs is in the state. */
  workloadOf(tenant: Tenant, task: string): Workload {
    return this.#taskOf(this.#tenantOf(tenant), task).workload;
  }

  /** Returns the results. */
  finish(): { readonly workloads: readonly Workload[]; readonly tenants: readonly TenantFacts[] } {
    const { scheduler, taskDefaults, isInService } = this.#engine;
    this.#addStreaks();

    const oldestJobs = new Map<Workload, number>();
    const tenants = [...this.#tenants.values()];
    const drafts = tenants.flatMap(({ tasks, timers }) => [...tasks.values(), ...timers.values()]);
    for (const { workload, deadErrors, retryErrors, oldestWaiting = -1, drainedCount } of drafts) {
      const { dead, retrying, waiting, timerId } = workload;
      if (dead !== undefined) Object.assign(dead, deadErrors?.mostCommon);
      if (retrying !== undefined) retrying.error = retryErrors?.mostCommon?.error;
      if (timerId === undefined && workload.lastSuccessMs > (this.#lastMissedMs.get(workload) ?? 0))
        delete workload.missed;

      const timerIndex = waiting && this.#state.timers.resolve(oldestWaiting);
      if (waiting === undefined || timerIndex === undefined) continue;

      waiting.drainedCount = drainedCount;
      waiting.expectMs = taskDefaults.of(timerIndex).definition.expectMs;
      waiting.reason = isInService ? scheduler.delayedBy(timerIndex) : undefined;
      this.#addSeverity(workload, timerIndex);
      oldestJobs.set(workload, timerIndex);
    }

    if (isInService) explainWaits(this.#engine, oldestJobs, (timerIndex) => this.#findDraft(timerIndex)?.workload);
    return {
      workloads: drafts.map(({ workload }) => workload),
      tenants: tenants.map(({ tasks, timers, workloadCounts, ...facts }) => facts),
    };
  }

  /**
   * A shortcut for a job that's like an earlier one and has never run, as nearly all in a large backlog are. Returns
   * whether it applied.
   */
  #visitNewJob(timerIndex: number): boolean {
    const { timers } = this.#state;
    const task = this.#tasksByDefinition[timers.definition.get(timerIndex)];
    const dueMs = timers.nextAtMs.get(timerIndex);
    const hasRuns = timers.liveRuns.get(timerIndex) > 0 || timers.lastOutcome.get(timerIndex) !== 0;
    if (task === undefined || hasRuns || dueMs === 0 || timers.status.get(timerIndex) !== Status.ACTIVE) return false;
    if (timers.tenantOf(timerIndex) !== task.workload.tenant) return false;

    if (dueMs > this.nowMs) this.outlook.nextDueMs = Math.min(this.outlook.nextDueMs, dueMs);
    else {
      this.outlook.isIdle = false;
      this.#addWaiting(task, timerIndex, dueMs);
    }
    return true;
  }

  #updateOutlook(timerIndex: number, phase: TimerStatus[0], dueMs: number): void {
    const { outlook } = this;
    const { liveRuns, expectedMs } = this.#state.timers;
    if (phase === "waiting" || liveRuns.get(timerIndex) > 0) outlook.isIdle = false;
    // A timer whose run was cancelled can still become late.
    else if (phase === "scheduled" && expectedMs.get(timerIndex) !== 0) outlook.isIdle = false;
    if (phase !== "paused" && dueMs > this.nowMs) outlook.nextDueMs = Math.min(outlook.nextDueMs, dueMs);
  }

  #addStreaks(): void {
    const state = this.#state;
    for (const [key, streak] of state.streaks) {
      const timerIndex = state.timers.resolve(streak.lastTimer);
      const draft = typeof key === "string" ? this.#findTask(key) : this.#findDraft(timerIndex);
      if (draft === undefined) continue;

      // A deduplicated job's next run has no failures of its own yet.
      const isReplaced =
        timerIndex !== undefined &&
        state.isJob(timerIndex) &&
        state.timers.status.get(timerIndex) === Status.ACTIVE &&
        !this.#isInPausedGroup(timerIndex);
      const error = timerIndex === undefined ? undefined : lastErrorOf(state, timerIndex);
      draft.workload.streak = {
        ...streak,
        isPending: draft.hasSetback || isReplaced,
        error: error && summarizeError(error),
      };
      if (timerIndex !== undefined) this.#addSeverity(draft.workload, timerIndex);
    }
  }

  /** Returns the workload that a timer's or job's runs belong to, if it has one. */
  #findDraft(timerIndex: number | undefined): Draft | undefined {
    if (timerIndex === undefined) return undefined;

    const { timers } = this.#state;
    const { target } = this.#state.definitionOf(timerIndex);
    const tenant = this.#tenants.get(timers.tenantOf(timerIndex));
    return target.kind === "task" && this.#state.isJob(timerIndex)
      ? tenant?.tasks.get(target.task)
      : tenant?.timers.get(timers.reference(timerIndex));
  }

  #findTask(key: string): Draft | undefined {
    const { tenant, name } = splitScopedId(key);
    return this.#tenants.get(tenant)?.tasks.get(name);
  }

  #addSeverity(workload: Workload, timerIndex: number): void {
    const { severity = null } = this.#engine.taskDefaults.of(timerIndex).definition;
    if (workload.severity === undefined || workload.severity === "warning" || severity === "critical")
      workload.severity = severity;
  }

  #visitTask(draft: Draft, timerIndex: number, dueMs: number | undefined): void {
    const { workload } = draft;
    const { timers } = this.#state;
    const finishedAtMs = timers.lastFinishedAtMs.get(timerIndex);
    if (dueMs !== undefined) this.#addWaiting(draft, timerIndex, dueMs);
    if (finishedAtMs === 0) return;

    const outcome = outcomeOf(timers.lastOutcome.get(timerIndex));
    if (outcome === "SUCCEEDED") workload.lastSuccessMs = Math.max(workload.lastSuccessMs, finishedAtMs);
    if (outcome === "SUCCEEDED" || outcome === "DEAD")
      workload.lastActiveMs = Math.max(workload.lastActiveMs, finishedAtMs);
  }

  /** `dueMs` is set if the timer is waiting, and has no task to be counted with. */
  #visitTimer(tenant: TenantDraft, timerIndex: number, dueMs: number | undefined): void {
    const state = this.#state;
    const { timers } = state;
    const outcome = outcomeOf(timers.lastOutcome.get(timerIndex));
    const isUnacknowledged = this.#isUnacknowledged(timerIndex);
    if (isAlive(state, timerIndex) || (isUnacknowledged && (outcome === "DEAD" || outcome === "MISSED")))
      tenant.timerCount += 1;

    if (isUnacknowledged && outcome === "DEAD") this.addDeadTimer(timerIndex, timers.lastFinishedAtMs.get(timerIndex));
    else if (isUnacknowledged && outcome !== "SUCCEEDED" && timers.deadCount.get(timerIndex) > 0) {
      if (timers.lastErrors.has(timerIndex) && isAlive(state, timerIndex))
        this.maybeDead.push(timers.reference(timerIndex));
    }

    // Only the leader knows which processes have a timer's callback, and whether it's keeping up.
    if (!this.#engine.isInService) return;
    const isOverdue = dueMs !== undefined && this.nowMs - dueMs >= thresholds.noProcessMs;
    if (isOverdue && !this.#engine.canRun(timerIndex) && state.pauseOf(timerIndex) === undefined) {
      const draft = this.#timerOf(timerIndex, "task-coverage", true);
      if (draft === undefined) return;
      draft.workload.hasProcess = false;
      this.#addWaiting(draft, timerIndex, dueMs);
    } else if (
      isOverdue &&
      tenant.timers.size < maxTimerWorkloads &&
      this.#engine.scheduler.isAwaitingSharedSlot(timerIndex)
    )
      this.#addWaiting(this.#timerOf(timerIndex) as Draft, timerIndex, dueMs);

    const late = latenessOf(state, timerIndex, this.nowMs);
    if (late === undefined || timers.dismissedAtMs.get(timerIndex) >= late.sinceMs) return;
    const draft = this.#timerOf(timerIndex, "missed-runs", late.limitMs !== undefined);
    if (draft !== undefined) draft.workload.late = late;
  }

  /**
   * Whether nobody has dismissed the timer's failure or cancelled it. A job that has been retried has a live run or a
   * due time.
   */
  #isUnacknowledged(timerIndex: number): boolean {
    const state = this.#state;
    const status = state.timers.status.get(timerIndex);
    if (status === Status.CANCELLED || status === Status.DISMISSED) return false;
    if (state.timers.dismissedAtMs.get(timerIndex) !== 0) return false;
    return !state.isJob(timerIndex) || !isAlive(state, timerIndex);
  }

  #visitRun(run: Run, task: Draft | undefined, isJob: boolean): void {
    const { timerIndex, startedAtMs, failures } = run;
    if (task !== undefined)
      task.workload.lastActiveMs = Math.max(task.workload.lastActiveMs, startedAtMs, failures?.latest().endedAtMs ?? 0);
    this.#addProgress(run, isJob ? task : undefined);

    if (
      failures !== null &&
      (hasFailed(run) || run.retryAtMs > this.nowMs) &&
      !run.isSnoozed &&
      !this.#state.isJobPaused(timerIndex) &&
      !this.#isInPausedGroup(timerIndex)
    ) {
      // A recurring timer that's stuck gets an issue of its own, rather than one for its task.
      const isStuck = (isJob || task === undefined) && this.nowMs - failures.firstEndedAtMs >= thresholds.stuckRetryMs;
      const draft = task ?? (isStuck ? this.#timerOf(timerIndex, "retry-storms") : undefined);
      if (draft !== undefined) this.#addRetrying(draft, run, failures.firstEndedAtMs, isStuck);
    }

    if (run.state !== "running" || !this.#engine.isInService || this.#engine.dispatcher.prefetch.has(run)) return;
    const trendFromMs = this.nowMs - thresholds.backlogTrendMs;
    if (task !== undefined && run.scheduledAtMs <= trendFromMs && startedAtMs > trendFromMs) task.drainedCount += 1;

    const attempt = this.#longAttemptOf(run);
    // No limit is needed, since there can't be more running attempts than slots.
    const draft = attempt && (isJob ? task : this.#timerOf(timerIndex));
    if (attempt === undefined || draft === undefined) return;
    draft.workload.longAttempts ??= [];
    draft.workload.longAttempts.push(attempt);
  }

  /**
   * `task` is undefined for a timer's run, which only gets a workload if it's long or part of a streak. Both are
   * limited in number.
   */
  #addProgress(run: Run, task: Draft | undefined): void {
    const state = this.#state;
    const isRunning = run.state === "running";
    if (!isRunning && (!hasSetback(run) || state.isJobPaused(run.timerIndex) || this.#isInPausedGroup(run.timerIndex)))
      return;

    const isLong = isRunning && this.nowMs - run.startedAtMs > thresholds.hungMarginMs;
    const isInStreak = hasSetback(run) && state.streaks.get(run.timer) !== undefined;
    const needsOwnWorkload = task === undefined && (isLong || isInStreak);
    const draft = needsOwnWorkload ? this.#timerOf(run.timerIndex) : task;
    if (draft === undefined) return;

    draft.hasSetback ||= hasSetback(run);
    addRunProgress(draft.workload, state, run, this.nowMs);
    this.#addSeverity(draft.workload, run.timerIndex);
  }

  #longAttemptOf(run: Run): LongAttempt | undefined {
    const { id, timerIndex, startedAtMs, process, worker } = run;
    const state = this.#state;
    const definition = state.definitionOf(timerIndex);
    const { expectMs } = definition;
    const { timeoutMs, graceMs } = limitsOf(run, definition);
    const limitMs = Math.min(expectMs ?? Number.POSITIVE_INFINITY, timeoutMs || Number.POSITIVE_INFINITY);
    if (this.nowMs - startedAtMs <= Math.min(limitMs, thresholds.hungMarginMs)) return undefined;

    const workerId = state.workers.displayIdOf(worker);
    return {
      jobId: splitScopedId(state.jobIdOf(run)).name,
      runId: formatRunId(id),
      startedAtMs,
      activeAtMs: this.#engine.output.activeAtMsOf(run),
      expectMs,
      timeoutMs,
      graceMs,
      process: workerId === undefined ? parseProcess(process)?.name : splitScopedId(workerId).name,
    };
  }

  #addWaiting(draft: Draft, timerIndex: number, dueMs: number): void {
    if (this.#isInPausedGroup(timerIndex)) return;

    const { workload } = draft;
    workload.waiting ??= { count: 0, sinceMs: Number.POSITIVE_INFINITY, arrivedCount: 0, drainedCount: 0 };
    const waiting: WaitingFacts = workload.waiting;
    waiting.count += 1;
    if (dueMs > this.nowMs - thresholds.backlogTrendMs) waiting.arrivedCount += 1;

    if (dueMs >= waiting.sinceMs) return;
    waiting.sinceMs = dueMs;
    draft.oldestWaiting = this.#state.timers.reference(timerIndex);
  }

  /** Such a job isn't expected to make progress, and mustn't hide the state of the other groups. */
  #isInPausedGroup(timerIndex: number): boolean {
    return this.#engine.scheduler.router.isInPausedGroup(timerIndex);
  }

  #addDead(draft: Draft, timerIndex: number, atMs: number): void {
    const { workload } = draft;
    workload.dead ??= { count: 0, sinceMs: atMs, errorCount: 0 };
    workload.dead.count += 1;
    workload.dead.isCritical ||= this.#engine.taskDefaults.of(timerIndex).definition.severity === "critical";
    this.#addSeverity(workload, timerIndex);
    workload.dead.sinceMs = Math.min(workload.dead.sinceMs, atMs);

    draft.deadErrors ??= new ErrorTally();
    draft.deadErrors.add(this.#state.timers.lastErrors.get(timerIndex));
  }

  #addRetrying(draft: Draft, run: Run, sinceMs: number, isStuck: boolean): void {
    const { workload } = draft;
    const group = this.#state.timers.groups.get(run.timerIndex);
    workload.retrying ??= { count: 0, unfinishedCount: 0, sinceMs, stuckSinceMs: 0, failedAtMs: [], group };
    const retrying: RetryingFacts = workload.retrying;

    retrying.unfinishedCount += 1;
    if (run.state === "retrying" && run.retryAtMs > this.nowMs) retrying.count += 1;
    retrying.sinceMs = Math.min(retrying.sinceMs, sinceMs);
    if (isStuck) retrying.stuckSinceMs = Math.max(retrying.stuckSinceMs, sinceMs);
    if (group !== retrying.group) retrying.group = undefined;

    retrying.failedAtMs.push(sinceMs);
    if (retrying.failedAtMs.length > 2 * thresholds.maxSample) {
      retrying.failedAtMs = retrying.failedAtMs.sort((a, b) => b - a).slice(0, thresholds.maxSample);
    }

    draft.retryErrors ??= new ErrorTally();
    draft.retryErrors.add(run.failures?.latest().error);
  }

  #tenantOf(tenant: Tenant): TenantDraft {
    let draft = this.#tenants.get(tenant);
    if (draft === undefined) {
      const maps = { omitted: new Map(), tasks: new Map(), timers: new Map(), workloadCounts: new Map() };
      draft = { tenant, timerCount: 0, criticalOmissions: new Set(), ...maps };
      this.#tenants.set(tenant, draft);
    }
    return draft;
  }

  #taskOf({ tenant, tasks }: TenantDraft, task: string): Draft {
    let draft = tasks.get(task);
    if (draft === undefined) {
      draft = this.#createDraft(tenant, task);
      tasks.set(task, draft);
    }
    return draft;
  }

  /**
   * Returns a timer's workload. If the tenant already has too many for `check`, only counts the timer and returns
   * undefined.
   */
  #timerOf(timerIndex: number, check?: HealthCheckName, isOutage = false): Draft | undefined {
    const { timers } = this.#state;
    const tenant = this.#tenantOf(timers.tenantOf(timerIndex));
    const existing = tenant.timers.get(timers.reference(timerIndex));
    if (existing !== undefined) return existing;

    const { definition } = this.#engine.taskDefaults.of(timerIndex);
    const { target, severity = isOutage ? "critical" : "warning" } = definition;
    const task = target.kind === "task" ? target.task : undefined;
    const timerId = splitScopedId(timers.idOf(timerIndex) ?? "").name;
    if (check !== undefined && !this.#admit(tenant, check, severity, { timerId, ...(task && { task }) }))
      return undefined;

    const draft = this.#createDraft(tenant.tenant, task, timerId);
    draft.workload.isPaused ||= this.#isInPausedGroup(timerIndex);
    if (outcomeOf(timers.lastOutcome.get(timerIndex)) === "SUCCEEDED")
      draft.workload.lastSuccessMs = timers.lastFinishedAtMs.get(timerIndex);
    this.#addSeverity(draft.workload, timerIndex);
    tenant.timers.set(timers.reference(timerIndex), draft);
    return draft;
  }

  /**
   * Counts a timer toward `maxTimerWorkloads`, and returns whether it gets a workload. Critical timers, and those that
   * a notify rule names, have limits of their own, so that others can't crowd them out.
   */
  #admit(
    draft: TenantDraft,
    check: HealthCheckName,
    severity: HealthSeverity,
    timer: { readonly timerId: string; readonly task?: string },
  ): boolean {
    const { rules, issues } = this.#state.alerts;
    const namedBy = rules.map(([, { 4: match }]) => matchesRule(match, timer));
    const limitKey = `${check} ${severity} ${namedBy}`;
    const hasRoom = (draft.workloadCounts.get(limitKey) ?? 0) < maxTimerWorkloads;

    // Leaving out a timer with an open issue would report it as recovered.
    if (hasRoom || issues.has(outageKeyOf({ tenant: draft.tenant, timerId: timer.timerId }))) {
      increment(draft.workloadCounts, limitKey);
      return true;
    }

    increment(draft.omitted, check);
    if (severity === "critical") draft.criticalOmissions.add(check);
    return false;
  }

  #createDraft(tenant: Tenant, task: string | undefined, timerId?: string): Draft {
    const { queues, scheduler } = this.#engine;
    const queue = task === undefined ? undefined : queues.of(task, tenant);
    const workload = {
      tenant,
      queue: queue?.name,
      task,
      timerId,
      isPaused: queue?.pause !== undefined || this.#state.pauses.of(tenant) !== undefined,
      hasProcess: task === undefined || scheduler.router.hasProcessFor(task, tenant),
      lastActiveMs: 0,
      lastSuccessMs: 0,
      lastDeathMs: 0,
    };
    return { workload, drainedCount: 0 };
  }
}
