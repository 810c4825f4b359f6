/**
 * The task names that each tenant's timers and jobs use, for `TaskQuota`. It's derived from the items, so snapshots and
 * the digest leave it out.
 */

import type { ItemDefinition } from "../../model/items/item-definition.ts";
import { Status } from "../../model/runs/outcome.ts";

/** A tenant's use of one name. */
interface Use {
  readonly tenant: string;
  readonly name: string;
  count: number;
}

/** Counts the items that use each name. */
export class TenantTasks {
  readonly #byTenant = new Map<string, Map<string, Use>>();
  /** Two for each item index: its task, and its `onDead` task. */
  readonly #uses: (Use | undefined)[] = [];

  namesOf(tenant: string): Iterable<string> {
    return this.#byTenant.get(tenant)?.keys() ?? [];
  }

  /** Call after an item has changed. A dead or missed job keeps its names, because it's still a health issue. */
  recount(itemIndex: number, tenant: string, { target, onDead }: ItemDefinition, status: number): void {
    if (status === Status.COMPLETED || status === Status.CANCELLED || status === Status.DISMISSED) {
      this.delete(itemIndex);
      return;
    }

    this.#hold(2 * itemIndex, tenant, target.kind === "task" ? target.task : undefined);
    this.#hold(2 * itemIndex + 1, tenant, onDead);
  }

  delete(itemIndex: number): void {
    this.#release(2 * itemIndex);
    this.#release(2 * itemIndex + 1);
  }

  #hold(at: number, tenant: string, name: string | undefined): void {
    if (this.#uses[at]?.name === name) return;
    this.#release(at);
    if (name === undefined) return;

    const uses = this.#byTenant.get(tenant) ?? new Map<string, Use>();
    const use = uses.get(name) ?? { tenant, name, count: 0 };
    if (use.count === 0) this.#byTenant.set(tenant, uses.set(name, use));
    use.count += 1;

    // Fill the gaps, because V8 stores a sparse array as a hash table.
    while (this.#uses.length < at) this.#uses.push(undefined);
    this.#uses[at] = use;
  }

  #release(at: number): void {
    const use = this.#uses[at];
    if (use === undefined) return;

    this.#uses[at] = undefined;
    use.count -= 1;
    if (use.count > 0) return;

    const uses = this.#byTenant.get(use.tenant) as Map<string, Use>;
    uses.delete(use.name);
    if (uses.size === 0) this.#byTenant.delete(use.tenant);
  }
}
