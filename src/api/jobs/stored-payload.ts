/** Helps calls with the payloads that are kept in files. */

import type { State } from "../../core/state/state.ts";
import { KronError } from "../../primitives/errors.ts";

/** Lets a call wait for a payload of up to `maxBytes` without blocking the engine. See `PayloadFiles.fetch`. */
export function fetchPayload(
  { timers }: State,
  id: string,
  maxBytes = Number.POSITIVE_INFINITY,
): Promise<void> | undefined {
  const { large } = timers.payloads;
  const timerIndex = large.filedCount === 0 ? undefined : timers.indexOf(id);
  return timerIndex === undefined || large.bytesOf(timerIndex) > maxBytes ? undefined : large.fetch(timerIndex);
}

/** The error for a call that would reuse a lost payload, and so let a job run without one. */
export function cannotReusePayloadError(): KronError {
  return new KronError("KRON_PAYLOAD_LOST", "The stored payload was damaged on disk", {
    hint: "Update the payload first",
  });
}
