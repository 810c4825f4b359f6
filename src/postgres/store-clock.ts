/**
 * A store runs on its database's clock. Due times never move backward, so a leader whose clock was ahead would
 * otherwise stall timers for its successor.
 *
 * A process uses its local clock as long as it agrees with the database, so that due times match `Date.now()`. If they
 * disagree, it logs a warning and extrapolates from the database's time using the monotonic clock.
 */

import type { CancelWait, Clock, Logger } from "../ports.ts";
import type { Database } from "./database.ts";
import { throwStoreError } from "./store-error.ts";

/** We stop using the local clock when its skew exceeds this, and go back to it once the skew falls to half. */
export const maxSkewMs = 500;
const measureIntervalMs = 60_000;

/** The clock that a store's timers run on. */
export class StoreClock implements Clock {
  readonly afterTurn?: (wake: () => void) => void;
  readonly #localClock: Clock;
  readonly #database: Database;
  readonly #logger: Pick<Logger, "info" | "warn">;
  /** Database time minus monotonic time. */
  #baseMs: number;
  #isSkewed = false;
  #wasSkewReported = false;
  #isClosed = false;
  #cancelWait: CancelWait | undefined;

  constructor(localClock: Clock, database: Database, logger: Pick<Logger, "info" | "warn">) {
    if (localClock.afterTurn !== undefined) this.afterTurn = localClock.afterTurn.bind(localClock);
    this.#localClock = localClock;
    this.#database = database;
    this.#logger = logger;
    this.#baseMs = localClock.nowMs() - localClock.monotonicMs();
  }

  nowMs(): number {
    const localMs = this.#localClock.nowMs();
    return localMs - this.#aheadMs(localMs);
  }

  monotonicMs(): number {
    return this.#localClock.monotonicMs();
  }

  wakeAfter(delayMs: number, wake: () => void, keepAlive?: boolean): CancelWait {
    return this.#localClock.wakeAfter(delayMs, wake, keepAlive);
  }

  /** How far the local clock is ahead of this one. */
  get aheadMs(): number {
    return this.#aheadMs(this.#localClock.nowMs());
  }

  /** Reads the database's clock now, and then once a minute. Rejects with `KRON_STORE_FAILED`. */
  async measure(): Promise<void> {
    this.#scheduleMeasurement(measureIntervalMs);

    const sentMs = this.#localClock.monotonicMs();
    const text = "select extract(epoch from pg_catalog.clock_timestamp()) as seconds";
    const databaseMs = Number((await this.#database.query(text).catch(throwStoreError)).rows[0]?.seconds) * 1_000;
    // The database read its clock at some point during the call. Clamping to that range keeps a slow response from
    // shifting the estimate.
    this.#baseMs = Math.min(Math.max(this.#baseMs, databaseMs - this.#localClock.monotonicMs()), databaseMs - sentMs);

    const { aheadMs } = this;
    if (this.#isSkewed === this.#wasSkewReported) return;
    this.#wasSkewReported = this.#isSkewed;
    if (!this.#isSkewed) return this.#logger.info({}, "This machine's clock is back in sync with the database");

    const difference = `${Math.abs(aheadMs)} ms ${aheadMs > 0 ? "ahead of" : "behind"}`;
    const hint = "Synchronize both machines' clocks with NTP";
    this.#logger.warn(
      { aheadMs, hint },
      `This machine's clock is ${difference} the database. Using the database's time`,
    );
  }

  /** Stops the periodic measurement. */
  close(): void {
    this.#isClosed = true;
    this.#cancelWait?.();
  }

  #aheadMs(localMs: number): number {
    const aheadMs = Math.round(localMs - this.#localClock.monotonicMs() - this.#baseMs);
    const isSkewed = Math.abs(aheadMs) > (this.#isSkewed ? maxSkewMs / 2 : maxSkewMs);

    // Measure again: if the machine was asleep, it's the monotonic clock that has fallen behind.
    if (isSkewed !== this.#isSkewed) this.#scheduleMeasurement(0);
    this.#isSkewed = isSkewed;
    return isSkewed ? aheadMs : 0;
  }

  #scheduleMeasurement(ms: number): void {
    this.#cancelWait?.();
    if (this.#isClosed) return;
    // While the database is unavailable, we keep using the last measurement.
    this.#cancelWait = this.#localClock.wakeAfter(ms, () => void this.measure().catch(() => undefined), false);
  }
}
