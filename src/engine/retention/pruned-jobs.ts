/**
 * Keeps the state in step with what the history has pruned. Each node prunes its own, so only the leader's records
 * decide which jobs are forgotten, and which IDs stay reserved.
 */

import type { Retention } from "../../core/model/items/definition.ts";
import { Kind, type LogRecord } from "../../core/model/record.ts";
import { type HistorySource, type RetriableJob, retentionMsOf } from "../../core/model/runs/history.ts";
import { Status } from "../../core/model/runs/outcome.ts";
import {
  type PrunedRows,
  type Reservation,
  type ReservationCutoff,
  withCorrectedTimes,
} from "../../core/state/items/reservations.ts";
import { entryBytes } from "../../core/state/items/tombstone-entries.ts";
import type { LogWriter } from "../log-writer.ts";

interface PrunedJobsDeps {
  readonly history: () => HistorySource;
  /** Whether a change may be about to use this job. */
  readonly isInUse: (id: string) => boolean;
}

const maxJobsPerEntry = 1_000;
const minReservationBytes = 2 ** 20;
/** Ending reservations takes a scan of all tombstones, so a full table makes room for many at once. */
const keptShareOfLimit = 0.95;

/** Returns how many reservations there may be. They get a quarter of `history.size`, in memory and in each snapshot. */
export function maxReservationsOf({ bytes }: Retention): number {
  return Math.floor(Math.max(minReservationBytes, bytes / 4) / entryBytes);
}

export class PrunedJobs {
  /** Resolves once the log has settled the records in flight. */
  inFlight: Promise<void> | undefined;
  readonly #logWriter: LogWriter;
  readonly #deps: PrunedJobsDeps;
  /** What we've already proposed for, out of what the history says. */
  #removalsDroppedThrough = 0;
  #pruned: PrunedRows | undefined;
  #checkedAtMs = 0;
  #overflow = { jobs: [] as readonly RetriableJob[], next: 0 };

  constructor(logWriter: LogWriter, deps: PrunedJobsDeps) {
    this.#logWriter = logWriter;
    this.#deps = deps;
  }

  /** Proposes the next records, if any are needed. Leader only. */
  sync(): void {
    if (this.inFlight !== undefined) return;

    const records = [...this.#planOverflow(), ...this.#planDrop()];
    if (records.length === 0) return;

    this.inFlight = new Promise((resolve) => {
      const settle = (): void => {
        this.inFlight = undefined;
        resolve();
      };
      for (const record of records) {
        this.#logWriter.propose(
          record,
          record === records.at(-1) ? settle : undefined,
          3 * JSON.stringify(record).length,
        );
      }
    });
  }

  /**
   * Returns the reservation that keeps an ID from being used, given the `history.age` of the job that wants it. That
   * includes one that the log has yet to record.
   */
  reservationOf(id: string, ownAgeMsOf: () => number | undefined, nowMs: number): Reservation | undefined {
    const { retention, pruned, prunedAtMs } = this.#deps.history();
    const reservation = this.#logWriter.state.tombstones.reservationOf(id, this.#corrected(pruned));
    if (reservation === undefined) return undefined;

    // As for rows, only an age that's shorter than usual follows a clock that has jumped.
    const keptMs = retentionMsOf(reservation.status === Status.COMPLETED, ownAgeMsOf(), retention.ageMs);
    const isShort = keptMs < retentionMsOf(/* isSuccess */ false, undefined, 0);
    return reservation.finishedByMs + keptMs >= (isShort ? nowMs : prunedAtMs) ? reservation : undefined;
  }

  /** Whether a job was pruned while it was dead. It can no longer be retried, so its ID has to be free for another try. */
  isDroppedDead(id: string): boolean {
    const { pruned } = this.#deps.history();
    return this.#logWriter.state.tombstones.reservationOf(id, this.#corrected(pruned))?.status === Status.DEAD;
  }

  /** One that's skipped is listed again by a later pruning. */
  #planOverflow(): LogRecord[] {
    const { overflowingJobs: jobs } = this.#deps.history();
    if (jobs.length === 0) return [];
    if (jobs !== this.#overflow.jobs) this.#overflow = { jobs, next: 0 };

    const batch = jobs.slice(this.#overflow.next, this.#overflow.next + maxJobsPerEntry);
    this.#overflow.next += batch.length;
    return batch
      .filter(({ id }) => !this.#deps.isInUse(id))
      .map(({ id, lastRow, finishedAtMs }) => [Kind.JOB_PRUNED, id, lastRow, finishedAtMs]);
  }

  #planDrop(): LogRecord[] {
    const { tombstones } = this.#logWriter.state;
    if (tombstones.size === 0) return [];

    const { droppedThrough, timersDroppedThrough, pruned, prunedAtMs } = this.#deps.history();
    const { jobs, dead, completed } = droppedThrough;
    const dropsRemovals = tombstones.removalCount > 0 && timersDroppedThrough > this.#removalsDroppedThrough;
    const hasNewRanges = prunedAtMs !== 0 && pruned !== this.#pruned && hasRanges(pruned);
    const cutoff = this.#findEnded();
    const isBehind = tombstones.isBehind({ jobsThrough: jobs, deadThrough: dead, completedThrough: completed });
    if (!dropsRemovals && !hasNewRanges && cutoff === undefined && !isBehind) return [];

    if (dropsRemovals) this.#removalsDroppedThrough = timersDroppedThrough;
    this.#pruned = pruned;

    const record = [Kind.IDS_DROPPED, jobs, dead, completed] as const;
    const rows = this.#corrected(pruned);
    const { completedMs, failedMs } = cutoff ?? this.#expiryCutoff();
    const reserving = [rows.jobs.ranges, rows.jobs.untilMs, rows.dead.ranges, rows.dead.untilMs] as const;
    return [[...record, dropsRemovals ? timersDroppedThrough : 0, ...reserving, completedMs, failedMs]];
  }

  /** Returns a cutoff if some reservations have expired, or don't fit. */
  #findEnded(): ReservationCutoff | undefined {
    const { reservationCounts: counts } = this.#logWriter.state.tombstones;
    if (counts.total === 0) return undefined;

    const { prunedAtMs, retention } = this.#deps.history();
    const limit = maxReservationsOf(retention);
    if (prunedAtMs === 0 || (prunedAtMs === this.#checkedAtMs && counts.total <= limit)) return undefined;

    this.#checkedAtMs = prunedAtMs;
    const cutoff = this.#expiryCutoff();
    // Those that have expired go first, and may make enough room.
    const expired = counts.cutoffToKeep(Number.POSITIVE_INFINITY, cutoff);
    return expired ?? (counts.total > limit ? counts.cutoffToKeep(keptShareOfLimit * limit, cutoff) : undefined);
  }

  /** A reservation doesn't know its job's own `history.age`, so all are stored for the longest. */
  #expiryCutoff(): ReservationCutoff {
    const { prunedAtMs, retention, pruned } = this.#deps.history();
    const ageMs = Math.max(pruned.longestAgeMs, retention.ageMs);
    const cutoffOf = (isSuccess: boolean): number =>
      Math.max(0, Math.floor(prunedAtMs - retentionMsOf(isSuccess, ageMs, ageMs)));
    return { completedMs: cutoffOf(true), failedMs: cutoffOf(false) };
  }

  #corrected(pruned: PrunedRows): PrunedRows {
    return withCorrectedTimes(pruned, this.#logWriter.state.clockCorrections);
  }
}

function hasRanges({ jobs, dead }: PrunedRows): boolean {
  return jobs.ranges.length + dead.ranges.length > 0;
}
