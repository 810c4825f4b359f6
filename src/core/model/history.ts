/**
 * History: the occurrences that have ended. `apply` gives each one a number and passes it to a sink; it never reads one again.
 * `src/history/` keeps them, and everybody reads them through `HistorySource`.
 */

import type { TimerDefinition } from "./definition.ts";
import type { Tenant } from "./ids.ts";
import type { Ending, RunOutcome } from "./outcome.ts";
import type { AttemptRecord } from "./run.ts";
import type { RunNotes } from "./run-details.ts";

/** Data that only some rows have. It is stored as a map, so a new member needs no other change. No member may be undefined. */
export interface HistoryDetail extends RunNotes {
  readonly failures?: readonly AttemptRecord[];
  readonly result?: unknown;
  /** Why a result is not here although there was one. */
  readonly resultNote?: string;
  /** Why occurrences were missed or the run was cancelled. */
  readonly reason?: string;
  /** How the last attempt of a run that was cancelled was ended by force. */
  readonly ending?: Ending;
  /** The id of the worker that had the last attempt, with its tenant, and the attempt's fencing token. */
  readonly worker?: string;
  readonly token?: number;
}

/** One finished occurrence, or `count` of them that share an outcome without having run. */
export interface HistoryRow {
  readonly outcome: RunOutcome;
  /** The run's id; 0 when no run was made. */
  readonly run: number;
  readonly isManual: boolean;
  readonly attempts: number;
  readonly scheduledAtMs: number;
  /** The scheduled time of the last of `count` occurrences; equals `scheduledAtMs` for one. */
  readonly lastScheduledAtMs: number;
  readonly dueAtMs: number;
  readonly startedAtMs: number;
  readonly finishedAtMs: number;
  /** Microseconds that the last attempt took. */
  readonly tookUs: number;
  /** Occurrences accounted for: 1 for a run. */
  readonly count: number;
  readonly missedCount: number;
  /** The process that had the last attempt; empty if there was none. */
  readonly process: string;
  /** The code of what the run has waited for, 0 to 15; 0 for nothing. */
  readonly waitedFor: number;
  readonly detail: HistoryDetail | undefined;
}

/** Receives each new row during `apply`. It must not throw, and must not change the state. */
export interface HistorySink {
  /** The row is of the timer in `slot`, and has the number `State.historyCount`. `ownPayload` is that of its run, see `Run.payload`. */
  add(slot: number, row: HistoryRow, ownPayload: unknown): void;
}

/**
 * A row as it is read, with what its timer was when the row was added. Some members are getters, so spreading does not copy them. `payload`,
 * `detail` and `definition` cost much more than the others.
 */
export interface FinishedRun extends HistoryRow {
  /** Its position among all rows, from 1. It is the same on each node. */
  readonly n: number;
  /** With the tenant. */
  readonly timerId: string;
  readonly task: string | undefined;
  readonly tags: readonly string[];
  readonly isOneShot: boolean;
  /** In its logged form; undefined for none. Of a recurring timer's payload, only dead runs keep more than some 250 bytes. */
  readonly payload: unknown;
  /** Whether the payload was given to the run, and is not that of its timer. */
  readonly hasOwnPayload: boolean;
  /** Only of one-shots. It has their secrets. */
  readonly definition: TimerDefinition | undefined;
  /** Only of one-shots, otherwise 0. */
  readonly createdAtMs: number;
  readonly anchorMs: number;
}

/** Selects rows. All members that are given must match. */
export interface HistoryFilter {
  /** Null selects timers without a tenant. */
  readonly tenant?: Tenant | undefined;
  /** With the tenant. */
  readonly timerId?: string | undefined;
  readonly run?: number | undefined;
  readonly task?: string | undefined;
  /** A row needs all of them. */
  readonly tags?: readonly string[] | undefined;
  /** A row needs one of them. */
  readonly outcomes?: readonly RunOutcome[] | undefined;
  /** Finished from this instant on. */
  readonly sinceMs?: number | undefined;
  /** Finished before this instant. */
  readonly beforeMs?: number | undefined;
  /** `n` is less than this. */
  readonly below?: number | undefined;
  /** `n` is greater than this. */
  readonly above?: number | undefined;
  /**
   * Skips many rows at once by their bytes. It gets their ids, tasks, tags and processes in UTF-8, and then their payloads and details in
   * msgpack. The rows are skipped if it returns false for both.
   */
  readonly mayHold?: ((bytes: Uint8Array) => boolean) | undefined;
}

/** Some rows, newest first; there may be none. */
export interface HistoryPart {
  readonly rows: readonly FinishedRun[];
  /** All rows from this `n` on have been looked at. As `HistoryFilter.below`, it continues after this part. */
  readonly below: number;
  /** About when the oldest of them has finished; undefined if that is not known yet. */
  readonly reachedMs: number | undefined;
}

/** Explains why a query may not have found every finished run. Both properties are absent if nothing is missing. */
export interface HistoryGaps {
  /** Runs that finished up to this time may have been pruned by the `history` limits. Present only if the query reaches back that far. */
  readonly prunedUntilMs?: number;
  /** Some history is damaged or missing. `kron doctor` has the details. */
  readonly isDamaged?: true;
}

/** The part of the history that a query has covered. */
export interface HistoryScope extends Pick<HistoryFilter, "outcomes" | "sinceMs"> {
  /** Set if the query is about a single timer. */
  readonly isOneShot?: boolean | undefined;
  /** That timer's own `history.age`. */
  readonly ageMs?: number | undefined;
}

/** Gives finished occurrences, wherever they are kept. */
export interface HistorySource {
  /** The `n` of the newest row. */
  readonly count: number;
  readonly retention: Retention;
  /** Up to these `n`, all rows of one-shots that did not die, and all rows of dead runs, have been dropped. 0 until the first checkpoint. */
  readonly droppedThrough: { readonly jobs: number; readonly dead: number };
  /** The trusted time as of which retention was last enforced, or 0 if it hasn't been yet. */
  readonly prunedAtMs: number;
  /** Whether rows are known to be damaged or missing. Missing files only show up here once `gaps` has resolved. */
  readonly isDamaged: boolean;
  /** Reports what a query may have missed. Call it after `read`, which is what finds damaged blocks. Rejects as `read` does. */
  gaps(scope?: HistoryScope): Promise<HistoryGaps>;
  /**
   * The rows that exist at the call, newest first. It works in time slices, so it delays no run. Damaged rows are left out. Rejects with
   * errors of the disk or the database.
   */
  read(filter: HistoryFilter): AsyncIterable<HistoryPart>;
}

/** The newest row that matches. Rejects as `HistorySource.read` does. */
export async function newestRun(history: HistorySource, filter: HistoryFilter): Promise<FinishedRun | undefined> {
  for await (const { rows } of history.read(filter)) if (rows.length > 0) return rows[0];
  return undefined;
}

// How much history is kept. `src/history/pruning.ts` applies it.

/** How much history a runtime keeps. A timer may have its own `count` and `ageMs`. */
export interface Retention {
  /** The most rows that the history of one timer shows. A search finds all that are kept. */
  readonly count: number;
  readonly ageMs: number;
  readonly bytes: number;
}

/** All rows of 30 days, in 256 MiB. */
export const defaultRetention: Retention = {
  count: Number.POSITIVE_INFINITY,
  ageMs: 30 * 86_400_000,
  bytes: 256 * 2 ** 20,
};

/** All rows, except those that a timer's own policy hides. The runtime's policy is not in the log. */
export const everyRow: Retention = {
  count: Number.POSITIVE_INFINITY,
  ageMs: Number.POSITIVE_INFINITY,
  bytes: Number.POSITIVE_INFINITY,
};
