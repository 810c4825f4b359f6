/**
 * What a command finds at its path: whether it is a data directory, and whether a runtime holds it. This never takes the lock, as that
 * could prevent a runtime from starting.
 */

import { existsSync, readdirSync, readFileSync, realpathSync, statSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import type { State } from "../core/state/state.ts";
import { firstSocketPath, portName, socketName } from "../ipc/endpoint.ts";
import { lockName } from "../journal/fs/files.ts";
import { isAlive, readHolder } from "../journal/fs/lock.ts";
import { nodeDisk } from "../journal/fs/node-disk.ts";
import type { JournalReading } from "../journal/reader.ts";
import { KronError } from "../primitives/errors.ts";
import { systemClock } from "../system/system.ts";

/** The runtime that wrote last. `ended`: it ended without closing the log. */
export interface RuntimePresence {
  readonly state: "running" | "stopped" | "ended" | "never";
  /** The process, if it still exists. */
  readonly pid: number | undefined;
}

/** Uses the end of the log, and the process in the lock file. */
export function findRuntime(directory: string, state: State): RuntimePresence {
  const pid = state.isRunning ? findLockHolder(directory) : undefined;
  return { ...presenceOf(state, pid !== undefined), pid };
}

/** Combines the end of the log with whether anybody holds its lock or lease. */
export function presenceOf(state: State, isHeld: boolean): RuntimePresence {
  if (state.isRunning) return { state: isHeld ? "running" : "ended", pid: undefined };
  return { state: state.boot === "" ? "never" : "stopped", pid: undefined };
}

/** A runtime needs a moment to notice that its directory was deleted, and to copy its files. */
const writtenAnewMs = 5_000;

/** Waits if the runtime of `directory` is about to write it anew. Otherwise a command would not find it, or make an empty one in its place. */
export async function whileWrittenAnew(directory: string): Promise<void> {
  if (!hasLostSocket(directory)) return;
  const { until } = await import("../../src/system/waiting.ts");
  await until(systemClock(), () => !hasLostSocket(directory), writtenAnewMs);
}

/**
 * Whether a runtime has lost its socket in `directory`. Only Linux tells this: it lists each socket with the path at which it was made.
 */
function hasLostSocket(directory: string): boolean {
  if (existsSync(join(directory, socketName))) return false;
  try {
    const path = firstSocketPath(join(realpathSync(dirname(directory)), basename(directory), socketName));
    return readFileSync("/proc/net/unix", "utf8").includes(` ${path}\n`);
  } catch {
    return false;
  }
}

/** The process in the lock file, if it exists and holds a lock. */
export function findLockHolder(directory: string): number | undefined {
  const path = join(directory, lockName);
  const pid = readHolder(path);
  return pid !== undefined && isAlive(pid) && holdsLock(pid, path) ? pid : undefined;
}

/**
 * Whether the process has the lock file open, as it does while it holds the lock. Where this is unknown, we assume so. `/proc/locks` would
 * name the command `flock`, which took the lock and has ended.
 */
function holdsLock(pid: number, path: string): boolean {
  try {
    const files = `/proc/${pid}/fd`;
    const { dev, ino } = statSync(path);
    return readdirSync(files).some((name) => {
      const file = statSync(join(files, name), { throwIfNoEntry: false });
      return file?.ino === ino && file.dev === dev;
    });
  } catch {
    // Only Linux has it, and only for processes of the same user.
    return true;
  }
}

/** Throws if there is nothing at the path, or a file. */
export function checkDirectory(directory: string): void {
  if ((nodeDisk.stat(directory)?.kind ?? "file") === "file") {
    const message = `There is no data directory at ${directory}`;
    throw new KronError("KRON_PATH_NOT_FOUND", message, { hint: "Give its path with --data-dir or KRON_HOME" });
  }
}

/** Throws if the directory has no journal. */
export function checkThere(directory: string, reading: JournalReading): void {
  if (reading.verdict.kind !== "missing") return;
  const message = `${directory} is not a data directory: it has no journal`;
  throw new KronError("KRON_PATH_NOT_FOUND", message, {
    hint: "Give the path of a data directory with --data-dir or KRON_HOME",
  });
}

/** Whether a file in the directory says where a runtime listens. */
export function hasEndpoint(dataDir: string): boolean {
  return [socketName, portName].some((name) => existsSync(join(dataDir, name)));
}
