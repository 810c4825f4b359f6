/**
 * Checks whether a path is a data directory, and whether a scheduler is running in it. Never takes the lock, since that
 * could stop a scheduler from starting.
 */

import { existsSync, readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import type { State } from "../core/state/state.ts";
import { lockName, voteName } from "../disk/files.ts";
import { isAlive, readHolder } from "../disk/lock.ts";
import { nodeDisk } from "../disk/node-disk.ts";
import { portFileName, socketFileName } from "../ipc/endpoint.ts";
import { type JournalReadResult, readJournal } from "../journal/reader.ts";
import { KronError } from "../primitives/errors.ts";
import { backendKinds, olderSnapshotPath, snapshotPath } from "../snapshot/backends/snapshot-files.ts";
import { hostPath } from "../system/process/host-path.ts";

/** The status of the last process to write the log. `crashed` means it exited without a clean shutdown. */
export interface RuntimePresence {
  readonly state: "running" | "stopped" | "crashed" | "never";
  /** The process ID, if it's still running. Undefined for PostgreSQL. */
  readonly pid: number | undefined;
}

/** Determines a directory's `RuntimePresence` from its state and its lock file. */
export function findRuntime(directory: string, state: State): RuntimePresence {
  // A cluster's log is about its leaders, who hand over without recording a stop. It can't tell how this node exited.
  if (state.runtimeId !== "" && existsSync(join(directory, voteName))) {
    const pid = findLockHolder(directory);
    return { state: pid === undefined ? "stopped" : "running", pid };
  }

  const pid = state.isRunning ? findLockHolder(directory) : undefined;
  return { ...presenceOf(state, pid !== undefined), pid };
}

/** Determines the `RuntimePresence` from the state and whether the lock or lease is held. */
export function presenceOf(state: State, isHeld: boolean): RuntimePresence {
  if (state.isRunning) return { state: isHeld ? "running" : "crashed", pid: undefined };
  return { state: state.runtimeId === "" ? "never" : "stopped", pid: undefined };
}

/** Returns the PID in the lock file, if that process is alive and holds the lock. */
export function findLockHolder(directory: string): number | undefined {
  const path = join(directory, lockName);
  const pid = readHolder(path);
  return pid !== undefined && isAlive(pid) && holdsLock(pid, path) ? pid : undefined;
}

/**
 * Whether the process has the lock file open, as it does while holding the lock. Assumes it does if we can't tell.
 * `/proc/locks` is no help, because it names the short-lived `flock` command that acquired the lock.
 */
function holdsLock(pid: number, path: string): boolean {
  try {
    const files = hostPath(`/proc/${pid}/fd`);
    const { dev, ino } = statSync(path);
    return readdirSync(files).some((name) => {
      const file = statSync(join(files, name), { throwIfNoEntry: false });
      return file?.ino === ino && file.dev === dev;
    });
  } catch {
    // `/proc/<pid>/fd` exists only on Linux, and is readable only for the same user's processes.
    return true;
  }
}

/** Throws `KRON_PATH_NOT_FOUND` if the path doesn't exist or is a file. */
export function checkDirectory(directory: string): void {
  if ((nodeDisk.stat(directory)?.kind ?? "file") === "file") {
    const message = `Data directory not found: ${directory}`;
    throw new KronError("KRON_PATH_NOT_FOUND", message, { hint: "Set its path with --data-dir or KRON_HOME" });
  }
}

/** Throws `KRON_PATH_NOT_FOUND` if the directory has no journal. */
export function checkHasJournal(directory: string, journalResult: JournalReadResult): void {
  if (journalResult.verdict.kind !== "missing") return;
  const message = `${directory} is not a data directory: it has no journal`;
  throw new KronError("KRON_PATH_NOT_FOUND", message, {
    hint: "Point --data-dir or KRON_HOME at a data directory",
  });
}

/** Throws `KRON_PATH_NOT_FOUND` if the directory has neither a snapshot nor a journal. */
export function checkHasData(directory: string): void {
  const snapshots = backendKinds.flatMap((kind) => [snapshotPath(directory, kind), olderSnapshotPath(directory, kind)]);
  if (snapshots.some((path) => nodeDisk.exists(path))) return;
  checkHasJournal(
    directory,
    readJournal(directory, nodeDisk, () => undefined, { from: Number.MAX_SAFE_INTEGER }),
  );
}

/** Whether the directory has a socket or port file. */
export function hasEndpoint(dataDir: string): boolean {
  return [socketFileName, portFileName].some((name) => existsSync(join(dataDir, name)));
}
