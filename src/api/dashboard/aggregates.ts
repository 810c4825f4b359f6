/**
 * Keeps the cost of an open screen low, however many timers and runs there are.
 *
 * A *sum* counts rows of the history, each of them once. The first request reads the newest rows for as long as it may. Later ones read the
 * rows that are new, and continue with the older ones. A sum is dropped when nobody has asked for it for some minutes.
 */

import type { FinishedRun, HistoryFilter } from "../../core/model/history.ts";
import type { Tenant } from "../../core/model/ids.ts";
import { pickEviction, TenantQuota } from "../../core/policy/fair-share.ts";
import type { Engine } from "../../engine/engine.ts";
import type { CancelWait } from "../../ports.ts";
import { KronError } from "../../primitives/errors.ts";
import { systemClock } from "../../system/system.ts";
import { TimeSlice } from "../../system/time-slice.ts";
import type { Asked } from "../handlers/reads.ts";

/** Counts rows. They come in any order. */
export interface Sum {
  add(row: FinishedRun): void;
}

/** Each request reads at least this many rows for a sum. A row with an error counts ten times, as reading it takes longer. */
const rowsMin = 10_000;
const keptMax = 32;
const keptMs = 300_000;
/** From this many timers on, an answer is used again for `reuseFactor` times as long as it took. So a walk takes 5 % of the time. */
const timersMany = 20_000;
const reuseFactor = 20;
/** The first request waits this much longer than `wait` for its walk. */
const walkGraceMs = 150;
/** Each of these walks takes a time slice in each turn of the event loop, and goes on when its caller has left. */
const walksMax = 64;

const clock = systemClock();
type Kept = Map<string, { readonly owner: Tenant; readonly value: unknown; readonly cancel: CancelWait }>;
const keptOf = new WeakMap<Engine, Kept>();
const walkQuotas = new WeakMap<Engine, TenantQuota>();

/**
 * Returns the tenant's cached value for `key`, calling `make` on a miss. Entries expire after five idle minutes. When the cache is full, the
 * tenant with the most entries loses its least recently used one.
 */
export function kept<Value>(engine: Engine, tenant: Tenant, key: readonly unknown[], make: () => Value): Value {
  const all: Kept = keptOf.get(engine) ?? new Map();
  keptOf.set(engine, all);
  const name = JSON.stringify([tenant, key]);
  const value = (all.get(name)?.value ?? make()) as Value;
  drop(all, name);
  all.set(name, { owner: tenant, value, cancel: dropLater(new WeakRef(all), name) });
  if (all.size > keptMax) drop(all, pickEviction(all));
  return value;
}

function drop(all: Kept | undefined, name: string): void {
  all?.get(name)?.cancel();
  all?.delete(name);
}

/** The wait must not keep the state of an engine that has ended. */
function dropLater(all: WeakRef<Kept>, name: string): CancelWait {
  return clock.wakeAfter(keptMs, () => drop(all.deref(), name), false);
}

/**
 * The result of `walk`, which looks at all timers. If there are many, requests with the same `key` share it for a while, and it throws
 * `KRON_QUEUE_FULL` while too many other walks are under way.
 */
export function walked<Result>(
  engine: Engine,
  tenant: Tenant,
  key: readonly unknown[],
  walk: () => Promise<Result>,
): Promise<Result> {
  if (engine.data.timers.size < timersMany) return walk();
  const last = kept<{ result?: Promise<Result>; staleAtMs: number }>(engine, tenant, ["walk", ...key], () => ({
    staleAtMs: 0,
  }));
  const fromMs = clock.monotonicMs();
  if (last.result !== undefined && fromMs < last.staleAtMs) return last.result;
  const quota = walkQuotas.get(engine) ?? new TenantQuota(walksMax);
  walkQuotas.set(engine, quota);
  if (!quota.tryAcquire(tenant)) {
    throw new KronError("KRON_QUEUE_FULL", "Too many concurrent dashboard queries", { hint: "Try again in a moment" });
  }
  last.staleAtMs = Number.POSITIVE_INFINITY;
  last.result = walk();
  const note = (factor: number) => (): void => {
    quota.release(tenant);
    last.staleAtMs = clock.monotonicMs() + factor * (clock.monotonicMs() - fromMs);
  };
  last.result.then(note(reuseFactor), note(0));
  return last.result;
}

/**
 * The result of `walking`. With very many timers, the first request with a `key` gets undefined if that has not come in time. Later requests
 * wait, so that nothing disappears from a screen again.
 */
export function unlessFirstIsLate<Result>(
  engine: Engine,
  tenant: Tenant,
  key: readonly unknown[],
  walking: Promise<Result>,
  time: WaitLimit,
): Promise<Result | undefined> {
  if (engine.data.timers.size < timersMany) return walking;
  const requests = kept(engine, tenant, ["requests", ...key], () => ({ count: 0 }));
  return requests.count++ === 0 ? time.within(walking, walkGraceMs) : walking;
}

/** The time in which a request may read the history. */
export class WaitLimit {
  readonly #endMs: number;

  constructor(waitMs: number) {
    this.#endMs = clock.monotonicMs() + waitMs;
  }

  get isOver(): boolean {
    return clock.monotonicMs() >= this.#endMs;
  }

  /** The result of `work`; undefined if that has not come `graceMs` after the end of this time. */
  within<Result>(work: Promise<Result>, graceMs: number): Promise<Result | undefined> {
    return new Promise((resolve, reject) => {
      const leftMs = Math.max(0, this.#endMs + graceMs - clock.monotonicMs());
      void work.then(resolve, reject).finally(clock.wakeAfter(leftMs, () => resolve(undefined)));
    });
  }

  /** The first half of the time that is left. */
  half(): WaitLimit {
    return new WaitLimit((this.#endMs - clock.monotonicMs()) / 2);
  }
}

/** A sum of the rows that match a filter. */
export class FollowedSum<Own extends Sum> {
  readonly sum: Own;
  readonly #filter: HistoryFilter;
  /** The rows that are not counted yet, the newest last. */
  readonly #gaps: { readonly above: number; below: number }[] = [];
  #count = 0;
  #reading: Promise<unknown> = Promise.resolve();

  constructor(sum: Own, filter: HistoryFilter) {
    this.sum = sum;
    this.#filter = filter;
  }

  /** Counts more rows. Resolves with whether all are counted. Rejects as `HistorySource.read` does. */
  catchUp({ history }: Pick<Asked, "history">, time: WaitLimit): Promise<boolean> {
    const reading = this.#reading.then(() => this.#read(history, time));
    this.#reading = reading.catch(() => undefined);
    return reading;
  }

  async #read(history: Asked["history"], time: WaitLimit): Promise<boolean> {
    const slices = new TimeSlice(clock);
    let count = 0;
    if (history.count > this.#count) this.#gaps.push({ above: this.#count, below: history.count + 1 });
    this.#count = history.count;
    for (let gap = this.#gaps.at(-1); gap !== undefined; gap = this.#gaps.at(-1)) {
      for await (const { rows, below } of history.read({ ...this.#filter, ...gap })) {
        for (const row of rows) this.sum.add(row);
        // Rows that do not match take time, too.
        count += (gap.below - below) / 10 + rows.reduce((sum, { outcome }) => sum + (outcome === "DEAD" ? 10 : 1), 0);
        gap.below = below;
        if (count >= rowsMin && time.isOver) return false;
        if (slices.isOver) await slices.next();
      }
      this.#gaps.pop();
    }
    return true;
  }
}

/** `ms` rounded down to a multiple of `unitMs`. */
export function roundedDown(ms: number, unitMs: number): number {
  return Math.floor(ms / unitMs) * unitMs;
}

/** The value under `key`, which `make` creates if there is none. */
export function entryOf<Key, Value>(map: Map<Key, Value>, key: Key, make: () => Value): Value {
  const known = map.get(key);
  if (known !== undefined) return known;
  const made = make();
  map.set(key, made);
  return made;
}

/** Adds `count` to the number under `key`. */
export function countIn<Key>(map: Map<Key, number>, key: Key, count = 1): void {
  map.set(key, (map.get(key) ?? 0) + count);
}
