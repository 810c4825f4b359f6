/** A scriptable HTTP server that records the requests it receives. */

import { once } from "node:events";
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";

/** A request that the server received. */
export interface ReceivedRequest {
  readonly method: string;
  readonly path: string;
  readonly token: string | undefined;
  readonly body: unknown;
  readonly socketPort: number;
}

/** A response to send. `"hangUp"` drops the connection, and undefined never responds. */
export type Reply =
  | {
      readonly status?: number;
      readonly json?: unknown;
      readonly text?: string;
      readonly headers?: Readonly<Record<string, string>>;
    }
  | "hangUp"
  | undefined;

/** An HTTP server on a free local port. */
export class HttpDouble {
  readonly received: ReceivedRequest[] = [];
  /** `127.0.0.1:port`. */
  address = "";
  readonly #server: Server;
  readonly #respond: (received: ReceivedRequest) => Reply | Promise<Reply>;

  private constructor(respond: (received: ReceivedRequest) => Reply | Promise<Reply>) {
    this.#respond = respond;
    this.#server = createServer((request, response) => void this.#handle(request, response));
  }

  static async listen(respond: (received: ReceivedRequest) => Reply | Promise<Reply>): Promise<HttpDouble> {
    const double = new HttpDouble(respond);
    double.#server.listen(0, "127.0.0.1");
    await once(double.#server, "listening");
    double.address = `127.0.0.1:${(double.#server.address() as AddressInfo).port}`;
    return double;
  }

  async close(): Promise<void> {
    const closed = once(this.#server, "close");
    this.#server.close();
    this.#server.closeAllConnections();
    await closed;
  }

  async #handle(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const chunks: Buffer[] = [];
    for await (const chunk of request) chunks.push(chunk as Buffer);
    const text = Buffer.concat(chunks).toString();
    const received: ReceivedRequest = {
      method: request.method ?? "",
      path: request.url ?? "",
      token: request.headers.authorization,
      body: text === "" ? undefined : JSON.parse(text),
      socketPort: request.socket.remotePort ?? 0,
    };
    this.received.push(received);
    const reply = await this.#respond(received);
    if (reply === "hangUp") request.socket.destroy();
    else if (reply !== undefined) {
      response.writeHead(reply.status ?? 200, { "content-type": "application/json", ...reply.headers });
      response.end(reply.text ?? JSON.stringify(reply.json ?? null));
    }
  }
}
