/**
 * Sends HTTP requests: those of clients, those of timers, and those that a server forwards to its leader. Connections are kept for later
 * requests.
 */

import { Agent, type IncomingHttpHeaders, type IncomingMessage, type RequestOptions, request } from "node:http";
import { type AgentOptions, Agent as SecureAgent, request as secureRequest } from "node:https";
import type { Socket } from "node:net";

/** Certificates for both sides: PEM as strings or bytes. */
export interface TlsOptions {
  /** The certificate authorities to trust; default: those of Node. */
  readonly ca?: string | Uint8Array | undefined;
  /** The certificate and key of the client, if the server requires them. */
  readonly cert?: string | Uint8Array | undefined;
  readonly key?: string | Uint8Array | undefined;
  /** The expected name in the server's certificate; default: that of the address. */
  readonly servername?: string | undefined;
}

/** A request. `path` has the query, and is encoded. */
export interface HttpMessage extends Pick<RequestOptions, "host" | "hostname" | "port" | "path" | "method" | "auth"> {
  readonly isSecure: boolean;
  readonly headers: Readonly<Record<string, string>>;
  readonly body?: Uint8Array | undefined;
  /** The request fails after this time without data; default never. */
  readonly timeout?: number | undefined;
  /** Overrides the pool's own agent, to go through a proxy. */
  readonly agent?: RequestOptions["agent"];
}

/** A request without a complete response. `cause` says why. */
export class ExchangeError extends Error {
  /** False: the server cannot have received the request. */
  readonly wasSent: boolean;
  /** Whether the server closed a kept connection at the moment when it was used again. */
  readonly isStale: boolean;

  constructor(cause: NodeJS.ErrnoException, wasSent: boolean, isStale = false) {
    super(cause.message, { cause });
    this.wasSent = wasSent;
    this.isStale = isStale;
  }
}

/** Many servers close idle connections after 5 s. The client closes earlier, unless the server names a time. */
export const agentOptions = { keepAlive: true, maxFreeSockets: 16, timeout: 4_000 } as const;

/** Connections to any number of servers. */
export class HttpConnections {
  readonly #agent: Agent;
  readonly #secureAgent: SecureAgent;
  readonly #connected = new WeakSet<Socket>();

  /** `maxSockets`: the most connections to one server; further requests wait. */
  constructor(tls: TlsOptions | AgentOptions = {}, maxSockets = Number.POSITIVE_INFINITY) {
    this.#agent = new Agent({ ...agentOptions, maxSockets });
    this.#secureAgent = new SecureAgent({ ...agentOptions, maxSockets, ...(tls as AgentOptions) });
  }

  /**
   * Sends a request, and resolves when the response begins. Rejects with an `ExchangeError`, or the reason of `signal`, and so does reading
   * the response. An abort of `connecting` only has an effect while there is no connection.
   */
  send(message: HttpMessage, signal: AbortSignal, connecting?: AbortSignal): Promise<IncomingMessage> {
    const { isSecure, body, timeout = 0, ...more } = message;
    const options = { ...more, timeout };
    return new Promise((resolve, reject) => {
      const sent = isSecure
        ? secureRequest({ agent: this.#secureAgent, ...options })
        : request({ agent: this.#agent, ...options });
      let response: IncomingMessage | undefined;
      let wasSent = false;
      const fail = (reason: Error): void => {
        reject(reason);
        response?.destroy(reason);
        sent.destroy();
      };
      const cancel = (): void => fail(signal.reason as Error);
      const cancelUnsent = (): void => {
        if (!wasSent) fail(connecting?.reason as Error);
      };
      sent.once("socket", (socket) => {
        const note = (): void => {
          this.#connected.add(socket);
          wasSent = true;
        };
        // A request that waited may get a used connection, for which Node does not set `reusedSocket`.
        if (sent.reusedSocket || this.#connected.has(socket)) note();
        else socket.once(isSecure ? "secureConnect" : "connect", note);
      });
      if (timeout > 0) {
        sent.once("timeout", () => {
          const error = new Error(`Nothing came for ${timeout} ms`);
          fail(new ExchangeError(Object.assign(error, { code: "ETIMEDOUT" }), wasSent));
        });
      }
      sent.on("error", (error: NodeJS.ErrnoException) => {
        const isReset = error.code === "ECONNRESET" || error.code === "EPIPE";
        fail(new ExchangeError(error, wasSent, isReset && sent.reusedSocket && response === undefined));
      });
      sent.once("close", () => {
        signal.removeEventListener("abort", cancel);
        connecting?.removeEventListener("abort", cancelUnsent);
      });
      sent.once("response", (begun) => {
        response = begun;
        resolve(begun);
      });
      // Without this listener, Node drops the connection after a 101 and emits neither `response` nor `error`.
      sent.once("upgrade", (_response, socket) => {
        socket.destroy();
        fail(new ExchangeError(new Error("The server switched to another protocol"), true));
      });
      signal.addEventListener("abort", cancel);
      connecting?.addEventListener("abort", cancelUnsent);
      if (signal.aborted) cancel();
      else sent.end(body);
    });
  }

  /** Closes all connections, including busy ones. */
  close(): void {
    this.#agent.destroy();
    this.#secureAgent.destroy();
  }
}

/** A response with its body. */
export interface HttpAnswer {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly body: Buffer;
  /** Whether the body was longer than requested. Then its connection is closed. */
  readonly isCut: boolean;
}

/** Reads a response, and at most `bytesMax` of its body. Rejects as `send` does. */
export function readAnswer(response: IncomingMessage, bytesMax: number): Promise<HttpAnswer> {
  const { statusCode: status = 0, headers } = response;
  return new Promise((resolve, reject) => {
    const chunks: Buffer[] = [];
    let bytes = 0;
    const finish = (isCut: boolean): void => {
      resolve({ status, headers, body: Buffer.concat(chunks).subarray(0, bytesMax), isCut });
    };
    response.on("data", (chunk: Buffer) => {
      chunks.push(chunk);
      bytes += chunk.length;
      if (bytes <= bytesMax) return;
      finish(true);
      response.destroy();
    });
    response.once("end", () => finish(false));
    response.on("error", reject);
    // The response may have failed before anything listened.
    if (response.errored) reject(response.errored);
  });
}
