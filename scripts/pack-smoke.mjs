// Installs a packed tarball as a user would, and exercises `import`, `require()`, and the CLI.
//
//   node scripts/pack-smoke.mjs kron-scheduler-1.0.0.tgz

import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";

const [tarball] = process.argv.slice(2);
assert.ok(tarball, "Usage: node scripts/pack-smoke.mjs <tarball>");

const directory = mkdtempSync(join(tmpdir(), "kron-pack-"));
try {
  writeFileSync(join(directory, "package.json"), `{ "name": "user", "version": "1.0.0", "private": true }`);
  run("npm", ["install", "--prefer-offline", "--no-audit", "--no-fund", resolve(tarball)]);
  const installed = join(directory, "node_modules", "kron-scheduler");
  const { version, exports } = JSON.parse(readFileSync(join(installed, "package.json"), "utf8"));

  checkContents(installed);
  reportInstallSize();
  // Everything else has to work without Nest. test/registry/nestjs.test.ts installs the tarball alongside it.
  const entries = Object.keys(exports).filter((name) => !name.endsWith(".json") && name !== "./nestjs");
  for (const entry of entries) checkEntry(entry);
  checkThreads();
  const printedVersion = run("npx", ["--no", "--", "kron", "--version"]).trim();
  assert.equal(printedVersion, version, "kron --version");
  const { timers } = JSON.parse(run("npx", ["--no", "--", "kron", "timer", "list", "--data-dir", "data", "--json"]));
  assert.equal(timers.length, 2, "kron timer list");
  console.log(`kron --version: ${printedVersion}`);
  checkMissingPackages();
} finally {
  rmSync(directory, { recursive: true, force: true });
}

function run(command, args) {
  return execFileSync(command, args, { cwd: directory, encoding: "utf8", stdio: ["ignore", "pipe", "inherit"] });
}

/** The package must contain no tests, tooling, source maps, or guides. */
function checkContents(installed) {
  const names = readdirSync(installed, { recursive: true, encoding: "utf8" });
  const unexpected = names.filter((name) =>
    /(^|\/)(test|docs|bench|scripts|examples|node_modules|\.ci)(\/|$)|\.(tgz|map)$/.test(name),
  );
  assert.deepEqual(unexpected, [], "files that should not be in the package");
  const code = names.filter((name) => /\.[cm]?[jt]s$/.test(name));
  const mapped = code.filter((name) => /^\/\/# sourceMappingURL=/m.test(readFileSync(join(installed, name), "utf8")));
  assert.deepEqual(mapped, [], "files that refer to a source map");
  for (const name of ["LICENSE", "README.md", "SECURITY.md"]) assert.ok(names.includes(name), `${name} is missing`);
  const files = filesIn(installed);
  const bytes = files.reduce((sum, { size }) => sum + size, 0);
  console.log(`Package: ${files.length} files, ${bytes} bytes`);
}

function reportInstallSize() {
  const { packages } = JSON.parse(readFileSync(join(directory, "node_modules", ".package-lock.json"), "utf8"));
  const count = Object.keys(packages).length;
  const bytes = filesIn(join(directory, "node_modules")).reduce((sum, { size }) => sum + size, 0);
  console.log(`Installed: ${count} packages, ${bytes} bytes`);
}

function filesIn(path) {
  const names = readdirSync(path, { recursive: true, encoding: "utf8" });
  return names.map((name) => statSync(join(path, name))).filter((stats) => stats.isFile());
}

/**
 * Checks that the installed package can find its other entry points: worker threads, host processes, and the LMDB
 * writer.
 */
function checkThreads() {
  writeFileSync(join(directory, "job.mjs"), "export default ({ payload }) => payload.n + 1;\n");
  const script = `
    import { Kron } from "kron-scheduler";
    const kron = new Kron({ snapshot: "lmdb" });
    const results = [];
    const all = new Promise((resolve) => {
      kron.on("run", ({ type, result }) => type === "RUN_SUCCEEDED" && results.push(result) === 2 && resolve());
    });
    for (const isolate of ["thread", "process"]) {
      await kron.schedule(isolate, { after: 0, payload: { n: 1 }, module: "./job.mjs", isolate });
    }
    await kron.start({ dataDir: "data" });
    await all;
    await kron.checkpoint();
    await kron.shutdown();
    console.log(JSON.stringify(results));
  `;
  assert.equal(run(process.execPath, ["--input-type=module", "--eval", script]).trim(), "[2,2]", "module results");
  assert.ok(readdirSync(join(directory, "data")).includes("kron.snapshot"), "kron.snapshot is missing");
  console.log("Modules ran in a thread and in a process, and a snapshot was written");
}

/** `import` and `require()` must expose the same names, and print nothing to stdout. */
function checkEntry(entry) {
  const specifier = JSON.stringify(join("kron-scheduler", entry));
  const print =
    "console.log(JSON.stringify(Object.keys(m).filter((k) => k !== '__esModule' && k !== 'module.exports')))";
  const evaluate = (args) =>
    JSON.parse(execFileSync(process.execPath, args, { cwd: directory, encoding: "utf8", timeout: 30_000 }));
  const imported = evaluate(["--input-type=module", "--eval", `import * as m from ${specifier}; ${print}`]);
  const required = evaluate(["--input-type=commonjs", "--eval", `const m = require(${specifier}); ${print}`]);
  assert.ok(imported.length > 0, `${specifier} exports nothing`);
  assert.deepEqual(required.sort(), imported.sort(), `require(${specifier}) differs from import`);
  console.log(`${specifier}: ${imported.join(", ")}`);
}

/** Dependencies aren't bundled, so Kron must fail without them. This breaks the installation, so call it last. */
function checkMissingPackages() {
  const kron = (...args) =>
    spawnSync("npx", ["--no", "--", "kron", ...args], { cwd: directory, encoding: "utf8", timeout: 60_000 });
  assert.match(kron("mcp").stderr, /npm install @modelcontextprotocol\/server/);
  for (const [name, args] of [
    ["cron-parser", ["explain", "0 9 * * MON-FRI"]],
    ["msgpackr", ["timer", "list", "--data-dir", "data"]],
  ]) {
    assert.equal(kron(...args).status, 0, `kron ${args[0]} with ${name}`);
    rmSync(join(directory, "node_modules", name), { recursive: true });
    const { status, stderr } = kron(...args);
    assert.notEqual(status, 0, `kron ${args[0]} without ${name}`);
    assert.ok(stderr.includes(name), stderr);
  }
  console.log("Fails without cron-parser and msgpackr, as expected");
}
