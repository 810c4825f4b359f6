/** A minimal HTTP client, so that the benchmark measures the server and not the client. */

import { connect, type Socket } from "node:net";

/** A keep-alive connection. Requests must not overlap. */
export class RawConnection {
  readonly #socket: Socket;
  readonly #head: string;
  #buffered = "";
  #onResponse: (body: string) => void = () => undefined;

  private constructor(socket: Socket, head: string) {
    this.#socket = socket;
    this.#head = head;
    socket.setEncoding("latin1").on("data", (text: string) => this.#onData(text));
  }

  /** Connects to localhost. `token` is sent with every request. */
  static async open(port: number, token: string): Promise<RawConnection> {
    const socket = connect({ port, host: "127.0.0.1", noDelay: true });
    await new Promise<void>((resolve, reject) => socket.once("connect", resolve).once("error", reject));
    return new RawConnection(socket, `Host: 127.0.0.1\r\nAuthorization: Bearer ${token}\r\n`);
  }

  /** Posts an ASCII body and resolves to the response body. Any status other than 200 is an uncaught exception. */
  async post(path: string, body: string): Promise<string> {
    const headers = `${this.#head}Content-Type: application/json\r\nContent-Length: ${body.length}\r\n`;
    this.#socket.write(`POST ${path} HTTP/1.1\r\n${headers}\r\n${body}`);
    return await new Promise((resolve) => {
      this.#onResponse = resolve;
    });
  }

  close(): void {
    this.#socket.destroy();
  }

  #onData(text: string): void {
    this.#buffered += text;
    const bodyAt = this.#buffered.indexOf("\r\n\r\n") + 4;
    if (bodyAt < 4) return;
    const length = Number(/content-length: (\d+)/i.exec(this.#buffered.slice(0, bodyAt))?.[1]);
    if (this.#buffered.length < bodyAt + length) return;
    const [response, body] = [this.#buffered, this.#buffered.slice(bodyAt, bodyAt + length)];
    this.#buffered = "";
    if (!response.startsWith("HTTP/1.1 200")) throw new Error(`Request failed: ${response}`);
    this.#onResponse(body);
  }
}
