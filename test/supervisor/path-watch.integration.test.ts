/** Which file changes trigger a reload under `--watch`. */

import { execSync } from "node:child_process";
import { readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import * as assert from "uvu/assert";
import { ignoredPaths, PathWatch } from "../../src/supervisor/path-watch.ts";
import { systemClock } from "../../src/system/system.ts";
import { scratchDirectory } from "../bin/command-line.ts";
import { KronProcess } from "../bin/kron-process.ts";
import { until } from "../support/deadline.ts";
import { suite } from "../support/suite.ts";

const test = suite("file watching");

test("detects every change, however the file or its directory is replaced", async () => {
  const ways: readonly (readonly [watched: string, save: string])[] = [
    ["app", "echo $V > app/a.js"],
    ["app", "echo $V > new; mv new app/a.js"],
    ["app", "mv app/a.js app/a.js~; echo $V > app/a.js"],
    ["app/a.js", "echo $V > new; mv new app/a.js"],
    ["app/a.js", "rm -r app; mkdir app; echo $V > app/a.js"],
    ["app", "rm -r app; mkdir app; echo $V > app/a.js"],
    ["app", "mkdir new; echo $V > new/a.js; mv app old$V; mv new app"],
    ["app", "mkdir new$V; echo $V > new$V/a.js; mv app old$V; ln -s new$V app"],
  ];
  const follow = async ([watched, save]: (typeof ways)[number]): Promise<void> => {
    const folder = scratchDirectory();
    execSync("mkdir app; echo 0 > app/a.js", { cwd: folder });
    let seen = "";
    const watch = await watchIn(folder, watched, () => {
      seen = execSync("cat app/a.js 2>&1; true", { cwd: folder, encoding: "utf8" }).trim();
    });
    try {
      for (const [version, command] of [save, save, "echo $V > app/a.js"].entries()) {
        execSync(`V=${version + 1}; ${command}`, { cwd: folder });
        await until(() => seen === String(version + 1), `change ${version + 1} of ${watched} by ${save}`);
      }
    } finally {
      watch.close();
    }
  };
  await Promise.all(ways.map(follow));
});

test("--watch reloads for source files, not for data that the app writes", async () => {
  const folder = scratchDirectory();
  const app = `require("node:fs").writeFileSync("cache.json", String(process.pid));
    console.log("started"); process.send("ready"); setInterval(() => {}, 1_000);`;
  writeFileSync(join(folder, "www"), app);
  const run = new KronProcess(["supervise", "www", "--watch"], { cwd: folder });
  const changed = (): string[] => `${run.stdout}${run.stderr}`.match(/[\w.]+(?= changed)/g) ?? [];
  await run.printed(/started/);
  for (const [index, name] of ["lib.ts", "www"].entries()) {
    writeFileSync(join(folder, name), `${app}\n`);
    // The log names the last changed file of a burst, so it would name this one if it weren't ignored.
    writeFileSync(join(folder, "output.txt"), name);
    await until(() => run.stdout.split("started").length > index + 2, `the reload for ${name}`);
  }
  run.child.kill("SIGTERM");
  await run.ended();
  assert.equal(changed(), ["lib.ts", "www"]);
});

test("ignores node_modules, hidden files and given patterns, but not explicitly watched paths", () => {
  const paths = [".", "node_modules/mine", ".env", "/srv/.hidden/app"].map((path) => resolve(path));
  const isIgnored = ignoredPaths(paths, ["uploads/", "*.json", "./data", "src/**/*.test.js", "**/a(?).js"]);
  const left = [
    "node_modules",
    "a/node_modules/b.js",
    ".git/HEAD",
    ".a.js.swp",
    "a.js~",
    "a.log",
    "node_modules/mine/.git",
  ];
  const given = ["a/uploads/b", "a/b.json", "data/a", "src/a.test.js", "src/a/b/c.test.js", "b/a(1).js"];
  const watched = [
    "a.js",
    ".env",
    "node_modules/mine/a.js",
    "/srv/.hidden/app/a.js",
    "a/data",
    "database",
    "a.test.js",
    "a.json5",
  ];
  assert.equal(
    [...left, ...given, ...watched].filter((path) => isIgnored(resolve(path))),
    [...left, ...given],
  );
});

test("ignore patterns match through a symlink", () => {
  const link = join(scratchDirectory(), "current");
  symlinkSync(process.cwd(), link);
  const isIgnored = ignoredPaths([link], ["./data"]);
  assert.equal([isIgnored(join(link, "data/a")), isIgnored(join(link, "a/data"))], [true, false]);
});

test("--watch waits for a build, restarts an app that has exited, and ignores files that the app and Kron write", async () => {
  const folder = scratchDirectory();
  const build = (version: number): void =>
    writeFileSync(
      join(folder, "app.cjs"),
      `require("node:fs").writeFileSync("state.json", ""); console.log("version ${version}");`,
    );
  build(1);
  const launcher = ["sh", "-c", 'exec "$@" > out.txt', "sh"];
  const options = ["--watch", "--watch-ignore", "*.json", "--data-dir", "data"];
  const run = new KronProcess(["supervise", "app.cjs", ...options], { cwd: folder, launcher });
  await run.said(/the app isn't running/);
  execSync("rm app.cjs", { cwd: folder });
  await run.said(/app.cjs is missing/);
  for (const version of [2, 3]) {
    const from = run.stderr.length;
    build(version);
    await run.said(/app-0 (exited|was killed)/, from);
  }
  run.child.kill("SIGTERM");
  assert.is((await run.ended()).exitCode, 0);
  assert.is(
    readFileSync(join(folder, "out.txt"), "utf8"),
    [1, 2, 3].map((version) => `app-0 | version ${version}\n`).join(""),
  );
  assert.equal(run.stderr.match(/[\w.]+ changed/g), ["app.cjs changed", "app.cjs changed"]);
});

test.run();

/** Resolves once the watcher is ready. */
function watchIn(folder: string, watched: string, changed: () => void): Promise<PathWatch> {
  const paths = [join(folder, watched)];
  return new Promise((resolve) => {
    const watch: PathWatch = new PathWatch({
      paths,
      ignore: [],
      dataDir: join(folder, "data"),
      clock: systemClock(),
      warn: assert.unreachable,
      ready: () => resolve(watch),
      changed,
    });
  });
}
