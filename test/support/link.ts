/**
 * A simulated network link that can be slowed or cut. A cut link acts like a pulled cable: connections stay open and
 * new ones are accepted, but nothing arrives until it's restored. To mimic TCP's retransmission backoff, delivery then
 * resumes after a further delay as long as the outage.
 */

import { type AddressInfo, connect, createServer, type Server, type Socket } from "node:net";

type Side = "client" | "server";

/** A set of connections that are delayed or cut together. */
export class SlowLink {
  delayMs = 0;
  readonly #mutedSides = new Set<Side>();
  #cutAtMs = 0;
  readonly #backoffs: NodeJS.Timeout[] = [];
  readonly #sockets = new Map<Socket, Side>();

  get #isCut(): boolean {
    return this.#mutedSides.size > 0;
  }

  cut(): void {
    this.mute("client");
    this.mute("server");
  }

  /** Holds back only what one side sends. */
  mute(side: Side): void {
    if (!this.#isCut) this.#cutAtMs = performance.now();
    this.#mutedSides.add(side);
    for (const [socket, sender] of this.#sockets) if (sender === side) socket.pause();
  }

  restore(): void {
    const sockets = [...this.#sockets];
    const resume = (): void => {
      // The link may have been cut again.
      for (const [socket, side] of sockets) if (!this.#mutedSides.has(side)) socket.resume();
    };
    if (this.#isCut) this.#backoffs.push(setTimeout(resume, performance.now() - this.#cutAtMs));
    this.#mutedSides.clear();
    this.delayMs = 0;
  }

  /** Pipes two sockets together in both directions. */
  join(clientSocket: Socket, serverSocket: Socket): void {
    for (const socket of [clientSocket, serverSocket]) socket.on("error", ignore);
    this.#forward(clientSocket, serverSocket, "client");
    this.#forward(serverSocket, clientSocket, "server");
  }

  /** Forwards data from `from` to `to`, in order and with the link's delay. */
  #forward(from: Socket, to: Socket, side: Side): void {
    const delayed: Buffer[] = [];
    this.#sockets.set(from, side);
    from.on("data", (chunk: Buffer) => {
      if (this.delayMs === 0 && delayed.length === 0) to.write(chunk);
      else {
        delayed.push(chunk);
        setTimeout(() => to.write(delayed.shift() ?? ""), this.delayMs);
      }
    });
    if (this.#mutedSides.has(side)) from.pause();
    else from.resume();
    from.once("close", () => {
      this.#sockets.delete(from);
      to.destroy();
    });
  }

  /** Destroys all connections. */
  close(): void {
    for (const backoff of this.#backoffs.splice(0)) clearTimeout(backoff);
    for (const socket of this.#sockets.keys()) socket.destroy();
  }
}

/** A local TCP proxy that forwards to a server over a `SlowLink`. */
export class Relay {
  readonly link = new SlowLink();
  /** The port that new connections are forwarded to. */
  target: number;
  /**
   * Called with each client chunk before it's forwarded. Destroy `serverSocket` to drop the request, or `clientSocket`
   * to drop the response.
   */
  onRequest: ((chunk: Buffer, clientSocket: Socket, serverSocket: Socket) => void) | undefined;
  readonly #server: Server;

  private constructor(server: Server, target: number) {
    this.#server = server;
    this.target = target;
  }

  static async to(port: number): Promise<Relay> {
    const server = createServer((clientSocket) => {
      const serverSocket = connect(relay.target, "127.0.0.1");
      clientSocket.on("data", (chunk: Buffer) => relay.onRequest?.(chunk, clientSocket, serverSocket));
      relay.link.join(clientSocket, serverSocket);
    });
    const relay = new Relay(server, port);
    await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
    return relay;
  }

  get port(): number {
    return (this.#server.address() as AddressInfo).port;
  }

  close(): void {
    this.#server.close();
    this.link.close();
  }
}

function ignore(): void {
  // Connection errors are expected when a process exits.
}
