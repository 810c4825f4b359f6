/**
 * Collects the facts, and passes them to the rules in `core/health`, both for `health` requests and on the leader's own
 * schedule.
 *
 * Facts are collected for all tenants at once, so concurrent callers share the work. A healthy system costs one scan of
 * the timers, and a read of the history's new dead runs. Recent runs are read only for tasks and timers that look
 * unhealthy.
 */

import { assessHealth, noTrackedIssues } from "../../core/health/assess.ts";
import type { HealthFacts, Workload } from "../../core/health/facts.ts";
import type { Health } from "../../core/health/health.ts";
import { needsRecentRuns } from "../../core/health/rules.ts";
import { thresholds } from "../../core/health/thresholds.ts";
import { decodeTenantScope, lookupId, type Tenant, type TenantScope, tenantOf } from "../../core/model/ids.ts";
import { type FinishedRun, newestRun } from "../../core/model/runs/history.ts";
import { queueKey } from "../../core/policy/queue.ts";
import { parseDuration } from "../../core/time/duration.ts";
import type { HealthOutlook } from "../../engine/alerts/health-schedule.ts";
import type { Engine } from "../../engine/engine.ts";
import type { Scheduler } from "../../engine/scheduling/scheduler.ts";
import type { InputOf } from "../contract/operations.ts";
import {
  type Aggregate,
  cachedScan,
  Deadline,
  IncrementalAggregate,
  withFirstRequestDeadline,
} from "../dashboard/aggregates.ts";
import { scanTimers } from "../handlers/scan-timers.ts";
import { jobCountsOf } from "../queues/job-counts.ts";
import { IssueTracker } from "./issue-tracker.ts";
import { RunSample } from "./run-sample.ts";
import { type HealthContext, knownQueuesOf, listTaskProcesses, pauseFactsOf, runtimeFactsOf } from "./runtime-facts.ts";
import { WorkloadScan } from "./workload-scan.ts";

/** A sample that's too slow to refresh within one request can be used until it's this old. */
const maxSampleAgeMs = 30_000;
/** How far past its deadline a request waits for a sample. */
const sampleGraceMs = 150;
/**
 * How many of `WorkloadScan.maybeDead` to look up in the history. The rest are covered only by the `missed-runs` check.
 */
const maxMaybeDeadTimers = 200;

/** Keeps a result well within the 30 seconds after which the dashboard stops trusting it, however slow the scan. */
const maxScanTtlMs = 10_000;
/** How long a scheduled round may read the history. The next one continues where it stopped. */
const scheduledWaitMs = 10_000;

const monitors = new WeakMap<Engine, HealthMonitor>();

/**
 * Runs the health checks on this node's state. A cluster's follower only gets here if it couldn't forward the request
 * to the leader.
 */
export async function checkHealth(context: HealthContext, input: InputOf<"health">): Promise<Health> {
  const waitMs = parseDuration(input.wait ?? 2_000, "wait", { minMs: 0, maxMs: 4_000 });
  const tenant = decodeTenantScope(input.tenant);
  return monitorOf(context.engine).check(context, tenant, new Deadline(waitMs));
}

/** Runs a round of the leader's scheduled checks, and reports what has changed. Rejects on a disk or database error. */
export function watchHealth(context: HealthContext): Promise<HealthOutlook> {
  return monitorOf(context.engine).watch(context);
}

function monitorOf(engine: Engine): HealthMonitor {
  const monitor = monitors.get(engine) ?? new HealthMonitor(engine);
  monitors.set(engine, monitor);
  return monitor;
}

/** The result of a pass over the timers. */
interface Scan extends ReturnType<WorkloadScan["finish"]> {
  readonly nowMs: number;
  readonly outlook: HealthOutlook;
  /** Scans are numbered as they start. */
  readonly number: number;
  /** Identifies the leader's term in which the scan started, if any. */
  readonly term: Scheduler | undefined;
}

function termOf(engine: Engine): Scheduler | undefined {
  return engine.isInService ? engine.scheduler : undefined;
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
  readonly #trackers = new WeakMap<Scheduler, IssueTracker>();
  #scanCount = 0;
  /** The newest scan that a tracker has seen. Scans are cached, and may finish out of order. */
  #trackedScan = 0;

  constructor({ clock }: Engine) {
    const sinceMs = clock.nowMs() - thresholds.maxWindowMs;
    this.#deaths = new IncrementalAggregate(new LastDeaths(), { outcomes: ["DEAD"], sinceMs });
  }

  async check(context: HealthContext, tenant: TenantScope, deadline: Deadline): Promise<Health> {
    const { engine } = context;
    const pendingScan = cachedScan(engine, null, ["health"], () => this.#scan(context), maxScanTtlMs);
    const scan = await withFirstRequestDeadline(engine, null, ["health"], pendingScan, deadline);
    const facts = await this.#collectFacts(context, scan, deadline);
    return assessHealth(facts, this.#track(engine, scan, facts)?.issues ?? noTrackedIssues, tenant);
  }

  async watch(context: HealthContext): Promise<HealthOutlook> {
    const { engine } = context;
    const scan = await this.#scan(context);
    const facts = await this.#collectFacts(context, scan, new Deadline(scheduledWaitMs));
    const tracker = this.#track(engine, scan, facts);

    const isClear = tracker?.issues.open.length === 0 && facts.areDeathsKnown && facts.pauses.length === 0;
    return { ...scan.outlook, isIdle: scan.outlook.isIdle && isClear };
  }

  /** Updates the leader's issues, unless the facts are out of date. Returns undefined if this engine isn't leading. */
  #track(engine: Engine, scan: Scan | undefined, facts: HealthFacts): IssueTracker | undefined {
    const term = termOf(engine);
    if (term === undefined || facts.runtime.role !== "leading") return undefined;

    const tracker = this.#trackers.get(term) ?? new IssueTracker(engine);
    this.#trackers.set(term, tracker);
    // A process that's shutting down has given up its handlers, which isn't an outage.
    if (scan?.term === term && scan.number >= this.#trackedScan && !engine.isWindingDown) {
      this.#trackedScan = scan.number;
      tracker.update(facts);
    }
    return tracker;
  }

  async #collectFacts(context: HealthContext, scan: Scan | undefined, deadline: Deadline): Promise<HealthFacts> {
    const { engine } = context;
    const areDeathsKnown = await this.#deaths.catchUp(context, deadline.halfway());
    const nowMs = scan?.nowMs ?? engine.clock.nowMs();
    const processes = listTaskProcesses(context);

    const workloads = scan && this.#withDeaths(engine, scan.workloads, nowMs);
    await this.#addRecentRuns(context, workloads ?? [], nowMs, deadline);
    for (const workload of workloads ?? []) workload.hasProcess &&= !areAllUnresponsive(processes, workload);

    return {
      nowMs,
      runtime: runtimeFactsOf(context, processes),
      pauses: pauseFactsOf(engine),
      workloads,
      areDeathsKnown,
      tenants: scan?.tenants ?? [],
      queues: knownQueuesOf(engine),
    };
  }

  async #scan(context: HealthContext): Promise<Scan> {
    const { engine, history } = context;
    const { timers, tombstones } = engine.state;
    const origin = { number: ++this.#scanCount, term: termOf(engine) };
    const scan = new WorkloadScan(engine);
    await scanTimers(engine.state, (timerIndex) => scan.visit(timerIndex), { isCheap: true });
    await this.#addMisses(context, scan);

    for (const reference of scan.maybeDead.slice(0, maxMaybeDeadTimers)) {
      const timerId = timers.idOf(timers.resolve(reference) ?? -1);
      const run = timerId && (await newestRun(history, { timerId, outcomes: ["SUCCEEDED", "DEAD"] }));
      const timerIndex = timers.resolve(reference);
      if (run && run.outcome === "DEAD" && timerIndex !== undefined) scan.addDeadTimer(timerIndex, run.finishedAtMs);
    }

    const jobCounts = tombstones.counts.dead + tombstones.counts.missed > 0 ? jobCountsOf(engine.state) : undefined;
    await jobCounts?.read(history, () => scan.nowMs);
    const evictedFailures = jobCounts?.evictedFailures ?? [];
    for (const failures of evictedFailures) scan.addEvicted(failures);
    engine.backPressure.taskQuota.setEvicted(evictedFailures);

    return { ...scan.finish(), ...origin, nowMs: scan.nowMs, outlook: scan.outlook };
  }

  /** Looks up why occurrences were missed. Those that a user caused, by pausing or changing a timer, aren't issues. */
  async #addMisses({ engine, history }: HealthContext, scan: WorkloadScan): Promise<void> {
    const misses = new Map<number, Miss | null>();
    let above = Number.POSITIVE_INFINITY;
    let below = 0;
    for (const seq of scan.missed.keys()) {
      misses.set(seq, this.#misses.get(seq) ?? null);
      if (this.#misses.has(seq)) continue;
      above = Math.min(above, seq - 1);
      below = Math.max(below, seq + 1);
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
      const miss = misses.get(seq);
      const timerIndex = engine.state.timers.resolve(reference);
      if (!miss || timerIndex === undefined) continue;
      const { atMs, ...missed } = miss;
      scan.addMissed(timerIndex, missed, atMs);
    }
  }

  /**
   * Returns copies of the workloads, since scans are shared, with their last deaths. Adds tasks whose jobs have all
   * left the state.
   */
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

    // These have no job left in the state to take a severity from.
    for (const workload of workloads) {
      if (workload.severity === undefined && workload.task !== undefined)
        workload.severity = engine.taskDefaults.severityOf(workload.task) ?? null;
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
        const refresh = entry.sample.refresh(history, nowMs).then(() => {
          entry.refreshedAtMs = nowMs;
        });
        await deadline.race(refresh, sampleGraceMs);
      }
      if (nowMs - entry.refreshedAtMs > maxSampleAgeMs) continue;

      workload.recent = entry.sample.recent;
      // The state only has the latest finished jobs across all tasks, so the scan may not have seen this task's last
      // success.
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
