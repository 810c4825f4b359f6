import { mkdirSync, symlinkSync, unlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { isBehind } from "../../../src/cluster/replace-state.ts";
import { voteName } from "../../../src/journal/fs/files.ts";
import { nodeDisk } from "../../../src/journal/fs/node-disk.ts";
import { readVote } from "../../../src/journal/replica/vote-file.ts";
import { codeOf, createKron, freshDirectory } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";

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

test.run();
