/** A local HTTP server whose responses each test can script. */

import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import type { AddressInfo, Socket } from "node:net";

/** A request that the server received. */
export interface ReceivedRequest {
  readonly method: string;
  readonly url: string;
  readonly headers: IncomingMessage["headers"];
  readonly body: string;
}

/** Handles a request. It may deliberately never respond. */
export type RequestHandler = (request: IncomingMessage, response: ServerResponse, body: string) => void;

/** A running test server. */
export interface TestServer {
  readonly url: string;
  readonly received: ReceivedRequest[];
  readonly sockets: Set<Socket>;
  /** The total number of connections accepted. */
  connections: number;
  /** Sets the handler for a path. The default responds with 200 and `ok`. */
  on(path: string, handler: RequestHandler): void;
  /** Resolves with the next request to a path. */
  next(path: string): Promise<ReceivedRequest>;
  close(): Promise<void>;
}

/** Starts a server on a free port. */
export async function startTestServer(): Promise<TestServer> {
  const handlers = new Map<string, RequestHandler>();
  const waiting = new Map<string, (received: ReceivedRequest) => void>();
  const server = createServer({ keepAliveTimeout: 60_000 }, (request, response) => {
    const chunks: Buffer[] = [];
    request.on("data", (chunk: Buffer) => chunks.push(chunk));
    request.on("end", () => {
      const { method = "", url = "", headers } = request;
      const body = Buffer.concat(chunks).toString("latin1");
      const received = { method, url, headers, body };
      rig.received.push(received);
      const path = url.replace(/\?.*/, "");
      const handler = handlers.get(path) ?? ((_request, anyResponse) => anyResponse.end("ok"));
      handler(request, response, body);
      waiting.get(path)?.(received);
      waiting.delete(path);
    });
  });
  const sockets = new Set<Socket>();
  server.on("connection", (socket) => {
    rig.connections += 1;
    sockets.add(socket);
    socket.on("error", () => undefined);
    socket.once("close", () => sockets.delete(socket));
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const rig: TestServer = {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    received: [],
    sockets,
    connections: 0,
    on: (path, handler) => void handlers.set(path, handler),
    next: (path) => new Promise((resolve) => waiting.set(path, resolve)),
    close: () =>
      new Promise((resolve) => {
        server.close(() => resolve());
        server.closeAllConnections();
      }),
  };
  return rig;
}
