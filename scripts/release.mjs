/**
 * Makes a release: `npm run release -- <version> [--dry-run]`, see CONTRIBUTING.md.
 *
 * All work happens in a fresh clone, so the package has only what is committed. This repository gets the commit and the tag only after the
 * package was published. So a release that fails changes nothing.
 */

import { spawnSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";

const unreleased = /^## Unreleased\n(?=\s*(?!## )\S)/m;
const repository = process.cwd();
const clone = mkdtempSync(join(tmpdir(), "kron-release-"));
try {
  const { values, positionals } = parseArgs({ allowPositionals: true, options: { "dry-run": { type: "boolean" } } });
  // Without `--` before it, npm takes the flag for its own, and sets this variable.
  release(positionals.join(" "), values["dry-run"] === true || process.env.npm_config_dry_run === "true");
} catch (error) {
  console.error(`release: ${error.message}`);
  process.exitCode = 1;
} finally {
  rmSync(clone, { recursive: true, force: true });
}

function release(version, isDry) {
  const tag = `v${version}`;
  const problems = problemsOf(version, isDry);
  if (problems.length > 0) throw new Error(problems.join("\nrelease: "));
  // The flag of npm would also make `npm ci` a dry run.
  delete process.env.npm_config_dry_run;
  run(repository, "git", "clone", "--quiet", ".", clone);
  run(clone, "npm", "version", version, "--no-git-tag-version", "--allow-same-version");
  const changelog = join(clone, "CHANGELOG.md");
  const heading = `## Unreleased\n\n## ${version} - ${new Date().toISOString().slice(0, 10)}\n`;
  writeFileSync(changelog, readFileSync(changelog, "utf8").replace(unreleased, heading));
  const author = ["user.name", "user.email"].flatMap((key) => ["-c", `${key}=${ask("git", "config", key)}`]);
  run(clone, "git", ...author, "commit", "--quiet", "--all", "--message", `release: publish ${version}`);
  run(clone, "git", ...author, "tag", "--annotate", tag, "--message", `Kron ${version}`);
  run(clone, "bash", ".ci/run");
  run(clone, "npm", "publish", "--tag", version.includes("-") ? "next" : "latest", ...(isDry ? ["--dry-run"] : []));
  if (isDry) return console.log(`${version} can be released. Nothing was published or changed.`);
  run(repository, "git", "fetch", "--quiet", clone, "tag", tag);
  run(repository, "git", "merge", "--quiet", "--no-edit", tag);
  console.log(`${version} is published. Now run: git push --follow-tags`);
}

/** All that can be known before the long checks. A dry run needs no account and no address. */
function problemsOf(version, isDry) {
  const manifest = JSON.parse(readFileSync("package.json", "utf8"));
  const numbersOf = (text) => text.split("-")[0];
  const isOlder = numbersOf(version).localeCompare(numbersOf(manifest.version), "en", { numeric: true }) < 0;
  const branch = ask("git", "branch", "--show-current");
  return [
    /^\d+\.\d+\.\d+(-[\w.]+)?$/.test(version)
      ? isOlder && `Expected ${manifest.version} or a later version, got ${version}`
      : `Expected a version such as 0.2.0 or 0.2.0-rc.1, got "${version}"`,
    ask("git", "tag", "--list", `v${version}`) !== "" && `Expected a new version, but the tag v${version} exists`,
    ask("git", "status", "--porcelain") !== "" && "Expected all changes to be committed",
    !unreleased.test(readFileSync("CHANGELOG.md", "utf8")) && 'Expected changes below "## Unreleased" in CHANGELOG.md',
    !isDry && branch !== "main" && `Expected the branch main, got "${branch}"`,
    !isDry &&
      !manifest.repository &&
      "Expected the address of the repository: npm pkg set repository.url=git+https://…",
    !isDry && ask("npm", "whoami") === "" && "Expected an account of the registry: npm login",
  ].filter((problem) => problem !== false);
}

/** The output of a command; empty if it fails. */
function ask(command, ...args) {
  const { status, stdout } = spawnSync(command, args, { encoding: "utf8", timeout: 60_000 });
  return status === 0 ? stdout.trim() : "";
}

function run(cwd, command, ...args) {
  const { status } = spawnSync(command, args, { cwd, stdio: "inherit" });
  if (status !== 0) throw new Error(`${command} ${args.join(" ")} ended with ${status}`);
}
