import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";

/** A proxy in front of PostgreSQL. */
export interface DatabaseProxy {
  url: string;
  /** Added to every response and notification. */
  delayMs: number;
  /** Requests that execute SQL. */
  statementCount: number;
  /** What the database has sent to its clients. */
  readBytes: number;
  /** Drops every connection, including new ones, and resolves once it accepts them again. */
  disconnectFor(durationMs: number): Promise<void>;
}

/** Starts a proxy that lasts as long as this process. */
export async function startDatabaseProxy(databaseUrl: string): Promise<DatabaseProxy> {
  const url = new URL(databaseUrl);
  const target = { host: url.hostname, port: Number(url.port), noDelay: true };

  const clients = new Set<Socket>();
  let isDown = false;
  const disconnectFor = async (durationMs: number): Promise<void> => {
    isDown = true;
    for (const client of clients) client.destroy(new Error("The database is down"));
    await sleep(durationMs);
    isDown = false;
  };

  const proxy = { url: "", delayMs: 0, statementCount: 0, readBytes: 0, disconnectFor };
  const later = (action: () => void) => (proxy.delayMs === 0 ? action() : setTimeout(action, proxy.delayMs));

  const server = createServer({ noDelay: true }, (client) => {
    if (isDown) {
      client.destroy();
      return;
    }
    clients.add(client);
    client.on("close", () => clients.delete(client));

    const database = connect(target);
    client.on("error", () => database.destroy()).pipe(database);
    client.on("data", (bytes: Buffer) => {
      // The driver sends a small statement in one write, which starts with a Query, Parse, or Bind message.
      if ("QPB".includes(bytes.toString("latin1", 0, 1))) proxy.statementCount += 1;
    });
    database.on("error", () => client.destroy());
    database.on("data", (bytes) => {
      proxy.readBytes += bytes.length;
      later(() => client.write(bytes));
    });
    database.on("end", () => later(() => client.end()));
  });

  await once(server.listen(0, "127.0.0.1"), "listening");
  url.host = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  proxy.url = url.href;
  return proxy;
}
