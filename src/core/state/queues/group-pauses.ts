/** The pauses of single groups. Like a queue's pause, one that's made without a tenant covers every tenant's jobs. */

import type { Tenant } from "../../model/ids.ts";
import { asSeenBy, type QueuePause, queueKey } from "../../policy/queue.ts";

const none: ReadonlyMap<string, QueuePause> = new Map();

/** Pauses by `queueKey`, then by group. Only `apply` modifies this. */
export class GroupPauses {
  readonly #byQueue = new Map<string, Map<string, QueuePause>>();

  get isEmpty(): boolean {
    return this.#byQueue.size === 0;
  }

  /** The queues that have a paused group. */
  get byQueue(): ReadonlyMap<string, ReadonlyMap<string, QueuePause>> {
    return this.#byQueue;
  }

  /** Returns one queue's pauses, oldest first. */
  of(key: string): ReadonlyMap<string, QueuePause> {
    return this.#byQueue.get(key) ?? none;
  }

  /** Returns the pause that covers a tenant's group in any of the named queues, as that tenant may see it. */
  find(names: readonly string[], tenant: Tenant, group: string | undefined): QueuePause | undefined {
    if (group === undefined) return undefined;

    for (const name of names) {
      const shared = this.of(name).get(group);
      const pause = shared === undefined ? this.of(queueKey(tenant, name)).get(group) : asSeenBy(tenant, null, shared);
      if (pause !== undefined) return pause;
    }
    return undefined;
  }

  set(key: string, group: string, pause: QueuePause): void {
    const pauses = this.#byQueue.get(key) ?? new Map<string, QueuePause>();
    this.#byQueue.set(key, pauses.set(group, pause));
  }

  delete(key: string, group: string): void {
    const pauses = this.#byQueue.get(key);
    pauses?.delete(group);
    if (pauses?.size === 0) this.#byQueue.delete(key);
  }

  *[Symbol.iterator](): Generator<readonly [key: string, group: string, pause: QueuePause]> {
    for (const [key, pauses] of this.#byQueue) for (const [group, pause] of pauses) yield [key, group, pause];
  }
}
