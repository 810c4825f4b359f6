/** The calls that the `queries` workload times, and how it takes their samples. */

import { type Column, type Sample, sampleCount, timeMs } from "../workload.ts";

const reads = "Pages and counts";
const searches = "Searches";
const changes = "Changes";
const upkeep = "The dashboard and upkeep";
const ms = (table: string, title: string): Column => ({ table, title, unit: "ms" });

export const queryColumns = {
  firstPage: ms(reads, "The first list after a start"),
  page: ms(reads, "50 waiting jobs"),
  deepPage: ms(reads, "The same, at a deep offset"),
  firstCount: ms(reads, "The first count of completed jobs"),
  countByState: ms(reads, "Count completed jobs"),
  countByTask: ms(reads, "Count a task's jobs"),
  customer: ms(searches, "One customer's completed jobs"),
  deadByGroup: ms(searches, "Count dead jobs by customer"),
  errorSearch: ms(searches, "An `error:` search"),
  textSearch: ms(searches, "A text search"),
  retry: ms(changes, "Retry the dead jobs"),
  clear: ms(changes, "Clear a tenth of the waiting jobs"),
  remove: ms(changes, "Remove a tenth of the completed jobs"),
  overview: ms(upkeep, "The first Overview"),
  timeline: ms(upkeep, "The first Timeline"),
  doctor: ms(upkeep, "`doctor`"),
  backup: ms(upkeep, "`backup`"),
  restore: ms(upkeep, "`restore`"),
  startStall: ms(upkeep, "The longest stall in `start()`"),
  redeclareStall: ms(upkeep, "In redeclaring 20,000 timers at once"),
  redeclareLoopStall: ms(upkeep, "The same, one at a time, for up to 3 s"),
  virtualDay: ms(upkeep, "A virtual day with 20 hourly timers"),
} as const;

export type CallName = keyof typeof queryColumns;

/** Gets the number of the sample, so that a change can take a different task each time. */
export type Call = (round: number) => Promise<unknown>;

/** A quick call is repeated for this long first, so that its code is compiled. */
const warmUpMs = 100;

/** Collects the samples of one process. */
export class Samples {
  readonly list: Record<string, number>[] = Array.from({ length: sampleCount }, () => ({}));

  /** For what only happens once in a process, or to a data set. */
  async once(name: CallName, call: () => Promise<unknown>): Promise<void> {
    this.set(name, await timeMs(call));
  }

  set(name: CallName, value: number): void {
    Object.assign(this.list[0] as Sample, { [name]: value });
  }

  async repeat(name: CallName, call: Call): Promise<void> {
    for (const [round, sample] of this.list.entries()) sample[name] = await timeMs(() => call(round));
  }

  async warmUpAndRepeat(name: CallName, call: Call): Promise<void> {
    for (let spentMs = 0; spentMs < warmUpMs;) spentMs += await timeMs(() => call(0));
    await this.repeat(name, call);
  }
}

/** Resolves to the longest that `action` kept this thread from running a timer. */
export async function longestStallMs(action: () => Promise<unknown>): Promise<number> {
  let longestMs = 0;
  let lastMs = performance.now();
  const tick = (): void => {
    longestMs = Math.max(longestMs, performance.now() - lastMs);
    lastMs = performance.now();
  };

  const interval = setInterval(tick, 1);
  await action().finally(() => clearInterval(interval));
  tick();
  return longestMs;
}

/** Throws unless a call found what it should have, so that a fast wrong answer is never published. */
export function expectAtLeast(count: number, minimum: number): void {
  if (!(count >= minimum)) throw new Error(`Expected at least ${minimum} jobs, got ${count}`);
}

/** As deep as an offset can go, up to half of the list. */
export function deepOffsetOf(count: number): number {
  return Math.min(count / 2, 100_000);
}
