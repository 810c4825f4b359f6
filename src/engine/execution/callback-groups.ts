/**
 * Which applications have the callback of a timer. This is known in memory only. Timers with the same applications form a group, so a timer
 * takes two numbers here, and an application is removed in as many steps as there are groups.
 */

import { floatColumn, wordColumn } from "../../core/state/column.ts";
import type { TimerTable } from "../../core/state/timer-table.ts";

/** Timers whose callbacks are in the same applications. The scheduler treats it as a task, whose name no real task can have. */
export interface CallbackGroup<App> {
  readonly number: number;
  apps: readonly App[];
  /** The queue for work of these timers, and the one for those whose callback the process of the engine has too. */
  readonly queue: string;
  readonly sharedQueue: string;
  timerCount: number;
  /** Whether one of the applications takes runs. */
  isServed: boolean;
}

/** Whether a name of `TaskQueues` is that of a group. */
export function isGroupQueue(name: string): boolean {
  return name.startsWith("\0");
}

/** The groups of all timers. */
export class CallbackGroups<App> {
  readonly #timers: TimerTable;
  readonly #onChange: () => void;
  readonly #groups = new Map<number, CallbackGroup<App>>();
  /** The number of the group of each slot, 0 for none, and the reference of the timer that was in the slot then. */
  readonly #numbers = wordColumn();
  readonly #references = floatColumn();
  #lastNumber = 0;

  /** `onChange` is called when a group was made or removed. */
  constructor(timers: TimerTable, onChange: () => void) {
    this.#timers = timers;
    this.#onChange = onChange;
  }

  values(): Iterable<CallbackGroup<App>> {
    return this.#groups.values();
  }

  /** The group of the timer in a slot; undefined if no application has its callback. */
  of(slot: number): CallbackGroup<App> | undefined {
    const group = this.#groups.get(this.#numbers.get(slot));
    return group !== undefined && this.#references.get(slot) === this.#timers.reference(slot) ? group : undefined;
  }

  /** Notes that `app` has the callback of the timer in a slot. */
  add(slot: number, app: App): void {
    const before = this.of(slot)?.apps ?? [];
    if (before.includes(app)) return;
    const known = this.#find(before, app);
    const group = known ?? this.#make([...before, app]);
    group.timerCount += 1;
    this.#remove(slot);
    this.#numbers.set(slot, group.number);
    this.#references.set(slot, this.#timers.reference(slot));
    if (known === undefined) this.#onChange();
  }

  /** Forgets a timer that has ended. Returns the applications that had its callback. */
  free(slot: number, reference: number): readonly App[] {
    return this.#references.get(slot) === reference ? this.#remove(slot) : [];
  }

  /** Removes an application from its groups. */
  drop(app: App): void {
    for (const group of this.#groups.values()) {
      group.apps = group.apps.filter((other) => other !== app);
      if (group.apps.length === 0) this.#groups.delete(group.number);
    }
  }

  /** The slots of the timers of these groups. */
  *slotsOf(groups: ReadonlySet<number>): Generator<number> {
    for (let slot = 0; slot < this.#timers.slotCount; slot++) if (groups.has(this.#numbers.get(slot))) yield slot;
  }

  #find(others: readonly App[], app: App): CallbackGroup<App> | undefined {
    for (const group of this.#groups.values()) {
      const { apps } = group;
      if (apps.length !== others.length + 1 || !apps.includes(app)) continue;
      if (others.every((other) => apps.includes(other))) return group;
    }
    return undefined;
  }

  #make(apps: readonly App[]): CallbackGroup<App> {
    this.#lastNumber += 1;
    const number = this.#lastNumber;
    const group = { number, apps, queue: `\0${number}`, sharedQueue: `\0${number}+`, timerCount: 0, isServed: false };
    this.#groups.set(number, group);
    return group;
  }

  #remove(slot: number): readonly App[] {
    const group = this.#groups.get(this.#numbers.get(slot));
    if (group === undefined) return [];
    this.#numbers.set(slot, 0);
    group.timerCount -= 1;
    if (group.timerCount === 0) {
      this.#groups.delete(group.number);
      this.#onChange();
    }
    return group.apps;
  }
}
