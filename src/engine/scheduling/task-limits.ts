/**
 * Limits of tasks. Processes declare limits with their tasks. A limit applies while such a process is connected, so while two versions of
 * an application run, the lower rate counts.
 *
 * Starts are counted on the monotonic clock, so a change of the wall clock has no effect. They are also in the log, so that the next
 * process or leader continues to count.
 *
 * A start counts from when its function is called. A slow disk or a busy process can make that much later than its proposal. Until then it
 * is counted with a time in the future.
 */

import { splitScopedId, type Tenant } from "../../core/model/ids.ts";
import { Kind, type LogRecord } from "../../core/model/record.ts";
import type { Run } from "../../core/model/run.ts";
import { countedAs, formatRate, type TaskLimit } from "../../core/policy/task-limit.ts";
import type { State } from "../../core/state/state.ts";
import type { Clock, Runner } from "../../ports.ts";
import type { Apps } from "../execution/apps.ts";
import type { Lease } from "../execution/lease-table.ts";

/** The option of a task that delays a run. */
type LimitName = "rate" | "concurrency";

/** The parts that `TaskLimits` needs. */
export interface TaskLimitsDeps {
  readonly state: State;
  readonly clock: Clock;
  readonly runner: Runner;
  readonly apps: Apps;
  /** The attempts that a worker has. */
  readonly leasesOf: (worker: number) => Iterable<Lease<number>>;
}

interface Rate {
  readonly count: number;
  readonly withinMs: number;
}

/** A start that is not in the log yet. */
interface Start {
  /** How long the log must remember it; 0 without a rate. */
  readonly countsMs: number;
  /** Call it when the log has settled the start, with the run if it has begun. */
  readonly settled: (run: Run | undefined) => void;
}

/** A start that is not confirmed in this time counts from then, so that a frozen process does not stop a task for good. */
const unconfirmedMs = 10_000;

/** The limits of all tasks. */
export class TaskLimits {
  readonly #deps: TaskLimitsDeps;
  /** The rates of each task with a limit; undefined after a change, until they are read again. */
  #rates: ReadonlyMap<string, readonly Rate[]> | undefined;
  /** When runs have begun, on the monotonic clock, the oldest first. */
  readonly #startsMs = new Map<string, number[]>();
  /** Starts that are in the log and are counted with a time in the future, by run. Each function sets the real time. */
  readonly #unconfirmed = new Map<number, (atMs: number) => void>();
  /** Proposed starts, by worker and task. */
  readonly #starting = new Map<string, number>();
  readonly #reachedAtMs = new Map<string, number>();

  constructor(deps: TaskLimitsDeps) {
    this.#deps = deps;
  }

  /** Whether any task has a limit. Most runtimes have none, and this is asked for each run. */
  get isUsed(): boolean {
    return this.#limited.size > 0;
  }

  /** Processes or workers have connected or disconnected, or have other tasks. */
  changed(): void {
    this.#rates = undefined;
  }

  /** Handles an applied record about a worker. */
  applied(record: LogRecord): void {
    if (record[0] !== Kind.WORKER_REGISTERED && record[0] !== Kind.WORKER_LOST) return;
    const { 4: limits } = record;
    // Most workers have no limits, and thousands may register at once.
    if (limits?.length || this.#rates?.size !== 0) this.changed();
  }

  /** Those of the tasks of which a worker, or this runtime (0), may begin a run now. */
  open(tasks: readonly string[], worker: number): readonly string[] {
    return this.isUsed ? tasks.filter((task) => this.obstacleOf(task, worker) === undefined) : tasks;
  }

  /** Which limit prevents a worker, or this runtime (0), from beginning a run of the task now. */
  obstacleOf(task: string, worker: number): LimitName | undefined {
    const name = this.#nameOf(task, worker);
    const rates = this.#limited.get(name);
    if (rates === undefined) return undefined;
    const isTooSoon = this.#freeAtMs(name, rates) > this.#deps.clock.monotonicMs();
    if (!isTooSoon && this.#roomOf(task, worker) > 0) return undefined;
    this.#reachedAtMs.set(task, this.#deps.clock.nowMs());
    return isTooSoon ? "rate" : "concurrency";
  }

  /** When a limit of the task was last found to be reached; 0 if never. */
  reachedAtMs(task: string): number {
    return this.#reachedAtMs.get(task) ?? 0;
  }

  /** The limit that prevents all processes with the task from beginning its waiting runs: `rate 10/1m`, or `concurrency`. */
  delayedBy(task: string, tenant: Tenant): string | undefined {
    if (!this.isUsed) return undefined;
    const { state, runner, apps } = this.#deps;
    const holders = runner.tasks?.includes(task) === true ? [0] : [];
    for (const { tasks, worker } of apps.ready) if (tasks.has(task)) holders.push(worker);
    for (const { number } of state.workers.withTask(task, tenant)) holders.push(number);
    const obstacles = holders.map((worker) => this.obstacleOf(task, worker));
    if (obstacles.includes(undefined) || obstacles[0] === undefined) return undefined;
    if (obstacles[0] !== "rate") return obstacles[0];
    const rates = this.#limited.get(this.#nameOf(task, holders[0] ?? 0)) ?? [];
    return `rate ${rates.map(({ count, withinMs }) => formatRate(count, withinMs)).join(" and ")}`;
  }

  /** The tasks that have limits, and when the next run of each may begin by its rate, on the monotonic clock. */
  *tasks(): Generator<readonly [task: string, freeAtMs: number]> {
    for (const [name, rates] of this.#limited) yield [splitScopedId(name).name, this.#freeAtMs(name, rates)];
  }

  /** Counts a start before it is proposed; undefined for a task without limits. */
  begin(task: string, worker: number): Start | undefined {
    const name = this.#nameOf(task, worker);
    const rates = this.#limited.get(name);
    if (rates === undefined) return undefined;
    const free = this.#reserve(`${worker} ${task}`);
    const startsMs = this.#startsOf(name);
    const nowMs = this.#deps.clock.monotonicMs();
    const countsMs = Math.max(0, ...rates.map(({ withinMs }) => withinMs));
    while (startsMs.length > 0 && (startsMs[0] as number) <= nowMs - countsMs) startsMs.shift();
    if (countsMs === 0) return { countsMs, settled: free };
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
      countsMs,
      settled: (run) => {
        free();
        if (run === undefined) remove();
        else this.#unconfirmed.set(run.id, confirm);
      },
    };
  }

  /** For a run whose start counts for a rate and was just applied: a function to call with the monotonic time at which it really begins. */
  takeUnconfirmed(run: Run): ((atMs: number) => void) | undefined {
    if (this.#unconfirmed.size === 0) return undefined;
    const confirm = this.#unconfirmed.get(run.id);
    this.#unconfirmed.delete(run.id);
    return confirm;
  }

  #reserve(starter: string): () => void {
    this.#starting.set(starter, (this.#starting.get(starter) ?? 0) + 1);
    return () => {
      const left = (this.#starting.get(starter) ?? 1) - 1;
      if (left > 0) this.#starting.set(starter, left);
      else this.#starting.delete(starter);
    };
  }

  get #limited(): ReadonlyMap<string, readonly Rate[]> {
    if (this.#rates !== undefined) return this.#rates;
    const { state, runner, apps } = this.#deps;
    const rates = new Map<string, Rate[]>();
    const add = (name: string, [, , count, withinMs]: TaskLimit): void => {
      const known = rates.get(name) ?? [];
      rates.set(name, known);
      const isKnown = known.some((rate) => rate.count === count && rate.withinMs === withinMs);
      if (count > 0 && !isKnown) known.push({ count, withinMs });
    };
    for (const limit of runner.taskLimits?.() ?? []) add(limit[0], limit);
    for (const { tasks } of apps.ready)
      for (const limit of tasks.values()) if (limit !== undefined) add(limit[0], limit);
    for (const worker of state.workers.values()) {
      if (!worker.isLost) for (const limit of worker.limits ?? []) add(countedAs(limit[0], worker), limit);
    }
    this.#rates = rates;
    return rates;
  }

  #nameOf(task: string, worker: number): string {
    return countedAs(task, this.#deps.state.workers.get(worker));
  }

  #freeAtMs(name: string, rates: readonly Rate[]): number {
    const startsMs = this.#startsOf(name);
    let freeAtMs = Number.NEGATIVE_INFINITY;
    for (const { count, withinMs } of rates) {
      const first = startsMs[startsMs.length - count];
      if (first !== undefined) freeAtMs = Math.max(freeAtMs, first + withinMs);
    }
    return freeAtMs;
  }

  /** Starts of an earlier process are in the log. */
  #startsOf(name: string): number[] {
    const known = this.#startsMs.get(name);
    if (known !== undefined) return known;
    const { state, clock } = this.#deps;
    const startsMs = state.taskStarts.of(name).map((atMs) => clock.monotonicMs() - Math.max(0, clock.nowMs() - atMs));
    this.#startsMs.set(name, startsMs);
    return startsMs;
  }

  /** How many more runs of the task a worker, or this runtime, can execute besides those that are starting. */
  #roomOf(task: string, number: number): number {
    const { state, runner, apps, leasesOf } = this.#deps;
    const startingCount = this.#starting.get(`${number} ${task}`) ?? 0;
    if (number === 0) {
      return (runner.roomFor?.(task) ?? Number.POSITIVE_INFINITY) - startingCount - apps.ownExecutingCount(task);
    }
    const app = apps.withWorker(number);
    const limit = app?.tasks.get(task) ?? state.workers.get(number)?.limits?.find(([name]) => name === task);
    if (limit === undefined) return Number.POSITIVE_INFINITY;
    const { 1: concurrency } = limit;
    if (concurrency === 0) return Number.POSITIVE_INFINITY;
    let room = concurrency - startingCount - (app?.executing.get(task) ?? 0);
    for (const { order } of leasesOf(number)) {
      const { target } = state.definitionOf(order.slot);
      if (target.kind === "task" && target.task === task) room -= 1;
    }
    return room;
  }
}
