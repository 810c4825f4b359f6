/** What an attempt may be told when it saves its cursor or a step. */

import { KronError, type KronErrorCode } from "../../../primitives/errors.ts";

/** The errors from a log that can't take a change for now, through no fault of the change. */
export const unwritableCodes: readonly KronErrorCode[] = [
  "KRON_DISK_FULL",
  "KRON_WRITE_FAILED",
  "KRON_TOO_MANY_WRITES",
];

/**
 * The errors from a save that reach a remote handler's `LedgerSaver`. After any other, such as a failover, its
 * connection sends the save again.
 */
export const saveRejectionCodes: readonly KronErrorCode[] = [
  "KRON_LEASE_LOST",
  "KRON_PAYLOAD_INVALID",
  "KRON_BACKLOG_FULL",
  "KRON_LIMIT_REACHED",
  ...unwritableCodes,
];

/** Why an attempt has to stop once it has saved. */
export const saveStopReasons = ["paused", "requested", "replaced", "timer-cancelled"] as const;

export type SaveStopReason = (typeof saveStopReasons)[number];

/** The error for a save from an attempt that's no longer current. */
export function staleSaveError(): KronError {
  return new KronError("KRON_LEASE_LOST", "Cannot save a cursor or a step, because this attempt has ended", {
    hint: "Let this error stop the handler. Another attempt may already be running",
  });
}
