/**
 * Ways to share a fixed limit so that one tenant or client can't use it up, without any configuration.
 *
 * Quotas use the dynamic threshold scheme of network switches (Choudhury and Hahne, 1998): a tenant may take another
 * unit only while it holds fewer than remain free. One tenant can reach half of the limit, which leaves room for
 * others. Callers without a tenant may use everything.
 */

import type { Tenant } from "../model/ids.ts";

/** Whether a tenant that holds `held` units may take one of the `free` ones. */
export function isWithinQuota(tenant: Tenant, held: number, free: number): boolean {
  return free > (tenant === null ? 0 : held);
}

/** Tracks how much of a limit each tenant holds. */
export class TenantQuota {
  readonly #held = new Map<Tenant, number>();
  #free: number;

  constructor(limit: number) {
    this.#free = limit;
  }

  canAcquire(tenant: Tenant): boolean {
    return isWithinQuota(tenant, this.#heldBy(tenant), this.#free);
  }

  /** Takes one unit, or returns false if the tenant is at its quota. */
  tryAcquire(tenant: Tenant): boolean {
    if (!this.canAcquire(tenant)) return false;
    this.#held.set(tenant, this.#heldBy(tenant) + 1);
    this.#free -= 1;
    return true;
  }

  /** Call once for each successful `tryAcquire`. */
  release(tenant: Tenant): void {
    const held = this.#heldBy(tenant);
    if (held > 1) this.#held.set(tenant, held - 1);
    else this.#held.delete(tenant);
    this.#free += 1;
  }

  #heldBy(tenant: Tenant): number {
    return this.#held.get(tenant) ?? 0;
  }
}

/**
 * Returns the key to evict from a full map: the first entry of the owner with the most entries. `entries` must not be
 * empty.
 */
export function pickEviction<Key>(entries: ReadonlyMap<Key, { readonly owner: unknown }>): Key {
  const counts = new Map<unknown, number>();
  for (const { owner } of entries.values()) counts.set(owner, (counts.get(owner) ?? 0) + 1);
  const maxCount = Math.max(...counts.values());
  const [key] = [...entries].find(([, { owner }]) => counts.get(owner) === maxCount) as [Key, unknown];
  return key;
}

/** Takes one item from each list in turn, until it has `limit` distinct items or the lists run out. */
export function takeRoundRobin<Item>(lists: readonly (readonly Item[])[], limit: number): Item[] {
  const taken = new Set<Item>();
  let remaining = lists;
  for (let index = 0; remaining.length > 0 && taken.size < limit; index++) {
    remaining = remaining.filter((list) => index < list.length);
    for (const list of remaining) if (taken.size < limit) taken.add(list[index] as Item);
  }
  return [...taken];
}
