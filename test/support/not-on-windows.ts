/** The tests that `npm run test:windows` skips, by parts of their names, with the reasons. */

const lmdb = "the binary of LMDB crashes under Wine";

const skipped: Readonly<Record<string, readonly string[]>> = {
  "Windows has no owners, modes and symbolic links as Unix has them": [
    "prepareDirectory() creates a private",
    "prepareDirectory() rejects",
    "prepareDirectory() tightens permissions",
    "prepareDirectory() only warns",
    "dataDirectory() picks a private subdirectory",
    "a journal on a real disk has private files",
    "nodeDisk reports what exists",
    "acquireLock() is exclusive",
    "prepareDirectory() skips ownership and permission checks",
    "makeDirectory() creates parent directories",
    "a file that is not executable",
    "for its owner's eyes only",
    "for their owner only",
  ],
  "it needs programs or files of Unix": [
    "releases a killed process's lock immediately",
    "acquireLock() finds flock",
    "acquireLock() omits the holder's PID",
    "syncDirectory() is a no-op on Windows",
    "openLocked() retries when flock times out",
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
    "a failure in any disk call leaves the write atomic",
    "closes the file to replace it",
  ],
  [lmdb]: process.env.WINEPREFIX === undefined ? [] : ["lmdb: "],
};

/** Why the test with this name cannot run on Windows; undefined if it can. */
export function whyNotOnWindows(title: string): string | undefined {
  return Object.keys(skipped).find((why) => skipped[why]?.some((part) => title.includes(part)));
}
