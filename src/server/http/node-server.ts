/**
 * Creates the underlying Node.js HTTP or HTTPS server, with limits on everything an unauthenticated client could make large or slow. The
 * timeouts apply while a request is being received, not while it waits for work or events.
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
import { sleep } from "../../system/waiting.ts";
import { ConnectionLimits } from "./connection-limits.ts";

/** TLS keys and certificates, in PEM format. */
export interface Credentials extends Pick<SecureContextOptions, "key" | "cert" | "ca"> {
  /** Whether clients must present a certificate signed by `ca` (mutual TLS). */
  readonly requiresClientCert: boolean;
}

/** Size, time, and connection limits for a server. */
export interface HttpLimits {
  readonly maxHeaderBytes: number;
  readonly maxHeaders: number;
  /** The timeout for receiving all headers. */
  readonly headersTimeoutMs: number;
  /** The timeout for receiving an entire request. */
  readonly requestTimeoutMs: number;
  /** The keep-alive timeout between requests. */
  readonly idleTimeoutMs: number;
  readonly handshakeTimeoutMs: number;
  readonly maxConnections: number;
  /** Loopback connections are exempt, since they may come from a proxy that serves every client. */
  readonly maxConnectionsPerAddress: number;
  readonly unauthenticated: UnauthenticatedLimits;
  /** How often timeouts are checked. */
  readonly checkIntervalMs: number;
}

/** The default limits. */
export const httpLimits: HttpLimits = {
  maxHeaderBytes: 8 * 1024,
  maxHeaders: 100,
  headersTimeoutMs: 5_000,
  requestTimeoutMs: 30_000,
  idleTimeoutMs: 10_000,
  handshakeTimeoutMs: 5_000,
  maxConnections: 4_096,
  maxConnectionsPerAddress: 1_024,
  unauthenticated: { maxConnections: 512, timeoutMs: 30_000 },
  checkIntervalMs: 1_000,
};

/** An HTTP parser error, with the packet that caused it. */
type ParseError = NodeJS.ErrnoException & { readonly rawPacket?: Buffer };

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
  server.on("connection", (socket) => connections.onConnection(socket));
  server.on("clientError", (error: ParseError, socket) => {
    // Node reports the error again for each further packet. Replaying only a connection's first packet gives it at most one more parser.
    const isFirstPacket = socket instanceof Socket && socket.bytesRead === error.rawPacket?.length;
    const repaired = credentials === undefined && isFirstPacket ? withEncodedUrl(error) : undefined;
    if (repaired === undefined) rejectMalformed(error, socket);
    else server.emit("connection", replay(repaired, socket as Socket));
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

/**
 * Closes new connections from an address that already has `max`, so one client can't use them all. `onRejected` is called once per address,
 * and not again until all of its connections have closed.
 */
export function limitConnectionsPerAddress(
  server: NetServer,
  max: number,
  onRejected: (address: string) => void,
): void {
  const open = new Map<string, { count: number; isReported: boolean }>();
  server.on("connection", (socket: Socket) => {
    const { remoteAddress } = socket;
    if (remoteAddress === undefined || isLoopback(remoteAddress)) return;
    const address = addressKey(remoteAddress);
    const entry = open.get(address) ?? { count: 0, isReported: false };
    if (entry.count >= max) {
      socket.destroy();
      if (!entry.isReported) onRejected(address);
      entry.isReported = true;
      return;
    }
    entry.count += 1;
    open.set(address, entry);
    socket.once("close", () => {
      entry.count -= 1;
      if (entry.count === 0) open.delete(address);
    });
  });
}

/** Returns the TLS server options for `credentials`. */
export function tlsOptions({ key, cert, ca, requiresClientCert }: Credentials): TlsOptions {
  const pem = { key, cert, ...(ca !== undefined && { ca }) };
  return { ...pem, minVersion: "TLSv1.3", requestCert: requiresClientCert, rejectUnauthorized: requiresClientCert };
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
 * Kron for Python clients don't URL-encode timer names, so Node's parser rejects names with spaces or non-ASCII characters. Returns the
 * request with its URL encoded, provided it's complete, has no body, and has `Connection: close`.
 */
function withEncodedUrl({ code, rawPacket }: ParseError): Buffer | undefined {
  if (code === undefined || !urlErrorCodes.has(code) || rawPacket === undefined) return undefined;
  const text = rawPacket.toString("latin1");
  const [, url = "", rest = ""] = /^GET (\/v1\/[^\r\n]*)( HTTP\/1\.1\r\n[\s\S]*)$/.exec(text) ?? [];
  const isComplete = rest.indexOf("\r\n\r\n") === rest.length - 4 && /^connection: close\r$/im.test(rest);
  const encoded = url.replace(/[ \x80-\xff]/g, (byte) => `%${byte.charCodeAt(0).toString(16)}`);
  return isComplete && encoded !== url ? Buffer.from(`GET ${encoded}${rest}`, "latin1") : undefined;
}

/** The parser's error codes for non-ASCII bytes and spaces in a URL. */
const urlErrorCodes: ReadonlySet<string> = new Set(["HPE_INVALID_URL", "HPE_INVALID_CONSTANT"]);

/** Returns a fake connection that delivers `request` and writes the response to `socket`. */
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

/** Responds to malformed HTTP with a JSON error and closes the connection, since there's no way to find the next request. */
function rejectMalformed(error: NodeJS.ErrnoException, socket: Duplex): void {
  if (error.code === "ECONNRESET" || !socket.writable) return void socket.destroy();
  const [status, text] = parserErrors[error.code ?? ""] ?? ["400 Bad Request", "malformed HTTP request"];
  const body = JSON.stringify({ error: text });
  const head = `HTTP/1.1 ${status}\r\ncontent-type: application/json\r\ncontent-length: ${body.length}\r\n`;
  socket.end(`${head}connection: close\r\n\r\n${body}`);
}

/** Resolves a host name to an IP address. Rejects with `KRON_LISTEN_FAILED`. */
export async function resolveHost(host: string): Promise<string> {
  try {
    return (await lookup(host)).address;
  } catch (cause) {
    const message = `Cannot resolve host "${host}"`;
    throw new KronError("KRON_LISTEN_FAILED", message, { cause });
  }
}

/** Whether `ip` is a loopback address. */
export function isLoopback(ip: string): boolean {
  const plain = ip.toLowerCase().replace(/^::ffff:/, "");
  return plain === "::1" || (isIPv4(plain) && plain.startsWith("127."));
}

/** Throws `KRON_LISTEN_FAILED` if tokens would cross the network unencrypted and the user hasn't opted in. */
export function checkTransportSecurity(ip: string, isEncrypted: boolean, isInsecure: boolean): void {
  if (isEncrypted || isInsecure || isLoopback(ip)) return;
  const message = `Listening on ${ip} requires TLS, because others on the network could read tokens`;
  throw new KronError("KRON_LISTEN_FAILED", message, {
    hint: "Pass --tls-cert and --tls-key, listen on 127.0.0.1, or add --insecure if you trust the network",
  });
}

// While a server reopens its data directory, a placeholder responds with 503 and `Retry-After` so that clients wait.

const retryAfterSeconds = 1;
/**
 * Opening the directory blocks the event loop. Before closing, the placeholder yields this many times to serve the requests that queued up
 * meanwhile.
 */
const drainIterations = 5;
const drainStepMs = 5;
/** The grace period for open requests at close. */
const closeGraceMs = 200;
const unavailableBody = JSON.stringify({
  error: "this node is loading the cluster's state",
  code: "KRON_NODE_BEHIND",
  hint: "Try another node, or retry in a moment",
});
const healthyBody = JSON.stringify({ status: "ok" });

/** A placeholder server that returns 200 for `/healthz` and 503 for everything else. */
export class UnavailableServer {
  readonly #server: Server;
  readonly #clock: Clock;

  private constructor(server: Server, clock: Clock) {
    this.#server = server;
    this.#clock = clock;
  }

  /** Starts listening. Rejects with the underlying system error. */
  static async listen(
    { host, port }: NetworkAddress,
    credentials: Credentials | undefined,
    clock: Clock,
  ): Promise<UnavailableServer> {
    const server = createHttpServer(respondUnavailable, credentials);
    server.listen(port, host);
    await once(server, "listening");
    // Don't keep the process alive if the directory fails to open.
    server.unref();
    return new UnavailableServer(server, clock);
  }

  /** Serves any queued requests, then releases the port. */
  async close(): Promise<void> {
    for (let turn = 0; turn < drainIterations; turn += 1) await sleep(this.#clock, drainStepMs);
    const closed = once(this.#server, "close");
    this.#server.close();
    const cancel = this.#clock.wakeAfter(closeGraceMs, () => this.#server.closeAllConnections());
    await closed;
    cancel();
  }
}

function respondUnavailable({ url }: IncomingMessage, response: ServerResponse): void {
  const isAlive = url === "/healthz";
  const body = isAlive ? healthyBody : unavailableBody;
  response.writeHead(isAlive ? 200 : 503, {
    "content-type": "application/json",
    "content-length": Buffer.byteLength(body),
    connection: "close",
    ...(!isAlive && { "retry-after": String(retryAfterSeconds) }),
  });
  response.end(body);
}

// TLS credentials are reloaded when their files change, because renewal tools simply replace the files. We poll every few seconds, since
// file watchers miss renames and mounted files.

/** Paths to the TLS files. */
export interface CredentialFiles {
  readonly certPath: string;
  readonly keyPath: string;
  /** The CA bundle used to verify client certificates. */
  readonly caPath: string | undefined;
  readonly requiresClientCert: boolean;
}

const pollIntervalMs = 5_000;

/** Dependencies for polling the files. */
interface CredentialDeps {
  readonly clock: Clock;
  readonly logger: Logger;
}

/** Reads the TLS files. Throws `KRON_TLS_INVALID` if one is missing or invalid, or if the key doesn't match the certificate. */
export function readCredentials({ certPath, keyPath, caPath, requiresClientCert }: CredentialFiles): Credentials {
  try {
    const credentials = {
      cert: readFileSync(certPath),
      key: readFileSync(keyPath),
      requiresClientCert,
      ...(caPath !== undefined && { ca: readFileSync(caPath) }),
    };
    createSecureContext(tlsOptions(credentials));
    return credentials;
  } catch (cause) {
    const reason = messageOf(cause);
    const message = `Cannot load the TLS certificate ${certPath} and key ${keyPath}: ${reason}`;
    throw new KronError("KRON_TLS_INVALID", message, {
      cause,
      hint: "Both files must be PEM, with the server's certificate first, followed by any intermediates",
    });
  }
}

/**
 * Calls `renew` whenever the files change, and returns a function that stops watching. If the new files are invalid, logs an error and
 * keeps the old credentials.
 */
export function watchCredentials(
  files: CredentialFiles,
  renew: (credentials: Credentials) => void,
  { clock, logger }: CredentialDeps,
): () => void {
  const check = createChangeCheck(files, renew, logger);
  let cancel: CancelWait = () => undefined;
  const poll = (): void => {
    check();
    cancel = clock.wakeAfter(pollIntervalMs, poll, false);
  };
  cancel = clock.wakeAfter(pollIntervalMs, poll, false);
  return () => cancel();
}

/**
 * Returns a getter for the current credentials, for code that needs them per connection. It checks the files at most every few seconds. The
 * initial load throws like `readCredentials`; after that, invalid files leave the old credentials in use.
 */
export function currentCredentials(files: CredentialFiles, { clock, logger }: CredentialDeps): () => Credentials {
  let current = readCredentials(files);
  let checkedAtMs = clock.monotonicMs();
  const renew = (credentials: Credentials): void => {
    current = credentials;
  };
  const check = createChangeCheck(files, renew, logger);
  return () => {
    const nowMs = clock.monotonicMs();
    if (nowMs - checkedAtMs >= pollIntervalMs) {
      checkedAtMs = nowMs;
      check();
    }
    return current;
  };
}

/** Returns a function that calls `renew` if the files have changed since they were last loaded. */
function createChangeCheck(
  files: CredentialFiles,
  renew: (credentials: Credentials) => void,
  logger: Logger,
): () => void {
  let seen = fingerprintFiles(files);
  let hasFailed = false;
  return () => {
    const stamp = fingerprintFiles(files);
    if (stamp === seen && !hasFailed) return;
    try {
      renew(readCredentials(files));
      hasFailed = false;
      logger.info({ certificate: files.certPath }, "Reloaded the TLS certificate");
    } catch (error) {
      // The next check may succeed: a read error can be transient, and the certificate and key are replaced separately.
      hasFailed = true;
      if (stamp !== seen) logger.error({ err: error }, "Cannot load the new TLS certificate; still using the old one");
    }
    seen = stamp;
  };
}

/** Returns a fingerprint that changes whenever one of the files is modified or replaced. */
function fingerprintFiles({ certPath, keyPath, caPath }: CredentialFiles): string {
  return [certPath, keyPath, ...(caPath === undefined ? [] : [caPath])].map(fingerprintFile).join(" ");
}

function fingerprintFile(path: string): string {
  try {
    const stats = statSync(path, { bigint: true });
    return `${stats.ino}:${stats.size}:${stats.mtimeNs}:${stats.ctimeNs}`;
  } catch {
    // This counts as a change, so the caller tries to read the file and logs why it can't.
    return "unreadable";
  }
}
