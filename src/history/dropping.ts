/**
 * Decides which segments are dropped, and counts what was.
 *
 * A segment is dropped when all its rows are older than `history.age`. Above `history.size` the oldest segment of one series is dropped: of
 * busy timers while they have more than an eighth of the space, otherwise of the largest series. Dead runs are never dropped for space, and
 * the others keep half of it whatever these take.
 */

import type { Retention } from "../core/history.ts";
import type { Archive } from "./archive.ts";
import { type Series, type Summary, seriesNames } from "./summary.ts";

/** The option that a segment was dropped for. */
export type DropReason = "age" | "size";

/** All rows of a series that were dropped for one reason. */
export interface Dropped {
  readonly series: Series;
  readonly reason: DropReason;
  readonly rows: number;
  readonly bytes: number;
  /** When the latest of them had finished. */
  readonly untilMs: number;
  /** The series has no row left up to this `n`. */
  readonly throughN: number;
}

const busyShare = 1 / 8;

/** The segments to drop, with the reason. Those of a series are given, and returned, oldest first. */
export function chooseDropped(
  segments: readonly Summary[],
  retention: Retention,
  nowMs: number,
): (readonly [Summary, DropReason])[] {
  const isOld = ({ maxMs, ageMs }: Summary): boolean => maxMs < nowMs - Math.max(ageMs, retention.ageMs);
  const chosen = segments.filter(isOld).map((segment): readonly [Summary, DropReason] => [segment, "age"]);
  const kept = (series: Series): Summary[] => segments.filter((one) => one.series === series && !isOld(one));
  const roomBytes = Math.max(retention.bytes - bytesOf(kept("dead")), retention.bytes / 2);
  const busy = kept("busy");
  const lists = [busy, kept("jobs"), kept("timers")];
  while (bytesOf(lists.flat()) > roomBytes) {
    // The newest segment of a series stays, as it has the runs that have just ended.
    const [largest] = lists.filter(({ length }) => length > 1).sort((one, other) => bytesOf(other) - bytesOf(one));
    const segment = (busy.length > 1 && bytesOf(busy) > roomBytes * busyShare ? busy : largest)?.shift();
    if (segment === undefined) break;
    chosen.push([segment, "size"]);
  }
  return chosen;
}

/** `dropped` with one more segment. `throughN`: as in `Dropped`. */
export function withDropped(
  dropped: readonly Dropped[],
  { series, rows, bytes, maxMs }: Summary,
  reason: DropReason,
  throughN: number,
): Dropped[] {
  const before = dropped.find((one) => one.series === series && one.reason === reason);
  const sum: Dropped = {
    series,
    reason,
    rows: rows + (before?.rows ?? 0),
    bytes: bytes + (before?.bytes ?? 0),
    untilMs: Math.max(maxMs, before?.untilMs ?? 0),
    throughN: Math.max(throughN, before?.throughN ?? 0),
  };
  return [...dropped.filter((one) => one !== before), sum];
}

/** What an archive says about the limits of its history. */
export interface DropNote {
  readonly dropped: readonly Dropped[];
  /** `history.size`, while dead runs take more than half of it. */
  readonly exceededBytes?: number | undefined;
}

/** `DropNote.exceededBytes` for these segments. */
export function exceededBy(segments: readonly Summary[], { bytes }: Retention): number | undefined {
  return bytesOf(segments.filter(({ series }) => series === "dead")) > bytes / 2 ? bytes : undefined;
}

function bytesOf(segments: readonly Summary[]): number {
  return segments.reduce((sum, { bytes }) => sum + bytes, 0);
}

/** The note of an archive; an empty one if it is damaged, as no row depends on it. Rejects as the archive does. */
export async function readDropNote(archive: Archive): Promise<DropNote> {
  const text = (await archive.readDropped()) ?? '{"dropped":[]}';
  const isGood = ({ series, reason, rows, bytes, untilMs, throughN }: Dropped): boolean =>
    seriesNames.includes(series) &&
    (reason === "age" || reason === "size") &&
    [rows, bytes, untilMs, throughN].every(Number.isSafeInteger);
  try {
    const { dropped, exceededBytes } = JSON.parse(text) as DropNote;
    return { dropped: dropped.filter(isGood), ...(Number.isSafeInteger(exceededBytes) && { exceededBytes }) };
  } catch {
    // `kron doctor` then reports the rows as missing.
    return { dropped: [] };
  }
}
