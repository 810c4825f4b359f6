/**
 * A **reservation** is what's left of a job whose rows were pruned before `history.age`. It keeps the ID from running
 * again, and nothing else knows of the job. `Tombstones` stores them.
 */

import { increment } from "../../../primitives/maps.ts";
import { partitionPoint } from "../../../primitives/partition-point.ts";
import { Status } from "../../model/runs/outcome.ts";
import { minuteMs } from "../../time/units.ts";
import { type ClockCorrection, correctedMs } from "../clock-corrections.ts";

export const reservationsSinceFormat = 8;

export interface Reservation {
  /** The job had finished by this time. */
  readonly finishedByMs: number;
  readonly status: number;
  /** See `taskHashOf`. */
  readonly taskHash: number;
}

/** The rows that one series of the history no longer has. */
export interface PrunedSeries {
  /** The first and last row of each range, in pairs, and in ascending order. */
  readonly ranges: readonly number[];
  /** When the newest of them finished. */
  readonly untilMs: number;
}

export interface PrunedRows {
  readonly jobs: PrunedSeries;
  readonly dead: PrunedSeries;
}

/** A reservation ends if its job finished before the time for its state. */
export interface ReservationCutoff {
  readonly completedMs: number;
  readonly failedMs: number;
}

export function hasEnded({ finishedByMs, status }: Reservation, cutoff: ReservationCutoff): boolean {
  return finishedByMs < (status === Status.COMPLETED ? cutoff.completedMs : cutoff.failedMs);
}

/** The history's times are as logged, and a reservation's are corrected. */
export function withCorrectedTimes({ jobs, dead }: PrunedRows, corrections: readonly ClockCorrection[]): PrunedRows {
  return {
    jobs: { ...jobs, untilMs: correctedMs(corrections, jobs.untilMs) },
    dead: { ...dead, untilMs: correctedMs(corrections, dead.untilMs) },
  };
}

export function isInRanges(ranges: readonly number[], row: number): boolean {
  const pair = partitionPoint(ranges.length >>> 1, (index) => (ranges[2 * index + 1] as number) < row);
  return (ranges[2 * pair] ?? Number.POSITIVE_INFINITY) <= row;
}

/** Snapshots group reservations by their time, and `ReservationCounts` has an entry for each, so there mustn't be many. */
export function roundUpFinish(atMs: number): number {
  return Math.ceil(atMs / minuteMs) * minuteMs;
}

/** Counts reservations by time, so that the leader can tell which should end without scanning them. */
export class ReservationCounts {
  total = 0;
  readonly #completed = new Map<number, number>();
  readonly #failed = new Map<number, number>();

  add(status: number, finishedByMs: number, delta: 1 | -1): void {
    const counts = status === Status.COMPLETED ? this.#completed : this.#failed;
    increment(counts, finishedByMs, delta);
    if (counts.get(finishedByMs) === 0) counts.delete(finishedByMs);
    this.total += delta;
  }

  /** Raises `cutoff` until no more than `maxCount` would be left. Returns undefined if none would end. */
  cutoffToKeep(maxCount: number, cutoff: ReservationCutoff): ReservationCutoff | undefined {
    const surviving = [
      ...[...this.#completed].filter(([atMs]) => atMs >= cutoff.completedMs),
      ...[...this.#failed].filter(([atMs]) => atMs >= cutoff.failedMs),
    ].sort(([a], [b]) => b - a);

    let count = 0;
    for (const [atMs, countAtTime] of surviving) {
      count += countAtTime;
      if (count > maxCount)
        return { completedMs: Math.max(cutoff.completedMs, atMs + 1), failedMs: Math.max(cutoff.failedMs, atMs + 1) };
    }
    return count < this.total ? cutoff : undefined;
  }
}
