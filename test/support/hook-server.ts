/** A webhook receiver on the loopback interface that records its requests. */

import { createServer, type IncomingHttpHeaders, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import { until } from "../../scripts/harness/deadline.ts";
import type { Notification } from "../../src/index.ts";

export interface HookCall {
  /** The method and URL, such as `POST /s3cret/start?rid=…`. */
  readonly line: string;
  readonly headers: IncomingHttpHeaders;
  readonly body: string;
}

/** Records webhook requests. Doesn't keep the process alive. */
export class HookServer {
  readonly calls: HookCall[] = [];
  respond: (response: ServerResponse) => void = (response) => void response.end("ok");
  /** The server's URL, with the path `/s3cret`. */
  url = "";

  static async start(): Promise<HookServer> {
    const hook = new HookServer();
    const server = createServer(async (request, response) => {
      const body = await text(request).catch(() => "");
      hook.calls.push({ line: `${request.method} ${request.url}`, headers: request.headers, body });
      hook.respond(response);
    });
    server.on("connection", (socket) => socket.unref());
    await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve).unref());
    hook.url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/s3cret`;
    return hook;
  }

  /** The request bodies, parsed as JSON. */
  get notifications(): Notification[] {
    return this.calls.map(({ body }) => JSON.parse(body));
  }

  async waitForCalls(count: number): Promise<void> {
    await until(() => this.calls.length >= count, `${count} webhook requests`);
  }
}
