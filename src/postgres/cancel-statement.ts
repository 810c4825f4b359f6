import { connect, type Socket } from "node:net";
import { systemClock } from "../system/system.ts";
import { resolvesWithin } from "../system/waiting.ts";

/** The parts of a `pg.Client` that identify its session. */
interface Session {
  readonly host?: string;
  readonly port?: number;
  readonly processID?: number;
  readonly secretKey?: number;
  readonly connection?: { readonly stream?: Socket };
}

const cancelRequestCode = 80_877_102;
const requestBytes = 16;
const timeoutMs = 1_000;

/**
 * Asks the server to cancel what `client` is executing. Closing the connection isn't enough, because the server doesn't
 * notice that while it waits for a lock or a standby. Unlike `pg_cancel_backend`, the protocol's request needs no free
 * connection slot, and a pooler forwards it as long as `client` is still open. Never rejects.
 */
export async function cancelStatement(client: object): Promise<void> {
  const { host, port, processID, secretKey, connection } = client as Session;
  if (!host || !port || typeof processID !== "number" || typeof secretKey !== "number") return;

  const request = Buffer.alloc(requestBytes);
  for (const [index, field] of [requestBytes, cancelRequestCode, processID, secretKey].entries())
    request.writeInt32BE(field, 4 * index);

  // The host name may point at another server by now.
  const socket = host.startsWith("/")
    ? connect(`${host}/.s.PGSQL.${port}`)
    : connect(port, connection?.stream?.remoteAddress ?? host);
  socket.on("error", () => undefined).write(request);

  // The server's only response is to close the connection.
  await resolvesWithin(systemClock(), new Promise((resolve) => socket.resume().once("close", resolve)), timeoutMs);
  socket.destroy();
}
