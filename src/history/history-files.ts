/**
 * File names in a data directory's `history` subdirectory.
 *
 *     <series>-<n>.seg    a segment, where n is its first row's sequence number in 16 digits
 *     dropped.json        what has been pruned, and why
 *     <name>.fetched      a file from another node that isn't in use yet
 */

import { join } from "node:path";
import { readSmallFile } from "../disk/files.ts";
import type { Disk } from "../ports.ts";
import { codeOf, isKronError } from "../primitives/errors.ts";
import { readError } from "../snapshot/errors.ts";

/** The file that records what has been pruned. */
export const pruneRecordFileName = "dropped.json";

/** The suffix of a file fetched from another node. */
export const fetchedSuffix = ".fetched";

/** Returns the path of the history directory, or of a file in it. */
export function historyPath(directory: string, name = ""): string {
  return join(directory, "history", name);
}

/** Returns the file name for a segment that starts at row `firstSeq`. */
export function segmentName(series: string, firstSeq: number): string {
  return `${series}-${String(firstSeq).padStart(16, "0")}.seg`;
}

/** The inverse of `segmentName`. */
export function parseSegmentName(name: string): { readonly series: string; readonly firstSeq: number } {
  const [series = "", firstSeq] = name.split(/[-.]/);
  return { series, firstSeq: Number(firstSeq) };
}

/** Whether `name` is a segment or `pruneRecordFileName`. */
export function isHistoryName(name: string): boolean {
  return name === pruneRecordFileName || /^[a-z]+-\d{16}\.seg$/.test(name);
}

/** Lists the history directory, sorted. Returns an empty array if it doesn't exist. */
export function listHistory(directory: string, disk: Disk): string[] {
  const path = historyPath(directory);
  return disk.exists(path) ? disk.list(path).sort() : [];
}

/**
 * Reads a whole file, or returns undefined if it's missing or unusable. Throws `KRON_SNAPSHOT_FAILED` for any other
 * error.
 */
export function readHistoryFile(directory: string, disk: Disk, name: string): Buffer | undefined {
  const path = historyPath(directory, name);
  try {
    return readSmallFile(disk, path);
  } catch (error) {
    if (isFileUnusable(error)) return undefined;
    throw readError(path, error);
  }
}

/** Whether an error is specific to one file, unlike a full disk or a shortage of file descriptors. */
export function isFileUnusable(error: unknown): boolean {
  const code = codeOf(isKronError(error) ? error.cause : error);
  return code === "EIO" || code === "EACCES" || code === "EPERM" || code === "EISDIR";
}
