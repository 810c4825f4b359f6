/**
 * Prepares the data directory. A directory that's new or used only by Kron is made private. Any other directory that other users can access
 * is rejected.
 */

import { dirname, join } from "node:path";
import type { Disk } from "../../ports.ts";
import { KronError } from "../../primitives/errors.ts";
import type { Report } from "../format/errors.ts";
import { rejectBuildOutput } from "./build-output.ts";
import { createFile, quietly } from "./files.ts";
import { exposure, keepsModes, makePrivate, mayBecomePrivate, userOfProcess } from "./ownership.ts";

/**
 * Ensures that `directory` is owned by the current user and inaccessible to everyone else, creating it with mode 0700 if needed. An
 * existing directory's mode is changed only if it's empty or contains this user's journal.
 *
 * Reports `modes-not-kept` if the file system doesn't support permissions. Throws `KRON_DIR_UNUSABLE`.
 */
export function prepareDirectory(
  directory: string,
  disk: Disk,
  report: Report = () => undefined,
  userOf = userOfProcess,
  keeps = keepsModes,
): void {
  rejectBuildOutput(directory, disk);
  if (disk.stat(directory) === undefined) {
    disk.makeDirectory(directory);
    disk.syncDirectory(dirname(directory));
  }
  if (!isMadePrivate(directory, disk, userOf(), keeps)) report({ kind: "modes-not-kept", directory });
  quietly(() => keepOutOfRepositories(directory, disk));
}

/** Adds a `.gitignore`, unless there already is one, so tokens and payloads don't get committed. */
function keepOutOfRepositories(directory: string, disk: Disk): void {
  const path = join(directory, ".gitignore");
  if (!disk.exists(path)) createFile(disk, path, Buffer.from("*\n"));
}

/** Returns false if the file system doesn't support permissions. */
function isMadePrivate(directory: string, disk: Disk, uid: number | undefined, keeps: typeof keepsModes): boolean {
  const found = disk.stat(directory);
  if (found === undefined) throw unusable(directory, "it doesn't exist", "Check the path");
  if (found.kind !== "directory") {
    throw unusable(directory, "it isn't a directory (symbolic links aren't followed)", "Use the directory's real path");
  }
  let why = exposure(found, uid);
  if (why === undefined) return true;
  if (found.uid === uid) {
    const names = disk.list(directory);
    const foreign = names.find((name) => name.startsWith("kron.") && disk.stat(join(directory, name))?.uid !== uid);
    if (foreign !== undefined) why = `${why}, and ${foreign} is owned by another user`;
    else if (mayBecomePrivate(names, true)) {
      makePrivate(directory, names);
      const made = disk.stat(directory);
      if (made !== undefined && exposure(made, uid) === undefined) return true;
    }
  }
  if (!keeps(directory)) return false;
  const hint =
    found.uid === uid
      ? `If no other user needs access, run: chmod 700 ${directory}`
      : "Run Kron as the directory's owner";
  throw unusable(directory, why, hint);
}

function unusable(directory: string, why: string, hint: string): KronError {
  return new KronError("KRON_DIR_UNUSABLE", `Cannot use ${directory} as a private data directory: ${why}`, { hint });
}
