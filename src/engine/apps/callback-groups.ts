/**
 * Tracks which attached apps have each timer's callback, in memory only. Timers with the same set of apps share a
 * group, so each timer costs just two numbers, and removing an app is O(groups).
 */

import { floatColumn, wordColumn } from "../../core/state/column.ts";
import type { ItemTable } from "../../core/state/items/item-table.ts";

/** Timers whose callbacks are in the same set of apps. */
export interface CallbackGroup<App> {
  readonly number: number;
  apps: readonly App[];
  /**
   * The route for these timers' work (see `TaskRouter`). `sharedRoute` is for the timers whose callback the engine's
   * process also has.
   */
  readonly route: string;
  readonly sharedRoute: string;
  timerCount: number;
  /** Whether any of the apps is accepting runs. */
  isServed: boolean;
}

/** Assigns timers to callback groups. */
export class CallbackGroups<App> {
  readonly #items: ItemTable;
  readonly #onChange: () => void;
  readonly #groups = new Map<number, CallbackGroup<App>>();
  /** For each item index, its group number (0 for none), and the item's reference at the time it was assigned. */
  readonly #numbers = wordColumn();
  readonly #references = floatColumn();
  #lastNumber = 0;

  /** `onChange` is called when a group is created or loses its last timer. `drop` doesn't call it. */
  constructor(items: ItemTable, onChange: () => void) {
    this.#items = items;
    this.#onChange = onChange;
  }

  values(): Iterable<CallbackGroup<App>> {
    return this.#groups.values();
  }

  /** Returns a timer's group, or undefined if no app has its callback. */
  of(itemIndex: number): CallbackGroup<App> | undefined {
    const group = this.#groups.get(this.#numbers.get(itemIndex));
    if (group === undefined) return undefined;
    return this.#references.get(itemIndex) === this.#items.reference(itemIndex) ? group : undefined;
  }

  /** Records that `app` has a timer's callback. */
  add(itemIndex: number, app: App): void {
    const currentApps = this.of(itemIndex)?.apps ?? [];
    if (currentApps.includes(app)) return;

    const existing = this.#find(currentApps, app);
    const group = existing ?? this.#create([...currentApps, app]);

    group.timerCount += 1;
    this.#remove(itemIndex);
    this.#numbers.set(itemIndex, group.number);
    this.#references.set(itemIndex, this.#items.reference(itemIndex));

    if (existing === undefined) this.#onChange();
  }

  /** Removes a finished timer. Returns the apps that had its callback. */
  free(itemIndex: number, reference: number): readonly App[] {
    return this.#references.get(itemIndex) === reference ? this.#remove(itemIndex) : [];
  }

  /** Removes an app from all of its groups. */
  drop(app: App): void {
    for (const group of this.#groups.values()) {
      group.apps = group.apps.filter((other) => other !== app);
      if (group.apps.length === 0) this.#groups.delete(group.number);
    }
  }

  /** Yields the indexes of the timers in these groups. */
  *itemIndexesOf(groups: ReadonlySet<number>): Generator<number> {
    for (let itemIndex = 0; itemIndex < this.#items.indexCount; itemIndex++)
      if (groups.has(this.#numbers.get(itemIndex))) yield itemIndex;
  }

  #find(others: readonly App[], app: App): CallbackGroup<App> | undefined {
    for (const group of this.#groups.values()) {
      const { apps } = group;
      if (apps.length !== others.length + 1 || !apps.includes(app)) continue;
      if (others.every((other) => apps.includes(other))) return group;
    }
    return undefined;
  }

  #create(apps: readonly App[]): CallbackGroup<App> {
    this.#lastNumber += 1;
    const number = this.#lastNumber;
    const group = { number, apps, route: `\0${number}`, sharedRoute: `\0${number}+`, timerCount: 0, isServed: false };
    this.#groups.set(number, group);
    return group;
  }

  #remove(itemIndex: number): readonly App[] {
    const group = this.#groups.get(this.#numbers.get(itemIndex));
    if (group === undefined) return [];

    this.#numbers.set(itemIndex, 0);
    group.timerCount -= 1;
    if (group.timerCount === 0) {
      this.#groups.delete(group.number);
      this.#onChange();
    }
    return group.apps;
  }
}
