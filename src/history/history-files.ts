/**
 * The names of the files of history, in the folder `history` of a data directory.
 *
 *     <series>-<n>.seg    a segment; n is that of its first row, in 16 digits
 *     dropped.json        what was dropped, and why
 *     <name>.fetched      a file from another node that is not in use yet
 */

import { join } from "node:path";
import type { Disk } from "../ports.ts";

/** The name of the file that says what was dropped. */
export const droppedName = "dropped.json";

/** The end of the name of a file from another node. */
export const fetchedEnd = ".fetched";

/** The folder, or a file in it. */
export function historyPath(directory: string, name = ""): string {
  return join(directory, "history", name);
}

/** The name of the segment of a series that begins with this row. */
export function segmentName(series: string, firstN: number): string {
  return `${series}-${String(firstN).padStart(16, "0")}.seg`;
}

/** Whether a name is that of a segment, or `droppedName`. */
export function isHistoryName(name: string): boolean {
  return name === droppedName || /^[a-z]+-\d{16}\.seg$/.test(name);
}

/** All names in the folder, sorted; none if it does not exist. */
export function listHistory(directory: string, disk: Disk): string[] {
  const folder = historyPath(directory);
  return disk.exists(folder) ? disk.list(folder).sort() : [];
}
