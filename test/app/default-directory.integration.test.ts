/** Every way to start storing jobs, on a platform that gives each deploy a new file system. */

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdirSync, readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { programPath } from "../bin/command-line.ts";
import { libraryPath } from "../support/library-path.ts";
import { freshDirectory } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("the default directory on Heroku");

function run(args: readonly string[], { options = {}, start = {}, env = {} } = {}) {
  const cwd = freshDirectory();
  mkdirSync(cwd, { recursive: true });
  writeFileSync(
    join(cwd, "app.mjs"),
    `import { Kron } from "${pathToFileURL(libraryPath)}";
    const kron = new Kron(${JSON.stringify(options)});
    await kron.start(${JSON.stringify(start)});
    await kron.shutdown();`,
  );

  const config = { timers: { nightly: { every: "1d", task: "send" } } };
  writeFileSync(join(cwd, "kron.config.json"), JSON.stringify(config));

  const environment = { ...process.env, KRON_HOME: "", KRON_STORE: "", DYNO: "worker.1", ...env };
  const { status, stderr } = spawnSync(process.execPath, args, { cwd, env: environment, timeout: 20_000 });
  return { status, stderr: String(stderr), hasDirectory: readdirSync(cwd).includes(".kron") };
}

const starts = {
  "an app": ["app.mjs"],
  "kron runtime start": [programPath, "runtime", "start"],
  "kron server start": [programPath, "server", "start", "--http", "127.0.0.1:0"],
  "kron supervise": [programPath, "supervise", "app.mjs"],
  "kron enqueue": [programPath, "enqueue", "send"],
  "kron sync": [programPath, "sync"],
};

for (const [name, args] of Object.entries(starts)) {
  test(`${name} refuses it, and creates nothing`, () => {
    const { status, stderr, hasDirectory } = run(args);
    assert.match(stderr, /Heroku/);
    assert.deepEqual([status === 0, hasDirectory], [false, false]);
  });
}

test("naming the directory accepts it", () => {
  const named = { dataDir: ".kron" };
  for (const choice of [{ options: named }, { start: named }, { env: { KRON_HOME: ".kron" } }])
    assert.deepEqual(run(["app.mjs"], choice), { status: 0, stderr: "", hasDirectory: true });

  const enqueued = run([...starts["kron enqueue"], "--data-dir", ".kron"]);
  assert.deepEqual([enqueued.status, enqueued.hasDirectory], [0, true]);

  const supervised = run([...starts["kron supervise"], "--restart", "never", "--data-dir", ".kron"]);
  assert.deepEqual([supervised.status, supervised.hasDirectory], [0, true]);
});

test.run();
