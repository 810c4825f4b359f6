/**
 * Run logs live at `logs/runs/<timer>/<run ID>.log` in the data directory.
 *
 * A timer's directory is named after its ID if that's safe on every file system. Otherwise, the name is a sanitized
 * prefix of the ID, then `~` (which no safe ID contains), then a hash of the ID.
 */

import { createHash } from "node:crypto";
import { join } from "node:path";

const safePattern = /^[a-z0-9_][a-z0-9_.-]{0,79}$/;
// Windows reserves these device names, with any extension.
const devicePattern = /^(con|prn|aux|nul|com\d|lpt\d)(\.|$)/;
const filePattern = /^(run_[0-9a-z]{1,20})\.log$/;
const maxPrefixLength = 40;
const hashLength = 32;

/** Returns the directory that holds all run logs. */
export function runLogsPath(dataDir: string): string {
  return join(dataDir, "logs", "runs");
}

export function timerDirectoryName(timerId: string): string {
  if (safePattern.test(timerId) && !devicePattern.test(timerId) && !timerId.endsWith(".")) return timerId;

  const prefix = timerId
    .toLowerCase()
    .replace(/[^a-z0-9_-]+/g, "_")
    .slice(0, maxPrefixLength);
  const hash = createHash("sha256").update(timerId, "utf8").digest("hex").slice(0, hashLength);
  return `${prefix}~${hash}`;
}

export function runLogFile(runId: string): string {
  return `${runId}.log`;
}

/** Extracts the run ID from a log file name, or returns undefined for any other name. */
export function runIdOfFile(name: string): string | undefined {
  return filePattern.exec(name)?.[1];
}

export function runLogPath(dataDir: string, timerId: string, runId: string): string {
  return join(runLogsPath(dataDir), timerDirectoryName(timerId), runLogFile(runId));
}

/** Whether `error` means that a log or its directory doesn't exist. */
export function isMissing(error: unknown): boolean {
  const { code } = error as NodeJS.ErrnoException;
  return code === "ENOENT" || code === "ENOTDIR";
}
