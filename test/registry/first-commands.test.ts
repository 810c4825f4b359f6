/**
 * The first commands of README.md, word for word, in a fresh clone of what is committed. Nothing is put in the place of
 * anything. `npm test` is ended when its first file has passed: what runs this test has run or runs the others.
 */

import { spawnSync } from "node:child_process";
import { existsSync, mkdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { scratchDirectory } from "../bin/command-line.ts";
import { typeFiveMinutes } from "../docs/five-minutes.ts";
import { blocksOf, ShellSession } from "../docs/shell-session.ts";
import { suite } from "../support/suite.ts";
import { repositoryPath } from "../tooling/source-files.ts";

const deadlineMs = 600_000;
const test = suite("first commands", deadlineMs);

if (existsSync(repositoryPath(".git"))) {
  const folder = scratchDirectory();
  const clone = join(folder, "kron");
  const readme = (): string => readFileSync(join(clone, "README.md"), "utf8");

  test("a clone can be made", () => {
    const { status, stderr } = spawnSync("git", ["clone", "--quiet", repositoryPath(""), clone], { encoding: "utf8" });
    assert.is(status, 0, stderr);
  });

  test("npm ci && npm start shows the demo", async () => {
    await typeFirst(0, "npm ci && npm start", [
      "Try this: `kill -9 …`, then `npm start`. Nothing is lost.",
      "… ✓ heartbeat …",
    ]);
  });

  test("the five minutes work beside the clone", async () => {
    const beside = join(folder, "hello");
    mkdirSync(beside);
    await typeFiveMinutes(readFileSync(join(clone, "docs/quickstart.md"), "utf8"), beside);
  });

  test("npm ci && npm test begins to pass", async () => {
    await typeFirst(1, "npm ci && npm test", ["ok …"]);
  });

  /** Types the block of README.md that stands at `index`, and ends it when `output` has come. */
  async function typeFirst(index: number, command: string, output: readonly string[]): Promise<void> {
    assert.is(blocksOf(readme(), "sh")[index], `${command}\n`);
    const shell = new ShellSession(clone, {});
    try {
      await shell.type({ command, output }, deadlineMs);
      assert.not.match(shell.text, /npm warn|npm error/);
    } finally {
      await shell.end("SIGTERM");
    }
  }
} else {
  test.skip("the first commands of README.md", "this is no clone");
}

test.run();
