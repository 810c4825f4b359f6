/**
 * The processes that execute runs for a runtime. If the runtime is killed, their runs continue, and the next runtime waits for these
 * processes to claim them. A directory has their names in a file.
 */

import { readFileSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { processSpace } from "../ipc/process-space.ts";
import { quietly } from "../journal/files.ts";
import { isThere, markProcess, readBootId } from "../journal/lock.ts";
import { randomId, systemRandom } from "../system/system.ts";

const fileName = "kron.attached";

/** A new name for an attached runtime of this process. Other processes of the machine can see from it whether the process has ended. */
export function attachedName(): string {
  const { pid, startTicks } = markProcess(process.pid);
  return [processSpace(), pid, startTicks, randomId(systemRandom(), 4)].join("/");
}

/** False if the process of this name has ended. The ids of another container or machine say nothing here. */
export function mayBeThere(name: string): boolean {
  const [space, pid, startTicks] = name.split("/");
  return space !== processSpace() || isThere({ pid: Number(pid), startTicks: Number(startTicks) });
}

/** Stores the names of the processes. */
export function noteAttached(directory: string, names: readonly string[]): void {
  const path = join(directory, fileName);
  // If this fails, a runtime that was not attached itself repeats their runs at once.
  quietly(() => {
    writeFileSync(`${path}.next`, JSON.stringify({ bootId: readBootId(), names }), { mode: 0o600 });
    renameSync(`${path}.next`, path);
  });
}

/** The stored names of the processes that may still be there. */
export function readAttached(directory: string): readonly string[] {
  try {
    const { bootId, names } = JSON.parse(readFileSync(join(directory, fileName), "utf8"));
    return bootId === readBootId() ? (names as string[]).filter(mayBeThere) : [];
  } catch {
    // No process has attached, or the machine lost power while the file was written.
    return [];
  }
}
