/**
 * Implements `health`: collects the facts, and passes them to the rules in `core/health`.
 *
 * Facts are collected for all tenants at once, so concurrent callers share the work. A healthy system costs one scan of the timers, and a
 * read of the history's new dead runs. Recent runs are read only for tasks and timers that look unhealthy.
 */

import { assessHealth, noTrackedIssues, type TrackedIssues, updateTrackedIssues } from "../../core/health/assess.ts";
import type { HealthFacts, RuntimeFacts, Workload } from "../../core/health/facts.ts";
import type { Health, HealthCheckName } from "../../core/health/health.ts";
import { needsRecentRuns } from "../../core/health/rules.ts";
import { thresholds } from "../../core/health/thresholds.ts";
import { type FinishedRun, newestRun } from "../../core/model/history.ts";
import { lookupId, type Tenant, tenantOf } from "../../core/model/ids.ts";
import { queueKey } from "../../core/policy/queue.ts";
import { parseDuration } from "../../core/time/duration.ts";
import type { Engine } from "../../engine/engine.ts";
import type { CancelWait } from "../../ports.ts";
import { systemClock } from "../../system/system.ts";
import type { InputOf } from "../contract/operations.ts";
import {
  type Aggregate,
  cachedScan,
  Deadline,
  IncrementalAggregate,
  withFirstRequestDeadline,
} from "../dashboard/aggregates.ts";
import { scanAllTimers } from "../dashboard/groups.ts";
import { jobCountsOf } from "../queues/job-counts.ts";
import { RunSample } from "./run-sample.ts";
import { type HealthContext, knownQueuesOf, listTaskProcesses, pauseFactsOf, runtimeFactsOf } from "./runtime-facts.ts";
import { WorkloadScan } from "./workload-scan.ts";

/** A sample that's too slow to refresh within one request can be used until it's this old. */
const maxSampleAgeMs = 30_000;
/** How far past its deadline a request waits for a sample. */
const sampleGraceMs = 150;
/** How many of `WorkloadScan.maybeDead` to look up in the history. The rest are covered only by the `missed-runs` check. */
const maxMaybeDeadTimers = 200;

/** Keeps a result well within the 30 seconds after which the dashboard stops trusting it, however slow the scan. */
const maxScanTtlMs = 10_000;
/** How often open issues are rechecked when there are no requests. */
const recheckIntervalMs = 60_000;
/** Time alone doesn't clear these checks, so there's no need to repeat them until the state changes. */
const clearedByWrites: ReadonlySet<HealthCheckName> = new Set(["dead-jobs", "hung-runs", "pauses", "missed-runs"]);

const monitors = new WeakMap<Engine, HealthMonitor>();

/** Runs the health checks on this node's state. A cluster's follower only gets here if it couldn't forward the request to the leader. */
export async function checkHealth(context: HealthContext, input: InputOf<"health">): Promise<Health> {
  const waitMs = parseDuration(input.wait ?? 2_000, "wait", { minMs: 0, maxMs: 4_000 });
  const monitor = monitors.get(context.engine) ?? new HealthMonitor(context.engine);
  monitors.set(context.engine, monitor);
  return monitor.check(context, input.tenant === undefined ? undefined : input.tenant || null, new Deadline(waitMs));
}

/** The last time a job died, by task. It counts even if the job has since been retried, dismissed, or removed. */
class LastDeaths implements Aggregate {
  readonly byTask = new Map<string, { readonly tenant: Tenant; readonly task: string; readonly atMs: number }>();

  add({ timerId, task, isOneShot, finishedAtMs: atMs }: FinishedRun): void {
    if (task === undefined || !isOneShot) return;
    const tenant = tenantOf(timerId);
    const key = queueKey(tenant, task);
    if (atMs > (this.byTask.get(key)?.atMs ?? 0)) this.byTask.set(key, { tenant, task, atMs });
  }
}

type Miss = NonNullable<Workload["missed"]> & { readonly atMs: number };

/** Holds an engine's caches, and its open and resolved issues. */
class HealthMonitor {
  readonly #deaths: IncrementalAggregate<LastDeaths>;
  #samples = new Map<string, { readonly sample: RunSample; refreshedAtMs: number }>();
  /** By history row. Null means that a user's change caused the miss. */
  #misses = new Map<number, Miss | null>();
  #issues: TrackedIssues = noTrackedIssues;
  /** The log index of the newest scan that `#issues` reflects. Concurrent requests may finish out of order. */
  #issuesLogIndex = 0;
  #lastCheck: (Pick<RuntimeFacts, "role" | "sinceMs"> & { readonly atMs: number }) | undefined;
  #cancelRecheck: CancelWait | undefined;

  constructor({ clock }: Engine) {
    const sinceMs = clock.nowMs() - thresholds.maxWindowMs;
    this.#deaths = new IncrementalAggregate(new LastDeaths(), { outcomes: ["DEAD"], sinceMs });
  }

  async check(context: HealthContext, tenant: Tenant | undefined, deadline: Deadline): Promise<Health> {
    const { engine } = context;
    const pendingScan = cachedScan(engine, null, ["health"], () => this.#scan(context), maxScanTtlMs);
    const scan = await withFirstRequestDeadline(engine, null, ["health"], pendingScan, deadline);
    const areDeathsKnown = await this.#deaths.catchUp(context, deadline.halfway());
    const nowMs = scan?.nowMs ?? engine.clock.nowMs();
    const processes = listTaskProcesses(context);
    const workloads = scan && this.#withDeaths(engine, scan.workloads, nowMs);
    await this.#addRecentRuns(context, workloads ?? [], nowMs, deadline);
    for (const workload of workloads ?? []) workload.hasProcess &&= !areAllUnresponsive(processes, workload);
    const facts: HealthFacts = {
      nowMs,
      runtime: runtimeFactsOf(context, processes),
      pauses: pauseFactsOf(engine),
      workloads,
      areDeathsKnown,
      tenants: scan?.tenants ?? [],
      queues: knownQueuesOf(engine),
    };
    if (scan !== undefined && scan.appliedIndex >= this.#issuesLogIndex) {
      this.#updateIssues(facts);
      this.#issuesLogIndex = scan.appliedIndex;
    }
    this.#scheduleRecheck(new WeakRef(context));
    return assessHealth(facts, this.#issues, tenant);
  }

  #updateIssues(facts: HealthFacts): void {
    const { role, sinceMs } = facts.runtime;
    const last = this.#lastCheck;
    // A node can't tell when its issues cleared while another node was leading, or while no checks were running.
    const isContinuous =
      last?.role === role &&
      last.sinceMs === sinceMs &&
      (role === "leading" || facts.nowMs - last.atMs <= recheckIntervalMs);
    this.#issues = updateTrackedIssues(facts, isContinuous ? this.#issues : noTrackedIssues);
    this.#lastCheck = { role, sinceMs, atMs: facts.nowMs };
  }

  /**
   * Repeats the checks while any issue is open, so that it's resolved at the right time even with no requests. Holds the context weakly,
   * so that a stopped engine can be garbage collected.
   */
  #scheduleRecheck(weakContext: WeakRef<HealthContext>): void {
    this.#cancelRecheck?.();
    if (this.#issues.open.length === 0 || this.#lastCheck?.role !== "leading") return;
    const recheck = (): void => {
      const context = weakContext.deref();
      if (context?.engine.isInService !== true) return;
      const isUnchanged = context.engine.data.appliedIndex === this.#issuesLogIndex;
      if (isUnchanged && this.#issues.open.every(({ check }) => clearedByWrites.has(check)))
        this.#scheduleRecheck(weakContext);
      else {
        this.check(context, undefined, new Deadline(0)).catch((err: unknown) => {
          context.engine.logger.debug({ err }, "Failed to repeat the health checks");
          this.#scheduleRecheck(weakContext);
        });
      }
    };
    this.#cancelRecheck = systemClock().wakeAfter(recheckIntervalMs, recheck, false);
  }

  async #scan(context: HealthContext) {
    const { engine, history } = context;
    const { timers, tombstones, appliedIndex } = engine.data;
    const scan = new WorkloadScan(engine);
    await scanAllTimers(context, (timerIndex) => scan.visit(timerIndex));
    await this.#addMisses(context, scan);
    for (const reference of scan.maybeDead.slice(0, maxMaybeDeadTimers)) {
      const timerId = timers.idOf(timers.resolve(reference) ?? -1);
      const run = timerId && (await newestRun(history, { timerId, outcomes: ["SUCCEEDED", "DEAD"] }));
      const timerIndex = timers.resolve(reference);
      if (run && run.outcome === "DEAD" && timerIndex !== undefined) scan.addDeadTimer(timerIndex, run.finishedAtMs);
    }
    if (tombstones.counts.dead + tombstones.counts.missed > 0) {
      const jobCounts = jobCountsOf(engine.data);
      await jobCounts.read(history, () => scan.nowMs);
      for (const failures of jobCounts.evictedFailures) scan.addEvicted(failures);
    }
    return { ...scan.finish(), nowMs: scan.nowMs, appliedIndex };
  }

  /** Looks up why occurrences were missed. Those that a user caused, by pausing or changing a timer, aren't issues. */
  async #addMisses({ engine, history }: HealthContext, scan: WorkloadScan): Promise<void> {
    const misses = new Map<number, Miss | null>();
    let [above, below] = [Number.POSITIVE_INFINITY, 0];
    for (const seq of scan.missed.keys()) {
      misses.set(seq, this.#misses.get(seq) ?? null);
      if (!this.#misses.has(seq)) [above, below] = [Math.min(above, seq - 1), Math.max(below, seq + 1)];
    }
    for await (const { rows } of below === 0 ? [] : history.read({ outcomes: ["MISSED"], above, below })) {
      for (const row of rows) {
        const reason = misses.has(row.seq) ? row.detail?.reason : undefined;
        if (reason === "late" || reason === "orphaned")
          misses.set(row.seq, { reason, count: row.count, sinceMs: row.scheduledAtMs, atMs: row.finishedAtMs });
      }
    }
    this.#misses = misses;
    for (const [seq, reference] of scan.missed) {
      const [miss, timerIndex] = [misses.get(seq), engine.data.timers.resolve(reference)];
      if (!miss || timerIndex === undefined) continue;
      const { atMs, ...missed } = miss;
      scan.addMissed(timerIndex, missed, atMs);
    }
  }

  /** Returns copies of the workloads, since scans are shared, with their last deaths. Adds tasks whose jobs have all left the state. */
  #withDeaths(engine: Engine, scanned: readonly Workload[], nowMs: number): Workload[] {
    const { byTask } = this.#deaths.aggregate;
    const workloads = scanned.map((workload) => ({ ...workload }));
    const tasks = new Map(
      workloads.flatMap((workload) => {
        const { tenant, task = "", timerId } = workload;
        return timerId === undefined ? [[queueKey(tenant, task), workload] as const] : [];
      }),
    );
    for (const [key, { tenant, task, atMs }] of byTask) {
      if (nowMs - atMs > thresholds.maxWindowMs) {
        byTask.delete(key);
        continue;
      }
      const workload = tasks.get(key) ?? new WorkloadScan(engine).workloadOf(tenant, task);
      workload.lastDeathMs = atMs;
      if (!tasks.has(key)) workloads.push(workload);
    }
    return workloads;
  }

  /** Refreshes the stalest samples first, so that each gets its turn even if no request has time for them all. */
  async #addRecentRuns(
    { history }: HealthContext,
    workloads: readonly Workload[],
    nowMs: number,
    deadline: Deadline,
  ): Promise<void> {
    const wanted = workloads
      .filter((workload) => needsRecentRuns(workload, nowMs))
      .map((workload) => {
        const { tenant, task, timerId } = workload;
        const filter = timerId === undefined ? { tenant, task } : { timerId: lookupId(tenant, timerId) };
        const key = JSON.stringify(filter);
        return { workload, key, entry: this.#samples.get(key) ?? { sample: new RunSample(filter), refreshedAtMs: 0 } };
      })
      .sort((a, b) => a.entry.refreshedAtMs - b.entry.refreshedAtMs);
    this.#samples = new Map(wanted.map(({ key, entry }) => [key, entry]));
    for (const [position, { workload, entry }] of wanted.entries()) {
      if (position === 0 || !deadline.isExpired) {
        const refresh = entry.sample.refresh(history).then(() => {
          entry.refreshedAtMs = nowMs;
        });
        await deadline.race(refresh, sampleGraceMs);
      }
      if (nowMs - entry.refreshedAtMs > maxSampleAgeMs) continue;
      workload.recent = entry.sample.recent;
      // The state only has the latest finished jobs across all tasks, so the scan may not have seen this task's last success.
      const success = workload.recent?.runs.find(({ isDead }) => !isDead);
      workload.lastSuccessMs = Math.max(workload.lastSuccessMs, success?.finishedAtMs ?? 0);
    }
  }
}

/** An unresponsive app stays registered until its lease expires, and for longer if it's CPU-bound. */
function areAllUnresponsive(processes: ReturnType<typeof listTaskProcesses>, workload: Workload): boolean {
  if (workload.waiting === undefined || workload.task === undefined) return false;
  const { task } = workload;
  const taskProcesses = processes.filter(
    ({ tenant, tasks }) => (tenant === null || tenant === workload.tenant) && tasks.includes(task),
  );
  return taskProcesses.length > 0 && taskProcesses.every(({ state }) => state === "unresponsive");
}
