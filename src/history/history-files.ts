/**
 * File names in a data directory's `history` subdirectory.
 *
 *     <series>-<n>.seg    a segment, where n is its first row's sequence number in 16 digits
 *     dropped.json        what has been pruned, and why
 *     <name>.fetched      a file from another node that isn't in use yet
 */

import { join } from "node:path";
import type { Disk } from "../ports.ts";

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

/** Whether `name` is a segment or `pruneRecordFileName`. */
export function isHistoryName(name: string): boolean {
  return name === pruneRecordFileName || /^[a-z]+-\d{16}\.seg$/.test(name);
}

/** Lists the history directory, sorted. Returns an empty array if it doesn't exist. */
export function listHistory(directory: string, disk: Disk): string[] {
  const path = historyPath(directory);
  return disk.exists(path) ? disk.list(path).sort() : [];
}
