/**
 * A task's recent past, in a fixed amount of memory. Time is divided into slots, and old slots are merged, so the past
 * gets coarser but no job is forgotten.
 */

import { Streak } from "./streak.ts";

const slotMs = 15_000;
const maxSlots = 32;
const maxDurations = 9;

/**
 * `due` and `done` count the jobs that came due or succeeded during a slot. The others count the jobs that started in
 * it, by what has become of them. Only a health check's own copy has the unfinished ones, which are `open` or `late`.
 */
const counters = ["due", "done", "succeeded", "lost", "open", "late"] as const;

type Counter = (typeof counters)[number];

export type Slot = Record<"fromMs" | "toMs" | Counter, number>;

/** A tally as it's stored in a snapshot. */
export type StoredTally = readonly [
  slots: readonly (readonly [
    from: number,
    width: number,
    due: number,
    done: number,
    succeeded: number,
    lost: number,
  ])[],
  durationsMs: readonly number[],
  lastStartedAtMs: number,
  quickCount: number,
];

export class Tally {
  /** Oldest first. */
  readonly slots: Slot[];
  /** When the last attempt of a finished job started. */
  lastStartedAtMs: number;
  /** How many jobs in a row have succeeded quickly. */
  quickCount: number;
  /** It only has the dead jobs, and isn't stored. A health check adds those that are being retried to its own copy. */
  streak: Streak;
  readonly #durationsMs: number[];
  /** Where `#slotAt` looks first. */
  #latestIndex = 0;

  constructor([slots, durationsMs, lastStartedAtMs, quickCount]: StoredTally = [[], [], 0, 0]) {
    this.slots = slots.map(([from, width, due, done, succeeded, lost]) => {
      return { fromMs: from * slotMs, toMs: (from + width) * slotMs, due, done, succeeded, lost, open: 0, late: 0 };
    });
    this.#durationsMs = [...durationsMs];
    this.lastStartedAtMs = lastStartedAtMs;
    this.quickCount = quickCount;
    this.streak = estimateStreak(this.slots);
  }

  /** The median time from first attempt to success, or undefined if nothing has succeeded. */
  get usualMs(): number | undefined {
    return this.#durationsMs.toSorted((a, b) => a - b)[this.#durationsMs.length >> 1];
  }

  add(counter: Counter, atMs: number): void {
    this.#slotAt(atMs)[counter] += 1;
    if (this.slots.length > maxSlots) this.#mergeNarrowest();
  }

  addSuccess(startedAtMs: number, finishedAtMs: number): void {
    this.add("succeeded", startedAtMs);
    this.add("done", finishedAtMs);
    if (this.#durationsMs.push(finishedAtMs - startedAtMs) > maxDurations) this.#durationsMs.shift();
  }

  /** Drops what a clock that was ahead has left in the future, where it would always count as the latest news. */
  forgetAfter(nowMs: number): void {
    while ((this.slots.at(-1)?.fromMs ?? 0) > nowMs + slotMs) this.slots.pop();
    if (this.streak.goodAtMs > nowMs) this.streak.goodAtMs = nowMs;
  }

  copy(): Tally {
    return Object.assign(new Tally(this.toStored()), { streak: new Streak(this.streak) });
  }

  toStored(): StoredTally {
    const slots = this.slots.map(({ fromMs, toMs, due, done, succeeded, lost }) => {
      return [fromMs / slotMs, (toMs - fromMs) / slotMs, due, done, succeeded, lost] as const;
    });
    return [slots, [...this.#durationsMs], this.lastStartedAtMs, this.quickCount];
  }

  #slotAt(atMs: number): Slot {
    // A health check adds every waiting job, and neighbors usually came due together.
    const latest = this.slots[this.#latestIndex];
    if (latest !== undefined && atMs >= latest.fromMs && atMs < latest.toMs) return latest;

    const index = this.slots.findLastIndex(({ fromMs }) => fromMs <= atMs);
    const found = this.slots[index];
    this.#latestIndex = Math.max(0, index);
    if (found !== undefined && atMs < found.toMs) return found;

    const fromMs = Math.floor(atMs / slotMs) * slotMs;
    const slot = { fromMs, toMs: fromMs + slotMs, due: 0, done: 0, succeeded: 0, lost: 0, open: 0, late: 0 };
    this.slots.splice(index + 1, 0, slot);
    return slot;
  }

  /** Merges the two neighbors that span the least time for their age. */
  #mergeNarrowest(): void {
    const { slots } = this;
    const endMs = (slots.at(-1) as Slot).toMs;
    const widths = slots.slice(0, -1).map(({ fromMs }, n) => ((slots[n + 1] as Slot).toMs - fromMs) / (endMs - fromMs));
    const index = widths.indexOf(Math.min(...widths));

    const older = slots[index] as Slot;
    const [newer] = slots.splice(index + 1, 1) as [Slot];
    older.toMs = newer.toMs;
    for (const counter of counters) older[counter] += newer[counter];
  }
}

/** Rebuilds a streak after a restart. It leaves out the jobs that share a slot with the last success. */
function estimateStreak(slots: readonly Slot[]): Streak {
  const goodAtMs = slots.findLast(({ done }) => done > 0)?.toMs ?? 0;
  const bad = slots.filter(({ fromMs, lost }) => fromMs >= goodAtMs && lost > 0);
  const count = bad.reduce((sum, { lost }) => sum + lost, 0);
  return new Streak({ goodAtMs, count, fromMs: bad[0]?.fromMs ?? 0, toMs: bad.at(-1)?.toMs ?? 0 });
}
