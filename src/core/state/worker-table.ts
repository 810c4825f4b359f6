/**
 * Workers: other programs that execute tasks, and attached applications. A lost worker is remembered until room is needed for one that
 * was lost later, or longer while it has runs. Users never see an application as a worker.
 */

import { type Tenant, tenantOf, tenantSeparator } from "../model/ids.ts";
import type { TaskTags } from "../model/tags.ts";
import { isWithinQuota } from "../policy/fair-share.ts";
import type { TaskLimit } from "../policy/task-limit.ts";

/** The id of an attached application begins with this. No other worker can have such an id, as the name of a tenant is never empty. */
export const appIdPrefix = tenantSeparator;

/** An application that is silent for longer loses its attempts, unless it is known to compute. */
export const appLeaseMs = 10_000;

/** Whether a worker with this id is an attached application. */
export function isAppId(id: string): boolean {
  return id.startsWith(appIdPrefix);
}

/** A worker. Only `apply` changes it. */
export interface Worker {
  /** The number of the record that registered it; runs and records refer to it. */
  readonly number: number;
  /** With its tenant, see `ids.ts`. */
  readonly id: string;
  tasks: readonly string[];
  /** The limits that it has declared for them; undefined for none. */
  limits?: readonly TaskLimit[] | undefined;
  /** The tags of those that have some; undefined for none. */
  tags?: readonly TaskTags[] | undefined;
  /** See `processText`; undefined if it has not said. */
  process?: string | undefined;
  /** A worker that is silent for longer is lost. */
  leaseMs: number;
  readonly registeredAtMs: number;
  /** Time of its last message. */
  seenAtMs: number;
  isLost: boolean;
  /** Attempts that it is running. */
  runningCount: number;
}

/** How many workers are known. */
export interface WorkerLimits {
  readonly aliveMax: number;
  readonly lostMax: number;
}

/** Ten thousand alive and a thousand that were lost. */
export const defaultWorkerLimits: WorkerLimits = { aliveMax: 10_000, lostMax: 1_000 };

/** Workers by number and by id. Changed by `apply` alone. */
export class WorkerTable {
  readonly #limits: WorkerLimits;
  readonly #byNumber = new Map<number, Worker>();
  readonly #byId = new Map<string, Worker>();
  /** In the order in which they were lost; the first is forgotten first. */
  readonly #lost = new Set<Worker>();
  readonly #apps = new Set<number>();

  constructor(limits: WorkerLimits = defaultWorkerLimits) {
    this.#limits = limits;
  }

  /** All of them, lost ones included. */
  get size(): number {
    return this.#byNumber.size;
  }

  /** Without applications. */
  get aliveCount(): number {
    let count = this.#byNumber.size - this.#lost.size;
    for (const number of this.#apps) if (this.#byNumber.get(number)?.isLost === false) count -= 1;
    return count;
  }

  /** The attempts of workers, without those of applications. */
  get runningCount(): number {
    let count = 0;
    for (const { number, runningCount } of this.#byNumber.values()) if (!this.#apps.has(number)) count += runningCount;
    return count;
  }

  /** Whether the worker of this number is an application. */
  isApp(number: number): boolean {
    return this.#apps.has(number);
  }

  /** The id of a worker for users; undefined for an application, for the runtime itself (0), and for a forgotten worker. */
  shownIdOf(number: number): string | undefined {
    return number === 0 || this.#apps.has(number) ? undefined : this.#byNumber.get(number)?.id;
  }

  get(number: number): Worker | undefined {
    return this.#byNumber.get(number);
  }

  withId(id: string): Worker | undefined {
    return this.#byId.get(id);
  }

  /** Those alive by their numbers, then those that were lost, in the order of their loss. */
  *values(): Generator<Worker> {
    for (const worker of this.#byNumber.values()) if (!worker.isLost) yield worker;
    yield* this.#lost;
  }

  /** Those alive that have the task. With `tenant`, only those that execute its runs, which those without a tenant do too. */
  *withTask(task: string, tenant?: Tenant): Generator<Worker> {
    for (const worker of this.#byNumber.values()) {
      if (worker.isLost || !worker.tasks.includes(task)) continue;
      const own = tenantOf(worker.id);
      if (tenant === undefined || own === null || own === tenant) yield worker;
    }
  }

  /** Makes a worker known, or known anew; undefined when there are too many. */
  register(worker: Omit<Worker, "isLost" | "runningCount">): Worker | undefined {
    const known = this.#byId.get(worker.id);
    const isNew = known === undefined || known.isLost;
    if (isNew && !isAppId(worker.id) && !this.#hasRoomFor(tenantOf(worker.id))) return undefined;
    if (known === undefined) return this.#hold({ ...worker, isLost: false, runningCount: 0 });
    known.tasks = worker.tasks;
    known.limits = worker.limits;
    known.tags = worker.tags;
    known.process = worker.process;
    known.leaseMs = worker.leaseMs;
    known.seenAtMs = worker.seenAtMs;
    known.isLost = false;
    this.#lost.delete(known);
    return known;
  }

  lose(worker: Worker): void {
    worker.isLost = true;
    this.#lost.add(worker);
    if (this.#apps.has(worker.number) && worker.runningCount === 0) this.#forget(worker);
    if (this.#lost.size <= this.#limits.lostMax) return;
    for (const oldest of this.#lost) {
      if (oldest.runningCount > 0) continue;
      this.#forget(oldest);
      return;
    }
  }

  /** Restores the result of `values`, in the same order. */
  restore(workers: readonly Worker[]): void {
    // A lost worker that came back is in the order of its number.
    for (const worker of [...workers].sort((a, b) => a.number - b.number)) this.#hold(worker);
    for (const worker of workers) if (worker.isLost) this.#lost.add(worker);
  }

  #hasRoomFor(tenant: Tenant): boolean {
    const { aliveCount } = this;
    const free = this.#limits.aliveMax - aliveCount;
    // Skip the count if the tenant would have room even if all workers were its own.
    if (isWithinQuota(tenant, aliveCount, free)) return true;
    let held = 0;
    for (const { id, isLost } of this.#byNumber.values()) if (!isLost && tenantOf(id) === tenant) held += 1;
    return isWithinQuota(tenant, held, free);
  }

  #hold(worker: Worker): Worker {
    this.#byNumber.set(worker.number, worker);
    this.#byId.set(worker.id, worker);
    if (isAppId(worker.id)) this.#apps.add(worker.number);
    return worker;
  }

  #forget(worker: Worker): void {
    this.#lost.delete(worker);
    this.#byNumber.delete(worker.number);
    this.#byId.delete(worker.id);
    this.#apps.delete(worker.number);
  }
}
