/** Helps calls with the payloads that are kept in files. */

import type { State } from "../../core/state/state.ts";

/** Lets a call wait for a payload of up to `maxBytes` without blocking the engine. See `PayloadFiles.fetch`. */
export function fetchPayload(
  { items }: State,
  id: string,
  maxBytes = Number.POSITIVE_INFINITY,
): Promise<void> | undefined {
  const { large } = items.payloads;
  const itemIndex = large.filedCount === 0 ? undefined : items.indexOf(id);
  return itemIndex === undefined || large.bytesOf(itemIndex) > maxBytes ? undefined : large.fetch(itemIndex);
}
