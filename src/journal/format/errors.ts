/** Notices about problems that the journal handled but an operator should know about, and errors for disk failures. */

import { otherOwnerHint, type PermissionsNotice } from "../../disk/directory.ts";
import { isOthersFileIn } from "../../disk/ownership.ts";
import { isError, isKronError, KronError, messageOf } from "../../primitives/errors.ts";
import type { SkippedDamage } from "./base.ts";

/** A non-fatal problem to be logged. */
export type JournalNotice =
  | PermissionsNotice
  /**
   * A torn write at the end of the journal was moved to a separate file. None of it had been acknowledged as synced.
   */
  | {
      readonly kind: "torn-tail-truncated";
      readonly segment: string;
      readonly offset: number;
      /** 0 if none of the write reached the disk. */
      readonly bytes: number;
      /** Where the removed bytes were saved, if there were any. */
      readonly savedAs: string | undefined;
      /** The first missing index. */
      readonly firstIndex: number;
    }
  /** The directory only has the changes through `lastIndex`, although its files show that there were later ones. */
  | {
      readonly kind: "recovered";
      readonly lastIndex: number;
      /** The time of that entry. */
      readonly keptUntilMs: number;
      /** The files that hold what was set aside. */
      readonly savedAs: readonly string[];
    }
  /** The subdirectory at `path` has data too, which isn't being used. */
  | { readonly kind: "second-journal"; readonly path: string }
  /** Damaged bytes were skipped, because they held no entries or the snapshot covers them. */
  | ({ readonly kind: "damage-skipped" } & SkippedDamage)
  /**
   * The sync marker was missing or unreadable and has been recreated. Without it, recovery couldn't prove that the
   * journal is complete.
   */
  | { readonly kind: "sync-marker-rebuilt"; readonly path: string }
  /** The sync marker couldn't be written. Not reported again until a write has succeeded. */
  | { readonly kind: "sync-marker-stale"; readonly path: string; readonly cause: unknown }
  /** A sync failed before the last shutdown, so the data was rewritten and synced again. */
  | { readonly kind: "tail-rewritten"; readonly segment: string; readonly offset: number; readonly bytes: number }
  /** A batch couldn't be written. Not reported again until a write has succeeded. */
  | { readonly kind: "write-failed"; readonly entries: number; readonly error: KronError }
  /**
   * The next segment is smaller than planned because the disk is nearly full. Not reported again until a segment
   * reaches its full size.
   */
  | { readonly kind: "low-disk-space"; readonly path: string }
  /** The next segment couldn't be preallocated. Not reported again until the journal has rotated. */
  | { readonly kind: "next-segment-failed"; readonly cause: unknown }
  /**
   * An old segment couldn't be deleted, and the next drop will retry. Not reported again until a deletion has
   * succeeded.
   */
  | { readonly kind: "drop-failed"; readonly file: string; readonly cause: unknown };

/** Receives notices. Must not throw. */
export type ReportNotice = (notice: JournalNotice) => void;

/** Creates the error for a failed sync. It's fatal, because we no longer know what's on disk. */
export function syncFailedError(cause: unknown): KronError {
  if (isKronError(cause)) return cause;
  return new KronError(
    "KRON_JOURNAL_FAILED",
    `A disk sync failed, so Kron can't accept any more changes: ${messageOf(cause)}`,
    {
      cause,
      hint: "Check the disk, then restart. Changes that were already synced are safe",
    },
  );
}

/** Whether a system call failed because the disk is full or the user's quota is exhausted. */
export function isDiskFull(cause: unknown): boolean {
  const { code } = cause as NodeJS.ErrnoException;
  return code === "ENOSPC" || code === "EDQUOT";
}

/** Creates the error for a write that failed and was rolled back. */
export function writeFailedError(what: string, cause: unknown): KronError {
  if (isKronError(cause)) return cause;
  const isFull = isDiskFull(cause);
  return new KronError(
    isFull ? "KRON_DISK_FULL" : "KRON_WRITE_FAILED",
    `Cannot write ${what} to disk: ${messageOf(cause)}`,
    {
      cause,
      hint: `${isFull ? "Free up disk space" : "Check the disk and how it's mounted"}. Kron will resume automatically once writes succeed`,
    },
  );
}

/** Wraps a file system error in a `KronError`. Returns any other error unchanged. */
export function toOpenError(error: unknown, directory: string, action = "open the journal in"): unknown {
  if (isKronError(error) || !isError(error) || !("code" in error)) return error;

  const isFull = isDiskFull(error);
  const isOthers = error.code === "EACCES" && "path" in error && isOthersFileIn(directory, String(error.path));
  const hint = isOthers
    ? otherOwnerHint(directory)
    : "Check the disk and the directory's owner and permissions, or choose another directory with dataDir or KRON_HOME";
  return new KronError(
    isFull ? "KRON_DISK_FULL" : "KRON_DIR_UNUSABLE",
    `Cannot ${action} ${directory}: ${error.message}`,
    { cause: error, hint: isFull ? "Free up disk space" : hint },
  );
}

/**
 * Like `toOpenError`, for work that can also fail with the network's or the application's errors, which have no `path`.
 */
export function toDirectoryError(error: unknown, directory: string): unknown {
  return isError(error) && "syscall" in error && "path" in error ? toOpenError(error, directory, "use") : error;
}
