import { retentionMsOf } from "../model/runs/history.ts";

/** Each time is absent if there's nothing of its kind. */
export type StoredStaleness = Partial<Record<(typeof timeNames)[number], number>>;

/** What a pass has to cover. */
export interface StaleScope extends StoredStaleness {
  /** The jobs and timers that have been removed, or undefined if any row may have been. */
  readonly removedIds: ReadonlySet<string> | undefined;
}

const timeNames = ["removedAtMs", "expiresAtMs", "oldestSuccessMs", "oldestFailureMs", "oldestNotificationMs"] as const;
/** Beyond this, it's about as cheap to read every row as to look each one up. */
const maxRemovedIds = 256;
const never = Number.POSITIVE_INFINITY;

/**
 * Since when a node's files have held something that was removed or has expired. Each node erases its own files, so this
 * isn't part of the replicated state.
 *
 * It keeps the finish times of rows that expire by the scheduler's `history.age`, so that lowering it takes effect.
 */
export class Staleness {
  /** The time of the latest removal that this process has applied, or 0. */
  lastRemovedAtMs = 0;
  /** The number of the latest `ERASURE_STARTED` that this process has applied, or 0. */
  erasureRecord = 0;
  /** When this process opened the data, once it has. */
  openedAtMs = never;
  /** The age of the youngest job that has been removed since `openedAtMs`. It's 0 for anything that doesn't expire. */
  youngestRemovedMs = never;
  #times = noTimes();
  /** These are never stored, so a pass reads every row if its removals came before the last snapshot and a restart. */
  #removedIds: Set<string> | undefined = new Set();
  #erasing: StoredStaleness = {};

  get hasRemoval(): boolean {
    return this.#times.removedAtMs !== never;
  }

  /** Returns the earliest removal or expiry, which may be in the future, or Infinity. */
  sinceMs(schedulerAgeMs: number): number {
    const { removedAtMs, expiresAtMs, oldestSuccessMs, oldestFailureMs } = this.#times;
    return Math.min(
      removedAtMs,
      expiresAtMs,
      oldestSuccessMs + retentionMsOf(true, undefined, schedulerAgeMs),
      oldestFailureMs + retentionMsOf(false, undefined, schedulerAgeMs),
    );
  }

  /** `id` is the one that its rows have. `ageMs` is as in `youngestRemovedMs`. */
  onRemoved(atMs: number, id?: string, ageMs = 0): void {
    this.lastRemovedAtMs = atMs;
    if (atMs >= this.openedAtMs) this.youngestRemovedMs = Math.min(this.youngestRemovedMs, ageMs);
    this.#times.removedAtMs = Math.min(this.#times.removedAtMs, atMs);
    if (id === undefined || this.#removedIds?.size === maxRemovedIds) this.suspectEveryRow();
    else this.#removedIds?.add(id);
  }

  /** Makes the next pass read the whole history. */
  suspectEveryRow(): void {
    this.#removedIds = undefined;
  }

  /** Notes a history row that will expire. Without `schedulerAgeMs`, a failure may be taken to expire too early. */
  addRow(finishedAtMs: number, isSuccess: boolean, ownAgeMs: number | undefined, schedulerAgeMs = never): void {
    const times = this.#times;
    if (ownAgeMs !== undefined && (isSuccess || ownAgeMs > schedulerAgeMs))
      times.expiresAtMs = Math.min(times.expiresAtMs, finishedAtMs + retentionMsOf(isSuccess, ownAgeMs, 0));
    else if (isSuccess) times.oldestSuccessMs = Math.min(times.oldestSuccessMs, finishedAtMs);
    else times.oldestFailureMs = Math.min(times.oldestFailureMs, finishedAtMs);
  }

  /** Keeps the earlier of each time. */
  add(times: StoredStaleness): void {
    if (times.removedAtMs !== undefined) this.suspectEveryRow();
    for (const name of timeNames) {
      const atMs = times[name];
      if (typeof atMs === "number" && atMs < this.#times[name]) this.#times[name] = atMs;
    }
  }

  /** Sets the times aside while an erasure runs. They're still stored, in case it crashes. */
  beginErasure(): StaleScope {
    const removedIds = this.#removedIds;
    this.#erasing = this.toStored();
    this.#times = noTimes();
    this.#removedIds = new Set();
    return { ...this.#erasing, removedIds };
  }

  endErasure({ isErased }: { readonly isErased: boolean }): void {
    if (!isErased) this.add(this.#erasing);
    this.#erasing = {};
  }

  /** Returns the times, or with `stored`, the earlier of each. */
  toStored(stored: StoredStaleness = {}): StoredStaleness {
    const earliestOf = (name: keyof StoredStaleness): number =>
      Math.min(this.#times[name], this.#erasing[name] ?? never, stored[name] ?? never);
    const times = timeNames.map((name) => [name, earliestOf(name)] as const);
    return Object.fromEntries(times.filter(([, atMs]) => Number.isFinite(atMs)));
  }
}

function noTimes(): Required<StoredStaleness> {
  return {
    removedAtMs: never,
    expiresAtMs: never,
    oldestSuccessMs: never,
    oldestFailureMs: never,
    oldestNotificationMs: never,
  };
}
