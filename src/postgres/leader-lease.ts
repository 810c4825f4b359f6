import { KronError } from "../core/errors.ts";
import type { Clock } from "../ports.ts";
import { within } from "../system/waiting.ts";
import { type LogTable, notOwner } from "./log-table.ts";

const releaseMsMax = 2_000;

/** The leader's lease on the log. It renews itself, and gives up shortly before it would expire if the database doesn't respond. */
export class LeaderLease {
  readonly epoch: number;
  readonly #table: LogTable;
  readonly #clock: Clock;
  /** When the main thread and the `LeaseThread` have sent their last renewals. The first is minus infinity when the lease is over. */
  readonly #times = new Float64Array(new SharedArrayBuffer(16));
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

  /** What a `LeaseThread` needs to renew it. Only the main thread looks for lost entries. */
  forThread(): object {
    return { text: this.#table.renewal, epoch: this.epoch, leaseMs: this.#table.leaseMs, times: this.#times };
  }

  /** A statement sent at `sentMs` has extended the lease. */
  #noteRenewed(sentMs: number): void {
    if (this.#lost === undefined) this.#times[0] = Math.max(this.#times[0] ?? 0, sentMs);
    this.#hasFailed = false;
  }

  /** Another node owns the log, or may soon take it. */
  lose(why?: string): void {
    if (this.#lost !== undefined) return;
    this.#lost = notOwner(why);
    this.#times[0] = Number.NEGATIVE_INFINITY;
    this.#cancelCheck();
    for (const listener of this.#listeners) listener(this.#lost);
  }

  /** Releases the log, if it is still owned. */
  async close(): Promise<void> {
    this.#cancelCheck();
    if (this.#lost !== undefined) return;
    this.#lost = new KronError("KRON_STOPPED", "The log was closed");
    this.#times[0] = Number.NEGATIVE_INFINITY;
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
    const ageMs = nowMs - Math.max(...this.#times);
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
    if (nowMs - (this.#times[0] ?? 0) > this.#table.leaseMs / 4 && !this.#isAsking) void this.#renew();
    // If this process was busy for long, an answer may be there that is read before the next check.
    this.#checkIn(this.#isLate ? 0 : undefined);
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
