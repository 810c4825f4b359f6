/** Sends HTTP requests over keep-alive connections, for clients, workers, `http` timers, webhooks and heartbeats. */

import { Agent, type IncomingHttpHeaders, type IncomingMessage, type RequestOptions, request } from "node:http";
import { type AgentOptions, Agent as SecureAgent, request as secureRequest } from "node:https";
import type { Socket } from "node:net";

/** TLS settings for a connection. Certificates and keys are PEM, as strings or bytes. */
export interface TlsOptions {
  /** The certificate authorities to trust. Default: Node's built-in list. */
  readonly ca?: string | Uint8Array | undefined;
  /** The client certificate, if the server requires one. Pass its private key as `key`. */
  readonly cert?: string | Uint8Array | undefined;
  readonly key?: string | Uint8Array | undefined;
  /** The name to expect in the server's certificate. Default: the host name in the address. */
  readonly servername?: string | undefined;
}

/** An outgoing request. `path` is already encoded, and includes the query string. */
export interface HttpMessage extends Pick<RequestOptions, "host" | "hostname" | "port" | "path" | "method" | "auth"> {
  readonly isSecure: boolean;
  readonly headers: Readonly<Record<string, string>>;
  readonly body?: Uint8Array | undefined;
  /** The idle timeout, in milliseconds. Default: none. */
  readonly timeout?: number | undefined;
  /** Overrides the pool's own agent, to go through a proxy. */
  readonly agent?: RequestOptions["agent"];
}

/** A request that didn't get a complete response. See `cause` for the reason. */
export class ExchangeError extends Error {
  /** If false, the server definitely didn't receive the request. */
  readonly wasSent: boolean;
  /** Whether the server closed a keep-alive connection just as we reused it. */
  readonly isStale: boolean;

  constructor(cause: NodeJS.ErrnoException, wasSent: boolean, isStale = false) {
    super(cause.message, { cause });
    this.wasSent = wasSent;
    this.isStale = isStale;
  }
}

/**
 * Many servers close idle connections after 5 s, so we close them sooner. A server's `Keep-Alive` header can shorten
 * this further.
 */
export const agentOptions = { keepAlive: true, maxFreeSockets: 16, timeout: 4_000 } as const;

/** A connection pool for any number of servers. */
export class HttpConnections {
  readonly #agent: Agent;
  readonly #secureAgent: SecureAgent;
  readonly #connected = new WeakSet<Socket>();

  /** `maxSockets` limits the connections per server. Further requests are queued. */
  constructor(tls: TlsOptions | AgentOptions = {}, maxSockets = Number.POSITIVE_INFINITY) {
    this.#agent = new Agent({ ...agentOptions, maxSockets });
    this.#secureAgent = new SecureAgent({ ...agentOptions, maxSockets, ...(tls as AgentOptions) });
  }

  /**
   * Sends a request, and resolves once the response headers arrive. Rejects with an `ExchangeError` or with
   * `signal.reason`, as does reading the response.
   *
   * Aborting `connecting` only has an effect until a connection is established.
   */
  send(message: HttpMessage, signal: AbortSignal, connecting?: AbortSignal): Promise<IncomingMessage> {
    const { isSecure, body, timeout = 0, ...rest } = message;
    const options = { ...rest, timeout };

    return new Promise((resolve, reject) => {
      const outgoing = isSecure
        ? secureRequest({ agent: this.#secureAgent, ...options })
        : request({ agent: this.#agent, ...options });
      let response: IncomingMessage | undefined;
      let wasSent = false;

      const fail = (reason: Error): void => {
        reject(reason);
        response?.destroy(reason);
        outgoing.destroy();
      };
      const cancel = (): void => fail(signal.reason as Error);
      const cancelUnsent = (): void => {
        if (!wasSent) fail(connecting?.reason as Error);
      };

      outgoing.once("socket", (socket) => {
        const markSent = (): void => {
          this.#connected.add(socket);
          wasSent = true;
        };
        // A queued request can get a reused connection without Node setting `reusedSocket`.
        if (outgoing.reusedSocket || this.#connected.has(socket)) markSent();
        else socket.once(isSecure ? "secureConnect" : "connect", markSent);
      });

      if (timeout > 0) {
        outgoing.once("timeout", () => {
          const error = new Error(`No data received for ${timeout} ms`);
          fail(new ExchangeError(Object.assign(error, { code: "ETIMEDOUT" }), wasSent));
        });
      }
      outgoing.on("error", (error: NodeJS.ErrnoException) => {
        const isReset = error.code === "ECONNRESET" || error.code === "EPIPE";
        fail(new ExchangeError(error, wasSent, isReset && outgoing.reusedSocket && response === undefined));
      });
      outgoing.once("close", () => {
        signal.removeEventListener("abort", cancel);
        connecting?.removeEventListener("abort", cancelUnsent);
      });

      outgoing.once("response", (incoming) => {
        response = incoming;
        resolve(incoming);
      });
      // Without this listener, Node drops the connection after a 101 and emits neither `response` nor `error`.
      outgoing.once("upgrade", (_response, socket) => {
        socket.destroy();
        fail(new ExchangeError(new Error("The server switched to another protocol"), true));
      });

      signal.addEventListener("abort", cancel);
      connecting?.addEventListener("abort", cancelUnsent);
      if (signal.aborted) cancel();
      else outgoing.end(body);
    });
  }

  /** Closes all connections, including busy ones. */
  close(): void {
    this.#agent.destroy();
    this.#secureAgent.destroy();
  }
}

/** A response with its body buffered. */
export interface HttpResponse {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly body: Buffer;
  /** Whether the body exceeded the limit, in which case the connection was closed. */
  readonly isTruncated: boolean;
}

/** Buffers a response, up to `maxBytes` of its body. See `send` for errors. */
export function readResponse(response: IncomingMessage, maxBytes: number): Promise<HttpResponse> {
  const { statusCode: status = 0, headers } = response;
  return new Promise((resolve, reject) => {
    const chunks: Buffer[] = [];
    let bytes = 0;
    const finish = (isTruncated: boolean): void => {
      resolve({ status, headers, body: Buffer.concat(chunks).subarray(0, maxBytes), isTruncated });
    };

    response.on("data", (chunk: Buffer) => {
      chunks.push(chunk);
      bytes += chunk.length;
      if (bytes <= maxBytes) return;
      finish(true);
      response.destroy();
    });
    response.once("end", () => finish(false));

    // Node reports a connection that closes mid-body on the response only, so `send` doesn't see it.
    const fail = (error: NodeJS.ErrnoException): void =>
      reject(error.code === "ECONNRESET" ? new ExchangeError(error, true) : error);
    response.on("error", fail);
    // The response may have failed before we attached a listener.
    if (response.errored) fail(response.errored);
  });
}
