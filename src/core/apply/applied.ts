import type { KronErrorCode } from "../../primitives/errors.ts";
import type { NotifiedTimer } from "../model/notification.ts";
import type { Run } from "../model/run.ts";

/** A record was refused, and changed nothing. */
export interface Refusal {
  readonly kind: "refused";
  readonly code: KronErrorCode;
  readonly reason: string;
  /** For a request that was carried out before: its runs, see `NotedRequest`. */
  readonly earlier?: readonly number[];
}

/** A record changed the timer in this slot. */
export interface TimerChange {
  readonly kind: "timer";
  readonly slot: number;
}

/** A record was accepted, and concerns no timer. */
export interface Noted {
  readonly kind: "noted";
}

/** The result of one record. For a run, it is the run after the record. */
export type Outcome = Run | TimerChange | Refusal | Noted;

/** What an entry did: the outcome of each record, and the slots and runs that changed. These may repeat. */
export interface Applied {
  readonly outcomes: Outcome[];
  readonly slots: number[];
  readonly runs: Run[];
  /** Slots whose timers have ended and have no live run left. */
  readonly retired: number[];
  /** Slots of jobs that `apply` has made without a record, see `apply-alerts.ts`. */
  made?: number[];
  /** Timers that have become late. */
  late?: NotifiedTimer[];
}

/** The outcome of a record that changes nothing because of `reason`. */
export function refused(code: KronErrorCode, reason: string): Refusal {
  return { kind: "refused", code, reason };
}
