/** Bundles an app with Bun, which follows more kinds of references than esbuild does. No optional peer is installed. */

import { execFileSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { scratchDirectory } from "../bin/command-line.ts";
import { suite } from "../support/suite.ts";

const test = suite("bun build", 300_000);

const project = scratchDirectory();
const bunPackage = `@oven/bun-${process.platform}-${process.arch.replace("arm64", "aarch64")}`;
const bun = join(project, "node_modules", bunPackage, "bin/bun");

const application = `
import { kron } from "kron-scheduler";
const task = kron.task("mail", () => "sent");
await kron.start();
console.log(await (await task.enqueue()).result());
await kron.shutdown();
`;

test.before(() => {
  writeFileSync(join(project, "package.json"), '{ "type": "module" }');
  writeFileSync(join(project, "app.js"), application);
  const tarball = run(project, "npm", "pack", "--silent", "--ignore-scripts", repositoryPath(""));
  run(project, "npm", "install", "--silent", "--ignore-scripts", `${bunPackage}@1`, `./${tarball}`);
});

for (const flags of [[], ["--minify"]]) {
  test(`${flags.length > 0 ? "a minified" : "a plain"} bundle runs a job on its own`, () => {
    const output = scratchDirectory();
    run(project, bun, "build", "app.js", "--target=bun", `--outdir=${output}`, ...flags);
    assert.is(run(output, bun, "--no-install", "app.js"), "sent");
  });
}

test("a compiled executable runs a job on its own", () => {
  const output = scratchDirectory();
  const executable = join(output, "app");
  run(project, bun, "build", "app.js", "--compile", `--outfile=${executable}`);
  assert.is(run(output, executable), "sent");
});

test.run();

function run(cwd: string, program: string, ...args: string[]): string {
  return execFileSync(program, args, { cwd, encoding: "utf8" }).trim();
}
