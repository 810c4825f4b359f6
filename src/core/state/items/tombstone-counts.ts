import { type FinishedState, finishedStateOf, outcomeCode, statusAfter } from "../../model/runs/outcome.ts";
import { rangeNumberOf } from "../../model/runs/success-range.ts";
import { wordColumn } from "../column.ts";
import { ReservationCounts } from "./reservations.ts";
import { type Entry, isSuccessAt, placeAt, readEntry, type Tombstone } from "./tombstone-entries.ts";

const successCode = outcomeCode("SUCCEEDED");
const completedStatus = statusAfter("SUCCEEDED");

/** Counts the tombstone table's entries as they come and go. `Tombstones` documents each count. */
export class TombstoneCounts {
  readonly jobs = createStateCounts();
  readonly timerJobs = createStateCounts();
  readonly reservations = new ReservationCounts();
  /** The one-time jobs that completed with a success, by the `rangeNumberOf` that row. */
  readonly completedByRange = wordColumn();
  removals = 0;
  lastRemovalRow = 0;

  add(entry: Entry, delta: 1 | -1): void {
    if (entry.kind === "reservation") {
      this.reservations.add(entry.reservation.status, entry.reservation.finishedByMs, delta);
    } else if (entry.kind === "removal") {
      this.removals += delta;
      this.lastRemovalRow = Math.max(this.lastRemovalRow, entry.throughRow);
    } else if (entry.kind === "timerJob") {
      this.timerJobs[finishedStateOf(entry.tombstone.status)] += delta;
    } else {
      this.#addJob(entry.tombstone, delta);
    }
  }

  /** Like `add`, for an entry that's being loaded. Decoding each one would triple the time that takes. */
  addStored(view: DataView, at: number): void {
    if (isSuccessAt(view, at)) this.#addSuccess(placeAt(view, at), 1);
    else this.add(readEntry(view, at), 1);
  }

  #addJob({ status, lastOutcome, lastRow }: Tombstone, delta: 1 | -1): void {
    if (status === completedStatus && lastOutcome === successCode) this.#addSuccess(lastRow, delta);
    else this.jobs[finishedStateOf(status)] += delta;
  }

  #addSuccess(lastRow: number, delta: 1 | -1): void {
    this.jobs.completed += delta;
    if (lastRow > 0) this.completedByRange.add(rangeNumberOf(lastRow), delta);
  }
}

function createStateCounts(): Record<FinishedState, number> {
  return { completed: 0, dead: 0, missed: 0, dismissed: 0, cancelled: 0 };
}
