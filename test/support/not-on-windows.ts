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
    "acquireLock() allows one process in a directory",
    "prepareDirectory() checks no owner and mode",
    "a directory that cannot be made is refused",
    "a file that is not executable",
    "for its owner's eyes only",
    "for their owner only",
  ],
  "it needs programs or files of Unix": [
    "the lock of a killed process is free at once",
    "acquireLock() finds flock",
    "acquireLock() does without the pid",
    "syncDirectory() leaves it to the system",
    "openLocked() tries again if the machine stood still",
    "openLocked() distinguishes",
    "1 GiB of output is limited",
    "a full disk loses only output",
    "exit code 0 is a success",
    "another exit code is a failure",
    "a failure names the program",
    "a missing working directory is distinguished",
    "variables too large for the system",
    "relative directories and programs start",
    "a command knows its run",
    "variables: the runtime's",
    "standard input: nothing",
    "a large input that is not read",
    "a shell gets the text of its command unchanged",
    "close() kills running commands",
    "missingHere() names",
    "a thread that cannot be ended",
  ],
  "Windows has no signals and no process groups": [
    "SIGTERM",
    "a signal from somewhere else",
    "grandchild",
    "of the group",
    "a host that is frozen",
    "a crash of native code",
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
