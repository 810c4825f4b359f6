/** Runs the same apps under pm2, and under the command that Kron suggests for their ecosystem file. */

import { ok } from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { installPackages } from "../../../bench/peers/peers.ts";
import { until } from "../../../scripts/harness/deadline.ts";
import { scratchDirectory, shimScriptBody } from "../../bin/command-line.ts";
import { KronProcess } from "../../bin/kron-process.ts";
import { LiveProcess } from "../../bin/live-process.ts";
import { libraryPath } from "../../support/library-path.ts";
import { guideSuite, type PeerContext } from "./guide.ts";

const test = guideSuite("pm2");
const pm2Directory = join(installPackages(["pm2@7.0.4"]), "node_modules/pm2");
const ecosystemFile = "config/ecosystem.config.cjs";
const stayUp = "setInterval(() => {}, 60_000);";

/** An app and its ecosystem file. Its code can call `note(text)`. */
class App {
  readonly cwd = scratchDirectory();

  constructor(code: string, fields: object = {}) {
    const apps = [{ name: "app", script: "app.cjs", ...fields }];
    mkdirSync(join(this.cwd, "config"));
    writeFileSync(join(this.cwd, ecosystemFile), `module.exports = ${JSON.stringify({ apps })}`);
    writeFileSync(
      join(this.cwd, "app.cjs"),
      `const note = (text) => require("fs").appendFileSync("log", text + "\\n"); ${code}`,
    );
    writeFileSync(join(this.cwd, "log"), "");
  }

  get notes(): string[] {
    return readFileSync(join(this.cwd, "log"), "utf8").split("\n").slice(0, -1);
  }

  async firstNotes(count: number): Promise<string[]> {
    await until(() => this.notes.length >= count, `${count} notes`);
    return this.notes.slice(0, count);
  }

  async pm2(...args: string[]): Promise<string> {
    const env = { ...process.env, PM2_HOME: join(this.cwd, ".pm2"), PM2_DISCRETE_MODE: "true" };
    const { stdout } = await promisify(execFile)(join(pm2Directory, "bin/pm2"), args, { cwd: this.cwd, env });
    return stdout;
  }

  async startPm2({ defer }: PeerContext): Promise<this> {
    defer(() => this.pm2("kill"));
    await this.pm2("start", ecosystemFile);
    return this;
  }

  async hint(): Promise<string> {
    const command = new KronProcess(["supervise", ecosystemFile], { cwd: this.cwd });
    await command.exited();
    return command.stderr.replace(/\s+/g, " ");
  }

  /** Runs a `kron` command line in a shell. */
  startKron({ defer }: PeerContext, command: string): LiveProcess {
    const env = { ...process.env, KRON_HOME: join(this.cwd, "data") };
    const kron = new LiveProcess(
      spawn("bash", ["-c", `kron() { ${shimScriptBody}; }; ${command}`], { cwd: this.cwd, env }),
    );
    defer(() => kron.child.kill() && kron.exited());
    return kron;
  }
}

const describesItself = () =>
  new App(
    "note([...process.argv.slice(2), process.env.NODE_ENV, process.env.NODE_APP_INSTANCE, typeof gc]); process.exit(0);",
    {
      args: '--title "My App"',
      node_args: "--expose-gc",
      env: { NODE_ENV: "staging" },
    },
  );

test.scenario("the suggested command starts the same app, and restarts it after a clean exit", {
  quotes: ["| Restarts | After any exit | After a failure | `--restart always` |"],
  peer: async (context) => (await describesItself().startPm2(context)).firstNotes(2),
  async kron(context) {
    const app = describesItself();
    app.startKron(context, /`([^`]*kron supervise [^`]+)`/.exec(await app.hint())?.[1] ?? "");
    return app.firstNotes(2);
  },
  both: Array(2).fill("--title,My App,staging,0,function"),
});

test("the hint names every field in pm2's schema that the command doesn't match", async () => {
  const matched = ["script", "name", "cwd", "args", "node_args", "env", "instances", "exec_mode", "autorestart"];
  const schema: Record<string, { alias?: string | string[] }> = JSON.parse(
    readFileSync(join(pm2Directory, "lib/API/schema.json"), "utf8"),
  );
  const names = Object.entries(schema).flatMap(([name, { alias = [] }]) => [name, alias].flat());
  const nodeArgsAliases = [schema.node_args?.alias ?? []].flat();
  const others = names.filter((name) => !matched.includes(name) && !nodeArgsAliases.includes(name));

  const hint = await new App("", Object.fromEntries(others.map((name) => [name, 1]))).hint();
  for (const name of others) ok(hint.includes(` ${name},`) || hint.includes(` ${name}.`), name);

  for (const name of nodeArgsAliases)
    ok((await new App("", { [name]: "--expose-gc" }).hint()).includes("--node-arg=--expose-gc"), name);
});

const crash = 'note("start"); process.exit(1);';

test.scenario("a restart delay doesn't hold back Kron's first restart", {
  quotes: ["`--restart-delay` is a backoff for crash loops, and the first restart is immediate"],
  async peer(context) {
    const app = await new App(crash, { restart_delay: 3_600_000 }).startPm2(context);
    await until(async () => (await app.pm2("jlist")).includes("waiting restart"), "pm2 is waiting");
    return app.notes;
  },
  kron(context) {
    const app = new App(crash);
    app.startKron(context, "kron supervise app.cjs --restart-delay 1h");
    return app.firstNotes(2);
  },
  difference: { peer: ["start"], kron: ["start", "start"] },
});

const crashLater = `setTimeout(() => { ${crash} }, 1_500);`;

test.scenario("only Kron's limit counts an app that was up for a while", {
  quotes: ["`--max-restarts` counts every restart in 5 minutes"],
  peer: async (context) => (await new App(crashLater, { max_restarts: 1 }).startPm2(context)).firstNotes(3),
  async kron(context) {
    const app = new App(crashLater);
    await app.startKron(context, "kron supervise app.cjs --max-restarts 1").exited();
    return app.notes;
  },
  difference: { peer: ["start", "start", "start"], kron: ["start", "start"] },
});

test.scenario("only Kron stops an app that isn't ready in time", {
  quotes: ["Kron stops an app that isn't ready by `--ready-timeout`"],
  async peer(context) {
    const app = await new App(stayUp, { wait_ready: true, listen_timeout: 100 }).startPm2(context);
    return JSON.parse(await app.pm2("jlist"))[0].pm2_env.status;
  },
  async kron(context) {
    const command = "kron supervise app.cjs --wait-ready --ready-timeout 100ms --restart never";
    return { exitCode: await new App(stayUp).startKron(context, command).exited() };
  },
  difference: { peer: "online", kron: { exitCode: 1 } },
});

const startsKron = `${stayUp} import(${JSON.stringify(libraryPath)})
  .then(({ Kron }) => new Kron({ dataDir: "data" }).start())
  .then(() => note("started"), (error) => note(error.code))
  .then(() => process.send("ready"));`;

test.scenario("under pm2, a restart frees the data directory, but a reload doesn't", {
  quotes: ["Deploy with `pm2 restart`", "`KRON_DIR_LOCKED`"],
  async peer(context) {
    const app = await new App(startsKron, { exec_mode: "cluster", wait_ready: true, listen_timeout: 300_000 }).startPm2(
      context,
    );
    for (const [index, command] of ["restart", "reload"].entries()) {
      await app.firstNotes(index + 1);
      await app.pm2(command, "app");
    }
    return app.firstNotes(3);
  },
  async kron(context) {
    const app = new App(startsKron);
    app.startKron(context, "kron supervise app.cjs --wait-ready --ready-timeout 5m");
    for (const [index, command] of ["restart", "reload"].entries()) {
      await app.firstNotes(index + 1);
      await app.startKron(context, `kron ${command}`).exited();
    }
    return app.firstNotes(3);
  },
  difference: { peer: ["started", "started", "KRON_DIR_LOCKED"], kron: ["started", "started", "started"] },
});

const isReadyLater = `${stayUp} import(${JSON.stringify(libraryPath)})
  .then(({ Kron }) => new Kron({ dataDir: "data" }).start())
  .then(() => note(process.pid));
  process.on("SIGURG", () => process.send("ready"));`;

test.scenario("only Kron takes `start()` to mean that the app is ready", {
  quotes: ['`kron.start()` counts as `process.send("ready")`, so call it last'],
  async peer(context) {
    const app = new App(isReadyLater, { exec_mode: "cluster", wait_ready: true, listen_timeout: 300_000 });
    const started = app.startPm2(context);
    const [pid] = await app.firstNotes(1);
    const { status } = JSON.parse(await app.pm2("jlist"))[0].pm2_env;

    process.kill(Number(pid), "SIGURG");
    await started;
    return status;
  },
  async kron(context) {
    const app = new App(isReadyLater);
    app.startKron(context, "kron supervise app.cjs --wait-ready --ready-timeout 5m");
    await app.firstNotes(1);
    return { reloadExitCode: await app.startKron(context, "kron reload").exited() };
  },
  difference: { peer: "launching", kron: { reloadExitCode: 0 } },
});

const exceedsBacklog = `${stayUp} import(${JSON.stringify(libraryPath)}).then(async ({ Kron }) => {
  const kron = new Kron({ dataDir: "data", maxBacklog: "1MB" });
  const task = kron.task("t", () => {});
  await kron.start();
  for (let count = 0; count < 40; count++) await task.enqueue("x".repeat(50_000), { after: "1h" });
}).then(() => note("accepted"), (error) => note(error.code));`;

test.scenario("a scheduler option keeps its effect once it's in a config file", {
  quotes: ["Move your scheduler options, such as `durability`, to a config file"],
  peer: async (context) => ({ inApp: await (await new App(exceedsBacklog).startPm2(context)).firstNotes(1) }),
  async kron(context) {
    const supervise = (config: object) => {
      const app = new App(exceedsBacklog);
      writeFileSync(join(app.cwd, "kron.config.json"), JSON.stringify(config));
      app.startKron(context, "kron supervise app.cjs");
      return app.firstNotes(1);
    };
    return { inApp: await supervise({}), inFile: await supervise({ maxBacklog: "1MB" }) };
  },
  difference: { peer: { inApp: ["KRON_BACKLOG_FULL"] }, kron: { inApp: ["accepted"], inFile: ["KRON_BACKLOG_FULL"] } },
});

test.run();
