import fs, { mkdirSync, readdirSync, statSync, symlinkSync, unlinkSync, writeFileSync } from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { isBehind } from "../../src/cluster/replace-state.ts";
import { voteName } from "../../src/disk/files.ts";
import { nodeDisk } from "../../src/disk/node-disk.ts";
import { readVote } from "../../src/journal/replica/vote-file.ts";
import { codeOf, createKron, freshDirectory } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("node disk");

function createDirectory(): string {
  const directory = freshDirectory();
  mkdirSync(directory, { recursive: true, mode: 0o700 });
  return directory;
}

test("exists() is false for a missing path, or one below a file", () => {
  const file = join(createDirectory(), "file");
  writeFileSync(file, "");
  assert.equal([file, `${file}-2`, join(file, "child")].map(nodeDisk.exists), [true, false, false]);
});

if (process.platform === "win32") {
  test.skip("I/O errors", "creating symbolic links requires privileges on Windows");
} else {
  test("an I/O error isn't mistaken for a missing file", () => {
    // A link to itself fails with ELOOP, even for root.
    const loop = join(createDirectory(), "loop");
    symlinkSync(loop, loop);
    assert.throws(() => readVote(loop, nodeDisk), /ELOOP/);
    assert.throws(() => isBehind(loop, nodeDisk), /ELOOP/);
  });

  test("a start that fails to list the history releases the lock", async () => {
    const dataDir = createDirectory();
    symlinkSync("history", join(dataDir, "history"));
    assert.is(await codeOf(() => createKron({ dataDir }).start()), "KRON_DIR_UNUSABLE");
    unlinkSync(join(dataDir, "history"));
    const kron = createKron({ dataDir });
    await kron.start();
    await kron.shutdown();
  });

  test("a directory whose vote file can't be checked isn't opened as a standalone journal", async () => {
    const dataDir = createDirectory();
    symlinkSync(voteName, join(dataDir, voteName));
    const kron = createKron({ dataDir });
    const code = await codeOf(() => kron.start());
    await kron.shutdown();
    assert.is(code, "KRON_DIR_UNUSABLE");
  });
}

function createLargeFile(): string {
  const path = join(createDirectory(), "large");
  writeFileSync(path, Buffer.alloc(4 << 20));
  return path;
}

const waysToFree: Record<string, (path: string) => void> = {
  removed: (path) => nodeDisk.remove(path),
  replaced(path) {
    writeFileSync(`${path}.next`, "");
    nodeDisk.rename(`${path}.next`, path);
  },
  "closed after its removal"(path) {
    const file = nodeDisk.openRead(path);
    unlinkSync(path);
    nodeDisk.close(file);
  },
};

// Only Linux lists open files in /proc.
for (const [way, free] of process.platform === "linux" ? Object.entries(waysToFree) : []) {
  test(`a large file that's ${way} loses its name at once, and is freed in the background`, async () => {
    const path = createLargeFile();
    const { ino, dev } = statSync(path);
    const isAt = (other: string): boolean => {
      const stats = statSync(other, { throwIfNoEntry: false });
      return stats?.ino === ino && stats.dev === dev;
    };
    const isOpen = (): boolean => readdirSync("/proc/self/fd").some((name) => isAt(`/proc/self/fd/${name}`));

    free(path);
    assert.equal([isAt(path), isOpen()], [false, true]);
    await until(() => !isOpen(), "the file is closed");
  });
}

/** Runs `work` while the first call to a function in `node:fs` fails with `code`. */
function withOneFailure(name: keyof typeof fs, code: string, work: () => void): void {
  const original = fs[name];
  const install = (replacement: unknown): void => {
    Object.assign(fs, { [name]: replacement });
    syncBuiltinESMExports();
  };

  install(() => {
    install(original);
    throw Object.assign(new Error(code), { code });
  });
  try {
    work();
    assert.is(fs[name], original, `${name} was called`);
  } finally {
    install(original);
  }
}

const obstacles = [
  ["the volume won't delete an open file", "unlinkSync", "EBUSY"],
  ["there's no spare descriptor", "openSync", "EMFILE"],
  ["the free space is unknown", "statfsSync", "ENOSYS"],
] as const;

// Windows never frees a file in the background.
for (const [obstacle, name, code] of process.platform === "win32" ? [] : obstacles) {
  test(`a large file is removed even if ${obstacle}`, () => {
    const path = createLargeFile();
    withOneFailure(name, code, () => nodeDisk.remove(path));
    assert.not(nodeDisk.exists(path));
  });
}

test("an I/O error while removing a large file isn't retried", () => {
  const path = createLargeFile();
  withOneFailure("unlinkSync", "EIO", () => assert.throws(() => nodeDisk.remove(path), /EIO/));
  assert.ok(nodeDisk.exists(path));
});

test.run();
