/**
 * Per-task rate and concurrency limits. Processes declare limits along with their tasks, and a limit applies while its process is
 * connected. If two versions of an app are running, the lower rate wins.
 *
 * Starts are counted on the monotonic clock, so wall clock changes have no effect. They're also in the log, so that the next process or
 * leader picks up the count.
 *
 * A start counts from when its handler is called, which on a slow disk or in a busy process can be long after it's proposed. Until then,
 * it's counted with a provisional time in the future.
 */

import { splitScopedId, type Tenant } from "../../core/model/ids.ts";
import { Kind, type LogRecord } from "../../core/model/record.ts";
import type { Run } from "../../core/model/run.ts";
import { formatRate, rateLimitKey, type TaskLimit } from "../../core/policy/task-limit.ts";
import type { State } from "../../core/state/state.ts";
import type { Clock, Runner } from "../../ports.ts";
import type { Apps } from "../execution/apps.ts";
import type { Lease } from "../execution/lease-table.ts";

/** The task option that's delaying a run. */
type LimitName = "rate" | "concurrency";

/** The dependencies of `TaskLimits`. */
export interface TaskLimitsDeps {
  readonly state: State;
  readonly clock: Clock;
  readonly runner: Runner;
  readonly apps: Apps;
  /** Returns a worker's leases. */
  readonly leasesOf: (worker: number) => Iterable<Lease<number>>;
}

interface Rate {
  readonly count: number;
  readonly withinMs: number;
}

/** A start that hasn't committed yet. */
interface Start {
  /** How long the log must remember it, or 0 if there's no rate limit. */
  readonly windowMs: number;
  /** Call once the log has settled the start, passing the run if it did start. */
  readonly settled: (run: Run | undefined) => void;
}

/** An unconfirmed start is assumed to have happened after this long, so that a suspended process can't block a task forever. */
const unconfirmedMs = 10_000;

/** Enforces the limits of all tasks. */
export class TaskLimits {
  readonly #deps: TaskLimitsDeps;
  /** The rates of each task that has any limit. Reset to undefined on a change, and rebuilt lazily. */
  #rates: ReadonlyMap<string, readonly Rate[]> | undefined;
  /** Monotonic start times by task, oldest first. */
  readonly #startsMs = new Map<string, number[]>();
  /** Committed starts that still have a provisional time, keyed by run. Each function sets the real time. */
  readonly #unconfirmed = new Map<number, (atMs: number) => void>();
  /** Counts of proposed starts, keyed by worker and task. */
  readonly #starting = new Map<string, number>();
  readonly #reachedAtMs = new Map<string, number>();

  constructor(deps: TaskLimitsDeps) {
    this.#deps = deps;
  }

  /** Whether any task has a limit. This is checked for every run, and most runtimes have none. */
  get hasLimits(): boolean {
    return this.#limited.size > 0;
  }

  /** Call when a process or worker connects, disconnects, or changes its tasks. */
  invalidate(): void {
    this.#rates = undefined;
  }

  /** Call with each applied worker record. */
  applied(record: LogRecord): void {
    if (record[0] !== Kind.WORKER_REGISTERED && record[0] !== Kind.WORKER_LOST) return;
    const { 4: limits } = record;
    // Most workers have no limits, and thousands may register at once.
    if (limits?.length || this.#rates?.size !== 0) this.invalidate();
  }

  /** Filters `tasks` to those that a worker (or this runtime, for 0) can start right now. */
  filterStartable(tasks: readonly string[], worker: number): readonly string[] {
    return this.hasLimits ? tasks.filter((task) => this.blockerOf(task, worker) === undefined) : tasks;
  }

  /** Returns the limit, if any, that keeps a worker (or this runtime, for 0) from starting the task right now. */
  blockerOf(task: string, worker: number): LimitName | undefined {
    const name = this.#rateKeyOf(task, worker);
    const rates = this.#limited.get(name);
    if (rates === undefined) return undefined;
    const isTooSoon = this.#nextStartAtMs(name, rates) > this.#deps.clock.monotonicMs();
    if (!isTooSoon && this.#capacityOf(task, worker) > 0) return undefined;
    this.#reachedAtMs.set(task, this.#deps.clock.nowMs());
    return isTooSoon ? "rate" : "concurrency";
  }

  /** Returns when the task last hit a limit, or 0 if it never has. */
  reachedAtMs(task: string): number {
    return this.#reachedAtMs.get(task) ?? 0;
  }

  /** Describes the limit that's blocking the task in every process that has it, such as `rate 10/1m` or `concurrency`. */
  delayedBy(task: string, tenant: Tenant): string | undefined {
    if (!this.hasLimits) return undefined;
    const { state, runner, apps } = this.#deps;
    const executors = runner.tasks?.includes(task) === true ? [0] : [];
    for (const { tasks, worker } of apps.ready) if (tasks.has(task)) executors.push(worker);
    for (const { number } of state.workers.withTask(task, tenant)) executors.push(number);
    const blockers = executors.map((worker) => this.blockerOf(task, worker));
    if (blockers.includes(undefined) || blockers[0] === undefined) return undefined;
    if (blockers[0] !== "rate") return blockers[0];
    const rates = this.#limited.get(this.#rateKeyOf(task, executors[0] ?? 0)) ?? [];
    return `rate ${rates.map(({ count, withinMs }) => formatRate(count, withinMs)).join(" and ")}`;
  }

  /** Yields each limited task with the monotonic time at which its rate next allows a start. */
  *tasks(): Generator<readonly [task: string, freeAtMs: number]> {
    for (const [name, rates] of this.#limited) yield [splitScopedId(name).name, this.#nextStartAtMs(name, rates)];
  }

  /** Counts a start before it's proposed. Returns undefined if the task has no limits. */
  reserveStart(task: string, worker: number): Start | undefined {
    const name = this.#rateKeyOf(task, worker);
    const rates = this.#limited.get(name);
    if (rates === undefined) return undefined;
    const release = this.#reserve(`${worker} ${task}`);
    const startsMs = this.#startsOf(name);
    const nowMs = this.#deps.clock.monotonicMs();
    const windowMs = Math.max(0, ...rates.map(({ withinMs }) => withinMs));
    while (startsMs.length > 0 && (startsMs[0] as number) <= nowMs - windowMs) startsMs.shift();
    if (windowMs === 0) return { windowMs, settled: release };
    const latestMs = nowMs + unconfirmedMs;
    startsMs.push(latestMs);
    const remove = (): void => {
      const at = startsMs.lastIndexOf(latestMs);
      if (at !== -1) startsMs.splice(at, 1);
    };
    const confirm = (atMs: number): void => {
      remove();
      startsMs.splice(startsMs.findLastIndex((otherMs) => otherMs <= atMs) + 1, 0, atMs);
    };
    return {
      windowMs,
      settled: (run) => {
        release();
        if (run === undefined) remove();
        else this.#unconfirmed.set(run.id, confirm);
      },
    };
  }

  /** For a rate-limited run whose start was just applied, returns a function to call with the monotonic time at which it really starts. */
  takeUnconfirmed(run: Run): ((atMs: number) => void) | undefined {
    if (this.#unconfirmed.size === 0) return undefined;
    const confirm = this.#unconfirmed.get(run.id);
    this.#unconfirmed.delete(run.id);
    return confirm;
  }

  #reserve(key: string): () => void {
    this.#starting.set(key, (this.#starting.get(key) ?? 0) + 1);
    return () => {
      const remaining = (this.#starting.get(key) ?? 1) - 1;
      if (remaining > 0) this.#starting.set(key, remaining);
      else this.#starting.delete(key);
    };
  }

  get #limited(): ReadonlyMap<string, readonly Rate[]> {
    if (this.#rates !== undefined) return this.#rates;
    const { state, runner, apps } = this.#deps;
    const rates = new Map<string, Rate[]>();
    const add = (name: string, [, , count, withinMs]: TaskLimit): void => {
      const existing = rates.get(name) ?? [];
      rates.set(name, existing);
      const isDuplicate = existing.some((rate) => rate.count === count && rate.withinMs === withinMs);
      if (count > 0 && !isDuplicate) existing.push({ count, withinMs });
    };
    for (const limit of runner.taskLimits?.() ?? []) add(limit[0], limit);
    for (const { tasks } of apps.ready)
      for (const limit of tasks.values()) if (limit !== undefined) add(limit[0], limit);
    for (const worker of state.workers.values()) {
      if (!worker.isLost) for (const limit of worker.limits ?? []) add(rateLimitKey(limit[0], worker), limit);
    }
    this.#rates = rates;
    return rates;
  }

  #rateKeyOf(task: string, worker: number): string {
    return rateLimitKey(task, this.#deps.state.workers.get(worker));
  }

  #nextStartAtMs(name: string, rates: readonly Rate[]): number {
    const startsMs = this.#startsOf(name);
    let freeAtMs = Number.NEGATIVE_INFINITY;
    for (const { count, withinMs } of rates) {
      const first = startsMs[startsMs.length - count];
      if (first !== undefined) freeAtMs = Math.max(freeAtMs, first + withinMs);
    }
    return freeAtMs;
  }

  /** Seeds the list from the log, which has earlier processes' starts. */
  #startsOf(name: string): number[] {
    const existing = this.#startsMs.get(name);
    if (existing !== undefined) return existing;
    const { state, clock } = this.#deps;
    const startsMs = state.taskStarts.of(name).map((atMs) => clock.monotonicMs() - Math.max(0, clock.nowMs() - atMs));
    this.#startsMs.set(name, startsMs);
    return startsMs;
  }

  /** Returns how many more of the task's runs a worker or this runtime can take, on top of those that are starting. */
  #capacityOf(task: string, number: number): number {
    const { state, runner, apps, leasesOf } = this.#deps;
    const startingCount = this.#starting.get(`${number} ${task}`) ?? 0;
    if (number === 0) {
      return (runner.capacityFor?.(task) ?? Number.POSITIVE_INFINITY) - startingCount - apps.ownExecutingCount(task);
    }
    const app = apps.byWorker(number);
    const limit = app?.tasks.get(task) ?? state.workers.get(number)?.limits?.find(([name]) => name === task);
    if (limit === undefined) return Number.POSITIVE_INFINITY;
    const { 1: concurrency } = limit;
    if (concurrency === 0) return Number.POSITIVE_INFINITY;
    let capacity = concurrency - startingCount - (app?.executing.get(task) ?? 0);
    for (const { spec } of leasesOf(number)) {
      const { target } = state.definitionOf(spec.timerIndex);
      if (target.kind === "task" && target.task === task) capacity -= 1;
    }
    return capacity;
  }
}
