/**
 * Retention of finished timers. The most recent ones stay in the state, where reading them is free. Older ones are evicted. An evicted
 * one-time timer leaves a tombstone (`core/state/tombstones.ts`), and is restored from the history before any change to it. We also keep
 * the most recent timers' callbacks, for `trigger` and `retry`.
 */

import type { Applied } from "../../core/apply/applied.ts";
import type { HistorySource } from "../../core/model/history.ts";
import { endStateOf } from "../../core/model/outcome.ts";
import { loggedBytes } from "../../core/model/payload.ts";
import { Kind } from "../../core/model/record.ts";
import { floatColumn } from "../../core/state/column.ts";
import type { State } from "../../core/state/state.ts";
import type { TimerRow } from "../../core/views/views.ts";
import { KronError } from "../../primitives/errors.ts";
import { isLikeEnqueuedJob } from "../commands/registration.ts";
import type { Ledger } from "../log-writer.ts";
import { type Forgotten, readForgotten, sourceOfView } from "./evicted-timers.ts";

const callbacksMax = 1_000;
/** The limit on total payload size for the finished timers retained in each group. */
const bytesMax = 32 << 20;
const checkedEvery = 1_000;
const maxExpiredPerEntry = 2_000;
/** While eviction is deferred for due work, the state may hold this many times the usual number of finished timers. */
const postponedFactor = 5;
/** The approximate size of a restore record without its payload. It may include a definition and an error. */
const restoredBytes = 4_096;

interface Ended {
  readonly slot: number;
  readonly reference: number;
  /** The number of the record that finished it. Changes if the timer is rescheduled and finishes again. */
  readonly record: number;
}

interface EndedOptions {
  readonly history: () => HistorySource;
  /** Releases a timer's callbacks in all processes. */
  readonly free: (slot: number, reference: number) => void;
  /** Throws if changes can't be made right now. */
  readonly requireOpen: () => void;
  /** See `EngineOptions.declaredIds`. */
  readonly declaredIds: ReadonlySet<string> | undefined;
  /** Whether the application may still be declaring its timers. */
  readonly isStarting: () => boolean;
  /** Whether any work is starting with this entry, is due in this process, or has finished and is waiting to commit. */
  readonly hasDueWork: (applied: Applied) => boolean;
}

/** Evicts and restores finished timers. */
export class EndedTimers {
  readonly #ledger: Ledger;
  readonly #state: State;
  readonly #options: EndedOptions;
  /** A ring buffer of the most recently finished timers, whose callbacks we retain. */
  readonly #latest: Ended[] = [];
  #next = 0;
  /** Check for a surplus again once this many timers have finished. */
  #checkAt: number;
  /** The number of timers that have finished since the last check. */
  #newCount = 0;
  /** The number of timers that the last check left in the state. */
  #leftCount = 0;
  /** The eviction in flight: the timers' references, and a promise that resolves when the log settles it. */
  #forgetting: { readonly timers: readonly number[]; readonly settled: Promise<unknown> } | undefined;
  /** The unused remainder of the last `#surplus` scan, and the record count at the time. */
  #found = { slots: [] as number[], untilRecord: 0 };
  /** Resolves once the log has settled the `IDS_DROPPED` in flight. */
  #dropping: Promise<void> | undefined;
  /** The history's `prunedAtMs` as of which every expired job has been evicted. */
  #expiredAtMs = 0;
  /** Caches payload sizes by timer index, along with the timer revision that each was measured at. */
  readonly #bytes = floatColumn();
  readonly #measured = floatColumn();
  /** By timer index, the reference plus 1 of each timer that was declared to this engine. */
  readonly #declared = floatColumn();
  /** The IDs pinned by active `keeping` calls. */
  readonly #kept = new Set<ReadonlySet<string>>();
  /** Serializes history reads, because an app may schedule thousands of evicted timers at startup. */
  #reading: Promise<unknown> = Promise.resolve();

  constructor(ledger: Ledger, options: EndedOptions) {
    this.#ledger = ledger;
    this.#state = ledger.state;
    this.#options = options;
    this.#checkAt = Math.min(checkedEvery, ledger.state.limits.retiredMax + 1);
  }

  /** Call with each applied entry. Only the leader decides which timers to evict. */
  applied(applied: Applied, isLeading: boolean): void {
    for (const slot of applied.retired) this.#keepCallback(slot);
    if (!isLeading) return;
    this.#newCount += applied.retired.length;
    if (this.#state.retired.size >= this.#checkAt && this.#forgetting === undefined) {
      // Evict more than have just finished, so that any surplus shrinks. Evicting all of it at once would block the event loop.
      if (!this.#mayPostpone(applied)) this.#forget(Math.max(checkedEvery, this.#newCount) + checkedEvery);
      this.#newCount = 0;
    }
    this.followHistory();
  }

  /** Due work takes priority as long as the number of timers isn't growing, so that a burst of jobs doesn't wait for eviction. */
  #mayPostpone(applied: Applied): boolean {
    const { timers, retired, limits } = this.#state;
    const hasRoom = timers.size <= this.#leftCount && retired.size < postponedFactor * limits.retiredMax;
    return hasRoom && this.#options.hasDueWork(applied);
  }

  /**
   * Evicts jobs older than `history.age`, and frees the IDs whose rows the history has pruned. Only the leader calls this, and its records
   * keep all nodes in agreement.
   */
  followHistory(): void {
    if (!this.#ledger.isWritable) return;
    const { prunedAtMs, retention, droppedThrough } = this.#options.history();
    if (prunedAtMs !== this.#expiredAtMs && this.#forgetting === undefined && !this.#options.isStarting()) {
      const expired = this.#findExpired(prunedAtMs, retention.ageMs);
      if (expired.length < maxExpiredPerEntry) this.#expiredAtMs = prunedAtMs;
      this.#proposeForgetting(expired);
    }
    const { endedIds } = this.#state;
    const { jobs, dead } = droppedThrough;
    if (endedIds.size === 0 || this.#dropping !== undefined || !endedIds.isBehind(jobs, dead)) return;
    this.#dropping = new Promise((resolve) => {
      this.#ledger.propose([Kind.IDS_DROPPED, jobs, dead], () => {
        this.#dropping = undefined;
        resolve();
      });
    });
  }

  /** Like `followHistory`, but resolves once its records have settled. */
  async catchUpWithHistory(): Promise<void> {
    this.followHistory();
    // Each applied entry calls `followHistory` again, which may propose the next record.
    while ((this.#forgetting ?? this.#dropping) !== undefined) await (this.#forgetting?.settled ?? this.#dropping);
  }

  /** Exempts a declared timer from expiring by age. */
  noteDeclared(slot: number): void {
    this.#declared.set(slot, this.#state.timers.reference(slot) + 1);
  }

  /** The log doesn't record declarations, so we only know of those made to this engine or by this process. */
  #isDeclared(slot: number): boolean {
    const { timers } = this.#state;
    if (this.#declared.get(slot) === timers.reference(slot) + 1) return true;
    return this.#options.declaredIds?.has(timers.idOf(slot) as string) === true;
  }

  /** Only enqueued jobs expire. Other one-time timers may be declared at every startup, and would run again once their ID was free. */
  #findExpired(nowMs: number, defaultAgeMs: number): number[] {
    const { timers, retired } = this.#state;
    const expired: number[] = [];
    for (let slot = retired.newest; slot !== undefined; slot = retired.before(slot)) {
      const definition = this.#state.definitionOf(slot);
      // This is too early for a job that never ran, which is harmless: it can be restored for as long as the history has its row.
      const endedAtMs = Math.max(timers.lastFinishedAtMs.get(slot), timers.createdAtMs.get(slot));
      if (endedAtMs >= nowMs - (definition.history?.ageMs ?? defaultAgeMs)) continue;
      if (!isLikeEnqueuedJob(definition) || this.#isDeclared(slot) || this.#isKept(slot)) continue;
      if (expired.push(slot) === maxExpiredPerEntry) break;
    }
    return expired;
  }

  #isKept(slot: number): boolean {
    return this.#kept.size > 0 && [...this.#kept].some((ids) => ids.has(this.#state.timers.idOf(slot) as string));
  }

  /**
   * Restores an evicted timer to the state. Call it before any change by ID. Returns undefined in the common case that there's nothing to
   * do, and resolves to false if the history no longer has the timer. Rejects like `readForgotten`, or if the log isn't accepting changes.
   *
   * If you've just read the timer, pass it as `viewed` to avoid a second read.
   */
  restore(id: string, viewed?: TimerRow): Promise<boolean> | undefined {
    const { timers, endedIds, retired } = this.#state;
    const slot = timers.slotOf(id);
    if (slot === undefined) return endedIds.get(id) === undefined ? undefined : this.#restore(id, viewed);
    if (!retired.has(slot) || this.#forgetting?.timers.includes(timers.reference(slot)) !== true) return undefined;
    return this.#forgetting.settled.then(() => this.restore(id) ?? true);
  }

  /** Pins `ids` against eviction until `work` completes. `work` may add more IDs to the set. */
  async keeping<Result>(ids: ReadonlySet<string>, work: () => Promise<Result>): Promise<Result> {
    this.#kept.add(ids);
    try {
      return await work();
    } finally {
      this.#kept.delete(ids);
    }
  }

  #read(id: string): Promise<Forgotten | undefined> {
    const read = this.#reading.then(() => readForgotten(this.#state, this.#options.history(), id));
    // The caller handles the error.
    this.#reading = read.catch(() => undefined);
    return read;
  }

  async #restore(id: string, viewed: TimerRow | undefined): Promise<boolean> {
    const record = ((viewed && sourceOfView(viewed)) ?? (await this.#read(id)))?.record;
    if (record === undefined) return this.#state.timers.slotOf(id) !== undefined;
    this.#options.requireOpen();
    const { 4: payload } = record;
    const outcome = await this.#ledger.ask(record, restoredBytes + loggedBytes(payload));
    if (outcome.kind !== "refused") return true;
    // A concurrent call restored it first.
    if (outcome.code === "KRON_CONFLICT") return this.restore(id) ?? true;
    throw new KronError(outcome.code, `Timer "${id}" was not changed: ${outcome.reason}`);
  }

  #forget(forgottenMax: number): void {
    const slots = this.#takeSurplus(forgottenMax);
    this.#checkAt = this.#state.retired.size - slots.length + (slots.length < forgottenMax ? checkedEvery : 0);
    this.#leftCount = this.#state.timers.size - slots.length;
    this.#proposeForgetting(slots);
  }

  #proposeForgetting(slots: readonly number[]): void {
    if (slots.length === 0) return;
    const timers = slots.map((slot) => this.#state.timers.reference(slot));
    const settled = new Promise<void>((resolve) => {
      const settle = (): void => {
        this.#forgetting = undefined;
        resolve();
      };
      this.#ledger.propose([Kind.TIMERS_FORGOTTEN, timers], settle, 9 * timers.length);
    });
    this.#forgetting = { timers, settled };
  }

  /** Returns the oldest `count` surplus timers. A burst leaves many more than that, so one scan serves several calls. */
  #takeSurplus(count: number): number[] {
    const { retired, recordCount } = this.#state;
    const { slots, untilRecord } = this.#found;
    // A timer that has finished again since the scan has a later record number.
    const taken = slots.splice(-count).filter((slot) => (retired.get(slot) ?? Number.POSITIVE_INFINITY) <= untilRecord);
    if (taken.length === count && this.#kept.size === 0) return taken.reverse();
    this.#found = { slots: this.#surplus(), untilRecord: recordCount };
    return this.#found.slots.splice(-count).reverse();
  }

  /**
   * Returns the indexes of the finished timers beyond the retention limits, oldest last. Dead and cancelled timers have their own limits,
   * so that successful jobs don't crowd them out.
   */
  #surplus(): number[] {
    const { timers, retired, limits } = this.#state;
    const room = () => ({ count: limits.retiredMax, bytes: bytesMax });
    const [dead, cancelled, others] = [room(), room(), room()];
    const surplus: number[] = [];
    for (let slot = retired.newest; slot !== undefined; slot = retired.before(slot)) {
      // Pinned timers don't count against the limits, or they could push out others that the same change needs next.
      if (this.#isKept(slot)) continue;
      const end = endStateOf(timers.status.get(slot), timers.lastOutcome.get(slot));
      const left = end === "dead" ? dead : end === "cancelled" ? cancelled : others;
      left.count -= 1;
      if (left.count >= 0 && left.bytes >= 0) left.bytes -= this.#bytesOf(slot);
      if (left.count < 0 || left.bytes < 0) surplus.push(slot);
    }
    return surplus;
  }

  /** Returns a finished timer's payload size, or 0 if it's small. Measuring is slow, so the result is cached. */
  #bytesOf(slot: number): number {
    const { payloads, revision } = this.#state.timers;
    if (!payloads.hasLarge(slot)) return 0;
    if (this.#measured.get(slot) !== revision.get(slot)) this.#bytes.set(slot, payloads.bytesOf(slot));
    this.#measured.set(slot, revision.get(slot));
    return this.#bytes.get(slot);
  }

  #keepCallback(slot: number): void {
    const { timers, retired } = this.#state;
    const record = retired.get(slot);
    // The same entry rescheduled it.
    if (record === undefined) return;
    const reference = timers.reference(slot);
    if (this.#state.definitionOf(slot).target.kind !== "callback") {
      this.#options.free(slot, reference);
      return;
    }
    const oldest = this.#latest[this.#next];
    this.#latest[this.#next] = { slot, reference, record };
    this.#next = (this.#next + 1) % callbacksMax;
    if (oldest !== undefined) this.#free(oldest);
  }

  #free({ slot, reference, record }: Ended): void {
    const { timers, retired } = this.#state;
    const isKnown = timers.resolve(reference) !== undefined;
    if (!isKnown || retired.get(slot) === record) this.#options.free(slot, reference);
  }
}
