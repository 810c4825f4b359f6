import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer as createHttpServer } from "node:http";
import { createServer as createSecureServer } from "node:https";
import { type AddressInfo, createServer } from "node:net";
import * as assert from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { freePort } from "../../scripts/harness/free-port.ts";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { parseAddresses } from "../../src/client/connection-options.ts";
import { type ApiRequest, HttpLink } from "../../src/client/http-link.ts";
import type { Clock } from "../../src/ports.ts";
import { isKronError, type KronError } from "../../src/primitives/errors.ts";
import { HttpConnections } from "../../src/system/net/http-connections.ts";
import { systemClock, systemRandom } from "../../src/system/system.ts";
import { VirtualClock } from "../../src/testing.ts";
import { suite } from "../support/suite.ts";
import { HttpDouble, type Reply } from "./http-double.ts";

const test = suite("HTTP client retries and failover");

const open: { close(): unknown }[] = [];
test.afterEach(async () => {
  for (const resource of open.splice(0)) await resource.close();
});

async function serve(respond: Parameters<typeof HttpDouble.listen>[0]): Promise<HttpDouble> {
  const double = await HttpDouble.listen(respond);
  open.push(double);
  return double;
}

/**
 * Timeouts this long expire only when a test says so, so that they can't race the network. Shorter waits take real
 * time.
 */
const deadlineMs = 86_400_000;
const responseTimeoutMs = 3_600_000;
const timeouts = new Set<{ readonly ms: number; readonly wake: () => void }>();
const realClock = systemClock();
const clock: Clock = {
  ...realClock,
  wakeAfter(ms, wake) {
    if (ms < responseTimeoutMs) return realClock.wakeAfter(ms, wake);
    const timeout = { ms, wake };
    timeouts.add(timeout);
    return () => void timeouts.delete(timeout);
  },
};

/** Fires the pending timeouts of length `ms` as soon as `isReady` returns true. */
async function expire(ms: number, isReady: () => boolean): Promise<void> {
  await until(isReady, "the request has arrived");
  const due = [...timeouts].filter((timeout) => timeout.ms === ms);
  assert.ok(due.length > 0, "a timeout is pending");
  for (const timeout of due) {
    timeouts.delete(timeout);
    timeout.wake();
  }
}

function linkTo(...servers: string[]): HttpLink {
  return linkThrough(new HttpConnections(), ...servers);
}

function linkThrough(connections: HttpConnections, ...servers: string[]): HttpLink {
  open.push(connections);
  const addresses = parseAddresses(servers);
  return new HttpLink({ addresses, connections, token: () => "secret", clock, random: systemRandom() });
}

const get: ApiRequest = { method: "GET", path: "/v1/timers/a%2Fb", isRepeatable: true, deadlineMs };
const post: ApiRequest = { method: "POST", path: "/v1/x", body: { a: 1 }, isRepeatable: false, deadlineMs };

async function failureOf(work: Promise<unknown>): Promise<KronError> {
  const error: unknown = await work.then(
    () => undefined,
    (thrown: unknown) => thrown,
  );
  if (isKronError(error)) return error;
  throw new Error(`Expected a KronError, got ${String(error)}`);
}

/** Returns an address that nothing listens on and that no other test process can take. */
async function deadAddress(): Promise<string> {
  return `127.0.0.1:${await freePort()}`;
}

test("moves on to another address when the leader fails, even if it was next in the list", () => {
  const link = linkTo("a:1", "b:1", "c:1");
  const first = link.target;
  // A follower names the first address as the leader, which then dies.
  link.redirect("a:1");
  link.moveOnFrom(link.target);
  assert.is(link.target.host, "b");
  // An older request to that node fails after a follower has named it again.
  link.redirect("a:1");
  link.moveOnFrom(first);
  assert.is(link.target.host, "b");
});

test("a standby's Retry-After doesn't delay the next address", async () => {
  const headers = { "retry-after": "30" };
  const standby = await serve(() => ({ status: 503, headers, json: { error: "…", code: "KRON_NODE_BEHIND" } }));
  const active = await serve(() => ({ json: "done" }));
  assert.is(await linkTo(standby.address, active.address).request(post), "done");
});

test("moves on from a node that stops in the middle of a request, if there's another and it's safe to resend", async () => {
  const stopping = await serve(() => ({ status: 503, json: { error: "…", code: "KRON_STOPPED" } }));
  const active = await serve(() => ({ json: "done" }));
  const write = { ...post, isRepeatable: true, rebuild: (lostCount: number) => ({ ...post, body: { lostCount } }) };

  assert.is(await linkTo(stopping.address, active.address).request(get), "done");
  assert.is(await linkTo(stopping.address, active.address).request(write), "done");
  assert.equal(active.received.at(-1)?.body, { lostCount: 1 }, "part of it may have taken effect");

  assert.is((await failureOf(linkTo(stopping.address, active.address).request(post))).code, "KRON_STOPPED");
  assert.is((await failureOf(linkTo(stopping.address).request(get))).code, "KRON_STOPPED");
  assert.is(active.received.length, 2);
});

test("sends the token and a JSON body, and reuses the connection", async () => {
  const server = await serve(() => ({ json: { fine: true } }));
  const link = linkTo(`${server.address}/kron`);
  assert.equal(await link.request(get), { fine: true });
  assert.equal(await link.request(post), { fine: true });
  const [first, second] = server.received;
  assert.equal([first?.method, first?.path, first?.token], ["GET", "/kron/v1/timers/a%2Fb", "Bearer secret"]);
  assert.equal(second?.body, { a: 1 });
  assert.is(first?.socketPort, second?.socketPort);
});

test("follows a follower's redirect and caches the leader's address", async () => {
  const leader = await serve(() => ({ json: "done" }));
  const notLeader = { status: 409, json: { error: "not_leader", leader_id: 2, leader_http: leader.address } };
  const follower = await serve(() => notLeader);
  const link = linkTo(follower.address);
  assert.is(await link.request(post), "done");
  assert.is(await link.request(post), "done");
  assert.equal([follower.received.length, leader.received.length], [1, 2]);
});

test("keeps retrying through an election in which nodes redirect to each other", async () => {
  const nodes: HttpDouble[] = [];
  let requestCount = 0;
  const respond = (): Reply => {
    requestCount += 1;
    const other = requestCount === 1 ? null : nodes[requestCount % 2]?.address;
    return requestCount < 5 ? { status: 409, json: { error: "not_leader", leader_http: other } } : { json: "done" };
  };
  nodes.push(await serve(respond), await serve(respond));
  const link = linkTo(...nodes.map(({ address }) => address));
  assert.is(await link.request(post), "done");
  assert.is(requestCount, 5);
});

test("falls back to the configured addresses when the leader goes away", async () => {
  const oldLeader = await HttpDouble.listen(() => ({ json: "old" }));
  let leader = oldLeader.address;
  const node = await serve(() =>
    leader === "" ? { json: "new" } : { status: 409, json: { error: "not_leader", leader_http: leader } },
  );
  const link = linkTo(node.address);
  assert.is(await link.request(get), "old");
  await oldLeader.close();
  leader = "";
  assert.is(await link.request(get), "new");
});

test("retries a follower that redirects to a dead leader until a new one is elected", async () => {
  const dead = await deadAddress();
  let redirectsLeft = 6;
  const follower = await serve(() => {
    redirectsLeft -= 1;
    return redirectsLeft < 0 ? { json: "new" } : { status: 409, json: { error: "not_leader", leader_http: dead } };
  });
  const link = linkTo(dead, follower.address);
  assert.is(await link.request(post), "new");

  redirectsLeft = 40;
  const many = Array.from({ length: 16 }, () => link.request(post));
  assert.equal(new Set(await Promise.all(many)), new Set(["new"]), "concurrent requests also reach the new leader");
});

test("skips unreachable addresses and fails when none are left", async () => {
  const dead = await deadAddress();
  const server = await serve(() => ({ json: 1 }));
  assert.is(await linkTo(dead, server.address).request(post), 1);
  const error = await failureOf(linkTo(dead).request(post));
  assert.is(error.code, "KRON_UNREACHABLE");
  assert.match(error.message, dead);
});

test("suggests http:// when an https:// server doesn't speak TLS", async () => {
  const { address } = await serve(() => ({ json: 1 }));
  const { hint } = await failureOf(linkTo(`https://${address.replace(/^.*\//, "")}`).request(get));
  assert.match(hint ?? "", "http://");
});

test("explains how to fix a rejected certificate", async () => {
  const read = (name: string) => readFileSync(repositoryPath(`test/data/tls/${name}.pem`));
  const server = createSecureServer({ cert: read("server"), key: read("server.key") }).listen(0, "0.0.0.0");
  open.push(server);
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  const unknown = await failureOf(linkTo(`https://localhost:${port}`).request(get));
  assert.is(unknown.code, "KRON_UNREACHABLE");
  assert.match(unknown.hint ?? "", "tls: { ca }");
  const connections = new HttpConnections({ ca: read("ca") });
  const named = await failureOf(linkThrough(connections, `https://0.0.0.0:${port}`).request(get));
  assert.match(named.hint ?? "", "listed in the server's certificate");
});

test("suggests https:// when a server drops every connection", async () => {
  let connections = 0;
  const server = createServer((socket) => {
    connections += 1;
    socket.on("data", () => socket.destroy());
  }).listen(0, "127.0.0.1");
  open.push(server);
  await once(server, "listening");
  const to = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  const failure = failureOf(linkTo(`http://${to}`).request(get));
  await expire(deadlineMs, () => connections > 1);
  const { code, hint } = await failure;
  assert.is(code, "KRON_REQUEST_TIMEOUT");
  assert.match(hint ?? "", `connect to https://${to}`);
});

test("doesn't suggest https:// once the server has responded over plain HTTP", async () => {
  let count = 0;
  const server = await serve(() => (count++ === 0 ? "hangUp" : { status: 503, text: "busy" }));
  const failure = failureOf(linkTo(server.address).request(get));
  await expire(deadlineMs, () => count > 2);
  const { code, hint } = await failure;
  assert.equal([code, hint], ["KRON_REQUEST_TIMEOUT", undefined]);
});

test("fails over from an unresponsive server", async () => {
  const hung = await serve(() => undefined);
  const server = await serve(() => ({ json: "here" }));
  const link = linkTo(hung.address, server.address);
  const failure = failureOf(link.request({ ...post, responseTimeoutMs }));
  await expire(responseTimeoutMs, () => hung.received.length === 1);
  await expire(deadlineMs, () => true);
  assert.is((await failure).code, "KRON_OUTCOME_UNKNOWN");
  assert.is(server.received.length, 0, "a request that can't be repeated isn't sent twice");
  assert.is(await link.request(post), "here");

  const response = linkTo(hung.address, server.address).request({ ...get, responseTimeoutMs });
  await expire(responseTimeoutMs, () => hung.received.length === 2);
  assert.is(await response, "here", "a repeatable request fails over transparently");
});

test("forwards through a follower when the leader is unreachable, and keeps doing so", async () => {
  const leader = await serve(() => undefined);
  const redirect = { status: 409, json: { error: "not_leader", leader_http: leader.address } };
  const follower = await serve(({ path }) => (path.endsWith("?forward=true") ? { json: "done" } : redirect));
  for (const addresses of [[follower.address], [leader.address, follower.address]]) {
    const link = linkTo(...addresses);
    const before = leader.received.length;
    const response = link.request({ ...post, isRepeatable: true, responseTimeoutMs });
    await expire(responseTimeoutMs, () => leader.received.length > before);
    assert.is(await response, "done");
    assert.is(await link.request({ ...post, responseTimeoutMs }), "done", "a redirected request is safe to resend");
    assert.is(leader.received.length, before + 1);
  }
});

test("a non-repeatable request fails over if it never connected", async () => {
  // Accepts connections but never completes the TLS handshake, so nothing can be sent.
  let isAccepted = false;
  const unresponsive = createServer((socket) => {
    isAccepted = true;
    open.push({ close: () => socket.destroy() });
  });
  unresponsive.listen(0, "127.0.0.1");
  await once(unresponsive, "listening");
  open.push(unresponsive);
  const server = await serve(() => ({ json: "here" }));
  const unreachable = `https://127.0.0.1:${(unresponsive.address() as AddressInfo).port}`;
  const response = linkTo(unreachable, server.address).request({ ...post, responseTimeoutMs });
  await expire(responseTimeoutMs, () => isAccepted);
  assert.is(await response, "here");
});

test("retries after a lost response only if the request is repeatable", async () => {
  let requestCount = 0;
  const server = await serve(() => {
    requestCount += 1;
    return requestCount % 2 === 1 ? "hangUp" : { json: requestCount };
  });
  const link = linkTo(server.address);
  assert.is(await link.request(get), 2);
  assert.is((await failureOf(link.request(post))).code, "KRON_OUTCOME_UNKNOWN");
  assert.is(requestCount, 3);
});

test("a write's outcome stays unknown if an overloaded server turns its resend away", async () => {
  let requestCount = 0;
  const server = await serve(() =>
    requestCount++ === 0 ? "hangUp" : { status: 503, json: { code: "KRON_TOO_MANY_WRITES" } },
  );
  const write = () => failureOf(linkTo(server.address).request({ ...post, isRepeatable: true }));

  assert.is((await write()).code, "KRON_OUTCOME_UNKNOWN");
  assert.is((await write()).code, "KRON_TOO_MANY_WRITES");
});

test("treats a response that's cut off partway through as lost", async () => {
  let requestCount = 0;
  const server = createHttpServer((_request, response) => {
    requestCount += 1;
    if (requestCount % 2 === 0) response.end("2");
    else response.writeHead(200, { "content-length": 10 }).write("[1", () => response.socket?.end());
  });
  open.push(server);
  await once(server.listen(0, "127.0.0.1"), "listening");
  const link = linkTo(`127.0.0.1:${(server.address() as AddressInfo).port}`);
  assert.is(await link.request(get), 2);
  assert.is((await failureOf(link.request(post))).code, "KRON_OUTCOME_UNKNOWN");
});

test("reports an unknown outcome if the server exits before responding", async () => {
  const server = await HttpDouble.listen(() => void server.close());
  const link = linkTo(server.address);
  const error = await failureOf(link.request({ ...post, isRepeatable: true }));
  assert.is(error.code, "KRON_OUTCOME_UNKNOWN");
  assert.match(error.hint ?? "", "Check whether the change took effect");
  assert.is((await failureOf(link.request({ ...post, isRepeatable: true }))).code, "KRON_UNREACHABLE");
});

test("a request that queued for a connection counts as sent if its response is lost", async () => {
  const server = await serve(({ path }) => (path === "/v1/last" ? "hangUp" : { json: "done" }));
  const link = linkThrough(new HttpConnections({}, 64), server.address);
  // Fill the connection pool.
  const others = Array.from({ length: 64 }, () => link.request(post));
  assert.is((await failureOf(link.request({ ...post, path: "/v1/last" }))).code, "KRON_OUTCOME_UNKNOWN");
  await Promise.all(others);
  assert.is(server.received.length, 65);
});

test("treats a KRON_OUTCOME_UNKNOWN response like a lost response", async () => {
  const lost = await serve(() => ({ status: 504, json: { error: "…", code: "KRON_OUTCOME_UNKNOWN" } }));
  const other = await serve(() => ({ json: "done" }));
  assert.is(await linkTo(lost.address, other.address).request({ ...post, isRepeatable: true }), "done");
  const failure = await failureOf(linkTo(lost.address, other.address).request(post));
  assert.equal([failure.code, lost.received.length, other.received.length], ["KRON_OUTCOME_UNKNOWN", 2, 1]);
});

test("treats a proxy's 502 or 504 like a lost response", async () => {
  for (const status of [502, 504]) {
    const proxy = await serve(() => ({ status, text: "<html>Gateway error</html>" }));
    const other = await serve(() => ({ json: "done" }));
    assert.is(await linkTo(proxy.address, other.address).request({ ...post, isRepeatable: true }), "done");
    const link = linkTo(proxy.address, other.address);
    const failure = await failureOf(link.request(post));
    assert.equal([failure.code, proxy.received.length, other.received.length], ["KRON_OUTCOME_UNKNOWN", 2, 1]);
    assert.is(await link.request(post), "done", "the next request goes to the other address");
  }
});

test("retries even a non-repeatable request when the node is catching up", async () => {
  const replies: Reply[] = [{ status: 503, json: { error: "…", code: "KRON_NODE_BEHIND" } }, { json: "done" }];
  const server = await serve(() => replies.shift());
  assert.is(await linkTo(server.address).request(post), "done");
});

test("retries 408 and 503, and maps other failures to errors with a code, hint and status", async () => {
  const replies: Reply[] = [
    { status: 408, json: { error: "the request took too long to arrive" } },
    { status: 503, text: "<html>Bad gateway</html>" },
    { status: 404, json: { error: "no such timer", code: "KRON_TIMER_NOT_FOUND", hint: "Check the ID" } },
    { status: 401, json: { error: "unauthorized" } },
    { status: 403, json: { error: "forbidden", required_role: "operator" } },
    { status: 200, text: "<html>A portal</html>" },
    { status: 404, json: { error: "not found" } },
  ];
  const server = await serve(() => replies.shift());
  const link = linkTo(server.address);
  const missing = await failureOf(link.request(get));
  assert.equal(
    [missing.code, missing.message, missing.hint],
    ["KRON_TIMER_NOT_FOUND", "no such timer", "Check the ID"],
  );
  assert.is(missing.details?.status, 404);
  assert.is((await failureOf(link.request(get))).code, "KRON_UNAUTHORIZED");
  assert.match((await failureOf(link.request(get))).message, "the operator role");
  assert.is((await failureOf(link.request(get))).code, "KRON_HTTP_FAILED");
  assert.match((await failureOf(link.request(get))).hint ?? "", "Check the server address");
});

test("a request fails at its deadline or when its signal aborts", async () => {
  const server = await serve(() => undefined);
  const link = linkTo(server.address);
  const failure = failureOf(link.request(get));
  await expire(deadlineMs, () => server.received.length === 1);
  assert.is((await failure).code, "KRON_REQUEST_TIMEOUT");
  const controller = new AbortController();
  const pending = failureOf(link.request({ ...get, signal: controller.signal }));
  controller.abort();
  assert.is((await pending).code, "KRON_CANCELLED");
  assert.is((await failureOf(link.request({ ...get, signal: controller.signal }))).code, "KRON_CANCELLED");
});

test("the deadline covers a token function that never resolves", async () => {
  const deps = { addresses: parseAddresses("127.0.0.1:1"), connections: new HttpConnections(), random: systemRandom() };
  const virtual = new VirtualClock();
  const link = new HttpLink({ ...deps, clock: virtual, token: () => new Promise(() => undefined) });
  const failure = failureOf(link.request(post));
  await virtual.advance(deadlineMs);
  assert.is((await Promise.race([failure, undefined]))?.code, "KRON_REQUEST_TIMEOUT");
});

test.run();
