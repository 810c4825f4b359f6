/**
 * Runs the README's first commands verbatim in a fresh clone of HEAD, with no shims. `npm test` is stopped after its
 * first file passes, since the outer test run covers the rest.
 */

import { spawnSync } from "node:child_process";
import { existsSync, mkdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { scratchDirectory } from "../bin/command-line.ts";
import { runQuickStart } from "../docs/quick-start.ts";
import { blocksOf, ShellSession } from "../docs/shell-session.ts";
import { suite } from "../support/suite.ts";

const deadlineMs = 600_000;
const test = suite("README commands in a fresh clone", deadlineMs);

if (existsSync(repositoryPath(".git"))) {
  const directory = scratchDirectory();
  const clone = join(directory, "kron");
  const readme = (): string => readFileSync(join(clone, "README.md"), "utf8");

  test("the repository clones", () => {
    const { status, stderr } = spawnSync("git", ["clone", "--quiet", repositoryPath(""), clone], { encoding: "utf8" });
    assert.is(status, 0, stderr);
  });

  test("npm ci && npm start runs the demo", async () => {
    await runReadmeBlock(0, "npm ci && npm start", [
      "`kill -9 …`, then `npm start`. Nothing is lost.",
      "… ✓ customers …",
    ]);
  });

  test("the quick start works next to the clone", async () => {
    const appDirectory = join(directory, "hello");
    mkdirSync(appDirectory);
    await runQuickStart(readFileSync(join(clone, "docs/quickstart.md"), "utf8"), appDirectory);
  });

  test("npm ci && npm test passes its first file", async () => {
    await runReadmeBlock(1, "npm ci && npm test", ["ok …"]);
  });

  /** Runs the README's `sh` block at `index`, and stops it once `output` appears. */
  async function runReadmeBlock(index: number, command: string, output: readonly string[]): Promise<void> {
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
  test.skip("README commands in a fresh clone", "not a Git checkout");
}

test.run();
