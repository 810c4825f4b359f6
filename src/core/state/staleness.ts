import { type JobRows, retentionMsOf } from "../model/runs/history.ts";
import { hourMs } from "../time/units.ts";

/** Each time is absent if there's nothing of its kind. */
export type StoredStaleness = Partial<Record<(typeof timeNames)[number], number>>;

/** What a pass has to cover. */
export interface StaleScope extends StoredStaleness {
  /** The jobs and timers that have been removed, or undefined if any may have been. */
  readonly removedIds: ReadonlySet<string> | undefined;
  /** Whether to read even the rows that nothing suggests are stale. */
  readonly checksEveryRow: boolean;
}

/** How long a pass waits. This lets one pass cover a day's removals, and leaves an hour for the work. */
export const eraseDelayMs = 23 * hourMs;

const timeNames = ["removedAtMs", "expiresAtMs", "oldestSuccessMs", "oldestFailureMs", "oldestNotificationMs"] as const;
/** Beyond this, looking each one up costs more than it saves. */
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
  /**
   * While a pass runs, the jobs and timers that have been removed since its moment, with the rows that they had. Those
   * wait for the next pass.
   */
  lateRemovals: Map<string, JobRows> | undefined;
  #times = noTimes();
  /** These are never stored, so they're unknown if the removals came before the last snapshot and a restart. */
  #removedIds: Set<string> | undefined = new Set();
  #checksEveryRow = false;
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
    if (id === undefined || this.#removedIds?.size === maxRemovedIds) this.#removedIds = undefined;
    else this.#removedIds?.add(id);
  }

  /** Call when a job or timer stays, but loses something that it had. That needs no row to be read. */
  onReplaced(atMs: number): void {
    // A row only expires after its time, and this has already gone.
    this.#times.expiresAtMs = Math.min(this.#times.expiresAtMs, atMs - 1);
  }

  /** Makes the next pass read the whole history. */
  suspectEveryRow(): void {
    this.#checksEveryRow = true;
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
    if (times.removedAtMs !== undefined) this.#removedIds = undefined;
    for (const name of timeNames) {
      const atMs = times[name];
      if (typeof atMs === "number" && atMs < this.#times[name]) this.#times[name] = atMs;
    }
  }

  /** Sets the times aside while an erasure runs. They're still stored, in case it crashes. */
  beginErasure(): StaleScope {
    this.#erasing = this.toStored();
    const scope = { ...this.#erasing, removedIds: this.#removedIds, checksEveryRow: this.#checksEveryRow };

    this.#times = noTimes();
    this.#removedIds = new Set();
    this.#checksEveryRow = false;
    return scope;
  }

  endErasure({ isErased }: { readonly isErased: boolean }): void {
    if (!isErased) this.add(this.#erasing);
    this.#erasing = {};
    this.lateRemovals = undefined;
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
