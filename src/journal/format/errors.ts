/** Problems of the journal: notices of those that were handled and that an operator should know, and errors for a disk that fails. */

import { isKronError, KronError, messageOf } from "../../primitives/errors.ts";
import type { Skipped } from "./base.ts";

/** A notice for the log. */
export type JournalNotice =
  /** The file system does not store owners and modes, so other users of this machine may be able to read and change the directory. */
  | { readonly kind: "modes-not-kept"; readonly directory: string }
  /** An incomplete write was found at the end and set aside. Nothing in it was acknowledged as synced. */
  | {
      readonly kind: "torn-tail-cut";
      readonly segment: string;
      readonly offset: number;
      /** The size; 0 if none of it had reached the disk. */
      readonly bytes: number;
      /** The file with these bytes, if there are any. */
      readonly savedAs: string | undefined;
      /** The first missing index. */
      readonly firstIndex: number;
    }
  /** Damaged bytes were skipped. The snapshot has their entries, or they had none. */
  | ({ readonly kind: "damage-skipped" } & Skipped)
  /**
   * The sidecar was missing or unreadable, and was created again. Until then it could not prove that the journal is
   * complete.
   */
  | { readonly kind: "sidecar-rebuilt"; readonly path: string }
  /** The sidecar could not be written. Reported once until it works again. */
  | { readonly kind: "sidecar-stale"; readonly path: string; readonly cause: unknown }
  /** A sync had failed before the last stop. The data was written and synced again. */
  | { readonly kind: "tail-rewritten"; readonly segment: string; readonly offset: number; readonly bytes: number }
  /** The disk refused a batch. Reported once until a write works again. */
  | { readonly kind: "write-refused"; readonly entries: number; readonly error: KronError }
  /** The next segment is smaller than planned, as the disk is nearly full. Reported once until one has its size. */
  | { readonly kind: "space-runs-out"; readonly path: string }
  /** The next segment could not be prepared. Reported once until one is ready. */
  | { readonly kind: "next-segment-failed"; readonly cause: unknown }
  /** An old segment could not be removed. The next drop tries again. Reported once until one works. */
  | { readonly kind: "drop-failed"; readonly file: string; readonly cause: unknown };

/** Receives notices; must not throw. */
export type Report = (notice: JournalNotice) => void;

/** The error after a failed sync. It is final, because it is unknown which data is on the disk. */
export function syncFailure(cause: unknown): KronError {
  if (isKronError(cause)) return cause;
  return new KronError(
    "KRON_JOURNAL_FAILED",
    `A sync failed, so Kron can confirm no more changes: ${messageOf(cause)}`,
    {
      cause,
      hint: "Check the disk, then start again: recovery keeps all confirmed changes",
    },
  );
}

/** Whether a call failed because the disk or the user's quota is full. */
export function isFullDisk(cause: unknown): boolean {
  const { code } = cause as NodeJS.ErrnoException;
  return code === "ENOSPC" || code === "EDQUOT";
}

/** The error for a write that the disk refused and that left nothing there. */
export function writeRefusal(what: string, cause: unknown): KronError {
  if (isKronError(cause)) return cause;
  const isFull = isFullDisk(cause);
  return new KronError(
    isFull ? "KRON_DISK_FULL" : "KRON_WRITE_REFUSED",
    `The disk refused ${what}: ${messageOf(cause)}`,
    {
      cause,
      hint: `${isFull ? "Free some space" : "Check the disk and its mount"}; Kron continues by itself once the disk accepts writes`,
    },
  );
}
