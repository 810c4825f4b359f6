/** What `kron export` and `kron import` agree on. See docs/reference/file-formats.md. */

import { maxPayloadBytes } from "../../core/model/payload.ts";
import { Status } from "../../core/model/runs/outcome.ts";
import { checkStructure } from "../../core/values/untrusted-json.ts";

/** The format version. Bump it whenever older readers could misinterpret an export. */
export const exportFormat = 3;

/** Maps each internal status code to its name in an export. */
export const statusNames: readonly (readonly [code: number, name: string])[] = [
  [Status.ACTIVE, "active"],
  [Status.PAUSED, "paused"],
  [Status.COMPLETED, "completed"],
  [Status.DEAD, "dead"],
  [Status.MISSED, "missed"],
  [Status.DISMISSED, "dismissed"],
  [Status.CANCELLED, "cancelled"],
];

/** Large enough for the biggest payload, even if every character is escaped. */
export const maxLineBytes = 8 * maxPayloadBytes;

/** A value takes at least a byte of a payload. The rest is for the line's other fields. */
const maxLineValues = maxPayloadBytes + 2 ** 18;
/** A line this short is cheap to parse, whatever it contains. */
const maxUncheckedLength = 2 ** 19;

/** Throws `KRON_PAYLOAD_INVALID` if parsing the line would take more memory than any valid payload does. */
export function checkLineStructure(text: string): void {
  if (text.length > maxUncheckedLength) checkStructure(text, maxLineValues);
}

export function statusNameOf(status: number | undefined): string | undefined {
  return statusNames.find(([code]) => code === status)?.[1];
}
