/** The code that's preloaded into an app must not change what the app sees. */

import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { Agent, get, type IncomingMessage } from "node:http";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { equal, is } from "uvu/assert";
import { freePort } from "../../scripts/harness/free-port.ts";
import { scratchDirectory } from "../bin/command-line.ts";
import { suite } from "../support/suite.ts";
import { killAllSupervisors, Supervised } from "./supervised.ts";

const test = suite("preloaded code");

test("holds back only a real SIGTERM, not another signal or the app's own event", async () => {
  const supervised = start(`
    const seen = [];
    for (const name of ["SIGTERM", "SIGUSR2"]) process.on(name, () => seen.push(name));
    http.createServer().listen(${await freePort()}, () => {
      process.emit("SIGTERM");
      process.emit("SIGUSR2", "SIGUSR2", 12);
      report(seen);
    });`);
  equal(await resultOf(supervised), ["SIGTERM", "SIGUSR2"]);
});

test("forwards SIGTERM, once, for as long as the app handles only SIGINT", async () => {
  const supervised = start(`
    const counts = [];
    const listener = () => undefined;
    for (const step of ["on SIGINT", "on SIGINT", "on SIGTERM", "off SIGTERM", "off SIGINT", "off SIGINT"]) {
      const [method, signal] = step.split(" ");
      await process[method](signal, listener);
      counts.push(process.listeners("SIGTERM").filter((other) => other !== listener).length);
    }
    report(counts);`);
  equal(await resultOf(supervised), [1, 1, 0, 1, 1, 0]);
});

test("leaves a fork's signals alone, whether or not it inherits the environment", async () => {
  const supervised = start(`
    import { execFileSync } from "node:child_process";
    const code = 'process.on("SIGINT", () => {}); require("net").createServer().listen(${await freePort()}, () =>' +
      '{ console.log(String(process.listenerCount("SIGTERM"))); process.exit(); })';
    const fork = (env) => execFileSync(process.execPath, [...process.execArgv, "-e", code], { env });
    report([{ ...process.env, KRON_APP_CHANNEL: undefined }, process.env].map(fork).map(Number));`);
  equal(await resultOf(supervised), [0, 0]);
});

test("a connection that's opened right after listen() succeeds or fails as usual", async () => {
  const [port, closedPort] = [await freePort(), await freePort()];
  const supervised = start(`
    import net from "node:net";
    const server = http.createServer().listen(${port}, "127.0.0.1");
    http.createServer().listen(${await freePort()});
    const lookup = (_host, _options, done) => setImmediate(async () => {
      await listening;
      done(null, "127.0.0.1", 4);
    });
    const listening = new Promise((resolve) => server.on("listening", resolve));
    const connect = (options) => new Promise((resolve) =>
      net.connect({ port: ${port}, ...options }, () => resolve("connected")).on("error", () => resolve("failed")));
    const outcomes = [connect({ host: "slow", family: 4, lookup }), connect({ host: "127.0.0.1", port: ${closedPort} })];
    // The OS rejects this one synchronously.
    outcomes.push(connect({ host: "255.255.255.255" }));
    report(await Promise.all(outcomes));`);
  equal(await resultOf(supervised), ["connected", "failed", "failed"]);
});

test("keeps a tracing library's wrapper of connect()", async () => {
  const supervised = start(`
    import { Socket } from "node:net";
    const check = () => report(Socket.prototype.connect === wrapper);
    http.createServer().listen(${await freePort()}, () => setImmediate(check));
    const wrapper = (Socket.prototype.connect = new Proxy(Socket.prototype.connect, {}));`);
  is(await resultOf(supervised), true);
});

test("a reload lets a streaming response finish, and closes the connection of one that hasn't begun", async () => {
  const port = await freePort();
  const supervised = start(`
    const server = http.createServer((request, response) => {
      if (request.url === "/streaming") response.write("begun, ");
      console.log("got", request.url);
      const timer = setInterval(() => {
        if (server.listening) return;
        clearInterval(timer);
        response.end("done");
      }, 10);
    }).listen(${port});`);
  await supervised.line(/is ready/);

  const agent = new Agent({ keepAlive: true });
  const paths = ["/streaming", "/pending"];
  const responses = paths.map(async (path) => {
    const [response] = (await once(get({ host: "127.0.0.1", port, path, agent }), "response")) as [IncomingMessage];
    return `${response.headers.connection}: ${await text(response)}`;
  });
  for (const path of paths) await supervised.line(new RegExp(`got ${path}`));
  supervised.signal("SIGHUP");

  equal(await Promise.all(responses), ["keep-alive: begun, done", "close: done"]);
  agent.destroy();
  await supervised.stop();
});

test("process.exit() loses no output, in a script or a command", async () => {
  const source = 'console.log("x".repeat(2_000_000)); report("last");';
  is(await resultOf(start(source)), "last");
  is(await resultOf(start(source, { isCommand: true })), "last");
});

test.after(killAllSupervisors);
test.run();

/** `source` can use `http`, and exits by calling `report` with its result. */
function start(source: string, { isCommand = false } = {}): Supervised {
  const directory = scratchDirectory();
  writeFileSync(
    join(directory, "app.mjs"),
    `import http from "node:http";
    const report = (result) => { console.log("result", JSON.stringify(result)); process.exit(); };
    ${source}`,
  );
  const script = isCommand ? "node" : "app.mjs";
  return Supervised.start("app.mjs", ["--restart", "never"], { directory, script, cwd: directory });
}

async function resultOf({ exited, lines }: Supervised): Promise<unknown> {
  is((await exited).code, 0, lines.join("\n"));
  return JSON.parse(/\| result (.*)/.exec(lines.join("\n"))?.[1] ?? "null");
}
