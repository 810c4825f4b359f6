/** Problems of snapshots: notices of those that were handled and that an operator should know, and the errors of the stores. */

import { constants } from "node:os";
import { dirname } from "node:path";
import { codeOf, isKronError, KronError } from "../primitives/errors.ts";
import { diskSpace } from "../system/disk-space.ts";
import type { LmdbResult } from "./backends/lmdb-job.ts";

/** A notice for the log. */
export type SnapshotNotice =
  /** LMDB does not work here, so snapshots are plain files. */
  | { readonly kind: "snapshot-in-plain-file"; readonly reason: string }
  /** The snapshot could not be used and was set aside. The state came from the source in `rebuiltFrom`. */
  | {
      readonly kind: "snapshot-set-aside";
      readonly path: string;
      readonly cause: unknown;
      readonly rebuiltFrom: "older-snapshot" | "journal";
    }
  /** A block of history is damaged, and its rows are left out. Reported once. */
  | { readonly kind: "history-damaged"; readonly series: string; readonly firstN: number }
  /** History could not be written for a long time, and took too much memory. */
  | { readonly kind: "history-lost"; readonly cause: unknown }
  /** Rows are neither stored nor recorded as dropped, because files were truncated or deleted. Reported at startup. */
  | { readonly kind: "history-missing"; readonly rows: number }
  /** Dead runs were dropped to stay within `history.size`, which is `sizeBytes`. Reported once. */
  | { readonly kind: "dead-runs-pruned"; readonly sizeBytes: number }
  /** Old history could not be removed. The next checkpoint tries again. */
  | { readonly kind: "history-not-dropped"; readonly cause: unknown }
  /** A checkpoint failed, and will be repeated. Reported once until one succeeds. The journal keeps everything meanwhile. */
  | { readonly kind: "checkpoint-failed"; readonly cause: unknown };

/** Receives notices; must not throw. */
export type ReportSnapshot = (notice: SnapshotNotice) => void;

const wayOut = "Run `kron doctor`; the older generation or a backup may hold what this file does not";

/** `KRON_SNAPSHOT_CORRUPT` for the file at `path`. */
export function corruptError(path: string, what: string, cause?: unknown): KronError {
  return new KronError("KRON_SNAPSHOT_CORRUPT", `${what} in ${path}`, { hint: wayOut, details: { path }, cause });
}

/** The error for a failed read of `path`. An unreadable medium counts as damage. */
export function readError(path: string, cause: unknown): KronError {
  if (isKronError(cause)) return cause;
  if (codeOf(cause) === "EIO") return corruptError(path, "Unreadable bytes", cause);
  return new KronError("KRON_SNAPSHOT_FAILED", `Cannot read ${path}`, { cause, details: { path } });
}

/** The error for a failed write of `path`. Errors of Kron itself stay unchanged. */
export function writeError(path: string, cause: unknown): KronError {
  if (isKronError(cause)) return cause;
  const code = codeOf(cause);
  if (code === "ENOSPC" || code === "EDQUOT") return fullError(path, cause);
  return new KronError("KRON_SNAPSHOT_FAILED", `Cannot write ${path}`, { cause, details: { path } });
}

/** `KRON_DISK_FULL` for a write of `path`. */
function fullError(path: string, cause: unknown): KronError {
  return new KronError("KRON_DISK_FULL", `No space to write ${path}`, { cause, details: { path } });
}

/** The error for a snapshot without `what`, which it should have. */
export function missing(what: string): KronError {
  return new KronError("KRON_SNAPSHOT_CORRUPT", `Expected the snapshot to hold ${what}, it does not`, {
    hint: "Run `kron doctor`; restore the newest backup with `kron restore`",
  });
}

const { ENOSPC, EDQUOT, EIO } = constants.errno;
const mapFull = -30792;

/**
 * With less free space than this, a disk counts as full. LMDB reports a partial write as EIO, as it does for a failing
 * disk. A quota is not recognized.
 */
const freeBytesMin = 1024 * 1024;

/** The error for a write of `path` with this `result`: `KRON_DISK_FULL` or `KRON_SNAPSHOT_FAILED`. */
export function lmdbFailure(path: string, result: Exclude<LmdbResult, { kind: "done" }>): KronError {
  if (result.kind === "unavailable") {
    return new KronError("KRON_SNAPSHOT_FAILED", `Expected lmdb to load, got: ${result.reason}`, {
      hint: 'Install lmdb, or use `snapshot: "file"`',
    });
  }
  const { code, message } = result;
  const cause = Object.assign(new Error(message), { code });
  const isFull = code === ENOSPC || code === EDQUOT || code === mapFull;
  if (isFull || (code === EIO && hasNoSpace(dirname(path)))) return fullError(path, cause);
  return new KronError("KRON_SNAPSHOT_FAILED", `Cannot write ${path}: ${message}`, { cause, details: { path } });
}

/** Whether the disk has failed, which may be temporary, and not LMDB. */
export function isDiskTrouble(result: LmdbResult): boolean {
  return result.kind === "failed" && (result.code === ENOSPC || result.code === EDQUOT || result.code === EIO);
}

function hasNoSpace(directory: string): boolean {
  const space = diskSpace(directory);
  return space !== undefined && space.freeBytes < freeBytesMin;
}
