/** The files that an erasure deletes, or checks are gone. Functions return the names of those that are left. */

import { readdir, rm, rmdir, stat } from "node:fs/promises";
import { dirname, join, relative } from "node:path";
import { parseRunId } from "../../core/model/runs/run.ts";
import { findSealed } from "../../disk/files.ts";
import { isMissing, runIdOfFile, runLogsPath } from "../../output/run-log-paths.ts";
import type { Disk } from "../../ports.ts";
import { payloadFileName, payloadsPath } from "../../snapshot/payloads/payload-paths.ts";

/** Returns the paths of the matching runs' captured output, by run. */
export async function listOutput(directory: string, matches: (run: number) => boolean): Promise<Map<number, string[]>> {
  const entries = await readdir(runLogsPath(directory), { recursive: true, withFileTypes: true }).catch((error) => {
    if (isMissing(error)) return [];
    throw error;
  });

  const paths = new Map<number, string[]>();
  for (const entry of entries) {
    const run = entry.isFile() ? parseRunId(runIdOfFile(entry.name) ?? "") : undefined;
    if (run !== undefined && matches(run)) paths.getOrInsert(run, []).push(join(entry.parentPath, entry.name));
  }
  return paths;
}

/** Like `listOutput`, for the runs that last printed before `beforeMs`. */
export async function listOutputBefore(directory: string, beforeMs: number): Promise<Map<number, string[]>> {
  const output = await listOutput(directory, () => true);
  for (const [run, paths] of output) {
    const stats = await Promise.all(paths.map((path) => stat(path, { throwIfNoEntry: false })));
    if (stats.some((each) => each !== undefined && each.mtimeMs >= beforeMs)) output.delete(run);
  }
  return output;
}

export async function deleteOutput(
  directory: string,
  output: ReadonlyMap<number, readonly string[]>,
  isLive: (run: number) => boolean,
): Promise<string[]> {
  const left: string[] = [];
  for (const [run, paths] of output) {
    for (const path of isLive(run) ? [] : paths) {
      await rm(path, { force: true }).catch(() => left.push(relative(directory, path)));
      // It's named after the timer. This fails if it has other files.
      await rmdir(dirname(path)).catch(() => undefined);
    }
  }
  return left;
}

/** This also covers the checkpointer's deletions, which it has no need to sync. */
export function syncDeletions(directory: string, disk: Disk): void {
  disk.syncDirectory(directory);
  if (disk.exists(payloadsPath(directory))) disk.syncDirectory(payloadsPath(directory));
}

/** Finds the journal segments with entries through `index`, and these payload files. */
export function findOldFiles(
  directory: string,
  disk: Disk,
  index: number,
  payloadFileIds: readonly number[],
): string[] {
  const segments = findSealed(disk.list(directory)).filter(({ firstIndex }) => firstIndex <= index);
  const payloadPaths = payloadFileIds.map((id) => payloadsPath(directory, payloadFileName(id)));
  return [
    ...segments.map(({ name }) => name),
    ...payloadPaths.filter((path) => disk.exists(path)).map((path) => relative(directory, path)),
  ];
}
