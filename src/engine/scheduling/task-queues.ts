/**
 * Work that's waiting for a worker: due timers, and runs whose next attempt can start. It's partitioned by task and tenant, oldest first,
 * so a worker only looks at work that it can run.
 *
 * A million timers may be waiting, so they're stored as indexes rather than objects.
 */

import type { Tenant } from "../../core/model/ids.ts";
import type { Run } from "../../core/model/run.ts";
import { TimedSet } from "../../core/plan/due-queue.ts";
import { wordColumn } from "../../core/state/column.ts";
import { ChurnMap } from "../../primitives/churn-map.ts";

/** A unit of due work: a run's next attempt or, if `run` is undefined, a timer's occurrence. */
export interface Job {
  readonly timerIndex: number;
  readonly run: Run | undefined;
}

/** A queued job. */
export interface WaitingTask extends Job {
  readonly task: string;
  readonly tenant: Tenant;
}

/** Which tenants a worker serves: all (undefined), only timers with no tenant (null), or one. */
export type TenantScope = Tenant | undefined;

/** The tasks and tenants that a worker serves. */
export interface TaskFilter {
  readonly tasks: readonly string[];
  readonly scope: TenantScope;
}

/** The queue for one task and tenant. Items are timer indexes or runs. */
interface Queue {
  readonly task: string;
  readonly tenant: Tenant;
  readonly items: TimedSet<number | Run>;
  /** The queue's number, starting at 1. */
  readonly number: number;
  /** Its handle among its task's queues, and the due time that it's ordered by there. */
  handle: number;
  firstDueMs: number;
}

interface TaskQueue {
  readonly byTenant: Map<Tenant, Queue>;
  /** Ordered by the due time of each queue's oldest item. */
  readonly byDueTime: TimedSet<Queue>;
}

/** A run's position in its queue. */
interface Queued {
  readonly queue: Queue;
  readonly handle: number;
}

/** The queues for all tasks. */
export class TaskQueues {
  readonly #tasks = new Map<string, TaskQueue>();
  readonly #queues: (Queue | undefined)[] = [undefined];
  readonly #freeNumbers: number[] = [];
  /** The queue that emptied most recently. We keep it, because most jobs are only queued for a moment. */
  #emptied: Queue | undefined;
  /** By timer index, the number of the timer's queue (0 for none), and its handle there. */
  readonly #queueByTimer = wordColumn();
  readonly #handleByTimer = wordColumn();
  #timerCount = 0;
  readonly #runs = new ChurnMap<Run, Queued>();
  readonly #onQueued: (waiting: WaitingTask) => void;

  /** `onQueued` is called for each item that's queued. */
  constructor(onQueued: (waiting: WaitingTask) => void) {
    this.#onQueued = onQueued;
  }

  /** The number of waiting timers and runs. */
  get size(): number {
    return this.#timerCount + this.#runs.size;
  }

  /** The number of waiting timers. */
  get timerCount(): number {
    return this.#timerCount;
  }

  /** Whether the timer's occurrence is queued. */
  hasTimer(timerIndex: number): boolean {
    return this.#queueByTimer.get(timerIndex) !== 0;
  }

  /** Whether the run's next attempt is queued. */
  hasRun(run: Run): boolean {
    return this.#runs.has(run);
  }

  /** `rank` breaks ties between items with the same due time. */
  addTimer(timerIndex: number, task: string, tenant: Tenant, dueMs: number, rank: number): void {
    if (this.hasTimer(timerIndex)) return;
    const queue = this.#queueOf(task, tenant);
    this.#queueByTimer.set(timerIndex, queue.number);
    this.#handleByTimer.set(timerIndex, this.#add(queue, timerIndex, dueMs, rank));
    this.#timerCount += 1;
    this.#onQueued(toWaitingTask(queue, timerIndex));
  }

  addRun(run: Run, task: string, tenant: Tenant, dueMs: number, rank: number): void {
    if (this.#runs.has(run)) return;
    const queue = this.#queueOf(task, tenant);
    this.#runs.set(run, { queue, handle: this.#add(queue, run, dueMs, rank) });
    this.#onQueued(toWaitingTask(queue, run));
  }

  dropTimer(timerIndex: number): void {
    // This is called for every changed timer, and most runtimes have no tasks.
    if (this.#timerCount === 0) return;
    const queue = this.#queues[this.#queueByTimer.get(timerIndex)];
    if (queue === undefined) return;
    this.#queueByTimer.set(timerIndex, 0);
    this.#timerCount -= 1;
    this.#remove(queue, this.#handleByTimer.get(timerIndex));
  }

  dropRun(run: Run): void {
    if (this.#runs.size === 0) return;
    const queued = this.#runs.get(run);
    if (queued === undefined) return;
    this.#runs.delete(run);
    this.#remove(queued.queue, queued.handle);
  }

  /** Returns how many items are queued for a task and tenant. */
  count(task: string, tenant: Tenant): number {
    return this.#tasks.get(task)?.byTenant.get(tenant)?.items.size ?? 0;
  }

  /** Whether any queued work matches the filter. */
  has(filter: TaskFilter): boolean {
    return this.#first(filter) !== undefined;
  }

  /** Yields each task that has queued work, with its count and oldest due time. */
  *byTask(): Generator<readonly [task: string, count: number, sinceMs: number]> {
    for (const [task, { byTenant, byDueTime }] of this.#tasks) {
      let count = 0;
      for (const { items } of byTenant.values()) count += items.size;
      if (count > 0) yield [task, count, byDueTime.peekDueMs()];
    }
  }

  /** Like `byTask`, for each tenant within one task. */
  *byTenant(task: string): Generator<readonly [tenant: Tenant, count: number, sinceMs: number]> {
    for (const { tenant, items } of this.#tasks.get(task)?.byTenant.values() ?? []) {
      if (items.size > 0) yield [tenant, items.size, items.peekDueMs()];
    }
  }

  /** Returns the oldest due time for these tasks across all tenants, or Infinity if nothing is queued. */
  firstDueMs(tasks: readonly string[]): number {
    return this.#first({ tasks, scope: undefined })?.firstDueMs ?? Number.POSITIVE_INFINITY;
  }

  /** Announces a task's queued work again, since a limit may have lifted. */
  reannounce(task: string): void {
    for (const queue of this.#tasks.get(task)?.byTenant.values() ?? []) {
      const item = queue.items.peek();
      if (item !== undefined) this.#onQueued(toWaitingTask(queue, item));
    }
  }

  /** Returns the oldest work that matches the filter. */
  peek(filter: TaskFilter): WaitingTask | undefined {
    const queue = this.#first(filter);
    const item = queue?.items.peek();
    return queue === undefined || item === undefined ? undefined : toWaitingTask(queue, item);
  }

  /** Removes and returns the oldest work that matches the filter. */
  take(filter: TaskFilter): WaitingTask | undefined {
    const first = this.peek(filter);
    if (first !== undefined) this.drop(first);
    return first;
  }

  drop({ timerIndex, run }: Job): void {
    if (run === undefined) this.dropTimer(timerIndex);
    else this.dropRun(run);
  }

  /** Returns the matching queue with the oldest work. */
  #first({ tasks, scope }: TaskFilter): Queue | undefined {
    let first: Queue | undefined;
    for (const name of tasks) {
      const task = this.#tasks.get(name);
      const queue = scope === undefined ? task?.byDueTime.peek() : task?.byTenant.get(scope);
      if (queue !== undefined && queue.firstDueMs < (first?.firstDueMs ?? Number.POSITIVE_INFINITY)) first = queue;
    }
    return first;
  }

  /** Returns the item's handle in the queue. */
  #add(queue: Queue, item: number | Run, dueMs: number, rank: number): number {
    const handle = queue.items.add(item, dueMs, rank);
    this.#reposition(queue);
    return handle;
  }

  #queueOf(task: string, tenant: Tenant): Queue {
    return this.#tasks.get(task)?.byTenant.get(tenant) ?? this.#createQueue(task, tenant);
  }

  #remove(queue: Queue, handle: number): void {
    queue.items.remove(handle);
    this.#reposition(queue);
    if (queue.items.size > 0 || queue === this.#emptied) return;
    if (this.#emptied?.items.size === 0) this.#drop(this.#emptied);
    this.#emptied = queue;
  }

  /** Empty queues are removed, because the number of tasks and tenants is unbounded. */
  #drop({ task, tenant, number }: Queue): void {
    const byTenant = this.#tasks.get(task)?.byTenant;
    byTenant?.delete(tenant);
    if (byTenant?.size === 0) this.#tasks.delete(task);
    this.#queues[number] = undefined;
    this.#freeNumbers.push(number);
  }

  #createQueue(name: string, tenant: Tenant): Queue {
    const task = this.#tasks.get(name) ?? { byTenant: new Map(), byDueTime: new TimedSet() };
    const number = this.#freeNumbers.pop() ?? this.#queues.length;
    const firstDueMs = Number.POSITIVE_INFINITY;
    const queue: Queue = { task: name, tenant, items: new TimedSet(), number, handle: 0, firstDueMs };
    this.#queues[number] = queue;
    this.#tasks.set(name, task);
    task.byTenant.set(tenant, queue);
    return queue;
  }

  /** Repositions a queue among its task's queues after its oldest item changes. */
  #reposition(queue: Queue): void {
    const dueMs = queue.items.peekDueMs();
    if (dueMs === queue.firstDueMs) return;
    const byDueTime = this.#tasks.get(queue.task)?.byDueTime;
    if (queue.firstDueMs !== Number.POSITIVE_INFINITY) byDueTime?.remove(queue.handle);
    if (dueMs !== Number.POSITIVE_INFINITY) queue.handle = byDueTime?.add(queue, dueMs) ?? 0;
    queue.firstDueMs = dueMs;
  }
}

function toWaitingTask({ task, tenant }: Queue, item: number | Run): WaitingTask {
  return typeof item === "number"
    ? { timerIndex: item, run: undefined, task, tenant }
    : { timerIndex: item.timerIndex, run: item, task, tenant };
}
