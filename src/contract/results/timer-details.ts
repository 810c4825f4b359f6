import type { PauseChange } from "../../core/model/items/pause-change.ts";
import type { RecordedChange } from "../../core/model/recorded-change.ts";
import type { TimerRow } from "../../core/views/views.ts";

/** The `timer.get` response. */
export interface TimerDetails extends TimerRow {
  /** A recurring timer's latest pauses and resumes, oldest first. Absent if it has had none. */
  readonly pauses?: readonly PauseChange[];
  /** Who cancelled it and, for a one-time timer, its job's other changes, oldest first. */
  readonly changes?: readonly RecordedChange[];
}
