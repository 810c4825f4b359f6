import type { KronErrorCode } from "../../primitives/errors.ts";
import { type LogRecord, previousItem } from "../model/record.ts";
import type { JobSubject } from "../model/runs/attempt-info.ts";
import type { NeededChoice } from "../model/runs/restart.ts";
import type { Run } from "../model/runs/run.ts";
import type { State } from "../state/state.ts";

/** The outcome of a rejected record. The state is unchanged. */
export interface Rejection {
  readonly kind: "rejected";
  readonly code: KronErrorCode;
  readonly reason: string;
  /** Set by a plan that needs its caller to choose. */
  readonly details?: NeededChoice;
  /** For a duplicate request, the runs that the original affected. See `AppliedRequest`. */
  readonly originalRuns?: readonly number[];
}

export interface ItemOutcome {
  readonly kind: "item";
  readonly itemIndex: number;
  /** The runs that the record cancelled. Those that were running haven't finished yet. */
  readonly cancelledRuns?: readonly Run[];
}

/** The outcome of an accepted record that has no item or run to return. */
export interface Accepted {
  readonly kind: "accepted";
  /** For `TIMER_REMOVED`, whether users knew it as a timer. The state can no longer tell. */
  readonly wasTimer?: boolean;
  /** For `HISTORY_IMPORTED`, the row that its own follow. */
  readonly afterRow?: number;
}

/** The outcome of applying one record. Most run records return the updated run. */
export type Outcome = Run | ItemOutcome | Rejection | Accepted;

/**
 * The effects of an entry: each record's outcome, and the item indexes and runs that changed. The lists may contain
 * duplicates.
 */
export interface Applied {
  readonly outcomes: Outcome[];
  readonly itemIndexes: number[];
  readonly runs: Run[];
  /**
   * Running runs that were cancelled, or whose job was paused. They aren't in `runs`, because their state hasn't
   * changed.
   */
  readonly runsToStop: Run[];
  /** Indexes of items that have finished and have no live runs left. */
  readonly evictable: number[];
  /** Indexes of jobs that `apply` created without a record. See `apply-alerts.ts`. */
  createdJobs?: number[];
  /** Indexes of jobs that another job's record released or blocked again. See `apply-dependencies.ts`. */
  movedDependents?: number[];
  /** The jobs that each record cancelled. See `cancelled-jobs.ts`. */
  cancelledJobs?: Map<LogRecord, readonly JobSubject[]>;
}

/** A record's context while it changes one item. */
export interface ItemChange {
  readonly state: State;
  readonly atMs: number;
  readonly itemIndex: number;
  readonly applied: Applied;
}

/** Creates the outcome for a rejected record. */
export function rejected(code: KronErrorCode, reason: string): Rejection {
  return { kind: "rejected", code, reason };
}

/**
 * Resolves a record's item reference, which may be `previousItem`, to an item index. Returns undefined if there's no
 * such item.
 */
export function resolveItem(state: State, item: number, { outcomes }: Applied): number | undefined {
  if (item !== previousItem) return state.items.resolve(item);
  const before = outcomes.at(-1);
  return before?.kind === "item" ? before.itemIndex : undefined;
}

/** The rejection for a record whose item has been evicted or removed. */
export const itemGone = rejected("KRON_TIMER_NOT_FOUND", "it no longer exists");

/** The rejection for starting or missing a job that's waiting for its dependencies. */
export const jobBlocked = rejected("KRON_TIMER_STATE", "the job is waiting for its dependencies");

/** The rejection for an item or worker whose ID can't be stored. */
export const invalidId = rejected("KRON_ID_INVALID", "the ID is empty, too long, or not well-formed Unicode");
