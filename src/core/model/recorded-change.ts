/**
 * Who changed a job, and when. The record that makes a change also carries this, so neither can happen without the other.
 * A change that nobody put a name to isn't recorded, which is why ordinary jobs pay nothing.
 */

import { type ChecksOf, isText, isTime, listOf, objectOf, optional } from "./field-checks.ts";

/** The first format with recorded changes. */
export const changesSinceFormat = 9;

/** A job keeps this many of its latest changes. */
export const maxRecordedChanges = 20;

const storedActions = ["cancelled", "edited", "signaled", "retried", "released"] as const;

/** Format 9 has no name for these, so each is stored as an edit of a field with its name. No option has one of those. */
const notedActions = ["promoted", "paused", "resumed", "dismissed"] as const;

export type NotedAction = (typeof notedActions)[number];

export const recordedActions = [...storedActions, ...notedActions] as const;

/** One time that someone changed a job, or cancelled a timer. */
export interface RecordedChange {
  readonly action: (typeof recordedActions)[number];
  readonly atMs: number;
  /** The dashboard or CLI user, a token's name, or the call's `by` option. */
  readonly by: string;
  /** For an edit, the names of the options that changed, such as `payload`. Their old values aren't kept. */
  readonly fields?: readonly string[];
  /** For a signal, its name. For a promotion, the signal whose wait it timed out. */
  readonly signal?: string;
}

const changeChecks: ChecksOf<RecordedChange> = {
  action: (value) => storedActions.some((action) => action === value),
  atMs: isTime,
  by: isText,
  fields: optional(listOf(isText)),
  signal: optional(isText),
};

/** Whether a value from disk, another process, or an export is a list of changes. */
export function isRecordedChanges(value: unknown): boolean {
  return Array.isArray(value) && value.length <= maxRecordedChanges && value.every(objectOf(changeChecks));
}

export function toStoredChange(change: RecordedChange): RecordedChange {
  const { action } = change;
  return notedActions.some((noted) => noted === action) ? { ...change, action: "edited", fields: [action] } : change;
}

/** The inverse of `toStoredChange`. */
export function viewChange({ fields, ...change }: RecordedChange): RecordedChange {
  const action = notedActions.find((noted) => noted === fields?.[0]);
  return action === undefined ? { ...change, ...(fields && { fields: [...fields] }) } : { ...change, action };
}

export function appendChanges(
  earlier: readonly RecordedChange[] | undefined,
  later: readonly RecordedChange[],
): readonly RecordedChange[] {
  return [...(earlier ?? []), ...later].slice(-maxRecordedChanges);
}
