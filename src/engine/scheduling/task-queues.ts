/**
 * Work that waits for a worker: due timers, and runs whose next attempt may begin. It is sorted by task and tenant, the oldest first, so
 * that workers only see work for them.
 *
 * A million timers may wait, so they are numbers here, not objects.
 */

import type { Tenant } from "../../core/model/ids.ts";
import type { Run } from "../../core/model/run.ts";
import { TimedSet } from "../../core/plan/due-queue.ts";
import { wordColumn } from "../../core/state/column.ts";
import { BusyMap } from "../../primitives/churn-map.ts";

/** Due work of a task: the next attempt of a run or, without `run`, the occurrence of a timer. */
export interface Job {
  readonly slot: number;
  readonly run: Run | undefined;
}

/** A job that waits for a worker. */
export interface WaitingTask extends Job {
  readonly task: string;
  readonly tenant: Tenant;
}

/** The tenants whose runs a worker takes: all (undefined), none (null), or one. */
export type TenantScope = Tenant | undefined;

/** The tasks and tenants of a worker. */
export interface TaskFilter {
  readonly tasks: readonly string[];
  readonly scope: TenantScope;
}

/** Waiting work for one task of one tenant: slots of timers, and runs. */
interface Queue {
  readonly task: string;
  readonly tenant: Tenant;
  readonly items: TimedSet<number | Run>;
  /** The number of the queue, from 1. */
  readonly number: number;
  /** Its position among the queues of its task, and the due time that gives it this position. */
  handle: number;
  firstDueMs: number;
}

interface TaskQueue {
  readonly byTenant: Map<Tenant, Queue>;
  /** Ordered by the due time of their oldest work. */
  readonly byDueTime: TimedSet<Queue>;
}

/** Where a run waits. */
interface Queued {
  readonly queue: Queue;
  readonly handle: number;
}

/** Queues by task. */
export class TaskQueues {
  readonly #tasks = new Map<string, TaskQueue>();
  readonly #queues: (Queue | undefined)[] = [undefined];
  readonly #freeNumbers: number[] = [];
  /** The queue that became empty last. It is kept, as most jobs wait in it only for a moment. */
  #emptied: Queue | undefined;
  /** The number of the queue that a timer is in, 0 for none, and its handle there. */
  readonly #queueOfSlot = wordColumn();
  readonly #handleOfSlot = wordColumn();
  #timerCount = 0;
  readonly #runs = new BusyMap<Run, Queued>();
  readonly #whenWaiting: (waiting: WaitingTask) => void;

  /** `whenWaiting` is called with each item that starts to wait. */
  constructor(whenWaiting: (waiting: WaitingTask) => void) {
    this.#whenWaiting = whenWaiting;
  }

  /** The number of waiting timers and runs. */
  get size(): number {
    return this.#timerCount + this.#runs.size;
  }

  /** The number of waiting timers. */
  get timerCount(): number {
    return this.#timerCount;
  }

  /** Whether the occurrence of a timer waits. */
  hasTimer(slot: number): boolean {
    return this.#queueOfSlot.get(slot) !== 0;
  }

  /** Whether the next attempt of a run waits. */
  hasRun(run: Run): boolean {
    return this.#runs.has(run);
  }

  /** `rank`: the order of work that is due at the same time. */
  addTimer(slot: number, task: string, tenant: Tenant, dueMs: number, rank: number): void {
    if (this.hasTimer(slot)) return;
    const queue = this.#queueOf(task, tenant);
    this.#queueOfSlot.set(slot, queue.number);
    this.#handleOfSlot.set(slot, this.#add(queue, slot, dueMs, rank));
    this.#timerCount += 1;
    this.#whenWaiting(asWaiting(queue, slot));
  }

  addRun(run: Run, task: string, tenant: Tenant, dueMs: number, rank: number): void {
    if (this.#runs.has(run)) return;
    const queue = this.#queueOf(task, tenant);
    this.#runs.set(run, { queue, handle: this.#add(queue, run, dueMs, rank) });
    this.#whenWaiting(asWaiting(queue, run));
  }

  dropTimer(slot: number): void {
    // This is called for each changed timer, and most runtimes have no tasks.
    if (this.#timerCount === 0) return;
    const queue = this.#queues[this.#queueOfSlot.get(slot)];
    if (queue === undefined) return;
    this.#queueOfSlot.set(slot, 0);
    this.#timerCount -= 1;
    this.#remove(queue, this.#handleOfSlot.get(slot));
  }

  dropRun(run: Run): void {
    if (this.#runs.size === 0) return;
    const queued = this.#runs.get(run);
    if (queued === undefined) return;
    this.#runs.delete(run);
    this.#remove(queued.queue, queued.handle);
  }

  /** How many items wait for a task of a tenant. */
  count(task: string, tenant: Tenant): number {
    return this.#tasks.get(task)?.byTenant.get(tenant)?.items.size ?? 0;
  }

  /** Whether there is waiting work for a worker. */
  has(filter: TaskFilter): boolean {
    return this.#first(filter) !== undefined;
  }

  /** The tasks with waiting work: how much waits, and since when the oldest. */
  *byTask(): Generator<readonly [task: string, count: number, sinceMs: number]> {
    for (const [task, { byTenant, byDueTime }] of this.#tasks) {
      let count = 0;
      for (const { items } of byTenant.values()) count += items.size;
      if (count > 0) yield [task, count, byDueTime.peekDueMs()];
    }
  }

  /** The same for each tenant with waiting work for the task. */
  *byTenant(task: string): Generator<readonly [tenant: Tenant, count: number, sinceMs: number]> {
    for (const { tenant, items } of this.#tasks.get(task)?.byTenant.values() ?? []) {
      if (items.size > 0) yield [tenant, items.size, items.peekDueMs()];
    }
  }

  /** Since when work waits for one of these tasks, of any tenant; Infinity if none does. */
  firstDueMs(tasks: readonly string[]): number {
    return this.#first({ tasks, scope: undefined })?.firstDueMs ?? Number.POSITIVE_INFINITY;
  }

  /** Reports the waiting work of a task again, as a limit may have ended. */
  remind(task: string): void {
    for (const queue of this.#tasks.get(task)?.byTenant.values() ?? []) {
      const item = queue.items.peek();
      if (item !== undefined) this.#whenWaiting(asWaiting(queue, item));
    }
  }

  /** The oldest work for a worker. */
  peek(filter: TaskFilter): WaitingTask | undefined {
    const queue = this.#first(filter);
    const item = queue?.items.peek();
    return queue === undefined || item === undefined ? undefined : asWaiting(queue, item);
  }

  /** Removes and returns the oldest work for a worker. */
  take(filter: TaskFilter): WaitingTask | undefined {
    const first = this.peek(filter);
    if (first !== undefined) this.drop(first);
    return first;
  }

  drop({ slot, run }: Job): void {
    if (run === undefined) this.dropTimer(slot);
    else this.dropRun(run);
  }

  /** The queue with the oldest work among those for a worker. */
  #first({ tasks, scope }: TaskFilter): Queue | undefined {
    let first: Queue | undefined;
    for (const name of tasks) {
      const task = this.#tasks.get(name);
      const queue = scope === undefined ? task?.byDueTime.peek() : task?.byTenant.get(scope);
      if (queue !== undefined && queue.firstDueMs < (first?.firstDueMs ?? Number.POSITIVE_INFINITY)) first = queue;
    }
    return first;
  }

  /** Returns the handle of the item in the queue. */
  #add(queue: Queue, item: number | Run, dueMs: number, rank: number): number {
    const handle = queue.items.add(item, dueMs, rank);
    this.#order(queue);
    return handle;
  }

  #queueOf(task: string, tenant: Tenant): Queue {
    return this.#tasks.get(task)?.byTenant.get(tenant) ?? this.#makeQueue(task, tenant);
  }

  #remove(queue: Queue, handle: number): void {
    queue.items.remove(handle);
    this.#order(queue);
    if (queue.items.size > 0 || queue === this.#emptied) return;
    if (this.#emptied?.items.size === 0) this.#drop(this.#emptied);
    this.#emptied = queue;
  }

  /** Empty queues are removed, as there may be ever new tasks and tenants. */
  #drop({ task, tenant, number }: Queue): void {
    const byTenant = this.#tasks.get(task)?.byTenant;
    byTenant?.delete(tenant);
    if (byTenant?.size === 0) this.#tasks.delete(task);
    this.#queues[number] = undefined;
    this.#freeNumbers.push(number);
  }

  #makeQueue(name: string, tenant: Tenant): Queue {
    const task = this.#tasks.get(name) ?? { byTenant: new Map(), byDueTime: new TimedSet() };
    const number = this.#freeNumbers.pop() ?? this.#queues.length;
    const firstDueMs = Number.POSITIVE_INFINITY;
    const queue: Queue = { task: name, tenant, items: new TimedSet(), number, handle: 0, firstDueMs };
    this.#queues[number] = queue;
    this.#tasks.set(name, task);
    task.byTenant.set(tenant, queue);
    return queue;
  }

  /** Updates the position of a queue among those of its task, after its oldest work has changed. */
  #order(queue: Queue): void {
    const dueMs = queue.items.peekDueMs();
    if (dueMs === queue.firstDueMs) return;
    const byDueTime = this.#tasks.get(queue.task)?.byDueTime;
    if (queue.firstDueMs !== Number.POSITIVE_INFINITY) byDueTime?.remove(queue.handle);
    if (dueMs !== Number.POSITIVE_INFINITY) queue.handle = byDueTime?.add(queue, dueMs) ?? 0;
    queue.firstDueMs = dueMs;
  }
}

function asWaiting({ task, tenant }: Queue, item: number | Run): WaitingTask {
  return typeof item === "number"
    ? { slot: item, run: undefined, task, tenant }
    : { slot: item.slot, run: item, task, tenant };
}
