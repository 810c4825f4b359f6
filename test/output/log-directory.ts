/** Helpers for tests that need a temporary log directory. */

import { mkdirSync, mkdtempSync, readdirSync, rmSync, utimesSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

/** Creates a temporary directory. Call `dispose` to remove it. */
export function createLogDirectory(): { readonly path: string; readonly dispose: () => void } {
  const path = mkdtempSync(join(tmpdir(), "kron-logs-"));
  return { path, dispose: () => rmSync(path, { recursive: true, force: true }) };
}

/** Writes a run log with the given size and modification time. */
export function writeRunLog(
  dataDir: string,
  timerDirectory: string,
  runId: string,
  bytes: number,
  modifiedMs: number,
): void {
  const path = join(dataDir, "logs", "runs", timerDirectory);
  mkdirSync(path, { recursive: true });
  const file = join(path, `${runId}.log`);
  writeFileSync(file, "x".repeat(bytes));
  utimesSync(file, modifiedMs / 1_000, modifiedMs / 1_000);
}

/** Returns the sorted file names in a timer's log directory, or an empty array if it doesn't exist. */
export function runsIn(dataDir: string, timerDirectory: string): string[] {
  try {
    return readdirSync(join(dataDir, "logs", "runs", timerDirectory)).sort();
  } catch {
    return [];
  }
}

/** Formats a run ID: `run_` followed by ten base-36 digits. */
export function runId(number: number): string {
  return `run_${number.toString(36).padStart(10, "0")}`;
}
