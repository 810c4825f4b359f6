/**
 * While a server reopens its data directory, or stands by for another, a placeholder responds with 503 and
 * `Retry-After`, so clients wait or move on.
 */

import { once } from "node:events";
import type { IncomingMessage, Server, ServerResponse } from "node:http";
import type { NetworkAddress } from "../../core/options/option-parser.ts";
import type { Clock } from "../../ports.ts";
import { sleep } from "../../system/waiting.ts";
import { createHttpServer } from "./node-server.ts";
import type { Credentials } from "./tls-credentials.ts";

const retryAfterSeconds = 1;
/**
 * Opening the directory blocks the event loop. Before closing, the placeholder yields this many times to serve the
 * requests that queued up meanwhile.
 */
const drainIterations = 5;
const drainStepMs = 5;
/** The grace period for open requests at close. */
const closeGraceMs = 200;
const unavailableBody = JSON.stringify({
  error: "this node is standing by, or loading the cluster's state",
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

  /** Serves any queued requests, and resolves as soon as the port is free, since clients are refused until it's taken. */
  async close(): Promise<void> {
    for (let turn = 0; turn < drainIterations; turn += 1) await sleep(this.#clock, drainStepMs);

    const cancel = this.#clock.wakeAfter(closeGraceMs, () => this.#server.closeAllConnections());
    this.#server.close(cancel);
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
