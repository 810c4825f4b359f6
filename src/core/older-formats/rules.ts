/**
 * The rules of formats 3 to 6, which Kron reads but never writes. You can skip this directory, and read every
 * `hasOldRule` as false: it's only true while an old log is replayed, and the first write raises the format.
 *
 * Replay has to give the state that the old release had, because later entries refer to it. So when you change what
 * `apply` does, keep today's behavior for every format that's been released.
 */

import { minWritableFormat, noFormat } from "../model/format.ts";

/** Each old rule, and the last format that had it. */
export const oldRules = {
  /** Work that expires before it starts gets no `onDead` job. */
  noOnDeadForExpired: 3,
  /** An `onDead` job's payload has a `timerId`, even for an enqueued job. */
  onDeadAlwaysNamesTimer: 3,
  /** A coalesced request doesn't inherit the wait of the run that it replaces. */
  noInheritedWait: 3,
  /** Only a timer's dead or dismissed job can be removed, and nothing hides its history. */
  noRemovals: 3,
  /** A timer's scheduled run that hasn't started is like any other: it isn't held by a pause, missed, or caught up after. */
  noWaitingOccurrences: 3,
  /** An update that names a due time is rejected while an occurrence is due, even if it's that one. */
  updateSettlesDueOccurrence: 3,
  /** An issue that joins an outage after its alert sends nothing. */
  noFollowUpAlerts: 3,
  /**
   * All of a queue's starts count for the window of the latest one, whatever its rate becomes. They have no costs, so
   * they can't be merged, and only `maxFixedWindowStarts` are kept.
   */
  fixedRateWindows: 3,

  /** An `onDead` job isn't in the group of the job that died. */
  onDeadHasNoGroup: 4,
  /** A notification rule that's restored keeps the incidents that changed while it was away. */
  keepsStaleIncidents: 4,
  /** A job's delay is in its definition, so its anchor is always that long before its due time. */
  delayIsInDefinition: 4,
  /** A declared time has no special value for a timer that a worker declares. */
  noTimersInCode: 4,
  /** An attempt that returns to the cursor that it started with still counts as progress. */
  noResumePoints: 4,
  /** The log doesn't have the retention limits, so nothing says how much history its apps kept. */
  noStoredRetention: 4,

  /** Snapshots hold every payload, so none can be lost. */
  noPayloadFiles: 5,
  /** A long snooze doesn't excuse a job from being late. */
  noExcusedSnoozes: 5,
  /** An issue that becomes `app-abandoned` is only news if its severity changes. */
  abandonedIsNoNews: 5,

  /** A job keeps its progress through any edit, and a timer's job always gets the timer's current payload. */
  progressIsNotTiedToPayload: 6,
  /** A ledger is only limited by its size, and has other kinds of entry. See `ledgers.ts`. */
  ledgerHasNoCounts: 6,
  /** Nothing records which wait took a signal. */
  noReceivedEntries: 6,
  /** A run's ledger is stored as its `cursor`. See `run-fields.ts`. */
  ledgerIsNamedCursor: 6,
} as const;

export const maxFixedWindowStarts = 10_000;

/** Whether a state or snapshot is still in a format that has this rule. */
export function hasOldRule({ format }: { readonly format: number }, rule: keyof typeof oldRules): boolean {
  return format < minWritableFormat && format !== noFormat && format <= oldRules[rule];
}
