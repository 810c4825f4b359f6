/**
 * The files that a recovery or a repair has set aside. They may have removed jobs, but also the only record of lost ones,
 * so they stay for a day unless someone asks for an erasure. Functions throw disk errors.
 */

import { join } from "node:path";
import { dayMs } from "../../core/time/units.ts";
import { removeIfExists } from "../../disk/files.ts";
import type { Disk } from "../../ports.ts";
import { ignoreErrors } from "../../primitives/errors.ts";

/** The number is when the file was set aside. */
const namePattern = /^kron\.(?:aof\.torn-|snapshot.*\.damaged-)(\d*)/;

export interface SetAsideFile {
  readonly name: string;
  readonly keptUntilMs: number;
}

export function listSetAsideFiles(directory: string, disk: Disk): SetAsideFile[] {
  return disk.list(directory).flatMap((name) => {
    const [, atMs] = namePattern.exec(name) ?? [];
    return atMs === undefined ? [] : { name, keptUntilMs: Number(atMs) + dayMs };
  });
}

/** A time that's more than a day ahead came from a wrong clock, and would keep the file for good. */
export function isRecent({ keptUntilMs }: SetAsideFile, nowMs: number): boolean {
  return nowMs < keptUntilMs && keptUntilMs < nowMs + 2 * dayMs;
}

/** Returns the names of those that are left. The caller must sync the directory. */
export function deleteSetAsideFiles(directory: string, disk: Disk, files: readonly SetAsideFile[]): string[] {
  const names = files.map(({ name }) => name);
  for (const name of names) ignoreErrors(() => removeIfExists(disk, join(directory, name)));
  return names.filter((name) => disk.exists(join(directory, name)));
}
