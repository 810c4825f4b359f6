/** Kron as CommonJS, both bundled into an app by esbuild and loaded the way Jest loads it. */

import { execFileSync, spawnSync } from "node:child_process";
import { cpSync, mkdirSync, readdirSync, symlinkSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { buildSync } from "esbuild";
import * as assert from "uvu/assert";
import { postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { scratchDirectory } from "../bin/command-line.ts";
import { Stores } from "../postgres/stores.ts";
import { createKron } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("bundled application", 60_000);
const stores = new Stores(test);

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

test("require() shares import's copy, unless a hook would compile that to CommonJS", () => {
  const buildsMatching = (setup: string): unknown => {
    const source = `${setup}; const { Kron } = require("kron-scheduler");
      import("kron-scheduler").then((imported) => {
        console.log(JSON.stringify([imported, require("./dist/lib/index.cjs")].map((build) => build.Kron === Kron)));
      });`;
    const options = { cwd: repositoryPath(""), encoding: "utf8" } as const;
    return JSON.parse(spawnSync(process.execPath, ["--input-type=commonjs", "--eval", source], options).stdout);
  };

  assert.equal(buildsMatching(""), [true, false]);
  assert.equal(buildsMatching('require.extensions[".tsx"] = () => undefined'), [false, true]);
});

test("an app without pg bundles, and the errors that bundling causes say to mark Kron external", async () => {
  const dataDir = scratchDirectory();
  const kron = createKron({ dataDir, snapshot: "lmdb" });
  await kron.start();
  await kron.enqueue("mail", null);
  await kron.checkpoint();
  await kron.shutdown();

  const run = bundleWorker({ hasPg: false });
  assert.is(run({}).stdout, "sent\n");
  assert.match(run({ KRON_STORE: "postgres://localhost/app" }).stdout, /^KRON_STORE_UNUSABLE .*external.*install pg/);
  assert.match(run({ KRON_HOME: dataDir }).stdout, /^KRON_SNAPSHOT_FAILED .*external/);
  assert.match(run({ SNAPSHOT: "lmdb" }).stdout, /^KRON_.*external/);
});

test.skipRest(postgresMissing);

test("KRON_STORE works from the bundle alone, with a warning about its threads", () => {
  const { stdout, stderr } = bundleWorker({ hasPg: true })({ KRON_STORE: stores.url });
  assert.is(stdout, "sent\n");
  assert.match(stderr, "external");
});

/** Bundles an app that runs one job. Returns a function that runs the bundle, away from any node_modules. */
function bundleWorker({ hasPg }: { readonly hasPg: boolean }) {
  const project = scratchDirectory();
  for (const path of ["package.json", "dist/lib"])
    cpSync(repositoryPath(path), join(project, "node_modules/kron-scheduler", path), { recursive: true });
  for (const name of readdirSync(repositoryPath("node_modules")).filter((name) => hasPg || name !== "pg"))
    symlinkSync(repositoryPath(`node_modules/${name}`), join(project, "node_modules", name));

  const contents = `
    import { Kron } from "kron-scheduler";
    const kron = new Kron({ snapshot: process.env.SNAPSHOT });
    const task = kron.task("mail", () => "sent");
    kron.start()
      .then(async () => {
        const result = await (await task.enqueue()).result();
        await kron.checkpoint();
        console.log(result);
      })
      .catch(({ code, hint }) => console.log(code, hint))
      .finally(() => kron.shutdown());`;
  const outfile = join(scratchDirectory(), "app.cjs");
  buildSync({ stdin: { contents, resolveDir: project }, outfile, logLevel: "error", bundle: true, platform: "node" });

  return (env: Readonly<Record<string, string>>) =>
    spawnSync(process.execPath, [outfile], { cwd: scratchDirectory(), env, encoding: "utf8", timeout: 50_000 });
}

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
