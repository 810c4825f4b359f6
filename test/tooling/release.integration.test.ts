/** Tests `npm run release` in a small repository. npm is stubbed, so nothing can be published. */

import { execFileSync, spawnSync } from "node:child_process";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { scratchDirectory } from "../bin/command-line.ts";
import { suite } from "../support/suite.ts";
import { repositoryPath } from "./source-files.ts";

const test = suite("release");

let directory = "";
let binDirectory = "";
const git = (...args: readonly string[]): string =>
  execFileSync("git", args, { cwd: directory, encoding: "utf8" }).trim();

/** Runs the release script. Returns its exit code, its stderr, and the calls it made to CI and npm. */
function release(args: readonly string[], env: Readonly<Record<string, string>> = {}) {
  const calls = join(binDirectory, "calls");
  writeFileSync(calls, "");
  const { status, stderr } = spawnSync(process.execPath, [repositoryPath("scripts/release.mjs"), ...args], {
    cwd: directory,
    encoding: "utf8",
    env: { ...process.env, PATH: `${binDirectory}:${process.env.PATH}`, CALLS: calls, ...env },
  });
  return { status, stderr, calls: readFileSync(calls, "utf8").replace(/^(whoami|version).*\n/gm, "") };
}

test.before(() => {
  [directory, binDirectory] = [scratchDirectory(), scratchDirectory()];
  writeFileSync(join(binDirectory, "npm"), '#!/bin/sh\necho "$*" | tee -a "$CALLS"\n', { mode: 0o755 });
  mkdirSync(join(directory, ".ci"));
  writeFileSync(join(directory, ".ci/run"), 'echo checks >> "$CALLS"; test -z "$FAILS"\n');
  writeFileSync(join(directory, "package.json"), '{ "version": "0.9.0", "repository": "somewhere" }');
  writeFileSync(join(directory, "CHANGELOG.md"), "## Unreleased\n\n- A change.\n");
  git("init", "--quiet", "--initial-branch=main");
  git("config", "user.name", "Ada");
  git("config", "user.email", "ada@example.org");
  git("add", ".");
  git("commit", "--quiet", "--message", "first");
});

test("dry runs and failed checks don't publish or change anything", () => {
  assert.is(release(["0.10.0", "--dry-run"]).calls, "checks\npublish --tag latest --dry-run\n");
  assert.is(release(["1.0.0-rc.1"], { npm_config_dry_run: "true" }).calls, "checks\npublish --tag next --dry-run\n");
  const failed = release(["0.10.0"], { FAILS: "1" });
  assert.equal([failed.status, failed.calls], [1, "checks\n"]);
  assert.match(release(["0.8.0"]).stderr, "Expected 0.9.0 or a later version");
  assert.equal([git("log", "--format=%s"), git("tag"), git("status", "--porcelain")], ["first", "", ""]);
});

test("checks, publishes, commits, and tags a release, and rejects a repeat", () => {
  assert.equal(release(["0.10.0"]), { status: 0, stderr: "", calls: "checks\npublish --tag latest\n" });
  assert.is(git("describe"), "v0.10.0");
  assert.match(
    readFileSync(join(directory, "CHANGELOG.md"), "utf8"),
    /^## Unreleased\n\n## 0\.10\.0 - [\d-]+\n\n- A change/,
  );
  writeFileSync(join(directory, "forgotten.txt"), "");
  const again = release(["0.10.0"]);
  assert.match(again.stderr, /tag v0\.10\.0 already exists\n.*uncommitted changes\n.*lists no changes/);
  assert.is(again.calls, "");
});

test.run();
