/**
 * Timers that have ended: how long they are remembered, and when their callbacks are freed. Those of the latest are
 * kept for `trigger` and `retry`.
 */

import type { Applied } from "../core/applied.ts";
import type { Tenant } from "../core/ids.ts";
import { Kind } from "../core/record.ts";
import { floatColumn, wordColumn } from "../core/state/column.ts";
import { defaultRetention } from "../core/state/retention.ts";
import type { State } from "../core/state/state.ts";
import type { Clock } from "../ports.ts";
import type { Ledger } from "./ledger.ts";

const keptMax = 1_000;

interface Ended {
  readonly slot: number;
  readonly reference: number;
  /** The number of the record that ended it. It changes if the timer is scheduled again and ends again. */
  readonly record: number;
}

interface EndedOptions {
  readonly clock: Clock;
  /** Frees the callbacks of a timer, in all processes. */
  readonly free: (slot: number, reference: number) => void;
  readonly historyAgeMs?: number;
}

/** Timers that have ended. */
export class EndedTimers {
  readonly #state: State;
  readonly #freeCallbacks: EndedOptions["free"];
  readonly #remembered: RememberedTimers;
  /** The latest, whose callbacks are kept. */
  readonly #latest: Ended[] = [];
  #next = 0;

  constructor(ledger: Ledger, { clock, free, historyAgeMs = defaultRetention.ageMs }: EndedOptions) {
    this.#state = ledger.state;
    this.#freeCallbacks = free;
    this.#remembered = new RememberedTimers(ledger, clock, historyAgeMs);
  }

  /** Handles an applied entry. `isLeading`: whether this runtime decides which timers are forgotten. */
  applied(applied: Applied, isLeading: boolean): void {
    for (const slot of applied.retired) this.#keepCallback(slot);
    this.#remembered.applied(applied, isLeading);
  }

  #keepCallback(slot: number): void {
    const { timers, retired } = this.#state;
    const record = retired.get(slot);
    // Begun again by the same entry.
    if (record === undefined) return;
    const reference = timers.reference(slot);
    if (this.#state.definitionOf(slot).target.kind !== "callback") {
      this.#freeCallbacks(slot, reference);
      return;
    }
    const oldest = this.#latest[this.#next];
    this.#latest[this.#next] = { slot, reference, record };
    this.#next = (this.#next + 1) % keptMax;
    if (oldest !== undefined) this.#free(oldest);
  }

  #free({ slot, reference, record }: Ended): void {
    const { timers, retired } = this.#state;
    const isKnown = timers.resolve(reference) !== undefined;
    if (!isKnown || retired.get(slot) === record) this.#freeCallbacks(slot, reference);
  }
}

const bytesMax = 32 << 20;
/** For the latest: 10,000 payloads of 256 KiB would fill the heap. */
const latestBytesMax = 128 << 20;
/** About what a timer takes besides its payload. */
const timerBytes = 250;
const forgottenAtATime = 1_000;

/**
 * Decides how long ended timers are remembered, so that they can be looked at and are not repeated when scheduled
 * again.
 *
 * They are kept as long as their history, in 32 MiB. When that is full, tenants above their share lose their oldest.
 * The last 10,000 are always kept, up to 128 MiB.
 */
class RememberedTimers {
  readonly #ledger: Ledger;
  readonly #clock: Clock;
  readonly #ageMs: number;
  /** Bytes of each timer that has ended, by slot, and the number of its tenant. Empty until there are many ended timers. */
  readonly #bytes = floatColumn();
  readonly #tenants = wordColumn();
  readonly #tenantNumbers = new Map<Tenant, number>();
  /** Sums of `#bytes`, of each tenant by its number, and of all. */
  readonly #tenantBytes: number[] = [];
  #allBytes = 0;
  #isCounted = false;
  /** The number of ended timers at which to check again. */
  #checkAt: number;
  #isProposed = false;

  /** `ageMs`: how long history is kept, unless a timer says otherwise. */
  constructor(ledger: Ledger, clock: Clock, ageMs: number) {
    this.#ledger = ledger;
    this.#clock = clock;
    this.#ageMs = ageMs;
    this.#checkAt = Math.min(forgottenAtATime, ledger.state.limits.retiredMax + 1);
  }

  /** Takes note of an entry that was applied, and forgets timers if `isLeading`. */
  applied({ slots, retired, forgotten }: Applied, isLeading: boolean): void {
    if (this.#isCounted) {
      // Those that were counted may have begun again, or belong to another timer now.
      for (const slot of slots) if (this.#bytes.get(slot) !== 0) this.#count(slot);
      for (const slot of forgotten) this.#count(slot);
      for (const slot of retired) this.#count(slot);
    }
    if (isLeading && this.#state.retired.size >= this.#checkAt && !this.#isProposed) this.#forget();
  }

  #forget(): void {
    const { retired, limits } = this.#state;
    const timers = this.#choose(retired.size - limits.retiredMax);
    this.#checkAt = retired.size - timers.length + forgottenAtATime;
    if (timers.length === 0) return;
    this.#isProposed = true;
    const settle = (): void => {
      this.#isProposed = false;
    };
    this.#ledger.propose([Kind.TIMERS_FORGOTTEN, timers], settle, timerBytes + 9 * timers.length);
  }

  /** References of the timers to forget, the oldest first. `olderCount`: how many there are besides the latest. */
  #choose(olderCount: number): number[] {
    const { timers, retired } = this.#state;
    if (!this.#isCounted) for (const slot of retired.keys()) this.#count(slot);
    this.#isCounted = true;
    const tenantBytes = [...this.#tenantBytes];
    let allBytes = this.#allBytes;
    const shareBytes = bytesMax / tenantBytes.filter((bytes) => bytes > 0).length;
    const chosen: number[] = [];
    for (const slot of retired.keys()) {
      const isLatest = chosen.length >= olderCount;
      if (chosen.length >= forgottenAtATime || (isLatest && allBytes <= latestBytesMax)) break;
      const tenant = this.#tenants.get(slot);
      const isFull = allBytes > bytesMax;
      const isOver = isFull && (tenantBytes[tenant] as number) > shareBytes;
      if (!isOver && !this.#isOutdated(slot)) {
        if (isFull) continue;
        break;
      }
      chosen.push(timers.reference(slot));
      allBytes -= this.#bytes.get(slot);
      tenantBytes[tenant] = (tenantBytes[tenant] as number) - this.#bytes.get(slot);
    }
    return chosen;
  }

  #isOutdated(slot: number): boolean {
    const { timers } = this.#state;
    const ageMs = this.#state.definitionOf(slot).history?.ageMs ?? this.#ageMs;
    return Math.max(timers.lastFinishedAtMs.get(slot), timers.createdAtMs.get(slot)) < this.#clock.nowMs() - ageMs;
  }

  /** Counts the timer in a slot, or no longer. */
  #count(slot: number): void {
    const { timers, retired } = this.#state;
    this.#add(this.#tenants.get(slot), -this.#bytes.get(slot));
    this.#bytes.set(slot, 0);
    if (!retired.has(slot)) return;
    const tenant = timers.tenantOf(slot);
    const number = this.#tenantNumbers.get(tenant) ?? this.#tenantNumbers.size;
    this.#tenantNumbers.set(tenant, number);
    this.#tenants.set(slot, number);
    this.#bytes.set(slot, timerBytes + timers.payloads.bytesOf(slot));
    this.#add(number, this.#bytes.get(slot));
  }

  #add(tenant: number, bytes: number): void {
    this.#tenantBytes[tenant] = (this.#tenantBytes[tenant] ?? 0) + bytes;
    this.#allBytes += bytes;
  }

  get #state(): State {
    return this.#ledger.state;
  }
}
