/**
 * Timers that have ended. The latest stay in the state, where looking at them costs nothing. The others are forgotten: of a one-shot the
 * state then keeps only its id (`core/state/tombstones.ts`), and a change restores it from history first. The callbacks of the latest are
 * kept for `trigger` and `retry`.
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
/** The most bytes of payloads that the latest timers of one group take. */
const bytesMax = 32 << 20;
const checkedEvery = 1_000;
const maxExpiredPerEntry = 2_000;
/** While forgetting waits for due work, the state may have this multiple of its usual number of ended timers. */
const postponedFactor = 5;
/** The approximate size of a record that restores a timer, without its payload: it may have a definition and an error. */
const restoredBytes = 4_096;

interface Ended {
  readonly slot: number;
  readonly reference: number;
  /** The number of the record that ended it. It changes if the timer is scheduled again and ends again. */
  readonly record: number;
}

interface EndedOptions {
  readonly history: () => HistorySource;
  /** Frees the callbacks of a timer, in all processes. */
  readonly free: (slot: number, reference: number) => void;
  /** Throws if no change can be made now. */
  readonly requireOpen: () => void;
  /** See `EngineOptions.declaredIds`. */
  readonly declaredIds: ReadonlySet<string> | undefined;
  /** Whether the application may still be declaring its timers. */
  readonly isStarting: () => boolean;
  /** Whether work begins with this entry, is due in this process, or has ended and waits for the log. */
  readonly hasDueWork: (applied: Applied) => boolean;
}

/** Timers that have ended. */
export class EndedTimers {
  readonly #ledger: Ledger;
  readonly #state: State;
  readonly #options: EndedOptions;
  /** The latest, whose callbacks are kept. */
  readonly #latest: Ended[] = [];
  #next = 0;
  /** The number of ended timers at which to check again. */
  #checkAt: number;
  /** How many timers have ended since the last check. */
  #newCount = 0;
  /** How many timers the last check has left in the state. */
  #leftCount = 0;
  /** The references of the timers that a proposed record forgets, and when the log has settled it. */
  #forgetting: { readonly timers: readonly number[]; readonly settled: Promise<unknown> } | undefined;
  /** What is left of the last result of `#surplus`, and the last record at that time. */
  #found = { slots: [] as number[], untilRecord: 0 };
  /** Resolves when the log has settled the proposed `IDS_DROPPED`. */
  #dropping: Promise<void> | undefined;
  /** The `prunedAtMs` of the history as of which all expired jobs have been forgotten. */
  #expiredAtMs = 0;
  /** By slot: the size of a payload, and the revision of the timer that had it. */
  readonly #bytes = floatColumn();
  readonly #measured = floatColumn();
  /** By slot: the reference of a timer that was declared to this engine, plus 1. */
  readonly #declared = floatColumn();
  /** The ids of the calls of `keeping`. */
  readonly #kept = new Set<ReadonlySet<string>>();
  /** History is read for one timer at a time, as an application may schedule thousands of them at its start. */
  #reading: Promise<unknown> = Promise.resolve();

  constructor(ledger: Ledger, options: EndedOptions) {
    this.#ledger = ledger;
    this.#state = ledger.state;
    this.#options = options;
    this.#checkAt = Math.min(checkedEvery, ledger.state.limits.retiredMax + 1);
  }

  /** Handles an applied entry. `isLeading`: whether this runtime decides which timers are forgotten. */
  applied(applied: Applied, isLeading: boolean): void {
    for (const slot of applied.retired) this.#keepCallback(slot);
    if (!isLeading) return;
    this.#newCount += applied.retired.length;
    if (this.#state.retired.size >= this.#checkAt && this.#forgetting === undefined) {
      // More than have ended, so that a surplus gets smaller. All of it at once would make the turn long.
      if (!this.#mayPostpone(applied)) this.#forget(Math.max(checkedEvery, this.#newCount) + checkedEvery);
      this.#newCount = 0;
    }
    this.followHistory();
  }

  /** Work that is due or begins now comes first, as long as no new timers need memory. So a burst of jobs does not wait for the forgetting. */
  #mayPostpone(applied: Applied): boolean {
    const { timers, retired, limits } = this.#state;
    const hasRoom = timers.size <= this.#leftCount && retired.size < postponedFactor * limits.retiredMax;
    return hasRoom && this.#options.hasDueWork(applied);
  }

  /**
   * Forgets jobs that are older than `history.age`, and frees the IDs whose rows the history has dropped. Only the leader calls it, and
   * its records keep all nodes in agreement.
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

  /** Only enqueued jobs expire. Other one-shots may be declared at every startup, and would run again once their ID was free. */
  #findExpired(nowMs: number, defaultAgeMs: number): number[] {
    const { timers, retired } = this.#state;
    const expired: number[] = [];
    for (let slot = retired.newest; slot !== undefined; slot = retired.before(slot)) {
      const definition = this.#state.definitionOf(slot);
      // This is too early for a job that never ran, which is harmless: while history has its row, it can be restored.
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
   * Puts a forgotten timer back into the state; call it before each change by an id. Undefined if there is nothing to do, which is usual.
   * Resolves with false if history no longer has the timer. Rejects as `readForgotten` does, and if the log refuses changes.
   * `viewed`: the timer as a read has just given it, which saves reading it again.
   */
  restore(id: string, viewed?: TimerRow): Promise<boolean> | undefined {
    const { timers, endedIds, retired } = this.#state;
    const slot = timers.slotOf(id);
    if (slot === undefined) return endedIds.get(id) === undefined ? undefined : this.#restore(id, viewed);
    if (!retired.has(slot) || this.#forgetting?.timers.includes(timers.reference(slot)) !== true) return undefined;
    return this.#forgetting.settled.then(() => this.restore(id) ?? true);
  }

  /** Forgets no timer of `ids` until `work` has ended. It may add further ids. */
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
    // The caller gets the error.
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
    // Another call has restored it first.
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

  /** The oldest `count` of the surplus. A burst leaves much more than that, so what one walk has found serves several calls. */
  #takeSurplus(count: number): number[] {
    const { retired, recordCount } = this.#state;
    const { slots, untilRecord } = this.#found;
    // A timer that has ended again since has a later record.
    const taken = slots.splice(-count).filter((slot) => (retired.get(slot) ?? Number.POSITIVE_INFINITY) <= untilRecord);
    if (taken.length === count && this.#kept.size === 0) return taken.reverse();
    this.#found = { slots: this.#surplus(), untilRecord: recordCount };
    return this.#found.slots.splice(-count).reverse();
  }

  /**
   * The slots of all but the latest timers, the oldest last. Dead and cancelled timers are groups of their own, so that jobs which
   * succeed take no room from them.
   */
  #surplus(): number[] {
    const { timers, retired, limits } = this.#state;
    const room = () => ({ count: limits.retiredMax, bytes: bytesMax });
    const [dead, cancelled, others] = [room(), room(), room()];
    const surplus: number[] = [];
    for (let slot = retired.newest; slot !== undefined; slot = retired.before(slot)) {
      // Timers that were restored for a change take no room from others, which it may need next.
      if (this.#isKept(slot)) continue;
      const end = endStateOf(timers.status.get(slot), timers.lastOutcome.get(slot));
      const left = end === "dead" ? dead : end === "cancelled" ? cancelled : others;
      left.count -= 1;
      if (left.count >= 0 && left.bytes >= 0) left.bytes -= this.#bytesOf(slot);
      if (left.count < 0 || left.bytes < 0) surplus.push(slot);
    }
    return surplus;
  }

  /** The size of the payload of a timer that has ended; 0 for a small one. It is measured once, as that takes long. */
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
    // Begun again by the same entry.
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
