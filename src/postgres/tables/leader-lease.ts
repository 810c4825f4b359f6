import type { Clock } from "../../ports.ts";
import { KronError } from "../../primitives/errors.ts";
import { within } from "../../system/waiting.ts";
import { type LogTable, notOwner } from "./log-table.ts";

const releaseMsMax = 2_000;

/** Indexes into `SharedLease.times`. */
export const RenewalTime = {
  /** The main thread's last successful renewal; minus infinity once the lease is lost or released. */
  main: 0,
  /** The heartbeat thread's last successful renewal. */
  thread: 1,
  /** The heartbeat thread's last attempt that didn't reach the database. */
  threadFailure: 2,
} as const;

/** What the heartbeat thread needs to renew a lease. */
export interface SharedLease {
  /** See `LogTable.renewal`. */
  readonly statement: string;
  readonly epoch: number;
  readonly leaseMs: number;
  /** When each statement was sent, on the monotonic clock. Backed by shared memory. */
  readonly times: Float64Array;
}

/** `byThread` is the outcome of the heartbeat thread's last renewal during the stall. A suspended process has "none". */
export type StallListener = (blockedMs: number, byThread: "renewed" | "failed" | "none") => void;

/** The leader's lease on the log. It renews itself, and gives up shortly before it would expire if the database doesn't respond. */
export class LeaderLease {
  readonly epoch: number;
  readonly #table: LogTable;
  readonly #clock: Clock;
  readonly #times = new Float64Array(new SharedArrayBuffer(3 * Float64Array.BYTES_PER_ELEMENT));
  #checkedMs: number;
  #onStall: StallListener | undefined;
  #isAsking = false;
  #hasFailed = false;
  /** Whether the last check found the lease nearly over. */
  #isLate = false;
  readonly #listeners: ((error: KronError) => void)[] = [];
  #lost: KronError | undefined;
  #cancelCheck = (): void => undefined;

  /** `takenMs`: when the statement that took the log was sent, on the monotonic clock. */
  constructor(table: LogTable, clock: Clock, epoch: number, takenMs: number) {
    this.#table = table;
    this.#clock = clock;
    this.epoch = epoch;
    this.#times.fill(takenMs);
    this.#checkedMs = clock.monotonicMs();
    this.#checkIn();
  }

  /** Why this process no longer owns the log. */
  get lost(): KronError | undefined {
    return this.#lost;
  }

  /** Calls `listener` once, when another node owns the log or may soon take it; not after `close`. */
  onLost(listener: (error: KronError) => void): void {
    this.#listeners.push(listener);
    if (this.#lost !== undefined) listener(this.#lost);
  }

  /** Calls `listener` each time the event loop resumes after being blocked for more than half the lease. */
  onStall(listener: StallListener): void {
    this.#onStall = listener;
  }

  get shared(): SharedLease {
    return { statement: this.#table.renewal, epoch: this.epoch, leaseMs: this.#table.leaseMs, times: this.#times };
  }

  /** A statement sent at `sentMs` has extended the lease. */
  #noteRenewed(sentMs: number): void {
    if (this.#lost === undefined) this.#times[RenewalTime.main] = Math.max(this.#times[RenewalTime.main] ?? 0, sentMs);
    this.#hasFailed = false;
  }

  /** Another node owns the log, or may soon take it. */
  lose(why?: string): void {
    if (this.#lost !== undefined) return;
    this.#lost = notOwner(why);
    this.#times[RenewalTime.main] = Number.NEGATIVE_INFINITY;
    this.#cancelCheck();
    for (const listener of this.#listeners) listener(this.#lost);
  }

  /** Releases the log, if it is still owned. */
  async close(): Promise<void> {
    this.#cancelCheck();
    if (this.#lost !== undefined) return;
    this.#lost = new KronError("KRON_STOPPED", "The log was closed");
    this.#times[RenewalTime.main] = Number.NEGATIVE_INFINITY;
    const release = (): Promise<void> => this.#table.release(this.epoch);
    // If the database does not answer, other nodes wait until the lease expires.
    const released = release()
      .catch(release)
      .catch(() => undefined);
    await within(this.#clock, released, releaseMsMax);
  }

  #checkIn(ms = Math.ceil(this.#table.leaseMs / 10)): void {
    this.#cancelCheck = this.#clock.wakeAfter(ms, () => this.#check(), false);
  }

  #check(): void {
    const nowMs = this.#clock.monotonicMs();
    this.#reportStall(nowMs);
    const ageMs = nowMs - Math.max(this.#times[RenewalTime.main] ?? 0, this.#times[RenewalTime.thread] ?? 0);
    // Other nodes may take the log when the lease expires, so runs are stopped before. After a freeze of this
    // process, the database is asked first, as no other node may have taken it.
    const wasLate = this.#isLate;
    // Without a listener, the state is still being read, and no run depends on the lease.
    const isUsed = this.#listeners.length > 0;
    this.#isLate = isUsed && ageMs > this.#table.leaseMs * 0.8 && (this.#isAsking || this.#hasFailed);
    if (this.#isLate && wasLate) {
      this.lose("The database has not answered for almost the length of the lease");
      return;
    }
    if (nowMs - (this.#times[RenewalTime.main] ?? 0) > this.#table.leaseMs / 4 && !this.#isAsking) void this.#renew();
    // If this process was busy for long, an answer may be there that is read before the next check.
    this.#checkIn(this.#isLate ? 0 : undefined);
  }

  #reportStall(nowMs: number): void {
    const sinceMs = this.#checkedMs;
    this.#checkedMs = nowMs;
    if (nowMs - sinceMs <= this.#table.leaseMs / 2) return;
    const { [RenewalTime.thread]: renewedMs = 0, [RenewalTime.threadFailure]: failedMs = 0 } = this.#times;
    const outcome = failedMs > renewedMs ? "failed" : "renewed";
    this.#onStall?.(Math.round(nowMs - sinceMs), Math.max(renewedMs, failedMs) > sinceMs ? outcome : "none");
  }

  async #renew(): Promise<void> {
    this.#isAsking = true;
    const sentMs = this.#clock.monotonicMs();
    try {
      if (await this.#table.renew(this.epoch, this.#table.confirmedSeq)) this.#noteRenewed(sentMs);
      else this.lose();
    } catch {
      // The lease is lost unless a later attempt succeeds.
      this.#hasFailed = true;
    } finally {
      this.#isAsking = false;
    }
  }
}
