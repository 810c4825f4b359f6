/** Ended ids in a snapshot: their head as msgpack, and each part as the bytes that it has in memory (`core/state/ended-ids.ts`). */

import type { EndedIds, EndedIdsHead, NumberedPart } from "../core/state/ended-ids.ts";
import { packCopy, unpackValue } from "../journal/codec.ts";
import type { SnapshotBatch, SnapshotStore } from "../ports.ts";
import type { TimeSlice } from "../system/time-slice.ts";
import { allOf, idsHeadKey, idsPartKeyOf, numberOfKey } from "./keys.ts";
import { missing } from "./problems.ts";

/** The head at one instant, and the parts that had changed. */
export interface FrozenIds {
  readonly head: EndedIdsHead;
  readonly parts: readonly NumberedPart[];
}

/** Writes the changes. A snapshot that never had an ended id gets no value. */
export async function writeEndedIds(batch: SnapshotBatch, { head, parts }: FrozenIds, slice: TimeSlice): Promise<void> {
  if (head.some((value) => value !== 0)) batch.put(idsHeadKey, packCopy(head));
  for (const [number, bytes] of parts) {
    if (bytes.length === 0) batch.remove(idsPartKeyOf(number));
    else batch.put(idsPartKeyOf(number), bytes);
    if (slice.spend(bytes.length)) await slice.next();
  }
}

/** Fills the empty `ids`. Throws `KRON_SNAPSHOT_CORRUPT` if some are missing. */
export function loadEndedIds(store: SnapshotStore, ids: EndedIds): void {
  const bytes = store.get(idsHeadKey);
  // The checksum was good, so the value is as it was written.
  const head = bytes === undefined ? ids.head : (unpackValue(bytes, 0, bytes.length) as EndedIdsHead);
  ids.restoreHead(head);
  store.visit(allOf("idsPart"), (key, value) => {
    ids.restorePart(numberOfKey(key), value);
    return true;
  });
  const { 4: size } = head;
  if (ids.size !== size) throw missing("an ended id");
}
