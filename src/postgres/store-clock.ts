/**
 * The time of a store is that of its database. Due times only grow, so after an owner whose clock was ahead, timers would stand still.
 *
 * A process uses its own clock while that agrees with the database, so that due times agree with `Date.now()`. Otherwise it counts on from
 * the time of the database by its monotonic clock, and says so.
 */

import type { CancelWait, Clock, Logger } from "../ports.ts";
import { type Database, throwStoreError } from "./database.ts";

/** The own clock is not used from this difference on, until it is half as large. */
const differenceMsMax = 500;
const measureMs = 60_000;

/** The clock for the timers of a store. */
export class StoreClock implements Clock {
  readonly #own: Clock;
  readonly #database: Database;
  readonly #logger: Logger;
  /** The time of the database minus the monotonic time. */
  #baseMs: number;
  #differs = false;
  #wasSaid = false;
  #isClosed = false;
  #cancelWait: CancelWait | undefined;

  constructor(own: Clock, database: Database, logger: Logger) {
    this.#own = own;
    this.#database = database;
    this.#logger = logger;
    this.#baseMs = own.nowMs() - own.monotonicMs();
  }

  nowMs(): number {
    const ownMs = this.#own.nowMs();
    return ownMs - this.#aheadMs(ownMs);
  }

  monotonicMs(): number {
    return this.#own.monotonicMs();
  }

  wakeAfter(delayMs: number, wake: () => void, keepAlive?: boolean): CancelWait {
    return this.#own.wakeAfter(delayMs, wake, keepAlive);
  }

  /** By how much the own clock is ahead of this one. */
  get aheadMs(): number {
    return this.#aheadMs(this.#own.nowMs());
  }

  /** Reads the clock of the database, now and then each minute. Rejects with `KRON_STORE_FAILED`. */
  async measure(): Promise<void> {
    this.#measureIn(measureMs);
    const sentMs = this.#own.monotonicMs();
    const text = "select extract(epoch from clock_timestamp()) * 1000 as ms";
    const theirsMs = Number((await this.#database.query(text).catch(throwStoreError)).rows[0]?.ms);
    // The database has read its clock at some moment of the call. So a slow answer changes nothing.
    this.#baseMs = Math.min(Math.max(this.#baseMs, theirsMs - this.#own.monotonicMs()), theirsMs - sentMs);
    const { aheadMs } = this;
    if (this.#differs === this.#wasSaid) return;
    this.#wasSaid = this.#differs;
    if (!this.#differs) return this.#logger.info({}, "The clock of this machine agrees with the database again");
    const difference = `${Math.abs(aheadMs)} ms ${aheadMs > 0 ? "ahead of" : "behind"}`;
    const hint = "Set the clocks of both machines with NTP";
    this.#logger.warn({ aheadMs, hint }, `The clock of this machine is ${difference} the database, whose time counts`);
  }

  /** Measures no more. */
  close(): void {
    this.#isClosed = true;
    this.#cancelWait?.();
  }

  #aheadMs(ownMs: number): number {
    const aheadMs = Math.round(ownMs - this.#own.monotonicMs() - this.#baseMs);
    const differs = Math.abs(aheadMs) > (this.#differs ? differenceMsMax / 2 : differenceMsMax);
    // The machine may have slept, and then its monotonic clock is the one that is behind.
    if (differs !== this.#differs) this.#measureIn(0);
    this.#differs = differs;
    return differs ? aheadMs : 0;
  }

  #measureIn(ms: number): void {
    this.#cancelWait?.();
    if (this.#isClosed) return;
    // While the database is away, the last result counts.
    this.#cancelWait = this.#own.wakeAfter(ms, () => void this.measure().catch(() => undefined), false);
  }
}
