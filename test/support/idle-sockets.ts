/** Clients that connect and then send nothing. */

import { once } from "node:events";
import { connect, type NetConnectOpts, type Socket } from "node:net";

/** Opens `count` connections, one after another. Disposing closes them. */
export async function openIdleSockets(options: NetConnectOpts, count: number) {
  const sockets: Socket[] = [];
  while (sockets.length < count) {
    const socket = connect(options).on("error", () => undefined);
    sockets.push(socket.resume());
    await once(socket, "connect");
  }
  return {
    openCount: (): number => sockets.filter(({ destroyed }) => !destroyed).length,
    [Symbol.dispose]: (): void => {
      for (const socket of sockets) socket.destroy();
    },
  };
}
