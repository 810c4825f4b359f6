/**
 * Tests that `npm run test:windows` skips, as title substrings grouped by reason. Under Wine, `scripts/platforms.mjs`
 * also skips the test files that load LMDB.
 */

const skipped: Readonly<Record<string, readonly string[]>> = {
  "Windows lacks Unix owners, modes, and symlinks": [
    "prepareDirectory() creates a private",
    "prepareDirectory() rejects",
    "prepareDirectory() tightens permissions",
    "prepareDirectory() only warns",
    "dataDirectory() picks a private subdirectory",
    "a journal on a real disk has private files",
    "nodeDisk reports what exists",
    "acquireLock() is exclusive",
    "prepareDirectory() skips ownership and permission checks",
    "createDirectory() creates parent directories",
    "a file that isn't executable",
    "all attempts of a run share one log file",
    "only the owner can access log files",
  ],
  "requires Unix programs or files": [
    "releases a killed process's lock immediately",
    "acquireLock() finds flock",
    "acquireLock() omits the holder's PID",
    "syncDirectory() is a no-op on Windows",
    "openLocked() retries when flock times out",
    "openLocked() distinguishes",
    "truncates 1 GiB of output",
    "a full disk loses only output",
    "exit code 0 succeeds",
    "a nonzero exit code fails, with the code",
    "a failure names the program",
    "a missing working directory is distinguished",
    "an oversized environment fails",
    "relative directories and programs resolve",
    "passes the run's details in environment variables",
    "passes the parent's environment",
    "writes string and byte payloads to stdin",
    "a large payload that's never read",
    "passes a shell command to the shell unchanged",
    "close() kills running commands",
    "reports a missing directory or program",
    "thread can't be terminated",
  ],
  "Windows has no signals or process groups": [
    "SIGTERM",
    "an external signal fails the attempt",
    "grandchild",
    "a background process with redirected output",
    "kills a suspended host",
    "a native crash in a module",
  ],
  "Windows always closes the old file first": [
    "a failure in any disk call leaves the write atomic",
    "closes the file to replace it",
  ],
};

/** Returns the reason this test can't run on Windows, or undefined if it can. */
export function windowsSkipReason(title: string): string | undefined {
  return Object.keys(skipped).find((reason) => skipped[reason]?.some((part) => title.includes(part)));
}
