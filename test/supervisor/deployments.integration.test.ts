/** Real-world deployments: apps started by npm, apps with child processes, symlinked releases, and service managers. */

import { cpSync, existsSync, mkdirSync, readFileSync, realpathSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { freePort } from "../../scripts/harness/free-port.ts";
import { isAlive } from "../../scripts/harness/processes.ts";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { snapshotPath } from "../../src/snapshot/backends/snapshot-files.ts";
import { scratchDirectory } from "../bin/command-line.ts";
import { kronAsync } from "../bin/kron-process.ts";
import { runIdOf, search } from "../support/inspect.ts";
import { libraryPath } from "../support/library-path.ts";
import { suite } from "../support/suite.ts";
import { killAllSupervisors, nextEvent, Supervised } from "./supervised.ts";

const test = suite("supervised deployments", 120_000);

const hello = `console.log("app", process.pid, "generation");`;
const startKron = `import { Kron } from ${JSON.stringify(libraryPath)}; const kron = new Kron(); await kron.start();`;

test("a release that fails between kron.start() and listen() doesn't replace the working one", async () => {
  const port = await freePort();
  const directory = createDirectoryWith({ "app.mjs": `${startKron} ${serve(port, '"good"')}` });
  const supervised = start(directory, "app.mjs");
  await supervised.line(/listening/);
  await supervised.line(/is ready/);
  writeFileSync(join(directory, "app.mjs"), `${startKron} await kron.list(); throw new Error("no database");`);
  assert.is((await kronAsync(["reload", "--data-dir", supervised.dataDir])).exitCode, 1);
  assert.is(await fetchText(port), "good");
  const otherPort = await freePort();
  writeFileSync(join(directory, "app.mjs"), `${startKron} ${serve(otherPort, '"moved"')}`);
  assert.is((await kronAsync(["reload", "--data-dir", supervised.dataDir])).exitCode, 0);
  assert.is(await fetchText(otherPort), "moved");
  await supervised.stop();
});

test("reloads npm start without a failed request, and sends its server one SIGTERM", async () => {
  const port = await freePort();
  const directory = createDirectoryWith({
    "package.json": JSON.stringify({ scripts: { start: "node app.mjs | cat; true" } }),
    "app.mjs": `${hello} ${serve(port, "String(process.pid)")}
      const keepAlive = setInterval(() => undefined, 1000);
      process.once("SIGTERM", () => setTimeout(() => { console.log("saved", process.pid); process.exit(); }, 200));`,
  });
  const supervised = Supervised.start("start", [], { directory, script: "npm", cwd: directory });
  await supervised.line(/listening/);
  await supervised.line(/is ready/);
  const responses = new Set([await fetchText(port)]);
  supervised.signal("SIGHUP");
  while (responses.size < 2) responses.add(await fetchText(port));
  await supervised.line(new RegExp(`pid ${[...responses][1]}\\) is ready and has replaced`));
  await supervised.stop();
  for (const pid of responses) await supervised.line(new RegExp(`saved ${pid}`));
});

test("a release that fails after a slow npm prestart doesn't replace an app that has no port", async () => {
  const manifest = (prestart: string): string => JSON.stringify({ scripts: { prestart, start: "node app.mjs" } });
  const directory = createDirectoryWith({
    "package.json": manifest("true"),
    "app.mjs": `${hello} setInterval(() => 0, 1000);`,
  });
  const supervised = Supervised.start("start", [], { directory, script: "npm", cwd: directory });
  await supervised.line(/generation/);
  await supervised.line(/is ready/);
  // npm is idle during this step for longer than it takes an idle app to count as ready.
  writeFileSync(join(directory, "package.json"), manifest("sleep 4; false"));
  assert.is((await kronAsync(["reload", "--data-dir", supervised.dataDir])).exitCode, 1);
  assert.ok(isAlive(supervised.appPid));
  await supervised.stop();
});

test("doesn't restart an app while the server from its previous command is still running", async () => {
  const directory = createDirectoryWith({
    "package.json": JSON.stringify({ scripts: { start: "node app.mjs; true" } }),
    "app.mjs": `import { existsSync, rmSync, writeFileSync } from "node:fs";
      console.log("parent", process.ppid, "already running", existsSync("running"));
      writeFileSync("running", "");
      process.once("SIGTERM", () => setTimeout(() => { rmSync("running"); process.exit(); }, 2000));
      ${startKron}`,
  });
  const supervised = Supervised.start("start", [], { directory, script: "npm", cwd: directory });
  const [, parent] = await supervised.line(/parent (\d+)/);
  await supervised.line(/is ready/);
  const next = supervised.next(/already running (\w+)/);
  process.kill(Number(parent), "SIGKILL");
  assert.is((await next)[1], "false");
  await supervised.stop();
});

test("an app's child processes, including detached ones, get time to exit before they're killed", async () => {
  const directory = createAppWithChildren();
  const supervised = start(directory, "app.mjs", ["--drain", "3s"]);
  await until(() => supervised.appPids.length === 3, "the children are running");
  await supervised.stop();
  assert.equal(readFileSync(join(directory, "saved"), "utf8").trim().split("\n").sort(), ["detached", "plain"]);
  await supervised.line(/child processes of app-0 that didn't exit in time/);
});

test("an app's detached children exit when the supervisor is killed", async () => {
  const supervised = start(createAppWithChildren(), "app.mjs");
  await until(() => supervised.appPids.length === 3, "the children are running");
  await supervised.kill();
});

test("a reload follows the symlink to the new release, even if the old one was deleted", async () => {
  const code = `console.log("in", process.cwd()); process.send("ready"); setInterval(() => undefined, 1000);`;
  const directory = realpathSync(scratchDirectory());
  const current = join(directory, "current");
  mkdirSync(join(directory, "one"));
  writeFileSync(join(directory, "one", "app.mjs"), code);
  cpSync(join(directory, "one"), join(directory, "two"), { recursive: true });
  symlinkSync("one", current);
  const supervised = Supervised.start("x", [], { directory, script: "app.mjs", cwd: current });
  await supervised.line(/is ready/);
  rmSync(current);
  symlinkSync("two", current);
  rmSync(join(directory, "one"), { recursive: true });
  supervised.signal("SIGHUP");
  await supervised.line(/\| in .*two$/);
  await supervised.line(/has replaced/);
  await supervised.stop();
});

test("the supervisor still reloads, runs timers and checkpoints after its own files are deleted", async () => {
  const directory = realpathSync(scratchDirectory());
  const current = join(directory, "current");
  const release = (name: string): string => {
    const installed = join(directory, name, "node_modules", "kron-scheduler");
    cpSync(repositoryPath("dist/lib"), join(installed, "dist", "lib"), { recursive: true });
    cpSync(repositoryPath("package.json"), join(installed, "package.json"));
    symlinkSync(repositoryPath("node_modules"), join(installed, "node_modules"));
    writeFileSync(join(directory, name, "app.mjs"), 'process.send("ready"); setInterval(() => undefined, 1000);');
    writeFileSync(join(directory, name, "job.mjs"), 'export { default } from "./name.mjs";');
    writeFileSync(join(directory, name, "name.mjs"), `export default () => "${name}";`);
    rmSync(current, { force: true });
    symlinkSync(name, current);
    return join(installed, "dist", "lib", "kron.js");
  };
  const program = release("one");
  writeFileSync(join(current, "kron.config.json"), JSON.stringify({ snapshot: "lmdb" }));
  const supervised = Supervised.start("x", [], { directory, script: "app.mjs", cwd: current, program });
  await supervised.line(/is ready/);
  const reload = async (): Promise<void> => {
    const { exitCode, stderr } = await kronAsync(["reload", "--data-dir", supervised.dataDir]);
    assert.is(exitCode, 0, stderr);
  };
  release("two");
  rmSync(join(directory, "one"), { recursive: true });
  await reload();
  const kron = await supervised.kron();
  const resultOf = async (id: string, target: { module: string } | { command: string[] }): Promise<unknown> => {
    const succeeded = nextEvent(kron, "RUN_SUCCEEDED", id);
    await kron.schedule(id, { after: 0, ...target });
    return (await succeeded).result;
  };
  assert.equal(await resultOf("command", { command: ["pwd", "-P"] }), { exitCode: 0, stdout: `${directory}/two\n` });
  assert.is(await resultOf("first", { module: join(current, "job.mjs") }), "two");
  assert.is((await search(kron, { id: "first" })).items.length, 1);
  assert.is((await kron.timers.pauseMany({ prefix: "none" }, { dryRun: true })).matchedCount, 0);
  assert.match(await kron.metrics(), "kron_");
  release("three");
  await reload();
  assert.is(await resultOf("second", { module: join(current, "job.mjs") }), "three");

  // Simulate `npm ci`, during which no module host can start.
  await reload();
  rmSync(join(current, "node_modules"), { recursive: true });
  const lost = nextEvent(kron, "RUN_LOST", "third");
  const third = resultOf("third", { module: join(current, "job.mjs") });
  await lost;
  release("four");
  assert.is(await third, "four");
  await supervised.stop();
  assert.ok(existsSync(snapshotPath(supervised.dataDir, "lmdb")));
});

test("SIGTERM to every process lets runs finish, and SIGTERM to the app alone stops it", async () => {
  const supervised = await Supervised.ready();
  process.kill(supervised.appPid, "SIGTERM");
  await supervised.line(/app-0 was killed by SIGTERM/);
  await until(() => supervised.lines.filter((line) => line.includes("is ready")).length === 2, "the app has restarted");
  await supervised.startRun("slow");
  process.kill(supervised.appPid, "SIGTERM");
  supervised.signal("SIGTERM");
  await (await supervised.kron()).shutdown();
  assert.equal(await supervised.exited, { code: 0, signal: null });
  const { stdout } = await kronAsync(["timer", "history", "job", "--data-dir", supervised.dataDir]);
  assert.match(stdout, /SUCCEEDED/);
  assert.is(supervised.appPids.length, 2);
});

test("a new supervisor waits for a killed supervisor's app to exit before starting its own", async () => {
  const killed = await Supervised.ready("stubborn");
  await killed.startRun("ignore");
  await (await killed.kron()).shutdown();
  killed.signal("SIGKILL");
  await killed.exited;
  const next = Supervised.start("plain", [], { directory: killed.directory });
  await next.line(/supervising/);
  const kron = await next.kron();
  const runId = runIdOf(await kron.timers.trigger("short"));
  await next.line(/generation/);
  assert.not.ok(isAlive(killed.appPid));
  await next.line(new RegExp(`${runId} attempt 1`));
  await next.line(/ignore .* attempt 2/);
  await next.stop();
});

test("--watch restarts an app that can't run alongside its replacement", async () => {
  const code = (name: string): string => `import { closeSync, openSync, rmSync } from "node:fs";
    closeSync(openSync("../lock", "wx"));
    process.on("SIGTERM", () => { rmSync("../lock"); process.exit(); });
    console.log("${name}"); process.send("ready"); setInterval(() => undefined, 1000);`;
  const directory = scratchDirectory();
  const cwd = join(directory, "app");
  mkdirSync(cwd);
  writeFileSync(join(cwd, "app.mjs"), code("first"));
  const supervised = Supervised.start("x", ["--watch"], { directory, script: "app.mjs", cwd });
  await supervised.line(/is ready/);
  writeFileSync(join(cwd, "app.mjs"), code("second"));
  await supervised.line(/restarting app-0 .*instead/);
  await supervised.line(/\| second/);
  await supervised.stop();
});

test.after(killAllSupervisors);
test.run();

function createDirectoryWith(files: Readonly<Record<string, string>>): string {
  const directory = scratchDirectory();
  for (const [name, content] of Object.entries(files)) writeFileSync(join(directory, name), content);
  return directory;
}

/** Two of the children need time to save their work, and the third ignores SIGTERM. */
function createAppWithChildren(): string {
  return createDirectoryWith({
    "app.mjs": `import { spawn } from "node:child_process";
      for (const name of ["plain", "detached", "stubborn"])
        spawn(process.execPath, ["child.mjs", name], { detached: name !== "plain", stdio: "inherit" });`,
    "child.mjs": `import { appendFileSync } from "node:fs";
      const name = process.argv[2];
      const save = () => { appendFileSync("saved", name + "\\n"); process.exit(); };
      process.on("SIGTERM", () => name === "stubborn" || setTimeout(save, 200));
      setInterval(() => undefined, 1000);
      ${hello}`,
  });
}

function start(directory: string, script: string, options: readonly string[] = []): Supervised {
  return Supervised.start("x", options, { directory, script, cwd: directory });
}

function serve(port: number, body: string): string {
  return `import http from "node:http";
    http.createServer((_, response) => response.end(${body})).listen(${port}, () => console.log("listening"));`;
}

async function fetchText(port: number): Promise<string> {
  return (await fetch(`http://127.0.0.1:${port}`)).text();
}
