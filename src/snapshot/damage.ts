/**
 * Handles damaged history. Timers do not need history, so a chunk with a wrong checksum is skipped and the runtime continues.
 *
 * While the older generation and the journal have the lost rows, they are kept. A mark in the snapshot makes the next start use them to
 * create the snapshot again. If no source has the rows any more, or the disk is full, the rows are lost.
 */

import { KronError } from "../core/errors.ts";
import type { Clock, SkipDamaged, SnapshotBatch, SnapshotRange, SnapshotStore } from "../ports.ts";
import { TimeSlice } from "../system/time-slice.ts";
import { damageKey, everything, isHistoryKey } from "./keys.ts";
import type { ReportSnapshot } from "./problems.ts";

const mark = { toMend: 1, givenUp: 2 } as const;

/** Known damage in the history of an open snapshot. */
export class HistoryDamage {
  readonly #report: ReportSnapshot;
  #isFound = false;
  #isGivenUp = false;
  #isReported = false;

  constructor(report: ReportSnapshot = () => undefined) {
    this.#report = report;
  }

  /** Whether another source may still have the damaged rows, and must be kept. */
  get isToMend(): boolean {
    return this.#isFound && !this.#isGivenUp;
  }

  /** For the stores: skips damaged history, and no other damage. */
  readonly skipDamaged: SkipDamaged = (key, cause) => {
    if (!isHistoryKey(key)) return false;
    if (!this.#isReported) this.#report({ kind: "history-damaged", cause });
    this.#isReported = true;
    this.#isFound = true;
    return true;
  };

  /** Accepts the loss of the damaged rows, so that other sources need not be kept for them. */
  giveUp(): void {
    this.#isFound = true;
    this.#isGivenUp = true;
    this.#isReported = true;
  }

  /** Reads everything in `store`, to find damage. The mark is removed when the damaged rows are gone. */
  async check(store: SnapshotStore, clock: Clock): Promise<void> {
    this.#isFound = false;
    await visitInSlices(store, everything, new TimeSlice(clock));
    this.#isGivenUp &&= this.#isFound;
  }

  /** Writes the mark, or removes it. */
  write(batch: SnapshotBatch): void {
    if (this.#isFound) batch.put(damageKey, Uint8Array.of(this.#isGivenUp ? mark.givenUp : mark.toMend));
    else batch.remove(damageKey);
  }
}

/**
 * Whether the mark in `store` says that the loss of history was accepted. Throws `KRON_SNAPSHOT_CORRUPT` if the history must be restored.
 */
export function readDamage(store: SnapshotStore): boolean {
  const value = store.get(damageKey)?.[0];
  if (value === mark.toMend) throw damagedHistory();
  return value === mark.givenUp;
}

/** The error for a snapshot with damaged history, while another source may still hold the lost rows. */
export function damagedHistory(): KronError {
  return new KronError("KRON_SNAPSHOT_CORRUPT", "Some history in the snapshot is damaged", {
    hint: "Restart the runtime, or stop it and run `kron journal compact`: both create the snapshot again from the older generation and the journal",
  });
}

/** Calls `take` with each pair of `range`, a slice at a time. Rejects as `visit` throws. */
export async function visitInSlices(
  store: SnapshotStore,
  range: SnapshotRange,
  slice: TimeSlice,
  take: (key: Uint8Array, value: Uint8Array) => void = () => undefined,
): Promise<void> {
  let next: Uint8Array | undefined = range.from;
  while (next !== undefined) {
    let last: Uint8Array | undefined;
    store.visit({ from: next, to: range.to }, (key, value) => {
      take(key, value);
      if (!slice.spend(key.length + value.length)) return true;
      last = Uint8Array.from([...key, 0]);
      return false;
    });
    next = last;
    await slice.next();
  }
}
