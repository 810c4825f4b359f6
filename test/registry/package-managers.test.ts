/** Installs the packed tarball with each package manager, and runs an app against it. */

import { spawnSync } from "node:child_process";
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { scratchDirectory } from "../bin/command-line.ts";
import { blocksOf } from "../docs/shell-session.ts";
import { suite } from "../support/suite.ts";

const test = suite("package managers", 600_000);

const root = scratchDirectory();
const application = `
import { Kron } from "kron-scheduler";
const kron = new Kron({ snapshot: process.env.SNAPSHOT });
await kron.schedule("hello", { after: 0 }, () => {
  console.log("hello");
  setImmediate(() => kron.shutdown());
});
await kron.start();
`;

test("npm pack creates the tarball", () => {
  run(`npm pack --ignore-scripts --pack-destination ${root}`, repositoryPath(""));
});

for (const [manager, add, start] of [
  ["npm", "npm install", "node"],
  ["pnpm", "npx -y pnpm@10 add", "node"],
  ["yarn-1", "npx -y yarn@1 add", "node"],
  ["yarn-4", "npx -y @yarnpkg/cli-dist@4 add", "npx -y @yarnpkg/cli-dist@4 node"],
] as const) {
  test(`${manager} installs a working package`, () => {
    const directory = createProject(manager);
    run(`${add} ${tarballPath()}`, directory);
    assert.is(run(`${start} app.mjs`, directory), "hello\n");
  });
}

test("pnpm 12 installs a working package, LMDB included, with the build scripts denied as in the guide", () => {
  const directory = createProject("pnpm-12");
  const guide = readFileSync(repositoryPath("docs/guide/frameworks.md"), "utf8");
  writeFileSync(join(directory, "pnpm-workspace.yaml"), blocksOf(guide, "yaml file=pnpm-workspace.yaml").join(""));
  run(`npx -y pnpm@12 add ${tarballPath()}`, directory);
  assert.is(run("SNAPSHOT=lmdb node app.mjs", directory), "hello\n");
});

test("timers run without optional dependencies, and requesting LMDB reports that it's missing", () => {
  const directory = createProject("npm-omit");
  run(`npm install --omit=optional ${tarballPath()}`, directory);
  assert.is(run("node app.mjs", directory), "hello\n");
  const env = { ...process.env, SNAPSHOT: "lmdb" };
  const { status, stderr } = spawnSync(process.execPath, ["app.mjs"], { cwd: directory, env, encoding: "utf8" });
  assert.is(status, 1);
  assert.match(stderr, /Cannot find module .lmdb.[\s\S]*Use `snapshot: "auto"`/);
});

function createProject(name: string): string {
  const directory = join(root, name);
  mkdirSync(directory);
  writeFileSync(join(directory, "package.json"), '{ "name": "user", "version": "1.0.0", "private": true }');
  writeFileSync(join(directory, "yarn.lock"), "");
  writeFileSync(join(directory, "app.mjs"), application);
  return directory;
}

function tarballPath(): string {
  return join(root, readdirSync(root).find((name) => name.endsWith(".tgz")) ?? "");
}

function run(command: string, cwd: string): string {
  const { status, stdout, stderr } = spawnSync("/bin/sh", ["-c", command], { cwd, encoding: "utf8" });
  assert.is(status, 0, `${command}\n${stdout}${stderr}`);
  return stdout;
}

test.run();
