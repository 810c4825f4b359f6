/**
 * Finds the processes that a child process has started: those in its process group, and on Linux also those that have left the group.
 * These still have its mark (`reaper.ts`) in their environment, unless they were given a new environment.
 */

import { readdirSync, readFileSync } from "node:fs";
import type { Clock } from "../ports.ts";
import { type ChildKind, graceMsDefault, markPrefix, markVariable } from "./reaper.ts";

const checkMs = 50;

/** The process group `pgid` if it has a process, and the groups of all processes with this mark. */
export function liveGroups(pgid: number, mark: string): number[] {
  if (process.platform !== "linux") return signalGroup(pgid, 0) ? [pgid] : [];
  const found = liveProcesses().filter(({ pid, group }) => group === pgid || hasMark(pid, mark));
  return [...new Set(found.map(({ group }) => group))];
}

/** Sends a signal to a process group. False when there is none. */
export function signalGroup(pgid: number, signal: NodeJS.Signals | 0): boolean {
  try {
    return pgid > 1 && process.kill(-pgid, signal);
  } catch {
    // The group has ended.
    return false;
  }
}

/** Resolves with true when `isOver` says so, or with false after `timeoutMs`. */
export async function poll(clock: Clock, timeoutMs: number, isOver: () => boolean): Promise<boolean> {
  const beginMs = clock.monotonicMs();
  while (!isOver()) {
    const waitedMs = clock.monotonicMs() - beginMs;
    if (waitedMs >= timeoutMs) return false;
    // A check reads a file of each process of the machine, so checks become rarer.
    const delayMs = Math.min(Math.max(checkMs, waitedMs / 10), timeoutMs - waitedMs);
    await new Promise<void>((resolve) => clock.wakeAfter(delayMs, resolve));
  }
  return true;
}

/** Whether the process `ownerPid` was killed, and child processes of this kind still run. Only Linux can find them. */
export function hasOrphans(ownerPid: number | undefined, kind: ChildKind): boolean {
  if (ownerPid === undefined || process.platform !== "linux") return false;
  // In a container, this process may have the id of the killed one.
  if (ownerPid !== process.pid && readProcess(ownerPid) !== undefined) return false;
  return liveProcesses().some(({ pid }) => pid !== process.pid && hasMark(pid, markPrefix(ownerPid, kind)));
}

/** How long they can run. Their reaper counts its grace in steps, which take longer on a busy machine. */
export const orphansMsMax = 2 * graceMsDefault;

interface LiveProcess {
  readonly pid: number;
  readonly group: number;
}

function liveProcesses(): LiveProcess[] {
  try {
    return readdirSync("/proc").flatMap((name) => (/^\d/.test(name) ? (readProcess(Number(name)) ?? []) : []));
  } catch {
    // /proc is not mounted.
    return [];
  }
}

/** Undefined for a process that has ended, also if no parent has noticed that yet. */
function readProcess(pid: number): LiveProcess | undefined {
  const stat = readOrEmpty(`/proc/${pid}/stat`);
  // See proc_pid_stat(5). The name of the program may contain spaces, and ends with the last parenthesis.
  const [, state = "Z", , group] = stat.slice(stat.lastIndexOf(")")).split(" ");
  return state === "Z" ? undefined : { pid, group: Number(group) };
}

function hasMark(pid: number, mark: string): boolean {
  return readOrEmpty(`/proc/${pid}/environ`).includes(`${markVariable}=${mark}`);
}

function readOrEmpty(path: string): string {
  try {
    return readFileSync(path, "latin1");
  } catch {
    // The process has ended, or belongs to another user.
    return "";
  }
}
