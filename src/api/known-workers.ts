/** Registers workers in the log before anything refers to them. */

import { KronError } from "../core/errors.ts";
import { lookupId, scopedId, type Tenant } from "../core/ids.ts";
import { optionError, readCount } from "../core/options/option-reader.ts";
import { readTaskName } from "../core/options/target-options.ts";
import { Kind } from "../core/record.ts";
import type { Worker } from "../core/state/worker-table.ts";
import type { TaskLimit } from "../core/task-limit.ts";
import type { Engine } from "../engine/engine.ts";
import type { WorkerRegistration } from "./work-api.ts";

/** The default length of a lease. */
export const defaultLeaseMs = 30_000;
const leaseMsMin = 1_000;
const leaseMsMax = 86_400_000;
const tasksMax = 1_000;

/** Finds and registers workers. */
export class KnownWorkers {
  readonly #engine: Engine;
  readonly #leaseMs: number;

  /** `leaseMs` is the lease of workers that do not ask for a length. */
  constructor(engine: Engine, leaseMs: number) {
    this.#engine = engine;
    this.#leaseMs = leaseMs;
  }

  /** A registered worker that is not lost. */
  find(id: string, tenant: Tenant): Worker | undefined {
    const worker = this.#engine.data.workers.withId(lookupId(tenant, id) ?? "");
    return worker?.isLost === true ? undefined : worker;
  }

  /** The worker. If it is not registered, it is now, with the tasks that it asks for. */
  async findOrAdd(id: string, tenant: Tenant, tasks: readonly string[]): Promise<Worker> {
    const known = this.#engine.data.workers.withId(lookupId(tenant, id) ?? "");
    if (known?.isLost === false) return known;
    // A lost worker may ask for work before it knows that it is lost. It keeps its earlier registration.
    return await this.register({ id, tenant, tasks, leaseMs: known?.leaseMs, limits: known?.limits });
  }

  /** Writes only changes, as some clients register before each request. */
  async register({ id, tenant, tasks, leaseMs, limits = [] }: WorkerRegistration): Promise<Worker> {
    const name = scopedId(tenant, id);
    // Workers of Kron for Python always ask for 30 s and send no heartbeats, so the option of the server must apply to them.
    const isDefault = leaseMs === undefined || leaseMs === defaultLeaseMs;
    const lease = isDefault ? this.#leaseMs : readCount(leaseMs, "leaseMs", leaseMsMin, leaseMsMax);
    const known = readTasks(tasks);
    const existing = this.find(id, tenant);
    const isLimited = (limit: TaskLimit, at: number): boolean => isSame(limit, existing?.limits?.[at] ?? []);
    const hasSameLimits = limits.length === (existing?.limits?.length ?? 0) && limits.every(isLimited);
    if (existing !== undefined && existing.leaseMs === lease && isSame(existing.tasks, known) && hasSameLimits) {
      this.#engine.workforce.hear(existing.number);
      return existing;
    }
    const record = [Kind.WORKER_REGISTERED, name, known, lease] as const;
    this.#engine.requireOpen();
    // A limit repeats the name of its task.
    const weight = 64 + known.reduce((sum, task) => sum + 6 * task.length + 32, 0);
    const outcome = await this.#engine.ledger.ask(limits.length > 0 ? [...record, limits] : record, weight);
    if (outcome.kind === "refused") throw new KronError(outcome.code, `Worker "${id}" is not known: ${outcome.reason}`);
    const worker = this.find(id, tenant);
    if (worker === undefined) throw new KronError("KRON_CONFLICT", `Worker "${id}" was lost while it registered`);
    return worker;
  }
}

/** Names of tasks, each once. Throws `KRON_OPTION_INVALID`. */
export function readTasks(tasks: readonly string[]): readonly string[] {
  if (tasks.length > tasksMax) {
    throw optionError("tasks", `Expected at most ${tasksMax} tasks, got ${tasks.length}`);
  }
  return [...new Set(tasks.map((task, index) => readTaskName(task, `tasks[${index}]`)))];
}

function isSame(a: readonly unknown[], b: readonly unknown[]): boolean {
  return a.length === b.length && a.every((task, index) => task === b[index]);
}
