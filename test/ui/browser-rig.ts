/** Sends the same requests as the dashboard's browser code. */

import { once } from "node:events";
import type { Server } from "node:http";
import type { AddressInfo } from "node:net";
import type { Refused } from "../../src/ui/browser-protocol.ts";
import { type Answer, ask, type Question } from "../server/http/http-rig.ts";

/** A simulated browser tab with the dashboard open at `path`. */
export class Page {
  readonly port: number;
  readonly path: string;
  readonly question: Question;

  constructor(port: number, path: string, question: Question = {}) {
    this.port = port;
    this.path = path;
    this.question = question;
  }

  get(query = "", headers: Question["headers"] = {}): Promise<Answer> {
    return ask(this.port, "GET", this.path + query, { headers });
  }

  post(query: string, body: unknown = {}, headers: Question["headers"] = {}): Promise<Answer> {
    const all = { "x-kron": "1", ...this.question.headers, ...headers };
    return ask(this.port, "POST", `${this.path}?${query}`, { ...this.question, body, headers: all });
  }

  /** Calls an operation and returns its result. Rejects on any status other than 200. */
  async call<Output>(name: string, input: object = {}): Promise<Output> {
    const { status, json, text } = await this.post(`call=${name}`, input);
    if (status !== 200) throw new Error(`${name}: ${status} ${text}`);
    return json as Output;
  }

  /** Sends a request that should fail, and returns its status and error code. */
  async refusal(query: string, body: unknown = {}, headers: Question["headers"] = {}): Promise<string> {
    const { status, json } = await this.post(query, body, headers);
    return `${status} ${(json as Partial<Refused> | null)?.error?.code}`;
  }

  /** Yields each JSON line of the live update stream. */
  async *pulses(): AsyncGenerator<Record<string, unknown>, void> {
    const { token, headers } = this.question;
    const all = { "x-kron": "1", ...headers, ...(token !== undefined && { authorization: `Bearer ${token}` }) };
    const response = await fetch(`http://127.0.0.1:${this.port}${this.path}?pulse`, { method: "POST", headers: all });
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
