/** Kron as CommonJS, both bundled into an app by esbuild and loaded the way Jest loads it. */

import { execFileSync } from "node:child_process";
import { mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { buildSync } from "esbuild";
import * as assert from "uvu/assert";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { scratchDirectory } from "../bin/command-line.ts";
import { suite } from "../support/suite.ts";

const test = suite("bundled application", 60_000);

const application = `
import { Kron } from "kron-scheduler";
const kron = new Kron({ dataDir: "data" });
let left = 2;
kron.on("run", ({ type, timerId, error }) => {
  if (type !== "RUN_SUCCEEDED" && type !== "RUN_DEAD") return;
  console.log(timerId, type, error?.message ?? "");
  left -= 1;
  if (left === 0) kron.checkpoint().then(() => kron.shutdown());
});
kron.schedule("callback", { after: 0, retry: false }, () => {});
kron.schedule("module", { after: 0, retry: false, module: "./job.js" });
kron.start();
`;

for (const [form, code] of [
  ["import", application],
  ["require()", required("kron-scheduler")],
] as const) {
  test(`when bundled with ${form}, callbacks and checkpoints work, and a module fails with the reason`, () => {
    const directory = scratchDirectory();
    mkdirSync(join(directory, "node_modules"));
    symlinkSync(repositoryPath(""), join(directory, "node_modules", "kron-scheduler"));
    writeFileSync(join(directory, "source.js"), code);
    buildSync({
      entryPoints: [join(directory, "source.js")],
      outfile: join(directory, "app.cjs"),
      logLevel: "error",
      bundle: true,
      platform: "node",
    });
    assert.equal(runApp(directory), [
      "callback RUN_SUCCEEDED",
      "module RUN_DEAD Cannot run modules because Kron was bundled into this app",
    ]);
  });
}

test("the CommonJS build runs callbacks and modules, and has the same exports", async () => {
  const directory = scratchDirectory();
  writeFileSync(join(directory, "job.js"), "module.exports = () => {};\n");
  writeFileSync(join(directory, "app.cjs"), required(repositoryPath("dist/lib/index.cjs")));
  assert.equal(runApp(directory), ["callback RUN_SUCCEEDED", "module RUN_SUCCEEDED"]);
  for (const name of ["index", "client", "testing", "nestjs"]) {
    const required = createRequire(import.meta.url)(repositoryPath(`dist/lib/${name}.cjs`)) as object;
    const imported = (await import(repositoryPath(`dist/lib/${name}.js`))) as object;
    assert.equal(Object.keys(required).sort(), Object.keys(imported).sort(), name);
  }
});

/** Returns the app's source with its import rewritten to `require()`. */
function required(library: string): string {
  return application.replace(/^import (.*) from .*$/m, `const $1 = require(${JSON.stringify(library)});`);
}

/** Runs the app in `directory`, and returns the outcomes that it prints, sorted. */
function runApp(directory: string): string[] {
  const stdout = execFileSync(process.execPath, ["app.cjs"], { cwd: directory, encoding: "utf8" });
  const lines = stdout.trim().split("\n");
  return lines.map((line) => line.trim()).sort();
}

test.run();
