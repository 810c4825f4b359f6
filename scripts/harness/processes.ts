/** Liveness checks and cleanup for processes that tests start. */

import type { ChildProcess } from "node:child_process";
import { readFileSync } from "node:fs";
import { Reaper } from "../../src/system/process/reaper.ts";
import { systemClock, systemRandom } from "../../src/system/system.ts";
import { quiet } from "./quiet.ts";

let reaper: Reaper | undefined;

/**
 * Kills the process group led by `child` when this process exits, for any reason. The runner can't, because it doesn't
 * know about that group.
 */
export function killOnExit(child: ChildProcess): void {
  reaper ??= new Reaper({ clock: systemClock(), random: systemRandom(), logger: quiet, graceMs: 1_000 });
  if (child.pid !== undefined) child.once("close", reaper.watch(child.pid));
}

/** Whether the process exists and isn't a zombie. */
export function isAlive(pid: number): boolean {
  try {
    process.kill(pid, 0);
  } catch {
    return false;
  }
  try {
    // The state is field 3 in proc(5), after the parenthesized name.
    return !/\) [ZX] /.test(readFileSync(`/proc/${pid}/stat`, "latin1"));
  } catch {
    // Either the process exited between the two checks, or this isn't Linux.
    return process.platform !== "linux";
  }
}
