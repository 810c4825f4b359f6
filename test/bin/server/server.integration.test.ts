/** Tests `kron server` as a real process: its output, files, and shutdown. */

import { chmodSync, existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { until } from "../../../scripts/harness/deadline.ts";
import { repositoryPath } from "../../../scripts/harness/repository-path.ts";
import { follow, send } from "../../server/http/http-rig.ts";
import { suite } from "../../support/suite.ts";
import { kron, scratchDirectory } from "../command-line.ts";
import { KronProcess, kronAsync } from "../kron-process.ts";

const test = suite("kron server");

interface RunningServer {
  readonly dataDir: string;
  readonly run: KronProcess;
  readonly port: number;
}

/** Starts a server on a free port and resolves once it's listening. */
async function serve(...extraArgs: string[]): Promise<RunningServer> {
  return serveWith({}, ...extraArgs);
}

async function serveWith(env: Readonly<Record<string, string>>, ...extraArgs: string[]): Promise<RunningServer> {
  const dataDir = join(scratchDirectory(), ".kron");
  const run = new KronProcess(["server", "start", "--data-dir", dataDir, "--http", "127.0.0.1:0", ...extraArgs], {
    env,
  });
  const port = Number(await run.waitForStdout(/listening on https?:\/\/[\w.]+:(\d+)\n/));
  return { dataDir, run, port };
}

test("start prints its address and token path, serves clients and commands, and stops on shutdown", async () => {
  const { dataDir, run, port } = await serve("--node-id", "n7");
  await run.waitForStdout(/token: (.+)\n/);
  const tokenPath = join(dataDir, "kron.cluster-token");
  assert.is(run.stdout, `kron server listening on http://127.0.0.1:${port}\ntoken: ${tokenPath}\n`);
  assert.is(readFileSync(join(dataDir, "kron.http"), "utf8"), `127.0.0.1:${port}\n`);
  const token = readFileSync(tokenPath, "utf8").trim();
  const timer = { name: "mail", task: "send", every: "1h" };
  assert.is((await send(port, "POST", "/v1/timers", { token, body: timer })).status, 200);

  const list = await kronAsync(["timer", "list", "--data-dir", dataDir]);
  assert.match(list.stdout, /mail/);
  const status = await kronAsync(["server", "status", "--data-dir", dataDir]);
  assert.match(status.stdout, /node: +n7, leader\nhttp: +http:\/\/127\.0\.0\.1:\d+\n/);

  const shutdown = await kronAsync(["server", "shutdown", "--data-dir", dataDir]);
  assert.is(shutdown.exitCode, 0, shutdown.stderr);
  assert.is((await run.exited()).exitCode, 0);
  assert.not.ok(existsSync(join(dataDir, "kron.http")), "the address file is removed");
  const audit = await kronAsync(["audit", "verify", "--data-dir", dataDir]);
  assert.match(audit.stdout, /1 record/);
});

test("responds to an admin's HTTP shutdown request, and doesn't print a custom token path", async () => {
  const token = "0123456789abcdef";
  const path = join(scratchDirectory(), "cluster.token");
  writeFileSync(path, `${token}\n`, { mode: 0o600 });
  const { run, port } = await serve("--cluster-token-file", path);
  const waiting = send(port, "POST", "/v1/workers/poll", { token, body: { worker_id: "w", tasks: ["x"] } });
  const { status, json } = await send(port, "POST", "/v1/runtime/shutdown", { token });
  assert.equal([status, json], [200, { shutdown: "requested" }]);
  assert.is((await waiting).text, "null");
  assert.is((await run.exited()).exitCode, 0);
  assert.not.match(run.stdout, /token:/);
});

test("a signal during shutdown doesn't shorten the drain timeout", async () => {
  // A server that's still starting exits 2 s after a signal. Shorten that to zero.
  const script = "const wait = setTimeout; globalThis.setTimeout = (call, ms) => wait(call, ms === 2000 ? 0 : ms);";
  const env = { NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(script)}` };
  const { dataDir, run, port } = await serveWith(env, "--allow", "command");
  const token = readFileSync(join(dataDir, "kron.cluster-token"), "utf8").trim();
  const [startedPath, releasePath] = ["started", "end"].map((name) => join(scratchDirectory(), name)) as [
    string,
    string,
  ];
  const command = ["sh", "-c", `touch ${startedPath}; until test -e ${releasePath}; do sleep 0.1; done`];
  const created = await send(port, "POST", "/v1/timers", { token, body: { name: "slow", command, after: "0s" } });
  assert.is(created.status, 200, created.text);
  await until(() => existsSync(startedPath), "the run has started");
  const shutdown = kronAsync(["server", "shutdown", "--drain", "20s", "--data-dir", dataDir]);
  await run.waitForStderr(/Shutting down/);
  run.child.kill("SIGTERM");
  writeFileSync(releasePath, "");
  assert.equal([(await run.exited()).exitCode, (await shutdown).exitCode], [0, 0]);
  assert.match(run.stderr, /Server stopped/);
});

test("the event stream resumes from Last-Event-ID after the server is killed", async () => {
  const { dataDir, run, port } = await serve();
  const authorization = `Bearer ${readFileSync(join(dataDir, "kron.cluster-token"), "utf8").trim()}`;
  const before = await follow(port, "/v1/events", { authorization });
  await before.until(/^id: /m);
  before.response.destroy();
  const request = { headers: { authorization }, body: { name: "mail", task: "send", every: "1h" } };
  assert.is((await send(port, "POST", "/v1/timers", request)).status, 200);
  assert.is((await send(port, "POST", "/v1/pause", { headers: { authorization }, body: {} })).status, 200);
  run.child.kill("SIGKILL");
  await run.exited();
  const next = new KronProcess(["server", "start", "--data-dir", dataDir, "--http", "127.0.0.1:0"]);
  const nextPort = Number(await next.waitForStdout(/listening on http:\/\/[\w.]+:(\d+)\n/));
  const after = await follow(nextPort, "/v1/events", { authorization, "last-event-id": before.lastId() });
  await after.until(/event: TIMER_CREATED\ndata: .*"timer_id":"mail"/);
  await after.until(/event: ALL_PAUSED/);
  assert.not.match(after.text(), /LOST/);
  after.response.destroy();
  next.child.kill("SIGTERM");
  assert.is((await next.exited()).exitCode, 0);
});

test("prints an https:// address when given a certificate", async () => {
  const pem = (name: string): string => repositoryPath(`test/data/tls/${name}.pem`);
  const { run } = await serve("--tls-cert", pem("server"), "--tls-key", pem("server.key"));
  assert.match(run.stdout, /listening on https:/);
  run.child.kill("SIGTERM");
  assert.is((await run.exited()).exitCode, 0);
});

test("rejects invalid or unsafe options before creating the data directory", () => {
  const dataDir = join(scratchDirectory(), ".kron");
  const startError = (...args: string[]): string => {
    const { exitCode, stderr } = kron(["server", "start", "--data-dir", dataDir, ...args]);
    assert.is.not(exitCode, 0);
    return stderr;
  };
  assert.match(startError("--http", "0.0.0.0:0"), /0\.0\.0\.0 requires TLS.*\n.*--insecure/);
  assert.match(startError("--http", "7379"), /to be host:port/);
  assert.match(startError("--tls-cert", "cert.pem"), /--tls-cert and --tls-key must be used together/);
  const path = join(scratchDirectory(), "cluster.token");
  assert.match(startError("--cluster-token-file", path), /doesn't exist/);
  writeFileSync(path, "0123456789abcdef");
  assert.match(startError("--cluster-token-file", path, "--cluster-token", "x"), /not both/);
  chmodSync(path, 0o644);
  assert.match(startError("--cluster-token-file", path), /cluster token file.*\n.*chmod 600/);
  assert.match(startError("--cluster-token", "short", "--http", "0.0.0.0:0", "--insecure"), /at least 16/);
  assert.not.ok(existsSync(dataDir));
});

test.run();
