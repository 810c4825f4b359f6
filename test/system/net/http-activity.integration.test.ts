import { deepEqual, strictEqual } from "node:assert/strict";
import { hasSubscribers } from "node:diagnostics_channel";
import { once } from "node:events";
import { createServer, type Server, type ServerResponse } from "node:http";
import { type AddressInfo, connect, createServer as createTcpServer, type Socket } from "node:net";
import { until } from "../../../scripts/harness/deadline.ts";
import { createHttpServer } from "../../../src/server/http/node-server.ts";
import { listeningServers, openRequests, trackHttpActivity } from "../../../src/system/net/http-activity.ts";
import { codeOf, createKron, freshDirectory } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";

const test = suite("HTTP activity tracking");

function formatRequest(headers = ""): string {
  return `GET / HTTP/1.1\r\nHost: test\r\n${headers}\r\n`;
}

/** Runs `body` with tracking enabled and a client connected to `server`. */
async function withClient(server: Server, body: (client: Socket) => Promise<void>): Promise<void> {
  const stop = trackHttpActivity();
  if (!server.listening) await once(server.listen(0, "127.0.0.1"), "listening");
  const client = connect((server.address() as AddressInfo).port, "127.0.0.1").resume();
  try {
    await body(client);
  } finally {
    client.destroy();
    server.close();
    stop();
  }
}

async function send(server: Server, client: Socket, headers?: string): Promise<ServerResponse> {
  client.write(formatRequest(headers));
  return (await once(server, "request"))[1] as ServerResponse;
}

test("a request counts as open until its response ends, even on a keep-alive connection", async () => {
  const server = createServer();
  await withClient(server, async (client) => {
    const listenerCounts = new Set<unknown>();
    for (let round = 0; round < 3; round += 1) {
      const response = await send(server, client);
      deepEqual(openRequests(), [{ response, server }]);
      listenerCounts.add(response.socket?.listenerCount("close"));
      await once(response.end(), "close");
      deepEqual(openRequests(), []);
    }
    strictEqual(listenerCounts.size, 1);
  });
});

test("aborted requests are dropped, including pipelined ones", () =>
  withClient(createServer(), async (client) => {
    client.write(formatRequest().repeat(3));
    await until(() => openRequests().length === 3, "three requests");
    client.destroy();
    await until(() => openRequests().length === 0, "no requests");
  }));

test("upgrades and event streams don't count, but a download does", async () => {
  const server = createServer();
  await withClient(server, async (client) => {
    for (const [type, count] of [
      ["text/event-stream", 0],
      ["text/csv", 1],
    ] as const) {
      const response = await send(server, client);
      response.setHeader("content-type", type).flushHeaders();
      strictEqual(openRequests().length, count);
      await once(response.end(), "close");
    }
    client.write(formatRequest("Connection: Upgrade\r\nUpgrade: websocket\r\n"));
    const [, socket] = await once(server, "upgrade");
    deepEqual(openRequests(), []);
    (socket as Socket).destroy();
  });
});

test("a server that was already listening is found at its next request", async () => {
  const server = createServer();
  await once(server.listen(0, "127.0.0.1"), "listening");
  await withClient(server, async (client) => {
    await send(server, client);
    deepEqual(listeningServers(), [server]);
    server.close();
    deepEqual(listeningServers(), []);
  });
});

test("Kron's own servers and plain TCP servers aren't listed", async () => {
  const kronServer = createHttpServer(() => undefined, undefined);
  await withClient(kronServer, async (client) => {
    const tcp = createTcpServer();
    await once(tcp.listen(0, "127.0.0.1"), "listening");
    await send(kronServer, client);
    deepEqual([listeningServers(), openRequests().length], [[], 1]);
    tcp.close();
  });
});

test("tracking lasts from the first start until the last shutdown, and a failed start doesn't extend it", async () => {
  const isTracking = (): boolean => hasSubscribers("http.server.request.start");
  const dataDir = freshDirectory();
  const [first, second] = [createKron({ dataDir }), createKron()];
  strictEqual(isTracking(), false);
  await first.start();
  await second.start();
  strictEqual(await codeOf(() => createKron({ dataDir }).start()), "KRON_DIR_LOCKED");
  await first.shutdown();
  strictEqual(isTracking(), true);
  await second.shutdown();
  strictEqual(isTracking(), false);
});

test.run();
