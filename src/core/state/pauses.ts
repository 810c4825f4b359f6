/** Pauses of everything, and of all timers of a tenant. A pause changes no timer, so those that were paused on their own stay paused after it. */

import type { Tenant } from "../model/ids.ts";
import { formatInstant } from "../time/instant.ts";
import type { TimerTable } from "./timer-table.ts";

/** A time in which no attempt begins. Times are epoch milliseconds. */
export interface Pause {
  /** Null: everything is paused, also the timers of all tenants. */
  readonly tenant: Tenant;
  readonly sinceMs: number;
  /** When it ends by itself; absent if it lasts until it is resumed. */
  readonly untilMs?: number | undefined;
  readonly reason?: string | undefined;
}

/** The pauses in effect. Changed by `apply` alone. */
export class Pauses {
  readonly #byTenant = new Map<Tenant, Pause>();
  #firstToEnd: Pause | undefined;

  /** All of them, the oldest first. */
  get all(): readonly Pause[] {
    return [...this.#byTenant.values()];
  }

  /** Of the pauses with an end, the one that ends first. */
  get firstToEnd(): Pause | undefined {
    return this.#firstToEnd;
  }

  /** The pause of exactly this tenant; with null that of everything. */
  get(tenant: Tenant): Pause | undefined {
    return this.#byTenant.get(tenant);
  }

  /** The pause for the timers of a tenant: that of everything, else its own. */
  of(tenant: Tenant): Pause | undefined {
    return this.#byTenant.get(null) ?? this.#byTenant.get(tenant);
  }

  /** The pause for the timer in a slot. */
  ofSlot(timers: TimerTable, slot: number): Pause | undefined {
    // This is called for each run, and usually nothing is paused.
    return this.#byTenant.size === 0 ? undefined : this.of(timers.tenantOf(slot));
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
    const ending = this.all.filter(({ untilMs }) => untilMs !== undefined);
    this.#firstToEnd = ending.sort((one, other) => Number(one.untilMs) - Number(other.untilMs))[0];
  }
}

/** A pause from its values in the log, where an empty text and 0 stand for none. */
export function pauseOf(tenant: string, sinceMs: number, untilMs: number, reason: string): Pause {
  return { tenant: tenant || null, sinceMs, ...(untilMs !== 0 && { untilMs }), ...(reason !== "" && { reason }) };
}

/** `everything is paused until 2026-11-24T11:30:00.000Z: move`. `time` writes the end. */
export function pauseText(
  { tenant, untilMs, reason }: Pause,
  time: (ms: number) => string = formatInstant,
  verb = "is",
): string {
  const what = tenant === null ? "everything" : `everything of the tenant "${tenant}"`;
  const end = untilMs === undefined ? "it is resumed" : time(untilMs);
  return `${what} ${verb} paused until ${end}${reason === undefined ? "" : `: ${reason}`}`;
}

/** Whether both have the same tenant, end and reason. */
export function isSamePause(one: Pause | undefined, other: Pause): boolean {
  return one?.tenant === other.tenant && one.untilMs === other.untilMs && one.reason === other.reason;
}
