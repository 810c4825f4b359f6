import type { Clock, PgResult } from "../../ports.ts";
import { KronError } from "../../primitives/errors.ts";
import { resolvesWithin } from "../../system/waiting.ts";
import { throwStoreError } from "../store-error.ts";
import { type LogTable, notLeaderError } from "./log-table.ts";

const releaseTimeoutMs = 2_000;

/** Indexes into `SharedLease.times`. */
export const RenewalTime = {
  /** The main thread's last successful renewal; minus infinity once the lease is lost or released. */
  main: 0,
  /** The heartbeat thread's last successful renewal. */
  thread: 1,
  /** The heartbeat thread's last attempt that didn't reach the database. */
  threadFailure: 2,
} as const;

/** The lease state that's shared with the heartbeat thread, so it can renew the lease too. */
export interface SharedLease {
  /** See `LogTable.renewSql`. */
  readonly statement: string;
  readonly epoch: number;
  readonly leaseMs: number;
  /** When each statement was sent, on the monotonic clock. Backed by shared memory. */
  readonly times: Float64Array;
}

/**
 * `threadOutcome` is the outcome of the heartbeat thread's last renewal during the stall. A suspended process has
 * "none".
 */
export type StallListener = (blockedMs: number, threadOutcome: "renewed" | "failed" | "none") => void;

/**
 * The leader's lease on the log. It renews itself, and gives up shortly before it would expire if the database doesn't
 * respond.
 */
export class LeaderLease {
  readonly epoch: number;
  readonly #table: LogTable;
  readonly #clock: Clock;
  readonly #times = new Float64Array(new SharedArrayBuffer(3 * Float64Array.BYTES_PER_ELEMENT));
  #checkedMs: number;
  #onStall: StallListener | undefined;
  #isRenewing = false;
  #hasFailed = false;
  /** Whether the last check found the lease about to expire. */
  #isNearExpiry = false;
  readonly #listeners: ((error: KronError) => void)[] = [];
  #lost: KronError | undefined;
  #cancelCheck = (): void => undefined;

  /** `acquiredAtMs` is the monotonic time at which the statement that acquired the log was sent. */
  constructor(table: LogTable, clock: Clock, epoch: number, acquiredAtMs: number) {
    this.#table = table;
    this.#clock = clock;
    this.epoch = epoch;
    this.#times.fill(acquiredAtMs);
    this.#checkedMs = clock.monotonicMs();
    this.#scheduleCheck();
    table.lease = this;
  }

  /** Why this process is no longer the leader. Undefined while it still is. */
  get lost(): KronError | undefined {
    return this.#lost;
  }

  /** Calls `listener` once, when another node has become the leader or soon could. Not triggered by `close`. */
  onLost(listener: (error: KronError) => void): void {
    this.#listeners.push(listener);
    if (this.#lost !== undefined) listener(this.#lost);
  }

  /** Calls `listener` each time the event loop resumes after being blocked for more than half the lease. */
  onStall(listener: StallListener): void {
    this.#onStall = listener;
  }

  get shared(): SharedLease {
    return { statement: this.#table.renewSql, epoch: this.epoch, leaseMs: this.#table.leaseMs, times: this.#times };
  }

  /** Renews the lease if that's due, for a caller that's blocking the event loop. Throws what `query` does. */
  renewBlocking(query: (text: string, values: readonly unknown[]) => PgResult): void {
    const { renewSql, confirmedSeq, leaseMs } = this.#table;
    const sentMs = this.#clock.monotonicMs();
    if (sentMs - (this.#times[RenewalTime.main] ?? 0) <= leaseMs / 4) return;
    if (query(renewSql, [this.epoch, confirmedSeq]).rowCount === 1) this.#recordRenewal(sentMs);
  }

  #stopRenewing(): void {
    this.#times[RenewalTime.main] = Number.NEGATIVE_INFINITY;
    if (this.#table.lease === this) this.#table.lease = undefined;
  }

  /** Records that a statement sent at `sentMs` extended the lease. */
  #recordRenewal(sentMs: number): void {
    if (this.#lost === undefined) this.#times[RenewalTime.main] = Math.max(this.#times[RenewalTime.main] ?? 0, sentMs);
    this.#hasFailed = false;
  }

  /** Steps down, because another node has become the leader or soon could. */
  lose(reason?: string): void {
    if (this.#lost !== undefined) return;

    this.#lost = notLeaderError(reason);
    this.#stopRenewing();
    this.#cancelCheck();
    for (const listener of this.#listeners) listener(this.#lost);
  }

  /** Releases the lease if it's still held. */
  async close(): Promise<void> {
    this.#cancelCheck();
    if (this.#lost !== undefined) return;

    this.#lost = new KronError("KRON_STOPPED", "The log was closed");
    this.#stopRenewing();

    // The first retry is immediate, because it's often only one connection that has failed.
    const send = (): Promise<void> => this.#table.release(this.epoch);
    const release = (): Promise<void> => send().catch(send).catch(throwStoreError);
    const retrying = new AbortController();
    const released = this.#table.database.retryWhileUnavailable(release, retrying.signal).catch(() => undefined);

    // If the database stays unavailable, other nodes have to wait for the lease to expire.
    await resolvesWithin(this.#clock, released, releaseTimeoutMs);
    retrying.abort();
  }

  #scheduleCheck(ms = Math.ceil(this.#table.leaseMs / 10)): void {
    this.#cancelCheck = this.#clock.wakeAfter(ms, () => this.#check(), false);
  }

  #check(): void {
    const nowMs = this.#clock.monotonicMs();
    this.#reportStall(nowMs);

    const ageMs = nowMs - Math.max(this.#times[RenewalTime.main] ?? 0, this.#times[RenewalTime.thread] ?? 0);
    // Another node can become the leader as soon as the lease expires, so we step down before then. If this process was
    // suspended, we try a renewal first, since it may still be the leader.
    const wasNearExpiry = this.#isNearExpiry;
    // No listeners means the state is still loading, so no run depends on the lease yet.
    const hasListeners = this.#listeners.length > 0;
    this.#isNearExpiry = hasListeners && ageMs > this.#table.leaseMs * 0.8 && (this.#isRenewing || this.#hasFailed);
    if (this.#isNearExpiry && wasNearExpiry) {
      this.lose("The lease is about to expire because the database isn't responding");
      return;
    }

    if (nowMs - (this.#times[RenewalTime.main] ?? 0) > this.#table.leaseMs / 4 && !this.#isRenewing) void this.#renew();
    // After a long stall, a response may be waiting to be read. Give it one event loop iteration before stepping down.
    this.#scheduleCheck(this.#isNearExpiry ? 0 : undefined);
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
    this.#isRenewing = true;
    const sentMs = this.#clock.monotonicMs();
    try {
      if (await this.#table.renew(this.epoch, this.#table.confirmedSeq)) this.#recordRenewal(sentMs);
      else this.lose();
    } catch {
      // The lease is lost unless a later attempt succeeds.
      this.#hasFailed = true;
    } finally {
      this.#isRenewing = false;
    }
  }
}
