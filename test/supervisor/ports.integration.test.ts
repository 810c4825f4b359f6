/** Instances of an app share its port, and a reload drops no connections. */

import { once } from "node:events";
import { readdirSync, rmSync, statSync, symlinkSync, writeFileSync } from "node:fs";
import { createServer, get } from "node:http";
import { connect } from "node:http2";
import type { AddressInfo } from "node:net";
import { dirname, join } from "node:path";
import * as assert from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { freePort } from "../../scripts/harness/free-port.ts";
import { isAlive } from "../../scripts/harness/processes.ts";
import { AppSockets } from "../../src/supervisor/app-sockets.ts";
import { VirtualClock } from "../../src/testing.ts";
import { scratchDirectory } from "../bin/command-line.ts";
import { kronAsync } from "../bin/kron-process.ts";
import { suite } from "../support/suite.ts";
import { killAllSupervisors, Supervised } from "./supervised.ts";

const test = suite("port sharing");

test("instances of a plain HTTP server share a port, and no request fails during a reload", async () => {
  const port = await freePort();
  const supervised = startApp(
    `const server = http.createServer((request, response) => setTimeout(() => response.end(String(process.pid)), 2));
    server.listen(${port});`,
    ["-i", "2"],
  );
  for (const name of ["app-0", "app-1"]) await supervised.line(new RegExp(`${name} .*is ready`));
  const responders = new Set<string>();
  let isStopped = false;
  const clients = Array.from({ length: 8 }, async () => {
    while (!isStopped) responders.add(await fetchText({ port }));
  });
  await until(() => responders.size > 0, "a response from an old process");
  supervised.signal("SIGHUP");
  for (const name of ["app-0", "app-1"]) await supervised.line(new RegExp(`${name} .*has replaced`));
  await until(() => !supervised.appPids.slice(0, 2).some(isAlive), "the old processes have exited");
  const [old, current] = [supervised.appPids.slice(0, 2), supervised.appPids.slice(2)];
  isStopped = true;
  await Promise.all(clients);
  assert.ok(old.some((pid) => responders.has(String(pid))));
  assert.ok(current.includes(Number(await fetchText({ port }))), "the new processes respond");
  await supervised.stop();
});

test("shares a port without any deprecated API", async () => {
  const port = await freePort();
  const environment = { NODE_OPTIONS: "--pending-deprecation --throw-deprecation" };
  const supervised = startApp(
    `http.createServer((_, response) => response.end("ok")).listen(${port});`,
    [],
    environment,
  );
  await supervised.line(/app-0 .*is ready/);
  assert.is(await fetchText({ port }), "ok");
  await supervised.stop();
});

test("kron restart drops no requests, even though no process is listening for a while", async () => {
  const port = await freePort();
  const supervised = startApp(`
    const server = http.createServer((request, response) => setTimeout(() => response.end(String(process.pid)), 2));
    server.listen(${port});
    process.on("SIGTERM", () => server.close(() => process.exit()));`);
  await supervised.line(/app-0 .*is ready/);
  const responders = new Set<string>();
  let isStopped = false;
  const clients = Array.from({ length: 8 }, async () => {
    while (!isStopped) responders.add(await fetchText({ port }));
  });
  await until(() => responders.size === 1, "a response from the first process");
  const { exitCode, stderr } = await kronAsync(["restart", "--data-dir", supervised.dataDir]);
  assert.is(exitCode, 0, stderr);
  await until(() => responders.size === 2, "a response from the second process");
  isStopped = true;
  await Promise.all(clients);
  assert.equal([...responders], supervised.appPids.map(String));
  await supervised.stop();
});

test("instances share a Unix socket even if each unlinks it first, and each gets its own port for port 0", async () => {
  const path = join(scratchDirectory(), "app.sock");
  const supervised = startApp(
    `import { existsSync, rmSync } from "node:fs";
    rmSync(${JSON.stringify(path)}, { force: true });
    const handler = (request, response) => response.end(String(process.pid));
    http.createServer(handler).listen({ path: ${JSON.stringify(path)}, readableAll: true, writableAll: true });
    console.log("socket exists", existsSync(${JSON.stringify(path)}));
    console.log("port", http.createServer(handler).listen(0).address().port, process.pid);`,
    ["-i", "2"],
  );
  for (const name of ["app-0", "app-1"]) await supervised.line(new RegExp(`${name} .*is ready`));
  for (const name of ["app-0", "app-1"]) {
    const [, port, pid] = await supervised.line(new RegExp(`${name} \\| port (\\d+) (\\d+)`));
    assert.is(await fetchText({ port: Number(port) }), pid);
  }
  await supervised.line(/socket exists true/);
  assert.is(statSync(path).mode & 0o666, 0o666);
  const first = Number(await fetchText({ socketPath: path }));
  process.kill(first, "SIGSTOP");
  assert.is(
    Number(await fetchText({ socketPath: path })),
    supervised.appPids.find((pid) => pid !== first),
  );
  process.kill(first, "SIGCONT");
  const old = [...supervised.appPids];
  supervised.signal("SIGHUP");
  for (const name of ["app-0", "app-1"]) await supervised.line(new RegExp(`${name} .*has replaced`));
  await until(() => !old.some(isAlive), "the old processes have exited");
  assert.not.ok(old.includes(Number(await fetchText({ socketPath: path }))));
  await supervised.stop();
  assert.equal(readdirSync(dirname(path)), []);
});

test("listen() fails and succeeds as it does without a supervisor", async () => {
  const blocker = createServer();
  await new Promise<void>((resolve) => blocker.listen(0, resolve));
  const takenPort = (blocker.address() as AddressInfo).port;
  const port = await freePort();
  const supervised = startApp(`
    const listen = (server, ...args) => new Promise((resolve) => {
      server.once("error", ({ code, port }) => resolve(code + " " + port));
      server.listen(...args, () => resolve(server.address().address));
    });
    const own = http.createServer((_, response) => response.end("ok")).listen(${port});
    await new Promise((resolve) => http.get("http://127.0.0.1:${port}", { agent: false }, resolve)).then((response) => response.resume());
    await new Promise((resolve) => own.close(resolve));
    const first = http.createServer();
    console.log("first", await listen(first, ${port}, "127.0.0.1"));
    console.log("second", await listen(http.createServer(), ${port}, "127.0.0.1"));
    console.log("taken", await listen(http.createServer(), ${takenPort}));
    await new Promise((resolve) => first.close(resolve));
    console.log("again", await listen(first, ${port}, "0.0.0.0"));
    console.log("any", await listen(http.createServer(), 0, "127.0.0.1"));
    first.close();
    console.log("sync", first.listen(${port}).address().port, first.listening);
    first.close((error) => console.log("closed", error, first.address()));
    console.log("abstract", await listen(http.createServer(), "\\0kron-test-${port}"));`);
  const outputOf = async (label: string): Promise<string> =>
    (await supervised.line(new RegExp(`\\| ${label} (.*)`)))[1] ?? "";
  assert.is(await outputOf("first"), "127.0.0.1");
  assert.is(await outputOf("second"), `EADDRINUSE ${port}`);
  assert.is(await outputOf("taken"), `EADDRINUSE ${takenPort}`);
  assert.is(await outputOf("again"), "0.0.0.0");
  assert.is(await outputOf("any"), "127.0.0.1");
  assert.is(await outputOf("sync"), `${port} true`);
  assert.is(await outputOf("closed"), "undefined null");
  assert.is(await outputOf("abstract"), "undefined");
  blocker.close();
  await supervised.stop();
});

test("a server in a worker thread shares its port between instances, and across a reload", async () => {
  const port = await freePort();
  const supervised = startApp(
    `import { Worker } from "node:worker_threads";
    const code = 'require("node:http").createServer((_, response) => response.end(String(process.pid))).listen(${port}, () => console.log("listening"))';
    new Worker(code, { eval: true });`,
    ["-i", "2"],
  );
  await until(
    () => supervised.lines.filter((line) => line.endsWith("listening")).length === 2,
    "both instances are listening",
  );
  for (const name of ["app-0", "app-1"]) await supervised.line(new RegExp(`${name} .*is ready`));
  const old = [...supervised.appPids];
  assert.ok(old.includes(Number(await fetchText({ port }))));
  supervised.signal("SIGHUP");
  for (const name of ["app-0", "app-1"]) await supervised.line(new RegExp(`${name} .*has replaced`));
  await until(() => !old.some(isAlive), "the old processes have exited");
  assert.ok(supervised.appPids.slice(2).includes(Number(await fetchText({ port }))));
  await supervised.stop();
});

test("a reload closes HTTP/2 sessions after their streams finish, and server.close() completes", async () => {
  const port = await freePort();
  const supervised = startApp(
    `import http2 from "node:http2";
    const server = http2.createServer((request, response) => {
      console.log("got request");
      request.resume().on("end", () => response.end(String(process.pid)));
    });
    server.listen(${port});
    process.on("SIGTERM", () => server.close((error) => console.log("closed", error)));`,
    ["--drain", "10m"],
  );
  await supervised.line(/is ready/);
  const session = connect(`http://127.0.0.1:${port}`);
  const stream = session.request({ ":method": "POST" }).setEncoding("utf8");
  await supervised.line(/got request/);
  supervised.signal("SIGHUP");
  await once(session, "goaway");
  assert.equal(await once(stream.end(), "data"), [String(supervised.appPids[0])]);
  await until(() => !isAlive(supervised.appPids[0] ?? 0), "the old process has exited");
  await supervised.line(/closed undefined/);
  await supervised.stop();
});

test("closes an unused Unix socket even if its path can't be resolved", async () => {
  const directory = scratchDirectory();
  const path = join(directory, "app.sock");
  const binding = [path, -1, -1, 0] as const;
  const clock = new VirtualClock();
  const sockets = new AppSockets(clock, () => false);
  assert.ok(sockets.acquire(binding));
  sockets.release(binding, "ended");
  // A link to itself fails with ELOOP, even for root.
  rmSync(path);
  symlinkSync(path, path);
  await clock.advance("1m");
  assert.equal(readdirSync(directory), ["app.sock"], "closing deletes the spare name");
});

test.after(killAllSupervisors);
test.run();

function startApp(body: string, options: readonly string[] = [], environment = {}): Supervised {
  const directory = scratchDirectory();
  const script = join(directory, "server.mjs");
  writeFileSync(script, `import http from "node:http";\nconsole.log("app", process.pid, "generation");\n${body}\n`);
  return Supervised.start("x", options, { directory, script, environment });
}

/** Sends a request on a new connection, and returns the response body. */
function fetchText(address: { readonly port: number } | { readonly socketPath: string }): Promise<string> {
  return new Promise((resolve, reject) => {
    get({ ...address, host: "127.0.0.1", agent: false }, (response) => {
      let text = "";
      response.setEncoding("utf8").on("data", (chunk: string) => {
        text += chunk;
      });
      response.on("end", () => resolve(text)).on("error", reject);
    }).on("error", reject);
  });
}
