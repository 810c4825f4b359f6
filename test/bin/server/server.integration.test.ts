/** Tests `kron server` as a real process: its output, files, and shutdown. */

import { chmodSync, existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { ask, follow } from "../../server/http/http-rig.ts";
import { until } from "../../support/deadline.ts";
import { suite } from "../../support/suite.ts";
import { repositoryPath } from "../../tooling/source-files.ts";
import { kron, scratchDirectory } from "../command-line.ts";
import { KronProcess, kronBeside } from "../kron-process.ts";

const test = suite("kron server");

interface Served {
  readonly dataDir: string;
  readonly run: KronProcess;
  readonly port: number;
}

/** Starts a server on a free port and resolves once it's listening. */
async function serve(...more: string[]): Promise<Served> {
  return serveWith({}, ...more);
}

async function serveWith(env: Readonly<Record<string, string>>, ...more: string[]): Promise<Served> {
  const dataDir = join(scratchDirectory(), ".kron");
  const run = new KronProcess(["server", "start", "--data-dir", dataDir, "--http", "127.0.0.1:0", ...more], { env });
  const port = Number(await run.printed(/listening on https?:\/\/[\w.]+:(\d+)\n/));
  return { dataDir, run, port };
}

test("start prints its address and token path, serves clients and commands, and stops on shutdown", async () => {
  const { dataDir, run, port } = await serve("--node-id", "n7");
  await run.printed(/token: (.+)\n/);
  const tokenPath = join(dataDir, "kron.cluster-token");
  assert.is(run.stdout, `kron server listening on http://127.0.0.1:${port}\ntoken: ${tokenPath}\n`);
  assert.is(readFileSync(join(dataDir, "kron.http"), "utf8"), `127.0.0.1:${port}\n`);
  const token = readFileSync(tokenPath, "utf8").trim();
  const timer = { name: "mail", task: "send", every: "1h" };
  assert.is((await ask(port, "POST", "/v1/timers", { token, body: timer })).status, 200);

  const list = await kronBeside(["timer", "list", "--data-dir", dataDir]);
  assert.match(list.stdout, /mail/);
  const status = await kronBeside(["server", "status", "--data-dir", dataDir]);
  assert.match(status.stdout, /node: +n7, leader\nhttp: +http:\/\/127\.0\.0\.1:\d+\n/);

  const shutdown = await kronBeside(["server", "shutdown", "--data-dir", dataDir]);
  assert.is(shutdown.exitCode, 0, shutdown.stderr);
  assert.is((await run.ended()).exitCode, 0);
  assert.not.ok(existsSync(join(dataDir, "kron.http")), "the address file is removed");
  const audit = await kronBeside(["audit", "verify", "--data-dir", dataDir]);
  assert.match(audit.stdout, /1 record/);
});

test("responds to an admin's HTTP shutdown request, and doesn't print a custom token path", async () => {
  const token = "0123456789abcdef";
  const path = join(scratchDirectory(), "cluster.token");
  writeFileSync(path, `${token}\n`, { mode: 0o600 });
  const { run, port } = await serve("--cluster-token-file", path);
  assert.not.match(run.stdout, /token:/);
  const waiting = ask(port, "POST", "/v1/workers/poll", { token, body: { worker_id: "w", tasks: ["x"] } });
  const { status, json } = await ask(port, "POST", "/v1/runtime/shutdown", { token });
  assert.equal([status, json], [200, { shutdown: "requested" }]);
  assert.is((await waiting).text, "null");
  assert.is((await run.ended()).exitCode, 0);
});

test("a signal during shutdown doesn't shorten the drain timeout", async () => {
  // A server that's still starting exits 2 s after a signal. Shorten that to zero.
  const script = "const wait = setTimeout; globalThis.setTimeout = (call, ms) => wait(call, ms === 2000 ? 0 : ms);";
  const env = { NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(script)}` };
  const { dataDir, run, port } = await serveWith(env, "--allow", "command");
  const token = readFileSync(join(dataDir, "kron.cluster-token"), "utf8").trim();
  const [begun, end] = ["begun", "end"].map((name) => join(scratchDirectory(), name)) as [string, string];
  const command = ["sh", "-c", `touch ${begun}; until test -e ${end}; do sleep 0.1; done`];
  const made = await ask(port, "POST", "/v1/timers", { token, body: { name: "slow", command, after: "0s" } });
  assert.is(made.status, 200, made.text);
  await until(() => existsSync(begun), "the run has started");
  const shutdown = kronBeside(["server", "shutdown", "--drain", "20s", "--data-dir", dataDir]);
  await run.said(/Shutting down/);
  run.child.kill("SIGTERM");
  writeFileSync(end, "");
  assert.equal([(await run.ended()).exitCode, (await shutdown).exitCode], [0, 0]);
  assert.match(run.stderr, /Server stopped/);
});

test("the event stream resumes from Last-Event-ID after the server is killed", async () => {
  const { dataDir, run, port } = await serve();
  const authorization = `Bearer ${readFileSync(join(dataDir, "kron.cluster-token"), "utf8").trim()}`;
  const before = await follow(port, "/v1/events", { authorization });
  await before.until(/^id: /m);
  before.response.destroy();
  const question = { headers: { authorization }, body: { name: "mail", task: "send", every: "1h" } };
  assert.is((await ask(port, "POST", "/v1/timers", question)).status, 200);
  assert.is((await ask(port, "POST", "/v1/pause", { headers: { authorization }, body: {} })).status, 200);
  run.child.kill("SIGKILL");
  await run.ended();
  const next = new KronProcess(["server", "start", "--data-dir", dataDir, "--http", "127.0.0.1:0"]);
  const nextPort = Number(await next.printed(/listening on http:\/\/[\w.]+:(\d+)\n/));
  const after = await follow(nextPort, "/v1/events", { authorization, "last-event-id": before.lastId() });
  await after.until(/event: TIMER_CREATED\ndata: .*"timer_id":"mail"/);
  await after.until(/event: ALL_PAUSED/);
  assert.not.match(after.text(), /LOST/);
  after.response.destroy();
  next.child.kill("SIGTERM");
  assert.is((await next.ended()).exitCode, 0);
});

test("serves TLS when given a certificate", async () => {
  const pem = (name: string): string => repositoryPath(`test/data/tls/${name}.pem`);
  const { run } = await serve("--tls-cert", pem("server"), "--tls-key", pem("server.key"));
  assert.match(run.stdout, /listening on https:/);
  run.child.kill("SIGTERM");
  assert.is((await run.ended()).exitCode, 0);
});

test("rejects invalid or unsafe options before creating the data directory", () => {
  const dataDir = join(scratchDirectory(), ".kron");
  const refused = (...args: string[]): string => {
    const { exitCode, stderr } = kron(["server", "start", "--data-dir", dataDir, ...args]);
    assert.is.not(exitCode, 0);
    return stderr;
  };
  assert.match(refused("--http", "0.0.0.0:0"), /0\.0\.0\.0 requires TLS.*\n.*--insecure/);
  assert.match(refused("--http", "7379"), /to be host:port/);
  assert.match(refused("--tls-cert", "cert.pem"), /--tls-cert and --tls-key must be used together/);
  assert.match(refused("--raft-cert", "cert.pem"), /--raft-cert, --raft-key and --raft-ca must be used together/);
  const path = join(scratchDirectory(), "cluster.token");
  assert.match(refused("--cluster-token-file", path), /doesn't exist/);
  writeFileSync(path, "0123456789abcdef");
  assert.match(refused("--cluster-token-file", path, "--cluster-token", "x"), /not both/);
  chmodSync(path, 0o644);
  assert.match(refused("--cluster-token-file", path), /cluster token file.*\n.*chmod 600/);
  assert.match(refused("--cluster-token", "short", "--http", "0.0.0.0:0", "--insecure"), /at least 16/);
  assert.not.ok(existsSync(dataDir));
});

test.run();
