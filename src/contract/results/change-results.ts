/** What a change reports to its caller. */

import type { NeededChoice } from "../../core/model/runs/restart.ts";

/**
 * The result of `schedule`. `queued` means that the call is held in memory until `start()`, or goes through the
 * outbox. `replaced` means that a later call for the same timer superseded it.
 */
export interface ScheduleResult {
  readonly id: string;
  readonly action: "created" | "updated" | "unchanged" | "queued" | "replaced";
}

/** The result of changing one job or timer. */
export interface ChangeResult {
  readonly id: string;
  /** False if there was nothing to do, such as pausing a job that's already paused. */
  readonly changed: boolean;
}

/** The result of sending a signal. */
export interface SignalResult extends ChangeResult {
  /** The signal that the job is waiting for, if it has another name. Yours is kept for a later wait. */
  readonly waitingFor?: string | undefined;
  /** Set if the job's wait for this signal has already timed out. Yours only counts if the job waits for it again. */
  readonly hasTimedOut?: boolean | undefined;
}

/** What an `enqueue` call did. */
export interface EnqueueResult {
  /** The job's ID. */
  readonly id: string;
  /**
   * Whether a job with this ID already existed, so the call was ignored or merged into it, as `unique` says. With
   * `unique: "unfinished"`, it's only true if the call was ignored.
   *
   * It's undefined from a transaction, or a producer with an outbox, because the leader only decides after the commit.
   */
  readonly isDuplicate: boolean | undefined;
}

/** Converts the result of the engine or the outbox. */
export function toEnqueueResult({ id, action }: ScheduleResult): EnqueueResult {
  return { id, isDuplicate: action === "queued" ? undefined : action !== "created" };
}

/** What a bulk change does to each item. */
export type BulkAction =
  "pause" | "resume" | "cancel" | "promote" | "prioritize" | "trigger" | "retry" | "dismiss" | "remove";

/** The result of a bulk change. */
export interface BulkResult {
  readonly action: BulkAction;
  readonly isDryRun: boolean;
  /** For a removal without `ids`, the descendants that go with a match count as matches too. */
  readonly matchedCount: number;
  /** How many were changed, or would be in a dry run. */
  readonly changedCount: number;
  /** How many the action didn't apply to, including any of `ids` that don't exist. */
  readonly skippedCount: number;
  /** In a dry run of `cancel` or `remove`, how many other jobs would die because they depend on these. Absent if none would. */
  readonly dependentCount?: number | undefined;
  /** One for each of `ids`, in the same order. Without `ids`, up to 100 of the matches, sorted by ID. */
  readonly items: readonly BulkItem[];
}

/** What a bulk change did to one job or timer. */
export interface BulkItem {
  readonly id: string;
  readonly changed: boolean;
  /** The run that a trigger or retry created or moved up. */
  readonly runId?: string | undefined;
  /** Why it wasn't changed. */
  readonly reason?: string | undefined;
  /** The error code, if the change was rejected rather than unnecessary. */
  readonly code?: string | undefined;
  /** Set if it takes `from`, `startOver`, or `keepProgress`. `from` is the step to suggest. */
  readonly details?: NeededChoice | undefined;
}
