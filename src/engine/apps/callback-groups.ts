/**
 * Tracks which attached apps have each timer's callback, in memory only. Timers with the same set of apps share a
 * group, so each timer costs just two numbers, and removing an app is O(groups).
 */

import { floatColumn, wordColumn } from "../../core/state/column.ts";
import type { TimerTable } from "../../core/state/timers/timer-table.ts";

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
  readonly #timers: TimerTable;
  readonly #onChange: () => void;
  readonly #groups = new Map<number, CallbackGroup<App>>();
  /** For each timer index, its group number (0 for none), and the timer's reference at the time it was assigned. */
  readonly #numbers = wordColumn();
  readonly #references = floatColumn();
  #lastNumber = 0;

  /** `onChange` is called when a group is created or loses its last timer. `drop` doesn't call it. */
  constructor(timers: TimerTable, onChange: () => void) {
    this.#timers = timers;
    this.#onChange = onChange;
  }

  values(): Iterable<CallbackGroup<App>> {
    return this.#groups.values();
  }

  /** Returns a timer's group, or undefined if no app has its callback. */
  of(timerIndex: number): CallbackGroup<App> | undefined {
    const group = this.#groups.get(this.#numbers.get(timerIndex));
    if (group === undefined) return undefined;
    return this.#references.get(timerIndex) === this.#timers.reference(timerIndex) ? group : undefined;
  }

  /** Records that `app` has a timer's callback. */
  add(timerIndex: number, app: App): void {
    const currentApps = this.of(timerIndex)?.apps ?? [];
    if (currentApps.includes(app)) return;

    const existing = this.#find(currentApps, app);
    const group = existing ?? this.#create([...currentApps, app]);

    group.timerCount += 1;
    this.#remove(timerIndex);
    this.#numbers.set(timerIndex, group.number);
    this.#references.set(timerIndex, this.#timers.reference(timerIndex));

    if (existing === undefined) this.#onChange();
  }

  /** Removes a finished timer. Returns the apps that had its callback. */
  free(timerIndex: number, reference: number): readonly App[] {
    return this.#references.get(timerIndex) === reference ? this.#remove(timerIndex) : [];
  }

  /** Removes an app from all of its groups. */
  drop(app: App): void {
    for (const group of this.#groups.values()) {
      group.apps = group.apps.filter((other) => other !== app);
      if (group.apps.length === 0) this.#groups.delete(group.number);
    }
  }

  /** Yields the indexes of the timers in these groups. */
  *timerIndexesOf(groups: ReadonlySet<number>): Generator<number> {
    for (let timerIndex = 0; timerIndex < this.#timers.indexCount; timerIndex++)
      if (groups.has(this.#numbers.get(timerIndex))) yield timerIndex;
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

  #remove(timerIndex: number): readonly App[] {
    const group = this.#groups.get(this.#numbers.get(timerIndex));
    if (group === undefined) return [];

    this.#numbers.set(timerIndex, 0);
    group.timerCount -= 1;
    if (group.timerCount === 0) {
      this.#groups.delete(group.number);
      this.#onChange();
    }
    return group.apps;
  }
}
