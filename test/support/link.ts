/**
 * What carries bytes between connections, and can be slow or cut. A cut link is silent as a pulled cable is: connections stay, new ones are
 * taken, and nothing arrives until it is mended. Bytes under way then arrive after the same time again, because TCP waits longer before each retry.
 */

import { type AddressInfo, connect, createServer, type Server, type Socket } from "node:net";

/** Any number of connections with the same fate. */
export class SlowLink {
  delayMs = 0;
  #isCut = false;
  #cutAtMs = 0;
  readonly #sockets = new Set<Socket>();

  cut(): void {
    if (!this.#isCut) this.#cutAtMs = performance.now();
    this.#isCut = true;
    for (const socket of this.#sockets) socket.pause();
  }

  mend(): void {
    const sockets = [...this.#sockets];
    const resume = (): void => {
      // It may have been cut again.
      if (!this.#isCut) for (const socket of sockets) socket.resume();
    };
    if (this.#isCut) setTimeout(resume, performance.now() - this.#cutAtMs);
    this.#isCut = false;
    this.delayMs = 0;
  }

  /** Connects two sockets, in both directions. */
  join(near: Socket, far: Socket): void {
    for (const socket of [near, far]) socket.on("error", ignore);
    this.#carry(near, far);
    this.#carry(far, near);
  }

  /** Writes to `to` what comes from `from`, in order and with the delay of the link. */
  #carry(from: Socket, to: Socket): void {
    const late: Buffer[] = [];
    this.#sockets.add(from);
    from.on("data", (chunk: Buffer) => {
      if (this.delayMs === 0 && late.length === 0) to.write(chunk);
      else {
        late.push(chunk);
        setTimeout(() => to.write(late.shift() ?? ""), this.delayMs);
      }
    });
    if (this.#isCut) from.pause();
    else from.resume();
    from.once("close", () => {
      this.#sockets.delete(from);
      to.destroy();
    });
  }

  /** Ends all connections. */
  close(): void {
    for (const socket of this.#sockets) socket.destroy();
  }
}

/** A port of this machine behind which a server is reached over a link. */
export class Relay {
  readonly link = new SlowLink();
  /** The port of the server that new connections reach. */
  target: number;
  /** Sees what a client sends before it is passed on. If it ends `far`, the bytes never arrive; if it ends `near`, their answer does not. */
  onRequest: ((chunk: Buffer, near: Socket, far: Socket) => void) | undefined;
  readonly #server: Server;

  private constructor(server: Server, target: number) {
    this.#server = server;
    this.target = target;
  }

  static async to(port: number): Promise<Relay> {
    const server = createServer((near) => {
      const far = connect(relay.target, "127.0.0.1");
      near.on("data", (chunk: Buffer) => relay.onRequest?.(chunk, near, far));
      relay.link.join(near, far);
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
  // Connections end with the processes that have them.
}
