/** What a script can count on under cron, and so under Kron. */

import { execFile, execFileSync } from "node:child_process";
import { chmodSync, existsSync, mkdirSync, readdirSync, writeFileSync } from "node:fs";
import { userInfo } from "node:os";
import { join, relative } from "node:path";
import { promisify } from "node:util";
import { Worker } from "node:worker_threads";
import { equal, is, ok } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { isAlive } from "../../scripts/harness/processes.ts";
import { kron, scratchDirectory } from "../bin/command-line.ts";
import { killAllSupervisors, Supervised } from "../supervisor/supervised.ts";
import { runIdOf } from "../support/inspect.ts";
import { Kron } from "../support/shipped.ts";
import { suite } from "../support/suite.ts";
import { createCommandRunner, createTargetRig, resultOf, type SpecOverrides, specOf, start } from "./target-rig.ts";

const test = suite("scripts that work under cron", 60_000);
const rig = createTargetRig();
const { runner, reaper } = createCommandRunner(rig);

const usesStreamsByName = `set -e
  echo one > /dev/stdout; echo two > /dev/stderr; cat /dev/stdin | tee /dev/stderr; echo three >> /dev/stdout`;

test.after(async () => {
  killAllSupervisors();
  await runner.close();
  reaper.close();
  rig.dispose();
});

test("it has its user's HOME and name, even if Kron doesn't", async () => {
  const { homedir, username } = userInfo();
  const command = 'echo "$HOME $LOGNAME $USER $CACHE"';
  const options = { command, shell: true, env: { CACHE: `\${env:HOME}/cache` } };

  for (const unset of [undefined, ""]) {
    Object.assign(rig.variables, { HOME: unset, LOGNAME: unset, USER: unset });
    is(await stdoutOf(options), `${homedir} ${username} ${username} ${homedir}/cache\n`);
  }

  rig.variables.HOME = "/srv";
  is(await stdoutOf(options), `/srv ${username} ${username} /srv/cache\n`);
});

test("a Node.js script in another directory finds what NODE_OPTIONS preloads", async () => {
  const directory = join(scratchDirectory(), "with space");
  mkdirSync(directory);
  writeFileSync(join(directory, "first.cjs"), 'console.log("first");');
  writeFileSync(join(directory, "second.mjs"), 'console.log("second");');
  writeFileSync(join(directory, "script.mjs"), 'console.log("script");');

  const path = relative(process.cwd(), directory);
  rig.variables.NODE_OPTIONS = `-r "./${path}/first.cjs" --import="./${path}/second.mjs"`;
  is(await stdoutOf({ command: [process.execPath, "script.mjs"], cwd: directory }), "first\nsecond\nscript\n");
  delete rig.variables.NODE_OPTIONS;
});

test("mail gets an alert as text that it can send, and other programs get JSON", async () => {
  for (const name of ["mail", "page"]) {
    writeFileSync(join(rig.directory, name), "#!/bin/sh\ncat\n");
    chmodSync(join(rig.directory, name), 0o755);
  }
  const payload = { text: `A job failed\n~!rm notes\n.\n${"🌿".repeat(300)}\n${"some words ".repeat(100)}` };
  const alert = { payload, notification: "auto" } as const;

  const lines = (await stdoutOf({ command: ["./mail"] }, alert)).split("\n");
  equal(lines.slice(0, 3), ["A job failed", " ~!rm notes", " ."]);
  ok(lines.every((line) => Buffer.byteLength(line) <= 998));
  is(lines.join("").replace(/\s/g, ""), payload.text.replace(/\s/g, ""));

  equal(JSON.parse(await stdoutOf({ command: ["./page"] }, alert)), payload);
  equal(JSON.parse(await stdoutOf({ command: ["./mail"] }, { payload })), payload);
});

test("it opens its standard streams by name", async () => {
  const overrides = { payload: "input\n", runId: "run_streams" };
  is(await stdoutOf({ command: usesStreamsByName, shell: true }, overrides), "one\ninput\nthree\n");
  equal(rig.printed("run_streams")?.split("\n").sort(), ["", "input", "input", "one", "three", "two"]);
  is(await stdoutOf({ command: usesStreamsByName, shell: true }), "one\nthree\n");
});

test("so does one that a thread runs, as with PostgreSQL or a cluster", async () => {
  const source = `import(${JSON.stringify(new URL("./target-rig.js", import.meta.url))}).then(async (helpers) => {
    const { parentPort, workerData: command } = require("node:worker_threads");
    const rig = helpers.createTargetRig();
    const { runner, reaper } = helpers.createCommandRunner(rig);
    const { outcome } = helpers.start(runner, helpers.specOf({ command, shell: true }, { payload: "input\\n" }));
    parentPort.postMessage(helpers.resultOf(await outcome).stdout);
    reaper.close();
    rig.dispose();
  });`;
  const thread = new Worker(source, { eval: true, workerData: usesStreamsByName });
  is(
    await new Promise((resolve, reject) => thread.once("message", resolve).once("error", reject)),
    "one\ninput\nthree\n",
  );
});

test("so does one that a supervised app runs", async () => {
  const directory = scratchDirectory();
  const script = join(directory, "app.cjs");
  const run = `require("node:child_process").execSync(${JSON.stringify(usesStreamsByName)}, { stdio: "inherit" });`;
  writeFileSync(script, run);

  const supervised = Supervised.start("x", ["--restart", "never"], { directory, script });
  is((await supervised.exited).code, 0);
  equal(supervised.lines.filter((line) => line.startsWith("app-0")).sort(), [
    "app-0 ! two",
    "app-0 | one",
    "app-0 | three",
  ]);
});

for (const redirection of ["", "> /dev/null 2>&1"]) {
  test(`an imported script's background process outlives it and Kron: ${redirection || "with its output"}`, async () => {
    const directory = scratchDirectory();
    const dataDir = join(directory, "data");
    const server =
      "until [ -e go ] || [ ! -e start.sh ]; do sleep 0.1; done; echo a && echo b > /dev/stderr && touch alive";
    writeFileSync(join(directory, "start.sh"), `cd ${directory}; nohup sh -c '${server}' ${redirection} &\n`);
    writeFileSync(join(directory, "crontab"), `@yearly sh ${directory}/start.sh\n`);
    is(kron(["import", "crontab", join(directory, "crontab"), "--tz", "UTC", "--data-dir", dataDir]).exitCode, 0);

    const scheduler = new Kron({ dataDir, logger: false });
    await scheduler.start();
    const runId = runIdOf(await scheduler.timers.trigger("cron:start.sh"));
    is((await scheduler.jobs.finished(`cron:start.sh@${runId}`)).state, "completed");
    await scheduler.shutdown();

    writeFileSync(join(directory, "go"), "");
    await until(() => existsSync(join(directory, "alive")), "the background process has written its output");
  });
}

test("aborting a command stops its background process, even with keepBackground", async () => {
  const command = "(trap '' TERM; exec sh -c 'echo $$; exec sleep 300') & wait";
  const spec = specOf({ command, shell: true, keepBackground: true }, { runId: "run_aborted" });
  const { handle, outcome } = start(runner, spec);
  const pid = await until(() => Number(rig.printed("run_aborted")) || undefined, "the process has started");

  handle.abort(new Error("Timed out"));
  await outcome;
  await until(() => !isAlive(pid), "the process is gone");
});

test("it still runs without a temporary directory", async () => {
  const { TMPDIR } = process.env;
  process.env.TMPDIR = join(rig.directory, "missing");
  try {
    // Enough to use up the pipes that were made earlier.
    for (let count = 0; count < 50; count++) is(await stdoutOf({ command: ["cat"] }, { payload: "input" }), "input");
  } finally {
    if (TMPDIR === undefined) delete process.env.TMPDIR;
    else process.env.TMPDIR = TMPDIR;
  }
});

test.skipRest(process.platform === "linux" ? undefined : "needs /proc");

test("leaves no descriptors behind, whether or not the program exists", async () => {
  const countOpen = (): number => readdirSync("/proc/self/fd").length;
  // At most one small batch of unused pipes stays open.
  const limit = countOpen() + 16;
  for (let count = 0; count < 20; count++)
    for (const program of ["true", "./missing"])
      await start(runner, specOf({ command: [program] }, { payload: "x" })).outcome;
  await until(() => countOpen() <= limit, "the descriptors are closed");
});

test("a burst of commands leaves no descriptors behind once it's over", async () => {
  // A new process has no unused pipes, so the burst ends partway through a large batch.
  const source = `
    import { readdirSync } from "node:fs";
    import { until } from ${JSON.stringify(new URL("../../scripts/harness/deadline.js", import.meta.url))};
    import * as helpers from ${JSON.stringify(new URL("./target-rig.js", import.meta.url))};
    const rig = helpers.createTargetRig();
    const { runner, reaper } = helpers.createCommandRunner(rig);
    const run = () => helpers.start(runner, helpers.specOf({ command: ["cat", "/dev/stdin"] }, { payload: "x" })).outcome;
    const countOpen = () => readdirSync("/proc/self/fd").length;

    await run();
    const limit = countOpen();
    await Promise.all(Array.from({ length: 20 }, run));
    await until(() => countOpen() <= limit, "the descriptors are closed", 20_000);
    console.log(helpers.resultOf(await run()).stdout);
    reaper.close();
    rig.dispose();`;
  const { stdout } = await promisify(execFile)(process.execPath, ["--input-type=module", "--eval", source]);
  is(stdout, "x\n");
});

test.skipRest(process.getuid?.() === 0 ? undefined : "needs root");

test("it opens its standard streams as another user", async () => {
  const runuser = execFileSync("sh", ["-c", "PATH=$PATH:/usr/sbin:/sbin command -v runuser"], { encoding: "utf8" });
  const command = [runuser.trim(), "-u", "nobody", "--", "sh", "-c", usesStreamsByName];
  is(await stdoutOf({ command, cwd: "/" }, { payload: "input\n" }), "one\ninput\nthree\n");
});

test.run();

async function stdoutOf(options: object, overrides: SpecOverrides = {}): Promise<string> {
  return String(resultOf(await start(runner, specOf(options, overrides)).outcome).stdout);
}
