/**
 * Retention of finished items. The most recent ones stay in the state, where reading them is free. Older ones are
 * evicted. An evicted one-time item leaves a tombstone (`items/tombstones.ts`), and is restored from the history
 * before any change to it. We also keep the most recent items' callbacks, for `trigger` and `retry`.
 */

import type { Applied } from "../../core/apply/applied.ts";
import { dependentFields } from "../../core/model/items/dependent.ts";
import type { ItemDefinition } from "../../core/model/items/item-definition.ts";
import { fieldsOf, Kind, payloadBytesOf } from "../../core/model/record.ts";
import { defaultRetention, type HistorySource, retentionMsOf } from "../../core/model/runs/history.ts";
import { finishedStateOf, outcomeCode, Status } from "../../core/model/runs/outcome.ts";
import { isOneShot } from "../../core/plan/recurrence.ts";
import { correctedMs } from "../../core/state/clock-corrections.ts";
import { isInRanges, type PrunedRows } from "../../core/state/items/reservations.ts";
import type { State } from "../../core/state/state.ts";
import { TrustedTime } from "../../core/state/trusted-time.ts";
import { KronError } from "../../primitives/errors.ts";
import type { LogWriter } from "../log-writer.ts";
import { type EvictedItem, readEvictedItem } from "./evicted-items.ts";
import { PrunedJobs } from "./pruned-jobs.ts";

const maxRetainedCallbacks = 1_000;
/**
 * The limit on the total payload size of retained items. Dead, missed, cancelled, and other finished items each get
 * this much.
 */
const maxPayloadBytesPerBudget = 4 << 20;
/**
 * Jobs that died because of a dependency get this many times the usual limits, since retrying it first has to restore
 * the others.
 */
const failedDependentFactor = 10;
const itemsPerCheck = 1_000;
/** How much one record shrinks a surplus by. Applying it blocks the event loop, so a large surplus takes several. */
const surplusPerEviction = 250;
/** A check scans all finished items, so it gets less frequent if there are many that can't be evicted. */
const maxScannedPerItem = 40;
const maxExpiredPerEntry = 2_000;
/** Finding expired jobs takes a scan of all finished items. */
const minExpiryIntervalMs = 1_000;
/** While eviction is deferred for due work, the state may hold this many times the usual number of finished items. */
const deferralFactor = 5;
/** The approximate size of a restore record without its payload. It may include a definition and an error. */
const restoreRecordBytes = 4_096;
const deadCode = outcomeCode("DEAD");

interface FinishedItem {
  readonly itemIndex: number;
  readonly reference: number;
  /** The number of the record that finished it. Changes if the item is rescheduled and finishes again. */
  readonly record: number;
}

interface FinishedItemsDeps {
  readonly history: () => HistorySource;
  /** Lowers `maxPayloadBytesPerBudget`. */
  readonly maxBytes?: (() => number) | undefined;
  /** Releases an item's callbacks in all processes. */
  readonly free: (itemIndex: number, reference: number) => void;
  /** Throws if changes can't be made right now. */
  readonly requireWritable: () => void;
  /** Whether a change to this item is waiting or in flight. */
  readonly isChanging: (itemIndex: number) => boolean;
  /** Whether the application may still be declaring its timers. */
  readonly isStarting: () => boolean;
  /** Whether any work is starting with this entry, is due in this process, or has finished and is waiting to commit. */
  readonly hasDueWork: (runs: Applied["runs"]) => boolean;
  /** Wakes the engine, which then calls `evictSurplus`. */
  readonly wakeSoon: () => void;
}

/** Evicts and restores finished items. */
export class FinishedItems {
  readonly pruned: PrunedJobs;
  readonly #logWriter: LogWriter;
  readonly #state: State;
  readonly #deps: FinishedItemsDeps;
  /** A ring buffer of the most recently finished items, whose callbacks we retain. */
  readonly #recentlyFinished: FinishedItem[] = [];
  #next = 0;
  /** Check for a surplus again once the state holds this many finished items. */
  #nextCheckAtCount: number;
  /** Or once their payloads reach this size. */
  #nextCheckAtBytes: number;
  /** The number of items that have finished since the last check. */
  #newCount = 0;
  /** The number of items that the last check left in the state. */
  #remainingCount = 0;
  /** The eviction in flight: the items' references, and a promise that resolves when the log settles it. */
  #evicting: { readonly items: readonly number[]; readonly settled: Promise<unknown> } | undefined;
  /** The unused remainder of the last `#findSurplus` scan, and the record count at the time. */
  #lastScan = { itemIndexes: [] as number[], untilRecord: 0 };
  /** The pruning as of which every expired or pruned job has been evicted. */
  #lastPruning: { readonly atMs: number; readonly rows?: PrunedRows } = { atMs: 0 };
  /** When the next success expires. It's 0 until we've looked, because the loaded state may already have one. */
  #nextExpiryAtMs = 0;
  #lastExpiryScanAtMs = 0;
  readonly #trustedTime = new TrustedTime();
  /** The IDs pinned by active `withPinned` calls. */
  readonly #pinned = new Set<ReadonlySet<string>>();
  /** Whether a scan has passed over a pinned item since the last time that there were no pins. */
  #hasSkippedPinned = false;
  /** Serializes history reads, because an app may schedule thousands of evicted timers at startup. */
  #lastRead: Promise<unknown> = Promise.resolve();

  constructor(logWriter: LogWriter, deps: FinishedItemsDeps) {
    this.#logWriter = logWriter;
    this.#state = logWriter.state;
    this.#deps = deps;
    this.pruned = new PrunedJobs(logWriter, { history: deps.history, isInUse: (id) => this.#isInUse(id) });
    this.#nextCheckAtBytes = this.#maxBytes;
    this.#nextCheckAtCount = Math.min(itemsPerCheck, logWriter.state.limits.maxEvictable + 1);
  }

  /** Call with each applied entry. Only the leader decides which items to evict. */
  applied(applied: Applied, isLeading: boolean): void {
    for (const itemIndex of applied.evictable) {
      this.#retainCallback(itemIndex);
      this.#nextExpiryAtMs = isLeading ? Math.min(this.#nextExpiryAtMs, this.#expiryOf(itemIndex, 0)) : 0;
    }
    if (!isLeading) return;

    this.#newCount += applied.evictable.length;
    this.evictSurplus(applied.runs);
    this.syncWithHistory();
  }

  /** Evicts the finished items that are over the limits, if a check is due. Leader only. */
  evictSurplus(changedRuns: Applied["runs"] = []): void {
    const { size } = this.#state.evictable;
    const isTooLarge = this.#finishedBytes >= this.#nextCheckAtBytes;
    this.#nextCheckAtBytes = Math.min(this.#nextCheckAtBytes, this.#finishedBytes + this.#maxBytes);

    if ((isTooLarge || size >= this.#nextCheckAtCount) && this.#evicting === undefined) {
      // Evict more than have just finished, so that any surplus shrinks. Evicting all of it at once would block the
      // event loop.
      if (isTooLarge || !this.#canDefer(changedRuns)) this.#evict(this.#newCount + surplusPerEviction, isTooLarge);
      this.#newCount = 0;
    }
  }

  get #maxBytes(): number {
    return Math.min(maxPayloadBytesPerBudget, this.#deps.maxBytes?.() ?? Number.POSITIVE_INFINITY);
  }

  get #finishedBytes(): number {
    const { evictable, dependencies } = this.#state;
    const errorBytes = this.#weighErrors(evictable.errorBytes);
    return evictable.payloadBytes + dependencies.finishedBytes + evictable.ledgerBytes + errorBytes;
  }

  /** Only the disk limits the size of errors, so they count for less where its share is more than `#maxBytes`. */
  #weighErrors(bytes: number): number {
    if (bytes === 0) return 0;
    return bytes * Math.min(1, maxPayloadBytesPerBudget / (this.#deps.maxBytes?.() ?? Number.POSITIVE_INFINITY));
  }

  #bytesOf(itemIndex: number): number {
    const ledgerBytes = this.#state.items.reopenLedgerBytesOf(itemIndex);
    const dependencyBytes = this.#state.dependencies.get(itemIndex)?.bytes ?? 0;
    const errorBytes = this.#weighErrors(this.#state.items.lastErrorBytesOf(itemIndex));
    return this.#state.payloadBytesOf(itemIndex) + dependencyBytes + ledgerBytes + errorBytes;
  }

  /**
   * Due work takes priority as long as the number of items isn't growing, so that a burst of jobs doesn't wait for
   * eviction.
   */
  #canDefer(changedRuns: Applied["runs"]): boolean {
    const { items, evictable, limits } = this.#state;
    const hasRoom = items.size <= this.#remainingCount && evictable.size < deferralFactor * limits.maxEvictable;
    return hasRoom && this.#deps.hasDueWork(changedRuns);
  }

  /**
   * Evicts the jobs that have expired or been pruned, and forgets the pruned ones. Only the leader calls
   * this, and its records keep all nodes in agreement.
   */
  syncWithHistory(): void {
    if (!this.#logWriter.isWritable) return;

    const history = this.#deps.history();
    const { prunedAtMs: atMs, pruned: rows } = history;
    const hasPruned = atMs !== 0 && (atMs !== this.#lastPruning.atMs || rows !== this.#lastPruning.rows);
    if (hasPruned && this.#evicting === undefined && !this.#deps.isStarting()) {
      const outdated = this.#findOutdated(history);
      if (outdated.length < maxExpiredPerEntry) this.#lastPruning = { atMs, rows };
      this.#proposeEviction(outdated);
    }

    this.pruned.sync();
  }

  /** Returns the wall-clock time at which `expire` next has work to do, or Infinity. */
  nextWakeMs(): number {
    const isBlocked = this.#evicting !== undefined || !this.#logWriter.isWritable || this.#deps.isStarting();
    if (isBlocked || this.#state.evictable.size === 0) return Number.POSITIVE_INFINITY;
    return Math.max(this.#nextExpiryAtMs, this.#lastExpiryScanAtMs + minExpiryIntervalMs);
  }

  /** Removes the completed jobs that have expired, without waiting for the history to be pruned. Leader only. */
  expire(nowMs: number, monotonicMs: number): void {
    this.#lastExpiryScanAtMs = Math.min(this.#lastExpiryScanAtMs, nowMs);
    if (this.#nextExpiryAtMs > nowMs || this.nextWakeMs() > nowMs) return;

    // Expired jobs count toward the next expiry too, so that another scan finds any that we fail to drop.
    const { items, evictable } = this.#state;
    const untrustedMs = Math.max(0, nowMs - this.#trustedTime.nowMs(this.#state, nowMs, monotonicMs));
    const expired: number[] = [];
    this.#nextExpiryAtMs = Number.POSITIVE_INFINITY;
    this.#lastExpiryScanAtMs = nowMs;
    for (let itemIndex = evictable.newest; itemIndex !== undefined; itemIndex = evictable.before(itemIndex)) {
      const atMs = this.#expiryOf(itemIndex, untrustedMs);
      this.#nextExpiryAtMs = Math.min(this.#nextExpiryAtMs, atMs);
      if (atMs > nowMs || expired.length === maxExpiredPerEntry) continue;
      if (!this.#isPinned(itemIndex) && !this.#deps.isChanging(itemIndex)) expired.push(itemIndex);
    }

    for (const itemIndex of expired) {
      const id = items.ids.read(itemIndex);
      this.#logWriter.propose([Kind.TIMER_REMOVED, id], undefined, 16 + 3 * id.length);
    }
  }

  /**
   * Returns the age at which this job expires if it succeeds, provided that its history file may last much longer, as
   * it does if it also holds failures or other tasks' runs. Otherwise, an evicted job expires along with that file.
   */
  earlyExpiryAgeMsOf({ history }: ItemDefinition): number | undefined {
    const { ageMs } = this.#deps.history().retention;
    if (history?.ageMs === undefined && ageMs >= defaultRetention.ageMs) return undefined;
    return this.successAgeMsOf(history?.ageMs);
  }

  /** Returns how long a success is kept, given its item's own `history.age`. */
  successAgeMsOf(ownAgeMs: number | undefined): number {
    return retentionMsOf(/* isSuccess */ true, ownAgeMs, this.#deps.history().retention.ageMs);
  }

  /**
   * Returns when `expire` should remove a finished job, or Infinity if it must leave it alone. Unless the job expires
   * early, the `untrustedMs` by which the clock has jumped don't count, just as they don't for pruning.
   */
  #expiryOf(itemIndex: number, untrustedMs: number): number {
    if (!this.#canExpire(itemIndex)) return Number.POSITIVE_INFINITY;

    const earlyAgeMs = this.earlyExpiryAgeMsOf(this.#state.definitionOf(itemIndex));
    return this.#finishedAtMs(itemIndex) + (earlyAgeMs ?? this.#deps.history().retention.ageMs + untrustedMs) + 1;
  }

  #canExpire(itemIndex: number): boolean {
    const state = this.#state;
    if (!state.evictable.has(itemIndex) || !this.#hasSucceeded(itemIndex)) return false;
    return state.isJob(itemIndex) && !state.isDeclaredJob(itemIndex);
  }

  #finishedAtMs(itemIndex: number): number {
    const { items, clockCorrections } = this.#state;
    return correctedMs(
      clockCorrections,
      Math.max(items.lastFinishedAtMs.get(itemIndex), items.createdAtMs.get(itemIndex)),
    );
  }

  #hasSucceeded(itemIndex: number): boolean {
    return this.#state.items.status.get(itemIndex) === Status.COMPLETED;
  }

  /** Like `syncWithHistory`, but resolves once its records have settled. */
  async catchUpWithHistory(): Promise<void> {
    this.syncWithHistory();
    // Each applied entry calls `syncWithHistory` again, which may propose the next record.
    while ((this.#evicting ?? this.pruned.inFlight) !== undefined)
      await (this.#evicting?.settled ?? this.pruned.inFlight);
  }

  /** Returns the jobs that have expired, or whose last row has been pruned, along with their result and attempts. */
  #findOutdated(history: HistorySource): number[] {
    const state = this.#state;
    const { evictable } = state;
    const outdated: number[] = [];
    for (let itemIndex = evictable.newest; itemIndex !== undefined; itemIndex = evictable.before(itemIndex)) {
      if (!this.#isPruned(itemIndex, history.pruned) && !this.#isExpired(itemIndex, history)) continue;

      if (!isOneShot(state.definitionOf(itemIndex)) || state.isDeclaredJob(itemIndex) || this.#isPinned(itemIndex))
        continue;
      if (outdated.push(itemIndex) === maxExpiredPerEntry) break;
    }
    return outdated;
  }

  #isPruned(itemIndex: number, { jobs, dead }: PrunedRows): boolean {
    const { lastOutcome, lastRow, status } = this.#state.items;
    const hasDeadRow = lastOutcome.get(itemIndex) === deadCode || status.get(itemIndex) === Status.DEAD;
    return isInRanges((hasDeadRow ? dead : jobs).ranges, lastRow.get(itemIndex));
  }

  /** An edited job waits until its last row has been pruned, so that it can't be restored without the edit. */
  #isExpired(itemIndex: number, { prunedAtMs, retention, droppedThrough }: HistorySource): boolean {
    const definition = this.#state.definitionOf(itemIndex);
    // `expire` handles these.
    if (this.#canExpire(itemIndex) && this.earlyExpiryAgeMsOf(definition) !== undefined) return false;

    // This is too early for a job that never ran, which is harmless: it can be restored for as long as the history
    // has its row.
    const keptMs = retentionMsOf(this.#hasSucceeded(itemIndex), definition.history?.ageMs, retention.ageMs);
    if (this.#finishedAtMs(itemIndex) >= prunedAtMs - keptMs) return false;

    const prunedThroughRow = Math.min(droppedThrough.jobs, droppedThrough.dead);
    return !this.#state.mustRetain(itemIndex) || this.#state.items.lastRow.get(itemIndex) <= prunedThroughRow;
  }

  #isInUse(id: string): boolean {
    const itemIndex = this.#state.items.indexOf(id);
    if (itemIndex === undefined) return [...this.#pinned].some((ids) => ids.has(id));
    return this.#isPinned(itemIndex) || this.#deps.isChanging(itemIndex);
  }

  #isPinned(itemIndex: number): boolean {
    if (this.#pinned.size === 0) return false;

    const { items, dependencies } = this.#state;
    return dependencies.hasFailed(itemIndex) || [...this.#pinned].some((ids) => ids.has(items.ids.read(itemIndex)));
  }

  /**
   * Restores an evicted item to the state. Call it before any change by ID. Returns undefined in the common case that
   * there's nothing to do, and resolves to false if the history no longer has the item. Rejects like
   * `readEvictedItem`, or if the log isn't accepting changes.
   *
   * If you've just built the item from its last row, pass it as `evicted`. That saves a read if it has no other rows.
   */
  restore(id: string, evicted?: EvictedItem): Promise<boolean> | undefined {
    const { items, tombstones } = this.#state;
    const itemIndex = items.indexOf(id);
    if (itemIndex === undefined) return tombstones.get(id) === undefined ? undefined : this.#restore(id, evicted);
    return this.isEvicting(itemIndex) ? this.#evicting?.settled.then(() => this.restore(id) ?? true) : undefined;
  }

  /** Returns what `restore` would restore, given the same arguments, and rejects as it would. */
  async readEvicted(id: string, evicted?: EvictedItem): Promise<EvictedItem | undefined> {
    return evicted?.tombstone.rowCount === 1 ? evicted : await this.#read(id);
  }

  /** Like `restore`, but any job that wasn't rejected stays evicted. */
  async restoreIfRejected(id: string): Promise<void> {
    await this.evictionInFlight;
    const evicted = await this.#read(id);
    const dependent = evicted && fieldsOf(evicted.record).dependencies;
    if (dependent && dependentFields(dependent).phase === "rejected") await this.restore(id, evicted);
  }

  /** Whether the item is part of an eviction that hasn't committed yet. */
  isEvicting(itemIndex: number): boolean {
    const { items, evictable } = this.#state;
    return evictable.has(itemIndex) && this.#evicting?.items.includes(items.reference(itemIndex)) === true;
  }

  /** Set while an eviction hasn't settled, and resolves once it has. */
  get evictionInFlight(): Promise<unknown> | undefined {
    return this.#evicting?.settled;
  }

  /**
   * Pins `ids` against eviction until `work` completes. `work` may add more IDs to the set. Failed dependents are pinned
   * too, in case it retries their dependency.
   */
  async withPinned<Result>(ids: ReadonlySet<string>, work: () => Promise<Result>): Promise<Result> {
    this.#pinned.add(ids);
    try {
      return await work();
    } finally {
      this.#pinned.delete(ids);
      if (this.#pinned.size === 0 && this.#hasSkippedPinned) this.#checkAgain();
    }
  }

  /** The next check would otherwise wait for more items to finish, and there may be none. */
  #checkAgain(): void {
    this.#hasSkippedPinned = false;
    this.#nextCheckAtCount = 0;
    this.#deps.wakeSoon();
  }

  #read(id: string): Promise<EvictedItem | undefined> {
    const read = this.#lastRead.then(() => readEvictedItem(this.#state, this.#deps.history(), id));
    // The caller handles the error.
    this.#lastRead = read.catch(() => undefined);
    return read;
  }

  async #restore(id: string, evicted: EvictedItem | undefined): Promise<boolean> {
    const record = (await this.readEvicted(id, evicted))?.record;
    if (record === undefined) return this.#state.items.indexOf(id) !== undefined;

    this.#deps.requireWritable();
    const { dependencies: dependent } = fieldsOf(record);
    const dependencyBytes = dependent ? 3 * JSON.stringify(dependent).length : 0;

    const outcome = await this.#logWriter.submit(record, restoreRecordBytes + dependencyBytes + payloadBytesOf(record));
    if (outcome.kind !== "rejected") return true;

    // A concurrent call restored it first.
    if (outcome.code === "KRON_CONFLICT") return this.restore(id) ?? true;
    throw new KronError(outcome.code, `"${id}" was not changed: ${outcome.reason}`);
  }

  #evict(maxEvictions: number, isTooLarge: boolean): void {
    const itemIndexes = this.#takeSurplus(maxEvictions);
    const hasMore = itemIndexes.length === maxEvictions;

    const retainedCount = this.#state.evictable.size - itemIndexes.length;
    const interval = Math.max(itemsPerCheck, retainedCount / maxScannedPerItem);
    this.#nextCheckAtCount = retainedCount + (hasMore ? 0 : interval);

    const evictedBytes = itemIndexes.reduce((sum, itemIndex) => sum + this.#bytesOf(itemIndex), 0);
    this.#nextCheckAtBytes = hasMore && isTooLarge ? 0 : this.#finishedBytes - evictedBytes + this.#maxBytes;

    this.#remainingCount = this.#state.items.size - itemIndexes.length;
    this.#proposeEviction(itemIndexes);
  }

  #proposeEviction(candidates: readonly number[]): void {
    // A job's change in flight may be an edit, which the eviction would discard. A later scan finds the job again.
    const itemIndexes = candidates.filter(
      (itemIndex) => !(this.#deps.isChanging(itemIndex) && this.#state.isJob(itemIndex)),
    );
    if (itemIndexes.length === 0) return;

    const items = itemIndexes.map((itemIndex) => this.#state.items.reference(itemIndex));
    const settled = new Promise<void>((resolve) => {
      const settle = (): void => {
        this.#evicting = undefined;
        resolve();
      };
      this.#logWriter.propose([Kind.TIMERS_EVICTED, items], settle, 9 * items.length);
    });
    this.#evicting = { items, settled };
  }

  /**
   * Returns the oldest `count` surplus items. A burst leaves many more than that, so one scan serves several calls.
   */
  #takeSurplus(count: number): number[] {
    const { evictable, recordCount } = this.#state;
    const { itemIndexes, untilRecord } = this.#lastScan;

    // An item that has finished again since the scan has a later record number.
    const taken = itemIndexes
      .splice(-count)
      .filter(
        (itemIndex) =>
          (evictable.get(itemIndex) ?? Number.POSITIVE_INFINITY) <= untilRecord && !this.#state.mustRetain(itemIndex),
      );
    if (taken.length === count && this.#pinned.size === 0) return taken.reverse();

    this.#lastScan = { itemIndexes: this.#findSurplus(), untilRecord: recordCount };
    return this.#lastScan.itemIndexes.splice(-count).reverse();
  }

  /**
   * Returns the indexes of the finished items beyond the retention limits, oldest last. Dead, missed, and cancelled
   * items have their own limits, so that successful jobs don't crowd them out.
   */
  #findSurplus(): number[] {
    const { items, evictable, limits } = this.#state;
    const createBudget = (factor = 1) => ({
      count: factor * limits.maxEvictable,
      bytes: factor * this.#maxBytes,
    });
    const others = createBudget();
    const failedDependents = createBudget(failedDependentFactor);
    const budgets = { dead: createBudget(), missed: createBudget(), cancelled: createBudget() };

    const surplus: number[] = [];
    for (let itemIndex = evictable.newest; itemIndex !== undefined; itemIndex = evictable.before(itemIndex)) {
      // Pinned items don't count against the limits, or they could push out others that the same change needs next.
      const isPinned = this.#isPinned(itemIndex);
      this.#hasSkippedPinned ||= isPinned;
      if (isPinned || this.#state.mustRetain(itemIndex)) continue;

      const finalState = finishedStateOf(items.status.get(itemIndex));
      const stateBudget = finalState === "completed" || finalState === "dismissed" ? others : budgets[finalState];
      const budget = this.#state.dependencies.hasFailed(itemIndex) ? failedDependents : stateBudget;
      budget.count -= 1;
      budget.bytes -= this.#bytesOf(itemIndex);
      if (budget.count < 0 || budget.bytes < 0) surplus.push(itemIndex);
    }
    return surplus;
  }

  #retainCallback(itemIndex: number): void {
    const { items, evictable } = this.#state;
    const record = evictable.get(itemIndex);
    // The same entry rescheduled it.
    if (record === undefined) return;

    const reference = items.reference(itemIndex);
    if (this.#state.definitionOf(itemIndex).target.kind !== "callback") {
      this.#deps.free(itemIndex, reference);
      return;
    }

    const oldest = this.#recentlyFinished[this.#next];
    this.#recentlyFinished[this.#next] = { itemIndex, reference, record };
    this.#next = (this.#next + 1) % maxRetainedCallbacks;
    if (oldest !== undefined) this.#free(oldest);
  }

  #free({ itemIndex, reference, record }: FinishedItem): void {
    const { items, evictable } = this.#state;
    const isKnown = items.resolve(reference) !== undefined;
    if (!isKnown || evictable.get(itemIndex) === record) this.#deps.free(itemIndex, reference);
  }
}
