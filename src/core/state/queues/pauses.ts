/** Global and per-tenant pauses. They don't modify any item, so individually paused items stay paused afterward. */

import { decodeTenant, type Tenant } from "../../model/ids.ts";
import { formatInstant } from "../../time/instant.ts";
import type { ItemTable } from "../items/item-table.ts";

/** A period in which no attempts start. Times are in epoch milliseconds. */
export interface Pause {
  /** Null for a global pause, which covers every tenant. */
  readonly tenant: Tenant;
  readonly sinceMs: number;
  /** When the pause ends automatically. Absent if it lasts until resumed. */
  readonly untilMs?: number | undefined;
  readonly reason?: string | undefined;
}

/** The active pauses. Only `apply` modifies this. */
export class Pauses {
  readonly #byTenant = new Map<Tenant, Pause>();
  #firstToEnd: Pause | undefined;

  /** Every active pause, oldest first. */
  get all(): readonly Pause[] {
    return [...this.#byTenant.values()];
  }

  /** The pause with the earliest end time, if any has one. */
  get firstToEnd(): Pause | undefined {
    return this.#firstToEnd;
  }

  /** Returns this tenant's own pause, or the global pause for null. */
  get(tenant: Tenant): Pause | undefined {
    return this.#byTenant.get(tenant);
  }

  /** Returns the pause that applies to a tenant's items. The global pause takes precedence. */
  of(tenant: Tenant): Pause | undefined {
    return this.#byTenant.get(null) ?? this.#byTenant.get(tenant);
  }

  /** Returns the pause that applies to an item. */
  ofItem(items: ItemTable, itemIndex: number): Pause | undefined {
    // Fast path: this runs for every run, and usually nothing is paused.
    return this.#byTenant.size === 0 ? undefined : this.of(items.tenantOf(itemIndex));
  }

  set(pause: Pause): void {
    this.#byTenant.set(pause.tenant, pause);
    this.#findFirst();
  }

  delete(tenant: Tenant): void {
    this.#byTenant.delete(tenant);
    this.#findFirst();
  }

  #findFirst(): void {
    const timed = this.all.filter(({ untilMs }) => untilMs !== undefined);
    this.#firstToEnd = timed.sort((a, b) => Number(a.untilMs) - Number(b.untilMs))[0];
  }
}

/** Builds a pause from its logged fields, where "" and 0 mean none. */
export function pauseOf(tenant: string, sinceMs: number, untilMs: number, reason: string): Pause {
  return { tenant: decodeTenant(tenant), sinceMs, ...(untilMs !== 0 && { untilMs }), ...(reason !== "" && { reason }) };
}

/**
 * Formats a pause, as in `everything is paused until 2026-11-24T11:30:00.000Z: migration`. `formatTime` formats the end
 * time.
 */
export function formatPause(
  { tenant, untilMs, reason }: Pause,
  formatTime: (ms: number) => string = formatInstant,
  verb = "is",
): string {
  const scope = tenant === null ? "everything" : `everything in tenant "${tenant}"`;
  const end = untilMs === undefined ? "resumed" : formatTime(untilMs);
  return `${scope} ${verb} paused until ${end}${reason === undefined ? "" : `: ${reason}`}`;
}

/** Whether two pauses have the same tenant, end time, and reason. */
export function isSamePause(a: Pause | undefined, b: Pause): boolean {
  return a?.tenant === b.tenant && a.untilMs === b.untilMs && a.reason === b.reason;
}

/** Whether pause `a` ends after `b`. A pause whose end time is missing or 0 never ends. */
export function outlasts(a: Pick<Pause, "untilMs">, b: Pick<Pause, "untilMs">): boolean {
  return (a.untilMs || Number.POSITIVE_INFINITY) > (b.untilMs || Number.POSITIVE_INFINITY);
}
