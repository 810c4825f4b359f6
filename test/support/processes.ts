/** Processes of tests: whether they live, and an end for those that a test leaves. */

import type { ChildProcess } from "node:child_process";
import { readFileSync } from "node:fs";
import { Reaper } from "../../src/system/process/reaper.ts";
import { systemClock, systemRandom } from "../../src/system/system.ts";
import { quiet } from "./quiet.ts";

let reaper: Reaper | undefined;

/** Ends the process group that `child` leads when this process ends, however it ends. The runner cannot: it does not know the group. */
export function endWithThisProcess(child: ChildProcess): void {
  reaper ??= new Reaper({ clock: systemClock(), random: systemRandom(), logger: quiet, graceMs: 1_000 });
  if (child.pid !== undefined) child.once("close", reaper.watch(child.pid));
}

/** Whether the process is there and not merely waiting to be reaped. */
export function isAlive(pid: number): boolean {
  try {
    process.kill(pid, 0);
  } catch {
    return false;
  }
  try {
    // Field 3 of proc(5), after the name in parentheses; a zombie executes nothing any more.
    return !/\) [ZX] /.test(readFileSync(`/proc/${pid}/stat`, "latin1"));
  } catch {
    // Gone between the two looks, or no Linux.
    return process.platform !== "linux";
  }
}
