/**
 * Creates the underlying Node.js HTTP or HTTPS server, with limits on everything an unauthenticated client could make
 * large or slow. The timeouts apply while a request is being received, not while it waits for work or events.
 */

import { createServer, type IncomingMessage, type Server, type ServerOptions, type ServerResponse } from "node:http";
import { createServer as createSecureServer, type ServerOptions as SecureServerOptions } from "node:https";
import type { Duplex } from "node:stream";
import { markOwnServer } from "../../system/net/http-activity.ts";
import { ConnectionLimits } from "./connection-limits.ts";
import { type HttpLimits, httpLimits } from "./http-limits.ts";
import { type Credentials, tlsOptions } from "./tls-credentials.ts";
import { type ParseError, repairUrl } from "./url-repair.ts";

type Handle = (request: IncomingMessage, response: ServerResponse) => void;

const parserErrors: Readonly<Record<string, readonly [status: string, error: string]>> = {
  HPE_HEADER_OVERFLOW: ["431 Request Header Fields Too Large", "the headers are too large"],
  ERR_HTTP_REQUEST_TIMEOUT: ["408 Request Timeout", "the request took too long to arrive"],
};

/** Creates a server that calls `handle` for each request. With `credentials`, it requires TLS 1.3. */
export function createHttpServer(handle: Handle, credentials: Credentials | undefined, limits = httpLimits): Server {
  const { maxHeaders, handshakeTimeoutMs, maxConnections } = limits;
  const options = serverOptions(limits);
  const connections = new ConnectionLimits(limits.unauthenticated, limits.maxConnections);
  const onRequest: Handle = (request, response) => {
    if (!connections.onRequest(request, response)) return;
    if (request.rawHeaders.length <= 2 * maxHeaders) handle(request, response);
    else rejectTooManyHeaders(response);
  };

  const server =
    credentials === undefined
      ? createServer(options, onRequest)
      : secureServer({ ...options, ...tlsOptions(credentials), handshakeTimeout: handshakeTimeoutMs }, onRequest);
  markOwnServer(server);
  // Node silently drops headers beyond its own limit, so disable that and enforce ours above.
  server.maxHeadersCount = 0;
  server.maxConnections = maxConnections;

  // A failed accept emits "error", which would otherwise end the process.
  server.on("error", () => undefined);
  server.on("connection", (socket) => connections.onConnection(socket));
  server.on("clientError", (error: ParseError, socket) => {
    const repaired = credentials === undefined ? repairUrl(error, socket) : undefined;
    if (repaired === undefined) rejectMalformed(error, socket);
    else if (repaired !== "incomplete") server.emit("connection", repaired);
  });
  return server;
}

function serverOptions({
  maxHeaderBytes,
  headersTimeoutMs,
  requestTimeoutMs,
  idleTimeoutMs,
  checkIntervalMs,
}: HttpLimits): ServerOptions {
  return {
    maxHeaderSize: maxHeaderBytes,
    headersTimeout: headersTimeoutMs,
    requestTimeout: requestTimeoutMs,
    keepAliveTimeout: idleTimeoutMs,
    connectionsCheckingInterval: checkIntervalMs,
    noDelay: true,
    insecureHTTPParser: false,
  };
}

function secureServer(options: SecureServerOptions, onRequest: Handle): Server {
  // An HTTPS server has the same methods as an HTTP server, but the types don't reflect that.
  return createSecureServer(options, onRequest) as unknown as Server;
}

function rejectTooManyHeaders(response: ServerResponse): void {
  const body = JSON.stringify({ error: "too many headers" });
  const headers = { "content-type": "application/json", "content-length": body.length, connection: "close" };
  response.writeHead(431, headers).end(body);
}

/**
 * Responds to malformed HTTP with a JSON error and closes the connection, since there's no way to find the next
 * request.
 */
function rejectMalformed(error: NodeJS.ErrnoException, socket: Duplex): void {
  if (error.code === "ECONNRESET" || !socket.writable) return void socket.destroy();

  const [status, text] = parserErrors[error.code ?? ""] ?? ["400 Bad Request", "malformed HTTP request"];
  const body = JSON.stringify({ error: text });
  const head = `HTTP/1.1 ${status}\r\ncontent-type: application/json\r\ncontent-length: ${body.length}\r\n`;
  socket.end(`${head}connection: close\r\n\r\n${body}`);
}
