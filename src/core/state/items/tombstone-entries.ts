/**
 * The four kinds of entry in the tombstone table, and their 16 little-endian bytes:
 *
 *     0          4                                8           14                        15
 *     | hash: 32 | hash: 20, hash of the task: 12 | place: 48 | status: 4, outcome: 4   | rows: 8 |
 *
 *     kind          place           status                  rows
 *     job           lastRow         any                     at least 1
 *     timerJob      lastRow         dead or dismissed       0
 *     removal       throughRow      cancelled               0
 *     reservation   finishedByMs    has its top bit set     1
 *
 * The top bit of the outcome is `isIdDisposable`. Outside this file, an entry's *place* is only a number to group it by.
 */

import { outcomeCode, Status } from "../../model/runs/outcome.ts";
import type { Reservation } from "./reservations.ts";

/** What's retained about an evicted item. */
export interface Tombstone {
  /** The sequence number of its newest history row. */
  readonly lastRow: number;
  /** Its `Status`, and the `outcomeCode` of that row. */
  readonly status: number;
  readonly lastOutcome: number;
  /** How many history rows it had, capped at 255. A timer's job has none, because its rows belong to the timer. */
  readonly rowCount: number;
  /** See `taskHashOf`. */
  readonly taskHash: number;
  /** Whether no caller will repeat its ID, which then needs no reservation. */
  readonly isIdDisposable?: boolean;
}

export type Entry = JobEntry | RemovalEntry | ReservationEntry;

/** An evicted one-time item, or a recurring timer's dead job. */
export interface JobEntry {
  readonly kind: "job" | "timerJob";
  readonly tombstone: Tombstone;
}

/** Hides the rows of a recurring timer's job, through `throughRow`. */
export interface RemovalEntry {
  readonly kind: "removal";
  readonly throughRow: number;
}

export interface ReservationEntry {
  readonly kind: "reservation";
  readonly reservation: Reservation;
  readonly lastOutcome: number;
}

/** The cap on a tombstone's `rowCount`. */
export const maxCountedRows = 255;
export const entryBytes = 16;
export const taskHashBits = 12;
export const taskHashMask = (1 << taskHashBits) - 1;

const reservationBit = 0x80;
const disposableBit = 0x08;
const successByte = (Status.COMPLETED << 4) | outcomeCode("SUCCEEDED");

export function entryOf(tombstone: Tombstone): JobEntry {
  return { kind: tombstone.rowCount === 0 ? "timerJob" : "job", tombstone };
}

export function placeOf(entry: Entry): number {
  if (entry.kind === "reservation") return entry.reservation.finishedByMs;
  return entry.kind === "removal" ? entry.throughRow : entry.tombstone.lastRow;
}

/** Like `placeOf`, without decoding the entry. */
export function placeAt(view: DataView, at: number): number {
  return view.getUint32(at + 8, true) + view.getUint16(at + 12, true) * 2 ** 32;
}

export function isReservationAt(view: DataView, at: number): boolean {
  return (view.getUint8(at + 14) & reservationBit) !== 0;
}

export function rowCountAt(view: DataView, at: number): number {
  return view.getUint8(at + 15);
}

/** Whether the entry is about a history row after `row`. A reservation isn't about any. */
export function isAfterRowAt(view: DataView, at: number, row: number): boolean {
  return !isReservationAt(view, at) && placeAt(view, at) > row;
}

/** Whether the entry is a one-time job that completed with a success, as nearly all are. Its place is its last row. */
export function isSuccessAt(view: DataView, at: number): boolean {
  return (view.getUint8(at + 14) & ~disposableBit) === successByte && rowCountAt(view, at) > 0;
}

export function readEntry(view: DataView, at: number): Entry {
  const place = placeAt(view, at);
  const stateByte = view.getUint8(at + 14);
  const status = (stateByte >> 4) & 7;
  const lastOutcome = stateByte & 7;
  const rowCount = rowCountAt(view, at);
  const taskHash = view.getUint32(at + 4, true) & taskHashMask;

  if (isReservationAt(view, at))
    return { kind: "reservation", reservation: { finishedByMs: place, status, taskHash }, lastOutcome };
  if (rowCount === 0 && status === Status.CANCELLED) return { kind: "removal", throughRow: place };

  const tombstone = { lastRow: place, status, lastOutcome, rowCount, taskHash };
  return entryOf((stateByte & disposableBit) === 0 ? tombstone : { ...tombstone, isIdDisposable: true });
}

/** Writes all of an entry but its ID's hash. */
export function writeEntry(view: DataView, at: number, entry: Entry): void {
  const place = placeOf(entry);
  view.setUint32(at + 8, place, true);
  view.setUint16(at + 12, Math.floor(place / 2 ** 32), true);

  if (entry.kind === "removal") {
    writeRest(view, at, 0, Status.CANCELLED << 4, 0);
  } else if (entry.kind === "reservation") {
    const { taskHash, status } = entry.reservation;
    writeRest(view, at, taskHash, reservationBit | (status << 4) | entry.lastOutcome, 1);
  } else {
    const { taskHash, status, lastOutcome, isIdDisposable, rowCount } = entry.tombstone;
    const stateByte = (status << 4) | (isIdDisposable ? disposableBit : 0) | lastOutcome;
    writeRest(view, at, taskHash, stateByte, Math.min(rowCount, maxCountedRows));
  }
}

function writeRest(view: DataView, at: number, taskHash: number, stateByte: number, rowCount: number): void {
  view.setUint32(at + 4, (view.getUint32(at + 4, true) & ~taskHashMask) | taskHash, true);
  view.setUint8(at + 14, stateByte);
  view.setUint8(at + 15, rowCount);
}
