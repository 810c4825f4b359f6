/**
 * Keeps dashboard polling cheap, no matter how many timers and runs there are.
 *
 * - Queries over the run history use a `FollowedSum`, which folds in each row once. The first request reads backward from the newest row
 *   until its deadline. Later requests pick up new rows, then continue the backfill.
 * - Queries over all timers use `walked`, which lets requests share a result when there are many timers.
 *
 * Both trade accuracy for latency: an aggregate may be incomplete, and a scan result may be stale.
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

/** Accumulates history rows. The result must not depend on the order in which they arrive. */
export interface Sum {
  add(row: FinishedRun): void;
}

/** Work that `catchUp` does even after its deadline, so that every request makes progress. One ordinary row costs 1. */
const rowsMin = 10_000;
const keptMax = 32;
const keptMs = 300_000;
/**
 * With fewer timers than this, a scan is cheap enough to run on every request. With more, a result stays fresh for `reuseFactor` times its
 * scan's duration, so each cache key spends about 5% of the time scanning.
 */
const timersMany = 20_000;
const reuseFactor = 20;
/** How far past its deadline the first request waits for a scan. */
const walkGraceMs = 150;
/** Every scan takes a time slice from each event loop iteration, and keeps running after its caller disconnects. */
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

/** Holds the cache weakly, so a pending timeout can't keep a stopped engine's state from being garbage collected. */
function dropLater(all: WeakRef<Kept>, name: string): CancelWait {
  return clock.wakeAfter(keptMs, () => drop(all.deref(), name), false);
}

/**
 * Runs `walk`, a pass over all timers. At `timersMany` timers or more, callers with the same tenant and `key` share the scan in flight and
 * then reuse its result until it goes stale. Failures are not cached.
 *
 * @throws `KRON_QUEUE_FULL`, synchronously, if a new shared scan would exceed the tenant's share of `walksMax`.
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
 * Keeps a slow scan from blocking the dashboard's first render. At `timersMany` timers or more, the first request for `key` resolves to
 * undefined if the scan overruns the deadline by `walkGraceMs`. Later requests always wait, so data that is already on screen never
 * disappears.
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

/** A request's time budget, measured on the monotonic clock. */
export class WaitLimit {
  readonly #endMs: number;

  constructor(waitMs: number) {
    this.#endMs = clock.monotonicMs() + waitMs;
  }

  get isOver(): boolean {
    return clock.monotonicMs() >= this.#endMs;
  }

  /** Settles like `work`, or resolves to undefined `graceMs` after the deadline, whichever comes first. Doesn't cancel `work`. */
  within<Result>(work: Promise<Result>, graceMs: number): Promise<Result | undefined> {
    return new Promise((resolve, reject) => {
      const leftMs = Math.max(0, this.#endMs + graceMs - clock.monotonicMs());
      void work.then(resolve, reject).finally(clock.wakeAfter(leftMs, () => resolve(undefined)));
    });
  }

  /** Returns a deadline halfway between now and this one, so that one step of a request leaves time for the next. */
  half(): WaitLimit {
    return new WaitLimit((this.#endMs - clock.monotonicMs()) / 2);
  }
}

/** Feeds an aggregate each history row that matches a filter, once, over as many requests as it takes. */
export class FollowedSum<Own extends Sum> {
  readonly sum: Own;
  readonly #filter: HistoryFilter;
  /** Ranges of row sequence numbers, exclusive at both ends. Used as a stack, so the newest rows are read first. */
  readonly #gaps: { readonly above: number; below: number }[] = [];
  #count = 0;
  #reading: Promise<unknown> = Promise.resolve();

  constructor(sum: Own, filter: HistoryFilter) {
    this.sum = sum;
    this.#filter = filter;
  }

  /**
   * Resolves to true once the aggregate is up to date, or to false if the deadline cut the read short. Rejects on a disk or database error.
   * After a timeout or an error, the next call resumes where this one stopped.
   */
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
        // Every row scanned costs 0.1, matching or not. A match adds 1, or 10 for a dead run, whose error makes it slower to read.
        count +=
          (gap.below - below) / 10 + rows.reduce((total, { outcome }) => total + (outcome === "DEAD" ? 10 : 1), 0);
        gap.below = below;
        if (count >= rowsMin && time.isOver) return false;
        if (slices.isOver) await slices.next();
      }
      this.#gaps.pop();
    }
    return true;
  }
}

/** Rounds `ms` down to a multiple of `unitMs`. */
export function roundedDown(ms: number, unitMs: number): number {
  return Math.floor(ms / unitMs) * unitMs;
}

/** Returns the value for `key`, creating and storing it if it's missing. */
export function entryOf<Key, Value>(map: Map<Key, Value>, key: Key, make: () => Value): Value {
  const known = map.get(key);
  if (known !== undefined) return known;
  const made = make();
  map.set(key, made);
  return made;
}

/** Adds to the counter for `key`, which starts at 0. */
export function countIn<Key>(map: Map<Key, number>, key: Key, count = 1): void {
  map.set(key, (map.get(key) ?? 0) + count);
}
