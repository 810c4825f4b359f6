/** The durable part of queues: their pauses, their overrides, and a copy of the latest declarations. See `policy/queue.ts`. */

import type { Tenant } from "../model/ids.ts";
import {
  type DeclaredBy,
  DeclaredQueues,
  placeTask,
  type QueueControls,
  type QueueDeclaration,
  type QueueOverride,
  type QueuePause,
} from "../policy/queue.ts";

/** The table's contents, for snapshots and the digest. */
export type QueueLists = readonly [
  declarations: readonly (readonly [tenant: Tenant, declarations: readonly QueueDeclaration[]])[],
  pauses: readonly (readonly [key: string, ...Parameters<typeof queuePauseOf>])[],
  overrides: readonly (readonly [key: string, limits: QueueOverride["limits"], atMs: number, by: string])[],
];

/** Only `apply` modifies this. Pauses and overrides are keyed by `queueKey`. */
export class QueueTable implements QueueControls {
  /** Keyed by tenant. Declarations outlive the processes that made them, so jobs stay in their queue while nothing can run them. */
  readonly declarations = new Map<Tenant, readonly QueueDeclaration[]>();
  readonly pauses = new Map<string, QueuePause>();
  readonly overrides = new Map<string, QueueOverride>();
  readonly #indexed = new WeakMap<readonly QueueDeclaration[], DeclaredQueues>();

  /** Returns the name of a task's queue according to the log, which gives the same answer during a replay. */
  nameOf(task: string, tenant: Tenant): string {
    return placeTask(this, this.declaredBy, task, tenant).name;
  }

  readonly declaredBy: DeclaredBy = (tenant) => {
    const declarations = this.declarations.get(tenant);
    if (declarations === undefined) return undefined;

    if (!this.#indexed.has(declarations)) this.#indexed.set(declarations, new DeclaredQueues(declarations));
    return this.#indexed.get(declarations);
  };

  pauseOf(key: string): QueuePause | undefined {
    return this.pauses.get(key);
  }

  overrideOf(key: string): QueueOverride | undefined {
    return this.overrides.get(key);
  }

  /** Returns undefined if the table is empty. */
  lists(): QueueLists | undefined {
    if (this.declarations.size + this.pauses.size + this.overrides.size === 0) return undefined;
    return [
      [...this.declarations],
      Array.from(this.pauses, ([key, { sinceMs, untilMs = 0, reason = "", by = "" }]) => [
        key,
        sinceMs,
        untilMs,
        reason,
        by,
      ]),
      Array.from(this.overrides, ([key, { limits, atMs, by = "" }]) => [key, limits, atMs, by]),
    ];
  }

  /** Restores the result of `lists`. */
  restore([declarations, pauses, overrides]: QueueLists): void {
    for (const [tenant, queues] of declarations) this.declarations.set(tenant, queues);
    for (const [key, ...fields] of pauses) this.pauses.set(key, queuePauseOf(...fields));
    for (const [key, limits, atMs, by] of overrides) this.overrides.set(key, { limits, atMs, by: by || undefined });
  }
}

/** Builds a pause from its logged fields, where "" and 0 mean none. */
export function queuePauseOf(sinceMs: number, untilMs: number, reason: string, by: string): QueuePause {
  return { sinceMs, ...(untilMs !== 0 && { untilMs }), ...(reason !== "" && { reason }), ...(by !== "" && { by }) };
}
