import { createSocket } from "node:dgram";
import { createServer } from "node:net";

/**
 * Returns a free port below the ephemeral range, so an outgoing connection can't take it first. This process holds the
 * UDP port with the same number, which reserves it against other test processes.
 */
export async function freePort(): Promise<number> {
  for (;;) {
    const port = 10_000 + Math.floor(Math.random() * 20_000);
    if ((await tryReserve(port)) && (await isFree(port))) return port;
  }
}

function tryReserve(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = createSocket("udp4").unref();
    socket.once("error", () => resolve(false));
    socket.bind({ port, address: "127.0.0.1", exclusive: true }, () => resolve(true));
  });
}

function isFree(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer();
    server.once("error", () => resolve(false));
    server.listen(port, "127.0.0.1", () => server.close(() => resolve(true)));
  });
}
