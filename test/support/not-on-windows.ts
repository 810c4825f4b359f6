/** The tests that `npm run test:windows` skips, by parts of their names, with the reasons. */

const lmdb = "the binary of LMDB crashes under Wine";

const skipped: Readonly<Record<string, readonly string[]>> = {
  "Windows has no owners, modes and symbolic links as Unix has them": [
    "prepareDirectory() makes a private",
    "prepareDirectory() refuses",
    "prepareDirectory() makes an empty directory, or one with a journal, private",
    "prepareDirectory() leaves it to the mount",
    "dataDirectory() is a private folder",
    "a journal on the real disk: private files",
    "nodeDisk reports what exists",
    "a file that is not executable",
    "for its owner's eyes only",
    "for their owner only",
  ],
  "it needs programs or files of Unix": [
    "the lock of a killed process is free at once",
    "acquireLock() finds flock",
    "openLocked() tries again if the machine stood still",
    "openLocked() distinguishes",
  ],
  "Windows has no signals and no process groups": [
    "SIGTERM",
    "a signal from somewhere else",
    "grandchild",
    "of the group",
    "a host that is frozen",
  ],
  "on Windows the old file is always closed first": [
    "each call to the disk that fails once fails the write as a whole",
    "a file that cannot be replaced while it is open",
  ],
  [lmdb]: process.env.WINEPREFIX === undefined ? [] : ["lmdb: "],
};

/** Why the test with this name cannot run on Windows; undefined if it can. */
export function whyNotOnWindows(title: string): string | undefined {
  return Object.keys(skipped).find((why) => skipped[why]?.some((part) => title.includes(part)));
}
