/** Which file changes trigger a reload under `--watch`. */

import { execSync } from "node:child_process";
import fs, { readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { join, resolve } from "node:path";
import * as assert from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { createIgnoreMatcher, PathWatcher, type PathWatcherOptions } from "../../src/supervisor/path-watch.ts";
import { systemClock } from "../../src/system/system.ts";
import { scratchDirectory } from "../bin/command-line.ts";
import { KronProcess } from "../bin/kron-process.ts";
import { TestClock } from "../journal/harness.ts";
import { suite } from "../support/suite.ts";

const test = suite("file watching");

test("detects every change, however the file or its directory is replaced", async () => {
  const cases: readonly (readonly [watched: string, save: string])[] = [
    ["app", "echo $V > app/a.js"],
    ["app", "echo $V > new; mv new app/a.js"],
    ["app", "mv app/a.js app/a.js~; echo $V > app/a.js"],
    ["app/a.js", "echo $V > new; mv new app/a.js"],
    ["app/a.js", "rm -r app; mkdir app; echo $V > app/a.js"],
    ["app", "rm -r app; mkdir app; echo $V > app/a.js"],
    ["app", "mv app old; rm -r old; mkdir app; echo $V > app/a.js"],
    ["app", "mkdir new; echo $V > new/a.js; mv app old$V; mv new app"],
    ["app", "mkdir new$V; echo $V > new$V/a.js; mv app old$V; ln -s new$V app"],
  ];
  const follow = async ([watched, save]: (typeof cases)[number]): Promise<void> => {
    const directory = scratchDirectory();
    execSync("mkdir app; echo 0 > app/a.js", { cwd: directory });
    let seen = "";
    const watch = await watchIn(directory, watched, () => {
      seen = execSync("cat app/a.js 2>&1; true", { cwd: directory, encoding: "utf8" }).trim();
    });
    try {
      for (const [version, command] of [save, save, "echo $V > app/a.js"].entries()) {
        execSync(`V=${version + 1}; ${command}`, { cwd: directory });
        await until(() => seen === String(version + 1), `change ${version + 1} to ${watched}, saved with ${save}`);
      }
    } finally {
      watch.close();
    }
  };
  await Promise.all(cases.map(follow));
});

test("detects a change right after a reload, even if the scan took longer than the debounce delay", async () => {
  const directory = scratchDirectory();
  execSync("mkdir app new; echo 0 > app/a.js; echo 1 > new/a.js", { cwd: directory });

  const clock = new TestClock();
  let reloads = 0;
  const onChange = (): void => {
    reloads += 1;
    rmSync(join(directory, "app/a.js"), { force: true });
  };
  const watch = await watchIn(directory, "app", onChange, { clock });

  try {
    execSync("mv app old; mv new app", { cwd: directory });
    await until(() => {
      // No I/O completes during this call, so it outlasts any scan that it starts.
      clock.advance(5_000);
      return reloads >= 2;
    }, "the reload for the deleted file");
  } finally {
    watch.close();
  }
});

test("detects a change right after a reload, in a directory that was deleted and recreated", async () => {
  for (const watched of ["app", "."]) {
    const directory = scratchDirectory();
    const rebuild = (): void => void execSync("rm -rf app; mkdir app; echo 0 > app/a.js", { cwd: directory });
    rebuild();

    // Without a debounce delay, a report comes as early in chokidar's recovery as it would after a stall.
    const clock = new TestClock();
    const wakeAfter = clock.wakeAfter.bind(clock);
    clock.wakeAfter = (delayMs, wake) => {
      if (delayMs < 1_000) queueMicrotask(() => clock.advance(delayMs));
      return wakeAfter(delayMs, wake);
    };

    let reloads = 0;
    const onChange = (): void => {
      reloads += 1;
      if (reloads < 20) rebuild();
    };
    const watch = await watchIn(directory, watched, onChange, { clock });

    try {
      rebuild();
      await until(
        () => reloads >= 20,
        () => `reload ${reloads + 1} of ${watched}`,
      );
    } finally {
      watch.close();
    }
  }
});

test("polls once the system is out of watches, and reports the change that used them up", async () => {
  const directory = scratchDirectory();
  execSync("mkdir app lib; echo 0 > lib/a.js", { cwd: directory });

  const warnings: string[] = [];
  let seen = "";
  const onChange = (): void => {
    seen = readFileSync(join(directory, "app/lib/a.js"), "utf8").trim();
  };
  const watch = await watchIn(directory, "app", onChange, { warn: (line) => warnings.push(line) });

  const realWatch = fs.watch;
  try {
    fs.watch = () => {
      throw Object.assign(new Error("System limit for number of file watchers reached"), { code: "ENOSPC" });
    };
    syncBuiltinESMExports();

    execSync("mv lib app", { cwd: directory });
    await until(() => seen === "0", "the reload for the new directory");
    execSync("echo 1 > app/lib/a.js", { cwd: directory });
    await until(() => seen === "1", "the reload for the polled file");
    assert.is(warnings.length, 1);
  } finally {
    fs.watch = realWatch;
    syncBuiltinESMExports();
    watch.close();
  }
});

test("--watch reloads for source files, not for data that the app writes", async () => {
  const directory = scratchDirectory();
  const app = `require("node:fs").writeFileSync("cache.json", String(process.pid));
    console.log("started"); process.send("ready"); setInterval(() => {}, 1_000);`;
  writeFileSync(join(directory, "www"), app);
  const run = new KronProcess(["supervise", "www", "--watch"], { cwd: directory });
  const changed = (): string[] => `${run.stdout}${run.stderr}`.match(/[\w.]+(?= changed)/g) ?? [];
  await run.waitForStdout(/started/);
  for (const [index, name] of ["lib.ts", "www"].entries()) {
    writeFileSync(join(directory, name), `${app}\n`);
    // The log names the last changed file of a burst, so it would name this one if it weren't ignored.
    writeFileSync(join(directory, "output.txt"), name);
    await until(() => run.stdout.split("started").length > index + 2, `the reload for ${name}`);
  }
  run.child.kill("SIGTERM");
  await run.exited();
  assert.equal(changed(), ["lib.ts", "www"]);
});

test("ignores node_modules, hidden files and given patterns, but not explicitly watched paths", () => {
  const paths = [".", "node_modules/mine", ".env", "/srv/.hidden/app"].map((path) => resolve(path));
  const isIgnored = createIgnoreMatcher(paths, ["uploads/", "*.json", "./data", "src/**/*.test.js", "**/a(?).js"]);
  const ignoredByDefault = [
    "node_modules",
    "a/node_modules/b.js",
    ".git/HEAD",
    ".a.js.swp",
    "a.js~",
    "a.log",
    "node_modules/mine/.git",
  ];
  const ignoredByPattern = ["a/uploads/b", "a/b.json", "data/a", "src/a.test.js", "src/a/b/c.test.js", "b/a(1).js"];
  const watched = [
    "a.js",
    ".env",
    "node_modules/mine/a.js",
    "/srv/.hidden/app/a.js",
    "a/data",
    "database",
    "a.test.js",
    "a.json5",
    "../outside.log",
  ];
  assert.equal(
    [...ignoredByDefault, ...ignoredByPattern, ...watched].filter((path) => isIgnored(resolve(path))),
    [...ignoredByDefault, ...ignoredByPattern],
  );
});

test("ignore patterns match through a symlink", () => {
  const link = join(scratchDirectory(), "current");
  symlinkSync(process.cwd(), link);
  const isIgnored = createIgnoreMatcher([link], ["./data"]);
  assert.equal([isIgnored(join(link, "data/a")), isIgnored(join(link, "a/data"))], [true, false]);
});

test("--watch waits for a build, restarts an app that has exited, and ignores files that the app and Kron write", async () => {
  const directory = scratchDirectory();
  const build = (version: number): void =>
    writeFileSync(
      join(directory, "app.cjs"),
      `require("node:fs").writeFileSync("state.json", ""); console.log("version ${version}");`,
    );
  build(1);
  const launcher = ["sh", "-c", 'exec "$@" > out.txt', "sh"];
  const options = ["--watch", "--watch-ignore", "*.json", "--data-dir", "data"];
  const run = new KronProcess(["supervise", "app.cjs", ...options], { cwd: directory, launcher });
  await run.waitForStderr(/the app isn't running/);
  execSync("rm app.cjs", { cwd: directory });
  await run.waitForStderr(/app.cjs is missing/);
  for (const version of [2, 3]) {
    const from = run.stderr.length;
    build(version);
    await run.waitForStderr(/app-0 (exited|was killed)/, from);
  }
  run.child.kill("SIGTERM");
  assert.is((await run.exited()).exitCode, 0);
  assert.is(
    readFileSync(join(directory, "out.txt"), "utf8"),
    [1, 2, 3].map((version) => `app-0 | version ${version}\n`).join(""),
  );
  assert.equal(run.stderr.match(/[\w.]+ changed/g), ["app.cjs changed", "app.cjs changed"]);
});

test("a watcher that's closed during a rescan doesn't start again", async () => {
  const directory = scratchDirectory();
  execSync("mkdir app new", { cwd: directory });
  const clock = new TestClock();
  const watch = await watchIn(directory, "app", assert.unreachable, { clock });

  execSync("mv app old; mv new app", { cwd: directory });
  clock.advance(5_000);
  // A new watcher would keep this process alive, which fails the file.
  watch.close();
});

test("warns about an error that polling wouldn't fix", async () => {
  const directory = scratchDirectory();
  execSync("mkdir app", { cwd: directory });
  const warnings: string[] = [];
  const watch = await watchIn(directory, "app", () => undefined, { warn: (line) => warnings.push(line) });

  const realWatch = fs.watch;
  try {
    fs.watch = () => {
      throw Object.assign(new Error("EIO"), { code: "EIO" });
    };
    syncBuiltinESMExports();
    execSync("mkdir app/lib", { cwd: directory });
    assert.match(await until(() => warnings[0], "a warning"), "EIO");
  } finally {
    fs.watch = realWatch;
    syncBuiltinESMExports();
    watch.close();
  }
});

test("doesn't look inside the data directory, by any of its names", async () => {
  const directory = scratchDirectory();
  execSync("mkdir -p app/state; ln -s app/state data; touch app/a.js app/state/journal", { cwd: directory });
  const seen = new Set<string>();
  const watch = await watchIn(directory, "app", () => undefined, { includesFile: (path) => seen.add(path).has(path) });
  watch.close();
  assert.equal([...seen], [join(directory, "app/a.js")]);
});

test("reports nothing while a build has the directory deleted", async () => {
  const directory = scratchDirectory();
  execSync("mkdir app new", { cwd: directory });
  const clock = new TestClock();
  const watch = await watchIn(directory, "app", assert.unreachable, { clock });

  try {
    execSync("mv app old; mv new app", { cwd: directory });
    clock.advance(1_000);
    execSync("rmdir app", { cwd: directory });
    clock.advance(5_000);
  } finally {
    watch.close();
  }
});

test.run();

/** Resolves once the watcher is ready. */
function watchIn(
  directory: string,
  watched: string,
  changed: () => void,
  options: Partial<PathWatcherOptions> = {},
): Promise<PathWatcher> {
  const paths = [join(directory, watched)];
  return new Promise((resolve) => {
    const watch: PathWatcher = new PathWatcher({
      paths,
      ignore: [],
      dataDir: join(directory, "data"),
      clock: systemClock(),
      warn: assert.unreachable,
      ready: () => resolve(watch),
      changed,
      ...options,
    });
  });
}
