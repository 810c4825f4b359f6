/** An export has no ID for a reservation, so it carries each one's entry, followed by its 16-bit part number. */

import { isFinishedStatus, Status } from "../../model/runs/outcome.ts";
import { Entries, type Entry, entryBytes, partCount, taskHashBits } from "./tombstone-entries.ts";

interface ImportedReservation {
  readonly number: number;
  readonly hash: readonly [number, number];
  readonly entry: Entry;
}

const exportedBytes = entryBytes + 2;
const maxChunkBytes = 4_096 * exportedBytes;

export function* exportReservations(parts: readonly (Entries | undefined)[]): Generator<Uint8Array, void> {
  const chunk = new Uint8Array(maxChunkBytes);
  const view = new DataView(chunk.buffer);
  let length = 0;

  for (const [number, part] of parts.entries()) {
    for (let at = 0; part !== undefined && at < part.length; at += entryBytes) {
      if (!part.sorted().isReservationAt(at)) continue;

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

  const source = new Entries(bytes, bytes.length);
  const { view } = source;
  const parsed = Array.from({ length: bytes.length / exportedBytes }, (_, position): ImportedReservation => {
    const at = position * exportedBytes;
    const hash = [view.getUint32(at, true), view.getUint32(at + 4, true) >>> taskHashBits] as const;
    return { number: view.getUint16(at + entryBytes, true), hash, entry: source.read(at) };
  });
  return parsed.every(isValid) ? parsed : undefined;
}

function isValid({ number, entry: { isReservation, rowCount, status } }: ImportedReservation): boolean {
  const isReservable = isFinishedStatus(status) && status !== Status.CANCELLED;
  return number < partCount && isReservation === true && rowCount === 1 && isReservable;
}
