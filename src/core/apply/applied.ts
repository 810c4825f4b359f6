import type { KronErrorCode } from "../../primitives/errors.ts";
import type { NotifiedTimer } from "../model/notification.ts";
import type { Run } from "../model/run.ts";

/** The outcome of a rejected record. The state is unchanged. */
export interface Rejection {
  readonly kind: "rejected";
  readonly code: KronErrorCode;
  readonly reason: string;
  /** For a duplicate request, the runs that the original affected. See `AppliedRequest`. */
  readonly originalRuns?: readonly number[];
}

/** The outcome of a record that changed a timer. */
export interface TimerOutcome {
  readonly kind: "timer";
  readonly timerIndex: number;
}

/** The outcome of an accepted record that doesn't involve a timer. */
export interface Accepted {
  readonly kind: "accepted";
}

/** The outcome of applying one record. Run records return the updated run. */
export type Outcome = Run | TimerOutcome | Rejection | Accepted;

/** The effects of an entry: each record's outcome, and the timer indexes and runs that changed. The lists may contain duplicates. */
export interface Applied {
  readonly outcomes: Outcome[];
  readonly timerIndexes: number[];
  readonly runs: Run[];
  /** Indexes of timers that have finished and have no live runs left. */
  readonly evictable: number[];
  /** Indexes of jobs that `apply` created without a record. See `apply-alerts.ts`. */
  createdJobs?: number[];
  /** Timers that have become late. */
  late?: NotifiedTimer[];
}

/** Creates the outcome for a rejected record. */
export function rejected(code: KronErrorCode, reason: string): Rejection {
  return { kind: "rejected", code, reason };
}
