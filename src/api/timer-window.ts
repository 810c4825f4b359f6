/**
 * `timer.window`: a part of the sorted list of timers, for screens that show a few of very many. One walk over the timers, in time slices,
 * keeps only the rows that are needed, so the list is never sorted as a whole or stored.
 *
 * `anchor` is a position in the list: the `[key, id]` of an earlier row, or `"end"`. The window begins `shift` rows after it, or before it if
 * `shift` is negative. `failed` sorts by the time of the last error, and leaves out timers without one.
 */

import { describe } from "../core/describe.ts";
import { optionError } from "../core/options/option-reader.ts";
import type { State } from "../core/state/state.ts";
import type { TimerRow, TimerState } from "../core/views.ts";
import { stateOf, timerViewer } from "../engine/views.ts";
import type { InputOf } from "./operations.ts";
import { walkTimers } from "./reads.ts";
import type { ListPosition, TimerWindow } from "./results.ts";
import type { ServedRuntime } from "./served-runtime.ts";

type Query = InputOf<"timer.window">;
type Defaults = { readonly [Name in "sort" | "descending" | "shift" | "limit"]: NonNullable<Query[Name]> };

interface Found {
  readonly key: number;
  readonly id: string;
  readonly slot: number;
}

/** States that need attention come first. */
const stateOrder: readonly TimerState[] = [
  ...(["running", "retrying", "waiting", "dead", "missed", "orphaned", "paused"] as const),
  ...(["scheduled", "completed", "cancelled"] as const),
];
/** The key of a timer without a value. These timers always come last. */
const none = Number.MAX_SAFE_INTEGER;

/** Finds the window. */
export function findWindow(runtime: ServedRuntime, query: Query, signal: AbortSignal): Promise<TimerWindow> {
  const { sort = "id", descending = false, anchor, shift = 0, limit = 50 } = query;
  const place = anchor === undefined || anchor === "end" ? anchor : readPosition(anchor);
  return new WindowWalk(runtime, { ...query, sort, descending, anchor: place, shift, limit }).find(signal);
}

/** Throws `KRON_OPTION_INVALID`. */
function readPosition(value: unknown): ListPosition {
  const [key, id] = Array.isArray(value) ? value : [];
  if (typeof key === "number" && typeof id === "string") return [key, id];
  throw optionError("anchor", `Expected anchor to be a key and an id, or "end", got ${describe(value)}`);
}

/** A walk over all timers. */
class WindowWalk {
  readonly #runtime: ServedRuntime;
  readonly #query: Query & Defaults;
  /** The nearest rows before the anchor, in reverse order, and those after it. */
  readonly #before: Found[] = [];
  readonly #after: Found[] = [];
  readonly #beforeMax: number;
  readonly #afterMax: number;
  #rank = 0;
  #total = 0;

  constructor(runtime: ServedRuntime, query: Query & Defaults) {
    this.#runtime = runtime;
    this.#query = query;
    this.#beforeMax = query.limit + Math.max(0, -query.shift);
    this.#afterMax = query.limit + Math.max(0, query.shift);
  }

  async find(signal: AbortSignal): Promise<TimerWindow> {
    const { realClock } = this.#runtime;
    const walkMs = await walkTimers(this.#runtime, (slot) => this.#visit(slot), signal);
    const fromMs = realClock.monotonicMs();
    const result = this.#result();
    return { ...result, walkMs: walkMs + realClock.monotonicMs() - fromMs };
  }

  #visit(slot: number): void {
    const { data, scheduler } = this.#runtime.engine;
    const { match, state, anchor, sort } = this.#query;
    const { timers } = data;
    if (match !== undefined && timers.idOf(slot)?.includes(match) !== true) return;
    if (state?.includes(stateOf(data, slot, scheduler.prospectOf(slot))) === false) return;
    const key = this.#keyOf(slot);
    if (sort === "failed" && key === none) return;
    this.#total += 1;
    const isBefore = anchor !== undefined && (anchor === "end" || this.#isBefore(key, slot, anchor));
    if (isBefore) this.#rank += 1;
    const list = isBefore ? this.#before : this.#after;
    const max = isBefore ? this.#beforeMax : this.#afterMax;
    const last = list.at(-1);
    // The key alone excludes most timers. Reading the id takes longer.
    if (last !== undefined && list.length === max && sort !== "id") {
      if (isBefore ? key < last.key : key > last.key) return;
    }
    const found = { key, id: timers.idOf(slot) ?? "", slot };
    addToFirst(list, found, max, (a, b) => (isBefore ? this.#compare(b, a) : this.#compare(a, b)) < 0);
  }

  #isBefore(key: number, slot: number, [anchorKey, anchorId]: ListPosition): boolean {
    if (key !== anchorKey) return key < anchorKey;
    return this.#compareIds(this.#runtime.engine.data.timers.idOf(slot) ?? "", anchorId) < 0;
  }

  #compare(a: Found, b: Found): number {
    return a.key === b.key ? this.#compareIds(a.id, b.id) : a.key - b.key;
  }

  #compareIds(a: string, b: string): number {
    if (a === b) return 0;
    return a < b === (this.#query.sort === "id" && this.#query.descending) ? 1 : -1;
  }

  #keyOf(slot: number): number {
    const { data, scheduler } = this.#runtime.engine;
    const { timers } = data;
    const { sort, descending } = this.#query;
    if (sort === "id") return 0;
    let key: number;
    if (sort === "state") key = stateOrder.indexOf(stateOf(data, slot, scheduler.prospectOf(slot)));
    else if (sort === "next") key = timers.nextAtMs.get(slot) || none;
    else if (sort === "failed") key = lastErrorMs(data, slot) ?? none;
    else if (timers.lastFinishedAtMs.get(slot) === 0) key = none;
    else key = sort === "last" ? timers.lastFinishedAtMs.get(slot) : timers.lastTookUs.get(slot);
    return descending && key !== none ? -key : key;
  }

  #result(): Omit<TimerWindow, "walkMs"> {
    const { engine } = this.#runtime;
    const { timers } = engine.data;
    const view = timerViewer(engine.data);
    const { shift, limit } = this.#query;
    const around = [...this.#before.reverse(), ...this.#after];
    const anchorAt = around.length - this.#after.length;
    const start = Math.max(0, Math.min(anchorAt + shift, around.length - limit));
    // Meanwhile some timers may have been removed, and others may have their slots.
    const found = around.slice(start, start + limit).filter(({ slot, id }) => timers.slotOf(id) === slot);
    return {
      rows: found.map(({ slot }) => withoutPayload(view(slot, engine.scheduler.prospectOf(slot)))),
      places: found.map(({ key, id }) => [key, id] as const),
      position: this.#rank - anchorAt + start,
      total: this.#total,
    };
  }
}

function withoutPayload(row: TimerRow): TimerRow {
  const { payload: _, ...options } = row.timer.options;
  return { ...row, timer: { ...row.timer, options, payload: undefined } };
}

/** The time of the last error of a timer; undefined without one. If its run has ended, that is the end of the run. */
function lastErrorMs(state: State, slot: number): number | undefined {
  const { timers, runs } = state;
  if (timers.liveRuns.get(slot) > 0) {
    const ends = runs.ofSlot(slot).map(({ failures }) => failures?.at(-1)?.endedAtMs ?? 0);
    const lastMs = Math.max(0, ...ends);
    if (lastMs > 0) return lastMs;
  }
  return timers.lastErrors.has(slot) ? timers.lastFinishedAtMs.get(slot) : undefined;
}

/** Adds `item` to the first `max` items of a sorted list, unless it comes after them. */
export function addToFirst<Item>(
  first: Item[],
  item: Item,
  max: number,
  isBefore: (a: Item, b: Item) => boolean,
): void {
  if (first.length === max && isBefore(first[max - 1] as Item, item)) return;
  let low = 0;
  let high = first.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (isBefore(first[middle] as Item, item)) low = middle + 1;
    else high = middle;
  }
  first.splice(low, 0, item);
  if (first.length > max) first.pop();
}
