/** What the preloaded code tells its supervisor, and how it copes without one. A plain server stands in for the channel. */

import { execFile } from "node:child_process";
import { once } from "node:events";
import { connect, createServer, type Socket } from "node:net";
import { join, resolve } from "node:path";
import { createInterface } from "node:readline";
import { promisify } from "node:util";
import { equal } from "uvu/assert";
import { freePort } from "../../scripts/harness/free-port.ts";
import { type AppMessage, type ChannelSettings, channelVariable } from "../../src/supervisor/app-channel.ts";
import { Preload } from "../../src/supervisor/app-process.ts";
import { supervisionVariable } from "../../src/supervisor/supervision.ts";
import { scratchDirectory } from "../bin/command-line.ts";
import { suite } from "../support/suite.ts";

const test = suite("preload messages");

/** Gives an app `net`, `loadKron()`, and `passSecond(busyMs)`, which runs the idle check. */
const prelude = `
  const net = require("node:net");
  const preload = ${JSON.stringify(new Preload().path())};
  const { setInterval } = globalThis;
  let check, active = 0;
  globalThis.setInterval = (callback) => (check = callback, { unref() {} });
  performance.eventLoopUtilization = () => ({ active });
  const passSecond = (busyMs) => { active += busyMs; check?.(); };
  const loadKron = () => { delete process.env.${supervisionVariable}; process.emit(Symbol.for("kron.loaded")); };
  require(preload);`;

test("an app is up after an idle second, unless a better signal is expected", async () => {
  const settings = { whenIdle: true };
  const withKron = "loadKron(); passSecond(0);";

  equal(await run("passSecond(0);", settings), ["loading", "up"]);
  equal(await run("passSecond(500);", settings), ["loading"]);
  equal(await run(withKron, settings), ["loading", "main"]);
  equal(await run(withKron, { ...settings, whenIdleWithKron: true }), ["loading", "main", "up"]);
});

test("reports no idleness if that's disabled, or from a package manager, a fork, or a thread", async () => {
  equal(await run("passSecond(0);"), []);
  equal(await run("passSecond(0);", { whenIdle: true, parentPid: null, managerParentPid: process.pid }), []);
  equal(await run("passSecond(0);", { whenIdle: true, parentPid: -1 }), []);

  const thread = 'new (require("node:worker_threads").Worker)(preload);';
  equal(await run(thread, { whenIdle: true, parentPid: null }), ["loading"]);
});

test("holds back every SIGTERM, and delivers one if the supervisor goes away", async () => {
  const source = `loadKron();
    setInterval(() => undefined, 1000);
    process.on("SIGTERM", () => process.exit());
    for (const _ of [1, 2]) process.emit("SIGTERM", "SIGTERM", 15);`;
  equal(await run(source, {}, { signalled: (socket) => socket.end() }), ["main", "signalled", "signalled"]);
});

test("losing the supervisor isn't a SIGTERM", async () => {
  const source = `const { emit } = net.Socket.prototype;
    net.Socket.prototype.emit = function (name) {
      if (name === "close") clearInterval(keepAlive);
      return emit.apply(this, arguments);
    };
    const keepAlive = setInterval(() => undefined, 1000);
    loadKron();`;
  equal(await run(source, {}, { main: (socket) => socket.end() }), ["main"]);
});

test("delivers SIGTERM once, however often it's told to", async () => {
  const source = `loadKron();
    const keepAlive = setInterval(() => undefined, 1000);
    process.kill = () => { clearInterval(keepAlive); process.kill = () => process.exit(1); };`;
  equal(await run(source, {}, { main: (socket) => socket.write('{"kron":"terminate"}\n'.repeat(2)) }), ["main"]);
});

test("doesn't ask to share an ephemeral port, a handle, or a descriptor", async () => {
  const source = `const bind = () => net._createServerHandle("127.0.0.1", 0, 4);
    for (const target of [0, bind(), { fd: bind().fd }]) net.createServer().listen(target);
    process.exit();`;
  equal(await run(source), ["listening", "listening", "listening"]);
});

test("a socket that's named after the process marks a launcher, which may still load Kron itself", async () => {
  const path = `${JSON.stringify(join(scratchDirectory(), "/"))} + process.pid + ".pipe"`;
  for (const lacksSocketPassing of [false, true]) {
    const source = `const server = net.createServer().listen(${path}, () => { loadKron(); server.close(); });`;
    equal(await run(source, { lacksSocketPassing }), ["launcher", "main"]);
  }
});

test("binds its own socket if the supervisor goes away before sending one", async () => {
  const port = await freePort();
  const replies: Replies = {
    bind: (socket) => socket.write(`${JSON.stringify({ kron: "bound", address: { port } })}\n`),
    "socket-request": (socket) => socket.end(),
  };
  const source = `process.exitCode = 1; net.createServer().listen(${port}, () => process.exit(0));`;
  equal((await run(source, {}, replies)).sort(), ["bind", "main", "socket-request"]);
});

test("a server that fails to listen isn't reported", async () => {
  const source = 'net.createServer().listen("/missing/app.sock").on("error", () => undefined);';
  equal(await run(source, {}, { bind: (socket) => socket.end() }), ["bind"]);
});

test("without socket passing, reports each server once, and leaves real signals alone", async () => {
  const source = `loadKron();
    process.exitCode = process.listenerCount("SIGTERM");
    const server = net.createServer().listen(0, () => server.close());`;
  equal(await run(source, { lacksSocketPassing: true }), ["main", "listening"]);
});

test("asks for a host or an abstract socket by its name, and for a file by its absolute path", async () => {
  const addresses: unknown[] = [];
  const bind: Replies[string] = (socket, message) => {
    if (message.kron === "bind") addresses.push(message.binding[0]);
    socket.end();
  };
  const source = `for (const target of [["missing/app.sock"], ["\\0kron"], [80, "192.0.2.1"]])
    net.createServer().listen(...target).on("error", () => undefined).unref();`;

  await run(source, {}, { bind });
  equal(addresses, [resolve("missing/app.sock"), "\0kron", "192.0.2.1"]);
});

test.run();

type Replies = Record<string, (socket: Socket, message: AppMessage) => void>;

/** Runs an app, and resolves to the kinds of messages that it sent. Rejects unless it exits with 0. */
async function run(source: string, overrides: Partial<ChannelSettings> = {}, replies: Replies = {}): Promise<string[]> {
  const path = join(scratchDirectory(), "channel");
  const kinds: string[] = [];
  const server = createServer((socket) => {
    createInterface(socket).on("line", (line) => {
      const message: AppMessage = JSON.parse(line);
      kinds.push(message.kron);
      replies[message.kron]?.(socket, message);
    });
  }).listen(path);

  const settings = { path, key: "key", parentPid: process.pid, ...overrides };
  const env = { ...process.env, [channelVariable]: JSON.stringify(settings), [supervisionVariable]: "{}" };
  try {
    await promisify(execFile)(process.execPath, ["-e", `{${prelude}\n${source}}`], { env });
    // Connections are accepted in order, so none of the app's is still queued after this one.
    await once(connect(path).end().resume(), "close");
  } finally {
    await once(server.close(), "close");
  }
  return kinds;
}
