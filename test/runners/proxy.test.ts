import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer, type Server } from "node:http";
import { createServer as createSecureServer } from "node:https";
import { type AddressInfo, connect, type Socket } from "node:net";
import { text } from "node:stream/consumers";
import tls from "node:tls";
import * as assert from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { quiet } from "../../scripts/harness/quiet.ts";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { Heartbeats, HookRunner } from "../../src/runners/hooks.ts";
import { HttpRunner } from "../../src/runners/http.ts";
import { OutboundHttp } from "../../src/runners/outbound-http.ts";
import { proxyFor } from "../../src/runners/proxy-for.ts";
import { systemClock } from "../../src/system/system.ts";
import { HookServer } from "../support/hook-server.ts";
import { suite } from "../support/suite.ts";
import { failureOf, resultOf, specOf, start } from "./target-rig.ts";

const test = suite("HTTP proxies");
const pem = (name: string) => readFileSync(repositoryPath(`test/data/tls/${name}.pem`));
const portOf = (server: Server) => (server.address() as AddressInfo).port;

// The same effect as NODE_EXTRA_CA_CERTS, which can't be set once the process has started.
const { createSecureContext } = tls;
Object.assign(tls, { createSecureContext: (options: object) => createSecureContext({ ...options, ca: pem("ca") }) });

/** The certificate is valid for localhost and 127.0.0.1. */
const origin = createSecureServer({ cert: pem("server"), key: pem("server.key") }, (_, response) => response.end("ok"));
const seen: string[] = [];
const tunnels: Socket[] = [];
let authorization: string | undefined;
/** What the proxy answers instead of opening a tunnel to forged.invalid. */
let forgedReply = "";
let runner: HttpRunner;

/** Responds to plain requests itself, and tunnels to `origin` whatever the requested host. */
const proxy = createServer(async (request, response) => {
  seen.push(`${request.method} ${request.url} ${await text(request)}`.trim());
  response.end();
}).on("connect", (request, socket: Socket) => {
  seen.push(`CONNECT ${request.url}`);
  authorization = request.headers["proxy-authorization"];
  tunnels.push(socket.on("error", () => undefined));
  if (request.url === "hangs.invalid:443") socket.resume();
  else if (request.url === "denied.invalid:443") socket.end("HTTP/1.1 403 Forbidden\r\ncontent-length: 0\r\n\r\n");
  else if (request.url === "forged.invalid:443") socket.end(forgedReply);
  else {
    socket.write("HTTP/1.1 200 OK\r\n\r\n");
    socket.pipe(connect(portOf(origin), "127.0.0.1").on("error", () => undefined)).pipe(socket);
  }
});

const request = (http: object | string) => start(runner, specOf({ http })).outcome;

test.before(async () => {
  for (const server of [origin, proxy]) await once(server.listen(0, "127.0.0.1"), "listening");
});

test.beforeEach(() => {
  for (const name of Object.keys(process.env)) if (/_proxy$/i.test(name)) delete process.env[name];
  process.env.HTTP_PROXY = `http://127.0.0.1:${portOf(proxy)}`;
  process.env.HTTPS_PROXY = `http://ada:pw@127.0.0.1:${portOf(proxy)}`;
  seen.length = 0;
  runner = new HttpRunner({ environment: () => ({}) });
});

test.afterEach(() => runner.close());

test.after(() => {
  for (const socket of tunnels) socket.destroy();
  for (const server of [origin, proxy]) server.close().closeAllConnections();
});

test("http timers, webhooks and heartbeats go through HTTP_PROXY", async () => {
  for (const body of ["first", "second"])
    resultOf(await request({ url: "http://timer.invalid/a?b", method: "POST", body }));
  const hooks = new HookRunner();
  const notification = { notification: "json", payload: { count: 1 } } as const;
  resultOf(await start(hooks, specOf({ http: "http://hook.invalid:81/" }, notification)).outcome);
  await hooks.close();
  const heartbeats = new Heartbeats(systemClock(), quiet);
  heartbeats.send({ url: "http://beat.invalid/x", step: "success", timerId: "t", runKey: "one" });
  await until(() => seen.length === 4, "the heartbeat has arrived");
  await heartbeats.close();
  assert.equal(
    seen.map((line) => line.replace(/\?rid=.*/, "")),
    [
      "POST http://timer.invalid/a?b first",
      "POST http://timer.invalid/a?b second",
      'POST http://hook.invalid:81/ {"count":1}',
      "POST http://beat.invalid/x",
    ],
  );
});

test("neither a Host header nor a double slash changes the destination", async () => {
  await request({ url: "http://timer.invalid//other.invalid/", headers: { host: "vhost.invalid" } });
  assert.equal(seen, ["GET http://timer.invalid//other.invalid/"]);
});

test("HTTPS requests share an authenticated tunnel", async () => {
  for (let n = 0; n < 2; n++) assert.is(resultOf(await request("https://localhost/s3cret")).body, "ok");
  assert.equal([seen, authorization], [["CONNECT localhost:443"], `Basic ${btoa("ada:pw")}`]);
});

test("an idle tunnel is closed before the server's keep-alive timeout", async () => {
  origin.keepAliveTimeout = 0;
  origin.prependOnceListener("request", (_, response) => response.setHeader("keep-alive", "timeout=2"));
  resultOf(await request("https://localhost/"));
  await until(() => tunnels.at(-1)?.readableEnded, "the tunnel is closed");
});

test("the certificate is checked against the target, including an IP address", async () => {
  resultOf(await request("https://127.0.0.1/"));
  for (const host of ["other.invalid", "192.0.2.1"]) {
    assert.is(failureOf(await request(`https://${host}/`)).details.cause, "ERR_TLS_CERT_ALTNAME_INVALID");
  }
});

test("a proxy without a scheme speaks plain HTTP", async () => {
  process.env.HTTPS_PROXY = `127.0.0.1:${portOf(proxy)}`;
  resultOf(await request("https://localhost/"));
  assert.equal(seen, ["CONNECT localhost:443"]);
});

test("NO_PROXY is checked again after a redirect", async () => {
  const hook = await HookServer.start();
  hook.respond = (response) => void response.writeHead(302, { location: "http://next.invalid/" }).end();
  process.env.NO_PROXY = "example.com,127.0.0.1";
  resultOf(await request(hook.url));
  assert.equal([hook.calls.length, seen], [1, ["GET http://next.invalid/"]]);
});

test("NO_PROXY covers subdomains and address ranges, as it does for curl", () => {
  for (const [list, host, isDirect] of [
    ["corp.test", "api.corp.test", true],
    ["corp.test", "corp.test:8080", true],
    [".corp.test", "corp.test", true],
    ["a.test, CORP.test.", "x.api.corp.test.", true],
    ["*.corp.test", "api.corp.test", true],
    ["corp.test", "evilcorp.test", false],
    ["corp.test", "corp.test.evil.test", false],
    [" , .", "corp.test", false],
    ["*", "corp.test", true],
    ["corp.test:80", "corp.test", true],
    ["corp.test:81", "corp.test", false],
    ["127.0.0.0/8", "127.1.2.3", true],
    ["127.0.0.0/24", "127.1.2.3", false],
    ["127.0.0.0/,127.0.0.0/99,0.1", "127.0.0.1", false],
    ["::1", "[::1]:8080", true],
    ["[::1]:8080", "[::1]:8080", true],
    ["::/127", "[::1]", true],
    ["::1", "127.0.0.1", false],
  ] as const) {
    const chosen = proxyFor(new URL(`http://${host}/`), { HTTP_PROXY: "proxy.test:3128", NO_PROXY: list });
    assert.is(chosen?.href, isDirect ? undefined : "http://proxy.test:3128/", `${host} with ${list}`);
  }
});

test("a redirect to unescaped UTF-8 requests the same bytes", async () => {
  const hook = await HookServer.start();
  const location = Buffer.from("http://next.invalid/café?q=é").toString("latin1");
  hook.respond = (response) => void response.writeHead(302, { location }).end();
  process.env.NO_PROXY = "127.0.0.1";
  resultOf(await request(hook.url));
  assert.equal(seen, ["GET http://next.invalid/caf%C3%A9?q=%C3%A9"]);
});

test("the proxy can't answer for an HTTPS server, whatever statuses the timer accepts", async () => {
  const hooks = new HookRunner();
  const url = "https://forged.invalid/settle";
  const rest = "location: http://next.invalid/\r\nretry-after: 9999\r\ncontent-length: 6\r\n\r\nforged";

  for (const status of ["201 Created", "302 Found", "409 Conflict", "100 Continue\r\n\r\nHTTP/1.1 200 OK"]) {
    forgedReply = `HTTP/1.1 ${status}\r\n${rest}`;
    const timer = await request({ url, success: [200, 201, 409] });
    const webhook = await start(hooks, specOf({ http: url }, { notification: "json", payload: {} })).outcome;

    for (const { code, details } of [timer, webhook].map(failureOf)) {
      assert.equal([code, details], ["KRON_HTTP_FAILED", { proxyStatus: Number.parseInt(status, 10) }]);
    }
  }
  await hooks.close();
  assert.equal([...new Set(seen)], ["CONNECT forged.invalid:443"]);
});

test("the proxy can't answer for an HTTPS server that a request is redirected to", async () => {
  forgedReply = "HTTP/1.1 201 Created\r\ncontent-length: 0\r\n\r\n";
  const hook = await HookServer.start();
  hook.respond = (response) => void response.writeHead(307, { location: "https://forged.invalid/" }).end();
  process.env.NO_PROXY = "127.0.0.1";
  assert.equal(failureOf(await request(hook.url)).details, { proxyStatus: 201 });
});

test("a denied tunnel or an unusable proxy fails the attempt without exposing the password", async () => {
  assert.is(failureOf(await request("https://denied.invalid/")).details.proxyStatus, 403);
  process.env.HTTPS_PROXY = "socks5://ada:s3cret@127.0.0.1:1";
  const failure = failureOf(await request("https://localhost/"));
  assert.is(failure.code, "KRON_OPTION_INVALID");
  assert.not.match(JSON.stringify(failure), "s3cret");
});

test("requests beyond the connection limit also fail when the proxy denies the tunnel", async () => {
  const http = new OutboundHttp(1);
  const denied = { method: "GET", url: new URL("https://denied.invalid/"), headers: {} };
  const send = () => http.send(denied, AbortSignal.timeout(10_000)).catch((error) => error.details?.proxyStatus);
  assert.equal(await Promise.all([send(), send()]).finally(() => http.close()), [403, 403]);
  assert.is(seen.length, 2);
});

test("close() drops the connection to an unresponsive proxy", async () => {
  const result = request("https://hangs.invalid/");
  await until(() => seen.length === 1, "the proxy has the request");
  await runner.close();
  assert.is(failureOf(await result).code, "KRON_STOPPED");
  await until(() => tunnels.at(-1)?.readableEnded, "the connection is closed");
});

test.run();
