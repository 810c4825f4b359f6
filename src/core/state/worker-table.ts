/**
 * Registered workers, including attached apps, which users never see as workers. A lost worker is retained until more
 * recently lost ones push it out, and always for as long as it has runs. An app with no runs is evicted as soon as it's
 * lost.
 */

import { type Tenant, tenantOf, tenantSeparator } from "../model/ids.ts";
import type { TaskTags } from "../model/tags.ts";
import { isWithinQuota } from "../policy/fair-share.ts";
import type { QueueDeclaration } from "../policy/queue.ts";

/** The ID prefix for attached apps. It can't clash with a real worker, since tenant names are never empty. */
export const appIdPrefix = tenantSeparator;

/** An app that's unresponsive for this long loses its attempts, unless it's known to be merely CPU-bound or blocked. */
export const appLeaseMs = 10_000;

/** Whether a worker ID belongs to an attached app. */
export function isAppId(id: string): boolean {
  return id.startsWith(appIdPrefix);
}

/** A registered worker. Only `apply` modifies it. */
export interface RegisteredWorker {
  /** The number of the record that first registered it. Runs and records refer to the worker by this number. */
  readonly number: number;
  /** Includes the tenant. See `ids.ts`. */
  readonly id: string;
  tasks: readonly string[];
  /** The queues it declared, if any. */
  queues?: readonly QueueDeclaration[] | undefined;
  /** The tags it declared for its tasks, if any. */
  tags?: readonly TaskTags[] | undefined;
  /** In the format of `formatProcess`, or undefined if it wasn't reported. */
  process?: string | undefined;
  /** The worker is lost if it's unresponsive for longer than this. */
  leaseMs: number;
  readonly registeredAtMs: number;
  /** When it last registered or had a heartbeat logged. */
  seenAtMs: number;
  isLost: boolean;
  /** How many attempts it's running. */
  runningCount: number;
}

/** How many live and lost workers to track. */
export interface WorkerLimits {
  readonly maxAlive: number;
  readonly maxLost: number;
}

/** 10,000 live workers and 1,000 lost ones. */
export const defaultWorkerLimits: WorkerLimits = { maxAlive: 10_000, maxLost: 1_000 };

/** Workers, indexed by number and by ID. Only `apply` modifies this. */
export class WorkerTable {
  readonly #limits: WorkerLimits;
  readonly #byNumber = new Map<number, RegisteredWorker>();
  readonly #byId = new Map<string, RegisteredWorker>();
  /** In the order they were lost, which is also the eviction order. */
  readonly #lost = new Set<RegisteredWorker>();
  readonly #apps = new Set<number>();

  constructor(limits: WorkerLimits = defaultWorkerLimits) {
    this.#limits = limits;
  }

  /** Includes lost workers and apps. */
  get size(): number {
    return this.#byNumber.size;
  }

  /** Excludes apps. */
  get aliveCount(): number {
    let count = this.#byNumber.size - this.#lost.size;
    for (const number of this.#apps) if (this.#byNumber.get(number)?.isLost === false) count -= 1;
    return count;
  }

  /** Attempts running on workers, excluding apps. */
  get runningCount(): number {
    let count = 0;
    for (const { number, runningCount } of this.#byNumber.values()) if (!this.#apps.has(number)) count += runningCount;
    return count;
  }

  /** Whether this worker number belongs to an attached app. */
  isApp(number: number): boolean {
    return this.#apps.has(number);
  }

  /** Returns a worker's user-facing ID, or undefined for an app, an evicted worker, or the runtime itself (0). */
  displayIdOf(number: number): string | undefined {
    return number === 0 || this.#apps.has(number) ? undefined : this.#byNumber.get(number)?.id;
  }

  get(number: number): RegisteredWorker | undefined {
    return this.#byNumber.get(number);
  }

  withId(id: string): RegisteredWorker | undefined {
    return this.#byId.get(id);
  }

  /** Iterates over the live workers by number, then the lost ones in the order they were lost. */
  *values(): Generator<RegisteredWorker> {
    for (const worker of this.#byNumber.values()) if (!worker.isLost) yield worker;
    yield* this.#lost;
  }

  /**
   * Iterates over the live workers that registered `task`. With `tenant`, only includes that tenant's workers and those
   * without a tenant.
   */
  *withTask(task: string, tenant?: Tenant): Generator<RegisteredWorker> {
    for (const worker of this.#byNumber.values()) if (servesTask(worker, task, tenant)) yield worker;
  }

  /** Whether `withTask` would yield anything. This is asked for every job, so it doesn't create a generator. */
  hasTask(task: string, tenant?: Tenant): boolean {
    for (const worker of this.#byNumber.values()) if (servesTask(worker, task, tenant)) return true;
    return false;
  }

  /** Registers or re-registers a worker. Returns undefined if there are too many. */
  register(worker: Omit<RegisteredWorker, "isLost" | "runningCount">): RegisteredWorker | undefined {
    const existing = this.#byId.get(worker.id);
    const isNew = existing === undefined || existing.isLost;
    if (isNew && !isAppId(worker.id) && !this.#hasRoomFor(tenantOf(worker.id))) return undefined;
    if (existing === undefined) return this.#insert({ ...worker, isLost: false, runningCount: 0 });

    existing.tasks = worker.tasks;
    existing.queues = worker.queues;
    existing.tags = worker.tags;
    existing.process = worker.process;
    existing.leaseMs = worker.leaseMs;
    existing.seenAtMs = worker.seenAtMs;
    existing.isLost = false;
    this.#lost.delete(existing);
    return existing;
  }

  markLost(worker: RegisteredWorker): void {
    worker.isLost = true;
    this.#lost.add(worker);
    if (this.#apps.has(worker.number) && worker.runningCount === 0) this.#evict(worker);

    if (this.#lost.size <= this.#limits.maxLost) return;
    for (const oldest of this.#lost) {
      if (oldest.runningCount > 0) continue;
      this.#evict(oldest);
      return;
    }
  }

  /** Restores the result of `values`, in the same order. */
  restore(workers: readonly RegisteredWorker[]): void {
    // Insert by number, so that a lost worker that comes back is in the right position.
    for (const worker of [...workers].sort((a, b) => a.number - b.number)) this.#insert(worker);
    for (const worker of workers) if (worker.isLost) this.#lost.add(worker);
  }

  #hasRoomFor(tenant: Tenant): boolean {
    const { aliveCount } = this;
    const free = this.#limits.maxAlive - aliveCount;
    // Skip the count if the tenant would have room even if all workers were its own.
    if (isWithinQuota(tenant, aliveCount, free)) return true;

    let held = 0;
    for (const { id, isLost } of this.#byNumber.values()) if (!isLost && tenantOf(id) === tenant) held += 1;
    return isWithinQuota(tenant, held, free);
  }

  #insert(worker: RegisteredWorker): RegisteredWorker {
    this.#byNumber.set(worker.number, worker);
    this.#byId.set(worker.id, worker);
    if (isAppId(worker.id)) this.#apps.add(worker.number);
    return worker;
  }

  #evict(worker: RegisteredWorker): void {
    this.#lost.delete(worker);
    this.#byNumber.delete(worker.number);
    this.#byId.delete(worker.id);
    this.#apps.delete(worker.number);
  }
}

function servesTask(worker: RegisteredWorker, task: string, tenant: Tenant | undefined): boolean {
  if (worker.isLost || !worker.tasks.includes(task)) return false;
  const workerTenant = tenantOf(worker.id);
  return tenant === undefined || workerTenant === null || workerTenant === tenant;
}
