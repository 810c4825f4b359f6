/** Runs each subdirectory of `examples/`, except for `deploy` and `nextjs`, which have tests in `registry/`. */

import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { copyFileSync, mkdirSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { freePort } from "../../scripts/harness/free-port.ts";
import { isListening, PostgresServer, postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { scratchDirectory } from "../bin/command-line.ts";
import { KronProcess } from "../bin/kron-process.ts";
import { suite } from "../support/suite.ts";

const test = suite("examples", 120_000);

const running: ChildProcess[] = [];

test.afterEach(() => {
  for (const child of running.splice(0)) child.kill("SIGKILL");
});

test("express: enqueues from a route, reports each job's state, and serves the dashboard", async () => {
  const port = await freePort();
  const app = startExample("express", [], { PORT: String(port) });
  await app.waitFor("Listening");
  const origin = `http://127.0.0.1:${port}`;
  for (const [email, expectedState] of [
    ["ada@example.org", "completed"],
    ["nobody", "dead"],
  ]) {
    const request = {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: JSON.stringify({ email }),
    };
    const response = await fetch(`${origin}/signups`, request);
    assert.is(response.status, 202);
    const status = async () => (await fetch(origin + response.headers.get("location"))).json();
    await until(async () => Object(await status()).state === expectedState, `the job is ${expectedState}`);
  }
  await app.waitFor("ada@example.org");
  assert.is((await fetch(`${origin}/emails/none`)).status, 404);
  assert.match((await fetch(`${origin}/kron`)).headers.get("content-type") ?? "", "text/html");
});

test("crontab: runs its commands and stores their output", async () => {
  // The backup is written next to the config file, so work on a copy.
  const cwd = createProject();
  copyFileSync(repositoryPath("examples/crontab/kron.config.js"), join(cwd, "kron.config.js"));
  const kron = async (...args: string[]) => {
    const command = new KronProcess(args, { cwd });
    return { ...(await command.exited()), stdout: command.stdout };
  };
  running.push(new KronProcess(["runtime", "start"], { cwd }).child);
  await until(async () => (await kron("timer", "trigger", "disk-usage", "--wait")).exitCode === 0, "df has run");
  assert.match((await kron("timer", "logs", "disk-usage")).stdout, "Filesystem");
  assert.is((await kron("timer", "trigger", "backup", "--wait")).exitCode, 0);
  assert.is(readdirSync(join(cwd, "backups")).length, 1);
});

test("three boards: only n2 opens the valve, and it keeps running when n1 dies", async () => {
  const addresses = await Promise.all([1, 2, 3].map(async () => `127.0.0.1:${await freePort()}`));
  const env = { PEERS: addresses.join(), CLUSTER_SECRET: "an-example-secret-for-local-use-only" };
  const startBoard = (id: string) => startExample("three-boards", [id], env);
  const [n1, n2, n3] = [startBoard("n1"), startBoard("n2"), startBoard("n3")];
  for (const board of [n1, n2, n3]) await board.waitFor("Ready");
  await n1.kill();
  const reportCount = (): number => n2.count("Reporting") + n3.count("Reporting");
  const [reports, openings] = [reportCount(), n2.count("Opening")];
  await until(() => reportCount() > reports && n2.count("Opening") > openings, "both timers have run again");
  assert.is(n1.count("Opening") + n3.count("Opening"), 0);
});

test("self-hosted: loses no bookmark's job to a kill of either process, or to restoring its backup", async () => {
  const port = await freePort();
  const ask = async (method: string, path: string) =>
    (await fetch(`http://127.0.0.1:${port}${path}`, { method })).json() as Promise<Record<string, unknown>>;
  const save = (site: string) => ask("POST", `/bookmarks?url=https://${site}/`);
  const indexedSites = async () => Object.values(await ask("GET", "/bookmarks")).map((row) => Object(row).site);
  const untilIndexed = (...sites: string[]) =>
    until(async () => String(await indexedSites()) === String(sites), `${sites} are indexed`);
  const start = async (name: "web" | "worker", dataDir: string) => {
    const env = { DATA_DIR: dataDir, PORT: String(port) };
    const app = startScript(repositoryPath(`examples/self-hosted/${name}.js`), [], env);
    await app.waitFor(name === "web" ? "Listening" : "Ready");
    return app;
  };

  const volume = scratchDirectory();
  const firstWeb = await start("web", volume);
  await save("a.example");
  const worker = await start("worker", volume);
  await untilIndexed("a.example");
  await firstWeb.kill();

  const web = await start("web", volume);
  await save("b.example");
  const { path } = await ask("POST", "/admin/backups");
  await worker.kill();
  await save("c.example");
  const nextWorker = await start("worker", volume);
  await untilIndexed("a.example", "b.example", "c.example");
  await Promise.all([web.kill(), nextWorker.kill()]);

  await start("worker", String(path));
  await start("web", String(path));
  await untilIndexed("a.example", "b.example");
  const { counts } = await ask("GET", "/admin/queues");
  assert.match(JSON.stringify(counts), /"name":"index","waiting":0,"running":\d,"retrying":0,"dead":0/);
});

test.skipRest(postgresMissing);

test("replicas: share the invoices, and one keeps running when the other dies", async () => {
  const server = await PostgresServer.start("fsync=off");
  try {
    const startReplica = () => startExample("replicas", [], { DATABASE_URL: server.url });
    const first = startReplica();
    await first.waitFor("Ready");
    const second = startReplica();
    for (const replica of [first, second]) await replica.waitFor("Sent an invoice");
    await first.kill();
    const sentCount = second.count("Sent an invoice");
    await until(() => second.count("Sent an invoice") > sentCount + 4, "another billing round has started");
    await second.kill();
  } finally {
    await server.remove();
  }
});

test("web and workers: the guide's files run as separate processes, also with no worker", async () => {
  const cwd = createProject();
  const page = readFileSync(repositoryPath("docs/guide/web-and-workers.md"), "utf8");
  for (const [, name = "", code = ""] of page.matchAll(/^```js file=(\S+)\n(.*?)^```/gms))
    writeFileSync(join(cwd, name), code);

  const [server, port] = await Promise.all([PostgresServer.start("fsync=off"), freePort()]);
  const ask = async (method: string, to: string) => (await fetch(`http://127.0.0.1:${port}/${to}`, { method })).text();
  try {
    startScript(join(cwd, "web.js"), [], { KRON_STORE: server.url, KRON_ROLE: "producer", PORT: String(port) });
    await until(() => isListening(port), "the web tier is listening");
    for (const to of ["ada", "grace"]) {
      assert.is(await ask("POST", to), "enqueued\n");

      const worker = startScript(join(cwd, "worker.js"), [], { KRON_STORE: server.url });
      await worker.waitFor(`Welcome, ${to}!`);
      await until(async () => (await ask("GET", to)) === "completed\n", "the job has completed");
      await worker.kill("SIGTERM");
    }
  } finally {
    await server.remove();
  }
});

test.run();

/** Returns a directory in which Kron is installed. */
function createProject(): string {
  const cwd = scratchDirectory();
  mkdirSync(join(cwd, "node_modules"));
  symlinkSync(repositoryPath(""), join(cwd, "node_modules/kron-scheduler"), "dir");
  writeFileSync(join(cwd, "package.json"), '{ "type": "module" }');
  return cwd;
}

/** Starts `examples/<name>/app.js` in an empty working directory. */
function startExample(name: string, args: readonly string[], env: Readonly<Record<string, string>>) {
  return startScript(repositoryPath(`examples/${name}/app.js`), args, env);
}

function startScript(path: string, args: readonly string[], env: Readonly<Record<string, string>>) {
  const { KRON_HOME: _home, KRON_STORE: _store, ...inherited } = process.env;
  const child = spawn(process.execPath, [path, ...args], {
    cwd: scratchDirectory(),
    env: { ...inherited, ...env },
  });
  running.push(child);
  let output = "";
  for (const stream of [child.stdout, child.stderr]) {
    stream.setEncoding("utf8").on("data", (text: string) => {
      output += text;
    });
  }
  const count = (text: string): number => output.split(text).length - 1;
  return {
    count,
    waitFor: (text: string) =>
      until(() => {
        assert.is(child.exitCode, null, output);
        return count(text) > 0;
      }, `${path} has printed "${text}"`),
    async kill(signal: NodeJS.Signals = "SIGKILL"): Promise<void> {
      child.kill(signal);
      await once(child, "close");
    },
  };
}
