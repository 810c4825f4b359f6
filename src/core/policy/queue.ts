/**
 * A queue is a set of tasks that share limits and are operated together. Every task is in exactly one, by default a queue of its own name.
 *
 * A queue's settings come from two places. Processes *declare* its tasks and limits in code. Operators pause it and *override* its limits,
 * and those changes are in the log. Jobs store only their task, so a deploy can move a task to another queue along with its waiting jobs.
 *
 * Queues are shared between tenants, except for those that a tenant's worker declares, which belong to that tenant.
 */

import { type Tenant, tenantSeparator } from "../model/ids.ts";
import { isNonNegativeInteger } from "../options/option-parser.ts";
import { formatInstant } from "../time/instant.ts";

/** The upper limit for each concurrency setting, and for the count in a `rate`. */
export const maxQueueLimit = 10_000;

/** The most queues that one process can declare. */
export const maxQueues = 1_000;

/** A queue's limits, where 0 means none. At most `rateCount` attempts may start in any `rateWithinMs` window. */
export type QueueLimits = readonly [
  concurrency: number,
  globalConcurrency: number,
  groupConcurrency: number,
  rateCount: number,
  rateWithinMs: number,
];

/** The limits of a queue that has none. */
export const noLimits: QueueLimits = [0, 0, 0, 0, 0];

/** One process's definition of a queue. A task that's alone in a queue of its own name, with no limits, needs no declaration. */
export type QueueDeclaration = readonly [name: string, tasks: readonly string[], ...limits: QueueLimits];

/** A period in which a queue starts no attempts. Times are in epoch milliseconds. */
export interface QueuePause {
  readonly sinceMs: number;
  /** When the pause ends automatically. Absent if it lasts until the queue is resumed. */
  readonly untilMs?: number | undefined;
  readonly reason?: string | undefined;
  /** Who paused the queue, if known. */
  readonly by?: string | undefined;
}

/** Limits that an operator has set. Each nonzero one replaces the declared limit. */
export interface QueueOverride {
  readonly limits: QueueLimits;
  /** When they were last changed, and by whom if known. */
  readonly atMs: number;
  readonly by: string | undefined;
}

/** Pauses and overrides, by `queueKey`. */
export interface QueueControls {
  pauseOf(key: string): QueuePause | undefined;
  overrideOf(key: string): QueueOverride | undefined;
}

/** A queue, as it applies to one tenant's jobs. */
export interface Queue {
  readonly name: string;
  /** Identifies the queue for counting running attempts and starts. It includes the tenant if the queue belongs to one. */
  readonly key: string;
  /** The concurrency limit across all processes, or 0 for no limit. The limit per process depends on the process. */
  readonly globalConcurrency: number;
  /** The concurrency limit per group across all processes, or 0 for no limit. */
  readonly groupConcurrency: number;
  readonly rate: { readonly count: number; readonly withinMs: number } | undefined;
  readonly pause: QueuePause | undefined;
}

/** The declarations of one tenant's workers, or of all processes without a tenant, merged into one per queue. */
export class DeclaredQueues {
  readonly #limits = new Map<string, QueueLimits>();
  readonly #queueByTask = new Map<string, string>();

  /** If processes disagree, as they may during a deploy, the strictest limit wins, and a task goes to the last queue that lists it. */
  constructor(declarations: Iterable<QueueDeclaration> = []) {
    for (const [name, tasks, ...limits] of declarations) {
      this.#limits.set(name, strictest(this.#limits.get(name) ?? noLimits, limits));
      for (const task of tasks) this.#queueByTask.set(task, name);
    }
  }

  /** Returns the name of the queue that lists `task`, if any. */
  queueOf(task: string): string | undefined {
    return this.#queueByTask.get(task);
  }

  /** Returns a queue's limits, or undefined if it isn't declared. */
  limitsOf(name: string): QueueLimits | undefined {
    return this.#limits.get(name);
  }

  /** Returns the merged declarations, in a canonical order. */
  list(): QueueDeclaration[] {
    const tasks = new Map([...this.#limits.keys()].sort().map((name) => [name, [] as string[]]));
    for (const [task, name] of this.#queueByTask) tasks.get(name)?.push(task);
    return Array.from(tasks, ([name, own]) => [name, own.sort(), ...(this.#limits.get(name) as QueueLimits)]);
  }
}

/** Returns the queue that a tenant's jobs for `task` wait in. `declaredBy(null)` has the shared queues. */
export function resolveQueue(
  controls: QueueControls,
  declaredBy: (tenant: Tenant) => DeclaredQueues | undefined,
  task: string,
  tenant: Tenant,
): Queue {
  const sharedName = declaredBy(null)?.queueOf(task);
  // A tenant can't escape shared limits or an operator's pause by declaring the task itself.
  const isShared = (sharedName ?? controls.pauseOf(task) ?? controls.overrideOf(task)) !== undefined;
  const ownName = isShared ? undefined : declaredBy(tenant)?.queueOf(task);
  const name = sharedName ?? ownName ?? task;
  const owner = ownName === undefined ? null : tenant;
  const key = queueKey(owner, name);
  const [, globalConcurrency, groupConcurrency, count, withinMs] = withOverride(
    declaredBy(owner)?.limitsOf(name) ?? noLimits,
    controls.overrideOf(key),
  );
  const rate = count === 0 ? undefined : { count, withinMs };
  return { name, key, globalConcurrency, groupConcurrency, rate, pause: pauseFor(controls, name, tenant) };
}

/** Returns the pause that covers a tenant's jobs in a queue. A pause for all tenants takes precedence. */
export function pauseFor(controls: QueueControls, name: string, tenant: Tenant): QueuePause | undefined {
  return controls.pauseOf(name) ?? controls.pauseOf(queueKey(tenant, name));
}

/** Returns a change to `owner`'s queue as `viewer` may see it. A tenant doesn't get to see who operates the shared queues. */
export function asSeenBy<Change extends { readonly by?: string | undefined }>(
  viewer: Tenant,
  owner: Tenant,
  change: Change,
): Change {
  if (viewer === null || viewer === owner || change.by === undefined) return change;
  const { by: _, ...anonymous } = change;
  return anonymous as Change;
}

/** Like `pauseFor`, but as the tenant may see it. */
export function pauseSeenBy(controls: QueueControls, name: string, tenant: Tenant): QueuePause | undefined {
  const shared = controls.pauseOf(name);
  return shared === undefined ? pauseFor(controls, name, tenant) : asSeenBy(tenant, null, shared);
}

/** Formats a pause, as in `queue "media" is paused until resumed: outage`. `formatTime` formats the end time. */
export function formatQueuePause(
  name: string,
  { untilMs, reason }: QueuePause,
  formatTime: (ms: number) => string = formatInstant,
  tenant: Tenant = null,
): string {
  const scope = tenant === null ? "" : ` for tenant "${tenant}"`;
  const end = untilMs === undefined ? "resumed" : formatTime(untilMs);
  return `queue "${name}" is paused${scope} until ${end}${reason === undefined ? "" : `: ${reason}`}`;
}

/** Combines a tenant and a queue's name, like a timer ID. */
export function queueKey(tenant: Tenant, name: string): string {
  return tenant === null ? name : `${tenant}${tenantSeparator}${name}`;
}

/** Returns the limits that are in effect. */
export function withOverride(declared: QueueLimits, override: QueueOverride | undefined): QueueLimits {
  return mapLimits((at) => override?.limits[at] || declared[at]);
}

/** Builds limits from a function of each one's position. */
export function mapLimits(limitAt: (at: 0 | 1 | 2 | 3 | 4) => number): QueueLimits {
  return [limitAt(0), limitAt(1), limitAt(2), limitAt(3), limitAt(4)];
}

/** Returns a warning to log if the queues' `concurrency` limits add up to more than the process's. */
export function checkQueueConcurrency(
  declarations: Iterable<QueueDeclaration>,
  concurrency: number,
): readonly [fields: object, message: string] | undefined {
  const total = [...declarations].reduce((sum, declaration) => sum + declaration[2], 0);
  if (total <= concurrency) return undefined;
  const message = `The queues' concurrency adds up to ${total}, but this process runs at most ${concurrency} jobs at a time. Raise its concurrency option`;
  return [{ concurrency, total }, message];
}

function strictest(a: QueueLimits, b: QueueLimits): QueueLimits {
  const [perMsA, perMsB] = [a, b].map(({ 3: count, 4: withinMs }) => count / withinMs || Number.POSITIVE_INFINITY);
  const slower = (perMsB as number) < (perMsA as number) ? b : a;
  return mapLimits((at) => (at >= 3 ? slower[at] : Math.min(a[at] || b[at], b[at] || a[at])));
}

/** Whether a value from disk or from another process is a valid `QueueDeclaration`. */
export function isQueueDeclaration(value: unknown): value is QueueDeclaration {
  if (!Array.isArray(value) || value.length !== 2 + noLimits.length) return false;
  const [name, tasks, ...limits] = value as unknown[];
  const isName = (text: unknown): boolean => typeof text === "string" && text.isWellFormed();
  return isName(name) && Array.isArray(tasks) && tasks.every(isName) && limits.every(isNonNegativeInteger);
}
