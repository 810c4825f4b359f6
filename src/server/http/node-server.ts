/**
 * The HTTP or HTTPS server of Node, with limits on everything that a stranger could make large or slow. The limits apply while a request
 * arrives, not while it waits for work or events.
 */

import { lookup } from "node:dns/promises";
import { once } from "node:events";
import { readFileSync, statSync } from "node:fs";
import { createServer, type IncomingMessage, type Server, type ServerOptions, type ServerResponse } from "node:http";
import { createServer as createSecureServer, type ServerOptions as SecureServerOptions } from "node:https";
import { isIPv4, type Server as NetServer, Socket } from "node:net";
import { Duplex } from "node:stream";
import { createSecureContext, type SecureContextOptions, type TlsOptions } from "node:tls";
import type { NetworkAddress } from "../../core/options/option-parser.ts";
import type { CancelWait, Clock, Logger } from "../../ports.ts";
import { KronError, messageOf } from "../../primitives/errors.ts";
import { addressKey } from "../../system/net/address-key.ts";
import { markOwnServer } from "../../system/net/http-activity.ts";
import type { UnauthenticatedLimits } from "../../system/net/unauthenticated-connections.ts";
import { pause } from "../../system/waiting.ts";
import { ConnectionLimits } from "./connection-limits.ts";

/** Keys and certificates, in PEM. */
export interface Credentials extends Pick<SecureContextOptions, "key" | "cert" | "ca"> {
  /** Whether clients need a certificate that one of `ca` has signed. */
  readonly requiresClient: boolean;
}

/** The limits of a server. */
export interface HttpLimits {
  readonly headerBytesMax: number;
  readonly headersMax: number;
  /** Time for all headers to arrive, from the start of the connection. */
  readonly headersMs: number;
  /** Time for a whole request to arrive. */
  readonly requestMs: number;
  /** Time between two requests of a connection. */
  readonly idleMs: number;
  readonly handshakeMs: number;
  readonly connectionsMax: number;
  /** The most connections of one address. Those of this machine are not limited, as they may come from a proxy for all clients. */
  readonly connectionsPerAddressMax: number;
  readonly unauthenticated: UnauthenticatedLimits;
  /** How often the times are checked. */
  readonly lookEveryMs: number;
}

/** The default limits. */
export const httpLimits: HttpLimits = {
  headerBytesMax: 8 * 1024,
  headersMax: 100,
  headersMs: 5_000,
  requestMs: 30_000,
  idleMs: 10_000,
  handshakeMs: 5_000,
  connectionsMax: 4_096,
  connectionsPerAddressMax: 1_024,
  unauthenticated: { maxConnections: 512, timeoutMs: 30_000 },
  lookEveryMs: 1_000,
};

/** An error of the parser, with the bytes that it could not read. */
type ParseError = NodeJS.ErrnoException & { readonly rawPacket?: Buffer };

type Handle = (request: IncomingMessage, response: ServerResponse) => void;

const refusals: Readonly<Record<string, readonly [status: string, error: string]>> = {
  HPE_HEADER_OVERFLOW: ["431 Request Header Fields Too Large", "the headers are too large"],
  ERR_HTTP_REQUEST_TIMEOUT: ["408 Request Timeout", "the request took too long to arrive"],
};

/** Creates a server that calls `handle` for each request. With `credentials` it speaks TLS 1.3. */
export function makeServer(handle: Handle, credentials: Credentials | undefined, limits = httpLimits): Server {
  const { headersMax, handshakeMs, connectionsMax } = limits;
  const options = serverOptions(limits);
  const connections = new ConnectionLimits(limits.unauthenticated, limits.connectionsMax);
  const take: Handle = (request, response) => {
    if (!connections.onRequest(request, response)) return;
    if (request.rawHeaders.length <= 2 * headersMax) handle(request, response);
    else refuseHeaders(response);
  };
  const server =
    credentials === undefined
      ? createServer(options, take)
      : secureServer({ ...options, ...tlsOptions(credentials), handshakeTimeout: handshakeMs }, take);
  markOwnServer(server);
  // With a limit, Node would silently drop further headers.
  server.maxHeadersCount = 0;
  server.maxConnections = connectionsMax;
  server.on("connection", (socket) => connections.onConnection(socket));
  server.on("clientError", (error: ParseError, socket) => {
    // Node reports the error again for each further packet. Replaying only a connection's first packet gives it at most one more parser.
    const isFirstPacket = socket instanceof Socket && socket.bytesRead === error.rawPacket?.length;
    const repaired = credentials === undefined && isFirstPacket ? withEncodedUrl(error) : undefined;
    if (repaired === undefined) refuseBytes(error, socket);
    else server.emit("connection", replay(repaired, socket as Socket));
  });
  return server;
}

function serverOptions({ headerBytesMax, headersMs, requestMs, idleMs, lookEveryMs }: HttpLimits): ServerOptions {
  return {
    maxHeaderSize: headerBytesMax,
    headersTimeout: headersMs,
    requestTimeout: requestMs,
    keepAliveTimeout: idleMs,
    connectionsCheckingInterval: lookEveryMs,
    noDelay: true,
    insecureHTTPParser: false,
  };
}

/**
 * Closes new connections of an address that already has `max`, so that one address cannot take them all. `onRefused` is called once for an
 * address, until all its connections are closed.
 */
export function limitEachAddress(server: NetServer, max: number, onRefused: (address: string) => void): void {
  const open = new Map<string, { count: number; isReported: boolean }>();
  server.on("connection", (socket: Socket) => {
    const { remoteAddress } = socket;
    if (remoteAddress === undefined || isLoopback(remoteAddress)) return;
    const address = addressKey(remoteAddress);
    const counted = open.get(address) ?? { count: 0, isReported: false };
    if (counted.count >= max) {
      socket.destroy();
      if (!counted.isReported) onRefused(address);
      counted.isReported = true;
      return;
    }
    counted.count += 1;
    open.set(address, counted);
    socket.once("close", () => {
      counted.count -= 1;
      if (counted.count === 0) open.delete(address);
    });
  });
}

/** The options of a TLS server with `credentials`. */
export function tlsOptions({ key, cert, ca, requiresClient }: Credentials): TlsOptions {
  const own = { key, cert, ...(ca !== undefined && { ca }) };
  return { ...own, minVersion: "TLSv1.3", requestCert: requiresClient, rejectUnauthorized: requiresClient };
}

function secureServer(options: SecureServerOptions, take: Handle): Server {
  // A server of `node:https` has the same methods as one of `node:http`, but the types do not say so.
  return createSecureServer(options, take) as unknown as Server;
}

function refuseHeaders(response: ServerResponse): void {
  const body = JSON.stringify({ error: "there are too many headers" });
  const headers = { "content-type": "application/json", "content-length": body.length, connection: "close" };
  response.writeHead(431, headers).end(body);
}

/**
 * Clients of Kron for Python do not encode the names of timers in URLs. Node's parser refuses such a URL if the name has spaces or is not ASCII.
 * Returns the request with its URL encoded, if it arrived completely, has no body, and ends its connection.
 */
function withEncodedUrl({ code, rawPacket }: ParseError): Buffer | undefined {
  if (code === undefined || !urlFaults.has(code) || rawPacket === undefined) return undefined;
  const text = rawPacket.toString("latin1");
  const [, url = "", rest = ""] = /^GET (\/v1\/[^\r\n]*)( HTTP\/1\.1\r\n[\s\S]*)$/.exec(text) ?? [];
  const isWhole = rest.indexOf("\r\n\r\n") === rest.length - 4 && /^connection: close\r$/im.test(rest);
  const encoded = url.replace(/[ \x80-\xff]/g, (byte) => `%${byte.charCodeAt(0).toString(16)}`);
  return isWhole && encoded !== url ? Buffer.from(`GET ${encoded}${rest}`, "latin1") : undefined;
}

/** The errors of the parser for bytes that are not ASCII, and for a space within the URL. */
const urlFaults: ReadonlySet<string> = new Set(["HPE_INVALID_URL", "HPE_INVALID_CONSTANT"]);

/** A connection that delivers `request`. Its answer goes to `socket`. */
function replay(request: Buffer, socket: Socket): Duplex {
  const connection = new Duplex({
    read: () => undefined,
    write: (chunk: Buffer, _encoding, done) => void socket.write(chunk, done),
    final: (done) => void socket.end(done),
    destroy: (error, done) => {
      socket.destroy();
      done(error);
    },
  });
  Object.assign(connection, { remoteAddress: socket.remoteAddress, remotePort: socket.remotePort });
  socket.once("close", () => connection.destroy());
  connection.push(request);
  return connection;
}

/** Refuses invalid bytes with JSON, and closes the connection, because the start of the next request is unknown. */
function refuseBytes(error: NodeJS.ErrnoException, socket: Duplex): void {
  if (error.code === "ECONNRESET" || !socket.writable) return void socket.destroy();
  const [status, text] = refusals[error.code ?? ""] ?? ["400 Bad Request", "the request is not valid HTTP"];
  const body = JSON.stringify({ error: text });
  const head = `HTTP/1.1 ${status}\r\ncontent-type: application/json\r\ncontent-length: ${body.length}\r\n`;
  socket.end(`${head}connection: close\r\n\r\n${body}`);
}

/** The IP address of a host. Rejects with `KRON_LISTEN_FAILED`. */
export async function resolveHost(host: string): Promise<string> {
  try {
    return (await lookup(host)).address;
  } catch (cause) {
    const message = `Expected "${host}" to be a host name or address, but it cannot be resolved`;
    throw new KronError("KRON_LISTEN_FAILED", message, { cause });
  }
}

/** Whether only this machine can reach an IP address. */
export function isLoopback(ip: string): boolean {
  const plain = ip.toLowerCase().replace(/^::ffff:/, "");
  return plain === "::1" || (isIPv4(plain) && plain.startsWith("127."));
}

/** Throws `KRON_LISTEN_FAILED` if tokens would cross a network without encryption and the user has not allowed that. */
export function checkIsPrivate(ip: string, isEncrypted: boolean, isInsecure: boolean): void {
  if (isEncrypted || isInsecure || isLoopback(ip)) return;
  const message = `Expected TLS for ${ip}, as others on the network could read tokens`;
  throw new KronError("KRON_LISTEN_FAILED", message, {
    hint: "Give --tls-cert and --tls-key, listen on 127.0.0.1, or add --insecure if you trust the network",
  });
}

// Answers with 503 and `Retry-After` while a server opens its directory again, so that clients wait for it.

const retryAfterSeconds = 1;
/**
 * The process is blocked while its directory opens. Before the server closes, it uses this many turns to accept and answer the requests of
 * that time.
 */
const answeringTurns = 5;
const pauseMs = 5;
/** Time for open requests before their connections are closed. */
const closingMs = 200;
const notNow = JSON.stringify({
  error: "this node loads the state of its cluster",
  code: "KRON_NODE_BEHIND",
  hint: "Send the request to another node, or again in a moment",
});
const healthy = JSON.stringify({ status: "ok" });

/** Answers each request with 503, and health checks with 200. */
export class UnavailableServer {
  readonly #server: Server;
  readonly #clock: Clock;

  private constructor(server: Server, clock: Clock) {
    this.#server = server;
    this.#clock = clock;
  }

  /** Listens on the address of the server. Rejects with errors of the system. */
  static async listen(
    { host, port }: NetworkAddress,
    credentials: Credentials | undefined,
    clock: Clock,
  ): Promise<UnavailableServer> {
    const server = makeServer(answer, credentials);
    server.listen(port, host);
    await once(server, "listening");
    // This server must not keep the process running if the directory cannot be opened.
    server.unref();
    return new UnavailableServer(server, clock);
  }

  /** Answers the open requests, and frees the address. */
  async close(): Promise<void> {
    for (let turn = 0; turn < answeringTurns; turn += 1) await pause(this.#clock, pauseMs);
    const closed = once(this.#server, "close");
    this.#server.close();
    const cancel = this.#clock.wakeAfter(closingMs, () => this.#server.closeAllConnections());
    await closed;
    cancel();
  }
}

function answer({ url }: IncomingMessage, response: ServerResponse): void {
  const isAlive = url === "/healthz";
  const body = isAlive ? healthy : notNow;
  response.writeHead(isAlive ? 200 : 503, {
    "content-type": "application/json",
    "content-length": Buffer.byteLength(body),
    connection: "close",
    ...(!isAlive && { "retry-after": String(retryAfterSeconds) }),
  });
  response.end(body);
}

// Keys and certificates in files. They are read again when they change, because tools that renew certificates only replace the files. The
// files are checked every few seconds: file watchers miss renamed and mounted files.

/** The paths of the files. */
export interface CredentialFiles {
  readonly certPath: string;
  readonly keyPath: string;
  /** The certificates of the authorities for client certificates. */
  readonly caPath: string | undefined;
  readonly requiresClient: boolean;
}

const lookEveryMs = 5_000;

/** What the checks need. */
interface CredentialTools {
  readonly clock: Clock;
  readonly logger: Logger;
}

/** Reads the files. Throws `KRON_TLS_INVALID` if one is missing or invalid, or if they do not fit together. */
export function readCredentials({ certPath, keyPath, caPath, requiresClient }: CredentialFiles): Credentials {
  try {
    const credentials = {
      cert: readFileSync(certPath),
      key: readFileSync(keyPath),
      requiresClient,
      ...(caPath !== undefined && { ca: readFileSync(caPath) }),
    };
    createSecureContext(tlsOptions(credentials));
    return credentials;
  } catch (cause) {
    const why = messageOf(cause);
    const message = `Expected a certificate and its key in ${certPath} and ${keyPath}: ${why}`;
    throw new KronError("KRON_TLS_INVALID", message, {
      cause,
      hint: "Both are PEM; the certificate comes first in its file, followed by those of its authorities",
    });
  }
}

/**
 * Calls `renew` with the contents of the files when they have changed, until the returned function is called. Invalid files are logged, and
 * the old contents stay in use.
 */
export function watchCredentials(
  files: CredentialFiles,
  renew: (credentials: Credentials) => void,
  { clock, logger }: CredentialTools,
): () => void {
  const check = lookAt(files, renew, logger);
  let cancel: CancelWait = () => undefined;
  const lookAgain = (): void => {
    check();
    cancel = clock.wakeAfter(lookEveryMs, lookAgain, false);
  };
  cancel = clock.wakeAfter(lookEveryMs, lookAgain, false);
  return () => cancel();
}

/**
 * Returns a function that gives the current contents, for code that needs a certificate for each connection. It checks the files at most
 * every few seconds. Throws like `readCredentials` at first; later the old contents stay in use.
 */
export function currentCredentials(files: CredentialFiles, { clock, logger }: CredentialTools): () => Credentials {
  let current = readCredentials(files);
  let lookedMs = clock.monotonicMs();
  const renew = (credentials: Credentials): void => {
    current = credentials;
  };
  const check = lookAt(files, renew, logger);
  return () => {
    const nowMs = clock.monotonicMs();
    if (nowMs - lookedMs >= lookEveryMs) {
      lookedMs = nowMs;
      check();
    }
    return current;
  };
}

/** A check of the files, which calls `renew` if they have changed since the last check. */
function lookAt(files: CredentialFiles, renew: (credentials: Credentials) => void, logger: Logger): () => void {
  let seen = stampOf(files);
  return () => {
    const stamp = stampOf(files);
    // Two files are replaced one after the other, so they may fit together at the next check.
    if (stamp !== seen) {
      try {
        renew(readCredentials(files));
        logger.info({ certificate: files.certPath }, "The certificate was renewed");
      } catch (error) {
        logger.error({ err: error }, "The new certificate cannot be used, so the old one stays in use");
      }
      seen = stamp;
    }
  };
}

/** A text that changes when one of the files is replaced or written. */
function stampOf({ certPath, keyPath, caPath }: CredentialFiles): string {
  return [certPath, keyPath, ...(caPath === undefined ? [] : [caPath])].map(stampOfFile).join(" ");
}

function stampOfFile(path: string): string {
  const found = statSync(path, { throwIfNoEntry: false, bigint: true });
  return found === undefined ? "none" : `${found.ino}:${found.size}:${found.mtimeNs}:${found.ctimeNs}`;
}
