/** Sends the same requests as the dashboard's browser code. */

import { once } from "node:events";
import type { Server } from "node:http";
import type { AddressInfo } from "node:net";
import type { ErrorBody } from "../../src/ui/browser-protocol.ts";
import { type HttpResponse, type RequestOptions, send } from "../server/http/http-rig.ts";

/** A simulated browser tab with the dashboard open at `path`. */
export class Page {
  readonly port: number;
  readonly path: string;
  readonly requestOptions: RequestOptions;

  constructor(port: number, path: string, requestOptions: RequestOptions = {}) {
    this.port = port;
    this.path = path;
    this.requestOptions = requestOptions;
  }

  get(query = "", headers: RequestOptions["headers"] = {}): Promise<HttpResponse> {
    return send(this.port, "GET", this.path + query, { headers });
  }

  post(query: string, body: unknown = {}, headers: RequestOptions["headers"] = {}): Promise<HttpResponse> {
    const allHeaders = { "x-kron": "1", ...this.requestOptions.headers, ...headers };
    return send(this.port, "POST", `${this.path}?${query}`, { ...this.requestOptions, body, headers: allHeaders });
  }

  /** Calls an operation and returns its result. Rejects on any status other than 200. */
  async call<Output>(name: string, input: object = {}): Promise<Output> {
    const { status, json, text } = await this.post(`call=${name}`, input);
    if (status !== 200) throw new Error(`${name}: ${status} ${text}`);
    return json as Output;
  }

  /** Sends a request that should fail, and returns its status and error code. */
  async rejection(query: string, body: unknown = {}, headers: RequestOptions["headers"] = {}): Promise<string> {
    const { status, json } = await this.post(query, body, headers);
    return `${status} ${(json as Partial<ErrorBody> | null)?.error?.code}`;
  }

  /** Yields each JSON line of the live update stream. */
  async *pulses(): AsyncGenerator<Record<string, unknown>, void> {
    const { token, headers } = this.requestOptions;
    const allHeaders = { "x-kron": "1", ...headers, ...(token !== undefined && { authorization: `Bearer ${token}` }) };
    const response = await fetch(`http://127.0.0.1:${this.port}${this.path}?pulse`, {
      method: "POST",
      headers: allHeaders,
    });
    for await (const bytes of response.body ?? []) {
      for (const line of Buffer.from(bytes).toString().trim().split("\n")) yield JSON.parse(line);
    }
  }
}

/** Starts `server` on a free port and returns the port. */
export async function portOf(server: Server): Promise<number> {
  await once(server.listen(0, "127.0.0.1"), "listening");
  return (server.address() as AddressInfo).port;
}
