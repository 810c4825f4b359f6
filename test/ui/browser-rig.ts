/** Sends the requests of the dashboard's page. */

import { once } from "node:events";
import type { Server } from "node:http";
import type { AddressInfo } from "node:net";
import type { Refused } from "../../src/ui/browser-protocol.ts";
import { type Answer, ask, type Question } from "../server/http/http-rig.ts";

/** A page of the dashboard at `path`. */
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

  /** The answer of an operation. Rejects if it is refused. */
  async call<Output>(name: string, input: object = {}): Promise<Output> {
    const { status, json, text } = await this.post(`call=${name}`, input);
    if (status !== 200) throw new Error(`${name}: ${status} ${text}`);
    return json as Output;
  }

  /** The status and the code with which a request is refused. */
  async refusal(query: string, body: unknown = {}, headers: Question["headers"] = {}): Promise<string> {
    const { status, json } = await this.post(query, body, headers);
    return `${status} ${(json as Partial<Refused> | null)?.error?.code}`;
  }

  /** The lines of the stream. */
  async *pulses(): AsyncGenerator<Record<string, unknown>, void> {
    const { token, headers } = this.question;
    const all = { "x-kron": "1", ...headers, ...(token !== undefined && { authorization: `Bearer ${token}` }) };
    const response = await fetch(`http://127.0.0.1:${this.port}${this.path}?pulse`, { method: "POST", headers: all });
    for await (const bytes of response.body ?? []) {
      for (const line of Buffer.from(bytes).toString().trim().split("\n")) yield JSON.parse(line);
    }
  }
}

/** Makes a server listen on a free port. */
export async function portOf(server: Server): Promise<number> {
  await once(server.listen(0, "127.0.0.1"), "listening");
  return (server.address() as AddressInfo).port;
}
