/** Limits on connections without a token, on pipelining, and on each tenant's share of connections. */

import { once } from "node:events";
import { IncomingMessage, ServerResponse } from "node:http";
import { connect, Socket } from "node:net";
import { equal, is, match } from "uvu/assert";
import { until } from "../../../scripts/harness/deadline.ts";
import {
  ConnectionLimits,
  markAuthenticated,
  maxPipelinedRequests,
} from "../../../src/server/http/connection-limits.ts";
import { type HttpLimits, httpLimits } from "../../../src/server/http/http-limits.ts";
import { createHttpServer } from "../../../src/server/http/node-server.ts";
import { openIdleSockets } from "../../support/idle-sockets.ts";
import { suite } from "../../support/suite.ts";
import { follow, type HttpRig, startRig } from "./http-rig.ts";

const test = suite("HTTP connection limits");
const get = (path: string, headers = ""): string => `GET ${path} HTTP/1.1\r\nhost: localhost\r\n${headers}\r\n`;
const authorization = "authorization: Bearer reader\r\n";

async function withLimits(limits: Partial<HttpLimits>, use: (rig: HttpRig) => Promise<void>): Promise<void> {
  const rig = await startRig({
    limits: { ...httpLimits, headersTimeoutMs: 600_000, requestTimeoutMs: 600_000, idleTimeoutMs: 600_000, ...limits },
  });
  try {
    await use(rig);
  } finally {
    await rig.close();
  }
}

function open({ port }: HttpRig) {
  const socket = connect(port, "127.0.0.1").on("error", () => undefined);
  const client = { socket, received: "", closed: new Promise((resolve) => socket.once("close", resolve)) };
  socket.setEncoding("utf8").on("data", (text) => {
    client.received += text;
  });
  return client;
}

test("idle connections don't lock out a client with a token, or displace its stream", () =>
  withLimits({ maxConnections: 8, unauthenticated: { maxConnections: 3, timeoutMs: 600_000 } }, async (rig) => {
    const stream = await follow(rig.port, "/v1/events");
    using idle = await openIdleSockets({ port: rig.port, host: "127.0.0.1" }, 20);
    await until(() => idle.openCount() === 3, "the oldest are closed");
    is((await rig.send("PUT", "/v1/timers/a", { token: "admin", body: { task: "t", every: "1h" } })).status, 200);
    await stream.until(/TIMER_CREATED/);
  }));

test("a connection is closed if its latest request had no token, but not while it streams with one", () =>
  withLimits({ unauthenticated: { maxConnections: 9, timeoutMs: 500 } }, async (rig) => {
    const stream = await follow(rig.port, "/v1/events");
    const client = open(rig);
    client.socket.write(get("/v1/timers", authorization));
    await once(client.socket, "data");
    client.socket.write(get("/healthz"));
    await Promise.all([client.closed, open(rig).closed]);
    is(stream.response.destroyed, false);
  }));

test("a health check that reuses its connection is asked to reconnect before the timeout", () =>
  withLimits({ unauthenticated: { maxConnections: 9, timeoutMs: 1_500 } }, async (rig) => {
    const client = open(rig);
    while (!client.socket.destroyed && !/connection: close/i.test(client.received)) {
      client.received = "";
      client.socket.write(get("/healthz"));
      await Promise.race([once(client.socket, "data"), client.closed]);
    }
    match(client.received, /^HTTP\/1\.1 200 .*connection: close/is);
  }));

test("pipelining works up to a limit, beyond which the connection is closed", () =>
  withLimits({}, async (rig) => {
    const client = open(rig);
    const responses = (): number => client.received.split("HTTP/1.1 200 ").length - 1;
    client.socket.write(get("/healthz").repeat(maxPipelinedRequests + 1));
    await until(() => responses() === maxPipelinedRequests + 1, "all responses");
    client.socket.write(get("/healthz").repeat(200));
    await client.closed;
  }));

test("ignores an Upgrade header, even on a pipelined request", () =>
  withLimits({}, async (rig) => {
    const client = open(rig);
    const offer = (protocol: string): string => `connection: Upgrade\r\nupgrade: ${protocol}\r\n`;
    const statuses = () => [...client.received.matchAll(/HTTP\/1\.1 (\d+)/g)].map(([, status]) => status);
    client.socket.write(get("/healthz") + get("/healthz", offer("h2c")));
    await until(() => statuses().length === 2, "two responses");
    client.socket.write(get("/v1/attach", offer("kron") + authorization));
    await until(() => statuses().length === 3, "a third response");
    equal(statuses(), ["200", "200", "404"]);
  }));

test("one tenant's streams and polls can take only half of the connections", () =>
  withLimits({ maxConnections: 8 }, async (rig) => {
    const stream = () => follow(rig.port, "/v1/events", { authorization: "Bearer reader@a" });
    const [first] = [await stream(), await stream(), await stream(), await stream()];
    const poll = { token: "worker@a", body: { worker_id: "w", tasks: ["t"], wait_ms: 0 } };
    const pollStatus = async (): Promise<number> => (await rig.send("POST", "/v1/workers/poll", poll)).status;
    is(await pollStatus(), 429);
    is((await rig.send("GET", "/v1/timers", { token: "reader@b" })).status, 200);
    first?.response.destroy();
    await until(async () => (await pollStatus()) === 200, "the tenant has room again");
  }));

test("a connection only counts toward its latest tenant's share, and only until it closes", async () => {
  const limits = new ConnectionLimits({ maxConnections: 9, timeoutMs: 600_000 }, 4);

  for (let count = 0; count < 10; count++) {
    const request = new IncomingMessage(new Socket());
    limits.onRequest(request, new ServerResponse(request));

    for (const tenant of ["acme", "rival"]) is(markAuthenticated(request.socket, tenant), true);
    await once(request.socket.destroy(), "close");
  }
});

test("a failed accept doesn't end the process", () => {
  const server = createHttpServer(() => undefined, undefined);

  is(server.emit("error", new Error("accept EMFILE")), true);
});

test.run();
