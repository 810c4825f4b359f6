/** An export has no ID for a reservation, so it carries each one's entry, followed by its 16-bit part number. */

import { isFinishedStatus, Status } from "../../model/runs/outcome.ts";
import { type Entry, entryBytes, isReservationAt, readEntry, rowCountAt, taskHashBits } from "./tombstone-entries.ts";
import { type Part, partCount } from "./tombstone-part.ts";

interface ImportedReservation {
  readonly number: number;
  readonly hash: readonly [number, number];
  readonly entry: Entry;
}

const exportedBytes = entryBytes + 2;
const maxChunkBytes = 4_096 * exportedBytes;

export function* exportReservations(parts: readonly (Part | undefined)[]): Generator<Uint8Array, void> {
  const chunk = new Uint8Array(maxChunkBytes);
  const view = new DataView(chunk.buffer);
  let length = 0;

  for (const [number, part] of parts.entries()) {
    for (let at = 0; part !== undefined && at < part.length; at += entryBytes) {
      if (!isReservationAt(part.sorted().view, at)) continue;

      chunk.set(part.bytes.subarray(at, at + entryBytes), length);
      view.setUint16(length + entryBytes, number, true);
      length = (length + exportedBytes) % maxChunkBytes;
      if (length === 0) yield chunk.slice();
    }
  }
  if (length > 0) yield chunk.slice(0, length);
}

/** Returns undefined unless `bytes` holds nothing but reservations. */
export function parseReservations(bytes: Uint8Array): ImportedReservation[] | undefined {
  if (bytes.length % exportedBytes !== 0) return undefined;

  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  const parsed: ImportedReservation[] = [];
  for (let at = 0; at < bytes.length; at += exportedBytes) {
    const number = view.getUint16(at + entryBytes, true);
    const entry = readEntry(view, at);
    if (number >= partCount || rowCountAt(view, at) !== 1 || !isValidReservation(entry)) return undefined;

    parsed.push({ number, hash: [view.getUint32(at, true), view.getUint32(at + 4, true) >>> taskHashBits], entry });
  }
  return parsed;
}

function isValidReservation(entry: Entry): boolean {
  if (entry.kind !== "reservation") return false;
  return isFinishedStatus(entry.reservation.status) && entry.reservation.status !== Status.CANCELLED;
}
