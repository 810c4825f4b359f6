/** Tests `kron install-service`, and verifies its units with `systemd-analyze`. */

import { spawnSync } from "node:child_process";
import {
  chmodSync,
  chownSync,
  existsSync,
  mkdirSync,
  readFileSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { dirname, join } from "node:path";
import * as assert from "uvu/assert";
import { chooseService } from "../../../bin/connect/installed-services.ts";
import { suite } from "../../support/suite.ts";
import { kron, kronJson, programPath, scratchDirectory } from "../command-line.ts";
import { KronProcess } from "../kron-process.ts";

const test = suite("kron install-service");

/** Creates a config in a directory whose name is full of characters that are special to systemd. */
function createSpecialCharDirectory(): { readonly directory: string; readonly file: string } {
  const directory = join(scratchDirectory(), `a b%n $HOME "q" 'x' back\\slash;d`);
  mkdirSync(directory);
  const file = join(directory, "kron.config.json");
  writeFileSync(file, JSON.stringify({ drain: "1m", timers: { a: { every: "1h", command: ["true"] } } }));
  return { directory, file };
}

test("--dry-run prints a system unit without writing it", () => {
  const { file } = createSpecialCharDirectory();
  const printed = kron(["install-service", "--dry-run", "--config", file, "--run-as", "jobs"]);
  assert.is(printed.exitCode, 0, printed.stderr);
  assert.match(printed.stdout, /^ExecStart=\S*node\S* \S*kron\.js runtime start --config ".*%%n \$\$HOME .*\\\\slash/m);
  assert.match(printed.stdout, /^TimeoutStopSec=80s$/m);
  assert.match(printed.stdout, /^User=jobs$/m);
  const json = kronJson(["install-service", "--dry-run", "--config", file, "--name", "kron-two"]);
  assert.is(json.path, "/etc/systemd/system/kron-two.service");
  assert.is(json.outcome, "would be written");
});

test("passes --allow to a runtime on a store, or to a server", () => {
  const install = (...flags: string[]) => kron(["install-service", "--dry-run", "--allow", "http", ...flags]);
  const store = ["--store", "postgres://db.invalid/app"];
  assert.match(install(...store, "--allow", "command").stdout, /^ExecStart=.* start --allow=http --allow=command\b/m);
  assert.match(install("--as-server").stdout, /^ExecStart=.* server start --allow=http\b/m);
  assert.equal([install().exitCode, install(...store, "--app", programPath).exitCode], [2, 2]);
});

test("writes units for cluster nodes, and keeps the secret out of them", () => {
  const app = join(scratchDirectory(), "app.mjs");
  writeFileSync(app, "");
  const env = { XDG_CONFIG_HOME: scratchDirectory(), XDG_STATE_HOME: scratchDirectory(), KRON_HOME: "" };
  const written = kron(["install-service", "--user", "--node", app, "--name", "beds", "--", "--port", "1"], env);
  assert.is(written.exitCode, 0, written.stderr);
  const unit = readFileSync(join(env.XDG_CONFIG_HOME, "systemd", "user", "beds.service"), "utf8");
  assert.match(unit, `\nExecStart=${process.execPath} ${app} --port 1\n`);
  assert.match(unit, `\nEnvironment=KRON_HOME=${env.XDG_STATE_HOME}/beds\n`);
  assert.match(unit, `\nEnvironmentFile=-${env.XDG_CONFIG_HOME}/beds.env\n`);
  assert.not.match(unit, /^(Type=notify|WatchdogSec)/m);

  const server = ["install-service", "--dry-run", "--as-server", "--"];
  assert.match(kron([...server, "--peers", "n1=a:1"]).stdout, /^ExecStart=.* server start --peers n1=a:1 --data-dir /m);
  assert.is(kron([...server, "--cluster-token", "secret"]).exitCode, 2);
  assert.is(kron(["install-service", "--dry-run", "--as-server", "--node", app]).exitCode, 2);
});

test("doesn't overwrite an existing unit without --force", () => {
  const { file } = createSpecialCharDirectory();
  const env = { XDG_CONFIG_HOME: scratchDirectory() };
  const path = join(env.XDG_CONFIG_HOME, "systemd", "user", "kron.service");
  const written = kron(["install-service", "--user", "--config", file], env);
  assert.is(written.exitCode, 0, written.stderr);
  assert.match(written.stdout, /systemctl --user enable --now kron\.service(.|\n)*enable-linger/);
  assert.is(statSync(path).mode & 0o022, 0);
  writeFileSync(path, "mine");
  const again = kron(["install-service", "--user", "--config", file], env);
  assert.is(again.exitCode, 1);
  assert.match(again.stderr, /--force/);
  assert.is(readFileSync(path, "utf8"), "mine");
  assert.is(kron(["install-service", "--user", "--force", "--config", file], env).exitCode, 0);
  assert.match(readFileSync(path, "utf8"), /^ExecStart=/m);
});

test("rejects invalid options", () => {
  const { directory, file } = createSpecialCharDirectory();
  for (const [args, output] of [
    [["--name", "a/b"], /--name to contain only letters/],
    [["--exec", "kron"], /absolute path/],
    [["--user", "--run-as", "x"], /--run-as/],
    [["--app", join(directory, "no.js")], /App not found: .*no\.js/],
    [["--app", programPath, "--instances", "many"], /--instances/],
    [["--instances", "2"], /--instances requires --app/],
    [["app.js"], /--app app\.js/],
  ] as const) {
    const result = kron(["install-service", "--dry-run", "--config", file, ...args]);
    assert.ok(result.exitCode === 2 || result.exitCode === 3, result.stderr);
    assert.match(result.stderr, output);
  }
  const quoted = kron(["install-service", "--dry-run", "--config", file, "--exec", `/opt/"x"/kron`]);
  assert.match(quoted.stderr, /an executable path without quotes/);
  writeFileSync(file, '{"timers":{"a":{}}}');
  assert.match(kron(["install-service", "--dry-run", "--config", file]).stderr, /timers\.a/);
});

test("disables the sandbox for a data directory with imported crontab timers", () => {
  const { directory } = createSpecialCharDirectory();
  const crontab = join(directory, "crontab.txt");
  const dataDir = join(scratchDirectory(), "data");
  writeFileSync(crontab, "@daily date > /srv/today\n");
  const unit = (...workload: string[]): string =>
    kron(["install-service", "--dry-run", "--data-dir", dataDir, "--run-as", "jobs", ...workload]).stdout;
  const workloads = [[], ["--app", programPath], ["--node", programPath]];
  for (const workload of workloads) assert.match(unit(...workload), /^ProtectSystem=strict$/m);
  const imported = kron(["import", "crontab", crontab, "--data-dir", dataDir]);
  assert.match(imported.stdout, /These commands write files, .*install-service.* \(line 1\)/, imported.stderr);
  for (const workload of workloads) assert.match(unit(...workload), /^# No sandboxing/m);
  assert.not.match(unit(), /^ProtectSystem=/m);
});

test("honors the config's data directory and --app", () => {
  const { directory, file } = createSpecialCharDirectory();
  writeFileSync(file, JSON.stringify({ dataDir: "data" }));
  const customUnit = kron(["install-service", "--dry-run", "--config", file]).stdout;
  assert.match(customUnit, /^ReadWritePaths=".*data"$/m);
  const app = join(directory, "app.js");
  writeFileSync(app, "");
  const supervised = kron(["install-service", "--dry-run", "--app", app, "--run-as", "shop"]).stdout;
  assert.match(supervised, /^Type=notify$/m);
  assert.match(supervised, /^ExecStart=.* supervise ".*app\.js"/m);
});

/** Creates a project whose entry point is in `dist`. */
function createProject(): { readonly projectDirectory: string; readonly app: string } {
  const projectDirectory = scratchDirectory();
  mkdirSync(join(projectDirectory, "dist"));
  writeFileSync(join(projectDirectory, "package.json"), "{}");
  writeFileSync(join(projectDirectory, "dist", "main.js"), "");
  return { projectDirectory, app: join(projectDirectory, "dist", "main.js") };
}

test("an app's unit can write to the project directory and forwards supervise options and arguments", () => {
  const { projectDirectory, app } = createProject();
  const options = ["-i", "4", "--wait-ready", "--drain", "1m", "--node-arg=--a", "--node-arg=--b", "--watch-path", "."];
  const { stdout, stderr } = kron([
    ...["install-service", "--dry-run", "--app", app, "--run-as", "shop"],
    ...[...options, "--", "--port", "80 80"],
  ]);
  const passed = `--instances=4 --watch-path=${process.cwd()} --wait-ready --drain=1m --node-arg=--a --node-arg=--b`;
  assert.match(stdout, ` supervise ${app} ${passed} --data-dir /var/lib/kron -- --port "80 80"\n`, stderr);
  for (const line of [
    `WorkingDirectory=${projectDirectory}`,
    `ReadWritePaths=${projectDirectory}`,
    "TimeoutStopSec=140s",
  ]) {
    assert.ok(stdout.split("\n").includes(line), line);
  }
  const command = kron(["install-service", "--dry-run", "--user", "--app", "npm", "start"]).stdout;
  assert.match(command, / supervise npm --data-dir \S+ -- start$/m);
  writeFileSync(join(projectDirectory, "pnpm"), "");
  const customUnit = kron(["install-service", "--dry-run", "--user", "--app", "pnpm", "start"], {
    PATH: projectDirectory,
  }).stdout;
  assert.match(customUnit, `\nEnvironment=PATH=${dirname(process.execPath)}:${projectDirectory}:/usr/`);
});

test("an app's unit keeps the current-release symlink and can write to future releases", async () => {
  const { projectDirectory } = createProject();
  const current = join(scratchDirectory(), "current");
  symlinkSync(projectDirectory, current);
  const args = ["install-service", "--dry-run", "--app", "dist/main.js", "--run-as", "shop"];
  const command = new KronProcess(args, { cwd: current, env: { PWD: current } });
  await command.exited();
  assert.match(command.stdout, ` supervise ${current}/dist/main.js `, command.stderr);
  for (const line of [`WorkingDirectory=${current}`, `ReadWritePaths=${dirname(projectDirectory)}`]) {
    assert.ok(command.stdout.split("\n").includes(line), line);
  }
});

test("runs an app as its directory's owner, and as root only with --run-as root", () => {
  const { projectDirectory, app } = createProject();
  const unit = (...extraArgs: string[]) => kron(["install-service", "--dry-run", "--app", app, ...extraArgs]);
  if (statSync(projectDirectory).uid === 0) {
    const rejected = unit();
    assert.equal([rejected.exitCode, /--run-as root/.test(rejected.stderr)], [2, true]);
    chownSync(projectDirectory, 54_321, 0);
  }
  assert.match(unit().stdout, /^User=(?!root$|0$).+$/m);
  assert.match(unit("--run-as", "root").stdout, /^User=root$/m);
});

test("commands default to the installed service's data directory and print a note", async () => {
  const { directory, file } = createSpecialCharDirectory();
  const env = { XDG_CONFIG_HOME: scratchDirectory(), XDG_STATE_HOME: directory };
  const dataDir = join(directory, "kron");
  assert.match(kron(["install-service", "--user", "--config", file], env).stdout, `data directory: ${dataDir}\n`);
  const run = async (cwd: string, ...args: string[]): Promise<string> => {
    const command = new KronProcess(args, { cwd, env });
    assert.is((await command.exited()).exitCode, 0, command.stderr);
    return command.stderr;
  };
  const elsewhere = scratchDirectory();
  const add = ["timer", "add", "backup", "--every", "1d", "--", "true"];
  assert.match(await run(elsewhere, ...add), `note: using ${dataDir}, the data directory of the kron service\n`);
  await run(directory, "sync");
  const { timers } = kronJson(["timer", "list", "--data-dir", dataDir]) as { timers: { id: string }[] };
  assert.equal([timers.map(({ id }) => id), existsSync(join(elsewhere, ".kron"))], [["a", "backup"], false]);
  const notifyTest = new KronProcess(["notify", "test"], { cwd: elsewhere, env });
  await notifyTest.exited();
  assert.match(notifyTest.stderr, `note: using ${dataDir},`);
  mkdirSync(join(elsewhere, ".kron"), { mode: 0o700 });
  assert.match(await run(elsewhere, ...add), /^note: using \S+\.kron; add --data-dir .* for the kron service$/m);
});

test("chooseService() prefers the working directory's service and doesn't guess when ambiguous", () => {
  const service = (name: string, workingDirectory: string) => ({ name, workingDirectory, dataDir: "", user: "" });
  const [shop, mail, jobs] = [service("shop", "/srv/shop"), service("mail", "/srv/shop/mail"), service("kron", "/etc")];
  for (const [services, projectDirectory, hasOwnDirectory, chosen] of [
    [[shop, mail, jobs], "/srv/shop", true, shop],
    [[shop, mail, jobs], "/srv/shop/mail/src", false, mail],
    [[shop, mail, jobs], "/srv/shopping", false, jobs],
    [[shop, mail], "/home", false, undefined],
    [[shop], "/home", false, shop],
    [[shop, jobs], "/srv/shop/test", true, undefined],
    [[shop, service("staging", "/srv/shop"), jobs], "/srv/shop", false, undefined],
  ] as const) {
    assert.is(chooseService(services, projectDirectory, hasOwnDirectory), chosen, projectDirectory);
  }
});

const hasAnalyzer = spawnSync("systemd-analyze", ["--version"]).status === 0;
if (!hasAnalyzer) test.skip("systemd accepts the units", "systemd-analyze is not installed");
else {
  test("systemd accepts units with special characters in their paths", () => {
    const { directory, file } = createSpecialCharDirectory();
    // systemd rejects executable paths that contain quotes or backslashes.
    const tools = join(scratchDirectory(), "a b%n $HOME;d");
    mkdirSync(tools);
    const exec = join(tools, "kron");
    writeFileSync(exec, "#!/bin/sh\n");
    chmodSync(exec, 0o755);
    for (const [extraArgs, isUser] of [
      [["--exec", exec], false],
      [["--exec", exec, "--data-dir", join(directory, "data")], false],
      [["--user"], true],
      [["--app", programPath, "--run-as", "root", "-i", "2", "--", "--a", "b c"], false],
    ] as const) {
      const unit = join(scratchDirectory(), "kron.service");
      writeFileSync(unit, kron(["install-service", "--dry-run", "--config", file, ...extraArgs]).stdout);
      const { status, stderr, stdout } = spawnSync("systemd-analyze", ["verify", ...(isUser ? ["--user"] : []), unit], {
        encoding: "utf8",
        env: { ...process.env, XDG_RUNTIME_DIR: scratchDirectory(), SYSTEMD_COLORS: "0" },
      });
      const output = `${stdout}${stderr}`.split("\n").filter((line) => line.includes("kron.service"));
      assert.equal([status, output], [0, []], `${stderr}${readFileSync(unit, "utf8")}`);
    }
  });

  test("systemd-analyze rejects a broken unit", () => {
    const unit = join(scratchDirectory(), "kron.service");
    writeFileSync(unit, "[Service]\nExecStart=/no/such/program %n\n");
    assert.is.not(spawnSync("systemd-analyze", ["verify", unit]).status, 0);
  });
}

test.run();
