/**
 * `timer.timeline`: how many occurrences are due in each of `buckets` equal parts of the next `horizonMs`, and the seconds in which most
 * timers are due at once. The answer: `{ fromMs, bucketMs, counts, overdue, peaks, walkMs }`.
 *
 * This is a forecast. It assumes that runs of fixed delays take as long as the last ones. At most `occurrencesMax` occurrences of a timer
 * are computed one by one. Cron timers with the same definition and next due time share their occurrences.
 */

import { jitterOf, nextOccurrence } from "../core/recurrence.ts";
import { nextDueMs } from "../engine/views.ts";
import type { InputOf } from "./operations.ts";
import { walkTimers } from "./reads.ts";
import type { Peak, Timeline } from "./results.ts";
import type { ServedRuntime } from "./served-runtime.ts";

const occurrencesMax = 2_000;
/** Maximum number of occurrences of a timer that count for peaks. */
const peakOccurrencesMax = 100;
const peaksMax = 20;
const peakIdsMax = 3;
const sharedMax = 10_000;

/** Makes the forecast. */
export function timeline(
  runtime: ServedRuntime,
  { horizonMs = 3_600_000, buckets = 60 }: InputOf<"timer.timeline">,
  signal: AbortSignal,
): Promise<Timeline> {
  return new Forecast(runtime, horizonMs, buckets).make(signal);
}

class Forecast {
  readonly #runtime: ServedRuntime;
  readonly #fromMs: number;
  readonly #untilMs: number;
  readonly #bucketMs: number;
  readonly #counts: number[];
  readonly #seconds = new Map<number, { count: number; readonly slots: number[] }>();
  /** Occurrences of crons, by definition and next due time. */
  readonly #shared = new Map<string, readonly number[]>();
  #overdue = 0;

  constructor(runtime: ServedRuntime, horizonMs: number, buckets: number) {
    this.#runtime = runtime;
    this.#fromMs = runtime.engine.clock.nowMs();
    this.#untilMs = this.#fromMs + horizonMs;
    this.#bucketMs = horizonMs / buckets;
    this.#counts = Array.from({ length: buckets }, () => 0);
  }

  async make(signal: AbortSignal): Promise<Timeline> {
    const walkMs = await walkTimers(this.#runtime, (slot) => this.#add(slot), signal);
    return {
      fromMs: this.#fromMs,
      bucketMs: this.#bucketMs,
      counts: this.#counts,
      overdue: this.#overdue,
      peaks: this.#peaks(),
      walkMs,
    };
  }

  #add(slot: number): void {
    const { data } = this.#runtime.engine;
    const { timers } = data;
    const nextAtMs = nextDueMs(data, slot);
    if (nextAtMs === undefined) return;
    const { schedule, overlap } = data.definitionOf(slot);
    const jitter = jitterOf(data, slot, nextAtMs);
    const firstMs = nextAtMs + jitter;
    if (firstMs < this.#fromMs) this.#overdue += 1;
    if (firstMs >= this.#untilMs) return;
    if (schedule.kind === "cron") {
      for (const [i, atMs] of this.#cronTimes(slot, nextAtMs).entries()) this.#note(slot, atMs + jitter, i);
      return;
    }
    if (schedule.kind !== "every") {
      this.#note(slot, firstMs, 0);
      return;
    }
    const tookMs = overlap === "delay" ? timers.lastTookUs.get(slot) / 1_000 : 0;
    this.#addEvery(slot, Math.max(firstMs, this.#fromMs), schedule.everyMs + tookMs);
  }

  /** Many occurrences per bucket are estimated; few are counted one by one. */
  #addEvery(slot: number, firstMs: number, everyMs: number): void {
    if (everyMs * 2 >= this.#bucketMs) {
      for (let i = 0, atMs = firstMs; atMs < this.#untilMs && i < occurrencesMax; i++, atMs += everyMs) {
        this.#note(slot, atMs, i);
      }
      return;
    }
    let passed = 0;
    for (let at = 0; at < this.#counts.length; at++) {
      const endMs = this.#fromMs + (at + 1) * this.#bucketMs;
      const until = endMs <= firstMs ? 0 : Math.ceil((endMs - firstMs) / everyMs);
      this.#counts[at] = (this.#counts[at] ?? 0) + until - passed;
      passed = until;
    }
  }

  #cronTimes(slot: number, nextAtMs: number): readonly number[] {
    const { data, recurrences } = this.#runtime.engine;
    const key = `${data.timers.definition.get(slot)} ${nextAtMs}`;
    const shared = this.#shared.get(key);
    if (shared !== undefined) return shared;
    const recurrence = recurrences.of(data, slot);
    const times: number[] = [];
    let atMs: number | undefined = nextAtMs;
    while (atMs !== undefined && atMs < this.#untilMs && times.length < occurrencesMax) {
      times.push(atMs);
      atMs = nextOccurrence(recurrence, atMs);
    }
    if (this.#shared.size < sharedMax) this.#shared.set(key, times);
    return times;
  }

  #note(slot: number, dueMs: number, occurrence: number): void {
    const atMs = Math.max(dueMs, this.#fromMs);
    if (atMs >= this.#untilMs) return;
    const at = Math.min(this.#counts.length - 1, Math.floor((atMs - this.#fromMs) / this.#bucketMs));
    this.#counts[at] = (this.#counts[at] ?? 0) + 1;
    if (occurrence >= peakOccurrencesMax) return;
    const second = Math.floor(atMs / 1_000);
    const counted = this.#seconds.get(second);
    if (counted === undefined) this.#seconds.set(second, { count: 1, slots: [slot] });
    else {
      counted.count += 1;
      if (counted.slots.length < peakIdsMax) counted.slots.push(slot);
    }
  }

  /** The seconds with the most timers, by time. */
  #peaks(): Peak[] {
    const { timers } = this.#runtime.engine.data;
    const largest = [...this.#seconds].filter(([, { count }]) => count > 1);
    largest.sort(([a, one], [b, other]) => other.count - one.count || a - b);
    return largest
      .slice(0, peaksMax)
      .sort(([a], [b]) => a - b)
      .map(([second, { count, slots }]) => ({
        atMs: second * 1_000,
        count,
        ids: slots.flatMap((slot) => timers.idOf(slot) ?? []),
      }));
  }
}
