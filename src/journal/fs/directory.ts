/**
 * Prepares the data directory. A new one, or one that only Kron uses, is made private. One that others could change is
 * refused.
 */

import { dirname, join } from "node:path";
import type { Disk } from "../../ports.ts";
import { KronError } from "../../primitives/errors.ts";
import type { Report } from "../format/errors.ts";
import { rejectBuildOutput } from "./build-output.ts";
import { createFile, quietly } from "./files.ts";
import { exposure, keepsModes, makePrivate, mayBecomePrivate, userOfProcess } from "./ownership.ts";

/**
 * Makes sure that `directory` belongs to this user and that nobody else can enter it. Creates it (0700) when it is missing. An existing one
 * is made private only if it is empty or holds a journal of this user. Reports `modes-not-kept` if the mount decides who may enter. Throws
 * `KRON_DIR_UNUSABLE`.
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

/** Keeps tokens and payloads out of a Git repository. An existing file stays. */
function keepOutOfRepositories(directory: string, disk: Disk): void {
  const path = join(directory, ".gitignore");
  if (!disk.exists(path)) createFile(disk, path, Buffer.from("*\n"));
}

/** False where the file system keeps no modes. */
function isMadePrivate(directory: string, disk: Disk, uid: number | undefined, keeps: typeof keepsModes): boolean {
  const found = disk.stat(directory);
  if (found === undefined) throw unusable(directory, "nothing is there", "Check the path");
  if (found.kind !== "directory") {
    throw unusable(directory, "it is not a directory (symbolic links are not followed)", "Give the real path");
  }
  let why = exposure(found, uid);
  if (why === undefined) return true;
  if (found.uid === uid) {
    const names = disk.list(directory);
    const foreign = names.find((name) => name.startsWith("kron.") && disk.stat(join(directory, name))?.uid !== uid);
    if (foreign !== undefined) why = `${why}, and ${foreign} belongs to another user`;
    else if (mayBecomePrivate(names, true)) {
      makePrivate(directory, names);
      const made = disk.stat(directory);
      if (made !== undefined && exposure(made, uid) === undefined) return true;
    }
  }
  if (!keeps(directory)) return false;
  const hint = found.uid === uid ? `If no other user needs it: chmod 700 ${directory}` : "Run as its owner";
  throw unusable(directory, why, hint);
}

function unusable(directory: string, why: string, hint: string): KronError {
  return new KronError("KRON_DIR_UNUSABLE", `Expected a private directory at ${directory}: ${why}`, { hint });
}
